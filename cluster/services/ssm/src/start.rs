//! Starts Systems Manager on a control node.

use crate::tasks::ExpireParameters;
use crate::{Context, SERVICE};
use breakwater_kms_contract::Keys;
use breakwater_resources::Platform;
use std::sync::Arc;

pub fn start(platform: &Platform, keys: Arc<Keys>) {
    let (meta, clock) = (platform.meta.clone(), platform.clock.clone());
    let context = Arc::new(Context { keys, meta, clock, clients: platform.clients("ssm.amazonaws.com") });
    platform.tasks.spawn(ExpireParameters(context.clone()));
    platform.mount(&SERVICE, &context);
}
