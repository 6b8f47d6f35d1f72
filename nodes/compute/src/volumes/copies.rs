//! Copies of a volume at one point in time.
//!
//! While the image is copied, a step suspends the writes to it. That step resumes them when its input is closed, and so
//! also when the node dies. It runs outside the sandbox, because a frozen file system can't be unmounted.

use super::device::{Device, FUSE_PID, NODE};
use super::image_file::{self, ignore_missing, names_in};
use super::step::{self, Step};
use super::store::{IMAGE, Store};
use super::{blocking, encryption, file_system, lock, loop_device};
use crate::host::Host;
use crate::sandbox::read_pid_file;
use anyhow::{Context, Result, bail, ensure};
use breakwater_compute_contract::volumes::Volume;
use rustix::process::{Signal, pidfd_send_signal};
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::AsyncReadExt;
use tokio::process::Child;

const PREFIX: &str = "copy-";
/// Exists in a device's directory while its writes are suspended.
const SUSPENDED: &str = "suspended";
const FIFREEZE: u32 = 0xC004_5877;
const FITHAW: u32 = 0xC004_5878;
const PAUSE_ATTEMPTS_MAX: usize = 500;
const PAUSE_INTERVAL: Duration = Duration::from_millis(1);

/// A sparse, raw image that reads as plaintext. It is removed when dropped, and is encrypted on disk if its volume is.
pub struct VolumeCopy {
    pub path: PathBuf,
    pub(super) stored: PathBuf,
    host: Arc<Host>,
    volume_id: String,
}

impl Drop for VolumeCopy {
    fn drop(&mut self) {
        // Without a runtime the node is stopping, and the next one removes the copy.
        let Ok(runtime) = tokio::runtime::Handle::try_current() else { return };
        let (host, id, stored) = (self.host.clone(), self.volume_id.clone(), self.stored.clone());
        runtime.spawn(async move {
            let _lock = lock(&host, &id).await;
            let removed = blocking(move || Ok(ignore_missing(fs::remove_file(stored))?)).await;
            if let Err(error) = removed.and(encryption::lock_if_unused(&host, &id).await) {
                tracing::warn!(volume = id, error = format!("{error:#}"), "failed to remove a volume's copy");
            }
        });
    }
}

/// The copies in a volume's directory.
pub fn names(directory: &Path) -> Vec<String> {
    names_in(directory).into_iter().filter(|name| name.starts_with(PREFIX)).collect()
}

/// The name prefix of this node's copies, which distinguishes them from those that an earlier node left.
fn own_prefix() -> &'static str {
    static OWN: std::sync::LazyLock<String> =
        std::sync::LazyLock::new(|| format!("{PREFIX}{:x}-", rand::random::<u64>()));
    &OWN
}

/// Copies a volume at one point in time, with a consistent file system that has everything that was synced.
pub async fn copy(host: &Arc<Host>, volume: &Volume) -> Result<VolumeCopy> {
    create(host, volume, true).await
}

/// Like [`copy`], for a caller that reads only the stored file. It works while the volume's KMS key is disabled.
pub(super) async fn copy_stored(host: &Arc<Host>, volume: &Volume) -> Result<VolumeCopy> {
    create(host, volume, false).await
}

async fn create(host: &Arc<Host>, volume: &Volume, needs_plaintext: bool) -> Result<VolumeCopy> {
    let store = Store::open(host).await?;
    let _lock = lock(host, &volume.id).await;
    let directory = store.directory(host, &volume.id).await?;
    let image = File::open(directory.join(IMAGE)).context("failed to open the volume")?;
    let name = format!("{}{:x}", own_prefix(), rand::random::<u64>());
    let device = Device::read(store, &volume.id);
    let is_unlocked = needs_plaintext || device.is_some();
    let path = if is_unlocked { encryption::unlock(host, volume).await?.join(&name) } else { directory.join(&name) };
    let copy = VolumeCopy { path, stored: directory.join(name), host: host.clone(), volume_id: volume.id.clone() };
    let target = image_file::create(&copy.stored)?;
    if let Some(device) =
        device.clone().filter(|device| device.number.is_none() && device.is_added && device.is_busy(store))
        && let Err(error) = step::run(host, &Step::Flush(device), Stdio::null()).await
    {
        tracing::warn!(
            volume = volume.id,
            error = format!("{error:#}"),
            "failed to flush volume, copying what is synced"
        );
    }
    let suspension = match &device {
        Some(device) => Some(suspend(store, device).await?),
        None => None,
    };
    let copied = blocking(move || image_file::copy(&image, &target)).await;
    if let Some((device, suspension)) = device.zip(suspension) {
        resume(store, &device, suspension).await?;
    }
    copied.context("failed to copy the volume")?;
    if is_unlocked && !host.sandbox.is_privileged() {
        file_system::repair(host, &image_file::open(&copy.path)?).await?;
    }
    Ok(copy)
}

/// Cleans up after a node that died while it had a copy. The caller holds the volume's lock.
pub async fn recover(host: &Host, volume_id: &str) -> Result<()> {
    let store = Store::open(host).await?;
    if let Some(device) = Device::read(store, volume_id).filter(|device| device.path(store, SUSPENDED).exists()) {
        resume(store, &device, suspend(store, &device).await?).await?;
    }
    let directory = store.directory(host, volume_id).await?;
    blocking(move || {
        let mut stale = names(&directory).into_iter().filter(|name| !name.starts_with(own_prefix()));
        Ok(stale.try_for_each(|name| fs::remove_file(directory.join(name)))?)
    })
    .await?;
    encryption::lock_if_unused(host, volume_id).await
}

pub(super) async fn suspend(store: &Store, device: &Device) -> Result<Child> {
    let step = match device.number {
        Some(_) => Step::Freeze { node: device.path(store, NODE) },
        None => Step::Pause { pid_file: device.path(store, FUSE_PID) },
    };
    File::create(device.path(store, SUSPENDED))?;
    let mut command = step::command(&step)?;
    let mut child =
        command.process_group(0).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
    if child.stdout.take().context("the pipe is missing")?.read_u8().await.is_err() {
        let errors = child.wait_with_output().await?.stderr;
        bail!("failed to suspend the volume's writes: {}", String::from_utf8_lossy(&errors).trim());
    }
    Ok(child)
}

pub(super) async fn resume(store: &Store, device: &Device, mut suspension: Child) -> Result<()> {
    drop(suspension.stdin.take());
    let output = suspension.wait_with_output().await?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "failed to resume the volume's writes: {}", errors.trim());
    Ok(fs::remove_file(device.path(store, SUSPENDED))?)
}

/// Reports that writes are suspended, and returns when the node has finished or died.
fn wait_for_node() {
    let mut output = io::stdout();
    if output.write_all(b".").and_then(|()| output.flush()).is_ok() {
        let _ = io::stdin().read(&mut [0]);
    }
}

/// When a session or service ends, its processes are all signalled at once. The step must still resume the writes.
fn ignore_termination() {
    for signal in [libc::SIGHUP, libc::SIGINT, libc::SIGTERM] {
        // SAFETY: Ignoring a signal installs no handler.
        #[allow(unsafe_code)]
        unsafe {
            libc::signal(signal, libc::SIG_IGN);
        }
    }
}

pub fn freeze(node: &Path) -> Result<()> {
    ignore_termination();
    image_file::open(node)?.sync_all()?;
    // A device that is unmounted, read-only or being formatted has nothing to freeze.
    let root = super::device::is_claimed(node).then(|| file_system::open_root(node).ok()).flatten();
    let Some((_, root)) = root else {
        wait_for_node();
        return Ok(());
    };
    // Writers wait during a freeze, so most data is written before it.
    let _ = rustix::fs::syncfs(&root);
    match loop_device::ioctl(&root, FIFREEZE, &[]) {
        Err(error) if error.kind() != io::ErrorKind::ResourceBusy => return Err(error.into()),
        _ => wait_for_node(),
    }
    match loop_device::ioctl(&root, FITHAW, &[]) {
        // The step of an earlier node has thawed it.
        Err(error) if error.kind() != io::ErrorKind::InvalidInput => Err(error.into()),
        _ => Ok(()),
    }
}

pub fn pause(pid_file: &Path) -> Result<()> {
    let Some((process, pid)) = step::open_recorded(pid_file).zip(read_pid_file(pid_file)) else {
        wait_for_node();
        return Ok(());
    };
    pidfd_send_signal(&process, Signal::STOP)?;
    // If it never stops between two requests, the copy is as after a loss of power, and is repaired the same way.
    for _ in 0..PAUSE_ATTEMPTS_MAX {
        std::thread::sleep(PAUSE_INTERVAL);
        match is_between_requests(pid) {
            Some(true) => break,
            Some(false) => [Signal::CONT, Signal::STOP].into_iter().try_for_each(|signal| {
                pidfd_send_signal(&process, signal).inspect(|()| std::thread::sleep(PAUSE_INTERVAL))
            })?,
            None => {}
        }
    }
    wait_for_node();
    Ok(pidfd_send_signal(&process, Signal::CONT)?)
}

/// Whether fuse2fs stopped in a system call on `/dev/fuse`. None if it hasn't stopped yet.
fn is_between_requests(pid: u32) -> Option<bool> {
    let status = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    status.rsplit_once(')').filter(|(_, fields)| fields.starts_with(" T"))?;
    let descriptor = || {
        let call = fs::read_to_string(format!("/proc/{pid}/syscall")).ok()?;
        let number = u32::from_str_radix(call.split(' ').nth(1)?.strip_prefix("0x")?, 16).ok()?;
        fs::metadata(format!("/proc/{pid}/fd/{number}")).ok()
    };
    Some(descriptor().is_some_and(|file| std::os::unix::fs::FileTypeExt::is_char_device(&file.file_type())))
}
