//! StopAutomationExecution and SendAutomationSignal. Both store their request in the execution and wake its worker.

use super::actions::approval::is_approver;
use super::record::{EXECUTION, Execution, Keys, Signal, Status, StepExecution, StopType};
use crate::prelude::*;
use breakwater_documents::Given;
use breakwater_meta::Op;
use breakwater_resources::Versioned;
use breakwater_runbooks::{Action, texts};

pub fn request_stop(keys: &Keys, stored: &mut Versioned<Execution>, stop: StopType) -> Result<Vec<Op>, AwsError> {
    stored.record.stop.get_or_insert(stop);
    stored.record.status = Status::Cancelling;
    Ok(vec![stored.put()?, keys.put_active(true)?])
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct StopRequest {
    automation_execution_id: String,
    r#type: Option<StopType>,
}

pub struct StopAutomationExecution;

impl ResourceOperation for StopAutomationExecution {
    operation!(StopAutomationExecution, StopRequest, Access::Write, EXECUTION);

    fn name(request: &StopRequest) -> &str {
        &request.automation_execution_id
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: StopRequest) -> Result<Value, AwsError> {
        ctx.commit(call, || async {
            let mut stored = ctx.get::<Execution>(call, &request.automation_execution_id).await?;
            if stored.record.status.has_ended() {
                let message = format!("The execution has ended with the status {}.", stored.record.status.name());
                return Err(AwsError::client("InvalidAutomationStatusUpdateException", message));
            }
            let keys = Keys::new(&call.scope, &stored.record.id);
            let ops = request_stop(&keys, &mut stored, request.r#type.unwrap_or(StopType::Cancel))?;
            Ok(Change { compares: vec![stored.unchanged()], ops, response: json!({}) })
        })
        .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct SignalRequest {
    automation_execution_id: String,
    signal_type: String,
    #[serde(default)]
    payload: Given,
}

fn invalid_signal(message: impl Into<String>) -> AwsError {
    AwsError::client("InvalidAutomationSignalException", message.into())
}

impl SignalRequest {
    fn payload(&self, name: &str) -> Option<&String> {
        self.payload.get(name)?.first()
    }

    async fn signal(&self, ctx: &Context, call: &Call, execution: &Execution) -> Result<Signal, AwsError> {
        let current = execution.current_step.as_ref().filter(|_| execution.status == Status::Waiting);
        let current = current.ok_or_else(|| invalid_signal("The execution is not waiting for a signal."))?;
        if let Some(name) = self.payload("StepName").filter(|name| **name != current.name) {
            return Err(AwsError::client(
                "AutomationStepNotFoundException",
                format!("The step {name} is not waiting."),
            ));
        }
        match (self.signal_type.as_str(), Action::named(&current.action)) {
            ("Resume", Some(Action::Pause)) if execution.signals.is_empty() => Ok(Signal::Resume),
            ("Approve" | "Reject", Some(Action::Approve)) => {
                let key = Keys::new(&call.scope, &execution.id).step(current.number);
                let step = ctx.store().find::<StepExecution>(call, key).await?;
                let approvers = step.and_then(|step| step.record.inputs.0.get("Approvers").map(texts));
                self.decision(call, execution, approvers.unwrap_or_default())
            }
            (other, _) => Err(invalid_signal(format!("The step {} does not accept the signal {other}.", current.name))),
        }
    }

    /// Each principal and each entry of `Approvers` counts once, so several sessions of a role are one approver.
    fn decision(&self, call: &Call, execution: &Execution, mut approvers: Vec<String>) -> Result<Signal, AwsError> {
        let principal = call.principal.arn.clone();
        approvers.retain(|entry| is_approver(entry, &call.principal));
        if approvers.is_empty() {
            return Err(invalid_signal(format!("{principal} is not an approver of the step.")));
        }
        for signal in &execution.signals {
            if let Signal::Decision { approver, principal: earlier, .. } = signal {
                approvers.retain(|entry| entry != approver && *earlier != principal);
            }
        }
        let approver = approvers.pop().ok_or_else(|| invalid_signal("This approver has already responded."))?;
        let (is_approval, comment) = (self.signal_type == "Approve", self.payload("Comment").cloned());
        Ok(Signal::Decision { is_approval, approver, principal, comment })
    }
}

pub struct SendAutomationSignal;

impl ResourceOperation for SendAutomationSignal {
    operation!(SendAutomationSignal, SignalRequest, Access::Write, EXECUTION);

    fn name(request: &SignalRequest) -> &str {
        &request.automation_execution_id
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: SignalRequest) -> Result<Value, AwsError> {
        ctx.commit(call, || async {
            let mut stored = ctx.get::<Execution>(call, &request.automation_execution_id).await?;
            let signal = request.signal(ctx, call, &stored.record).await?;
            stored.record.signals.push(signal);
            let wake = Keys::new(&call.scope, &stored.record.id).put_active(stored.record.parent_id.is_some())?;
            Ok(Change { compares: vec![stored.unchanged()], ops: vec![stored.put()?, wake], response: json!({}) })
        })
        .await
    }
}
