//! A node whose store is damaged, or whose workers are stuck, still takes part in Raft but can't serve requests. It reports
//! that, transfers all leadership, and is given none.

use crate::group::Group;
use crate::groups::Groups;
use crate::network::{Request, decode, encode_request};
use breakwater_runtime::{slowdown, spawn_worker};
use breakwater_storage::{Engine, LogStore, StorageError};
use breakwater_transport::{CallError, Kind, Refusal};
use breakwater_types::NodeName;
use futures::future::join_all;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::time::Instant;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The workers are stuck if they haven't run a task for this long.
const STUCK_TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) struct Fitness {
    log: Arc<LogStore>,
    store: Arc<dyn Engine>,
    is_stuck: AtomicBool,
}

impl Fitness {
    pub(crate) fn new(log: Arc<LogStore>, store: Arc<dyn Engine>) -> Fitness {
        Fitness { log, store, is_stuck: AtomicBool::new(false) }
    }

    pub(crate) fn damage(&self) -> Option<StorageError> {
        self.log.damage().or_else(|| self.store.damage())
    }

    pub(crate) fn is_fit(&self) -> bool {
        !self.is_stuck.load(Ordering::Relaxed) && self.damage().is_none()
    }
}

impl Group {
    /// Fails unless that member's replica responds.
    pub(crate) async fn is_member_fit(&self, member: u64, node: &NodeName, timeout: Duration) -> Result<bool, String> {
        let payload = encode_request(member, Request::IsFit)?;
        match self.transport.call(node, Kind::Raft, self.id.0, payload, Instant::now() + timeout).await {
            Ok(response) => decode(&response),
            Err(CallError::Refused(Refusal::Malformed, _)) => Ok(true),
            Err(error) => Err(error.to_string()),
        }
    }
}

impl Groups {
    /// Describes why this node can't serve its groups, for `status`.
    pub fn problems(&self) -> Vec<String> {
        let damage = self.fitness.damage();
        let damage =
            damage.map(|error| format!("its store is damaged, and is rebuilt once its peers are well: {error}"));
        let is_stuck = self.fitness.is_stuck.load(Ordering::Relaxed);
        damage.into_iter().chain(is_stuck.then(|| "its workers are stuck".to_owned())).collect()
    }
}

/// Runs on the priority runtime until the groups are dropped.
pub(crate) async fn watch_fitness(groups: Weak<Groups>) {
    // Intervals are counted, so that a pause of the process isn't taken for stuck workers.
    let (mut probe, mut waited) = (spawn_worker(async {}), Duration::ZERO);
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let Some(groups) = groups.upgrade() else { return };
        waited += CHECK_INTERVAL;
        if probe.is_finished() {
            (probe, waited) = (spawn_worker(async {}), Duration::ZERO);
        }
        groups.fitness.is_stuck.store(waited >= slowdown::stretch(STUCK_TIMEOUT), Ordering::Relaxed);
        if groups.fitness.is_fit() {
            continue;
        }
        let step_down = |group: Arc<Group>| async move {
            let others = Vec::from_iter(group.other_voters().into_iter().map(|(_, node)| node));
            match group.step_down(&others).await {
                Ok(()) => {
                    tracing::warn!(group = %group.id, "transferring leadership, because this node can't serve requests")
                }
                Err(reason) => tracing::debug!(group = %group.id, reason, "failed to transfer leadership, will retry"),
            }
        };
        join_all(groups.all().into_iter().filter(|group| group.is_leader()).map(step_down)).await;
    }
}
