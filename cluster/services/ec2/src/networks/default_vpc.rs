//! The default VPC, which an account gets at its first call.

use super::{dhcp_options, first, given, internet_gateways, region, route_tables, select, subnets, vpcs};
use crate::errors::{missing, unsupported};
use crate::kinds;
use crate::operation::{Ec2Operation, Invocation, entry};
use crate::store::Store;
use crate::{Operations, ec2_operation};
use breakwater_aws::AwsError;
use breakwater_compute_contract::networks::{Route, RouteTarget, Subnet, Vpc};
use breakwater_compute_contract::resource;
use breakwater_types::{AccountId, Zone};
use ipnet::Ipv4Net;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::net::Ipv4Addr;

pub const OPERATIONS: Operations =
    &[entry::<CreateDefaultVpc>(), entry::<CreateDefaultSubnet>().refuses(&["Ipv6Native"], unsupported)];

const BLOCK: Ipv4Net = Ipv4Net::new_assert(Ipv4Addr::new(172, 31, 0, 0), 16);
const SUBNET_PREFIX_LENGTH: u8 = 20;
const DEFAULTS_ID: &str = "account";

/// An account has this record from its first call on.
#[derive(Serialize, Deserialize)]
struct NetworkDefaults {
    id: String,
    account: AccountId,
    /// The options that new VPCs get, unless the user has deleted them.
    dhcp_options_id: String,
}

resource!(NetworkDefaults, "network-defaults");

/// Whether the account has had its default VPC. It may have been deleted since.
pub fn is_initialized(store: &Store<'_>) -> Result<bool, AwsError> {
    Ok(store.find::<NetworkDefaults>(DEFAULTS_ID)?.is_some())
}

/// Creates the default VPC unless the account is initialized.
pub fn initialize(store: &mut Store<'_>) -> Result<(), AwsError> {
    if is_initialized(store)? {
        return Ok(());
    }
    let dhcp_options_id = dhcp_options::create_default(store)?;
    store.put(&NetworkDefaults { id: DEFAULTS_ID.to_owned(), account: store.account(), dhcp_options_id })?;
    create(store).map(drop)
}

/// The DHCP options of a new VPC.
pub fn dhcp_options_id(store: &Store<'_>) -> Result<Option<String>, AwsError> {
    let id = store.find::<NetworkDefaults>(DEFAULTS_ID)?.map(|defaults| defaults.dhcp_options_id);
    Ok(id.filter(|id| store.exists(kinds::DHCP_OPTIONS, id)))
}

pub fn find(store: &Store<'_>) -> Result<Option<Vpc>, AwsError> {
    first(store, |vpc: &Vpc| vpc.is_default)
}

pub fn get(store: &Store<'_>) -> Result<Vpc, AwsError> {
    find(store)?.ok_or_else(|| AwsError::client("VPCIdNotSpecified", "No default VPC for this user"))
}

/// The default subnets of the default VPC, by zone. Fails with `VPCIdNotSpecified` if there is no default VPC.
pub fn default_subnets(store: &Store<'_>) -> Result<Vec<Subnet>, AwsError> {
    let vpc = get(store)?;
    let mut subnets = select(store, |subnet: &Subnet| subnet.vpc_id == vpc.id && subnet.is_default)?;
    subnets.sort_by(|a, b| a.zone.cmp(&b.zone));
    Ok(subnets)
}

fn create(store: &mut Store<'_>) -> Result<Vpc, AwsError> {
    let vpc = vpcs::create(store, BLOCK, true)?;
    let gateway = internet_gateways::create(store, Some(vpc.id.clone()))?;
    let mut table = route_tables::main_table(store, &vpc.id)?;
    table
        .routes
        .push(Route { destination: Ipv4Net::default().into(), target: RouteTarget::InternetGateway(gateway.id) });
    store.put(&table)?;
    for (zone, cidr) in store.zones().into_iter().zip(subnet_blocks()) {
        subnets::create(store, &vpc, zone, cidr, true)?;
    }
    Ok(vpc)
}

fn subnet_blocks() -> impl Iterator<Item = Ipv4Net> {
    BLOCK.subnets(SUBNET_PREFIX_LENGTH).into_iter().flatten()
}

fn create_subnet(store: &mut Store<'_>, zone: Zone) -> Result<Subnet, AwsError> {
    let vpc = find(store)?;
    let vpc =
        vpc.ok_or_else(|| AwsError::client("DefaultVpcDoesNotExist", "No default VPC exists for this account."))?;
    let existing = select(store, |subnet: &Subnet| subnet.vpc_id == vpc.id)?;
    if let Some(subnet) = existing.iter().find(|subnet| subnet.is_default && subnet.zone == zone) {
        let message = format!("'{}' is already the default subnet in {}.", subnet.id, store.zone_name(&zone));
        return Err(AwsError::client("DefaultSubnetAlreadyExistsInAvailabilityZone", message));
    }
    let is_free = |block: &Ipv4Net| !existing.iter().any(|subnet| super::cidr::overlap(subnet.cidr, *block));
    let cidr = subnet_blocks().find(is_free).ok_or_else(|| {
        AwsError::client("InsufficientFreeAddressesInVpc", "The default VPC has no free block for a default subnet.")
    })?;
    subnets::create(store, &vpc, zone, cidr, true)
}

#[derive(Deserialize)]
pub struct VpcRequest {}

pub struct CreateDefaultVpc;

impl Ec2Operation for CreateDefaultVpc {
    ec2_operation!(CreateDefaultVpc, VpcRequest, Write);

    async fn handle(op: &Invocation<'_>, _: &VpcRequest) -> Result<Value, AwsError> {
        op.transact(|store| {
            if find(store)?.is_some() {
                let message = "A Default VPC already exists for this account in this region.";
                return Err(AwsError::client("DefaultVpcAlreadyExists", message));
            }
            let vpc = create(store)?;
            Ok(json!({"Vpc": vpcs::describe(store, &vpc)?}))
        })
        .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct SubnetRequest {
    availability_zone: Option<String>,
    availability_zone_id: Option<String>,
}

pub struct CreateDefaultSubnet;

impl Ec2Operation for CreateDefaultSubnet {
    ec2_operation!(CreateDefaultSubnet, SubnetRequest, Write);

    async fn handle(op: &Invocation<'_>, request: &SubnetRequest) -> Result<Value, AwsError> {
        op.transact(|store| {
            let zone =
                region::requested_zone(store, given(&request.availability_zone), given(&request.availability_zone_id))?;
            let subnet = create_subnet(store, zone.ok_or_else(|| missing("AvailabilityZone"))?)?;
            Ok(json!({"Subnet": subnets::describe(store, &subnet)?}))
        })
        .await
    }
}
