//! `aws:runCommand`.

use crate::automation::attempt::{Attempt, Backoff, Interrupt, fail};
use crate::commands::{self, Progress};
use crate::prelude::*;
use breakwater_compute_contract::instances::{Instance, InstanceState};
use breakwater_runbooks::{text, texts};
use std::time::Duration;

/// How long an attempt waits for the agents of running instances to register.
const AGENT_WAIT_MS: i64 = 180_000;
const SEND_INTERVAL_MAX: Duration = Duration::from_secs(5);
const PROGRESS_INTERVAL_MAX: Duration = Duration::from_secs(1);

pub async fn run_command(attempt: &mut Attempt<'_>) -> Result<(), Interrupt> {
    let id = send(attempt).await?;
    attempt.set_output("CommandId", id.as_str())?;
    attempt.save().await?;
    let ended = wait_for_end(attempt, &id).await;
    attempt.cancel_if_interrupted(&ended, "CancelCommand", json!({"CommandId": id})).await;
    let progress = ended?;
    attempt.set_output("Status", progress.status)?;
    if let [only] = &progress.invocations[..] {
        attempt.set_output("ResponseCode", only.response_code)?;
        // A runbook sees a command's output only if its principal may read it.
        let list = attempt.prepare("ssm", "ListCommandInvocations", json!({"CommandId": id}))?;
        if attempt.send(&list).await?.is_ok() {
            attempt.set_output("Output", only.output.as_str())?;
        }
    }
    match (progress.status, progress.invocations.iter().find(|one| one.status != "Success")) {
        ("Success", _) if progress.invocations.is_empty() => fail("No managed node matches the targets."),
        ("Success", _) => Ok(()),
        (_, Some(failed)) => fail(format!(
            "The command {id} ended on {} with the status {} and the exit code {}.",
            failed.node_id, failed.details, failed.response_code
        )),
        (_, None) => fail(format!("The command {id} ended with the status {}.", progress.details)),
    }
}

/// Returns the command's id.
async fn send(attempt: &mut Attempt<'_>) -> Result<String, Interrupt> {
    let call = attempt.prepare("ssm", "SendCommand", attempt.inputs())?;
    let mut backoff = Backoff::up_to(SEND_INTERVAL_MAX);
    loop {
        match attempt.send(&call).await? {
            Ok(response) => return Ok(text(&response["Command"]["CommandId"])),
            Err(e) if e.code == "InvalidInstanceId" && is_booting(attempt) => attempt.back_off(&mut backoff).await?,
            Err(e) => return Err(call.failure(&e)),
        }
    }
}

/// Whether one of the step's instances may be about to register, as after a boot or after it got its role.
fn is_booting(attempt: &Attempt<'_>) -> bool {
    let (ctx, account) = (&attempt.run.ctx, &attempt.run.keys.scope.account);
    let is_up = |id: &String| {
        ctx.ec2.get::<Instance>(account, id).is_some_and(|instance| {
            instance.profile.is_some() && matches!(instance.state, InstanceState::Pending | InstanceState::Running)
        })
    };
    ctx.clock.unix_ms() < attempt.record.attempt_started_unix_ms + AGENT_WAIT_MS
        && texts(&attempt.input("InstanceIds")).iter().any(is_up)
}

async fn wait_for_end(attempt: &mut Attempt<'_>, id: &str) -> Result<Progress, Interrupt> {
    let mut backoff = Backoff::up_to(PROGRESS_INTERVAL_MAX);
    loop {
        match commands::progress(&attempt.run.ctx, &attempt.run.keys.scope, id).await {
            Ok(Some(progress)) if progress.has_ended => return Ok(progress),
            Ok(None) => return fail(format!("The command {id} no longer exists.")),
            // The store is unavailable during an election.
            Ok(Some(_)) | Err(_) => attempt.back_off(&mut backoff).await?,
        }
    }
}
