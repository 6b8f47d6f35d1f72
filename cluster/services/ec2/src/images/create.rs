//! CreateImage, RegisterImage, ModifyImageAttribute and DeregisterImage.

use super::record::Image;
use super::{get_own, using_snapshot};
use crate::errors::{invalid_value, missing, unsupported};
use crate::kinds::{self, Kind};
use crate::operation::{Ec2Operation, Invocation, Target, done};
use crate::store::Store;
use crate::volumes::{self, EbsMapping, required, truncated};
use crate::{ec2_operation, instances, snapshots};
use breakwater_aws::AwsError;
use breakwater_compute_contract::images::ROOT_DEVICE;
use breakwater_compute_contract::instances::{Instance, InstanceState};
use breakwater_compute_contract::snapshots::Snapshot;
use breakwater_compute_contract::volumes::{Attachment, AttachmentState};
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;

const IMAGES_MAX: usize = 1_000;
const MAPPINGS_MAX: usize = 40;
const DESCRIPTION_CHARS_MAX: usize = 255;

type Mappings = BTreeMap<String, EbsMapping>;

#[derive(Clone, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct RequestMapping {
    device_name: String,
    ebs: Option<EbsMapping>,
    no_device: Option<String>,
    virtual_name: Option<String>,
}

fn invalid_mapping(message: impl Into<String>) -> AwsError {
    AwsError::client("InvalidBlockDeviceMapping", message.into())
}

/// Adds, changes and removes devices as a request specifies.
fn apply_mappings(store: &Store<'_>, mappings: &mut Mappings, requested: &[RequestMapping]) -> Result<(), AwsError> {
    if requested.len() > MAPPINGS_MAX {
        return Err(invalid_mapping(format!("An image has at most {MAPPINGS_MAX} block device mappings.")));
    }
    for (index, RequestMapping { device_name, ebs, no_device, virtual_name }) in requested.iter().enumerate() {
        if requested[..index].iter().any(|earlier| earlier.device_name == *device_name) {
            return Err(invalid_mapping(format!("The device '{}' is used more than once.", truncated(device_name))));
        }
        if virtual_name.is_some() {
            return Err(unsupported("Instance store volumes are not supported.".to_owned()));
        }
        match ebs.as_ref().filter(|_| no_device.is_none()) {
            Some(ebs) => {
                let merged = merge(store, mappings.get(device_name).cloned().unwrap_or_default(), ebs)?;
                mappings.insert(device_name.clone(), merged);
            }
            None => drop(mappings.remove(device_name)),
        }
    }
    Ok(())
}

fn merge(store: &Store<'_>, current: EbsMapping, requested: &EbsMapping) -> Result<EbsMapping, AwsError> {
    let non_empty = |value: &Option<String>| value.as_deref().filter(|value| !value.is_empty()).map(truncated);
    let requested_snapshot = non_empty(&requested.snapshot_id);
    if current.snapshot_id.is_some() && requested_snapshot.is_some() {
        return Err(invalid_mapping("The snapshot of an attached volume cannot be changed."));
    }
    if non_empty(&requested.kms_key_id).is_some() {
        return Err(invalid_mapping("An image's mapping cannot name a KMS key."));
    }
    let snapshot_id = current.snapshot_id.or(requested_snapshot);
    let snapshot: Option<Snapshot> = snapshot_id.as_deref().map(|id| store.get(id)).transpose()?;
    let is_encrypted = snapshot.as_ref().map(|snapshot| snapshot.encryption.is_some());
    if is_encrypted == Some(false) && requested.encrypted == Some(true) {
        return Err(invalid_mapping("The encrypted flag cannot be set for a device whose snapshot is not encrypted."));
    }
    let snapshot_gib = snapshot.map(|snapshot| i64::from(snapshot.size_gib));
    let size_gib = requested.volume_size.or(snapshot_gib).ok_or_else(|| missing("size or snapshotId"))?;
    if size_gib < snapshot_gib.unwrap_or(1) {
        return Err(invalid_mapping(format!("Volume of size {size_gib}GB is smaller than its snapshot.")));
    }
    let requested_type = non_empty(&requested.volume_type);
    let has_same_type = requested_type.is_none() || requested_type == current.volume_type;
    Ok(EbsMapping {
        delete_on_termination: requested.delete_on_termination.or(current.delete_on_termination).or(Some(true)),
        iops: requested.iops.or(current.iops.filter(|_| has_same_type)),
        snapshot_id,
        volume_size: Some(size_gib),
        volume_type: requested_type.or(current.volume_type).or(Some("gp2".to_owned())),
        kms_key_id: None,
        throughput: requested.throughput.or(current.throughput.filter(|_| has_same_type)),
        encrypted: is_encrypted.or(requested.encrypted),
    })
}

pub fn check_description(description: Option<&str>) -> Result<(), AwsError> {
    if description.is_some_and(|text| text.chars().count() > DESCRIPTION_CHARS_MAX) {
        return Err(invalid_value(format!("A description has at most {DESCRIPTION_CHARS_MAX} characters.")));
    }
    Ok(())
}

pub fn check_architecture(architecture: Option<&str>) -> Result<(), AwsError> {
    match architecture {
        None | Some("x86_64") => Ok(()),
        Some(_) => Err(unsupported("Only the architecture x86_64 is supported.".to_owned())),
    }
}

/// Validates and stores a new image.
pub fn insert(store: &mut Store<'_>, image: &Image) -> Result<(), AwsError> {
    let name = required(&image.name, "name")?;
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "()[] ./-'@_".contains(c);
    if !(3..=128).contains(&name.len()) || !name.chars().all(is_allowed) {
        let message = "AMI names must be between 3 and 128 characters long, and may contain letters, numbers, spaces, \
                       '(', ')', '[', ']', '.', '/', '-', ''', '@' and '_'";
        return Err(AwsError::client("InvalidAMIName.Malformed", message));
    }
    check_description(image.description.as_deref())?;
    let is_device =
        |name: &str| name.len() <= 32 && name.trim_start_matches("/dev/").bytes().all(|b| b.is_ascii_alphanumeric());
    if let Some((device, _)) = image.mappings.iter().find(|(device, _)| device.is_empty() || !is_device(device)) {
        return Err(invalid_mapping(format!("Invalid device name {}", truncated(device))));
    }
    if !image.mappings.iter().any(|(device, ebs)| *device == image.root_device && ebs.snapshot_id.is_some()) {
        return Err(invalid_mapping(format!(
            "No root snapshot specified in device mapping for {}.",
            truncated(&image.root_device)
        )));
    }
    let others = store.all::<Image>()?;
    if let Some(other) = others.iter().find(|other| other.name == name) {
        let message = format!("AMI name {name} is already in use by AMI {}", other.id);
        return Err(AwsError::client("InvalidAMIName.Duplicate", message));
    }
    if others.len() >= IMAGES_MAX {
        return Err(AwsError::client("ResourceLimitExceeded", format!("An account has at most {IMAGES_MAX} images.")));
    }
    store.create(image)
}

/// A caller who can launch an image can read its snapshots, so naming one needs permission.
fn snapshot_targets(store: &Store<'_>, mappings: &[RequestMapping]) -> Result<Vec<Target>, AwsError> {
    let ids = mappings.iter().filter_map(|mapping| mapping.ebs.as_ref()?.snapshot_id.as_deref());
    ids.filter(|id| !id.is_empty()).map(|id| snapshots::target(store, id)).collect()
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct CreateRequest {
    instance_id: String,
    name: String,
    description: Option<String>,
    no_reboot: bool,
    block_device_mappings: Vec<RequestMapping>,
}

fn create_image(store: &mut Store<'_>, request: &CreateRequest) -> Result<Image, AwsError> {
    let mut instance: Instance = store.get(required(&request.instance_id, "instanceId")?)?;
    if !matches!(instance.state, InstanceState::Running | InstanceState::Stopped) {
        let message = format!("The instance '{}' is not in the 'running' or 'stopped' state.", instance.id);
        return Err(AwsError::client("IncorrectInstanceState", message));
    }
    let mut image = Image {
        description: request.description.clone(),
        source_instance_id: Some(instance.id.clone()),
        ..Image::new(store, &request.name, &instance.root_device, Vec::new())
    };
    let (mut mappings, mut requested) = (Mappings::new(), request.block_device_mappings.clone());
    for volume in volumes::attached_to(store, &instance.id)? {
        let Some(Attachment { device, state, .. }) = volume.attachment.clone() else { continue };
        // A root volume that is being replaced has the same name as the new one.
        if device == instance.root_device && state != AttachmentState::Attached {
            continue;
        }
        // A request may use another name of the disk, as `/dev/sda1` for `/dev/xvda`.
        for one in &mut requested {
            if volumes::disk_letters(&one.device_name) == volumes::disk_letters(&device) {
                one.device_name.clone_from(&device);
            }
        }
        let is_omitted =
            |one: &RequestMapping| one.device_name == device && (one.no_device.is_some() || one.ebs.is_none());
        if !requested.iter().any(is_omitted) {
            let description = format!("Created by CreateImage({}) for {}", instance.id, image.id);
            let snapshot_id = Some(snapshots::create(store, &volume, description)?.id);
            mappings.insert(device, EbsMapping { snapshot_id, ..volumes::mapping_of(store, &volume)? });
        }
    }
    apply_mappings(store, &mut mappings, &requested)?;
    image.mappings = mappings.into_iter().collect();
    insert(store, &image)?;
    if instance.state == InstanceState::Running && !request.no_reboot {
        instances::reboot(store, &mut instance, false)?;
    }
    Ok(image)
}

pub struct CreateImage;

impl Ec2Operation for CreateImage {
    ec2_operation!(CreateImage, CreateRequest, Write, kinds::INSTANCE);
    const CREATES: &'static [Kind] = &[kinds::IMAGE, kinds::SNAPSHOT];
    crate::condition_keys!(snapshots::CONDITION_KEYS, instances::CONDITION_KEYS);

    fn targets(store: &Store<'_>, request: &CreateRequest) -> Result<Vec<Target>, AwsError> {
        let mut targets = snapshot_targets(store, &request.block_device_mappings)?;
        targets.push(instances::target(store, &request.instance_id)?);
        Ok(targets)
    }

    async fn handle(op: &Invocation<'_>, request: &CreateRequest) -> Result<Value, AwsError> {
        let response = op.transact(|store| Ok(json!({"ImageId": create_image(store, request)?.id}))).await?;
        // The image exists in any case, so an error only ends the wait.
        let id = response["ImageId"].as_str().unwrap_or_default();
        if let Ok(image) = op.read().await.and_then(|store| store.get::<Image>(id)) {
            let described: Vec<Value> = image.snapshot_ids().map(|id| json!({"SnapshotId": id})).collect();
            snapshots::wait_for_capture(op, &described).await;
        }
        Ok(response)
    }
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct RegisterRequest {
    name: String,
    description: Option<String>,
    architecture: Option<String>,
    root_device_name: Option<String>,
    block_device_mappings: Vec<RequestMapping>,
    virtualization_type: Option<String>,
    ena_support: bool,
    sriov_net_support: Option<String>,
    boot_mode: Option<String>,
    image_location: String,
}

pub struct RegisterImage;

impl Ec2Operation for RegisterImage {
    ec2_operation!(RegisterImage, RegisterRequest, Write, kinds::SNAPSHOT);
    const CREATES: &'static [Kind] = &[kinds::IMAGE];
    const CONDITION_KEYS: &'static [&'static str] = snapshots::CONDITION_KEYS;

    fn targets(store: &Store<'_>, request: &RegisterRequest) -> Result<Vec<Target>, AwsError> {
        snapshot_targets(store, &request.block_device_mappings)
    }

    async fn handle(op: &Invocation<'_>, request: &RegisterRequest) -> Result<Value, AwsError> {
        check_architecture(request.architecture.as_deref())?;
        if !request.image_location.is_empty()
            || request.virtualization_type.as_deref().is_some_and(|kind| kind != "hvm")
        {
            return Err(unsupported(
                "Only images with EBS volumes and the virtualization type hvm are supported.".to_owned(),
            ));
        }
        op.transact(|store| {
            let mut mappings = Mappings::new();
            apply_mappings(store, &mut mappings, &request.block_device_mappings)?;
            let root_device = request.root_device_name.as_deref().unwrap_or(ROOT_DEVICE);
            let image = Image {
                description: request.description.clone(),
                has_ena_support: request.ena_support,
                sriov_net_support: request.sriov_net_support.as_deref().map(truncated),
                boot_mode: request.boot_mode.as_deref().map(truncated),
                ..Image::new(store, &request.name, root_device, mappings.into_iter().collect())
            };
            image.snapshot_ids().try_for_each(|id| snapshots::completed(store, id).map(drop))?;
            insert(store, &image)?;
            Ok(json!({"ImageId": image.id}))
        })
        .await
    }
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct AttributeValue {
    value: String,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct ModifyRequest {
    image_id: String,
    attribute: Option<String>,
    value: Option<String>,
    description: Option<AttributeValue>,
}

pub struct ModifyImageAttribute;

impl Ec2Operation for ModifyImageAttribute {
    ec2_operation!(ModifyImageAttribute, ModifyRequest, Write, kinds::IMAGE => image_id);

    async fn handle(op: &Invocation<'_>, request: &ModifyRequest) -> Result<Value, AwsError> {
        let description = match (&request.description, request.attribute.as_deref()) {
            (Some(description), None | Some("description")) => description.value.clone(),
            (None, Some("description")) => request.value.clone().unwrap_or_default(),
            _ => return Err(unsupported("Only the description of an image can be changed.".to_owned())),
        };
        check_description(Some(&description))?;
        op.transact(|store| {
            let image = get_own(store, &request.image_id)?;
            store.put(&Image { description: Some(description.clone()), ..image })?;
            Ok(done())
        })
        .await
    }
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct DeregisterRequest {
    image_id: String,
    delete_associated_snapshots: bool,
}

pub struct DeregisterImage;

impl Ec2Operation for DeregisterImage {
    ec2_operation!(DeregisterImage, DeregisterRequest, Write, kinds::IMAGE);
    const CONDITION_KEYS: &'static [&'static str] = snapshots::CONDITION_KEYS;
    const FURTHER_ACTIONS: &'static [&'static str] = &["ec2:DeleteSnapshot"];

    fn targets(store: &Store<'_>, request: &DeregisterRequest) -> Result<Vec<Target>, AwsError> {
        let image = store.find::<Image>(&request.image_id)?.filter(|_| request.delete_associated_snapshots);
        let deleted = image.iter().flat_map(Image::snapshot_ids);
        let deleted = deleted.map(|id| Ok(snapshots::target(store, id)?.for_action("ec2:DeleteSnapshot")));
        deleted.chain([Ok(Target::of(kinds::IMAGE, &request.image_id))]).collect()
    }

    async fn handle(op: &Invocation<'_>, request: &DeregisterRequest) -> Result<Value, AwsError> {
        op.transact(|store| {
            let image = get_own(store, &request.image_id)?;
            store.delete::<Image>(&image.id);
            let mut results = Vec::new();
            for id in image.snapshot_ids().filter(|_| request.delete_associated_snapshots) {
                let is_shared = using_snapshot(store, id)?.is_some();
                if !is_shared {
                    snapshots::delete(store, id)?;
                }
                results.push(json!({"SnapshotId": id, "ReturnCode": if is_shared { "skipped" } else { "success" }}));
            }
            Ok(json!({"Return": true, "DeleteSnapshotResults": results}))
        })
        .await
    }
}
