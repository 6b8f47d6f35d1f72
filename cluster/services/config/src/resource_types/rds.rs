//! RDS's instances, snapshots, subnet groups and event subscriptions.

use super::sources::{Query, keep_if, link, only, query};
use super::{DEFAULT, ResourceType, Source, Target};
use serde_json::json;

const TAGS: Query =
    query("rds", "ListTagsForResource", "/TagList/*").with(|resource| json!({"ResourceName": resource.arn}));

/// The parameters that rules check, if the instance's group sets them. A default group sets none.
const PARAMETERS: Query = query("rds", "DescribeDBParameters", "/Parameters/*")
    .with(|instance| {
        let group = instance.description["DBParameterGroups"][0]["DBParameterGroupName"].as_str();
        let filters = json!([{"Name": "parameter-name", "Values": ["rds.force_ssl"]}]);
        let request = json!({"DBParameterGroupName": group, "Source": "user", "Filters": filters});
        keep_if(group.is_some_and(|group| !group.starts_with("default.")), request)
    })
    .map(|parameter| only(&parameter, &["ParameterName", "ParameterValue"]));

const SNAPSHOT_ATTRIBUTES: Query =
    query("rds", "DescribeDBSnapshotAttributes", "/DBSnapshotAttributesResult/DBSnapshotAttributes/*")
        // Only manual snapshots can be shared.
        .with(|snapshot| {
            keep_if(snapshot.description["SnapshotType"] == "manual", json!({"DBSnapshotIdentifier": snapshot.id}))
        });

pub static TYPES: &[ResourceType] = &[
    ResourceType {
        name: "AWS::RDS::DBInstance",
        list: Some(query("rds", "DescribeDBInstances", "/DBInstances/*")),
        id: "/DbiResourceId",
        name_path: "/DBInstanceIdentifier",
        arn: "/DBInstanceArn",
        created: "/InstanceCreateTime",
        zone: "/AvailabilityZone",
        volatile: &["LatestRestorableTime"],
        is_original: true,
        extras: &[(Target::Entry("DBParameters"), Source::Call(PARAMETERS))],
        links: &[
            link("Is associated with DBSubnetGroup", "AWS::RDS::DBSubnetGroup", "/DBSubnetGroup/DBSubnetGroupName"),
            link(
                "Is associated with SecurityGroup",
                "AWS::EC2::SecurityGroup",
                "/VpcSecurityGroups/*/VpcSecurityGroupId",
            ),
        ],
        ..DEFAULT
    },
    ResourceType {
        name: "AWS::RDS::DBSnapshot",
        list: Some(query("rds", "DescribeDBSnapshots", "/DBSnapshots/*")),
        id: "/DBSnapshotIdentifier",
        arn: "/DBSnapshotArn",
        created: "/SnapshotCreateTime",
        extras: &[(Target::Entry("DBSnapshotAttributes"), Source::Call(SNAPSHOT_ATTRIBUTES))],
        links: &[link("Is associated with Vpc", "AWS::EC2::VPC", "/VpcId")],
        ..DEFAULT
    },
    ResourceType {
        name: "AWS::RDS::DBSubnetGroup",
        list: Some(query("rds", "DescribeDBSubnetGroups", "/DBSubnetGroups/*")),
        id: "/DBSubnetGroupName",
        arn: "/DBSubnetGroupArn",
        created: "",
        tags: Some(TAGS),
        links: &[link("Is associated with Vpc", "AWS::EC2::VPC", "/VpcId")],
        ..DEFAULT
    },
    ResourceType {
        name: "AWS::RDS::EventSubscription",
        list: Some(query("rds", "DescribeEventSubscriptions", "/EventSubscriptionsList/*")),
        id: "/CustSubscriptionId",
        arn: "/EventSubscriptionArn",
        created: "",
        tags: Some(TAGS),
        ..DEFAULT
    },
];
