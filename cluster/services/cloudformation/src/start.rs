//! Starts CloudFormation on a control node.

use crate::SERVICE;
use crate::context::Context;
use crate::record::NOTIFICATIONS;
use crate::tasks::{ExecuteStacks, ExpireDeletedStacks, PublishEvents};
use breakwater_resources::Platform;
use std::sync::Arc;

pub fn start(platform: &Platform) {
    let context = Arc::new(Context::new(platform));
    platform.tasks.spawn(ExecuteStacks(context.clone()));
    platform.tasks.spawn(ExpireDeletedStacks(context.clone()));
    platform.tasks.spawn(PublishEvents { ctx: context.clone(), pending: platform.mirror(NOTIFICATIONS) });
    platform.mount(&SERVICE, &context);
}
