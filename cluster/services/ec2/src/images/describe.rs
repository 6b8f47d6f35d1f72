//! DescribeImages and DescribeImageAttribute.

use super::record::{Image, ImageState};
use super::{catalog, find, get, get_own};
use crate::errors::{invalid_value, missing};
use crate::operation::{Ec2Operation, Invocation};
use crate::store::Store;
use crate::{ec2_operation, kinds};
use breakwater_aws::AwsError;
use breakwater_types::rfc3339;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeSet;

const IDS_MAX: usize = 1_000;

fn describe_mappings(image: &Image) -> Value {
    let mappings = image.mappings.iter().map(|(device, ebs)| {
        json!({"DeviceName": device, "Ebs": {
            "DeleteOnTermination": ebs.delete_on_termination,
            "Encrypted": ebs.encrypted.unwrap_or(false),
            "Iops": ebs.iops,
            "SnapshotId": ebs.snapshot_id,
            "Throughput": ebs.throughput,
            "VolumeSize": ebs.volume_size,
            "VolumeType": ebs.volume_type,
        }})
    });
    mappings.collect()
}

fn describe(store: &Store<'_>, image: &Image) -> Result<Value, AwsError> {
    let (state, reason) = match image.state(store)? {
        ImageState::Pending => ("pending", None),
        ImageState::Available => ("available", None),
        ImageState::Failed(message) => ("failed", Some(json!({"Code": "Server.InternalError", "Message": message}))),
    };
    let owner = image.public_owner.clone().unwrap_or_else(|| image.account.to_string());
    let alias = image.public_owner.as_ref().map(|_| "amazon");
    Ok(json!({
        "Architecture": "x86_64",
        "BlockDeviceMappings": describe_mappings(image),
        "BootMode": image.boot_mode,
        "CreationDate": rfc3339(image.created_unix_ms / 1_000).replace('Z', ".000Z"),
        "DeregistrationProtection": "disabled",
        "Description": image.description,
        "EnaSupport": image.has_ena_support,
        "Hypervisor": "xen",
        "ImageId": image.id,
        "ImageLocation": format!("{}/{}", alias.unwrap_or(&owner), image.name),
        "ImageOwnerAlias": alias,
        "ImageType": "machine",
        "Name": image.name,
        "OwnerId": owner,
        "PlatformDetails": "Linux/UNIX",
        "Public": image.public_owner.is_some(),
        "RootDeviceName": image.root_device,
        "RootDeviceType": "ebs",
        "SourceInstanceId": image.source_instance_id,
        "SriovNetSupport": image.sriov_net_support,
        "State": state,
        "StateReason": reason,
        "Tags": store.describe_tags(&image.id)?,
        "UsageOperation": "RunInstances",
        "VirtualizationType": "hvm",
    }))
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct DescribeRequest {
    image_ids: Vec<String>,
    owners: Vec<String>,
    executable_users: Vec<String>,
}

impl DescribeRequest {
    fn accepts(&self, image: &Image) -> bool {
        let is_owner = |name: &String| match &image.public_owner {
            Some(owner) => name == owner || name == "amazon",
            None => name == "self" || *name == image.account.to_string(),
        };
        // Images can't be shared with single accounts.
        let is_executable = |name: &String| name == "all" && image.public_owner.is_some();
        (self.owners.is_empty() || self.owners.iter().any(is_owner))
            && (self.executable_users.is_empty() || self.executable_users.iter().any(is_executable))
    }
}

pub struct DescribeImages;

impl Ec2Operation for DescribeImages {
    ec2_operation!(DescribeImages, DescribeRequest, List);

    async fn handle(op: &Invocation<'_>, request: &DescribeRequest) -> Result<Value, AwsError> {
        if request.image_ids.len() > IDS_MAX {
            return Err(invalid_value(format!("A request can name at most {IDS_MAX} images.")));
        }
        let store = op.read().await?;
        let mut images = Vec::new();
        for id in request.image_ids.iter().collect::<BTreeSet<_>>() {
            images.push(get(&store, id)?);
        }
        if request.image_ids.is_empty() {
            // An unknown id is found by a filter that names it, too.
            let filters = op.filters().iter().filter(|filter| filter.name == "image-id");
            let filtered = filters.flat_map(|filter| &filter.values).take(IDS_MAX).map(String::as_str);
            let mut ids: BTreeSet<&str> = filtered.collect();
            ids.extend(catalog::ids());
            for id in ids {
                images.extend(find(&store, id)?.filter(|image| image.public_owner.is_some()));
            }
            images.extend(store.all::<Image>()?);
        }
        let accepted = images.iter().filter(|image| request.accepts(image)).map(|image| (image.id.clone(), image));
        op.page_of("Images", accepted.collect(), |image| describe(&store, image))
    }
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct AttributeRequest {
    image_id: String,
    attribute: String,
}

pub struct DescribeImageAttribute;

impl Ec2Operation for DescribeImageAttribute {
    ec2_operation!(DescribeImageAttribute, AttributeRequest, Read, kinds::IMAGE => image_id);

    async fn handle(op: &Invocation<'_>, request: &AttributeRequest) -> Result<Value, AwsError> {
        let image = get_own(&op.read().await?, &request.image_id)?;
        let (member, value) = match request.attribute.as_str() {
            "" => return Err(missing("attribute")),
            "blockDeviceMapping" => ("BlockDeviceMappings", describe_mappings(&image)),
            "bootMode" => ("BootMode", json!({"Value": image.boot_mode})),
            "deregistrationProtection" => ("DeregistrationProtection", json!({"Value": "disabled"})),
            "description" => ("Description", json!({"Value": image.description})),
            "imdsSupport" => ("ImdsSupport", json!({})),
            "kernel" => ("KernelId", json!({})),
            "lastLaunchedTime" => ("LastLaunchedTime", json!({})),
            "launchPermission" => ("LaunchPermissions", json!([])),
            "productCodes" => ("ProductCodes", json!([])),
            "ramdisk" => ("RamdiskId", json!({})),
            "sriovNetSupport" => ("SriovNetSupport", json!({"Value": image.sriov_net_support})),
            "tpmSupport" => ("TpmSupport", json!({})),
            "uefiData" => ("UefiData", json!({})),
            _ => return Err(invalid_value("The value of the parameter attribute is invalid.".to_owned())),
        };
        Ok(json!({"ImageId": image.id, member: value}))
    }
}
