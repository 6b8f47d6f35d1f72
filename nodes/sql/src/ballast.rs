//! Room that is kept for a full disk. PostgreSQL ends when its log can't grow, and needs room for more of it to start again.

use rustix::fs::{FallocateFlags, fallocate, statvfs};
use rustix::io::Errno;
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::Path;

/// Two files of the log: one to finish a recovery, one to go on.
const BALLAST_BYTES: u64 = 32 << 20;
/// With less a disk is full: the next file of the log may not fit.
const LOW_BYTES: u64 = 32 << 20;
/// Above what there is once the ballast is gone, or it would come and go.
const ENOUGH_BYTES: u64 = 3 * BALLAST_BYTES;

fn make(path: &Path) -> io::Result<()> {
    let file = File::create(path)?;
    match fallocate(&file, FallocateFlags::empty(), 0, BALLAST_BYTES) {
        // Some file systems have no such call.
        Err(Errno::OPNOTSUPP) => io::copy(&mut io::repeat(0).take(BALLAST_BYTES), &mut &file).map(drop),
        made => Ok(made?),
    }
}

fn free_bytes(folder: &Path) -> io::Result<u64> {
    let disk = statvfs(folder)?;
    Ok(disk.f_bavail * disk.f_frsize)
}

/// Whether so much more can be written without filling the disk.
pub fn has_room(folder: &Path, bytes: u64) -> io::Result<bool> {
    Ok(free_bytes(folder)?.saturating_sub(bytes) >= ENOUGH_BYTES)
}

/// Whether the disk with a database's folder is full. Then its ballast is removed, and made again once there is room.
pub fn is_full(folder: &Path) -> io::Result<bool> {
    let path = folder.join("ballast");
    let has_ballast = fs::metadata(&path).is_ok_and(|found| found.len() == BALLAST_BYTES);
    let free = free_bytes(folder)?;
    if has_ballast && free < LOW_BYTES {
        fs::remove_file(&path)?;
        return Ok(true);
    }
    if !has_ballast && free >= ENOUGH_BYTES {
        // Somebody else may have been faster, or a quota is in the way.
        let made = make(&path);
        if made.is_err() {
            let _ = fs::remove_file(&path);
        }
        return Ok(made.is_err());
    }
    Ok(!has_ballast)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ballast_is_kept_while_there_is_room() {
        let folder = std::env::temp_dir().join(format!("ballast-{}", std::process::id()));
        fs::create_dir_all(&folder).unwrap();
        assert!(!is_full(&folder).unwrap());
        assert_eq!(fs::metadata(folder.join("ballast")).unwrap().len(), BALLAST_BYTES);
        // Interrupted, it may be too short.
        fs::write(folder.join("ballast"), "").unwrap();
        assert!(!is_full(&folder).unwrap());
        assert_eq!(fs::metadata(folder.join("ballast")).unwrap().len(), BALLAST_BYTES);
        fs::remove_dir_all(&folder).unwrap();
        assert!(is_full(&folder).is_err());
    }
}
