//! Reports the capacity that this node's partitions consume to CloudWatch.

use super::context::Context;
use crate::rpc::{PartitionAnswer, PartitionCall, PartitionError, PartitionRequest, PartitionResponse, WriteDone};
use crate::tables::Billing;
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

impl ConsumedUnits {
    /// `times` is 2 for a transactional write.
    fn write(&mut self, done: &WriteDone, times: f64) {
        let larger = done.old_size_bytes.unwrap_or(0).max(done.new_size_bytes.unwrap_or(0));
        self.written += times * write_units(u64::from(larger));
        for index in &done.indexes {
            *self.written_indexes.entry(index.index).or_default() += times * f64::from(index.units);
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Consumption(Mutex<HashMap<Uuid, ConsumedUnits>>);

impl Consumption {
    pub(super) fn record(&self, call: &PartitionCall, response: &PartitionAnswer) {
        let mut all = self.0.lock();
        let used = all.entry(call.table_id).or_default();
        match (response, &call.request) {
            (Ok(PartitionResponse::Get(items)), PartitionRequest::Get(read)) => {
                let units = items.iter().map(|item| read_units(u64::from(item.size_bytes), read.consistent));
                used.read += units.sum::<f64>();
            }
            (Ok(PartitionResponse::Page(page)), request) => {
                let consistent = match request {
                    PartitionRequest::Query(read) => read.consistent,
                    PartitionRequest::Scan(read) => read.consistent,
                    _ => false,
                };
                used.read += read_units(page.examined_bytes, consistent);
            }
            (Ok(PartitionResponse::IndexPage(found)), _) => {
                used.read += read_units(found.page.examined_bytes, false);
            }
            (Ok(PartitionResponse::Observed(items)), _) => {
                let units = items.iter().map(|item| transactional_read_units(item.size_bytes.into()));
                used.read += units.sum::<f64>();
            }
            (Ok(PartitionResponse::Write(done)), _) => used.write(done, 1.0),
            (Ok(PartitionResponse::BatchWrite(all)), _) => {
                all.iter().flatten().for_each(|done| used.write(done, 1.0));
            }
            (Ok(PartitionResponse::Prepared(Ok(all))), _) => {
                all.iter().for_each(|done| used.write(done, 2.0));
            }
            (Err(PartitionError::ConditionalCheckFailed { .. }), _) => used.failed_conditions += 1.0,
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
