//! `aws:approve` and `aws:pause`, which wait for signals.

use crate::automation::attempt::{Attempt, Interrupt, fail};
use crate::automation::record::Signal;
use crate::prelude::*;
use breakwater_aws::{Identity, Principal};
use breakwater_runbooks::{integer, text, texts};
use std::time::Duration;

const APPROVERS_MAX: usize = 10;
/// A signal or the step's timeout ends the wait earlier.
const SIGNAL_WAIT: Duration = Duration::from_secs(3_600);

/// Whether an entry of `Approvers` names the principal: by a user's name, its own ARN, or the ARN of its role.
pub fn is_approver(entry: &str, principal: &Principal) -> bool {
    entry == principal.arn
        || match &principal.identity {
            Identity::User(name) => entry == name,
            Identity::Role(name) => {
                let path = entry.strip_prefix(&format!("arn:aws:iam::{}:role/", principal.account));
                path.and_then(|path| path.rsplit('/').next()) == Some(name)
            }
            Identity::Root | Identity::Federated(_) | Identity::Anonymous => false,
        }
}

pub async fn pause(attempt: &mut Attempt<'_>) -> Result<(), Interrupt> {
    while attempt.run.execution().signals.is_empty() {
        attempt.wait(SIGNAL_WAIT, &|_| false).await?;
    }
    Ok(())
}

pub async fn approve(attempt: &mut Attempt<'_>) -> Result<(), Interrupt> {
    let approvers = texts(&attempt.input("Approvers"));
    let required = match attempt.input("MinRequiredApprovals") {
        Value::Null => Some(1),
        value => integer(&value).and_then(|number| usize::try_from(number).ok()),
    };
    if approvers.len() > APPROVERS_MAX {
        return fail(format!("A step has at most {APPROVERS_MAX} approvers."));
    }
    let Some(required) = required.filter(|required| (1..=approvers.len()).contains(required)) else {
        return fail("MinRequiredApprovals must be between 1 and the number of approvers.");
    };
    notify(attempt, &approvers, required).await?;
    loop {
        let decisions: Vec<Value> = attempt.run.execution().signals.iter().filter_map(describe_decision).collect();
        let is_rejected = decisions.iter().any(|decision| decision["Decision"] == "Reject");
        if is_rejected || decisions.len() >= required {
            attempt.set_output("ApprovalStatus", if is_rejected { "Rejected" } else { "Approved" })?;
            attempt.set_output("ApproverDecisions", decisions)?;
            return if is_rejected { fail("An approver rejected the step.") } else { Ok(()) };
        }
        attempt.wait(SIGNAL_WAIT, &|_| false).await?;
    }
}

fn describe_decision(signal: &Signal) -> Option<Value> {
    let Signal::Decision { is_approval, principal, comment, .. } = signal else { return None };
    Some(
        json!({"Approver": principal, "Decision": if *is_approval { "Approve" } else { "Reject" }, "Comment": comment}),
    )
}

async fn notify(attempt: &mut Attempt<'_>, approvers: &[String], required: usize) -> Result<(), Interrupt> {
    let Some(topic) = attempt.input("NotificationArn").as_str().filter(|arn| !arn.is_empty()).map(str::to_owned) else {
        return Ok(());
    };
    let (id, step) = (&attempt.run.keys.id, &attempt.step.name);
    let note = attempt.record.inputs.0.get("Message").map(|note| format!("{}\n\n", text(note))).unwrap_or_default();
    let message = format!(
        "{note}The step {step} of the Automation execution {id} needs {required} approval(s) from: {}\n\n\
         To approve it, run the following command. To reject it, use the signal type Reject.\n\n\
         aws ssm send-automation-signal --automation-execution-id {id} --signal-type Approve\n",
        approvers.join(", ")
    );
    let request =
        json!({"TopicArn": topic, "Subject": format!("Approval required for execution {id}"), "Message": message});
    attempt.call("sns", "Publish", request).await.map(drop)
}
