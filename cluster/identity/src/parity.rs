//! Repairs small files that no peer can supply, such as a host's keys.
//!
//! An extended attribute has the file's hash and the XOR of its blocks, from which any one block can be recomputed. The
//! attribute is deleted with the file, so no copy of a key outlives it.

use crate::files::write_secret;
use rustix::fs::{XattrFlags, fgetxattr, fsetxattr};
use sha2::{Digest, Sha256};
use std::fs::{self, File};
use std::io::Read;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use zeroize::Zeroizing;

/// `SHA-256 (32) | modification time in nanoseconds (8) | parity`.
const ATTRIBUTE: &str = "user.breakwater.parity";
/// All attributes of a file on ext4 must fit in 4 KiB.
const BLOCK_BYTES: usize = 2_048;
const FILE_BYTES_MAX: u64 = 1 << 20;
/// A file that has a new time, and differs in more bytes, was overwritten on purpose.
const FLIPPED_BYTES_MAX: usize = 8;

fn xor(target: &mut [u8], other: &[u8]) {
    target.iter_mut().zip(other).for_each(|(target, other)| *target ^= other);
}

fn parity(bytes: &[u8]) -> Zeroizing<Vec<u8>> {
    let mut parity = Zeroizing::new(vec![0; bytes.len().min(BLOCK_BYTES)]);
    bytes.chunks(BLOCK_BYTES).for_each(|block| xor(&mut parity, block));
    parity
}

fn modified(file: &File) -> [u8; 8] {
    let nanoseconds = |it: fs::Metadata| it.mtime().wrapping_mul(1_000_000_000).wrapping_add(it.mtime_nsec());
    file.metadata().map_or(0, nanoseconds).to_le_bytes()
}

/// `bytes` are the file's contents. Where the file system has no extended attributes, the file stays unprotected.
pub(crate) fn attach(file: &File, bytes: &[u8]) {
    let value = Zeroizing::new([&Sha256::digest(bytes)[..], &modified(file), &parity(bytes)].concat());
    let _ = fsetxattr(file, ATTRIBUTE, &value, XattrFlags::empty());
}

/// Returns the contents from before the damage, if the attribute explains the difference as damage.
fn original(bytes: &[u8], attribute: &[u8], modified: [u8; 8]) -> Option<Zeroizing<Vec<u8>>> {
    let (hash, rest) = attribute.split_first_chunk::<32>()?;
    let (time, stored_parity) = rest.split_first_chunk::<8>()?;
    let mut difference = parity(bytes);
    xor(&mut difference, stored_parity);
    if *time != modified && difference.iter().filter(|byte| **byte != 0).count() > FLIPPED_BYTES_MAX {
        return None;
    }
    (0..bytes.len()).step_by(BLOCK_BYTES).find_map(|start| {
        let mut candidate = Zeroizing::new(bytes.to_vec());
        xor(&mut candidate[start..], &difference);
        (Sha256::digest(&candidate[..])[..] == hash[..]).then_some(candidate)
    })
}

fn repair(path: &Path) -> std::io::Result<()> {
    let (file, mut bytes) = (File::open(path)?, Zeroizing::new(Vec::new()));
    (&file).take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)?;
    let mut buffer = Zeroizing::new(vec![0; 2 * BLOCK_BYTES]);
    let length = fgetxattr(&file, ATTRIBUTE, &mut buffer[..]).unwrap_or(0);
    let attribute = &buffer[..length];
    if bytes.len() as u64 > FILE_BYTES_MAX || attribute.starts_with(&Sha256::digest(&bytes[..])) {
        return Ok(());
    }
    let Some(original) = original(&bytes, attribute, modified(&file)) else {
        attach(&file, &bytes);
        return Ok(());
    };
    tracing::warn!(path = %path.display(), "the file is damaged, repairing it");
    write_secret(path, &original).map_err(std::io::Error::other)
}

/// Repairs the file if it is damaged, and protects it if it isn't yet. Its writers must replace it, not change it in place.
pub fn repair_file(path: &Path) {
    if let Err(error) = repair(path)
        && error.kind() != std::io::ErrorKind::NotFound
    {
        tracing::warn!(path = %path.display(), %error, "failed to check the file for damage");
    }
}

/// [`repair_file`] for each file in the folder.
pub fn repair_folder(folder: &Path) {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    let files = entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_file())).map(|entry| entry.path());
    // A file with such an extension is still being written.
    let is_partial = |path: &Path| path.extension().is_some_and(|it| it.as_encoded_bytes().starts_with(b"part"));
    files.filter(|path| !is_partial(path)).for_each(|path| repair_file(&path));
}

#[cfg(test)]
mod tests {
    use super::*;

    fn attribute(bytes: &[u8]) -> Vec<u8> {
        [&Sha256::digest(bytes)[..], &[0; 8], &parity(bytes)].concat()
    }

    #[test]
    fn a_flipped_bit_or_a_garbled_block_is_repaired() {
        for length in [1, 32, BLOCK_BYTES, 2 * BLOCK_BYTES + 100] {
            let intact = Vec::from_iter((0..length).map(|n| (n * 7 % 251 + 1) as u8));
            for at in [0, length / 2, length - 1] {
                let mut damaged = intact.clone();
                damaged[at] ^= 4;
                assert_eq!(*original(&damaged, &attribute(&intact), [1; 8]).unwrap(), intact);
                damaged.chunks_mut(BLOCK_BYTES).nth(at / BLOCK_BYTES).unwrap().fill(0);
                assert_eq!(*original(&damaged, &attribute(&intact), [0; 8]).unwrap(), intact);
            }
        }
    }

    #[test]
    fn a_file_that_was_overwritten_stays() {
        for other in [&[2; 32][..], &[1; 31], &[1; 33], &[]] {
            assert!(original(other, &attribute(&[1; 32]), [1; 8]).is_none());
        }
    }
}
