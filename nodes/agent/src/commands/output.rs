//! A step's two streams of output, in files of bounded size.

use super::journal::Log;
use breakwater_commands_contract::orders::{STDERR_CHARS_MAX, STDOUT_CHARS_MAX, UPLOAD_BYTES_MAX};
use std::fs::File;
use std::io::{Read, Write};
use std::path::PathBuf;

const CHAR_BYTES_MAX: usize = 4;

/// The text with at most `chars_max` characters. As at AWS, the last of them say if it was cut.
pub fn truncate(text: &str, chars_max: usize) -> String {
    const MARK: &str = "--output truncated--";
    if text.chars().nth(chars_max).is_none() {
        return text.to_owned();
    }
    text.chars().take(chars_max.saturating_sub(MARK.len())).chain(MARK.chars()).collect()
}

/// The runs of a step that reboots append to the same streams.
pub struct Stream {
    path: PathBuf,
    chars_max: usize,
    bytes_max: usize,
}

/// Drops what exceeds the stream's limit, or doesn't fit on the disk.
pub struct Writer {
    file: Option<File>,
    room_bytes: usize,
}

impl Stream {
    /// Standard output and standard error of the current step.
    pub fn both(log: &Log) -> [Stream; 2] {
        [("stdout", STDOUT_CHARS_MAX), ("stderr", STDERR_CHARS_MAX)].map(|(name, chars_max)| Stream {
            path: log.directory().join(format!("{}.{name}", log.entry().step_index())),
            chars_max,
            bytes_max: if log.entry().order.uploads_output { UPLOAD_BYTES_MAX } else { excerpt_bytes(chars_max) },
        })
    }

    pub fn writer(&self) -> Writer {
        let file = File::options().append(true).create(true).open(&self.path).ok();
        let length = file.as_ref().and_then(|file| file.metadata().ok()).map_or(0, |metadata| metadata.len());
        Writer { file, room_bytes: self.bytes_max.saturating_sub(length as usize) }
    }

    fn read(&self, bytes_max: usize, suffix: &str) -> Vec<u8> {
        let mut bytes = Vec::new();
        // A step that hasn't written anything has no file.
        let _ = File::open(&self.path).and_then(|file| file.take(bytes_max as u64).read_to_end(&mut bytes));
        if !suffix.is_empty() && bytes.last().is_some_and(|byte| *byte != b'\n') {
            bytes.push(b'\n');
        }
        bytes.extend(suffix.as_bytes());
        bytes.truncate(bytes_max);
        bytes
    }

    /// What goes to S3. The suffix is the agent's own text, which must be reported even if the disk is full.
    pub fn content(&self, suffix: &str) -> Vec<u8> {
        self.read(self.bytes_max, suffix)
    }

    /// What the API shows.
    pub fn excerpt(&self, suffix: &str) -> String {
        truncate(&String::from_utf8_lossy(&self.read(excerpt_bytes(self.chars_max), suffix)), self.chars_max)
    }
}

/// One extra character shows whether the output was truncated.
fn excerpt_bytes(chars_max: usize) -> usize {
    (chars_max + 1) * CHAR_BYTES_MAX
}

impl Writer {
    pub fn write(&mut self, bytes: &[u8]) {
        let bytes = &bytes[..bytes.len().min(self.room_bytes)];
        self.room_bytes -= bytes.len();
        self.file.take_if(|file| file.write_all(bytes).is_err());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_counts_characters_and_includes_the_mark() {
        assert_eq!(truncate(&"ü".repeat(30), 30), "ü".repeat(30));
        assert_eq!(truncate(&"ü".repeat(31), 30), "ü".repeat(10) + "--output truncated--");
    }
}
