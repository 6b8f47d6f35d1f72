//! The file to which all HAProxy processes of a node append their records. It is never replaced: the part that has been
//! delivered becomes a hole.
//!
//! A batch is saved before it is sent, so after a crash the same records get the same object key.

use rustix::fs::{FallocateFlags, fallocate};
use serde::{Deserialize, Serialize};
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

const RECORDS_FILE: &str = "access.spool";
const POSITION_FILE: &str = "access.json";
pub const SPOOL_FILES: &[&str] = &[RECORDS_FILE, POSITION_FILE];
const BATCH_BYTES_MAX: u64 = 4 << 20;
/// While no control node accepts a batch, the oldest records beyond this are discarded.
const BACKLOG_BYTES_MAX: u64 = 128 << 20;

/// Opens the spool as HAProxy's standard output.
pub fn open_spool(directory: &Path) -> io::Result<File> {
    File::options().append(true).create(true).mode(0o600).open(directory.join(RECORDS_FILE))
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Batch {
    end: u64,
    pub closed_unix_s: i64,
    pub nonce: u32,
}

#[derive(Default, Serialize, Deserialize)]
struct Position {
    /// The offset of the first record that hasn't been delivered.
    start: u64,
    pending: Option<Batch>,
}

pub struct Spool {
    directory: PathBuf,
    file: File,
    position: Position,
}

impl Spool {
    pub fn open(directory: &Path) -> io::Result<Spool> {
        let mut options = File::options();
        let file = options.read(true).append(true).create(true).mode(0o600).open(directory.join(RECORDS_FILE))?;
        let length = file.metadata()?.len();
        // Without a position it starts at the beginning, where a hole has no records.
        let saved = fs::read(directory.join(POSITION_FILE)).ok().and_then(|json| serde_json::from_slice(&json).ok());
        let fits = |position: &Position| position.pending.map_or(position.start, |batch| batch.end) <= length;
        Ok(Spool { directory: directory.to_owned(), file, position: saved.filter(fits).unwrap_or_default() })
    }

    fn save(&mut self, position: Position) -> io::Result<()> {
        let temporary = self.directory.join("access.new");
        fs::write(&temporary, serde_json::to_vec(&position)?)?;
        self.position = position;
        fs::rename(temporary, self.directory.join(POSITION_FILE))
    }

    fn discard_before(&mut self, start: u64) -> io::Result<()> {
        // This comes first, because it frees the space for the position on a full disk.
        let freed = fallocate(&self.file, FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE, 0, start);
        self.save(Position { start, pending: None })?;
        Ok(freed?)
    }

    /// Returns the batch that is pending, or else a new one, with its records.
    pub fn next_batch(&mut self, now_unix_s: i64) -> io::Result<Option<(Batch, Vec<u8>)>> {
        let length = self.file.metadata()?.len();
        if length.saturating_sub(self.position.start) > BACKLOG_BYTES_MAX {
            tracing::warn!(directory = %self.directory.display(), "access log backlog is full, discarding old entries");
            self.discard_before(length - BACKLOG_BYTES_MAX)?;
        }
        let Position { start, pending } = self.position;
        let size = pending.map_or(length, |batch| batch.end).saturating_sub(start).min(BATCH_BYTES_MAX);
        let mut records = vec![0; size as usize];
        self.file.read_exact_at(&mut records, start)?;
        if let Some(batch) = pending {
            return Ok(Some((batch, records)));
        }
        match records.iter().rposition(|byte| *byte == b'\n') {
            Some(last) => records.truncate(last + 1),
            None if size < BATCH_BYTES_MAX => return Ok(None),
            None => {}
        }
        let batch = Batch { end: start + records.len() as u64, closed_unix_s: now_unix_s, nonce: rand::random() };
        self.save(Position { start, pending: Some(batch) })?;
        Ok(Some((batch, records)))
    }

    /// Frees the records of a batch, and returns whether a full one is waiting.
    pub fn remove(&mut self, batch: Batch) -> io::Result<bool> {
        self.discard_before(batch.end)?;
        Ok(self.file.metadata()?.len().saturating_sub(batch.end) >= BATCH_BYTES_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Write;

    #[test]
    fn a_batch_has_only_complete_records_and_is_repeated_until_it_is_removed() {
        let directory = std::env::temp_dir().join(format!("spool-{:016x}", rand::random::<u64>()));
        fs::create_dir(&directory).unwrap();
        let mut output = open_spool(&directory).unwrap();
        let next = |now| Spool::open(&directory).unwrap().next_batch(now).unwrap();
        output.write_all(b"a\nb").unwrap();
        let (batch, records) = next(1).unwrap();
        assert_eq!(records, b"a\n");
        output.write_all(b"\nc\n").unwrap();
        assert_eq!(next(2), Some((batch, records)));
        Spool::open(&directory).unwrap().remove(batch).unwrap();
        let (batch, records) = next(3).unwrap();
        assert_eq!((batch.closed_unix_s, &records[..]), (3, &b"b\nc\n"[..]));
        Spool::open(&directory).unwrap().remove(batch).unwrap();
        assert_eq!(next(4), None);
        fs::remove_dir_all(&directory).unwrap();
    }
}
