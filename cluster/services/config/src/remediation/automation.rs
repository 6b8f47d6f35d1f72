//! Starts and polls the Automation executions of runs.
//!
//! A manual run is started as its caller, so Systems Manager checks that caller's `iam:PassRole`. An automatic run is
//! started as the service-linked role, which may pass any role. A runbook can be edited after its configuration was
//! put, so a session policy limits that role to the one that the configuration's author was allowed to pass.

use super::record::{Configuration, Run, RunState, Start, Step, StepState};
use super::settings::Settings;
use crate::prelude::*;
use breakwater_aws::audit::{new_id, uuid};
use breakwater_aws::{About, Principal, Session};
use breakwater_resources::{Client, RoleRequest};
use breakwater_types::Scope;

pub const PRINCIPAL: &str = "remediation.config.amazonaws.com";
pub const PASS_ROLE: &str = "iam:PassRole";
const LINKED_ROLE: &str = "AWSServiceRoleForConfigRemediation";
const STEPS_MAX: usize = 50;
const ERROR_CHARS_MAX: usize = 500;

pub fn authorize_role(ctx: &Context, call: &Call, role_arn: &str) -> Result<(), AwsError> {
    let conditions = &|keys: &mut ConditionKeys| {
        keys.set("iam:PassedToService", "ssm.amazonaws.com");
    };
    let about = About { conditions, policy: None, caller: None, owner: None };
    ctx.authorizer.authorize(call, PASS_ROLE, &Arn::raw(role_arn), &about)
}

/// Whether a call may succeed if it is repeated.
pub fn is_transient(e: &AwsError) -> bool {
    e.status >= 500 || e.code.contains("Throttling")
}

pub fn new_start(configuration: &Configuration, settings: &Settings, resource_id: &str) -> Start {
    let mut request = settings.document_request("DocumentName");
    request["Parameters"] = json!(settings.parameters(Some(resource_id)));
    request["ClientToken"] = json!(uuid(new_id()));
    Start { request: request.to_string(), role_arn: configuration.role_arn.clone() }
}

/// Creates the role if the account doesn't have it.
async fn linked_role(ctx: &Context, scope: &Scope) -> Result<Client, AwsError> {
    let (partition, account) = (&scope.partition, &scope.account);
    let role = RoleRequest {
        scope: scope.clone(),
        role_arn: format!("arn:{partition}:iam::{account}:role/aws-service-role/{PRINCIPAL}/{LINKED_ROLE}"),
        session_name: "AwsConfigRemediation".to_owned(),
        source_arn: scope.arn("config", "*"),
        is_service_linked: true,
    };
    ctx.remediation.clients.as_role(role).await
}

/// Returns a client of the service-linked role that can only start runbooks, and only pass `role_arn`.
async fn restricted_role(ctx: &Context, scope: &Scope, role_arn: Option<&str>) -> Result<Client, AwsError> {
    let principal = linked_role(ctx, scope).await?.principal().clone();
    let (Some(session), Some(role_arn)) = (&principal.session, role_arn) else {
        return Err(AwsError::internal("an automatic run lacks its session or its role"));
    };
    let policy = json!({"Version": "2012-10-17", "Statement": [
        {"Effect": "Allow", "Action": "ssm:StartAutomationExecution", "Resource": "*"},
        {"Effect": "Allow", "Action": PASS_ROLE, "Resource": role_arn},
    ]});
    let session = Session { policies: vec![policy.to_string()], ..Session::clone(session) };
    let restricted = Principal { session: Some(Arc::new(session)), ..Principal::clone(&principal) };
    Ok(ctx.remediation.clients.as_stored_caller(Arc::new(restricted)))
}

async fn start(ctx: &Context, scope: &Scope, run: &Run, start: &Start) -> Result<String, AwsError> {
    let client = match &run.caller {
        Some(caller) => ctx.clients.as_stored_caller(caller.principal()),
        None => restricted_role(ctx, scope, start.role_arn.as_deref()).await?,
    };
    let request = serde_json::from_str(&start.request).map_err(AwsError::internal)?;
    let response: Value = client.call("ssm", "StartAutomationExecution", request).await?;
    let id = response["AutomationExecutionId"].as_str();
    id.map(str::to_owned).ok_or_else(|| AwsError::internal("StartAutomationExecution returned no id"))
}

async fn poll(ctx: &Context, scope: &Scope, run: &mut Run) -> Result<(), AwsError> {
    let request = json!({"AutomationExecutionId": run.execution_id});
    let response: Value = linked_role(ctx, scope).await?.call("ssm", "GetAutomationExecution", request).await?;
    let execution = &response["AutomationExecution"];
    let state = match step_state(&execution["AutomationExecutionStatus"]) {
        StepState::Pending | StepState::InProgress => RunState::InProgress,
        StepState::Succeeded => RunState::Succeeded,
        StepState::Failed | StepState::Exited => RunState::Failed,
    };
    let steps = execution["StepExecutions"].as_array().into_iter().flatten().take(STEPS_MAX).map(|step| Step {
        name: step["StepName"].as_str().unwrap_or_default().to_owned(),
        state: step_state(&step["StepStatus"]),
        error: step["FailureMessage"].as_str().map(|message| message.chars().take(ERROR_CHARS_MAX).collect()),
        started_unix_ms: unix_ms(&step["ExecutionStartTime"]),
        stopped_unix_ms: unix_ms(&step["ExecutionEndTime"]),
    });
    let steps: Vec<Step> = steps.collect();
    if (state, &steps) != (run.state, &run.steps) {
        run.updated_unix_ms = unix_ms(&execution["ExecutionEndTime"]).unwrap_or_else(|| ctx.clock.unix_ms());
        (run.state, run.steps) = (state, steps);
    }
    Ok(())
}

fn step_state(status: &Value) -> StepState {
    match status.as_str().unwrap_or_default() {
        "Pending" => StepState::Pending,
        "Success" => StepState::Succeeded,
        "Failed" | "TimedOut" => StepState::Failed,
        "Cancelled" => StepState::Exited,
        _ => StepState::InProgress,
    }
}

fn unix_ms(seconds: &Value) -> Option<i64> {
    seconds.as_f64().map(|seconds| (seconds * 1_000.0).round() as i64)
}

/// Starts the execution of a run that is in progress, or copies its status. After an error the run is unchanged.
pub async fn advance(ctx: &Context, scope: &Scope, run: &mut Run) -> Result<(), AwsError> {
    let Some(request) = &run.start else {
        return match poll(ctx, scope, run).await {
            Err(e) if e.code == "AutomationExecutionNotFoundException" => {
                run.fail(e.message.into_owned(), ctx.clock.unix_ms());
                Ok(())
            }
            result => result,
        };
    };
    match start(ctx, scope, run, request).await {
        Ok(id) => (run.start, run.execution_id) = (None, Some(id)),
        Err(e) if is_transient(&e) => return Err(e),
        Err(e) => run.fail(format!("{}: {}", e.code, e.message), ctx.clock.unix_ms()),
    }
    Ok(())
}
