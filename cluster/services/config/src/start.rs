//! Starts AWS Config on a control node.

use crate::SERVICE;
use crate::context::{Context, PRINCIPAL};
use crate::tasks::{DeliverSnapshots, RecordResources};
use breakwater_audit::AuditService;
use breakwater_resources::Platform;
use std::sync::Arc;

pub fn start(
    platform: &Platform,
    audit: Arc<AuditService>,
    buckets: Arc<breakwater_s3::Context>,
    topics: Arc<breakwater_sns::Context>,
) {
    let (meta, clock, clients) = (platform.meta.clone(), platform.clock.clone(), platform.clients(PRINCIPAL));
    let (authorizer, formats) = (platform.authorizer.clone(), platform.formats.clone());
    let context = Arc::new(Context { meta, clock, clients, authorizer, buckets, topics, formats });
    platform.tasks.spawn(RecordResources { ctx: context.clone(), audit });
    platform.tasks.spawn(DeliverSnapshots(context.clone()));
    platform.mount(&SERVICE, &context);
}
