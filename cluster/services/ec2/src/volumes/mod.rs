//! Volumes and their encryption.

mod attachments;
mod creation;
mod deletion;
mod describe;
pub mod encryption;
mod modifications;
mod moves;
mod performance;
mod reports;
mod root_replacement;
pub mod unreachable_hosts;

pub use attachments::{disk_letters, on_instance_state};
pub use creation::{DEFAULT_TYPE, EbsMapping, VolumePlan, create_attached, plan, would_encrypt};
pub use deletion::resume_deletion;
pub use describe::volume as describe_volume;
pub use moves::{cancel_move, check_movable, move_to};
pub use reports::on_request;

use crate::Operations;
use crate::context::Context;
use crate::errors::{missing, unsupported};
use crate::kinds;
use crate::operation::{Target, entry};
use crate::store::Store;
use breakwater_aws::AwsError;
use breakwater_compute_contract::resource;
use breakwater_compute_contract::volumes::{Attachment, AttachmentState, Volume};
use breakwater_types::AccountId;
use modifications::Modification;
use performance::Performance;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

pub const OPERATIONS: Operations = &[
    entry::<creation::CreateVolume>()
        .refuses(&["OutpostArn", "Operator"], unsupported)
        .ignores(&["VolumeInitializationRate"]),
    entry::<describe::DescribeVolumes>().ignores(&["IncludeManagedResources"]),
    entry::<describe::DescribeVolumeStatus>().ignores(&["IncludeManagedResources"]),
    entry::<attachments::AttachVolume>().ignores(&["EbsCardIndex"]),
    entry::<attachments::DetachVolume>(),
    entry::<modifications::ModifyVolume>(),
    entry::<modifications::DescribeVolumesModifications>(),
    entry::<deletion::DeleteVolume>(),
    entry::<encryption::EnableEbsEncryptionByDefault>(),
    entry::<encryption::DisableEbsEncryptionByDefault>(),
    entry::<encryption::GetEbsEncryptionByDefault>(),
    entry::<encryption::GetEbsDefaultKmsKeyId>(),
    entry::<encryption::ModifyEbsDefaultKmsKeyId>(),
    entry::<encryption::ResetEbsDefaultKmsKeyId>(),
    entry::<root_replacement::CreateReplaceRootVolumeTask>().ignores(&["VolumeInitializationRate"]),
    entry::<root_replacement::DescribeReplaceRootVolumeTasks>(),
];

/// The condition keys of a volume.
pub const CONDITION_KEYS: &[&str] = &["ec2:AvailabilityZone", "ec2:Encrypted", "ec2:VolumeSize", "ec2:VolumeType"];

/// Spawns the module's tasks.
pub fn start(ctx: &Arc<Context>) {
    ctx.platform.tasks.spawn(unreachable_hosts::UnreachableHosts { ctx: ctx.clone() });
}

/// The fields of a volume that its host doesn't need.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct VolumeDetails {
    id: String,
    account: AccountId,
    performance: Performance,
    last_modification: Option<Modification>,
    /// The volume was deleted, but its host keeps it until its pending snapshots have ended.
    is_deletion_deferred: bool,
}

resource!(VolumeDetails, "volume-details");

/// A volume with its condition keys, if it exists.
pub fn target(store: &Store<'_>, id: &str) -> Result<Target, AwsError> {
    let target = Target::of(kinds::VOLUME, id);
    let (Some(volume), Some(details)) = (store.find::<Volume>(id)?, store.find::<VolumeDetails>(id)?) else {
        return Ok(target);
    };
    Ok(target
        .with("ec2:AvailabilityZone", store.zone_name(&volume.zone))
        .with("ec2:Encrypted", volume.encryption.is_some())
        .with("ec2:VolumeSize", volume.size_gib)
        .with("ec2:VolumeType", details.performance.volume_type.name()))
}

/// The mapping that creates a volume of the same size, type and encryption. It names no snapshot and no key.
pub fn mapping_of(store: &Store<'_>, volume: &Volume) -> Result<EbsMapping, AwsError> {
    let performance = store.get::<VolumeDetails>(&volume.id)?.performance;
    Ok(EbsMapping {
        delete_on_termination: volume.attachment.as_ref().map(|attachment| attachment.delete_on_termination),
        iops: performance.provisioned_iops.map(i64::from),
        volume_size: Some(volume.size_gib.into()),
        volume_type: Some(performance.volume_type.name().to_owned()),
        throughput: performance.throughput.map(i64::from),
        encrypted: Some(volume.encryption.is_some()),
        ..EbsMapping::default()
    })
}

/// Fails unless the volume is `available` or `in-use`.
pub fn check_usable(store: &Store<'_>, volume: &Volume) -> Result<(), AwsError> {
    match describe::state_name(volume, &store.get(&volume.id)?) {
        "available" | "in-use" if volume.moving_from.is_some() => {
            Err(incorrect_state(format!("Volume '{}' is moving to another host.", volume.id)))
        }
        "available" | "in-use" => Ok(()),
        state => Err(incorrect_state(format!("Volume '{}' is in the '{state}' state.", volume.id))),
    }
}

/// The volumes that have an attachment to an instance, in any state.
pub fn attached_to(store: &Store<'_>, instance_id: &str) -> Result<Vec<Volume>, AwsError> {
    let mut volumes = store.all::<Volume>()?;
    volumes.retain(|volume| volume.attachment.as_ref().is_some_and(|one| one.instance_id == instance_id));
    Ok(volumes)
}

/// The volume that an instance has under a device name, or under another name of the same disk. A volume that is being
/// detached doesn't count: during a replacement, the previous root volume has the same name as the new one.
pub fn at_device(store: &Store<'_>, instance_id: &str, device: &str) -> Result<Option<Volume>, AwsError> {
    let is_at_device = |one: &Attachment| {
        disk_letters(&one.device) == disk_letters(device) && !matches!(one.state, AttachmentState::Detaching { .. })
    };
    Ok(attached_to(store, instance_id)?.into_iter().find(|volume| volume.attachment.as_ref().is_some_and(is_at_device)))
}

pub fn incorrect_state(message: String) -> AwsError {
    AwsError::client("IncorrectState", message)
}

/// Fails if a required string is absent or empty.
pub fn required<'v>(value: &'v str, parameter: &str) -> Result<&'v str, AwsError> {
    if value.is_empty() { Err(missing(parameter)) } else { Ok(value) }
}

/// Bounds text from a request or a host that is repeated in a message.
pub fn truncated(text: &str) -> String {
    text.chars().take(255).collect()
}

fn refuse_multi_attach(is_enabled: Option<bool>) -> Result<(), AwsError> {
    match is_enabled {
        Some(true) => Err(unsupported("Multi-Attach is not supported.".to_owned())),
        _ => Ok(()),
    }
}
