//! The file with an instance's recent console output.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

/// As much as GetConsoleOutput returns. The file grows to twice this size before it is trimmed.
const OUTPUT_BYTES_MAX: usize = 64 << 10;

fn trimmed_path(path: &Path) -> PathBuf {
    path.with_extension("new")
}

fn open(path: &Path) -> io::Result<File> {
    File::options().append(true).create(true).mode(0o600).open(path)
}

pub fn append(path: &Path, output: &[u8]) -> io::Result<()> {
    let mut file = open(path)?;
    file.write_all(output)?;
    if file.metadata()?.len() > 2 * OUTPUT_BYTES_MAX as u64 {
        let mut trimmed = open(&trimmed_path(path))?;
        trimmed.set_len(0)?;
        trimmed.write_all(&read(path)?)?;
        fs::rename(trimmed_path(path), path)?;
    }
    Ok(())
}

pub fn read(path: &Path) -> io::Result<Vec<u8>> {
    match fs::read(path) {
        Ok(mut output) => Ok(output.split_off(output.len().saturating_sub(OUTPUT_BYTES_MAX))),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        Err(error) => Err(error),
    }
}

/// Removes the carriage returns that the terminal and systemd put before each line feed.
pub fn with_plain_line_ends(output: &[u8]) -> Vec<u8> {
    let trim = |line: &[u8]| line[..line.iter().rposition(|byte| *byte != b'\r').map_or(0, |last| last + 1)].to_vec();
    output.split(|byte| *byte == b'\n').map(trim).collect::<Vec<_>>().join(&b'\n')
}

/// A file that remains is removed when the node next starts.
pub fn remove(path: &Path) {
    let _ = fs::remove_file(trimmed_path(path));
    let _ = fs::remove_file(path);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_carriage_returns_at_the_end_of_a_line_are_removed() {
        assert_eq!(with_plain_line_ends(b"a\r\r\n\r\n1%\r2%\nb"), b"a\n\n1%\r2%\nb");
    }

    #[test]
    fn the_file_stays_bounded_and_holds_the_latest_output() {
        let path = std::env::temp_dir().join(format!("breakwater-console-{}", std::process::id()));
        assert!(read(&path).unwrap().is_empty());
        let mut written = Vec::new();
        for byte in 0..100 {
            let chunk = vec![byte; 4_001];
            append(&path, &chunk).unwrap();
            written.extend(chunk);
            assert!(fs::metadata(&path).unwrap().len() <= 2 * OUTPUT_BYTES_MAX as u64);
            assert!(read(&path).unwrap() == written[written.len().saturating_sub(OUTPUT_BYTES_MAX)..]);
        }
        remove(&path);
    }
}
