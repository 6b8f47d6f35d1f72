//! Maps the inode numbers that the kernel has cached to the paths of stored files.
//!
//! Each name has its own number, which is never reused. So the kernel can't take one file's cached pages for another's.

use crate::file::EncryptedFile;
use fuser::{Errno, INodeNo};
use std::collections::HashMap;
use std::ffi::OsString;
use std::path::PathBuf;
use std::sync::Weak;

/// A directory, and a name in it.
pub type Entry = (INodeNo, OsString);

pub struct Inode {
    /// None once the file has been removed or replaced.
    entry: Option<Entry>,
    /// The stored file's inode number, which reveals a replacement that bypassed the mount.
    pub stored_number: u64,
    lookups: u64,
    /// All handles of the file share this.
    pub open_file: Weak<EncryptedFile>,
}

pub struct Tree {
    root: PathBuf,
    inodes: HashMap<INodeNo, Inode>,
    entries: HashMap<Entry, INodeNo>,
    last_number: INodeNo,
}

impl Tree {
    pub fn new(root: PathBuf) -> Tree {
        Tree { root, inodes: HashMap::new(), entries: HashMap::new(), last_number: INodeNo::ROOT }
    }

    pub fn inode(&mut self, number: INodeNo) -> Result<&mut Inode, Errno> {
        self.inodes.get_mut(&number).ok_or(Errno::ESTALE)
    }

    /// After `ESTALE`, the kernel looks the name up again.
    pub fn path(&self, mut number: INodeNo) -> Result<PathBuf, Errno> {
        let mut names = Vec::new();
        while number != INodeNo::ROOT {
            let (parent, name) =
                self.inodes.get(&number).and_then(|inode| inode.entry.as_ref()).ok_or(Errno::ESTALE)?;
            names.push(name);
            number = *parent;
        }
        let mut path = self.root.clone();
        path.extend(names.into_iter().rev());
        Ok(path)
    }

    /// Counts a reference of the kernel to the file that is now at `entry`.
    pub fn look_up(&mut self, entry: Entry, stored_number: u64) -> INodeNo {
        if let Some(number) = self.entries.get(&entry)
            && let Some(inode) = self.inodes.get_mut(number).filter(|inode| inode.stored_number == stored_number)
        {
            inode.lookups += 1;
            return *number;
        }
        self.last_number.0 += 1;
        self.inodes.insert(self.last_number, Inode { entry: None, stored_number, lookups: 1, open_file: Weak::new() });
        self.attach(self.last_number, entry);
        self.last_number
    }

    pub fn forget(&mut self, number: INodeNo, lookups: u64) {
        let Some(inode) = self.inodes.get_mut(&number) else { return };
        inode.lookups = inode.lookups.saturating_sub(lookups);
        if inode.lookups == 0
            && let Some(entry) = self.inodes.remove(&number).and_then(|inode| inode.entry)
        {
            self.entries.remove(&entry);
        }
    }

    pub fn detach(&mut self, entry: &Entry) -> Option<INodeNo> {
        let number = self.entries.remove(entry)?;
        self.inodes.get_mut(&number)?.entry = None;
        Some(number)
    }

    /// Gives a detached inode a name, which it takes from any other.
    pub fn attach(&mut self, number: INodeNo, entry: Entry) {
        self.detach(&entry);
        if let Some(inode) = self.inodes.get_mut(&number) {
            inode.entry = Some(entry.clone());
            self.entries.insert(entry, number);
        }
    }
}
