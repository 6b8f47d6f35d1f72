//! Reports the installed packages whenever dpkg's status file changes.

use super::dpkg;
use crate::commands::link::Link;
use breakwater_commands_contract::inventory::InventoryRequest;
use breakwater_commands_contract::{AgentRequest, Failure};
use rustix::fs::inotify::{self, CreateFlags, WatchFlags};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::time::Duration;
use tokio::io::AsyncReadExt;
use tokio::net::unix::pipe::Receiver;
use tokio::sync::{Mutex, watch};

/// dpkg replaces the file several times in one run.
const SETTLE_DELAY: Duration = Duration::from_millis(300);
/// Without inotify.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
const RETRY_DELAY_MIN: Duration = Duration::from_millis(500);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(30);

/// Keeps an older list from overtaking a newer one.
static REPORTING: Mutex<()> = Mutex::const_new(());

/// Does nothing on a machine without dpkg.
pub async fn report(link: &Link) -> Result<(), Failure> {
    let _reporting = REPORTING.lock().await;
    let packages = match dpkg::installed().await {
        Ok(installed) => installed.into_iter().map(|paragraph| paragraph.package).collect(),
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(Failure::retryable(format!("failed to read {}: {error}", dpkg::STATUS_FILE))),
    };
    link.call(AgentRequest::Inventory(InventoryRequest::Packages(packages))).await
}

/// Signals `changed` before each report but the first. It returns at once on a machine without dpkg.
pub async fn follow(link: &Link, changed: &watch::Sender<()>) {
    if fingerprint().is_none() {
        return;
    }
    let mut events = watch_directory()
        .inspect_err(|error| tracing::info!(%error, "inotify is unavailable, will poll dpkg's status file"))
        .ok();
    loop {
        let reported = fingerprint();
        report_until_acknowledged(link).await;
        while fingerprint() == reported {
            let Some(receiver) = &mut events else {
                tokio::time::sleep(POLL_INTERVAL).await;
                continue;
            };
            if !matches!(receiver.read(&mut [0; 1_024]).await, Ok(1..)) {
                events = None;
            }
        }
        tokio::time::sleep(SETTLE_DELAY).await;
        changed.send_replace(());
    }
}

async fn report_until_acknowledged(link: &Link) {
    let mut delay = RETRY_DELAY_MIN;
    while let Err(error) = report(link).await {
        if !error.is_retryable {
            return tracing::warn!(%error, "failed to report inventory, will retry when it changes");
        }
        if delay == RETRY_DELAY_MAX {
            tracing::warn!(%error, "failed to report inventory, will retry");
        }
        tokio::time::sleep(delay).await;
        delay = RETRY_DELAY_MAX.min(delay * 2);
    }
}

fn fingerprint() -> Option<(u64, u64, i64, i64)> {
    let status = std::fs::metadata(dpkg::STATUS_FILE).ok()?;
    Some((status.ino(), status.len(), status.ctime(), status.ctime_nsec()))
}

/// The directory is watched because dpkg renames a new file over the old one.
fn watch_directory() -> io::Result<Receiver> {
    let descriptor = inotify::init(CreateFlags::CLOEXEC | CreateFlags::NONBLOCK)?;
    inotify::add_watch(&descriptor, dpkg::DIRECTORY, WatchFlags::MOVED_TO | WatchFlags::CLOSE_WRITE)?;
    // It is read like a pipe, and tokio's general wrapper needs unsafe code.
    Receiver::from_owned_fd_unchecked(descriptor)
}
