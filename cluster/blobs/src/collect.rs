//! Removes chunks that no blob names: those of deleted blobs and of failed puts.
//!
//! A chunk of a put in progress isn't named yet either. So a chunk is removed early only if no node reports it as in use, and
//! either every holder has responded or the chunk has been named before: names are never reused. Any other chunk stays until
//! every put that could name it has timed out. In both cases the catalogue is then read once more, after a [`barrier`].

use crate::blobs::Blobs;
use crate::catalogue::{Source, may_name};
use crate::model::ChunkId;
use crate::upkeep::Usage;
use breakwater_meta::{Op, Txn};
use bytes::Bytes;
use futures::future::join_all;
use futures::{StreamExt, TryStreamExt};
use std::sync::Weak;
use std::time::Duration;
use tokio::time::Instant;

const BARRIER_TIMEOUT: Duration = Duration::from_secs(3);
/// Never stored; see [`barrier`].
const BARRIER_KEY: &[u8] = b"cluster/barrier";
const BATCH_CHUNKS: usize = 500;
const CONCURRENCY_MAX: usize = 2;

pub(crate) async fn run(blobs: Weak<Blobs>) {
    loop {
        let Some(every) = blobs.upgrade().map(|blobs| blobs.settings.look_every) else { return };
        tokio::time::sleep(every).await;
        let Some(blobs) = blobs.upgrade() else { return };
        check_usage(&blobs).await;
        if let Err(error) = collect(&blobs).await {
            tracing::warn!(error, "failed to remove unreferenced chunks, will retry");
        }
        if let Err(error) = blobs.chunks.reclaim().await {
            tracing::warn!(error, "failed to rewrite a pack of chunks, will retry");
        }
    }
}

/// Times are this process's own, which no setting of a clock moves. A restart only keeps chunks longer.
async fn check_usage(blobs: &Blobs) {
    let asked_at = Instant::now();
    let ids = blobs.backlog.lock().candidate_ids();
    let responses = join_all(blobs.holders.iter().map(|node| blobs.peers.in_use(node, &ids))).await;
    let all_responded = responses.iter().all(Option::is_some);
    let usage = Usage { asked_at, in_use: responses.into_iter().flatten().flatten().collect(), all_responded };
    blobs.backlog.lock().record_usage(&usage, blobs.settings.collect_unused_after, blobs.settings.collect_after);
}

/// Handles the due chunks whose blob is known. The others need a scan of the catalogue, which the sweep does.
async fn collect(blobs: &Blobs) -> Result<(), String> {
    let due: Vec<(ChunkId, Bytes)> =
        blobs.backlog.lock().due().filter_map(|(id, blob)| Some((id, blob?.clone()))).collect();
    if due.is_empty() {
        return Ok(());
    }
    barrier(blobs).await?;
    for batch in due.chunks(BATCH_CHUNKS) {
        let entries = blobs.catalogue.entries(batch.iter().map(|(_, blob)| blob.clone()).collect()).await?;
        let checked = batch.iter().zip(entries).map(|((id, _), entry)| (*id, may_name(entry.as_ref(), *id))).collect();
        remove_unnamed(blobs, checked).await?;
    }
    Ok(())
}

/// Waits until this node's replica has every transaction that was proposed before. It is a write, because a read would not
/// wait for a transaction that is in the log but not committed yet, such as one from a node that has crashed since.
pub(crate) async fn barrier(blobs: &Blobs) -> Result<(), String> {
    let replica = match &blobs.catalogue.source {
        Source::Local(replica) => replica,
        Source::Remote(remote) => return remote.barrier().await,
    };
    let deadline = Instant::now() + BARRIER_TIMEOUT;
    let barrier = Txn { success: vec![Op::Delete { key: BARRIER_KEY.to_vec() }], ..Txn::default() };
    let revision = blobs.meta.txn(barrier, deadline).await.map_err(|e| e.to_string())?.revision;
    match replica.wait_for(revision, deadline).await {
        true => Ok(()),
        false => Err("this node's replica of the control store lags behind".to_owned()),
    }
}

/// Takes chunks that were due before a barrier, each with whether the catalogue named it after that barrier.
pub(crate) async fn remove_unnamed(blobs: &Blobs, checked: Vec<(ChunkId, bool)>) -> Result<(), String> {
    // A blob that was deleted during the check may still be read, so its chunks wait again.
    blobs.catalogue.fetch_changes().await?;
    if let Source::Remote(remote) = &blobs.catalogue.source
        && remote.is_collection_held().await
    {
        return Ok(());
    }
    let removals = checked.into_iter().map(|(id, is_named)| async move {
        let is_due = !blobs.is_collection_held() && blobs.backlog.lock().take_if_due(id);
        if is_due && !is_named {
            blobs.chunks.remove(id).await.inspect_err(|_| blobs.backlog.lock().needs_sweep = true)?;
        }
        Ok::<(), String>(())
    });
    futures::stream::iter(removals).buffer_unordered(CONCURRENCY_MAX).try_collect::<()>().await
}
