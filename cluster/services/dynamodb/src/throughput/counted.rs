//! CloudWatch's `ThrottledRequests` and `SuccessfulRequestLatency`. They are measured at the front door, because a
//! partition doesn't know the operation.

use super::exceeded::REASON_MEMBERS;
use crate::node::Context;
use breakwater_aws::{
    Access, Arn, AwsError, Call, ConditionKeys, Decisions, Federated, Operation, Part, Plane, ResourcePolicy,
};
use breakwater_metrics::{MetricName, Unit};
use breakwater_types::AccountId;
use futures::FutureExt;
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Returns the name of the table whose throughput limit caused an error.
pub fn throttled_table(error: &AwsError) -> Option<&str> {
    let reasons = REASON_MEMBERS.iter().find_map(|member| error.extra.as_ref()?.get(*member))?;
    reasons[0]["resource"].as_str()?.split('/').nth(1)
}

pub fn count_throttled(ctx: &Context, call: &Call, table: &str, operation: &str) {
    let Some(minute) = ctx.minute.get() else { return };
    let dimensions = [("TableName", table), ("Operation", operation)];
    let metric = MetricName::new(&call.scope.account, "AWS/DynamoDB", "ThrottledRequests", &dimensions);
    minute.add(metric, Unit::COUNT, 1.0);
}

/// Returns the ARN of the table that a resource belongs to, and the table's name.
fn table_of(resource: &Arn) -> Option<(&str, &str)> {
    let (prefix, rest) = resource.as_str().split_once('/')?;
    let name = rest.split('/').next()?;
    Some((&resource.as_str()[..=prefix.len() + name.len()], name))
}

/// A request for several tables counts once for each.
fn record_latency(ctx: &Context, call: &Call, resources: &[Arn], operation: &'static str, latency: Duration) {
    let Some(minute) = ctx.minute.get() else { return };
    let tables = resources.iter().filter_map(table_of);
    for (index, (arn, name)) in tables.clone().enumerate() {
        if tables.clone().take(index).all(|(earlier, _)| earlier != arn) {
            minute.time(arn, operation, latency, || {
                let owner = arn.split(':').nth(4).and_then(|account| account.parse().ok());
                let dimensions = [("TableName", name), ("Operation", operation)];
                let account = owner.as_ref().unwrap_or(&call.scope.account);
                MetricName::new(account, "AWS/DynamoDB", "SuccessfulRequestLatency", &dimensions)
            });
        }
    }
}

fn count_error(ctx: &Context, call: &Call, operation: &str, error: &mut AwsError) {
    if let Some(table) = throttled_table(error) {
        count_throttled(ctx, call, table, operation);
    }
    // AWS's model of this error has no throttling reasons.
    if let ("TransactionCanceledException", Some(extra)) = (&*error.code, &mut error.extra) {
        extra.remove(REASON_MEMBERS[0]);
    }
}

/// The operation `O`, whose throttled requests are counted, and whose successful ones are timed.
pub struct Counted<O>(PhantomData<O>);

impl<O: Operation<Context = Context>> Operation for Counted<O> {
    type Context = Context;
    type Request = O::Request;
    type Response = O::Response;
    const NAME: &'static str = O::NAME;
    const ACTION: &'static str = O::ACTION;
    const ACCESS: Access = O::ACCESS;
    const PLANE: Plane = O::PLANE;
    const READ_ONLY: bool = O::READ_ONLY;
    const LOGS_RESPONSE: bool = O::LOGS_RESPONSE;
    const RESOURCE_TYPE: &'static str = O::RESOURCE_TYPE;
    const CONDITION_KEYS: &'static [&'static str] = O::CONDITION_KEYS;
    const FURTHER_ACTIONS: &'static [&'static str] = O::FURTHER_ACTIONS;
    const UNSIGNED: bool = O::UNSIGNED;

    fn handle(
        ctx: &Arc<Context>,
        call: &Call,
        request: O::Request,
    ) -> impl Future<Output = Result<O::Response, AwsError>> + Send {
        let mut resources = O::resources(ctx, call, &request);
        if resources.is_empty() {
            resources.extend(O::parts(ctx, call, &request).into_iter().map(|part| part.resource));
        }
        let started = Instant::now();
        O::handle(ctx, call, request).map(move |mut result| {
            match &mut result {
                Ok(_) => record_latency(ctx, call, &resources, O::NAME, started.elapsed()),
                Err(error) => count_error(ctx, call, O::NAME, error),
            }
            result
        })
    }

    fn decode(body: &[u8]) -> Result<O::Request, AwsError> {
        O::decode(body)
    }

    fn validate(call: &Call, request: &O::Request) -> Result<(), AwsError> {
        O::validate(call, request)
    }

    fn prepare(
        ctx: &Arc<Context>,
        call: &Call,
        request: &mut O::Request,
    ) -> impl Future<Output = Result<(), AwsError>> + Send {
        O::prepare(ctx, call, request)
    }

    fn proven(request: &O::Request) -> Option<&Federated> {
        O::proven(request)
    }

    fn conditions(ctx: &Context, call: &Call, request: &O::Request, keys: &mut ConditionKeys) {
        O::conditions(ctx, call, request, keys);
    }

    fn further_actions(request: &O::Request) -> Vec<&'static str> {
        O::further_actions(request)
    }

    fn further_grants(ctx: &Context, call: &Call, request: &O::Request) -> Vec<(&'static str, Arn)> {
        O::further_grants(ctx, call, request)
    }

    fn parts<'r>(ctx: &Context, call: &Call, request: &'r O::Request) -> Vec<Part<'r>> {
        O::parts(ctx, call, request)
    }

    fn decided(request: &mut O::Request, decisions: Decisions) -> Result<(), AwsError> {
        O::decided(request, decisions)
    }

    fn resource_policy(ctx: &Context, call: &Call, request: &O::Request) -> Option<ResourcePolicy> {
        O::resource_policy(ctx, call, request)
    }

    fn owner(request: &O::Request) -> Option<&AccountId> {
        O::owner(request)
    }

    fn resources(ctx: &Context, call: &Call, request: &O::Request) -> Vec<Arn> {
        O::resources(ctx, call, request)
    }

    fn encode(response: &O::Response) -> Result<Vec<u8>, AwsError> {
        O::encode(response)
    }
}
