//! The calls that create or change DB instances and DB snapshots.

use super::request::*;
use crate::prelude::*;
use crate::proactive::new_resources::{self, change_database, default_database, is_true, key_arn};
use crate::proactive::resource::{DATABASE, DATABASE_SNAPSHOT, Resource, elements, tags_in, text};

pub const OPERATIONS: &[(&str, Propose)] = &[
    ("AddTagsToResource", |request| Box::pin(retag(request))),
    ("CopyDBSnapshot", |request| Box::pin(copy_snapshot(request))),
    ("CreateDBInstance", |request| Box::pin(create(request))),
    ("CreateDBInstanceReadReplica", |request| Box::pin(create_replica(request))),
    ("CreateDBSnapshot", |request| Box::pin(create_snapshot(request))),
    ("ModifyDBInstance", |request| Box::pin(modify(request))),
    ("ModifyDBSnapshotAttribute", |request| Box::pin(share_snapshot(request))),
    ("PromoteReadReplica", |request| Box::pin(promote(request))),
    ("RemoveTagsFromResource", |request| Box::pin(retag(request))),
    ("RestoreDBInstanceFromDBSnapshot", |request| Box::pin(restore_snapshot(request))),
    ("RestoreDBInstanceToPointInTime", |request| Box::pin(restore_to_time(request))),
];

/// What every copy of a database has from its source.
const INHERITED: &[&str] = &[
    "AllocatedStorage",
    "DBInstanceClass",
    "DBName",
    "DBParameterGroups",
    "EngineVersion",
    "KmsKeyId",
    "MasterUsername",
    "StorageEncrypted",
    "StorageType",
];
const BACKUPS: Deferred = Deferred { rules: &["DB_INSTANCE_BACKUP_ENABLED"], names: &["backupRetentionPeriod"] };
const MONITORING: Deferred =
    Deferred { rules: &["RDS_ENHANCED_MONITORING_ENABLED"], names: &["monitoringInterval", "monitoringRoleArn"] };
const MANAGED_PASSWORD: Deferred = Deferred { rules: &[], names: &["masterUserSecret"] };
const STANDBY: Deferred = Deferred { rules: &["RDS_MULTI_AZ_SUPPORT"], names: &["multiAZ"] };

/// With a marker, a listing doesn't wait for a resource that is being created.
async fn describe(request: &Request<'_>, kind: &'static str, name: &str) -> Result<Resource, Undetermined> {
    let (operation, member, pointer) = match kind {
        DATABASE => ("DescribeDBInstances", "DBInstanceIdentifier", "/DBInstances/0"),
        _ => ("DescribeDBSnapshots", "DBSnapshotIdentifier", "/DBSnapshots/0"),
    };
    let description = request.get(operation, json!({member: name, "Marker": ""}), pointer).await?;
    let tags = description["TagList"].clone();
    Ok(Resource::new(kind, description).with_tags(&tags))
}

/// Describes the source of a replica or of a snapshot's copy. One in another account or Region may be unreadable from
/// here, so it is assumed to have only what the request implies: RDS requires a key if the source is encrypted.
async fn describe_source(request: &Request<'_>, kind: &'static str, name: &str) -> Result<Resource, Undetermined> {
    let is_foreign = name.starts_with("arn:") && !name.starts_with(&request.scope().arn("rds", ""));
    match describe(request, kind, name).await {
        Err(Undetermined::Missing) if is_foreign => {
            let mut source = Resource::new(kind, json!({"DBInstanceIdentifier": name, "Engine": "postgres"}));
            if text(&request.input["KmsKeyId"]).is_some() {
                source.set("StorageEncrypted", &true.into());
                source.set("KmsKeyId", &key_arn(request.scope(), &request.input["KmsKeyId"], "rds"));
            }
            Ok(source)
        }
        described => described,
    }
}

async fn create(request: &Request<'_>) -> Proposal {
    Ok(vec![Transition::creation(new_resources::database(request.scope(), request.input))])
}

fn copy_of(request: &Request<'_>, name_member: &str, source: &Resource) -> Resource {
    let mut copy = default_database(request.scope(), request.text(name_member), &request.input["Tags"]);
    copy.copy(&source.description, INHERITED);
    copy.set("StorageEncrypted", &source.description["Encrypted"]);
    copy
}

async fn create_replica(request: &Request<'_>) -> Proposal {
    let source = describe_source(request, DATABASE, request.text("SourceDBInstanceIdentifier")).await?;
    let mut replica = copy_of(request, "DBInstanceIdentifier", &source);
    let members = ["AutoMinorVersionUpgrade", "DBSubnetGroup", "IAMDatabaseAuthenticationEnabled", "VpcSecurityGroups"];
    replica.copy(&source.description, &members);
    replica.set("BackupRetentionPeriod", &0.into());
    replica.set("ReadReplicaSourceDBInstanceIdentifier", &source.description["DBInstanceIdentifier"]);
    change_database(&mut replica, request.input);
    Ok(vec![Transition::creation(replica).deferring(&[BACKUPS, MANAGED_PASSWORD, STANDBY])])
}

fn restore(request: &Request<'_>, name_member: &str, source: &Resource) -> Vec<Transition> {
    let mut restored = copy_of(request, name_member, source);
    change_database(&mut restored, request.input);
    vec![Transition::creation(restored).deferring(match request.input["BackupRetentionPeriod"] {
        // Older clients lack this parameter, and set the period afterwards.
        Value::Null => &[BACKUPS, MANAGED_PASSWORD, MONITORING],
        _ => &[MANAGED_PASSWORD, MONITORING],
    })]
}

async fn restore_snapshot(request: &Request<'_>) -> Proposal {
    let source = describe(request, DATABASE_SNAPSHOT, request.text("DBSnapshotIdentifier")).await?;
    Ok(restore(request, "DBInstanceIdentifier", &source))
}

async fn restore_to_time(request: &Request<'_>) -> Proposal {
    let source = describe(request, DATABASE, request.text("SourceDBInstanceIdentifier")).await?;
    Ok(restore(request, "TargetDBInstanceIdentifier", &source))
}

async fn modify(request: &Request<'_>) -> Proposal {
    let database = describe(request, DATABASE, request.text("DBInstanceIdentifier")).await?;
    Ok(vec![Transition::change(database, |database| change_database(database, request.input))])
}

async fn promote(request: &Request<'_>) -> Proposal {
    let replica = describe(request, DATABASE, request.text("DBInstanceIdentifier")).await?;
    Ok(vec![Transition::change(replica, |database| {
        database.remove("ReadReplicaSourceDBInstanceIdentifier");
        database.set("BackupRetentionPeriod", &1.into());
        database.copy(request.input, &["BackupRetentionPeriod", "PreferredBackupWindow"]);
    })])
}

/// The source is an instance or another snapshot.
fn snapshot_of(request: &Request<'_>, name_member: &str, source: &Resource, copies_tags: bool) -> Resource {
    let name = request.text(name_member).to_lowercase();
    let description = json!({"DBSnapshotIdentifier": name, "Status": "available", "SnapshotType": "manual",
        "DBSnapshotArn": request.scope().arn("rds", &format!("snapshot:{name}")), "Encrypted": false});
    let mut snapshot = Resource::new(DATABASE_SNAPSHOT, description);
    let members = ["AllocatedStorage", "DBInstanceIdentifier", "DbiResourceId", "Encrypted", "Engine", "EngineVersion"];
    snapshot.copy(&source.description, &members);
    snapshot.copy(&source.description, &["KmsKeyId", "MasterUsername", "StorageType"]);
    snapshot.set("Encrypted", &source.description["StorageEncrypted"]);
    if copies_tags {
        snapshot.tags.clone_from(&source.tags);
    }
    snapshot.tags.extend(tags_in(&request.input["Tags"]));
    snapshot
}

async fn create_snapshot(request: &Request<'_>) -> Proposal {
    let source = describe(request, DATABASE, request.text("DBInstanceIdentifier")).await?;
    let copies_tags = is_true(&source.description["CopyTagsToSnapshot"]);
    let snapshot = snapshot_of(request, "DBSnapshotIdentifier", &source, copies_tags);
    // The way to encrypt a database is to copy its unencrypted snapshot.
    const ENCRYPTION: Deferred = Deferred { rules: &["RDS_SNAPSHOT_ENCRYPTED"], names: &["encrypted", "kmsKeyId"] };
    Ok(vec![Transition::creation(snapshot).deferring(&[ENCRYPTION])])
}

async fn copy_snapshot(request: &Request<'_>) -> Proposal {
    let source = describe_source(request, DATABASE_SNAPSHOT, request.text("SourceDBSnapshotIdentifier")).await?;
    let mut copy = snapshot_of(request, "TargetDBSnapshotIdentifier", &source, is_true(&request.input["CopyTags"]));
    if text(&request.input["KmsKeyId"]).is_some() {
        copy.set("Encrypted", &true.into());
        copy.set("KmsKeyId", &key_arn(request.scope(), &request.input["KmsKeyId"], "rds"));
    }
    Ok(vec![Transition::creation(copy)])
}

async fn share_snapshot(request: &Request<'_>) -> Proposal {
    const OPERATION: &str = "DescribeDBSnapshotAttributes";
    const VALUES: &str = "/DBSnapshotAttributesResult/DBSnapshotAttributes/0/AttributeValues";
    let name = request.text("DBSnapshotIdentifier");
    let mut snapshot = describe(request, DATABASE_SNAPSHOT, name).await?;
    let mut attributes = request.get(OPERATION, json!({"DBSnapshotIdentifier": name}), "").await?;
    snapshot.settings.insert(OPERATION, attributes.clone());
    if let Some(values) = attributes.pointer_mut(VALUES) {
        let all = elements(values).iter().chain(elements(&request.input["ValuesToAdd"]));
        *values = all.filter(|value| !elements(&request.input["ValuesToRemove"]).contains(value)).cloned().collect();
    }
    Ok(vec![Transition::change(snapshot, |snapshot| drop(snapshot.settings.insert(OPERATION, attributes)))])
}

async fn retag(request: &Request<'_>) -> Proposal {
    let kind = match type_in(request.tagged_arn()) {
        "db" => DATABASE,
        "snapshot" => DATABASE_SNAPSHOT,
        _ => return Ok(Vec::new()),
    };
    let resource = describe(request, kind, request.tagged_arn()).await?;
    Ok(vec![Transition::change(resource, |resource| request.retag(&mut resource.tags))])
}
