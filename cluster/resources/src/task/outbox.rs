//! The task that delivers the records that transactions have queued in the control store, at least once.
//!
//! Each lane has a worker, which delivers its records in order. After a transient error the lane waits and tries again. A
//! record is dropped only if its destination refuses it, or at one of the limits below, and always through [`Drops`].

use super::{Leadership, Pass, Task, TaskError};
use crate::drops::Drops;
use crate::platform::Platform;
use crate::queues::is_transient;
use crate::store::Versioned;
use breakwater_aws::AwsError;
use breakwater_meta::records::from_stored;
use breakwater_meta::{Entry, MetaClient, Mirror, Op, Txn};
use breakwater_types::{AccountId, SharedClock};
use parking_lot::Mutex;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::Instant;

/// As long as the internal queues retain a message.
const AGE_MS_MAX: i64 = 4 * 86_400_000;
/// While its destination throttles, a lane retains this many bytes of its newest records. They are in every control node's memory.
const LANE_BYTES_MAX: usize = 32 << 20;
const CONCURRENCY_MAX: usize = 64;
const RETRY_DELAY: Duration = Duration::from_millis(250);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(5);
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);

pub struct Envelope {
    pub account: AccountId,
    /// An account's records with the same lane are delivered in order. It usually names their destination.
    pub lane: String,
    pub created_unix_ms: i64,
}

/// What [`Delivery::deliver`] has done.
pub struct Delivered {
    /// So many of the batch's first records are deleted. If it is zero, `ops` must change the first one.
    pub count: usize,
    /// They are committed with the deletion, so a delivery that consists of them happens exactly once.
    pub ops: Vec<Op>,
}

impl Delivered {
    pub fn first(count: usize) -> Delivered {
        Delivered { count, ops: Vec::new() }
    }
}

/// A service's part of an [`Outbox`].
pub trait Delivery: Send + Sync + 'static {
    /// See [`Task::NAME`].
    const TASK: &'static str;
    const FAULT_POINT: &'static str;
    /// The sender, in the metric of dropped records.
    const SERVICE: &'static str;
    const PREFIX: &'static [u8];
    /// Whether a lane is in the order of its records' transactions, instead of that of their keys.
    const SORTS_BY_REVISION: bool = false;
    type Record: Serialize + DeserializeOwned + Send + Sync + 'static;

    /// A record without an envelope is skipped.
    fn envelope(&self, stored: &Versioned<Self::Record>) -> Option<Envelope>;

    fn batch_max(&self, _first: &Self::Record) -> usize {
        1
    }

    /// The batch is never empty. An error concerns its first record.
    fn deliver(&self, batch: &[Versioned<Self::Record>]) -> impl Future<Output = Result<Delivered, AwsError>> + Send;

    /// How many of a batch's first records are dropped after a permanent error. `waiting` is the length of the lane.
    fn refused_count(&self, _batch: &[Versioned<Self::Record>], _waiting: usize) -> usize {
        1
    }

    /// Returns the writes that tell the owner of a record why it is dropped.
    fn on_drop(&self, _record: &Self::Record, _error: &AwsError) -> Vec<Op> {
        Vec::new()
    }
}

pub struct Outbox<D>(Arc<Sender<D>>);

struct Sender<D> {
    delivery: D,
    queued: Arc<Mirror>,
    meta: MetaClient,
    clock: SharedClock,
    drops: Arc<Drops>,
    permits: Semaphore,
}

/// The lanes whose last attempt has failed, with the time of the next one and the delay before it.
type Retries = Arc<Mutex<HashMap<Arc<str>, (Instant, Duration)>>>;

#[derive(Default)]
pub struct OutboxState {
    /// By key, so that a backlog is decoded only once.
    lanes: HashMap<Vec<u8>, Arc<str>>,
    retries: Retries,
}

impl<D: Delivery> Outbox<D> {
    /// `queued` is a mirror that includes [`Delivery::PREFIX`].
    pub fn new(platform: &Platform, queued: Arc<Mirror>, delivery: D) -> Self {
        Outbox(Arc::new(Sender {
            delivery,
            queued,
            meta: platform.meta.clone(),
            clock: platform.clock.clone(),
            drops: platform.drops.clone(),
            permits: Semaphore::new(CONCURRENCY_MAX),
        }))
    }
}

impl<D: Delivery> Task for Outbox<D> {
    const NAME: &'static str = D::TASK;
    const INTERVAL: Duration = Duration::from_secs(60);
    const FIRST_DELAY: Duration = Duration::ZERO;
    type State = OutboxState;

    fn wakes_on(&self) -> Option<&Mirror> {
        Some(&self.0.queued)
    }

    async fn run_once(&self, pass: &Pass, state: &mut OutboxState) -> Result<(), TaskError> {
        let mut lanes: HashMap<Arc<str>, Vec<Arc<Entry>>> = HashMap::new();
        let mut previous = std::mem::take(&mut state.lanes);
        for entry in self.0.queued.scan_prefix(D::PREFIX) {
            let decode = || {
                let Envelope { account, lane, .. } = self.0.delivery.envelope(&pass.decode::<D::Record>(&entry)?)?;
                // The reset of an account cancels the workers whose keys have its id.
                Some((entry.key.to_vec(), Arc::<str>::from(format!("{}/{account}/{lane}", D::TASK))))
            };
            let Some((key, lane)) = previous.remove_entry(&entry.key[..]).or_else(decode) else { continue };
            state.lanes.insert(key, lane.clone());
            lanes.entry(lane).or_default().push(entry);
        }
        state.retries.lock().retain(|lane, _| lanes.contains_key(lane));
        for (lane, mut entries) in lanes {
            pass.run_again_in(RETRY_DELAY);
            if state.retries.lock().get(&lane).is_some_and(|(at, _)| Instant::now() < *at) {
                continue;
            }
            if D::SORTS_BY_REVISION {
                entries.sort_by_key(|entry| entry.mod_revision);
            }
            let (key, revision) = (lane.clone(), entries[0].mod_revision);
            let work = self.0.clone().work(lane, entries, pass.leadership().clone(), state.retries.clone());
            pass.spawn_worker(D::FAULT_POINT, (key.as_bytes(), revision), work);
        }
        Ok(())
    }
}

fn is_retried(error: &AwsError, age_ms: i64, lane_bytes: usize) -> bool {
    age_ms < AGE_MS_MAX && (error.status >= 500 || lane_bytes <= LANE_BYTES_MAX)
}

impl<D: Delivery> Sender<D> {
    async fn work(
        self: Arc<Self>,
        lane: Arc<str>,
        entries: Vec<Arc<Entry>>,
        leadership: Leadership,
        retries: Retries,
    ) -> Result<(), TaskError> {
        // The previous worker may have ended since the pass read these.
        let is_current =
            |entry: &Arc<Entry>| self.queued.get(&entry.key).is_some_and(|now| now.mod_revision == entry.mod_revision);
        let mut rest = &entries[..];
        while rest.first().is_some_and(is_current) && leadership.is_leader() {
            let count = self.send_batch(rest).await.inspect_err(|_| {
                let mut retries = retries.lock();
                let delay = retries.get(&lane).map_or(RETRY_DELAY, |(_, delay)| RETRY_DELAY_MAX.min(2 * *delay));
                retries.insert(lane.clone(), (Instant::now() + delay, delay));
            })?;
            retries.lock().remove(&lane);
            rest = &rest[count..];
        }
        Ok(())
    }

    /// Returns how many of the lane's first records it has deleted.
    async fn send_batch(&self, lane: &[Arc<Entry>]) -> Result<usize, TaskError> {
        let _permit = self.permits.acquire().await.map_err(TaskError::other)?;
        let decode = |entry: &Arc<Entry>| -> Result<Versioned<D::Record>, TaskError> {
            let record = from_stored(&entry.value).map_err(TaskError::Other)?;
            Ok(Versioned { key: entry.key.to_vec(), revision: entry.mod_revision, record })
        };
        let mut batch = vec![decode(&lane[0])?];
        for entry in lane.iter().take(self.delivery.batch_max(&batch[0].record)).skip(1) {
            batch.push(decode(entry)?);
        }
        let error = match self.delivery.deliver(&batch).await {
            Ok(Delivered { count, ops }) => return self.commit(&batch, count, ops).await.map(|()| count),
            Err(error) => error,
        };
        let count = if is_transient(&error) {
            let now_unix_ms = self.clock.unix_ms();
            let mut lane_bytes: usize = lane.iter().map(|entry| entry.value.len()).sum();
            let exceeds_limit = |(stored, entry): &(&Versioned<D::Record>, &Arc<Entry>)| {
                let age_ms = self.delivery.envelope(stored).map_or(0, |it| now_unix_ms - it.created_unix_ms);
                let is_kept = is_retried(&error, age_ms, lane_bytes);
                lane_bytes -= entry.value.len();
                !is_kept
            };
            batch.iter().zip(lane).take_while(exceeds_limit).count()
        } else {
            self.delivery.refused_count(&batch, lane.len())
        };
        let Some(envelope) = self.delivery.envelope(&batch[0]).filter(|_| count > 0) else { return Err(error.into()) };
        let ops = batch[..count].iter().flat_map(|stored| self.delivery.on_drop(&stored.record, &error)).collect();
        self.commit(&batch, count, ops).await?;
        self.drops.record(&envelope.account, D::SERVICE, &envelope.lane, count, &error);
        Ok(count)
    }

    /// Also waits for the mirror, so that the next worker doesn't start with the same records.
    async fn commit(&self, batch: &[Versioned<D::Record>], count: usize, ops: Vec<Op>) -> Result<(), TaskError> {
        let compares = batch[..count.max(1)].iter().map(Versioned::unchanged).collect();
        let success = batch[..count].iter().map(Versioned::delete).chain(ops).collect();
        let deadline = Instant::now() + WRITE_TIMEOUT;
        let outcome = self.meta.txn(Txn { compares, success, failure: vec![] }, deadline).await?;
        self.queued.wait_for(outcome.revision, deadline).await;
        if outcome.succeeded { Ok(()) } else { Err(TaskError::other("the records were modified concurrently")) }
    }
}
