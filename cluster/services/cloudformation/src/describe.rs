//! DescribeStacks, ListStacks, DescribeStackResource, DescribeStackResources, ListStackResources.

use crate::context::STACK_BY_RESOURCE;
use crate::drift::records::DriftSummary;
use crate::evaluation::evaluate;
use crate::prelude::*;
use crate::record::{Options, Plan, deleted_prefix};
use breakwater_meta::records::from_stored;
use breakwater_resources::SortedQuery;
use breakwater_templates::Template;
use std::time::Duration;
use tokio::time::Instant;

/// DescribeStacks waits this long after the start of an operation: AWS's waiters poll every 30 seconds.
const COMPLETION_TIMEOUT: Duration = Duration::from_secs(8);

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Request {
    stack_name: Option<String>,
    next_token: Option<String>,
    logical_resource_id: Option<String>,
    physical_resource_id: Option<String>,
    #[serde(default)]
    stack_status_filter: Vec<String>,
}

/// Returns the stack for authorization, if the request names one.
pub fn named_stack(name: Option<&String>) -> Vec<(ResourceKind, &str)> {
    Vec::from_iter(name.map(|name| (STACK, name.as_str())))
}

/// AWS omits some members instead of returning an empty list.
pub fn non_empty(list: impl Into<Value>) -> Value {
    Some(list.into()).filter(|list| *list != json!([])).unwrap_or_default()
}

/// The parameters of a response, with `NoEcho` values masked. It reads the template, so call it in an evaluation.
pub fn parameters(plan: &Plan, options: &Options) -> Vec<Value> {
    let Ok(template) = Template::read_stored(&plan.template) else { return Vec::new() };
    let texts = template.with_defaults(&plan.parameters);
    let described = template.parameters.iter().filter_map(|parameter| {
        let value = if parameter.no_echo { "****" } else { texts.get(&parameter.name)? };
        let resolved = options.resolved_parameters.get(&parameter.name);
        let resolved = resolved.map(|resolved| if parameter.no_echo { "****" } else { resolved });
        Some(json!({"ParameterKey": parameter.name, "ParameterValue": value, "ResolvedValue": resolved}))
    });
    described.collect()
}

fn summary(stack: &Stack, drift: Option<&DriftSummary>) -> Value {
    let time = |unix_ms: i64| (unix_ms != 0).then(|| seconds(unix_ms));
    json!({
        "CreationTime": seconds(stack.created_unix_ms), "LastUpdatedTime": time(stack.updated_unix_ms),
        "DeletionTime": time(stack.deleted_unix_ms), "StackId": stack.arn(), "StackName": stack.name,
        "StackStatus": stack.status, "StackStatusReason": Some(&stack.reason).filter(|reason| !reason.is_empty()),
        "ParentId": stack.nesting.as_ref().map(|nesting| &nesting.parent),
        "RootId": stack.nesting.as_ref().map(|nesting| &nesting.root),
        "DriftInformation": drift.unwrap_or(&DriftSummary::default()).of_stack(stack),
    })
}

fn describe_stack(stack: &Stack, drift: Option<&DriftSummary>) -> Value {
    let mut description = summary(stack, drift);
    let outputs = stack.outputs.iter().map(|output| {
        json!({"OutputKey": output.name, "OutputValue": stack.masked_output(&output.value),
            "Description": output.description, "ExportName": output.export})
    });
    let exists = stack.status != "DELETE_COMPLETE";
    let more = json!({
        "Description": stack.description, "Parameters": non_empty(parameters(&stack.plan, &stack.options)),
        "RollbackConfiguration": stack.options.rollback_configuration(),
        "DisableRollback": stack.on_failure == "DO_NOTHING",
        "NotificationARNs": stack.options.notification_arns, "TimeoutInMinutes": stack.timeout_minutes,
        "RetainExceptOnCreate": stack.retains_except_on_create.then_some(true), "DeletionMode": stack.deletion_mode,
        "Capabilities": non_empty(stack.plan.capabilities.clone()), "Outputs": non_empty(Vec::from_iter(outputs)),
        "Tags": API.describe_tags(&stack.plan.tags),
        "EnableTerminationProtection": exists.then_some(stack.is_protected),
        "ChangeSetId": stack.change_set.as_ref().filter(|_| exists), "RoleARN": stack.role_arn,
    });
    if let (Value::Object(all), Value::Object(more)) = (&mut description, more) {
        all.extend(more);
    }
    description
}

pub struct DescribeStacks;

impl ResourceOperation for DescribeStacks {
    operation!(DescribeStacks, Request, Access::List, STACK);

    fn resources(request: &Request) -> Result<Vec<(ResourceKind, &str)>, AwsError> {
        Ok(named_stack(request.stack_name.as_ref()))
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: Request) -> Result<Value, AwsError> {
        let Some(name) = &request.stack_name else {
            let page = ctx.page(call, request.next_token.as_deref(), None, |_| true).await?;
            let drift = DriftSummary::read_each(ctx, call, &page.items).await?;
            let describe = move |stack: Stack| describe_stack(&stack, drift.get(&stack.id));
            return evaluate(&call.scope, move || API.page_response("Stacks", page, describe)).await;
        };
        let mut stored = ctx.stack(call, name).await?;
        let age_ms = ctx.clock.unix_ms() - stored.record.started_unix_ms;
        let timeout = COMPLETION_TIMEOUT.saturating_sub(Duration::from_millis(age_ms.try_into().unwrap_or_default()));
        if stored.record.is_in_progress() && !timeout.is_zero() {
            // The mirror may still be behind the record that was read.
            let is_done = || match ctx.mirror.get(&stored.key) {
                Some(entry) if entry.mod_revision <= stored.revision => None,
                Some(entry) => from_stored::<Stack>(&entry.value).is_ok_and(|now| !now.is_in_progress()).then_some(()),
                None => (ctx.mirror.revision() > stored.revision).then_some(()),
            };
            ctx.mirror.until(call.deadline.min(Instant::now() + timeout), is_done).await;
            stored = ctx.stack(call, name).await?;
        }
        let drift = DriftSummary::read(ctx, call, &stored.record).await?;
        evaluate(&call.scope, move || json!({"Stacks": [describe_stack(&stored.record, Some(&drift))]})).await
    }
}

pub struct ListStacks;

impl ResourceOperation for ListStacks {
    operation!(ListStacks, Request, Access::List);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: Request) -> Result<Value, AwsError> {
        let prefixes = &[&STACK.prefix(&call.scope)[..], &deleted_prefix(&call.scope)];
        let token = request.next_token.as_deref();
        let query = SortedQuery { prefixes, token, limit: API.page_size(None)?, is_descending: false };
        let statuses = &request.stack_status_filter;
        let newest_first = |stack: &Stack, _: &[u8]| {
            let is_requested = statuses.is_empty() || statuses.contains(&stack.status);
            is_requested.then(|| format!("{:014}-{}", i64::pow(10, 14) - 1 - stack.created_unix_ms, stack.id))
        };
        let page = ctx.listings.page(ctx.store(), call, query, newest_first).await?;
        let page = page.ok_or_else(|| API.invalid_token())?;
        let drift = DriftSummary::read_each(ctx, call, &page.items).await?;
        Ok(API.page_response("StackSummaries", page, |stack| {
            let mut summary = summary(&stack, drift.get(&stack.id));
            summary["TemplateDescription"] = stack.description.into();
            summary
        }))
    }
}

/// `time` is the name of the member for the time of the last change.
fn describe_deployed(stack: &Stack, deployed: &StackResource, drift: &DriftSummary, time: &str) -> Value {
    let mut description = json!({
        "StackName": stack.name, "StackId": stack.arn(), "LogicalResourceId": deployed.logical,
        "ResourceType": deployed.kind,
        "PhysicalResourceId": Some(&deployed.physical).filter(|id| !id.is_empty()), "ResourceStatus": deployed.status,
        "ResourceStatusReason": Some(&deployed.reason).filter(|reason| !reason.is_empty()),
        "DriftInformation": drift.of_resource(deployed),
    });
    description[time] = seconds(deployed.changed_unix_ms);
    description
}

/// The response of DescribeStackResource.
pub fn resource_detail(stack: &Stack, logical: &str, drift: &DriftSummary) -> Result<Value, AwsError> {
    let missing = || invalid(format!("Resource {logical} does not exist for stack {}", stack.name));
    let deployed = stack.resource(logical).ok_or_else(missing)?;
    let mut detail = describe_deployed(stack, deployed, drift, "LastUpdatedTimestamp");
    detail["Metadata"] = stack.metadata(deployed).filter(|metadata| !metadata.is_empty()).unwrap_or("{}").into();
    Ok(json!({"StackResourceDetail": detail}))
}

pub struct DescribeStackResource;

impl ResourceOperation for DescribeStackResource {
    operation!(DescribeStackResource, Request, Access::Read, STACK);

    fn resources(request: &Request) -> Result<Vec<(ResourceKind, &str)>, AwsError> {
        Ok(named_stack(request.stack_name.as_ref()))
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: Request) -> Result<Value, AwsError> {
        let (name, logical) = (request.stack_name.unwrap_or_default(), request.logical_resource_id.unwrap_or_default());
        let stack = ctx.stack(call, &name).await?.record;
        resource_detail(&stack, &logical, &DriftSummary::read(ctx, call, &stack).await?)
    }
}

pub struct DescribeStackResources;

impl ResourceOperation for DescribeStackResources {
    operation!(DescribeStackResources, Request, Access::Read, STACK);

    fn resources(request: &Request) -> Result<Vec<(ResourceKind, &str)>, AwsError> {
        Ok(match (&request.stack_name, &request.physical_resource_id) {
            (None, Some(physical)) => vec![(STACK_BY_RESOURCE, physical)],
            (name, _) => named_stack(name.as_ref()),
        })
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: Request) -> Result<Value, AwsError> {
        let stack = match (&request.stack_name, &request.physical_resource_id) {
            (Some(name), _) => ctx.stack(call, name).await?.record,
            (None, Some(physical)) => ctx.stack_with_resource(call, physical).await?,
            (None, None) => return Err(invalid("StackName or PhysicalResourceId must be specified.")),
        };
        let drift = DriftSummary::read(ctx, call, &stack).await?;
        let is_selected = |deployed: &&StackResource| {
            request.logical_resource_id.as_ref().is_none_or(|logical| deployed.logical == *logical)
        };
        let all: Vec<Value> = stack
            .resources
            .iter()
            .filter(is_selected)
            .map(|deployed| describe_deployed(&stack, deployed, &drift, "Timestamp"))
            .collect();
        Ok(json!({"StackResources": all}))
    }
}

pub struct ListStackResources;

impl ResourceOperation for ListStackResources {
    operation!(ListStackResources, Request, Access::List, STACK);

    fn resources(request: &Request) -> Result<Vec<(ResourceKind, &str)>, AwsError> {
        Ok(named_stack(request.stack_name.as_ref()))
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: Request) -> Result<Value, AwsError> {
        let stack = ctx.stack(call, &request.stack_name.unwrap_or_default()).await?.record;
        let drift = DriftSummary::read(ctx, call, &stack).await?;
        let summary = |deployed: &StackResource| {
            let mut description = describe_deployed(&stack, deployed, &drift, "LastUpdatedTimestamp");
            if let Some(members) = description.as_object_mut() {
                members.retain(|name, _| !matches!(name.as_str(), "StackId" | "StackName"));
            }
            description
        };
        let named = stack.resources.iter().map(|deployed| (deployed.logical.clone(), deployed));
        let page = API.page(named.collect(), request.next_token.as_deref(), None)?;
        Ok(API.page_response("StackResourceSummaries", page, summary))
    }
}
