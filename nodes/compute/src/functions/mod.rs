//! Runs Lambda's functions.
//!
//! The [`pool`] assigns each call to an [`environment`]: a task that owns a [`process`] in namespaces of its own, serves
//! its [`runtime_api`] and collects its [`output`]. The environment's first process, [`init`], assembles a read-only
//! root from the [`runtimes`] and the function's [`code`].
//!
//! Unlike instances, environments die with the node, so nothing is recovered. Nothing runs while there are none.

mod cgroups;
mod code;
mod environment;
mod init;
mod initializations;
mod output;
mod pool;
mod process;
mod reports;
mod runtime_api;
mod runtimes;
mod storage;
mod unpack;
mod variables;

pub use init::{STEP as ENVIRONMENT_STEP, run_step as run_environment_step};
pub use runtimes::{STEP as RUNTIME_STEP, report as runtimes_report, run_step as run_runtime_step};
pub use unpack::fuzz_function_code;

use crate::host::{Control, Host};
use crate::instances::blocking;
use anyhow::{Context, Result, ensure};
use breakwater_lambda_contract::{
    Code, Failure, Invocation, Language, NodeRequest, Outcome, Readiness, Response, Runtime, Setup,
};
use breakwater_meta::records::{from_message, to_stored};
use breakwater_node::Source;
use breakwater_transport::{Handler, Inbound, Kind, Refusal};
use breakwater_types::NodeKind;
use bytes::Bytes;
use futures::future::BoxFuture;
use initializations::{Assigned, Initializations};
use parking_lot::Mutex;
use pool::{Assignment, Pool, Size};
use serde::Serialize;
use std::fs;
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OnceCell, watch};
use tokio::time::Instant;

/// The ids of a function's processes, as at AWS.
const USER_ID: u32 = 993;
const GROUP_ID: u32 = 990;
/// For processes and threads together, and for open files.
const TASKS_MAX: u64 = 1_024;
/// What an environment reserves for its code, so that none starts on a disk that is nearly full.
const CODE_DISK_MIB: u64 = 64;
/// How long a node that stops waits for running calls, and then for their output to be sent.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(4);
const OUTPUT_DELAY: Duration = Duration::from_millis(500);

#[derive(Clone, Debug)]
pub struct Settings {
    memory_mib: Option<u64>,
    pub downloads: bool,
}

impl Settings {
    pub fn read(source: &mut Source) -> Settings {
        Settings {
            memory_mib: source.optional(
                "function_memory_mib",
                "the memory that a host's functions may use together; without it, a quarter of the machine's",
            ),
            downloads: source.or(
                "runtime_downloads",
                true,
                "whether missing runtimes of functions and platforms are downloaded",
            ),
        }
    }
}

pub struct Functions {
    host: Arc<Host>,
    /// Only the node can enter it. It is emptied when the node starts.
    directory: PathBuf,
    memory_mib: u64,
    has_memory_controller: bool,
    pool: Mutex<Pool>,
    initializations: Initializations,
    code: code::Cache,
    runtimes: Arc<runtimes::Installer>,
    /// The first environment creates it.
    shared: OnceCell<process::SharedParts>,
}

/// Removes the files of the previous node's environments, and starts to accept calls.
pub async fn start(host: &Arc<Host>) -> Result<Arc<Functions>> {
    let data_dir = std::path::absolute(&host.settings.common.data_dir)?;
    let directory = data_dir.join("functions");
    let previous = directory.clone();
    if let Err(error) = blocking(move || Ok(previous.exists().then(|| fs::remove_dir_all(previous)).transpose()?)).await
    {
        tracing::warn!(%error, "failed to remove the files of previous functions, leaving them");
    }
    let machine = rustix::system::sysinfo();
    let machine_mib = (machine.totalram * u64::from(machine.mem_unit)) >> 20;
    let memory_mib = host.settings.functions.memory_mib.unwrap_or(machine_mib / 4);
    let functions = Arc::new(Functions {
        host: host.clone(),
        memory_mib,
        has_memory_controller: cgroups::has_memory_controller(host.instances.top_cgroups()),
        pool: Mutex::default(),
        initializations: Initializations::new(std::thread::available_parallelism().map_or(2, usize::from)),
        code: code::Cache::default(),
        runtimes: runtimes::Installer::new(host)?,
        shared: OnceCell::new(),
        directory,
    });
    host.control.transport.register(Kind::Functions, &[NodeKind::Control], functions.clone());
    Ok(functions)
}

/// Responds to every request with the reason why this machine can't run functions.
pub fn refuse(control: &Control, problem: &str) {
    respond_with(control, Failure::permanent(problem));
}

fn respond_with(control: &Control, failure: Failure) {
    control.transport.register(Kind::Functions, &[NodeKind::Control], Arc::new(Unavailable(failure)));
}

type Reply = Result<Bytes, (Refusal, String)>;

fn encode(result: Result<impl Serialize, Failure>) -> Reply {
    let response: Response = result.and_then(|value| to_stored(&value).map(Bytes::from).map_err(Failure::permanent));
    to_stored(&response).map(Bytes::from).map_err(|error| (Refusal::Failed, error))
}

struct Unavailable(Failure);

impl Handler for Unavailable {
    fn handle(self: Arc<Self>, _: Inbound) -> BoxFuture<'static, Reply> {
        Box::pin(async move { encode(Err::<(), _>(self.0.clone())) })
    }
}

impl Handler for Functions {
    fn handle(self: Arc<Self>, call: Inbound) -> BoxFuture<'static, Reply> {
        Box::pin(async move {
            match from_message(&call.payload).map_err(|error| (Refusal::Malformed, error))? {
                NodeRequest::Invoke(invocation) => return self.invoke(*invocation).await,
                NodeRequest::Prepare { runtime, architecture } => {
                    return encode(Ok(self.prepare(&runtime, &architecture)));
                }
                NodeRequest::Retire { account, function } => {
                    self.pool.lock().retire(&account, function.as_deref());
                    self.code.evict(&account, function.as_deref());
                }
                NodeRequest::Cancel { account, request_id } => self.pool.lock().cancel(&account, &request_id),
            }
            encode(Ok(()))
        })
    }
}

impl Functions {
    pub fn environment_count(&self) -> watch::Receiver<usize> {
        self.pool.lock().count()
    }

    fn prepare(&self, runtime: &str, architecture: &str) -> Readiness {
        let own = if cfg!(target_arch = "aarch64") { "arm64" } else { std::env::consts::ARCH };
        match Runtime::find(runtime) {
            // Interpreted code runs on either architecture, and some of the CDK's handlers always name arm64.
            Some(Runtime { language: Language::Provided, .. }) if architecture != own => {
                Readiness::Unavailable(format!("the host's architecture is {own}"))
            }
            Some(runtime) => self.runtimes.prepare(runtime),
            None => Readiness::Unavailable(format!("the host doesn't know the runtime {runtime}")),
        }
    }

    async fn invoke(self: Arc<Self>, mut invocation: Invocation) -> Reply {
        let mut setup = invocation.setup.take();
        let invocation = Arc::new(invocation);
        let room = match setup.as_deref().map(|setup| self.room_for(setup)).transpose() {
            Ok(room) => room,
            Err(error) => return encode(Err::<(), _>(Failure::permanent(error))),
        };
        let arrived = Instant::now();
        // A runbook's script doesn't wait for a slot, because only a call in the pool can be cancelled.
        let is_script = setup.as_ref().is_some_and(|setup| matches!(setup.code, Code::Inline { .. }));
        loop {
            let Assigned { assignment, response, slot } = match room.filter(|_| setup.is_some()) {
                Some(room) if !is_script => self.initializations.assign(&self.pool, &invocation, room, arrived).await,
                room => Assigned::now(&self.pool, &invocation, room),
            };
            match assignment {
                Assignment::Refused(outcome) => return encode(Ok(outcome)),
                Assignment::Warm => {}
                Assignment::Cold { id, calls } => {
                    let setup = setup.take().expect("the pool adds an environment only if there is a setup");
                    tokio::spawn(environment::run(self.clone(), id, *setup, calls, arrived, slot));
                }
            }
            // A failure would claim that the handler hasn't run.
            match response.await.map_err(|_| (Refusal::Failed, "the environment's task has failed".to_owned()))? {
                // The idle environment had just stopped.
                Ok(Outcome::NeedsSetup) => {}
                result => return encode(result),
            }
        }
    }

    /// Refuses further calls, and gives the running ones and their output some time.
    pub async fn drain(&self) {
        respond_with(&self.host.control, Failure::retryable("the node is stopping"));
        self.initializations.close();
        let mut count = self.environment_count();
        if *count.borrow() == 0 {
            return;
        }
        self.retire_environments();
        drop(tokio::time::timeout(DRAIN_TIMEOUT, count.wait_for(|count| *count == 0)).await);
        tokio::time::sleep(OUTPUT_DELAY).await;
    }

    /// Each environment stops after its current call, for example because it lacks the region's next CA.
    pub fn retire_environments(&self) {
        self.pool.lock().retire_all();
    }

    /// Functions often ask for far more than they use, and must still run on a small machine.
    fn memory_limit_mib(&self, setup: &Setup) -> u64 {
        u64::from(setup.memory_mib).min(self.memory_mib / 2)
    }

    /// The size of a `/tmp` that is in memory.
    fn tmpfs_mib(&self, storage_mib: u64) -> u64 {
        storage_mib.min(self.memory_mib / 4).max(1)
    }

    /// Returns what an environment reserves, which is all that it can use, and what all may reserve together.
    fn room_for(&self, setup: &Setup) -> Result<pool::Room> {
        let created = fs::DirBuilder::new().recursive(true).mode(0o700).create(&self.directory);
        created.context("failed to create the directory of functions")?;
        let disk = rustix::fs::statvfs(&self.directory)?;
        let capacity = Size { memory_mib: self.memory_mib, disk_mib: ((disk.f_bavail * disk.f_frsize) >> 20) / 2 };
        let mut size = Size { memory_mib: self.memory_limit_mib(setup), disk_mib: CODE_DISK_MIB };
        if self.host.sandbox.is_privileged() {
            size.disk_mib += u64::from(setup.storage_mib);
        } else {
            size.memory_mib += self.tmpfs_mib(setup.storage_mib.into());
        }
        let room = pool::Room { size, capacity };
        ensure!(room.fits_alone(), "the host has too little free disk space for the function's code and /tmp");
        Ok(room)
    }
}

fn random_name() -> String {
    hex::encode(rand::random::<[u8; 16]>())
}
