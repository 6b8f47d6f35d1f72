//! DescribeStacks, ListStacks, DescribeStackResource, DescribeStackResources, ListStackResources.

use crate::context::listed;
use crate::prelude::*;
use breakwater_meta::records::from_stored;
use breakwater_templates::Template;
use std::time::Duration;
use tokio::time::Instant;

/// DescribeStacks waits this long after the start of an operation: AWS's waiters poll every 30 seconds.
const SETTLED: Duration = Duration::from_secs(8);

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

impl OfStack for Request {
    fn stack(&self) -> Option<&str> {
        self.stack_name.as_deref()
    }
}

/// The parameters of a response, with `NoEcho` values masked.
pub fn parameters(template: &str, given: &BTreeMap<String, String>) -> Vec<Value> {
    let Ok(template) = Template::read_stored(template) else { return Vec::new() };
    let texts = template.with_defaults(given);
    let shown = template.parameters.iter().filter_map(|parameter| {
        let value = if parameter.no_echo { "****" } else { texts.get(&parameter.name)? };
        Some(json!({"ParameterKey": parameter.name, "ParameterValue": value}))
    });
    shown.collect()
}

pub fn tags(tags: &BTreeMap<String, String>) -> Vec<Value> {
    tags.iter().map(|(key, value)| json!({"Key": key, "Value": value})).collect()
}

fn times(stack: &Stack) -> Value {
    let time = |unix_ms: i64| (unix_ms != 0).then(|| seconds(unix_ms));
    json!({
        "CreationTime": seconds(stack.created_unix_ms), "LastUpdatedTime": time(stack.updated_unix_ms),
        "DeletionTime": time(stack.deleted_unix_ms), "StackId": stack.arn(), "StackName": stack.name,
        "StackStatus": stack.status, "StackStatusReason": Some(&stack.reason).filter(|reason| !reason.is_empty()),
        "DriftInformation": {"StackDriftStatus": "NOT_CHECKED"},
    })
}

fn shown(stack: &Stack) -> Value {
    let mut shown = times(stack);
    let outputs = stack.outputs.iter().map(|output| {
        json!({"OutputKey": output.name, "OutputValue": output.value, "Description": output.description,
            "ExportName": output.export})
    });
    let more = json!({
        "Description": stack.description, "Parameters": parameters(&stack.plan.template, &stack.plan.parameters),
        "RollbackConfiguration": {}, "DisableRollback": stack.on_failure == "DO_NOTHING", "NotificationARNs": [],
        "Capabilities": stack.plan.capabilities, "Outputs": outputs.collect::<Vec<_>>(), "Tags": tags(&stack.plan.tags),
        "EnableTerminationProtection": stack.is_protected, "ChangeSetId": stack.change_set,
    });
    if let (Value::Object(all), Value::Object(more)) = (&mut shown, more) {
        all.extend(more);
    }
    shown
}

async fn describe_stacks(ctx: &Arc<Context>, call: &Call, request: Request) -> Result<Value, AwsError> {
    let stacks = match &request.stack_name {
        Some(name) => {
            let found = ctx.stack(call, name).await?;
            let age_ms = ctx.clock.unix_ms() - found.record.begun_unix_ms;
            let patience = SETTLED.saturating_sub(Duration::from_millis(age_ms.try_into().unwrap_or_default()));
            if found.record.is_under_way() && !patience.is_zero() {
                // The mirror may still be behind the record that was read.
                let is_done = || match ctx.known.get(&found.key) {
                    Some(entry) if entry.mod_revision <= found.revision => None,
                    Some(entry) => {
                        from_stored::<Stack>(&entry.value).is_ok_and(|now| !now.is_under_way()).then_some(())
                    }
                    None => (ctx.known.revision() > found.revision).then_some(()),
                };
                ctx.known.until(call.deadline.min(Instant::now() + patience), is_done).await;
                vec![ctx.stack(call, name).await?.record]
            } else {
                vec![found.record]
            }
        }
        None => ctx.stacks(call).await?,
    };
    let all = stacks.iter().map(|stack| (stack.name.clone(), shown(stack))).collect();
    listed("Stacks", all, request.next_token.as_deref())
}

async fn list_stacks(ctx: &Arc<Context>, call: &Call, request: Request) -> Result<Value, AwsError> {
    let mut stacks = ctx.stacks(call).await?;
    stacks.extend(ctx.deleted(call).await?);
    let wanted = &request.stack_status_filter;
    stacks.retain(|stack| wanted.is_empty() || wanted.contains(&stack.status));
    let summary = |stack: &Stack| {
        let mut summary = times(stack);
        summary["TemplateDescription"] = stack.description.clone().into();
        // Newest first.
        (format!("{:014}-{}", i64::pow(10, 14) - 1 - stack.created_unix_ms, stack.id), summary)
    };
    listed("StackSummaries", stacks.iter().map(summary).collect(), request.next_token.as_deref())
}

/// `time`: the member for the time of the last change.
fn resource(stack: &Stack, made: &StackResource, time: &str) -> Value {
    let mut shown = json!({
        "StackName": stack.name, "StackId": stack.arn(), "LogicalResourceId": made.logical, "ResourceType": made.kind,
        "PhysicalResourceId": Some(&made.physical).filter(|id| !id.is_empty()), "ResourceStatus": made.status,
        "ResourceStatusReason": Some(&made.reason).filter(|reason| !reason.is_empty()),
        "DriftInformation": {"StackResourceDriftStatus": "NOT_CHECKED"},
    });
    shown[time] = seconds(made.changed_unix_ms);
    shown
}

async fn describe_resource(ctx: &Arc<Context>, call: &Call, request: Request) -> Result<Value, AwsError> {
    let (name, logical) = (request.stack_name.unwrap_or_default(), request.logical_resource_id.unwrap_or_default());
    let stack = ctx.stack(call, &name).await?.record;
    let missing = || invalid(format!("Resource {logical} does not exist for stack {}", stack.name));
    let made = stack.made(&logical).ok_or_else(missing)?;
    Ok(json!({"StackResourceDetail": resource(&stack, made, "LastUpdatedTimestamp")}))
}

/// Finds the stack of a physical id.
async fn prepare(ctx: &Arc<Context>, call: &Call, request: &mut Request) -> Result<(), AwsError> {
    if let (None, Some(physical)) = (&request.stack_name, &request.physical_resource_id) {
        let has_it = |stack: &Stack| stack.resources.iter().any(|made| made.physical == *physical);
        let missing = || invalid(format!("Stack for {physical} does not exist"));
        request.stack_name = Some(ctx.stacks(call).await?.into_iter().find(has_it).ok_or_else(missing)?.arn());
    }
    Ok(())
}

async fn describe_resources(ctx: &Arc<Context>, call: &Call, request: Request) -> Result<Value, AwsError> {
    let name = request.stack_name.as_ref();
    let name = name.ok_or_else(|| invalid("StackName or PhysicalResourceId must be specified."))?;
    let stack = ctx.stack(call, name).await?.record;
    let wanted =
        |made: &&StackResource| request.logical_resource_id.as_ref().is_none_or(|logical| made.logical == *logical);
    let all: Vec<Value> =
        stack.resources.iter().filter(wanted).map(|made| resource(&stack, made, "Timestamp")).collect();
    Ok(json!({"StackResources": all}))
}

async fn list_resources(ctx: &Arc<Context>, call: &Call, request: Request) -> Result<Value, AwsError> {
    let stack = ctx.stack(call, &request.stack_name.unwrap_or_default()).await?.record;
    let summary = |made: &StackResource| {
        let mut shown = resource(&stack, made, "LastUpdatedTimestamp");
        if let Some(members) = shown.as_object_mut() {
            members.retain(|name, _| !matches!(name.as_str(), "StackId" | "StackName"));
        }
        (made.logical.clone(), shown)
    };
    listed("StackResourceSummaries", stack.resources.iter().map(summary).collect(), request.next_token.as_deref())
}

operation!(DescribeStacks, Request, Access::List, describe_stacks);
operation!(ListStacks, Request, Access::List, list_stacks);
operation!(DescribeStackResource, Request, Access::Read, describe_resource);
operation!(DescribeStackResources, Request, Access::Read, describe_resources, prepare);
operation!(ListStackResources, Request, Access::List, list_resources);
