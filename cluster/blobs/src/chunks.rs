//! The chunks that this node holds. Small ones are in packs, and the files are the only list of the others.

use crate::bulk::{is_bulk, spawn_sized};
use crate::model::{CHUNK_BYTES_MAX, ChunkId, ChunkRef, Digest};
use crate::reserve::Reserve;
use crate::upkeep::Backlog;
use breakwater_storage::{Folder, SealedFiles, StorageError};
use breakwater_types::Formats;
use breakwater_types::formats::{PACKS, RECOVERY};
use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use sha2::{Digest as _, Sha256};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use tokio::sync::{Notify, Semaphore};
use tokio::time::Instant;

/// Chunks that are in memory here for others at the same time; whoever brings or wants more is told to come again.
const PLACES: usize = 64;
/// Files that are read or written at the same time.
const DISK_TOGETHER: usize = 8;
/// Writes of large chunks have a limit of their own, so that reads and small writes don't wait behind their low priority.
const BULK_WRITES_MAX: usize = 6;

const SHARDS: usize = 256;

/// What a folder holds, for metrics: counted when it is listed, and adjusted since.
#[derive(Debug, Default)]
struct FolderSize {
    files: AtomicI64,
    bytes: AtomicI64,
}

impl FolderSize {
    fn add(&self, files: i64, bytes: i64) {
        self.files.fetch_add(files, Ordering::Relaxed);
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
    }
}

pub(crate) fn shard_of(id: ChunkId) -> u8 {
    id.0.to_be_bytes()[0]
}

/// Chunks that were stored before the format `RECOVERY` stay in the main folder.
fn folders_of(id: ChunkId) -> [Folder; 2] {
    [Folder::Shard(shard_of(id)), Folder::Main]
}

#[derive(Debug, Default)]
pub(crate) struct Counts {
    pub(crate) repaired: AtomicU64,
    pub(crate) damaged: AtomicU64,
    pub(crate) collected: AtomicU64,
    pub(crate) scrubbed: AtomicU64,
    pub(crate) sweeps: AtomicU64,
}

pub(crate) struct Chunks {
    files: SealedFiles,
    reserve: Reserve,
    formats: Arc<Formats>,
    backlog: Arc<Mutex<Backlog>>,
    /// Held while a chunk of that shard is written or removed, in either of its folders.
    shard_locks: [Mutex<()>; SHARDS],
    /// Those of the shards, then that of the main folder.
    sizes: [FolderSize; SHARDS + 1],
    /// The chunks that can't be read as they were written.
    damaged: Mutex<BTreeSet<ChunkId>>,
    places: Semaphore,
    disk: Arc<Semaphore>,
    bulk_writes: Arc<Semaphore>,
    /// Something here is damaged.
    found_damage: Notify,
    pub(crate) counts: Counts,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum StoreError {
    /// Not what it is said to be.
    #[error("the chunk is not as it is said to be: {0}")]
    Malformed(String),
    #[error("{0}")]
    Busy(String),
    #[error("only the disk's reserve for the control store is free")]
    NoSpace,
}

impl From<StorageError> for StoreError {
    fn from(e: StorageError) -> Self {
        StoreError::Busy(e.to_string())
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Read {
    Whole(Bytes),
    Missing,
    Damaged,
    Busy(String),
}

pub(crate) fn sha256(data: &[u8]) -> Digest {
    Sha256::digest(data).into()
}

impl Chunks {
    pub(crate) fn new(
        files: SealedFiles,
        reserve: Reserve,
        formats: Arc<Formats>,
        backlog: Arc<Mutex<Backlog>>,
    ) -> Self {
        Chunks {
            files,
            reserve,
            formats,
            backlog,
            shard_locks: std::array::from_fn(|_| Mutex::default()),
            sizes: std::array::from_fn(|_| FolderSize::default()),
            damaged: Mutex::default(),
            places: Semaphore::new(PLACES),
            disk: Arc::new(Semaphore::new(DISK_TOGETHER)),
            bulk_writes: Arc::new(Semaphore::new(BULK_WRITES_MAX)),
            found_damage: Notify::new(),
            counts: Counts::default(),
        }
    }

    fn lock(&self, id: ChunkId) -> MutexGuard<'_, ()> {
        self.shard_locks[usize::from(shard_of(id))].lock()
    }

    fn size_of(&self, folder: Folder) -> &FolderSize {
        match folder {
            Folder::Shard(shard) => &self.sizes[usize::from(shard)],
            Folder::Main => &self.sizes[SHARDS],
        }
    }

    /// The folder that has the chunk's file, and the chunk's length.
    fn locate(&self, id: ChunkId) -> Result<Option<(Folder, i64)>, StorageError> {
        for folder in folders_of(id) {
            if let Some(length) = self.files.length(folder, &id.to_string())? {
                return Ok(Some((folder, length as i64)));
            }
        }
        Ok(None)
    }

    /// Off the runtime's threads. It goes on to its end where the caller gives up.
    async fn on_disk<T: Send + 'static>(
        self: &Arc<Self>,
        act: impl FnOnce(&Chunks) -> T + Send + 'static,
    ) -> Result<T, String> {
        self.on_disk_sized(0, act).await
    }

    /// The same for an action that writes `bytes`.
    async fn on_disk_sized<T: Send + 'static>(
        self: &Arc<Self>,
        bytes: usize,
        act: impl FnOnce(&Chunks) -> T + Send + 'static,
    ) -> Result<T, String> {
        let limit = if is_bulk(bytes) { &self.bulk_writes } else { &self.disk };
        let permit = limit.clone().acquire_owned().await.map_err(|e| e.to_string())?;
        let chunks = self.clone();
        let acted = spawn_sized(bytes, move || {
            let _permit = permit;
            act(&chunks)
        });
        acted.await.map_err(|e| e.to_string())
    }

    /// Durably. A whole chunk of this name that is here already stays. `blob` is the catalogue key that is to name it.
    pub(crate) async fn store(
        self: &Arc<Self>,
        id: ChunkId,
        digest: Digest,
        data: Bytes,
        blob: Option<Bytes>,
    ) -> Result<(), StoreError> {
        if data.is_empty() || data.len() > CHUNK_BYTES_MAX {
            return Err(StoreError::Malformed(format!("it has {} bytes", data.len())));
        }
        let Ok(_place) = self.places.try_acquire() else {
            return Err(StoreError::Busy("too many chunks at once".to_owned()));
        };
        self.on_disk_sized(data.len(), move |chunks| chunks.write(id, &digest, &data, blob))
            .await
            .map_err(StoreError::Busy)?
    }

    fn write(&self, id: ChunkId, digest: &Digest, data: &[u8], blob: Option<Bytes>) -> Result<(), StoreError> {
        if sha256(data) != *digest {
            return Err(StoreError::Malformed("its checksum is another".to_owned()));
        }
        let _lock = self.lock(id);
        let existing = self.locate(id)?;
        let stored = match existing {
            Some((folder, _)) => self.files.read_in(folder, &id.to_string()),
            None => self.files.packs.read(id.0),
        };
        if let Ok(Some(there)) = stored {
            // A name is never used twice: of two contents the one that came first is meant.
            if there != data {
                return Err(StoreError::Malformed("there is another one of this name".to_owned()));
            }
            return Ok(existing.map_or(Ok(()), |(folder, _)| self.files.prepare(folder))?);
        }
        self.write_file(id, existing, data, blob)
    }

    /// Requires the chunk's lock.
    fn write_file(
        &self,
        id: ChunkId,
        existing: Option<(Folder, i64)>,
        data: &[u8],
        blob: Option<Bytes>,
    ) -> Result<(), StoreError> {
        if !self.reserve.allows(data.len()) {
            return Err(StoreError::NoSpace);
        }
        if existing.is_none() && self.formats.active() >= PACKS && self.files.packs.accepts(data.len()) {
            self.files.packs.write(id.0, data)?;
        } else {
            // Until the format is active, this node can be downgraded to a release that doesn't read shards.
            let new_folder = if self.formats.active() >= RECOVERY { Folder::Shard(shard_of(id)) } else { Folder::Main };
            let (folder, previous_bytes) = existing.unwrap_or((new_folder, 0));
            self.files.write_in(folder, &id.to_string(), data)?;
            self.size_of(folder).add(existing.is_none().into(), data.len() as i64 - previous_bytes);
            // The file may replace a damaged copy in a pack.
            self.files.packs.remove(id.0);
        }
        self.damaged.lock().remove(&id);
        self.backlog.lock().stored(id, blob, Instant::now());
        Ok(())
    }

    /// Whether another chunk of the largest size fits.
    pub(crate) fn has_space(&self) -> bool {
        self.reserve.allows(CHUNK_BYTES_MAX)
    }

    pub(crate) fn failure(&self) -> Option<StorageError> {
        self.files.failure()
    }

    /// Puts a copy that has the catalogue's checksum in the place of whatever is here.
    pub(crate) async fn replace(self: &Arc<Self>, chunk: ChunkRef, data: Bytes, blob: Bytes) -> Result<(), String> {
        let replaced = self.on_disk(move |chunks| {
            if sha256(&data) != chunk.sha256 {
                return Err("the copy's checksum is another".to_owned());
            }
            let _lock = chunks.lock(chunk.id);
            let existing = chunks.locate(chunk.id).map_err(|e| e.to_string())?;
            chunks.write_file(chunk.id, existing, &data, Some(blob)).map_err(|e| e.to_string())
        });
        replaced.await?
    }

    /// What it returns has the chunk's checksum.
    pub(crate) async fn read(self: &Arc<Self>, chunk: ChunkRef) -> Read {
        let Ok(_place) = self.places.try_acquire() else { return Read::Busy("too many chunks at once".to_owned()) };
        self.on_disk(move |chunks| match chunks.read_file(chunk.id) {
            // What the asker says of it isn't proof enough that it is damaged: the scrubber asks the catalogue.
            Read::Whole(data) if sha256(&data) != chunk.sha256 => Read::Damaged,
            read => read,
        })
        .await
        .unwrap_or_else(Read::Busy)
    }

    /// Reads a chunk that the catalogue names, and remembers if it is damaged.
    pub(crate) async fn scrub(self: &Arc<Self>, chunk: ChunkRef) -> Read {
        self.on_disk(move |chunks| {
            // Reading it again could finish after its repair, and mark the new copy as damaged.
            if chunks.damaged.lock().contains(&chunk.id) {
                return Read::Damaged;
            }
            chunks.counts.scrubbed.fetch_add(1, Ordering::Relaxed);
            match chunks.read_file(chunk.id) {
                Read::Whole(data) if sha256(&data) != chunk.sha256 => {
                    chunks.note_damage(chunk.id, "its checksum is not the catalogue's");
                    Read::Damaged
                }
                read => read,
            }
        })
        .await
        .unwrap_or_else(Read::Busy)
    }

    fn read_file(&self, id: ChunkId) -> Read {
        let name = id.to_string();
        let from_file = || folders_of(id).into_iter().find_map(|folder| self.files.read_in(folder, &name).transpose());
        let found = match self.files.packs.read(id.0).transpose() {
            Some(Ok(data)) => Some(Ok(data)),
            packed => from_file().or(packed),
        };
        match found {
            Some(Ok(data)) => Read::Whole(data),
            None => Read::Missing,
            Some(Err(e)) => {
                // A sector that can't be read is as good as damaged: a new file gets another one.
                self.note_damage(id, &e.to_string());
                if e.is_corrupt() { Read::Damaged } else { Read::Busy(e.to_string()) }
            }
        }
    }

    fn note_damage(&self, id: ChunkId, why: &str) {
        let new = self.damaged.lock().insert(id);
        if new {
            tracing::error!(chunk = %id, why, "a chunk on this node is damaged");
            self.counts.damaged.fetch_add(1, Ordering::Relaxed);
            // A sweep finds the chunk's blob, which a repair needs.
            self.backlog.lock().needs_sweep = true;
        }
        self.found_damage.notify_one();
    }

    /// Returns when something here may have been found to be damaged.
    pub(crate) async fn damage_found(&self) {
        self.found_damage.notified().await;
    }

    pub(crate) async fn remove(self: &Arc<Self>, id: ChunkId) -> Result<(), String> {
        let removed = self.on_disk(move |chunks| {
            let _lock = chunks.lock(id);
            if chunks.files.packs.remove(id.0) {
                chunks.counts.collected.fetch_add(1, Ordering::Relaxed);
            }
            if let Some((folder, bytes)) = chunks.locate(id)? {
                chunks.files.remove_in(folder, &id.to_string())?;
                chunks.size_of(folder).add(-1, -bytes);
                chunks.counts.collected.fetch_add(1, Ordering::Relaxed);
            }
            chunks.damaged.lock().remove(&id);
            Ok::<(), StorageError>(())
        });
        removed.await?.map_err(|e| e.to_string())
    }

    /// Frees the space of removed chunks in packs.
    pub(crate) async fn reclaim(self: &Arc<Self>) -> Result<(), String> {
        self.on_disk(|chunks| chunks.files.packs.reclaim()).await?.map_err(|error| error.to_string())
    }

    pub(crate) async fn list_packed(self: &Arc<Self>) -> Result<Vec<ChunkId>, String> {
        let list = |chunks: &Chunks| chunks.files.packs.evict_missing().map(|()| chunks.files.packs.ids());
        let ids = self.on_disk(list).await?.map_err(|error| error.to_string())?;
        Ok(ids.into_iter().map(ChunkId).collect())
    }

    pub(crate) async fn has(self: &Arc<Self>, id: ChunkId) -> Result<bool, String> {
        if self.files.packs.contains(id.0) {
            return Ok(true);
        }
        let found = self.on_disk(move |chunks| chunks.locate(id)).await?;
        Ok(found.map_err(|e| e.to_string())?.is_some())
    }

    /// Lists a folder, and counts its files and bytes again.
    pub(crate) async fn list(self: &Arc<Self>, folder: Folder) -> Result<Vec<ChunkId>, String> {
        let listed = self.on_disk(move |chunks| {
            let locks = match folder {
                Folder::Shard(shard) => std::slice::from_ref(&chunks.shard_locks[usize::from(shard)]),
                Folder::Main => &chunks.shard_locks[..],
            };
            let locks: Vec<_> = locks.iter().map(|lock| lock.lock()).collect();
            let ids: Vec<ChunkId> =
                chunks.files.names(folder)?.iter().filter_map(|name| ChunkId::parse(name)).collect();
            let size = chunks.size_of(folder);
            size.files.store(ids.len() as i64, Ordering::Relaxed);
            let counted_bytes = size.bytes.load(Ordering::Relaxed);
            // Writes don't wait for this, so a file that is removed meanwhile is subtracted twice until the next sweep.
            drop(locks);
            let lengths = ids.iter().filter_map(|id| chunks.files.length(folder, &id.to_string()).ok()?);
            size.add(0, lengths.sum::<u64>() as i64 - counted_bytes);
            Ok::<_, StorageError>(ids)
        });
        listed.await?.map_err(|e| e.to_string())
    }

    pub(crate) fn damaged(&self) -> BTreeSet<ChunkId> {
        self.damaged.lock().clone()
    }

    /// A read can report damage just after the file was removed.
    pub(crate) async fn forget_vanished_damage(self: &Arc<Self>) -> Result<(), String> {
        for id in self.damaged() {
            if !self.has(id).await? {
                self.damaged.lock().remove(&id);
            }
        }
        Ok(())
    }

    /// How many, and how many bytes. Too few until the first sweep has listed the folders.
    pub(crate) fn size(&self) -> (u64, u64) {
        let sum = |of: fn(&FolderSize) -> &AtomicI64| {
            self.sizes.iter().map(|size| of(size).load(Ordering::Relaxed).max(0) as u64).sum::<u64>()
        };
        let (packed, packed_bytes) = self.files.packs.size();
        (packed + sum(|size| &size.files), packed_bytes + sum(|size| &size.bytes))
    }
}
