//! CloudWatch, and this node's replica of the metrics.

use crate::calls::Counted;
use crate::parts::Parts;
use breakwater_aws::usage::Usage;
use breakwater_cloudwatch as cloudwatch;
use breakwater_meta::Mirror;
use breakwater_metrics::{Batcher, MetricSender, Minute, publish};
use breakwater_metrics_store::MetricsService;
use breakwater_types::NodeName;
use std::sync::Arc;

/// Counts calls of this node's front door, and hands them on.
pub fn counted(parts: &Parts, control: &[NodeName], next: Arc<dyn Usage>) -> Arc<dyn Usage> {
    let minute = Arc::new(Minute::default());
    publish(MetricSender::new(parts.transport.clone(), control.to_vec()), parts.clock.clone(), minute.clone());
    Arc::new(Counted::new(next, minute))
}

/// Starts what evaluates alarms, where this node leads the control store.
pub fn start(
    parts: &Parts,
    control: Vec<NodeName>,
    series: Arc<MetricsService>,
    sns: Arc<breakwater_sns::Context>,
) -> Arc<cloudwatch::Context> {
    let context = Arc::new(cloudwatch::Context {
        alarms: Mirror::start(parts.meta.clone(), cloudwatch::ALARMS.to_vec()),
        meta: parts.meta.clone(),
        clock: parts.clock.clone(),
        batcher: Batcher::start(MetricSender::new(parts.transport.clone(), control)),
        series,
        sns,
        computations: Arc::new(tokio::sync::Semaphore::new(cloudwatch::COMPUTATIONS_MAX)),
    });
    tokio::spawn(cloudwatch::watch(context.clone(), parts.leads()));
    context
}
