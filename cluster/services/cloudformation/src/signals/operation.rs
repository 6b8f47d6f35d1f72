//! SignalResource.

use super::inbox::{self, Inbox, Signal};
use crate::evaluation::read_template;
use crate::prelude::*;
use breakwater_templates::Template;

const UNIQUE_ID_CHARS_MAX: usize = 64;

#[derive(Clone, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Request {
    stack_name: String,
    logical_resource_id: String,
    unique_id: String,
    status: String,
}

/// Plans to store a signal. The signal may precede its resource: user data runs before its instance is complete.
pub async fn plan(ctx: &Context, stack: &Stack, request: &Request) -> Result<Change<Value>, AwsError> {
    let Request { logical_resource_id: logical, unique_id, status, .. } = request;
    // The front door doesn't validate the requests of instances.
    if !matches!(status.as_str(), "SUCCESS" | "FAILURE")
        || !(1..=UNIQUE_ID_CHARS_MAX).contains(&unique_id.chars().count())
    {
        let message =
            format!("Status must be SUCCESS or FAILURE, and UniqueId have 1 to {UNIQUE_ID_CHARS_MAX} characters.");
        return Err(invalid(message));
    }
    if !matches!(stack.status.as_str(), "CREATE_IN_PROGRESS" | "UPDATE_IN_PROGRESS" | "UPDATE_ROLLBACK_IN_PROGRESS") {
        return Err(invalid(format!("Stack {} is in {} state and cannot be signaled", stack.arn(), stack.status)));
    }
    let key = inbox::resource_key(stack, logical);
    let (unchanged, mut inbox) = match inbox::read::<Inbox>(ctx, &key).await? {
        Some(stored) => (stored.unchanged(), stored.record),
        None => (Compare::Absent(key.clone()), Inbox::default()),
    };
    if !inbox.add(Signal { unique_id: unique_id.clone(), is_success: status == "SUCCESS", ..Signal::default() })? {
        return Ok(Change { compares: vec![], ops: vec![], response: json!({}) });
    }
    let is_declared = stack.resource(logical).is_some()
        || read_template(&stack.scope, &stack.plan.template, Template::read_stored)
            .await?
            .resources
            .contains_key(logical);
    match stack.resource(logical) {
        Some(deployed)
            if deployed.changed_unix_ms >= stack.started_unix_ms && !deployed.status.ends_with("_IN_PROGRESS") =>
        {
            Err(invalid(format!("Resource {logical} is in {} state and cannot be signaled", deployed.status)))
        }
        None if !is_declared => Err(invalid(format!("Resource {logical} does not exist for stack {}", stack.name))),
        // The execution changes the stack all the time. A signal that comes too late is deleted with the receipts.
        _ => Ok(Change {
            compares: vec![unchanged, Compare::Exists(stack.key())],
            ops: vec![put(key, &inbox)?],
            response: json!({}),
        }),
    }
}

pub struct SignalResource;

impl ResourceOperation for SignalResource {
    operation!(SignalResource, Request, Access::Write, STACK);

    fn name(request: &Request) -> &str {
        &request.stack_name
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: Request) -> Result<Value, AwsError> {
        ctx.commit(call, || async { plan(ctx, &ctx.stack(call, &request.stack_name).await?.record, &request).await })
            .await
    }
}
