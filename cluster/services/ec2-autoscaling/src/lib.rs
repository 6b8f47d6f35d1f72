//! EC2 Auto Scaling: groups of instances that follow a desired capacity, spread over zones.
//!
//! A group is one record, with its instances, policies and schedules. Operations change that record. The [`planner`]
//! takes it one step further, without IO, and stores what is to be done next. The reconciler does that through EC2's,
//! ELB's and SNS's APIs, as the account's service-linked role. So a new leader continues from the record alone.
//!
//! This crate must not: change another service's resources except through the kit's `Client`.
//!
//! Start reading at [`records`], then [`planner`].

mod context;
mod launch_sources;
mod lookup;
mod operations;
mod pending_profiles;
mod planner;
mod prelude;
mod records;
mod recurrence;
mod resource_types;
mod tasks;
mod tracking_alarms;

pub use context::{Context, HostProbe, Parts};
pub use lookup::{GroupInstance, GroupSummary, Groups};
pub use recurrence::Recurrence;
pub use resource_types::DESCRIPTION;

use breakwater_aws::{OperationEntry, Protocol, Service};
use breakwater_metrics::{Batcher, MetricSender};
use breakwater_resources::{Platform, count_operations, join_operations};
use std::sync::Arc;

const OPERATIONS: &[OperationEntry<Context>] =
    &join_operations::<_, { count_operations(operations::ALL) }>(operations::ALL);

#[inline(never)]
pub fn service() -> &'static Service<Context> {
    &SERVICE
}

const SERVICE: Service<Context> = Service {
    name: "autoscaling",
    global: false,
    target_prefix: "",
    model_namespace: "",
    protocol: Protocol::Model("autoscaling"),
    operations: OPERATIONS,
    missing: &[],
};

pub fn start(platform: &Arc<Platform>, parts: Parts) -> Groups {
    let batcher = Batcher::start(MetricSender::new(platform.transport.clone(), parts.metric_replicas.clone()));
    let ctx = Arc::new(Context::new(platform.clone(), parts));
    platform.tasks.spawn(tasks::ReconcileGroups(ctx.clone()));
    platform.tasks.spawn(tasks::ApplyPolicies(ctx.clone()));
    platform.tasks.spawn(tasks::PublishMetrics { ctx: ctx.clone(), batcher });
    platform.tasks.spawn(tasks::ExpireActivities(ctx.clone()));
    platform.mount(&SERVICE, &ctx);
    Groups::new(ctx.groups.clone(), platform.region.clone())
}
