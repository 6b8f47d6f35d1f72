//! The RDB file of a cache with encryption at rest. Redis reads and writes it in memory; only ciphertext is on disk.
//!
//! The server's standard input is a file in memory. A symbolic link to it stands in for the file that Redis opens.
//!
//! The encrypted file is a sequence of `nonce (12) | ciphertext | tag (16)` in AES-256-GCM. Each chunk is bound to its
//! position, and only the last one is short, so a file can't be reordered or truncated.

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use rustix::fs::{MemfdFlags, memfd_create};
use std::fs::{self, File};
use std::io::{self, ErrorKind, Read, Seek, Write};
use std::path::Path;
use std::sync::Arc;

/// The data that the server saved at its last shutdown.
pub const SEALED_DUMP: &str = "dump.sealed";
const CHUNK_BYTES: u64 = 1 << 20;
const SEALED_CHUNK_BYTES: u64 = CHUNK_BYTES + NONCE_LEN as u64 + 16;

pub fn memory_file() -> io::Result<File> {
    Ok(memfd_create("rdb", MemfdFlags::CLOEXEC)?.into())
}

/// Makes `path` lead a server to its file in memory.
pub fn link_to_memory(path: &Path) -> io::Result<()> {
    remove(path)?;
    std::os::unix::fs::symlink("/proc/self/fd/0", path)
}

/// Removes a file or a link, if it exists.
pub fn remove(path: &Path) -> io::Result<()> {
    fs::remove_file(path).or_else(|e| if e.kind() == ErrorKind::NotFound { Ok(()) } else { Err(e) })
}

fn read_chunk(from: &mut impl Read, bytes: u64) -> io::Result<Vec<u8>> {
    let mut chunk = Vec::with_capacity(SEALED_CHUNK_BYTES as usize);
    from.take(bytes).read_to_end(&mut chunk).map(|_| chunk)
}

#[derive(Clone)]
pub struct DumpCipher(Arc<LessSafeKey>);

impl DumpCipher {
    /// Returns None unless the key has 32 bytes.
    pub fn new(key: &[u8]) -> Option<Self> {
        UnboundKey::new(&AES_256_GCM, key).ok().map(|key| DumpCipher(Arc::new(LessSafeKey::new(key))))
    }

    fn seal(&self, mut plain: impl Read, mut sealed: impl Write) -> io::Result<()> {
        for position in 0_u64.. {
            let mut chunk = read_chunk(&mut plain, CHUNK_BYTES)?;
            let (is_last, nonce) = ((chunk.len() as u64) < CHUNK_BYTES, rand::random::<[u8; NONCE_LEN]>());
            self.0
                .seal_in_place_append_tag(
                    Nonce::assume_unique_for_key(nonce),
                    Aad::from(position.to_be_bytes()),
                    &mut chunk,
                )
                .map_err(|_| io::Error::other("encryption failed"))?;
            sealed.write_all(&nonce).and_then(|()| sealed.write_all(&chunk))?;
            if is_last {
                break;
            }
        }
        Ok(())
    }

    fn open(&self, mut sealed: impl Read, mut plain: impl Write) -> io::Result<()> {
        let damaged = || io::Error::new(ErrorKind::InvalidData, "the encrypted file is damaged");
        for position in 0_u64.. {
            let mut chunk = read_chunk(&mut sealed, SEALED_CHUNK_BYTES)?;
            let (nonce, body) = chunk.split_first_chunk_mut::<NONCE_LEN>().ok_or_else(damaged)?;
            let opened =
                self.0.open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::from(position.to_be_bytes()), body);
            let opened = opened.map_err(|_| damaged())?;
            plain.write_all(opened)?;
            if (opened.len() as u64) < CHUNK_BYTES {
                break;
            }
        }
        Ok(())
    }

    /// Encrypts a file in memory to `path`, and syncs it.
    pub async fn save(&self, mut memory: File, path: &Path) -> io::Result<()> {
        let (cipher, path) = (self.clone(), path.to_owned());
        let save = move || {
            let file = File::create(&path)?;
            let saved = memory.rewind().and_then(|()| cipher.seal(memory, &file)).and_then(|()| file.sync_all());
            // A partial file would keep a full disk full.
            saved.inspect_err(|_| drop(remove(&path)))
        };
        tokio::task::spawn_blocking(save).await?
    }

    /// Decrypts `path` into a file in memory. Fails with `InvalidData` if it is damaged.
    pub async fn load(&self, path: &Path, memory: &File) -> io::Result<()> {
        let (cipher, file, memory) = (self.clone(), File::open(path)?, memory.try_clone()?);
        tokio::task::spawn_blocking(move || cipher.open(file, memory)).await?
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn opened(key: u8, sealed: &[u8]) -> io::Result<Vec<u8>> {
        let mut plain = Vec::new();
        DumpCipher::new(&[key; 32]).unwrap().open(sealed, &mut plain).map(|()| plain)
    }

    #[test]
    fn a_file_opens_only_complete_in_order_and_with_its_key() {
        let (chunk, sealed_chunk) = (CHUNK_BYTES as usize, SEALED_CHUNK_BYTES as usize);
        for bytes in [0, 100, chunk, 2 * chunk + 1] {
            let (plain, mut sealed) = (vec![b'x'; bytes], Vec::new());
            DumpCipher::new(&[1; 32]).unwrap().seal(&plain[..], &mut sealed).unwrap();
            assert!(opened(1, &sealed).unwrap() == plain && !sealed.windows(16).any(|part| part == [b'x'; 16]));
            assert_eq!(opened(2, &sealed).unwrap_err().kind(), ErrorKind::InvalidData);
            for end in [sealed.len() - 1, sealed.len() / sealed_chunk * sealed_chunk] {
                assert!(opened(1, &sealed[..end]).is_err(), "{bytes} bytes, cut at {end}");
            }
            if bytes > 2 * chunk {
                sealed[..2 * sealed_chunk].rotate_left(sealed_chunk);
                assert!(opened(1, &sealed).is_err());
            }
        }
    }
}
