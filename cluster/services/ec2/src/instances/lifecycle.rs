//! StartInstances, StopInstances, RebootInstances and TerminateInstances.

use super::hosts::{self, Capacity};
use super::impairments::{ClosedZones, keep_stopped};
use super::record::{CONDITION_KEYS, InstanceDetails, InstanceIds, describe_state, incorrect_state, reason, set_state};
use super::types::InstanceType;
use crate::errors::invalid_value;
use crate::operation::{Ec2Operation, Invocation, Target, done};
use crate::store::Store;
use crate::{ec2_operation, kinds};
use breakwater_aws::AwsError;
use breakwater_compute_contract::instances::{Instance, InstanceState};
use breakwater_compute_contract::volumes::Volume;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeSet;

fn protected(id: &str, action: &str, attribute: &str) -> AwsError {
    let message =
        format!("The instance '{id}' may not be {action}. Modify its '{attribute}' instance attribute and try again.");
    AwsError::client("OperationNotPermitted", message)
}

/// Starts a generation in which the host shuts the instance down.
fn shut_down(
    store: &mut Store<'_>,
    instance: &mut Instance,
    state: InstanceState,
    is_forced: bool,
) -> Result<(), AwsError> {
    if instance.state == state && (instance.is_forced || !is_forced) {
        return Ok(());
    }
    instance.generation += 1;
    instance.is_forced = is_forced;
    instance.reason = reason("Client.UserInitiatedShutdown", "User initiated shutdown");
    set_state(store, instance, state)
}

pub fn stop(store: &mut Store<'_>, instance: &mut Instance, is_forced: bool) -> Result<(), AwsError> {
    keep_stopped(store, instance)?;
    if super::draining::is_moving(instance) {
        instance.reason = reason("Client.UserInitiatedShutdown", "User initiated shutdown");
        store.put(instance)?;
    }
    let id = &instance.id;
    match instance.state {
        InstanceState::Stopped => Ok(()),
        InstanceState::Running | InstanceState::Stopping => match store.get::<InstanceDetails>(id)?.is_stop_disabled {
            true => Err(protected(id, "stopped", "disableApiStop")),
            false => shut_down(store, instance, InstanceState::Stopping, is_forced),
        },
        InstanceState::Pending | InstanceState::ShuttingDown | InstanceState::Terminated => {
            Err(incorrect_state(format!("This instance '{id}' is not in a state from which it can be stopped.")))
        }
    }
}

pub fn terminate(store: &mut Store<'_>, instance: &mut Instance, is_forced: bool) -> Result<(), AwsError> {
    let details: InstanceDetails = store.get(&instance.id)?;
    match instance.state {
        InstanceState::Terminated => Ok(()),
        _ if details.is_termination_disabled => Err(protected(&instance.id, "terminated", "disableApiTermination")),
        _ if details.is_stop_disabled => Err(protected(&instance.id, "terminated", "disableApiStop")),
        InstanceState::Stopped => shut_down(store, instance, InstanceState::Terminated, is_forced),
        _ => shut_down(store, instance, InstanceState::ShuttingDown, is_forced),
    }
}

/// The instance stays `Running`. If its host is unreachable, it restarts when the host is back.
pub fn reboot(store: &mut Store<'_>, instance: &mut Instance, is_forced: bool) -> Result<(), AwsError> {
    if instance.state != InstanceState::Running {
        let message = format!("Cannot reboot instance {} that is not in the running state.", instance.id);
        return Err(AwsError::client("IncorrectState", message));
    }
    instance.generation += 1;
    instance.is_forced = is_forced;
    // Status checks are initializing again.
    instance.state_changed_unix_ms = store.now_unix_ms;
    store.put(instance)
}

pub(super) fn check_root_volume(store: &Store<'_>, instance: &Instance) -> Result<(), AwsError> {
    let Instance { id, root_device, .. } = instance;
    let mut attachments = store.all::<Volume>()?.into_iter().filter_map(|volume| volume.attachment);
    if attachments.any(|attachment| attachment.instance_id == *id && attachment.device == *root_device) {
        return Ok(());
    }
    Err(invalid_value(format!(
        "Invalid value '{id}' for instanceId. Instance does not have a volume attached at root ({root_device})"
    )))
}

type Change<'c> = &'c (dyn Fn(&mut Store<'_>, &mut Instance) -> Result<(), AwsError> + Send + Sync);

/// Changes all instances or none, and lists their states under `member`.
async fn change_all(
    op: &Invocation<'_>,
    ids: &InstanceIds,
    member: Option<&str>,
    change: Change<'_>,
) -> Result<Value, AwsError> {
    op.transact(|store| {
        let mut states = Vec::new();
        for id in ids.unique() {
            let mut instance: Instance = store.get(id)?;
            let previous = describe_state(instance.state);
            change(store, &mut instance)?;
            let current = describe_state(instance.state);
            states.push(json!({"InstanceId": id, "PreviousState": previous, "CurrentState": current}));
        }
        Ok(member.map_or_else(done, |member| json!({member: states})))
    })
    .await
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct InstancesRequest {
    pub instance_ids: InstanceIds,
}

pub struct StartInstances;

impl Ec2Operation for StartInstances {
    ec2_operation!(StartInstances, InstancesRequest, Write, kinds::INSTANCE);
    const CONDITION_KEYS: &'static [&'static str] = CONDITION_KEYS;

    fn targets(store: &Store<'_>, request: &InstancesRequest) -> Result<Vec<Target>, AwsError> {
        request.instance_ids.targets(store)
    }

    async fn handle(op: &Invocation<'_>, request: &InstancesRequest) -> Result<Value, AwsError> {
        let store = op.read().await?;
        let names = request.instance_ids.unique().map(|id| Ok(store.get::<Instance>(id)?.host));
        let names = names.collect::<Result<BTreeSet<_>, AwsError>>()?;
        let reachable = hosts::probe(op.ctx, names).await;
        let closed = ClosedZones::draw(op, &store);
        let start = |store: &mut Store<'_>, instance: &mut Instance| match instance.state {
            InstanceState::Pending | InstanceState::Running => Ok(()),
            InstanceState::Stopped => {
                check_root_volume(store, instance)?;
                closed.check(store, &[&instance.zone])?;
                // Its volumes are on that host.
                let mut capacity = Capacity::of(store, |host| host.name == instance.host)?;
                capacity.take(InstanceType::named(&instance.instance_type)?, &reachable)?;
                instance.generation += 1;
                (instance.is_forced, instance.reason) = (false, None);
                instance.launched_unix_ms = store.now_unix_ms;
                set_state(store, instance, InstanceState::Pending)
            }
            InstanceState::Stopping | InstanceState::ShuttingDown | InstanceState::Terminated => {
                let id = &instance.id;
                Err(incorrect_state(format!("The instance '{id}' is not in a state from which it can be started.")))
            }
        };
        change_all(op, &request.instance_ids, Some("StartingInstances"), &start).await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ShutdownRequest {
    instance_ids: InstanceIds,
    #[serde(default)]
    force: bool,
    #[serde(default)]
    skip_os_shutdown: bool,
}

pub struct StopInstances;

impl Ec2Operation for StopInstances {
    ec2_operation!(StopInstances, ShutdownRequest, Write, kinds::INSTANCE);
    const CONDITION_KEYS: &'static [&'static str] = CONDITION_KEYS;

    fn targets(store: &Store<'_>, request: &ShutdownRequest) -> Result<Vec<Target>, AwsError> {
        request.instance_ids.targets(store)
    }

    async fn handle(op: &Invocation<'_>, request: &ShutdownRequest) -> Result<Value, AwsError> {
        let (ids, is_forced) = (&request.instance_ids, request.force || request.skip_os_shutdown);
        change_all(op, ids, Some("StoppingInstances"), &|store, instance| stop(store, instance, is_forced)).await
    }
}

pub struct TerminateInstances;

impl Ec2Operation for TerminateInstances {
    ec2_operation!(TerminateInstances, ShutdownRequest, Write, kinds::INSTANCE);
    const CONDITION_KEYS: &'static [&'static str] = CONDITION_KEYS;

    fn targets(store: &Store<'_>, request: &ShutdownRequest) -> Result<Vec<Target>, AwsError> {
        request.instance_ids.targets(store)
    }

    async fn handle(op: &Invocation<'_>, request: &ShutdownRequest) -> Result<Value, AwsError> {
        let (ids, is_forced) = (&request.instance_ids, request.force || request.skip_os_shutdown);
        change_all(op, ids, Some("TerminatingInstances"), &|store, instance| terminate(store, instance, is_forced))
            .await
    }
}

pub struct RebootInstances;

impl Ec2Operation for RebootInstances {
    ec2_operation!(RebootInstances, InstancesRequest, Write, kinds::INSTANCE);
    const CONDITION_KEYS: &'static [&'static str] = CONDITION_KEYS;

    fn targets(store: &Store<'_>, request: &InstancesRequest) -> Result<Vec<Target>, AwsError> {
        request.instance_ids.targets(store)
    }

    async fn handle(op: &Invocation<'_>, request: &InstancesRequest) -> Result<Value, AwsError> {
        let change = |store: &mut Store<'_>, instance: &mut Instance| match instance.state {
            // AWS ignores these.
            InstanceState::ShuttingDown | InstanceState::Terminated => Ok(()),
            _ => reboot(store, instance, false),
        };
        change_all(op, &request.instance_ids, None, &change).await
    }
}
