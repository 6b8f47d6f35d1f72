//! Decides when retired partitions are removed. It is pure.

use breakwater_dynamodb::tables::{PartitionRecord, RetiredPartition, TableRecord, TableStatus};
use breakwater_types::TableScaling;

/// A stream's records can be read for this long.
const STREAM_RETENTION_MS: i64 = 24 * 3_600 * 1_000;
/// Streams and splits get their times from the clocks of different nodes.
const CLOCK_SKEW_MS: i64 = 1_000;
/// Bounds the transaction that deletes their reports.
const REMOVALS_MAX: usize = 32;

/// Returns the time from which a retired partition may be removed, or `None` if it waits for something else than time.
pub fn removable_unix_ms(table: &TableRecord, retired: &RetiredPartition, scaling: &TableScaling) -> Option<i64> {
    // The replicas of a CREATING table's partition found a new group unless the record shows that it has a parent.
    let is_active = |status| status == TableStatus::Active;
    let index = retired.index.and_then(|number| table.global_index(number));
    let is_settled = is_active(table.status) && index.is_none_or(|index| is_active(index.status));
    let is_archived = retired.is_archived || retired.index.is_some() || table.recovery.is_none();
    if !is_settled || !retired.is_drained || !is_archived || table.parent_of(retired.partition.group).is_some() {
        return None;
    }
    let retired_at = retired.retired_unix_ms;
    let streams = table.streams.iter().filter(|_| retired.index.is_none());
    let readable_until = streams
        .filter(|stream| stream.created_unix_ms <= retired_at + CLOCK_SKEW_MS)
        .map(|stream| stream.closed_unix_ms.map_or(retired_at, |closed| closed.min(retired_at)) + STREAM_RETENTION_MS);
    let period_ms = i64::try_from(scaling.retired_period.as_millis()).unwrap_or(i64::MAX);
    readable_until.chain([retired_at.saturating_add(period_ms)]).max()
}

/// Removes the retired partitions that nothing needs any more from a record, and returns them.
pub fn remove_expired(table: &mut TableRecord, scaling: &TableScaling, now_unix_ms: i64) -> Vec<PartitionRecord> {
    let (mut removed, mut position) = (Vec::new(), 0);
    // The oldest come first, so a parent is gone by the time its children are checked.
    while let Some(retired) = table.retired.get(position).filter(|_| removed.len() < REMOVALS_MAX) {
        match removable_unix_ms(table, retired, scaling) {
            Some(time) if time <= now_unix_ms => removed.push(table.retired.remove(position).partition),
            _ => position += 1,
        }
    }
    table.remove_orphans();
    removed
}
