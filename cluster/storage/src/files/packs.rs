//! Small values, appended to shared files. Concurrent writes share a sync, and none creates a file or syncs a folder.
//!
//! Invariants:
//! - A value is in the index only after its sync.
//! - A pack is synced before the next one is created, so only the newest can have torn values. Opening checks those.
//! - A pack is removed only when each of its values is removed, or synced in a newer pack. The newest copy counts.
//!
//! Removals aren't synced, so a value may be there again after a crash, and may then be damaged.

use super::pack_format::{self, Extent, PACK_BYTES, SLOTS, TABLE_BYTES};
use crate::disk::{Disk, DiskFile};
use crate::error::StorageError;
use crate::seal::{SEAL_BYTES, Sealer};
use breakwater_types::faults;
use bytes::Bytes;
use parking_lot::{Mutex, RwLock};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, OnceLock};

const PACKS_DIR: &str = "packs";
const VALUE_BYTES_MAX: usize = (256 << 10) - 1;
/// The index takes about 50 bytes of memory for each.
const VALUES_MAX: usize = 500_000;

#[derive(Default)]
struct Index {
    extents: BTreeMap<u128, Extent>,
    /// For each pack, the sum of its values' [`Extent::weight`].
    weights: BTreeMap<u32, u64>,
    sealed_bytes: u64,
}

impl Index {
    fn insert(&mut self, id: u128, extent: Extent) -> Option<Extent> {
        let previous = self.remove(id);
        self.extents.insert(id, extent);
        *self.weights.entry(extent.pack).or_default() += extent.weight();
        self.sealed_bytes += u64::from(extent.length);
        previous
    }

    fn remove(&mut self, id: u128) -> Option<Extent> {
        let extent = self.extents.remove(&id)?;
        self.weights.entry(extent.pack).and_modify(|weight| *weight -= extent.weight());
        self.sealed_bytes -= u64::from(extent.length);
        Some(extent)
    }

    fn values_of(&self, pack: u32) -> Vec<(u128, Extent)> {
        if self.weights.get(&pack).is_none_or(|weight| *weight == 0) {
            return Vec::new();
        }
        self.extents.iter().filter(|(_, extent)| extent.pack == pack).map(|(id, extent)| (*id, *extent)).collect()
    }

    fn remove_pack(&mut self, pack: u32) {
        for (id, _) in self.values_of(pack) {
            self.remove(id);
        }
        self.weights.remove(&pack);
    }
}

struct OpenPack {
    file: Arc<dyn DiskFile>,
    written_slots: AtomicU32,
    /// Its lock is held during a sync.
    synced_slots: Mutex<u32>,
}

impl OpenPack {
    fn new(file: Arc<dyn DiskFile>, slots: u32) -> Arc<OpenPack> {
        Arc::new(OpenPack { file, written_slots: slots.into(), synced_slots: slots.into() })
    }
}

/// The newest pack.
#[derive(Default)]
struct Tail {
    pack: u32,
    /// None if the next value needs a new pack.
    open: Option<Arc<OpenPack>>,
    end: u32,
}

/// All methods block. The caller must not write or remove one id concurrently.
pub struct Packs {
    dir: PathBuf,
    disk: Arc<dyn Disk>,
    sealer: Sealer,
    /// Writes and removals share it, and the removal of a pack excludes them. It is taken before the two below.
    changes: RwLock<()>,
    tail: Mutex<Tail>,
    index: Mutex<Index>,
    /// After a failed sync it is unknown what is durable.
    failure: OnceLock<StorageError>,
}

impl Packs {
    pub(super) fn open(store: &Path, disk: Arc<dyn Disk>, sealer: Sealer) -> io::Result<Packs> {
        let packs = Packs {
            dir: store.join(PACKS_DIR),
            disk,
            sealer,
            changes: RwLock::default(),
            tail: Mutex::default(),
            index: Mutex::default(),
            failure: OnceLock::new(),
        };
        packs.disk.create_dir_all(&packs.dir)?;
        packs.disk.sync_dir(&packs.dir)?;
        let numbers = pack_format::list(&*packs.disk, &packs.dir)?;
        let newest = numbers.last().copied().unwrap_or(0);
        packs.tail.lock().pack = newest;
        for pack in numbers {
            if let Err(error) = packs.load(pack, pack == newest) {
                tracing::error!(error = %packs.error(pack, error), "failed to read a pack, its values count as missing");
            }
        }
        Ok(packs)
    }

    fn load(&self, pack: u32, is_newest: bool) -> io::Result<()> {
        let file = self.open_file(pack)?;
        let mut values = Vec::new();
        let mut is_writable = is_newest && file.size()? == u64::from(PACK_BYTES);
        for (id, extent) in pack_format::read_table(&*file, pack)? {
            let is_intact = |sealed: Vec<u8>| self.sealer.open(&id.to_be_bytes(), &sealed.into()).is_ok();
            if !is_newest || extent.read(&*file).is_ok_and(is_intact) {
                values.push((id, extent));
            } else {
                is_writable &= extent.clear_slot(&*file).is_ok();
            }
        }
        if is_newest {
            // The previous process may have exited between a write and its sync.
            file.sync_data()?;
        }
        if is_writable {
            let slots = values.last().map_or(0, |(_, extent)| extent.slot + 1);
            let end = values.iter().map(|(_, extent)| extent.offset + extent.length).max().unwrap_or(TABLE_BYTES);
            *self.tail.lock() = Tail { pack, open: Some(OpenPack::new(file, slots)), end };
        }
        self.index.lock().weights.insert(pack, 0);
        for (id, extent) in values {
            self.publish(id, extent);
        }
        Ok(())
    }

    /// The ids in the packs of a store, which needn't be open.
    pub fn stored_ids(disk: &dyn Disk, store: &Path) -> io::Result<BTreeSet<u128>> {
        let dir = store.join(PACKS_DIR);
        let mut ids = BTreeSet::new();
        for pack in pack_format::list(disk, &dir)? {
            match disk.open(&pack_format::path(&dir, pack)) {
                // It has just been rewritten.
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                file => ids.extend(pack_format::read_table(&*file?, pack)?.into_iter().map(|(id, _)| id)),
            }
        }
        Ok(ids)
    }

    fn open_file(&self, pack: u32) -> io::Result<Arc<dyn DiskFile>> {
        self.disk.open(&pack_format::path(&self.dir, pack))
    }

    fn error(&self, pack: u32, error: io::Error) -> StorageError {
        StorageError::io(pack_format::path(&self.dir, pack).display().to_string(), error)
    }

    pub(super) fn failure(&self) -> Option<StorageError> {
        self.failure.get().cloned()
    }

    fn find(&self, id: u128) -> Option<Extent> {
        self.index.lock().extents.get(&id).copied()
    }

    pub fn contains(&self, id: u128) -> bool {
        self.find(id).is_some()
    }

    pub fn ids(&self) -> Vec<u128> {
        self.index.lock().extents.keys().copied().collect()
    }

    /// The number of values, and their bytes.
    pub fn size(&self) -> (u64, u64) {
        let index = self.index.lock();
        let count = index.extents.len() as u64;
        (count, index.sealed_bytes.saturating_sub(count * SEAL_BYTES as u64))
    }

    /// Whether a value of this size belongs into a pack, rather than into a file of its own.
    pub fn accepts(&self, bytes: usize) -> bool {
        bytes <= VALUE_BYTES_MAX && self.index.lock().extents.len() < VALUES_MAX
    }

    /// The value is durable on return, and replaces any other with this id.
    pub fn write(&self, id: u128, value: &[u8]) -> Result<(), StorageError> {
        if value.len() > VALUE_BYTES_MAX {
            return Err(StorageError::invalid(format!("a packed value of {} bytes", value.len())));
        }
        let sealed = self.sealer.seal(&id.to_be_bytes(), value)?;
        let _shared = self.changes.read();
        faults::point("files.before_write")?;
        let (open, extent) = self.append(id, &sealed)?;
        faults::point("files.before_sync").inspect_err(|_| self.erase(extent))?;
        self.sync(&open, extent.slot + 1)?;
        self.publish(id, extent);
        Ok(())
    }

    fn publish(&self, id: u128, extent: Extent) {
        let previous = self.index.lock().insert(id, extent);
        if let Some(previous) = previous {
            self.erase(previous);
        }
    }

    fn append(&self, id: u128, sealed: &[u8]) -> Result<(Arc<OpenPack>, Extent), StorageError> {
        self.failure().map_or(Ok(()), Err)?;
        let length = sealed.len() as u32;
        let mut tail = self.tail.lock();
        let open = match &tail.open {
            Some(open) if open.written_slots.load(Ordering::Acquire) < SLOTS && tail.end + length <= PACK_BYTES => {
                open.clone()
            }
            _ => self.create_pack(&mut tail)?,
        };
        let extent =
            Extent { pack: tail.pack, slot: open.written_slots.load(Ordering::Acquire), offset: tail.end, length };
        extent.write(&*open.file, id, sealed).map_err(|error| self.error(tail.pack, error))?;
        tail.end += length;
        open.written_slots.fetch_add(1, Ordering::Release);
        Ok((open, extent))
    }

    fn create_pack(&self, tail: &mut Tail) -> Result<Arc<OpenPack>, StorageError> {
        if let Some(previous) = tail.open.take() {
            self.sync(&previous, previous.written_slots.load(Ordering::Acquire))?;
        }
        let pack = tail.pack.checked_add(1).ok_or_else(|| StorageError::invalid("no number is left for a pack"))?;
        tail.pack = pack;
        let failed = |error| self.error(pack, error);
        let file = self.disk.create(&pack_format::path(&self.dir, pack), PACK_BYTES.into()).map_err(failed)?;
        self.index.lock().weights.insert(pack, 0);
        self.disk.sync_dir(&self.dir).map_err(failed)?;
        tail.end = TABLE_BYTES;
        Ok(tail.open.insert(OpenPack::new(file, 0)).clone())
    }

    /// Returns when at least so many slots are durable, with their values.
    fn sync(&self, open: &OpenPack, slots: u32) -> Result<(), StorageError> {
        let mut synced = open.synced_slots.lock();
        if *synced < slots {
            self.failure().map_or(Ok(()), Err)?;
            let written = open.written_slots.load(Ordering::Acquire);
            open.file.sync_data().map_err(|error| {
                self.failure.get_or_init(|| StorageError::stopped(format!("failed to sync a pack: {error}"))).clone()
            })?;
            *synced = written;
        }
        Ok(())
    }

    /// Returns `Corrupt` if the value isn't what was written.
    pub fn read(&self, id: u128) -> Result<Option<Bytes>, StorageError> {
        while let Some(extent) = self.find(id) {
            let value = match self.open_file(extent.pack).and_then(|file| extent.read(&*file)) {
                Ok(sealed) => self.sealer.open(&id.to_be_bytes(), &sealed.into()),
                Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::UnexpectedEof) => {
                    Err(StorageError::corrupt("a pack", self.error(extent.pack, error).to_string()))
                }
                Err(error) => Err(self.error(extent.pack, error)),
            };
            // A read takes no lock, so the value may have been moved or removed meanwhile.
            if value.is_ok() || self.find(id) == Some(extent) {
                return value.map(Some);
            }
        }
        Ok(None)
    }

    /// Returns whether the value existed. [`Packs::reclaim`] frees its space.
    pub fn remove(&self, id: u128) -> bool {
        let _shared = self.changes.read();
        let removed = self.index.lock().remove(id);
        removed.inspect(|extent| self.erase(*extent)).is_some()
    }

    /// Overwrites a value, because its pack may stay for long.
    fn erase(&self, extent: Extent) {
        let erased = self.open_file(extent.pack).and_then(|file| {
            extent.clear_slot(&*file)?;
            file.write_at(extent.offset.into(), &vec![0; extent.length as usize])
        });
        // A removal has to succeed on a full disk.
        if let Err(error) = erased {
            tracing::debug!(pack = extent.pack, %error, "failed to erase a value, it stays until its pack is removed");
        }
    }

    /// Drops the values of packs whose files have disappeared.
    pub fn evict_missing(&self) -> Result<(), StorageError> {
        let _exclusive = self.changes.write();
        let existing =
            pack_format::list(&*self.disk, &self.dir).map_err(|error| StorageError::io("listing packs", error))?;
        let is_missing = |pack: &u32| existing.binary_search(pack).is_err();
        let mut tail = self.tail.lock();
        if is_missing(&tail.pack) {
            tail.open = None;
        }
        let mut index = self.index.lock();
        for pack in Vec::from_iter(index.weights.keys().copied().filter(is_missing)) {
            tracing::error!(pack, "a pack has disappeared, its values count as missing");
            index.remove_pack(pack);
        }
        Ok(())
    }

    /// The packs that are less than half used, the emptiest first. Empty ones can be removed on a full disk.
    fn sparse_packs(&self) -> Vec<u32> {
        let tail = self.tail.lock();
        let index = self.index.lock();
        let closed = index.weights.iter().filter(|(pack, _)| **pack != tail.pack || tail.open.is_none());
        let mut sparse = Vec::from_iter(closed.filter(|(_, weight)| **weight < u64::from(PACK_BYTES / 2)));
        sparse.sort_by_key(|(_, weight)| **weight);
        sparse.into_iter().map(|(pack, _)| *pack).collect()
    }

    /// Moves the values of sparse packs to the newest one, and removes those packs. One that fails doesn't stop the others.
    pub fn reclaim(&self) -> Result<(), StorageError> {
        let mut result = Ok(());
        for pack in self.sparse_packs() {
            let exclusive = self.changes.write();
            result = result.and(self.rewrite(pack));
            parking_lot::RwLockWriteGuard::unlock_fair(exclusive);
        }
        result
    }

    fn rewrite(&self, pack: u32) -> Result<(), StorageError> {
        let failed = |error| self.error(pack, error);
        let file = self.open_file(pack).map_err(failed)?;
        let values = self.index.lock().values_of(pack);
        let mut copies = Vec::new();
        let copied = values.into_iter().try_for_each(|(id, extent)| {
            copies.push((id, self.append(id, &extent.read(&*file).map_err(failed)?)?));
            Ok::<(), StorageError>(())
        });
        for (id, (open, extent)) in copies {
            self.sync(&open, extent.slot + 1)?;
            let previous = self.index.lock().insert(id, extent);
            if let Some(previous) = previous.filter(|_| copied.is_err()) {
                self.erase(previous);
            }
        }
        copied?;
        self.disk.remove(&pack_format::path(&self.dir, pack)).map_err(failed)?;
        self.index.lock().remove_pack(pack);
        Ok(())
    }
}
