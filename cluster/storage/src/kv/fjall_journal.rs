//! Repairs fjall's journals after a power loss, before fjall reads them.
//!
//! A journal is a file `N.jnl` of batches: `1 | items (4) | sequence number (8)`, the items, then `3 | xxh3 of the
//! items (8) | "FJL" 3`. An item is `2 | kind | compression | keyspace (8) | key bytes (2) | value bytes (4) | stored
//! value bytes (4) | key | value`, or `4 | keyspace (8)`; numbers are little-endian. Files are preallocated, so zeros
//! follow the last batch.
//!
//! Unsynced pages reach the disk in any order, so the newest journal may have a hole before complete batches. fjall
//! treats that as an error and never opens the store again. This module truncates the journal at the hole; the store's
//! mark reveals whether synced data was lost. Older journals were fully synced when the next one was started, so damage
//! in them is an error, even where fjall would treat it as the end and drop the rest.

use crate::error::StorageError;
use std::fs::{self, File, OpenOptions};
use std::io::{self, BufRead, BufReader, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};
use xxhash_rust::xxh3::Xxh3;

const START: u8 = 1;
const ITEM: u8 = 2;
const END: u8 = 3;
const CLEAR: u8 = 4;
const TRAILER: [u8; 4] = [b'F', b'J', b'L', 3];

/// Reads batches and hashes what is read.
struct Reader {
    file: BufReader<File>,
    position: u64,
    bytes: u64,
    hash: Xxh3,
}

impl Reader {
    fn array<const N: usize>(&mut self) -> io::Result<[u8; N]> {
        let mut out = [0; N];
        self.file.read_exact(&mut out)?;
        self.position += N as u64;
        self.hash.update(&out);
        Ok(out)
    }

    /// Hashes and skips `count` bytes without buffering them.
    fn skip(&mut self, mut count: u64) -> io::Result<()> {
        // A journal that is in use may have grown since its size was read.
        if count > self.bytes.saturating_sub(self.position) {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        while count > 0 {
            let some = self.file.fill_buf()?;
            let taken = some.len().min(usize::try_from(count).unwrap_or(usize::MAX));
            if taken == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            self.hash.update(&some[..taken]);
            self.file.consume(taken);
            self.position += taken as u64;
            count -= taken as u64;
        }
        Ok(())
    }

    /// Reads one batch and returns whether it is complete and valid.
    fn batch(&mut self) -> io::Result<bool> {
        if self.array::<1>()? != [START] {
            return Ok(false);
        }
        let items = u32::from_le_bytes(self.array()?);
        self.array::<8>()?;
        self.hash = Xxh3::new();
        for _ in 0..items {
            match self.array()? {
                [ITEM] => {
                    self.array::<10>()?;
                    let key = u16::from_le_bytes(self.array()?);
                    self.array::<4>()?;
                    let value = u32::from_le_bytes(self.array()?);
                    self.skip(u64::from(key) + u64::from(value))?;
                }
                [CLEAR] => self.skip(8)?,
                _ => return Ok(false),
            }
        }
        let expected = self.hash.digest();
        Ok(self.array()? == [END] && u64::from_le_bytes(self.array()?) == expected && self.array()? == TRAILER)
    }
}

/// The offset at which a journal's valid batches end, and whether anything but zeros follows.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct JournalEnd {
    pub(super) at: u64,
    pub(super) damaged: bool,
}

pub(super) fn end_of(journal: &Path, from: u64) -> io::Result<JournalEnd> {
    let mut file = File::open(journal)?;
    let bytes = file.metadata()?.len();
    file.seek(SeekFrom::Start(from))?;
    let mut reader =
        Reader { file: BufReader::with_capacity(64 << 10, file), position: from, bytes, hash: Xxh3::new() };
    let mut at = from;
    loop {
        match reader.batch() {
            Ok(true) => at = reader.position,
            Ok(false) => break,
            Err(e) if e.kind() == io::ErrorKind::UnexpectedEof => break,
            Err(e) => return Err(e),
        }
    }
    let mut rest = reader.file;
    rest.seek(SeekFrom::Start(at))?;
    loop {
        let some = rest.fill_buf()?;
        if some.is_empty() {
            return Ok(JournalEnd { at, damaged: false });
        }
        if some.iter().any(|byte| *byte != 0) {
            return Ok(JournalEnd { at, damaged: true });
        }
        let taken = some.len();
        rest.consume(taken);
    }
}

/// The journals of a store, the oldest first.
pub(super) fn journals(dir: &Path) -> io::Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        let number = path.file_name().and_then(|name| name.to_str()?.strip_suffix(".jnl")?.parse::<u64>().ok());
        if let Some(number) = number {
            found.push((number, path));
        }
    }
    found.sort_unstable();
    Ok(found.into_iter().map(|(_, path)| path).collect())
}

/// Truncates a torn end of the newest journal. Fails if an older journal is damaged.
pub(super) fn repair(dir: &Path) -> Result<(), StorageError> {
    let failed = |path: &Path, e| StorageError::io(format!("checking {}", path.display()), e);
    let all = match journals(dir) {
        Ok(all) => all,
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(()),
        Err(e) => return Err(failed(dir, e)),
    };
    let Some((newest, older)) = all.split_last() else { return Ok(()) };
    for journal in older {
        let end = end_of(journal, 0).map_err(|e| failed(journal, e))?;
        if end.damaged {
            let what = format!("damaged batch at offset {} in a synced journal", end.at);
            return Err(StorageError::corrupt(journal.display().to_string(), what));
        }
    }
    let end = end_of(newest, 0).map_err(|e| failed(newest, e))?;
    if end.damaged {
        tracing::warn!(journal = %newest.display(), at = end.at, "truncating the damaged, unsynced end of the journal");
        let cut = || {
            let file = OpenOptions::new().write(true).open(newest)?;
            file.set_len(end.at)?;
            file.sync_all()
        };
        cut().map_err(|e| failed(newest, e))?;
    }
    Ok(())
}

/// Simulates a power loss for tests. A file next to the journals records how much was synced.
pub(super) mod power_loss {
    use super::{end_of, journals};
    use rand::rngs::StdRng;
    use rand::{Rng, SeedableRng};
    use std::fs::{self, OpenOptions};
    use std::io;
    use std::os::unix::fs::FileExt;
    use std::path::{Path, PathBuf};

    const SYNCED: &str = "synced-for-tests";
    const PAGE: u64 = 4_096;

    fn mark(dir: &Path) -> PathBuf {
        dir.with_extension(SYNCED)
    }

    /// Reads the recorded journal and its synced length.
    fn recorded(dir: &Path) -> Option<(PathBuf, u64)> {
        let text = fs::read_to_string(mark(dir)).ok()?;
        let (length, name) = text.split_once(' ')?;
        Some((dir.join(name), length.parse().ok()?))
    }

    /// Records the synced length. Call it after each sync and after opening the store, which also syncs.
    pub(in crate::kv) fn note(dir: &Path) -> io::Result<()> {
        let Some(newest) = journals(dir)?.pop() else { return Ok(()) };
        let from = recorded(dir).filter(|(path, _)| *path == newest).map_or(0, |(_, length)| length);
        let length = end_of(&newest, from)?.at;
        let name = newest.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let part = dir.with_extension("synced-part");
        fs::write(&part, format!("{length} {name}"))?;
        fs::rename(part, mark(dir))
    }

    /// Removes the record. Call it before syncs go unrecorded, or a later simulation would destroy synced pages.
    pub(in crate::kv) fn reset(dir: &Path) -> io::Result<()> {
        match fs::remove_file(mark(dir)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            result => result,
        }
    }

    /// Overwrites about half of the pages behind the synced length with zeros.
    pub(in crate::kv) fn strike(dir: &Path, seed: u64) -> io::Result<()> {
        let Some(newest) = journals(dir)?.pop() else { return Ok(()) };
        // Without a record, the store was last opened in another mode.
        let Some((journal, length)) = recorded(dir) else { return Ok(()) };
        let synced = if journal == newest { length } else { 0 };
        let end = end_of(&newest, synced)?.at;
        let mut random = StdRng::seed_from_u64(seed ^ end);
        let file = OpenOptions::new().write(true).open(&newest)?;
        let mut lost = 0;
        for page in (synced / PAGE)..end.div_ceil(PAGE) {
            let (from, to) = ((page * PAGE).max(synced), ((page + 1) * PAGE).min(end));
            if random.random_bool(0.5) {
                file.write_all_at(&vec![0; (to - from) as usize], from)?;
                lost += 1;
            }
        }
        tracing::warn!(journal = %newest.display(), synced, end, lost, "simulated power loss: zeroed unsynced journal pages");
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kv::Engine as _;
    use crate::kv::batch::Batch;
    use crate::kv::fjall_engine::FjallEngine;
    use std::os::unix::fs::FileExt;

    fn open(dir: &Path) -> Result<FjallEngine, StorageError> {
        FjallEngine::open(dir, 1 << 20, 8 << 20, None)
    }

    fn put(engine: &FjallEngine, key: u32) {
        let mut batch = Batch::new();
        batch.put(key.to_be_bytes().to_vec(), vec![b'v'; 10_000]);
        engine.write(&batch).unwrap();
    }

    /// 300 puts of 10 KB, the first hundred synced; returns the journal, as a killed process leaves it.
    fn killed(dir: &Path) -> PathBuf {
        let live = dir.with_extension("live");
        let engine = open(&live).unwrap();
        (0..100).for_each(|key| put(&engine, key));
        engine.sync().unwrap();
        (100..300).for_each(|key| put(&engine, key));
        engine.sync().unwrap();
        fs::create_dir_all(dir).unwrap();
        let copied = std::process::Command::new("cp").arg("-a").arg(live.join(".")).arg(dir).status().unwrap();
        assert!(copied.success());
        drop(engine);
        fs::remove_dir_all(live).unwrap();
        journals(dir).unwrap().pop().unwrap()
    }

    fn scratch(name: &str) -> PathBuf {
        let dir = std::env::temp_dir().join(format!("breakwater-journal-{name}-{}", std::process::id()));
        let _ = fs::remove_dir_all(&dir);
        dir
    }

    #[test]
    fn a_hole_in_the_newest_journal_ends_it() {
        // Pages that begin inside a value, and one in which a batch ends and the next one begins.
        for page in 368..372 {
            let dir = scratch(&format!("hole-{page}"));
            let journal = killed(&dir);
            OpenOptions::new().write(true).open(&journal).unwrap().write_all_at(&[0; 4_096], page * 4_096).unwrap();
            let engine = open(&dir).unwrap();
            for key in 0..100u32 {
                assert!(engine.get(&key.to_be_bytes()).unwrap().is_some(), "{key} was synced");
            }
            assert!(engine.get(&299u32.to_be_bytes()).unwrap().is_none());
            put(&engine, 300);
            engine.sync().unwrap();
            drop(engine);
            assert!(open(&dir).unwrap().get(&300u32.to_be_bytes()).unwrap().is_some());
            fs::remove_dir_all(dir).unwrap();
        }
    }

    #[test]
    fn a_simulated_power_loss_keeps_what_was_synced_without_the_simulation() {
        let dir = scratch("modes");
        let open_simulated = || FjallEngine::open(&dir.join("data"), 1 << 20, 8 << 20, Some(1)).unwrap();
        drop(open_simulated());
        let engine = open(&dir.join("data")).unwrap();
        (0..100).for_each(|key| put(&engine, key));
        engine.sync().unwrap();
        drop(engine);
        assert!(open_simulated().get(&99u32.to_be_bytes()).unwrap().is_some());
        fs::remove_dir_all(dir).unwrap();
    }

    #[test]
    fn damage_in_an_older_journal_is_an_error() {
        let dir = scratch("older");
        let journal = killed(&dir);
        assert_eq!(end_of(&journal, 0).unwrap(), JournalEnd { at: end_of(&journal, 0).unwrap().at, damaged: false });
        // A later journal makes this one an older one. Each kind of damage: a tag, a value, a trailer.
        fs::write(dir.join("9.jnl"), []).unwrap();
        let whole = fs::read(&journal).unwrap();
        let end = end_of(&journal, 0).unwrap().at;
        for at in [0, 13, 5_000, end - 1, end / 2] {
            let mut damaged = whole.clone();
            damaged[at as usize] ^= 0x55;
            fs::write(&journal, damaged).unwrap();
            assert!(matches!(repair(&dir), Err(StorageError::Corrupt { .. })), "{at}");
        }
        fs::write(&journal, whole).unwrap();
        repair(&dir).unwrap();
        fs::remove_dir_all(dir).unwrap();
    }
}
