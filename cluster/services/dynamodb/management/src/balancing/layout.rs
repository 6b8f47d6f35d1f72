//! Translates between tables' records and the planner.

use super::planner::{Change, Mobility, Partition};
use breakwater_dynamodb::node::Context;
use breakwater_dynamodb::tables::nodes::{Node, Nodes};
use breakwater_dynamodb::tables::{
    self, MoveRecord, PartitionRecord, Place, Replica, Role, TableRecord, TableStatus, new_member_id,
};
use breakwater_meta::{Compare, Op, Txn};
use std::time::Duration;
use tokio::time::Instant;

pub(super) const STORE_TIMEOUT: Duration = Duration::from_secs(5);

/// Returns the partitions that nodes hold replicas of, which excludes those that are being deleted.
pub(super) fn live_places(table: &TableRecord) -> impl Iterator<Item = (Place, &PartitionRecord)> {
    table.places().filter(|(place, _)| table.has_replicas(*place))
}

/// Whether a node that doesn't have the table's data key yet would fail to get it.
pub(super) fn is_key_unusable(table: &TableRecord) -> bool {
    table.encryption.as_ref().is_some_and(|encryption| encryption.unusable_unix_ms.is_some())
}

/// Returns why a partition can't start a move now, as the end of a sentence.
pub(super) fn obstacle(ctx: &Context, table: &TableRecord, place: Place, p: &PartitionRecord) -> Option<&'static str> {
    if table.move_of(p.group).is_some() {
        Some("is already moving")
    } else if place.role == Role::Child || table.split_of(p.group).is_some() {
        Some("is being split")
    } else if is_key_unusable(table) {
        Some("is encrypted under a KMS key that can't be used")
    } else if !ctx.has_leader(p.group) {
        Some("has not elected its first leader")
    } else {
        None
    }
}

pub(super) fn bytes_of(ctx: &Context, place: Place, partition: &PartitionRecord) -> u64 {
    if place.role == Role::Retired { 0 } else { ctx.stats.size(partition.group).bytes }
}

/// Describes a table's partitions to the planner. A split in progress counts as if it had completed.
pub(super) fn partitions_of(ctx: &Context, table: &TableRecord) -> Vec<Partition> {
    let describe = |(place, record): (Place, &PartitionRecord)| {
        let (id, status) = table.status_of(place)?;
        let has_weight = place.role != Role::Retired && table.split_of(record.group).is_none();
        let split = table.splits.iter().find(|split| split.children.iter().any(|child| child.group == record.group));
        let bytes = match split.and_then(|split| table.find(split.parent)) {
            Some((place, parent)) => bytes_of(ctx, place, parent) / 2,
            None => bytes_of(ctx, place, record),
        };
        let moving = table.move_of(record.group).filter(|moving| !moving.is_cancelled);
        Some(Partition {
            group: record.group,
            map: has_weight.then(|| id.as_u128()),
            bytes,
            replicas: record.replicas.iter().map(|replica| replica.node.clone()).collect(),
            moving: moving.map(|moving| (moving.from.clone(), moving.to.node.clone())),
            mobility: match obstacle(ctx, table, place, record) {
                Some(_) => Mobility::Fixed,
                None if has_weight && status == TableStatus::Active => Mobility::Free,
                None => Mobility::EvacuateOnly,
            },
        })
    };
    live_places(table).filter_map(describe).collect()
}

pub(super) fn apply(table: &mut TableRecord, change: &Change, nodes: &Nodes, now_unix_ms: i64) {
    match change {
        Change::Move { group, from, to } => {
            let Some(Node { zone, disk: Some(disk), .. }) = nodes.get(to) else { return };
            table.moves.push(MoveRecord {
                group: *group,
                from: from.clone(),
                to: Replica { node: to.clone(), zone: zone.clone(), raft_id: new_member_id(*disk) },
                planned_unix_ms: now_unix_ms,
                is_cancelled: false,
            });
        }
        Change::PreferLeader { group, node } => {
            if let Some(partition) = table.partitions_mut().find(|partition| partition.group == *group) {
                partition.replicas.sort_by_key(|replica| replica.node != *node);
            }
        }
    }
}

/// Stores a table's record and waits for the mirror. Returns false if the record has changed since `revision`.
pub(super) async fn store(ctx: &Context, table: &TableRecord, revision: u64) -> Result<bool, String> {
    let (key, deadline) = (tables::key(&table.scope, &table.name), Instant::now() + STORE_TIMEOUT);
    let compares = vec![Compare::ModRevision(key.clone(), revision)];
    let txn = Txn { compares, success: vec![Op::put(key, table.to_stored()?)], failure: vec![] };
    let outcome = ctx.meta.txn(txn, deadline).await.map_err(|e| e.to_string())?;
    if outcome.succeeded {
        ctx.tables.wait_for(outcome.revision, deadline).await;
    }
    Ok(outcome.succeeded)
}
