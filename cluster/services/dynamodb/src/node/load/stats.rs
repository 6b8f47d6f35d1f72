//! The reports of partitions' sizes and loads in the control store.
//!
//! A partition's leader writes its size under the group's key. Load is measured by every replica, so each data node
//! writes one report for all its active replicas, and deletes it when they are idle.

use crate::tables::PartitionRecord;
use breakwater_meta::records::{from_stored, to_stored};
use breakwater_meta::{MetaClient, Mirror, Op, Txn};
use breakwater_types::{GroupId, NodeName, SharedClock, TableScaling};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

const STATS: &str = "cluster/stats/";
const LOADS: &str = "cluster/stats/load/";
const STORE_TIMEOUT: Duration = Duration::from_secs(2);
/// An older report is ignored, since its node has stopped or can't reach the control store.
const LOAD_EXPIRY_MS: u64 = 20_000;
/// These limits keep a node's report under 700 KiB. The busiest replicas come first.
const REPORTED_REPLICAS_MAX: usize = 10_000;
const SAMPLED_REPLICAS_MAX: usize = 64;

pub fn stats_key(group: GroupId) -> Vec<u8> {
    format!("{STATS}{:016x}", group.0).into_bytes()
}

/// How much a partition holds. It may get fields at its end.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionSize {
    pub items: u64,
    pub bytes: u64,
    /// Halfway between the first and the last stored hash, if the partition is large enough to split and these differ.
    pub middle_hash: Option<u128>,
}

/// The reads or the writes of one replica.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Rate {
    pub units_per_second: f64,
    /// Hashes that were sampled in proportion to their units. Only a replica with much load takes samples.
    pub hashes: Vec<u128>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ReplicaLoad {
    pub read: Rate,
    pub write: Rate,
}

/// It may get fields at its end.
#[derive(Debug, Serialize, Deserialize)]
struct NodeLoad {
    reported_unix_ms: i64,
    replicas: Vec<(GroupId, ReplicaLoad)>,
}

/// The load of a partition in units a second, summed over its replicas.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct PartitionLoad {
    pub read_units: f64,
    pub write_units: f64,
    replicas: Vec<ReplicaLoad>,
}

/// The loads of all active partitions.
pub type Loads = HashMap<GroupId, PartitionLoad>;

/// Returns the share of a partition's limits that these units a second take up. It is 1 at the limit.
pub(super) fn share_of_limits(read_units: f64, write_units: f64, scaling: &TableScaling) -> f64 {
    read_units / scaling.partition_read_units as f64 + write_units / scaling.partition_write_units as f64
}

impl PartitionLoad {
    pub fn add(&mut self, replica: ReplicaLoad) {
        self.read_units += replica.read.units_per_second;
        self.write_units += replica.write.units_per_second;
        self.replicas.push(replica);
    }

    pub fn share_of_limits(&self, scaling: &TableScaling) -> f64 {
        share_of_limits(self.read_units, self.write_units, scaling)
    }

    /// Returns each sampled hash with the share of the limits that it stands for.
    pub fn samples(&self, scaling: &TableScaling) -> impl Iterator<Item = (u128, f64)> {
        let rates = self.replicas.iter().flat_map(|replica| {
            [(&replica.read, scaling.partition_read_units), (&replica.write, scaling.partition_write_units)]
        });
        rates.flat_map(|(rate, limit)| {
            let share = rate.units_per_second / limit as f64 / rate.hashes.len().max(1) as f64;
            rate.hashes.iter().map(move |hash| (*hash, share))
        })
    }
}

/// Returns how long load is measured for one report.
pub(super) fn load_interval(scaling: &TableScaling) -> Duration {
    (scaling.split_load_period / 6).clamp(Duration::from_secs(1), Duration::from_secs(5))
}

pub struct Stats {
    mirror: Arc<Mirror>,
    clock: SharedClock,
    /// The loads of this node's active replicas.
    own: watch::Sender<BTreeMap<GroupId, ReplicaLoad>>,
}

impl Stats {
    pub(in crate::node) fn start(meta: MetaClient, me: &NodeName, clock: SharedClock, scaling: &TableScaling) -> Stats {
        let (own, loads) = watch::channel(BTreeMap::new());
        let key = format!("{LOADS}{me}").into_bytes();
        tokio::spawn(report_loads(meta.clone(), key, loads, clock.clone(), load_interval(scaling)));
        Stats { mirror: Mirror::start(meta, STATS.into()), clock, own }
    }

    pub fn mirror(&self) -> &Mirror {
        &self.mirror
    }

    /// Returns the size that a partition's leader last reported.
    pub fn size(&self, group: GroupId) -> PartitionSize {
        self.mirror.get(&stats_key(group)).and_then(|entry| from_stored(&entry.value).ok()).unwrap_or_default()
    }

    /// Returns the items and bytes of these partitions. They lag by seconds, and AWS's own by up to six hours.
    pub fn of(&self, partitions: &[PartitionRecord]) -> (u64, u64) {
        let sizes = partitions.iter().map(|partition| self.size(partition.group));
        sizes.fold((0, 0), |(items, bytes), size| (items + size.items, bytes + size.bytes))
    }

    /// Returns the current loads. An idle partition has no entry.
    pub fn loads(&self) -> Loads {
        let (mut loads, now_unix_ms) = (Loads::new(), self.clock.unix_ms());
        let entries = self.mirror.scan_prefix(LOADS.as_bytes());
        let reports = entries.iter().filter_map(|entry| from_stored::<NodeLoad>(&entry.value).ok());
        let current = reports.filter(|report| report.reported_unix_ms.abs_diff(now_unix_ms) < LOAD_EXPIRY_MS);
        for (group, replica) in current.flat_map(|report| report.replicas) {
            loads.entry(group).or_default().add(replica);
        }
        loads
    }

    /// Sets the load of a replica of this node, or removes it.
    pub(super) fn set_load(&self, group: GroupId, load: Option<ReplicaLoad>) {
        self.own.send_if_modified(|own| match load {
            Some(load) => {
                own.insert(group, load);
                true
            }
            None => own.remove(&group).is_some(),
        });
    }
}

/// Writes this node's report when the loads change, at most once in an interval.
async fn report_loads(
    meta: MetaClient,
    key: Vec<u8>,
    mut loads: watch::Receiver<BTreeMap<GroupId, ReplicaLoad>>,
    clock: SharedClock,
    interval: Duration,
) {
    while loads.changed().await.is_ok() {
        let mut replicas: Vec<_> = loads.borrow_and_update().clone().into_iter().collect();
        let units = |load: &ReplicaLoad| load.read.units_per_second + load.write.units_per_second;
        replicas.sort_by(|(_, a), (_, b)| units(b).total_cmp(&units(a)));
        replicas.truncate(REPORTED_REPLICAS_MAX);
        for (_, load) in replicas.iter_mut().skip(SAMPLED_REPLICAS_MAX) {
            load.read.hashes.clear();
            load.write.hashes.clear();
        }
        let operation = match replicas.is_empty() {
            true => Ok(Op::Delete { key: key.clone() }),
            false => to_stored(&NodeLoad { reported_unix_ms: clock.unix_ms(), replicas })
                .map(|report| Op::put(key.clone(), report)),
        };
        let (txn, started) = (Txn { success: operation.into_iter().collect(), ..Txn::default() }, Instant::now());
        // There is no retry: the next report replaces this one, or the previous one expires.
        if let Err(error) = meta.txn(txn, started + STORE_TIMEOUT).await {
            tracing::debug!(%error, "failed to report load");
        }
        tokio::time::sleep_until(started + interval).await;
    }
}
