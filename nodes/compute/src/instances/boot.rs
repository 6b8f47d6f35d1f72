//! The node's side of a boot.

use super::cgroups::Limits;
use super::channel::{Channel, Progress, Setup, Start};
use super::init::ROOT_MOUNT_POINT;
use super::monitor::{self, Launch};
use super::processes::{BootRecord, EXIT_FILE, ProcessId, Stage};
use super::{blocking, boots_directory, consoles_directory};
use crate::host::{Host, RunningInstance};
use crate::sandbox::ids;
use crate::{agent, images, network, sessions, volumes};
use anyhow::{Context, Result, bail, ensure};
use breakwater_compute_contract::instances::Instance;
use rustix::mount::{MountFlags, mount};
use serde::Serialize;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::path::{Path, absolute};
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

const STEP_TIMEOUT: Duration = Duration::from_secs(60);
/// When the machine runs out of memory, the kernel kills processes of instances before those of nodes.
const OOM_SCORE_ADJUSTMENT: &str = "500";

/// The kernel lets a user namespace mount proc and sysfs only if it already has a mount of each with nothing hidden.
/// Containers hide parts of theirs, so this adds complete ones to the sandbox. Instances drop them when they boot.
pub fn mount_unmasked_kernel_files(run_dir: &Path) -> io::Result<()> {
    for kind in ["proc", "sysfs"] {
        let target = run_dir.join("kernel").join(kind);
        fs::create_dir_all(&target)?;
        if fs::read_dir(&target)?.next().is_none() {
            let access = if kind == "sysfs" { MountFlags::RDONLY } else { MountFlags::empty() };
            mount(kind, &target, kind, access | MountFlags::NOSUID | MountFlags::NODEV | MountFlags::NOEXEC, None)?;
        }
    }
    Ok(())
}

/// An instance's first process, waiting in its new namespaces. It exits if this is dropped.
pub struct Boot {
    channel: Arc<Channel>,
    has_agent: bool,
    pub record: BootRecord,
}

fn limits(instance: &Instance) -> Limits {
    Limits { memory_mib: instance.memory_mib, vcpus: instance.vcpus }
}

/// Sends a message and returns the response, or None if the process has closed the channel.
async fn exchange(channel: &Arc<Channel>, message: impl Serialize + Send + 'static) -> Result<Option<Progress>> {
    let channel = channel.clone();
    match blocking(move || channel.send(&message).and_then(|()| channel.receive())).await? {
        Some(Progress::Failed(reason)) => bail!(reason),
        progress => Ok(progress),
    }
}

impl Boot {
    pub async fn begin(host: &Host, instance: &Instance) -> Result<Boot> {
        let directory = boots_directory(host).join(&instance.id);
        // The files of the previous boot must not be taken for this one's.
        let _ = tokio::fs::remove_dir_all(&directory).await;
        tokio::fs::create_dir(&directory).await.with_context(|| format!("failed to create {}", directory.display()))?;
        let (stream, child_stream) = UnixStream::pair()?;
        let channel = Arc::new(Channel::with_timeout(stream, STEP_TIMEOUT)?);
        let mut command = tokio::process::Command::from(monitor::command("boot"));
        command.stdin(OwnedFd::from(child_stream)).stdout(Stdio::null()).stderr(Stdio::null());
        // The first process inherits this directory, whose path it may not be allowed to follow, and mounts it.
        let agent_directory = agent::program::directory(host).await;
        if let Some(directory) = &agent_directory {
            command.current_dir(directory);
        }
        let mut child = host.sandbox.spawn(&mut command).context("failed to start the instance's monitor")?;
        // The command holds the other side of the channel.
        drop(command);
        ensure!(child.wait().await?.success(), "failed to fork the instance's monitor");
        let mut hasher = DefaultHasher::new();
        instance.id.hash(&mut hasher);
        let launch = Launch {
            console_file: absolute(consoles_directory(host).join(&instance.id))?,
            exit_file: absolute(directory.join(EXIT_FILE))?,
            owner: host.sandbox.first_instance_id() + 1 + hasher.finish() as u32 % (ids::COUNT - 1),
            tasks_max: limits(instance).tasks_max(),
        };
        let Some(Progress::Created { monitor_pid, init_pid }) = exchange(&channel, launch).await? else {
            bail!("the instance's monitor has exited")
        };
        let record = BootRecord {
            account: instance.account.clone(),
            generation: instance.generation,
            stage: Stage::Preparing,
            monitor: ProcessId::of(monitor_pid)?,
            init: ProcessId::of(init_pid)?,
        };
        record.write(&directory)?;
        Ok(Boot { channel, has_agent: agent_directory.is_some(), record })
    }

    /// Adds the instance to `Host::running`, and returns once `/sbin/init` runs.
    pub async fn finish(self, host: &Arc<Host>, instance: &Instance) -> Result<()> {
        let (pid, root_id) = (self.record.init.pid, host.sandbox.first_instance_id());
        let (cgroup, limits) = (host.instances.cgroup(&instance.id), limits(instance));
        blocking(move || {
            let map = format!("0 {root_id} {}\n", ids::COUNT);
            for (name, value) in [("uid_map", &*map), ("gid_map", &*map), ("oom_score_adj", OOM_SCORE_ADJUSTMENT)] {
                fs::write(format!("/proc/{pid}/{name}"), value).with_context(|| format!("failed to write {name}"))?;
            }
            cgroup.create(limits, pid, root_id)
        })
        .await?;
        let running = RunningInstance { id: instance.id.clone(), account: instance.account.clone(), pid };
        host.running.send_modify(|all| drop(all.insert(running.id.clone(), running.clone())));
        let (connected, mounted) = tokio::join!(
            tokio::time::timeout(STEP_TIMEOUT, network::connect(host, &running)),
            volumes::mount_root(host, instance, &running, Path::new(ROOT_MOUNT_POINT)),
        );
        mounted?;
        connected.unwrap_or_else(|timeout| Err(timeout.into())).context("failed to connect the network")?;
        let files = [
            images::guest_files(host, instance)?,
            volumes::guest_files(host),
            agent::program::guest_files(),
            sessions::guest_files(),
        ];
        let setup = Setup::new(instance.memory_mib, self.has_agent, files.into_iter().flatten());
        let progress = exchange(&self.channel, setup).await?;
        ensure!(matches!(progress, Some(Progress::Prepared)), "the instance's first process has exited");
        volumes::attach_devices(host, &running).await.context("failed to attach volumes")?;
        exchange(&self.channel, Start).await.map(drop)
    }
}
