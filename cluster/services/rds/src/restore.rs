//! RestoreDBInstanceFromDBSnapshot, RestoreDBInstanceToPointInTime: new instances that begin with a backup.

use crate::instances::{Wishes, already_exists};
use crate::parameters::{self, Further};
use crate::prelude::*;
use crate::snapshots::SnapshotRecord;
use breakwater_failover::Group;
use breakwater_sql_contract::{ARCHIVES, ArchiveRecord, BackupRecord, NodeRequest, NodeResponse, Restore, RestoreLog};
use breakwater_types::rfc3339;
use std::collections::BTreeMap;
use std::time::Duration;

/// What was written until now may have to be kept first.
const ARCHIVE_MAX: Duration = Duration::from_secs(20);

/// What both requests have.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Target {
    availability_zone: Option<String>,
    #[serde(default)]
    tags: Vec<Tag>,
    #[serde(flatten)]
    wishes: Wishes,
    #[serde(flatten)]
    further: Further,
}

impl Target {
    fn check(&self) -> Result<(), AwsError> {
        self.wishes.check()?;
        self.further.check_copy()?;
        if self.wishes.master_user_password.is_some() {
            return Err(invalid_combination("The master password is the snapshot's: ModifyDBInstance changes it."));
        }
        add_tags(&mut BTreeMap::new(), &self.tags)
    }

    async fn create(
        &self,
        ctx: &Context,
        call: &Call,
        name: &str,
        from: SnapshotRecord,
        restore: Restore,
    ) -> Result<Value, AwsError> {
        if ctx.instance(call, name).await?.is_some() {
            return Err(already_exists());
        }
        let copies = if self.wishes.multi_az == Some(true) { 2 } else { 1 };
        // Its files are read by each minor version.
        let major = from.version.split('.').next();
        let (nodes, version) = ctx.hosts.choose(major, copies, self.availability_zone.as_deref(), &[]).await?;
        let primary = nodes.first().cloned().ok_or_else(|| AwsError::internal("no host was chosen"))?;
        let mut instance = InstanceRecord {
            class: from.class,
            storage_gb: from.storage_gb,
            storage_type: from.storage_type,
            parameter_group: from.parameter_group,
            ..InstanceRecord::new(&name_of(name), ctx.clock.unix_ms())
        };
        self.wishes.apply(&mut instance);
        add_tags(&mut instance.tags, &self.tags)?;
        let settings = ctx.join_groups(call, &mut instance, &self.further, &version).await?;
        let database = DatabaseRecord {
            id: instance.id.clone(),
            number: 0,
            version,
            group: Group::new(primary),
            nodes,
            source: None,
            master: from.master,
            database: from.database,
            settings,
            is_stopped: false,
            is_deleted: false,
            restarts: 0,
            restarted: 0,
            failover_requested: false,
            owner: instance_key(&call.scope, &instance.name),
            is_archived: instance.backup_days > 0,
            restore: Some(restore),
            restore_failed: false,
            final_backup: None,
            iam_auth_enabled: self.further.iam == Some(true),
            secret: None,
            is_full: false,
            fault: None,
        };
        ctx.create(call, &instance, &database, &[]).await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct FromSnapshotRequest {
    #[serde(rename = "DBInstanceIdentifier")]
    name: String,
    #[serde(rename = "DBSnapshotIdentifier")]
    snapshot: String,
    #[serde(flatten)]
    target: Target,
}

pub struct RestoreDBInstanceFromDBSnapshot;

impl OnResource for RestoreDBInstanceFromDBSnapshot {
    type Context = Context;
    type Request = FromSnapshotRequest;
    const NAME: &'static str = "RestoreDBInstanceFromDBSnapshot";
    const ACTION: &'static str = "rds:RestoreDBInstanceFromDBSnapshot";
    const ACCESS: Access = Access::Write;
    const KIND: Kind = SNAPSHOT;

    fn named(request: &FromSnapshotRequest) -> &str {
        &request.snapshot
    }

    fn makes(request: &FromSnapshotRequest) -> Option<(Kind, &str)> {
        Some((INSTANCE, &request.name))
    }

    fn tags(request: &FromSnapshotRequest) -> Option<&[Tag]> {
        Some(&request.target.tags)
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: FromSnapshotRequest) -> Result<Value, AwsError> {
        parameters::name("DBInstanceIdentifier", &request.name)?;
        request.target.check()?;
        let (snapshot, backup) = ctx.whole_snapshot(call, &request.snapshot).await?;
        let restore = Restore { backup: backup.record.id, log: None };
        request.target.create(ctx, call, &request.name, snapshot, restore).await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ToTimeRequest {
    #[serde(rename = "SourceDBInstanceIdentifier")]
    source: String,
    #[serde(rename = "TargetDBInstanceIdentifier")]
    name: String,
    /// In seconds.
    restore_time: Option<f64>,
    #[serde(default)]
    use_latest_restorable_time: bool,
    #[serde(flatten)]
    target: Target,
}

/// Of an instance's automated backups the last one that had ended at that time.
pub fn base(
    snapshots: &[SnapshotRecord],
    backups: &BTreeMap<String, BackupRecord>,
    database: &str,
    at_unix_ms: i64,
) -> Option<SnapshotRecord> {
    let ended = |snapshot: &SnapshotRecord| Some(backups.get(&snapshot.backup)?.completed()?.completed_unix_ms);
    let its = snapshots.iter().filter(|snapshot| snapshot.is_automated && snapshot.database_id == database);
    its.filter(|snapshot| ended(snapshot).is_some_and(|ended| ended <= at_unix_ms))
        .max_by_key(|snapshot| ended(snapshot))
        .cloned()
}

/// How far a backup can be rolled forward, if a gap in the archived log limits that.
fn limit(backups: &BTreeMap<String, BackupRecord>, snapshot: &SnapshotRecord) -> Option<ArchiveRecord> {
    backups.get(&snapshot.backup)?.wal_end.clone()
}

pub struct RestoreDBInstanceToPointInTime;

impl OnResource for RestoreDBInstanceToPointInTime {
    type Context = Context;
    type Request = ToTimeRequest;
    const NAME: &'static str = "RestoreDBInstanceToPointInTime";
    const ACTION: &'static str = "rds:RestoreDBInstanceToPointInTime";
    const ACCESS: Access = Access::Write;
    const KIND: Kind = INSTANCE;

    fn named(request: &ToTimeRequest) -> &str {
        &request.source
    }

    fn makes(request: &ToTimeRequest) -> Option<(Kind, &str)> {
        Some((INSTANCE, &request.name))
    }

    fn tags(request: &ToTimeRequest) -> Option<&[Tag]> {
        Some(&request.target.tags)
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ToTimeRequest) -> Result<Value, AwsError> {
        parameters::name("TargetDBInstanceIdentifier", &request.name)?;
        request.target.check()?;
        let asked = request.restore_time.map(|seconds| (seconds * 1_000.0) as i64);
        if asked.is_some() == request.use_latest_restorable_time {
            return Err(invalid_combination("Either RestoreTime or UseLatestRestorableTime must be specified."));
        }
        let source = ctx.named(call, &request.source).await?;
        let (instance, Some(database)) = (source.instance.record, source.database) else {
            return Err(invalid_state("The source is being deleted."));
        };
        if instance.backup_days == 0 {
            let message = format!("Automated backups are not enabled for the DB instance {}.", instance.name);
            return Err(AwsError::client("PointInTimeRestoreNotEnabled", message));
        }
        let question = NodeRequest::Archive { id: database.record.id.clone() };
        let kept = match ctx.hosts.ask(&database.record.group.primary, &question, ARCHIVE_MAX).await {
            Ok(NodeResponse::Archived(kept)) => Some(kept),
            Ok(_) => None,
            Err(why) => {
                tracing::warn!(database = database.record.id, why, "a restore goes by what is kept of a log already");
                let known = ctx.store().all_with_names::<ArchiveRecord>(call, ARCHIVES).await?;
                known.into_iter().find(|(id, _)| *id == database.record.id).map(|(_, kept)| kept)
            }
        };
        let kept = kept.ok_or_else(|| invalid_state("Nothing is kept of the instance's log yet."))?;
        let backups: Vec<BackupRecord> = ctx.store().all(call, breakwater_sql_contract::BACKUPS).await?;
        let backups = backups.into_iter().map(|backup| (backup.id.clone(), backup)).collect();
        let snapshots: Vec<SnapshotRecord> = ctx.list(call).await?;
        let newest = base(&snapshots, &backups, &database.record.id, kept.until_unix_ms);
        let latest = newest.and_then(|newest| limit(&backups, &newest)).as_ref().unwrap_or(&kept).until_unix_ms;
        let at = asked.unwrap_or(latest);
        if at > latest {
            return Err(invalid_parameter(format!(
                "The specified instance cannot be restored to a time later than {}.",
                rfc3339(latest.div_euclid(1_000))
            )));
        }
        let Some(base) = base(&snapshots, &backups, &database.record.id, at) else {
            return Err(invalid_parameter(
                "The specified instance cannot be restored to a time before its first backup had ended.",
            ));
        };
        let kept = limit(&backups, &base).unwrap_or(kept);
        if at > kept.until_unix_ms {
            return Err(invalid_parameter(format!(
                "The specified instance cannot be restored to that time: its log is missing from {} until its next backup.",
                rfc3339(kept.until_unix_ms.div_euclid(1_000))
            )));
        }
        let log = RestoreLog { database: database.record.id.clone(), until_unix_ms: at, end: kept.position };
        let restore = Restore { backup: base.backup.clone(), log: Some(log) };
        // What isn't data is the instance's of today.
        let from = SnapshotRecord {
            class: instance.class,
            storage_gb: instance.storage_gb,
            storage_type: instance.storage_type,
            parameter_group: instance.parameter_group,
            master: database.record.master,
            ..base
        };
        request.target.create(ctx, call, &request.name, from, restore).await
    }
}
