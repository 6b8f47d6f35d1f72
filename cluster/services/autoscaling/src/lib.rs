//! Application Auto Scaling: the capacity of tables and their indexes, and the number of a database's read replicas, follow what is
//! measured, or a schedule.
//!
//! A policy has alarms at CloudWatch. The control node that leads the control store looks at their states, and changes the capacity
//! through the operations of the resource's own service.
//!
//! This crate must not: know other services but by their operations ([`Region`]).
//!
//! Start reading at [`record`], then [`keeper`].

mod alarms;
mod capacity;
mod context;
mod keeper;
mod policies;
mod prelude;
mod record;
mod schedule;
mod scheduled;
mod tags;
mod targets;

pub use context::{Context, Region};
pub use keeper::keep;
pub use record::PREFIX;
pub use schedule::Schedule;

use breakwater_aws::{OperationEntry, Protocol, Service, entry};

pub static SERVICE: Service<Context> = Service {
    name: "application-autoscaling",
    global: false,
    target_prefix: "",
    model_namespace: "",
    protocol: Protocol::Model("application-autoscaling"),
    operations: OPERATIONS,
    missing: &[],
};

static OPERATIONS: &[OperationEntry<Context>] = &[
    entry::<policies::DeleteScalingPolicy>(),
    entry::<scheduled::DeleteScheduledAction>(),
    entry::<targets::DeregisterScalableTarget>(),
    entry::<targets::DescribeScalableTargets>(),
    entry::<targets::DescribeScalingActivities>(),
    entry::<policies::DescribeScalingPolicies>(),
    entry::<scheduled::DescribeScheduledActions>(),
    entry::<tags::ListTagsForResource>(),
    entry::<policies::PutScalingPolicy>(),
    entry::<scheduled::PutScheduledAction>(),
    entry::<targets::RegisterScalableTarget>(),
    entry::<tags::TagResource>(),
    entry::<tags::UntagResource>(),
];
