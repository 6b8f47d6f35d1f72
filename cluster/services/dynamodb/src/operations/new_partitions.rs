//! Places partitions for a new table or index, and numbers their groups.

use super::errors::from_meta;
use crate::node::Context;
use crate::tables::limits::ThroughputLimits;
use crate::tables::nodes::{nodes_for_new_replicas, shares_groups};
use crate::tables::placement::{Candidate, place};
use crate::tables::{NEXT_GROUP, PartitionRecord, Role};
use breakwater_aws::AwsError;
use breakwater_meta::{Compare, Op};
use breakwater_types::{GroupId, NodeName};
use std::collections::BTreeMap;
use tokio::time::Instant;

/// Allocates group numbers from the region's counter. The allocation takes effect when a transaction with
/// [`NewPartitions::compare`] and [`NewPartitions::take`] succeeds.
pub struct NewPartitions {
    candidates: Vec<Candidate>,
    revision: u64,
    next: u64,
    shares_groups: bool,
}

impl NewPartitions {
    pub async fn begin(ctx: &Context, deadline: Instant) -> Result<Self, AwsError> {
        let counter = ctx.meta.get(NEXT_GROUP, deadline).await.map_err(from_meta)?;
        let (next, revision) = match &counter {
            Some(entry) => {
                let number = std::str::from_utf8(&entry.value).ok().and_then(|t| t.parse().ok());
                (number.ok_or_else(|| AwsError::internal("the group counter can't be read"))?, entry.mod_revision)
            }
            None => (GroupId::FIRST_PARTITION.0, 0),
        };
        let held = held_replicas(ctx);
        let candidate = |node: breakwater_meta::records::NodeRecord| {
            let replicas = held.get(&node.name).copied().unwrap_or(0);
            Some(Candidate { zone: node.zone?, raft_id: node.raft_id, replicas, siblings: 0, node: node.name })
        };
        let nodes = nodes_for_new_replicas(ctx, deadline).await.map_err(from_meta)?;
        Ok(NewPartitions {
            candidates: nodes.into_iter().filter_map(candidate).collect(),
            revision,
            next,
            shares_groups: shares_groups(ctx),
        })
    }

    /// Successive calls prefer different nodes, and different zones for their leaders.
    pub fn place(&mut self, count: u32) -> Result<Vec<PartitionRecord>, AwsError> {
        let placed = place(self.candidates.clone(), count, self.next).map_err(AwsError::unavailable)?;
        self.next += u64::from(count);
        for replica in placed.iter().flat_map(|partition| &partition.replicas) {
            if let Some(candidate) = self.candidates.iter_mut().find(|c| c.node == replica.node) {
                candidate.replicas += 1;
                candidate.siblings += 1;
            }
        }
        Ok(placed)
    }

    /// Places at least `groups_min` groups for the partitions that declared throughput needs, and records in `limits` if they
    /// share groups.
    pub fn place_declared(
        &mut self,
        needed: u32,
        groups_min: u32,
        limits: &mut ThroughputLimits,
    ) -> Result<Vec<PartitionRecord>, AwsError> {
        let groups_min = groups_min.max(1);
        let is_shared = self.shares_groups && needed > groups_min;
        limits.logical_partitions = if is_shared { needed } else { 0 };
        self.place(if is_shared { groups_min } else { needed.max(groups_min) })
    }

    pub fn compare(&self) -> Compare {
        Compare::ModRevision(NEXT_GROUP.to_vec(), self.revision)
    }

    pub fn take(&self) -> Op {
        Op::put(NEXT_GROUP, self.next.to_string())
    }
}

/// Counts the replicas on each node.
fn held_replicas(ctx: &Context) -> BTreeMap<NodeName, usize> {
    let mut held = BTreeMap::new();
    for (_, table) in ctx.all_tables() {
        let current = table.places().filter(|(place, _)| place.role != Role::Retired);
        for replica in current.flat_map(|(_, partition)| &partition.replicas) {
            *held.entry(replica.node.clone()).or_default() += 1;
        }
    }
    held
}
