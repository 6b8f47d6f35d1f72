//! A substitute for a block device where the node may not create one: a FUSE file system that is a single file.
//!
//! Unlike the image itself, the file can't be truncated or extended, and stops working when its server is killed. The
//! messages are those of linux/fuse.h.

use super::image_file::{self, POLL_INTERVAL};
use anyhow::{Context, Result};
use rustix::fs::{FallocateFlags, fallocate};
use rustix::io::Errno;
use rustix::mount::{MountFlags, mount};
use std::ffi::CString;
use std::fs::File;
use std::io::{self, Read, Write};
use std::os::fd::AsRawFd;
use std::os::unix::fs::FileExt;
use std::path::Path;

const GETATTR: u32 = 3;
const SETATTR: u32 = 4;
const OPEN: u32 = 14;
const READ: u32 = 15;
const WRITE: u32 = 16;
const STATFS: u32 = 17;
const RELEASE: u32 = 18;
const FSYNC: u32 = 20;
const INIT: u32 = 26;
const FALLOCATE: u32 = 43;
/// FORGET, INTERRUPT and BATCH_FORGET.
const WITHOUT_RESPONSE: [u32; 3] = [2, 36, 42];

const VERSION: [u32; 2] = [7, 22];
/// FUSE_ATOMIC_O_TRUNC and FUSE_BIG_WRITES.
const INIT_FLAGS: u32 = 1 << 3 | 1 << 5;
/// fuse2fs changes the image too, so the kernel must not cache it.
const FOPEN_DIRECT_IO: u32 = 1;
const REQUEST_HEADER_BYTES: usize = 40;
const RESPONSE_HEADER_BYTES: usize = 16;
const WRITE_HEADER_BYTES: usize = 40;
const TRANSFER_BYTES_MAX: u32 = 128 << 10;
const BLOCK_BYTES: u32 = 4_096;
/// fuse2fs needs a moment to finish after its file system was unmounted.
const UNMOUNT_POLLS_MAX: usize = 300;

struct DeviceFile {
    image: File,
    owner: u32,
}

/// Mounts the file at `node`, and serves it until it is unmounted.
pub fn serve(image: &Path, node: &Path, owner: u32) -> Result<()> {
    let (file, mut kernel) =
        (DeviceFile { image: image_file::open(image)?, owner }, image_file::open(Path::new("/dev/fuse"))?);
    let options =
        format!("fd={},rootmode=100000,user_id=0,group_id=0,allow_other,default_permissions", kernel.as_raw_fd());
    mount("device", node, "fuse", MountFlags::NOSUID | MountFlags::NODEV, CString::new(options)?.as_c_str())
        .context("failed to mount a FUSE file system")?;
    let mut buffer = vec![0; (TRANSFER_BYTES_MAX + BLOCK_BYTES) as usize];
    loop {
        let request = match kernel.read(&mut buffer).map_err(errno) {
            Ok(length) => &buffer[..length],
            Err(Errno::INTR | Errno::NOENT) => continue,
            Err(Errno::NODEV) => return Ok(()),
            Err(error) => return Err(error.into()),
        };
        let (operation, id) = (u32_at(request, 4)?, u64_at(request, 8)?);
        if WITHOUT_RESPONSE.contains(&operation) {
            continue;
        }
        let (error, body) = match file.respond(operation, request.get(REQUEST_HEADER_BYTES..).unwrap_or_default()) {
            Ok(body) => (0, body),
            Err(error) => (-error.raw_os_error(), Vec::new()),
        };
        let length = (RESPONSE_HEADER_BYTES + body.len()) as u32;
        // This fails if the caller was interrupted.
        let _ = kernel.write(&[&length.to_ne_bytes()[..], &error.to_ne_bytes(), &id.to_ne_bytes(), &body].concat());
    }
}

impl DeviceFile {
    fn respond(&self, operation: u32, request: &[u8]) -> Result<Vec<u8>, Errno> {
        let size = self.image.metadata().map_err(errno)?.len();
        // The part of the requested range that the device has.
        let clamp = |length: u64| u64_at(request, 8).map(|offset| (offset, length.min(size.saturating_sub(offset))));
        match operation {
            INIT => Ok(encode(&[], &[VERSION[0], VERSION[1], 0, INIT_FLAGS, 0, TRANSFER_BYTES_MAX])),
            // As with a block device, truncating does nothing.
            GETATTR | SETATTR => Ok(encode(
                &[0, 0, 1, size, size / 512, 0, 0, 0],
                &[0, 0, 0, libc::S_IFREG | 0o660, 1, self.owner, self.owner, 0, BLOCK_BYTES, 0],
            )),
            OPEN => {
                let is_writing = u32_at(request, 0)? & libc::O_ACCMODE as u32 != libc::O_RDONLY as u32;
                if is_writing && self.stays_mounted() {
                    Err(Errno::BUSY)
                } else {
                    Ok(encode(&[0], &[FOPEN_DIRECT_IO, 0]))
                }
            }
            READ => {
                let (offset, length) = clamp(u32_at(request, 16)?.min(TRANSFER_BYTES_MAX).into())?;
                let mut bytes = vec![0; length as usize];
                self.image.read_exact_at(&mut bytes, offset).map_err(errno).map(|()| bytes)
            }
            WRITE => {
                let bytes = request.get(WRITE_HEADER_BYTES..).ok_or(Errno::INVAL)?;
                let (offset, length) = clamp(bytes.len() as u64)?;
                self.image.write_all_at(&bytes[..length as usize], offset).map_err(errno)?;
                if length == 0 { Err(Errno::NOSPC) } else { Ok(encode(&[], &[length as u32, 0])) }
            }
            // mkfs discards a file by punching a hole.
            FALLOCATE => {
                let punch = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
                let (offset, length) = clamp(u64_at(request, 16)?)?;
                if u32_at(request, 24)? != punch.bits() {
                    return Err(Errno::OPNOTSUPP);
                }
                fallocate(&self.image, punch, offset, length).map(|()| Vec::new())
            }
            FSYNC => self.image.sync_data().map_err(errno).map(|()| Vec::new()),
            STATFS => Ok(encode(&[0; 5], &[BLOCK_BYTES, 255, BLOCK_BYTES, 0, 0, 0, 0, 0, 0, 0])),
            RELEASE => Ok(Vec::new()),
            _ => Err(Errno::NOSYS),
        }
    }

    /// fuse2fs holds the image's lock.
    fn stays_mounted(&self) -> bool {
        for _ in 0..UNMOUNT_POLLS_MAX {
            if self.image.try_lock().is_ok() {
                return self.image.unlock().is_err();
            }
            std::thread::sleep(POLL_INTERVAL);
        }
        true
    }
}

/// Each response has its 64-bit fields first.
fn encode(long: &[u64], short: &[u32]) -> Vec<u8> {
    long.iter()
        .flat_map(|field| field.to_ne_bytes())
        .chain(short.iter().flat_map(|field| field.to_ne_bytes()))
        .collect()
}

fn u32_at(bytes: &[u8], offset: usize) -> Result<u32, Errno> {
    bytes.get(offset..).and_then(<[u8]>::first_chunk).map(|field| u32::from_ne_bytes(*field)).ok_or(Errno::INVAL)
}

fn u64_at(bytes: &[u8], offset: usize) -> Result<u64, Errno> {
    bytes.get(offset..).and_then(<[u8]>::first_chunk).map(|field| u64::from_ne_bytes(*field)).ok_or(Errno::INVAL)
}

fn errno(error: io::Error) -> Errno {
    Errno::from_io_error(&error).unwrap_or(Errno::IO)
}

#[cfg(test)]
mod tests {
    use super::*;
    use rustix::fs::{MemfdFlags, memfd_create};

    #[test]
    fn writes_stop_at_the_end_of_the_device() {
        let file = DeviceFile { image: memfd_create("image", MemfdFlags::empty()).unwrap().into(), owner: 1 };
        file.image.set_len(10).unwrap();
        let write =
            |offset| file.respond(WRITE, &[encode(&[0, offset], &[4, 0, 0, 0, 0, 0]), b"data".to_vec()].concat());
        assert_eq!(write(8), Ok(encode(&[], &[2, 0])));
        assert_eq!(write(10), Err(Errno::NOSPC));
        assert_eq!(write(1 << 40), Err(Errno::NOSPC));
        assert_eq!(file.respond(READ, &encode(&[0, 7], &[100, 0])), Ok(b"\0da".to_vec()));
        assert_eq!(file.image.metadata().unwrap().len(), 10);
    }
}
