//! fjall 3: one keyspace, memory bounded by options. Values are sealed, so compressing them would be in vain.

use super::batch::{Batch, BatchOp, Direction, KeyRange};
use super::engine::{Engine, Scan, SnapshotView, delete_in_steps, guarded};
use super::fjall_journal::{self, power_loss};
use super::fjall_pacing::Pacing;
use super::fjall_writeback::Writeback;
use crate::error::StorageError;
use bytes::Bytes;
use fjall::compaction::Leveled;
use fjall::{AbstractTree, Database, Iter, Keyspace, KeyspaceCreateOptions, PersistMode, Readable, Snapshot};
use parking_lot::Mutex;
use std::fs::File;
use std::io::{self, Read};
use std::ops::Bound;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use xxhash_rust::xxh3::Xxh3;

const NAME: &str = "fjall";
const KEYSPACE: &str = "data";
/// fjall's own minimum; the journal is a file, not memory.
const JOURNAL_BYTES_MAX: u64 = 64 << 20;
const FILES_OPEN_MAX: usize = 64;

fn io_error(doing: &str, e: io::Error) -> StorageError {
    match e.kind() {
        // What must be there isn't, or the other way round: not the operating system's fault.
        io::ErrorKind::NotFound
        | io::ErrorKind::AlreadyExists
        | io::ErrorKind::InvalidInput
        | io::ErrorKind::UnexpectedEof
        | io::ErrorKind::InvalidData => StorageError::corrupt(NAME, format!("{doing}: {e}")),
        _ => StorageError::io(format!("{NAME}: {doing}"), e),
    }
}

fn error(doing: &str, e: fjall::Error) -> StorageError {
    match e {
        fjall::Error::Io(e) | fjall::Error::Storage(fjall::LsmError::Io(e)) => io_error(doing, e),
        fjall::Error::Poisoned => StorageError::stopped("fjall failed to write before"),
        fjall::Error::Locked => StorageError::refused("another process has the store open"),
        other => StorageError::corrupt(NAME, format!("{doing}: {other}")),
    }
}

/// From here on a write may block: fjall halts writers at four memtables that aren't flushed, and [`FjallEngine::tidy`] merges from
/// [`RUNS_MERGED_HERE`] runs on. The memtables that wait can become runs before the write has ended.
const MEMTABLES_WAITING: usize = 3;
const RUNS_WAITING: usize = RUNS_MERGED_HERE - MEMTABLES_WAITING - 1;

/// fjall's worker merges once for each memtable that is flushed. If that isn't enough, writers merge too from so many runs on: at 30 runs
/// fjall would halt all writers, and without writes there is no flush after which the worker merges.
const RUNS_MERGED_HERE: usize = 12;
/// The size of a table, in memtables. Merges stay short, and one for each flush is enough for stores of many gigabytes.
const TABLE_MEMTABLES: u64 = 4;

fn merging(memtable_bytes: u64) -> Arc<Leveled> {
    Arc::new(Leveled::default().with_table_target_size(TABLE_MEMTABLES * memtable_bytes))
}

/// The size at which the next memtable is flushed. It is random, because replicas get the same writes, and would otherwise
/// all be busy at the same moment.
fn next_flush_bytes(memtable_bytes: u64) -> u64 {
    rand::random_range(memtable_bytes / 4 * 3..=memtable_bytes)
}

pub(super) struct FjallEngine {
    writeback: Writeback,
    pacing: Pacing,
    db: Database,
    data: Keyspace,
    memtable_bytes: u64,
    flush_bytes: AtomicU64,
    /// How many syncs are under way. fjall's writers wait for them.
    syncs: AtomicU64,
    /// Held by a writer that rotates the memtable or merges.
    tidying: Mutex<()>,
    /// For tests: where it is noted what is synced, so that a loss of power can be told from the end of the process.
    noted: Option<PathBuf>,
}

impl FjallEngine {
    /// `power_loss`: see [`PowerLoss::LosesSome`](super::PowerLoss).
    pub(super) fn open(
        dir: &Path,
        cache_bytes: u64,
        memtable_bytes: u64,
        power_loss: Option<u64>,
    ) -> Result<Self, StorageError> {
        match power_loss.filter(|_| dir.is_dir()) {
            Some(seed) => power_loss::strike(dir, seed).map_err(|e| io_error("losing unsynced pages", e))?,
            None => power_loss::reset(dir).map_err(|e| io_error("removing the record of syncs", e))?,
        }
        fjall_journal::repair(dir)?;
        guarded(NAME, || {
            let pacing = Pacing::default();
            let filter = Arc::new(pacing.clone());
            let db = Database::builder(dir)
                .with_compaction_filter_factories(Arc::new(move |_| Some(filter.clone())))
                .cache_size(cache_bytes)
                .max_journaling_size(JOURNAL_BYTES_MAX)
                .max_cached_files(Some(FILES_OPEN_MAX))
                // With more than one, fjall reserves one for flushes, and that one busy-waits while another merges.
                .worker_threads(1)
                .manual_journal_persist(true)
                .open()
                .map_err(|e| error("opening", e))?;
            let options = || {
                KeyspaceCreateOptions::default()
                    .max_memtable_size(memtable_bytes)
                    .compaction_strategy(merging(memtable_bytes))
                    .manual_journal_persist(true)
            };
            let data = db.keyspace(KEYSPACE, options).map_err(|e| error("opening", e))?;
            if power_loss.is_some() {
                power_loss::note(dir).map_err(|e| io_error("noting what is synced", e))?;
            }
            let noted = power_loss.map(|_| dir.to_owned());
            let is_writing_tables = {
                let (db, data) = (db.clone(), data.clone());
                move || data.tree.sealed_memtable_count() > 0 || db.active_compactions() > 0
            };
            let writeback = Writeback::start(dir, data.path().join("tables"), is_writing_tables)
                .map_err(|e| StorageError::io("starting the store's writeback thread", e))?;
            let flush_bytes = AtomicU64::new(next_flush_bytes(memtable_bytes));
            Ok(FjallEngine {
                writeback,
                pacing,
                db,
                data,
                memtable_bytes,
                flush_bytes,
                syncs: AtomicU64::new(0),
                tidying: Mutex::default(),
                noted,
            })
        })
    }

    fn is_full(&self) -> bool {
        self.data.tree.active_memtable().size() > self.flush_bytes.load(Ordering::Relaxed)
    }

    /// Rotates a full memtable, and merges if merges are behind. fjall leaves both to its worker, which can starve for the journal's lock
    /// while writes follow closely on each other: memory would grow without bound.
    fn tidy(&self) -> Result<(), StorageError> {
        if !self.is_full() {
            return Ok(());
        }
        let _turn = self.tidying.lock();
        guarded(NAME, || {
            if self.is_full() {
                self.data.rotate_memtable().map_err(|e| error("rotating a memtable", e))?;
                self.flush_bytes.store(next_flush_bytes(self.memtable_bytes), Ordering::Relaxed);
                self.writeback.wake();
            }
            let tree = &self.data.tree;
            self.pacing.set_behind(tree.sealed_memtable_count() > 1 || tree.l0_run_count() + 2 >= RUNS_WAITING);
            while self.data.tree.l0_run_count() >= RUNS_MERGED_HERE {
                let before = self.data.tree.l0_run_count();
                // Keeps old versions, which snapshots may need. Merges by fjall's worker drop them.
                let merged = self.data.tree.compact(merging(self.memtable_bytes), 0);
                merged.map_err(|e| error("merging", fjall::Error::Storage(e)))?;
                if self.data.tree.l0_run_count() >= before {
                    // The worker is merging the tables that are due.
                    std::thread::sleep(Duration::from_millis(1));
                }
            }
            Ok(())
        })
    }
}

/// Returns the checksum of a table's file, or None if a merge has removed it.
fn table_checksum(path: &Path, pace: &mut dyn FnMut(usize)) -> io::Result<Option<u128>> {
    let mut file = match File::open(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        result => result?,
    };
    let (mut hash, mut buffer) = (Xxh3::new(), vec![0; 64 << 10]);
    loop {
        let count = file.read(&mut buffer)?;
        if count == 0 {
            return Ok(Some(hash.digest128()));
        }
        hash.update(&buffer[..count]);
        pace(count);
    }
}

type Range = (Bound<Vec<u8>>, Bound<Vec<u8>>);

fn bounds(range: KeyRange) -> Range {
    (Bound::Included(range.start), range.end.map_or(Bound::Unbounded, Bound::Excluded))
}

fn entries(mut found: Iter, direction: Direction) -> Scan {
    let mut failed = false;
    Box::new(std::iter::from_fn(move || {
        if failed {
            return None;
        }
        let step = guarded(NAME, || {
            let next = if direction == Direction::Forward { found.next() } else { found.next_back() };
            next.map(|guard| guard.into_inner().map_err(|e| error("scanning", e))).transpose()
        });
        match step.transpose()? {
            Ok((key, value)) => Some(Ok((key.into(), value.into()))),
            Err(e) => {
                failed = true;
                Some(Err(e))
            }
        }
    }))
}

impl Engine for FjallEngine {
    fn write(&self, batch: &Batch) -> Result<(), StorageError> {
        let mut changes = self.db.batch();
        for op in batch.ops() {
            match op {
                BatchOp::Put { key, value } => changes.insert(&self.data, key.clone(), value.clone()),
                BatchOp::Delete { key } => changes.remove(&self.data, key.clone()),
            }
        }
        guarded(NAME, || changes.commit().map_err(|e| error("writing", e)))?;
        self.writeback.wrote(batch.bytes());
        self.tidy()
    }

    fn sync(&self) -> Result<(), StorageError> {
        self.writeback.catch_up();
        self.syncs.fetch_add(1, Ordering::SeqCst);
        let synced = guarded(NAME, || self.db.persist(PersistMode::SyncData).map_err(|e| error("syncing", e)));
        self.syncs.fetch_sub(1, Ordering::SeqCst);
        synced?;
        match &self.noted {
            Some(dir) => power_loss::note(dir).map_err(|e| io_error("noting what is synced", e)),
            None => Ok(()),
        }
    }

    /// A scan would miss the filters, and the blocks that are cached.
    fn scrub(&self, pace: &mut dyn FnMut(usize)) -> Result<(), StorageError> {
        let tables = Vec::from_iter(
            self.data
                .tree
                .current_version()
                .iter_tables()
                .map(|table| (table.path.clone(), table.checksum().into_u128())),
        );
        for (path, expected) in tables {
            if table_checksum(&path, pace).map_err(|e| io_error("scrubbing", e))?.is_some_and(|found| found != expected)
            {
                return Err(StorageError::corrupt(path.display().to_string(), "its checksum differs"));
            }
        }
        Ok(())
    }

    fn has_backlog(&self) -> bool {
        self.data.tree.sealed_memtable_count() > 0 || self.db.active_compactions() > 0
    }

    fn is_congested(&self) -> bool {
        self.syncs.load(Ordering::SeqCst) > 0
            || self.data.tree.sealed_memtable_count() >= MEMTABLES_WAITING
            || self.data.tree.l0_run_count() >= RUNS_WAITING
    }

    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StorageError> {
        guarded(NAME, || Ok(self.data.get(key).map_err(|e| error("reading", e))?.map(Into::into)))
    }

    fn scan(&self, range: KeyRange, direction: Direction) -> Result<Scan, StorageError> {
        if range.is_empty() {
            return Ok(Box::new(std::iter::empty()));
        }
        Ok(entries(self.data.range::<Vec<u8>, _>(bounds(range)), direction))
    }

    fn delete_range(&self, range: KeyRange) -> Result<(), StorageError> {
        delete_in_steps(self, range)
    }

    fn snapshot(&self) -> Result<Box<dyn SnapshotView>, StorageError> {
        Ok(Box::new(FjallView { snapshot: self.db.snapshot(), data: self.data.clone() }))
    }

    fn name(&self) -> &'static str {
        NAME
    }

    fn disk_bytes(&self) -> Result<u64, StorageError> {
        self.db.disk_space().map_err(|e| error("measuring", e))
    }
}

struct FjallView {
    snapshot: Snapshot,
    data: Keyspace,
}

impl SnapshotView for FjallView {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StorageError> {
        guarded(NAME, || Ok(self.snapshot.get(&self.data, key).map_err(|e| error("reading", e))?.map(Into::into)))
    }
    fn scan(&self, range: KeyRange, direction: Direction) -> Result<Scan, StorageError> {
        if range.is_empty() {
            return Ok(Box::new(std::iter::empty()));
        }
        Ok(entries(self.snapshot.range::<Vec<u8>, _>(&self.data, bounds(range)), direction))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Many small memtables stand for gigabytes in large ones.
    #[test]
    fn a_growing_store_takes_writes_within_bounded_memory() {
        const MEMTABLE_BYTES: u64 = 64 << 10;
        let dir = std::env::temp_dir().join(format!("breakwater-memtables-{}", std::process::id()));
        let _ = std::fs::remove_dir_all(&dir);
        let engine = FjallEngine::open(&dir, 1 << 20, MEMTABLE_BYTES, None).unwrap();
        let key = |n: u32| n.wrapping_mul(0x9E37_79B9).to_be_bytes().to_vec();
        for n in 0..20_000u32 {
            let mut batch = Batch::new();
            batch.put(key(n), vec![b'v'; 1_000]);
            engine.write(&batch).unwrap();
            assert!(!engine.is_full(), "after {n} writes");
        }
        assert!(engine.data.tree.l0_run_count() < RUNS_MERGED_HERE + MEMTABLES_WAITING);
        assert!((0..20_000).step_by(97).all(|n| engine.get(&key(n)).unwrap().is_some()));
        drop(engine);
        std::fs::remove_dir_all(dir).unwrap();
    }

    #[test]
    fn a_scrub_finds_a_flipped_bit_anywhere_in_a_table() {
        let dir = std::env::temp_dir().join(format!("breakwater-scrub-{}", std::process::id()));
        let _ = std::fs::remove_dir_all(&dir);
        let engine = FjallEngine::open(&dir, 1 << 20, 1 << 20, None).unwrap();
        let mut batch = Batch::new();
        batch.put(b"key".to_vec(), vec![b'v'; 1_000]);
        engine.write(&batch).unwrap();
        engine.data.rotate_memtable_and_wait().unwrap();
        engine.scrub(&mut drop).unwrap();
        let path = engine.data.tree.current_version().iter_tables().next().unwrap().path.clone();
        let intact = std::fs::read(&*path).unwrap();
        for at in [0, intact.len() / 2, intact.len() - 1] {
            let mut damaged = intact.clone();
            damaged[at] ^= 1;
            std::fs::write(&*path, damaged).unwrap();
            assert!(engine.scrub(&mut drop).unwrap_err().is_corrupt());
        }
        drop(engine);
        std::fs::remove_dir_all(dir).unwrap();
    }
}
