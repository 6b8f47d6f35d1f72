//! Starts CloudWatch on a control node.

use crate::alarms::function_actions::PENDING;
use crate::alarms::record::ALARMS;
use crate::tasks::{EvaluateAlarms, ExpireHistory, InvokeFunctions};
use crate::{Context, PlanInstanceAction, SERVICE};
use breakwater_metrics::{Batcher, MetricSender};
use breakwater_metrics_store::MetricsService;
use breakwater_resources::{Outbox, Platform};
use breakwater_types::NodeName;
use std::sync::Arc;

/// `series` is this node's replica of the metrics, and `replicas` names all of them.
pub fn start(
    platform: &Platform,
    series: Arc<MetricsService>,
    replicas: Vec<NodeName>,
    sns: Arc<breakwater_sns::Context>,
    plan_instance_action: PlanInstanceAction,
) -> Arc<Context> {
    let context = Arc::new(Context {
        alarms: platform.mirror(ALARMS),
        function_actions: platform.mirror(PENDING.as_bytes()),
        meta: platform.meta.clone(),
        clock: platform.clock.clone(),
        batcher: Batcher::start(MetricSender::new(platform.transport.clone(), replicas)),
        series,
        sns,
        plan_instance_action,
        clients: platform.clients("cloudwatch.amazonaws.com"),
        bus: platform.events.clone(),
        formats: platform.formats.clone(),
    });
    platform.tasks.spawn(EvaluateAlarms(context.clone()));
    platform.tasks.spawn(ExpireHistory(context.clone()));
    let actions = InvokeFunctions { ctx: context.clone(), functions: platform.functions.clone() };
    platform.tasks.spawn(Outbox::new(platform, context.function_actions.clone(), actions));
    platform.mount(&SERVICE, &context);
    context
}
