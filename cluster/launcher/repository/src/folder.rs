//! A folder as the target of backups.

use crate::Target;
use anyhow::{Context, Result};
use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::path::PathBuf;

pub struct Folder(pub PathBuf);

fn unless_missing<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    result.map(Some).or_else(|error| if error.kind() == ErrorKind::NotFound { Ok(None) } else { Err(error) })
}

impl Target for Folder {
    fn put(&self, name: &str, data: &[u8]) -> Result<()> {
        let path = self.0.join(name);
        let temporary = self.0.join(format!("{name}.part"));
        let write = || {
            path.parent().map_or(Ok(()), fs::create_dir_all)?;
            let mut file = File::create(&temporary)?;
            file.write_all(data)?;
            // Later backups rely on a piece by its name, also after a loss of power.
            file.sync_all()?;
            fs::rename(&temporary, &path)
        };
        let written = write().inspect_err(|_| drop(fs::remove_file(&temporary)));
        written.with_context(|| format!("failed to write {}", path.display()))
    }

    fn flush(&self) -> Result<()> {
        rustix::fs::syncfs(File::open(&self.0)?).with_context(|| format!("failed to sync {}", self.0.display()))
    }

    fn get(&self, name: &str) -> Result<Option<Vec<u8>>> {
        let path = self.0.join(name);
        unless_missing(fs::read(&path)).with_context(|| format!("failed to read {}", path.display()))
    }

    fn list(&self, folder: &str) -> Result<Vec<(String, u64)>> {
        let path = self.0.join(folder);
        let entries =
            unless_missing(fs::read_dir(&path)).with_context(|| format!("failed to list {}", path.display()))?;
        let mut names = Vec::new();
        for entry in entries.into_iter().flatten() {
            let entry = entry?;
            let name = format!("{folder}/{}", entry.file_name().display());
            match entry.metadata() {
                Ok(metadata) if metadata.is_dir() => names.extend(self.list(&name)?),
                // A running backup has renamed or deleted it.
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                metadata => names.push((name, metadata?.len())),
            }
        }
        Ok(names)
    }

    fn delete(&self, name: &str) -> Result<()> {
        let path = self.0.join(name);
        unless_missing(fs::remove_file(&path)).map(drop).with_context(|| format!("failed to delete {}", path.display()))
    }
}
