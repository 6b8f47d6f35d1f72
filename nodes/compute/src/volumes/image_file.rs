//! Creates, copies and locks sparse files.

use anyhow::{Context, Result, ensure};
use rustix::fs::{SeekFrom, ioctl_ficlone, seek};
use rustix::io::Errno;
use std::fs::{self, File, Permissions, TryLockError};
use std::io;
use std::os::unix::fs::{FileExt, PermissionsExt};
use std::path::Path;
use std::time::Duration;
use tokio::time::Instant;

const BLOCK_BYTES: usize = 4_096;
const BUFFER_BYTES: usize = 1 << 20;
pub const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Creates an empty file. The programs that parse images run without privileges and reopen a descriptor that they are
/// given, so it is the directory that restricts access.
pub fn create(path: &Path) -> Result<File> {
    ignore_missing(fs::remove_file(path))?;
    let file = File::create_new(path).with_context(|| format!("failed to create {}", path.display()))?;
    file.set_permissions(Permissions::from_mode(0o666))?;
    Ok(file)
}

pub fn open(path: &Path) -> Result<File> {
    File::options().read(true).write(true).open(path).with_context(|| format!("failed to open {}", path.display()))
}

/// Opens a file once nothing else has it locked, or returns None after `timeout`. The lock lasts as long as any process
/// or loop device has this descriptor, and so prevents two mounts of one image, even across sandboxes.
pub async fn try_open_exclusive(path: &Path, timeout: Duration) -> Result<Option<File>> {
    let (file, deadline) = (open(path)?, Instant::now() + timeout);
    loop {
        match file.try_lock() {
            Ok(()) => return Ok(Some(file)),
            Err(TryLockError::WouldBlock) if Instant::now() >= deadline => return Ok(None),
            Err(TryLockError::WouldBlock) => tokio::time::sleep(POLL_INTERVAL).await,
            Err(TryLockError::Error(error)) => return Err(error).context("failed to lock an image"),
        }
    }
}

/// Copies into an empty file: by sharing blocks where the file system can, or else all but the holes and zeros.
pub fn copy(source: &File, target: &File) -> Result<()> {
    if ioctl_ficlone(target, source).is_ok() {
        return Ok(());
    }
    let length = source.metadata()?.len();
    target.set_len(length)?;
    let (mut offset, mut buffer) = (0, vec![0; BUFFER_BYTES]);
    while offset < length {
        offset = match seek(source, SeekFrom::Data(offset)) {
            Ok(start) => start.max(offset),
            Err(Errno::NXIO) => break,
            Err(error) => return Err(error.into()),
        };
        let end = seek(source, SeekFrom::Hole(offset))?.min(length);
        ensure!(end > offset, "the image changed while it was copied");
        while offset < end {
            let chunk = &mut buffer[..(end - offset).min(BUFFER_BYTES as u64) as usize];
            source.read_exact_at(chunk, offset)?;
            write_nonzero(target, chunk, offset)?;
            offset += chunk.len() as u64;
        }
    }
    Ok(())
}

fn write_nonzero(target: &File, bytes: &[u8], offset: u64) -> io::Result<()> {
    let mut run_start = 0;
    for (index, block) in bytes.chunks(BLOCK_BYTES).enumerate() {
        if block == &[0; BLOCK_BYTES][..block.len()] {
            target.write_all_at(&bytes[run_start..index * BLOCK_BYTES], offset + run_start as u64)?;
            run_start = index * BLOCK_BYTES + block.len();
        }
    }
    target.write_all_at(&bytes[run_start..], offset + run_start as u64)
}

/// Gives a complete file its final name, durably.
pub fn commit(temporary: &Path, path: &Path) -> Result<()> {
    File::open(temporary)?.sync_all()?;
    fs::rename(temporary, path)?;
    for directory in path.ancestors().skip(1).take(2) {
        File::open(directory)?.sync_all()?;
    }
    Ok(())
}

pub fn ignore_missing(result: io::Result<()>) -> io::Result<()> {
    result.or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) })
}

/// The names in a directory. One that can't be read has none.
pub fn names_in(directory: &Path) -> Vec<String> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    entries.filter_map(|entry| entry.file_name().into_string().ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use rustix::fs::{MemfdFlags, memfd_create};
    use std::os::unix::fs::MetadataExt;

    #[test]
    fn a_copy_has_the_same_bytes_and_stores_no_zeros() {
        let [source, target] = [(); 2].map(|()| File::from(memfd_create("image", MemfdFlags::empty()).unwrap()));
        let length = 5 * BUFFER_BYTES + 17;
        source.write_all_at(&vec![0; 2 * BUFFER_BYTES], 0).unwrap();
        for offset in [0, BLOCK_BYTES - 1, BUFFER_BYTES - 2, 4 * BUFFER_BYTES + 5, length - 4] {
            source.write_all_at(b"data", offset as u64).unwrap();
        }
        copy(&source, &target).unwrap();
        let [expected, copied] = [&source, &target].map(|file| {
            let mut bytes = vec![1; length];
            file.read_exact_at(&mut bytes, 0).unwrap();
            bytes
        });
        assert!(expected == copied);
        assert_eq!(target.metadata().unwrap().len(), length as u64);
        assert!(target.metadata().unwrap().blocks() < source.metadata().unwrap().blocks());
    }
}
