//! The background tasks of the control store's leader.

mod expire_activities;
mod run_scheduled_actions;
mod scale_targets;
#[cfg(test)]
mod tests;

pub use expire_activities::ExpireActivities;
pub use run_scheduled_actions::RunScheduledActions;
pub use scale_targets::ScaleTargets;
