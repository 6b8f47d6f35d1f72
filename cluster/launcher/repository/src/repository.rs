//! Lists and reads the backups in a target.

use crate::Key;
use anyhow::{Context, Result, ensure};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io::Write;

const CONCURRENCY_MAX: usize = 8;
pub(crate) const DONE: &str = ".done";

/// Where files are stored. Their names are relative paths.
pub trait Target: Send + Sync {
    /// The file appears only when it is complete.
    fn put(&self, name: &str, data: &[u8]) -> Result<()>;
    /// Makes all changes so far durable.
    fn flush(&self) -> Result<()>;
    fn get(&self, name: &str) -> Result<Option<Vec<u8>>>;
    /// The files at any depth below a folder, with their sizes.
    fn list(&self, folder: &str) -> Result<Vec<(String, u64)>>;
    /// Succeeds if there is no such file.
    fn delete(&self, name: &str) -> Result<()>;
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct BackupId {
    /// Digits and hyphens, which sort by time.
    pub time: String,
    /// Hexadecimal digits.
    pub series: String,
}

impl BackupId {
    pub(crate) fn file(&self) -> String {
        format!("backups/{}.{}", self.time, self.series)
    }

    fn from_file(name: &str) -> Option<BackupId> {
        let (time, series) = name.strip_prefix("backups/")?.trim_end_matches(DONE).split_once('.')?;
        let is_valid = |text: &str| !text.is_empty() && text.bytes().all(|b| b.is_ascii_hexdigit() || b == b'-');
        (is_valid(time) && is_valid(series)).then(|| BackupId { time: time.to_owned(), series: series.to_owned() })
    }
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Stream {
    pub bytes: u64,
    pub(crate) pieces: Vec<String>,
}

#[derive(Serialize, Deserialize)]
pub struct Manifest<T> {
    pub description: T,
    pub streams: BTreeMap<String, Stream>,
}

pub(crate) fn piece_file(series: &str, id: &str) -> String {
    format!("pieces/{series}/{id:.2}/{id}")
}

/// Works on several inputs at once, and passes the results on in order.
pub(crate) fn in_parallel<I: Send, O: Send>(
    inputs: impl Iterator<Item = I>,
    work: impl Fn(I) -> Result<O> + Sync,
    mut consume: impl FnMut(O) -> Result<()>,
) -> Result<()> {
    std::thread::scope(|scope| {
        let mut started = inputs.fuse().map(|input| scope.spawn(|| work(input)));
        let mut running = VecDeque::from_iter(started.by_ref().take(CONCURRENCY_MAX));
        while let Some(thread) = running.pop_front() {
            consume(thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))?)?;
            running.extend(started.next());
        }
        Ok(())
    })
}

pub struct Repository {
    pub(crate) target: Box<dyn Target>,
    pub(crate) key: Key,
}

impl Repository {
    pub fn new(target: Box<dyn Target>, key: Key) -> Repository {
        Repository { target, key }
    }

    /// The oldest is first.
    pub fn backups_in(target: &dyn Target) -> Result<Vec<BackupId>> {
        let ids = BTreeSet::from_iter(target.list("backups")?.iter().filter_map(|(name, _)| BackupId::from_file(name)));
        Ok(ids.into_iter().collect())
    }

    pub fn backups(&self) -> Result<Vec<BackupId>> {
        Repository::backups_in(&*self.target)
    }

    fn open(&self, name: &str) -> Result<Vec<u8>> {
        self.key.open(name, self.target.get(name)?.with_context(|| format!("the file {name} is missing"))?)
    }

    pub fn manifest<T: DeserializeOwned>(&self, id: &BackupId) -> Result<Manifest<T>> {
        // The parser's message may quote the manifest, which has secrets.
        let manifest = serde_json::from_slice(&self.open(&id.file())?).ok();
        manifest.with_context(|| format!("this build can't read the manifest {}", id.file()))
    }

    /// Writes only authenticated data, and reports the size of each piece to `progress`.
    pub fn read(&self, id: &BackupId, stream: &Stream, output: &mut dyn Write, progress: &dyn Fn(u64)) -> Result<()> {
        let mut bytes = 0;
        let write = |data: Vec<u8>| {
            bytes += data.len() as u64;
            progress(data.len() as u64);
            Ok(output.write_all(&data)?)
        };
        in_parallel(stream.pieces.iter(), |piece| self.open(&piece_file(&id.series, piece)), write)?;
        ensure!(bytes == stream.bytes, "a stream has {bytes} bytes instead of {}", stream.bytes);
        Ok(())
    }
}
