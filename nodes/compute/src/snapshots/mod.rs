//! Uploads and restores snapshots.
//!
//! The [`writer`] cuts an image into chunks and stores those that its bases lack, and the [`reader`] gets them back.
//! Both hold at most a few packs and segments in memory, whatever the size of the volume.

pub mod image;
mod reader;
mod remote;
#[cfg(test)]
mod tests;
mod writer;

use crate::host::Host;
use crate::volumes;
use anyhow::{Context, Result};
use breakwater_compute_contract::Failure;
use breakwater_compute_contract::snapshots::{NO_VOLUME, Snapshot, SnapshotAction, UploadPlan};
use breakwater_compute_contract::volumes::Volume;
use breakwater_metrics::{MetricName, Unit};
use breakwater_snapshot_chunks::{Codec, SEGMENT_BYTES};
use image::Image;
use remote::ControlRemote;
use std::collections::HashSet;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use writer::{Uploaded, Writer};

const UPLOADS_MAX: usize = 2;
const RETRY_DELAY: Duration = Duration::from_secs(2);

async fn blocking<T: Send + 'static>(work: impl FnOnce() -> Result<T> + Send + 'static) -> Result<T> {
    tokio::task::spawn_blocking(work).await?
}

fn is_retryable(error: &anyhow::Error) -> bool {
    error.chain().filter_map(|cause| cause.downcast_ref::<Failure>()).any(|failure| failure.is_retryable)
}

/// Uploads the pending snapshots of this host until the node stops.
pub async fn run(host: Arc<Host>) -> Result<()> {
    let (mut records, slots) = (host.view.mirror.changed(), Arc::new(Semaphore::new(UPLOADS_MAX)));
    let (mut tasks, mut started) = (JoinSet::new(), HashSet::new());
    loop {
        let is_import = |snapshot: &Snapshot| snapshot.volume_id == NO_VOLUME && snapshot.copied_from.is_none();
        let mut pending = host.view.all::<Snapshot>();
        pending.retain(|snapshot| snapshot.host == host.name && snapshot.is_pending() && !is_import(snapshot));
        // A task that has ended stays listed until the mirror shows its result, so that it doesn't start again.
        started.retain(|id| pending.iter().any(|snapshot| snapshot.id == *id));
        for snapshot in pending {
            if started.insert(snapshot.id.clone()) {
                tasks.spawn(reconcile(host.clone(), snapshot, slots.clone()));
            }
        }
        tokio::select! {
            changed = records.changed() => changed?,
            Some(ended) = tasks.join_next() => ended?,
        }
    }
}

/// Returns once the snapshot is completed, has failed, or was deleted.
async fn reconcile(host: Arc<Host>, snapshot: Snapshot, slots: Arc<Semaphore>) {
    let remote = ControlRemote::new(&host, &snapshot.account, &snapshot.id);
    let mut copy = None;
    loop {
        let mut result = match &snapshot.copied_from {
            Some(source_id) => copy_snapshot(&host, &snapshot, source_id, &slots).await,
            None => upload_volume(&host, &snapshot, &mut copy, &slots).await,
        };
        if !host.view.exists::<Snapshot>(&snapshot.account, &snapshot.id) {
            return;
        }
        if let Some(error) = result.as_ref().err().filter(|error| !is_retryable(error)) {
            let reason = format!("{error:#}");
            tracing::warn!(snapshot = snapshot.id, error = reason, "failed to upload snapshot, giving up");
            result = remote.call(SnapshotAction::Fail(reason)).await;
        }
        let Some(error) = result.err().filter(is_retryable) else { return };
        tracing::warn!(snapshot = snapshot.id, error = format!("{error:#}"), "failed to upload snapshot, will retry");
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

/// `copy` is kept between attempts, so that a retry doesn't move the snapshot's point in time.
async fn upload_volume(
    host: &Arc<Host>,
    snapshot: &Snapshot,
    copy: &mut Option<(volumes::VolumeCopy, bool)>,
    slots: &Semaphore,
) -> Result<()> {
    let (copy, is_reported) = match copy {
        Some(copy) => copy,
        None => {
            let volume = host.view.get(&snapshot.account, &snapshot.volume_id).context("the volume doesn't exist")?;
            copy.insert((volumes::copy(host, &volume).await?, false))
        }
    };
    if !*is_reported {
        let size_gib = u32::try_from(Image::open(&copy.path).await?.length.div_ceil(SEGMENT_BYTES))?;
        let remote = ControlRemote::new(host, &snapshot.account, &snapshot.id);
        remote.call::<()>(SnapshotAction::Captured { size_gib }).await?;
        *is_reported = true;
    }
    wait_for_earlier_snapshots(host, snapshot).await?;
    let _slot = slots.acquire().await?;
    upload(host, snapshot, &copy.path).await
}

/// The snapshots of a volume are uploaded in order, because only a completed one can be the base of the next.
async fn wait_for_earlier_snapshots(host: &Host, snapshot: &Snapshot) -> Result<()> {
    let mut records = host.view.mirror.changed();
    loop {
        let mut pending = host.view.of_account::<Snapshot>(&snapshot.account);
        pending.retain(|other| other.volume_id == snapshot.volume_id && other.is_pending());
        pending.sort_by_key(|other| other.started_unix_ms);
        if pending.iter().position(|other| other.id == snapshot.id).is_none_or(|position| position == 0) {
            return Ok(());
        }
        records.changed().await?;
    }
}

async fn begin<'h>(host: &'h Host, snapshot: &Snapshot) -> Result<Writer<ControlRemote<'h>>> {
    let remote = ControlRemote::new(host, &snapshot.account, &snapshot.id);
    let plan: UploadPlan = remote.call(SnapshotAction::Begin).await?;
    let mut bases = Vec::new();
    for id in &plan.base_ids {
        bases.push(ControlRemote::new(host, &snapshot.account, id).open().await?);
    }
    Ok(Writer::new(remote, &snapshot.id, Codec::new(plan.data_key)?, bases))
}

async fn complete(host: &Host, snapshot: &Snapshot, uploaded: Uploaded) -> Result<()> {
    let Uploaded { manifest, stored_bytes } = uploaded;
    ControlRemote::new(host, &snapshot.account, &snapshot.id).call::<()>(SnapshotAction::Complete(manifest)).await?;
    tracing::info!(snapshot = snapshot.id, volume = snapshot.volume_id, stored_bytes, "uploaded snapshot");
    let dimensions = [("SnapshotId", snapshot.id.as_str())];
    let metric = MetricName::new(&snapshot.account, "AWS/EBS", "SnapshotBytesStored", &dimensions);
    host.metrics.add(metric, Unit::BYTES, stored_bytes as f64);
    Ok(())
}

/// Uploads a raw image as the contents of a pending snapshot of this host, and completes the snapshot. An error leaves
/// it pending, and is worth retrying if it has a retryable `Failure` in its chain.
pub async fn upload(host: &Arc<Host>, snapshot: &Snapshot, image: &Path) -> Result<()> {
    let uploaded = begin(host, snapshot).await?.write_image(&Image::open(image).await?).await?;
    complete(host, snapshot, uploaded).await
}

async fn copy_snapshot(host: &Host, snapshot: &Snapshot, source_id: &str, slots: &Semaphore) -> Result<()> {
    let _slot = slots.acquire().await?;
    let source = ControlRemote::new(host, &snapshot.account, source_id).open().await?;
    let uploaded = begin(host, snapshot).await?.write_copy(&source).await?;
    complete(host, snapshot, uploaded).await
}

/// Writes a snapshot into `image`, an existing file of the volume's size that is all holes. An error that has a
/// retryable `Failure` in its chain is worth retrying.
pub async fn restore(host: &Arc<Host>, volume: &Volume, snapshot_id: &str, image: &Path) -> Result<()> {
    let reader = ControlRemote::new(host, &volume.account, snapshot_id).open().await?;
    reader
        .restore(&Image::open_for_writing(image).await?)
        .await
        .with_context(|| format!("failed to restore {snapshot_id}"))
}
