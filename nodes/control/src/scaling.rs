//! Application Auto Scaling, and how it asks the region's other services.

use breakwater_autoscaling as autoscaling;
use breakwater_aws::audit::{self, Pending};
use breakwater_aws::{
    AwsError, Call, Identity, OperationEntry, Principal, Protocol, Recorder, RequestId, RootOnly, Service,
};
use breakwater_protocols::{Model, Side};
use breakwater_resources::Platform;
use breakwater_types::{Scope, SharedClock};
use futures::future::BoxFuture;
use http::HeaderValue;
use serde_json::Value;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const PATIENCE: Duration = Duration::from_secs(10);

/// The services whose resources are scaled, and CloudWatch.
pub struct Services {
    pub dynamodb: Arc<breakwater_dynamodb::node::Context>,
    pub rds: Arc<breakwater_rds::Context>,
    pub cloudwatch: Arc<breakwater_cloudwatch::Context>,
    pub clock: SharedClock,
    pub recorder: Arc<dyn Recorder>,
}

/// What the event of a change has to tell.
fn pending<C>(service: &Service<C>, operation: &OperationEntry<C>, call: &Call, request: &Value) -> Pending {
    let modelled = match service.protocol {
        Protocol::Model(name) => Model::of(name).and_then(|model| model.operation(operation.name)),
        Protocol::AwsJson10 | Protocol::AwsJson11 | Protocol::Query => None,
    };
    Pending {
        modelled,
        id: audit::new_id(),
        service: service.name,
        operation: operation.name,
        read_only: operation.read_only,
        logs_response: operation.logs_response,
        query: false,
        region: call.scope.region.to_string(),
        principal_id: call.scope.account.to_string(),
        host: None,
        tls: None,
        request: modelled.map_or_else(|| request.clone(), |known| known.without_secrets(Side::Input, request.clone())),
        more: Default::default(),
        data: None,
        resources: Default::default(),
        federated: Default::default(),
        written: Default::default(),
    }
}

/// Calls an operation. A change leaves an event, as one by a client does.
async fn ask<C: Send + Sync>(
    service: &'static Service<C>,
    context: Arc<C>,
    operation: &'static str,
    (mut call, recorder): (Call, Arc<dyn Recorder>),
    request: Value,
) -> Result<Value, AwsError> {
    let entry = service.operations.iter().find(|entry| entry.name == operation);
    let entry = entry.ok_or_else(AwsError::unknown_operation)?;
    if !entry.read_only && recorder.is_active() {
        call.audit = Some(Arc::new(pending(service, entry, &call, &request)));
    }
    let answer = entry.invoke(&context, &call, request.to_string().into(), &RootOnly).await;
    let answer = answer.and_then(|answer| serde_json::from_slice::<Value>(&answer).map_err(AwsError::internal));
    if call.audit.as_ref().is_some_and(|pending| !pending.is_written()) {
        recorder.record(call.events(answer.as_ref()), Instant::now() + PATIENCE).await?;
    }
    answer
}

impl autoscaling::Region for Services {
    fn call(
        &self,
        scope: &Scope,
        service: &'static str,
        operation: &'static str,
        request: Value,
    ) -> BoxFuture<'static, Result<Value, AwsError>> {
        let principal = Principal {
            access_key_id: String::new(),
            account: scope.account.clone(),
            arn: format!("arn:aws:iam::{}:root", scope.account),
            identity: Identity::Root,
            session: None,
        };
        let call = Call {
            request_id: RequestId::random(),
            scope: Arc::new(scope.clone()),
            principal: Arc::new(principal),
            deadline: Instant::now() + PATIENCE,
            source: SocketAddr::from((Ipv4Addr::LOCALHOST, 0)),
            secure: true,
            user_agent: Some(HeaderValue::from_static("application-autoscaling.amazonaws.com")),
            provenance: Default::default(),
            received_unix_ms: self.clock.unix_ms(),
            clock: self.clock.clone(),
            span: tracing::Span::current(),
            audit: None,
            content: None,
        };
        let call = (call, self.recorder.clone());
        match service {
            "dynamodb" => Box::pin(ask(&breakwater_dynamodb::SERVICE, self.dynamodb.clone(), operation, call, request)),
            "rds" => Box::pin(ask(&breakwater_rds::SERVICE, self.rds.clone(), operation, call, request)),
            _ => Box::pin(ask(&breakwater_cloudwatch::SERVICE, self.cloudwatch.clone(), operation, call, request)),
        }
    }
}

/// Starts what changes capacities, where this node leads the control store.
pub fn start(parts: &Platform, services: Services) {
    let context = Arc::new(autoscaling::Context {
        known: parts.mirror(autoscaling::PREFIX),
        meta: parts.meta.clone(),
        clock: parts.clock.clone(),
        region: Arc::new(services),
    });
    tokio::spawn(autoscaling::keep(context.clone(), parts.leads()));
    parts.mount(&autoscaling::SERVICE, &context);
}
