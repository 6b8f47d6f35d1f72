//! Reads a feed from files, zip archives and directories.

use crate::{Feed, FeedError, encoding, shorten};
use std::fs::{self, File};
use std::io::{BufReader, Cursor, Read, Seek};
use std::path::Path;

const DEPTH_MAX: usize = 16;
/// An archive that comes through a pipe is held in memory.
const PIPED_ARCHIVE_BYTES_MAX: u64 = 1 << 30;

/// Hidden files include the metadata that macOS adds to archives, as `__MACOSX/._name.json`.
fn is_json(name: &str) -> bool {
    let name = name.rsplit(['/', '\\']).next().unwrap_or(name).to_ascii_lowercase();
    !name.starts_with('.') && (name.ends_with(".json") || name.ends_with(".json.gz"))
}

fn in_file(name: &str) -> impl FnOnce(FeedError) -> FeedError {
    move |error| match error {
        FeedError::InFile { .. } => error,
        _ => FeedError::InFile { name: shorten(name, 1_000), error: Box::new(error) },
    }
}

impl Feed {
    /// Reads a file, whose content determines its format, or the JSON files under a directory.
    pub fn read_path(&mut self, path: &Path) -> Result<(), FeedError> {
        self.read_tree(path, 0)
    }

    fn read_tree(&mut self, path: &Path, depth: usize) -> Result<(), FeedError> {
        let result = if path.is_dir() { self.read_directory(path, depth) } else { self.read_file(path) };
        result.map_err(in_file(&path.to_string_lossy()))
    }

    fn read_directory(&mut self, path: &Path, depth: usize) -> Result<(), FeedError> {
        if depth > DEPTH_MAX {
            return Err(FeedError::Invalid(format!("directories are nested more than {DEPTH_MAX} deep")));
        }
        let mut entries = fs::read_dir(path)?.collect::<Result<Vec<_>, _>>()?;
        entries.sort_by_key(fs::DirEntry::file_name);
        for entry in entries {
            let name = entry.file_name().to_string_lossy().into_owned();
            if is_json(&name) || (entry.file_type()?.is_dir() && !name.starts_with('.')) {
                self.read_tree(&entry.path(), depth + 1)?;
            }
        }
        Ok(())
    }

    fn read_file(&mut self, path: &Path) -> Result<(), FeedError> {
        let file = File::open(path)?;
        let (head, stream) = encoding::peek(&file, 2)?;
        if head != b"PK" {
            return self.read_json(stream);
        }
        let name = path.to_string_lossy();
        if file.metadata()?.is_file() {
            return self.read_zip(&name, BufReader::new(&file));
        }
        let mut archive = Vec::new();
        stream.take(PIPED_ARCHIVE_BYTES_MAX).read_to_end(&mut archive)?;
        self.read_zip(&name, Cursor::new(archive))
    }

    fn read_zip(&mut self, archive_name: &str, stream: impl Read + Seek) -> Result<(), FeedError> {
        let mut archive = zip::ZipArchive::new(stream)?;
        for index in 0..archive.len() {
            let member = archive.by_index(index)?;
            let name = String::from_utf8_lossy(member.name_raw()).into_owned();
            if is_json(&name) {
                self.read_json(member).map_err(in_file(&format!("{archive_name}: {name}")))?;
            }
        }
        Ok(())
    }
}
