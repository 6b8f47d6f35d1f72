//! Moves tables and their global indexes from CREATING to ACTIVE, and removes those that are DELETING. This runs on
//! every control node but acts only on the leader of the control store. Transactions make a concurrent second leader
//! harmless.

use crate::backups::record::{is_being_read, restore_key};
use crate::confirmations::Confirmations;
use crate::operations::restore_table_from_backup::restore_of;
use breakwater_dynamodb::node::{Context, Front, stats_key};
use breakwater_dynamodb::tables::{
    self, GlobalIndexRecord, PartitionRecord, Place, Role, TableRecord, TableStatus, feed_key,
};
use breakwater_meta::records::{from_stored, leader_key};
use breakwater_meta::{Compare, Entry, Op, Txn};
use std::time::Duration;
use tokio::time::Instant;

const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// The interval while an index is being built. No watch reports its progress, so it is polled.
const BACKFILL_POLL_INTERVAL: Duration = Duration::from_millis(200);
const STORE_TIMEOUT: Duration = Duration::from_secs(2);
/// The control store takes 1,024 operations in a transaction, fewer than the reports of a large table need.
const OPERATIONS_MAX: usize = 1_000;

pub async fn reconcile(acts: impl Fn() -> bool + Send, front: Front) {
    let context = front.context();
    let mut tables_changed = context.tables.changed();
    let mut leaders_changed = context.leaders_changed();
    let mut confirmations = Confirmations::default();
    loop {
        let mut pause = POLL_INTERVAL;
        if acts() {
            for entry in &tables::entries(&context.tables) {
                let Ok(table) = TableRecord::from_stored(&entry.value) else { continue };
                if table.global_indexes.iter().any(|index| index.status != TableStatus::Active) {
                    pause = BACKFILL_POLL_INTERVAL;
                }
                if table.status == TableStatus::Active && !table.pending.is_empty() {
                    confirmations.start(&context, &table);
                }
                let name = table.name.clone();
                if let Err(e) = advance(&context, entry, table).await {
                    tracing::warn!(error = e, table = name, "failed to advance table status, will retry");
                }
            }
        }
        tokio::select! {
            _ = tables_changed.changed() => {}
            _ = leaders_changed.changed() => {}
            () = tokio::time::sleep(pause) => {}
        }
    }
}

/// Returns operations that delete what leaders have reported about these partitions.
pub(crate) fn delete_reports<'p>(partitions: impl Iterator<Item = &'p PartitionRecord>) -> Vec<Op> {
    let keys = partitions.flat_map(|p| [leader_key(p.group), stats_key(p.group), feed_key(p.group)]);
    keys.map(|key| Op::Delete { key }).collect()
}

/// Whether the backfill of an index is complete.
async fn is_complete(context: &Context, table: &TableRecord, index: &GlobalIndexRecord) -> Result<bool, String> {
    if !index.partitions.iter().all(|partition| context.has_leader(partition.group)) {
        return Ok(false);
    }
    for partition in &table.partitions {
        let report = context.meta.get(&feed_key(partition.group), Instant::now() + STORE_TIMEOUT).await;
        let report = report.map_err(|e| e.to_string())?;
        let complete: Vec<u32> = report.map(|entry| from_stored(&entry.value)).transpose()?.unwrap_or_default();
        if !complete.contains(&index.number) {
            return Ok(false);
        }
    }
    Ok(true)
}

async fn advance(context: &Context, entry: &Entry, mut table: TableRecord) -> Result<(), String> {
    let mut success = Vec::new();
    match table.status {
        TableStatus::Active => {
            let before = table.global_indexes.len();
            let is_deleting = |index: &GlobalIndexRecord| index.status == TableStatus::Deleting;
            let is_deleted = |place: Place| place.index.and_then(|n| table.global_index(n)).is_some_and(is_deleting);
            success.extend(delete_reports(table.places().filter(|(place, _)| is_deleted(*place)).map(|(_, p)| p)));
            table.global_indexes.retain(|index| !is_deleting(index));
            table.remove_orphans();
            let mut has_changed = table.global_indexes.len() < before;
            for position in 0..table.global_indexes.len() {
                let index = &table.global_indexes[position];
                if index.is_being_built() && is_complete(context, &table, index).await? {
                    table.global_indexes[position].status = TableStatus::Active;
                    has_changed = true;
                }
            }
            if !has_changed {
                return Ok(());
            }
            success.push(Op::put(entry.key.to_vec(), table.to_stored()?));
        }
        TableStatus::Creating => {
            // A restore or an import may keep splitting partitions, and the table doesn't wait for their children.
            if !table.places().all(|(place, p)| place.role != Role::Serving || context.has_leader(p.group)) {
                return Ok(());
            }
            if let Some(restore) = restore_of(context, &table) {
                for index in &table.global_indexes {
                    if !is_complete(context, &table, index).await? {
                        return Ok(());
                    }
                }
                if !restore.is_filled {
                    return Ok(());
                }
            }
            table.status = TableStatus::Active;
            // A new table is empty, and a restored one was checked above, so the indexes are complete.
            table.global_indexes.iter_mut().for_each(|index| index.status = TableStatus::Active);
            success.push(Op::put(entry.key.to_vec(), table.to_stored()?));
        }
        TableStatus::Deleting => {
            let is_read = is_being_read(&context.meta, &table, Instant::now() + STORE_TIMEOUT).await;
            if is_read.map_err(|e| e.to_string())? {
                return Ok(());
            }
            // Replicas delete themselves when they see that the record is gone. Group numbers are never reused.
            success.extend(delete_reports(table.places().map(|(_, partition)| partition)));
            success.push(Op::Delete { key: entry.key.to_vec() });
            success.push(Op::Delete { key: restore_key(&table.scope, &table.name) });
        }
    }
    // Only reports precede the change of the record, and their groups are being deleted whatever becomes of it.
    while success.len() > OPERATIONS_MAX {
        let txn = Txn { success: success.drain(..OPERATIONS_MAX / 2).collect(), ..Txn::default() };
        context.meta.txn(txn, Instant::now() + STORE_TIMEOUT).await.map_err(|e| e.to_string())?;
    }
    let compares = vec![Compare::ModRevision(entry.key.to_vec(), entry.mod_revision)];
    let txn = Txn { compares, success, failure: vec![] };
    context.meta.txn(txn, Instant::now() + STORE_TIMEOUT).await.map(|_| ()).map_err(|e| e.to_string())
}
