//! Measures the capacity that this node's partitions consume, and reports it to CloudWatch.

use super::context::Context;
use crate::rpc::{
    PartitionAnswer, PartitionCall, PartitionError, PartitionRequest, PartitionResponse, QueryRead, ScanRead, WriteDone,
};
use crate::tables::record::SLOTS;
use crate::tables::{Billing, is_internal};
use crate::throughput::metrics::Consumed;
use crate::throughput::throttles::Throttles;
use breakwater_items::capacity::{read_units, transactional_read_units, write_units};
use breakwater_metrics::{MetricName, Minute, Unit};
use breakwater_types::GroupId;
use parking_lot::Mutex;
use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::time::Instant;

const REPORT_INTERVAL: Duration = Duration::from_secs(10);
/// Provisioned capacity is reported once in this many intervals, which is every five minutes.
const PROVISIONED_INTERVALS: u32 = 30;

/// The capacity that a partition has consumed.
#[derive(Debug, Default)]
struct ConsumedUnits {
    read: f64,
    written: f64,
    /// Write units by the slot of each global index.
    written_indexes: BTreeMap<u8, f64>,
    failed_conditions: f64,
}

/// Capacity units that a partition has consumed. Those of its local indexes are included, those of global ones aren't.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Units {
    pub read: f64,
    pub write: f64,
}

/// Returns the write units of one write at its own partition.
pub(crate) fn units_of_write(done: &WriteDone) -> f64 {
    let larger = done.old_size_bytes.unwrap_or(0).max(done.new_size_bytes.unwrap_or(0));
    let local = done.indexes.iter().filter(|index| !SLOTS.contains(&index.index));
    write_units(u64::from(larger)) + local.map(|index| f64::from(index.units)).sum::<f64>()
}

/// Returns the units that a call has cost the partition that answered it. A feed counts as writes to the index.
pub(crate) fn units_of(request: &PartitionRequest, answer: &PartitionAnswer) -> Units {
    let (read, write) = (|read| Units { read, write: 0.0 }, |write| Units { read: 0.0, write });
    let Ok(response) = answer else { return Units::default() };
    match (response, request) {
        (PartitionResponse::Get(items), PartitionRequest::Get(get)) => {
            read(items.iter().map(|item| read_units(u64::from(item.size_bytes), get.consistent)).sum())
        }
        (
            PartitionResponse::Page(page),
            PartitionRequest::Query(QueryRead { consistent, .. }) | PartitionRequest::Scan(ScanRead { consistent, .. }),
        ) => {
            let fetched = page.fetched_blocks as f64 * if *consistent { 1.0 } else { 0.5 };
            read(read_units(page.examined_bytes, *consistent) + fetched)
        }
        (PartitionResponse::IndexPage(found), _) => read(read_units(found.page.examined_bytes, false)),
        (PartitionResponse::Observed(items), PartitionRequest::Observe(_)) => {
            read(items.iter().map(|item| transactional_read_units(item.size_bytes.into())).sum())
        }
        (PartitionResponse::Write(done), _) => write(units_of_write(done)),
        (PartitionResponse::BatchWrite(all), _) => write(all.iter().flatten().map(units_of_write).sum()),
        (PartitionResponse::Prepared(Ok(all)), _) => write(2.0 * all.iter().map(units_of_write).sum::<f64>()),
        (PartitionResponse::Fed(_), PartitionRequest::Feed(part)) => {
            let bytes = part.changes.iter().map(|change| change.value.as_ref().map_or(0, |value| value.len()));
            write(bytes.map(|bytes| write_units(bytes as u64)).sum())
        }
        _ => Units::default(),
    }
}

impl ConsumedUnits {
    /// `times` is 2 for a transactional write.
    fn add_index_writes(&mut self, done: &WriteDone, times: f64) {
        for index in done.indexes.iter().filter(|index| SLOTS.contains(&index.index)) {
            *self.written_indexes.entry(index.index).or_default() += times * f64::from(index.units);
        }
    }
}

#[derive(Default)]
pub(super) struct Consumption {
    /// Since the last report.
    by_group: Mutex<HashMap<GroupId, ConsumedUnits>>,
    pub(super) throttles: Throttles,
}

impl Consumption {
    pub(super) fn record(&self, group: GroupId, call: &PartitionCall, response: &PartitionAnswer) {
        let units = units_of(&call.request, response);
        let mut all = self.by_group.lock();
        let used = all.entry(group).or_default();
        used.read += units.read;
        used.written += units.write;
        match response {
            Ok(PartitionResponse::Write(done)) => used.add_index_writes(done, 1.0),
            Ok(PartitionResponse::BatchWrite(all)) => {
                all.iter().flatten().for_each(|done| used.add_index_writes(done, 1.0));
            }
            Ok(PartitionResponse::Prepared(Ok(all))) => all.iter().for_each(|done| used.add_index_writes(done, 2.0)),
            Err(PartitionError::ConditionalCheckFailed { .. }) => used.failed_conditions += 1.0,
            _ => {}
        }
    }

    /// Reports the provisioned capacity of tables and indexes, which AWS does every five minutes. Every data node
    /// reports the same values, so their sum is meaningless.
    fn report_provisioned(context: &Context, minute: &Minute) {
        for (_, table) in context.all_tables() {
            let Billing::Provisioned { read_units, write_units } = table.billing else { continue };
            let indexes = table.global_indexes.iter();
            let indexes = indexes.filter_map(|index| Some((Some(index.definition.name.as_str()), index.throughput?)));
            for (index, (read, write)) in indexes.chain([(None, (read_units, write_units))]) {
                let mut dimensions = vec![("TableName", table.name.as_str())];
                dimensions.extend(index.map(|index| ("GlobalSecondaryIndexName", index)));
                for (name, units) in [("ProvisionedReadCapacityUnits", read), ("ProvisionedWriteCapacityUnits", write)]
                {
                    let metric = MetricName::new(&table.scope.account, "AWS/DynamoDB", name, &dimensions);
                    minute.add(metric, Unit::COUNT, units as f64);
                }
            }
        }
    }

    fn report(&self, context: &Context, minute: &Minute, (interval_s, now_s): (f64, f64)) {
        let mut all = std::mem::take(&mut *self.by_group.lock());
        if all.is_empty() {
            return;
        }
        for (_, table) in context.all_tables() {
            let (mut consumed, mut failed_conditions) = (Vec::new(), 0.0);
            let mut written_indexes: BTreeMap<u8, f64> = BTreeMap::new();
            for (place, partition) in table.places() {
                let Some(used) = all.remove(&partition.group) else { continue };
                let group = Some(partition.group);
                consumed.push(Consumed { index: place.index, group, read: used.read, write: used.written });
                failed_conditions += used.failed_conditions;
                for (slot, units) in used.written_indexes {
                    *written_indexes.entry(slot).or_default() += units;
                }
            }
            if consumed.is_empty() {
                continue;
            }
            let add = |index: Option<&str>, name: &str, value: f64| {
                // As at AWS, zeros aren't reported.
                if value > 0.0 && !is_internal(&table.scope.account, &table.name) {
                    let mut dimensions = vec![("TableName", table.name.as_str())];
                    dimensions.extend(index.map(|index| ("GlobalSecondaryIndexName", index)));
                    let metric = MetricName::new(&table.scope.account, "AWS/DynamoDB", name, &dimensions);
                    minute.add(metric, Unit::COUNT, value);
                }
            };
            let of_table = || consumed.iter().filter(|used| used.index.is_none());
            add(None, "ConsumedReadCapacityUnits", of_table().map(|used| used.read).sum());
            add(None, "ConsumedWriteCapacityUnits", of_table().map(|used| used.write).sum());
            add(None, "ConditionalCheckFailedRequests", failed_conditions);
            for index in &table.global_indexes {
                let (name, number) = (Some(index.definition.name.as_str()), Some(index.number));
                let read = consumed.iter().filter(|used| used.index == number).map(|used| used.read).sum();
                let write = written_indexes.get(&index.slot).copied().unwrap_or(0.0);
                add(name, "ConsumedReadCapacityUnits", read);
                add(name, "ConsumedWriteCapacityUnits", write);
                consumed.push(Consumed { index: number, group: None, read: 0.0, write });
            }
            let scaling = &context.settings.scaling;
            if !table.is_enforced(scaling) {
                self.throttles.metrics.observe((&table, scaling), &consumed, (interval_s, now_s));
            }
        }
    }

    /// Reports consumption and follows the tables' throughput limits, until the node's context is dropped.
    pub(super) async fn run(self: Arc<Self>, context: Weak<Context>, minute: Arc<Minute>) {
        if let Some(context) = context.upgrade() {
            context.minute.get_or_init(|| minute.clone());
        }
        tokio::join!(self.throttles.follow(context.clone()), self.report_periodically(context, &minute));
    }

    async fn report_periodically(&self, context: Weak<Context>, minute: &Minute) {
        let mut rounds = (0..PROVISIONED_INTERVALS).cycle();
        let started = Instant::now();
        loop {
            tokio::time::sleep(REPORT_INTERVAL).await;
            let Some(context) = context.upgrade() else { return };
            self.report(&context, minute, (REPORT_INTERVAL.as_secs_f64(), started.elapsed().as_secs_f64()));
            if rounds.next() == Some(0) {
                Self::report_provisioned(&context, minute);
            }
        }
    }
}
