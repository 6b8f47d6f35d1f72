//! CreateBackup, DescribeBackup, ListBackups and DeleteBackup. Control nodes serve them, because data nodes have no
//! access to the blob store.

use crate::backups::record::{Backup, State, backup_key, backups, restores_in_progress};
use breakwater_audit::outbox;
use breakwater_aws::{Access, Arn, AwsError, Call, Operation, Plane};
use breakwater_dynamodb::node::Context;
use breakwater_dynamodb::operations::conditions::{until_known, until_known_by_arn};
use breakwater_dynamodb::operations::errors::{from_meta, invalid};
use breakwater_dynamodb::operations::shapes::{description, seconds};
use breakwater_dynamodb::operations::validate::{Constraints, own_table, table_arn, table_name};
use breakwater_dynamodb::operations::{encryption, global_indexes};
use breakwater_dynamodb::tables::{self, Billing, TableRecord, TableStatus};
use breakwater_meta::records::{from_stored, to_stored};
use breakwater_meta::{Compare, Entry, Op, RangeRequest, Txn};
use breakwater_types::Scope;
use breakwater_types::formats::{BACKUPS, SPLITS};
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const LIMIT_MAX: i64 = 100;
const BACKUP_TYPES: &[&str] = &["USER", "SYSTEM", "AWS_BACKUP", "ALL"];
const PAGE: usize = 500;

fn no_backup(arn: &str) -> AwsError {
    AwsError::client("BackupNotFoundException", format!("Backup not found: {arn}"))
}

fn arn_of(scope: &Scope, table: &str, id: &str) -> String {
    scope.arn("dynamodb", &format!("table/{table}/backup/{id}"))
}

/// Returns the id in a backup's ARN, if the ARN belongs to this account and region.
fn id_of<'a>(scope: &Scope, arn: &'a str) -> Option<&'a str> {
    let (table, id) = arn.strip_prefix(&scope.arn("dynamodb", "table/"))?.split_once("/backup/")?;
    (!table.is_empty() && !id.contains('/')).then_some(id)
}

pub(super) async fn commit(
    ctx: &Context,
    call: &Call,
    compares: Vec<Compare>,
    ops: Vec<Op>,
    response: &Value,
) -> Result<bool, AwsError> {
    let success = [ops, outbox::ops(call, response)?].concat();
    let outcome = ctx.meta.txn(Txn { compares, success, failure: vec![] }, call.deadline).await.map_err(from_meta)?;
    if outcome.succeeded {
        outbox::committed(call);
        ctx.tables.wait_for(outcome.revision, Instant::now() + Duration::from_secs(1)).await;
    }
    Ok(outcome.succeeded)
}

pub(super) async fn find(ctx: &Context, call: &Call, arn: &str) -> Result<(Backup, Entry), AwsError> {
    let id = id_of(&call.scope, arn).ok_or_else(|| no_backup(arn))?;
    let found = ctx.meta.get(&backup_key(&call.scope, id), call.deadline).await.map_err(from_meta)?;
    let entry = found.ok_or_else(|| no_backup(arn))?;
    let backup: Backup = from_stored(&entry.value).map_err(AwsError::internal)?;
    // The caller was authorized for this ARN, so the table name in it has to match too.
    let is_named = backup.source().is_ok_and(|table| arn_of(&call.scope, &table.name, &backup.id) == arn);
    match is_named && backup.state != State::Deleted {
        true => Ok((backup, entry)),
        false => Err(no_backup(arn)),
    }
}

fn backup_type(backup: &Backup) -> &'static str {
    if backup.expires_unix_ms.is_some() { "SYSTEM" } else { "USER" }
}

fn details(scope: &Scope, table: &TableRecord, backup: &Backup) -> Value {
    let mut details = json!({
        "BackupArn": arn_of(scope, &table.name, &backup.id),
        "BackupName": backup.name,
        "BackupCreationDateTime": seconds(backup.created_unix_ms),
        "BackupStatus": if backup.state == State::Available { "AVAILABLE" } else { "CREATING" },
        "BackupType": backup_type(backup),
        "BackupSizeBytes": backup.bytes,
    });
    if let Some(expires) = backup.expires_unix_ms {
        details["BackupExpiryDateTime"] = seconds(expires).into();
    }
    details
}

/// Returns the `BackupDescription`.
fn describe_backup(scope: &Scope, backup: &Backup) -> Result<Value, AwsError> {
    let table = backup.source().map_err(AwsError::internal)?;
    let table_json = description(&table, |_| (backup.items, backup.bytes));
    let copy = |names: &[&str]| {
        let given = names.iter().filter(|name| !table_json[**name].is_null());
        given.map(|name| ((*name).to_owned(), table_json[*name].clone())).collect::<serde_json::Map<String, Value>>()
    };
    let mut source =
        Value::Object(copy(&["TableName", "TableId", "TableArn", "TableSizeBytes", "ItemCount", "KeySchema"]));
    source["TableCreationDateTime"] = table_json["CreationDateTime"].clone();
    let units = &table_json["ProvisionedThroughput"];
    source["ProvisionedThroughput"] =
        json!({"ReadCapacityUnits": units["ReadCapacityUnits"], "WriteCapacityUnits": units["WriteCapacityUnits"]});
    source["BillingMode"] = json!(if table.billing == Billing::OnDemand { "PAY_PER_REQUEST" } else { "PROVISIONED" });
    let index = |index: &Value| {
        let mut index_json = json!({"IndexName": index["IndexName"], "KeySchema": index["KeySchema"], "Projection": index["Projection"]});
        if let Some(units) = index.get("ProvisionedThroughput") {
            index_json["ProvisionedThroughput"] = json!({"ReadCapacityUnits": units["ReadCapacityUnits"], "WriteCapacityUnits": units["WriteCapacityUnits"]});
        }
        index_json
    };
    let mut features = json!({});
    for name in ["LocalSecondaryIndexes", "GlobalSecondaryIndexes"] {
        if let Some(indexes) = table_json[name].as_array() {
            features[name] = indexes.iter().map(index).collect();
        }
    }
    if let Some(stream) = table_json.get("StreamSpecification") {
        features["StreamDescription"] = stream.clone();
    }
    if let Some(encryption) = table_json.get("SSEDescription") {
        features["SSEDescription"] = encryption.clone();
    }
    Ok(
        json!({"BackupDetails": details(scope, &table, backup), "SourceTableDetails": source, "SourceTableFeatureDetails": features}),
    )
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct CreateRequest {
    table_name: Option<String>,
    backup_name: Option<String>,
}

pub struct CreateBackup;

impl Operation for CreateBackup {
    type Context = Context;
    type Request = CreateRequest;
    type Response = Value;
    const NAME: &'static str = "CreateBackup";
    const ACTION: &'static str = "dynamodb:CreateBackup";
    const ACCESS: Access = Access::Write;
    const PLANE: Plane = Plane::Control;
    const RESOURCE_TYPE: &'static str = "table";

    fn validate(_call: &Call, request: &CreateRequest) -> Result<(), AwsError> {
        let mut constraints = Constraints::default();
        constraints.control_table(request.table_name.as_deref());
        match &request.backup_name {
            None => constraints.null("backupName"),
            Some(name) => constraints.name(name, "backupName"),
        }
        constraints.finish()
    }

    async fn prepare(ctx: &Arc<Context>, call: &Call, request: &mut CreateRequest) -> Result<(), AwsError> {
        until_known(ctx, call, request.table_name.as_deref()).await
    }

    fn resources(_ctx: &Context, call: &Call, request: &CreateRequest) -> Vec<Arn> {
        table_arn(&call.scope, request.table_name.as_deref())
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: CreateRequest) -> Result<Value, AwsError> {
        global_indexes::check_for(ctx, Self::NAME, BACKUPS)?;
        let name = own_table(&call.scope, request.table_name.as_deref())?;
        while Instant::now() < call.deadline {
            let found = ctx.table_now(&call.scope, name).await.map_err(from_meta)?;
            let missing = || AwsError::client("TableNotFoundException", format!("Table not found: {name}"));
            let (table, revision) = found.ok_or_else(missing)?;
            if table.status != TableStatus::Active {
                return Err(AwsError::client(
                    "TableInUseException",
                    format!("Table is being created or deleted: {name}"),
                ));
            }
            if table.encryption.as_ref().is_some_and(|encryption| encryption.is_chosen) {
                global_indexes::check_for(ctx, "A backup of a table with a KMS key", SPLITS)?;
                encryption::must_be_accessible(&table)?;
            }
            let backup_name = request.backup_name.clone().unwrap_or_default();
            let backup = Backup::new(ctx, &table, backup_name).map_err(AwsError::internal)?;
            let response = json!({"BackupDetails": details(&call.scope, &table, &backup)});
            let key = backup_key(&call.scope, &backup.id);
            let value = to_stored(&backup).map_err(AwsError::internal)?;
            let unchanged = Compare::ModRevision(tables::key(&call.scope, name), revision);
            if commit(ctx, call, vec![Compare::Absent(key.clone()), unchanged], vec![Op::put(key, value)], &response)
                .await?
            {
                return Ok(response);
            }
        }
        Err(AwsError::unavailable("the table was modified concurrently"))
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct BackupArnRequest {
    backup_arn: Option<String>,
}

pub(super) fn require_arn(arn: Option<&str>) -> Result<(), AwsError> {
    let mut constraints = Constraints::default();
    if arn.is_none() {
        constraints.null("backupArn");
    }
    constraints.finish()
}

pub struct DescribeBackup;

impl Operation for DescribeBackup {
    type Context = Context;
    type Request = BackupArnRequest;
    type Response = Value;
    const NAME: &'static str = "DescribeBackup";
    const ACTION: &'static str = "dynamodb:DescribeBackup";
    const ACCESS: Access = Access::Read;
    const PLANE: Plane = Plane::Control;
    const RESOURCE_TYPE: &'static str = "backup";

    fn validate(_call: &Call, request: &BackupArnRequest) -> Result<(), AwsError> {
        require_arn(request.backup_arn.as_deref())
    }

    async fn prepare(ctx: &Arc<Context>, call: &Call, request: &mut BackupArnRequest) -> Result<(), AwsError> {
        until_known_by_arn(ctx, call, request.backup_arn.as_deref()).await
    }

    fn resources(_ctx: &Context, _call: &Call, request: &BackupArnRequest) -> Vec<Arn> {
        request.backup_arn.iter().map(|arn| Arn::raw(arn.clone())).collect()
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: BackupArnRequest) -> Result<Value, AwsError> {
        let (backup, _) = find(ctx, call, &request.backup_arn.unwrap_or_default()).await?;
        Ok(json!({"BackupDescription": describe_backup(&call.scope, &backup)?}))
    }
}

pub struct DeleteBackup;

impl Operation for DeleteBackup {
    type Context = Context;
    type Request = BackupArnRequest;
    type Response = Value;
    const NAME: &'static str = "DeleteBackup";
    const ACTION: &'static str = "dynamodb:DeleteBackup";
    const ACCESS: Access = Access::Write;
    const PLANE: Plane = Plane::Control;
    const RESOURCE_TYPE: &'static str = "backup";

    fn validate(_call: &Call, request: &BackupArnRequest) -> Result<(), AwsError> {
        require_arn(request.backup_arn.as_deref())
    }

    async fn prepare(ctx: &Arc<Context>, call: &Call, request: &mut BackupArnRequest) -> Result<(), AwsError> {
        until_known_by_arn(ctx, call, request.backup_arn.as_deref()).await
    }

    fn resources(_ctx: &Context, _call: &Call, request: &BackupArnRequest) -> Vec<Arn> {
        request.backup_arn.iter().map(|arn| Arn::raw(arn.clone())).collect()
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: BackupArnRequest) -> Result<Value, AwsError> {
        let arn = request.backup_arn.unwrap_or_default();
        let in_use = |what: &str| AwsError::client("BackupInUseException", format!("Backup {arn} is {what}"));
        while Instant::now() < call.deadline {
            let (mut backup, entry) = find(ctx, call, &arn).await?;
            if backup.state != State::Available {
                return Err(in_use("being created"));
            }
            if backup.expires_unix_ms.is_some() {
                return Err(invalid(format!(
                    "Invalid Request: The system backup {arn} can't be deleted. It expires automatically"
                )));
            }
            let restores = restores_in_progress(&ctx.meta, &call.scope, call.deadline).await.map_err(from_meta)?;
            if restores.iter().any(|restore| restore.backup == backup.id) {
                return Err(in_use("being restored"));
            }
            let mut deleted = describe_backup(&call.scope, &backup)?;
            deleted["BackupDetails"]["BackupStatus"] = json!("DELETED");
            let response = json!({"BackupDescription": deleted});
            backup.state = State::Deleted;
            let (key, value) = (entry.key.to_vec(), to_stored(&backup).map_err(AwsError::internal)?);
            let compare = Compare::ModRevision(key.clone(), entry.mod_revision);
            if commit(ctx, call, vec![compare], vec![Op::put(key, value)], &response).await? {
                return Ok(response);
            }
        }
        Err(AwsError::unavailable("the backup was modified concurrently"))
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ListRequest {
    table_name: Option<String>,
    limit: Option<i64>,
    time_range_lower_bound: Option<f64>,
    time_range_upper_bound: Option<f64>,
    exclusive_start_backup_arn: Option<String>,
    backup_type: Option<String>,
}

pub struct ListBackups;

impl Operation for ListBackups {
    type Context = Context;
    type Request = ListRequest;
    type Response = Value;
    const NAME: &'static str = "ListBackups";
    const ACTION: &'static str = "dynamodb:ListBackups";
    const ACCESS: Access = Access::List;
    const PLANE: Plane = Plane::Control;
    const RESOURCE_TYPE: &'static str = "*";

    fn validate(_call: &Call, request: &ListRequest) -> Result<(), AwsError> {
        let mut constraints = Constraints::default();
        constraints.one_of(request.backup_type.as_deref(), "backupType", BACKUP_TYPES);
        constraints.at_least(request.limit, "limit", 1);
        constraints.at_most(request.limit, "limit", LIMIT_MAX);
        constraints.finish()
    }

    fn resources(_ctx: &Context, _call: &Call, _request: &ListRequest) -> Vec<Arn> {
        vec![Arn::any()]
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ListRequest) -> Result<Value, AwsError> {
        let limit = request.limit.unwrap_or(LIMIT_MAX) as usize;
        let table_filter = request.table_name.as_deref().map(table_name);
        let after = match &request.exclusive_start_backup_arn {
            Some(arn) => Some(id_of(&call.scope, arn).ok_or_else(|| no_backup(arn))?),
            None => None,
        };
        let type_filter = request.backup_type.as_deref().unwrap_or("USER");
        let (mut range, mut summaries, mut last) =
            (RangeRequest::prefix(&backups(&call.scope), PAGE), Vec::new(), None);
        if let Some(after) = after {
            range.start = [backup_key(&call.scope, after), vec![0]].concat();
        }
        'pages: loop {
            let page = ctx.meta.range(range.clone(), call.deadline).await.map_err(from_meta)?;
            for entry in &page.entries {
                let backup: Backup = from_stored(&entry.value).map_err(AwsError::internal)?;
                let table = backup.source().map_err(AwsError::internal)?;
                let created = backup.created_unix_ms as f64 / 1_000.0;
                let fits = backup.state != State::Deleted
                    && ["ALL", backup_type(&backup)].contains(&type_filter)
                    && table_filter.is_none_or(|name| name == table.name)
                    && request.time_range_lower_bound.is_none_or(|since| created >= since)
                    && request.time_range_upper_bound.is_none_or(|until| created < until);
                if !fits {
                    continue;
                }
                if summaries.len() == limit {
                    last = summaries.last().map(|summary: &Value| summary["BackupArn"].clone());
                    break 'pages;
                }
                let mut summary = details(&call.scope, &table, &backup);
                summary["TableName"] = json!(table.name);
                summary["TableId"] = json!(table.id.to_string());
                summary["TableArn"] = json!(table.arn());
                summaries.push(summary);
            }
            let (true, Some(end)) = (page.more, page.entries.last()) else { break };
            range.start = [&end.key[..], &[0]].concat();
        }
        let mut response = json!({"BackupSummaries": summaries});
        if let Some(last) = last {
            response["LastEvaluatedBackupArn"] = last;
        }
        Ok(response)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backups_arn_has_its_id() {
        let scope = Scope::new("111122223333".parse().unwrap(), "us-east-1".parse().unwrap());
        let arn = arn_of(&scope, "t", "01489602797149-73d8d5bc");
        assert_eq!(id_of(&scope, &arn), Some("01489602797149-73d8d5bc"));
        let foreign = arn.replace("111122223333", "999999999999");
        for wrong in [&*foreign, "", &arn_of(&scope, "", "1"), &arn_of(&scope, "t", "1/2")] {
            assert_eq!(id_of(&scope, wrong), None, "{wrong}");
        }
    }
}
