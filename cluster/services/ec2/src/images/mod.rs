//! Machine images.

use crate::Operations;
use crate::context::Context;
use crate::handler::Caller;
use crate::store::Store;
use crate::volumes::EbsMapping;
use breakwater_aws::AwsError;
use breakwater_compute_contract::Response;
use std::sync::Arc;

pub const OPERATIONS: Operations = &[];

/// Spawns the module's tasks.
pub fn start(_ctx: &Arc<Context>) {}

pub async fn on_request(
    _ctx: &Arc<Context>,
    _caller: &Caller,
    _request: breakwater_compute_contract::images::ImageRequest,
) -> Response {
    todo!()
}

/// What an image launches.
pub struct LaunchImage {
    pub root_device: String,
    /// By device name. A root device without a snapshot is created from the base image.
    pub mappings: Vec<(String, EbsMapping)>,
}

/// Fails with EC2's error unless instances can be launched from the image.
pub fn for_launch(_store: &Store<'_>, _id: &str) -> Result<LaunchImage, AwsError> {
    todo!()
}

pub fn exists(_store: &Store<'_>, _id: &str) -> Result<bool, AwsError> {
    todo!()
}

/// The id of an image that needs this snapshot.
pub fn using_snapshot(_store: &Store<'_>, _snapshot_id: &str) -> Result<Option<String>, AwsError> {
    todo!()
}
