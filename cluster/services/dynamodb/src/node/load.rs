//! Measures a partition's size and load, and reports them to the control store.

mod meter;
mod stats;

pub use stats::{Loads, PartitionLoad, PartitionSize, Rate, ReplicaLoad, Stats, stats_key};

use super::consumption::units_of;
use super::context::Context;
use super::replica::{Replica, blocking};
use crate::partition::split::Phase;
use crate::rpc::{ItemWrite, PartitionAnswer, PartitionCall, PartitionRequest, TransactAction};
use crate::tables::{self, Role};
use breakwater_items::key::{PrimaryKey, hash_of_key, partition_hash, partition_hash_of};
use breakwater_meta::records::to_stored;
use breakwater_meta::{Compare, Op, Txn};
use breakwater_types::formats;
use meter::Meter;
use rand::seq::IndexedRandom;
use stats::{load_interval, share_of_limits};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::Instant;

/// How often a changing size is reported.
const SIZE_INTERVAL: Duration = Duration::from_secs(20);
/// How often an active replica checks whether it has become large enough to split.
const ACTIVE_INTERVAL: Duration = Duration::from_millis(250);
const STORE_TIMEOUT: Duration = Duration::from_secs(2);
/// A replica samples hashes above this share of a partition's limits. Three replicas may share the load.
const SAMPLING_SHARE: f64 = 0.1;

#[derive(Default)]
pub(super) struct Load {
    read: Meter,
    write: Meter,
    /// Wakes the reporter of an idle replica.
    activity: Arc<Notify>,
}

impl Replica {
    pub(super) fn record_load(&self, call: &PartitionCall, answer: &PartitionAnswer) {
        let units = units_of(&call.request, answer);
        let (meter, units) =
            if units.write > 0.0 { (&self.load.write, units.write) } else { (&self.load.read, units.read) };
        if units > 0.0 && meter.add(units, || self.sample_hash(&call.request)) {
            self.load.activity.notify_one();
        }
    }

    /// Returns the hash of one of the request's keys. A scan counts where it starts, so that repeated scans of a small
    /// table look like a hot key: more partitions would only make them more expensive.
    fn sample_hash(&self, request: &PartitionRequest) -> Option<u128> {
        let (descriptor, random) = (self.partition.descriptor(), &mut rand::rng());
        let of_key = |key: &PrimaryKey| partition_hash(&descriptor.salt, &key.hash);
        let of_write = |write: &ItemWrite| hash_of_key(&self.partition.latch_key(write).ok()?);
        let of_scan = |start: Option<u128>, first: u128| start.unwrap_or(first).max(descriptor.hash_start);
        match request {
            PartitionRequest::Get(get) => get.keys.choose(random).map(of_key),
            PartitionRequest::Observe(keys) => keys.choose(random).map(of_key),
            PartitionRequest::Write(write) => of_write(write),
            PartitionRequest::BatchWrite(writes) => of_write(writes.choose(random)?),
            PartitionRequest::Prepare(part) => match part.actions.choose(random)? {
                TransactAction::Write(write) => of_write(write),
                TransactAction::Check { key, .. } => Some(of_key(key)),
            },
            PartitionRequest::Feed(part) => hash_of_key(&part.changes.choose(random)?.key),
            PartitionRequest::Query(query) => Some(partition_hash(&descriptor.salt, &query.key_condition.hash)),
            PartitionRequest::QueryIndex(query) => Some(partition_hash_of(&descriptor.salt, &query.condition.hash)),
            PartitionRequest::Scan(scan) => {
                Some(of_scan(scan.exclusive_start.as_ref().map(|start| of_key(&start.key)), scan.hash_range.0))
            }
            PartitionRequest::ScanIndex(scan) => {
                let start = scan.exclusive_start.as_ref().zip(descriptor.index.as_ref()).map(|(start, index)| {
                    partition_hash_of(&descriptor.salt, index.hash.iter().filter_map(|key| start.get(&key.name)))
                });
                Some(of_scan(start, scan.hash_range.0))
            }
            _ => None,
        }
    }

    /// Ends a window of measurement, and returns the load in it, if there was any.
    fn take_load(&self, context: &Context, window: Duration) -> Option<ReplicaLoad> {
        let (read, write) = (self.load.read.take(window), self.load.write.take(window));
        let share = share_of_limits(read.units_per_second, write.units_per_second, &context.settings.scaling);
        if share > SAMPLING_SHARE {
            self.load.read.sample(read.units_per_second * window.as_secs_f64());
            self.load.write.sample(write.units_per_second * window.as_secs_f64());
        }
        let is_reported =
            self.partition.phase() == Phase::Serving && context.settings.formats.active() >= formats::SPLITS;
        (share > 0.0 && is_reported).then_some(ReplicaLoad { read, write })
    }

    async fn measure_size(self: &Arc<Self>, context: &Context) -> Result<PartitionSize, String> {
        let totals = self.partition.machine().totals();
        let mut size = PartitionSize { items: totals.items, bytes: totals.bytes, middle_hash: None };
        if size.bytes > context.settings.scaling.split_bytes && context.settings.formats.active() >= formats::SPLITS {
            let this = self.clone();
            let hashes = blocking(move || this.partition.stored_hashes(&this.group.prefix())).await;
            let hashes = hashes.map_err(|e| e.to_string())?.filter(|(first, last)| first < last);
            size.middle_hash = hashes.map(|(first, last)| first.midpoint(last));
        }
        Ok(size)
    }

    /// Reports a changed size if a report is due, or if the partition has become large enough to split. Returns false
    /// if the report has to be repeated.
    async fn report_size(self: &Arc<Self>, context: &Context, is_due: bool) -> Result<bool, String> {
        // A leader that is cut off from its group would keep overwriting its successor's reports.
        if !self.group.is_leader() || !self.group.in_touch() || self.partition.phase() != Phase::Serving {
            return Ok(true);
        }
        let (group, descriptor) = (self.group.id(), self.partition.descriptor());
        let is_large = |bytes| bytes > context.settings.scaling.split_bytes;
        if !is_due && !is_large(self.partition.machine().totals().bytes) {
            return Ok(true);
        }
        let (size, stored) = (self.measure_size(context).await?, context.stats.size(group));
        let is_urgent = size.middle_hash.is_some() && (stored.middle_hash.is_none() || !is_large(stored.bytes));
        // The record is compared, so that no report outlives its partition.
        let key = tables::key(&descriptor.scope, &descriptor.table_name);
        let Some(revision) = context.tables.get(&key).map(|entry| entry.mod_revision) else { return Ok(true) };
        let table = context.known_table(&descriptor.scope, &descriptor.table_name);
        match table.and_then(|table| Some(table.find(group)?.0.role)) {
            // The parent is about to publish the split, with an estimate that would overwrite the report.
            Some(Role::Child) => return Ok(false),
            Some(Role::Serving) if size != stored && (is_due || is_urgent) => {}
            _ => return Ok(true),
        }
        let success = vec![Op::put(stats_key(group), to_stored(&size)?)];
        let txn = Txn { compares: vec![Compare::ModRevision(key, revision)], success, failure: vec![] };
        Ok(context.meta.txn(txn, Instant::now() + STORE_TIMEOUT).await.map_err(|e| e.to_string())?.succeeded)
    }
}

/// Reports a replica's load, and its size while it is the leader, until the replica is dropped.
pub(super) async fn report(replica: Weak<Replica>, context: Weak<Context>) {
    let Some(this) = replica.upgrade() else { return };
    let (group, activity, is_child) =
        (this.group.id(), this.load.activity.clone(), this.partition.descriptor().is_child);
    let (mut split, was_filling) = (this.partition.machine().split(), this.partition.phase() == Phase::Filling);
    drop(this);
    if split.wait_for(|split| split.phase(is_child) != Phase::Filling).await.is_err() {
        return;
    }
    // A new child replaces its parent's estimate at once.
    let mut size_due = Instant::now() + if was_filling { Duration::ZERO } else { SIZE_INTERVAL };
    // The start of the current window of measurement, while the replica is active.
    let mut window = None;
    while let Some(context) = context.upgrade() {
        let Some(this) = replica.upgrade() else { return context.stats.set_load(group, None) };
        let now = Instant::now();
        match window {
            None if this.load.read.is_zero() && this.load.write.is_zero() => {}
            None => window = Some(now),
            Some(start) if now - start >= load_interval(&context.settings.scaling) => {
                let load = this.take_load(&context, now - start);
                window = load.is_some().then_some(now);
                context.stats.set_load(group, load);
            }
            Some(_) => {}
        }
        let is_due = now >= size_due;
        let delay = match this.report_size(&context, is_due).await {
            Ok(true) => is_due.then_some(SIZE_INTERVAL),
            Ok(false) => Some(ACTIVE_INTERVAL),
            Err(error) => {
                tracing::debug!(%group, error, "failed to report partition size, will retry");
                Some(STORE_TIMEOUT)
            }
        };
        size_due = delay.map_or(size_due, |delay| Instant::now() + delay);
        drop((this, context));
        tokio::select! {
            () = tokio::time::sleep_until(size_due) => {}
            () = tokio::time::sleep(ACTIVE_INTERVAL), if window.is_some() => {}
            () = activity.notified(), if window.is_none() => {}
        }
    }
}
