//! The new table of RestoreTableFromBackup and RestoreTableToPointInTime: its source's settings, with the overrides.

use super::admission::admit_restored;
use super::create_table::BILLING_MODES;
use crate::backups::record::{PlannedIndex, Restore, Source, partitions_for, restore_key, restored_table};
use breakwater_aws::{Arn, AwsError, Call, Part};
use breakwater_dynamodb::node::{Context, key_context};
use breakwater_dynamodb::operations::encryption::{self, SseSpecification};
use breakwater_dynamodb::operations::errors::{from_meta, invalid};
use breakwater_dynamodb::operations::global_indexes;
use breakwater_dynamodb::operations::new_partitions::NewPartitions;
use breakwater_dynamodb::operations::shapes::{description, seconds};
use breakwater_dynamodb::operations::table_schema::{Definitions, Index, Throughput, check_name, constrain_throughput};
use breakwater_dynamodb::operations::throughput::{OnDemandThroughput, RequestedLimits, billing};
use breakwater_dynamodb::operations::validate::{Constraints, check_not_reserved, table_arn};
use breakwater_dynamodb::tables::limits::{index_billing, initial_partitions};
use breakwater_dynamodb::tables::{self, TableRecord, TableStatus};
use breakwater_items::schema::{GlobalIndex, IndexProjection, KeyAttribute, LocalIndex};
use breakwater_kms_contract::Key;
use breakwater_meta::records::from_stored;
use breakwater_meta::{Compare, Op};
use breakwater_types::formats::SPLITS;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The permissions that the caller needs on the target table, and on KMS keys if there are any.
pub const FURTHER_ACTIONS: &[&str] = &[
    "dynamodb:BatchWriteItem",
    "dynamodb:DeleteItem",
    "dynamodb:GetItem",
    "dynamodb:PutItem",
    "dynamodb:Query",
    "dynamodb:Scan",
    "dynamodb:UpdateItem",
    "kms:Decrypt",
    "kms:GenerateDataKey",
];

pub fn target_grants(call: &Call, target: Option<&str>) -> Vec<(&'static str, Arn)> {
    let actions = FURTHER_ACTIONS.iter().filter(|action| action.starts_with("dynamodb:"));
    table_arn(&call.scope, target).iter().flat_map(|arn| actions.clone().map(|action| (*action, arn.clone()))).collect()
}

/// The KMS keys of a restore. They are looked up before the request is authorized, and checked after it.
#[derive(Default)]
pub struct RestoreKeys {
    /// The key of the source's files, and the source's name.
    source: Option<(Arc<Key>, String)>,
    target: Option<Arc<Key>>,
}

impl RestoreKeys {
    pub async fn find(
        ctx: &Context,
        call: &Call,
        source: Option<&TableRecord>,
        given: Option<&SseSpecification>,
    ) -> Result<Self, AwsError> {
        let mut keys = RestoreKeys { source: None, target: encryption::chosen(ctx, call, given).await? };
        if let Some((source, record)) = source.and_then(|source| Some((source, source.encryption.as_ref()?)))
            && let Some(key) = encryption::key_of(ctx, call, record).await?
        {
            if given.is_none() && record.is_chosen {
                keys.target = Some(key.clone());
            }
            keys.source = Some((key, source.name.clone()));
        }
        Ok(keys)
    }

    /// Without `kms:Decrypt` on the source's key, a restore under another key would bypass that key's policy.
    pub fn permissions<'r>(&self, call: &Call, target: Option<&str>) -> Vec<Part<'r>> {
        let mut parts = encryption::permissions(call, target.unwrap_or_default(), self.target.as_ref());
        parts.extend(self.source.as_ref().and_then(|(key, table)| {
            key.permission("kms:Decrypt", "dynamodb", &call.principal.account, key_context(&call.scope, table))
        }));
        parts
    }

    fn check(&self, source: &TableRecord) -> Result<(), AwsError> {
        let Some(record) = &source.encryption else { return Ok(()) };
        match self.source.as_ref().filter(|(key, _)| key.arn == record.key_arn) {
            Some((key, _)) => key.must_be_enabled().map_err(encryption::refused),
            None => Err(invalid(format!("KMS validation error: Key '{}' does not exist", record.key_arn))),
        }
    }
}

/// The members that both operations have.
#[derive(Clone, Copy)]
pub struct Target<'r> {
    pub name: Option<&'r str>,
    pub billing_mode: Option<&'r str>,
    pub throughput: Option<Throughput>,
    pub on_demand: Option<OnDemandThroughput>,
    /// See [`breakwater_dynamodb::tables::limits::ThroughputLimits::is_advisory`].
    pub is_on_demand_advisory: bool,
    pub global_indexes: Option<&'r [Index]>,
    pub local_indexes: Option<&'r [Index]>,
    pub encryption: Option<&'r SseSpecification>,
    pub keys: &'r RestoreKeys,
}

/// The table that a restore creates, without partitions yet.
pub struct Plan {
    table: TableRecord,
    indexes: Vec<PlannedIndex>,
}

fn no_match(index: &Index) -> AwsError {
    invalid(format!(
        "One or more parameter values were invalid: Index {} does not match a secondary index of the source table",
        index.index_name
    ))
}

fn is_same_projection(a: &IndexProjection, b: &IndexProjection) -> bool {
    match (a, b) {
        (IndexProjection::Include(a), IndexProjection::Include(b)) => BTreeSet::from_iter(a) == BTreeSet::from_iter(b),
        _ => a == b,
    }
}

/// Compiles the indexes of an override. Local ones are compiled like global ones, because they are only compared.
fn compile<'i>(source: &TableRecord, given: &'i [Index]) -> Result<Vec<(&'i Index, GlobalIndex)>, AwsError> {
    let mut definitions = Definitions::new(&[])?.with_existing(&source.attributes)?;
    let mut compiled: Vec<(&Index, GlobalIndex)> = Vec::new();
    for index in given {
        check_name(compiled.iter().map(|(earlier, _)| &*earlier.index_name), &index.index_name)?;
        compiled.push((index, index.compile_global(&mut definitions).map_err(|_| no_match(index))?));
    }
    Ok(compiled)
}

fn local_indexes(source: &TableRecord, given: &[Index]) -> Result<Vec<LocalIndex>, AwsError> {
    let find = |(index, compiled): (&Index, GlobalIndex)| {
        let matches = |local: &&LocalIndex| {
            local.name == compiled.name
                && compiled.hash == std::slice::from_ref(&source.schema.key.hash)
                && compiled.range == std::slice::from_ref(&local.range)
                && is_same_projection(&local.projection, &compiled.projection)
        };
        source.schema.local_indexes.iter().find(matches).cloned().ok_or_else(|| no_match(index))
    };
    compile(source, given)?.into_iter().map(find).collect()
}

impl Target<'_> {
    pub fn constrain(self, constraints: &mut Constraints) {
        match self.name {
            None => constraints.null("targetTableName"),
            Some(name) => constraints.name(name, "targetTableName"),
        }
        constraints.one_of(self.billing_mode, "billingModeOverride", BILLING_MODES);
        constrain_throughput(constraints, self.throughput, "provisionedThroughputOverride");
        for (list, indexes) in
            [("globalSecondaryIndexOverride", self.global_indexes), ("localSecondaryIndexOverride", self.local_indexes)]
        {
            for (n, index) in indexes.into_iter().flatten().enumerate() {
                index.constrain(constraints, &format!("{list}.{}.member", n + 1));
            }
        }
    }

    pub fn validate(self) -> Result<(), AwsError> {
        self.encryption.map_or(Ok(()), SseSpecification::validate)
    }

    pub async fn plan(self, ctx: &Context, call: &Call, source: &TableRecord) -> Result<Plan, AwsError> {
        for (member, is_given) in [
            ("GlobalSecondaryIndexOverride", self.global_indexes.is_some()),
            ("LocalSecondaryIndexOverride", self.local_indexes.is_some()),
            ("SSESpecificationOverride", self.encryption.is_some()),
        ] {
            if is_given {
                global_indexes::check_for(ctx, member, SPLITS)?;
            }
        }
        check_not_reserved(&call.scope, self.name.unwrap_or_default())?;
        self.keys.check(source)?;
        let mut table = restored_table(source, self.name.unwrap_or_default(), call.clock.unix_ms());
        if self.billing_mode.is_some() || self.throughput.is_some() {
            table.billing = billing(self.billing_mode, self.throughput)?;
        }
        table.limits = source.limits.restored(table.billing);
        // Only RestoreTableFromBackup gets here below this format, and it has always ignored the member.
        if self.on_demand.is_some() && ctx.settings.formats.active() >= SPLITS {
            let requested = RequestedLimits { on_demand: self.on_demand, warm: None };
            table.limits = requested.create(table.limits, table.billing, None)?;
            table.limits.is_advisory = self.is_on_demand_advisory;
        }
        if let Some(given) = self.local_indexes {
            table.schema.local_indexes = local_indexes(source, given)?;
        }
        let indexes = self.planned_indexes(source, &table)?;
        let is_key = |attribute: &KeyAttribute| {
            let global = indexes.iter().flat_map(|index| index.definition.hash.iter().chain(&index.definition.range));
            let local = table.schema.local_indexes.iter().map(|index| &index.range);
            table.schema.key.attributes().chain(local).chain(global).any(|key| key.name == attribute.name)
        };
        table.attributes = source.attributes.iter().filter(|attribute| is_key(attribute)).cloned().collect();
        if let Some(key) = &self.keys.target {
            table.encryption = Some(encryption::new_record(ctx, call, &table.name, key).await?);
        }
        admit_restored(ctx, call, &table, &indexes).await?;
        Ok(Plan { table, indexes })
    }

    fn planned_indexes(self, source: &TableRecord, table: &TableRecord) -> Result<Vec<PlannedIndex>, AwsError> {
        let all = PlannedIndex::all_of(source, table.billing);
        let Some(given) = self.global_indexes else { return Ok(all) };
        let find = |(index, compiled): (&Index, GlobalIndex)| {
            let matches = |PlannedIndex { definition, .. }: &&PlannedIndex| {
                (&definition.name, &definition.hash, &definition.range)
                    == (&compiled.name, &compiled.hash, &compiled.range)
                    && is_same_projection(&definition.projection, &compiled.projection)
            };
            let mut planned = all.iter().find(matches).cloned().ok_or_else(|| no_match(index))?;
            if index.provisioned_throughput.is_some() {
                planned.throughput =
                    global_indexes::throughput(&index.index_name, index.provisioned_throughput, table.billing)?;
            }
            planned.limits =
                index.limits().create(planned.limits, index_billing(planned.throughput), Some(&index.index_name))?;
            Ok(planned)
        };
        compile(source, given)?.into_iter().map(find).collect()
    }
}

impl Plan {
    /// Creates the table for items of this size, together with the caller's compares and operations. `restore` names the
    /// source. Returns the response, or `None` if a compare failed and the caller should try again.
    pub async fn create(
        &self,
        (ctx, call): (&Context, &Call),
        mut places: NewPartitions,
        (mut restore, bytes): (Restore, u64),
        (mut compares, mut ops): (Vec<Compare>, Vec<Op>),
    ) -> Result<Option<Value>, AwsError> {
        let mut table = self.table.clone();
        let count = initial_partitions(table.billing, &table.limits, &ctx.settings.scaling);
        let groups_min = ctx.settings.partitions_min.max(partitions_for(ctx, bytes));
        table.partitions = places.place_declared(count, groups_min, &mut table.limits)?;
        (restore.table, restore.begun_unix_ms) = (table.id, table.created_unix_ms);
        if ctx.settings.formats.active() >= SPLITS {
            (restore.indexes, restore.has_planned_indexes) = (self.indexes.clone(), true);
        }
        let mut table_json = description(&table, |_| (0, 0));
        table_json["RestoreSummary"] = summary(&table, &restore).unwrap_or_default();
        let response = json!({"TableDescription": table_json});
        let key = tables::key(&table.scope, &table.name);
        compares.extend([Compare::Absent(key.clone()), places.compare()]);
        ops.push(Op::put(key.clone(), table.to_stored().map_err(AwsError::internal)?));
        ops.extend([restore.put(&table).map_err(AwsError::internal)?, places.take()]);
        if super::backups::commit(ctx, call, compares, ops, &response).await? {
            return Ok(Some(response));
        }
        match ctx.meta.get(&key, call.deadline).await.map_err(from_meta)? {
            Some(_) => {
                Err(AwsError::client("TableAlreadyExistsException", format!("Table already exists: {}", table.name)))
            }
            None => Ok(None),
        }
    }
}

/// Returns the `RestoreSummary`, which an imported table doesn't have.
pub fn summary(table: &TableRecord, restore: &Restore) -> Option<Value> {
    let mut summary = match &restore.source {
        Source::Backup => {
            json!({"SourceBackupArn": restore.backup_arn, "RestoreDateTime": seconds(restore.begun_unix_ms)})
        }
        Source::PointInTime(replay) => json!({"RestoreDateTime": seconds(replay.at_unix_ms)}),
        Source::Import => return None,
    };
    summary["SourceTableArn"] = json!(restore.source_arn);
    summary["RestoreInProgress"] = json!(table.status == TableStatus::Creating);
    Some(summary)
}

/// Returns the record of the restore or import that fills or has filled a table.
pub fn restore_of(ctx: &Context, table: &TableRecord) -> Option<Restore> {
    let entry = ctx.tables.get(&restore_key(&table.scope, &table.name))?;
    from_stored::<Restore>(&entry.value).ok().filter(|restore| restore.table == table.id)
}
