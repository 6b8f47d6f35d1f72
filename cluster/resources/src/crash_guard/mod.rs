//! Keeps one stored record from crashing or blocking every control node in turn.
//!
//! A background task runs its work on each record through [`crate::Pass::process`]. A panic is caught there. A crash of
//! the whole process, such as a stack overflow or running out of memory, leaves a marker that the restarted node finds.
//! Both are counted in the control store. After two crashes the record is skipped and reported, until it changes or an
//! hour has passed; work that completes resets the count. After a kill from outside, the host's agent removes the markers.
//!
//! A watchdog finds work that hangs without yielding. Its thread is lost until it returns, so its record is set aside
//! at once. A record that keeps a pass waiting until the pass times out is counted like a crash.
//!
//! The guard is global to the process, as a crash is. Before [`start`] the work runs unguarded.

mod markers;
mod watchdog;

use breakwater_meta::records::{from_stored, to_stored};
use breakwater_meta::{Compare, MetaClient, MetaError, Mirror, Op, Txn};
use breakwater_types::formats::RECOVERY;
use breakwater_types::{Formats, SharedClock, faults};
use markers::Markers;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::cell::RefCell;
use std::collections::HashMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::pin::pin;
use std::sync::{Arc, OnceLock};
use std::task::Poll;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::Instant;
use watchdog::{Allowance, CHECK_INTERVAL, Watchdog};

/// Followed by the record's own key.
pub const PREFIX: &[u8] = b"cluster/crashes/";
/// The marker of [`blameless_fault_point`]. No record has this key.
const INJECTED: &[u8] = b"injected fault";
const CRASHES_MAX: u32 = 2;
const SET_ASIDE_MS: i64 = 3_600_000;
/// A node waits this long before it tries a record that has crashed, so that a crash on the previous leader is counted
/// first.
const RETRY_DELAY: Duration = Duration::from_secs(5);
const EXPIRE_INTERVAL: Duration = Duration::from_secs(5);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// For one poll of a future, which should take microseconds.
const POLL: Allowance = Allowance { cpu_time: Duration::from_secs(5), checks: 120 };
const BLOCKING: Allowance = Allowance { cpu_time: Duration::from_secs(30), checks: 600 };

static GUARD: OnceLock<Guard> = OnceLock::new();

thread_local! {
    /// The record that this thread is working on.
    static CURRENT: RefCell<Option<Arc<[u8]>>> = const { RefCell::new(None) };
}

/// Stored under [`PREFIX`].
#[derive(Debug, Default, Serialize, Deserialize)]
struct Crashes {
    count: u32,
    last_unix_ms: i64,
}

impl Crashes {
    fn is_set_aside(&self, now_unix_ms: i64) -> bool {
        self.count >= CRASHES_MAX && now_unix_ms < self.last_unix_ms + SET_ASIDE_MS
    }
}

enum Outcome {
    Crashed(Vec<u8>),
    Hung(Vec<u8>),
    Completed(Vec<u8>),
}

struct Guard {
    markers: Markers,
    watchdog: Watchdog,
    crashes: Arc<Mirror>,
    clock: SharedClock,
    outcomes: mpsc::UnboundedSender<Outcome>,
    /// When this node may next try each record that has crashed.
    retry_at: Mutex<HashMap<Vec<u8>, Instant>>,
}

fn crashes_key(key: &[u8]) -> Vec<u8> {
    [PREFIX, key].concat()
}

impl Guard {
    fn admits(&self, key: &[u8], revision: u64) -> bool {
        let stored = self.crashes.get(&crashes_key(key));
        let mut retry_at = self.retry_at.lock();
        if let Some(stored) = stored {
            let crashes: Crashes = from_stored(&stored.value).unwrap_or_default();
            if crashes.is_set_aside(self.clock.unix_ms()) && revision < stored.mod_revision {
                retry_at.remove(key);
                return false;
            }
            retry_at.entry(key.to_vec()).or_insert_with(|| Instant::now() + RETRY_DELAY);
        }
        if retry_at.get(key).is_some_and(|at| Instant::now() < *at) {
            return false;
        }
        retry_at.remove(key);
        true
    }

    /// Runs work that doesn't yield. None if it panicked.
    fn step<T>(&self, key: &Arc<[u8]>, allowance: Allowance, work: impl FnOnce() -> T) -> Option<T> {
        let _marker = self.markers.set(key);
        let _watch = self.watchdog.watch(key.clone(), allowance);
        let outer = CURRENT.replace(Some(key.clone()));
        let output = catch_unwind(AssertUnwindSafe(work));
        CURRENT.set(outer);
        output.inspect_err(|_| self.crashed(key)).ok()
    }

    fn hung(&self, key: &[u8]) {
        let record = String::from_utf8_lossy(key);
        tracing::error!(%record, "a background task hangs on this record, setting it aside");
        let _ = self.outcomes.send(Outcome::Hung(key.to_vec()));
    }

    fn crashed(&self, key: &[u8]) {
        let record = String::from_utf8_lossy(key);
        tracing::error!(%record, "a background task crashed or timed out on this record");
        self.retry_at.lock().insert(key.to_vec(), Instant::now() + RETRY_DELAY);
        // The receiver lives as long as the runtime.
        let _ = self.outcomes.send(Outcome::Crashed(key.to_vec()));
    }

    fn completed(&self, key: &[u8]) {
        if self.crashes.get(&crashes_key(key)).is_some() {
            let _ = self.outcomes.send(Outcome::Completed(key.to_vec()));
        }
    }
}

/// Lets tests crash the process, or panic, inside a task.
pub(crate) fn fault_point(name: &'static str) {
    if let Err(injected) = faults::point(name) {
        panic!("{injected}");
    }
}

/// A fault point whose crash counts against no record, not even one that another thread is working on.
pub fn blameless_fault_point(name: &'static str) -> Result<(), faults::Injected> {
    let _marker = GUARD.get().and_then(|guard| guard.markers.set(INJECTED));
    faults::point(name)
}

pub(crate) enum Guarded<T> {
    Done(T),
    Panicked,
    /// The record is set aside, or crashed a moment ago.
    Skipped,
}

/// Runs a task's work on the record that is stored under `key` at `revision`. `task` is the name of a fault point.
pub(crate) async fn guarded<F: Future>(task: &'static str, key: &[u8], revision: u64, work: F) -> Guarded<F::Output> {
    let Some(guard) = GUARD.get() else {
        return futures::FutureExt::catch_unwind(AssertUnwindSafe(work)).await.map_or(Guarded::Panicked, Guarded::Done);
    };
    if !guard.admits(key, revision) {
        return Guarded::Skipped;
    }
    let key = &Arc::from(key);
    if guard.step(key, POLL, || fault_point(task)).is_none() {
        return Guarded::Panicked;
    }
    let mut work = pin!(work);
    let guarded = std::future::poll_fn(|cx| match guard.step(key, POLL, || work.as_mut().poll(cx)) {
        Some(poll) => poll.map(Some),
        None => Poll::Ready(None),
    });
    guarded.await.inspect(|_| guard.completed(key)).map_or(Guarded::Panicked, Guarded::Done)
}

/// Runs guarded work where [`crate::Pass::process`] doesn't fit. None if the record is skipped or the work panicked.
pub async fn run<F: Future>(task: &'static str, key: &[u8], revision: u64, work: F) -> Option<F::Output> {
    match guarded(task, key, revision, work).await {
        Guarded::Done(output) => Some(output),
        Guarded::Panicked | Guarded::Skipped => None,
    }
}

/// The same as [`run`] for synchronous work.
pub fn run_blocking<T>(task: &'static str, key: &[u8], revision: u64, work: impl FnOnce() -> T) -> Option<T> {
    let Some(guard) = GUARD.get() else { return Some(work()) };
    if !guard.admits(key, revision) {
        return None;
    }
    let key = &Arc::from(key);
    guard.step(key, BLOCKING, || fault_point(task))?;
    guard.step(key, BLOCKING, work).inspect(|_| guard.completed(key))
}

pub(crate) fn current_record() -> Option<Arc<[u8]>> {
    CURRENT.with_borrow(Clone::clone)
}

/// Runs an evaluation that the work on a record has sent to this thread. Its caller handles a panic.
pub(crate) fn evaluate_for<T>(record: Option<Arc<[u8]>>, cpu_time_max: Duration, work: impl FnOnce() -> T) -> T {
    let Some((guard, key)) = GUARD.get().zip(record) else { return work() };
    let _marker = guard.markers.set(&key);
    // Only work that ignores its deadline hangs. It may wait for input for any time.
    let allowance = Allowance { cpu_time: cpu_time_max.saturating_add(POLL.cpu_time), checks: u32::MAX };
    let _watch = guard.watchdog.watch(key, allowance);
    work()
}

/// Counts the timeout of a pass against the record that it was waiting for.
pub(crate) fn timed_out(key: &[u8]) {
    if let Some(guard) = GUARD.get() {
        guard.crashed(key);
    }
}

/// Whether a record is set aside, for tasks that can give up on it.
pub fn is_set_aside(key: &[u8]) -> bool {
    let stored = GUARD.get().and_then(|guard| guard.crashes.get(&crashes_key(key)));
    stored
        .and_then(|stored| from_stored::<Crashes>(&stored.value).ok())
        .is_some_and(|crashes| crashes.count >= CRASHES_MAX)
}

/// Describes each record that is set aside, and the work that hangs on this node.
pub fn problems() -> Vec<String> {
    let Some(guard) = GUARD.get() else { return Vec::new() };
    let describe = |stored: Arc<breakwater_meta::Entry>| {
        from_stored::<Crashes>(&stored.value).ok().filter(|crashes| crashes.count >= CRASHES_MAX)?;
        Some(format!(
            "{} is set aside because its background task crashes or hangs on it; change or delete the resource, \
             or wait for the hourly retry",
            String::from_utf8_lossy(&stored.key[PREFIX.len()..]).escape_debug(),
        ))
    };
    let hangs = |key: Arc<[u8]>| format!("a background task hangs on {}", String::from_utf8_lossy(&key).escape_debug());
    let set_aside = guard.crashes.scan_prefix(PREFIX).into_iter().filter_map(describe);
    set_aside.chain(guard.watchdog.hanging().into_iter().map(hangs)).chain(breakwater_evaluation::overdue()).collect()
}

/// Starts guarding, and counts the crash that ended the previous process. `crashes` is a filled mirror of [`PREFIX`].
pub fn start(
    markers: &Path,
    meta: MetaClient,
    crashes: Arc<Mirror>,
    clock: SharedClock,
    formats: Arc<Formats>,
) -> std::io::Result<()> {
    let (markers, suspects) = Markers::open(markers)?;
    let (outcomes, receiver) = mpsc::unbounded_channel();
    let watchdog = Watchdog::default();
    let guard = GUARD.get_or_init(|| Guard { markers, watchdog, crashes, clock, outcomes, retry_at: Mutex::default() });
    if !suspects.iter().any(|key| key == INJECTED) {
        suspects.iter().for_each(|key| guard.crashed(key));
    }
    // Work that hangs may occupy every worker of the node's runtime.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.spawn(find_hangs(guard));
    let thread = std::thread::Builder::new().name("crash-guard".to_owned());
    thread.spawn(move || runtime.block_on(store_outcomes(guard, receiver, meta, formats)))?;
    Ok(())
}

async fn find_hangs(guard: &Guard) {
    loop {
        tokio::time::sleep(breakwater_net::idle::aligned(CHECK_INTERVAL)).await;
        guard.watchdog.check().iter().for_each(|key| guard.hung(key));
    }
}

async fn store_outcomes(
    guard: &Guard,
    mut outcomes: mpsc::UnboundedReceiver<Outcome>,
    meta: MetaClient,
    formats: Arc<Formats>,
) {
    loop {
        let outcome = tokio::time::timeout(EXPIRE_INTERVAL, outcomes.recv()).await;
        let stored = match outcome {
            // During an upgrade only the delay between attempts protects the region.
            _ if formats.active() < RECOVERY => Ok(()),
            Ok(Some(Outcome::Crashed(key))) => count(&meta, &guard.clock, crashes_key(&key), 1).await,
            Ok(Some(Outcome::Hung(key))) => count(&meta, &guard.clock, crashes_key(&key), CRASHES_MAX).await,
            Ok(Some(Outcome::Completed(key))) => reset(&meta, &key, vec![]).await,
            Ok(None) => return,
            Err(_timeout) => expire(&meta, &guard.crashes).await,
        };
        if let Err(e) = stored {
            tracing::warn!(error = %e, "failed to update the crash count of a record");
        }
    }
}

async fn count(meta: &MetaClient, clock: &SharedClock, key: Vec<u8>, added: u32) -> Result<(), MetaError> {
    let deadline = Instant::now() + REQUEST_TIMEOUT;
    loop {
        let stored = meta.get(&key, deadline).await?;
        let before: Crashes = stored.as_ref().and_then(|stored| from_stored(&stored.value).ok()).unwrap_or_default();
        let crashes = Crashes { count: before.count.saturating_add(added), last_unix_ms: clock.unix_ms() };
        let txn = Txn {
            compares: vec![Compare::ModRevision(key.clone(), stored.map_or(0, |stored| stored.mod_revision))],
            success: vec![Op::put(key.clone(), to_stored(&crashes).map_err(MetaError::Invalid)?)],
            failure: vec![],
        };
        if meta.txn(txn, deadline).await?.succeeded {
            return Ok(());
        }
    }
}

async fn reset(meta: &MetaClient, key: &[u8], compares: Vec<Compare>) -> Result<(), MetaError> {
    let txn = Txn { compares, success: vec![Op::Delete { key: crashes_key(key) }], failure: vec![] };
    meta.txn(txn, Instant::now() + REQUEST_TIMEOUT).await.map(|_| ())
}

/// Removes the counts of records that have been deleted.
async fn expire(meta: &MetaClient, crashes: &Mirror) -> Result<(), MetaError> {
    for stored in crashes.scan_prefix(PREFIX) {
        let key = &stored.key[PREFIX.len()..];
        if meta.get(key, Instant::now() + REQUEST_TIMEOUT).await?.is_none() {
            reset(meta, key, vec![Compare::Absent(key.to_vec())]).await?;
        }
    }
    Ok(())
}
