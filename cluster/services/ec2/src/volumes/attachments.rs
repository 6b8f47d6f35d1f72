//! AttachVolume and DetachVolume.

use super::unreachable_hosts::is_reachable;
use super::{
    CONDITION_KEYS, attached_to, check_usable, deletion, describe, encryption, incorrect_state, required,
    root_replacement, truncated,
};
use crate::errors::invalid_value;
use crate::operation::{Ec2Operation, Invocation, Target};
use crate::store::Store;
use crate::{ec2_operation, instances, kinds};
use breakwater_aws::AwsError;
use breakwater_compute_contract::instances::{Instance, InstanceState};
use breakwater_compute_contract::volumes::{Attachment, AttachmentState, Volume};
use serde::Deserialize;
use serde_json::Value;

/// Per instance, with its root volume.
const ATTACHMENTS_MAX: usize = 28;

/// Returns the letters that identify a disk: `/dev/sdf`, `/dev/sdf1` and `xvdf` are all the disk `f`.
pub fn disk_letters(device: &str) -> Option<&str> {
    let name = device.strip_prefix("/dev/").unwrap_or(device);
    let rest = name.strip_prefix("sd").or_else(|| name.strip_prefix("xvd"))?;
    let letters = rest.trim_end_matches(|c: char| c.is_ascii_digit());
    let is_valid = (1..=2).contains(&letters.len())
        && letters.bytes().all(|b| b.is_ascii_lowercase())
        && rest.len() - letters.len() <= 2;
    is_valid.then_some(letters)
}

/// Fails unless the instance has room for a volume under this device name.
pub(super) fn check_device(store: &Store<'_>, instance: &Instance, device: &str) -> Result<(), AwsError> {
    let invalid =
        |reason: &str| invalid_value(format!("Invalid value '{}' for unixDevice. {reason}", truncated(device)));
    let letters = disk_letters(device).ok_or_else(|| invalid("It is not a valid EBS device name."))?;
    let attached = attached_to(store, &instance.id)?;
    if attached.iter().flat_map(|volume| &volume.attachment).any(|one| disk_letters(&one.device) == Some(letters)) {
        return Err(invalid(&format!("Attachment point {device} is already in use")));
    }
    if attached.len() >= ATTACHMENTS_MAX {
        let message = format!("An instance has at most {ATTACHMENTS_MAX} volumes.");
        return Err(AwsError::client("AttachmentLimitExceeded", message));
    }
    Ok(())
}

pub(super) fn new_attachment(
    store: &Store<'_>,
    instance_id: &str,
    device: &str,
    state: AttachmentState,
    delete_on_termination: bool,
) -> Attachment {
    Attachment {
        id: kinds::new_id("vol-attach"),
        instance_id: instance_id.to_owned(),
        device: device.to_owned(),
        state,
        delete_on_termination,
        attached_unix_ms: store.now_unix_ms,
    }
}

/// Removes the attachment of a volume that its instance no longer uses.
pub(super) fn complete_detachment(store: &mut Store<'_>, mut volume: Volume) -> Result<(), AwsError> {
    volume.attachment = None;
    super::moves::revert(&mut volume);
    store.put(&volume)?;
    root_replacement::on_detached(store, volume)
}

/// Follows the instance's new state: `Stopped` completes attaching and detaching, and `Terminated` deletes or detaches
/// its volumes.
pub fn on_instance_state(store: &mut Store<'_>, instance: &Instance) -> Result<(), AwsError> {
    let is_terminated = instance.state == InstanceState::Terminated;
    if !is_terminated && instance.state != InstanceState::Stopped {
        return Ok(());
    }
    for mut volume in attached_to(store, &instance.id)? {
        let Some(attachment) = &mut volume.attachment else { continue };
        match attachment.state {
            AttachmentState::Detaching { .. } => complete_detachment(store, volume)?,
            _ if is_terminated && attachment.delete_on_termination => deletion::delete(store, volume)?,
            _ if is_terminated => complete_detachment(store, volume)?,
            AttachmentState::Attaching => {
                attachment.state = AttachmentState::Attached;
                store.put(&volume)?;
            }
            AttachmentState::Attached => {}
        }
    }
    if is_terminated {
        root_replacement::on_terminated(store, instance)?;
    }
    Ok(())
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct AttachRequest {
    #[serde(default)]
    device: String,
    #[serde(default)]
    instance_id: String,
    #[serde(default)]
    volume_id: String,
}

pub struct AttachVolume;

impl Ec2Operation for AttachVolume {
    ec2_operation!(AttachVolume, AttachRequest, Write, kinds::VOLUME);
    crate::condition_keys!(CONDITION_KEYS, instances::CONDITION_KEYS);

    fn targets(store: &Store<'_>, request: &AttachRequest) -> Result<Vec<Target>, AwsError> {
        Ok(vec![super::target(store, &request.volume_id)?, instances::target(store, &request.instance_id)?])
    }

    async fn handle(op: &Invocation<'_>, request: &AttachRequest) -> Result<Value, AwsError> {
        let (id, device) = (required(&request.volume_id, "volume")?, required(&request.device, "device")?);
        let instance_id = required(&request.instance_id, "instance")?;
        op.admit_early(&|store| {
            let attachment = new_attachment(store, instance_id, device, AttachmentState::Attached, false);
            store.put(&Volume { attachment: Some(attachment), ..store.get(id)? })
        })
        .await?;
        if let Some(encryption) = op.read().await?.get::<Volume>(id)?.encryption {
            encryption::authorize_use(op, &encryption).await?;
        }
        op.transact(|store| {
            let (mut volume, instance): (Volume, Instance) = (store.get(id)?, store.get(instance_id)?);
            if volume.attachment.is_some() || root_replacement::is_reserved(store, id)? {
                return Err(AwsError::client("VolumeInUse", format!("{id} is already attached to an instance")));
            }
            check_usable(store, &volume)?;
            let state = match instance.state {
                InstanceState::Running => AttachmentState::Attaching,
                InstanceState::Stopped => AttachmentState::Attached,
                _ => return Err(incorrect_state(format!("Instance '{instance_id}' is not 'running'."))),
            };
            if volume.zone != instance.zone {
                let message =
                    format!("The volume '{id}' is not in the same availability zone as instance '{instance_id}'");
                return Err(AwsError::client("InvalidVolume.ZoneMismatch", message));
            }
            check_device(store, &instance, device)?;
            super::move_to(store, &mut volume, &instance.host)?;
            // A stopped instance boots from a volume under either name of its root disk.
            let is_root = disk_letters(device) == disk_letters(&instance.root_device);
            let device = if is_root { &instance.root_device } else { device };
            let attachment = volume.attachment.insert(new_attachment(store, instance_id, device, state, false));
            let response = describe::attachment(id, attachment);
            store.put(&volume)?;
            Ok(response)
        })
        .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DetachRequest {
    device: Option<String>,
    #[serde(default)]
    force: bool,
    instance_id: Option<String>,
    #[serde(default)]
    volume_id: String,
}

pub struct DetachVolume;

impl Ec2Operation for DetachVolume {
    ec2_operation!(DetachVolume, DetachRequest, Write, kinds::VOLUME);
    crate::condition_keys!(CONDITION_KEYS, instances::CONDITION_KEYS);

    fn targets(store: &Store<'_>, request: &DetachRequest) -> Result<Vec<Target>, AwsError> {
        let attachment = store.find::<Volume>(&request.volume_id)?.and_then(|volume| volume.attachment);
        let instance = attachment.map(|attachment| instances::target(store, &attachment.instance_id)).transpose()?;
        Ok([super::target(store, &request.volume_id)?].into_iter().chain(instance).collect())
    }

    async fn handle(op: &Invocation<'_>, request: &DetachRequest) -> Result<Value, AwsError> {
        let id = required(&request.volume_id, "volume")?;
        let host = op.read().await?.get::<Volume>(id)?.host;
        // An unreachable host can't report. It removes the device when it returns.
        let skips_host = request.force && !is_reachable(op.ctx, &host).await;
        op.transact(|store| {
            let mut volume: Volume = store.get(id)?;
            let Some(attachment) = &mut volume.attachment else {
                return Err(incorrect_state(format!("Volume '{id}' is in the 'available' state.")));
            };
            let instance: Instance = store.get(&attachment.instance_id)?;
            let is_other_device = |device: &String| disk_letters(device) != disk_letters(&attachment.device);
            if request.instance_id.as_ref().is_some_and(|other| *other != instance.id)
                || request.device.as_ref().is_some_and(is_other_device)
            {
                let message = format!("The volume '{id}' is not attached to that instance under that device name.");
                return Err(AwsError::client("InvalidAttachment.NotFound", message));
            }
            let is_stopped = instance.state == InstanceState::Stopped;
            if attachment.device == instance.root_device && !is_stopped {
                let message = format!("Unable to detach root volume '{id}' from instance '{}'", instance.id);
                return Err(incorrect_state(message));
            }
            let is_forced = request.force || attachment.state == AttachmentState::Detaching { is_forced: true };
            attachment.state = AttachmentState::Detaching { is_forced };
            let response = describe::attachment(id, attachment);
            match is_stopped || skips_host || volume.moving_from.is_some() {
                true => complete_detachment(store, volume)?,
                false => store.put(&volume)?,
            }
            Ok(response)
        })
        .await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn device_names_of_one_disk_are_equal_and_others_are_invalid() {
        assert_eq!(["/dev/sdf", "/dev/xvdf", "xvdf", "/dev/sdf1"].map(disk_letters), [Some("f"); 4]);
        assert_eq!(disk_letters("/dev/xvdba"), Some("ba"));
        let invalid = ["", "/dev/sd", "/dev/sd1", "/dev/sdF", "/dev/sdü", "/dev/sdf/..", "/dev/null", "/dev/sdf123"];
        assert_eq!(invalid.map(disk_letters), [None; 8]);
    }
}
