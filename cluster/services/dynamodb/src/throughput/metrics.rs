//! A data node's counts of refusals, and of the units above limits that aren't enforced.

use super::buckets::Buckets;
use super::exceeded::reason;
use super::rules::{BucketId, BucketKind, Limit, Rules, Usage};
use crate::node::Context;
use crate::tables::TableRecord;
use breakwater_metrics::{MetricName, Unit};
use breakwater_types::{GroupId, TableScaling};
use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::fmt;
use std::sync::Arc;
use uuid::Uuid;

/// The table's id, and the values of the labels.
type Series = (Uuid, [String; 4]);
const LABELS: [&str; 4] = ["account", "table", "index", "reason"];

/// What one replica has consumed in an interval.
#[derive(Clone, Copy, Debug)]
pub struct Consumed {
    pub index: Option<u32>,
    /// `None` for the writes that the table's replica has caused in an index.
    pub group: Option<GroupId>,
    pub read: f64,
    pub write: f64,
}

#[derive(Default)]
struct Counts {
    refusals: BTreeMap<Series, f64>,
    excess_units: BTreeMap<Series, f64>,
    /// The buckets of tables that aren't enforced. They have only what this node consumed.
    observed: HashMap<Uuid, Buckets>,
}

#[derive(Clone, Default)]
pub struct ThroughputMetrics(Arc<Mutex<Counts>>);

impl fmt::Debug for ThroughputMetrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ThroughputMetrics")
    }
}

fn series(table: &TableRecord, index: Option<&str>, usage: Usage, limit: Limit) -> Series {
    let (account, reason) = (table.scope.account.to_string(), reason(index.is_some(), usage, limit));
    (table.id, [account, table.name.clone(), index.unwrap_or_default().to_owned(), reason])
}

impl ThroughputMetrics {
    /// Counts refused items in Prometheus and in CloudWatch.
    pub(super) fn count_refusals(
        &self,
        context: &Context,
        (table, index): (&TableRecord, Option<&str>),
        (usage, limit): (Usage, Limit),
        count: usize,
    ) {
        *self.0.lock().refusals.entry(series(table, index, usage, limit)).or_default() += count as f64;
        let Some(minute) = context.minute.get() else { return };
        let mut dimensions = vec![("TableName", table.name.as_str())];
        dimensions.extend(index.map(|index| ("GlobalSecondaryIndexName", index)));
        for name in [format!("{usage:?}ThrottleEvents"), format!("{usage:?}{}ThrottleEvents", limit.word())] {
            let metric = MetricName::new(&table.scope.account, "AWS/DynamoDB", &name, &dimensions);
            minute.add(metric, Unit::COUNT, count as f64);
        }
    }

    /// Compares what this node's replicas of a table have consumed in an interval with the limits that aren't enforced.
    pub(crate) fn observe(
        &self,
        (table, scaling): (&TableRecord, &TableScaling),
        consumed: &[Consumed],
        (interval_s, now_s): (f64, f64),
    ) {
        let Counts { excess_units, observed, .. } = &mut *self.0.lock();
        let buckets = observed.entry(table.id).or_default();
        buckets.rules = Rules::observed(table, scaling);
        buckets.retain_partitions(|group| table.find(group).is_some());
        for Consumed { index, group, read, write } in consumed.iter().copied() {
            let name = index.and_then(|number| table.global_index(number)).map(|index| &*index.definition.name);
            for (usage, units) in [(Usage::Read, read), (Usage::Write, write)].into_iter().filter(|used| used.1 > 0.0) {
                // The writes of an index count towards its total at the table's partitions.
                let is_total = usage == Usage::Read || index.is_none() || group.is_none();
                let total = is_total.then_some((BucketKind::Total(usage), units));
                // Consumption isn't measured by hash, so it counts as spread evenly over a group's logical partitions.
                let parts = group
                    .and_then(|group| table.find(group))
                    .map_or(1, |(_, record)| table.division(index, record).count);
                let tokens = buckets.rules.partition_tokens(usage, units) / f64::from(parts);
                for (kind, tokens) in total.into_iter().chain(group.map(|group| (BucketKind::Partition(group), tokens)))
                {
                    if let Some((limit, excess)) = buckets.observe(BucketId { index, kind }, tokens, interval_s, now_s)
                    {
                        *excess_units.entry(series(table, name, usage, limit)).or_default() += units * excess / tokens;
                    }
                }
            }
        }
    }

    /// Removes the series of tables that were deleted.
    pub(super) fn retain(&self, tables: &HashSet<Uuid>) {
        let Counts { refusals, excess_units, observed } = &mut *self.0.lock();
        refusals.retain(|(id, _), _| tables.contains(id));
        excess_units.retain(|(id, _), _| tables.contains(id));
        observed.retain(|id, _| tables.contains(id));
    }
}

impl Collector for ThroughputMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder) -> Result<(), fmt::Error> {
        let counts = self.0.lock();
        for (name, help, all) in [
            ("dynamodb_throttle_events", "Reads and writes refused by a throughput limit", &counts.refusals),
            ("dynamodb_excess_units", "Capacity units above a limit that isn't enforced", &counts.excess_units),
        ] {
            let mut family = encoder.encode_descriptor(name, help, None, MetricType::Counter)?;
            for ((_, values), count) in all {
                let labels: Vec<_> = LABELS.into_iter().zip(values.iter().map(String::as_str)).collect();
                ConstCounter::new(*count).encode(family.encode_family(&labels)?)?;
            }
        }
        Ok(())
    }
}
