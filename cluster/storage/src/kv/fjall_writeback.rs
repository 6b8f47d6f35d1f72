//! Writes fjall's files to the disk in small steps, while they grow.
//!
//! fjall syncs a file when it is complete. For the journal it holds the lock of all writers meanwhile, and for a table the
//! disk is busy with megabytes while the Raft log waits for its own sync. Little is left to do for either if the pages are
//! on the disk already. Durability never depends on this module: fjall's own syncs still report every error.

use super::fjall_journal::journals;
use parking_lot::{Condvar, Mutex};
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

/// The journal is synced whenever it has grown by this much.
const STEP_BYTES: usize = 1 << 20;
/// The pause between two syncs of a table that is being written.
const TABLE_INTERVAL: Duration = Duration::from_millis(3);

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
        let mut synced_table = None;
        // A compaction starts a moment after its flush has ended.
        let mut was_writing = false;
        while self.wait(was_writing) {
            self.sync_journal(STEP_BYTES);
            was_writing = is_writing_tables() || was_writing && self.pause() && is_writing_tables();
            if was_writing && let Err(error) = sync_newest_table(&self.table_dir, &mut synced_table) {
                tracing::debug!(%error, "failed to write back a table");
            }
        }
    }

    /// Returns false when the store is being closed.
    fn wait(&self, is_polling: bool) -> bool {
        if is_polling {
            return self.pause();
        }
        let mut requests = self.requests.lock();
        self.changed.wait_while(&mut requests, |requests| !requests.has_work && !requests.is_stopping);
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

/// Tables are numbered in the order of their creation. `synced` is the number and size of the one that was synced last.
fn sync_newest_table(dir: &Path, synced: &mut Option<(u64, u64)>) -> io::Result<()> {
    let size_of = |number: u64| Some(fs::metadata(dir.join(number.to_string())).ok()?.len());
    let numbers = || -> io::Result<_> {
        Ok(fs::read_dir(dir)?.filter_map(|entry| entry.ok()?.file_name().to_str()?.parse::<u64>().ok()))
    };
    // A large store has hundreds of tables, so they are only listed when the last one has stopped growing.
    let growing = synced.filter(|(number, size)| size_of(*number).is_some_and(|now| now > *size));
    let newest = match growing {
        Some((number, _)) => Some(number),
        None => numbers()?.max(),
    };
    let Some(current) = newest.and_then(|number| Some((number, size_of(number)?))) else { return Ok(()) };
    if synced.replace(current) != Some(current) {
        File::open(dir.join(current.0.to_string()))?.sync_data()?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_is_followed_while_it_grows_and_then_the_newest_one() {
        let dir = std::env::temp_dir().join(format!("breakwater-writeback-{}", std::process::id()));
        fs::create_dir_all(&dir).unwrap();
        let mut synced = None;
        let mut after_writing = |files: &[(&str, usize)]| {
            files.iter().for_each(|(name, size)| fs::write(dir.join(name), vec![0; *size]).unwrap());
            sync_newest_table(&dir, &mut synced).unwrap();
            synced
        };
        assert_eq!(after_writing(&[("other", 1)]), None);
        assert_eq!(after_writing(&[("9", 5), ("10", 1)]), Some((10, 1)));
        assert_eq!(after_writing(&[("10", 2), ("11", 3)]), Some((10, 2)));
        assert_eq!(after_writing(&[]), Some((11, 3)));
        fs::remove_dir_all(dir).unwrap();
    }
}
