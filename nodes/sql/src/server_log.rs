//! A server's log files as clients read them: the current one, and the previous one.

use crate::files::blocking;
use crate::storage::Storage;
use breakwater_server_logs::{Batch, Position, Syntax};
use breakwater_sql_contract::{LogFile, LogPortion};
use rustix::fs::{FallocateFlags, Mode, OFlags, fallocate};
use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

/// This is AWS's limit.
const PORTION_BYTES_MAX: u64 = 1 << 20;
/// A log is rotated at this size. One previous file is retained.
const LOG_BYTES_MAX: u64 = 16 << 20;
const BLOCK_BYTES: u64 = 4_096;

/// The file that receives a server's output.
pub fn path(storage: &Storage, id: &str) -> PathBuf {
    storage.log_folder.join(format!("{id}.log"))
}

fn previous(log: &Path) -> PathBuf {
    log.with_extension("log.1")
}

/// Some logs are in a folder that the server can change, so a link there must not lead this node to other files.
fn open(path: &Path, access: OFlags) -> io::Result<File> {
    let flags = access | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
    let file = File::from(rustix::fs::open(path, flags, Mode::RUSR | Mode::WUSR)?);
    if file.metadata()?.is_file() { Ok(file) } else { Err(io::ErrorKind::NotFound.into()) }
}

/// Copies a log to the previous file, and removes what was copied, while the server keeps appending to it.
fn move_contents(log: &Path) -> io::Result<()> {
    let mut file = open(log, OFlags::RDWR)?;
    let mut copy = open(&previous(log), OFlags::WRONLY | OFlags::CREATE | OFlags::TRUNC)?;
    let copied = io::copy(&mut file, &mut copy)?;
    // ext4 and XFS can remove the start of a file, in whole blocks that end before the file does. The rest of what was
    // copied becomes zeros, which readers skip.
    let removed = copied.saturating_sub(1) / BLOCK_BYTES * BLOCK_BYTES;
    if fallocate(&file, FallocateFlags::COLLAPSE_RANGE, 0, removed).is_ok() {
        return file.write_all_at(&vec![0; (copied - removed) as usize], 0);
    }
    // A line that is written between these two calls is lost. Closing the copy can be slow, so it comes afterwards.
    io::copy(&mut file, &mut copy)?;
    file.set_len(0)
}

/// Rotates a log that is too large.
pub fn rotate(log: &Path) {
    if fs::symlink_metadata(log).is_ok_and(|metadata| metadata.len() > LOG_BYTES_MAX)
        && let Err(error) = blocking(|| move_contents(log))
    {
        tracing::warn!(log = %log.display(), %error, "failed to rotate server log, will retry");
    }
}

/// Reads the entries that follow a position, which may be in the previous file.
pub async fn entries(log: PathBuf, syntax: Syntax, from: Position) -> io::Result<Batch> {
    let read = move || {
        breakwater_server_logs::read(open(&log, OFlags::RDONLY), open(&previous(&log), OFlags::RDONLY), syntax, from)
    };
    tokio::task::spawn_blocking(read).await?
}

/// A server's logs, by their names in the API.
#[derive(Default)]
pub struct LogFiles(Vec<(String, PathBuf)>);

impl LogFiles {
    pub fn postgres(storage: &Storage, id: &str) -> LogFiles {
        LogFiles::default().with_previous("error/postgres.log", path(storage, id))
    }

    pub fn with(mut self, name: &str, log: PathBuf) -> LogFiles {
        self.0.push((name.to_owned(), log));
        self
    }

    /// Adds a log, and the file that [`rotate`] copies it to.
    pub fn with_previous(self, name: &str, log: PathBuf) -> LogFiles {
        let previous = previous(&log);
        self.with(name, log).with(&format!("{name}.1"), previous)
    }

    /// Lists the files that exist.
    pub fn list(&self) -> Vec<LogFile> {
        let existing = self.0.iter().filter_map(|(name, path)| {
            let metadata = fs::symlink_metadata(path).ok().filter(fs::Metadata::is_file)?;
            let written = metadata.modified().ok()?.duration_since(UNIX_EPOCH).ok()?;
            let written_unix_ms = i64::try_from(written.as_millis()).unwrap_or(i64::MAX);
            Some(LogFile { name: name.clone(), bytes: metadata.len(), written_unix_ms })
        });
        existing.collect()
    }

    /// Reads complete lines from an offset, or the last lines. Returns None if the file doesn't exist.
    pub fn portion(&self, name: &str, from: Option<u64>, lines_max: usize) -> io::Result<Option<LogPortion>> {
        let Some((_, path)) = self.0.iter().find(|(public_name, _)| public_name == name) else { return Ok(None) };
        match open(path, OFlags::RDONLY) {
            Ok(file) => read_portion(file, from, lines_max).map(Some),
            Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(e) => Err(e),
        }
    }
}

fn read_portion(mut file: File, from: Option<u64>, lines_max: usize) -> io::Result<LogPortion> {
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
    let text = String::from_utf8_lossy(&read[start..end]).trim_start_matches('\0').to_owned();
    Ok(LogPortion { text, end_offset, has_more: end_offset < bytes })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_is_read_line_by_line_from_either_end() {
        let folder = std::env::temp_dir().join(format!("breakwater-log-{:08x}", rand::random::<u32>()));
        fs::create_dir(&folder).unwrap();
        fs::write(folder.join("db-A.log"), "one\ntwo\nthree\nfo").unwrap();
        let logs = LogFiles::default().with_previous("error/postgres.log", folder.join("db-A.log"));
        let get = |from, lines| {
            let found = logs.portion("error/postgres.log", from, lines).unwrap().unwrap();
            (found.text, found.end_offset, found.has_more)
        };
        assert_eq!(get(Some(0), 2), ("one\ntwo\n".to_owned(), 8, true));
        assert_eq!(get(Some(8), 9), ("three\n".to_owned(), 14, true));
        assert_eq!(get(None, 1), ("three\n".to_owned(), 14, true));
        assert_eq!(get(Some(99), 9), (String::new(), 16, false));
        let names: Vec<String> = logs.list().into_iter().map(|file| file.name).collect();
        assert_eq!(names, ["error/postgres.log"]);
        for name in ["error/postgres.log.1", "db-A.log", "../db-A.log", ""] {
            assert!(logs.portion(name, None, 9).unwrap().is_none(), "{name}");
        }
        fs::remove_dir_all(folder).unwrap();
    }

    #[test]
    fn a_large_log_is_rotated_but_no_link_is_followed() {
        let folder = std::env::temp_dir().join(format!("breakwater-log-{:08x}", rand::random::<u32>()));
        fs::create_dir(&folder).unwrap();
        let [log, other] = ["general.log", "other"].map(|name| folder.join(name));
        let bytes = |path: &Path| fs::metadata(path).unwrap().len();
        File::create(&log).unwrap().set_len(LOG_BYTES_MAX + 1).unwrap();
        fs::write(&other, "secret\n").unwrap();
        std::os::unix::fs::symlink(&other, previous(&log)).unwrap();
        rotate(&log);
        assert_eq!(bytes(&other), 7);
        let logs = LogFiles::default().with_previous("log", log.clone());
        assert!(logs.list().len() == 1 && logs.portion("log.1", None, 9).is_err());
        fs::remove_file(previous(&log)).unwrap();
        rotate(&log);
        assert_eq!(bytes(&previous(&log)), LOG_BYTES_MAX + 1);
        assert_eq!(logs.portion("log", None, 9).unwrap().unwrap().text, "");
        fs::remove_dir_all(folder).unwrap();
    }

    #[test]
    fn lines_that_are_written_during_a_rotation_are_retained() {
        use std::io::Write;

        let folder = std::env::temp_dir().join(format!("breakwater-log-{:08x}", rand::random::<u32>()));
        fs::create_dir(&folder).unwrap();
        let log = folder.join("general.log");
        let mut writer = File::options().create(true).append(true).open(&log).unwrap();
        writer.set_len(2 * BLOCK_BYTES).unwrap();
        if fallocate(&writer, FallocateFlags::COLLAPSE_RANGE, 0, BLOCK_BYTES).is_ok() {
            writer.set_len(LOG_BYTES_MAX + 1).unwrap();
            let mut written = String::new();
            std::thread::scope(|scope| {
                let rotation = scope.spawn(|| rotate(&log));
                while !rotation.is_finished() {
                    let line = format!("{}\n", written.len());
                    writer.write_all(line.as_bytes()).unwrap();
                    written.push_str(&line);
                }
            });
            let files = [previous(&log), log].map(|path| fs::read_to_string(path).unwrap());
            assert!(files.each_ref().map(|text| text.trim_start_matches('\0')).concat() == written);
        }
        fs::remove_dir_all(folder).unwrap();
    }
}
