//! Converts CloudFormation's properties to the resource that a stack would create from them.

use super::new_resources::{self, is_true, key_arn};
use super::permissions::rules_in;
use super::resource::*;
use crate::prelude::*;
use crate::rules::invalid;
use breakwater_types::Scope;

type Convert = fn(&Scope, &Value) -> Resource;

const TYPES: &[(&str, Convert)] = &[
    (ALARM, alarm),
    (DAX_CLUSTER, dax_cluster),
    (TABLE, table),
    (ADDRESS, address),
    (INSTANCE, instance),
    (SECURITY_GROUP, security_group),
    (SUBNET, subnet),
    (VOLUME, new_resources::volume),
    (CACHE_CLUSTER, cache_cluster),
    (REPLICATION_GROUP, replication_group),
    (KEY, key),
    (DATABASE, new_resources::database),
    (BUCKET, bucket),
    (TOPIC, topic),
    (SECRET, secret),
    (TRAIL, trail),
    (USER, user),
];

fn has_intrinsic_function(value: &Value) -> bool {
    match value {
        Value::Object(members) => members
            .iter()
            .any(|(name, value)| name == "Ref" || name.starts_with("Fn::") || has_intrinsic_function(value)),
        Value::Array(all) => all.iter().any(has_intrinsic_function),
        _ => false,
    }
}

/// Takes a `ResourceConfiguration`.
pub fn parse(text: &str) -> Result<Value, AwsError> {
    match serde_json::from_str(text) {
        Ok(properties) if has_intrinsic_function(&properties) => {
            Err(invalid("The ResourceConfiguration must have values instead of intrinsic functions."))
        }
        Ok(properties @ Value::Object(_)) => Ok(properties),
        _ => Err(invalid("The ResourceConfiguration must be a JSON object with the properties of the resource.")),
    }
}

/// Takes the result of [`parse`].
pub fn to_resource(scope: &Scope, kind: &str, properties: &Value) -> Result<Resource, AwsError> {
    let Some((_, convert)) = TYPES.iter().find(|(name, _)| *name == kind) else {
        let permitted = TYPES.iter().map(|(name, _)| *name).collect::<Vec<_>>().join(", ");
        let message =
            format!("The resource type {kind} is invalid. Only the following values are permitted: [{permitted}]");
        return Err(invalid(message));
    };
    Ok(convert(scope, properties).with_tags(&properties["Tags"]))
}

/// Returns the properties with some of them replaced.
fn with<const N: usize>(properties: &Value, members: [(&str, Value); N]) -> Value {
    let mut request = properties.as_object().cloned().unwrap_or_default();
    request.extend(members.map(|(name, value)| (name.to_owned(), value)));
    request.into()
}

/// A stack generates a name if the template has none.
fn name<'p>(properties: &'p Value, property: &str) -> &'p str {
    text(&properties[property]).unwrap_or("unnamed")
}

fn alarm(scope: &Scope, properties: &Value) -> Resource {
    let name = name(properties, "AlarmName");
    let description = json!({"AlarmName": name, "AlarmArn": scope.arn("cloudwatch", &format!("alarm:{name}")),
        "ActionsEnabled": true, "AlarmActions": [], "InsufficientDataActions": [], "OKActions": []});
    let mut alarm = Resource::new(ALARM, description);
    alarm.copy(properties, &["ActionsEnabled", "AlarmActions", "InsufficientDataActions", "OKActions"]);
    alarm.copy(properties, &["ComparisonOperator", "Dimensions", "MetricName", "Namespace", "Statistic", "Threshold"]);
    for member in ["EvaluationPeriods", "Period"] {
        alarm.set(member, &number(&properties[member]).into());
    }
    alarm
}

fn dax_cluster(scope: &Scope, properties: &Value) -> Resource {
    let name = name(properties, "ClusterName");
    let status = if is_true(&properties["SSESpecification"]["SSEEnabled"]) { "ENABLED" } else { "DISABLED" };
    let description = json!({"ClusterName": name, "ClusterArn": scope.arn("dax", &format!("cache/{name}")),
        "Status": "available", "SSEDescription": {"Status": status}, "ClusterEndpointEncryptionType": "NONE"});
    let mut cluster = Resource::new(DAX_CLUSTER, description);
    cluster.copy(properties, &["ClusterEndpointEncryptionType", "Description", "NodeType"]);
    cluster
}

fn table(scope: &Scope, properties: &Value) -> Resource {
    let (encryption, stream) = (&properties["SSESpecification"], &properties["StreamSpecification"]);
    let members = [
        ("TableName", name(properties, "TableName").into()),
        ("SSESpecification", with(encryption, [("Enabled", encryption["SSEEnabled"].clone())])),
        ("StreamSpecification", with(stream, [("StreamEnabled", stream.is_object().into())])),
    ];
    let mut table = new_resources::table(scope, &with(properties, members));
    new_resources::set_recovery(&mut table, &properties["PointInTimeRecoverySpecification"]);
    table
}

fn address(_: &Scope, properties: &Value) -> Resource {
    let description = json!({"AllocationId": "eipalloc-", "PublicIp": new_resources::PUBLIC_ADDRESS, "Domain": "vpc"});
    let mut address = Resource::new(ADDRESS, description);
    if text(&properties["InstanceId"]).is_some() {
        address.copy(properties, &["InstanceId"]);
        address.set("AssociationId", &"eipassoc-".into());
    }
    address
}

fn instance(scope: &Scope, properties: &Value) -> Resource {
    let interfaces = elements(&properties["NetworkInterfaces"]).iter();
    let members = [
        ("IamInstanceProfile", json!({"Name": properties["IamInstanceProfile"]})),
        ("Monitoring", json!({"Enabled": properties["Monitoring"]})),
        ("NetworkInterfaces", interfaces.map(|one| with(one, [("Groups", one["GroupSet"].clone())])).collect()),
        ("Placement", json!({"Tenancy": properties["Tenancy"]})),
    ];
    new_resources::instance(scope, &with(properties, members))
}

fn security_group(scope: &Scope, properties: &Value) -> Resource {
    let mut rules = Vec::new();
    for (property, is_egress) in [("SecurityGroupIngress", false), ("SecurityGroupEgress", true)] {
        rules.extend(elements(&properties[property]).iter().flat_map(|rule| rules_in(rule, is_egress)));
    }
    let request = with(properties, [("Description", properties["GroupDescription"].clone())]);
    new_resources::security_group(scope, &request, rules)
}

fn subnet(scope: &Scope, properties: &Value) -> Resource {
    let mut subnet = new_resources::subnet(scope, properties);
    subnet.copy(properties, &["MapPublicIpOnLaunch"]);
    subnet
}

fn cache_cluster(scope: &Scope, properties: &Value) -> Resource {
    let request = with(properties, [("SecurityGroupIds", properties["VpcSecurityGroupIds"].clone())]);
    new_resources::cache_cluster(scope, name(properties, "ClusterName"), "redis", &request)
}

fn replication_group(scope: &Scope, properties: &Value) -> Resource {
    let request = with(properties, [("ReplicationGroupId", name(properties, "ReplicationGroupId").into())]);
    let [group, _member] = new_resources::replication_group(scope, &request);
    group
}

fn key(scope: &Scope, properties: &Value) -> Resource {
    let description = json!({"KeyId": "unnamed", "Arn": scope.arn("kms", "key/unnamed"), "KeyManager": "CUSTOMER",
        "KeyState": "Enabled", "Enabled": true, "KeySpec": "SYMMETRIC_DEFAULT", "KeyUsage": "ENCRYPT_DECRYPT",
        "Origin": "AWS_KMS", "MultiRegion": false});
    let mut key = Resource::new(KEY, description);
    key.copy(properties, &["Description", "Enabled", "KeySpec", "KeyUsage", "MultiRegion", "Origin"]);
    key.settings
        .insert("GetKeyRotationStatus", json!({"KeyRotationEnabled": is_true(&properties["EnableKeyRotation"])}));
    key
}

fn bucket(_: &Scope, properties: &Value) -> Resource {
    let mut bucket = new_resources::bucket(name(properties, "BucketName"));
    if let Some(versioning) = properties.get("VersioningConfiguration") {
        bucket.settings.insert("GetBucketVersioning", json!({"Status": versioning["Status"]}));
    }
    if let Some(acl) = properties["AccessControl"].as_str() {
        bucket.settings.insert("GetBucketAcl", new_resources::canned_bucket_acl(acl));
    }
    if let Some(block) = properties.get("PublicAccessBlockConfiguration") {
        let names = ["BlockPublicAcls", "BlockPublicPolicy", "IgnorePublicAcls", "RestrictPublicBuckets"];
        let block: Value = names.into_iter().map(|name| (name, is_true(&block[name]))).collect();
        bucket.settings.insert("GetPublicAccessBlock", json!({"PublicAccessBlockConfiguration": block}));
    }
    if let rules @ [_, ..] = elements(&properties["BucketEncryption"]["ServerSideEncryptionConfiguration"]) {
        let rule = |rule: &Value| {
            json!({"ApplyServerSideEncryptionByDefault": rule["ServerSideEncryptionByDefault"],
                "BucketKeyEnabled": is_true(&rule["BucketKeyEnabled"])})
        };
        let rules: Value = rules.iter().map(rule).collect();
        bucket.settings.insert("GetBucketEncryption", json!({"ServerSideEncryptionConfiguration": {"Rules": rules}}));
    }
    if let rules @ [_, ..] = elements(&properties["LifecycleConfiguration"]["Rules"]) {
        let rules: Value = rules.iter().map(lifecycle_rule).collect();
        bucket.settings.insert("GetBucketLifecycleConfiguration", json!({"Rules": rules}));
    }
    if let Some(logging) = properties.get("LoggingConfiguration") {
        let target = text(&logging["DestinationBucketName"]).unwrap_or(name(properties, "BucketName"));
        let prefix = text(&logging["LogFilePrefix"]).unwrap_or_default();
        let logging = json!({"destinationBucketName": target, "logFilePrefix": prefix});
        bucket.settings.insert("BucketLoggingConfiguration", logging);
    }
    bucket
}

fn lifecycle_rule(rule: &Value) -> Value {
    let mut converted =
        json!({"Status": rule["Status"], "Filter": {"Prefix": text(&rule["Prefix"]).unwrap_or_default()}});
    set_member(&mut converted, "ID", &rule["Id"]);
    set_member(
        &mut converted,
        "Expiration",
        &number(&rule["ExpirationInDays"]).map(|days| json!({"Days": days})).into(),
    );
    set_member(&mut converted, "NoncurrentVersionExpiration", &rule["NoncurrentVersionExpiration"]);
    let transitions = elements(&rule["Transitions"]).iter().chain(rule.get("Transition"));
    let transition =
        |one: &Value| json!({"Days": number(&one["TransitionInDays"]), "StorageClass": one["StorageClass"]});
    set_member(&mut converted, "Transitions", &transitions.map(transition).collect());
    converted
}

fn topic(scope: &Scope, properties: &Value) -> Resource {
    let mut topic = new_resources::topic(scope, name(properties, "TopicName"), &Value::Null);
    topic.copy(properties, &["DisplayName", "KmsMasterKeyId", "SignatureVersion", "TracingConfig"]);
    topic
}

fn secret(scope: &Scope, properties: &Value) -> Resource {
    let name = name(properties, "Name");
    let description = json!({"Name": name, "ARN": scope.arn("secretsmanager", &format!("secret:{name}"))});
    let mut secret = Resource::new(SECRET, description);
    secret.copy(properties, &["Description"]);
    if text(&properties["KmsKeyId"]).is_some() {
        secret.set("KmsKeyId", &key_arn(scope, &properties["KmsKeyId"], "secretsmanager"));
    }
    secret
}

fn trail(scope: &Scope, properties: &Value) -> Resource {
    let name = name(properties, "TrailName");
    let description = json!({"Name": name, "TrailARN": scope.arn("cloudtrail", &format!("trail/{name}")),
        "HomeRegion": scope.region.as_str(), "IsMultiRegionTrail": false, "IncludeGlobalServiceEvents": false,
        "LogFileValidationEnabled": is_true(&properties["EnableLogFileValidation"])});
    let mut trail = Resource::new(TRAIL, description);
    trail.copy(properties, &["CloudWatchLogsLogGroupArn", "IncludeGlobalServiceEvents", "IsMultiRegionTrail"]);
    trail.copy(properties, &["S3BucketName", "S3KeyPrefix"]);
    trail.set("KmsKeyId", &properties["KMSKeyId"]);
    trail
}

fn user(scope: &Scope, properties: &Value) -> Resource {
    let name = name(properties, "UserName");
    let arn = format!("arn:aws:iam::{}:user/{name}", scope.account);
    let mut user = Resource::new(USER, json!({"UserName": name, "UserId": "AIDA", "Arn": arn, "Path": "/"}));
    let list = |property: &str, convert: fn(&Value) -> Value| {
        Value::from_iter(elements(&properties[property]).iter().map(convert))
    };
    user.settings.extend([
        ("ListGroupsForUser", json!({"Groups": list("Groups", |name| json!({"GroupName": name}))})),
        ("ListUserPolicies", json!({"PolicyNames": list("Policies", |policy| policy["PolicyName"].clone())})),
        (
            "ListAttachedUserPolicies",
            json!({"AttachedPolicies": list("ManagedPolicyArns", |arn| json!({"PolicyArn": arn}))}),
        ),
    ]);
    user
}
