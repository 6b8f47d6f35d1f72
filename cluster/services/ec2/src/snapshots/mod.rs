//! Snapshots of volumes.

use crate::Operations;
use crate::context::Context;
use crate::handler::Caller;
use crate::store::Store;
use breakwater_aws::AwsError;
use breakwater_compute_contract::Response;
use breakwater_compute_contract::snapshots::Snapshot;
use breakwater_compute_contract::volumes::Volume;
use std::sync::Arc;

pub const OPERATIONS: Operations = &[];

/// Spawns the module's tasks.
pub fn start(_ctx: &Arc<Context>) {}

pub async fn on_request(
    _ctx: &Arc<Context>,
    _caller: &Caller,
    _request: breakwater_compute_contract::snapshots::SnapshotRequest,
) -> Response {
    todo!()
}

/// Stores a pending snapshot of a volume, which its host then uploads.
pub fn create(_store: &mut Store<'_>, _volume: &Volume, _description: String) -> Result<Snapshot, AwsError> {
    todo!()
}
