//! Reads the current state of resources for a check.
//!
//! The reads call the handlers of read-only operations directly. They depend on no policy, so neither a caller's
//! permissions nor a bucket policy can hide a resource from its rules, and they leave no audit events.

use crate::prelude::*;
use breakwater_aws::{About, Authorizer, Provenance, Service};
use futures::future::BoxFuture;
use std::collections::HashMap;

struct AllowAll;

impl Authorizer for AllowAll {
    fn authorize(&self, _: &Call, _: &'static str, _: &Arn, _: &About<'_>) -> Result<(), AwsError> {
        Ok(())
    }
}

type Read = dyn Fn(Call, &'static str, Value) -> BoxFuture<'static, Result<Value, AwsError>> + Send + Sync;

/// The services of this node whose resources rules are enforced on.
#[derive(Default)]
pub struct Readers {
    services: HashMap<&'static str, Box<Read>>,
    pub(super) merge_launch_template: Option<MergeLaunchTemplate>,
}

/// Takes a launch template's data and a request of RunInstances, and returns the request that EC2 acts on.
type MergeLaunchTemplate = fn(&Value, &Value) -> Value;

impl Readers {
    #[must_use]
    pub fn with_launch_templates(self, merge: MergeLaunchTemplate) -> Readers {
        Readers { merge_launch_template: Some(merge), ..self }
    }

    #[must_use]
    pub fn with<C: Send + Sync>(mut self, service: &'static Service<C>, context: &Arc<C>) -> Readers {
        let context = context.clone();
        let read = move |call: Call, operation: &'static str, request: Value| -> BoxFuture<'static, _> {
            let context = context.clone();
            Box::pin(async move {
                let entry = service.operations.iter().find(|entry| entry.name == operation && entry.read_only);
                let entry = entry.ok_or_else(|| AwsError::internal(format!("{operation} is not a read operation")))?;
                let response = entry.invoke(&context, &call, request.to_string().into(), &AllowAll).await?;
                serde_json::from_slice(&response).map_err(AwsError::internal)
            })
        };
        self.services.insert(service.name, Box::new(read));
        self
    }

    /// Returns None if the resource or the setting doesn't exist.
    pub(super) async fn read(
        &self,
        call: &Call,
        service: &str,
        operation: &'static str,
        request: Value,
    ) -> Result<Option<Value>, AwsError> {
        let read = self.services.get(service).ok_or_else(|| AwsError::internal(format!("{service} has no reader")))?;
        let call = Call { audit: None, content: None, provenance: Provenance::default(), ..call.clone() };
        match read(call, operation, request).await {
            Ok(response) => Ok(Some(response)),
            Err(e) if e.status == 404 || e.code.contains("NotFound") || e.code.ends_with(".Malformed") => Ok(None),
            Err(e) => Err(e),
        }
    }
}
