//! Clusters, subnet groups and parameter groups.

use breakwater_descriptions::config::{ConfigType, link};
use breakwater_descriptions::stack::{
    Calls, Deletion, Drift, Naming, Observed, Properties, Rules, StackType, Step, effect_of_groups, entries, modify,
    renamed, subnet_ids, text,
};
use breakwater_descriptions::tags::{tag_list, tags_of};
use breakwater_descriptions::{ArnForm, Find, Listing, ResourceType, ServiceDescription, Tagging, query};
use serde_json::{Value, json};

pub static DESCRIPTION: ServiceDescription = ServiceDescription {
    types: &[&CLUSTER, &SUBNET_GROUP, &PARAMETER_GROUP],
    schemas: &[include_str!("../schemas.json")],
    ..ServiceDescription::new("dax", "Amazon DynamoDB Accelerator (DAX)")
};

const BASE: ResourceType = ResourceType::of_service("dax", "dax");
const GROUPS: &str = "SecurityGroupIds";
/// The default of both of DAX's parameters.
const DAX_TTL_MS: &str = "300000";

/// The properties with the names that the API uses.
fn dax_request(properties: &Properties) -> Value {
    let encryption = properties.get("SSESpecification").and_then(|given| given.get("SSEEnabled"));
    let mut more = encryption.map_or(json!({}), |flag| json!({"SSESpecification": {"Enabled": flag}}));
    more["Tags"] = tag_list(&tags_of(properties));
    renamed(properties, &[("IAMRoleARN", "IamRoleArn")], more)
}

const CLUSTER: ResourceType = ResourceType {
    name: "AWS::DAX::Cluster",
    arn: Some(ArnForm { policy_word: "application", ..ArnForm::new("cache") }),
    find: Some(Find {
        is_ready: |description| description["Status"] == "available",
        ..Find::new("DescribeClusters", "/Clusters/0", |id| json!({"ClusterNames": [id]}))
    }),
    listing: Some(Listing {
        id: "/ClusterName",
        arn: "/ClusterArn",
        columns: &[("Status", "/Status"), ("Node type", "/NodeType"), ("Nodes", "/TotalNodes")],
        ..Listing::new("Clusters", query("dax", "DescribeClusters", "/Clusters/*"))
    }),
    tagging: Some(
        Tagging::new(|_, cluster| json!({"ResourceName": cluster["ClusterArn"]})).read_by("ListTags", "/Tags/*"),
    ),
    stack: Some(&CLUSTER_STACK),
    config: Some(&CLUSTER_ITEM),
    ..BASE
};

const CLUSTER_STACK: StackType = StackType {
    naming: Some(Naming { property: "ClusterName", chars_max: 20, is_lowercase: true }),
    calls: Calls {
        create: |properties| Some(("CreateCluster", dax_request(properties))),
        update: |update| {
            let changes = update.changes(&["Description", "ParameterGroupName", "PreferredMaintenanceWindow", GROUPS]);
            Vec::from_iter(modify("UpdateCluster", changes, json!({"ClusterName": update.id})))
        },
        delete: |id, _, _| vec![("DeleteCluster", json!({"ClusterName": id}))],
        ..Calls::NONE
    },
    attributes: |_, description| {
        let endpoint = &description["ClusterDiscoveryEndpoint"];
        let port = text(&endpoint["Port"]).unwrap_or_default();
        json!({"Arn": description["ClusterArn"], "ClusterDiscoveryEndpointURL": endpoint["URL"],
            "ClusterDiscoveryEndpoint": format!("{}:{port}", endpoint["Address"].as_str().unwrap_or_default())})
    },
    rules: Rules {
        defaults: |_| {
            json!({"ClusterEndpointEncryptionType": "NONE", "Description": "", "NetworkType": "ipv4",
                "ParameterGroupName": "default.dax1.0", "PreferredMaintenanceWindow": "sun:04:00-sun:05:00",
                "SSESpecification": {}, "SSESpecification/SSEEnabled": false, "SubnetGroupName": "default"})
        },
        unordered: &["AvailabilityZones", GROUPS],
        ignored: &["NetworkType", "NotificationTopicARN"],
        fixed: &["AvailabilityZones", "ReplicationFactor"],
        effect: |name, _, new| (name == GROUPS).then(|| effect_of_groups(name, new)),
        ..Rules::NONE
    },
    deletion: Deletion { is_asynchronous: true, ..Deletion::DEFAULT },
    drift: Drift {
        optional: &["Description"],
        converted: |Observed { description: cluster, .. }| {
            json!({"IAMRoleARN": cluster["IamRoleArn"], "ReplicationFactor": cluster["TotalNodes"],
                "SubnetGroupName": cluster["SubnetGroup"],
                "ParameterGroupName": cluster["ParameterGroup"]["ParameterGroupName"]})
        },
        ..Drift::DEFAULT
    },
    ..StackType::DEFAULT
};

const CLUSTER_ITEM: ConfigType = ConfigType {
    volatile: &["ActiveNodes", "NodeStatus"],
    links: &[link(
        "Is associated with SecurityGroup",
        "AWS::EC2::SecurityGroup",
        "/SecurityGroups/*/SecurityGroupIdentifier",
    )],
    propose: Some(crate::proposals::cluster),
    ..ConfigType::DEFAULT
};

const SUBNET_GROUP: ResourceType = ResourceType {
    name: "AWS::DAX::SubnetGroup",
    find: Some(Find::new("DescribeSubnetGroups", "/SubnetGroups/0", |id| json!({"SubnetGroupNames": [id]}))),
    listing: Some(Listing {
        id: "/SubnetGroupName",
        columns: &[("VPC", "/VpcId"), ("Subnets", "/Subnets/*/SubnetIdentifier")],
        ..Listing::new("Subnet groups", query("dax", "DescribeSubnetGroups", "/SubnetGroups/*"))
    }),
    stack: Some(&SUBNET_GROUP_STACK),
    ..BASE
};

const SUBNET_GROUP_STACK: StackType = StackType {
    naming: Some(Naming { property: "SubnetGroupName", chars_max: 20, is_lowercase: true }),
    calls: Calls {
        create: |properties| Some(("CreateSubnetGroup", properties.clone().into())),
        update: |update| {
            let changes = update.changes(&["Description", "SubnetIds"]);
            Vec::from_iter(modify("UpdateSubnetGroup", changes, json!({"SubnetGroupName": update.id})))
        },
        delete: |id, _, _| vec![("DeleteSubnetGroup", json!({"SubnetGroupName": id}))],
        ..Calls::NONE
    },
    rules: Rules { defaults: |_| json!({"Description": ""}), unordered: &["SubnetIds"], ..Rules::NONE },
    drift: Drift { converted: subnet_ids, ..Drift::DEFAULT },
    ..StackType::DEFAULT
};

fn dax_settings(id: &str, parameters: Properties) -> Vec<Step> {
    let all: Vec<Value> =
        parameters.into_iter().map(|(name, value)| json!({"ParameterName": name, "ParameterValue": value})).collect();
    let request = json!({"ParameterGroupName": id, "ParameterNameValues": all});
    Vec::from_iter((!all.is_empty()).then_some(("UpdateParameterGroup", request)))
}

const PARAMETER_GROUP: ResourceType = ResourceType {
    name: "AWS::DAX::ParameterGroup",
    find: Some(Find::new("DescribeParameterGroups", "/ParameterGroups/0", |id| json!({"ParameterGroupNames": [id]}))),
    listing: Some(Listing {
        id: "/ParameterGroupName",
        columns: &[("Description", "/Description")],
        ..Listing::new("Parameter groups", query("dax", "DescribeParameterGroups", "/ParameterGroups/*"))
    }),
    stack: Some(&PARAMETER_GROUP_STACK),
    ..BASE
};

const PARAMETER_GROUP_STACK: StackType = StackType {
    naming: Some(Naming { property: "ParameterGroupName", chars_max: 20, is_lowercase: true }),
    calls: Calls {
        create: |properties| Some(("CreateParameterGroup", properties.clone().into())),
        complete: |id, properties| dax_settings(id, entries(properties, "ParameterNameValues")),
        update: |update| {
            let (mut changed, removed) = update.entries("ParameterNameValues");
            // DAX has no operation that resets a parameter. A rollback may remove a name that DAX has refused.
            let removed =
                removed.into_iter().filter(|name| ["query-ttl-millis", "record-ttl-millis"].contains(&&**name));
            changed.extend(removed.map(|name| (name, DAX_TTL_MS.into())));
            dax_settings(update.id, changed)
        },
        delete: |id, _, _| vec![("DeleteParameterGroup", json!({"ParameterGroupName": id}))],
        ..Calls::NONE
    },
    ..StackType::DEFAULT
};
