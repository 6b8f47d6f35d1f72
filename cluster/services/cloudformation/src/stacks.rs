//! CreateStack, UpdateStack, DeleteStack, UpdateTerminationProtection. They record the request; the keeper executes it.

use crate::caller::Caller;
use crate::calls::Calls;
use crate::changes::forecast;
use crate::imports;
use crate::prelude::*;
use crate::record::{Plan, change_sets_prefix, deleted_key, stack_key};
use crate::request::Source;
use breakwater_meta::prefix_end;
use uuid::Uuid;

const NAME_CHARS_MAX: usize = 128;

#[derive(Clone, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct CreateRequest {
    stack_name: String,
    #[serde(flatten)]
    source: Source,
    on_failure: Option<String>,
    disable_rollback: Option<bool>,
    client_request_token: Option<String>,
    #[serde(default)]
    enable_termination_protection: bool,
}

impl OfStack for CreateRequest {
    fn stack(&self) -> Option<&str> {
        Some(&self.stack_name)
    }
}

/// A stack without resources.
pub fn new(ctx: &Context, call: &Call, name: &str, plan: Plan) -> Stack {
    Stack {
        scope: (*call.scope).clone(),
        name: name.to_owned(),
        id: Uuid::new_v4().to_string(),
        status: "CREATE_IN_PROGRESS".to_owned(),
        reason: "User Initiated".to_owned(),
        plan,
        former: None,
        description: None,
        on_failure: "ROLLBACK".to_owned(),
        is_protected: false,
        token: None,
        caller: Caller::from(&*call.principal),
        created_unix_ms: ctx.clock.unix_ms(),
        begun_unix_ms: ctx.clock.unix_ms(),
        updated_unix_ms: 0,
        deleted_unix_ms: 0,
        resources: Vec::new(),
        outputs: Vec::new(),
        retained: Vec::new(),
        change_set: None,
    }
}

/// Validates the name of a new stack.
pub fn check_name(name: &str) -> Result<(), AwsError> {
    let is_good = |c: char| c.is_ascii_alphanumeric() || c == '-';
    match name.starts_with(|c: char| c.is_ascii_alphabetic())
        && name.chars().all(is_good)
        && name.len() <= NAME_CHARS_MAX
    {
        true => Ok(()),
        false => Err(invalid(format!(
            "1 validation error detected: Value '{name}' at 'stackName' failed to satisfy constraint: Member must satisfy \
             regular expression pattern: [a-zA-Z][-a-zA-Z0-9]*, with at most {NAME_CHARS_MAX} characters"
        ))),
    }
}

pub fn exists(name: &str) -> AwsError {
    AwsError::client("AlreadyExistsException", format!("Stack [{name}] already exists"))
}

async fn create(ctx: &Arc<Context>, call: &Call, request: CreateRequest) -> Result<Value, AwsError> {
    check_name(&request.stack_name)?;
    let (plan, template) = request.source.plan(ctx, call, None).await?;
    let on_failure = match (&request.on_failure, request.disable_rollback) {
        (Some(_), Some(_)) => return Err(invalid("Either DisableRollback or OnFailure can be specified, not both.")),
        (Some(word), None) => word.clone(),
        (None, Some(true)) => "DO_NOTHING".to_owned(),
        (None, _) => "ROLLBACK".to_owned(),
    };
    let stack = Stack {
        on_failure,
        description: template.description,
        is_protected: request.enable_termination_protection,
        token: request.client_request_token.clone(),
        ..new(ctx, call, &request.stack_name, plan)
    };
    ctx.commit(call, || async {
        if let Some(found) = ctx.store().find::<Stack>(call, stack.key()).await? {
            // A retried request.
            return match (&stack.token, &found.record.token) {
                (Some(new), Some(old)) if new == old => {
                    Ok(Change { compares: vec![], ops: vec![], response: json!({"StackId": found.record.arn()}) })
                }
                _ => Err(exists(&stack.name)),
            };
        }
        let ops = vec![put(stack.key(), &stack)?, stack.event(stack.created_unix_ms)?];
        Ok(Change { compares: vec![Compare::Absent(stack.key())], ops, response: json!({"StackId": stack.arn()}) })
    })
    .await
}

#[derive(Clone, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct UpdateRequest {
    stack_name: String,
    #[serde(flatten)]
    source: Source,
    client_request_token: Option<String>,
}

impl OfStack for UpdateRequest {
    fn stack(&self) -> Option<&str> {
        Some(&self.stack_name)
    }
}

/// Refuses stacks whose status doesn't allow an update.
pub fn check_updatable(stack: &Stack) -> Result<(), AwsError> {
    match stack.status.as_str() {
        "CREATE_COMPLETE" | "UPDATE_COMPLETE" | "UPDATE_ROLLBACK_COMPLETE" => Ok(()),
        status => Err(invalid(format!("Stack:{} is in {status} state and can not be updated.", stack.arn()))),
    }
}

/// Starts an update to `plan`.
pub fn begin_update(stack: &mut Stack, call: &Call, now_unix_ms: i64, plan: Plan, token: Option<String>) {
    stack.former = Some(std::mem::replace(&mut stack.plan, plan));
    stack.status = "UPDATE_IN_PROGRESS".to_owned();
    stack.reason = "User Initiated".to_owned();
    (stack.begun_unix_ms, stack.updated_unix_ms) = (now_unix_ms, now_unix_ms);
    stack.caller = Caller::from(&*call.principal);
    stack.token = token;
}

async fn update(ctx: &Arc<Context>, call: &Call, request: UpdateRequest) -> Result<Value, AwsError> {
    ctx.commit(call, || async {
        let missing = || invalid(format!("Stack [{}] does not exist", request.stack_name));
        let mut found = ctx.find(call, &request.stack_name).await?.ok_or_else(missing)?;
        let (plan, template) = request.source.plan(ctx, call, Some(&found.record.plan)).await?;
        check_updatable(&found.record)?;
        let calls = Calls::new(ctx.region.clone(), call.principal.clone());
        if !forecast(ctx, &calls, &found.record, &plan, &template).await?.is_any() {
            return Err(invalid("No updates are to be performed."));
        }
        let now = ctx.clock.unix_ms();
        begin_update(&mut found.record, call, now, plan, request.client_request_token.clone());
        let response = json!({"StackId": found.record.arn()});
        Ok(Change { compares: vec![found.unchanged()], ops: vec![found.put()?, found.record.event(now)?], response })
    })
    .await
}

#[derive(Clone, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DeleteRequest {
    stack_name: String,
    #[serde(default)]
    retain_resources: Vec<String>,
    client_request_token: Option<String>,
}

impl OfStack for DeleteRequest {
    fn stack(&self) -> Option<&str> {
        Some(&self.stack_name)
    }
}

async fn delete(ctx: &Arc<Context>, call: &Call, request: DeleteRequest) -> Result<Value, AwsError> {
    ctx.commit(call, || async {
        let nothing = Change { compares: vec![], ops: vec![], response: json!({}) };
        let Some(mut found) = ctx.find(call, &request.stack_name).await? else { return Ok(nothing) };
        let (stack, now) = (&mut found.record, ctx.clock.unix_ms());
        if stack.status.starts_with("DELETE_") && stack.status != "DELETE_FAILED" {
            return Ok(nothing);
        }
        if stack.is_protected {
            let message = format!("Stack [{}] cannot be deleted while TerminationProtection is enabled", stack.name);
            return Err(invalid(message));
        }
        if !request.retain_resources.is_empty() && stack.status != "DELETE_FAILED" {
            return Err(invalid("RetainResources can only be specified for a stack in DELETE_FAILED state."));
        }
        let exports: Vec<&String> = stack.outputs.iter().filter_map(|output| output.export.as_ref()).collect();
        let stacks = if exports.is_empty() { Vec::new() } else { ctx.stacks(call).await? };
        if let Some((export, importer)) = imports::first_in_use(ctx, &stacks, stack, &exports).await {
            // As at AWS, the request succeeds, and the stack returns to its status with the reason.
            let (status, reason) = ("DELETE_IN_PROGRESS".to_owned(), "User Initiated".to_owned());
            let mut canceled = Stack { status, reason, token: request.client_request_token.clone(), ..stack.clone() };
            let begun = canceled.event(now - 1)?;
            stack.reason = format!("Export {export} cannot be deleted as it is in use by {importer}");
            (canceled.status, canceled.reason) = (stack.status.clone(), stack.reason.clone());
            let ops = vec![begun, canceled.event(now)?, found.put()?];
            return Ok(Change { compares: vec![found.unchanged()], ops, response: json!({}) });
        }
        stack.retained.clone_from(&request.retain_resources);
        stack.token.clone_from(&request.client_request_token);
        stack.caller = Caller::from(&*call.principal);
        stack.begun_unix_ms = now;
        stack.reason = "User Initiated".to_owned();
        // It has no resources yet.
        let is_new = stack.status == "REVIEW_IN_PROGRESS";
        stack.status = if is_new { "DELETE_COMPLETE" } else { "DELETE_IN_PROGRESS" }.to_owned();
        let mut ops = vec![stack.event(now)?];
        match is_new {
            true => ops.extend(end(stack, now)?),
            false => ops.push(found.put()?),
        }
        Ok(Change { compares: vec![found.unchanged()], ops, response: json!({}) })
    })
    .await
}

/// Moves a deleted stack to the records that are found by id only.
pub fn end(stack: &mut Stack, now_unix_ms: i64) -> Result<Vec<Op>, AwsError> {
    stack.deleted_unix_ms = now_unix_ms;
    stack.outputs.clear();
    let sets = change_sets_prefix(&stack.scope, &stack.id);
    Ok(vec![
        Op::Delete { key: stack_key(&stack.scope, &stack.name) },
        put(deleted_key(&stack.scope, &stack.id), stack)?,
        Op::DeleteRange { end: prefix_end(&sets), start: sets },
    ])
}

#[derive(Clone, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ProtectRequest {
    stack_name: String,
    enable_termination_protection: bool,
}

impl OfStack for ProtectRequest {
    fn stack(&self) -> Option<&str> {
        Some(&self.stack_name)
    }
}

async fn protect(ctx: &Arc<Context>, call: &Call, request: ProtectRequest) -> Result<Value, AwsError> {
    ctx.commit(call, || async {
        let mut found = ctx.stack(call, &request.stack_name).await?;
        found.record.is_protected = request.enable_termination_protection;
        let response = json!({"StackId": found.record.arn()});
        Ok(Change { compares: vec![found.unchanged()], ops: vec![found.put()?], response })
    })
    .await
}

operation!(CreateStack, CreateRequest, Access::Write, create);
operation!(UpdateStack, UpdateRequest, Access::Write, update);
operation!(DeleteStack, DeleteRequest, Access::Write, delete);
operation!(UpdateTerminationProtection, ProtectRequest, Access::Write, protect);
