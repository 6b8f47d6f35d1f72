//! The node's side of an environment's processes: it starts, measures and kills them.

use super::cgroups::{self, Cgroup};
use super::code::{self, Tree};
use super::init::{Exit, Launch, STEP};
use super::storage::Storage;
use super::{Functions, random_name, runtime_api, variables};
use crate::instances::{Channel, blocking};
use crate::network::{self, EnvironmentLink};
use crate::sandbox::{OWN_PROGRAM, ids, open_process, watch_readable};
use anyhow::{Context, Result, ensure};
use breakwater_lambda_contract::{Invocation, Language, Runtime, Setup};
use breakwater_supervisor::cgroups::Hierarchies;
use rustix::process::{Signal, pidfd_send_signal};
use std::fs::{self, Permissions};
use std::io::PipeWriter;
use std::net::TcpListener;
use std::os::fd::OwnedFd;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::unix::AsyncFd;
use tokio::process::Command;
use tokio::time::Instant;

const CODE_TIMEOUT: Duration = Duration::from_secs(120);
const CHANNEL_TIMEOUT: Duration = Duration::from_secs(30);
/// Functions have user ids from this part of the range of instances, which instances rarely use.
const FIRST_OWNER: u32 = ids::COUNT / 2;
const OWNERS: u64 = 16_384;
/// How often the memory of a running function is measured where no cgroup limits it.
const MEASURE_INTERVAL: Duration = Duration::from_millis(20);

/// What all environments of the node have in common.
pub struct SharedParts {
    cgroups: Hierarchies,
    /// The node's copy of a file, its path in environments, and the only language that needs it.
    files: Vec<(PathBuf, &'static str, Option<Language>)>,
    /// The kernel has limits for each user, so the hosts of a machine should start at different ids.
    owner_offset: u64,
}

impl SharedParts {
    fn create(functions: &Functions) -> Result<SharedParts> {
        let bundle = fs::read(functions.runtimes.cache.root.join("etc/ssl/certs/ca-certificates.crt"))?;
        let mut files = Vec::new();
        let mut add = |target, content: &[u8], language| {
            let path = functions.directory.join(random_name());
            files.push((path.clone(), target, language));
            fs::write(&path, content).and_then(|()| fs::set_permissions(&path, Permissions::from_mode(0o644)))
        };
        let cgroups = cgroups::create_parent(functions.host.instances.top_cgroups(), functions.memory_mib)?;
        for (target, content) in network::environment_files(&functions.host, &bundle)? {
            add(target, &content, None)?;
        }
        for (language, target, content) in variables::BOOTSTRAPS {
            add(target, content.as_bytes(), Some(language))?;
        }
        if !functions.has_memory_controller {
            tracing::warn!("the memory controller is not writable, functions' memory is limited only by polling");
        }
        Ok(SharedParts { cgroups, files, owner_offset: rand::random_range(0..OWNERS) })
    }
}

/// What an environment is started with.
pub struct Start<'a> {
    pub id: u64,
    pub runtime: Runtime,
    pub setup: &'a Setup,
    pub invocation: &'a Arc<Invocation>,
    pub log_stream: &'a str,
    pub output: PipeWriter,
}

/// The processes exit when this is dropped, but only [`Process::stop`] removes their cgroups for certain.
pub struct Process {
    init: AsyncFd<OwnedFd>,
    /// It becomes readable when the runtime has exited.
    channel: AsyncFd<OwnedFd>,
    pub cgroup: Arc<Cgroup>,
    limit_bytes: u64,
    measured_peak_bytes: u64,
    /// When to call [`Process::exceeds_memory`]. None if the cgroup enforces the limit and reports the peak.
    pub measure_at: Option<Instant>,
    _link: EnvironmentLink,
    _code: Vec<(Arc<Tree>, &'static str)>,
}

impl Process {
    /// Also returns the listener of the Runtime API.
    pub async fn start(functions: &Arc<Functions>, start: Start<'_>) -> Result<(Process, TcpListener)> {
        let Start { id, runtime, setup, invocation, log_stream, output } = start;
        let host = &functions.host;
        // If this start times out, the next one still finds the code in the cache.
        let code = code::prepare(functions.clone(), invocation.clone(), setup.clone());
        let code = tokio::spawn(tokio::time::timeout(CODE_TIMEOUT, code));
        let owned = functions.clone();
        let shared = functions.shared.get_or_try_init(|| blocking(move || SharedParts::create(&owned))).await?;
        let storage = Storage::prepare(functions, setup.storage_mib.into()).await?;
        let code = code.await???;

        let memory_mib = functions.memory_limit_mib(setup);
        let storage_mib = storage.memory_mib();
        let account = shared.cgroups.join(invocation.account.as_str());
        let total_mib = functions.memory_mib;
        let cgroup = blocking(move || Cgroup::create(account, total_mib, memory_mib, storage_mib));
        let (cgroup, (channel, pid)) = tokio::try_join!(cgroup, spawn_init(functions, output))?;
        let init = watch_readable(open_process(pid)?)?;
        let (subnets, groups) =
            setup.vpc.as_ref().map(|vpc| (&vpc.subnet_ids[..], &vpc.security_group_ids[..])).unwrap_or_default();
        let link = network::attach_environment(host, pid, &invocation.account, subnets, groups).await?;
        let listener = link.namespace().run(|| TcpListener::bind(runtime_api::ADDRESS)).await?;

        let cache = &functions.runtimes.cache;
        let mut mounts: Vec<_> = code.iter().map(|(tree, target)| (tree.path.clone(), (*target).to_owned())).collect();
        mounts.extend(cache.mounts(runtime));
        let files = shared.files.iter().filter(|(.., language)| language.is_none_or(|only| only == runtime.language));
        mounts.extend(files.map(|(path, target, _)| (path.clone(), (*target).to_owned())));
        let network_variables = network::environment_variables(host, &invocation.account);
        let uses_system = cache.uses_system(runtime);
        let launch = Launch {
            root: cache.root.clone(),
            mounts,
            storage,
            unified_cgroup: cgroup.paths.unified.clone(),
            legacy_cgroups: cgroup.paths.legacy.clone(),
            owner: host.sandbox.first_instance_id() + FIRST_OWNER + ((shared.owner_offset + id) % OWNERS) as u32,
            command: variables::command(runtime, setup),
            variables: variables::variables(runtime, uses_system, setup, invocation, log_stream, network_variables),
        };
        // The message fits the socket's buffer, so this doesn't block.
        channel.send(&launch)?;
        channel.0.set_nonblocking(true)?;
        let process = Process {
            init,
            channel: watch_readable(channel.0.into())?,
            limit_bytes: memory_mib << 20,
            measured_peak_bytes: 0,
            measure_at: (storage_mib > 0 || cgroup.peak_bytes().is_none()).then(Instant::now),
            cgroup: Arc::new(cgroup),
            _link: link,
            _code: code,
        };
        Ok((process, listener))
    }

    /// It can be cancelled.
    pub async fn exited(&self) -> Exit {
        let receive = async {
            self.channel.readable().await?.retain_ready();
            Channel(self.channel.get_ref().try_clone()?.into()).receive()
        };
        // Without a message, the first process itself was killed.
        receive.await.ok().flatten().unwrap_or(Exit::Signal(libc::SIGKILL))
    }

    pub async fn exceeds_memory(&mut self) -> bool {
        let cgroup = self.cgroup.clone();
        let limit_bytes = self.limit_bytes;
        let bytes = blocking(move || Ok(cgroup.measure_bytes(limit_bytes))).await.unwrap_or(0);
        self.measured_peak_bytes = self.measured_peak_bytes.max(bytes);
        self.measure_at = Some(Instant::now() + MEASURE_INTERVAL);
        bytes > limit_bytes
    }

    pub fn peak_mib(&self) -> u64 {
        let peak_bytes = self.cgroup.peak_bytes().filter(|_| self.measure_at.is_none());
        peak_bytes.unwrap_or(self.measured_peak_bytes).min(self.limit_bytes).div_ceil(1 << 20)
    }

    pub fn kill(&self) {
        // It may have exited.
        let _ = pidfd_send_signal(self.init.get_ref(), Signal::KILL);
    }

    pub async fn stop(self) {
        self.kill();
        // The first process of a namespace exits last.
        drop(self.init.readable().await);
        tokio::task::spawn_blocking(move || drop(self));
    }
}

/// Returns the channel to a first process that waits in its new namespaces, and its id.
async fn spawn_init(functions: &Functions, output: PipeWriter) -> Result<(Channel, u32)> {
    let (stream, child_stream) = UnixStream::pair()?;
    let channel = Channel::with_timeout(stream, CHANNEL_TIMEOUT)?;
    let mut command = Command::new(OWN_PROGRAM);
    // Huge pages would add megabytes to each first process.
    command.arg0("compute-node").arg(STEP).env_clear().env("MIMALLOC_ALLOW_THP", "0");
    command.stdin(OwnedFd::from(child_stream)).stdout(output.try_clone()?).stderr(output);
    let host = functions.host.clone();
    let (mut child, channel, pid) = blocking(move || {
        let child = host.sandbox.spawn(&mut command).context("failed to start the environment's first process")?;
        // The command holds the other side of the channel.
        drop(command);
        let pid: Option<u32> = channel.receive()?;
        Ok((child, channel, pid))
    })
    .await?;
    ensure!(child.wait().await?.success(), "failed to create the environment's namespaces");
    Ok((channel, pid.context("the environment's first process has exited")?))
}
