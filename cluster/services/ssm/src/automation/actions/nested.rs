//! `aws:executeAutomation`.

use crate::automation::attempt::{Attempt, Backoff, Interrupt, fail};
use crate::automation::record::{Execution, Keys, Status};
use crate::automation::run::read;
use breakwater_meta::Mirror;
use breakwater_runbooks::{text, texts};
use std::time::Duration;

/// The child's end, which the mirror shows, ends the wait earlier.
const CHILD_WAIT: Duration = Duration::from_secs(3_600);

pub async fn execute_automation(attempt: &mut Attempt<'_>) -> Result<(), Interrupt> {
    let mut request = attempt.record.inputs.0.clone();
    if let Some(parameters) = request.remove("RuntimeParameters") {
        request.insert("Parameters".to_owned(), parameters);
    }
    let started = attempt.call("ssm", "StartAutomationExecution", request.into()).await?;
    let keys = Keys::new(&attempt.run.keys.scope, &text(&started["AutomationExecutionId"]));
    attempt.set_output("ExecutionId", keys.id.as_str())?;
    attempt.save().await?;
    let ended = wait_for_end(attempt, &keys).await;
    attempt.cancel_if_interrupted(&ended, "StopAutomationExecution", started.clone()).await;
    let child = ended?;
    attempt.set_output("Status", child.status.name())?;
    // The child's outputs are read with the execution's own permissions.
    let described = attempt.call("ssm", "GetAutomationExecution", started).await?;
    let outputs = described["AutomationExecution"]["Outputs"].as_object().cloned().unwrap_or_default();
    attempt.set_output("Output", outputs.values().flat_map(texts).collect::<Vec<_>>())?;
    for (name, values) in outputs {
        let single = values.as_array().filter(|values| values.len() == 1).map(|values| values[0].clone());
        attempt.set_output(&name, single.unwrap_or(values))?;
    }
    if child.status == Status::Success {
        return Ok(());
    }
    let (id, status, reason) = (keys.id, child.status.name(), child.failure_message.unwrap_or_default());
    fail(format!("The execution {id} ended with the status {status}. {reason}").trim_end())
}

async fn wait_for_end(attempt: &mut Attempt<'_>, keys: &Keys) -> Result<Execution, Interrupt> {
    let (marker, mut backoff) = (keys.active(), Backoff::up_to(Duration::from_secs(1)));
    loop {
        let child: Execution = read(&attempt.run.ctx, keys.execution()).await?.record;
        if child.status.has_ended() {
            return Ok(child);
        }
        let is_gone = |active: &Mirror| active.get(&marker).is_none();
        if is_gone(&attempt.run.ctx.automation.active) {
            // The mirror may not have the child yet.
            attempt.back_off(&mut backoff).await?;
        } else {
            attempt.wait(CHILD_WAIT, &is_gone).await?;
        }
    }
}
