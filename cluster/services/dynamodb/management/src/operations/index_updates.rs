//! `GlobalSecondaryIndexUpdates` of UpdateTable. One index can be created or deleted at a time, along with any
//! throughput changes.

use breakwater_aws::AwsError;
use breakwater_dynamodb::operations::errors::invalid;
use breakwater_dynamodb::operations::global_indexes::{add_with_limits, requested, throughput};
use breakwater_dynamodb::operations::new_partitions::NewPartitions;
use breakwater_dynamodb::operations::table_schema::{
    AttributeDefinition, Definitions, GLOBAL_INDEXES_MAX, Index, Throughput, check_name, check_projected,
    constrain_throughput,
};
use breakwater_dynamodb::operations::throughput::{OnDemandThroughput, RequestedLimits, WarmThroughput};
use breakwater_dynamodb::operations::validate::Constraints;
use breakwater_dynamodb::tables::limits::index_billing;
use breakwater_dynamodb::tables::{Billing, GlobalIndexRecord, TableRecord, TableStatus};
use breakwater_types::TableScaling;
use serde::Deserialize;

const INVALID: &str = "One or more parameter values were invalid: ";

#[derive(Clone, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct IndexUpdate {
    create: Option<Index>,
    update: Option<ThroughputUpdate>,
    delete: Option<Named>,
}

#[derive(Clone, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ThroughputUpdate {
    index_name: String,
    provisioned_throughput: Option<Throughput>,
    on_demand_throughput: Option<OnDemandThroughput>,
    warm_throughput: Option<WarmThroughput>,
}

impl ThroughputUpdate {
    fn limits(&self) -> RequestedLimits {
        RequestedLimits { on_demand: self.on_demand_throughput, warm: self.warm_throughput }
    }
}

impl IndexUpdate {
    pub fn limits(&self) -> RequestedLimits {
        let updated = self.update.as_ref().map(ThroughputUpdate::limits);
        self.create.as_ref().map(Index::limits).or(updated).unwrap_or_default()
    }
}

#[derive(Clone, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Named {
    index_name: String,
}

fn one_at_a_time() -> AwsError {
    AwsError::client(
        "LimitExceededException",
        "Subscriber limit exceeded: Only 1 online index can be created or deleted simultaneously per table",
    )
}

fn no_index() -> AwsError {
    AwsError::client("ResourceNotFoundException", "Requested resource not found")
}

pub fn constrain(constraints: &mut Constraints, updates: &[IndexUpdate]) {
    for (n, update) in updates.iter().enumerate() {
        let at = format!("globalSecondaryIndexUpdates.{}.member", n + 1);
        if let Some(index) = &update.create {
            index.constrain(constraints, &format!("{at}.create"));
        }
        if let Some(update) = &update.update {
            constraints.name(&update.index_name, &format!("{at}.update.indexName"));
            let at = format!("{at}.update.provisionedThroughput");
            constrain_throughput(constraints, update.provisioned_throughput, &at);
        }
        if let Some(index) = &update.delete {
            constraints.name(&index.index_name, &format!("{at}.delete.indexName"));
        }
    }
}

pub fn validate(updates: &[IndexUpdate]) -> Result<(), AwsError> {
    for update in updates {
        let actions = [update.create.is_some(), update.update.is_some(), update.delete.is_some()];
        if actions.iter().filter(|given| **given).count() != 1 {
            return Err(invalid(format!(
                "{INVALID}Only one GlobalSecondaryIndexUpdate action is allowed in each member, and one is required"
            )));
        }
    }
    match updates.iter().filter(|update| update.update.is_none()).count() {
        0 | 1 => Ok(()),
        _ => Err(one_at_a_time()),
    }
}

/// Whether the updates create an index, which needs new partitions.
pub fn creates(updates: &[IndexUpdate]) -> bool {
    updates.iter().any(|update| update.create.is_some())
}

/// Applies the updates. Any change to the table's billing must be applied first.
pub fn apply(
    table: &mut TableRecord,
    updates: &[IndexUpdate],
    definitions: &[AttributeDefinition],
    (places, scaling): (Option<&mut NewPartitions>, &TableScaling),
    now_unix_ms: i64,
) -> Result<(), AwsError> {
    let find = |table: &TableRecord, name: &str| {
        let named = |index: &GlobalIndexRecord| index.definition.name == name;
        table.global_indexes.iter().position(named).ok_or_else(no_index)
    };
    for update in updates.iter().filter_map(|update| update.update.as_ref()) {
        let position = find(table, &update.index_name)?;
        let index = &mut table.global_indexes[position];
        if update.provisioned_throughput.is_some() || update.limits().is_empty() {
            let units = throughput(&update.index_name, update.provisioned_throughput, table.billing)?;
            set_throughput(index, units, now_unix_ms)?;
        }
        update.limits().update(&mut index.limits, index_billing(index.throughput), Some(&update.index_name))?;
    }
    for name in updates.iter().filter_map(|update| Some(&update.delete.as_ref()?.index_name)) {
        let position = find(table, name)?;
        // An index may be deleted while it is being built.
        let is_busy = |(n, index): (usize, &GlobalIndexRecord)| {
            index.status == TableStatus::Deleting || index.is_being_built() && n != position
        };
        if table.global_indexes.iter().enumerate().any(is_busy) {
            return Err(one_at_a_time());
        }
        table.global_indexes[position].status = TableStatus::Deleting;
        table.feeds += 1;
    }
    if let (Some(index), Some(places)) = (updates.iter().find_map(|update| update.create.as_ref()), places) {
        if table.global_indexes.iter().any(|index| index.status != TableStatus::Active) {
            return Err(one_at_a_time());
        }
        if table.global_indexes.iter().any(|existing| existing.definition.name == index.index_name) {
            return Err(invalid("Attempting to create an index which already exists"));
        }
        check_name(table.schema.local_indexes.iter().map(|local| &*local.name), &index.index_name)?;
        if table.global_indexes.len() == GLOBAL_INDEXES_MAX {
            return Err(AwsError::client(
                "LimitExceededException",
                format!("GlobalSecondaryIndex count exceeds the per-table limit of {GLOBAL_INDEXES_MAX}"),
            ));
        }
        let mut definitions = Definitions::new(definitions)?.with_existing(&table.attributes)?;
        let definition = index.compile_global(&mut definitions)?;
        let local = table.schema.local_indexes.iter().map(|index| &index.projection);
        let global = table.global_indexes.iter().map(|index| &index.definition.projection);
        check_projected(local.chain(global).chain([&definition.projection]))?;
        add_with_limits(table, definition, requested(index, table.billing)?, (places, scaling), now_unix_ms)?;
        table.attributes = definitions.attributes;
    }
    // Attribute definitions that no key uses any more are removed with their index.
    let indexes = table.global_indexes.iter().filter(|index| index.status != TableStatus::Deleting);
    let local = table.schema.local_indexes.iter().map(|index| &index.range);
    let used: Vec<&str> = (table.schema.key.attributes())
        .chain(local)
        .chain(indexes.flat_map(|index| index.definition.attributes()))
        .map(|attribute| &*attribute.name)
        .collect();
    let attributes = table.attributes.iter().filter(|attribute| used.contains(&&*attribute.name)).cloned().collect();
    table.attributes = attributes;
    Ok(())
}

fn set_throughput(index: &mut GlobalIndexRecord, units: Option<(u64, u64)>, now_unix_ms: i64) -> Result<(), AwsError> {
    if let (Some((read, write)), Some((new_read, new_write))) = (index.throughput, units) {
        if (read, write) == (new_read, new_write) {
            return Err(invalid(format!(
                "The provisioned throughput for the index {} will not change. The requested value equals the current value. Current ReadCapacityUnits provisioned for the index: {read}. Requested ReadCapacityUnits: {new_read}. Current WriteCapacityUnits provisioned for the index: {write}. Requested WriteCapacityUnits: {new_write}. Refer to the Amazon DynamoDB Developer Guide for current limits and how to request higher limits.",
                index.definition.name
            )));
        }
        if new_read > read || new_write > write {
            index.increased_unix_ms = Some(now_unix_ms);
        }
        if new_read < read || new_write < write {
            index.decreased_unix_ms = Some(now_unix_ms);
        }
    }
    index.throughput = units;
    Ok(())
}

/// Applies a change of the table's billing mode to its indexes. Provisioned indexes need their own throughput.
pub fn follow_billing(table: &mut TableRecord, updates: &[IndexUpdate]) -> Result<(), AwsError> {
    let is_updated = |name: &str| {
        let mut updates = updates.iter().filter_map(|update| update.update.as_ref());
        updates.any(|update| update.index_name == name && update.provisioned_throughput.is_some())
    };
    for index in &mut table.global_indexes {
        breakwater_dynamodb::operations::throughput::follow_billing(&mut index.limits, table.billing);
        match table.billing {
            Billing::OnDemand => index.throughput = None,
            Billing::Provisioned { .. } if index.throughput.is_none() && !is_updated(&index.definition.name) => {
                return Err(invalid(format!(
                    "{INVALID}ProvisionedThroughput must be specified for index: {}",
                    index.definition.name
                )));
            }
            Billing::Provisioned { .. } => {}
        }
    }
    Ok(())
}
