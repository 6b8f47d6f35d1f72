//! Serves the kernel's requests from the stored files. A request blocks one of the server's threads.
//!
//! Symbolic links and devices can't be created, so no path leads out of the directory.

use crate::cipher::MasterKey;
use crate::file::{EncryptedFile, plaintext_length};
use crate::header::Layout;
use crate::tree::Tree;
use fuser::asynchronous::{
    AsyncFilesystem, AttrResponse, DirEntList, DirEntListBuilder, EntryResponse, OpenResponse, ReadResponse,
    RequestContext, Result, SetAttr, StatfsResponse, WriteData,
};
use fuser::{
    Errno, FallocateFlags, FileAttr, FileHandle, FileType, FopenFlags, Forget, Generation, INodeNo, InitFlags,
    KernelConfig, LockOwner, Mode, OpenFlags, Owner, RenameFlags, TimeOrNow, Whence, WriteFlags,
};
use parking_lot::Mutex;
use rustix::fs::{AtFlags, CWD, OFlags, Timespec, Timestamps, UTIME_NOW, UTIME_OMIT};
use std::collections::HashMap;
use std::ffi::{OsStr, OsString};
use std::fs::{self, DirBuilder, File, Metadata, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, PermissionsExt, lchown};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, UNIX_EPOCH};

/// How long the kernel caches names and attributes.
const TTL: Duration = Duration::from_secs(1);
/// By convention, a directory entry has this inode number if it is unknown.
const UNKNOWN_INODE: INodeNo = INodeNo(0xffff_ffff);

pub struct FileSystem {
    key: Arc<MasterKey>,
    layout: Layout,
    /// It is locked while a path is in use, so that no rename changes its meaning. Reads, writes and syncs don't need it.
    tree: Mutex<Tree>,
    files: Mutex<HashMap<FileHandle, OpenFile>>,
    listings: Mutex<HashMap<FileHandle, Vec<(OsString, FileType)>>>,
    next_handle: AtomicU64,
}

struct OpenFile {
    file: Arc<EncryptedFile>,
    /// The file's count when this handle was opened or last synced.
    failed_syncs: u64,
}

fn attributes(number: INodeNo, metadata: &Metadata) -> Result<FileAttr> {
    let size = if metadata.is_file() { plaintext_length(metadata.len()) } else { metadata.len() };
    Ok(FileAttr { ino: number, size, ..FileAttr::try_from(metadata)? })
}

/// Drops the set-id bits, because the stored files may belong to root.
fn permissions(mode: Mode) -> u32 {
    u32::from(mode.bits()) & 0o777
}

fn timestamp(time: Option<TimeOrNow>) -> Result<Timespec> {
    match time {
        None => Ok(Timespec { tv_sec: 0, tv_nsec: UTIME_OMIT }),
        Some(TimeOrNow::Now) => Ok(Timespec { tv_sec: 0, tv_nsec: UTIME_NOW }),
        Some(TimeOrNow::SpecificTime(time)) => {
            time.duration_since(UNIX_EPOCH).ok().and_then(|since| since.try_into().ok()).ok_or(Errno::EINVAL)
        }
    }
}

fn look_up(tree: &mut Tree, parent: INodeNo, name: &OsStr) -> Result<FileAttr> {
    let metadata = fs::symlink_metadata(tree.path(parent)?.join(name))?;
    attributes(tree.look_up((parent, name.to_owned()), metadata.ino()), &metadata)
}

fn add_entry(
    tree: &mut Tree,
    parent: INodeNo,
    name: &OsStr,
    create: impl FnOnce(&Path) -> io::Result<()>,
) -> Result<FileAttr> {
    create(&tree.path(parent)?.join(name))?;
    // An earlier file may have been removed outside the mount, and the new one may have its inode number.
    tree.detach(&(parent, name.to_owned()));
    look_up(tree, parent, name)
}

fn entry_response(attributes: FileAttr) -> EntryResponse {
    EntryResponse::new(TTL, TTL, attributes, Generation(0))
}

impl FileSystem {
    pub fn new(directory: PathBuf, key: Arc<MasterKey>, layout: Layout) -> FileSystem {
        let tree = Mutex::new(Tree::new(directory));
        FileSystem {
            key,
            layout,
            tree,
            files: Mutex::default(),
            listings: Mutex::default(),
            next_handle: AtomicU64::new(1),
        }
    }

    fn new_handle(&self) -> FileHandle {
        FileHandle(self.next_handle.fetch_add(1, Ordering::Relaxed))
    }

    fn file(&self, handle: FileHandle) -> Result<Arc<EncryptedFile>> {
        self.files.lock().get(&handle).map(|open| open.file.clone()).ok_or(Errno::EBADF)
    }

    fn open_inode(&self, number: INodeNo) -> Result<Arc<EncryptedFile>> {
        let mut tree = self.tree.lock();
        let (path, inode) = (tree.path(number), tree.inode(number)?);
        if let Ok(path) = &path
            && fs::symlink_metadata(path)?.ino() != inode.stored_number
        {
            return Err(Errno::ESTALE);
        }
        if let Some(file) = inode.open_file.upgrade() {
            return Ok(file);
        }
        let path = path?;
        let stored = File::options().read(true).write(true).open(&path)?;
        let file = EncryptedFile::open(stored, self.key.clone(), self.layout);
        let file = Arc::new(file.inspect_err(|error| eprintln!("failed to open {}: {error}", path.display()))?);
        if file.has_lost_contents() {
            eprintln!("{} has no header, as after a power loss, and reads as zeros", path.display());
        }
        if file.had_damaged_header {
            eprintln!("{} had a damaged header, and was opened with a copy of it", path.display());
        }
        inode.open_file = Arc::downgrade(&file);
        Ok(file)
    }

    fn open_handle(&self, number: INodeNo) -> Result<OpenResponse> {
        let (file, handle) = (self.open_inode(number)?, self.new_handle());
        self.files.lock().insert(handle, OpenFile { failed_syncs: file.failed_syncs(), file });
        // Without this flag, each `open` invalidates the file's pages.
        Ok(OpenResponse::new(handle, FopenFlags::FOPEN_KEEP_CACHE))
    }

    fn describe(&self, number: INodeNo) -> Result<AttrResponse> {
        let mut tree = self.tree.lock();
        let metadata = match tree.inode(number).ok().and_then(|inode| inode.open_file.upgrade()) {
            Some(file) => file.stored.metadata()?,
            None => fs::symlink_metadata(tree.path(number)?)?,
        };
        Ok(AttrResponse::new(TTL, attributes(number, &metadata)?))
    }

    fn remove_entry(&self, parent: INodeNo, name: &OsStr, flags: AtFlags) -> Result<()> {
        let mut tree = self.tree.lock();
        let path = tree.path(parent)?.join(name);
        // Freeing a large file is slow. This descriptor defers that until the tree is unlocked.
        let _reference = rustix::fs::open(&path, OFlags::PATH, rustix::fs::Mode::empty());
        rustix::fs::unlinkat(CWD, &path, flags).map_err(io::Error::from)?;
        tree.detach(&(parent, name.to_owned()));
        drop(tree);
        Ok(())
    }

    fn list(&self, number: INodeNo) -> Result<Vec<(OsString, FileType)>> {
        let entries = fs::read_dir(self.tree.lock().path(number)?)?;
        let mut listing = vec![(".".into(), FileType::Directory), ("..".into(), FileType::Directory)];
        for entry in entries {
            let entry = entry?;
            listing.push((entry.file_name(), FileType::from_std(entry.file_type()?).ok_or(Errno::EIO)?));
        }
        Ok(listing)
    }
}

impl AsyncFilesystem for FileSystem {
    async fn init(&self, config: &mut KernelConfig) -> io::Result<()> {
        // Without this, the kernel invalidates a file's pages when it notices a new size.
        let added = config.add_capabilities(InitFlags::FUSE_EXPLICIT_INVAL_DATA);
        added.map_err(|_| io::Error::other("encrypted storage needs Linux 5.2 or later"))
    }

    async fn lookup(&self, _: &RequestContext, parent: INodeNo, name: &OsStr) -> Result<EntryResponse> {
        look_up(&mut self.tree.lock(), parent, name).map(entry_response)
    }

    async fn forget(&self, forgets: &[Forget]) {
        let mut tree = self.tree.lock();
        forgets.iter().for_each(|forget| tree.forget(forget.ino(), forget.nlookup()));
    }

    async fn getattr(&self, _: &RequestContext, number: INodeNo, _: Option<FileHandle>) -> Result<AttrResponse> {
        self.describe(number)
    }

    async fn setattr(
        &self,
        _: &RequestContext,
        number: INodeNo,
        changes: SetAttr,
        handle: Option<FileHandle>,
        _: bool,
    ) -> Result<AttrResponse> {
        if let Some(length) = changes.size {
            handle.map_or_else(|| self.open_inode(number), |handle| self.file(handle))?.set_length(length)?;
        }
        let tree = self.tree.lock();
        if let Some(mode) = changes.mode {
            fs::set_permissions(tree.path(number)?, Permissions::from_mode(permissions(mode)))?;
        }
        if changes.uid.or(changes.gid).is_some() {
            lchown(tree.path(number)?, changes.uid, changes.gid)?;
        }
        if changes.atime.or(changes.mtime).is_some() {
            let times =
                Timestamps { last_access: timestamp(changes.atime)?, last_modification: timestamp(changes.mtime)? };
            rustix::fs::utimensat(CWD, tree.path(number)?, &times, AtFlags::empty()).map_err(io::Error::from)?;
        }
        drop(tree);
        self.describe(number)
    }

    async fn mknod(
        &self,
        _: &RequestContext,
        parent: INodeNo,
        name: &OsStr,
        kind: FileType,
        mode: Mode,
        _: Mode,
        _: u32,
        _: Owner,
    ) -> Result<EntryResponse> {
        if kind != FileType::Socket {
            return Err(Errno::EPERM);
        }
        let (kind, mode) = (rustix::fs::FileType::Socket, permissions(mode).into());
        let create = |path: &Path| Ok(rustix::fs::mknodat(CWD, path, kind, mode, 0)?);
        add_entry(&mut self.tree.lock(), parent, name, create).map(entry_response)
    }

    async fn mkdir(
        &self,
        _: &RequestContext,
        parent: INodeNo,
        name: &OsStr,
        mode: Mode,
        _: Mode,
        _: Owner,
    ) -> Result<EntryResponse> {
        let create = |path: &Path| DirBuilder::new().mode(permissions(mode)).create(path);
        add_entry(&mut self.tree.lock(), parent, name, create).map(entry_response)
    }

    async fn create(
        &self,
        _: &RequestContext,
        parent: INodeNo,
        name: &OsStr,
        mode: Mode,
        _: Mode,
        _: OpenFlags,
        _: bool,
        _: Owner,
    ) -> Result<(EntryResponse, OpenResponse)> {
        let create =
            |path: &Path| File::options().write(true).create_new(true).mode(permissions(mode)).open(path).map(drop);
        let attributes = add_entry(&mut self.tree.lock(), parent, name, create)?;
        let opened = self.open_handle(attributes.ino).inspect_err(|_| self.tree.lock().forget(attributes.ino, 1))?;
        Ok((entry_response(attributes), opened))
    }

    /// The two names are cached separately. That suits PostgreSQL, which only links a file in order to rename it.
    async fn link(&self, _: &RequestContext, number: INodeNo, parent: INodeNo, name: &OsStr) -> Result<EntryResponse> {
        let mut tree = self.tree.lock();
        let original = tree.path(number)?;
        add_entry(&mut tree, parent, name, |path| fs::hard_link(original, path)).map(entry_response)
    }

    async fn unlink(&self, _: &RequestContext, parent: INodeNo, name: &OsStr) -> Result<()> {
        self.remove_entry(parent, name, AtFlags::empty())
    }

    async fn rmdir(&self, _: &RequestContext, parent: INodeNo, name: &OsStr) -> Result<()> {
        self.remove_entry(parent, name, AtFlags::REMOVEDIR)
    }

    async fn rename(
        &self,
        _: &RequestContext,
        parent: INodeNo,
        name: &OsStr,
        new_parent: INodeNo,
        new_name: &OsStr,
        flags: RenameFlags,
        _: Option<Owner>,
    ) -> Result<()> {
        if !flags.is_empty() {
            return Err(Errno::EINVAL);
        }
        let mut tree = self.tree.lock();
        fs::rename(tree.path(parent)?.join(name), tree.path(new_parent)?.join(new_name))?;
        if let Some(number) = tree.detach(&(parent, name.to_owned())) {
            tree.attach(number, (new_parent, new_name.to_owned()));
        }
        Ok(())
    }

    async fn open(&self, _: &RequestContext, number: INodeNo, _: OpenFlags, _: bool) -> Result<OpenResponse> {
        self.open_handle(number)
    }

    async fn release(&self, _: INodeNo, handle: FileHandle, _: OpenFlags, _: Option<LockOwner>, _: bool) -> Result<()> {
        // The file is closed after the lock is released.
        let _file = self.files.lock().remove(&handle);
        Ok(())
    }

    async fn read(
        &self,
        _: &RequestContext,
        _: INodeNo,
        handle: FileHandle,
        offset: u64,
        count: u32,
        _: OpenFlags,
        _: Option<LockOwner>,
    ) -> Result<ReadResponse> {
        Ok(ReadResponse::new(self.file(handle)?.read(offset, count)?))
    }

    async fn write(
        &self,
        _: &RequestContext,
        _: INodeNo,
        handle: FileHandle,
        offset: u64,
        data: WriteData,
        _: WriteFlags,
        _: OpenFlags,
        _: Option<LockOwner>,
    ) -> Result<u32> {
        self.file(handle)?.write(offset, &data)?;
        Ok(data.len() as u32)
    }

    async fn fsync(&self, _: &RequestContext, _: INodeNo, handle: FileHandle, only_data: bool) -> Result<()> {
        let file = self.file(handle)?;
        let result = file.sync(only_data);
        let mut files = self.files.lock();
        let open = files.get_mut(&handle).ok_or(Errno::EBADF)?;
        let reported = std::mem::replace(&mut open.failed_syncs, file.failed_syncs());
        result?;
        if reported == open.failed_syncs { Ok(()) } else { Err(Errno::EIO) }
    }

    async fn fallocate(
        &self,
        _: &RequestContext,
        _: INodeNo,
        handle: FileHandle,
        offset: u64,
        count: u64,
        flags: FallocateFlags,
    ) -> Result<()> {
        if flags.is_empty() { Ok(self.file(handle)?.allocate(offset, count)?) } else { Err(Errno::EOPNOTSUPP) }
    }

    async fn lseek(
        &self,
        _: &RequestContext,
        _: INodeNo,
        handle: FileHandle,
        offset: u64,
        whence: Whence,
    ) -> Result<u64> {
        match whence {
            Whence::Data => Ok(self.file(handle)?.next_data(offset)?),
            Whence::Hole => Ok(self.file(handle)?.next_hole(offset)?),
        }
    }

    async fn opendir(&self, _: &RequestContext, _: INodeNo, _: OpenFlags) -> Result<OpenResponse> {
        Ok(OpenResponse::new(self.new_handle(), FopenFlags::empty()))
    }

    async fn readdir(
        &self,
        _: &RequestContext,
        number: INodeNo,
        handle: FileHandle,
        offset: u64,
        mut page: DirEntListBuilder,
    ) -> Result<DirEntList> {
        // Later pages come from the same listing, so that removing files meanwhile skips none.
        if offset == 0 {
            let listing = self.list(number)?;
            self.listings.lock().insert(handle, listing);
        }
        let listings = self.listings.lock();
        for (index, (name, kind)) in
            listings.get(&handle).ok_or(Errno::EINVAL)?.iter().enumerate().skip(offset as usize)
        {
            if page.add(index as u64 + 1, name, UNKNOWN_INODE, *kind).is_err() {
                break;
            }
        }
        Ok(page.build())
    }

    async fn releasedir(&self, _: INodeNo, handle: FileHandle, _: OpenFlags) -> Result<()> {
        self.listings.lock().remove(&handle);
        Ok(())
    }

    async fn fsyncdir(&self, _: &RequestContext, number: INodeNo, _: FileHandle, _: bool) -> Result<()> {
        let directory = File::open(self.tree.lock().path(number)?)?;
        Ok(directory.sync_all()?)
    }

    async fn statfs(&self, _: &RequestContext, _: INodeNo) -> Result<StatfsResponse> {
        let disk = rustix::fs::statvfs(self.tree.lock().path(INodeNo::ROOT)?).map_err(io::Error::from)?;
        let mut usage = StatfsResponse::default();
        (usage.blocks, usage.bfree, usage.bavail) = (disk.f_blocks, disk.f_bfree, disk.f_bavail);
        (usage.files, usage.ffree) = (disk.f_files, disk.f_ffree);
        (usage.bsize, usage.frsize) = (disk.f_bsize as u32, disk.f_frsize as u32);
        Ok(usage)
    }
}
