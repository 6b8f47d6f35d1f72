//! VPCs and everything in them.

use crate::Operations;
use crate::context::Context;
use crate::store::Store;
use breakwater_aws::AwsError;
use breakwater_compute_contract::instances::Instance;
use breakwater_compute_contract::networks::{NetworkInterface, Subnet};
use breakwater_types::Zone;
use serde_json::Value;
use std::net::Ipv4Addr;
use std::sync::Arc;

pub const OPERATIONS: Operations = &[];

/// Spawns the module's tasks.
pub fn start(_ctx: &Arc<Context>) {}

/// Whether the account has had its default VPC. It may have been deleted since.
pub fn is_initialized(_store: &Store<'_>) -> Result<bool, AwsError> {
    Ok(true)
}

/// Creates the default VPC unless the account is initialized.
pub fn initialize(_store: &mut Store<'_>) -> Result<(), AwsError> {
    todo!()
}

pub fn has_rule(_store: &Store<'_>, _id: &str) -> Result<bool, AwsError> {
    todo!()
}

/// The id that AWS gives a zone, as `use1-az1`.
pub fn zone_id(_store: &Store<'_>, _zone: &Zone) -> String {
    todo!()
}

/// The subnets of the default VPC. Fails with `VPCIdNotSpecified` if there is none.
pub fn default_subnets(_store: &Store<'_>) -> Result<Vec<Subnet>, AwsError> {
    todo!()
}

/// Returns the ids of groups in a VPC, given by id or by name. Without any, it returns the VPC's default group.
pub fn resolve_groups(
    _store: &Store<'_>,
    _vpc_id: &str,
    _ids: &[String],
    _names: &[String],
) -> Result<Vec<String>, AwsError> {
    todo!()
}

pub struct NewInterface<'a> {
    pub instance_id: &'a str,
    pub subnet: &'a Subnet,
    pub group_ids: Vec<String>,
    pub private_address: Option<Ipv4Addr>,
    /// None follows the subnet's setting.
    pub has_public_address: Option<bool>,
    pub description: String,
}

/// Creates an instance's primary interface, with its automatic public address if it gets one.
pub fn create_interface(_store: &mut Store<'_>, _new: NewInterface<'_>) -> Result<NetworkInterface, AwsError> {
    todo!()
}

/// Makes an existing, unused interface the primary one of a new instance.
pub fn attach_interface(_store: &mut Store<'_>, _id: &str, _instance_id: &str) -> Result<NetworkInterface, AwsError> {
    todo!()
}

/// Follows the instance's new state: `Pending` assigns an automatic public address, `Stopped` releases it, and
/// `Terminated` deletes or detaches the interface.
pub fn on_instance_state(_store: &mut Store<'_>, _instance: &Instance) -> Result<(), AwsError> {
    todo!()
}

/// The interface as an item of `NetworkInterfaces` in DescribeInstances.
pub fn describe_instance_interface(_store: &Store<'_>, _interface: &NetworkInterface) -> Result<Value, AwsError> {
    todo!()
}

/// Reads and sets the attribute `sourceDestCheck`.
pub fn source_dest_check(_store: &Store<'_>, _interface_id: &str) -> Result<bool, AwsError> {
    todo!()
}

pub fn set_source_dest_check(_store: &mut Store<'_>, _interface_id: &str, _is_enabled: bool) -> Result<(), AwsError> {
    todo!()
}
