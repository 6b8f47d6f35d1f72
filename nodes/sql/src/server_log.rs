//! A server's log files as clients read them: the current one, and the previous one.

use breakwater_sql_contract::{LogFile, LogPortion};
use std::fs;
use std::io::{Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

/// Each file's name in the API, and its extension on disk.
const FILES: [(&str, &str); 2] = [("error/postgres.log", "log"), ("error/postgres.log.1", "log.1")];
/// This is AWS's limit.
const PORTION_BYTES_MAX: u64 = 1 << 20;

fn path(folder: &Path, id: &str, extension: &str) -> PathBuf {
    folder.join(format!("{id}.{extension}"))
}

/// Lists the log files that exist.
pub fn files(folder: &Path, id: &str) -> Vec<LogFile> {
    let found = FILES.iter().filter_map(|(name, extension)| {
        let found = fs::metadata(path(folder, id, extension)).ok()?;
        let written = found.modified().ok()?.duration_since(UNIX_EPOCH).ok()?;
        let written_unix_ms = i64::try_from(written.as_millis()).unwrap_or(i64::MAX);
        Some(LogFile { name: (*name).to_owned(), bytes: found.len(), written_unix_ms })
    });
    found.collect()
}

/// Reads complete lines from an offset, or the last lines. Returns None if the file doesn't exist.
pub fn portion(
    folder: &Path,
    id: &str,
    name: &str,
    from: Option<u64>,
    lines_max: usize,
) -> std::io::Result<Option<LogPortion>> {
    let Some((_, extension)) = FILES.iter().find(|(public_name, _)| *public_name == name) else { return Ok(None) };
    let mut file = match fs::File::open(path(folder, id, extension)) {
        Ok(file) => file,
        Err(e) if e.kind() == std::io::ErrorKind::NotFound => return Ok(None),
        Err(e) => return Err(e),
    };
    let bytes = file.metadata()?.len();
    let begin = from.unwrap_or(bytes.saturating_sub(PORTION_BYTES_MAX)).min(bytes);
    file.seek(SeekFrom::Start(begin))?;
    let mut read = Vec::new();
    file.take(PORTION_BYTES_MAX).read_to_end(&mut read)?;
    // A trailing partial line is dropped, unless it is the only line: it may be longer than a portion, or still being
    // written.
    let complete_bytes = read.iter().rposition(|byte| *byte == b'\n').map_or(read.len(), |end| end + 1);
    read.truncate(complete_bytes);
    let ends: Vec<usize> = read.iter().enumerate().filter(|(_, byte)| **byte == b'\n').map(|(at, _)| at + 1).collect();
    let (mut start, mut end) = (0, read.len());
    if ends.len() > lines_max {
        match from {
            Some(_) => end = ends.get(lines_max.wrapping_sub(1)).copied().unwrap_or(0),
            None => start = ends[ends.len() - lines_max - 1],
        }
    }
    let end_offset = begin + end as u64;
    let text = String::from_utf8_lossy(&read[start..end]).into_owned();
    Ok(Some(LogPortion { text, end_offset, has_more: end_offset < bytes }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_is_read_line_by_line_from_either_end() {
        let folder = std::env::temp_dir().join(format!("breakwater-log-{:08x}", rand::random::<u32>()));
        fs::create_dir(&folder).unwrap();
        fs::write(folder.join("db-A.log"), "one\ntwo\nthree\nfo").unwrap();
        let get = |from, lines| {
            let found = portion(&folder, "db-A", "error/postgres.log", from, lines).unwrap().unwrap();
            (found.text, found.end_offset, found.has_more)
        };
        assert_eq!(get(Some(0), 2), ("one\ntwo\n".to_owned(), 8, true));
        assert_eq!(get(Some(8), 9), ("three\n".to_owned(), 14, true));
        assert_eq!(get(None, 1), ("three\n".to_owned(), 14, true));
        assert_eq!(get(Some(99), 9), (String::new(), 16, false));
        let names: Vec<String> = files(&folder, "db-A").into_iter().map(|file| file.name).collect();
        assert_eq!(names, ["error/postgres.log"]);
        for name in ["error/postgres.log.1", "db-A.log", "../db-A.log", ""] {
            assert!(portion(&folder, "db-A", name, None, 9).unwrap().is_none(), "{name}");
        }
        fs::remove_dir_all(folder).unwrap();
    }
}
