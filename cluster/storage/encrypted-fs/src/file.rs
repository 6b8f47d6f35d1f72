//! One encrypted file.
//!
//! | bytes | contents |
//! | --- | --- |
//! | 4,096 | the [`Header`] and [its copy](crate::header) among zeros, so that the contents are aligned with pages |
//! | the file's length | the ciphertext, in which blocks of zeros are holes |
//! | 16 | the rest of the last block, then zeros |
//!
//! An empty file needs none of these. Each block of 16 bytes is encrypted independently and deterministically. So a
//! write stores the same ciphertext again for the blocks that it doesn't change, and can be interrupted at any sector.

use crate::cipher::{BLOCK_BYTES, Cipher, Header, MasterKey, SECTOR_BYTES};
use crate::header::{Layout, StoredHeaders};
use parking_lot::RwLock;
use rustix::fs::{FallocateFlags, MemfdFlags, SeekFrom, fallocate, memfd_create, seek};
use rustix::io::Errno;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

const CONTENTS_OFFSET: u64 = SECTOR_BYTES as u64;
const OVERHEAD_BYTES: u64 = CONTENTS_OFFSET + BLOCK_BYTES as u64;
/// A header is synced before its file grows past this length. Syncing every header would slow down `initdb` and copies.
const UNSYNCED_BYTES_MAX: u64 = 1 << 20;

pub fn plaintext_length(stored_length: u64) -> u64 {
    stored_length.saturating_sub(OVERHEAD_BYTES)
}

/// Splits an offset into the start of its sector and the position within it.
fn split(offset: u64) -> (u64, usize) {
    let within = offset % SECTOR_BYTES as u64;
    (offset - within, within as usize)
}

/// Returns the plaintext of a stored file's bytes, as a mount with this key would. It serves fuzz tests.
pub fn read_image(image: &[u8], key: [u8; 32], layout: Layout) -> io::Result<Vec<u8>> {
    let stored = File::from(memfd_create("image", MemfdFlags::CLOEXEC)?);
    stored.write_all_at(image, 0)?;
    EncryptedFile::open(stored, Arc::new(MasterKey(key.into())), layout)?.read(0, u32::MAX)
}

/// Whether a file without a header was synced or damaged, and so must not read as zeros.
fn needs_header(stored: &File, layout: Layout) -> io::Result<bool> {
    let length = plaintext_length(stored.metadata()?.len());
    // With a single header, a small file that was never synced may lose it in a power loss, and retain its contents.
    if length > UNSYNCED_BYTES_MAX || length == 0 || layout == Layout::Single {
        return Ok(length > UNSYNCED_BYTES_MAX);
    }
    let mut contents = vec![0; length as usize + BLOCK_BYTES];
    stored.read_exact_at(&mut contents, CONTENTS_OFFSET)?;
    Ok(contents.iter().any(|byte| *byte != 0))
}

/// A stored file must have only one of these at a time. Offsets are the kernel's, and so less than 2^63.
pub struct EncryptedFile {
    pub stored: File,
    key: Arc<MasterKey>,
    layout: Layout,
    /// The file was opened with a copy of its header.
    pub had_damaged_header: bool,
    /// None until the file has a header. Writers hold the lock exclusively, so that no read sees part of a block.
    cipher: RwLock<Option<Cipher>>,
    failed_syncs: AtomicU64,
}

impl EncryptedFile {
    pub fn open(stored: File, key: Arc<MasterKey>, layout: Layout) -> io::Result<EncryptedFile> {
        let headers = StoredHeaders::read(&stored)?;
        let header = headers.intact(&key)?;
        if let Some(header) = &header {
            // The file must be readable on a full disk too. The next `open` repeats this step.
            let _ = headers.complete(&stored, header, layout);
        } else if needs_header(&stored, layout)? {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "the file has contents, but has lost its header"));
        }
        Ok(EncryptedFile {
            cipher: RwLock::new(header.map(|header| key.cipher(&header)).transpose()?),
            had_damaged_header: header.is_some_and(|header| !headers.starts_with(&header)),
            failed_syncs: AtomicU64::new(0),
            stored,
            key,
            layout,
        })
    }

    pub fn has_lost_contents(&self) -> bool {
        self.cipher.read().is_none() && self.length().is_ok_and(|length| length > 0)
    }

    pub fn sync(&self, only_data: bool) -> io::Result<()> {
        let result = if only_data { self.stored.sync_data() } else { self.stored.sync_all() };
        self.failed_syncs.fetch_add(result.is_err().into(), Ordering::Relaxed);
        result
    }

    /// The kernel reports a failed writeback once for each descriptor, and all users of this file share one.
    pub fn failed_syncs(&self) -> u64 {
        self.failed_syncs.load(Ordering::Relaxed)
    }

    fn length(&self) -> io::Result<u64> {
        Ok(plaintext_length(seek(&self.stored, SeekFrom::End(0))?))
    }

    fn set_stored_length(&self, length: u64) -> io::Result<()> {
        self.stored.set_len(match (length, self.layout) {
            (0, Layout::Single) => size_of::<Header>() as u64,
            (0, Layout::Redundant) => CONTENTS_OFFSET,
            _ => length + OVERHEAD_BYTES,
        })
    }

    /// Returns fewer than `count` bytes only at the end of the file.
    pub fn read(&self, offset: u64, count: u32) -> io::Result<Vec<u8>> {
        let cipher = self.cipher.read();
        let count = self.length()?.saturating_sub(offset).min(count.into()) as usize;
        let Some(cipher) = cipher.as_ref().filter(|_| count > 0) else { return Ok(vec![0; count]) };
        let (start, skipped) = split(offset);
        let mut bytes = self.read_sectors(cipher, start, skipped + count)?;
        bytes.drain(..skipped);
        Ok(bytes)
    }

    fn read_sectors(&self, cipher: &Cipher, start: u64, count: usize) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; count.next_multiple_of(BLOCK_BYTES)];
        self.stored.read_exact_at(&mut bytes, CONTENTS_OFFSET + start)?;
        cipher.decrypt(start, &mut bytes);
        bytes.truncate(count);
        Ok(bytes)
    }

    pub fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        let mut cipher = self.cipher.write();
        let length = self.length()?;
        let cipher = self.ensure_header(&mut cipher, length)?;
        self.sync_header_if_large(length, offset + data.len() as u64)?;
        if offset > length {
            self.clear_padding(cipher, length)?;
        }
        // On a full disk the file may have grown by part of the data, which the kernel doesn't expect after an error.
        self.write_sectors(cipher, length, offset, data).inspect_err(|_| drop(self.set_stored_length(length)))
    }

    fn write_sectors(&self, cipher: &Cipher, length: u64, offset: u64, data: &[u8]) -> io::Result<()> {
        let (start, skipped) = split(offset);
        let end = skipped + data.len();
        let padded = end.next_multiple_of(BLOCK_BYTES);
        let retained = if end == padded { skipped } else { padded };
        let mut bytes = self.read_sectors(cipher, start, length.saturating_sub(start).min(retained as u64) as usize)?;
        bytes.resize(padded, 0);
        bytes[skipped..end].copy_from_slice(data);
        cipher.encrypt(start, &mut bytes);
        if start + end as u64 >= length {
            bytes.resize(end + BLOCK_BYTES, 0);
        }
        self.stored.write_all_at(&bytes, CONTENTS_OFFSET + start)
    }

    /// A truncation or an interrupted write leaves data past the end, which must not reappear when the file grows.
    fn clear_padding(&self, cipher: &Cipher, length: u64) -> io::Result<()> {
        self.write_sectors(cipher, length, length, &[])
    }

    fn ensure_header<'a>(&self, cipher: &'a mut Option<Cipher>, length: u64) -> io::Result<&'a Cipher> {
        if let Some(cipher) = cipher {
            return Ok(cipher);
        }
        let header = self.key.new_header();
        if length > 0 {
            // These contents were encrypted with a header that is lost.
            self.stored.set_len(0)?;
            self.set_stored_length(length)?;
            self.sync(false)?;
        }
        StoredHeaders::NONE.complete(&self.stored, &header, self.layout)?;
        Ok(cipher.insert(self.key.cipher(&header)?))
    }

    fn sync_header_if_large(&self, length: u64, new_length: u64) -> io::Result<()> {
        if (length..new_length).contains(&UNSYNCED_BYTES_MAX) { self.sync(true) } else { Ok(()) }
    }

    /// Like `posix_fallocate`. The kernel sends no other change of the file meanwhile.
    pub fn allocate(&self, offset: u64, count: u64) -> io::Result<()> {
        fallocate(&self.stored, FallocateFlags::KEEP_SIZE, CONTENTS_OFFSET + offset, count + BLOCK_BYTES as u64)?;
        if offset + count > self.length()? { self.set_length(offset + count) } else { Ok(()) }
    }

    pub fn set_length(&self, new_length: u64) -> io::Result<()> {
        let mut cipher = self.cipher.write();
        let length = self.length()?;
        if new_length > length {
            self.clear_padding(self.ensure_header(&mut cipher, length)?, length)?;
            self.sync_header_if_large(length, new_length)?;
        }
        self.set_stored_length(new_length)?;
        if let Some(cipher) = cipher.as_ref().filter(|_| (1..length).contains(&new_length)) {
            // Shrinking must succeed on a full disk, and growing repeats this step.
            let _ = self.clear_padding(cipher, new_length);
        }
        Ok(())
    }

    /// Like `lseek` with `SEEK_DATA`.
    pub fn next_data(&self, offset: u64) -> io::Result<u64> {
        let found = seek(&self.stored, SeekFrom::Data(offset.saturating_add(CONTENTS_OFFSET)))? - CONTENTS_OFFSET;
        if found < self.length()? { Ok(found) } else { Err(Errno::NXIO.into()) }
    }

    /// Like `lseek` with `SEEK_HOLE`.
    pub fn next_hole(&self, offset: u64) -> io::Result<u64> {
        let length = self.length()?;
        if offset >= length {
            return Err(Errno::NXIO.into());
        }
        Ok((seek(&self.stored, SeekFrom::Hole(offset + CONTENTS_OFFSET))? - CONTENTS_OFFSET).min(length))
    }
}

#[cfg(test)]
mod tests;
