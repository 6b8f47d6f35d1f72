//! Loop devices. Each is freed by the kernel when its last user closes it.

use super::IoCounters;
use super::image_file::{self, ignore_missing};
use anyhow::{Context, Result, bail, ensure};
use rustix::fs::{CWD, FileType, Mode, major, makedev, minor, mknodat};
use std::fs::{self, File};
use std::io;
use std::os::fd::AsRawFd;
use std::path::Path;

const CONTROL: &str = "/dev/loop-control";
const MAJOR: u32 = 7;
const SECTOR_BYTES: u64 = 512;
/// Other programs on the machine may take a free device first.
const ATTEMPTS_MAX: usize = 64;

// From linux/loop.h.
const LOOP_CLR_FD: u32 = 0x4C01;
const LOOP_SET_CAPACITY: u32 = 0x4C07;
const LOOP_CONFIGURE: u32 = 0x4C0A;
const LOOP_CTL_GET_FREE: u32 = 0x4C82;
const LO_FLAGS_AUTOCLEAR: u32 = 4;
const LO_FLAGS_DIRECT_IO: u32 = 16;
/// `struct loop_config` as 32-bit words, and the positions of its fields.
const CONFIG_WORDS: usize = 76;
const CONFIG_FD: usize = 0;
const CONFIG_BLOCK_SIZE: usize = 1;
const CONFIG_FLAGS: usize = 15;

/// Calls an ioctl that takes no argument, or a pointer to at most `CONFIG_WORDS` words.
pub fn ioctl(file: &File, request: u32, argument: &[u32]) -> io::Result<u32> {
    let mut buffer = [0; CONFIG_WORDS];
    buffer[..argument.len()].copy_from_slice(argument);
    // SAFETY: The buffer outlives the call, and is as large as the argument of any request that this crate makes.
    #[allow(unsafe_code)]
    let result = unsafe { libc::ioctl(file.as_raw_fd(), request as _, buffer.as_mut_ptr()) };
    u32::try_from(result).map_err(|_| io::Error::last_os_error())
}

pub fn check() -> Result<()> {
    let control = image_file::open(Path::new(CONTROL));
    control.map(drop).context("volumes need loop devices: load the module loop, or give the container access to them")
}

/// Creates a node for a device. A container's `/dev` has none for loop devices.
pub fn create_node(path: &Path, number: u64) -> Result<()> {
    ignore_missing(fs::remove_file(path))?;
    mknodat(CWD, path, FileType::BlockDevice, Mode::RUSR | Mode::WUSR, number).context("failed to create a device node")
}

/// Binds a free device to an image, and creates its node at `node`. The device exists while the result is open.
pub fn bind(image: &File, node: &Path, is_direct: bool) -> Result<File> {
    let control = image_file::open(Path::new(CONTROL))?;
    let mut config = [0; CONFIG_WORDS];
    config[CONFIG_FD] = u32::try_from(image.as_raw_fd())?;
    config[CONFIG_BLOCK_SIZE] = SECTOR_BYTES as u32;
    config[CONFIG_FLAGS] = LO_FLAGS_AUTOCLEAR | if is_direct { LO_FLAGS_DIRECT_IO } else { 0 };
    for _ in 0..ATTEMPTS_MAX {
        let index = ioctl(&control, LOOP_CTL_GET_FREE, &[]).context("failed to find a free loop device")?;
        create_node(node, makedev(MAJOR, index))?;
        let device = image_file::open(node)?;
        match ioctl(&device, LOOP_CONFIGURE, &config) {
            Ok(_) => return Ok(device),
            Err(error) => {
                ensure!(error.kind() == io::ErrorKind::ResourceBusy, "failed to set up a loop device: {error}")
            }
        }
    }
    bail!("no loop device is free")
}

/// Makes a device as large as its image.
pub fn update_size(device: &File) -> Result<()> {
    ioctl(device, LOOP_SET_CAPACITY, &[]).map(drop).context("failed to resize a loop device")
}

/// Frees the device at its last close, even if an instance has changed its flags.
pub fn free_when_closed(device: &File) -> Result<()> {
    ioctl(device, LOOP_CLR_FD, &[]).map(drop).context("failed to free a loop device")
}

pub fn io_counters(number: u64) -> Option<IoCounters> {
    let text = fs::read_to_string(format!("/sys/dev/block/{}:{}/stat", major(number), minor(number))).ok()?;
    let fields: Vec<u64> = text.split_whitespace().map_while(|field| field.parse().ok()).collect();
    let [reads, _, read_sectors, _, writes, _, written_sectors, ..] = fields[..] else { return None };
    Some(IoCounters {
        reads,
        read_bytes: read_sectors * SECTOR_BYTES,
        writes,
        written_bytes: written_sectors * SECTOR_BYTES,
    })
}
