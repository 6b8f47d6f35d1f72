//! Splits text into lines of bounded length. UTF-16 with a byte-order mark is converted to UTF-8.

use super::Input;
use encoding_rs_io::DecodeReaderBytesBuilder;
use std::io::{self, BufRead, BufReader};

const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";

pub(super) struct Lines {
    input: BufReader<Input>,
    count: u64,
}

impl Lines {
    pub fn new(input: Input) -> Lines {
        // Invalid UTF-8 passes through, so that it is reported instead of replaced.
        let decoded = DecodeReaderBytesBuilder::new().utf8_passthru(true).strip_bom(true).build(input);
        Lines { input: BufReader::new(Box::new(decoded)), count: 0 }
    }

    pub fn next_number(&self) -> u64 {
        self.count + 1
    }

    /// Starts a row: replaces the contents of `row` with the next line. Returns false at the end of the text.
    pub fn start_row(&mut self, row: &mut Vec<u8>, bytes_max: usize) -> io::Result<bool> {
        row.clear();
        let has_line = self.append(row, bytes_max)?;
        if self.count == 1 && row.contains(&0) {
            return Err(io::Error::other(
                "The first line has zero bytes: the object is binary, UTF-32, or UTF-16 without a byte-order mark. \
                 Save it as UTF-8",
            ));
        }
        // Concatenated files have a mark at the start of each.
        if row.starts_with(BYTE_ORDER_MARK) {
            row.drain(..BYTE_ORDER_MARK.len());
        }
        Ok(has_line)
    }

    /// Appends a line with its LF, CRLF or CR. The last line gets an LF if it has none.
    pub fn append(&mut self, row: &mut Vec<u8>, bytes_max: usize) -> io::Result<bool> {
        let start = row.len();
        loop {
            let available = self.input.fill_buf()?;
            if available.is_empty() {
                if row.len() == start {
                    return Ok(false);
                }
                row.push(b'\n');
                break;
            }
            let end = available.iter().position(|byte| matches!(byte, b'\n' | b'\r'));
            let length = end.map_or(available.len(), |end| end + 1);
            if row.len() + length > bytes_max {
                let cause = if start > 0 { ". A closing quote may be missing" } else { "" };
                return Err(io::Error::other(format!("The row is longer than {} MiB{cause}", bytes_max >> 20)));
            }
            row.extend_from_slice(&available[..length]);
            self.input.consume(length);
            if end.is_some() {
                if row.ends_with(b"\r") && self.input.fill_buf()?.starts_with(b"\n") {
                    row.push(b'\n');
                    self.input.consume(1);
                }
                break;
            }
        }
        self.count += 1;
        Ok(true)
    }
}
