//! The one place where accepted work is given up. Its owner sees that in a metric.

use breakwater_metrics::{MetricName, Minute, Unit};
use breakwater_types::AccountId;
use std::fmt::Display;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

#[derive(Default)]
pub struct Drops {
    /// The node publishes these.
    pub metrics: Arc<Minute>,
    total: AtomicUsize,
}

impl Drops {
    /// `service` is the sender, as `cloudformation`.
    pub fn record(&self, account: &AccountId, service: &str, destination: &str, count: usize, error: &dyn Display) {
        tracing::warn!(%account, service, destination, count, %error, "failed to deliver, dropping it");
        let metric = MetricName::new(account, "Breakwater/Deliveries", "Dropped", &[("Service", service)]);
        self.metrics.add(metric, Unit::COUNT, count as f64);
        self.total.fetch_add(count, Ordering::Relaxed);
    }

    /// Since this node's start.
    pub fn total(&self) -> usize {
        self.total.load(Ordering::Relaxed)
    }
}
