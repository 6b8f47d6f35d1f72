//! Rehearsal mode's `dynamodb-reads`: eventually consistent reads and global indexes lag in all tables of an account.
//!
//! Each replica of a table's partition remembers its recent states. Such a read gets an earlier one, and the leader
//! sends an index only the changes that this earlier state had. The partitions of an index add no lag of their own.

use super::context::Context;
use super::replica::Replica;
use super::replicas::Replicas;
use crate::partition::Moment;
use crate::partition::feed::{BackfillProgress, Consumer};
use crate::partition::split::Phase;
use crate::transactions::ledger::is_ledger;
use breakwater_lags::{Lag, LagLogger};
use breakwater_rehearsal::{Behaviour, Rehearsals};
use breakwater_resources::Platform;
use parking_lot::Mutex;
use std::collections::{BTreeSet, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::time::Instant;

const SAMPLES_PER_LAG: u32 = 8;
const SAMPLE_INTERVAL_MIN: Duration = Duration::from_millis(5);
const SAMPLE_INTERVAL_MAX: Duration = Duration::from_millis(100);
/// An idle partition reuses its snapshot for this long. The store retains what any partition has overwritten since.
const SNAPSHOT_AGE_MAX: Duration = Duration::from_secs(1);
/// A sample that is older than the lag by more than this dates from before a pause of this node, and isn't used.
const OVERDUE_MAX: Duration = Duration::from_secs(2);

/// A partition's state at one time.
#[derive(Clone)]
struct Sample {
    at: Instant,
    feed_position: u64,
    /// The sequence number of the last write.
    sequence: u64,
    snapshot: Arc<Moment>,
    snapshot_at: Instant,
}

#[derive(Default)]
struct History {
    lag: Duration,
    /// The first is the newest one that is as old as the lag, if any is.
    samples: VecDeque<Sample>,
}

impl History {
    fn expire(&mut self) {
        while self.samples.get(1).is_some_and(|sample| sample.at.elapsed() >= self.lag) {
            self.samples.pop_front();
        }
    }
}

#[derive(Default)]
pub(super) struct ReadLag {
    /// Spares reads the lock while the behaviour is off.
    is_on: AtomicBool,
    history: Mutex<History>,
}

impl ReadLag {
    pub(super) fn is_on(&self) -> bool {
        self.is_on.load(Ordering::Relaxed)
    }

    fn lagging(&self) -> Option<Sample> {
        if !self.is_on() {
            return None;
        }
        let mut history = self.history.lock();
        history.expire();
        history.samples.front().filter(|sample| sample.at.elapsed() < history.lag + OVERDUE_MAX).cloned()
    }

    /// The state that an eventually consistent read gets, unless it gets the current one.
    pub(super) fn snapshot(&self) -> Option<Arc<Moment>> {
        self.lagging().map(|sample| sample.snapshot)
    }

    fn clear(&self) {
        if self.is_on.swap(false, Ordering::Relaxed) {
            *self.history.lock() = History::default();
        }
    }
}

impl Replica {
    /// The feed position up to which changes may be sent to an index. None if there is no limit.
    pub(super) fn lagging_feed_position(&self, context: &Context, index: u32, consumer: &Consumer) -> Option<u64> {
        let position = self.read_lag.lagging()?.feed_position;
        // A backfill advances only while the index has all changes, which under steady writes it then never would.
        let descriptor = self.partition.descriptor();
        let table = context.known_table(&descriptor.scope, &descriptor.table_name)?;
        let is_built = consumer.backfill == BackfillProgress::Done && !table.global_index(index)?.is_being_built();
        is_built.then_some(position)
    }

    /// Whether the replica has a state that the partition once had. One that a move or a split is filling has not.
    fn is_complete(&self) -> bool {
        self.group.is_voter()
            && self.partition.phase() == Phase::Serving
            && self.partition.machine().is_serving_at(self.group.prefix())
    }

    /// Returns None if the replica has no state to read from.
    fn sample(&self, previous: Option<Sample>) -> Option<Sample> {
        if !self.is_complete() {
            return None;
        }
        let machine = self.partition.machine();
        let at = Instant::now();
        let sequence = machine.last_sequence();
        let feed_position = *machine.fed().borrow();
        let is_current = |sample: &Sample| sample.sequence == sequence && at - sample.snapshot_at < SNAPSHOT_AGE_MAX;
        if let Some(previous) = previous.filter(is_current) {
            return Some(Sample { at, feed_position, ..previous });
        }
        let snapshot = Arc::new(self.partition.moment(|| self.group.prefix()).ok()?);
        self.is_complete().then_some(Sample { at, feed_position, sequence, snapshot, snapshot_at: at })
    }

    fn extend_history(&self, lag: Duration) {
        let previous = self.read_lag.history.lock().samples.back().cloned();
        let Some(sample) = self.sample(previous) else { return self.read_lag.clear() };
        let mut history = self.read_lag.history.lock();
        history.lag = lag;
        history.samples.push_back(sample);
        history.expire();
        self.read_lag.is_on.store(true, Ordering::Relaxed);
    }
}

/// Samples the replicas of the accounts that have the behaviour on, and returns the shortest of their lags.
fn sample_all(replicas: &Replicas, rehearsals: &Rehearsals) -> Option<Duration> {
    let sample = |replica: Arc<Replica>| {
        let descriptor = replica.partition.descriptor();
        let lag = Lag::of_tables(rehearsals, &descriptor.scope.account).filter(|_| descriptor.index.is_none());
        match &lag {
            Some(lag) => replica.extend_history(lag.duration),
            None => replica.read_lag.clear(),
        }
        lag.map(|lag| lag.duration)
    };
    replicas.all().into_iter().filter_map(sample).min()
}

/// Samples a data node's replicas while any account has the behaviour on.
pub(super) async fn follow(replicas: Weak<Replicas>, rehearsals: Arc<Rehearsals>) {
    let mut changed = rehearsals.changed();
    loop {
        let is_on = rehearsals.is_on_anywhere(Behaviour::DynamodbReads);
        let Some(shortest) = replicas.upgrade().map(|replicas| sample_all(&replicas, &rehearsals)) else { return };
        let interval = shortest.map_or(SAMPLE_INTERVAL_MAX, |lag| lag / SAMPLES_PER_LAG);
        tokio::select! {
            () = tokio::time::sleep(interval.clamp(SAMPLE_INTERVAL_MIN, SAMPLE_INTERVAL_MAX)), if is_on => {}
            // The sender lives as long as `rehearsals`.
            _ = changed.changed() => {}
        }
    }
}

/// Puts the lag of each account that has tables on the timeline.
pub fn log_read_lags(platform: &Platform, context: Arc<Context>) {
    let logger = LagLogger {
        rehearsals: platform.rehearsals.clone(),
        delays: platform.delays.clone(),
        clock: platform.clock.clone(),
    };
    logger.spawn(&[Behaviour::DynamodbReads], move |rehearsals| {
        let tables = context.all_tables();
        let tables = tables.iter().map(|(_, table)| table).filter(|table| !is_ledger(table));
        let accounts: BTreeSet<_> = tables.map(|table| &table.scope.account).collect();
        accounts.into_iter().filter_map(|account| Lag::of_tables(rehearsals, account)).collect()
    });
}
