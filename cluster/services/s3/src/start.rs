//! Starts S3 on a control node.

use crate::{COPIES_KIB_MAX, Context, SERVICE};
use breakwater_resources::Platform;
use std::sync::Arc;
use tokio::sync::Semaphore;

pub fn start(platform: &Platform) -> Arc<Context> {
    let context = Arc::new(Context {
        meta: platform.meta.clone(),
        blobs: platform.blobs.clone(),
        clock: platform.clock.clone(),
        region: platform.region.clone(),
        copies: Arc::new(Semaphore::new(COPIES_KIB_MAX)),
    });
    tokio::spawn(crate::keeper::keep(context.clone(), platform.leads()));
    tokio::spawn(crate::expirer::expire(context.clone(), platform.leads()));
    platform.mount(&SERVICE, &context);
    context
}
