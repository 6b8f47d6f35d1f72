//! Background tasks that end the lives of instances.

use super::hosts;
use super::record::{InstanceDetails, after_shutdown, set_state};
use crate::context::Context;
use breakwater_compute_contract::instances::{Instance, InstanceState};
use breakwater_resources::{Pass, Task, TaskError};
use breakwater_types::NodeName;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

pub const STORE_TIMEOUT: Duration = Duration::from_secs(10);
/// It is longer than a restart of a compute-node, which instances survive.
const UNREACHABLE_TIMEOUT: Duration = Duration::from_secs(30);
const TERMINATED_RETENTION_MS: i64 = 3_600_000;

/// Completes the stops and terminations on hosts that are unreachable. An instance moves only with volumes that its host
/// has closed, so it can't run twice; a host that was only cut off kills it when it reads the record.
pub struct FinishAbandonedStops(pub Arc<Context>);

impl Task for FinishAbandonedStops {
    const NAME: &'static str = "ec2.finish_abandoned_stops";
    const INTERVAL: Duration = Duration::from_secs(5);
    /// Since when each host has been unreachable.
    type State = BTreeMap<NodeName, Instant>;

    async fn run_once(&self, _pass: &Pass, unreachable: &mut Self::State) -> Result<(), TaskError> {
        let mut waiting = self.0.view.all::<Instance>();
        waiting.retain(|instance| after_shutdown(instance.state).is_some());
        let reachable = hosts::probe(&self.0, waiting.iter().map(|instance| instance.host.clone()).collect()).await;
        waiting.retain(|instance| !reachable.contains_key(&instance.host));
        unreachable.retain(|host, _| waiting.iter().any(|instance| instance.host == *host));
        let mut result = Ok(());
        for Instance { id, account, host, generation, .. } in waiting {
            if unreachable.entry(host.clone()).or_insert_with(Instant::now).elapsed() < UNREACHABLE_TIMEOUT {
                continue;
            }
            tracing::info!(instance = id, %host, "host is unreachable, completing shutdown without it");
            let finished = self.0.transact(&account, Instant::now() + STORE_TIMEOUT, |store| {
                let current = store.find::<Instance>(&id)?.filter(|instance| instance.generation == generation);
                let Some(mut instance) = current else { return Ok(()) };
                after_shutdown(instance.state).map_or(Ok(()), |state| set_state(store, &mut instance, state))
            });
            result = finished.await.and(result);
        }
        Ok(result?)
    }
}

pub struct ExpireTerminated(pub Arc<Context>);

impl Task for ExpireTerminated {
    const NAME: &'static str = "ec2.expire_terminated_instances";
    const INTERVAL: Duration = Duration::from_secs(60);
    type State = ();

    async fn run_once(&self, _pass: &Pass, (): &mut ()) -> Result<(), TaskError> {
        let before_unix_ms = self.0.platform.clock.unix_ms() - TERMINATED_RETENTION_MS;
        for instance in self.0.view.all::<Instance>() {
            if instance.state == InstanceState::Terminated && instance.state_changed_unix_ms < before_unix_ms {
                let deleted = self.0.transact(&instance.account, Instant::now() + STORE_TIMEOUT, |store| {
                    store.delete::<Instance>(&instance.id);
                    store.delete::<InstanceDetails>(&instance.id);
                    Ok(())
                });
                deleted.await?;
            }
        }
        Ok(())
    }
}
