//! The operations on exceptions, which exclude resources from a rule's automatic remediation.

use super::record::{Exception, ResourceKey, RuleKeys};
use super::{find_violation, invalid, require_current_format};
use crate::prelude::*;
use crate::record::Rule;
use breakwater_resources::{ListQuery, list};
use std::collections::BTreeSet;

/// The model's bound of a list of exceptions, and the default size of a page.
const LIST_MAX: usize = 25;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct RequestKey {
    resource_type: Option<String>,
    resource_id: Option<String>,
}

fn resource_keys(keys: &[RequestKey]) -> Result<BTreeSet<ResourceKey>, AwsError> {
    let resource =
        |key: &RequestKey| Some(ResourceKey { kind: key.resource_type.clone()?, id: key.resource_id.clone()? });
    let all = keys.iter().map(resource).collect::<Option<_>>();
    all.ok_or_else(|| invalid("A resource key needs a ResourceType and a ResourceId."))
}

fn describe(rule: &str, exception: &Exception) -> Value {
    let ResourceKey { kind, id } = &exception.resource;
    let mut description = json!({"ConfigRuleName": rule, "ResourceType": kind, "ResourceId": id});
    if let Some(message) = &exception.message {
        description["Message"] = json!(message);
    }
    if let Some(unix_ms) = exception.expires_unix_ms {
        description["ExpirationTime"] = seconds(unix_ms);
    }
    description
}

fn failed_batches(message: &str, items: &[Value]) -> Value {
    let batches = items.chunks(LIST_MAX).map(|items| json!({"FailureMessage": message, "FailedItems": items}));
    json!({"FailedBatches": Vec::from_iter(batches)})
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct PutRequest {
    config_rule_name: String,
    resource_keys: Vec<RequestKey>,
    message: Option<String>,
    expiration_time: Option<f64>,
}

pub struct PutRemediationExceptions;

impl ResourceOperation for PutRemediationExceptions {
    operation!(PutRemediationExceptions, PutRequest, Access::Write);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: PutRequest) -> Result<Value, AwsError> {
        require_current_format(ctx)?;
        let (rule, resources) = (&request.config_rule_name, resource_keys(&request.resource_keys)?);
        let keys = RuleKeys { scope: &call.scope, rule };
        let expires_unix_ms = request.expiration_time.map(|seconds| (seconds * 1_000.0).round() as i64);
        if expires_unix_ms.is_some_and(|expires| expires <= ctx.clock.unix_ms()) {
            return Err(invalid("The ExpirationTime must be in the future."));
        }
        let plan = || async {
            if ctx.find::<Rule>(call, rule).await?.is_none() {
                return Err(invalid(format!("The Config rule {rule} does not exist.")));
            }
            let (mut ops, mut failed) = (vec![keys.wake()?], Vec::new());
            for resource in &resources {
                let exception =
                    Exception { resource: resource.clone(), message: request.message.clone(), expires_unix_ms };
                match find_violation(ctx, call, rule, resource).await? {
                    Some(_) => ops.push(put(keys.exception(resource), &exception)?),
                    None => failed.push(describe(rule, &exception)),
                }
            }
            let response = failed_batches("Exceptions can be placed only on NON_COMPLIANT resources.", &failed);
            Ok(Change { compares: vec![Compare::Exists(Keys(&call.scope).rule(rule))], ops, response })
        };
        ctx.commit(call, plan).await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DescribeRequest {
    config_rule_name: String,
    #[serde(default)]
    resource_keys: Vec<RequestKey>,
    limit: Option<usize>,
    next_token: Option<String>,
}

pub struct DescribeRemediationExceptions;

impl ResourceOperation for DescribeRemediationExceptions {
    operation!(DescribeRemediationExceptions, DescribeRequest, Access::List);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DescribeRequest) -> Result<Value, AwsError> {
        let (rule, named) = (&request.config_rule_name, resource_keys(&request.resource_keys)?);
        let (prefix, token) = (RuleKeys { scope: &call.scope, rule }.exceptions(), request.next_token.as_deref());
        // As at AWS, the limit doesn't apply to resources that are named.
        let limit =
            if named.is_empty() { request.limit.filter(|limit| *limit > 0).unwrap_or(LIST_MAX) } else { named.len() };
        let query = ListQuery { prefix: &prefix, name_prefix: "", token, limit: page_size(Some(limit))? };
        let now_unix_ms = ctx.clock.unix_ms();
        let is_selected = |exception: &Exception| {
            !exception.has_expired(now_unix_ms) && (named.is_empty() || named.contains(&exception.resource))
        };
        let page = list(ctx.store(), call, query, is_selected).await?.ok_or_else(|| API.invalid_token())?;
        Ok(API.page_response("RemediationExceptions", page, |exception| describe(rule, &exception)))
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DeleteRequest {
    config_rule_name: String,
    resource_keys: Vec<RequestKey>,
}

pub struct DeleteRemediationExceptions;

impl ResourceOperation for DeleteRemediationExceptions {
    operation!(DeleteRemediationExceptions, DeleteRequest, Access::Write);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DeleteRequest) -> Result<Value, AwsError> {
        let (rule, named) = (&request.config_rule_name, resource_keys(&request.resource_keys)?);
        let keys = RuleKeys { scope: &call.scope, rule };
        let plan = || async {
            let mut stored: Vec<Exception> = ctx.store().all(call, &keys.exceptions()).await?;
            stored.retain(|exception| !exception.has_expired(ctx.clock.unix_ms()));
            let existing: BTreeSet<ResourceKey> = stored.into_iter().map(|exception| exception.resource).collect();
            let deletions = named.intersection(&existing).map(|resource| Op::Delete { key: keys.exception(resource) });
            let mut ops = Vec::from_iter(deletions);
            if ops.is_empty() {
                let message = format!("The rule {rule} has no remediation exception for these resources.");
                return Err(error("NoSuchRemediationExceptionException", message));
            }
            ops.push(keys.wake()?);
            let missing =
                named.difference(&existing).map(|key| json!({"ResourceType": key.kind, "ResourceId": key.id}));
            let response = failed_batches("These resources have no remediation exception.", &Vec::from_iter(missing));
            Ok(Change { compares: vec![], ops, response })
        };
        ctx.commit(call, plan).await
    }
}
