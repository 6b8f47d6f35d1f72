//! Instances, their types and key pairs.

use crate::Operations;
use crate::context::Context;
use crate::handler::Caller;
use crate::store::Store;
use breakwater_aws::AwsError;
use breakwater_compute_contract::Response;
use breakwater_compute_contract::instances::{HostReport, InstanceReport};
use breakwater_types::{NodeName, Zone};
use std::sync::Arc;

pub const OPERATIONS: Operations = &[];

/// Spawns the module's tasks.
pub fn start(_ctx: &Arc<Context>) {}

pub async fn on_host_report(_ctx: &Arc<Context>, _caller: &Caller, _report: HostReport) -> Response {
    todo!()
}

pub async fn on_report(_ctx: &Arc<Context>, _caller: &Caller, _report: InstanceReport) -> Response {
    todo!()
}

/// The name in a key pair's ARN, or the id if there is no such key pair.
pub fn key_pair_name(_store: &Store<'_>, _id: &str) -> Result<String, AwsError> {
    todo!()
}

/// The zone's compute host, for a new volume. Fails with the reason if the zone has none that works.
pub fn host_in(_store: &Store<'_>, _zone: &Zone) -> Result<NodeName, AwsError> {
    todo!()
}
