//! Manual snapshots of databases and caches. Their physical ids are their ARNs.

use super::*;

/// Takes an ARN or a name. A dynamic reference in the name has colons.
fn name_in(id: &str) -> &str {
    id.strip_prefix("arn:").and_then(|rest| rest.splitn(6, ':').last()).unwrap_or(id)
}

/// The attributes have the names of the description's members.
fn attributes(description: &Value) -> Properties {
    let attribute = |(name, value): (&String, &Value)| {
        (name.clone(), if name.ends_with("CreateTime") { timestamp(value) } else { value.clone() })
    };
    description.as_object().into_iter().flatten().filter(|(name, _)| *name != "TagList").map(attribute).collect()
}

pub const OF_DATABASE: Kind = Kind {
    name: "AWS::RDS::DBSnapshot",
    service: "rds",
    model: "rds",
    naming: Some(Naming { property: "DBSnapshotIdentifier", chars_max: 63, is_lowercase: true }),
    create: |properties| Some(("CreateDBSnapshot", properties.clone().into())),
    id: Id::Described("/DBSnapshotArn"),
    find: |id| Some(("DescribeDBSnapshots", json!({"DBSnapshotIdentifier": name_in(id)}))),
    description_pointer: "/DBSnapshots/0",
    is_ready: |snapshot| snapshot["Status"] == "available",
    is_failed: |snapshot| snapshot["Status"] == "failed",
    attributes: |_, snapshot| attributes(snapshot).into(),
    tagging: Some(Tagging::of_resource(|id, _| json!({"ResourceName": id}))),
    on_error: rds::INSTANCE.on_error,
    delete: |id, _, _| vec![("DeleteDBSnapshot", json!({"DBSnapshotIdentifier": name_in(id)}))],
    ..DEFAULT
};

pub const OF_CACHE: Kind = Kind {
    name: "AWS::ElastiCache::Snapshot",
    service: "elasticache",
    model: "elasticache",
    naming: Some(Naming { property: "SnapshotName", chars_max: 40, is_lowercase: true }),
    create: |properties| Some(("CreateSnapshot", properties.clone().into())),
    id: Id::Described("/ARN"),
    find: |id| Some(("DescribeSnapshots", json!({"SnapshotName": name_in(id)}))),
    description_pointer: "/Snapshots/0",
    is_ready: |snapshot| snapshot["SnapshotStatus"] == "available",
    is_failed: |snapshot| snapshot["SnapshotStatus"] == "failed",
    attributes: |_, snapshot| renamed(&attributes(snapshot), &[("ARN", "Arn")], json!({})),
    tagging: Some(caches::TAGGING),
    delete: |id, _, _| vec![("DeleteSnapshot", json!({"SnapshotName": name_in(id)}))],
    ..DEFAULT
};
