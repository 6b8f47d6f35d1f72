//! Background tasks of control nodes, and their runner.
//!
//! A task does one pass at a time. The runner owns the rest: leadership, the interval, a timeout, back-off after a
//! failure, recovery from a panic, fresh state for each term, `/status` and metrics.

mod expiry;
mod outbox;
mod pass;
mod rest;
mod status;

pub use expiry::{Expire, Expiring};
pub use outbox::{Delivered, Delivery, Envelope, Outbox};
pub use pass::{Pass, RecordScan};
pub use status::{TaskMetrics, TaskStatus};

use crate::crash_guard;
use breakwater_aws::AwsError;
use breakwater_meta::{MetaClient, MetaError, Mirror};
use breakwater_net::idle;
use breakwater_runtime::stuck;
use futures::FutureExt;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use pass::Shared;
use rest::Rest;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

const LEADERSHIP_INTERVAL: Duration = Duration::from_millis(250);
/// How late a resting task that wakes on a mirror may notice its first record, while other records change.
const FIRST_RECORD_DELAY_MAX: Duration = Duration::from_millis(250);
const NEXT_TERM_DELAY: Duration = Duration::from_millis(100);
/// The delay after the first failed pass. It doubles up to the task's interval, or up to [`RETRY_DELAY_MAX`] if that is
/// longer.
const RETRY_DELAY: Duration = Duration::from_millis(250);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(5);

/// Why a pass, or the work on a record, failed. Either is retried.
#[derive(Debug, thiserror::Error)]
pub enum TaskError {
    #[error(transparent)]
    Store(#[from] MetaError),
    #[error(transparent)]
    Service(#[from] AwsError),
    #[error("{0}")]
    Other(String),
}

impl TaskError {
    pub fn other(cause: impl std::fmt::Display) -> TaskError {
        TaskError::Other(cause.to_string())
    }
}

pub trait Task: Send + Sync + 'static {
    /// As `rds.failover`. It appears in logs, `/status` and metrics.
    const NAME: &'static str;
    /// The time from the end of one pass to the start of the next. A multiple of 250 ms may be shortened by up to
    /// 250 ms, so that tasks share wake-ups.
    const INTERVAL: Duration;
    /// The time before the first pass of a term, if the interval isn't shorter. With a long interval alone, a task
    /// would never run while leaders change often.
    const FIRST_DELAY: Duration = Duration::from_secs(60);
    /// A pass that takes longer is dropped, with its state.
    const TIMEOUT: Duration = Duration::from_secs(600);
    /// Whether it runs only on the leader of the control store. A pass isn't interrupted when the leader changes, so
    /// its writes need comparisons.
    const LEADER_ONLY: bool = true;

    /// Key prefixes in the control store. If any are given, the task rests while none of them has a record, except for the
    /// first pass of a term and for a while after the last record was deleted.
    const RECORDS: &'static [&'static [u8]] = &[];
    /// What passes remember. It starts as the default in each term, and after a panic or a timeout.
    type State: Default + Send;

    /// A mirror whose changes start a pass before the interval is over.
    fn wakes_on(&self) -> Option<&Mirror> {
        None
    }

    fn run_once(&self, pass: &Pass, state: &mut Self::State) -> impl Future<Output = Result<(), TaskError>> + Send;
}

/// Returns this node's term if it leads the control store.
#[derive(Clone)]
pub struct Leadership(pub Arc<dyn Fn() -> Option<u64> + Send + Sync>);

impl Leadership {
    pub fn is_leader(&self) -> bool {
        self.0().is_some()
    }
}

/// A task with its state and without its type, so that the runner is compiled once.
trait Runnable: Send {
    fn run<'r>(&'r mut self, pass: &'r Pass) -> BoxFuture<'r, Result<(), TaskError>>;
    fn reset(&mut self);
}

impl<T: Task> Runnable for (T, T::State) {
    fn run<'r>(&'r mut self, pass: &'r Pass) -> BoxFuture<'r, Result<(), TaskError>> {
        Box::pin(async { self.0.run_once(pass, &mut self.1).await })
    }

    fn reset(&mut self) {
        self.1 = T::State::default();
    }
}

/// The tasks of one node.
#[derive(Clone)]
pub struct Tasks {
    meta: MetaClient,
    leadership: Leadership,
    /// One poll of the leadership serves all tasks that wait for it.
    term: watch::Receiver<Option<u64>>,
    leader_changed: Arc<Notify>,
    all: Arc<Mutex<Vec<Arc<Shared>>>>,
}

impl Tasks {
    pub fn start(meta: MetaClient, leadership: Leadership) -> Tasks {
        let (sender, term) = watch::channel(None);
        let (current, leader_changed) = (leadership.0.clone(), Arc::new(Notify::new()));
        let changed = leader_changed.clone();
        tokio::spawn(async move {
            while !sender.is_closed() {
                let now = current();
                sender.send_if_modified(|term| std::mem::replace(term, now) != now);
                // Either outcome starts the next poll.
                let _ = tokio::time::timeout(idle::aligned(LEADERSHIP_INTERVAL), changed.notified()).await;
            }
        });
        Tasks { meta, leadership, term, leader_changed, all: Arc::default() }
    }

    /// Polls the leadership now instead of at the end of the interval.
    pub fn notify_leader_changed(&self) {
        self.leader_changed.notify_one();
    }

    pub fn leadership(&self) -> &Leadership {
        &self.leadership
    }

    /// Runs a task as long as the node runs.
    pub fn spawn<T: Task>(&self, task: T) {
        let schedule = Schedule {
            interval: T::INTERVAL,
            first_delay: T::FIRST_DELAY,
            timeout: T::TIMEOUT,
            term: T::LEADER_ONLY.then(|| self.term.clone()),
            changes: task.wakes_on().map(Mirror::changed),
            rest: Rest::new(self.meta.clone(), T::RECORDS),
        };
        tokio::spawn(schedule.run(Box::new((task, T::State::default())), self.register(T::NAME)));
    }

    /// Runs one pass now, and waits for its workers. It is for tests.
    pub async fn run_once<T: Task>(&self, task: &T, state: &mut T::State) -> Result<TaskStatus, TaskError> {
        let shared = Arc::new(Shared::new(T::NAME, self.meta.clone(), self.leadership.clone()));
        let pass = Pass::new(shared.clone());
        task.run_once(&pass, state).await?;
        pass.finish(true);
        shared.wait_for_workers().await;
        Ok(shared.status.lock().clone())
    }

    fn register(&self, name: &'static str) -> Arc<Shared> {
        let shared = Arc::new(Shared::new(name, self.meta.clone(), self.leadership.clone()));
        self.all.lock().push(shared.clone());
        shared
    }

    /// Cancels this node's workers of the records whose keys are selected, and returns how many were running. A worker
    /// ends at its next await, so repeat the call until it returns 0.
    pub fn cancel_workers(&self, select: &dyn Fn(&[u8]) -> bool) -> usize {
        self.all.lock().iter().map(|shared| shared.cancel_workers(select)).sum()
    }

    pub fn statuses(&self) -> Vec<TaskStatus> {
        self.all.lock().iter().map(|shared| shared.status.lock().clone()).collect()
    }

    /// Describes what needs an operator: unreadable records, and tasks that panicked or timed out in their last pass.
    pub fn problems(&self) -> Vec<String> {
        self.statuses().iter().flat_map(TaskStatus::problems).collect()
    }
}

struct Schedule {
    interval: Duration,
    first_delay: Duration,
    timeout: Duration,
    /// None if the task runs on every node.
    term: Option<watch::Receiver<Option<u64>>>,
    changes: Option<watch::Receiver<u64>>,
    rest: Rest,
}

async fn changed<T>(receiver: Option<&mut watch::Receiver<T>>) {
    if let Some(receiver) = receiver
        && receiver.changed().await.is_ok()
    {
        return;
    }
    std::future::pending().await
}

impl Schedule {
    async fn run(mut self, mut task: Box<dyn Runnable>, shared: Arc<Shared>) {
        loop {
            let term = match &mut self.term {
                Some(term) => match term.wait_for(Option::is_some).await {
                    Ok(term) => *term,
                    // The runtime is shutting down.
                    Err(_) => return,
                },
                None => None,
            };
            shared.status.lock().active = true;
            self.run_term(term, &mut *task, &shared).await;
            shared.status.lock().deactivate();
            task.reset();
            tokio::time::sleep(NEXT_TERM_DELAY).await;
        }
    }

    /// Returns when the term is over. Without a term, it never returns.
    async fn run_term(&mut self, term: Option<u64>, task: &mut dyn Runnable, shared: &Arc<Shared>) {
        let mut delay = if term.is_some() { self.interval.min(self.first_delay) } else { Duration::ZERO };
        let mut failures: u32 = 0;
        let mut may_rest = false;
        loop {
            if may_rest && self.rest.is_due().await {
                self.wait_for_records(delay).await;
            } else {
                self.wait(delay, failures == 0).await;
            }
            if term.is_some() && shared.leadership.0() != term {
                return;
            }
            let pass = Pass::new(shared.clone());
            let succeeded = self.supervise(task, &pass, shared).await;
            let next_delay = pass.finish(succeeded);
            may_rest = succeeded;
            failures = if succeeded { 0 } else { failures.saturating_add(1) };
            delay = match failures {
                0 => next_delay.unwrap_or(self.interval),
                _ => (RETRY_DELAY * (1 << (failures - 1).min(16))).min(self.interval.max(RETRY_DELAY_MAX)),
            };
        }
    }

    /// Waits for the task's first record, or a change of leadership.
    async fn wait_for_records(&mut self, delay: Duration) {
        let check_interval = if self.changes.is_some() { FIRST_RECORD_DELAY_MAX } else { delay };
        tokio::select! {
            () = self.rest.wait(check_interval) => {}
            () = changed(self.term.as_mut()) => {}
        }
    }

    /// Waits for the delay, a change of leadership, or a change in the task's mirror.
    async fn wait(&mut self, delay: Duration, wakes_on_changes: bool) {
        tokio::select! {
            () = tokio::time::sleep(idle::aligned(delay)) => {}
            () = changed(self.term.as_mut()) => {}
            () = changed(self.changes.as_mut().filter(|_| wakes_on_changes)) => {}
        }
    }

    /// Runs one pass and records its outcome. Returns whether it succeeded.
    async fn supervise(&self, task: &mut dyn Runnable, pass: &Pass, shared: &Shared) -> bool {
        let started = Instant::now();
        let work = AssertUnwindSafe(async {
            crash_guard::fault_point("task.pass");
            let name = shared.status.lock().name;
            stuck::named(stuck::Work::Task(name), task.run(pass)).await
        });
        let outcome = tokio::time::timeout(self.timeout, work.catch_unwind()).await;
        if outcome.is_err() {
            pass.blame_timeout(self.timeout);
        }
        let is_aborted = !matches!(outcome, Ok(Ok(_)));
        if is_aborted {
            task.reset();
        }
        let mut status = shared.status.lock();
        status.passes += 1;
        status.last_pass_ms = u64::try_from(started.elapsed().as_millis()).unwrap_or(u64::MAX);
        status.is_aborted = is_aborted;
        status.last_error = match outcome {
            Ok(Ok(result)) => result.err().map(|e| e.to_string()),
            // The panic's message is in the log. It stays out of the status, which needs no credentials.
            Ok(Err(_)) => {
                status.panics += 1;
                Some("panicked".to_owned())
            }
            Err(_) => Some(format!("timed out after {:?}", self.timeout)),
        };
        let Some(error) = status.last_error.clone() else { return true };
        status.failures += 1;
        tracing::warn!(task = status.name, error, "background task failed, will retry");
        false
    }
}
