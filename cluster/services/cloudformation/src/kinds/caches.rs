//! ElastiCache and DAX.

use super::*;

const GROUPS: &str = "SecurityGroupIds";
const CLUSTER_GROUPS: &str = "VpcSecurityGroupIds";
const PARAMETERS: &str = "CacheParameterGroupName";
/// The default of both of DAX's parameters.
const DAX_TTL_MS: &str = "300000";
pub(super) const TAGGING: Tagging = Tagging::of_resource(|_, description| json!({"ResourceName": description["ARN"]}));

/// What both kinds of cache can modify.
const MODIFIABLE: [&str; 8] = [
    "AutoMinorVersionUpgrade",
    "CacheNodeType",
    PARAMETERS,
    "EngineVersion",
    "PreferredMaintenanceWindow",
    "SnapshotRetentionLimit",
    "SnapshotWindow",
    "TransitEncryptionEnabled",
];

fn defaults(properties: &Properties) -> Value {
    let is_memcached = properties.get("Engine").is_some_and(|engine| engine == "memcached");
    let shards = properties.get("NumNodeGroups").and_then(breakwater_templates::text);
    let has_shards = shards.is_some_and(|count| count != "1") || list(properties, "NodeGroupConfiguration").len() > 1;
    json!({"AZMode": "single-az", "AutoMinorVersionUpgrade": true, "CacheSubnetGroupName": "default",
        "ClusterMode": if has_shards { "enabled" } else { "disabled" }, "DataTieringEnabled": false,
        "Durability": "disabled",
        "Engine": "redis", "IpDiscovery": "ipv4", "MultiAZEnabled": false, "NetworkType": "ipv4", "NumCacheClusters": 1,
        "Port": if is_memcached { 11_211 } else { 6_379 }, "PreferredMaintenanceWindow": "sun:05:00-sun:06:00",
        "SnapshotRetentionLimit": 0, "SnapshotWindow": "03:00-04:00", "TransitEncryptionEnabled": false,
        "TransitEncryptionMode": "required"})
}

/// The default parameter group is that of the same family.
fn removed_parameter_group(update: &Update<'_>) -> Option<Step> {
    let group = update.old.canonical.get(PARAMETERS).filter(|_| update.is_removed(PARAMETERS))?;
    Some(("DescribeCacheParameterGroups", json!({PARAMETERS: group})))
}

fn common_changes(update: &Update<'_>) -> Properties {
    let mut changes = update.changes(&MODIFIABLE);
    changes.extend(update.change(GROUPS).or(update.change(CLUSTER_GROUPS)).map(|ids| (GROUPS.to_owned(), ids.clone())));
    if let Some(family) = update.response["CacheParameterGroups"][0]["CacheParameterGroupFamily"].as_str() {
        let mode = if update.description["ClusterEnabled"] == true { ".cluster.on" } else { "" };
        changes.insert(PARAMETERS.to_owned(), format!("default.{family}{mode}").into());
    }
    changes
}

fn update_group(update: &Update<'_>) -> Vec<Step> {
    let mut changes = common_changes(update);
    let names = [
        "AuthToken",
        "AutomaticFailoverEnabled",
        "Engine",
        "MultiAZEnabled",
        "PrimaryClusterId",
        "ReplicationGroupDescription",
    ];
    changes.extend(update.changes(&names));
    if changes.contains_key("AuthToken") {
        // With the default, ROTATE, a token that is no longer in the template would stay valid.
        changes.insert("AuthTokenUpdateStrategy".to_owned(), "SET".into());
    }
    if update.differs("UserGroupIds") {
        let is_attached =
            |id: &&Value| update.description["UserGroupIds"].as_array().is_some_and(|all| all.contains(id));
        let added: Vec<&Value> = update.added("UserGroupIds").into_iter().filter(|id| !is_attached(id)).collect();
        changes.insert("UserGroupIdsToAdd".to_owned(), json!(added));
        changes.insert("UserGroupIdsToRemove".to_owned(), json!(update.removed("UserGroupIds")));
    }
    Vec::from_iter(modify(
        "ModifyReplicationGroup",
        changes,
        json!({"ReplicationGroupId": update.id, "ApplyImmediately": true}),
    ))
}

fn update_cluster(update: &Update<'_>) -> Vec<Step> {
    let mut changes = common_changes(update);
    if let Some(count) = update.change("NumCacheNodes") {
        let nodes = update.description["CacheNodes"].as_array().into_iter().flatten();
        let surplus = nodes.skip(count.as_u64().map_or(usize::MAX, |count| count as usize));
        changes.insert("CacheNodeIdsToRemove".to_owned(), surplus.map(|node| node["CacheNodeId"].clone()).collect());
        changes.insert("NumCacheNodes".to_owned(), count.clone());
    }
    Vec::from_iter(modify(
        "ModifyCacheCluster",
        changes,
        json!({"CacheClusterId": update.id, "ApplyImmediately": true}),
    ))
}

pub const REPLICATION_GROUP: Kind = Kind {
    name: "AWS::ElastiCache::ReplicationGroup",
    service: "elasticache",
    model: "elasticache",
    naming: Some(Naming { property: "ReplicationGroupId", chars_max: 40, is_lowercase: true }),
    create: |properties| Some(("CreateReplicationGroup", properties.clone().into())),
    find: |id| Some(("DescribeReplicationGroups", json!({"ReplicationGroupId": id}))),
    description_pointer: "/ReplicationGroups/0",
    is_ready: |description| description["Status"] == "available",
    is_failed: |description| description["Status"].as_str().is_some_and(|state| state.contains("fail")),
    attributes: |_, description| {
        let node = &description["NodeGroups"][0];
        let port = |endpoint: &Value| breakwater_templates::text(&endpoint["Port"]);
        let (primary, reader) = (&node["PrimaryEndpoint"], &node["ReaderEndpoint"]);
        let configuration = &description["ConfigurationEndpoint"];
        let members = node["NodeGroupMembers"].as_array().into_iter().flatten();
        let replicas = members.filter(|one| one["CurrentRole"] == "replica").map(|one| &one["ReadEndpoint"]);
        let (addresses, ports): (Vec<&str>, Vec<String>) =
            replicas.filter_map(|endpoint| endpoint["Address"].as_str().zip(port(endpoint))).unzip();
        json!({"ReadEndPoint.Addresses": format!("[{}]", addresses.join(", ")),
            "ReadEndPoint.Ports": format!("[{}]", ports.join(", ")),
            "ReadEndPoint.Addresses.List": addresses, "ReadEndPoint.AddressesList": addresses,
            "ReadEndPoint.Ports.List": ports, "ReadEndPoint.PortsList": ports,
            "PrimaryEndPoint.Address": primary["Address"], "PrimaryEndPoint.Port": port(primary),
            "ReaderEndPoint.Address": reader["Address"], "ReaderEndPoint.Port": port(reader),
            "ConfigurationEndPoint.Address": configuration["Address"],
            "ConfigurationEndPoint.Port": port(configuration)})
    },
    defaults,
    unordered: &[GROUPS],
    refused: &["CacheSecurityGroupNames", "Durability"],
    ignored: &["IpDiscovery", "LogDeliveryConfigurations", "NotificationTopicArn", "SnapshottingClusterId"],
    fixed: &["ClusterMode", "NumCacheClusters", "NumNodeGroups", "ReplicasPerNodeGroup", "TransitEncryptionMode"],
    effect: |name, _, new| match name {
        // A token can be changed, and can give way to a user group.
        "AuthToken" if has(new, name) || has(new, "UserGroupIds") => Some(Effect::InPlace),
        // AWS replaces the group. But the result of `Fn::GetAZs` can change here while the template stays the same.
        "PreferredCacheClusterAZs" => Some(Effect::Refused),
        GROUPS => Some(effect_of_groups(name, new)),
        _ => None,
    },
    lookup: removed_parameter_group,
    update: update_group,
    delete: |id, _, snapshot| {
        vec![("DeleteReplicationGroup", json!({"ReplicationGroupId": id, "FinalSnapshotIdentifier": snapshot}))]
    },
    has_snapshots: true,
    is_deletion_asynchronous: true,
    tagging: Some(TAGGING),
    ..DEFAULT
};

pub const CLUSTER: Kind = Kind {
    name: "AWS::ElastiCache::CacheCluster",
    service: "elasticache",
    model: "elasticache",
    naming: Some(Naming { property: "ClusterName", chars_max: 50, is_lowercase: true }),
    create: |properties| {
        Some((
            "CreateCacheCluster",
            renamed(properties, &[("ClusterName", "CacheClusterId"), (CLUSTER_GROUPS, GROUPS)], json!({})),
        ))
    },
    find: |id| Some(("DescribeCacheClusters", json!({"CacheClusterId": id, "ShowCacheNodeInfo": true}))),
    description_pointer: "/CacheClusters/0",
    is_ready: |description| description["CacheClusterStatus"] == "available",
    attributes: |_, description| {
        let (node, configuration) = (&description["CacheNodes"][0]["Endpoint"], &description["ConfigurationEndpoint"]);
        let port = |endpoint: &Value| breakwater_templates::text(&endpoint["Port"]);
        json!({"RedisEndpoint.Address": node["Address"], "RedisEndpoint.Port": port(node),
            "ConfigurationEndpoint.Address": configuration["Address"],
            "ConfigurationEndpoint.Port": port(configuration)})
    },
    defaults,
    refused: &["CacheSecurityGroupNames"],
    effect: |name, _, new| (name == CLUSTER_GROUPS).then(|| effect_of_groups(name, new)),
    ignored: &["AZMode", "IpDiscovery", "LogDeliveryConfigurations", "NotificationTopicArn"],
    fixed: &["PreferredAvailabilityZone", "TransitEncryptionEnabled"],
    lookup: removed_parameter_group,
    update: update_cluster,
    delete: |id, _, snapshot| {
        vec![("DeleteCacheCluster", json!({"CacheClusterId": id, "FinalSnapshotIdentifier": snapshot}))]
    },
    has_snapshots: true,
    is_deletion_asynchronous: true,
    tagging: Some(TAGGING),
    ..DEFAULT
};

pub const SUBNET_GROUP: Kind = Kind {
    name: "AWS::ElastiCache::SubnetGroup",
    service: "elasticache",
    model: "elasticache",
    naming: Some(Naming { property: "CacheSubnetGroupName", chars_max: 255, is_lowercase: true }),
    create: |properties| {
        Some((
            "CreateCacheSubnetGroup",
            renamed(properties, &[("Description", "CacheSubnetGroupDescription")], json!({})),
        ))
    },
    find: |id| Some(("DescribeCacheSubnetGroups", json!({"CacheSubnetGroupName": id}))),
    description_pointer: "/CacheSubnetGroups/0",
    update: |update| {
        let names = [("Description", "CacheSubnetGroupDescription")];
        vec![(
            "ModifyCacheSubnetGroup",
            renamed(&update.changes(&["Description", "SubnetIds"]), &names, json!({"CacheSubnetGroupName": update.id})),
        )]
    },
    delete: |id, _, _| vec![("DeleteCacheSubnetGroup", json!({"CacheSubnetGroupName": id}))],
    tagging: Some(TAGGING),
    ..DEFAULT
};

/// Sets or resets parameters. Those that are reset have the value null.
fn settings(operation: &'static str, id: &str, parameters: Properties) -> Vec<Step> {
    let all: Vec<Value> =
        parameters.into_iter().map(|(name, value)| json!({"ParameterName": name, "ParameterValue": value})).collect();
    // The limit of one request.
    all.chunks(20).map(|some| (operation, json!({PARAMETERS: id, "ParameterNameValues": some}))).collect()
}

pub const PARAMETER_GROUP: Kind = Kind {
    name: "AWS::ElastiCache::ParameterGroup",
    service: "elasticache",
    model: "elasticache",
    naming: Some(Naming { property: "CacheParameterGroupName", chars_max: 255, is_lowercase: true }),
    create: |properties| Some(("CreateCacheParameterGroup", properties.clone().into())),
    complete: |id, properties| settings("ModifyCacheParameterGroup", id, entries(properties, "Properties")),
    find: |id| Some(("DescribeCacheParameterGroups", json!({"CacheParameterGroupName": id}))),
    description_pointer: "/CacheParameterGroups/0",
    derived_attributes: |id, _| json!({PARAMETERS: id}),
    effect: |name, _, _| match name {
        // At AWS the name is always generated.
        PARAMETERS => Some(Effect::Replacement),
        // No operation changes it.
        "Description" => Some(Effect::Ignored),
        _ => None,
    },
    update: |update| {
        let (changed, removed) = update.entries("Properties");
        let mut steps = settings("ModifyCacheParameterGroup", update.id, changed);
        steps.extend(settings(
            "ResetCacheParameterGroup",
            update.id,
            removed.into_iter().map(|name| (name, Value::Null)).collect(),
        ));
        steps
    },
    delete: |id, _, _| vec![("DeleteCacheParameterGroup", json!({"CacheParameterGroupName": id}))],
    tagging: Some(TAGGING),
    ..DEFAULT
};

/// The properties with the names that the API uses.
fn dax_request(properties: &Properties) -> Value {
    let encryption = properties.get("SSESpecification").and_then(|given| given.get("SSEEnabled"));
    let mut more = encryption.map_or(json!({}), |flag| json!({"SSESpecification": {"Enabled": flag}}));
    more["Tags"] = tag_list(&tags_of(properties));
    renamed(properties, &[("IAMRoleARN", "IamRoleArn")], more)
}

pub const DAX_CLUSTER: Kind = Kind {
    name: "AWS::DAX::Cluster",
    service: "dax",
    model: "dax",
    naming: Some(Naming { property: "ClusterName", chars_max: 20, is_lowercase: true }),
    create: |properties| Some(("CreateCluster", dax_request(properties))),
    find: |id| Some(("DescribeClusters", json!({"ClusterNames": [id]}))),
    description_pointer: "/Clusters/0",
    is_ready: |description| description["Status"] == "available",
    attributes: |_, description| {
        let endpoint = &description["ClusterDiscoveryEndpoint"];
        let port = breakwater_templates::text(&endpoint["Port"]).unwrap_or_default();
        json!({"Arn": description["ClusterArn"], "ClusterDiscoveryEndpointURL": endpoint["URL"],
            "ClusterDiscoveryEndpoint": format!("{}:{port}", endpoint["Address"].as_str().unwrap_or_default())})
    },
    defaults: |_| {
        json!({"ClusterEndpointEncryptionType": "NONE", "Description": "", "NetworkType": "ipv4",
            "ParameterGroupName": "default.dax1.0", "PreferredMaintenanceWindow": "sun:04:00-sun:05:00",
            "SSESpecification": {}, "SSESpecification/SSEEnabled": false, "SubnetGroupName": "default"})
    },
    unordered: &["AvailabilityZones", GROUPS],
    effect: |name, _, new| (name == GROUPS).then(|| effect_of_groups(name, new)),
    ignored: &["NetworkType", "NotificationTopicARN"],
    fixed: &["AvailabilityZones", "ReplicationFactor"],
    update: |update| {
        let changes = update.changes(&["Description", "ParameterGroupName", "PreferredMaintenanceWindow", GROUPS]);
        Vec::from_iter(modify("UpdateCluster", changes, json!({"ClusterName": update.id})))
    },
    delete: |id, _, _| vec![("DeleteCluster", json!({"ClusterName": id}))],
    is_deletion_asynchronous: true,
    tagging: Some(Tagging::new(|_, cluster| json!({"ResourceName": cluster["ClusterArn"]}))),
    ..DEFAULT
};

pub const DAX_SUBNET_GROUP: Kind = Kind {
    name: "AWS::DAX::SubnetGroup",
    service: "dax",
    model: "dax",
    naming: Some(Naming { property: "SubnetGroupName", chars_max: 20, is_lowercase: true }),
    create: |properties| Some(("CreateSubnetGroup", properties.clone().into())),
    find: |id| Some(("DescribeSubnetGroups", json!({"SubnetGroupNames": [id]}))),
    description_pointer: "/SubnetGroups/0",
    defaults: |_| json!({"Description": ""}),
    unordered: &["SubnetIds"],
    update: |update| {
        let changes = update.changes(&["Description", "SubnetIds"]);
        Vec::from_iter(modify("UpdateSubnetGroup", changes, json!({"SubnetGroupName": update.id})))
    },
    delete: |id, _, _| vec![("DeleteSubnetGroup", json!({"SubnetGroupName": id}))],
    ..DEFAULT
};

fn dax_settings(id: &str, parameters: Properties) -> Vec<Step> {
    let all: Vec<Value> =
        parameters.into_iter().map(|(name, value)| json!({"ParameterName": name, "ParameterValue": value})).collect();
    let request = json!({"ParameterGroupName": id, "ParameterNameValues": all});
    Vec::from_iter((!all.is_empty()).then_some(("UpdateParameterGroup", request)))
}

pub const DAX_PARAMETER_GROUP: Kind = Kind {
    name: "AWS::DAX::ParameterGroup",
    service: "dax",
    model: "dax",
    naming: Some(Naming { property: "ParameterGroupName", chars_max: 20, is_lowercase: true }),
    create: |properties| Some(("CreateParameterGroup", properties.clone().into())),
    complete: |id, properties| dax_settings(id, entries(properties, "ParameterNameValues")),
    find: |id| Some(("DescribeParameterGroups", json!({"ParameterGroupNames": [id]}))),
    description_pointer: "/ParameterGroups/0",
    update: |update| {
        let (mut changed, removed) = update.entries("ParameterNameValues");
        // DAX has no operation that resets a parameter. A rollback may remove a name that DAX has refused.
        let removed = removed.into_iter().filter(|name| ["query-ttl-millis", "record-ttl-millis"].contains(&&**name));
        changed.extend(removed.map(|name| (name, DAX_TTL_MS.into())));
        dax_settings(update.id, changed)
    },
    delete: |id, _, _| vec![("DeleteParameterGroup", json!({"ParameterGroupName": id}))],
    ..DEFAULT
};
