//! A log whose files were changed at rest: what it serves then is what was appended, or it says that it is damaged.

use breakwater_storage::disk::{Disk, FaultDisk};
use breakwater_storage::{DevKeyFile, KeyProvider, LogEntry, LogOptions, LogStore};
use breakwater_types::GroupId;
use bytes::Bytes;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock, mpsc};

const DIR: &str = "/log";
const GROUP: GroupId = GroupId(1);
const ENTRIES: u64 = 30;
/// The size of the frame that ends a segment, and says that another follows.
const END_FRAME_BYTES: usize = 88;
const SEGMENT_HEADER_BYTES: usize = 4_096;
const WAIT: std::time::Duration = std::time::Duration::from_secs(20);

fn provider() -> Arc<dyn KeyProvider> {
    static PROVIDER: OnceLock<Arc<DevKeyFile>> = OnceLock::new();
    let made = PROVIDER.get_or_init(|| {
        let path = std::env::temp_dir().join(format!("breakwater-fuzz-{}.key", std::process::id()));
        let provider = DevKeyFile::open_or_create(&path).expect("a key");
        let _ = std::fs::remove_file(path);
        Arc::new(provider)
    });
    made.clone()
}

fn open(disk: &FaultDisk) -> Result<Arc<LogStore>, breakwater_storage::StorageError> {
    let options = LogOptions {
        segment_bytes: 16 << 10,
        cache_bytes: 0,
        disk: Arc::new(disk.clone()),
        ..LogOptions::new(provider())
    };
    LogStore::open(Path::new(DIR), options)
}

fn entry(index: u64) -> LogEntry {
    LogEntry { index, term: 1, payload: Bytes::from(format!("payload {index} ").repeat(50)) }
}

/// The store's header, and then the segments in order.
fn files_of(disk: &FaultDisk) -> Vec<PathBuf> {
    let names = disk.list(Path::new(DIR)).expect("a list");
    let mut files: Vec<PathBuf> = names.into_iter().map(|name| Path::new(DIR).join(name)).collect();
    files.retain(|path| path.file_name().is_some_and(|name| name != "LOCK"));
    files.sort();
    files
}

/// Only zeros follow the last frame, whose own last bytes may be zeros too.
fn written_bytes(segment: &[u8]) -> usize {
    segment.iter().rposition(|byte| *byte != 0).expect("a segment has a header") + 1
}

/// How far the log was written when an entry was acknowledged.
struct Written {
    file: usize,
    bytes: usize,
}

fn filled() -> (FaultDisk, Vec<Written>) {
    let disk = FaultDisk::new(1);
    let log = open(&disk).expect("a new log opens");
    let mut written = Vec::new();
    for index in 1..=ENTRIES {
        let (done, told) = mpsc::channel();
        log.append(GROUP, vec![entry(index)], Box::new(move |result| drop(done.send(result))));
        told.recv_timeout(WAIT).expect("an answer").expect("the entry is appended");
        let files = files_of(&disk);
        let file = files.len() - 1;
        written.push(Written { file, bytes: written_bytes(&disk.read(&files[file]).expect("the file is readable")) });
    }
    (disk, written)
}

/// The number of entries in front of the damage, if the newest segment is gone or empty and the only frame that names it
/// is damaged. The log documents that it can't tell this from a torn write. `originals` has the contents of `files`
/// before the damage.
fn entries_before_lost_segment(
    disk: &FaultDisk,
    files: &[PathBuf],
    originals: &[Vec<u8>],
    written: &[Written],
) -> Option<u64> {
    let with_frames = |path| disk.read(path).ok().filter(|bytes| bytes.len() > SEGMENT_HEADER_BYTES);
    let (file, damaged) = files.iter().enumerate().rev().find_map(|(file, path)| Some((file, with_frames(path)?)))?;
    if file == 0 || file + 1 == files.len() {
        return None;
    }
    let original = &originals[file];
    let end_frame = written_bytes(original) - END_FRAME_BYTES;
    if damaged.len() != original.len() || damaged[end_frame..] == original[end_frame..] {
        return None;
    }
    let first_damage = damaged.iter().zip(original).position(|(now, before)| now != before)?;
    // An entry is intact if the next frame starts at the damage or in front of it.
    let started = written_bytes(&original[..=first_damage]);
    Some(written.iter().take_while(|entry| (entry.file, entry.bytes) < (file, started)).count() as u64)
}

/// Each four bytes are one change: which file, where in it (two bytes), and what: a bit to flip, or the file's end.
pub(crate) fn run(data: &[u8]) {
    let (disk, written) = filled();
    let files = files_of(&disk);
    let originals: Vec<Vec<u8>> = files.iter().map(|path| disk.read(path).expect("the file is readable")).collect();
    let mut changed = false;
    for change in data.chunks_exact(4).take(16) {
        let path = &files[usize::from(change[0]) % files.len()];
        let Ok(length) = disk.read(path).map(|bytes| bytes.len()) else { continue };
        if length == 0 {
            continue;
        }
        let at = usize::from(u16::from_le_bytes([change[1], change[2]])) * length / 65_536;
        changed = true;
        match change[3] {
            255 => disk.cut(path, at).expect("a cut"),
            254 => disk.remove(path).expect("a removal"),
            _ => disk.flip(path, at).expect("a flip"),
        }
    }
    // A disk that lost all of them is a new one: its node has lost its identity too, and says so.
    if files.iter().all(|path| disk.read(path).is_err()) {
        return;
    }
    let required = entries_before_lost_segment(&disk, &files, &originals, &written).unwrap_or(ENTRIES);
    match open(&disk) {
        Ok(log) => {
            let bounds = log.bounds(GROUP);
            for index in 1..=ENTRIES {
                match log.read(GROUP, index..index + 1, usize::MAX) {
                    Ok(read) if index > required && bounds.last < Some(index) => assert_eq!(read, vec![]),
                    Ok(read) => assert_eq!(read, vec![entry(index)], "of {bounds:?}"),
                    Err(e) => assert!(e.is_corrupt() && changed, "{e}"),
                }
            }
        }
        Err(e) => assert!(changed && (e.is_corrupt() || !e.to_string().is_empty()), "{e}"),
    }
}
