//! Keeping a blob: chunks first, then the catalogue.

use crate::blobs::Blobs;
use crate::bulk::spawn_sized;
use crate::chunks::sha256;
use crate::error::BlobError;
use crate::in_use::Pin;
use crate::model::{Also, Blob, BlobInfo, CHUNK_BYTES_MAX, ChunkId, ChunkRef, catalogue_key, check_key, check_put};
use crate::peers::{CopyError, Peers};
use crate::placement::{Holder, Layout};
use breakwater_build::boxed;
use breakwater_meta::{Compare, Op, OpResponse, Txn};
use breakwater_types::formats::{RECOVERY, TRAILS};
use breakwater_types::{BootInstant, NodeName, Zone};
use bytes::Bytes;
use futures::stream::FuturesUnordered;
use futures::{StreamExt, TryStreamExt};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::OwnedSemaphorePermit;
use tokio::task::JoinHandle;
use tokio::time::Instant;

/// How long a put may take, whatever its caller's deadline is: chunks that it has stored are safe from being collected for
/// far longer.
pub const PUT_MAX: Duration = Duration::from_secs(120);
/// What the puts of a node may have in memory together, in KiB: a few of the largest blobs.
pub(crate) const PUT_ROOM: u32 = 256 << 10;
/// Chunks of one blob that are on their way at the same time.
const TOGETHER: usize = 4;
/// Hashing so much takes less time than changing threads.
const INLINE_BYTES_MAX: usize = 32 << 10;
/// The waits before a chunk is sent again to an unreachable holder. They outlast a reconnection on an overloaded host.
const RETRY_DELAYS_MS: [u64; 6] = [50, 100, 200, 400, 800, 1_600];

/// A chunk with its contents. A slice of the blob's, not a copy.
type Piece = (ChunkRef, Bytes);

/// Keeps the chunks of a put pinned. If the put times out or is cancelled while its transaction may still commit, they stay
/// pinned for [`PUT_MAX`] longer.
struct PutPin {
    pin: Option<Pin>,
    is_in_doubt: bool,
}

impl Drop for PutPin {
    fn drop(&mut self) {
        if let (true, Ok(runtime)) = (self.is_in_doubt, tokio::runtime::Handle::try_current()) {
            let pin = self.pin.take();
            runtime.spawn(async move {
                tokio::time::sleep(PUT_MAX).await;
                drop(pin);
            });
        }
    }
}

/// The transfer of one chunk to one holder.
#[derive(Clone)]
struct Transfer {
    peers: Peers,
    node: NodeName,
    piece: Piece,
    /// The catalogue key that is to name the chunk.
    blob: Option<Bytes>,
    room: Arc<OwnedSemaphorePermit>,
    deadline: Instant,
}

impl Transfer {
    fn spawn_attempt(&self) -> JoinHandle<Result<(), CopyError>> {
        let Transfer { peers, node, piece: (chunk, data), blob, room, deadline } = self.clone();
        tokio::spawn(async move {
            let _room = room;
            peers.store(&node, chunk, data, blob, deadline).await
        })
    }

    /// Starts at once. Storing a chunk is idempotent, so it is retried while the holder is unreachable. If the future
    /// is dropped, the current attempt continues but none follows, so that a dead holder doesn't tie up memory.
    fn start(self) -> impl Future<Output = Result<(), CopyError>> + Send {
        let mut attempt = self.spawn_attempt();
        async move {
            let mut delays_ms = RETRY_DELAYS_MS.into_iter();
            loop {
                let result = attempt.await.unwrap_or_else(|e| Err(CopyError::Failed(e.to_string())));
                let retry_at = delays_ms.next().map(|ms| Instant::now() + Duration::from_millis(ms));
                match (result, retry_at) {
                    (Err(CopyError::Unreachable(_)), Some(at)) if at < self.deadline => {
                        tokio::time::sleep_until(at).await
                    }
                    (result, _) => return result,
                }
                attempt = self.spawn_attempt();
            }
        }
    }
}

/// Blocks: hashing 64 MiB twice takes a while.
fn cut(content: &Bytes) -> (Vec<Piece>, [u8; 32]) {
    let pieces = (0..content.len()).step_by(CHUNK_BYTES_MAX).map(|at| {
        let data = content.slice(at..content.len().min(at + CHUNK_BYTES_MAX));
        let chunk = ChunkRef { id: ChunkId(rand::random()), bytes: data.len() as u32, sha256: sha256(&data) };
        (chunk, data)
    });
    let pieces: Vec<Piece> = pieces.collect();
    let digest = if let [(only, _)] = &pieces[..] { only.sha256 } else { sha256(content) };
    (pieces, digest)
}

impl Blobs {
    /// Keeps a blob under a key that is written once. When it says so, the chunks are durable in two zones (in one where
    /// the region has one) and one transaction has catalogued the blob and done what `also` says.
    ///
    /// Where the key has these very contents already, that is success, and `also` isn't done: it was with the put that made
    /// it. So whoever doesn't know the outcome of a put repeats it. The metadata stays the first one's.
    #[boxed]
    pub async fn put(
        &self,
        key: &str,
        content: Bytes,
        metadata: BTreeMap<String, String>,
        also: Also,
        deadline: Instant,
    ) -> Result<BlobInfo, BlobError> {
        check_key(key)?;
        check_put(content.len(), &metadata, &also)?;
        if self.formats.active() < TRAILS {
            return Err(BlobError::NotApplied("not every node of the region knows of blobs yet".to_owned()));
        }
        let deadline = deadline.min(Instant::now() + PUT_MAX);
        let started = BootInstant::now();
        let room = self.room(content.len(), deadline).await?;
        let bytes = content.len() as u64;
        let (pieces, sha256) = if content.len() <= INLINE_BYTES_MAX {
            cut(&content)
        } else {
            let pieces = spawn_sized(content.len(), move || cut(&content)).await;
            pieces.map_err(|e| BlobError::NotApplied(e.to_string()))?
        };
        let entry_key = Bytes::from(catalogue_key(key));
        // This only saves storing the chunks again. If the replica lags, the transaction finds the entry.
        if !matches!(self.catalogue.replica().map(|replica| replica.get(&entry_key)), Some(Ok(None))) {
            let there = self.meta.get(&entry_key, deadline).await;
            // A question that wasn't answered has changed nothing.
            if let Some(entry) = there.map_err(|e| BlobError::NotApplied(e.to_string()))? {
                return same(key, &entry.value, &sha256);
            }
        }
        let chunks: Vec<ChunkRef> = pieces.iter().map(|(chunk, _)| *chunk).collect();
        let mut pin = PutPin { pin: Some(self.in_use.pin(&chunks)), is_in_doubt: false };
        self.spread(pieces, &entry_key, &Arc::new(room), deadline).await?;
        // The deadline doesn't count a suspension of this machine, during which others may have collected the chunks.
        if started.elapsed() >= PUT_MAX {
            return Err(BlobError::NotApplied("the deadline has passed".to_owned()));
        }
        let blob = Blob { bytes, sha256, created_unix_ms: self.clock.unix_ms(), metadata, chunks };
        pin.is_in_doubt = true;
        let entered = self.enter(key, &blob, also, deadline).await;
        pin.is_in_doubt = matches!(entered, Err(BlobError::Unknown(_)));
        entered
    }

    async fn room(&self, bytes: usize, deadline: Instant) -> Result<OwnedSemaphorePermit, BlobError> {
        let kib = u32::try_from(bytes / 1_024 + 1).unwrap_or(PUT_ROOM).min(PUT_ROOM);
        match tokio::time::timeout_at(deadline, self.room.clone().acquire_many_owned(kib)).await {
            Ok(Ok(permit)) => Ok(permit),
            Ok(Err(e)) => Err(BlobError::NotApplied(e.to_string())),
            Err(_) => Err(BlobError::NotApplied("too much is being put".to_owned())),
        }
    }

    /// Each chunk to its holders; returns when zones enough have them all.
    async fn spread(
        &self,
        pieces: Vec<Piece>,
        entry_key: &Bytes,
        room: &Arc<OwnedSemaphorePermit>,
        deadline: Instant,
    ) -> Result<(), BlobError> {
        let layout = self.layout();
        let stores = pieces.into_iter().map(|piece| self.store(&layout, piece, entry_key, room, deadline));
        futures::stream::iter(stores).buffer_unordered(TOGETHER).try_collect::<Vec<()>>().await?;
        Ok(())
    }

    /// The copies that it doesn't wait for are made nonetheless, until the deadline, and keep their room.
    async fn store(
        &self,
        layout: &Layout,
        piece: Piece,
        entry_key: &Bytes,
        room: &Arc<OwnedSemaphorePermit>,
        deadline: Instant,
    ) -> Result<(), BlobError> {
        let blob = (self.formats.active() >= RECOVERY).then(|| entry_key.clone());
        let mut copies = FuturesUnordered::new();
        for Holder { name, zone } in layout.of(piece.0.id).into_iter().cloned() {
            let (peers, node, piece) = (self.peers.clone(), name.clone(), piece.clone());
            let transfer = Transfer { peers, node, piece, blob: blob.clone(), room: room.clone(), deadline }.start();
            copies.push(async move { (name, transfer.await.map(|()| zone)) });
        }
        let mut zones: BTreeSet<Option<Zone>> = BTreeSet::new();
        let (mut why, mut full) = (Vec::new(), Vec::new());
        while zones.len() < layout.zones_needed() {
            match copies.next().await {
                Some((_, Ok(zone))) => drop(zones.insert(zone)),
                Some((node, Err(CopyError::NoSpace))) => full.push(node.to_string()),
                Some((node, Err(CopyError::Unreachable(e) | CopyError::Failed(e)))) => why.push(format!("{node}: {e}")),
                None if !full.is_empty() => {
                    full.sort();
                    return Err(BlobError::NoSpace(format!("the disk is full on {}", full.join(", "))));
                }
                None => {
                    let (got, needed) = (zones.len(), layout.zones_needed());
                    let why = format!("a chunk is in {got} zones of the {needed} that it needs: {}", why.join("; "));
                    return Err(BlobError::NotApplied(why));
                }
            }
        }
        Ok(())
    }

    async fn enter(&self, key: &str, blob: &Blob, also: Also, deadline: Instant) -> Result<BlobInfo, BlobError> {
        let entry = catalogue_key(key);
        let value = blob.to_stored().map_err(BlobError::Invalid)?;
        let mut txn = Txn { compares: also.compares, success: also.ops, failure: vec![Op::Get { key: entry.clone() }] };
        txn.compares.push(Compare::Absent(entry.clone()));
        txn.success.push(Op::put(entry, value));
        if Instant::now() >= deadline {
            return Err(BlobError::NotApplied("the deadline has passed".to_owned()));
        }
        let outcome = self.meta.txn(txn, deadline).await?;
        if outcome.succeeded {
            return Ok(blob.info(key));
        }
        match outcome.responses.into_iter().next() {
            Some(OpResponse::Entry(Some(entry))) => same(key, &entry.value, &blob.sha256),
            _ => Err(BlobError::CompareFailed),
        }
    }
}

/// Whether what is under the key already is what was to be put there.
fn same(key: &str, stored: &[u8], sha256: &[u8; 32]) -> Result<BlobInfo, BlobError> {
    match Blob::from_stored(stored) {
        Ok(blob) if blob.sha256 == *sha256 => Ok(blob.info(key)),
        Ok(_) => Err(BlobError::Exists),
        Err(why) => Err(BlobError::NotApplied(format!("the blob's entry can't be read: {why}"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    static CONTENT: std::sync::LazyLock<Bytes> =
        std::sync::LazyLock::new(|| (0..3 * CHUNK_BYTES_MAX + 5).map(|n| (n * 31 % 251) as u8).collect());

    proptest! {
        #[test]
        fn pieces_make_the_whole_again(length in 0_usize..3 * CHUNK_BYTES_MAX + 5) {
            let content = CONTENT.slice(..length);
            let (pieces, digest) = cut(&content);
            let joined = Vec::from_iter(pieces.iter().map(|(_, data)| &data[..])).concat();
            prop_assert_eq!(sha256(&joined), digest);
            prop_assert!(pieces.iter().all(|(chunk, data)| !data.is_empty() && chunk.bytes as usize == data.len()));
            prop_assert_eq!(pieces.len(), length.div_ceil(CHUNK_BYTES_MAX));
        }
    }
}
