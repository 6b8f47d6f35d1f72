//! Which buckets a table has, and their rates.

use super::bucket::Rate;
use crate::tables::limits::{Enforcement, ThroughputLimits, index_billing};
use crate::tables::{Billing, TableRecord, TableStatus};
use breakwater_types::{GroupId, TableScaling};
use serde::{Deserialize, Serialize};

/// AWS saves unused provisioned capacity for five minutes.
const PROVISIONED_BURST_S: f64 = 300.0;
const NO_BURST_S: f64 = 1.0;
/// The part of a partition's limit that one partition key can take from the other keys.
const KEY_SHARE: f64 = 0.5;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Usage {
    Read,
    Write,
}

/// The kind of limit that refuses a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Limit {
    Provisioned,
    OnDemandMax,
    Account,
    Partition,
    /// One partition key uses as much as a partition serves. Clients see the same error as for `Partition`.
    Key,
}

impl Limit {
    /// AWS's word in the names of reasons and metrics.
    pub(super) fn word(self) -> &'static str {
        match self {
            Limit::Provisioned => "ProvisionedThroughput",
            Limit::OnDemandMax => "MaxOnDemandThroughput",
            Limit::Account => "AccountLimit",
            Limit::Partition | Limit::Key => "KeyRangeThroughput",
        }
    }
}

/// Names a bucket of a table. `index` is the number of a global index.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct BucketId {
    pub index: Option<u32>,
    pub kind: BucketKind,
}

/// The tokens of `Total` are capacity units. A token of the others is what a partition serves in one second.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum BucketKind {
    Total(Usage),
    Partition(GroupId),
    /// What the partition key with this hash consumes.
    Key(u128),
    /// How much of that is debited from its partition.
    KeyShare(u128),
    /// A further logical partition of a group, whose first is `Partition`. From the format `LOGICAL_PARTITIONS`.
    Logical(GroupId, u32),
}

impl BucketId {
    pub fn is_of_key(self) -> bool {
        matches!(self.kind, BucketKind::Key(_) | BucketKind::KeyShare(_))
    }
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Rules {
    pub(super) totals: Vec<(Option<u32>, Usage, Limit, Rate)>,
    /// The read units and the write units of a partition, if its limit applies.
    pub(super) partition: Option<(f64, f64)>,
}

impl Rules {
    /// Returns the limits that refuse requests, or `None` if the table has none.
    pub fn enforced(table: &TableRecord, scaling: &TableScaling) -> Option<Rules> {
        Some(Rules::of(table, scaling, table.is_enforced(scaling))).filter(|rules| *rules != Rules::default())
    }

    /// Returns the limits that would refuse requests if the table's throughput were enforced.
    pub fn observed(table: &TableRecord, scaling: &TableScaling) -> Rules {
        Rules::of(table, scaling, true)
    }

    fn of(table: &TableRecord, scaling: &TableScaling, is_enforced: bool) -> Rules {
        if table.status != TableStatus::Active || crate::transactions::ledger::is_ledger(table) {
            return Rules::default();
        }
        let burst_s = if table.limits.enforcement == Enforcement::NoBurst { NO_BURST_S } else { PROVISIONED_BURST_S };
        let total = |billing: Billing, limits: &ThroughputLimits, usage: Usage| {
            let rate = |units: u64, burst_s: f64| Rate { per_second: units as f64, burst_s };
            let max = if usage == Usage::Read { limits.read_units_max } else { limits.write_units_max };
            let max = max.filter(|_| is_enforced || !limits.is_advisory);
            match (billing, max) {
                (Billing::Provisioned { read_units, write_units }, _) => {
                    let units = if usage == Usage::Read { read_units } else { write_units };
                    is_enforced.then_some((Limit::Provisioned, rate(units, burst_s)))
                }
                (Billing::OnDemand, Some(max)) if !is_enforced || max <= scaling.on_demand_units_max => {
                    Some((Limit::OnDemandMax, rate(max, NO_BURST_S)))
                }
                (Billing::OnDemand, _) => {
                    is_enforced.then_some((Limit::Account, rate(scaling.on_demand_units_max, NO_BURST_S)))
                }
            }
        };
        let indexes = table.global_indexes.iter().filter(|index| index.status == TableStatus::Active);
        let indexes = indexes.map(|index| (Some(index.number), index_billing(index.throughput), &index.limits));
        let mut totals = Vec::new();
        for (index, billing, limits) in [(None, table.billing, &table.limits)].into_iter().chain(indexes) {
            for usage in [Usage::Read, Usage::Write] {
                totals.extend(total(billing, limits, usage).map(|(limit, rate)| (index, usage, limit, rate)));
            }
        }
        let partition = (scaling.partition_read_units as f64, scaling.partition_write_units as f64);
        Rules { totals, partition: is_enforced.then_some(partition) }
    }

    /// Returns the limit behind a bucket, or `None` if it doesn't apply.
    pub(super) fn rate(&self, id: BucketId) -> Option<(Limit, Rate)> {
        let of_partition =
            |limit, per_second| self.partition.map(|_| (limit, Rate { per_second, burst_s: NO_BURST_S }));
        match id.kind {
            BucketKind::Total(usage) => {
                let total = self.totals.iter().find(|total| (total.0, total.1) == (id.index, usage));
                total.map(|(_, _, limit, rate)| (*limit, *rate))
            }
            BucketKind::Partition(_) | BucketKind::Logical(..) => of_partition(Limit::Partition, 1.0),
            BucketKind::Key(_) => of_partition(Limit::Key, 1.0),
            BucketKind::KeyShare(_) => of_partition(Limit::Key, KEY_SHARE),
        }
    }

    /// Converts capacity units to the tokens of a partition, whose reads and writes share one limit.
    pub(super) fn partition_tokens(&self, usage: Usage, units: f64) -> f64 {
        self.partition.map_or(0.0, |(read, write)| units / if usage == Usage::Read { read } else { write })
    }
}
