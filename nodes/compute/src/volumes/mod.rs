//! The volumes of this host, and their devices in instances.
//!
//! A volume is a sparse raw image in the [`store`]. While it is attached to a running instance it has a [`device`]. With
//! root's privileges that is a loop device, whose file system the kernel mounts. Without them, FUSE provides both.
//!
//! What is open is recorded in a tmpfs of the sandbox, so these records survive the node and die with the host. All
//! work on a volume happens under its lock, and every step can be repeated.

mod copies;
mod device;
mod device_file;
mod encryption;
mod file_system;
mod guest;
mod image_file;
mod loop_device;
mod mount_options;
mod mounting;
pub mod moves;
pub mod pauses;
mod reconcile;
pub mod region_backup;
mod requests;
mod step;
mod store;
pub mod trial;

pub use copies::{VolumeCopy, copy};
pub use file_system::fuzz_volume;
pub use guest::guest_files;
pub use image_file::copy as copy_image;
pub use loop_device::bind as bind_loop_device;
pub use mounting::bind_mount;
pub use step::{STEP, run_program, run_step};

use crate::host::{Host, RunningInstance};
use crate::sandbox::check_program;
use anyhow::{Context, Result};
use breakwater_compute_contract::instances::Instance;
use breakwater_compute_contract::volumes::{Attachment, AttachmentState, Volume};
use breakwater_node::Source;
use device::Device;
use mount_options::MountOptions;
use parking_lot::Mutex;
use std::collections::{BTreeSet, HashMap};
use std::fs::File;
use std::path::Path;
use std::sync::{Arc, Weak};
use step::Destination;
use store::Store;
use tokio::sync::{OnceCell, OwnedMutexGuard};

const GIB: u64 = 1 << 30;

#[derive(Clone, Debug)]
pub struct Settings {
    pool_gib: Option<u32>,
    reserve_gib: u32,
}

impl Settings {
    pub fn read(source: &mut Source) -> Settings {
        Settings {
            pool_gib: source.optional(
                "volume_pool_gib",
                "the disk space that a host's volumes may use together; without it, a quarter of what is free",
            ),
            reserve_gib: source.or("volume_reserve_gib", 2, "no volume is created while less disk space is free"),
        }
    }
}

#[derive(Default)]
pub struct State {
    store: OnceCell<Store>,
    locks: Mutex<HashMap<String, Weak<tokio::sync::Mutex<()>>>>,
    listeners: requests::Listeners,
}

/// Waits for exclusive access to a volume.
async fn lock(host: &Host, id: &str) -> OwnedMutexGuard<()> {
    let mutex = {
        let mut locks = host.volumes.locks.lock();
        locks.retain(|_, mutex| mutex.strong_count() > 0);
        let mutex = locks.get(id).and_then(Weak::upgrade).unwrap_or_default();
        locks.insert(id.to_owned(), Arc::downgrade(&mutex));
        mutex
    };
    mutex.lock_owned().await
}

async fn blocking<T: Send + 'static>(work: impl FnOnce() -> Result<T> + Send + 'static) -> Result<T> {
    tokio::task::spawn_blocking(work).await?
}

/// Returns a result for each thing that the machine needs. It must be quick and leave nothing behind.
pub fn check(is_privileged: bool) -> Vec<Result<()>> {
    let tools = [("e2fsck", &["-V"][..]), ("mke2fs", &["-V"]), ("debugfs", &["-V"]), ("resize2fs", &[])];
    let mut results = Vec::from(tools.map(|(name, arguments)| check_program(name, arguments, "e2fsprogs").map(drop)));
    if is_privileged {
        results.push(loop_device::check());
    } else {
        let fuse = File::options().read(true).write(true).open("/dev/fuse");
        results.push(check_program("fuse2fs", &["-V"], "fuse2fs").map(drop));
        results.push(fuse.map(drop).context("without root's privileges, volumes need access to /dev/fuse"));
    }
    results
}

/// Reconciles until the node stops. If it returns, the node restarts.
pub async fn run(host: Arc<Host>) -> Result<()> {
    reconcile::run(host).await
}

fn attached_to(host: &Host, instance: &RunningInstance) -> Vec<(Volume, Attachment)> {
    let volumes = host.view.of_account::<Volume>(&instance.account).into_iter();
    let attached = volumes.filter_map(|volume| volume.attachment.clone().map(|attachment| (volume, attachment)));
    attached.filter(|(volume, attachment)| volume.host == host.name && attachment.instance_id == instance.id).collect()
}

/// Mounts the root volume at `target` in the mount namespace of an instance's first process, which waits and still has
/// the node's root directory. All volumes of the instance are `Ready`, and it is in `Host::running`. An error that has a
/// retryable `Failure` in its chain is worth retrying.
pub async fn mount_root(host: &Arc<Host>, record: &Instance, instance: &RunningInstance, target: &Path) -> Result<()> {
    // A replaced root volume is still detaching under the same name.
    let is_root = |one: &Attachment| one.device == record.root_device && one.state == AttachmentState::Attached;
    let root = attached_to(host, instance).into_iter().find(|(_, attachment)| is_root(attachment));
    let (volume, attachment) = root.with_context(|| format!("no volume is attached at {}", record.root_device))?;
    let _lock = lock(host, &volume.id).await;
    let device = Device::open(host, &volume, &attachment, instance, true).await?;
    let destination = Destination::Path(std::path::absolute(target)?);
    device.mount(host, MountOptions::default(), destination, None).await
}

/// Adds the devices of attached volumes, once the instance has its own root directory, `/dev` and `/run`, and before
/// systemd starts.
pub async fn attach_devices(host: &Arc<Host>, instance: &RunningInstance) -> Result<()> {
    // From here on the reconciler adds devices too, so no attachment is missed.
    Store::open(host).await?.set_booted(instance)?;
    requests::listen(host, instance)?;
    for (volume, attachment) in attached_to(host, instance) {
        if !matches!(attachment.state, AttachmentState::Detaching { .. }) {
            let _lock = lock(host, &volume.id).await;
            let attached = device::attach(host, &volume, &attachment, instance).await;
            attached.with_context(|| format!("failed to attach {}", volume.id))?;
        }
    }
    Ok(())
}

/// Flushes and closes an instance's volumes after its last process has exited, or after a failed boot. It is idempotent.
pub async fn release(host: &Arc<Host>, instance_id: &str) -> Result<()> {
    let store = Store::open(host).await?;
    store.clear_booted(instance_id)?;
    requests::stop_listening(host, instance_id);
    for id in Device::all(store).into_iter().filter(|device| device.instance_id == instance_id).map(|d| d.volume_id) {
        let _lock = lock(host, &id).await;
        if Device::read(store, &id).is_some_and(|device| device.instance_id == instance_id) {
            device::close(host, &id).await?;
        }
    }
    Ok(())
}

/// The instances that have lost a volume, each with the first process of the boot that has lost it. It blocks.
pub fn failed_boots(host: &Host) -> BTreeSet<(String, u32)> {
    let Some(store) = host.volumes.store.get() else { return BTreeSet::new() };
    let failed = Device::all(store).into_iter().filter(|device| device.has_failed(store));
    failed.map(|device| (device.instance_id, device.pid)).collect()
}

#[derive(Clone, Copy, Default)]
pub struct IoCounters {
    pub reads: u64,
    pub read_bytes: u64,
    pub writes: u64,
    pub written_bytes: u64,
}

/// The totals of an instance's volumes. They may start again from zero.
pub fn io_counters(host: &Host, instance_id: &str) -> IoCounters {
    let Some(store) = host.volumes.store.get() else { return IoCounters::default() };
    let devices = Device::all(store).into_iter().filter(|device| device.instance_id == instance_id);
    devices.filter_map(|device| device.io_counters(store)).fold(IoCounters::default(), |sum, next| IoCounters {
        reads: sum.reads + next.reads,
        read_bytes: sum.read_bytes + next.read_bytes,
        writes: sum.writes + next.writes,
        written_bytes: sum.written_bytes + next.written_bytes,
    })
}
