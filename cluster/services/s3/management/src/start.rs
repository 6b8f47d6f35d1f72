//! Starts S3 on a control node.

use crate::tasks::{AdvanceRestores, ApplyLifecycleRules, CollectGarbage, DeliverAccessLogs, ReplicateObjects};
use crate::{control_service, service};
use breakwater_resources::Platform;
use breakwater_s3::Context;
use breakwater_s3::notifications::PublishEvents;
use breakwater_service_keys::Keys;
use std::sync::Arc;

pub fn start(platform: &Platform, keys: Arc<Keys>, sns: Arc<breakwater_sns::Context>) -> Arc<Context> {
    let context = Arc::new(Context::new(platform, keys, sns, service().operations));
    platform.tasks.spawn(CollectGarbage(context.clone()));
    platform.tasks.spawn(ApplyLifecycleRules(context.clone()));
    platform.tasks.spawn(PublishEvents::task(platform, &context));
    platform.tasks.spawn(AdvanceRestores(context.clone()));
    let access_logs = DeliverAccessLogs::new(context.clone(), platform.drops.clone());
    platform.tasks.spawn(access_logs.clone());
    platform.flushes.add(move || Box::pin(access_logs.clone().flush()));
    platform.tasks.spawn(ReplicateObjects::new(context.clone()));
    platform.clean_accounts_with(crate::account_cleanup::S3Cleanup);
    platform.mount(service(), &context);
    platform.mount(control_service(), &context);
    context
}
