//! Ends the work on volumes and snapshots that waits for a host that stays unreachable.

use super::attachments::complete_detachment;
use super::{deletion, root_replacement};
use crate::context::Context;
use crate::snapshots;
use crate::store::Store;
use breakwater_aws::AwsError;
use breakwater_compute_contract::NodeRequest;
use breakwater_compute_contract::instances::InstanceQuery;
use breakwater_compute_contract::snapshots::Snapshot;
use breakwater_compute_contract::volumes::{AttachmentState, Volume, VolumeState};
use breakwater_resources::{Pass, Task, TaskError};
use breakwater_types::NodeName;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
const PROBE_RETRY_DELAY: Duration = Duration::from_millis(400);
/// Long enough for a host to restart.
const UNREACHABLE_MAX: Duration = Duration::from_secs(120);
const STORE_TIMEOUT: Duration = Duration::from_secs(5);
const REASON: &str = "The host is unreachable.";

pub async fn is_reachable(ctx: &Context, host: &NodeName) -> bool {
    let (request, deadline) = (NodeRequest::Instance(InstanceQuery::Health), Instant::now() + PROBE_TIMEOUT);
    // One failed call may only mean that a connection was reset.
    while ctx.call_node::<BTreeMap<String, bool>>(host, &request, deadline).await.is_err() {
        if Instant::now() + PROBE_RETRY_DELAY >= deadline {
            return false;
        }
        tokio::time::sleep(PROBE_RETRY_DELAY).await;
    }
    true
}

/// Returns those of the hosts that respond.
pub async fn reachable(ctx: &Context, hosts: BTreeSet<NodeName>) -> BTreeSet<NodeName> {
    let probes = hosts.into_iter().map(|host| async move { is_reachable(ctx, &host).await.then_some(host) });
    futures::future::join_all(probes).await.into_iter().flatten().collect()
}

fn is_force_detaching(volume: &Volume) -> bool {
    volume.attachment.as_ref().is_some_and(|one| one.state == AttachmentState::Detaching { is_forced: true })
}

/// The first volumes of an instance wait as long as the instance does.
fn waits_for_host(volume: &Volume) -> bool {
    volume.state == VolumeState::Deleting
        || (volume.state == VolumeState::Creating && volume.attachment.is_none())
        || volume.moving_from.is_some()
        || is_force_detaching(volume)
}

fn abandon_volume(store: &mut Store<'_>, id: &str) -> Result<(), AwsError> {
    let Some(mut volume) = store.find::<Volume>(id)?.filter(waits_for_host) else { return Ok(()) };
    if is_force_detaching(&volume) {
        return complete_detachment(store, volume);
    }
    if volume.state == VolumeState::Deleting {
        deletion::remove_records(store, id);
        return Ok(());
    }
    if volume.moving_from.is_some() {
        return super::cancel_move(store, id);
    }
    volume.state = VolumeState::Failed(REASON.to_owned());
    store.put(&volume)?;
    root_replacement::on_created(store, volume)
}

pub struct UnreachableHosts {
    pub ctx: Arc<Context>,
}

impl Task for UnreachableHosts {
    const NAME: &'static str = "ec2.unreachable_volume_hosts";
    const INTERVAL: Duration = Duration::from_secs(10);
    /// Since when each host with waiting work has been unreachable.
    type State = BTreeMap<NodeName, Instant>;

    async fn run_once(&self, _pass: &Pass, since: &mut Self::State) -> Result<(), TaskError> {
        let ctx = &self.ctx;
        let volumes: Vec<Volume> = ctx.view.all().into_iter().filter(waits_for_host).collect();
        let pending: Vec<Snapshot> = ctx.view.all().into_iter().filter(Snapshot::is_pending).collect();
        let hosts = volumes.iter().map(|volume| &volume.host).chain(pending.iter().map(|snapshot| &snapshot.host));
        let hosts: BTreeSet<NodeName> = hosts.cloned().collect();
        let unreachable = &hosts - &reachable(ctx, hosts.clone()).await;
        since.retain(|host, _| unreachable.contains(host));
        for host in unreachable {
            if since.entry(host.clone()).or_insert_with(Instant::now).elapsed() < UNREACHABLE_MAX {
                continue;
            }
            tracing::warn!(%host, "host stays unreachable, ending its pending work on volumes and snapshots");
            for snapshot in pending.iter().filter(|snapshot| snapshot.host == host) {
                let deadline = Instant::now() + STORE_TIMEOUT;
                ctx.transact(&snapshot.account, deadline, |store| snapshots::fail(store, &snapshot.id, REASON)).await?;
            }
            for volume in volumes.iter().filter(|volume| volume.host == host) {
                let deadline = Instant::now() + STORE_TIMEOUT;
                ctx.transact(&volume.account, deadline, |store| abandon_volume(store, &volume.id)).await?;
            }
        }
        Ok(())
    }
}
