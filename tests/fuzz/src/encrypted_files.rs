//! Fuzzes the header of the encrypted file system's files.

use breakwater_encrypted_fs::{Layout, read_image};
use std::ops::Range;

const KEY: [u8; 32] = [7; 32];
/// The last part of the header, for this key and a salt of nines.
const CHECK: &str = "e6cb49ec390dc7939829e0491b80e4907efff4099fdb034b0235ca514212c461";
const HEADER: Range<usize> = 0..64;
const COPY: Range<usize> = 3_584..3_648;
const PAGE_BYTES: usize = 4_096;

/// A stored file with 100 bytes of contents.
fn intact_image() -> Vec<u8> {
    let header = [&b"BWXTS\0\0\x01"[..], &[9; 24], &hex::decode(CHECK).expect("hexadecimal")].concat();
    let mut image = vec![0; PAGE_BYTES];
    image[HEADER].copy_from_slice(&header);
    image[COPY].copy_from_slice(&header);
    image.extend(1..=116);
    image
}

/// Each four bytes overwrite a part of the header's page: its offset (two bytes), its length, and the new value. The
/// contents are unchanged while one header is intact, and otherwise an error. The input is also tried as a stored file.
pub(crate) fn run(data: &[u8]) {
    let intact = intact_image();
    let contents = read_image(&intact, KEY, Layout::Single).expect("the file is intact");
    let mut image = intact.clone();
    for &[high, low, length, value] in data.as_chunks().0.iter().take(16) {
        let start = usize::from(u16::from_be_bytes([high, low])) % PAGE_BYTES;
        image[start..PAGE_BYTES.min(start + usize::from(length))].fill(value);
    }
    let has_header = image[HEADER] == intact[HEADER] || image[COPY] == intact[COPY];
    assert_eq!(read_image(&image, KEY, Layout::Redundant).ok(), has_header.then_some(contents));
    for layout in [Layout::Single, Layout::Redundant] {
        assert!(read_image(data, KEY, layout).ok().is_none_or(|contents| contents.len() <= data.len()));
    }
}
