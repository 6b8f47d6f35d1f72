//! Instances as answers have them, and RDS's errors.

use crate::context::Context;
use crate::health::status_infos;
use crate::record::InstanceRecord;
use crate::subnet_groups::SubnetGroupRecord;
use breakwater_aws::AwsError;
use breakwater_resources::listed;
use breakwater_resources::seconds;
use breakwater_sql_contract::{DatabaseRecord, FaultKind};
use breakwater_types::Scope;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// Of each answer's endpoint.
const HOSTED_ZONE: &str = "Z2R2ITUGPM61AM";

pub fn not_found(name: &str) -> AwsError {
    AwsError::new("DBInstanceNotFound", 404, format!("DBInstance {name} not found."))
}

pub fn invalid_parameter(message: impl Into<String>) -> AwsError {
    AwsError::client("InvalidParameterValue", message.into())
}

pub fn invalid_combination(message: impl Into<String>) -> AwsError {
    AwsError::client("InvalidParameterCombination", message.into())
}

pub fn invalid_state(message: impl Into<String>) -> AwsError {
    AwsError::client("InvalidDBInstanceState", message.into())
}

/// What an answer about an instance has from others.
pub struct Around {
    /// All of the account.
    pub instances: Vec<InstanceRecord>,
    /// By the database's id, up to when each can be restored.
    pub restorable: BTreeMap<String, i64>,
    pub subnet_groups: Vec<SubnetGroupRecord>,
}

impl Around {
    /// The names of an instance's read replicas.
    fn replicas(&self, name: &str) -> Vec<&str> {
        let its = self.instances.iter().filter(|other| other.source.as_deref() == Some(name) && !other.is_deleted);
        its.map(|replica| replica.name.as_str()).collect()
    }
}

pub fn status(instance: &InstanceRecord, database: Option<&DatabaseRecord>) -> &'static str {
    let Some(database) = database.filter(|database| !database.is_deleted && !instance.is_deleted) else {
        return "deleting";
    };
    let fault = database.fault.as_ref().map(|fault| fault.kind);
    match &database.group {
        _ if database.restore_failed => "incompatible-restore",
        _ if database.is_stopped => "stopped",
        _ if fault == Some(FaultKind::IncompatibleParameters) => "incompatible-parameters",
        _ if fault == Some(FaultKind::Failed) && !database.is_full => "failed",
        group if group.is_promoting && group.generation == 1 => "creating",
        group if group.is_promoting => "modifying",
        _ if database.is_full => "storage-full",
        _ if fault == Some(FaultKind::Down) => "rebooting",
        _ if database.restarted != database.restarts || database.failover_requested => "rebooting",
        _ => "available",
    }
}

pub fn description(
    ctx: &Context,
    scope: &Scope,
    instance: &InstanceRecord,
    database: Option<&DatabaseRecord>,
    around: &Around,
) -> Value {
    let version = database.map_or("", |database| database.version.as_str());
    let family = version.split('.').next().unwrap_or_default();
    let parameters = match instance.parameter_group.as_str() {
        "" => format!("default.postgres{family}"),
        named => named.to_owned(),
    };
    let zone = |node| ctx.hosts.zone_of(node).map(|zone| zone.to_string());
    let status = status(instance, database);
    let mut shown = json!({
        "DBInstanceIdentifier": instance.name,
        "DBInstanceClass": instance.class,
        "Engine": "postgres",
        "EngineVersion": version,
        "DBInstanceStatus": status,
        "AllocatedStorage": instance.storage_gb,
        "StorageType": instance.storage_type,
        "StorageEncrypted": false,
        "InstanceCreateTime": seconds(instance.created_unix_ms),
        "PreferredBackupWindow": instance.backup_window,
        "PreferredMaintenanceWindow": instance.maintenance_window,
        "BackupRetentionPeriod": instance.backup_days,
        "BackupTarget": "region",
        "DBSecurityGroups": [],
        "VpcSecurityGroups": [],
        "DBParameterGroups": [
            {"DBParameterGroupName": parameters,
             "ParameterApplyStatus": if instance.has_pending { "pending-reboot" } else { "in-sync" }}
        ],
        "OptionGroupMemberships": [{"OptionGroupName": format!("default:postgres-{family}"), "Status": "in-sync"}],
        "PendingModifiedValues": {},
        "MultiAZ": instance.multi_az,
        "AutoMinorVersionUpgrade": instance.auto_minor,
        "LicenseModel": "postgresql-license",
        "PubliclyAccessible": instance.is_public,
        "CopyTagsToSnapshot": instance.copies_tags,
        "DeletionProtection": instance.deletion_protection,
        "DbInstancePort": 0,
        "DbiResourceId": instance.id,
        "CACertificateIdentifier": "rds-ca-rsa2048-g1",
        "DBInstanceArn": scope.arn("rds", &format!("db:{}", instance.name)),
        "IAMDatabaseAuthenticationEnabled": database.is_some_and(|database| database.iam_auth_enabled),
        "PerformanceInsightsEnabled": false,
        "MonitoringInterval": 0,
        "CustomerOwnedIpEnabled": false,
        "NetworkType": "IPV4",
        "ReadReplicaDBInstanceIdentifiers": around.replicas(&instance.name),
        "TagList": listed(&instance.tags),
    });
    if let Some(until) = around.restorable.get(&instance.id).filter(|_| instance.backup_days > 0) {
        shown["LatestRestorableTime"] = seconds(*until);
    }
    if let Some(group) = around.subnet_groups.iter().find(|group| group.name == instance.subnet_group) {
        shown["DBSubnetGroup"] = group.shown(ctx, scope);
    }
    if let Some(source) = &instance.source {
        shown["ReadReplicaSourceDBInstanceIdentifier"] = source.as_str().into();
    }
    let Some(database) = database else { return shown };
    shown["MasterUsername"] = database.master.name.as_str().into();
    let infos = status_infos(database);
    if !infos.is_empty() {
        shown["StatusInfos"] = infos.into();
    }
    if let Some(secret) = &database.secret {
        shown["MasterUserSecret"] = json!({"SecretArn": secret, "SecretStatus": "active"});
    }
    if let Some(name) = &database.database {
        shown["DBName"] = name.as_str().into();
    }
    if let Some(zone) = zone(&database.group.primary) {
        shown["AvailabilityZone"] = zone.into();
    }
    if let Some(zone) = database.group.standby.as_ref().and_then(zone) {
        shown["SecondaryAvailabilityZone"] = zone.into();
    }
    if status != "creating" {
        let (address, port) = &ctx.endpoint;
        shown["Endpoint"] = json!({"Address": address, "Port": port + database.number, "HostedZoneId": HOSTED_ZONE});
    }
    shown
}
