//! Reports the capacity that this node's partitions consume to CloudWatch.

use super::context::Context;
use crate::rpc::{
    PartitionAnswer, PartitionCall, PartitionError, PartitionRequest, PartitionResponse, QueryRead, ScanRead, WriteDone,
};
use crate::tables::Billing;
use crate::tables::record::SLOTS;
use breakwater_items::capacity::{read_units, transactional_read_units, write_units};
use breakwater_metrics::{MetricName, Minute, Unit};
use parking_lot::Mutex;
use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Weak};
use std::time::Duration;
use uuid::Uuid;

const REPORT_INTERVAL: Duration = Duration::from_secs(10);
/// Provisioned capacity is reported once in this many intervals, which is every five minutes.
const PROVISIONED_INTERVALS: u32 = 30;

/// The capacity that a table or global index has consumed.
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
        (PartitionResponse::Observed(items), _) => {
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

#[derive(Debug, Default)]
pub(super) struct Consumption(Mutex<HashMap<Uuid, ConsumedUnits>>);

impl Consumption {
    pub(super) fn record(&self, call: &PartitionCall, response: &PartitionAnswer) {
        let units = units_of(&call.request, response);
        let mut all = self.0.lock();
        let used = all.entry(call.table_id).or_default();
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

    fn report(&self, context: &Context, minute: &Minute) {
        let mut all = std::mem::take(&mut *self.0.lock());
        if all.is_empty() {
            return;
        }
        for (_, table) in context.all_tables() {
            let account = &table.scope.account;
            let add = |index: Option<&str>, name: &str, value: f64| {
                // As at AWS, zeros aren't reported.
                if value > 0.0 {
                    let mut dimensions = vec![("TableName", table.name.as_str())];
                    dimensions.extend(index.map(|index| ("GlobalSecondaryIndexName", index)));
                    minute.add(MetricName::new(account, "AWS/DynamoDB", name, &dimensions), Unit::COUNT, value);
                }
            };
            let used = all.remove(&table.id).unwrap_or_default();
            add(None, "ConsumedReadCapacityUnits", used.read);
            add(None, "ConsumedWriteCapacityUnits", used.written);
            add(None, "ConditionalCheckFailedRequests", used.failed_conditions);
            for index in &table.global_indexes {
                let name = Some(index.definition.name.as_str());
                let read = all.remove(&index.id).unwrap_or_default().read;
                add(name, "ConsumedReadCapacityUnits", read);
                add(name, "ConsumedWriteCapacityUnits", used.written_indexes.get(&index.slot).copied().unwrap_or(0.0));
            }
        }
    }

    /// Runs until the node's context is dropped.
    pub(super) async fn run(self: Arc<Self>, context: Weak<Context>, minute: Arc<Minute>) {
        let mut rounds = (0..PROVISIONED_INTERVALS).cycle();
        loop {
            tokio::time::sleep(REPORT_INTERVAL).await;
            let Some(context) = context.upgrade() else { return };
            self.report(&context, &minute);
            if rounds.next() == Some(0) {
                Self::report_provisioned(&context, &minute);
            }
        }
    }
}
