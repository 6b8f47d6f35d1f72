//! The leader's state for a partition's consumers ([`crate::partition::feed`]). This also has the steps that activate a
//! feed configuration, and that apply a table partition's changes to an index partition.

use super::replica::Replica;
use crate::partition::feed::{Config, FeedEffects, Step};
use crate::partition::reconfigured;
use crate::rpc::{EntryWrite, FeedPart, PartitionError};
use bytes::Bytes;
use parking_lot::{Mutex, RwLock, RwLockReadGuard};
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

/// Writes are delayed when an index lags by the first number of bytes, and rejected at the second.
const SLOW_BYTES: u64 = 8 << 20;
const FULL_BYTES: u64 = 64 << 20;
/// The longest delay of a write that lets indexes catch up.
const WRITE_DELAY_MAX: Duration = Duration::from_millis(20);
/// How long a read of an index waits for earlier writes to reach it.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(100);

/// The position that a consumer has acknowledged to this leader.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Confirmed {
    pub(super) position: u64,
    /// The size of the feed up to that position.
    pub(super) bytes: u64,
    /// Whether the consumer's backfill is also complete.
    pub(super) is_complete: bool,
}

#[derive(Default)]
pub(super) struct Feeds {
    /// The configuration in the table's record. It becomes active once it is replicated.
    desired: watch::Sender<Arc<Config>>,
    /// True while the configuration changes. No write is evaluated during that time, so all earlier writes have earlier
    /// hybrid times.
    changing: RwLock<bool>,
    confirmed: Mutex<BTreeMap<u32, Confirmed>>,
    moved: Notify,
    /// This leader has deleted the feed records before this position.
    pub(super) retained_from: Mutex<u64>,
    /// The archive's number and the position that it has acknowledged to this leader. Its lag never delays writes.
    pub(super) archived: Mutex<(u32, u64)>,
}

/// A guard that marks the configuration as changing until it is dropped.
struct ReconfigurationGuard<'a>(&'a RwLock<bool>);

impl Drop for ReconfigurationGuard<'_> {
    fn drop(&mut self) {
        *self.0.write() = false;
    }
}

impl Feeds {
    /// Sets the desired configuration from the table's record, unless it is older than the current one.
    pub(super) fn set_desired(&self, config: Config) {
        self.desired.send_if_modified(|desired| {
            let is_newer = config.number > desired.number;
            if is_newer {
                *desired = Arc::new(config);
            }
            is_newer
        });
    }

    pub(super) fn desired(&self) -> watch::Receiver<Arc<Config>> {
        self.desired.subscribe()
    }

    /// Returns a guard to hold while a write is evaluated, or `None` while the configuration changes.
    pub(super) fn evaluating(&self) -> Option<RwLockReadGuard<'_, bool>> {
        Some(self.changing.read()).filter(|changing| !**changing)
    }

    fn change(&self) -> Option<ReconfigurationGuard<'_>> {
        let mut changing = self.changing.write();
        (!std::mem::replace(&mut *changing, true)).then(|| ReconfigurationGuard(&self.changing))
    }

    pub(super) fn confirm(&self, consumer: u32, now: Confirmed) {
        self.confirmed.lock().insert(consumer, now);
        self.moved.notify_waiters();
    }

    pub(super) fn confirmed(&self, consumer: u32) -> Option<Confirmed> {
        self.confirmed.lock().get(&consumer).copied()
    }

    pub(super) fn retain(&self, exists: impl Fn(u32) -> bool) {
        self.confirmed.lock().retain(|consumer, _| exists(*consumer));
    }

    /// Returns the indexes whose backfill is complete.
    pub(super) fn complete(&self) -> Vec<u32> {
        self.confirmed
            .lock()
            .iter()
            .filter(|(_, acknowledged)| acknowledged.is_complete)
            .map(|(number, _)| *number)
            .collect()
    }

    /// Rejects a write whose index lags too far behind, so that the feed's size is bounded.
    pub(super) fn admit(&self, fed: &FeedEffects, feed_bytes: u64) -> Result<(), PartitionError> {
        let confirmed = self.confirmed.lock();
        let is_full = fed.moves.iter().any(|change| {
            confirmed
                .get(&change.index)
                .is_some_and(|acknowledged| feed_bytes.saturating_sub(acknowledged.bytes) > FULL_BYTES)
        });
        if is_full { Err(PartitionError::Throttled) } else { Ok(()) }
    }

    /// Returns the lag of the slowest consumer, in bytes.
    fn behind(&self, feed_bytes: impl Fn() -> u64) -> u64 {
        let slowest = self.confirmed.lock().values().map(|acknowledged| acknowledged.bytes).min();
        slowest.map_or(0, |slowest| feed_bytes().saturating_sub(slowest))
    }
}

impl Replica {
    /// Delays a write briefly if an index lags.
    pub(super) async fn wait_for_indexes(&self) {
        let behind = self.feeds.behind(|| self.partition.machine().feed_bytes());
        if behind > SLOW_BYTES {
            tokio::time::sleep(WRITE_DELAY_MAX.mul_f64(behind.min(FULL_BYTES) as f64 / FULL_BYTES as f64)).await;
        }
    }

    /// Activates the desired configuration if it is newer than the active one.
    pub(super) async fn configure(&self) -> Result<(), PartitionError> {
        let machine = self.partition.machine();
        if self.feeds.desired.borrow().number <= machine.config_number() {
            return Ok(());
        }
        let Some(_changing) = self.feeds.change() else { return Err(reconfigured()) };
        let config = Config::clone(&self.feeds.desired.borrow());
        let lead = self.lead().await?;
        let since = machine.next_hlc(self.clock.unix_ms());
        let number = config.number;
        if !self.propose_step(lead, Step::configure(config, since)).await? {
            // A transaction is in progress. No new one starts until the configuration is active.
            return Err(reconfigured());
        }
        tracing::info!(group = %self.group.id(), number, "activated feed configuration");
        Ok(())
    }

    /// Waits until configuration `number` is active. The table's record may reach this node later than it reached the
    /// caller.
    pub(super) async fn configured(&self, number: u64, deadline: Instant) -> Result<u64, PartitionError> {
        self.must_lead()?;
        let mut active = self.partition.machine().config();
        let mut split = self.partition.machine().split();
        let inactive = || PartitionError::NotApplied("the table's new configuration is not active yet".to_owned());
        tokio::select! {
            config = active.wait_for(|config| *config >= number) => config.map(|config| *config).map_err(|_| inactive()),
            _ = split.wait_for(|split| split.is_closed()) => Err(inactive()),
            () = tokio::time::sleep_until(deadline) => Err(inactive()),
        }
    }

    /// Applies a table partition's changes to this index partition, and returns the position up to which they are
    /// applied.
    pub(super) async fn apply_feed(
        self: &Arc<Self>,
        part: &FeedPart,
        deadline: Instant,
    ) -> Result<u64, PartitionError> {
        self.must_lead()?;
        let source = part.source.0;
        // The latch key can't collide with an index entry, because no entry has so short a key.
        let latch = self.latch(&[Bytes::copy_from_slice(&source.to_be_bytes())], deadline).await?;
        let lead = self.lead().await?;
        let cursor = self.partition.machine().cursor(source);
        if part.upto <= cursor {
            self.confirm(lead).await?;
            return Ok(cursor);
        }
        let (mut entries, mut gained) = (HashMap::new(), (0, 0));
        for EntryWrite { key, value, count, bytes, .. } in part.changes.iter().filter(|c| c.position > cursor) {
            entries.insert(key.clone(), value.clone());
            gained = (gained.0 + count, gained.1 + bytes);
        }
        let (count, bytes) = gained;
        let step = Step::Entries { source, upto: part.upto, entries: entries.into_iter().collect(), count, bytes };
        self.commit_step(step, (lead, latch)).await?;
        Ok(part.upto)
    }

    /// Whether an index has the changes up to a position.
    pub(super) fn has_sent(&self, index: u32, end: u64) -> bool {
        let position = self.feeds.confirmed(index).map_or(0, |acknowledged| acknowledged.position);
        self.partition.machine().consumer(index).is_none_or(|consumer| consumer.position.max(position) >= end)
    }

    /// Waits until an index has all earlier writes, and returns the feed position that this covers.
    pub(super) async fn drained(&self, index: u32, deadline: Instant) -> Result<u64, PartitionError> {
        self.must_lead()?;
        let machine = self.partition.machine();
        let end = *machine.fed().borrow();
        if self.read_lag.is_on() {
            // The index lags on purpose, which a wait would hide.
            return Ok(end);
        }
        let deadline = deadline.min(Instant::now() + DRAIN_TIMEOUT);
        loop {
            let moved = self.feeds.moved.notified();
            // A held child's parent still has changes for the index.
            if !machine.split().borrow().is_held() && self.has_sent(index, end) {
                return Ok(end);
            }
            if tokio::time::timeout_at(deadline, moved).await.is_err() {
                return Err(PartitionError::Throttled);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::partition::feed::Move;

    #[test]
    fn a_write_is_refused_only_where_its_own_index_is_far_behind() {
        let feeds = Feeds::default();
        let fed =
            |index| FeedEffects { moves: vec![Move { index, remove: None, put: None }], ..FeedEffects::default() };
        let acknowledged = |bytes| Confirmed { bytes, ..Confirmed::default() };
        assert!(feeds.admit(&fed(1), u64::MAX).is_ok(), "the index has not confirmed a position yet");
        feeds.confirm(1, acknowledged(10));
        feeds.confirm(2, acknowledged(FULL_BYTES));
        assert!(feeds.admit(&fed(1), FULL_BYTES + 10).is_ok() && feeds.admit(&fed(2), FULL_BYTES + 11).is_ok());
        assert_eq!(feeds.admit(&fed(1), FULL_BYTES + 11), Err(PartitionError::Throttled));
        assert_eq!(feeds.behind(|| FULL_BYTES), FULL_BYTES - 10);
    }

    #[test]
    fn one_change_of_the_configuration_at_a_time_and_no_evaluation_meanwhile() {
        let feeds = Feeds::default();
        let changing = feeds.change().unwrap();
        assert!(feeds.change().is_none() && feeds.evaluating().is_none());
        drop(changing);
        assert!(feeds.evaluating().is_some() && feeds.change().is_some());
    }

    #[test]
    fn an_older_record_changes_nothing() {
        let feeds = Feeds::default();
        let config = |number| Config { number, ..Config::default() };
        feeds.set_desired(config(2));
        feeds.set_desired(config(1));
        assert_eq!(feeds.desired().borrow().number, 2);
    }
}
