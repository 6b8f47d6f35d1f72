//! The background tasks of the control store's leader.

mod apply_policies;
mod calls;
mod delays;
mod expire_activities;
mod injected_errors;
mod observations;
mod publish_metrics;
mod reconcile_groups;

pub use apply_policies::ApplyPolicies;
pub use expire_activities::ExpireActivities;
pub use publish_metrics::PublishMetrics;
pub use reconcile_groups::ReconcileGroups;
