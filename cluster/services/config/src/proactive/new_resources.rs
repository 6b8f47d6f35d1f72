//! The resources that requests would create, with the defaults of their services.
//!
//! CloudFormation's properties mostly have the names of the requests' members, so they are passed as requests too.

use super::permissions::{self, GroupRule};
use super::resource::*;
use crate::prelude::*;
use breakwater_templates::flag;
use breakwater_types::Scope;

/// The members that have the same name in the description of a DB instance, and in the requests that change one.
#[rustfmt::skip]
const DATABASE_MEMBERS: &[&str] = &[
    "AllocatedStorage", "AutoMinorVersionUpgrade", "BackupRetentionPeriod", "CACertificateIdentifier",
    "CopyTagsToSnapshot", "DBInstanceClass", "DatabaseInsightsMode", "DeletionProtection", "EngineLifecycleSupport",
    "Iops", "LicenseModel", "MaxAllocatedStorage", "MonitoringInterval", "MonitoringRoleArn", "MultiAZ", "NetworkType",
    "PreferredBackupWindow", "PreferredMaintenanceWindow", "PubliclyAccessible", "StorageThroughput", "StorageType",
];
const CACHE_MEMBERS: &[&str] =
    &["AutoMinorVersionUpgrade", "CacheNodeType", "SnapshotRetentionLimit", "SnapshotWindow"];
/// Stands for the public address that an instance would get. It is reserved for documentation.
pub const PUBLIC_ADDRESS: &str = "192.0.2.1";

pub fn is_true(value: &Value) -> bool {
    flag(value) == Some(true)
}

fn switch(is_on: bool) -> Value {
    if is_on { "enabled" } else { "disabled" }.into()
}

/// Returns the ARN of the key that a request names, or of the service's AWS managed key. Aliases aren't resolved.
pub fn key_arn(scope: &Scope, key: &Value, service: &str) -> Value {
    match text(key) {
        Some(arn) if arn.starts_with("arn:") => arn.into(),
        Some(alias) if alias.starts_with("alias/") => scope.arn("kms", alias).into(),
        Some(id) => scope.arn("kms", &format!("key/{id}")).into(),
        None => scope.arn("kms", &format!("alias/aws/{service}")).into(),
    }
}

/// A DB instance with default settings. [`change_database`] adds those of a request.
pub fn default_database(scope: &Scope, name: &str, tags: &Value) -> Resource {
    let name = name.to_lowercase();
    let description = json!({
        "DBInstanceIdentifier": name, "DbiResourceId": "db-", "DBInstanceArn": scope.arn("rds", &format!("db:{name}")),
        "DBInstanceStatus": "available", "Engine": "postgres", "AllocatedStorage": 0, "StorageType": "gp2",
        "StorageEncrypted": false, "BackupRetentionPeriod": 1, "PreferredBackupWindow": "03:00-03:30",
        "PreferredMaintenanceWindow": "sun:04:00-sun:04:30", "MultiAZ": false, "AutoMinorVersionUpgrade": true,
        "PubliclyAccessible": false, "CopyTagsToSnapshot": false, "DeletionProtection": false,
        "IAMDatabaseAuthenticationEnabled": false, "PerformanceInsightsEnabled": false, "MonitoringInterval": 0,
        "LicenseModel": "postgresql-license", "NetworkType": "IPV4", "CACertificateIdentifier": "rds-ca-rsa2048-g1",
        "VpcSecurityGroups": [], "ReadReplicaDBInstanceIdentifiers": [],
    });
    Resource::new(DATABASE, description).with_tags(tags)
}

pub fn database(scope: &Scope, request: &Value) -> Resource {
    let name = text(&request["DBInstanceIdentifier"]).unwrap_or_default();
    let mut database = default_database(scope, name, &request["Tags"]);
    let members = ["AvailabilityZone", "DBName", "Engine", "EngineVersion", "MasterUsername", "StorageEncrypted"];
    database.copy(request, &members);
    if database.description["StorageEncrypted"] == true {
        database.set("KmsKeyId", &key_arn(scope, &request["KmsKeyId"], "rds"));
    }
    change_database(&mut database, request);
    database
}

pub fn change_database(database: &mut Resource, request: &Value) {
    const EXPORTS: &str = "EnabledCloudwatchLogsExports";
    database.copy(request, DATABASE_MEMBERS);
    database.set("IAMDatabaseAuthenticationEnabled", &request["EnableIAMDatabaseAuthentication"]);
    database.set(EXPORTS, &request["EnableCloudwatchLogsExports"]);
    if let Some(changes) = request.get("CloudwatchLogsExportConfiguration") {
        let logs = elements(&database.description[EXPORTS]).iter().chain(elements(&changes["EnableLogTypes"]));
        let logs: Value = logs.filter(|log| !elements(&changes["DisableLogTypes"]).contains(log)).cloned().collect();
        database.set(EXPORTS, &logs);
    }
    if let Some(name) = text(&request["DBSubnetGroupName"]) {
        database.set("DBSubnetGroup", &json!({"DBSubnetGroupName": name.to_lowercase()}));
    }
    if let Some(name) = text(&request["DBParameterGroupName"]) {
        database.set("DBParameterGroups", &json!([{"DBParameterGroupName": name.to_lowercase()}]));
    }
    if let ids @ [_, ..] = elements(&request["VpcSecurityGroupIds"]) {
        let groups = ids.iter().map(|id| json!({"VpcSecurityGroupId": id, "Status": "active"}));
        database.set("VpcSecurityGroups", &groups.collect());
    }
    match flag(&request["ManageMasterUserPassword"]) {
        Some(true) if database.description["MasterUserSecret"].is_null() => {
            database.set("MasterUserSecret", &json!({"SecretStatus": "active"}));
        }
        Some(false) => database.remove("MasterUserSecret"),
        _ => {}
    }
}

pub fn attach(volume: &mut Resource, instance_id: &Value) {
    volume.set("State", &json!("in-use"));
    volume.set("Attachments", &json!([{"InstanceId": instance_id, "State": "attached"}]));
}

/// Takes CreateVolume's request, or the `Ebs` of a block device mapping. The volume counts as attached, because AWS's
/// rules skip other volumes.
pub fn volume(scope: &Scope, request: &Value) -> Resource {
    let description = json!({"VolumeId": "vol-", "Size": 0, "SnapshotId": "", "Encrypted": false, "VolumeType": "gp2",
        "MultiAttachEnabled": false});
    let mut volume = Resource::new(VOLUME, description);
    let members = ["AvailabilityZone", "Encrypted", "Iops", "Size", "SnapshotId", "Throughput", "VolumeType"];
    volume.copy(request, &members);
    volume.set("Size", &request["VolumeSize"]);
    if volume.description["Encrypted"] == true {
        volume.set("KmsKeyId", &key_arn(scope, &request["KmsKeyId"], "ebs"));
    }
    attach(&mut volume, &json!("i-"));
    volume
}

pub fn instance(scope: &Scope, request: &Value) -> Resource {
    let description = json!({
        "InstanceId": "i-", "InstanceType": "m1.small", "State": {"Code": 16, "Name": "running"}, "EbsOptimized": false,
        "Monitoring": {"State": switch(is_true(&request["Monitoring"]["Enabled"]))}, "SourceDestCheck": true,
        "Architecture": "x86_64", "RootDeviceType": "ebs", "VirtualizationType": "hvm",
        "Placement": {"Tenancy": text(&request["Placement"]["Tenancy"]).unwrap_or("default")},
        "MetadataOptions": {"State": "applied", "HttpTokens": "required", "HttpPutResponseHopLimit": 2,
            "HttpEndpoint": "enabled", "HttpProtocolIpv6": "disabled", "InstanceMetadataTags": "disabled"},
        "VpcId": "vpc-", "BlockDeviceMappings": [],
    });
    let (mut instance, interfaces) = (Resource::new(INSTANCE, description), elements(&request["NetworkInterfaces"]));
    let first = &request["NetworkInterfaces"][0];
    instance.copy(request, &["EbsOptimized", "ImageId", "InstanceType", "KeyName", "SubnetId"]);
    instance.copy(first, &["SubnetId"]);
    instance.set("NetworkInterfaces", &vec![json!({"Status": "in-use"}); interfaces.len().max(1)].into());
    set_groups(&mut instance, elements(first.get("Groups").unwrap_or(&request["SecurityGroupIds"])));
    set_profile(scope, &mut instance, &request["IamInstanceProfile"]);
    change_metadata_options(&mut instance, &request["MetadataOptions"]);
    if is_true(&first["AssociatePublicIpAddress"]) {
        add_public_address(&mut instance);
    }
    instance
}

pub fn set_groups(instance: &mut Resource, ids: &[Value]) {
    instance.set("SecurityGroups", &ids.iter().map(|id| json!({"GroupId": id})).collect());
}

pub fn set_profile(scope: &Scope, instance: &mut Resource, profile: &Value) {
    let from_name = |name| format!("arn:aws:iam::{}:instance-profile/{name}", scope.account);
    if let Some(arn) = text(&profile["Arn"]).map(str::to_owned).or(text(&profile["Name"]).map(from_name)) {
        instance.set("IamInstanceProfile", &json!({"Arn": arn}));
    }
}

pub fn change_metadata_options(instance: &mut Resource, request: &Value) {
    for member in ["HttpEndpoint", "HttpPutResponseHopLimit", "HttpTokens", "InstanceMetadataTags"] {
        set_member(&mut instance.description["MetadataOptions"], member, &request[member]);
    }
}

pub fn add_public_address(instance: &mut Resource) {
    instance.set("PublicIpAddress", &PUBLIC_ADDRESS.into());
    if let Some(interface) = instance.description.pointer_mut("/NetworkInterfaces/0") {
        set_member(interface, "Association", &json!({"PublicIp": PUBLIC_ADDRESS}));
    }
}

/// Without rules for outgoing traffic, a new group allows all of it.
pub fn security_group(scope: &Scope, request: &Value, mut rules: Vec<GroupRule>) -> Resource {
    let description = json!({"GroupId": "sg-", "GroupName": "", "OwnerId": scope.account.as_str()});
    let mut group = Resource::new(SECURITY_GROUP, description);
    group.copy(request, &["Description", "GroupName", "VpcId"]);
    if !rules.iter().any(|rule| rule.is_egress) {
        rules.extend(permissions::rules_in(&json!({"IpProtocol": "-1", "CidrIp": "0.0.0.0/0"}), true));
    }
    permissions::set_rules(&mut group, &rules);
    group
}

pub fn subnet(scope: &Scope, request: &Value) -> Resource {
    let description = json!({"SubnetId": "subnet-", "SubnetArn": scope.arn("ec2", "subnet/subnet-"),
        "State": "available", "DefaultForAz": false, "MapPublicIpOnLaunch": false});
    let mut subnet = Resource::new(SUBNET, description);
    subnet.copy(request, &["AvailabilityZone", "CidrBlock", "VpcId"]);
    subnet
}

pub fn default_bucket_encryption() -> Value {
    let rule = json!({"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "AES256"}, "BucketKeyEnabled": false});
    json!({"ServerSideEncryptionConfiguration": {"Rules": [rule]}})
}

/// Returns GetBucketAcl's response after a canned ACL, in the spelling of the API or of a template. It omits the grant to
/// the owner.
pub fn canned_bucket_acl(name: &str) -> Value {
    let grants: &[(&str, &str)] = match &*name.replace('-', "").to_lowercase() {
        "publicread" => &[("global/AllUsers", "READ")],
        "publicreadwrite" => &[("global/AllUsers", "READ"), ("global/AllUsers", "WRITE")],
        "authenticatedread" => &[("global/AuthenticatedUsers", "READ")],
        "logdeliverywrite" => &[("s3/LogDelivery", "WRITE"), ("s3/LogDelivery", "READ_ACP")],
        _ => &[],
    };
    let grant = |(group, permission): &(&str, &str)| json!({"Grantee": {"URI": format!("http://acs.amazonaws.com/groups/{group}")}, "Permission": permission});
    json!({"Grants": grants.iter().map(grant).collect::<Value>()})
}

pub fn bucket(name: &str) -> Resource {
    let mut bucket = Resource::new(BUCKET, json!({"Name": name, "BucketArn": format!("arn:aws:s3:::{name}")}));
    let block = json!({"BlockPublicAcls": true, "IgnorePublicAcls": true, "BlockPublicPolicy": true,
        "RestrictPublicBuckets": true});
    bucket.settings.extend([
        ("GetBucketVersioning", json!({})),
        ("GetBucketEncryption", default_bucket_encryption()),
        ("GetPublicAccessBlock", json!({"PublicAccessBlockConfiguration": block})),
    ]);
    bucket
}

pub fn table(scope: &Scope, request: &Value) -> Resource {
    let name = breakwater_resources::name_in(text(&request["TableName"]).unwrap_or_default());
    let description = json!({
        "TableName": name, "TableArn": scope.arn("dynamodb", &format!("table/{name}")), "TableStatus": "ACTIVE",
        "DeletionProtectionEnabled": false, "ProvisionedThroughput": {"ReadCapacityUnits": 0, "WriteCapacityUnits": 0},
    });
    let mut table = Resource::new(TABLE, description).with_tags(&request["Tags"]);
    table.copy(request, &["GlobalSecondaryIndexes", "KeySchema", "LocalSecondaryIndexes"]);
    change_table(scope, &mut table, request);
    set_recovery(&mut table, &Value::Null);
    table
}

pub fn change_table(scope: &Scope, table: &mut Resource, request: &Value) {
    table.copy(request, &["AttributeDefinitions", "DeletionProtectionEnabled", "ProvisionedThroughput"]);
    table.copy(request, &["OnDemandThroughput", "WarmThroughput"]);
    if let Some(mode) = text(&request["BillingMode"]) {
        table.set("BillingModeSummary", &json!({"BillingMode": mode}));
    }
    if request["BillingMode"] == "PAY_PER_REQUEST" {
        table.set("ProvisionedThroughput", &json!({"ReadCapacityUnits": 0, "WriteCapacityUnits": 0}));
    }
    if let Some(class) = text(&request["TableClass"]) {
        table.set("TableClassSummary", &json!({"TableClass": class}));
    }
    match &request["StreamSpecification"] {
        Value::Null => {}
        stream if is_true(&stream["StreamEnabled"]) => table.set("StreamSpecification", stream),
        _ => table.remove("StreamSpecification"),
    }
    match &request["SSESpecification"] {
        Value::Null => {}
        encryption if is_true(&encryption["Enabled"]) => {
            let key = key_arn(scope, &encryption["KMSMasterKeyId"], "dynamodb");
            table.set("SSEDescription", &json!({"Status": "ENABLED", "SSEType": "KMS", "KMSMasterKeyArn": key}));
        }
        _ => table.remove("SSEDescription"),
    }
}

/// Takes a `PointInTimeRecoverySpecification`.
pub fn set_recovery(table: &mut Resource, specification: &Value) {
    let mut recovery = json!({"PointInTimeRecoveryStatus": "DISABLED"});
    if is_true(&specification["PointInTimeRecoveryEnabled"]) {
        recovery = json!({"PointInTimeRecoveryStatus": "ENABLED", "RecoveryPeriodInDays": 35});
        set_member(&mut recovery, "RecoveryPeriodInDays", &specification["RecoveryPeriodInDays"]);
    }
    let description = json!({"ContinuousBackupsStatus": "ENABLED", "PointInTimeRecoveryDescription": recovery});
    table.settings.insert("DescribeContinuousBackups", json!({"ContinuousBackupsDescription": description}));
}

pub fn topic(scope: &Scope, name: &str, attributes: &Value) -> Resource {
    let description = json!({"TopicArn": scope.arn("sns", name), "Owner": scope.account.as_str(), "DisplayName": ""});
    let mut topic = Resource::new(TOPIC, description);
    for (name, value) in attributes.as_object().into_iter().flatten() {
        topic.set(name, value);
    }
    topic
}

/// Returns the group and one of its members, because some rules evaluate only cache clusters.
pub fn replication_group(scope: &Scope, request: &Value) -> [Resource; 2] {
    let name = text(&request["ReplicationGroupId"]).unwrap_or_default().to_lowercase();
    let has_cluster_mode = request["ClusterMode"] == "enabled"
        || number(&request["NumNodeGroups"]).is_some_and(|count| count > 1)
        || elements(&request["NodeGroupConfiguration"]).len() > 1
        || text(&request["CacheParameterGroupName"]).is_some_and(|group| group.ends_with(".cluster.on"));
    let mut member = cache_cluster(scope, &format!("{name}-001"), "redis", request);
    member.set("ReplicationGroupId", &name.as_str().into());
    let description = json!({
        "ReplicationGroupId": name, "ARN": scope.arn("elasticache", &format!("replicationgroup:{name}")),
        "Status": "available", "AutomaticFailover": switch(has_cluster_mode), "MultiAZ": "disabled",
        "ClusterEnabled": has_cluster_mode, "ClusterMode": switch(has_cluster_mode),
        "MemberClusters": [member.description["CacheClusterId"]],
    });
    let mut group = Resource::new(REPLICATION_GROUP, description).with_tags(&request["Tags"]);
    group.copy(&member.description, CACHE_MEMBERS);
    let shared = ["AtRestEncryptionEnabled", "AuthTokenEnabled", "Engine", "TransitEncryptionEnabled"];
    group.copy(&member.description, &shared);
    group.copy(request, &["UserGroupIds"]);
    if text(&request["KmsKeyId"]).is_some() {
        group.set("KmsKeyId", &key_arn(scope, &request["KmsKeyId"], "elasticache"));
    }
    change_replication_group(&mut group, request);
    [group, member]
}

pub fn change_replication_group(group: &mut Resource, request: &Value) {
    group.copy(request, CACHE_MEMBERS);
    group.set("Description", &request["ReplicationGroupDescription"]);
    for (member, parameter) in [("AutomaticFailover", "AutomaticFailoverEnabled"), ("MultiAZ", "MultiAZEnabled")] {
        group.set(member, &flag(&request[parameter]).map(switch).unwrap_or_default());
    }
    // A group has at most one user group, and names are case-insensitive.
    let is_attached = |id: &Value| {
        let attached = text(&group.description["UserGroupIds"][0]).unwrap_or_default();
        text(id).is_some_and(|id| breakwater_resources::name_in(id).eq_ignore_ascii_case(attached))
    };
    if is_true(&request["RemoveUserGroups"]) || elements(&request["UserGroupIdsToRemove"]).iter().any(is_attached) {
        group.remove("UserGroupIds");
    }
    if !elements(&request["UserGroupIdsToAdd"]).is_empty() {
        group.set("UserGroupIds", &request["UserGroupIdsToAdd"]);
    }
    change_token(group, request);
}

fn change_token(cache: &mut Resource, request: &Value) {
    if request["AuthTokenUpdateStrategy"] == "DELETE" || !elements(&request["UserGroupIdsToAdd"]).is_empty() {
        cache.set("AuthTokenEnabled", &false.into());
    } else if text(&request["AuthToken"]).is_some() {
        cache.set("AuthTokenEnabled", &true.into());
    }
}

pub fn cache_cluster(scope: &Scope, name: &str, default_engine: &str, request: &Value) -> Resource {
    let name = name.to_lowercase();
    let description = json!({
        "CacheClusterId": name, "ARN": scope.arn("elasticache", &format!("cluster:{name}")), "Engine": default_engine,
        "CacheClusterStatus": "available", "NumCacheNodes": 1, "CacheSubnetGroupName": "default",
        "AutoMinorVersionUpgrade": true, "SnapshotRetentionLimit": 0, "SnapshotWindow": "03:00-04:00",
        "PreferredMaintenanceWindow": "sun:05:00-sun:06:00", "AuthTokenEnabled": false, "SecurityGroups": [],
        "TransitEncryptionEnabled": false, "AtRestEncryptionEnabled": false,
    });
    let mut cluster = Resource::new(CACHE_CLUSTER, description).with_tags(&request["Tags"]);
    cluster.copy(request, &["AtRestEncryptionEnabled", "Engine", "EngineVersion", "TransitEncryptionEnabled"]);
    if let Some(group) = text(&request["CacheSubnetGroupName"]) {
        cluster.set("CacheSubnetGroupName", &group.to_lowercase().into());
    }
    change_cache_cluster(&mut cluster, request);
    cluster
}

pub fn change_cache_cluster(cluster: &mut Resource, request: &Value) {
    cluster.copy(request, CACHE_MEMBERS);
    cluster.copy(request, &["NumCacheNodes", "PreferredMaintenanceWindow"]);
    if let Some(name) = text(&request["CacheParameterGroupName"]) {
        cluster.set("CacheParameterGroup", &json!({"CacheParameterGroupName": name.to_lowercase()}));
    }
    if let ids @ [_, ..] = elements(&request["SecurityGroupIds"]) {
        let groups = ids.iter().map(|id| json!({"SecurityGroupId": id, "Status": "active"}));
        cluster.set("SecurityGroups", &groups.collect());
    }
    change_token(cluster, request);
}
