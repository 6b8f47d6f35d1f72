//! Moves chunks between the blob-nodes of a zone, after one was added or while one is drained.
//!
//! A node removes its copy only after the successor has confirmed a durable one. It confirms no chunk that it is handing
//! over itself, so two nodes with different layouts can't both remove theirs.

use crate::blobs::Blobs;
use crate::chunks::Read;
use crate::model::{ChunkId, ChunkRef};
use crate::peers::CopyError;
use crate::wire::{Reply, Request};
use breakwater_types::NodeName;
use bytes::Bytes;
use futures::future::try_join_all;
use futures::{StreamExt, TryStreamExt};
use std::time::Duration;
use tokio::time::Instant;

/// In one pass of a sweep. The next sweep finds the rest.
pub(crate) const HANDOVERS_MAX: usize = 200_000;
const CONCURRENCY_MAX: usize = 4;
const TIMEOUT: Duration = Duration::from_secs(20);

impl Blobs {
    /// Where to look for a chunk. Its holders come first, and again last, because it may move to them during the search.
    pub(crate) fn blob_nodes_for(&self, chunk: ChunkId) -> Vec<NodeName> {
        let layout = self.layout();
        let transport = &self.peers.0;
        let mut holders = layout.of(chunk);
        holders.sort_by_cached_key(|holder| {
            (!transport.is_connected(&holder.name), holder.zone != transport.identity().zone)
        });
        let holders = Vec::from_iter(holders.into_iter().map(|holder| holder.name.clone()));
        let mut others = layout.search(chunk, self.me());
        others.retain(|name| !holders.contains(name));
        if others.is_empty() { holders } else { [holders.clone(), others, holders].concat() }
    }

    pub(crate) async fn store_on_blob_nodes(&self, chunk: ChunkRef, data: Bytes) -> Result<(), String> {
        let layout = self.layout();
        let holders = layout.of(chunk.id);
        if holders.len() < layout.zones_needed() {
            return Err("too few blob-nodes have started".to_owned());
        }
        let deadline = Instant::now() + TIMEOUT;
        let stores = holders.iter().map(|holder| self.peers.store(&holder.name, chunk, data.clone(), None, deadline));
        try_join_all(stores).await.map(drop).map_err(|error| match error {
            CopyError::Unreachable(reason) | CopyError::Failed(reason) => reason,
            CopyError::NoSpace => "the disk of a blob-node is full".to_owned(),
        })
    }

    /// A put may have used an earlier layout.
    pub(crate) fn check_placement(&self, chunk: ChunkId) {
        if self.settings.uses_blob_nodes && !self.layout().is_holder(chunk, self.me()) {
            self.backlog.lock().needs_sweep = true;
        }
    }

    pub(crate) async fn adopt(&self, chunk: ChunkRef, blob: Bytes, deadline: Instant) -> Result<(), String> {
        let must_stay = || {
            let stays = self.layout().is_holder(chunk.id, self.me()) && self.leaving.among(vec![chunk.id]).is_empty();
            stays.then_some(()).ok_or_else(|| format!("{} has another layout", self.me()))
        };
        must_stay()?;
        match self.chunks.read(chunk).await {
            // This waits for a write that hasn't been synced yet.
            Read::Whole(data) => {
                self.chunks.store(chunk.id, chunk.sha256, data, Some(blob)).await.map_err(|e| e.to_string())?
            }
            Read::Missing | Read::Damaged | Read::Busy(_) => {
                let data = self.read_chunk(&blob, chunk, deadline).await.map_err(|error| error.to_string())?;
                self.chunks.replace(chunk, data, blob).await?;
            }
        }
        must_stay()
    }

    /// Returns whether the chunk has left. Fails if the successor is unreachable, which would also delay all others.
    async fn hand_over_one(&self, blob: Bytes, chunk: ChunkRef) -> Result<bool, String> {
        let _leaving = self.leaving.pin(&[chunk]);
        let layout = self.layout();
        let Some(successor) = layout.successor(chunk.id, self.me()) else { return Ok(false) };
        match self.peers.ask(successor, &Request::Adopt { chunk, blob }, Instant::now() + TIMEOUT).await? {
            Reply::Stored => self.chunks.remove(chunk.id).await.map(|()| true),
            reply => {
                tracing::warn!(%successor, ?reply, "failed to hand a chunk over, will retry");
                Ok(false)
            }
        }
    }

    /// Takes chunks that this node has and shouldn't, each with the catalogue key of its blob.
    pub(crate) async fn hand_over(&self, misplaced: Vec<(Bytes, ChunkRef)>) {
        let is_complete = misplaced.len() < HANDOVERS_MAX;
        let moves = futures::stream::iter(misplaced).map(|(blob, chunk)| self.hand_over_one(blob, chunk));
        let moved: Result<Vec<bool>, String> = moves.buffer_unordered(CONCURRENCY_MAX).try_collect().await;
        let moved = moved.inspect_err(|error| tracing::warn!(error, "failed to hand chunks over, will retry"));
        if !is_complete || !moved.is_ok_and(|moved| !moved.contains(&false)) {
            self.backlog.lock().needs_sweep = true;
        }
    }
}
