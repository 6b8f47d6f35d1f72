//! A node's two runtimes.
//!
//! The workers run requests and background tasks. The priority runtime runs only Raft, the transport and health checks, so
//! a worker that computes or blocks for long doesn't cost a leader. `tokio::spawn` stays on the runtime of its caller.
//!
//! In a process without [`Runtimes`], such as a test, both are the current runtime.

use std::io;
use std::sync::OnceLock;
use std::time::Duration;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::task::{JoinError, JoinHandle};
use tokio_util::task::AbortOnDropHandle;

const SHUTDOWN_TIMEOUT: Duration = Duration::from_millis(250);

static WORKERS: OnceLock<Handle> = OnceLock::new();
static PRIORITY: OnceLock<Handle> = OnceLock::new();

pub struct Runtimes {
    pub workers: Runtime,
    priority: Runtime,
}

impl Runtimes {
    /// Call it once in a process.
    pub fn start(worker_threads: usize) -> io::Result<Runtimes> {
        let workers = Builder::new_multi_thread().worker_threads(worker_threads).enable_all().build()?;
        let priority_threads = (worker_threads / 2).max(1);
        let priority = Builder::new_multi_thread()
            .worker_threads(priority_threads)
            .thread_name("priority")
            .enable_all()
            .build()?;
        WORKERS.get_or_init(|| workers.handle().clone());
        PRIORITY.get_or_init(|| priority.handle().clone());
        Ok(Runtimes { workers, priority })
    }

    pub fn shutdown(self) {
        self.workers.shutdown_timeout(SHUTDOWN_TIMEOUT);
        self.priority.shutdown_timeout(SHUTDOWN_TIMEOUT);
    }
}

pub fn workers() -> Handle {
    WORKERS.get().cloned().unwrap_or_else(Handle::current)
}

fn spawn_on<F>(runtime: &OnceLock<Handle>, task: F) -> JoinHandle<F::Output>
where
    F: Future<Output: Send> + Send + 'static,
{
    match runtime.get() {
        Some(runtime) => runtime.spawn(task),
        None => tokio::spawn(task),
    }
}

/// The task must not block, and its work must not depend on users' input.
pub fn spawn_priority<F: Future<Output: Send> + Send + 'static>(task: F) -> JoinHandle<F::Output> {
    spawn_on(&PRIORITY, task)
}

pub fn spawn_worker<F: Future<Output: Send> + Send + 'static>(task: F) -> JoinHandle<F::Output> {
    spawn_on(&WORKERS, task)
}

/// Like [`spawn_worker`], but the task is cancelled when its caller stops waiting.
pub async fn run_on_workers<F: Future<Output: Send> + Send + 'static>(task: F) -> Result<F::Output, JoinError> {
    AbortOnDropHandle::new(spawn_worker(task)).await
}
