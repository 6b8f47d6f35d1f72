//! EBS volumes and their attachments.

use super::*;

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

pub const VOLUME: Kind = Kind {
    name: "AWS::EC2::Volume",
    create: |properties| Some(("CreateVolume", tagged(properties, &["volume"]))),
    id: Id::Created("/VolumeId"),
    find: |id| Some(("DescribeVolumes", json!({"VolumeIds": [id]}))),
    description_pointer: "/Volumes/0",
    is_ready: |volume| volume["State"] == "available" || volume["State"] == "in-use",
    is_failed: |volume| volume["State"] == "error",
    attributes: |id, _| json!({"VolumeId": id}),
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
    tagging: TAGGED_BY_ID,
    update: update_volume,
    delete: |id, _, snapshot| {
        let snapshot = snapshot.map(|name| ("CreateSnapshot", json!({"VolumeId": id, "Description": name})));
        snapshot.into_iter().chain([("DeleteVolume", json!({"VolumeId": id}))]).collect()
    },
    on_error: |operation, e| match &*e.code {
        // The previous modification is still growing the volume.
        "IncorrectModificationState" => Reaction::Retry,
        _ => (EC2.on_error)(operation, e),
    },
    has_snapshots: true,
    is_deletion_asynchronous: true,
    ..EC2
};

pub const ATTACHMENT: Kind = Kind {
    name: "AWS::EC2::VolumeAttachment",
    create: |properties| Some(("AttachVolume", properties.clone().into())),
    id: Id::Given(|properties| joined_id(properties, ["VolumeId", "InstanceId"])),
    find: |id| Some(("DescribeVolumes", json!({"VolumeIds": [id_part(id, 0)]}))),
    description_pointer: "/Volumes/0",
    select: |id, volume| items(&volume["Attachments"]).find(|one| one["InstanceId"] == id_part(id, 1)).cloned(),
    is_ready: |attachment| attachment["State"] == "attached",
    is_failed: |attachment| attachment["State"] == "detaching",
    ignored: &["EbsCardIndex"],
    delete_described: Some(|attachment| vec![("DetachVolume", attachment.clone())]),
    is_deleted_before_replacement: true,
    is_deletion_asynchronous: true,
    // A volume that is mounted stays attached.
    deletion_timeout: IN_USE_TIMEOUT,
    ..EC2
};
