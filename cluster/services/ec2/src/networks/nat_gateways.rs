//! NAT gateways.

use super::elastic_addresses::{self, ElasticAddress};
use super::{VPC_KEY, found_target, given, interfaces, quotas, required, select, tag_list};
use crate::context::Context;
use crate::errors::{invalid_value, unsupported};
use crate::kinds::{self, Kind};
use crate::operation::{Ec2Operation, Invocation, Target, entry};
use crate::store::Store;
use crate::{Operations, ec2_operation};
use breakwater_aws::AwsError;
use breakwater_compute_contract::networks::{NatGateway, Subnet};
use breakwater_compute_contract::resource;
use breakwater_resources::{Pass, Task, TaskError};
use breakwater_types::AccountId;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

pub const OPERATIONS: Operations = &[
    entry::<CreateNatGateway>().refuses(
        &[
            "AvailabilityZoneAddresses",
            "SecondaryAllocationIds",
            "SecondaryPrivateIpAddressCount",
            "SecondaryPrivateIpAddresses",
            "VpcId",
        ],
        unsupported,
    ),
    entry::<DeleteNatGateway>(),
    entry::<DescribeNatGateways>(),
];

/// How long a deleted gateway stays visible.
const RETENTION_MS: i64 = 3_600_000;
const EXPIRY_TIMEOUT: Duration = Duration::from_secs(10);

/// The addresses are copied here, because a deleted gateway still shows them.
#[derive(Serialize, Deserialize)]
struct NatGatewayDetails {
    id: String,
    account: AccountId,
    created_unix_ms: i64,
    allocation_id: String,
    association_id: String,
    public_address: Ipv4Addr,
    private_address: Ipv4Addr,
}

resource!(NatGatewayDetails, "natgateway-details");

fn describe(store: &Store<'_>, gateway: &NatGateway) -> Result<Value, AwsError> {
    let details: NatGatewayDetails = store.get(&gateway.id)?;
    Ok(json!({
        "NatGatewayId": gateway.id,
        "VpcId": gateway.vpc_id,
        "SubnetId": gateway.subnet_id,
        "State": if gateway.deleted_unix_ms.is_some() { "deleted" } else { "available" },
        "ConnectivityType": "public",
        "AvailabilityMode": "zonal",
        "CreateTime": details.created_unix_ms / 1_000,
        "DeleteTime": gateway.deleted_unix_ms.map(|unix_ms| unix_ms / 1_000),
        "NatGatewayAddresses": [{
            "AllocationId": details.allocation_id,
            "AssociationId": details.association_id,
            "NetworkInterfaceId": gateway.interface_id,
            "PrivateIp": details.private_address,
            "PublicIp": details.public_address,
            "IsPrimary": true,
            "Status": "succeeded",
        }],
        "Tags": tag_list(store, &gateway.id)?,
    }))
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct CreateRequest {
    subnet_id: Option<String>,
    allocation_id: Option<String>,
    private_ip_address: Option<String>,
    connectivity_type: Option<String>,
    availability_mode: Option<String>,
}

/// The VPC needs no internet gateway yet. On AWS a NAT gateway takes minutes to create, so configurations that create
/// both at once work there.
fn create(store: &mut Store<'_>, request: &CreateRequest) -> Result<NatGateway, AwsError> {
    let subnet: Subnet = store.get(required(&request.subnet_id, "SubnetId")?)?;
    let address: ElasticAddress = store.get(required(&request.allocation_id, "AllocationId")?)?;
    if address.association.is_some() {
        let message = format!("Elastic IP address [{}] is already associated", address.id);
        return Err(AwsError::client("Resource.AlreadyAssociated", message));
    }
    let active = select(store, |gateway: &NatGateway| gateway.deleted_unix_ms.is_none())?;
    let subnets: Vec<Subnet> = active.iter().map(|gateway| store.get(&gateway.subnet_id)).collect::<Result<_, _>>()?;
    quotas::NAT_GATEWAYS_PER_ZONE.check(subnets.iter().filter(|other| other.zone == subnet.zone).count() + 1)?;

    let id = kinds::NAT_GATEWAY.new_id();
    let private_address = given(&request.private_ip_address).map(interfaces::parse_private_address).transpose()?;
    let description = format!("Interface for NAT Gateway {id}");
    let (mut interface, mut details) = interfaces::new(store, &subnet, private_address, Vec::new(), description)?;
    details.is_of_nat_gateway = true;
    details.checks_source_and_destination = false;
    details.attach(store.now_unix_ms, false);
    store.put(&details)?;
    let (allocation_id, public_address) = (address.id.clone(), address.address);
    let association_id = elastic_addresses::associate(store, address, &mut interface)?;
    store.put(&NatGatewayDetails {
        id: id.clone(),
        account: store.account(),
        created_unix_ms: store.now_unix_ms,
        allocation_id,
        association_id,
        public_address,
        private_address: interface.private_address,
    })?;
    let gateway = NatGateway {
        id,
        account: store.account(),
        vpc_id: subnet.vpc_id,
        subnet_id: subnet.id,
        interface_id: interface.id,
        deleted_unix_ms: None,
    };
    store.create(&gateway)?;
    Ok(gateway)
}

pub struct CreateNatGateway;

impl Ec2Operation for CreateNatGateway {
    ec2_operation!(CreateNatGateway, CreateRequest, Write, kinds::SUBNET);
    const CREATES: &'static [Kind] = &[kinds::NAT_GATEWAY];
    const CONDITION_KEYS: &'static [&'static str] = &[VPC_KEY];

    fn targets(store: &Store<'_>, request: &CreateRequest) -> Result<Vec<Target>, AwsError> {
        let address = found_target(store, kinds::ELASTIC_IP, given(&request.allocation_id))?;
        Ok(vec![found_target(store, kinds::SUBNET, given(&request.subnet_id))?, address])
    }

    async fn handle(op: &Invocation<'_>, request: &CreateRequest) -> Result<Value, AwsError> {
        match (given(&request.connectivity_type), given(&request.availability_mode)) {
            (None | Some("public"), None | Some("zonal")) => {}
            (Some("private"), _) | (_, Some("regional")) => {
                return Err(unsupported("Only public, zonal NAT gateways are supported.".to_owned()));
            }
            _ => return Err(invalid_value("The connectivity type or the availability mode is invalid.".to_owned())),
        }
        op.transact(|store| {
            let gateway = create(store, request)?;
            Ok(json!({"NatGateway": describe(store, &gateway)?, "ClientToken": op.client_token()}))
        })
        .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DeleteRequest {
    nat_gateway_id: String,
}

pub struct DeleteNatGateway;

impl Ec2Operation for DeleteNatGateway {
    ec2_operation!(DeleteNatGateway, DeleteRequest, Write, kinds::NAT_GATEWAY => nat_gateway_id);

    async fn handle(op: &Invocation<'_>, request: &DeleteRequest) -> Result<Value, AwsError> {
        op.transact(|store| {
            let mut gateway: NatGateway = store.get(&request.nat_gateway_id)?;
            if gateway.deleted_unix_ms.is_none() {
                interfaces::delete(store, &gateway.interface_id)?;
                gateway.deleted_unix_ms = Some(store.now_unix_ms);
                store.put(&gateway)?;
            }
            Ok(json!({"NatGatewayId": gateway.id}))
        })
        .await
    }
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct DescribeRequest {
    nat_gateway_ids: Vec<String>,
}

pub struct DescribeNatGateways;

impl Ec2Operation for DescribeNatGateways {
    ec2_operation!(DescribeNatGateways, DescribeRequest, List);

    async fn handle(op: &Invocation<'_>, request: &DescribeRequest) -> Result<Value, AwsError> {
        op.describe("NatGateways", &request.nat_gateway_ids, describe).await
    }
}

/// Removes the records of deleted gateways.
pub struct ExpireNatGateways(pub Arc<Context>);

impl Task for ExpireNatGateways {
    const NAME: &'static str = "ec2.expire_nat_gateways";
    const INTERVAL: Duration = Duration::from_secs(600);
    type State = ();

    async fn run_once(&self, _: &Pass, (): &mut ()) -> Result<(), TaskError> {
        let ctx = &self.0;
        let cutoff_unix_ms = ctx.platform.clock.unix_ms() - RETENTION_MS;
        for gateway in ctx.view.all::<NatGateway>() {
            if gateway.deleted_unix_ms.is_some_and(|unix_ms| unix_ms < cutoff_unix_ms) {
                let expired = ctx.transact(&gateway.account, Instant::now() + EXPIRY_TIMEOUT, |store| {
                    store.delete::<NatGatewayDetails>(&gateway.id);
                    store.delete::<NatGateway>(&gateway.id);
                    Ok(())
                });
                expired.await?;
            }
        }
        Ok(())
    }
}
