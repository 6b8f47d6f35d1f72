//! Removes chunks that no blob names: those of deleted blobs and of failed puts.
//!
//! A chunk of a put in progress isn't named yet either. So a chunk is removed early only if no node reports it as in use, and
//! either every holder has responded or the chunk has been named before: names are never reused. Any other chunk stays until
//! every put that could name it has timed out.

use crate::blobs::Blobs;
use crate::model::ChunkId;
use crate::upkeep::{Since, unnamed};
use breakwater_meta::{Op, Txn};
use futures::future::join_all;
use std::collections::BTreeSet;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::time::Instant;

const ASK: Duration = Duration::from_secs(3);
/// Never stored; see [`remove`].
const BARRIER_KEY: &[u8] = b"cluster/barrier";

/// For ever, as long as there is somebody to do it for.
pub(crate) async fn run(blobs: Weak<Blobs>) {
    // In this process's own time, which no setting of a clock moves; a restart begins anew, and only keeps them longer.
    let (mut unnamed_since, mut unused_since) = (Since::default(), Since::default());
    let mut once_named = BTreeSet::new();
    loop {
        let Some(every) = blobs.upgrade().map(|blobs| blobs.settings.look_every) else { return };
        tokio::time::sleep(every).await;
        let Some(blobs) = blobs.upgrade() else { return };
        if !blobs.catalogue.mirror.is_fresh() {
            continue;
        }
        let (held, view) = (blobs.chunks.ids(), blobs.catalogue.view());
        let garbage = unnamed(&view, &held);
        once_named = held.into_iter().filter(|id| view.chunks.contains_key(id) || once_named.contains(id)).collect();
        let unused = unused(&blobs, &garbage, &once_named).await;
        let mut due = unnamed_since.seen_for(blobs.settings.collect_after, Instant::now(), &garbage);
        due.extend(unused_since.seen_for(blobs.settings.collect_unused_after, Instant::now(), &unused));
        if due.is_empty() {
            continue;
        }
        if let Err(why) = remove(&blobs, due.into_iter().collect()).await {
            tracing::warn!(why, "chunks that no blob names stay for now");
        }
    }
}

/// Returns the chunks of `garbage` that no put in progress will name and that no reachable node is reading.
async fn unused(blobs: &Blobs, garbage: &BTreeSet<ChunkId>, once_named: &BTreeSet<ChunkId>) -> BTreeSet<ChunkId> {
    let ids: Vec<ChunkId> = garbage.iter().copied().collect();
    let responses = join_all(blobs.holders.iter().map(|node| blobs.peers.in_use(node, &ids))).await;
    let all_responded = responses.iter().all(Option::is_some);
    let in_use: BTreeSet<ChunkId> = responses.into_iter().flatten().flatten().collect();
    garbage.difference(&in_use).filter(|id| all_responded || once_named.contains(id)).copied().collect()
}

/// Checks the catalogue once more. The barrier is a write, because a read would not wait for a transaction that is in the log
/// but not committed yet, such as one from a node that has crashed since.
async fn remove(blobs: &Arc<Blobs>, due: BTreeSet<ChunkId>) -> Result<(), String> {
    let deadline = Instant::now() + ASK;
    let barrier = Txn { success: vec![Op::Delete { key: BARRIER_KEY.to_vec() }], ..Txn::default() };
    let revision = blobs.meta.txn(barrier, deadline).await.map_err(|e| e.to_string())?.revision;
    if !blobs.catalogue.mirror.wait_for(revision, deadline).await {
        return Err("the catalogue's mirror lags behind".to_owned());
    }
    for id in unnamed(&blobs.catalogue.view(), &due) {
        blobs.chunks.remove(id).await?;
    }
    Ok(())
}
