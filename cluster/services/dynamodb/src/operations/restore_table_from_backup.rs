//! RestoreTableFromBackup. It creates the table, which [`crate::backups`] then loads with the backup's items.

use super::backups::{commit, find, require_arn};
use super::conditions::until_known_by_arn;
use super::create_table::BILLING_MODES;
use super::errors::{from_meta, invalid};
use super::new_partitions::{NewPartitions, count_for};
use super::shapes::{description, seconds};
use super::table_schema::constrain_throughput;
use super::validate::{Constraints, table_arn};
use crate::backups::record::{Restore, Source, State, restore_key};
use crate::node::Context;
use crate::tables::{self, TableRecord, TableStatus};
use breakwater_aws::{Access, Arn, AwsError, Call, Operation, Plane};
use breakwater_meta::records::{from_stored, to_stored};
use breakwater_meta::{Compare, Op};
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::Arc;
use tokio::time::Instant;
use uuid::Uuid;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Request {
    target_table_name: Option<String>,
    backup_arn: Option<String>,
    billing_mode_override: Option<String>,
    provisioned_throughput_override: Option<super::table_schema::Throughput>,
    global_secondary_index_override: Option<Value>,
    local_secondary_index_override: Option<Value>,
    #[serde(rename = "SSESpecificationOverride")]
    sse_specification_override: Option<Value>,
}

/// The permissions that the caller needs on the target table.
const TARGET_ACTIONS: &[&str] = &[
    "dynamodb:BatchWriteItem",
    "dynamodb:DeleteItem",
    "dynamodb:GetItem",
    "dynamodb:PutItem",
    "dynamodb:Query",
    "dynamodb:Scan",
    "dynamodb:UpdateItem",
];

pub struct RestoreTableFromBackup;

impl Operation for RestoreTableFromBackup {
    type Context = Context;
    type Request = Request;
    type Response = Value;
    const NAME: &'static str = "RestoreTableFromBackup";
    const ACTION: &'static str = "dynamodb:RestoreTableFromBackup";
    const ACCESS: Access = Access::Write;
    const PLANE: Plane = Plane::Control;
    const RESOURCE_TYPE: &'static str = "backup, table";
    const FURTHER_ACTIONS: &'static [&'static str] = TARGET_ACTIONS;

    fn validate(_call: &Call, request: &Request) -> Result<(), AwsError> {
        let mut constraints = Constraints::default();
        match &request.target_table_name {
            None => constraints.null("targetTableName"),
            Some(name) => constraints.name(name, "targetTableName"),
        }
        constraints.one_of(request.billing_mode_override.as_deref(), "billingModeOverride", BILLING_MODES);
        let throughput = request.provisioned_throughput_override;
        constrain_throughput(&mut constraints, throughput, "provisionedThroughputOverride");
        constraints.finish()?;
        require_arn(request.backup_arn.as_deref())?;
        let missing = [
            ("GlobalSecondaryIndexOverride", &request.global_secondary_index_override),
            ("LocalSecondaryIndexOverride", &request.local_secondary_index_override),
            ("SSESpecificationOverride", &request.sse_specification_override),
        ];
        match missing.iter().find(|(_, given)| given.is_some()) {
            Some((name, _)) => Err(invalid(format!(
                "One or more parameter values were invalid: {name} is not supported by this region yet"
            ))),
            None => Ok(()),
        }
    }

    fn further_grants(_ctx: &Context, call: &Call, request: &Request) -> Vec<(&'static str, Arn)> {
        let target = table_arn(&call.scope, request.target_table_name.as_deref());
        target.iter().flat_map(|arn| TARGET_ACTIONS.iter().map(|action| (*action, arn.clone()))).collect()
    }

    async fn prepare(ctx: &Arc<Context>, call: &Call, request: &mut Request) -> Result<(), AwsError> {
        until_known_by_arn(ctx, call, request.backup_arn.as_deref()).await
    }

    fn resources(_ctx: &Context, call: &Call, request: &Request) -> Vec<Arn> {
        let backup = request.backup_arn.iter().map(|arn| Arn::raw(arn.clone()));
        backup.chain(table_arn(&call.scope, request.target_table_name.as_deref())).collect()
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: Request) -> Result<Value, AwsError> {
        // The task finishes even if the client disconnects, so the table is created completely or not at all.
        let (ctx, call) = (ctx.clone(), call.clone());
        tokio::spawn(async move { restore(&ctx, &call, request).await }).await.map_err(AwsError::internal)?
    }
}

async fn restore(ctx: &Context, call: &Call, request: Request) -> Result<Value, AwsError> {
    let (arn, name) = (request.backup_arn.unwrap_or_default(), request.target_table_name.unwrap_or_default());
    let (backup, _) = find(ctx, call, &arn).await?;
    let source = backup.source().map_err(AwsError::internal)?;
    let billing = match (&request.billing_mode_override, request.provisioned_throughput_override) {
        (None, None) => source.billing,
        (mode, throughput) => super::create_table::billing(mode.as_deref(), throughput)?,
    };
    let key = tables::key(&call.scope, &name);
    let (count, now) = (count_for(billing).max(ctx.settings.partitions_min), call.clock.unix_ms());
    while Instant::now() < call.deadline {
        let (backup, entry) = find(ctx, call, &arn).await?;
        if backup.state != State::Available {
            return Err(AwsError::client("BackupInUseException", format!("Backup {arn} is being created")));
        }
        let mut places = NewPartitions::begin(ctx, call.deadline).await?;
        let table = TableRecord {
            name: name.clone(),
            id: Uuid::new_v4(),
            salt: rand::random(),
            partitions: places.place(count)?,
            status: TableStatus::Creating,
            created_unix_ms: now,
            billing,
            increased_unix_ms: None,
            decreased_unix_ms: None,
            billing_changed_unix_ms: None,
            deletion_protection: false,
            // As at AWS, tags, streams and the time to live aren't restored.
            tags: Default::default(),
            streams: Vec::new(),
            time_to_live: None,
            // Global indexes are added after the items are restored.
            global_indexes: Vec::new(),
            feeds: 0,
            last_number: 0,
            encryption: None,
            splits: Vec::new(),
            retired: Vec::new(),
            moves: Vec::new(),
            recovery: None,
            limits: Default::default(),
            ..source.clone()
        };
        let restore = Restore {
            table: table.id,
            backup: backup.id.clone(),
            backup_arn: arn.clone(),
            source_arn: source.arn(),
            begun_unix_ms: now,
            files_done: 0,
            is_filled: false,
            owner: 0,
            ..Restore::default()
        };
        let mut table_json = description(&table, |_| (0, 0));
        table_json["RestoreSummary"] = summary(&table, &restore);
        let response = json!({"TableDescription": table_json});
        let unchanged = Compare::ModRevision(entry.key.to_vec(), entry.mod_revision);
        let compares = vec![Compare::Absent(key.clone()), unchanged, places.compare()];
        let ops = vec![
            // Rewriting the unchanged record makes a concurrent DeleteBackup fail its compare and retry.
            Op::put(entry.key.to_vec(), entry.value.to_vec()),
            Op::put(key.clone(), table.to_stored().map_err(AwsError::internal)?),
            Op::put(restore_key(&call.scope, &name), to_stored(&restore).map_err(AwsError::internal)?),
            places.take(),
        ];
        if commit(ctx, call, compares, ops, &response).await? {
            return Ok(response);
        }
        if ctx.meta.get(&key, call.deadline).await.map_err(from_meta)?.is_some() {
            return Err(AwsError::client("TableAlreadyExistsException", format!("Table already exists: {name}")));
        }
    }
    Err(AwsError::unavailable("failed to allocate group numbers"))
}

fn summary(table: &TableRecord, restore: &Restore) -> Value {
    json!({"SourceBackupArn": restore.backup_arn, "SourceTableArn": restore.source_arn,
        "RestoreDateTime": seconds(restore.begun_unix_ms), "RestoreInProgress": table.status == TableStatus::Creating})
}

/// Returns the `RestoreSummary` if the table was restored from a backup.
pub fn restored(ctx: &Context, table: &TableRecord) -> Option<Value> {
    restore_of(ctx, table).filter(|restore| restore.source != Source::Import).map(|restore| summary(table, &restore))
}

pub fn restore_of(ctx: &Context, table: &TableRecord) -> Option<Restore> {
    let entry = ctx.tables.get(&restore_key(&table.scope, &table.name))?;
    from_stored::<Restore>(&entry.value).ok().filter(|restore| restore.table == table.id)
}
