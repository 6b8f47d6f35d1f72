//! One pass of a task: reading records and working on them, so that a bad record doesn't stop the others.

use super::{Leadership, TaskError, TaskStatus};
use crate::crash_guard::{self, Guarded};
use crate::scan::Scan;
use crate::store::Versioned;
use breakwater_meta::records::from_stored;
use breakwater_meta::{Compare, Entry, MetaClient, MetaError, Op, Txn};
use breakwater_runtime::stuck;
use breakwater_types::{Scope, faults};
use futures::future::BoxFuture;
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

/// The status lists at most this many unreadable records, and as many failed ones.
const REPORTED_MAX: usize = 100;
/// Like the other fault points of tasks, it isn't among those that seeded tests choose from.
const DECODE_POINT: &str = "task.decode";
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);

/// What a task's passes, workers and status share.
pub(super) struct Shared {
    meta: MetaClient,
    pub leadership: Leadership,
    pub status: Mutex<TaskStatus>,
    /// The keys of records that have a worker, each with what cancels it.
    workers: watch::Sender<BTreeMap<Vec<u8>, Arc<Notify>>>,
    /// What has gone wrong since the end of the previous pass.
    problems: Mutex<Problems>,
}

#[derive(Default)]
struct Problems {
    unreadable: BTreeSet<String>,
    failed: BTreeMap<String, String>,
}

fn printable(key: &[u8]) -> String {
    String::from_utf8_lossy(key).escape_debug().to_string()
}

impl Shared {
    pub fn new(name: &'static str, meta: MetaClient, leadership: Leadership) -> Shared {
        let status = Mutex::new(TaskStatus { name, ..TaskStatus::default() });
        Shared { meta, leadership, status, workers: watch::Sender::default(), problems: Mutex::default() }
    }

    pub async fn wait_for_workers(&self) {
        // The sender is in `self`, so this can't fail.
        let _ = self.workers.subscribe().wait_for(BTreeMap::is_empty).await;
        let failed = std::mem::take(&mut self.problems.lock().failed);
        self.status.lock().failed_records.extend(failed);
    }

    /// Returns the number of workers that were selected.
    pub fn cancel_workers(&self, select: &dyn Fn(&[u8]) -> bool) -> usize {
        let workers = self.workers.borrow();
        workers.iter().filter(|(key, _)| select(key)).inspect(|(_, cancel)| cancel.notify_one()).count()
    }

    fn report_failure(&self, key: &[u8], error: String) {
        let (record, status) = (printable(key), self.status.lock());
        // An error that repeats in every pass is logged once.
        if status.failed_records.get(&record) != Some(&error) {
            tracing::warn!(task = status.name, record, error, "failed to process record, will retry");
        }
        drop(status);
        let mut problems = self.problems.lock();
        if problems.failed.len() < REPORTED_MAX {
            problems.failed.insert(record, error);
        }
    }

    async fn process(&self, point: &'static str, key: &[u8], revision: u64, work: Work<'_>) -> bool {
        let name = stuck::Work::Task(self.status.lock().name);
        match stuck::named(name, crash_guard::guarded(point, key, revision, work)).await {
            Guarded::Done(Ok(())) => return true,
            Guarded::Done(Err(e)) => self.report_failure(key, e.to_string()),
            Guarded::Panicked => {
                self.status.lock().panics += 1;
                self.report_failure(key, "panicked".to_owned());
            }
            Guarded::Skipped => {}
        }
        false
    }
}

type Work<'w> = BoxFuture<'w, Result<(), TaskError>>;

/// Removes a record from the set of workers, however its worker ends.
struct Worker {
    shared: Arc<Shared>,
    key: Vec<u8>,
}

impl Drop for Worker {
    fn drop(&mut self) {
        self.shared.workers.send_modify(|workers| {
            workers.remove(&self.key);
        });
    }
}

pub struct Pass {
    shared: Arc<Shared>,
    next_delay: Mutex<Option<Duration>>,
    /// The records whose work has begun and not completed, with the time when it began.
    unfinished: Mutex<BTreeMap<Vec<u8>, Instant>>,
}

impl Pass {
    pub(super) fn new(shared: Arc<Shared>) -> Pass {
        Pass { shared, next_delay: Mutex::default(), unfinished: Mutex::default() }
    }

    /// Counts the pass's timeout against each record that took most of its time.
    pub(super) fn blame_timeout(&self, timeout: Duration) {
        for (key, _) in self.unfinished.lock().iter().filter(|(_, began)| began.elapsed() > timeout / 2) {
            crash_guard::timed_out(key);
        }
    }

    /// Publishes the pass's problems, and returns the delay that the task asked for.
    pub(super) fn finish(self, is_complete: bool) -> Option<Duration> {
        let Problems { unreadable, failed } = std::mem::take(&mut *self.shared.problems.lock());
        let mut status = self.shared.status.lock();
        // A pass that ended early may not have reached the records that the previous one skipped.
        if is_complete || !unreadable.is_empty() {
            status.unreadable_records = unreadable;
        }
        status.failed_records = failed;
        self.next_delay.into_inner()
    }

    /// For long work, which should stop when this node no longer leads.
    pub fn leadership(&self) -> &Leadership {
        &self.shared.leadership
    }

    /// Replaces the task's interval, once. Of several delays the shortest counts.
    pub fn run_again_in(&self, delay: Duration) {
        let mut next = self.next_delay.lock();
        *next = Some(next.map_or(delay, |next| next.min(delay)));
    }

    /// Decodes a record. If that fails, it is logged and reported, and the task should skip it.
    pub fn decode<T: DeserializeOwned>(&self, entry: &Entry) -> Option<Versioned<T>> {
        let decoded = faults::point(DECODE_POINT).map_err(|e| e.to_string()).and_then(|()| from_stored(&entry.value));
        let record = decoded.inspect_err(|error| self.report_unreadable(&entry.key, error)).ok()?;
        Some(Versioned { key: entry.key.to_vec(), revision: entry.mod_revision, record })
    }

    fn report_unreadable(&self, key: &[u8], error: &str) {
        let (record, mut problems) = (printable(key), self.shared.problems.lock());
        if problems.unreadable.len() < REPORTED_MAX && problems.unreadable.insert(record.clone()) {
            drop(problems);
            let status = self.shared.status.lock();
            if !status.unreadable_records.contains(&record) {
                tracing::error!(task = status.name, record, error, "failed to decode record, skipping it");
            }
        }
    }

    /// Decodes the entries of a mirror, skipping those that [`Pass::decode`] fails on.
    pub fn decode_all<T: DeserializeOwned>(&self, entries: &[Arc<Entry>]) -> Vec<Versioned<T>> {
        entries.iter().filter_map(|entry| self.decode(entry)).collect()
    }

    /// Reads the records under `aws/ACCOUNT/REGION/KIND` of all accounts, page by page. `kind` is as `ssm/parameter/`.
    pub fn scan<T: DeserializeOwned>(&self, kind: &'static str) -> RecordScan<'_, T> {
        RecordScan {
            pass: self,
            pages: Scan::new(&self.shared.meta, kind),
            page: None,
            record: std::marker::PhantomData,
        }
    }

    /// Does the work on one record, and returns whether it succeeded. An error or a panic is logged and reported, and a
    /// record that keeps crashing, or hangs, is set aside ([`crash_guard`]). `point` is the name of a fault point, as
    /// `task.stack`.
    pub fn process<'p>(
        &'p self,
        point: &'static str,
        (key, revision): (&'p [u8], u64),
        work: impl Future<Output = Result<(), TaskError>> + Send + 'p,
    ) -> BoxFuture<'p, bool> {
        self.process_boxed(point, key, revision, Box::pin(work))
    }

    fn process_boxed<'p>(
        &'p self,
        point: &'static str,
        key: &'p [u8],
        revision: u64,
        work: Work<'p>,
    ) -> BoxFuture<'p, bool> {
        Box::pin(async move {
            self.unfinished.lock().insert(key.to_vec(), Instant::now());
            let succeeded = self.shared.process(point, key, revision, work).await;
            self.unfinished.lock().remove(key);
            succeeded
        })
    }

    /// Like [`Pass::process`], in a worker that outlives the pass. It does nothing if the record has a worker already.
    pub fn spawn_worker(
        &self,
        point: &'static str,
        (key, revision): (&[u8], u64),
        work: impl Future<Output = Result<(), TaskError>> + Send + 'static,
    ) {
        let cancel = Arc::new(Notify::new());
        let add = |workers: &mut BTreeMap<Vec<u8>, Arc<Notify>>| {
            !workers.contains_key(key) && workers.insert(key.to_vec(), cancel.clone()).is_none()
        };
        if self.shared.workers.send_if_modified(add) {
            let (worker, work): (_, Work<'static>) =
                (Worker { shared: self.shared.clone(), key: key.to_vec() }, Box::pin(work));
            tokio::spawn(async move {
                let worker = worker;
                tokio::select! {
                    biased;
                    () = cancel.notified() => {}
                    _ = worker.shared.process(point, &worker.key, revision, work) => {}
                }
            });
        }
    }

    /// Writes unless the record has changed since it was read. If it has, the next pass reads it again.
    pub fn write_if_unchanged<T>(&self, record: &Versioned<T>, ops: Vec<Op>) -> BoxFuture<'_, Result<(), TaskError>> {
        let compares = vec![Compare::ModRevision(record.key.clone(), record.revision)];
        Box::pin(async { self.write(compares, ops).await.map(drop) })
    }

    /// Writes if the comparisons hold, and returns whether they did.
    pub fn write(&self, compares: Vec<Compare>, ops: Vec<Op>) -> BoxFuture<'_, Result<bool, TaskError>> {
        let txn = Txn { compares, success: ops, failure: vec![] };
        Box::pin(async { Ok(self.shared.meta.txn(txn, Instant::now() + WRITE_TIMEOUT).await?.succeeded) })
    }
}

/// See [`Pass::scan`].
pub struct RecordScan<'p, T> {
    pass: &'p Pass,
    pages: Scan<'p>,
    page: Option<(Scope, std::vec::IntoIter<Entry>)>,
    record: std::marker::PhantomData<fn() -> T>,
}

impl<T: DeserializeOwned> RecordScan<'_, T> {
    pub async fn next(&mut self) -> Result<Option<(Scope, Versioned<T>)>, MetaError> {
        loop {
            if let Some((scope, entries)) = &mut self.page
                && let Some(record) = entries.find_map(|entry| self.pass.decode(&entry))
            {
                return Ok(Some((scope.clone(), record)));
            }
            let Some((scope, entries)) = self.pages.next().await? else { return Ok(None) };
            self.page = Some((scope, entries.into_iter()));
        }
    }
}
