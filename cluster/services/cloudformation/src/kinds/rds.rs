//! RDS.

use super::*;

const SOURCE: &str = "SourceDBInstanceIdentifier";
const SNAPSHOT: &str = "DBSnapshotIdentifier";
const GROUPS: &str = "VPCSecurityGroups";
const PARAMETERS: &str = "DBParameterGroupName";
const SECRET: &str = "MasterUserSecret";

/// The properties that ModifyDBInstance takes under the same name.
const MODIFIABLE: [&str; 17] = [
    "AllocatedStorage",
    "AutoMinorVersionUpgrade",
    "BackupRetentionPeriod",
    "CopyTagsToSnapshot",
    "DBInstanceClass",
    PARAMETERS,
    "DeletionProtection",
    "EnableIAMDatabaseAuthentication",
    "EngineVersion",
    "ManageMasterUserPassword",
    "MasterUserPassword",
    "MultiAZ",
    "OptionGroupName",
    "PreferredBackupWindow",
    "PreferredMaintenanceWindow",
    "PubliclyAccessible",
    "StorageType",
];

/// Whether the instance has its data from another one.
fn is_copy(properties: &Properties) -> bool {
    has(properties, SOURCE) || has(properties, SNAPSHOT)
}

fn defaults(properties: &Properties) -> Value {
    let defaults = json!({"BackupTarget": "region", "CopyTagsToSnapshot": false, "DatabaseInsightsMode": "standard",
        "DedicatedLogVolume": false, "DeleteAutomatedBackups": true, "DeletionProtection": false,
        "ApplyImmediately": true,
        "AllowMajorVersionUpgrade": false, "EnableIAMDatabaseAuthentication": false, "EnablePerformanceInsights": false,
        "Engine": "postgres", "LicenseModel": "postgresql-license", "ManageMasterUserPassword": false,
        "MasterUserAuthenticationType": "password", "MonitoringInterval": 0, "MultiAZ": false, "NetworkType": "IPV4",
        "Port": "5432", "PreferredBackupWindow": "03:00-03:30", "PreferredMaintenanceWindow": "sun:04:00-sun:04:30",
        "PubliclyAccessible": false, "StorageEncrypted": false, "UseLatestRestorableTime": false,
        "BackupRetentionPeriod": if has(properties, SOURCE) { 0 } else { 1 }});
    // A copy inherits these.
    let own = json!({"AutoMinorVersionUpgrade": true, "DBSubnetGroupName": "default", "StorageType": "gp2"});
    match (defaults, is_copy(properties)) {
        (Value::Object(defaults), false) => renamed(&defaults, &[], own),
        (defaults, _) => defaults,
    }
}

fn effect(name: &str, old: &Properties, new: &Properties) -> Option<Effect> {
    // Only a copy is created without a master user. Its source may have left the template since.
    let was_copied = is_copy(old) || !has(old, "MasterUsername");
    let is_promoted = has(old, SOURCE) && !has(new, SOURCE);
    Some(match name {
        "AvailabilityZone" | SOURCE | SNAPSHOT if !has(new, name) => Effect::InPlace,
        SOURCE if !has(old, SOURCE) => Effect::Refused,
        SOURCE | SNAPSHOT => Effect::Replacement,
        "DBName" | "MasterUsername" if was_copied => Effect::Ignored,
        // They are removed because a replica inherits them, which must not replace a database that has its own data.
        "DBName" | "MasterUsername" if has(new, SOURCE) => Effect::Refused,
        // The replacement would be empty.
        "DBInstanceIdentifier" | "DBSubnetGroupName" if is_promoted => Effect::Refused,
        GROUPS => effect_of_groups(name, new),
        _ if MODIFIABLE.contains(&name) => Effect::InPlace,
        _ => return ignore_removal(&[SECRET], name, new),
    })
}

/// A copy inherits its encryption, so a template that asks for encryption must have a source that provides it.
fn describe_source(properties: &Properties) -> Option<Step> {
    let is_requested = properties.get("StorageEncrypted").is_some_and(|value| value == true || value == "true");
    // A source in another account or Region can't be described. RDS refuses a key if it is unencrypted.
    let has_source_arn = properties.get(SOURCE).and_then(Value::as_str).is_some_and(|name| name.starts_with("arn:"));
    let has_key = has(properties, "KmsKeyId");
    if !is_requested && !has_key || has_source_arn && has_key {
        None
    } else if has(properties, SOURCE) {
        Some(("DescribeDBInstances", json!({"DBInstanceIdentifier": properties[SOURCE]})))
    } else {
        has(properties, SNAPSHOT).then(|| ("DescribeDBSnapshots", json!({SNAPSHOT: properties[SNAPSHOT]})))
    }
}

fn check_source(properties: &Properties, response: &Value) -> Result<(), &'static str> {
    let key = response["DBInstances"][0]["KmsKeyId"].as_str().or(response["DBSnapshots"][0]["KmsKeyId"].as_str());
    let key = key.ok_or("The source is unencrypted. Copy a snapshot of it with a KMS key, and restore that copy.")?;
    // RDS itself checks the key of a replica.
    match properties.get("KmsKeyId").and_then(Value::as_str).filter(|_| !has(properties, SOURCE)) {
        Some(requested) if !key.ends_with(requested) => {
            Err("A restored instance has the KMS key of its snapshot. Omit KmsKeyId, or specify that key's ARN.")
        }
        _ => Ok(()),
    }
}

/// The properties as the API takes them.
fn converted(mut properties: Properties) -> Properties {
    if let Some(groups) = properties.remove(GROUPS) {
        properties.insert("VpcSecurityGroupIds".to_owned(), groups);
    }
    if let Some(key) = properties.remove(SECRET).as_ref().and_then(|secret| secret.get("KmsKeyId")) {
        properties.insert("MasterUserSecretKmsKeyId".to_owned(), key.clone());
    }
    properties.retain(|_, value| value != "");
    properties
}

fn attributes(_: &str, description: &Value) -> Value {
    let endpoint = &description["Endpoint"];
    json!({"Endpoint.Address": endpoint["Address"], "Endpoint.Port": breakwater_templates::text(&endpoint["Port"]),
        "Endpoint.HostedZoneId": endpoint["HostedZoneId"], "DBInstanceArn": description["DBInstanceArn"],
        "DbiResourceId": description["DbiResourceId"], "DBInstanceStatus": description["DBInstanceStatus"],
        "CertificateDetails.CAIdentifier": description["CACertificateIdentifier"],
        "InstanceCreateTime": timestamp(&description["InstanceCreateTime"]),
        "LatestRestorableTime": timestamp(&description["LatestRestorableTime"]),
        "MasterUserSecret.SecretArn": description[SECRET]["SecretArn"],
        "ReadReplicaDBInstanceIdentifiers": description["ReadReplicaDBInstanceIdentifiers"],
        "SecondaryAvailabilityZone": description["SecondaryAvailabilityZone"]})
}

fn modify_instance(id: &str, changes: Properties) -> Option<Step> {
    modify("ModifyDBInstance", changes, json!({"DBInstanceIdentifier": id, "ApplyImmediately": true}))
}

fn update_instance(update: &Update<'_>) -> Vec<Step> {
    let mut steps = Vec::new();
    if update.is_removed(SOURCE) && update.description["ReadReplicaSourceDBInstanceIdentifier"].is_string() {
        let days = update.new.value("BackupRetentionPeriod");
        steps.push(("PromoteReadReplica", json!({"DBInstanceIdentifier": update.id, "BackupRetentionPeriod": days})));
    }
    let mut changes = update.changes(&MODIFIABLE);
    changes.extend(update.changes(&[GROUPS, SECRET]));
    changes.extend(update.change("Port").map(|port| ("DBPortNumber".to_owned(), port.clone())));
    let mut changes = converted(changes);
    // Storage can't shrink, so a rollback leaves it as it is.
    let size = changes.get("AllocatedStorage").and_then(Value::as_str).and_then(|size| size.parse::<u64>().ok());
    if update.is_rollback && size < update.description["AllocatedStorage"].as_u64() {
        changes.remove("AllocatedStorage");
    }
    if let Some(family) = update.response["DBParameterGroups"][0]["DBParameterGroupFamily"].as_str() {
        changes.insert(PARAMETERS.to_owned(), format!("default.{family}").into());
    }
    steps.extend(modify_instance(update.id, changes));
    steps
}

pub const INSTANCE: Kind = Kind {
    name: "AWS::RDS::DBInstance",
    service: "rds",
    model: "rds",
    naming: Some(Naming { property: "DBInstanceIdentifier", chars_max: 63, is_lowercase: true }),
    prepare: describe_source,
    check_prepared: check_source,
    create: |properties| {
        let operation = if has(properties, SOURCE) {
            "CreateDBInstanceReadReplica"
        } else if has(properties, SNAPSHOT) {
            "RestoreDBInstanceFromDBSnapshot"
        } else {
            "CreateDBInstance"
        };
        Some((operation, converted(properties.clone()).into()))
    },
    // The operations that create copies lack these parameters. A replica has the password of its source.
    complete: |id, properties| {
        let mut settings =
            only(properties, &["BackupRetentionPeriod", "PreferredBackupWindow", "PreferredMaintenanceWindow"]);
        if !has(properties, SOURCE) {
            settings.extend(only(properties, &["MasterUserPassword"]));
        }
        settings.retain(|_, value| value != "");
        Vec::from_iter(modify_instance(id, settings).filter(|_| is_copy(properties)))
    },
    find: |id| Some(("DescribeDBInstances", json!({"DBInstanceIdentifier": id}))),
    description_pointer: "/DBInstances/0",
    is_ready: |description| description["DBInstanceStatus"] == "available",
    is_failed: |description| {
        description["DBInstanceStatus"].as_str().is_some_and(|state| {
            state.contains("fail") || state.starts_with("incompatible-") || state.starts_with("inaccessible-")
        })
    },
    attributes,
    defaults,
    unordered: &[GROUPS],
    refused: &[
        "AutomaticBackupReplicationKmsKeyId",
        "AutomaticBackupReplicationRegion",
        "AutomaticBackupReplicationRetentionPeriod",
        "BackupTarget",
        "CustomIAMInstanceProfile",
        "DBClusterIdentifier",
        "DBClusterSnapshotIdentifier",
        "DBSecurityGroups",
        "DeleteAutomatedBackups",
        "Domain",
        "DomainAuthSecretArn",
        "DomainDnsIps",
        "DomainFqdn",
        "DomainIAMRoleName",
        "DomainOu",
        "MasterUserAuthenticationType",
        "RestoreTime",
        "SourceDBClusterIdentifier",
        "SourceDBInstanceAutomatedBackupsArn",
        "SourceDbiResourceId",
        "TdeCredentialArn",
        "TdeCredentialPassword",
        "UseLatestRestorableTime",
    ],
    ignored: &[
        "AdditionalStorageVolumes",
        "AllowMajorVersionUpgrade",
        "ApplyImmediately",
        "AssociatedRoles",
        "CACertificateIdentifier",
        "CertificateRotationRestart",
        "CharacterSetName",
        "DBSystemId",
        "DatabaseInsightsMode",
        "DedicatedLogVolume",
        "EnableCloudwatchLogsExports",
        "EnablePerformanceInsights",
        "EngineLifecycleSupport",
        "Iops",
        "LicenseModel",
        "MaxAllocatedStorage",
        "MonitoringInterval",
        "MonitoringRoleArn",
        "NcharCharacterSetName",
        "NetworkType",
        "PerformanceInsightsKMSKeyId",
        "PerformanceInsightsRetentionPeriod",
        "ProcessorFeatures",
        "PromotionTier",
        "ReplicaMode",
        "SourceRegion",
        "StorageThroughput",
        "Timezone",
        "UseDefaultProcessorFeatures",
    ],
    // A snapshot that the stack takes at the same time keeps the source busy.
    on_error: |operation, e| {
        let needs_source = ["CreateDBInstanceReadReplica", "CreateDBSnapshot"].contains(&operation);
        if needs_source && e.message.contains("not in available state") { Reaction::Retry } else { Reaction::Fail }
    },
    effect,
    // The default parameter group is that of the same family.
    lookup: |update| {
        let group = update.old.canonical.get(PARAMETERS).filter(|_| update.is_removed(PARAMETERS))?;
        Some(("DescribeDBParameterGroups", json!({PARAMETERS: group})))
    },
    update: update_instance,
    delete: |id, _, snapshot| {
        let request = match snapshot {
            Some(name) => json!({"DBInstanceIdentifier": id, "FinalDBSnapshotIdentifier": name}),
            None => json!({"DBInstanceIdentifier": id, "SkipFinalSnapshot": true}),
        };
        vec![("DeleteDBInstance", request)]
    },
    has_snapshots: true,
    is_deletion_asynchronous: true,
    tagging: Some(Tagging::of_resource(|_, description| json!({"ResourceName": description["DBInstanceArn"]}))),
    ..DEFAULT
};

pub const SUBNET_GROUP: Kind = Kind {
    name: "AWS::RDS::DBSubnetGroup",
    service: "rds",
    model: "rds",
    naming: Some(Naming { property: "DBSubnetGroupName", chars_max: 255, is_lowercase: true }),
    create: |properties| Some(("CreateDBSubnetGroup", properties.clone().into())),
    find: |id| Some(("DescribeDBSubnetGroups", json!({"DBSubnetGroupName": id}))),
    description_pointer: "/DBSubnetGroups/0",
    attributes: |_, description| json!({"DBSubnetGroupArn": description["DBSubnetGroupArn"]}),
    update: |update| vec![("ModifyDBSubnetGroup", full_definition(update, "DBSubnetGroupName").into())],
    delete: |id, _, _| vec![("DeleteDBSubnetGroup", json!({"DBSubnetGroupName": id}))],
    tagging: Some(Tagging::of_resource(|_, description| json!({"ResourceName": description["DBSubnetGroupArn"]}))),
    ..DEFAULT
};

/// Sets or resets parameters. Those that are reset have the value null.
fn settings(operation: &'static str, id: &str, parameters: Properties) -> Vec<Step> {
    let one = |(name, value): (String, Value)| {
        // Static parameters need a restart, and dynamic ones accept this method too.
        json!({"ParameterName": name, "ParameterValue": value, "ApplyMethod": "pending-reboot"})
    };
    let all: Vec<Value> = parameters.into_iter().map(one).collect();
    // The limit of one request.
    all.chunks(20).map(|some| (operation, json!({"DBParameterGroupName": id, "Parameters": some}))).collect()
}

pub const PARAMETER_GROUP: Kind = Kind {
    name: "AWS::RDS::DBParameterGroup",
    service: "rds",
    model: "rds",
    naming: Some(Naming { property: "DBParameterGroupName", chars_max: 255, is_lowercase: true }),
    create: |properties| {
        Some(("CreateDBParameterGroup", renamed(properties, &[("Family", "DBParameterGroupFamily")], json!({}))))
    },
    complete: |id, properties| settings("ModifyDBParameterGroup", id, entries(properties, "Parameters")),
    find: |id| Some(("DescribeDBParameterGroups", json!({"DBParameterGroupName": id}))),
    description_pointer: "/DBParameterGroups/0",
    attributes: |_, description| json!({"DBParameterGroupArn": description["DBParameterGroupArn"]}),
    derived_attributes: |id, _| json!({PARAMETERS: id}),
    update: |update| {
        let (changed, removed) = update.entries("Parameters");
        let mut steps = settings("ModifyDBParameterGroup", update.id, changed);
        steps.extend(settings(
            "ResetDBParameterGroup",
            update.id,
            removed.into_iter().map(|name| (name, Value::Null)).collect(),
        ));
        steps
    },
    delete: |id, _, _| vec![("DeleteDBParameterGroup", json!({"DBParameterGroupName": id}))],
    tagging: Some(Tagging::of_resource(|_, description| json!({"ResourceName": description["DBParameterGroupArn"]}))),
    ..DEFAULT
};

fn update_subscription(update: &Update<'_>) -> Vec<Step> {
    let source = |operation: &'static str, id: &Value| {
        (operation, json!({"SubscriptionName": update.id, "SourceIdentifier": id}))
    };
    let changes = update.changes(&["Enabled", "EventCategories", "SourceType"]);
    let mut steps = Vec::from_iter(modify("ModifyEventSubscription", changes, json!({"SubscriptionName": update.id})));
    // In this order, because a subscription without sources reports the events of all.
    steps.extend(update.added("SourceIds").into_iter().map(|id| source("AddSourceIdentifierToSubscription", id)));
    steps
        .extend(update.removed("SourceIds").into_iter().map(|id| source("RemoveSourceIdentifierFromSubscription", id)));
    steps
}

pub const SUBSCRIPTION: Kind = Kind {
    name: "AWS::RDS::EventSubscription",
    service: "rds",
    model: "rds",
    naming: Some(Naming { property: "SubscriptionName", chars_max: 63, is_lowercase: true }),
    create: |properties| Some(("CreateEventSubscription", properties.clone().into())),
    find: |id| Some(("DescribeEventSubscriptions", json!({"SubscriptionName": id}))),
    description_pointer: "/EventSubscriptionsList/0",
    tagging: Some(Tagging::of_resource(|_, description| json!({"ResourceName": description["EventSubscriptionArn"]}))),
    defaults: |_| json!({"EventCategories": []}),
    unordered: &["EventCategories"],
    effect: |name, _, new| ignore_removal(&["SourceType"], name, new),
    update: update_subscription,
    delete: |id, _, _| vec![("DeleteEventSubscription", json!({"SubscriptionName": id}))],
    ..DEFAULT
};
