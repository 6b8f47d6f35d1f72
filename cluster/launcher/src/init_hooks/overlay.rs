//! A view of the file system in which some scripts have converted text.
//!
//! Scripts find their data and libraries relative to their own path, so a lone copy wouldn't work. The overlay has each
//! folder from the root down to a converted script, and links to everything else in those folders.

use anyhow::{Context, Result};
use std::collections::BTreeSet;
use std::fs::{self, DirBuilder, OpenOptions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, symlink};
use std::path::{Path, PathBuf};

/// Is removed when dropped.
pub struct Overlay {
    root: PathBuf,
}

impl Overlay {
    /// `files` are absolute paths with their new contents. What a crash has left in `root` is removed first.
    pub fn create(root: PathBuf, files: &[(&Path, &[u8])]) -> Result<Overlay> {
        let _ = fs::remove_dir_all(&root);
        let overlay = Overlay { root };
        overlay
            .fill(files)
            .with_context(|| format!("failed to write a converted copy to {}", overlay.root.display()))?;
        Ok(overlay)
    }

    pub fn path_of(&self, path: &Path) -> PathBuf {
        self.root.join(path.strip_prefix("/").unwrap_or(path))
    }

    fn fill(&self, files: &[(&Path, &[u8])]) -> io::Result<()> {
        // Parents sort first. Links come last, so that nothing is written through one.
        let folders: BTreeSet<&Path> = files.iter().flat_map(|(path, _)| path.ancestors().skip(1)).collect();
        for folder in &folders {
            DirBuilder::new().mode(0o700).create(self.path_of(folder))?;
        }
        for (path, content) in files {
            OpenOptions::new().write(true).create_new(true).mode(0o700).open(self.path_of(path))?.write_all(content)?;
        }
        // The user may not be allowed to list every parent.
        for entry in folders.iter().filter_map(|folder| fs::read_dir(folder).ok()).flatten().flatten() {
            match symlink(entry.path(), self.path_of(&entry.path())) {
                Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
                linked => linked?,
            }
        }
        Ok(())
    }
}

impl Drop for Overlay {
    fn drop(&mut self) {
        // This doesn't follow links.
        let _ = fs::remove_dir_all(&self.root);
    }
}
