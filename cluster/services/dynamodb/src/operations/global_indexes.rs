//! Creates global indexes for CreateTable and UpdateTable, and describes them.

use super::errors::invalid;
use super::new_partitions::NewPartitions;
use super::shapes::{projection, seconds};
use super::table_schema::{Index, Throughput};
use super::throughput::billing;
use crate::node::Context;
use crate::tables::limits::{ThroughputLimits, index_billing, initial_partitions};
use crate::tables::record::SLOTS;
use crate::tables::{Billing, GlobalIndexRecord, TableRecord, TableStatus};
use breakwater_aws::AwsError;
use breakwater_items::schema::{GlobalIndex, KeyAttribute};
use breakwater_types::TableScaling;
use breakwater_types::formats::FEEDS;
use serde_json::{Value, json};
use uuid::Uuid;

const INVALID: &str = "One or more parameter values were invalid: ";

/// Rejects global indexes, streams and TTL until every node of the region supports change feeds.
pub fn check_format(ctx: &Context, what: &str) -> Result<(), AwsError> {
    check_for(ctx, what, FEEDS)
}

/// Rejects a feature until every node of the region supports its format.
pub fn check_for(ctx: &Context, what: &str, format: u32) -> Result<(), AwsError> {
    match ctx.settings.formats.active() >= format {
        true => Ok(()),
        false => {
            Err(invalid(format!("{INVALID}{what} is not supported by this region until all of its nodes are upgraded")))
        }
    }
}

/// Returns the read and write units of an index, or `None` if the table is on demand.
pub fn throughput(name: &str, given: Option<Throughput>, table: Billing) -> Result<Option<(u64, u64)>, AwsError> {
    match (table, given) {
        (Billing::OnDemand, None) => Ok(None),
        (Billing::OnDemand, Some(_)) => Err(invalid(format!(
            "{INVALID}ProvisionedThroughput should not be specified for index: {name} when BillingMode is PAY_PER_REQUEST"
        ))),
        (Billing::Provisioned { .. }, None) => {
            Err(invalid(format!("{INVALID}ProvisionedThroughput must be specified for index: {name}")))
        }
        (Billing::Provisioned { .. }, given) => match billing(None, given)? {
            Billing::Provisioned { read_units, write_units } => Ok(Some((read_units, write_units))),
            Billing::OnDemand => Ok(None),
        },
    }
}

/// Returns the read and write units of an index after its table's billing mode has changed.
pub fn follows(table: Billing, units: Option<(u64, u64)>) -> Option<(u64, u64)> {
    match table {
        Billing::OnDemand => None,
        Billing::Provisioned { read_units, write_units } => units.or(Some((read_units, write_units))),
    }
}

/// The provisioned read and write units of an index, and its other limits.
pub type IndexThroughput = (Option<(u64, u64)>, ThroughputLimits);

/// Validates the throughput that a request gives a new index.
pub fn requested(index: &Index, table: Billing) -> Result<IndexThroughput, AwsError> {
    let units = throughput(&index.index_name, index.provisioned_throughput, table)?;
    let limits = index.limits().create(ThroughputLimits::default(), index_billing(units), Some(&index.index_name))?;
    Ok((units, limits))
}

/// Adds an index to a table's record, with partitions of its own.
pub fn add_with_limits(
    table: &mut TableRecord,
    definition: GlobalIndex,
    (throughput, mut limits): IndexThroughput,
    (places, scaling): (&mut NewPartitions, &TableScaling),
    now_unix_ms: i64,
) -> Result<(), AwsError> {
    let is_free = |slot: &u8| !table.global_indexes.iter().any(|index| index.slot == *slot);
    let slot = SLOTS.into_iter().find(is_free).ok_or_else(|| AwsError::internal("no slot for an index"))?;
    let number = table.next_number();
    let needed = initial_partitions(index_billing(throughput), &limits, scaling);
    table.global_indexes.push(GlobalIndexRecord {
        number,
        id: Uuid::new_v4(),
        slot,
        salt: rand::random(),
        definition,
        partitions: places.place_declared(needed, 1, &mut limits)?,
        status: TableStatus::Creating,
        created_unix_ms: now_unix_ms,
        throughput,
        increased_unix_ms: None,
        decreased_unix_ms: None,
        limits,
    });
    Ok(())
}

fn key_schema(index: &GlobalIndex) -> Value {
    let element = |kind: &'static str| move |key: &KeyAttribute| json!({"AttributeName": key.name, "KeyType": kind});
    index.hash.iter().map(element("HASH")).chain(index.range.iter().map(element("RANGE"))).collect()
}

/// `GlobalSecondaryIndexDescription`.
pub fn description(table: &TableRecord, index: &GlobalIndexRecord, (items, bytes): (u64, u64)) -> Value {
    let (read, write) = index.throughput.unwrap_or_default();
    let mut throughput = json!({"NumberOfDecreasesToday": 0, "ReadCapacityUnits": read, "WriteCapacityUnits": write});
    for (name, at) in
        [("LastIncreaseDateTime", index.increased_unix_ms), ("LastDecreaseDateTime", index.decreased_unix_ms)]
    {
        if let Some(at) = at {
            throughput[name] = seconds(at).into();
        }
    }
    let mut description = json!({
        "IndexName": index.definition.name,
        "KeySchema": key_schema(&index.definition),
        "Projection": projection(&index.definition.projection),
        "IndexStatus": index.status.word(),
        "ProvisionedThroughput": throughput,
        "IndexSizeBytes": bytes,
        "ItemCount": items,
        "IndexArn": format!("{}/index/{}", table.arn(), index.definition.name),
    });
    super::throughput::describe(&mut description, index_billing(index.throughput), &index.limits);
    if index.is_being_built() && table.status == TableStatus::Active {
        description["Backfilling"] = true.into();
    }
    description
}
