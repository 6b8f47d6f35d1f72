//! Snapshots. Their ids are their ARNs.

use super::BASE;
use super::instances::INSTANCE_STACK;
use breakwater_descriptions::config::{ConfigType, Source, Target, link};
use breakwater_descriptions::json::keep_if;
use breakwater_descriptions::stack::{Calls, Id, Naming, StackType, snapshot_attributes, snapshot_name};
use breakwater_descriptions::{ArnForm, Find, Listing, Query, ResourceType, Tagging, query};
use serde_json::json;

pub const SNAPSHOT: ResourceType = ResourceType {
    name: "AWS::RDS::DBSnapshot",
    arn: Some(ArnForm::new("snapshot")),
    find: Some(Find {
        is_ready: |snapshot| snapshot["Status"] == "available",
        is_failed: |snapshot| snapshot["Status"] == "failed",
        ..Find::new("DescribeDBSnapshots", "/DBSnapshots/0", |id| json!({"DBSnapshotIdentifier": snapshot_name(id)}))
    }),
    listing: Some(Listing {
        id: "/DBSnapshotArn",
        name: "/DBSnapshotIdentifier",
        arn: "/DBSnapshotArn",
        created: "/SnapshotCreateTime",
        columns: &[("Status", "/Status"), ("Database", "/DBInstanceIdentifier"), ("Type", "/SnapshotType")],
        ..Listing::new("Snapshots", query("rds", "DescribeDBSnapshots", "/DBSnapshots/*"))
    }),
    tagging: Some(Tagging::of_resource(|id, _| json!({"ResourceName": id}))),
    stack: Some(&SNAPSHOT_STACK),
    config: Some(&SNAPSHOT_ITEM),
    ..BASE
};

const SNAPSHOT_STACK: StackType = StackType {
    naming: Some(Naming { property: "DBSnapshotIdentifier", chars_max: 63, is_lowercase: true }),
    id: Id::Described("/DBSnapshotArn"),
    calls: Calls {
        create: |properties| Some(("CreateDBSnapshot", properties.clone().into())),
        delete: |id, _, _| vec![("DeleteDBSnapshot", json!({"DBSnapshotIdentifier": snapshot_name(id)}))],
        on_error: INSTANCE_STACK.calls.on_error,
        ..Calls::NONE
    },
    attributes: |_, snapshot| snapshot_attributes(snapshot).into(),
    ..StackType::DEFAULT
};

const SNAPSHOT_ITEM: ConfigType = ConfigType {
    id: Some("/DBSnapshotIdentifier"),
    complete: |draft| draft.fill("", &json!({"processorFeatures": []})),
    extras: &[(Target::Entry("DBSnapshotAttributes"), Source::Call(SNAPSHOT_ATTRIBUTES))],
    links: &[link("Is associated with Vpc", "AWS::EC2::VPC", "/VpcId")],
    denial: Some(breakwater_aws::AwsError::access_denied),
    ..ConfigType::DEFAULT
};

const SNAPSHOT_ATTRIBUTES: Query =
    query("rds", "DescribeDBSnapshotAttributes", "/DBSnapshotAttributesResult/DBSnapshotAttributes/*")
        // Only manual snapshots can be shared.
        .with(|snapshot| {
            keep_if(snapshot.description["SnapshotType"] == "manual", json!({"DBSnapshotIdentifier": snapshot.id}))
        });
