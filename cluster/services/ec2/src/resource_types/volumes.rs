//! EBS volumes, their attachments and their snapshots.

use super::items::VOLUME_ITEM;
use super::{BASE, TAGGED_BY_ID, id_part, joined_id, on_error, tagged};
use breakwater_descriptions::json::items;
use breakwater_descriptions::stack::{
    Calls, Deletion, IN_USE_TIMEOUT, Id, Reaction, Rules, StackType, Step, Update, modify, only, renamed, string,
};
use breakwater_descriptions::{ArnForm, Facet, Find, Listing, NOT_AT_AWS, ResourceType, query};
use serde_json::{Value, json};

fn update_volume(update: &Update<'_>) -> Vec<Step> {
    let mut changes = update.changes(&["Iops", "Size", "Throughput", "VolumeType"]);
    // A volume can't shrink, so a rollback leaves its size as it is.
    if update.is_rollback && changes.get("Size").and_then(Value::as_u64) < update.description["Size"].as_u64() {
        changes.remove("Size");
    }
    // Another type may need the settings that didn't change.
    if changes.contains_key("VolumeType") {
        changes.extend(only(&update.new.effective, &["Iops", "Throughput"]));
    }
    Vec::from_iter(modify("ModifyVolume", changes, json!({"VolumeId": update.id})))
}

pub const VOLUME: ResourceType = ResourceType {
    name: "AWS::EC2::Volume",
    arn: Some(ArnForm::new("volume")),
    find: Some(Find {
        is_ready: |volume| volume["State"] == "available" || volume["State"] == "in-use",
        is_failed: |volume| volume["State"] == "error",
        ..Find::new("DescribeVolumes", "/Volumes/0", |id| json!({"VolumeIds": [id]}))
    }),
    listing: Some(Listing {
        id: "/VolumeId",
        created: "/CreateTime",
        zone: "/AvailabilityZone",
        columns: &[
            ("State", "/State"),
            ("Type", "/VolumeType"),
            ("GiB", "/Size"),
            ("Zone", "/AvailabilityZone"),
            ("Instance", "/Attachments/*/InstanceId"),
        ],
        ..Listing::new("Volumes", query("ec2", "DescribeVolumes", "/Volumes/*"))
    }),
    tagging: TAGGED_BY_ID,
    stack: Some(&VOLUME_STACK),
    config: Some(&VOLUME_ITEM),
    ..BASE
};

const VOLUME_STACK: StackType = StackType {
    id: Id::Created("/VolumeId"),
    identifiers: &["VolumeId"],
    calls: Calls {
        create: |properties| Some(("CreateVolume", tagged(properties, &["volume"]))),
        update: update_volume,
        delete: |id, _, snapshot| {
            let snapshot = snapshot.map(|name| ("CreateSnapshot", json!({"VolumeId": id, "Description": name})));
            snapshot.into_iter().chain([("DeleteVolume", json!({"VolumeId": id}))]).collect()
        },
        on_error: |operation, e| match &*e.code {
            // The previous modification is still growing the volume.
            "IncorrectModificationState" => Reaction::Retry,
            _ => on_error(operation, e),
        },
        ..Calls::NONE
    },
    attributes: |id, _| json!({"VolumeId": id}),
    rules: Rules {
        defaults: |properties| {
            let is_gp3 = string(properties, "VolumeType") == "gp3";
            let performance = if is_gp3 { json!({"Iops": 3_000, "Throughput": 125}) } else { json!({}) };
            let general =
                json!({"AutoEnableIO": false, "Encrypted": false, "MultiAttachEnabled": false, "VolumeType": "gp2"});
            general.as_object().map(|general| renamed(general, &[], performance)).unwrap_or_default()
        },
        refused: &["MultiAttachEnabled", "MultiAvailabilityZoneConfiguration", "OutpostArn", "SourceVolumeId"],
        ignored: &["AutoEnableIO", "TrimOnAttach", "VolumeInitializationRate"],
        // AWS never replaces a volume.
        fixed: &["AvailabilityZone", "AvailabilityZoneId", "Encrypted", "KmsKeyId", "SnapshotId"],
        ..Rules::NONE
    },
    deletion: Deletion { is_asynchronous: true, has_snapshots: true, ..Deletion::DEFAULT },
    ..StackType::DEFAULT
};

pub const ATTACHMENT: ResourceType = ResourceType {
    name: "AWS::EC2::VolumeAttachment",
    find: Some(Find {
        select: |id, volume| items(&volume["Attachments"]).find(|one| one["InstanceId"] == id_part(id, 1)).cloned(),
        is_ready: |attachment| attachment["State"] == "attached",
        is_failed: |attachment| attachment["State"] == "detaching",
        ..Find::new("DescribeVolumes", "/Volumes/0", |id| json!({"VolumeIds": [id_part(id, 0)]}))
    }),
    stack: Some(&ATTACHMENT_STACK),
    ..BASE
};

const ATTACHMENT_STACK: StackType = StackType {
    id: Id::Given(|properties| joined_id(properties, ["VolumeId", "InstanceId"])),
    calls: Calls {
        create: |properties| Some(("AttachVolume", properties.clone().into())),
        delete_described: Some(|attachment| vec![("DetachVolume", attachment.clone())]),
        on_error,
        ..Calls::NONE
    },
    rules: Rules { ignored: &["EbsCardIndex"], ..Rules::NONE },
    deletion: Deletion {
        is_asynchronous: true,
        // A volume that is mounted stays attached.
        timeout: IN_USE_TIMEOUT,
        is_before_replacement: true,
        ..Deletion::DEFAULT
    },
    ..StackType::DEFAULT
};

pub const SNAPSHOT: ResourceType = ResourceType {
    name: "AWS::EC2::Snapshot",
    arn: Some(ArnForm { has_account: false, ..ArnForm::new("snapshot") }),
    find: Some(Find::new("DescribeSnapshots", "/Snapshots/0", |id| json!({"SnapshotIds": [id]}))),
    listing: Some(Listing {
        id: "/SnapshotId",
        created: "/StartTime",
        columns: &[("State", "/State"), ("Volume", "/VolumeId"), ("GiB", "/VolumeSize")],
        ..Listing::new(
            "Snapshots",
            query("ec2", "DescribeSnapshots", "/Snapshots/*").with(|_| json!({"OwnerIds": ["self"]})),
        )
    }),
    tagging: TAGGED_BY_ID,
    lacks: &[(Facet::Stack, NOT_AT_AWS)],
    ..BASE
};

pub const ROOT_REPLACEMENT: ResourceType = ResourceType {
    name: "AWS::EC2::ReplaceRootVolumeTask",
    arn: Some(ArnForm::new("replace-root-volume-task")),
    listing: Some(Listing {
        id: "/ReplaceRootVolumeTaskId",
        columns: &[("State", "/TaskState"), ("Instance", "/InstanceId")],
        ..Listing::new(
            "Root volume replacements",
            query("ec2", "DescribeReplaceRootVolumeTasks", "/ReplaceRootVolumeTasks/*"),
        )
    }),
    tagging: TAGGED_BY_ID,
    lacks: &[(Facet::Stack, NOT_AT_AWS)],
    ..BASE
};
