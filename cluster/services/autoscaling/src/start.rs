//! Starts Application Auto Scaling on a control node.

use crate::capacity::{DYNAMODB_ROLE, RDS_ROLE};
use crate::tasks::{ExpireActivities, RunScheduledActions, ScaleTargets};
use crate::{Context, FiringAlarms, SERVICE};
use breakwater_resources::{Platform, SortedListings};
use std::sync::Arc;

pub fn start(platform: &Platform, firing_alarms: FiringAlarms) -> Arc<Context> {
    let context = Arc::new(Context {
        meta: platform.meta.clone(),
        clock: platform.clock.clone(),
        formats: platform.formats.clone(),
        records: platform.mirror(b"autoscaling/"),
        dynamodb: platform.clients(DYNAMODB_ROLE.service),
        rds: platform.clients(RDS_ROLE.service),
        firing_alarms,
        listings: SortedListings::default(),
    });
    platform.tasks.spawn(ScaleTargets(context.clone()));
    platform.tasks.spawn(RunScheduledActions(context.clone()));
    platform.tasks.spawn(ExpireActivities(context.clone()));
    platform.mount(&SERVICE, &context);
    context
}
