//! The part of a disk that chunks leave free, so that uploads cannot stop the control store on the same disk.

use std::path::{Path, PathBuf};

/// The default reserve is a tenth of the disk, within these bounds. The lower one is well above the space that a node needs
/// to start.
const BYTES_MIN: u64 = 96 << 20;
const BYTES_MAX: u64 = 1 << 30;

pub(crate) struct Reserve {
    dir: PathBuf,
    /// Replaces the default.
    bytes: Option<u64>,
}

impl Reserve {
    pub(crate) fn new(dir: &Path, bytes: Option<u64>) -> Self {
        Reserve { dir: dir.to_owned(), bytes }
    }

    /// Whether `bytes` more can be written without using the reserve. True if the file system doesn't report its size.
    pub(crate) fn allows(&self, bytes: usize) -> bool {
        let Some(stat) = rustix::fs::statvfs(&self.dir).ok().filter(|stat| stat.f_blocks > 0) else { return true };
        let (size, free) = (stat.f_blocks.saturating_mul(stat.f_frsize), stat.f_bavail.saturating_mul(stat.f_frsize));
        let reserve = self.bytes.unwrap_or((size / 10).clamp(BYTES_MIN, BYTES_MAX));
        free.saturating_sub(reserve) >= bytes as u64
    }
}
