//! The commands of a node on its disk.
//!
//! `active/ID/` is a command's directory until its final report is acknowledged. Its file `log` holds the order and then
//! the events, each after its length and checksum, so that a write which a crash has torn is recognized. Afterwards only
//! the empty file `finished/ID` remains.

use super::entry::{Entry, Event};
use breakwater_commands_contract::orders::Order;
use serde::Serialize;
use serde::de::DeserializeOwned;
use sha2::{Digest, Sha256};
use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt, FileExt};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};

const LOG_FILE: &str = "log";
/// Only a control node that lags behind sends a finished command again, so the latest ones are enough.
const FINISHED_RETAINED: usize = 1_000;
const PRUNE_AFTER_COMMANDS: usize = 100;

pub struct Journal {
    root: PathBuf,
    finished_count: AtomicUsize,
}

/// One command of the journal.
pub struct Log {
    directory: PathBuf,
    entry: Entry,
    synced_bytes: u64,
    unsynced: Vec<u8>,
}

/// An id becomes the name of a file.
pub fn is_valid_id(id: &str) -> bool {
    (1..=64).contains(&id.len()) && id.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
}

fn checksum(bytes: &[u8]) -> [u8; 4] {
    let hash = Sha256::digest(bytes);
    [hash[0], hash[1], hash[2], hash[3]]
}

fn encode(record: &impl Serialize) -> Vec<u8> {
    let bytes = postcard::to_stdvec(record).expect("orders and events can be encoded");
    [&(bytes.len() as u32).to_le_bytes()[..], &checksum(&bytes), &bytes].concat()
}

/// Advances `bytes` past the next record, if that is complete.
fn decode<T: DeserializeOwned>(bytes: &mut &[u8]) -> Option<T> {
    let (length, rest) = bytes.split_first_chunk::<4>()?;
    let (expected, rest) = rest.split_first_chunk::<4>()?;
    let (record, rest) = rest.split_at_checked(u32::from_le_bytes(*length) as usize)?;
    let record = postcard::from_bytes(Some(record).filter(|record| checksum(record) == *expected)?).ok()?;
    *bytes = rest;
    Some(record)
}

/// Creates what is missing, durably. Only its owner may enter it, because scripts may contain secrets.
fn create_directory(path: &Path) -> io::Result<()> {
    let Some(parent) = path.parent().filter(|_| !path.as_os_str().is_empty() && !path.is_dir()) else { return Ok(()) };
    create_directory(parent)?;
    DirBuilder::new().recursive(true).mode(0o700).create(path)?;
    File::open(parent)?.sync_all()
}

/// A directory that doesn't exist has none.
fn children(directory: &Path) -> io::Result<Vec<PathBuf>> {
    match fs::read_dir(directory) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
        entries => entries?.map(|entry| Ok(entry?.path())).collect(),
    }
}

async fn blocking(work: impl FnOnce() -> io::Result<()> + Send + 'static) -> io::Result<()> {
    tokio::task::spawn_blocking(work).await?
}

impl Journal {
    pub fn new(root: PathBuf) -> Journal {
        Journal { root, finished_count: AtomicUsize::new(0) }
    }

    fn marker(&self, id: &str) -> PathBuf {
        self.root.join("finished").join(id)
    }

    pub fn is_finished(&self, id: &str) -> bool {
        self.marker(id).exists()
    }

    /// Returns the active commands.
    pub fn recover(&self) -> io::Result<Vec<Log>> {
        let mut logs = Vec::new();
        for directory in children(&self.root.join("active"))?.into_iter().filter(|path| path.is_dir()) {
            match Log::read(&directory)? {
                Some(log) if !self.is_finished(&log.entry.order.command_id) => logs.push(log),
                // If the order is incomplete, no step has started. On fuse2fs, a directory can't be removed while a
                // daemon still has its script open.
                _ => drop(fs::remove_dir_all(directory)),
            }
        }
        Ok(logs)
    }

    /// The order is written with the first event.
    pub fn begin(&self, order: Order) -> Log {
        let directory = self.root.join("active").join(&order.command_id);
        Log { directory, synced_bytes: 0, unsynced: encode(&order), entry: Entry::new(order) }
    }

    /// Drops the command's order and output, and retains its id.
    pub async fn finish(&self, log: Log) -> io::Result<()> {
        let (finished, marker) = (self.root.join("finished"), self.marker(&log.entry.order.command_id));
        let prunes = self.finished_count.fetch_add(1, Ordering::Relaxed).is_multiple_of(PRUNE_AFTER_COMMANDS);
        blocking(move || {
            create_directory(&finished)?;
            File::create(marker)?;
            File::open(&finished)?.sync_all()?;
            if log.directory.exists() {
                fs::remove_dir_all(&log.directory)?;
            }
            if prunes { prune(&finished, FINISHED_RETAINED) } else { Ok(()) }
        })
        .await
    }
}

fn prune(finished: &Path, retained: usize) -> io::Result<()> {
    let mut markers = children(finished)?;
    markers.sort_by_cached_key(|marker| marker.metadata().and_then(|metadata| metadata.modified()).ok());
    markers.iter().rev().skip(retained).try_for_each(fs::remove_file)
}

impl Log {
    /// Returns None if the directory has no complete order.
    pub fn read(directory: &Path) -> io::Result<Option<Log>> {
        let bytes = match fs::read(directory.join(LOG_FILE)) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            bytes => bytes?,
        };
        let mut rest = &bytes[..];
        let Some(mut entry) = decode(&mut rest).map(Entry::new) else { return Ok(None) };
        while let Some(event) = decode(&mut rest) {
            entry.apply(event);
        }
        let synced_bytes = (bytes.len() - rest.len()) as u64;
        Ok(Some(Log { directory: directory.to_owned(), entry, synced_bytes, unsynced: Vec::new() }))
    }

    pub fn entry(&self) -> &Entry {
        &self.entry
    }

    /// It also holds the files of the command's steps.
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// The event is durable after the next [`Log::sync`].
    pub fn append(&mut self, event: Event) {
        self.unsynced.extend(encode(&event));
        self.entry.apply(event);
    }

    pub async fn sync(&mut self) -> io::Result<()> {
        let (directory, offset, bytes) = (self.directory.clone(), self.synced_bytes, self.unsynced.clone());
        blocking(move || {
            if offset == 0 {
                directory.parent().map_or(Ok(()), create_directory)?;
                fs::create_dir_all(&directory)?;
            }
            let file = File::options().write(true).create(true).truncate(false).open(directory.join(LOG_FILE))?;
            file.write_all_at(&bytes, offset)?;
            file.set_len(offset + bytes.len() as u64)?;
            file.sync_all()?;
            // The names of a new log come last, because most file systems have committed them with the file.
            let mut new_names = directory.ancestors().take(if offset == 0 { 2 } else { 0 });
            new_names.try_for_each(|path| File::open(path)?.sync_all())
        })
        .await?;
        self.synced_bytes += std::mem::take(&mut self.unsynced).len() as u64;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::entry::tests::{ended, order};
    use super::super::entry::{Next, Outcome};
    use super::*;
    use breakwater_commands_contract::orders::Status;
    use std::time::{Duration, SystemTime};

    struct Scratch(Journal);

    impl Scratch {
        fn new(test: &str) -> Scratch {
            let name = format!("breakwater-journal-{test}-{}", std::process::id());
            Scratch(Journal::new(std::env::temp_dir().join(name)))
        }
    }

    impl Drop for Scratch {
        fn drop(&mut self) {
            let _ = fs::remove_dir_all(&self.0.root);
        }
    }

    #[tokio::test]
    async fn a_log_that_is_torn_at_any_byte_recovers_its_complete_events_and_goes_on() {
        let Scratch(journal) = &Scratch::new("torn");
        let mut log = journal.begin(order("c", 1));
        let mut ends = vec![(log.unsynced.len(), Next::Start)];
        for event in [Event::Started { unix_ms: 1 }, ended(Outcome::Exited(0))] {
            log.append(event);
            log.sync().await.unwrap();
            ends.push((log.synced_bytes as usize, log.entry.next()));
        }
        let file = log.directory.join(LOG_FILE);
        let bytes = fs::read(&file).unwrap();
        for (length, padding) in (0..=bytes.len()).flat_map(|length| [(length, 0), (length, 512)]) {
            fs::create_dir_all(&log.directory).unwrap();
            let torn = [&bytes[..length], &vec![0; padding]].concat();
            fs::write(&file, &torn).unwrap();
            let recovered = journal.recover().unwrap().pop();
            let expected = ends.iter().rfind(|(end, _)| torn.starts_with(&bytes[..*end])).map(|(_, next)| next);
            assert_eq!(recovered.as_ref().map(|log| log.entry.next()).as_ref(), expected, "{length} {padding}");
            let Some(mut recovered) = recovered else { continue };
            recovered.append(Event::Cancelled);
            recovered.sync().await.unwrap();
            assert_eq!(journal.recover().unwrap()[0].entry.next(), Next::Finish(Status::Cancelled));
        }
    }

    #[tokio::test]
    async fn a_finished_command_leaves_only_its_id() {
        let Scratch(journal) = &Scratch::new("finished");
        let mut log = journal.begin(order("c", 1));
        log.sync().await.unwrap();
        let (directory, bytes) = (log.directory.clone(), fs::read(log.directory.join(LOG_FILE)).unwrap());
        assert!(!journal.is_finished("c"));
        journal.finish(log).await.unwrap();
        assert!(journal.is_finished("c") && !directory.exists());
        // A crash may come between the marker and the removal.
        fs::create_dir(&directory).unwrap();
        fs::write(directory.join(LOG_FILE), bytes).unwrap();
        assert!(journal.recover().unwrap().is_empty() && !directory.exists());
    }

    #[tokio::test]
    async fn events_that_failed_to_be_written_are_written_by_the_next_sync() {
        let Scratch(journal) = &Scratch::new("failed");
        fs::write(&journal.root, "").unwrap();
        let mut log = journal.begin(order("c", 1));
        log.append(Event::Started { unix_ms: 1 });
        log.sync().await.unwrap_err();
        fs::remove_file(&journal.root).unwrap();
        log.append(ended(Outcome::Aborted));
        log.sync().await.unwrap();
        assert_eq!(journal.recover().unwrap()[0].entry, log.entry);
    }

    #[test]
    fn pruning_retains_the_latest_commands() {
        let Scratch(journal) = &Scratch::new("prune");
        create_directory(&journal.root.join("finished")).unwrap();
        for (id, age_s) in [("a", 1), ("b", 30), ("c", 2)] {
            let time = SystemTime::now() - Duration::from_secs(age_s);
            File::create(journal.marker(id)).unwrap().set_modified(time).unwrap();
        }
        prune(&journal.root.join("finished"), 2).unwrap();
        assert_eq!(["a", "b", "c"].map(|id| journal.is_finished(id)), [true, false, true]);
    }

    #[test]
    fn an_id_is_no_path() {
        assert!(is_valid_id("0b7c5d0e-3f0a-4c58-9d3e-1a2b3c4d5e6f"));
        assert!(!["", "..", "a/b", &"a".repeat(65)].into_iter().any(is_valid_id));
    }
}
