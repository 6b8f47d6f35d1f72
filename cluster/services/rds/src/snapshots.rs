//! Snapshots: CreateDBSnapshot, CopyDBSnapshot, DescribeDBSnapshots, DeleteDBSnapshot. What is in one is a backup, which the host of
//! the instance's primary makes ([`breakwater_sql_contract::BackupRecord`]); copies share it.

use crate::parameters;
use crate::prelude::*;
use breakwater_meta::{Compare, Op};
use breakwater_resources::{Versioned, seconds};
use breakwater_resources::{listed, name_with_time};
use breakwater_sql_contract::{AUTOMATED, BackupRecord, BackupState, Master, Restore, backup_key};
use breakwater_types::Scope;
use serde::Serialize;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// A question about one that is being made is answered when it is whole, or after so long.
const NEWS_MAX: Duration = Duration::from_secs(6);
const NEWS_EVERY: Duration = Duration::from_millis(200);

/// With what its instance was. It may get fields at its end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotRecord {
    pub name: String,
    /// The backup's id.
    pub backup: String,
    pub created_unix_ms: i64,
    pub is_automated: bool,
    pub instance: String,
    /// Of its database.
    pub database_id: String,
    pub instance_created_unix_ms: i64,
    pub class: String,
    pub storage_gb: u32,
    pub storage_type: String,
    pub version: String,
    pub master: Master,
    pub database: Option<String>,
    pub parameter_group: String,
    pub tags: BTreeMap<String, String>,
    /// The name of the one that it is a copy of.
    pub source: Option<String>,
}

impl Resource for SnapshotRecord {
    const KIND: Kind = SNAPSHOT;

    fn tags(&mut self) -> &mut BTreeMap<String, String> {
        &mut self.tags
    }
}

/// Of an instance as it is now, with the backup that it needs.
pub fn snapshot(
    scope: &Scope,
    name: String,
    now_unix_ms: i64,
    instance: &InstanceRecord,
    database: &DatabaseRecord,
) -> (SnapshotRecord, BackupRecord) {
    let backup = BackupRecord {
        id: format!("{:032x}", rand::random::<u128>()),
        database: database.id.clone(),
        state: BackupState::Requested,
        owners: vec![SNAPSHOT.key(scope, &name)],
        as_of: None,
        wal_end: None,
    };
    let snapshot = SnapshotRecord {
        is_automated: name.starts_with(AUTOMATED),
        name,
        backup: backup.id.clone(),
        created_unix_ms: now_unix_ms,
        instance: instance.name.clone(),
        database_id: database.id.clone(),
        instance_created_unix_ms: instance.created_unix_ms,
        class: instance.class.clone(),
        storage_gb: instance.storage_gb,
        storage_type: instance.storage_type.clone(),
        version: database.version.clone(),
        master: database.master.clone(),
        database: database.database.clone(),
        parameter_group: instance.parameter_group.clone(),
        tags: if instance.copies_tags { instance.tags.clone() } else { BTreeMap::new() },
        source: None,
    };
    (snapshot, backup)
}

/// As `rds:orders-2026-12-21-03-00`.
pub fn automated_name(instance: &str, now_unix_ms: i64) -> String {
    name_with_time(&format!("{AUTOMATED}{instance}"), now_unix_ms)
}

/// What writes both.
pub fn writes(scope: &Scope, snapshot: &SnapshotRecord, backup: &BackupRecord) -> Result<Vec<Op>, AwsError> {
    Ok(vec![put(SNAPSHOT.key(scope, &snapshot.name), snapshot)?, put(backup_key(&backup.id), backup)?])
}

/// Of an instance whose backups are kept, from its beginning on.
pub fn first_backup(
    scope: &Scope,
    now_unix_ms: i64,
    instance: &InstanceRecord,
    database: &DatabaseRecord,
) -> Result<Vec<Op>, AwsError> {
    let name = automated_name(&instance.name, now_unix_ms);
    let (snapshot, backup) = snapshot(scope, name, now_unix_ms, instance, database);
    writes(scope, &snapshot, &backup)
}

fn status(backup: Option<&BackupRecord>) -> &'static str {
    match backup.map(|backup| &backup.state) {
        Some(BackupState::Requested) => "creating",
        Some(BackupState::Complete(_)) => "available",
        Some(BackupState::Failed(_)) | None => "failed",
    }
}

fn shown(scope: &Scope, snapshot: &SnapshotRecord, backup: Option<&BackupRecord>) -> Value {
    let status = status(backup);
    let whole = backup.and_then(BackupRecord::completed);
    let family = snapshot.version.split('.').next().unwrap_or_default();
    let mut shown = json!({
        "DBSnapshotIdentifier": snapshot.name,
        "DBInstanceIdentifier": snapshot.instance,
        "Engine": "postgres",
        "EngineVersion": snapshot.version,
        "AllocatedStorage": snapshot.storage_gb,
        "StorageType": snapshot.storage_type,
        "Status": status,
        "Port": 0,
        "PercentProgress": if whole.is_some() { 100 } else { 0 },
        "InstanceCreateTime": seconds(snapshot.instance_created_unix_ms),
        "MasterUsername": snapshot.master.name,
        "LicenseModel": "postgresql-license",
        "SnapshotType": if snapshot.is_automated { "automated" } else { "manual" },
        "OptionGroupName": format!("default:postgres-{family}"),
        "Encrypted": false,
        "DBSnapshotArn": SNAPSHOT.arn(scope, &snapshot.name).to_string(),
        "IAMDatabaseAuthenticationEnabled": false,
        "DbiResourceId": snapshot.database_id,
        "SnapshotTarget": "region",
        "TagList": listed(&snapshot.tags),
    });
    if let Some(whole) = whole {
        shown["SnapshotCreateTime"] = seconds(snapshot.created_unix_ms.max(whole.completed_unix_ms));
        shown["OriginalSnapshotCreateTime"] = seconds(whole.completed_unix_ms);
    }
    if let Some(source) = &snapshot.source {
        shown["SourceDBSnapshotIdentifier"] = SNAPSHOT.arn(scope, source).to_string().into();
    }
    shown
}

fn already_exists(name: &str) -> AwsError {
    let message = format!("Cannot create the snapshot because a snapshot with the identifier {name} already exists.");
    AwsError::client("DBSnapshotAlreadyExists", message)
}

impl Context {
    pub async fn backup(&self, call: &Call, id: &str) -> Result<Option<Versioned<BackupRecord>>, AwsError> {
        self.store().find(call, backup_key(id)).await
    }

    /// A snapshot that can be restored, with its backup.
    pub async fn whole_snapshot(
        &self,
        call: &Call,
        named: &str,
    ) -> Result<(SnapshotRecord, Versioned<BackupRecord>), AwsError> {
        let snapshot = self.existing::<SnapshotRecord>(call, named).await?.record;
        match self.backup(call, &snapshot.backup).await? {
            Some(backup) if backup.record.completed().is_some() => Ok((snapshot, backup)),
            backup => {
                let status = status(backup.as_ref().map(|found| &found.record));
                let message = format!("Snapshot {} is not in available state: it is {status}.", snapshot.name);
                Err(AwsError::client("InvalidDBSnapshotState", message))
            }
        }
    }

    /// A new one that a person names.
    #[breakwater_build::boxed]
    pub async fn plan_snapshot(
        &self,
        call: &Call,
        name: &str,
        tags: Option<&BTreeMap<String, String>>,
        instance: &InstanceRecord,
        database: &DatabaseRecord,
    ) -> Result<(SnapshotRecord, BackupRecord, Compare, Vec<Op>), AwsError> {
        if self.resource::<SnapshotRecord>(call, name).await?.is_some() {
            return Err(already_exists(name));
        }
        let (mut snapshot, backup) = snapshot(&call.scope, name_of(name), self.clock.unix_ms(), instance, database);
        if let Some(tags) = tags {
            snapshot.tags.extend(tags.clone());
        }
        let is_new = Compare::Absent(SNAPSHOT.key(&call.scope, name));
        let ops = writes(&call.scope, &snapshot, &backup)?;
        Ok((snapshot, backup, is_new, ops))
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct CreateRequest {
    #[serde(rename = "DBSnapshotIdentifier")]
    name: String,
    #[serde(rename = "DBInstanceIdentifier")]
    instance: String,
    #[serde(default)]
    tags: Vec<Tag>,
}

pub struct CreateDBSnapshot;

impl OnResource for CreateDBSnapshot {
    type Context = Context;
    type Request = CreateRequest;
    const NAME: &'static str = "CreateDBSnapshot";
    const ACTION: &'static str = "rds:CreateDBSnapshot";
    const ACCESS: Access = Access::Write;
    const KIND: Kind = INSTANCE;

    fn named(request: &CreateRequest) -> &str {
        &request.instance
    }

    fn tags(request: &CreateRequest) -> Option<&[Tag]> {
        Some(&request.tags)
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: CreateRequest) -> Result<Value, AwsError> {
        let name = parameters::name("DBSnapshotIdentifier", &request.name)?;
        let mut tags = BTreeMap::new();
        add_tags(&mut tags, &request.tags)?;
        let (_, database) = ctx.named(call, &request.instance).await?.available()?;
        let as_of = ctx.mark_snapshot_time(call, &database.record).await?;
        let plan = || async {
            let (instance, database) = ctx.named(call, &request.instance).await?.available()?;
            if instance.record.source.is_some() {
                return Err(invalid_state("Snapshots of read replicas aren't available in this region yet."));
            }
            let planned = ctx.plan_snapshot(call, &name, Some(&tags), &instance.record, &database.record).await?;
            let (snapshot, mut backup, is_new, _) = planned;
            // The instance may have been replaced by one of the same name.
            let is_its_log = |from: &Restore| from.log.as_ref().is_some_and(|log| log.database == backup.database);
            backup.as_of = as_of.clone().filter(is_its_log);
            let response = json!({"DBSnapshot": shown(&call.scope, &snapshot, Some(&backup))});
            let ops = writes(&call.scope, &snapshot, &backup)?;
            Ok(Change { compares: vec![instance.unchanged(), is_new], ops, response })
        };
        let response = ctx.commit(call, plan).await?;
        if as_of.is_none() {
            ctx.wait_for_copy(call, &name).await;
        }
        Ok(response)
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct CopyRequest {
    #[serde(rename = "SourceDBSnapshotIdentifier")]
    source: String,
    #[serde(rename = "TargetDBSnapshotIdentifier")]
    target: String,
    copy_tags: Option<bool>,
    kms_key_id: Option<String>,
    #[serde(default)]
    tags: Vec<Tag>,
}

pub struct CopyDBSnapshot;

impl OnResource for CopyDBSnapshot {
    type Context = Context;
    type Request = CopyRequest;
    const NAME: &'static str = "CopyDBSnapshot";
    const ACTION: &'static str = "rds:CopyDBSnapshot";
    const ACCESS: Access = Access::Write;
    const KIND: Kind = SNAPSHOT;

    fn named(request: &CopyRequest) -> &str {
        &request.source
    }

    fn tags(request: &CopyRequest) -> Option<&[Tag]> {
        Some(&request.tags)
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: CopyRequest) -> Result<Value, AwsError> {
        if request.kms_key_id.is_some() {
            return Err(invalid_combination("Encrypted copies (KmsKeyId) aren't available in this region yet."));
        }
        let name = parameters::name("TargetDBSnapshotIdentifier", &request.target)?;
        ctx.commit(call, || async {
            let (source, mut backup) = ctx.whole_snapshot(call, &request.source).await?;
            if ctx.resource::<SnapshotRecord>(call, &name).await?.is_some() {
                return Err(already_exists(&name));
            }
            let at = SNAPSHOT.key(&call.scope, &name);
            let mut copy = SnapshotRecord {
                name: name.clone(),
                created_unix_ms: ctx.clock.unix_ms(),
                is_automated: false,
                source: Some(source.name.clone()),
                ..source
            };
            if request.copy_tags != Some(true) {
                copy.tags.clear();
            }
            add_tags(&mut copy.tags, &request.tags)?;
            backup.record.owners.push(at.clone());
            let response = json!({"DBSnapshot": shown(&call.scope, &copy, Some(&backup.record))});
            let compares = vec![backup.unchanged(), Compare::Absent(at.clone())];
            Ok(Change { compares, ops: vec![put(at, &copy)?, backup.put()?], response })
        })
        .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DeleteRequest {
    #[serde(rename = "DBSnapshotIdentifier")]
    name: String,
}

pub struct DeleteDBSnapshot;

impl OnResource for DeleteDBSnapshot {
    type Context = Context;
    type Request = DeleteRequest;
    const NAME: &'static str = "DeleteDBSnapshot";
    const ACTION: &'static str = "rds:DeleteDBSnapshot";
    const ACCESS: Access = Access::Write;
    const KIND: Kind = SNAPSHOT;

    fn named(request: &DeleteRequest) -> &str {
        &request.name
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DeleteRequest) -> Result<Value, AwsError> {
        ctx.commit(call, || async {
            let found = ctx.existing::<SnapshotRecord>(call, &request.name).await?;
            let wrong = |what: &str| Err(AwsError::client("InvalidDBSnapshotState", what.to_owned()));
            if found.record.is_automated {
                return wrong("Only manual snapshots may be deleted.");
            }
            // Its backup goes once nothing names it.
            let backup = ctx.backup(call, &found.record.backup).await?;
            if backup.as_ref().is_some_and(|backup| backup.record.state == BackupState::Requested) {
                return wrong("The snapshot is being created.");
            }
            let mut gone = shown(&call.scope, &found.record, backup.as_ref().map(|found| &found.record));
            gone["Status"] = "deleted".into();
            Ok(Change {
                compares: vec![found.unchanged()],
                ops: vec![found.delete()],
                response: json!({"DBSnapshot": gone}),
            })
        })
        .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DescribeRequest {
    #[serde(rename = "DBSnapshotIdentifier")]
    name: Option<String>,
    #[serde(rename = "DBInstanceIdentifier")]
    instance: Option<String>,
    dbi_resource_id: Option<String>,
    snapshot_type: Option<String>,
    #[serde(default)]
    filters: Vec<parameters::Filter>,
    max_records: Option<usize>,
    marker: Option<String>,
}

impl DescribeRequest {
    fn matches(&self, snapshot: &SnapshotRecord) -> bool {
        let is_kind = match self.snapshot_type.as_deref() {
            Some("automated") => snapshot.is_automated,
            Some("manual") => !snapshot.is_automated,
            // Of others' snapshots none is shared.
            Some(_) => false,
            None => true,
        };
        let filtered = self.filters.iter().all(|filter| match filter.name.as_str() {
            "db-instance-id" => filter.has_name(&snapshot.instance),
            "db-snapshot-id" => filter.has_name(&snapshot.name),
            "dbi-resource-id" => filter.has(&snapshot.database_id),
            "engine" => filter.has("postgres"),
            "snapshot-type" => filter.has(if snapshot.is_automated { "automated" } else { "manual" }),
            _ => false,
        });
        let is_of = self.instance.as_ref().is_none_or(|named| name_of(named) == snapshot.instance);
        is_kind && filtered && is_of && self.dbi_resource_id.as_ref().is_none_or(|id| *id == snapshot.database_id)
    }
}

pub struct DescribeDBSnapshots;

impl OnResource for DescribeDBSnapshots {
    type Context = Context;
    type Request = DescribeRequest;
    const NAME: &'static str = "DescribeDBSnapshots";
    const ACTION: &'static str = "rds:DescribeDBSnapshots";
    const ACCESS: Access = Access::List;
    const KIND: Kind = SNAPSHOT;

    fn named(request: &DescribeRequest) -> &str {
        request.name.as_deref().unwrap_or("*")
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DescribeRequest) -> Result<Value, AwsError> {
        parameters::known_filters(
            &request.filters,
            &["db-instance-id", "db-snapshot-id", "dbi-resource-id", "engine", "snapshot-type"],
        )?;
        let until = Instant::now() + NEWS_MAX;
        let (found, backups) = loop {
            let mut found = match &request.name {
                Some(name) => vec![ctx.existing::<SnapshotRecord>(call, name).await?.record],
                None => ctx.list(call).await?,
            };
            found.retain(|snapshot| request.matches(snapshot));
            let all: Vec<BackupRecord> = ctx.store().all(call, breakwater_sql_contract::BACKUPS).await?;
            let backups: BTreeMap<String, BackupRecord> =
                all.into_iter().map(|backup| (backup.id.clone(), backup)).collect();
            let is_new = |one: &SnapshotRecord| status(backups.get(&one.backup)) == "creating";
            if !matches!(&found[..], [one] if is_new(one)) || Instant::now() > until {
                break (found, backups);
            }
            tokio::time::sleep(NEWS_EVERY).await;
        };
        let named = found.into_iter().map(|snapshot| (snapshot.name.clone(), snapshot)).collect();
        let page = page(named, request.max_records, request.marker.as_deref())?;
        let shown = page.items.iter().map(|one| shown(&call.scope, one, backups.get(&one.backup)));
        Ok(paged("DBSnapshots", shown.collect(), page.next))
    }
}

#[derive(Deserialize)]
pub struct AttributesRequest {
    #[serde(rename = "DBSnapshotIdentifier")]
    name: String,
}

/// The accounts that a snapshot is shared with: an empty list, since sharing isn't supported yet.
pub struct DescribeDBSnapshotAttributes;

impl OnResource for DescribeDBSnapshotAttributes {
    type Context = Context;
    type Request = AttributesRequest;
    const NAME: &'static str = "DescribeDBSnapshotAttributes";
    const ACTION: &'static str = "rds:DescribeDBSnapshotAttributes";
    const ACCESS: Access = Access::List;
    const KIND: Kind = SNAPSHOT;

    fn named(request: &AttributesRequest) -> &str {
        &request.name
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: AttributesRequest) -> Result<Value, AwsError> {
        let found = ctx.existing::<SnapshotRecord>(call, &request.name).await?;
        Ok(json!({"DBSnapshotAttributesResult": {
            "DBSnapshotIdentifier": found.record.name,
            "DBSnapshotAttributes": [{"AttributeName": "restore", "AttributeValues": []}],
        }}))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn automated_snapshots_are_named_after_instance_and_time() {
        assert_eq!(automated_name("orders", 1_765_000_000_007), "rds:orders-2025-12-06-05-46");
    }
}
