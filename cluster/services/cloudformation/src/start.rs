//! Starts CloudFormation on a control node.

use crate::SERVICE;
use crate::context::Context;
use crate::drift::{DetectDrift, records::RUNNING};
use crate::record::NOTIFICATIONS;
use crate::signals::{self, InstanceRequests, Urls};
use crate::tasks::{ExecuteStacks, ExpireDeletedStacks, PublishEvents};
use breakwater_resources::{Outbox, Platform};
use std::sync::Arc;

/// `endpoint` is the region's URL for clients.
pub fn start(platform: &Platform, endpoint: String) -> InstanceRequests {
    let context = Arc::new(Context::new(platform, endpoint));
    platform.tasks.spawn(ExecuteStacks(context.clone()));
    platform.tasks.spawn(ExpireDeletedStacks::new(platform.clock.clone()));
    let events = PublishEvents { ctx: context.clone(), drops: platform.drops.clone() };
    platform.tasks.spawn(Outbox::new(platform, platform.mirror(NOTIFICATIONS), events));
    platform.tasks.spawn(DetectDrift { ctx: context.clone(), running: platform.mirror(RUNNING) });
    platform.mount(&SERVICE, &context);
    platform.route(signals::PATH, Arc::new(Urls { ctx: context.clone(), region: platform.region.clone() }));
    InstanceRequests(context)
}
