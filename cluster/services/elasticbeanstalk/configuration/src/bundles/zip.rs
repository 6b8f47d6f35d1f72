//! The parts of the zip format (PKWARE's APPNOTE.TXT, section 4.3) that locate and unpack single files.
//!
//! The `zip` crate reads through a blocking `Read + Seek`, and a bundle is read from S3 in ranges.

use crate::{ConfigurationError, invalid, printable};
use flate2::read::DeflateDecoder;
use std::io::Read;
use std::ops::Range;

/// The end record with the longest comment, and the two records of Zip64 before it.
pub const TAIL_BYTES: u64 = 22 + 65_535 + 20 + 56;
const DIRECTORY_BYTES_MAX: u64 = 32 << 20;
pub const FILES_MAX: u64 = 100_000;
/// A local header with the longest name and extra field.
const HEADER_BYTES_MAX: u64 = 30 + 2 * 65_535;
const STORED: u64 = 0;
const DEFLATED: u64 = 8;
/// In a field of 32 bits, this means that the value is in Zip64's field.
const IN_ZIP64: u64 = 0xffff_ffff;

fn damaged() -> ConfigurationError {
    ConfigurationError("The source bundle is a damaged zip file.".to_owned())
}

/// Reads a little-endian number.
fn number(bytes: &[u8], at: usize, width: usize) -> Result<u64, ConfigurationError> {
    let field = bytes.get(at..at + width).ok_or_else(damaged)?;
    Ok(field.iter().rev().fold(0, |value, byte| value << 8 | u64::from(*byte)))
}

/// Returns where the central directory is, from the last [`TAIL_BYTES`] of a file of `size` bytes.
pub fn locate_directory(tail: &[u8], size: u64) -> Result<Range<u64>, ConfigurationError> {
    let Some(end) = tail.windows(22).rposition(|record| record.starts_with(b"PK\x05\x06")) else {
        return invalid("The source bundle is not a zip file, or it is incomplete.");
    };
    let is_zip64 =
        end >= 76 && tail[end - 20..].starts_with(b"PK\x06\x07") && tail[end - 76..].starts_with(b"PK\x06\x06");
    let (count, length, start) = match is_zip64 {
        true => (number(tail, end - 44, 8)?, number(tail, end - 36, 8)?, number(tail, end - 28, 8)?),
        false => (number(tail, end + 10, 2)?, number(tail, end + 12, 4)?, number(tail, end + 16, 4)?),
    };
    if count > FILES_MAX || length > DIRECTORY_BYTES_MAX {
        return too_many_files();
    }
    // Other readers find the directory by its distance from the end record, and must see the same files.
    let records_bytes = tail.len() - end + if is_zip64 { 76 } else { 0 };
    let directory_end = size.checked_sub(records_bytes as u64).ok_or_else(damaged)?;
    if start.checked_add(length) == Some(directory_end) { Ok(start..directory_end) } else { Err(damaged()) }
}

fn too_many_files<T>() -> Result<T, ConfigurationError> {
    invalid(format!("The source bundle has more than {FILES_MAX} files, or their list exceeds 32 MiB."))
}

pub struct Entry {
    pub name: String,
    pub is_link: bool,
    pub unpacked_bytes: u64,
    /// Its header and data are within this range.
    pub location: Range<u64>,
    packed_bytes: u64,
    method: u64,
    crc: u64,
}

/// Returns the data of Zip64's extra field.
fn zip64_field(mut extra: &[u8]) -> Result<&[u8], ConfigurationError> {
    loop {
        let (id, length) = (number(extra, 0, 2)?, number(extra, 2, 2)? as usize);
        let (field, rest) = extra[4..].split_at_checked(length).ok_or_else(damaged)?;
        if id == 1 {
            return Ok(field);
        }
        extra = rest;
    }
}

/// Reads the first record of `directory`, and returns the rest.
fn entry(directory: &[u8]) -> Result<(Entry, &[u8]), ConfigurationError> {
    if !directory.starts_with(b"PK\x01\x02") {
        return Err(damaged());
    }
    let field = |at, width| number(directory, at, width);
    let name_end = 46 + field(28, 2)? as usize;
    let extra_end = name_end + field(30, 2)? as usize;
    let (record, rest) = directory.split_at_checked(extra_end + field(32, 2)? as usize).ok_or_else(damaged)?;
    let name = &record[46..name_end];
    // Windows writes names in its code page. The checks depend only on their ASCII characters.
    let name = str::from_utf8(name).map_or_else(|_| name.iter().copied().map(char::from).collect(), str::to_owned);
    let mut sizes = [field(24, 4)?, field(20, 4)?, field(42, 4)?];
    for (index, size) in sizes.iter_mut().filter(|size| **size == IN_ZIP64).enumerate() {
        *size = number(zip64_field(&record[name_end..extra_end])?, 8 * index, 8)?;
    }
    let ([unpacked_bytes, packed_bytes, start], method) = (sizes, field(10, 2)?);
    if field(8, 2)? & 1 != 0 {
        return invalid(format!("The file '{}' in the source bundle is encrypted.", printable(&name)));
    }
    if ![STORED, DEFLATED].contains(&method) {
        let name = printable(&name);
        return invalid(format!(
            "The file '{name}' in the source bundle is compressed with a method other than deflate."
        ));
    }
    // The upper half of the external attributes is a Unix mode.
    let is_link = field(40, 2)? & 0o170_000 == 0o120_000;
    let location = start..start.saturating_add(packed_bytes).saturating_add(HEADER_BYTES_MAX);
    Ok((Entry { name, is_link, unpacked_bytes, location, packed_bytes, method, crc: field(16, 4)? }, rest))
}

/// Reads the central directory, which begins at `directory_start`. Returns its entries in the order of their data.
pub fn entries(mut directory: &[u8], directory_start: u64) -> Result<Vec<Entry>, ConfigurationError> {
    let mut entries = Vec::new();
    while !directory.is_empty() {
        if entries.len() as u64 == FILES_MAX {
            return too_many_files();
        }
        let (entry, rest) = entry(directory)?;
        entries.push(entry);
        directory = rest;
    }
    entries.sort_by_key(|entry| entry.location.start);
    // Entries that share their data are a way to build a zip bomb.
    let mut next_start = directory_start;
    for entry in entries.iter_mut().rev() {
        if entry.location.start.saturating_add(entry.packed_bytes).saturating_add(30) > next_start {
            return Err(damaged());
        }
        entry.location.end = entry.location.end.min(next_start);
        next_start = entry.location.start;
    }
    Ok(entries)
}

impl Entry {
    /// Fails unless the file is small enough to read. Deflate can't enlarge data by much, so neither size may be large.
    pub fn check_size(&self, bytes_max: u64) -> Result<(), ConfigurationError> {
        if self.unpacked_bytes > bytes_max || self.packed_bytes > 2 * bytes_max {
            let name = printable(&self.name);
            return invalid(format!("The file '{name}' in the source bundle has more than {bytes_max} bytes."));
        }
        Ok(())
    }

    /// `bytes` begins at [`Entry::location`].
    pub fn unpack(&self, bytes: &[u8]) -> Result<Vec<u8>, ConfigurationError> {
        let start = 30 + (number(bytes, 26, 2)? + number(bytes, 28, 2)?) as usize;
        let packed = bytes.get(start..start + self.packed_bytes as usize).ok_or_else(damaged)?;
        let mut contents = Vec::new();
        match self.method {
            STORED => contents.extend_from_slice(packed),
            _ => {
                let mut decoder = DeflateDecoder::new(packed).take(self.unpacked_bytes + 1);
                decoder.read_to_end(&mut contents).map_err(|_| damaged())?;
            }
        }
        let crc = crc32fast::hash(&contents);
        let is_intact = contents.len() as u64 == self.unpacked_bytes && u64::from(crc) == self.crc;
        if is_intact && bytes.starts_with(b"PK\x03\x04") { Ok(contents) } else { Err(damaged()) }
    }
}
