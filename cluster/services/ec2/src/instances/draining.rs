//! Moves the instances and volumes of a draining host to other hosts of its zone. As in AWS's scheduled maintenance, a running
//! instance is stopped and started again. A host moves one at a time.

use super::hosts::{self, Capacity, Health};
use super::record::{reason, set_state};
use super::tasks::STORE_TIMEOUT;
use super::types::InstanceType;
use crate::context::Context;
use crate::store::Store;
use crate::volumes;
use breakwater_aws::AwsError;
use breakwater_compute_contract::instances::{Instance, InstanceState};
use breakwater_compute_contract::volumes::Volume;
use breakwater_meta::records::NodeRecord;
use breakwater_resources::{Pass, Task, TaskError};
use breakwater_types::{NodeKind, NodeName};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const SCHEDULED_STOP: &str = "Server.ScheduledStop";

type Reachable = BTreeMap<NodeName, Health>;

/// Whether a drain has stopped the instance, and must start it again.
pub fn is_moving(instance: &Instance) -> bool {
    instance.reason.as_ref().is_some_and(|reason| reason.code == SCHEDULED_STOP)
}

/// Fails unless the instance can move now.
fn destination(store: &Store<'_>, instance: &Instance, reachable: &Reachable) -> Result<NodeName, AwsError> {
    volumes::attached_to(store, &instance.id)?.iter().try_for_each(|volume| volumes::check_movable(store, volume))?;
    let mut capacity = Capacity::of(store, |host| host.zone == instance.zone && !host.is_draining)?;
    Ok(capacity.take(InstanceType::named(&instance.instance_type)?, reachable)?.name)
}

fn advance(store: &mut Store<'_>, id: &str, reachable: &Reachable) -> Result<(), AwsError> {
    let mut instance: Instance = store.get(id)?;
    let destination = destination(store, &instance, reachable);
    match instance.state {
        InstanceState::Running => {
            destination?;
            instance.generation += 1;
            instance.is_forced = false;
            instance.reason = reason(SCHEDULED_STOP, "Stopped because its host is being drained");
            set_state(store, &mut instance, InstanceState::Stopping)
        }
        InstanceState::Stopped => {
            // One that can no longer move starts again where it is.
            instance.host = if is_moving(&instance) { destination.unwrap_or(instance.host) } else { destination? };
            for mut volume in volumes::attached_to(store, id)? {
                volumes::move_to(store, &mut volume, &instance.host)?;
            }
            if !is_moving(&instance) {
                return store.put(&instance);
            }
            instance.generation += 1;
            instance.reason = None;
            instance.launched_unix_ms = store.now_unix_ms;
            set_state(store, &mut instance, InstanceState::Pending)
        }
        InstanceState::Pending | InstanceState::Stopping | InstanceState::ShuttingDown | InstanceState::Terminated => {
            Ok(())
        }
    }
}

fn move_detached(store: &mut Store<'_>, id: &str) -> Result<(), AwsError> {
    let Some(mut volume) = store.find::<Volume>(id)?.filter(|volume| volume.attachment.is_none()) else {
        return Ok(());
    };
    let destination = hosts::host_in(store, &volume.zone)?;
    volumes::move_to(store, &mut volume, &destination)
}

pub struct DrainHosts(pub Arc<Context>);

impl DrainHosts {
    async fn advance(&self, instance: &Instance, reachable: &Reachable) -> Result<(), AwsError> {
        let deadline = Instant::now() + STORE_TIMEOUT;
        self.0.transact(&instance.account, deadline, |store| advance(store, &instance.id, reachable)).await
    }

    /// Begins the next move that is possible.
    async fn begin_move(&self, host: &NodeName, instances: &[Instance], reachable: &Reachable) -> Result<(), AwsError> {
        let volumes = self.0.view.all::<Volume>();
        // This is also the way out of a move to a host that has no space.
        if let Some(arriving) = volumes.iter().find(|volume| volume.host == *host && volume.moving_from.is_some()) {
            let deadline = Instant::now() + STORE_TIMEOUT;
            return self
                .0
                .transact(&arriving.account, deadline, |store| volumes::cancel_move(store, &arriving.id))
                .await;
        }
        let is_leaving =
            |volume: &Volume| volume.moving_from.as_ref() == Some(host) && reachable.contains_key(&volume.host);
        let own = || instances.iter().filter(|instance| instance.host == *host);
        if volumes.iter().any(is_leaving) || own().any(is_moving) {
            return Ok(());
        }
        let mut result = Ok(());
        for instance in
            own().filter(|instance| matches!(instance.state, InstanceState::Running | InstanceState::Stopped))
        {
            result = self.advance(instance, reachable).await;
            if result.is_ok() {
                return result;
            }
        }
        for volume in volumes.iter().filter(|volume| volume.host == *host && volume.attachment.is_none()) {
            let deadline = Instant::now() + STORE_TIMEOUT;
            result = self.0.transact(&volume.account, deadline, |store| move_detached(store, &volume.id)).await;
            if result.is_ok() {
                break;
            }
        }
        result
    }
}

impl Task for DrainHosts {
    const NAME: &'static str = "ec2.drain_hosts";
    const INTERVAL: Duration = Duration::from_secs(3);
    type State = ();

    async fn run_once(&self, _pass: &Pass, (): &mut ()) -> Result<(), TaskError> {
        let nodes = &self.0.platform.nodes;
        let all = NodeRecord::of_kind(nodes, NodeKind::Compute);
        if all.len() == NodeRecord::zonal_hosts(nodes).len() {
            return Ok(());
        }
        // This also keeps the connections open by which new volumes avoid hosts that are down.
        let reachable = hosts::probe(&self.0, all.iter().map(|host| host.name.clone()).collect()).await;
        let instances = self.0.view.all::<Instance>();
        let mut result = Ok(());
        for instance in
            instances.iter().filter(|instance| is_moving(instance) && instance.state == InstanceState::Stopped)
        {
            result = self.advance(instance, &reachable).await.and(result);
        }
        for host in all.iter().filter(|host| host.is_draining && reachable.contains_key(&host.name)) {
            result = self.begin_move(&host.name, &instances, &reachable).await.and(result);
        }
        Ok(result?)
    }
}
