//! DynamoDB, RDS, ElastiCache and DAX.

use super::*;

fn table(target: &Target<'_>) -> Value {
    let table = &target.description;
    let (encryption, stream) = (&table["SSEDescription"], &table["StreamSpecification"]);
    json!({
        "BillingMode": table["BillingModeSummary"]["BillingMode"].as_str().unwrap_or("PROVISIONED"),
        "TableClass": table["TableClassSummary"]["TableClass"].as_str().unwrap_or("STANDARD"),
        "SSESpecification": {"SSEEnabled": encryption["SSEType"] == "KMS", "KMSMasterKeyId": encryption["KMSMasterKeyArn"]},
        "StreamSpecification": (stream["StreamEnabled"] == true).then_some(stream),
    })
}

/// A disabled setting has no other members.
fn setting(property: &str, flag: &str, is_enabled: bool, member: &str, source: &Value) -> Value {
    match is_enabled {
        true => json!({property: {flag: true, member: source[member]}}),
        false => json!({property: {flag: false}}),
    }
}

fn time_to_live(_: &Target<'_>, response: &Value) -> Value {
    let description = &response["TimeToLiveDescription"];
    let is_enabled = matches!(description["TimeToLiveStatus"].as_str(), Some("ENABLED" | "ENABLING"));
    setting("TimeToLiveSpecification", "Enabled", is_enabled, "AttributeName", description)
}

fn recovery(_: &Target<'_>, response: &Value) -> Value {
    let description = &response["ContinuousBackupsDescription"]["PointInTimeRecoveryDescription"];
    let is_enabled = description["PointInTimeRecoveryStatus"] == "ENABLED";
    setting(
        "PointInTimeRecoverySpecification",
        "PointInTimeRecoveryEnabled",
        is_enabled,
        "RecoveryPeriodInDays",
        description,
    )
}

fn instance(target: &Target<'_>) -> Value {
    let instance = &target.description;
    json!({
        "DBParameterGroupName": instance["DBParameterGroups"][0]["DBParameterGroupName"],
        "DBSubnetGroupName": instance["DBSubnetGroup"]["DBSubnetGroupName"],
        "EnableIAMDatabaseAuthentication": instance["IAMDatabaseAuthenticationEnabled"],
        "VPCSecurityGroups": pluck(&instance["VpcSecurityGroups"], "VpcSecurityGroupId"),
        "ManageMasterUserPassword": instance.get("MasterUserSecret").is_some(),
    })
}

/// A copy inherits these from its source, whatever the template says. The zone changes with a failover.
fn is_skipped_in_instance(target: &Target<'_>, name: &str) -> bool {
    let is_given = |name: &str| target.properties.get(name).is_some_and(|value| value != "");
    let is_copy = is_given("SourceDBInstanceIdentifier") || is_given("DBSnapshotIdentifier");
    let inherited = ["AllocatedStorage", "DBName", "EngineVersion", "MasterUsername", "StorageEncrypted"];
    name == "AvailabilityZone" || (is_copy && inherited.contains(&name))
}

/// The values of the parameters that the template sets in this property.
fn parameters(target: &Target<'_>, property: &str, response: &Value) -> Value {
    let names = target.properties[property].as_object().into_iter().flatten().map(|(name, _)| name);
    let values = names.map(|name| {
        let is_named = |one: &&Value| one["ParameterName"].as_str().is_some_and(|its| its.eq_ignore_ascii_case(name));
        (name, elements(&response["Parameters"]).find(is_named).map(|one| one["ParameterValue"].clone()))
    });
    json!({property: Value::from_iter(values)})
}

fn subnet_ids(target: &Target<'_>) -> Value {
    json!({"SubnetIds": pluck(&target.description["Subnets"], "SubnetIdentifier")})
}

pub const READERS: &[Reader] = &[
    Reader {
        kinds: &["AWS::DynamoDB::Table", "AWS::DynamoDB::GlobalTable"],
        optional: &["GlobalSecondaryIndexes"],
        converted: table,
        reads: &[
            Read::new(
                &["TimeToLiveSpecification"],
                |target| ("DescribeTimeToLive", json!({"TableName": target.id})),
                time_to_live,
            ),
            Read::new(
                &["PointInTimeRecoverySpecification"],
                |target| ("DescribeContinuousBackups", json!({"TableName": target.id})),
                recovery,
            ),
        ],
        // Warm throughput grows with use.
        is_skipped: |_, name| matches!(name, "Replicas" | "WarmThroughput"),
        ..DEFAULT
    },
    Reader { kinds: &["AWS::RDS::DBInstance"], converted: instance, is_skipped: is_skipped_in_instance, ..DEFAULT },
    Reader { kinds: &["AWS::RDS::DBSubnetGroup", "AWS::DAX::SubnetGroup"], converted: subnet_ids, ..DEFAULT },
    Reader {
        kinds: &["AWS::RDS::DBParameterGroup"],
        converted: |target| json!({"Family": target.description["DBParameterGroupFamily"]}),
        reads: &[Read::new(
            &["Parameters"],
            |target| ("DescribeDBParameters", json!({"DBParameterGroupName": target.id})),
            |target, response| parameters(target, "Parameters", response),
        )],
        ..DEFAULT
    },
    Reader {
        kinds: &["AWS::ElastiCache::SubnetGroup"],
        converted: |target| {
            let mut properties = subnet_ids(target);
            properties["Description"] = target.description["CacheSubnetGroupDescription"].clone();
            properties
        },
        ..DEFAULT
    },
    Reader {
        kinds: &["AWS::ElastiCache::ParameterGroup"],
        reads: &[Read::new(
            &["Properties"],
            |target| ("DescribeCacheParameters", json!({"CacheParameterGroupName": target.id})),
            |target, response| parameters(target, "Properties", response),
        )],
        // No operation changes it, so an update of the stack leaves the old one.
        is_skipped: |_, name| name == "Description",
        ..DEFAULT
    },
    Reader {
        kinds: &["AWS::ElastiCache::ReplicationGroup"],
        converted: |Target { description: group, .. }| {
            let is_enabled = |member: &str| matches!(group[member].as_str(), Some("enabled" | "enabling"));
            json!({"ReplicationGroupDescription": group["Description"], "MultiAZEnabled": is_enabled("MultiAZ"),
                "AutomaticFailoverEnabled": is_enabled("AutomaticFailover"),
                "NumCacheClusters": elements(&group["MemberClusters"]).count(),
                "NumNodeGroups": elements(&group["NodeGroups"]).count()})
        },
        optional: &["UserGroupIds"],
        // With shards, the number of clusters follows from other properties.
        is_skipped: |target, name| name == "NumCacheClusters" && target.description["ClusterEnabled"] == true,
        ..DEFAULT
    },
    Reader {
        kinds: &["AWS::ElastiCache::CacheCluster"],
        converted: |Target { description: cluster, .. }| {
            json!({"ClusterName": cluster["CacheClusterId"],
                "CacheParameterGroupName": cluster["CacheParameterGroup"]["CacheParameterGroupName"]})
        },
        ..DEFAULT
    },
    // The service rewrites both.
    Reader {
        kinds: &["AWS::ElastiCache::User"],
        is_skipped: |_, name| matches!(name, "AccessString" | "AuthenticationMode"),
        ..DEFAULT
    },
    Reader {
        kinds: &["AWS::DAX::Cluster"],
        optional: &["Description"],
        converted: |Target { description: cluster, .. }| {
            json!({"IAMRoleARN": cluster["IamRoleArn"], "ReplicationFactor": cluster["TotalNodes"],
                "SubnetGroupName": cluster["SubnetGroup"], "ParameterGroupName": cluster["ParameterGroup"]["ParameterGroupName"]})
        },
        ..DEFAULT
    },
];
