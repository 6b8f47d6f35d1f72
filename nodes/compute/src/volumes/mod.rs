//! The volumes of this host, and their devices in instances.

use crate::host::*;
use anyhow::Result;
use breakwater_compute_contract::instances::Instance;
use breakwater_compute_contract::volumes::Volume;
use breakwater_node::Source;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The first argument of the program when it runs [`run_step`].
pub const STEP: &str = "volume";

pub fn run_step(_arguments: &[String]) -> Result<()> {
    todo!()
}

#[derive(Clone, Debug)]
pub struct Settings {}

impl Settings {
    pub fn read(_source: &mut Source) -> Settings {
        Settings {}
    }
}

#[derive(Default)]
pub struct State {}

/// Fails with what the machine lacks. It must be quick and leave nothing behind.
pub fn check(_settings: &crate::settings::Settings, _sandbox: &crate::sandbox::Sandbox) -> Result<()> {
    Ok(())
}

/// Reconciles until the node stops. If it returns, the node restarts.
pub async fn run(_host: Arc<Host>) -> Result<()> {
    std::future::pending().await
}

/// Mounts the root volume at `target` in the mount namespace of an instance's first process, which waits and still has
/// the node's root directory. All volumes of the instance are `Ready`, and it is in `Host::running`. An error that has a
/// retryable `Failure` in its chain is worth retrying.
pub async fn mount_root(
    _host: &Arc<Host>,
    _record: &Instance,
    _instance: &RunningInstance,
    _target: &Path,
) -> Result<()> {
    todo!()
}

/// Adds the devices of attached volumes, once the instance has its own root directory, `/dev` and `/run`, and before
/// systemd starts.
pub async fn attach_devices(_host: &Arc<Host>, _instance: &RunningInstance) -> Result<()> {
    todo!()
}

/// Flushes and closes an instance's volumes after its last process has exited, or after a failed boot. It is idempotent.
pub async fn release(_host: &Arc<Host>, _instance_id: &str) -> Result<()> {
    todo!()
}

/// The programs that make `mount` and its relatives work in an instance.
pub fn guest_files(_host: &Host) -> Vec<GuestFile> {
    Vec::new()
}

#[derive(Clone, Copy, Default)]
pub struct IoCounters {
    pub reads: u64,
    pub read_bytes: u64,
    pub writes: u64,
    pub written_bytes: u64,
}

/// The totals of an instance's volumes. They may start again from zero.
pub fn io_counters(_host: &Host, _instance_id: &str) -> IoCounters {
    IoCounters::default()
}

/// A sparse, raw image that reads as plaintext. It is removed when dropped, and is encrypted on disk if its volume is.
pub struct VolumeCopy {
    pub path: PathBuf,
}

/// Copies a volume at one point in time, with a consistent file system that has everything that was synced.
pub async fn copy(_host: &Arc<Host>, _volume: &Volume) -> Result<VolumeCopy> {
    todo!()
}
