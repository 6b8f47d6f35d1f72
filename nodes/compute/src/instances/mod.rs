//! Boots, supervises and stops instances.
//!
//! In the node, each instance has a [`reconciler`] task that carries out what [`plan`] decides. Outside the node, each
//! boot has two processes: the instance's [`init`], and its parent, the [`monitor`]. Both outlive the node, which finds
//! them again by their [`processes::BootRecord`].

mod admin;
mod boot;
mod boot_delay;
mod cgroups;
mod channel;
mod console;
mod init;
mod metrics;
mod monitor;
mod plan;
mod processes;
mod reconciler;
pub mod trial;
mod volume_failures;

pub use cgroups::{check as check_cgroup, remove_listed as remove_cgroups};
pub use channel::Channel;
pub use init::drop_descriptors_and_keys;
pub use monitor::{fork, own_pid, probe as check_namespaces, run_step};

use crate::host::Host;
use crate::sandbox::Sandbox;
use anyhow::{Context, Result};
use breakwater_compute_contract::instances::{Instance, InstanceQuery};
use breakwater_compute_contract::{Failure, Response};
use breakwater_meta::records::to_stored;
use breakwater_node::{Pages, Source};
use breakwater_supervisor::cgroups::Hierarchies;
use cgroups::{Cgroup, Cgroups};
use parking_lot::Mutex;
use plan::Observed;
use reconciler::{Handle, Reconciler};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::task::JoinSet;

/// The first argument of the program when it runs [`run_step`].
pub const STEP: &str = "instance";

#[derive(Clone, Debug)]
pub struct Settings {
    pub memory_mib: u64,
    pub vcpus: u32,
    shutdown_timeout: Duration,
}

impl Settings {
    pub fn read(source: &mut Source) -> Settings {
        Settings {
            memory_mib: source.or(
                "instance_memory_mib",
                65_536,
                "the memory that the types of a host's instances may add up to",
            ),
            vcpus: source.or(
                "instance_vcpus",
                128,
                "the virtual CPUs that the types of a host's instances may add up to",
            ),
            shutdown_timeout: Duration::from_secs(source.or(
                "instance_shutdown_timeout_s",
                120,
                "how long an instance may take to shut down before it is killed",
            )),
        }
    }
}

#[derive(Default)]
pub struct State {
    cgroups: OnceLock<Cgroups>,
    /// By instance id.
    handles: Mutex<BTreeMap<String, Arc<Handle>>>,
    /// The reconcilers that [`recover`] has created and [`run`] has yet to start.
    recovered: Mutex<Vec<Reconciler>>,
    is_shutting_down: AtomicBool,
    exported: metrics::Exported,
}

impl State {
    fn cgroup(&self, id: &str) -> Cgroup {
        self.cgroups.get().expect("recovery has set up the cgroups").of_instance(id)
    }

    /// The host's top cgroups. Recovery removes every child that isn't a running instance.
    pub fn top_cgroups(&self) -> &Hierarchies {
        &self.cgroups.get().expect("recovery has set up the cgroups").0
    }

    fn handles(&self) -> Vec<Arc<Handle>> {
        self.handles.lock().values().cloned().collect()
    }
}

/// It has a directory for each instance, with the files that describe its current boot.
fn boots_directory(host: &Host) -> PathBuf {
    host.settings.common.run_dir.join("instances")
}

/// It has a file for each instance.
fn consoles_directory(host: &Host) -> PathBuf {
    host.settings.common.data_dir.join("consoles")
}

pub async fn blocking<T: Send + 'static>(work: impl FnOnce() -> Result<T> + Send + 'static) -> Result<T> {
    tokio::task::spawn_blocking(work).await?
}

/// Fails with what the machine lacks. It must be quick and leave nothing behind.
pub fn check(settings: &crate::settings::Settings, sandbox: &Sandbox) -> Result<()> {
    monitor::probe()?;
    cgroups::discover(&settings.common.run_dir, sandbox.is_privileged()).map(drop)
}

/// Finds the instances that outlived the previous node, fills `Host::running`, and registers admin actions and metrics.
pub async fn recover(host: &Arc<Host>, pages: &Pages) -> Result<()> {
    admin::register(host, pages);
    pages.register(|registry| registry.register_collector(Box::new(host.instances.exported.clone())));
    let host = host.clone();
    blocking(move || {
        let (run_dir, is_privileged) = (&host.settings.common.run_dir, host.sandbox.is_privileged());
        if is_privileged && let Err(error) = boot::mount_unmasked_kernel_files(run_dir) {
            tracing::warn!(%error, "failed to mount proc and sysfs, instances can't boot if these are masked");
        }
        let cgroups = Cgroups::set_up(&host.name.to_string(), run_dir, is_privileged)?;
        let cgroups = host.instances.cgroups.get_or_init(|| cgroups);
        let mut recovered = Vec::new();
        for id in file_names(&boots_directory(&host))? {
            match Reconciler::recover(&host, &id) {
                Some(reconciler) => recovered.push(reconciler),
                None => fs::remove_dir_all(boots_directory(&host).join(id))?,
            }
        }
        cgroups.remove_all_except(&host.running.borrow().keys().cloned().collect());
        let running: Vec<String> = host.running.borrow().keys().cloned().collect();
        for id in running.iter().filter(|id| cgroups.of_instance(id).is_frozen()) {
            // The routers haven't started yet, so there is nothing to wait for.
            drop(crate::network::set_lost(&host, id, true));
        }
        let current: BTreeSet<String> = host.view.all::<Instance>().into_iter().map(|record| record.id).collect();
        for id in file_names(&consoles_directory(&host))? {
            if !current.contains(&id) && !host.running.borrow().contains_key(&id) {
                console::remove(&consoles_directory(&host).join(id));
            }
        }
        *host.instances.recovered.lock() = recovered;
        Ok(())
    })
    .await
}

/// Creates the directory if it is missing.
fn file_names(directory: &Path) -> Result<Vec<String>> {
    let entries = fs::create_dir_all(directory).and_then(|()| fs::read_dir(directory));
    let entries = entries.with_context(|| directory.display().to_string())?;
    Ok(entries.flatten().filter_map(|entry| entry.file_name().into_string().ok()).collect())
}

/// Reconciles until the node stops. If it returns, the node restarts.
pub async fn run(host: Arc<Host>) -> Result<()> {
    let mut tasks = JoinSet::new();
    tasks.spawn(metrics::run(host.clone()));
    tasks.spawn(volume_failures::run(host.clone()));
    for reconciler in std::mem::take(&mut *host.instances.recovered.lock()) {
        tasks.spawn(reconciler.run());
    }
    let mut changed = host.view.mirror.changed();
    loop {
        for record in host.view.all::<Instance>() {
            if record.host == host.name && !host.instances.handles.lock().contains_key(&record.id) {
                tasks.spawn(Reconciler::new(&host, record.account, record.id).run());
            }
        }
        tokio::select! {
            result = changed.changed() => result?,
            Some(result) = tasks.join_next() => result?,
        }
    }
}

pub async fn answer(host: &Arc<Host>, query: InstanceQuery) -> Response {
    let host = host.clone();
    let encoded = blocking(move || match query {
        InstanceQuery::ConsoleOutput { id } => {
            let exists = host.instances.handles.lock().contains_key(&id);
            let output = if exists { console::read(&consoles_directory(&host).join(id))? } else { Vec::new() };
            to_stored(&console::with_plain_line_ends(&output)).map_err(anyhow::Error::msg)
        }
        InstanceQuery::Health => to_stored(&health(&host)).map_err(anyhow::Error::msg),
    });
    encoded.await.map(Into::into).map_err(Failure::retryable)
}

/// Whether an instance has booted, and is neither shutting down nor being killed.
pub fn is_up(host: &Host, id: &str) -> bool {
    host.instances.handles.lock().get(id).is_some_and(|handle| matches!(*handle.observed.borrow(), Observed::Up(_)))
}

/// An instance that is between two boots is missing, unless it has lost a volume.
fn health(host: &Host) -> BTreeMap<String, bool> {
    let check = |handle: Arc<Handle>| {
        let observed = *handle.observed.borrow();
        match observed {
            _ if handle.failed_boot.lock().is_some() => Some((handle.id.clone(), false)),
            Observed::Up(_) => Some((handle.id.clone(), !host.instances.cgroup(&handle.id).is_frozen())),
            Observed::Killed(_) => Some((handle.id.clone(), false)),
            _ => None,
        }
    };
    host.instances.handles().into_iter().filter_map(check).collect()
}
