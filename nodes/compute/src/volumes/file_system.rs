//! Identifies, repairs and grows the file system in an image.

use super::mount_options::MountOptions;
use super::{image_file, loop_device, mounting, step};
use crate::host::Host;
use crate::sandbox::find_program;
use anyhow::{Context, Result, bail, ensure};
use rustix::fs::{Mode, OFlags, openat};
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;
use tokio::process::Command;

const HEADER_BYTES: usize = 2_048;
/// resize2fs leaves out a last block group that is too small to be useful.
const GROWTH_BYTES_MIN: u64 = 256 << 20;
/// e2fsck's exit codes below this mean that the file system is now consistent.
const E2FSCK_ERRORS_LEFT: i32 = 4;
const EXT4_IOC_RESIZE_FS: u32 = 0x4008_6610;
const XFS_IOC_FSGROWFSDATA: u32 = 0x4010_586E;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileSystem {
    /// The driver of ext4 also mounts ext2 and ext3.
    Ext {
        block_bytes: u64,
        blocks: u64,
        is_clean: bool,
    },
    Xfs {
        block_bytes: u64,
        inode_percent: u8,
    },
}

impl FileSystem {
    pub fn read(image: &File) -> Result<Option<FileSystem>> {
        let mut header = [0; HEADER_BYTES];
        image.read_exact_at(&mut header, 0).context("failed to read the volume")?;
        Ok(FileSystem::parse(&header))
    }

    /// The offsets are those of `ext4_super_block`, which starts at 1024, and of `xfs_dsb`.
    fn parse(header: &[u8; HEADER_BYTES]) -> Option<FileSystem> {
        let word = |offset: usize| u32::from_le_bytes(std::array::from_fn(|index| header[offset + index]));
        if header.starts_with(b"XFSB") {
            let block_bytes = u64::from(word(4).swap_bytes());
            return (block_bytes > 0).then_some(FileSystem::Xfs { block_bytes, inode_percent: header[127] });
        }
        let field = |offset: usize| word(1_024 + offset);
        let (magic, state, block_shift) = (field(0x38) & 0xFFFF, field(0x38) >> 16, field(0x18));
        let (needs_recovery, is_64_bit) = (field(0x60) & 0x4 != 0, field(0x60) & 0x80 != 0);
        (magic == 0xEF53 && block_shift <= 6).then(|| FileSystem::Ext {
            block_bytes: 1_024 << block_shift,
            blocks: u64::from(field(0x4)) | if is_64_bit { u64::from(field(0x150)) << 32 } else { 0 },
            is_clean: state == 1 && !needs_recovery,
        })
    }

    pub fn driver(self) -> &'static str {
        match self {
            FileSystem::Ext { .. } => "ext4",
            FileSystem::Xfs { .. } => "xfs",
        }
    }
}

/// The instance wrote the image, so the program that parses it has no more privileges than the instance.
fn tool(host: &Host, name: &str, options: &[&str], image: &File) -> Result<Command> {
    let (mut command, id) = (Command::new(find_program(name, "e2fsprogs")?), host.sandbox.first_instance_id());
    command.args(options).arg("/proc/self/fd/0").stdin(image.try_clone()?).env_clear().current_dir("/").uid(id).gid(id);
    Ok(command)
}

async fn run_e2fsck(host: &Host, image: &File) -> Result<()> {
    let status = step::output_of(host, &mut tool(host, "e2fsck", &["-f", "-y"], image)?).await?.status;
    ensure!(
        status.code().is_some_and(|code| code < E2FSCK_ERRORS_LEFT),
        "e2fsck failed to repair the volume ({status})"
    );
    Ok(())
}

/// Repairs an unmounted ext file system that wasn't unmounted cleanly. fuse2fs keeps no journal.
pub async fn repair(host: &Host, image: &File) -> Result<()> {
    match FileSystem::read(image)? {
        Some(FileSystem::Ext { is_clean: false, .. }) => run_e2fsck(host, image).await,
        _ => Ok(()),
    }
}

/// Grows an unmounted ext file system to the size of its image, as cloud images do with their root at each boot.
pub async fn grow_unmounted(host: &Host, image: &File) -> Result<()> {
    let Some(FileSystem::Ext { block_bytes, blocks, is_clean }) = FileSystem::read(image)? else { return Ok(()) };
    if image.metadata()?.len().saturating_sub(blocks.saturating_mul(block_bytes)) < GROWTH_BYTES_MIN {
        return Ok(());
    }
    if !is_clean {
        run_e2fsck(host, image).await?;
    }
    step::run_program(host, &mut tool(host, "resize2fs", &["-f"], image)?).await
}

/// Opens the root directory of a block device's file system, without a path through the instance.
pub fn open_root(node: &Path) -> Result<(FileSystem, File)> {
    let Some(file_system) = FileSystem::read(&image_file::open(node)?)? else { bail!("the device has no file system") };
    let tree = mounting::mount_detached(node, file_system.driver(), &MountOptions::default())?;
    Ok((file_system, openat(tree, ".", OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty())?.into()))
}

/// Grows a mounted file system. Returns false if the node may not: ext4 demands `CAP_SYS_RESOURCE`.
pub fn grow_mounted(node: &Path, bytes: u64) -> Result<bool> {
    let (file_system, root) = open_root(node)?;
    let (request, blocks, inode_percent) = match file_system {
        FileSystem::Ext { block_bytes, .. } => (EXT4_IOC_RESIZE_FS, bytes / block_bytes, 0),
        FileSystem::Xfs { block_bytes, inode_percent } => (XFS_IOC_FSGROWFSDATA, bytes / block_bytes, inode_percent),
    };
    let blocks = blocks.to_ne_bytes();
    let word = |offset: usize| u32::from_ne_bytes(std::array::from_fn(|index| blocks[offset + index]));
    match loop_device::ioctl(&root, request, &[word(0), word(4), inode_percent.into()]) {
        Ok(_) => Ok(true),
        Err(error) if error.kind() == std::io::ErrorKind::PermissionDenied => Ok(false),
        Err(error) => Err(error).context("failed to grow the file system"),
    }
}

/// A target of `tests/fuzz`, for what an instance controls: a volume's superblock and its mount options.
pub fn fuzz_volume(data: &[u8]) {
    let header = std::array::from_fn(|index| data.get(index).copied().unwrap_or_default());
    if let Some(FileSystem::Ext { block_bytes, .. } | FileSystem::Xfs { block_bytes, .. }) = FileSystem::parse(&header)
    {
        // Growing divides by it.
        assert!(block_bytes > 0);
    }
    if let Ok(options) = MountOptions::parse(&String::from_utf8_lossy(data)) {
        assert!(options.driver.iter().all(|option| !option.contains(['/', ',', '\0'])));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::rngs::StdRng;
    use rand::{RngCore, SeedableRng};

    #[test]
    fn an_ext_superblock_gives_size_and_state() {
        let mut header = [0; HEADER_BYTES];
        assert_eq!(FileSystem::parse(&header), None);
        header[1_024 + 0x38..][..4].copy_from_slice(&[0x53, 0xEF, 1, 0]);
        (header[1_024 + 0x6], header[1_024 + 0x18]) = (4, 2);
        let expected = |is_clean| Some(FileSystem::Ext { block_bytes: 4_096, blocks: 1 << 18, is_clean });
        assert_eq!(FileSystem::parse(&header), expected(true));
        header[1_024 + 0x60] = 0x4;
        assert_eq!(FileSystem::parse(&header), expected(false));
    }

    #[test]
    fn no_header_gives_a_block_size_of_zero() {
        let mut random = StdRng::seed_from_u64(1);
        for round in 0..2_000 {
            let mut header = [0; HEADER_BYTES];
            random.fill_bytes(&mut header);
            header[1_024 + 0x38..][..2].copy_from_slice(&[0x53, 0xEF]);
            header[1_024 + 0x18..][..4].copy_from_slice(&(round % 80_u32).to_le_bytes());
            if round % 3 == 0 {
                header[..4].copy_from_slice(b"XFSB");
                header[4..8].copy_from_slice(&(round % 2).to_be_bytes());
            }
            if let Some(FileSystem::Ext { block_bytes, .. } | FileSystem::Xfs { block_bytes, .. }) =
                FileSystem::parse(&header)
            {
                assert!(block_bytes > 0);
            }
        }
    }
}
