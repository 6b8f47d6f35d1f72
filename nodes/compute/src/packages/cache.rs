//! Downloaded files on disk. All compute-nodes of a user share the directory, without locks: an entry appears by a
//! rename, and a reader keeps its file even if the entry is evicted.
//!
//! An entry is one line of JSON and then the body. Its modification time is that of its last use.

use aws_lc_rs::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};
use std::fs;
use std::io::{self, BufRead, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::SystemTime;
use tokio::io::AsyncWriteExt;
use tokio::task::spawn_blocking;

const METADATA_BYTES_MAX: u64 = 16 << 10;
/// The directory is scanned whenever this fraction of its limit has been added, and then gets room for as much again.
const SCAN_FRACTION: u64 = 20;
/// A file that is larger than this fraction of the limit isn't stored.
const ENTRY_FRACTION: u64 = 4;

pub struct Cache {
    directory: PathBuf,
    bytes_max: u64,
    bytes_since_scan: AtomicU64,
}

#[derive(Clone, Serialize, Deserialize)]
pub struct Metadata {
    /// The URL after redirects, without its query. Links in the body are relative to it.
    pub location: String,
    pub etag: Option<String>,
    pub last_modified: Option<String>,
}

pub struct Entry {
    pub metadata: Metadata,
    /// Positioned at the start of the body.
    pub file: tokio::fs::File,
    pub length: u64,
}

/// An entry that is being written. Dropping it removes its file.
pub struct Draft {
    file: tokio::fs::File,
    temporary: PathBuf,
    path: PathBuf,
    length: u64,
    length_max: u64,
}

impl Cache {
    pub fn new(directory: PathBuf, bytes_max: u64) -> Cache {
        // The first entry causes a scan.
        Cache { directory, bytes_max, bytes_since_scan: AtomicU64::new(bytes_max / SCAN_FRACTION) }
    }

    fn path(&self, key: &str) -> PathBuf {
        self.directory.join(hex::encode(digest(&SHA256, key.as_bytes())))
    }

    /// An unreadable entry counts as missing, and the next download replaces it.
    pub async fn get(&self, key: &str) -> Option<Entry> {
        let path = self.path(key);
        spawn_blocking(move || open(&path)).await.ok()?.ok()
    }

    pub async fn begin(&self, key: &str, metadata: &Metadata) -> io::Result<Draft> {
        // Private indexes are stored here too.
        tokio::fs::DirBuilder::new().recursive(true).mode(0o700).create(&self.directory).await?;
        let path = self.path(key);
        let temporary = path.with_extension(format!("part-{:016x}", rand::random::<u64>()));
        let file = tokio::fs::File::create_new(&temporary).await?;
        let mut draft = Draft { file, temporary, path, length: 0, length_max: self.bytes_max / ENTRY_FRACTION };
        draft.write(format!("{}\n", serde_json::to_string(metadata)?).as_bytes()).await?;
        Ok(draft)
    }

    pub async fn commit(&self, mut draft: Draft) -> io::Result<()> {
        draft.file.flush().await?;
        draft.file.sync_data().await?;
        tokio::fs::rename(&draft.temporary, &draft.path).await?;
        let room = self.bytes_max / SCAN_FRACTION;
        if self.bytes_since_scan.fetch_add(draft.length, Ordering::Relaxed) + draft.length < room {
            return Ok(());
        }
        self.bytes_since_scan.store(0, Ordering::Relaxed);
        let (directory, bytes_max) = (self.directory.clone(), self.bytes_max - room);
        spawn_blocking(move || evict(&directory, bytes_max)).await?
    }
}

impl Draft {
    pub async fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.length += bytes.len() as u64;
        if self.length > self.length_max {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        self.file.write_all(bytes).await
    }
}

impl Drop for Draft {
    fn drop(&mut self) {
        // After a commit there is no such file.
        let _ = fs::remove_file(&self.temporary);
    }
}

fn open(path: &Path) -> io::Result<Entry> {
    let mut file = fs::File::open(path)?;
    let mut line = String::new();
    let start = io::BufReader::new((&file).take(METADATA_BYTES_MAX)).read_line(&mut line)? as u64;
    file.seek(SeekFrom::Start(start))?;
    // A read-only cache is still useful.
    let _ = file.set_modified(SystemTime::now());
    let length = file.metadata()?.len().saturating_sub(start);
    Ok(Entry { metadata: serde_json::from_str(&line)?, file: file.into(), length })
}

/// Removes the least recently used files. Drafts that a killed node left behind age like entries.
fn evict(directory: &Path, bytes_max: u64) -> io::Result<()> {
    let describe = |entry: fs::DirEntry| {
        let metadata = entry.metadata().ok()?;
        Some((metadata.modified().ok()?, metadata.len(), entry.path()))
    };
    let mut files: Vec<_> = fs::read_dir(directory)?.flatten().filter_map(describe).collect();
    files.sort_unstable();
    let mut total = 0;
    for (_, length, path) in files.into_iter().rev() {
        total += length;
        if total > bytes_max {
            // Another node may have removed it.
            let _ = fs::remove_file(path);
        }
    }
    Ok(())
}
