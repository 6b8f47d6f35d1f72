//! The steps that mount file systems and devices for an instance. Each runs in a process with a single thread.

use super::device::Device;
use super::image_file::{self, POLL_INTERVAL, ignore_missing};
use super::loop_device;
use super::mount_options::MountOptions;
use super::step::{Destination, Driver, MountStep, record_child};
use crate::sandbox::unshare;
use anyhow::{Context, Result, bail, ensure};
use breakwater_requirements::programs;
use rustix::fs::{AtFlags, CWD, Gid, Mode, OFlags, StatxAttributes, StatxFlags, Uid, statx};
use rustix::mount::{
    FsMountFlags, FsOpenFlags, MountAttrFlags, MountFlags, MountPropagationFlags, MoveMountFlags, OpenTreeFlags,
    UnmountFlags, fsconfig_create, fsconfig_set_flag, fsconfig_set_string, fsmount, fsopen, mount, mount_bind,
    mount_change, move_mount, open_tree, unmount,
};
use rustix::net::{SendAncillaryBuffer, SendAncillaryMessage, SendFlags, sendmsg};
use rustix::thread::{LinkNameSpaceType, UnshareFlags, move_into_link_name_space};
use std::collections::VecDeque;
use std::fs::{self, File, Permissions};
use std::io::{self, IoSlice, Read, Seek};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt, symlink};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

/// A step covers this directory with a tmpfs, in a mount namespace of its own.
const SCRATCH: &str = "/dev";
const MOUNT_POINT: &str = "/dev/.volume";
/// The directory of an instance's device nodes. Each is a mount, so under the device's own name it would look mounted to
/// scripts that search the mount table.
const NODES: &str = "/dev/volumes";
const FUSE_OPTIONS: &str =
    "no_default_opts,fakeroot,allow_other,default_permissions,auto_cache,negative_timeout=1,subtype=ext4";
/// Version 3 of libfuse refuses these options. With it, fuse2fs behaves as if it had them.
const FUSE_2_OPTIONS: &str = ",use_ino,big_writes";
const FLUSH_ENTRIES_MAX: usize = 10_000;
const MOUNT_TABLE_BYTES_MAX: u64 = 4 << 20;

/// The namespaces of an instance.
struct Namespaces {
    user: File,
    mount: File,
}

impl Namespaces {
    fn open(pid: u32) -> Result<Namespaces> {
        let open = |name: &str| File::open(format!("/proc/{pid}/ns/{name}")).context("the instance isn't running");
        Ok(Namespaces { user: open("user")?, mount: open("mnt")? })
    }

    /// Gives up all privileges but those of the instance's root.
    fn enter_user(&self) -> Result<()> {
        rustix::thread::set_thread_groups(&[]).context("failed to drop groups")?;
        move_into_link_name_space(self.user.as_fd(), Some(LinkNameSpaceType::User))
            .context("failed to enter the instance")
    }

    fn enter_mount(&self) -> Result<()> {
        move_into_link_name_space(self.mount.as_fd(), Some(LinkNameSpaceType::Mount))
            .context("failed to enter the instance's mounts")
    }
}

/// After entering an instance's namespaces, this makes paths resolve with no permissions but those of its root.
fn use_root_ids() -> Result<()> {
    rustix::thread::set_thread_res_gid(Gid::ROOT, Gid::ROOT, Gid::ROOT)?;
    Ok(rustix::thread::set_thread_res_uid(Uid::ROOT, Uid::ROOT, Uid::ROOT)?)
}

pub fn mount_volume(step: &MountStep) -> Result<()> {
    let instance = Namespaces::open(step.device.pid)?;
    let source = Path::new(SCRATCH).join(&step.device.name);
    unshare(UnshareFlags::NEWNS)?;
    mount_change("/", MountPropagationFlags::PRIVATE | MountPropagationFlags::REC)?;
    let tree = match &step.driver {
        Driver::Kernel { device_number, file_system } => {
            create_scratch()?;
            // The instance's mount table shows this path.
            loop_device::create_node(&source, *device_number)?;
            mount_with_kernel(&instance, &source, file_system, &step.options)?
        }
        Driver::Fuse { program, image, pid_file } => {
            let (image, pid_file) = (image_file::open(image)?, pid_file.as_path());
            image.try_lock().context("the device is already mounted")?;
            mount_with_fuse(&instance, &source, program, image, File::create(pid_file)?, &step.options)?
        }
    };
    let mut attributes = MountAttrFlags::empty();
    attributes.set(MountAttrFlags::MOUNT_ATTR_RDONLY, step.options.is_read_only);
    attributes.set(MountAttrFlags::MOUNT_ATTR_NOSUID, step.options.no_setuid);
    attributes.set(MountAttrFlags::MOUNT_ATTR_NOEXEC, step.options.no_exec);
    // fuse2fs mounts with `nosuid`, under which sudo would fail.
    set_attributes(&tree, attributes, MountAttrFlags::MOUNT_ATTR_NOSUID.difference(attributes), None)?;
    match &step.destination {
        Destination::Path(target) => instance.enter_mount().and_then(|()| attach(&tree, target)),
        Destination::Socket => send(&tree),
    }
}

fn create_scratch() -> Result<()> {
    mount("scratch", SCRATCH, "tmpfs", MountFlags::empty(), c"mode=755")?;
    fs::create_dir(MOUNT_POINT)?;
    Ok(fs::set_permissions(MOUNT_POINT, Permissions::from_mode(0o777))?)
}

/// Mounts a block device without attaching it anywhere. A file system that is already mounted is shared.
pub fn mount_detached(source: &Path, file_system: &str, options: &MountOptions) -> Result<OwnedFd> {
    let context = fsopen(file_system, FsOpenFlags::FSOPEN_CLOEXEC);
    let context = context.with_context(|| format!("the machine's kernel lacks {file_system}"))?;
    fsconfig_set_string(&context, "source", source)?;
    // The image could otherwise ask for a kernel panic. XFS would refuse a UUID that another instance has mounted.
    let required = if file_system == "xfs" { "nouuid" } else { "errors=remount-ro" };
    let read_only = options.is_read_only.then_some("ro");
    for option in [required].into_iter().chain(read_only).chain(options.driver.iter().map(String::as_str)) {
        let accepted = match option.split_once('=') {
            Some((key, value)) => fsconfig_set_string(&context, key, value),
            None => fsconfig_set_flag(&context, option),
        };
        accepted.with_context(|| format!("{file_system} has no option {option}"))?;
    }
    fsconfig_create(&context).context("bad option or bad superblock, or the device is busy")?;
    let mut attributes = MountAttrFlags::MOUNT_ATTR_NODEV;
    attributes.set(MountAttrFlags::MOUNT_ATTR_NOATIME, options.no_access_times);
    Ok(fsmount(&context, FsMountFlags::FSMOUNT_CLOEXEC, attributes)?)
}

fn mount_with_kernel(
    instance: &Namespaces,
    source: &Path,
    file_system: &str,
    options: &MountOptions,
) -> Result<OwnedFd> {
    let tree = mount_detached(source, file_system, options)?;
    set_attributes(&tree, MountAttrFlags::MOUNT_ATTR_IDMAP, MountAttrFlags::empty(), Some(&instance.user))
        .context("failed to map the volume's owners, which needs Linux 5.12")?;
    attach(&tree, Path::new(MOUNT_POINT))?;
    // Copying a mount into a less privileged namespace locks its flags. Without that, the instance could remove `nodev`
    // and use device nodes that it has written into its image.
    instance.enter_user()?;
    unshare(UnshareFlags::NEWNS)?;
    clone_mount(Path::new(MOUNT_POINT))
}

/// fuse2fs runs as the instance's root, where the instance can't see it. It exits when its file system is unmounted.
fn mount_with_fuse(
    instance: &Namespaces,
    source: &Path,
    program: &Path,
    image: File,
    pid_file: File,
    options: &MountOptions,
) -> Result<OwnedFd> {
    let has_fuse_2 = programs::check(program, &["-V"], "fuse2fs")?.contains("FUSE library version: 2.");
    let devices = ["/dev/fuse", "/dev/null"].map(|path| clone_mount(Path::new(path)).map(|tree| (path, tree)));
    create_scratch()?;
    for device in devices {
        let (path, tree) = device?;
        File::create(path)?;
        attach(&tree, Path::new(path))?;
    }
    let mut log = image_file::create(Path::new("/dev/.log"))?;
    instance.enter_user()?;
    unshare(UnshareFlags::NEWNS)?;
    // The kernel checks permissions, because fuse2fs knows no supplementary groups.
    let access = if options.is_read_only { "ro" } else { "rw" };
    let older_options = if has_fuse_2 { FUSE_2_OPTIONS } else { "" };
    let fuse_options = format!("{access},{FUSE_OPTIONS}{older_options},fsname={}", source.display());
    let mut command = Command::new(program);
    command.args(["/proc/self/fd/0", MOUNT_POINT, "-f", "-s", "-o", &fuse_options]);
    command.env_clear().current_dir("/").uid(0).gid(0).process_group(0);
    let mut child = command.stdin(image).stdout(log.try_clone()?).stderr(log.try_clone()?).spawn()?;
    record_child(&child, pid_file)?;
    // FUSE refuses requests of this process, whose user isn't mapped in the instance, so this must not cause one.
    let attributes = || statx(CWD, MOUNT_POINT, AtFlags::STATX_DONT_SYNC, StatxFlags::empty());
    while !attributes()?.stx_attributes.contains(StatxAttributes::MOUNT_ROOT) {
        if child.try_wait()?.is_some() {
            let mut message = String::new();
            log.rewind()?;
            log.take(1_024).read_to_string(&mut message)?;
            bail!("fuse2fs failed: {}", message.trim());
        }
        std::thread::sleep(POLL_INTERVAL / 5);
    }
    // fuse2fs needs its mount point and the machine's files until it serves its first request.
    use_root_ids()?;
    rustix::fs::statfs(MOUNT_POINT).context("fuse2fs failed to start")?;
    let tree = clone_mount(Path::new(MOUNT_POINT))?;
    unmount(MOUNT_POINT, UnmountFlags::DETACH)?;
    // fuse2fs parses what the instance has written, so it loses its view of the machine's files.
    mount_bind(MOUNT_POINT, MOUNT_POINT)?;
    std::env::set_current_dir(MOUNT_POINT)?;
    rustix::process::pivot_root(".", ".").context("failed to confine fuse2fs")?;
    unmount(".", UnmountFlags::DETACH)?;
    Ok(tree)
}

/// Mounts a file or a directory in another place too, with further restrictions.
pub fn bind_mount(source: &Path, target: &Path, restrictions: MountAttrFlags) -> Result<()> {
    let tree = clone_mount(source)?;
    set_attributes(&tree, restrictions, MountAttrFlags::empty(), None)?;
    attach(&tree, target)
}

fn clone_mount(path: &Path) -> Result<OwnedFd> {
    // A user namespace may copy a directory only with the mounts below it.
    let flags = OpenTreeFlags::OPEN_TREE_CLONE | OpenTreeFlags::OPEN_TREE_CLOEXEC | OpenTreeFlags::AT_RECURSIVE;
    let tree = open_tree(CWD, path, flags);
    tree.with_context(|| format!("failed to bind {}", path.display()))
}

fn attach(tree: &OwnedFd, target: &Path) -> Result<()> {
    let moved = move_mount(tree, "", CWD, target, MoveMountFlags::MOVE_MOUNT_F_EMPTY_PATH);
    moved.with_context(|| format!("failed to mount at {}", target.display()))
}

fn set_attributes(
    tree: &OwnedFd,
    set: MountAttrFlags,
    clear: MountAttrFlags,
    user_namespace: Option<&File>,
) -> io::Result<()> {
    // `struct mount_attr`: the flags to set and to clear, the propagation, and the user namespace.
    let attributes =
        [set.bits().into(), clear.bits().into(), 0, user_namespace.map_or(0, |file| file.as_raw_fd() as u64)];
    // SAFETY: The kernel only reads the path and the attributes, whose size it is given.
    #[allow(unsafe_code)]
    let result = unsafe {
        let (path, size) = (c"".as_ptr(), size_of_val(&attributes));
        let flags = libc::AT_EMPTY_PATH | libc::AT_RECURSIVE;
        libc::syscall(libc::SYS_mount_setattr, tree.as_raw_fd(), path, flags, attributes.as_ptr(), size)
    };
    if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

fn send(tree: &OwnedFd) -> Result<()> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let (mut control, descriptors) = (SendAncillaryBuffer::new(&mut space), [tree.as_fd()]);
    ensure!(control.push(SendAncillaryMessage::ScmRights(&descriptors)), "the control buffer is too small");
    sendmsg(io::stdin(), &[IoSlice::new(b" ")], &mut control, SendFlags::NOSIGNAL)?;
    Ok(())
}

pub fn add_device(device: &Device, node: &Path) -> Result<()> {
    let (instance, tree) = (Namespaces::open(device.pid)?, clone_mount(node)?);
    instance.enter_user()?;
    instance.enter_mount()?;
    use_root_ids()?;
    remove_names(device)?;
    let path = Path::new(NODES).join(&device.volume_id);
    fs::create_dir_all(NODES)?;
    File::create_new(&path).with_context(|| format!("failed to create {}", path.display()))?;
    attach(&tree, &path)?;
    Ok(names(device).try_for_each(|name| symlink(&path, name))?)
}

/// Becomes the instance's root, and returns where the device is mounted, the latest mount first.
fn enter_and_find_mounts(device: &Device) -> Result<Vec<PathBuf>> {
    let own_process = rustix::fs::open("/proc/self", OFlags::PATH | OFlags::CLOEXEC, Mode::empty())?;
    let instance = Namespaces::open(device.pid)?;
    instance.enter_user()?;
    instance.enter_mount()?;
    let table = rustix::fs::openat(own_process, "mounts", OFlags::RDONLY | OFlags::CLOEXEC, Mode::empty())?;
    use_root_ids()?;
    let mut text = Vec::new();
    File::from(table).take(MOUNT_TABLE_BYTES_MAX).read_to_end(&mut text)?;
    let (text, prefix) = (String::from_utf8_lossy(&text), format!("/dev/{} ", device.name));
    let targets = text.lines().rev().filter_map(|line| line.strip_prefix(&prefix)?.split(' ').next());
    Ok(targets.map(|target| target.replace("\\040", " ").into()).collect())
}

pub fn remove_device(device: &Device) -> Result<()> {
    for target in enter_and_find_mounts(device)? {
        // A mount that stays behind is cut off from the image afterwards.
        let _ = unmount(target, UnmountFlags::DETACH | UnmountFlags::NOFOLLOW);
    }
    remove_names(device)
}

/// Makes fuse2fs write its cached blocks. It does that only for a file that is open for writing, so this finds any.
pub fn flush_fuse(device: &Device) -> Result<()> {
    let Some(root) = enter_and_find_mounts(device)?.pop() else { return Ok(()) };
    let (number, mut directories, mut entries) = (fs::metadata(&root)?.dev(), VecDeque::from([root]), 0);
    while let Some(directory) = directories.pop_front() {
        for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
            entries += 1;
            ensure!(entries < FLUSH_ENTRIES_MAX, "no file can be opened for writing");
            let Some(metadata) = entry.metadata().ok().filter(|metadata| metadata.dev() == number) else { continue };
            let open =
                || File::options().write(true).custom_flags(libc::O_NOFOLLOW | libc::O_NONBLOCK).open(entry.path());
            if metadata.is_dir() {
                directories.push_back(entry.path());
            } else if metadata.is_file() && open().and_then(|file| file.sync_all()).is_ok() {
                return Ok(());
            }
        }
    }
    Ok(())
}

fn remove_names(device: &Device) -> Result<()> {
    let node = Path::new(NODES).join(&device.volume_id);
    // This fails if nothing is mounted. If something stays mounted, the file can't be removed.
    let _ = unmount(&node, UnmountFlags::DETACH | UnmountFlags::NOFOLLOW);
    Ok(names(device).chain([node]).try_for_each(|path| ignore_missing(fs::remove_file(path)))?)
}

fn names(device: &Device) -> impl Iterator<Item = PathBuf> {
    device.aliases.iter().chain([&device.name]).map(|name| Path::new("/dev").join(name))
}
