//! Prometheus metrics for the lag of global indexes, computed on each scrape.

use super::replica::Replica;
use super::replicas::Replicas;
use crate::partition::journal::hlc_ms;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::gauge::ConstGauge;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Weak};

/// Covers the partitions that this node leads. It holds only a weak reference to the replicas.
pub struct IndexMetrics(Weak<Replicas>);

impl IndexMetrics {
    pub fn new(replicas: &Arc<Replicas>) -> Self {
        IndexMetrics(Arc::downgrade(replicas))
    }
}

impl fmt::Debug for IndexMetrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("IndexMetrics")
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
struct Lag {
    /// Age of the oldest change that the index lacks.
    seconds: f64,
    bytes: f64,
}

type Labels = [String; 3];

impl Replica {
    fn index_lags(&self) -> Vec<(Labels, Lag)> {
        let Some(context) = self.context.get().and_then(Weak::upgrade).filter(|_| self.group.is_leader()) else {
            return Vec::new();
        };
        let (descriptor, machine) = (self.partition.descriptor(), self.partition.machine());
        let Some(table) = context.known_table(&descriptor.scope, &descriptor.table_name) else { return Vec::new() };
        let now = u64::try_from(self.clock.unix_ms()).unwrap_or(0);
        let behind = |number: u32| {
            let index = table.global_index(number)?;
            let name = [descriptor.scope.account.to_string(), table.name.clone(), index.definition.name.clone()];
            let confirmed = self.feeds.confirmed(number)?;
            let Ok(slice) = machine.changes_after(&self.group.prefix(), confirmed.position, (1, 1)) else {
                return None;
            };
            let Some((_, oldest)) = slice.changes.first() else { return Some((name, Lag::default())) };
            let seconds = now.saturating_sub(hlc_ms(oldest.hlc)) as f64 / 1e3;
            Some((name, Lag { seconds, bytes: machine.feed_bytes().saturating_sub(confirmed.bytes) as f64 }))
        };
        machine.feeding().config.indexes.iter().filter_map(|index| behind(index.number)).collect()
    }
}

impl Collector for IndexMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder) -> Result<(), fmt::Error> {
        let Some(replicas) = self.0.upgrade() else { return Ok(()) };
        let mut indexes: BTreeMap<Labels, Lag> = BTreeMap::new();
        for (name, one) in replicas.all().iter().flat_map(|replica| replica.index_lags()) {
            let all = indexes.entry(name).or_default();
            *all = Lag { seconds: all.seconds.max(one.seconds), bytes: all.bytes + one.bytes };
        }
        type Value = fn(&Lag) -> f64;
        let gauges: [(&str, &str, Value); 2] = [
            ("dynamodb_index_lag_seconds", "Age of the oldest change not yet applied to a global index", |one| {
                one.seconds
            }),
            ("dynamodb_index_queue_bytes", "Size of the changes not yet applied to a global index", |one| one.bytes),
        ];
        for (name, help, value) in gauges {
            let kind = ConstGauge::new(0.0).metric_type();
            let mut family = encoder.encode_descriptor(name, help, None, kind)?;
            for ([account, table, index], behind) in &indexes {
                let labels = [("account", account.as_str()), ("table", table.as_str()), ("index", index.as_str())];
                ConstGauge::new(value(behind)).encode(family.encode_family(&labels)?)?;
            }
        }
        Ok(())
    }
}
