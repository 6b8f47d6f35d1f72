//! CreateChangeSet, DescribeChangeSet, ExecuteChangeSet, DeleteChangeSet, ListChangeSets.

use crate::calls::Calls;
use crate::changes::forecast;
use crate::context::listed;
use crate::describe::{parameters, tags};
use crate::prelude::*;
use crate::record::{ChangeSet, Plan, change_sets_prefix};
use crate::request::Source;
use crate::stacks::{begin_update, check_name, check_updatable, new};
use uuid::Uuid;

const REVIEW: &str = "REVIEW_IN_PROGRESS";
/// The aws CLI's `deploy` searches for this text.
const NO_CHANGES: &str = "No updates are to be performed.";

#[derive(Clone, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct CreateRequest {
    stack_name: String,
    change_set_name: String,
    change_set_type: Option<String>,
    description: Option<String>,
    on_stack_failure: Option<String>,
    #[serde(flatten)]
    source: Source,
}

impl OfStack for CreateRequest {
    fn stack(&self) -> Option<&str> {
        Some(&self.stack_name)
    }
}

fn arn(call: &Call, set: &ChangeSet) -> String {
    call.scope.arn("cloudformation", &format!("changeSet/{}/{}", set.name, set.id))
}

fn key(stack: &Stack, name: &str) -> Vec<u8> {
    [&change_sets_prefix(&stack.scope, &stack.id)[..], name.as_bytes()].concat()
}

/// A change set is obsolete once another operation has begun: its template would undo that operation.
fn execution_status<'s>(stack: &Stack, set: &'s ChangeSet) -> &'s str {
    match set.execution.as_str() {
        "AVAILABLE" if set.created_unix_ms < stack.begun_unix_ms => "OBSOLETE",
        status => status,
    }
}

async fn create(ctx: &Arc<Context>, call: &Call, request: CreateRequest) -> Result<Value, AwsError> {
    let (name, set_name) = (&request.stack_name, &request.change_set_name);
    let makes = match request.change_set_type.as_deref() {
        Some("CREATE") => true,
        Some("IMPORT") => return Err(invalid("Resources can't be imported in this region.")),
        _ => false,
    };
    ctx.commit(call, || async {
        let (mut compares, mut ops) = (Vec::new(), Vec::new());
        let stack = match (ctx.find(call, name).await?, makes) {
            (Some(found), true) if found.record.status != REVIEW => {
                let message = format!(
                    "Stack [{name}] already exists and cannot be created again with the changeSet [{set_name}]."
                );
                return Err(invalid(message));
            }
            (Some(found), _) => {
                if found.record.status != REVIEW {
                    check_updatable(&found.record)?;
                }
                compares.push(found.unchanged());
                found.record
            }
            (None, false) => return Err(invalid(format!("Stack [{name}] does not exist"))),
            (None, true) => {
                check_name(name)?;
                let stack = Stack { status: REVIEW.to_owned(), ..new(ctx, call, name, Plan::default()) };
                compares.push(Compare::Absent(stack.key()));
                ops.extend([put(stack.key(), &stack)?, stack.event(stack.created_unix_ms)?]);
                stack
            }
        };
        let (plan, template) = request.source.plan(ctx, call, Some(&stack.plan)).await?;
        let calls = Calls::new(ctx.region.clone(), call.principal.clone());
        let forecast = forecast(ctx, &calls, &stack, &plan, &template).await?;
        let is_good = forecast.is_any();
        let word = |good: &str, bad: &str| if is_good { good } else { bad }.to_owned();
        let set = ChangeSet {
            name: set_name.clone(),
            id: Uuid::new_v4().to_string(),
            plan,
            description: request.description.clone(),
            // The clock of the node that began the last operation may be ahead.
            created_unix_ms: ctx.clock.unix_ms().max(stack.begun_unix_ms),
            status: word("CREATE_COMPLETE", "FAILED"),
            reason: word("", NO_CHANGES),
            execution: word("AVAILABLE", "UNAVAILABLE"),
            changes: Value::from(forecast.changes).to_string(),
            on_failure: request.on_stack_failure.clone().unwrap_or_else(|| "ROLLBACK".to_owned()),
        };
        let at = key(&stack, set_name);
        match ctx.store().find::<ChangeSet>(call, at.clone()).await? {
            None => compares.push(Compare::Absent(at.clone())),
            // The aws CLI names change sets after the current second, so two deployments can use the same name.
            Some(found) if execution_status(&stack, &found.record) != "AVAILABLE" => compares.push(found.unchanged()),
            Some(_) => {
                let message = format!("ChangeSet {set_name} already exists for stack {name}");
                return Err(AwsError::client("AlreadyExistsException", message));
            }
        }
        ops.push(put(at, &set)?);
        Ok(Change { compares, ops, response: json!({"Id": arn(call, &set), "StackId": stack.arn()}) })
    })
    .await
}

/// Finds the stack of a change set by the change set's ARN.
pub async fn stack_of(ctx: &Context, call: &Call, set: &str) -> Result<Option<String>, AwsError> {
    let Some((_, name_and_id)) = set.split_once(":changeSet/") else { return Ok(None) };
    let name = name_and_id.split('/').next().unwrap_or_default();
    for stack in ctx.stacks(call).await? {
        let found: Option<Versioned<ChangeSet>> = ctx.store().find(call, key(&stack, name)).await?;
        if found.is_some_and(|found| arn(call, &found.record) == set) {
            return Ok(Some(stack.arn()));
        }
    }
    Ok(None)
}

/// Finds a change set by its name or ARN, in one stack.
pub async fn find(
    ctx: &Context,
    call: &Call,
    set: &str,
    stack: Option<&str>,
) -> Result<(Versioned<Stack>, Versioned<ChangeSet>), AwsError> {
    let missing = || AwsError::new("ChangeSetNotFound", 404, format!("ChangeSet [{set}] does not exist"));
    let stack = match stack {
        Some(stack) => stack,
        None if set.starts_with("arn:") => return Err(missing()),
        None => return Err(invalid("StackName must be specified if ChangeSetName is not specified as an ARN.")),
    };
    let stack = ctx.find(call, stack).await?.ok_or_else(|| invalid(format!("Stack [{stack}] does not exist")))?;
    let name = set.split_once(":changeSet/").map_or(set, |(_, rest)| rest.split('/').next().unwrap_or_default());
    let found: Option<Versioned<ChangeSet>> = ctx.store().find(call, key(&stack.record, name)).await?;
    let found = found.filter(|found| name == set || arn(call, &found.record) == set);
    Ok((stack, found.ok_or_else(missing)?))
}

#[derive(Clone, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Request {
    change_set_name: String,
    stack_name: Option<String>,
    client_request_token: Option<String>,
    disable_rollback: Option<bool>,
}

impl OfStack for Request {
    fn stack(&self) -> Option<&str> {
        self.stack_name.as_deref()
    }
}

async fn prepare(ctx: &Arc<Context>, call: &Call, request: &mut Request) -> Result<(), AwsError> {
    if request.stack_name.is_none() {
        request.stack_name = stack_of(ctx, call, &request.change_set_name).await?;
    }
    Ok(())
}

fn summary(call: &Call, stack: &Stack, set: &ChangeSet) -> Value {
    json!({
        "ChangeSetName": set.name, "ChangeSetId": arn(call, set), "StackId": stack.arn(), "StackName": stack.name,
        "Description": set.description, "CreationTime": seconds(set.created_unix_ms),
        "ExecutionStatus": execution_status(stack, set),
        "Status": set.status, "StatusReason": Some(&set.reason).filter(|reason| !reason.is_empty()),
        "IncludeNestedStacks": false,
    })
}

async fn describe(ctx: &Arc<Context>, call: &Call, request: Request) -> Result<Value, AwsError> {
    let (stack, set) = find(ctx, call, &request.change_set_name, request.stack_name.as_deref()).await?;
    let (stack, set) = (stack.record, set.record);
    let mut response = summary(call, &stack, &set);
    response["Parameters"] = parameters(&set.plan.template, &set.plan.parameters).into();
    response["Tags"] = tags(&set.plan.tags).into();
    response["Capabilities"] = json!(set.plan.capabilities);
    response["Changes"] = serde_json::from_str(&set.changes).map_err(AwsError::internal)?;
    response["NotificationARNs"] = json!([]);
    response["RollbackConfiguration"] = json!({});
    Ok(response)
}

async fn execute(ctx: &Arc<Context>, call: &Call, request: Request) -> Result<Value, AwsError> {
    ctx.commit(call, || async {
        let (mut stack, mut set) = find(ctx, call, &request.change_set_name, request.stack_name.as_deref()).await?;
        let status = execution_status(&stack.record, &set.record);
        if status != "AVAILABLE" {
            let message = format!(
                "ChangeSet [{}] cannot be executed in its current execution status of [{status}]",
                arn(call, &set.record)
            );
            return Err(AwsError::client("InvalidChangeSetStatus", message));
        }
        let (now, plan) = (ctx.clock.unix_ms(), set.record.plan.clone());
        let changed = &mut stack.record;
        if changed.status == REVIEW {
            *changed = Stack {
                id: changed.id.clone(),
                token: request.client_request_token.clone(),
                on_failure: set.record.on_failure.clone(),
                ..new(ctx, call, &changed.name, plan)
            };
        } else {
            check_updatable(changed)?;
            begin_update(changed, call, now, plan, request.client_request_token.clone());
        }
        if request.disable_rollback == Some(true) {
            changed.on_failure = "DO_NOTHING".to_owned();
        }
        changed.change_set = Some(arn(call, &set.record));
        set.record.execution = "EXECUTE_COMPLETE".to_owned();
        let compares = vec![stack.unchanged(), set.unchanged()];
        Ok(Change { compares, ops: vec![stack.put()?, set.put()?, stack.record.event(now)?], response: json!({}) })
    })
    .await
}

async fn delete(ctx: &Arc<Context>, call: &Call, request: Request) -> Result<Value, AwsError> {
    ctx.commit(call, || async {
        let found = find(ctx, call, &request.change_set_name, request.stack_name.as_deref()).await;
        let (compares, ops) = match found {
            Ok((_, set)) => (vec![set.unchanged()], vec![set.delete()]),
            // Deletion is idempotent.
            Err(e) if e.code == "ChangeSetNotFound" => (vec![], vec![]),
            Err(e) => return Err(e),
        };
        Ok(Change { compares, ops, response: json!({}) })
    })
    .await
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ListRequest {
    stack_name: String,
    next_token: Option<String>,
}

impl OfStack for ListRequest {
    fn stack(&self) -> Option<&str> {
        Some(&self.stack_name)
    }
}

async fn list(ctx: &Arc<Context>, call: &Call, request: ListRequest) -> Result<Value, AwsError> {
    let stack = ctx.stack(call, &request.stack_name).await?.record;
    let sets: Vec<ChangeSet> = ctx.store().all(call, &change_sets_prefix(&stack.scope, &stack.id)).await?;
    let all = sets.iter().map(|set| (set.name.clone(), summary(call, &stack, set))).collect();
    listed("Summaries", all, request.next_token.as_deref())
}

operation!(CreateChangeSet, CreateRequest, Access::Write, create);
operation!(DescribeChangeSet, Request, Access::Read, describe, prepare);
operation!(ExecuteChangeSet, Request, Access::Write, execute, prepare);
operation!(DeleteChangeSet, Request, Access::Write, delete, prepare);
operation!(ListChangeSets, ListRequest, Access::List, list);
