//! This node's replicas of the Raft groups that services have.

use super::stores::{StartGroup, Stores, run_group, wait_for_format};
use anyhow::{Context, Result};
use breakwater_consensus::{Group, Groups};
use breakwater_meta::records::{from_stored, to_stored};
use breakwater_meta::{Compare, MetaClient, Mirror, Op, Txn};
use breakwater_resources::service_group::{GroupHost, ReplicaCell, StateMachine};
use breakwater_types::{Formats, GroupId, NodeName};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const STORE_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_DELAY: Duration = Duration::from_secs(1);

type Founders = BTreeMap<u64, NodeName>;

#[derive(Clone)]
pub struct ServiceGroups {
    groups: Arc<Groups>,
    meta_group: Arc<Group>,
    meta: MetaClient,
    formats: Arc<Formats>,
    nodes: Arc<Mirror>,
}

impl ServiceGroups {
    pub fn new(stores: &Stores, meta: MetaClient, nodes: Arc<Mirror>) -> ServiceGroups {
        let Stores { groups, meta_group, formats, .. } = stores;
        ServiceGroups { groups: groups.clone(), meta_group: meta_group.clone(), meta, formats: formats.clone(), nodes }
    }

    /// A group that an upgrade adds begins with the control store's current members, because the region's first disks may have
    /// been replaced. They are stored once, so that all nodes begin with the same.
    async fn founders(&self, id: GroupId) -> Result<Founders> {
        let key = format!("control/founders/{id}").into_bytes();
        let deadline = Instant::now() + STORE_TIMEOUT;
        let mut stored = self.meta.get(&key, deadline).await?;
        if stored.is_none() && self.meta_group.is_voter() {
            let voters = to_stored(&self.meta_group.voters()).map_err(anyhow::Error::msg)?;
            let (compares, success) = (vec![Compare::Absent(key.clone())], vec![Op::put(key.clone(), voters)]);
            self.meta.txn(Txn { compares, success, failure: Vec::new() }, deadline).await?;
            stored = self.meta.get(&key, deadline).await?;
        }
        from_stored(&stored.context("no member has stored them yet")?.value).map_err(anyhow::Error::msg)
    }

    async fn run(self, id: GroupId, first_format: u32, machine: Arc<dyn StateMachine>, cell: ReplicaCell) {
        wait_for_format(&self.formats, first_format).await;
        let founders = loop {
            match self.founders(id).await {
                Ok(founders) => break founders,
                Err(error) => tracing::info!(%error, group = %id, "failed to read the first members, will retry"),
            }
            tokio::time::sleep(RETRY_DELAY).await;
        };
        let controls = founders.values().cloned().collect();
        let parts = (self.groups, founders, machine, cell);
        let start: StartGroup = Box::new(move || {
            let (groups, founders, machine, cell) = parts.clone();
            Box::pin(async move {
                let group = groups.start(id, machine, founders).await?;
                Ok(cell.get_or_init(|| group).clone())
            })
        });
        run_group(id, first_format, start, self.formats, controls, self.nodes).await;
    }
}

impl GroupHost for ServiceGroups {
    fn host(&self, id: GroupId, first_format: u32, machine: Arc<dyn StateMachine>) -> ReplicaCell {
        let cell = ReplicaCell::default();
        tokio::spawn(self.clone().run(id, first_format, machine, cell.clone()));
        cell
    }
}
