//! One encrypted file.
//!
//! | bytes | contents |
//! | --- | --- |
//! | 4,096 | the [`Header`], then zeros, so that the contents are aligned with the disk's pages |
//! | the file's length | the ciphertext, in which blocks of zeros are holes |
//! | 16 | the rest of the last block, then zeros |
//!
//! An empty file needs none of these. Each block of 16 bytes is encrypted independently and deterministically. So a
//! write stores the same ciphertext again for the blocks that it doesn't change, and can be interrupted at any sector.

use crate::cipher::{BLOCK_BYTES, Cipher, Header, MasterKey, SECTOR_BYTES};
use parking_lot::RwLock;
use rustix::fs::{SeekFrom, seek};
use rustix::io::Errno;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::sync::Arc;

const CONTENTS_OFFSET: u64 = SECTOR_BYTES as u64;
const OVERHEAD_BYTES: u64 = CONTENTS_OFFSET + BLOCK_BYTES as u64;

pub fn plaintext_length(stored_length: u64) -> u64 {
    stored_length.saturating_sub(OVERHEAD_BYTES)
}

/// Splits an offset into the start of its sector and the position within it.
fn split(offset: u64) -> (u64, usize) {
    let within = offset % SECTOR_BYTES as u64;
    (offset - within, within as usize)
}

/// A stored file must have only one of these at a time. Offsets are the kernel's, and so less than 2^63.
pub struct EncryptedFile {
    pub stored: File,
    key: Arc<MasterKey>,
    /// None until the file has a header. Writers hold the lock exclusively, so that no read sees part of a block.
    cipher: RwLock<Option<Cipher>>,
}

impl EncryptedFile {
    pub fn open(stored: File, key: Arc<MasterKey>) -> io::Result<EncryptedFile> {
        let mut header: Header = [0; _];
        if stored.metadata()?.len() > 0 {
            stored.read_exact_at(&mut header, 0)?;
        }
        // A file that was never synced may lose its header in a power loss. It then reads as zeros.
        let cipher = (header != [0; _]).then(|| key.cipher(&header)).transpose()?;
        Ok(EncryptedFile { stored, key, cipher: RwLock::new(cipher) })
    }

    fn length(&self) -> io::Result<u64> {
        Ok(plaintext_length(seek(&self.stored, SeekFrom::End(0))?))
    }

    fn set_stored_length(&self, length: u64) -> io::Result<()> {
        self.stored.set_len(if length == 0 { size_of::<Header>() as u64 } else { length + OVERHEAD_BYTES })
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
            self.stored.sync_all()?;
        }
        self.stored.write_all_at(&header, 0)?;
        Ok(cipher.insert(self.key.cipher(&header)?))
    }

    pub fn set_length(&self, new_length: u64) -> io::Result<()> {
        let mut cipher = self.cipher.write();
        let length = self.length()?;
        if new_length > length {
            self.clear_padding(self.ensure_header(&mut cipher, length)?, length)?;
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
