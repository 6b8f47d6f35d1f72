//! Disk space that is reserved for recovering from a full disk. PostgreSQL exits when its WAL can't grow, and needs
//! room for more WAL to restart.

use rustix::fs::{FallocateFlags, fallocate, statvfs};
use rustix::io::Errno;
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::Path;

/// Two WAL segments: one to finish recovery, and one to continue.
const BALLAST_BYTES: u64 = 32 << 20;
/// Below this the disk counts as full, because the next WAL segment may not fit.
const LOW_BYTES: u64 = 32 << 20;
/// This exceeds the free space just after the ballast is removed, so that the state doesn't flap.
const ENOUGH_BYTES: u64 = 3 * BALLAST_BYTES;

fn allocate(path: &Path) -> io::Result<()> {
    let file = File::create(path)?;
    match fallocate(&file, FallocateFlags::empty(), 0, BALLAST_BYTES) {
        // Some file systems don't support `fallocate`.
        Err(Errno::OPNOTSUPP) => io::copy(&mut io::repeat(0).take(BALLAST_BYTES), &mut &file).map(drop),
        result => Ok(result?),
    }
}

fn free_bytes(folder: &Path) -> io::Result<u64> {
    let disk = statvfs(folder)?;
    Ok(if breakwater_types::faults::is_disk_full() { 0 } else { disk.f_bavail * disk.f_frsize })
}

/// Whether this many more bytes can be written without filling the disk.
pub fn has_room(folder: &Path, bytes: u64) -> io::Result<bool> {
    Ok(free_bytes(folder)?.saturating_sub(bytes) >= ENOUGH_BYTES)
}

/// Whether the disk of a database's folder is full. Removes the ballast if it is, and recreates it once there is room.
pub fn is_full(folder: &Path) -> io::Result<bool> {
    let path = folder.join("ballast");
    let has_ballast = fs::metadata(&path).is_ok_and(|metadata| metadata.len() == BALLAST_BYTES);
    let free = free_bytes(folder)?;
    if has_ballast && free < LOW_BYTES {
        fs::remove_file(&path)?;
        return Ok(true);
    }
    if !has_ballast && free >= ENOUGH_BYTES {
        // This can fail because another process took the space first, or because of a quota.
        let result = allocate(&path);
        if result.is_err() {
            let _ = fs::remove_file(&path);
        }
        return Ok(result.is_err());
    }
    Ok(!has_ballast)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ballast_is_allocated_while_there_is_room() {
        let folder = std::env::temp_dir().join(format!("ballast-{}", std::process::id()));
        fs::create_dir_all(&folder).unwrap();
        assert!(!is_full(&folder).unwrap());
        assert_eq!(fs::metadata(folder.join("ballast")).unwrap().len(), BALLAST_BYTES);
        // An interrupted allocation may leave the file too short.
        fs::write(folder.join("ballast"), "").unwrap();
        assert!(!is_full(&folder).unwrap());
        assert_eq!(fs::metadata(folder.join("ballast")).unwrap().len(), BALLAST_BYTES);
        fs::remove_dir_all(&folder).unwrap();
        assert!(is_full(&folder).is_err());
    }
}
