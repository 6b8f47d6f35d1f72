//! A copy that is missing here or damaged is made again from a good one. A node that lost its disk fills it so.

use crate::blobs::Blobs;
use crate::catalogue::may_name;
use crate::model::ChunkRef;
use crate::peers::Fetched;
use crate::upkeep::Repair;
use bytes::Bytes;
use futures::StreamExt;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::time::Instant;

/// Copies that are fetched at the same time.
const TOGETHER: usize = 4;
const FETCH: Duration = Duration::from_secs(20);

/// For ever, as long as there is somebody to do it for.
pub(crate) async fn run(blobs: Weak<Blobs>) {
    let mut has_repaired = false;
    loop {
        let Some(every) = blobs.upgrade().map(|blobs| blobs.settings.look_every) else { return };
        let Some(chunks) = blobs.upgrade().map(|blobs| blobs.chunks.clone()) else { return };
        if !has_repaired {
            // Damage that was found is repaired at once; what can't be repaired is tried again at the next look.
            let _ = tokio::time::timeout(every, chunks.damage_found()).await;
        }
        drop(chunks);
        let Some(blobs) = blobs.upgrade() else { return };
        has_repaired = repair_due(&blobs).await;
    }
}

/// Returns true if it made copies and none failed.
async fn repair_due(blobs: &Arc<Blobs>) -> bool {
    let (layout, damaged) = (blobs.layout(), blobs.chunks.damaged());
    let mut due: Vec<Repair> = blobs.backlog.lock().repairs.values().cloned().collect();
    // A put responds before the last copy is made: what has just been named may be on its way.
    due.retain(|repair| damaged.contains(&repair.chunk.id) || repair.since.elapsed() >= blobs.settings.look_every);
    let repairs = futures::stream::iter(due).map(|repair| {
        let id = repair.chunk.id;
        let (is_damaged, is_mine) = (damaged.contains(&id), layout.is_holder(id, blobs.me()));
        async move {
            let is_needed =
                (is_damaged || (is_mine && !blobs.chunks.has(id).await?)) && is_named(blobs, &repair).await?;
            if !is_needed {
                blobs.backlog.lock().repairs.remove(&id);
                return Ok(false);
            }
            blobs.is_behind.store(true, Ordering::Relaxed);
            copy(blobs, repair.chunk, repair.blob.clone()).await?;
            blobs.backlog.lock().needs_sweep |= repair.is_unexpected;
            Ok::<bool, String>(true)
        }
    });
    let outcomes: Vec<Result<bool, String>> = repairs.buffer_unordered(TOGETHER).collect().await;
    let copies = outcomes.iter().filter(|outcome| **outcome == Ok(true)).count();
    let failures: Vec<String> = outcomes.into_iter().filter_map(Result::err).collect();
    blobs
        .is_behind
        .store(!failures.is_empty() || (copies > 0 && !blobs.backlog.lock().has_room_for_repairs()), Ordering::Relaxed);
    blobs.is_repair_stalled.store(copies == 0 && !failures.is_empty(), Ordering::Relaxed);
    match failures.first() {
        Some(error) => tracing::warn!(copies, failed = failures.len(), error, "failed to repair chunks, will retry"),
        None if copies > 0 => tracing::info!(copies, "copies of chunks were repaired"),
        None => {}
    }
    copies > 0 && failures.is_empty()
}

async fn is_named(blobs: &Blobs, repair: &Repair) -> Result<bool, String> {
    let entry = blobs.catalogue.entries(vec![repair.blob.clone()]).await?.pop().flatten();
    Ok(may_name(entry.as_ref(), repair.chunk.id))
}

async fn copy(blobs: &Arc<Blobs>, chunk: ChunkRef, blob: Bytes) -> Result<(), String> {
    // Without space, the chunk would be fetched only to be dropped.
    if !blobs.chunks.has_space() {
        return Err("the disk is full".to_owned());
    }
    let mut others = blobs.layout().search(chunk.id, blobs.me());
    others.retain(|name| name != blobs.me());
    match blobs.peers.find(&others, chunk, Instant::now() + FETCH).await {
        Fetched::Whole(data) => {
            blobs.chunks.replace(chunk, data, blob).await?;
            blobs.chunks.counts.repaired.fetch_add(1, Ordering::Relaxed);
            Ok(())
        }
        Fetched::Not(why) => {
            // It stays a problem, but waiting for it would block all upgrades.
            if let Some(repair) = blobs.backlog.lock().repairs.get_mut(&chunk.id) {
                repair.is_from_sweep = false;
            }
            Err(format!("chunk {} is whole nowhere: {why}", chunk.id))
        }
        Fetched::Unreachable(why) => Err(format!("chunk {}: {why}", chunk.id)),
    }
}
