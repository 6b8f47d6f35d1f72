//! The calls that create or change EBS volumes.

use super::ec2::{describe, tagged};
use super::request::*;
use crate::prelude::*;
use crate::proactive::new_resources::{self, is_true};
use crate::proactive::resource::*;

/// RunInstances takes each of these for the image's root device.
const ROOT_DEVICES: [&str; 4] = ["/dev/xvda", "/dev/sda1", "/dev/sda", "xvda"];
/// EC2's limit is lower, and RunInstances reports it.
const MAPPINGS_MAX: usize = 100;

/// Returns the volume that CreateVolume's request or a mapping describes. It is also encrypted if its snapshot is, or if
/// the account encrypts by default.
async fn new_volume(request: &Request<'_>, mapping: &Value) -> Result<Transition, Undetermined> {
    let snapshot = match text(&mapping["SnapshotId"]) {
        Some(id) => request.get("DescribeSnapshots", json!({"SnapshotIds": [id]}), "/Snapshots/0").await?,
        None => Value::Null,
    };
    let is_default = request.get("GetEbsEncryptionByDefault", json!({}), "/EbsEncryptionByDefault").await?;
    let default_key = request.get("GetEbsDefaultKmsKeyId", json!({}), "/KmsKeyId").await?;
    let key = [&mapping["KmsKeyId"], &snapshot["KmsKeyId"], &default_key].into_iter().find_map(text);
    let is_encrypted = [&mapping["Encrypted"], &snapshot["Encrypted"], &is_default].into_iter().any(is_true);
    let mut effective = json!({"Size": snapshot["VolumeSize"]});
    merge(&mut effective, mapping);
    merge(&mut effective, &json!({"Encrypted": is_encrypted, "KmsKeyId": key}));
    Ok(tagged(request, "volume", new_resources::volume(request.scope(), &effective)))
}

fn merge(base: &mut Value, overrides: &Value) {
    for (name, value) in overrides.as_object().into_iter().flatten() {
        set_member(base, name, value);
    }
}

pub async fn create(request: &Request<'_>) -> Proposal {
    Ok(vec![new_volume(request, request.input).await?])
}

/// Returns an image's root device, and the `Ebs` of each of its devices.
async fn image_mappings(request: &Request<'_>) -> Result<(String, BTreeMap<String, Value>), Undetermined> {
    let input = match request.text("ImageId") {
        // All public parameters name the base image, and all public images have its mapping.
        id if id.starts_with("resolve:ssm:") => json!({"Owners": ["amazon"]}),
        id => json!({"ImageIds": [id]}),
    };
    let image = request.get("DescribeImages", input, "/Images/0").await?;
    let device = |value: &Value| text(value).unwrap_or_default().to_owned();
    let mappings = elements(&image["BlockDeviceMappings"]).iter();
    let mappings = mappings.map(|mapping| (device(&mapping["DeviceName"]), mapping["Ebs"].clone()));
    Ok((device(&image["RootDeviceName"]), mappings.collect()))
}

/// Returns the volumes of one instance of RunInstances: those of its image, with the request's mappings.
pub async fn of_launch(request: &Request<'_>) -> Proposal {
    let (root_device, mut mappings) = image_mappings(request).await?;
    for mapping in elements(&request.input["BlockDeviceMappings"]).iter().take(MAPPINGS_MAX) {
        let device = text(&mapping["DeviceName"]).unwrap_or_default();
        let device = if ROOT_DEVICES.contains(&device) { root_device.as_str() } else { device };
        if !mapping["Ebs"].is_null() {
            merge(mappings.entry(device.to_owned()).or_insert_with(|| json!({})), &mapping["Ebs"]);
        } else if !mapping["NoDevice"].is_null() || text(&mapping["VirtualName"]).is_some() {
            mappings.remove(device);
        }
    }
    let mut volumes = Vec::new();
    for mapping in mappings.values() {
        volumes.push(new_volume(request, mapping).await?);
    }
    Ok(volumes)
}

/// The new root volume has the type, size and key of the current one.
pub async fn replace_root(request: &Request<'_>) -> Proposal {
    let instance = describe(request, INSTANCE, &request.input["InstanceId"]).await?;
    let is_root = |mapping: &&Value| mapping["DeviceName"] == instance.description["RootDeviceName"];
    let root = elements(&instance.description["BlockDeviceMappings"]).iter().find(is_root);
    let mut mapping =
        describe(request, VOLUME, &root.ok_or(Undetermined::Missing)?["Ebs"]["VolumeId"]).await?.description;
    mapping["SnapshotId"] = request.input["SnapshotId"].clone();
    if text(&request.input["ImageId"]).is_some() {
        let (root_device, mappings) = image_mappings(request).await?;
        mapping["SnapshotId"] = mappings.get(&root_device).map(|root| root["SnapshotId"].clone()).unwrap_or_default();
    }
    let volume = new_volume(request, &mapping).await?;
    Ok(vec![volume, Transition::change(instance, |instance| instance.copy(request.input, &["ImageId"]))])
}

pub async fn attach(request: &Request<'_>) -> Proposal {
    let volume = describe(request, VOLUME, &request.input["VolumeId"]).await?;
    Ok(vec![Transition::change(volume, |volume| new_resources::attach(volume, &request.input["InstanceId"]))])
}

pub async fn modify(request: &Request<'_>) -> Proposal {
    let volume = describe(request, VOLUME, &request.input["VolumeId"]).await?;
    let members = ["Iops", "Size", "Throughput", "VolumeType"];
    Ok(vec![Transition::change(volume, |volume| volume.copy(request.input, &members))])
}
