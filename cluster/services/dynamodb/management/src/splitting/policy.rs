//! Decides which partitions of a table should split, and where. It is pure.

use super::plan::{SplitPlan, room_for_splits, splittable};
use breakwater_dynamodb::node::{PartitionLoad, PartitionSize};
use breakwater_dynamodb::tables::logical::Division;
use breakwater_dynamodb::tables::{Billing, PartitionRecord, SplitReason, TableRecord};
use breakwater_types::{GroupId, TableScaling};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

/// A partition is busy above this share of its limits.
const BUSY_SHARE: f64 = 0.8;
/// If one hash has more than this share of the load, a split would leave one child almost as busy as its parent. It is
/// above one half, so that two equally hot keys are separated despite sampling errors.
const HOT_HASH_SHARE: f64 = 0.6;
/// Fewer samples say too little about where the load is.
const SAMPLES_MIN: usize = 8;
/// Each split copies a partition, so only a few run at a time.
pub const TABLE_SPLITS_MAX: usize = 4;

/// What is known about a partition besides its record.
#[derive(Clone, Debug, Default)]
pub struct Observed<'l> {
    pub size: PartitionSize,
    /// Its load and for how long it has been busy, if it is.
    pub busy: Option<(&'l PartitionLoad, Duration)>,
    /// Whether a split of it was cancelled a short time ago.
    pub must_wait: bool,
}

pub fn is_busy(load: &PartitionLoad, scaling: &TableScaling) -> bool {
    load.share_of_limits(scaling) > BUSY_SHARE
}

/// The busy logical partitions of a busy group. They are estimated from few samples, so only one that stays busy counts.
pub fn busy_parts(load: &PartitionLoad, division: Division, scaling: &TableScaling) -> Vec<u32> {
    let mut shares = vec![0.0; division.count as usize];
    load.samples(scaling).for_each(|(hash, share)| shares[division.part_of(hash) as usize] += share);
    (0..division.count).filter(|part| division.count == 1 || shares[*part as usize] > BUSY_SHARE).collect()
}

/// Returns the hash that divides the load of a busy logical partition. If none can be divided, or none has enough
/// samples, it halves the group, which changes no limit and doubles the samples of each.
fn busy_median(
    load: &PartitionLoad,
    partition: &PartitionRecord,
    division: Division,
    scaling: &TableScaling,
) -> Option<u128> {
    busy_parts(load, division, scaling)
        .into_iter()
        .find_map(|part| {
            let (hash_start, hash_end) = division.range(part).into_inner();
            median_of(load, &PartitionRecord { hash_start, hash_end, ..partition.clone() }, scaling)
        })
        .or_else(|| division.middle())
}

/// Whether splitting a busy partition gains anything: other nodes to use, or higher limits.
pub fn splits_by_load(table: &TableRecord, scaling: &TableScaling, has_spare_nodes: bool) -> bool {
    scaling.split_by_load.unwrap_or_else(|| has_spare_nodes || table.is_enforced(scaling))
}

/// Returns the hash that divides the sampled load most evenly, or `None` if no split would spread it.
pub fn median_of(load: &PartitionLoad, partition: &PartitionRecord, scaling: &TableScaling) -> Option<u128> {
    let range = partition.hash_start..=partition.hash_end;
    let mut weights = BTreeMap::<u128, f64>::new();
    let mut count = 0;
    for (hash, share) in load.samples(scaling).filter(|(hash, _)| range.contains(hash)) {
        *weights.entry(hash).or_default() += share;
        count += 1;
    }
    let total: f64 = weights.values().sum();
    if count < SAMPLES_MIN || weights.values().any(|weight| *weight > HOT_HASH_SHARE * total) {
        return None;
    }
    let mut below = 0.0;
    let gaps = weights.iter().zip(weights.keys().skip(1)).map(|((hash, weight), next)| {
        below += weight;
        ((below - total / 2.0).abs(), hash.midpoint(*next))
    });
    gaps.min_by(|a, b| a.0.total_cmp(&b.0)).map(|(_, lower_end)| lower_end)
}

/// Returns the splits to start now, the most urgent first.
pub fn decide<'l>(
    table: &TableRecord,
    observe: impl Fn(GroupId) -> Observed<'l>,
    scaling: &TableScaling,
    has_spare_nodes: bool,
) -> Vec<SplitPlan> {
    let room = TABLE_SPLITS_MAX.saturating_sub(table.splits.len()).min(room_for_splits(table));
    let by_load = splits_by_load(table, scaling, has_spare_nodes);
    let (mut large, mut busy, mut declared) = (Vec::new(), Vec::new(), Vec::new());
    let indexes = table.global_indexes.iter().map(|index| (Some(index.number), &index.partitions));
    for (index, partitions) in [(None, &table.partitions)].into_iter().chain(indexes) {
        let mut count = partitions.len() + table.splits.iter().filter(|split| split.index == index).count();
        let mut others = Vec::new();
        for partition in partitions {
            let observed = observe(partition.group);
            let division = table.division(index, partition);
            let plan = |reason, lower_end| SplitPlan { parent: partition.group, lower_end, reason };
            let is_ready = || !observed.must_wait && splittable(table, partition.group).is_ok();
            let range = partition.hash_start..partition.hash_end;
            let middle = observed.size.middle_hash.filter(|hash| range.contains(hash));
            let load = observed.busy.filter(|(_, period)| by_load && *period >= scaling.split_load_period);
            if let Some(lower_end) = middle.filter(|_| observed.size.bytes > scaling.split_bytes && is_ready()) {
                large.push((observed.size.bytes, plan(SplitReason::Size, lower_end)));
                count += 1;
            } else if let Some(lower_end) = load.and_then(|(load, _)| busy_median(load, partition, division, scaling))
                && is_ready()
            {
                busy.push(plan(SplitReason::Load, lower_end));
                count += 1;
            } else if let Some(lower_end) = division
                .middle()
                .filter(|_| has_spare_nodes && count < table.logical_partitions(index) as usize && is_ready())
            {
                declared.push(plan(SplitReason::Throughput, lower_end));
                count += 1;
            } else {
                others.push((partition, observed.must_wait));
            }
        }
        let missing = partitions_required(table, index, scaling).saturating_sub(count);
        declared.extend(widest(table, others, missing));
    }
    large.sort_by_key(|(bytes, _)| Reverse(*bytes));
    large.into_iter().map(|(_, plan)| plan).chain(busy).chain(declared).take(room).collect()
}

/// Halves up to `count` of the widest partitions. A narrow one never stands in for a wide one that has to wait, since
/// declared throughput is spread evenly over the hashes.
fn widest(table: &TableRecord, mut partitions: Vec<(&PartitionRecord, bool)>, count: usize) -> Vec<SplitPlan> {
    if count == 0 {
        return Vec::new();
    }
    let width = |partition: &PartitionRecord| partition.hash_end - partition.hash_start;
    partitions.sort_by_key(|(partition, _)| Reverse(width(partition)));
    let width_max = partitions.first().map_or(0, |(partition, _)| width(partition));
    partitions.retain(|(partition, must_wait)| {
        width(partition) > width_max / 4 * 3 && !must_wait && splittable(table, partition.group).is_ok()
    });
    let halve = |(partition, _): (&PartitionRecord, bool)| SplitPlan {
        parent: partition.group,
        lower_end: partition.hash_start.midpoint(partition.hash_end),
        reason: SplitReason::Throughput,
    };
    partitions.into_iter().take(count).map(halve).collect()
}

/// Returns the number of partitions that a table or global index is split into for its declared throughput.
fn partitions_required(table: &TableRecord, index: Option<u32>, scaling: &TableScaling) -> usize {
    let was_raised = table.throughput_of(index).is_some_and(|(_, limits)| limits.was_raised);
    if was_raised { table.partitions_needed(index, scaling) as usize } else { 1 }
}

/// Marks the table and the global indexes whose declared throughput an update has raised beyond their partitions. With
/// `shares_groups` they get logical partitions, except for a table with a stream, whose shards should split.
pub fn mark_raised_throughput(
    before: &TableRecord,
    after: &mut TableRecord,
    scaling: &TableScaling,
    shares_groups: bool,
) {
    let declared = |table: &TableRecord, index| {
        let (billing, limits) = table.throughput_of(index)?;
        let (read_units, write_units) = match billing {
            Billing::OnDemand => (0, 0),
            Billing::Provisioned { read_units, write_units } => (read_units, write_units),
        };
        Some([read_units, write_units, limits.warm_read_units.unwrap_or(0), limits.warm_write_units.unwrap_or(0)])
    };
    for index in before.global_indexes.iter().map(|index| Some(index.number)).chain([None]) {
        let (Some(old), Some(new)) = (declared(before, index), declared(after, index)) else { continue };
        let is_raised = old.into_iter().zip(new).any(|(old, new)| new > old);
        let needed = after.partitions_needed(index, scaling);
        if is_raised && needed as usize > after.map(index).map_or(0, <[_]>::len) {
            let is_shared = shares_groups && (index.is_some() || after.stream().is_none());
            let index = after.global_indexes.iter_mut().find(|candidate| Some(candidate.number) == index);
            let limits = index.map_or(&mut after.limits, |index| &mut index.limits);
            limits.was_raised = !is_shared;
            if is_shared {
                limits.logical_partitions = limits.logical_partitions.max(needed);
            }
        }
    }
}
