//! Reads of global indexes, for Query, Scan and SELECT.

use super::errors::{from_route, invalid};
use super::shapes::Meter;
use super::write::deadline;
use crate::node::Context;
use crate::partition::PAGE_BYTES_MAX;
use crate::rpc::{IndexPage, IndexQuery, IndexScan, PartitionRequest, PartitionResponse, Select};
use crate::tables::{GlobalIndexRecord, PartitionRecord, TableRecord, TableStatus};
use breakwater_aws::{AwsError, Call};
use breakwater_items::Item;
use breakwater_items::capacity::read_units;
use breakwater_items::expression::Projection;
use breakwater_items::key::partition_hash_of;
use breakwater_items::schema::IndexProjection;

const INVALID: &str = "One or more parameter values were invalid: ";
const BAD_START: &str = "The provided starting key is invalid";

pub fn find<'t>(table: &'t TableRecord, name: Option<&str>) -> Option<&'t GlobalIndexRecord> {
    readable(table).find(|index| Some(&*index.definition.name) == name)
}

/// Returns the global indexes that aren't being deleted.
pub fn readable(table: &TableRecord) -> impl Iterator<Item = &GlobalIndexRecord> {
    table.global_indexes.iter().filter(|index| index.status != TableStatus::Deleting)
}

/// Rejects reads that a global index can't serve.
pub fn check(
    table: &TableRecord,
    index: &GlobalIndexRecord,
    select: Select,
    projection: Option<&Projection>,
    consistent: bool,
) -> Result<(), AwsError> {
    let definition = &index.definition;
    if consistent {
        return Err(invalid("Consistent reads are not supported on global secondary indexes"));
    }
    if select == Select::All && definition.projection != IndexProjection::All {
        return Err(invalid(format!(
            "{INVALID}Select type ALL_ATTRIBUTES is not supported for global secondary index {} because its projection type is not ALL",
            definition.name
        )));
    }
    let attributes = projection.into_iter().flat_map(Projection::attributes);
    let missing: Vec<&str> = attributes.filter(|name| !definition.holds(&table.schema.key, name)).collect();
    if !missing.is_empty() {
        return Err(invalid(format!(
            "{INVALID}Global secondary index {} does not project [{}]",
            definition.name,
            missing.join(", ")
        )));
    }
    match index.is_being_built() {
        true => Err(invalid(format!("Cannot read from backfilling global secondary index: {}", definition.name))),
        false => Ok(()),
    }
}

/// Validates an `ExclusiveStartKey`, which must hold exactly the key attributes of the index and the table.
pub fn start_key(table: &TableRecord, index: &GlobalIndexRecord, start: Item) -> Result<Item, AwsError> {
    let mut keys = index.definition.entry_key(&table.schema.key);
    let is_complete = start.len() == index.definition.entry_key(&table.schema.key).count();
    let fits = keys.all(|key| start.get(&key.name).is_some_and(|value| key.key_type.matches(value)));
    if is_complete && fits { Ok(start) } else { Err(invalid(BAD_START)) }
}

async fn page(
    ctx: &Context,
    call: &Call,
    index: &GlobalIndexRecord,
    partition: &PartitionRecord,
    read: PartitionRequest,
) -> Result<IndexPage, AwsError> {
    match ctx.router.any(index.id, partition, read, deadline(call)).await.map_err(from_route)? {
        PartitionResponse::IndexPage(page) => Ok(page),
        _ => Err(AwsError::internal("unexpected response type")),
    }
}

pub async fn query(
    ctx: &Context,
    call: &Call,
    (table, index): (&TableRecord, &GlobalIndexRecord),
    query: IndexQuery,
) -> Result<IndexPage, AwsError> {
    ctx.router.await_index(table, index.number, deadline(call)).await;
    let hash = partition_hash_of(&index.salt, &query.condition.hash);
    let partition = index.partition_of(hash).ok_or_else(|| AwsError::internal("no partition covers the hash"))?;
    page(ctx, call, index, partition, PartitionRequest::QueryIndex(query)).await
}

/// Reads one page, visiting partitions in hash order.
pub async fn scan(
    ctx: &Context,
    call: &Call,
    (table, index): (&TableRecord, &GlobalIndexRecord),
    mut scan: IndexScan,
) -> Result<IndexPage, AwsError> {
    ctx.router.await_index(table, index.number, deadline(call)).await;
    let start = scan.exclusive_start.as_ref().map(|start| start_hash(index, start));
    let (from, to) = (start.unwrap_or(scan.hash_range.0), scan.hash_range.1);
    let limit = scan.limit;
    let mut merged = IndexPage::default();
    for partition in index.partitions.iter().filter(|p| p.hash_end >= from && p.hash_start <= to) {
        scan.limit = limit.map(|limit| limit - merged.page.scanned_count);
        scan.bytes_max = PAGE_BYTES_MAX.saturating_sub(merged.page.examined_bytes) as u32;
        let read = PartitionRequest::ScanIndex(scan.clone());
        scan.exclusive_start = None;
        let IndexPage { page, last_evaluated } = page(ctx, call, index, partition, read).await?;
        merged.page.items.extend(page.items);
        merged.page.count += page.count;
        merged.page.scanned_count += page.scanned_count;
        merged.page.examined_bytes += page.examined_bytes;
        if last_evaluated.is_some() {
            merged.last_evaluated = last_evaluated;
            break;
        }
    }
    Ok(merged)
}

/// Returns the partition hash of a start key in the index.
pub fn start_hash(index: &GlobalIndexRecord, start: &Item) -> u128 {
    partition_hash_of(&index.salt, index.definition.hash.iter().filter_map(|key| start.get(&key.name)))
}

pub fn measure(meter: &mut Meter, index: &GlobalIndexRecord, page: &IndexPage) {
    let units = read_units(page.page.examined_bytes, false);
    *meter.global_indexes.entry(index.definition.name.clone()).or_default() += units;
}
