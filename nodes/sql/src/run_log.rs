//! Reads what a server has logged since its start, which explains why it exited.

use std::fs::{self, File};
use std::io::{BufRead, BufReader, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};

const TAIL_BYTES: u64 = 4_096;

/// The part of a server's log since one of its starts.
#[derive(Default)]
pub struct RunLog {
    path: PathBuf,
    start: u64,
}

impl RunLog {
    /// Marks the current end of the log, for a server that is about to start.
    pub fn begin(path: &Path) -> Self {
        RunLog { path: path.to_owned(), start: fs::metadata(path).map_or(0, |file| file.len()) }
    }

    /// Reads on from `offset`, which it first moves into this run.
    pub fn read_from(&self, offset: &mut u64) -> std::io::Result<impl BufRead + use<>> {
        let mut file = File::open(&self.path)?;
        let length = file.metadata()?.len();
        let start = if length < self.start { 0 } else { self.start };
        *offset = if length < *offset { start } else { start.max(*offset) };
        file.seek(SeekFrom::Start(*offset))?;
        Ok(BufReader::new(file.take(length - *offset)))
    }

    /// The last lines. Empty if the log can't be read.
    pub fn tail(&self) -> String {
        let read = || -> std::io::Result<Vec<u8>> {
            let mut file = File::open(&self.path)?;
            let length = file.metadata()?.len();
            // The log may have been truncated since the start.
            let start = if length < self.start { 0 } else { self.start };
            file.seek(SeekFrom::Start(start.max(length.saturating_sub(TAIL_BYTES))))?;
            let mut end = Vec::new();
            file.take(TAIL_BYTES).read_to_end(&mut end).map(|_| end)
        };
        String::from_utf8_lossy(&read().unwrap_or_default()).into_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn earlier_runs_are_left_out() {
        let path = std::env::temp_dir().join(format!("breakwater-run-log-{}", rand::random::<u64>()));
        fs::write(&path, "before\n").unwrap();
        let log = RunLog::begin(&path);
        fs::write(&path, "before\nafter\n").unwrap();
        assert_eq!(log.tail(), "after\n");
        fs::write(&path, "new\n").unwrap();
        assert_eq!(log.tail(), "new\n");
        fs::remove_file(path).unwrap();
    }
}
