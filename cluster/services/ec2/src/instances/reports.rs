//! Applies what hosts report about their instances.

use super::record::{InstanceDetails, after_shutdown, reason, set_state};
use crate::context::Context;
use crate::handler::{Caller, failure, respond};
use crate::store::Store;
use breakwater_aws::AwsError;
use breakwater_compute_contract::Response;
use breakwater_compute_contract::instances::{Instance, InstanceEvent, InstanceReport, InstanceState, StateReason};
use std::sync::Arc;

const MESSAGE_CHARS_MAX: usize = 1_000;

/// The state and reason that an event leads to. None if it changes nothing.
fn outcome(
    (state, current): (InstanceState, &Option<StateReason>),
    (has_run, terminates_on_shutdown): (bool, bool),
    event: &InstanceEvent,
) -> Option<(InstanceState, Option<StateReason>)> {
    use InstanceState::{Pending, Running, Stopped, Terminated};
    let bounded = |message: &str| message.chars().take(MESSAGE_CHARS_MAX).collect::<String>();
    let next = match (state, event) {
        (Pending, InstanceEvent::Progress(message)) => (Pending, reason("pending", &bounded(message))),
        (Pending, InstanceEvent::Started) => (Running, None),
        (Pending | Running, InstanceEvent::Failed(message)) => {
            (if has_run { Stopped } else { Terminated }, reason("Server.InternalError", &bounded(message)))
        }
        (Pending | Running, InstanceEvent::PoweredOff) => (
            if terminates_on_shutdown { Terminated } else { Stopped },
            reason("Client.InstanceInitiatedShutdown", "Instance initiated shutdown"),
        ),
        (_, InstanceEvent::Stopped | InstanceEvent::PoweredOff | InstanceEvent::Failed(_)) => {
            (after_shutdown(state)?, current.clone())
        }
        (_, InstanceEvent::Progress(_) | InstanceEvent::Started) => return None,
    };
    (next.0 != state || next.1 != *current).then_some(next)
}

fn apply(store: &mut Store<'_>, caller: &Caller, report: &InstanceReport) -> Result<(), AwsError> {
    let Some(mut instance) = store.find::<Instance>(&report.id)? else { return Ok(()) };
    if instance.host != caller.host {
        return Err(AwsError::access_denied("the instance isn't on the caller's host"));
    }
    if instance.generation != report.generation {
        return Ok(());
    }
    let details: InstanceDetails = store.get(&instance.id)?;
    let settings = (details.has_run, details.terminates_on_shutdown);
    let Some((state, reason)) = outcome((instance.state, &instance.reason), settings, &report.event) else {
        return Ok(());
    };
    instance.reason = reason;
    if state == instance.state {
        return store.put(&instance);
    }
    // An instance may have written to its volumes even if it is stopped before it reports its start.
    if !details.has_run {
        store.put(&InstanceDetails { has_run: true, ..details })?;
    }
    set_state(store, &mut instance, state)
}

pub async fn on_report(ctx: &Arc<Context>, caller: &Caller, report: InstanceReport) -> Response {
    ctx.transact(&report.account, caller.deadline, |store| apply(store, caller, &report)).await.map_err(failure)?;
    respond(&())
}

#[cfg(test)]
mod tests {
    use super::*;
    use InstanceState::*;

    #[test]
    fn a_repeated_report_changes_nothing() {
        let events = [
            InstanceEvent::Progress("building".to_owned()),
            InstanceEvent::Started,
            InstanceEvent::Failed("no disk".to_owned()),
            InstanceEvent::Stopped,
            InstanceEvent::PoweredOff,
        ];
        for state in [Pending, Running, Stopping, Stopped, ShuttingDown, Terminated] {
            for event in &events {
                let Some((next, reason)) = outcome((state, &None), (true, false), event) else { continue };
                assert!(!matches!(state, Stopped | Terminated), "{state:?} {event:?}");
                assert_eq!(outcome((next, &reason), (true, false), event), None, "{state:?} {event:?}");
            }
        }
    }

    #[test]
    fn a_failed_start_terminates_only_a_new_instance() {
        let failed = InstanceEvent::Failed("no disk".to_owned());
        let next = |has_run| outcome((Pending, &None), (has_run, true), &failed).unwrap().0;
        assert_eq!([false, true].map(next), [Terminated, Stopped]);
    }
}
