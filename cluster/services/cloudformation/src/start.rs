//! Starts CloudFormation on a control node. It calls other services as the principal that changed the stack.

use crate::{Context, PREFIX, Region, SERVICE};
use breakwater_aws::{AwsError, Principal};
use breakwater_meta::Mirror;
use breakwater_resources::{Clients, Platform, zones};
use futures::future::BoxFuture;
use serde_json::Value;
use std::sync::Arc;

/// More than a template may have.
const OBJECT_BYTES_MAX: usize = 1 << 20;

struct Services(Clients, Arc<Mirror>);

impl Region for Services {
    fn call(
        &self,
        principal: Arc<Principal>,
        service: &'static str,
        operation: &'static str,
        request: Value,
    ) -> BoxFuture<'static, Result<Value, AwsError>> {
        let client = self.0.as_caller(principal);
        Box::pin(async move { client.call(service, operation, request).await })
    }

    fn object(
        &self,
        principal: Arc<Principal>,
        bucket: String,
        key: String,
    ) -> BoxFuture<'static, Result<Vec<u8>, AwsError>> {
        let client = self.0.as_caller(principal);
        Box::pin(async move { client.get_object(&bucket, &key, OBJECT_BYTES_MAX).await })
    }

    fn zones(&self) -> Vec<String> {
        zones::all(&self.1).iter().map(ToString::to_string).collect()
    }
}

pub fn start(platform: &Platform) {
    let context = Arc::new(Context {
        known: platform.mirror(PREFIX),
        meta: platform.meta.clone(),
        clock: platform.clock.clone(),
        region: Arc::new(Services(platform.clients("cloudformation.amazonaws.com"), platform.nodes.clone())),
    });
    tokio::spawn(crate::keeper::keep(context.clone(), platform.leads()));
    platform.mount(&SERVICE, &context);
}
