//! Stops, reboots and terminates instances.

use super::{ActionRun, BEGIN, failed};
use crate::is_transient;
use crate::prelude::*;
use crate::targets::values_at;
use breakwater_compute_contract::instances::{Instance, InstanceState};
use breakwater_compute_contract::{Resource, key};

pub async fn call(run: &ActionRun<'_>, operation: &'static str) -> Result<(), AwsError> {
    run.call_once(BEGIN, ("ec2", operation), json!({"InstanceIds": run.names()})).await
}

pub async fn stop(run: &ActionRun<'_>) -> Result<(), AwsError> {
    // The linked role may start them in the end, so the experiment's role has to prove that it could.
    if run.parameters.duration_ms().is_some() {
        let input = json!({"InstanceIds": run.names(), "DryRun": true});
        match run.role().await?.call::<Value>("ec2", "StartInstances", input).await {
            Err(e) if e.code != "DryRunOperation" => return Err(e),
            _ => {}
        }
    }
    call(run, "StopInstances").await
}

/// Reads the control store, so that polling leaves no audit events.
async fn state(run: &ActionRun<'_>, id: &str) -> Result<InstanceState, AwsError> {
    let stored = run.ctx.read::<Instance>(key(Instance::KIND, &run.scope.account, id)).await?;
    Ok(stored.map_or(InstanceState::Terminated, |stored| stored.record.state))
}

pub async fn have_shut_down(run: &ActionRun<'_>) -> Result<bool, AwsError> {
    for id in run.names() {
        if matches!(state(run, id).await?, InstanceState::Stopping | InstanceState::ShuttingDown) {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Starts the instances that the action stopped, and returns whether they run. One that fails doesn't hold up the others.
pub async fn start_again(run: &ActionRun<'_>, was_interrupted: bool) -> Result<bool, AwsError> {
    let response = run.close_receipt(BEGIN).await?;
    let mut changes = values_at(&response, "StoppingInstances");
    changes.retain(|change| run.parameters.duration_ms().is_some() && change["PreviousState"]["Name"] == "running");
    let may_be_terminated = was_interrupted || run.parameters.flag("completeIfInstancesTerminated");
    let (mut is_waiting, mut errors) = (false, Vec::new());
    for id in changes.iter().filter_map(|change| change["InstanceId"].as_str()) {
        match state(run, id).await? {
            InstanceState::Running => {}
            InstanceState::Stopping | InstanceState::Pending => is_waiting = true,
            InstanceState::Stopped if !run.receipt(id).await?.is_null() => {
                errors.push(failed(format!("The instance {id} was started, and has stopped again.")));
            }
            InstanceState::Stopped => {
                match run.call_to_undo(id, ("ec2", "StartInstances"), json!({"InstanceIds": [id]})).await {
                    Ok(()) => is_waiting = true,
                    Err(e) => errors.push(e),
                }
            }
            InstanceState::ShuttingDown | InstanceState::Terminated if may_be_terminated => {}
            InstanceState::ShuttingDown | InstanceState::Terminated => {
                errors.push(failed(format!("The instance {id} can't be started, because it was terminated.")));
            }
        }
    }
    match errors.into_iter().max_by_key(is_transient) {
        Some(e) if !is_waiting => Err(e),
        _ => Ok(!is_waiting),
    }
}
