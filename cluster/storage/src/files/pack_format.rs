//! The layout of a pack: a file of fixed size with a table of slots, and sealed values behind it.
//!
//! A slot is `id 16 | offset 4 | length 4 | zeros 4 | CRC-32 4`, big-endian. One with a wrong checksum, such as all zeros,
//! is empty. The table isn't encrypted, just as files' names aren't. A value is sealed under its id.

use crate::disk::{Disk, DiskFile};
use bytes::{Buf, BufMut};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

pub(super) const PACK_BYTES: u32 = 4 << 20;
pub(super) const SLOTS: u32 = 1_024;
pub(super) const SLOT_BYTES: usize = 32;
pub(super) const TABLE_BYTES: u32 = SLOTS * SLOT_BYTES as u32;
const CHECKED_BYTES: usize = SLOT_BYTES - size_of::<u32>();

/// Where a sealed value is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Extent {
    pub pack: u32,
    pub slot: u32,
    pub offset: u32,
    pub length: u32,
}

impl Extent {
    /// The part of its pack that the value uses up. A tiny one still takes a slot.
    pub fn weight(self) -> u64 {
        self.length.max(PACK_BYTES / SLOTS).into()
    }

    fn slot_offset(self) -> u64 {
        u64::from(self.slot) * SLOT_BYTES as u64
    }

    pub fn read(self, file: &dyn DiskFile) -> io::Result<Vec<u8>> {
        let mut sealed = vec![0; self.length as usize];
        file.read_at(self.offset.into(), &mut sealed)?;
        Ok(sealed)
    }

    pub fn write(self, file: &dyn DiskFile, id: u128, sealed: &[u8]) -> io::Result<()> {
        let mut slot = Vec::with_capacity(SLOT_BYTES);
        slot.put_u128(id);
        slot.put_u32(self.offset);
        slot.put_u32(self.length);
        slot.put_u32(0);
        slot.put_u32(crc32fast::hash(&slot));
        // The value comes first, because a new file gets zeros behind its furthest write.
        file.write_at(self.offset.into(), sealed)?;
        file.write_at(self.slot_offset(), &slot)
    }

    pub fn clear_slot(self, file: &dyn DiskFile) -> io::Result<()> {
        file.write_at(self.slot_offset(), &[0; SLOT_BYTES])
    }
}

pub(super) fn path(dir: &Path, pack: u32) -> PathBuf {
    dir.join(format!("{pack:08x}"))
}

/// The numbers of the packs in a folder, in ascending order.
pub(super) fn list(disk: &dyn Disk, dir: &Path) -> io::Result<Vec<u32>> {
    let names = match disk.list(dir) {
        Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
        listed => listed?,
    };
    let number = |name: &String| u32::from_str_radix(name, 16).ok().filter(|pack| format!("{pack:08x}") == *name);
    let mut packs = Vec::from_iter(names.iter().filter_map(number));
    packs.sort_unstable();
    Ok(packs)
}

/// A truncated file has the values that are complete.
pub(super) fn read_table(file: &dyn DiskFile, pack: u32) -> io::Result<Vec<(u128, Extent)>> {
    let size = file.size()?.min(PACK_BYTES.into());
    let mut table = vec![0; size.min(TABLE_BYTES.into()) as usize];
    file.read_at(0, &mut table)?;
    let decode = |(slot, bytes): (u32, &[u8])| {
        let (mut fields, mut checksum) = bytes.split_at(CHECKED_BYTES);
        let is_intact = crc32fast::hash(fields) == checksum.get_u32();
        let id = fields.get_u128();
        let extent = Extent { pack, slot, offset: fields.get_u32(), length: fields.get_u32() };
        let is_inside = extent.offset >= TABLE_BYTES && u64::from(extent.offset) + u64::from(extent.length) <= size;
        (is_intact && is_inside).then_some((id, extent))
    };
    Ok((0..).zip(table.chunks_exact(SLOT_BYTES)).filter_map(decode).collect())
}
