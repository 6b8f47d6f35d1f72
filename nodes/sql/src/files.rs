//! Removes the files of databases, and changes their owner.

use std::os::unix::fs::{MetadataExt, lchown};
use std::path::Path;
use std::{fs, io};
use tokio::runtime::{Handle, RuntimeFlavor};

/// Removing a database takes seconds. If that blocked a worker thread, peers could take this host for dead.
///
/// Unlike a spawned removal, this one can't outlive a cancelled caller and delete the files of the next attempt.
pub fn remove_tree(path: impl AsRef<Path>) -> io::Result<()> {
    blocking(|| fs::remove_dir_all(path))
}

/// Gives a server's files to the owner of its folder, if they come from a machine with other ids. The entry `data` shows
/// whether they do. It comes last, so that an interrupted transfer is repeated.
pub fn adopt(folder: &Path, data: &str, excluded: &[&str]) -> io::Result<()> {
    fn transfer(path: &Path, owner: &fs::Metadata) -> io::Result<()> {
        if fs::symlink_metadata(path)?.is_dir() {
            fs::read_dir(path)?.try_for_each(|entry| transfer(&entry?.path(), owner))?;
        }
        lchown(path, Some(owner.uid()), Some(owner.gid()))
    }
    let owner = fs::metadata(folder)?;
    if !fs::symlink_metadata(folder.join(data)).is_ok_and(|data| data.uid() != owner.uid()) {
        return Ok(());
    }
    for entry in fs::read_dir(folder)? {
        let name = entry?.file_name();
        if name != data && excluded.iter().all(|excluded| name != *excluded) {
            transfer(&folder.join(name), &owner)?;
        }
    }
    transfer(&folder.join(data), &owner)
}

/// Runs slow work on files in this task, while other threads take over the worker's other tasks.
pub fn blocking<T>(work: impl FnOnce() -> T) -> T {
    match Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
        Ok(RuntimeFlavor::MultiThread) => tokio::task::block_in_place(work),
        _ => work(),
    }
}
