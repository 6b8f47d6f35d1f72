//! Writes fjall's files to the disk in small steps, while they grow.
//!
//! fjall syncs a file when it is complete. For the journal it holds the lock of all writers meanwhile, and for a table the
//! disk is busy with megabytes while the Raft log waits for its own sync. Little is left to do for either if the pages are
//! on the disk already. Durability never depends on this module: fjall's own syncs still report every error.
//!
//! The newest tables stay open here. fjall removes a table under the same lock, and the kernel frees a file's pages and
//! blocks only when it is closed for the last time.

use super::fjall_journal::journals;
use parking_lot::{Condvar, Mutex};
use std::collections::VecDeque;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

/// The journal is synced whenever it has grown by this much.
const STEP_BYTES: usize = 1 << 20;
/// The pause between two syncs of a table that is being written.
const TABLE_INTERVAL: Duration = Duration::from_millis(3);
const OPEN_TABLES_MAX: usize = 16;
/// A removed table occupies the disk for at most this long.
const CLOSE_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Default)]
struct Requests {
    has_work: bool,
    is_stopping: bool,
}

struct Shared {
    journal_dir: PathBuf,
    table_dir: PathBuf,
    unsynced_bytes: AtomicUsize,
    requests: Mutex<Requests>,
    changed: Condvar,
}

pub(super) struct Writeback {
    shared: Arc<Shared>,
    thread: Option<JoinHandle<()>>,
}

impl Writeback {
    /// `is_writing_tables` tells whether a flush or a compaction is pending or running.
    pub(super) fn start(
        journal_dir: &Path,
        table_dir: PathBuf,
        is_writing_tables: impl Fn() -> bool + Send + 'static,
    ) -> io::Result<Self> {
        let shared = Arc::new(Shared {
            journal_dir: journal_dir.to_owned(),
            table_dir,
            unsynced_bytes: AtomicUsize::new(0),
            requests: Mutex::default(),
            changed: Condvar::new(),
        });
        let of_thread = shared.clone();
        let builder = std::thread::Builder::new().name("store-writeback".to_owned());
        let thread = builder.spawn(move || of_thread.run(&is_writing_tables))?;
        Ok(Writeback { shared, thread: Some(thread) })
    }

    /// Counts bytes that were appended to the journal.
    pub(super) fn wrote(&self, bytes: usize) {
        let before = self.shared.unsynced_bytes.fetch_add(bytes, Ordering::Relaxed);
        if before < STEP_BYTES && before + bytes >= STEP_BYTES {
            self.wake();
        }
    }

    pub(super) fn wake(&self) {
        self.shared.requests.lock().has_work = true;
        self.shared.changed.notify_one();
    }

    /// Syncs the journal on the caller's thread if much of it is unsynced. Writers don't wait for this.
    pub(super) fn catch_up(&self) {
        self.shared.sync_journal(STEP_BYTES / 4);
    }
}

impl Drop for Writeback {
    fn drop(&mut self) {
        self.shared.requests.lock().is_stopping = true;
        self.shared.changed.notify_one();
        // The thread keeps the database open.
        if self.thread.take().is_some_and(|thread| thread.join().is_err()) {
            tracing::error!("the store's writeback thread panicked");
        }
    }
}

impl Shared {
    fn run(&self, is_writing_tables: &dyn Fn() -> bool) {
        let mut tables = Tables::default();
        while self.wait(!tables.open.is_empty()) {
            self.sync_journal(STEP_BYTES);
            // The second look is for a compaction, which starts a moment after its flush has ended.
            while is_writing_tables() || self.pause() && is_writing_tables() {
                if let Err(error) = tables.sync_newest(&self.table_dir) {
                    tracing::debug!(%error, "failed to write back a table");
                }
                self.sync_journal(STEP_BYTES);
                if !self.pause() {
                    return;
                }
            }
            tables.close_removed();
        }
    }

    /// Returns false when the store is being closed.
    fn wait(&self, has_open_tables: bool) -> bool {
        let mut requests = self.requests.lock();
        let is_idle = |requests: &mut Requests| !requests.has_work && !requests.is_stopping;
        match has_open_tables {
            true => _ = self.changed.wait_while_for(&mut requests, is_idle, CLOSE_INTERVAL),
            false => self.changed.wait_while(&mut requests, is_idle),
        }
        requests.has_work = false;
        !requests.is_stopping
    }

    fn pause(&self) -> bool {
        std::thread::sleep(TABLE_INTERVAL);
        !self.requests.lock().is_stopping
    }

    fn sync_journal(&self, bytes_min: usize) {
        if self.unsynced_bytes.load(Ordering::Relaxed) < bytes_min {
            return;
        }
        self.unsynced_bytes.store(0, Ordering::Relaxed);
        let sync = || journals(&self.journal_dir)?.last().map_or(Ok(()), |path| File::open(path)?.sync_data());
        if let Err(error) = sync() {
            tracing::debug!(%error, "failed to write back the journal");
        }
    }
}

struct Table {
    /// Tables are numbered in the order of their creation.
    number: u64,
    file: File,
    synced_bytes: u64,
}

#[derive(Default)]
struct Tables {
    open: VecDeque<Table>,
}

impl Tables {
    /// Syncs the table that is being written, if it has grown.
    fn sync_newest(&mut self, dir: &Path) -> io::Result<()> {
        if let Some(table) = self.open.back_mut() {
            let bytes = table.file.metadata()?.len();
            if bytes > std::mem::replace(&mut table.synced_bytes, bytes) {
                return table.file.sync_data();
            }
        }
        // A large store has hundreds of tables, so they are only listed when the last one has stopped growing.
        let numbers = fs::read_dir(dir)?.filter_map(|entry| entry.ok()?.file_name().to_str()?.parse::<u64>().ok());
        if let Some(number) = numbers.max().filter(|number| self.open.back().is_none_or(|last| *number > last.number)) {
            self.close_removed();
            if self.open.len() == OPEN_TABLES_MAX {
                self.open.pop_front();
            }
            self.open.push_back(Table { number, file: File::open(dir.join(number.to_string()))?, synced_bytes: 0 });
        }
        Ok(())
    }

    fn close_removed(&mut self) {
        self.open.retain(|table| table.file.metadata().is_ok_and(|metadata| metadata.nlink() > 0));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_is_synced_while_it_grows_and_closed_once_it_is_removed() {
        let dir = std::env::temp_dir().join(format!("breakwater-writeback-{}", std::process::id()));
        fs::create_dir_all(&dir).unwrap();
        let mut tables = Tables::default();
        let mut after_writing = |files: &[(&str, usize)]| {
            files.iter().for_each(|(name, size)| fs::write(dir.join(name), vec![0; *size]).unwrap());
            tables.sync_newest(&dir).unwrap();
            tables.open.iter().map(|table| (table.number, table.synced_bytes)).collect::<Vec<_>>()
        };
        assert_eq!(after_writing(&[("other", 1)]), []);
        assert_eq!(after_writing(&[("9", 5), ("10", 1)]), [(10, 0)]);
        assert_eq!(after_writing(&[("10", 2), ("11", 3)]), [(10, 2)]);
        assert_eq!(after_writing(&[]), [(10, 2), (11, 0)]);
        assert_eq!(after_writing(&[]), [(10, 2), (11, 3)]);
        fs::remove_file(dir.join("10")).unwrap();
        assert_eq!(after_writing(&[("12", 1)]), [(11, 3), (12, 0)]);
        fs::remove_dir_all(dir).unwrap();
    }
}
