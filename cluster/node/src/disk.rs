//! Recovery from a full disk: a node whose storage has failed exits, is restarted by its agent, and waits for space.
//!
//! Until then its peers treat it like any node that is down, and its pages report the reason.

use crate::Pages;
use breakwater_build::boxed;
use breakwater_net::idle;
use std::fmt::Display;
use std::path::Path;
use std::time::Duration;

/// Below this a disk counts as full. It holds the largest log segment and one flushed memtable.
pub const FREE_BYTES_MIN: u64 = 40 << 20;
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Describes the disk of `dir` if it is full. The directory need not exist yet.
pub fn full(dir: &Path) -> Option<String> {
    if breakwater_types::faults::is_disk_full() {
        return Some("the disk is full until `chaos clear`".to_owned());
    }
    let stat = dir.ancestors().find_map(|dir| rustix::fs::statvfs(dir).ok())?;
    // Some network and FUSE file systems report no size at all.
    let free = (stat.f_blocks > 0).then(|| stat.f_bavail.saturating_mul(stat.f_frsize))?;
    (free < FREE_BYTES_MIN).then(|| format!("the disk is full: at least {} MiB must be free", FREE_BYTES_MIN >> 20))
}

/// Returns when the disk of `dir` has room to open the node's stores.
#[boxed]
pub async fn wait_for_space(dir: &Path, pages: &Pages) {
    let Some(reason) = full(dir) else { return };
    tracing::error!(dir = %dir.display(), reason, "waiting for free disk space");
    pages.not_ready(format!("{reason}; the node starts by itself then"));
    while full(dir).is_some() {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    pages.not_ready("starting");
}

/// Returns the error with which the node has to exit, as soon as `failure` reports one.
pub async fn failed<E: Display>(failure: impl Fn() -> Option<E>) -> anyhow::Error {
    loop {
        if let Some(error) = failure() {
            return anyhow::anyhow!("storage failed, restarting: {error}");
        }
        tokio::time::sleep(idle::aligned(POLL_INTERVAL)).await;
    }
}
