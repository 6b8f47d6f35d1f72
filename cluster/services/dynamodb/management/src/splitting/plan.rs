//! Starts splits by adding them to a table's record.

use breakwater_aws::AwsError;
use breakwater_dynamodb::node::Context;
use breakwater_dynamodb::operations::errors::from_meta;
use breakwater_dynamodb::operations::new_partitions::NewPartitions;
use breakwater_dynamodb::tables::{self, PartitionRecord, Role, SplitReason, SplitRecord, TableRecord, TableStatus};
use breakwater_meta::{Compare, Op, Txn};
use breakwater_types::GroupId;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::registry::Registry;
use std::sync::LazyLock;
use tokio::time::Instant;

/// The groups of a table and its indexes, including retired ones. Each takes about 200 bytes of the table's record,
/// which must stay well under the control store's limit of 1 MiB.
pub const GROUPS_MAX: usize = 2_048;

type ReasonLabel = [(&'static str, &'static str); 1];

static PLANNED: LazyLock<Family<ReasonLabel, Counter>> = LazyLock::new(Family::default);

pub fn register_metrics(registry: &mut Registry) {
    registry.register("dynamodb_splits_planned", "Partition splits that this node has planned", PLANNED.clone());
}

pub fn reason_name(reason: SplitReason) -> &'static str {
    match reason {
        SplitReason::Size => "size",
        SplitReason::Load => "load",
        SplitReason::Throughput => "throughput",
        SplitReason::Request => "request",
    }
}

/// A split to start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SplitPlan {
    pub parent: GroupId,
    /// The last hash of the lower child.
    pub lower_end: u128,
    pub reason: SplitReason,
}

/// Why a partition can't be split now.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Obstacle {
    #[error("it isn't serving requests")]
    NotServing,
    #[error("it is already splitting")]
    Splitting,
    #[error("one of its replicas is moving")]
    Moving,
    #[error("an index of its table is being built")]
    Backfilling,
    #[error("its previous split isn't finished")]
    ParentNotDrained,
    #[error("its table's KMS key can't be used")]
    KeyUnusable,
    #[error("its range is a single hash")]
    SingleHash,
}

/// An index that was created together with its table has nothing to backfill, even while an import fills the table.
fn is_backfilling(table: &TableRecord) -> bool {
    let mut building = table.global_indexes.iter().filter(|index| index.is_being_built());
    building.any(|index| table.status != TableStatus::Creating || index.created_unix_ms > table.created_unix_ms)
}

/// Returns the partition of a group if it can be split now.
pub fn splittable(table: &TableRecord, group: GroupId) -> Result<&PartitionRecord, Obstacle> {
    let (place, partition) = table.find(group).ok_or(Obstacle::NotServing)?;
    let is_deleted = table.status_of(place).is_none_or(|(_, status)| status == TableStatus::Deleting);
    let obstacles = [
        (place.role != Role::Serving || is_deleted || table.status == TableStatus::Deleting, Obstacle::NotServing),
        (table.split_of(group).is_some(), Obstacle::Splitting),
        (table.moves.iter().any(|moving| moving.group == group), Obstacle::Moving),
        (is_backfilling(table), Obstacle::Backfilling),
        (table.parent_of(group).is_some_and(|parent| !parent.is_drained), Obstacle::ParentNotDrained),
        (table.encryption.as_ref().is_some_and(|key| key.unusable_unix_ms.is_some()), Obstacle::KeyUnusable),
        (partition.hash_start == partition.hash_end, Obstacle::SingleHash),
    ];
    obstacles.into_iter().find(|(applies, _)| *applies).map_or(Ok(partition), |(_, obstacle)| Err(obstacle))
}

/// Returns how many more splits fit into a table's record.
pub fn room_for_splits(table: &TableRecord) -> usize {
    GROUPS_MAX.saturating_sub(table.places().count()) / 2
}

/// Adds a split to a record. The children's ranges are set here.
pub fn add_split(
    table: &mut TableRecord,
    plan: SplitPlan,
    mut children: [PartitionRecord; 2],
    now_unix_ms: i64,
) -> Result<(), String> {
    let SplitPlan { parent, lower_end, reason } = plan;
    let &PartitionRecord { hash_start, hash_end, .. } = splittable(table, parent).map_err(|e| e.to_string())?;
    if !(hash_start..hash_end).contains(&lower_end) {
        return Err("the split point is outside the partition's range".to_owned());
    }
    (children[0].hash_start, children[0].hash_end) = (hash_start, lower_end);
    (children[1].hash_start, children[1].hash_end) = (lower_end + 1, hash_end);
    let index = table.find(parent).and_then(|(place, _)| place.index);
    table.splits.push(SplitRecord { index, parent, children, reason, planned_unix_ms: now_unix_ms });
    Ok(())
}

/// Places the children of these splits and stores them in one transaction. Returns its revision, or `None` if the
/// table's record or the group counter has changed.
pub async fn start_splits(
    ctx: &Context,
    (table, revision): (&TableRecord, u64),
    plans: &[SplitPlan],
    deadline: Instant,
) -> Result<Option<u64>, AwsError> {
    let mut new = NewPartitions::begin(ctx, deadline).await?;
    let mut table = table.clone();
    for plan in plans {
        let mut children = [new.place(1)?, new.place(1)?].concat();
        // Without spare nodes, one node leads all partitions of a table.
        let leader = table.find(plan.parent).and_then(|(_, parent)| parent.replicas.first());
        if let Some(leader) = leader.filter(|_| !tables::nodes::has_spare_nodes(ctx)) {
            children.iter_mut().for_each(|child| child.replicas.sort_by_key(|replica| replica.node != leader.node));
        }
        let children = children.try_into().map_err(|_| AwsError::internal("a split needs two children"))?;
        add_split(&mut table, *plan, children, ctx.settings.clock.unix_ms()).map_err(AwsError::internal)?;
    }
    let key = tables::key(&table.scope, &table.name);
    let txn = Txn {
        compares: vec![Compare::ModRevision(key.clone(), revision), new.compare()],
        success: vec![Op::put(key, table.to_stored().map_err(AwsError::internal)?), new.take()],
        failure: vec![],
    };
    let outcome = ctx.meta.txn(txn, deadline).await.map_err(from_meta)?;
    if outcome.succeeded {
        for SplitPlan { parent, reason, .. } in plans {
            let reason = reason_name(*reason);
            PLANNED.get_or_create(&[("reason", reason)]).inc();
            tracing::info!(table = table.name, group = %parent, reason, "planned split");
        }
    }
    Ok(outcome.succeeded.then_some(outcome.revision))
}
