//! Starts CloudTrail on a control node.

use crate::delivery::{Buckets, DeliveryTask, Periods};
use crate::{Context, SERVICE};
use breakwater_audit::AuditService;
use breakwater_resources::Platform;
use std::sync::Arc;

pub fn start(platform: &Platform, audit: Arc<AuditService>, periods: Periods, buckets: Arc<dyn Buckets>) {
    let (meta, clock, formats) = (platform.meta.clone(), platform.clock.clone(), platform.formats.clone());
    let (blobs, region) = (platform.blobs.clone(), platform.region.clone());
    let context = Arc::new(Context { audit, clock, meta, formats });
    platform.tasks.spawn(DeliveryTask { context: context.clone(), blobs, region, periods, buckets });
    platform.mount(&SERVICE, &context);
}
