//! The device of a volume that is attached to a running instance. The caller of each function holds the volume's lock.
//!
//! A device has a directory in the sandbox's tmpfs, with its node, its record, and the pid files of its processes. The
//! *holder* keeps the loop device open, so that its number isn't reused, or serves the [`device_file`](super::device_file).

use super::file_system::{self, FileSystem};
use super::image_file::{self, POLL_INTERVAL, ignore_missing, names_in};
use super::mount_options::MountOptions;
use super::step::{self, Destination, Driver, MountStep, Step};
use super::store::{IMAGE, NEW_IMAGE, Store, create_private_directory, is_mount_point};
use super::{IoCounters, blocking, encryption, loop_device};
use crate::host::{Host, RunningInstance};
use crate::sandbox::{find_program, has_exited, read_pid_file};
use anyhow::{Context, Result, bail, ensure};
use breakwater_compute_contract::Failure;
use breakwater_compute_contract::volumes::{Attachment, Volume};
use rustix::mount::{UnmountFlags, unmount};
use serde::{Deserialize, Serialize};
use std::fs::{self, File, Permissions};
use std::os::fd::OwnedFd;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt, chown};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;
use tokio::time::Instant;

pub const NODE: &str = "node";
pub const FUSE_PID: &str = "fuse2fs.pid";
const HOLDER_PID: &str = "holder.pid";
const RECORD: &str = "device.json";
/// How long a file system may take to write its data after it was unmounted.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(60);
/// The same while its instance runs, and so may be using it still.
const UNMOUNT_TIMEOUT: Duration = Duration::from_secs(3);
const START_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Clone, Default, Debug, Serialize, Deserialize)]
pub struct Device {
    pub volume_id: String,
    pub attachment_id: String,
    pub instance_id: String,
    /// The first process of the instance's current boot.
    pub pid: u32,
    /// As `xvdf`.
    pub name: String,
    pub aliases: Vec<String>,
    pub is_root: bool,
    /// Whether the instance's `/dev` has it.
    pub is_added: bool,
    /// The number of the loop device, if the kernel mounts this volume.
    pub number: Option<u64>,
}

/// The name of a device and its aliases. As on Amazon Linux, `/dev/sdf` and `/dev/xvdf` are the same device.
fn names_of(requested: &str) -> Result<(String, Vec<String>)> {
    let name = requested.strip_prefix("/dev/").unwrap_or(requested);
    let is_valid = (1..=32).contains(&name.len()) && name.bytes().all(|byte| byte.is_ascii_alphanumeric());
    ensure!(is_valid, "{requested:?} is not a device name");
    Ok(match name.strip_prefix("sd").or_else(|| name.strip_prefix("xvd")) {
        Some(suffix) => (format!("xvd{suffix}"), vec![format!("sd{suffix}")]),
        None => (name.to_owned(), Vec::new()),
    })
}

impl Device {
    pub fn read(store: &Store, volume_id: &str) -> Option<Device> {
        serde_json::from_slice(&fs::read(store.devices().join(volume_id).join(RECORD)).ok()?).ok()
    }

    /// It also finds a record that can't be read.
    pub fn is_recorded(store: &Store, volume_id: &str) -> bool {
        store.devices().join(volume_id).join(RECORD).exists()
    }

    pub fn all(store: &Store) -> Vec<Device> {
        names_in(&store.devices()).iter().filter_map(|id| Device::read(store, id)).collect()
    }

    pub fn path(&self, store: &Store, name: &str) -> PathBuf {
        store.devices().join(&self.volume_id).join(name)
    }

    fn save(&self, store: &Store) -> Result<()> {
        let temporary = self.path(store, "device.new");
        fs::write(&temporary, serde_json::to_vec(self)?)?;
        Ok(fs::rename(temporary, self.path(store, RECORD))?)
    }

    pub fn is_instance_running(&self, host: &Host) -> bool {
        host.running.borrow().get(&self.instance_id).is_some_and(|instance| instance.pid == self.pid)
    }

    pub async fn image(&self, host: &Host) -> Result<PathBuf> {
        Ok(encryption::plain_directory(host, &self.volume_id).await?.join(IMAGE))
    }

    /// Returns the device for this attachment and boot, and creates it if it doesn't exist.
    pub async fn open(
        host: &Host,
        volume: &Volume,
        attachment: &Attachment,
        instance: &RunningInstance,
        is_root: bool,
    ) -> Result<Device> {
        let store = Store::open(host).await?;
        let existing = Device::read(store, &volume.id);
        if let Some(device) =
            existing.filter(|device| device.attachment_id == attachment.id && device.pid == instance.pid)
        {
            return Ok(device);
        }
        close(host, &volume.id).await?;
        let (name, aliases) = names_of(&attachment.device)?;
        let mut device = Device {
            volume_id: volume.id.clone(),
            attachment_id: attachment.id.clone(),
            instance_id: instance.id.clone(),
            pid: instance.pid,
            name,
            aliases,
            is_root,
            is_added: false,
            number: None,
        };
        if let Err(error) = device.create(host, store, volume).await {
            close(host, &volume.id).await?;
            return Err(error);
        }
        Ok(device)
    }

    async fn create(&mut self, host: &Host, store: &Store, volume: &Volume) -> Result<()> {
        let path = encryption::unlock(host, volume).await?.join(IMAGE);
        let image = image_file::try_open_exclusive(&path, FLUSH_TIMEOUT).await?;
        let image = image.ok_or_else(|| Failure::retryable("the volume is still in use"))?;
        if self.is_root
            && let Err(error) = file_system::grow_unmounted(host, &image).await
        {
            tracing::warn!(volume = volume.id, error = format!("{error:#}"), "failed to grow the root file system");
        }
        create_private_directory(&store.devices().join(&volume.id))?;
        let (node, owner) = (self.path(store, NODE), host.sandbox.first_instance_id());
        let (pid_file, log) = (self.path(store, HOLDER_PID), self.path(store, "holder.log"));
        if host.sandbox.is_privileged() {
            let (target, is_direct) = (node.clone(), volume.encryption.is_none());
            let device = blocking(move || loop_device::bind(&image, &target, is_direct)).await?;
            self.number = Some(device.metadata()?.rdev());
            let program = find_program("sleep", "coreutils")?;
            let holder = Step::Daemon { program, arguments: vec!["infinity".into()], pid_file, log };
            step::run(host, &holder, device.try_clone()?.into()).await?;
            chown(&node, Some(owner), Some(owner))?;
        } else {
            drop(image);
            File::create(&node)?;
            let holder = Step::ServeFile { image: path, node: node.clone(), owner }.as_daemon(&pid_file, &log)?;
            step::run(host, &holder, Stdio::null()).await?;
            let deadline = Instant::now() + START_TIMEOUT;
            while !is_mount_point(&node) {
                if read_pid_file(&pid_file).is_none() || Instant::now() >= deadline {
                    bail!("failed to create the device: {}", fs::read_to_string(&log).unwrap_or_default().trim());
                }
                tokio::time::sleep(POLL_INTERVAL / 5).await;
            }
        }
        self.save(store)
    }

    /// Mounts the device's file system. `socket` is that of `Destination::Socket`.
    pub async fn mount(
        &self,
        host: &Host,
        options: MountOptions,
        destination: Destination,
        socket: Option<OwnedFd>,
    ) -> Result<()> {
        let store = Store::open(host).await?;
        let driver = if let Some(device_number) = self.number {
            let node = self.path(store, NODE);
            let found = blocking(move || FileSystem::read(&File::open(node)?)).await?;
            let found = found.context("wrong fs type: the device has no ext2, ext3, ext4 or XFS file system")?;
            Driver::Kernel { device_number, file_system: found.driver().to_owned() }
        } else {
            let path = self.image(host).await?;
            let image = image_file::try_open_exclusive(&path, UNMOUNT_TIMEOUT).await?;
            let image = image.context("the device is already mounted")?;
            let is_ext = matches!(FileSystem::read(&image)?, Some(FileSystem::Ext { .. }));
            ensure!(is_ext, "wrong fs type: a region without root's privileges mounts only ext2, ext3 and ext4");
            file_system::repair(host, &image).await?;
            // A process that is being started may hold a duplicate of the descriptor for a moment.
            image.unlock()?;
            Driver::Fuse {
                program: find_program("fuse2fs", "fuse2fs")?,
                image: path,
                pid_file: self.path(store, FUSE_PID),
            }
        };
        let mount = MountStep { device: self.clone(), driver, options, destination };
        step::run(host, &Step::Mount(mount), socket.map_or_else(Stdio::null, Stdio::from)).await
    }

    /// Whether a file system is mounted from the device, or a program such as mkfs has claimed it.
    pub fn is_busy(&self, store: &Store) -> bool {
        if self.number.is_none() {
            return read_pid_file(&self.path(store, FUSE_PID)).is_some();
        }
        is_claimed(&self.path(store, NODE))
    }

    /// Whether a process that serves the volume has died, so that every read and write fails. The fuse2fs of another
    /// volume than the root also exits when the instance unmounts it, and the instance can mount that volume again.
    pub fn has_failed(&self, store: &Store) -> bool {
        encryption::has_lost_process(store, &self.volume_id)
            || (self.is_root && has_exited(&self.path(store, FUSE_PID)))
    }

    pub fn io_counters(&self, store: &Store) -> Option<IoCounters> {
        if let Some(number) = self.number {
            return loop_device::io_counters(number);
        }
        let text = fs::read_to_string(format!("/proc/{}/io", read_pid_file(&self.path(store, FUSE_PID))?)).ok()?;
        let field = |name: &str| text.lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok());
        Some(IoCounters {
            reads: field("syscr:")?,
            read_bytes: field("read_bytes:")?,
            writes: field("syscw:")?,
            written_bytes: field("write_bytes:")?,
        })
    }
}

/// Whether a block device has an exclusive user.
pub fn is_claimed(node: &Path) -> bool {
    let claimed = File::options().read(true).custom_flags(libc::O_EXCL).open(node);
    claimed.is_err_and(|error| error.kind() == std::io::ErrorKind::ResourceBusy)
}

/// Gives a booted instance the device of a volume.
pub async fn attach(host: &Host, volume: &Volume, attachment: &Attachment, instance: &RunningInstance) -> Result<()> {
    let store = Store::open(host).await?;
    let mut device = Device::open(host, volume, attachment, instance, false).await?;
    if device.is_added {
        return Ok(());
    }
    let add = Step::AddDevice { device: device.clone(), node: device.path(store, NODE) };
    step::run(host, &add, Stdio::null()).await?;
    device.is_added = true;
    device.save(store)
}

/// Removes a volume's device, even one that is in use or was left incomplete. Afterwards no instance can reach the image.
pub async fn close(host: &Host, volume_id: &str) -> Result<()> {
    let store = Store::open(host).await?;
    let directory = store.devices().join(volume_id);
    if directory.exists() {
        let in_use =
            Device::read(store, volume_id).filter(|device| device.is_added && device.is_instance_running(host));
        let is_running = in_use.as_ref().is_some_and(|device| store.has_booted(&device.instance_id));
        if let Some(device) = in_use.filter(|_| is_running)
            && let Err(error) = step::run(host, &Step::RemoveDevice(device), Stdio::null()).await
        {
            tracing::warn!(
                volume = volume_id,
                error = format!("{error:#}"),
                "failed to remove a device's name, revoking it"
            );
        }
        let timeout = if is_running { UNMOUNT_TIMEOUT } else { FLUSH_TIMEOUT };
        revoke(host, &directory, timeout).await?;
        flush_or_replace(host, volume_id, timeout).await?;
        fs::remove_dir_all(&directory)?;
    }
    encryption::lock_if_unused(host, volume_id).await
}

async fn revoke(host: &Host, directory: &Path, timeout: Duration) -> Result<()> {
    let (node, holder) = (directory.join(NODE), directory.join(HOLDER_PID));
    ignore_missing(fs::remove_file(directory.join(RECORD)))?;
    if !host.sandbox.is_privileged() {
        if let Some(fuse) = step::open_recorded(&directory.join(FUSE_PID)) {
            step::wait_for_exit(fuse, timeout).await?;
        }
        step::kill(&directory.join(FUSE_PID)).await?;
        step::kill(&holder).await?;
        // This fails if nothing is mounted. If something stays mounted, the directory can't be removed.
        let _ = unmount(&node, UnmountFlags::DETACH);
        return Ok(());
    }
    if read_pid_file(&holder).is_some() {
        // The instance may have bound the node elsewhere. It must be useless before its number is reused.
        chown(&node, Some(0), Some(0))?;
        fs::set_permissions(&node, Permissions::from_mode(0o000))?;
        blocking(move || {
            let device = image_file::open(&node)?;
            // An instance that shrank its device makes this fail, and harms only its own data.
            let _ = device.sync_all();
            loop_device::free_when_closed(&device)
        })
        .await?;
    }
    step::kill(&holder).await
}

/// A loop device that is still in use can't be taken from its image. So the volume continues with a copy of the image.
async fn flush_or_replace(host: &Host, volume_id: &str, timeout: Duration) -> Result<()> {
    let store = Store::open(host).await?;
    let stored = store.directory(host, volume_id).await?.join(IMAGE);
    let plain = encryption::plain_directory(host, volume_id).await?.join(IMAGE);
    // Without its process, the plaintext can't be opened, and no device reaches the image through it.
    let is_unused = encryption::has_lost_process(store, volume_id)
        || !plain.exists()
        || image_file::try_open_exclusive(&plain, timeout).await?.is_some();
    blocking(move || {
        if !stored.exists() {
            return Ok(());
        }
        let image = image_file::open(&stored)?;
        if is_unused {
            return Ok(image.sync_all()?);
        }
        let temporary = stored.with_file_name(NEW_IMAGE);
        image_file::copy(&image, &image_file::create(&temporary)?)?;
        image_file::commit(&temporary, &stored)?;
        Ok(image.set_len(0)?)
    })
    .await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_spellings_of_a_name_give_the_same_device() {
        for requested in ["/dev/sdf", "/dev/xvdf", "xvdf"] {
            assert_eq!(names_of(requested).unwrap(), ("xvdf".to_owned(), vec!["sdf".to_owned()]));
        }
        for requested in ["", "/dev/", "/dev/../etc/passwd", "/dev/sdf,ro", "/tmp/sdf"] {
            assert!(names_of(requested).is_err(), "{requested}");
        }
    }
}
