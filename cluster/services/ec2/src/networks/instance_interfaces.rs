//! An instance's network interface, through the instance's life.

use super::interfaces::{self, InterfaceDetails};
use super::{elastic_addresses, public_addresses};
use crate::store::Store;
use breakwater_aws::AwsError;
use breakwater_compute_contract::instances::{Instance, InstanceState};
use breakwater_compute_contract::networks::{NetworkInterface, Subnet};
use serde_json::Value;
use std::net::Ipv4Addr;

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
pub fn create_interface(store: &mut Store<'_>, new: NewInterface<'_>) -> Result<NetworkInterface, AwsError> {
    let (mut interface, mut details) =
        interfaces::new(store, new.subnet, new.private_address, new.group_ids, new.description)?;
    interface.instance_id = Some(new.instance_id.to_owned());
    details.attach(store.now_unix_ms, true);
    details.has_automatic_address = new.has_public_address.unwrap_or(new.subnet.maps_public_address);
    if details.has_automatic_address {
        interface.public_address = Some(public_addresses::allocate(store)?);
    }
    store.create(&interface)?;
    store.put(&details)?;
    Ok(interface)
}

/// Makes an existing, unused interface the primary one of a new instance.
pub fn attach_interface(store: &mut Store<'_>, id: &str, instance_id: &str) -> Result<NetworkInterface, AwsError> {
    let (mut interface, mut details) = interfaces::load(store, id)?;
    if details.attachment.is_some() {
        return Err(interfaces::in_use(id));
    }
    interface.instance_id = Some(instance_id.to_owned());
    details.attach(store.now_unix_ms, false);
    details.has_automatic_address = store.get::<Subnet>(&interface.subnet_id)?.maps_public_address;
    store.put(&details)?;
    store_with_address(store, interface, Some(InstanceState::Pending))
}

/// Stores an interface, with the automatic address that it has in this state of its instance.
fn store_with_address(
    store: &mut Store<'_>,
    mut interface: NetworkInterface,
    state: Option<InstanceState>,
) -> Result<NetworkInterface, AwsError> {
    if elastic_addresses::of_interface(store, &interface.id)?.is_none() {
        let is_enabled = store.get::<InterfaceDetails>(&interface.id)?.has_automatic_address;
        interface.public_address = match (state.filter(|_| is_enabled), interface.public_address) {
            (None | Some(InstanceState::Stopped | InstanceState::Terminated), _) => None,
            (Some(InstanceState::Pending | InstanceState::Running), None) => Some(public_addresses::allocate(store)?),
            (Some(_), current) => current,
        };
    }
    store.put(&interface)?;
    Ok(interface)
}

/// Whether the interface gets a public address whenever its instance starts.
pub fn has_automatic_address(store: &Store<'_>, id: &str) -> Result<bool, AwsError> {
    Ok(store.find::<InterfaceDetails>(id)?.is_some_and(|details| details.has_automatic_address))
}

/// Stores an interface, and assigns or releases its automatic address.
pub fn update_automatic_address(store: &mut Store<'_>, interface: NetworkInterface) -> Result<(), AwsError> {
    let instance = interface.instance_id.as_ref().map(|id| store.find::<Instance>(id)).transpose()?.flatten();
    store_with_address(store, interface, instance.map(|instance| instance.state)).map(drop)
}

/// Follows the instance's new state: `Pending` assigns an automatic public address, `Stopped` releases it, and
/// `Terminated` deletes or detaches the interface.
pub fn on_instance_state(store: &mut Store<'_>, instance: &Instance) -> Result<(), AwsError> {
    let interface = store.find::<NetworkInterface>(&instance.interface_id)?;
    let Some(mut interface) = interface.filter(|interface| interface.instance_id.as_ref() == Some(&instance.id)) else {
        return Ok(());
    };
    if instance.state == InstanceState::Terminated {
        let mut details: InterfaceDetails = store.get(&interface.id)?;
        if details.attachment.take().is_some_and(|attachment| attachment.is_deleted_on_termination) {
            return interfaces::delete(store, &interface.id);
        }
        interface.instance_id = None;
        details.has_automatic_address = false;
        store.put(&details)?;
    }
    store_with_address(store, interface, Some(instance.state)).map(drop)
}

/// The interface as an item of `NetworkInterfaces` in DescribeInstances.
pub fn describe_instance_interface(store: &Store<'_>, interface: &NetworkInterface) -> Result<Value, AwsError> {
    interfaces::describe_common(store, interface)
}
