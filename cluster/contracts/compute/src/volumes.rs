//! Volumes. Each is a raw disk image on one host.

use crate::resource;
use breakwater_types::{AccountId, NodeName, Zone};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Volume {
    pub id: String,
    pub account: AccountId,
    pub host: NodeName,
    pub zone: Zone,
    /// The requested size. The host grows the volume if this exceeds `actual_gib`.
    pub size_gib: u32,
    /// The size that the host has reported.
    pub actual_gib: u32,
    pub state: VolumeState,
    pub source: VolumeSource,
    pub encryption: Option<Encryption>,
    pub attachment: Option<Attachment>,
    pub created_unix_ms: i64,
    /// The host that has the image, until `host` has copied it. Meanwhile the state is `Creating`. Set from format 9 on.
    pub moving_from: Option<NodeName>,
}

resource!(Volume, "volume");

impl Volume {
    /// Whether it is in the zone, attached, and not deleted with its instance. As in AWS's scenario, one such volume is
    /// paused after a power interruption.
    pub fn outlives_instance_in(&self, zone: &str) -> bool {
        self.zone.as_str() == zone && self.attachment.as_ref().is_some_and(|it| !it.delete_on_termination)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum VolumeState {
    /// The host creates the image from the source, and reports `Ready` or `Failed`.
    Creating,
    Ready,
    Failed(String),
    /// The host removes the image and reports `Deleted`, which removes the record.
    Deleting,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum VolumeSource {
    Empty,
    /// The base image, which each machine builds for itself.
    BaseImage,
    Snapshot(String),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Encryption {
    pub kms_key_arn: String,
    /// The data key, encrypted with the KMS key.
    pub wrapped_key: Vec<u8>,
    /// The resource id in the wrapped key's encryption context.
    pub context_id: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attachment {
    /// Unique to this attachment, so that a late report about an earlier one is ignored.
    pub id: String,
    pub instance_id: String,
    /// As the request named it, such as `/dev/sdf`.
    pub device: String,
    pub state: AttachmentState,
    pub delete_on_termination: bool,
    pub attached_unix_ms: i64,
}

/// Only the attachments of a running instance pass through `Attaching` and `Detaching`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AttachmentState {
    /// The host adds the device to the instance, and reports `Attached`.
    Attaching,
    Attached,
    /// The host removes the device and reports `Detached`. Unless forced, it waits until the device is unmounted.
    Detaching {
        is_forced: bool,
    },
}

#[derive(Debug, Serialize, Deserialize)]
pub enum VolumeRequest {
    /// The response is `()`.
    Report { account: AccountId, id: String, event: VolumeEvent },
    /// The response is the volume's data key, a `[u8; 32]`. It fails permanently while the KMS key can't be used.
    DataKey { account: AccountId, id: String },
}

#[derive(Debug, Serialize, Deserialize)]
pub enum VolumeEvent {
    /// The image exists and has this size.
    Ready {
        size_gib: u32,
    },
    Failed(String),
    Attached {
        attachment_id: String,
    },
    /// The device was removed, or couldn't be added.
    Detached {
        attachment_id: String,
    },
    Deleted,
}
