//! What `/status` and the metrics report about tasks.

use super::Tasks;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, NoLabelSet};
use prometheus_client::metrics::MetricType;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};

/// The counters begin when the process starts. The rest is about the last pass.
#[derive(Clone, Debug, Default, Serialize)]
pub struct TaskStatus {
    pub name: &'static str,
    /// Whether it runs on this node now.
    pub active: bool,
    pub passes: u64,
    /// Passes that failed, panicked or timed out.
    pub failures: u64,
    /// Panics of passes, and of the work on single records.
    pub panics: u64,
    pub last_pass_ms: u64,
    pub last_error: Option<String>,
    /// Whether the last pass panicked or timed out.
    #[serde(skip)]
    pub is_aborted: bool,
    /// The keys of records that can't be decoded.
    pub unreadable_records: BTreeSet<String>,
    /// The error for each record whose work failed.
    pub failed_records: BTreeMap<String, String>,
}

impl TaskStatus {
    /// The next leader reports what is still wrong.
    pub(super) fn deactivate(&mut self) {
        let TaskStatus { name, passes, failures, panics, .. } = *self;
        *self = TaskStatus { name, passes, failures, panics, ..TaskStatus::default() };
    }

    pub(super) fn problems(&self) -> Vec<String> {
        let name = self.name;
        let aborted = self.last_error.iter().filter(|_| self.is_aborted);
        let unreadable = self.unreadable_records.iter();
        aborted
            .map(|error| format!("the background task {name} {error}; it will be retried"))
            .chain(unreadable.map(|key| format!("the background task {name} skips {key}, which can't be decoded")))
            .collect()
    }
}

pub struct TaskMetrics(pub Tasks);

impl std::fmt::Debug for TaskMetrics {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("TaskMetrics")
    }
}

impl Collector for TaskMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder) -> std::fmt::Result {
        let statuses = self.0.statuses();
        let mut encode = |name, help, kind: MetricType, value: fn(&TaskStatus) -> u64| {
            let mut family = encoder.encode_descriptor(name, help, None, kind)?;
            statuses.iter().try_for_each(|status| {
                let labels = [("task", status.name)];
                let mut metric = family.encode_family(&labels)?;
                match kind {
                    MetricType::Counter => metric.encode_counter::<NoLabelSet, _, u64>(&value(status), None),
                    _ => metric.encode_gauge(&value(status)),
                }
            })
        };
        encode("task_passes", "Passes of a background task", MetricType::Counter, |status| status.passes)?;
        encode("task_failures", "Passes that failed", MetricType::Counter, |status| status.failures)?;
        encode("task_panics", "Panics in a background task", MetricType::Counter, |status| status.panics)?;
        encode("task_skipped_records", "Records that the last pass failed on", MetricType::Gauge, |status| {
            (status.unreadable_records.len() + status.failed_records.len()) as u64
        })
    }
}
