//! Checks changes to tables against the enforced rules of AWS Config. Data nodes have no rules, so they relay each
//! operation that gets here to a control node.

use super::continuous_backups;
use crate::backups::record::PlannedIndex;
use breakwater_aws::{AwsError, Call, Deferred, Proposed};
use breakwater_dynamodb::node::Context;
use breakwater_dynamodb::operations::global_indexes::add_with_limits;
use breakwater_dynamodb::operations::new_partitions::NewPartitions;
use breakwater_dynamodb::operations::shapes::description;
use breakwater_dynamodb::tables::{TableRecord, TableStatus};

pub const TABLE_TYPE: &str = "AWS::DynamoDB::Table";
const RECOVERY: Deferred = Deferred { rules: &["DYNAMODB_PITR_ENABLED"], names: &["supplementaryConfiguration"] };
const NOT_RESTORED: Deferred = Deferred {
    rules: &["DYNAMODB_TABLE_DELETION_PROTECTION_ENABLED", "REQUIRED_TAGS"],
    names: &["deletionProtectionEnabled", "streamSpecification", "tags"],
};
/// What CreateTable can't set.
pub const AFTER_CREATION: &[Deferred] = &[RECOVERY];
/// What restores and imports can't set.
pub const AFTER_RESTORE: &[Deferred] = &[RECOVERY, NOT_RESTORED];

fn propose(mut table: TableRecord) -> Proposed {
    table.status = TableStatus::Active;
    table.is_encrypting = false;
    table.pending = Default::default();
    table.global_indexes.retain(|index| index.status != TableStatus::Deleting);
    table.global_indexes.iter_mut().for_each(|index| index.status = TableStatus::Active);
    let mut proposed = Proposed::new(TABLE_TYPE, description(&table, |_| (0, 0))).with_tags(&table.tags);
    proposed.settings.insert("DescribeContinuousBackups", continuous_backups::describe(&table, None));
    proposed
}

/// `before` is None for a new table.
pub async fn admit(
    call: &Call,
    before: Option<&TableRecord>,
    after: &TableRecord,
    deferred: &[Deferred],
) -> Result<(), AwsError> {
    let Some(rules) = call.enforced_rules(&call.scope.account, "dynamodb").await? else { return Ok(()) };
    rules.check(before.cloned().map(propose), propose(after.clone()), deferred).await
}

/// A restored table gets its global indexes when it is filled.
pub async fn admit_restored(
    ctx: &Context,
    call: &Call,
    table: &TableRecord,
    indexes: &[PlannedIndex],
) -> Result<(), AwsError> {
    let Some(rules) = call.enforced_rules(&call.scope.account, "dynamodb").await? else { return Ok(()) };
    let mut table = table.clone();
    let mut places = NewPartitions::begin(ctx, call.deadline).await?;
    for PlannedIndex { definition, throughput, limits } in indexes.iter().cloned() {
        let placement = (&mut places, &ctx.settings.scaling);
        add_with_limits(&mut table, definition, (throughput, limits), placement, call.received_unix_ms)?;
    }
    rules.check(None, propose(table), AFTER_RESTORE).await
}

#[cfg(test)]
mod tests {
    use breakwater_aws::Plane;

    #[test]
    fn data_nodes_relay_every_operation_that_may_be_checked() {
        const DELETES: [&str; 2] = ["DeleteBackup", "DeleteTable"];
        const UNRECORDED: [&str; 3] = ["CreateBackup", "ExportTableToPointInTime", "UpdateTimeToLive"];
        let node = include_str!("../../../../../../nodes/dynamo/src/node.rs");
        let relayed = node.split_once("const BY_CONTROL_NODES").unwrap().1.split_once("];").unwrap().0;
        let changing = crate::service().operations.iter().filter(|one| one.plane == Plane::Control && !one.read_only);
        for name in changing.map(|one| one.name).filter(|name| !DELETES.contains(name) && !UNRECORDED.contains(name)) {
            assert!(relayed.contains(&format!("\"{name}\"")), "{name}");
        }
    }
}
