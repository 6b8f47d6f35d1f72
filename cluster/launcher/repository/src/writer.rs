//! Adds backups to a series, and removes old ones. It may be killed at any point.

use crate::repository::{DONE, in_parallel, piece_file};
use crate::{BackupId, Manifest, Repository, Stream};
use anyhow::{Result, ensure};
use fastcdc::v2020::{ChunkData, Normalization, StreamCDC};
use serde::Serialize;
use serde::de::IgnoredAny;
use std::collections::{HashMap, HashSet};
use std::io::{self, Read};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};

const PIECE_BYTES_MIN: usize = 64 << 10;
const PIECE_BYTES_AVERAGE: usize = 256 << 10;
const PIECE_BYTES_MAX: usize = 1 << 20;
/// Hashing and encryption yield to the region's own work.
const NICENESS: i32 = 10;

pub struct Writer<'a> {
    repository: &'a Repository,
    series: String,
    /// The pieces' files that are reused if they are intact.
    existing: HashSet<String>,
    /// Those that this backup has verified or written.
    stored: Mutex<HashSet<String>>,
    written_bytes: AtomicU64,
}

impl<'a> Writer<'a> {
    /// With `rewrites`, pieces that the target has are written again, instead of being read and verified.
    pub fn new(repository: &'a Repository, series: &str, rewrites: bool) -> Result<Writer<'a>> {
        let Repository { target, key } = repository;
        let newest = repository.backups()?.last().map(|id| target.get(&id.file())).transpose()?.flatten();
        if newest.is_some_and(|file| key.is_foreign(&file)) {
            // One file's header may be damaged.
            let piece = target.list("pieces")?.first().map(|(name, _)| target.get(name)).transpose()?.flatten();
            ensure!(
                piece.is_some_and(|file| !key.is_foreign(&file)),
                "wrong key: the target's backups have another one"
            );
        }
        let existing = if rewrites { Vec::new() } else { target.list(&format!("pieces/{series}"))? };
        let existing = existing.into_iter().map(|(name, _)| name).collect();
        Ok(Writer {
            repository,
            series: series.to_owned(),
            existing,
            stored: Mutex::default(),
            written_bytes: AtomicU64::new(0),
        })
    }

    pub fn written_bytes(&self) -> u64 {
        self.written_bytes.load(Ordering::Relaxed)
    }

    fn put(&self, name: &str, file: &[u8]) -> Result<()> {
        self.written_bytes.fetch_add(file.len() as u64, Ordering::Relaxed);
        self.repository.target.put(name, file)
    }

    /// Earlier backups are pruned on the strength of this one, so it relies on no file that it hasn't read.
    fn verify_or_write(&self, name: &str, data: &[u8]) -> Result<()> {
        let Repository { target, key } = self.repository;
        let file = if self.existing.contains(name) { target.get(name)? } else { None };
        if file.is_some_and(|file| key.open(name, file).is_ok_and(|stored| stored == data)) {
            return Ok(());
        }
        self.put(name, &key.seal(name, data)?)
    }

    fn store_piece(&self, data: &[u8]) -> Result<String> {
        let _ = rustix::process::nice(NICENESS);
        let id = self.repository.key.piece_id(data);
        let name = piece_file(&self.series, &id);
        let stored = || self.stored.lock().unwrap_or_else(PoisonError::into_inner);
        if stored().insert(name.clone()) {
            self.verify_or_write(&name, data).inspect_err(|_| drop(stored().take(&name)))?;
        }
        Ok(id)
    }

    /// The outer error is the target's, and the inner one the input's.
    pub fn store(&mut self, input: &mut dyn Read, progress: &dyn Fn(u64)) -> Result<io::Result<Stream>> {
        let seed = self.repository.key.boundary_seed();
        let level = Normalization::Level1;
        let chunks =
            StreamCDC::with_level_and_seed(input, PIECE_BYTES_MIN, PIECE_BYTES_AVERAGE, PIECE_BYTES_MAX, level, seed);
        let mut failure = None;
        let chunks = chunks.map_while(|chunk| chunk.map_err(|error| failure = Some(io::Error::from(error))).ok());
        let mut stream = Stream::default();
        let store = |chunk: ChunkData| Ok((self.store_piece(&chunk.data)?, chunk.data.len() as u64));
        in_parallel(chunks, store, |(id, bytes)| {
            stream.pieces.push(id);
            stream.bytes += bytes;
            progress(bytes);
            Ok(())
        })?;
        Ok(failure.map_or(Ok(stream), Err))
    }

    pub fn commit<T: Serialize>(&self, time: &str, manifest: &Manifest<T>) -> Result<BackupId> {
        let target = &self.repository.target;
        let id = BackupId { time: time.to_owned(), series: self.series.clone() };
        target.flush()?;
        self.put(&id.file(), &self.repository.key.seal(&id.file(), &serde_json::to_vec(manifest)?)?)?;
        target.flush()?;
        target.put(&(id.file() + DONE), &[])?;
        Ok(id)
    }

    /// The series' backups, the oldest first.
    pub fn backups(&self) -> Result<Vec<BackupId>> {
        Ok(self.repository.backups()?.into_iter().filter(|id| id.series == self.series).collect())
    }

    /// Deletes these backups of the series, and then all pieces that no other needs.
    pub fn prune(self, expired: &[BackupId]) -> Result<()> {
        let target = &self.repository.target;
        for id in expired {
            target.delete(&(id.file() + DONE))?;
            target.delete(&id.file())?;
        }
        target.flush()?;
        let mut unused: HashMap<String, u64> = target.list(&format!("pieces/{}", self.series))?.into_iter().collect();
        for id in self.backups()?.iter().rev() {
            if unused.is_empty() {
                break;
            }
            for piece in self.repository.manifest::<IgnoredAny>(id)?.streams.values().flat_map(|stream| &stream.pieces)
            {
                unused.remove(&piece_file(&self.series, piece));
            }
        }
        in_parallel(unused.keys(), |name| target.delete(name), Ok)
    }
}
