//! StartRemediationExecution and DescribeRemediationExecutionStatus.

use super::automation::{PASS_ROLE, authorize_role};
use super::configurations::{self, REMEDIATION};
use super::record::{Batch, ResourceKey, RuleKeys, Run, Step};
use super::{find_violation, unchanged};
use crate::prelude::*;
use breakwater_resources::{ListQuery, StoredCaller, list};
use std::collections::BTreeSet;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct RequestKey {
    resource_type: String,
    resource_id: String,
}

fn resource_keys(keys: &[RequestKey]) -> BTreeSet<ResourceKey> {
    keys.iter().map(|key| ResourceKey { kind: key.resource_type.clone(), id: key.resource_id.clone() }).collect()
}

fn describe_key(resource: &ResourceKey) -> Value {
    json!({"resourceType": resource.kind, "resourceId": resource.id})
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct StartRequest {
    config_rule_name: String,
    resource_keys: Vec<RequestKey>,
}

pub struct StartRemediationExecution;

impl ResourceOperation for StartRemediationExecution {
    operation!(StartRemediationExecution, StartRequest, Access::Write);
    const FURTHER_ACTIONS: &'static [&'static str] = &[PASS_ROLE];

    async fn handle(ctx: &Arc<Context>, call: &Call, request: StartRequest) -> Result<Value, AwsError> {
        ctx.commit(call, || queue(ctx, call, &request)).await
    }
}

async fn queue(ctx: &Context, call: &Call, request: &StartRequest) -> Result<Change<Value>, AwsError> {
    let (rule, now_unix_ms) = (&request.config_rule_name, ctx.clock.unix_ms());
    let (keys, configuration) = (RuleKeys { scope: &call.scope, rule }, configurations::get(ctx, call, rule).await?);
    configuration.record.role_arn.iter().try_for_each(|arn| authorize_role(ctx, call, arn))?;
    let settings = configuration.record.settings()?;
    let (mut compares, mut runs) = (vec![configuration.unchanged()], Vec::new());
    let (mut failed, mut reasons) = (Vec::new(), BTreeSet::new());
    for resource in resource_keys(&request.resource_keys) {
        let violation = find_violation(ctx, call, rule, &resource).await?;
        let Some(violation) = violation.filter(|_| settings.applies_to(&resource.kind)) else {
            reasons.insert("Only NON_COMPLIANT resources of the configuration's type can be remediated.");
            failed.push(describe_key(&resource));
            continue;
        };
        let latest = ctx.store().find::<Run>(call, keys.run(&resource)).await?;
        if latest.as_ref().is_some_and(|latest| latest.record.state.is_active()) {
            reasons.insert("A resource's remediation must finish before it is started again.");
            failed.push(describe_key(&resource));
            continue;
        }
        compares.push(unchanged(keys.run(&resource), latest.as_ref()));
        runs.push(Run {
            resource,
            caller: Some(StoredCaller::from(&*call.principal)),
            generation: configuration.record.generation,
            result_unix_ms: violation.recorded_unix_ms,
            invoked_unix_ms: now_unix_ms,
            updated_unix_ms: now_unix_ms,
            ..Run::default()
        });
    }
    let (batch, mut ops) = (Batch { id: rand::random(), size: runs.len() }, vec![keys.wake()?]);
    for run in runs {
        ops.push(put(keys.run(&run.resource), &Run { batch, ..run })?);
    }
    let response = match failed.is_empty() {
        true => json!({}),
        false => json!({"FailureMessage": Vec::from_iter(reasons).join(" "), "FailedItems": failed}),
    };
    Ok(Change { compares, ops, response })
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct StatusRequest {
    config_rule_name: String,
    #[serde(default)]
    resource_keys: Vec<RequestKey>,
    limit: Option<usize>,
    next_token: Option<String>,
}

fn describe_step(step: &Step) -> Value {
    let mut description = json!({"Name": step.name, "State": step.state.name()});
    let optional = [
        ("ErrorMessage", step.error.as_deref().map(Value::from)),
        ("StartTime", step.started_unix_ms.map(seconds)),
        ("StopTime", step.stopped_unix_ms.map(seconds)),
    ];
    for (name, value) in optional {
        if let Some(value) = value {
            description[name] = value;
        }
    }
    description
}

pub struct DescribeRemediationExecutionStatus;

impl ResourceOperation for DescribeRemediationExecutionStatus {
    operation!(DescribeRemediationExecutionStatus, StatusRequest, Access::List, REMEDIATION);

    fn name(request: &StatusRequest) -> &str {
        &request.config_rule_name
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: StatusRequest) -> Result<Value, AwsError> {
        let (rule, named) = (&request.config_rule_name, resource_keys(&request.resource_keys));
        configurations::get(ctx, call, rule).await?;
        let (prefix, token) = (RuleKeys { scope: &call.scope, rule }.runs(), request.next_token.as_deref());
        let query = ListQuery { prefix: &prefix, name_prefix: "", token, limit: page_size(request.limit)? };
        let page =
            list(ctx.store(), call, query, |run: &Run| named.is_empty() || named.contains(&run.resource)).await?;
        Ok(API.page_response("RemediationExecutionStatuses", page.ok_or_else(|| API.invalid_token())?, |run| {
            json!({
                "ResourceKey": describe_key(&run.resource),
                "State": run.state.name(),
                "StepDetails": Vec::from_iter(run.steps.iter().map(describe_step)),
                "InvocationTime": seconds(run.invoked_unix_ms),
                "LastUpdatedTime": seconds(run.updated_unix_ms),
            })
        }))
    }
}
