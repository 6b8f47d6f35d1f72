//! Converts the archives of this host's import tasks into snapshots, one at a time.

use super::builder::Build;
use super::on_thread;
use crate::host::{CALL_TIMEOUT, Host};
use crate::snapshots;
use anyhow::{Context, Result};
use breakwater_compute_contract::images::{ImageRequest, ImportAction, ImportState, ImportTask};
use breakwater_compute_contract::snapshots::Snapshot;
use breakwater_compute_contract::{ControlRequest, Failure};
use bytes::{Buf, Bytes};
use serde::de::DeserializeOwned;
use std::io::{self, Read};
use std::os::fd::AsRawFd;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;

const READ_TIMEOUT: Duration = Duration::from_secs(30);
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// Bounds the time for which an archive that is slow to unpack delays the other imports.
const CONVERSION_TIMEOUT: Duration = Duration::from_secs(3_600);

/// Reconciles until the node stops. After a restart, an import begins again.
pub async fn run(host: Arc<Host>) -> Result<()> {
    let mut changes = host.view.mirror.changed();
    loop {
        let is_due = |task: &ImportTask| task.host == host.name && task.state == ImportState::Active;
        let Some(task) = host.view.all().into_iter().find(is_due) else {
            changes.changed().await?;
            continue;
        };
        let error = import(&host, &task).await.err().map(|error| format!("{error:#}"));
        if let Err(error) = call::<()>(&host, &task, ImportAction::Finish { error }, CALL_TIMEOUT).await {
            tracing::warn!(task = task.id, %error, "failed to report the end of an import, will retry");
        }
        // The mirror needs a moment to show that the task has ended.
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

/// Retries while the control nodes are unavailable.
async fn call<T: DeserializeOwned>(
    host: &Host,
    task: &ImportTask,
    action: ImportAction,
    timeout: Duration,
) -> Result<T, Failure> {
    let request =
        ControlRequest::Image(ImageRequest { account: task.account.clone(), task_id: task.id.clone(), action });
    loop {
        match host.control.call(&request, timeout).await {
            Err(failure) if failure.is_retryable => tokio::time::sleep(RETRY_DELAY).await,
            result => return result,
        }
    }
}

async fn import(host: &Arc<Host>, task: &ImportTask) -> Result<()> {
    let snapshot = host.view.get::<Snapshot>(&task.account, &task.snapshot_id);
    let Some(snapshot) = snapshot.filter(Snapshot::is_pending) else { return Ok(()) };
    let disk =
        tokio::time::timeout(CONVERSION_TIMEOUT, convert(host, task)).await.context("the conversion timed out")??;
    let path = format!("/proc/self/fd/{}", disk.as_raw_fd());
    let is_retryable = |cause: &(dyn std::error::Error + 'static)| {
        cause.downcast_ref::<Failure>().is_some_and(|failure| failure.is_retryable)
    };
    loop {
        match snapshots::upload(host, &snapshot, Path::new(&path)).await {
            Err(error) if error.chain().any(is_retryable) => tokio::time::sleep(RETRY_DELAY).await,
            result => return result,
        }
    }
}

async fn convert(host: &Arc<Host>, task: &ImportTask) -> Result<std::fs::File> {
    let read = |offset| call::<Bytes>(host, task, ImportAction::Read { offset }, READ_TIMEOUT);
    let first = read(0).await?;
    let environment = vec![("COMPRESSION".to_owned(), compression(&first).to_owned())];
    let mut offset = first.len() as u64;
    let (sender, receiver) = mpsc::channel(1);
    let (first_id, directory) = (host.sandbox.first_instance_id(), host.settings.common.data_dir.clone());
    let converted = on_thread(move || {
        let input = &mut Download { current: first, receiver };
        Build { step: "unpack", first_id, environment, input, on_progress: &|_| {} }.run(&directory, None)
    });
    // tar takes an archive that ends between two members for complete, so a failed read must fail the import.
    let downloaded = async move {
        while offset < task.archive_bytes {
            let part = read(offset).await?;
            anyhow::ensure!(!part.is_empty(), "the archive ended early");
            offset += part.len() as u64;
            if sender.send(part).await.is_err() {
                break;
            }
        }
        Ok(())
    };
    let (downloaded, converted) = tokio::join!(downloaded, converted);
    downloaded.and(converted.context("failed to unpack the archive"))
}

/// The option of tar for an archive that starts with these bytes.
fn compression(start: &[u8]) -> &'static str {
    match start {
        [0x1f, 0x8b, ..] => "gzip",
        [0x28, 0xb5, 0x2f, 0xfd, ..] => "zstd",
        [0xfd, b'7', b'z', b'X', b'Z', 0, ..] => "xz",
        _ => "",
    }
}

struct Download {
    current: Bytes,
    receiver: mpsc::Receiver<Bytes>,
}

impl Read for Download {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.current.is_empty() {
            self.current = self.receiver.blocking_recv().unwrap_or_default();
        }
        (&mut self.current).reader().read(buffer)
    }
}
