//! Volumes and their encryption.

use crate::Operations;
use crate::context::Context;
use crate::handler::Caller;
use crate::operation::Invocation;
use crate::store::Store;
use breakwater_aws::AwsError;
use breakwater_compute_contract::Response;
use breakwater_compute_contract::instances::Instance;
use breakwater_compute_contract::volumes::{Volume, VolumeSource};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

pub const OPERATIONS: Operations = &[];

/// Spawns the module's tasks.
pub fn start(_ctx: &Arc<Context>) {}

pub async fn on_request(
    _ctx: &Arc<Context>,
    _caller: &Caller,
    _request: breakwater_compute_contract::volumes::VolumeRequest,
) -> Response {
    todo!()
}

/// The member `Ebs` of a block device mapping.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct EbsMapping {
    pub delete_on_termination: Option<bool>,
    pub iops: Option<i64>,
    pub snapshot_id: Option<String>,
    pub volume_size: Option<i64>,
    pub volume_type: Option<String>,
    pub kms_key_id: Option<String>,
    pub throughput: Option<i64>,
    pub encrypted: Option<bool>,
}

/// A validated volume with its data key, not yet stored.
pub struct VolumePlan {
    pub id: String,
    pub size_gib: u32,
    pub is_encrypted: bool,
}

/// Validates a mapping, and creates a data key under the caller's permissions if the volume is encrypted. The source is
/// the mapping's snapshot if it has one, and `source` otherwise.
pub async fn plan(_op: &Invocation<'_>, _mapping: &EbsMapping, _source: VolumeSource) -> Result<VolumePlan, AwsError> {
    todo!()
}

/// Whether [`plan`] would encrypt the volume, for the condition key `ec2:Encrypted`.
pub fn would_encrypt(_store: &Store<'_>, _mapping: &EbsMapping) -> Result<bool, AwsError> {
    todo!()
}

/// Stores a planned volume, attached to a new instance.
pub fn create_attached(
    _store: &mut Store<'_>,
    _plan: &VolumePlan,
    _instance: &Instance,
    _device: &str,
) -> Result<Volume, AwsError> {
    todo!()
}

/// Follows the instance's new state: `Stopped` completes attaching and detaching, and `Terminated` deletes or detaches
/// its volumes.
pub fn on_instance_state(_store: &mut Store<'_>, _instance: &Instance) -> Result<(), AwsError> {
    todo!()
}
