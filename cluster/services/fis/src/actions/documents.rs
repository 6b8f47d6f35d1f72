//! Commands and runbooks of Systems Manager.

use super::{ActionRun, BEGIN, failed};
use crate::catalog::SLOW_ZONE_HINT;
use crate::parameters::parse_document_parameters;
use crate::prelude::*;

fn document_input(run: &ActionRun<'_>) -> Value {
    let mut input = json!({"DocumentName": run.parameters.text("documentArn")});
    if let Some(version) = run.parameters.text("documentVersion") {
        input["DocumentVersion"] = version.into();
    }
    if let Some(parameters) = run.parameters.text("documentParameters").and_then(parse_document_parameters) {
        input["Parameters"] = parameters;
    }
    input
}

pub async fn send_command(run: &ActionRun<'_>) -> Result<(), AwsError> {
    if run.parameters.text("documentArn").is_some_and(|arn| name_in(arn).starts_with("AWSFIS-Run-Network-")) {
        return Err(failed(format!("The region has no AWSFIS-Run-Network documents. {SLOW_ZONE_HINT}")));
    }
    let mut input = document_input(run);
    input["InstanceIds"] = run.names().into();
    input["Comment"] = run.experiment.id.as_str().into();
    run.call_once(BEGIN, ("ssm", "SendCommand"), input).await
}

/// Fails if the command has failed.
pub async fn check_command(run: &ActionRun<'_>) -> Result<(), AwsError> {
    let sent = run.receipt(BEGIN).await?;
    let id = sent["Command"]["CommandId"].as_str().unwrap_or_default();
    let response: Value = run.linked_role().await?.call("ssm", "ListCommands", json!({"CommandId": id})).await?;
    match response["Commands"][0]["Status"].as_str() {
        Some(status @ ("Failed" | "TimedOut" | "Cancelled")) => {
            Err(failed(format!("The command {id} ended with the status {status}.")))
        }
        _ => Ok(()),
    }
}

pub async fn cancel_command(run: &ActionRun<'_>) -> Result<(), AwsError> {
    let sent = run.close_receipt(BEGIN).await?;
    let Some(id) = sent["Command"]["CommandId"].as_str() else { return Ok(()) };
    run.call_to_undo("cancel", ("ssm", "CancelCommand"), json!({"CommandId": id})).await
}

pub async fn start_automation(run: &ActionRun<'_>) -> Result<(), AwsError> {
    run.call_once(BEGIN, ("ssm", "StartAutomationExecution"), document_input(run)).await
}

async fn execution(run: &ActionRun<'_>, id: &str) -> Result<Value, AwsError> {
    let input = json!({"AutomationExecutionId": id});
    let mut response: Value = run.linked_role().await?.call("ssm", "GetAutomationExecution", input).await?;
    Ok(response["AutomationExecution"].take())
}

fn has_ended(execution: &Value) -> bool {
    let status = execution["AutomationExecutionStatus"].as_str();
    !matches!(status, Some("Pending" | "InProgress" | "Waiting" | "Cancelling"))
}

pub async fn has_automation_succeeded(run: &ActionRun<'_>, is_due: bool) -> Result<bool, AwsError> {
    let started = run.receipt(BEGIN).await?;
    let id = started["AutomationExecutionId"].as_str().unwrap_or_default();
    let execution = execution(run, id).await?;
    match execution["AutomationExecutionStatus"].as_str().unwrap_or_default() {
        "Success" => Ok(true),
        status if has_ended(&execution) => {
            let reason = execution["FailureMessage"].as_str().unwrap_or_default();
            Err(failed(format!("The automation {id} ended with the status {status}. {reason}").trim().to_owned()))
        }
        _ if is_due => Err(failed(format!("The automation {id} did not end within maxDuration."))),
        _ => Ok(false),
    }
}

pub async fn stop_automation(run: &ActionRun<'_>) -> Result<(), AwsError> {
    let started = run.close_receipt(BEGIN).await?;
    let Some(id) = started["AutomationExecutionId"].as_str() else { return Ok(()) };
    if has_ended(&execution(run, id).await?) {
        return Ok(());
    }
    match run.call_to_undo("stop", ("ssm", "StopAutomationExecution"), json!({"AutomationExecutionId": id})).await {
        // It has ended in the meantime.
        Err(e) if e.code == "InvalidAutomationStatusUpdateException" => Ok(()),
        result => result,
    }
}
