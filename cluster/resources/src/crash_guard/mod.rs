//! Keeps one stored record from crashing every control node in turn.
//!
//! A background task runs its work on each record through [`crate::Pass::process`]. A panic is caught there. A crash of
//! the whole process, such as a stack overflow or running out of memory, leaves a marker that the restarted node finds.
//! Both are counted in the control store. After two crashes the record is skipped and reported, until it changes or an
//! hour has passed; work that completes resets the count.
//!
//! The guard is global to the process, as a crash is. Before [`start`] the work runs unguarded.

mod markers;

use breakwater_meta::records::{from_stored, to_stored};
use breakwater_meta::{Compare, MetaClient, MetaError, Mirror, Op, Txn};
use breakwater_types::formats::RECOVERY;
use breakwater_types::{Formats, SharedClock, faults};
use markers::Markers;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::HashMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::pin::pin;
use std::sync::{Arc, OnceLock};
use std::task::Poll;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::Instant;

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

static GUARD: OnceLock<Guard> = OnceLock::new();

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
    Completed(Vec<u8>),
}

struct Guard {
    markers: Markers,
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
    fn step<T>(&self, key: &[u8], work: impl FnOnce() -> T) -> Option<T> {
        let _marker = self.markers.set(key);
        catch_unwind(AssertUnwindSafe(work)).inspect_err(|_| self.crashed(key)).ok()
    }

    fn crashed(&self, key: &[u8]) {
        tracing::error!(record = %String::from_utf8_lossy(key), "a background task crashed on this record");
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
    if guard.step(key, || fault_point(task)).is_none() {
        return Guarded::Panicked;
    }
    let mut work = pin!(work);
    let guarded = std::future::poll_fn(|cx| match guard.step(key, || work.as_mut().poll(cx)) {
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
    guard.step(key, || fault_point(task))?;
    guard.step(key, work).inspect(|_| guard.completed(key))
}

/// Whether a record is set aside, for tasks that can give up on it.
pub fn is_set_aside(key: &[u8]) -> bool {
    let stored = GUARD.get().and_then(|guard| guard.crashes.get(&crashes_key(key)));
    stored
        .and_then(|stored| from_stored::<Crashes>(&stored.value).ok())
        .is_some_and(|crashes| crashes.count >= CRASHES_MAX)
}

/// Describes each record that is set aside.
pub fn problems() -> Vec<String> {
    let Some(guard) = GUARD.get() else { return Vec::new() };
    let describe = |stored: Arc<breakwater_meta::Entry>| {
        let crashes = from_stored::<Crashes>(&stored.value).ok().filter(|crashes| crashes.count >= CRASHES_MAX)?;
        Some(format!(
            "{} is set aside after crashing its background task {} times; change or delete the resource, or wait for the hourly retry",
            String::from_utf8_lossy(&stored.key[PREFIX.len()..]).escape_debug(),
            crashes.count
        ))
    };
    guard.crashes.scan_prefix(PREFIX).into_iter().filter_map(describe).collect()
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
    let guard = GUARD.get_or_init(|| Guard { markers, crashes, clock, outcomes, retry_at: Mutex::default() });
    if !suspects.iter().any(|key| key == INJECTED) {
        suspects.iter().for_each(|key| guard.crashed(key));
    }
    tokio::spawn(store_outcomes(guard, receiver, meta, formats));
    Ok(())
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
            Ok(Some(Outcome::Crashed(key))) => count(&meta, &guard.clock, crashes_key(&key)).await,
            Ok(Some(Outcome::Completed(key))) => reset(&meta, &key, vec![]).await,
            Ok(None) => return,
            Err(_timeout) => expire(&meta, &guard.crashes).await,
        };
        if let Err(e) = stored {
            tracing::warn!(error = %e, "failed to update the crash count of a record");
        }
    }
}

async fn count(meta: &MetaClient, clock: &SharedClock, key: Vec<u8>) -> Result<(), MetaError> {
    let deadline = Instant::now() + REQUEST_TIMEOUT;
    loop {
        let stored = meta.get(&key, deadline).await?;
        let before: Crashes = stored.as_ref().and_then(|stored| from_stored(&stored.value).ok()).unwrap_or_default();
        let crashes = Crashes { count: before.count.saturating_add(1), last_unix_ms: clock.unix_ms() };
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
