//! Application Auto Scaling: adjusts the capacity of tables and their indexes, and the number of a database's read
//! replicas, by metrics or on a schedule.
//!
//! Each policy has CloudWatch alarms. The leader of the control store reads their states, and changes the capacity as
//! the account's service-linked role. A caller who configures scaling needs the permissions that scaling uses.
//!
//! This crate must not: reach other services except through the kit's `Client`.
//!
//! Start reading at [`record`], then [`tasks`].

mod activities;
mod alarms;
mod capacity;
mod context;
mod policies;
mod prelude;
mod record;
mod resource_types;
mod scheduled_actions;
mod start;
mod targets;
mod tasks;

pub use context::{Context, FiringAlarms};
pub use resource_types::DESCRIPTION;
pub use start::start;

use breakwater_aws::{OperationEntry, Protocol, Service};
use breakwater_resources::{AddTags, ListTags, RemoveTags, resource_entry};

#[inline(never)]
pub fn service() -> &'static Service<Context> {
    &SERVICE
}

const SERVICE: Service<Context> = Service {
    name: "application-autoscaling",
    global: false,
    target_prefix: "",
    model_namespace: "",
    protocol: Protocol::Model("application-autoscaling"),
    operations: OPERATIONS,
    missing: &[],
};

const OPERATIONS: &[OperationEntry<Context>] = &[
    resource_entry::<policies::DeleteScalingPolicy>(),
    resource_entry::<scheduled_actions::DeleteScheduledAction>(),
    resource_entry::<targets::DeregisterScalableTarget>(),
    resource_entry::<targets::DescribeScalableTargets>(),
    resource_entry::<activities::DescribeScalingActivities>().ignores(&["IncludeNotScaledActivities"]),
    resource_entry::<policies::DescribeScalingPolicies>(),
    resource_entry::<scheduled_actions::DescribeScheduledActions>(),
    resource_entry::<ListTags<Context>>(),
    // Policies of those types are refused by their `PolicyType`.
    resource_entry::<policies::PutScalingPolicy>()
        .ignores(&["PredictiveScalingPolicyConfiguration", "StepScalingPolicyConfiguration"]),
    resource_entry::<scheduled_actions::PutScheduledAction>(),
    // As at AWS, tables and databases are always scaled by the service-linked role.
    resource_entry::<targets::RegisterScalableTarget>().ignores(&["RoleARN"]),
    resource_entry::<AddTags<Context>>(),
    resource_entry::<RemoveTags<Context>>(),
];
