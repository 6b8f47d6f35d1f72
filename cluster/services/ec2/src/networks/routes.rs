//! The routes of a route table.

use super::{cidr, different_networks, excerpt, given, quotas, required};
use crate::Operations;
use crate::errors::{invalid_combination, invalid_value, missing, unsupported};
use crate::kinds;
use crate::operation::{Ec2Operation, Invocation, done, entry};
use crate::store::Store;
use breakwater_aws::AwsError;
use breakwater_compute_contract::networks::{InternetGateway, NatGateway, Route, RouteTable, RouteTarget, Vpc};
use ipnet::{IpNet, Ipv4Net};
use serde::Deserialize;
use serde_json::{Value, json};

pub const OPERATIONS: Operations = &[
    entry::<CreateRoute>().refuses(REFUSED.split_at(1).1, unsupported),
    entry::<ReplaceRoute>().refuses(REFUSED, unsupported),
    entry::<DeleteRoute>().refuses(&["DestinationIpv6CidrBlock", "DestinationPrefixListId"], unsupported),
];

/// Only ReplaceRoute has the first.
const REFUSED: &[&str] = &[
    "LocalTarget",
    "CarrierGatewayId",
    "CoreNetworkArn",
    "DestinationIpv6CidrBlock",
    "DestinationPrefixListId",
    "EgressOnlyInternetGatewayId",
    "InstanceId",
    "LocalGatewayId",
    "NetworkInterfaceId",
    "OdbNetworkArn",
    "TransitGatewayId",
    "VpcEndpointId",
    "VpcPeeringConnectionId",
];

/// The VPC in which a gateway passes traffic. None if it is deleted or detached.
fn vpc_of(store: &Store<'_>, target: &RouteTarget) -> Result<Option<String>, AwsError> {
    Ok(match target {
        RouteTarget::InternetGateway(id) => store.find::<InternetGateway>(id)?.and_then(|gateway| gateway.vpc_id),
        RouteTarget::NatGateway(id) => {
            let gateway = store.find::<NatGateway>(id)?;
            gateway.filter(|gateway| gateway.deleted_unix_ms.is_none()).map(|gateway| gateway.vpc_id)
        }
    })
}

pub fn describe(store: &Store<'_>, table: &RouteTable) -> Result<Vec<Value>, AwsError> {
    let vpc: Vpc = store.get(&table.vpc_id)?;
    let local = vpc.blocks.iter().map(|block| {
        Ok(json!({"DestinationCidrBlock": block.cidr, "GatewayId": "local", "Origin": "CreateRouteTable", "State": "active"}))
    });
    let created = table.routes.iter().map(|route| {
        let (member, id) = match &route.target {
            RouteTarget::InternetGateway(id) => ("GatewayId", id),
            RouteTarget::NatGateway(id) => ("NatGatewayId", id),
        };
        let state = if vpc_of(store, &route.target)?.as_ref() == Some(&vpc.id) { "active" } else { "blackhole" };
        Ok(json!({"DestinationCidrBlock": route.destination, member: id, "Origin": "CreateRoute", "State": state}))
    });
    local.chain(created).collect()
}

fn parse_destination(member: &Option<String>) -> Result<Ipv4Net, AwsError> {
    cidr::parse_v4(required(member, "destinationCidrBlock")?, "destinationCidrBlock")
}

fn position(table: &RouteTable, destination: IpNet) -> Option<usize> {
    table.routes.iter().position(|route| route.destination == destination)
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct RouteRequest {
    route_table_id: String,
    destination_cidr_block: Option<String>,
    gateway_id: Option<String>,
    nat_gateway_id: Option<String>,
}

impl RouteRequest {
    fn resolve(&self, store: &Store<'_>) -> Result<(RouteTable, Route), AwsError> {
        let destination = parse_destination(&self.destination_cidr_block)?;
        let table: RouteTable = store.get(&self.route_table_id)?;
        let (id, is_nat) = match (given(&self.gateway_id), given(&self.nat_gateway_id)) {
            // AWS takes a NAT gateway in either member.
            (Some(id), None) => (id, kinds::NAT_GATEWAY.is_id(id)),
            (None, Some(id)) => (id, true),
            (None, None) => return Err(missing("gatewayId or natGatewayId")),
            (Some(_), Some(_)) => return Err(invalid_combination("A route has exactly one target.")),
        };
        let (kind, target, not_found_code) = match is_nat {
            true => (kinds::NAT_GATEWAY, RouteTarget::NatGateway(id.to_owned()), "InvalidNatGatewayID.NotFound"),
            false => {
                (kinds::INTERNET_GATEWAY, RouteTarget::InternetGateway(id.to_owned()), "InvalidGatewayID.NotFound")
            }
        };
        let vpc_id = vpc_of(store, &target)?;
        if !store.exists(kind, id) || (is_nat && vpc_id.is_none()) {
            return Err(AwsError::client(not_found_code, format!("The gateway ID '{}' does not exist", excerpt(id))));
        }
        if vpc_id.as_ref() != Some(&table.vpc_id) {
            return Err(different_networks(&format!("route table {}", table.id), &format!("network gateway {id}")));
        }
        if store.get::<Vpc>(&table.vpc_id)?.blocks.iter().any(|block| block.cidr.contains(&destination)) {
            let message = format!("The destination CIDR block {destination} is within one of this VPC's CIDR blocks.");
            return Err(invalid_value(message));
        }
        Ok((table, Route { destination: destination.into(), target }))
    }
}

pub struct CreateRoute;

impl Ec2Operation for CreateRoute {
    vpc_operation!(CreateRoute, RouteRequest, Write, kinds::ROUTE_TABLE => route_table_id);

    async fn handle(op: &Invocation<'_>, request: &RouteRequest) -> Result<Value, AwsError> {
        op.transact(|store| {
            let (mut table, route) = request.resolve(store)?;
            // Creating an identical route succeeds.
            if !table.routes.contains(&route) {
                if position(&table, route.destination).is_some() {
                    let message = format!("The route identified by {} already exists.", route.destination);
                    return Err(AwsError::client("RouteAlreadyExists", message));
                }
                table.routes.push(route);
                quotas::ROUTES_PER_TABLE.check(table.routes.len())?;
                store.put(&table)?;
            }
            Ok(json!({"Return": true}))
        })
        .await
    }
}

pub struct ReplaceRoute;

impl Ec2Operation for ReplaceRoute {
    vpc_operation!(ReplaceRoute, RouteRequest, Write, kinds::ROUTE_TABLE => route_table_id);

    async fn handle(op: &Invocation<'_>, request: &RouteRequest) -> Result<Value, AwsError> {
        op.transact(|store| {
            let (mut table, route) = request.resolve(store)?;
            let destination = route.destination;
            let index = position(&table, destination).ok_or_else(|| {
                invalid_value(format!(
                    "There is no route defined for '{destination}' in the route table. Use CreateRoute instead."
                ))
            })?;
            table.routes[index] = route;
            store.put(&table).map(|()| done())
        })
        .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DeleteRequest {
    route_table_id: String,
    destination_cidr_block: Option<String>,
}

pub struct DeleteRoute;

impl Ec2Operation for DeleteRoute {
    vpc_operation!(DeleteRoute, DeleteRequest, Write, kinds::ROUTE_TABLE => route_table_id);

    async fn handle(op: &Invocation<'_>, request: &DeleteRequest) -> Result<Value, AwsError> {
        let (id, destination) = (&request.route_table_id, parse_destination(&request.destination_cidr_block)?);
        op.transact(|store| {
            let mut table: RouteTable = store.get(id)?;
            if store.get::<Vpc>(&table.vpc_id)?.blocks.iter().any(|block| block.cidr == destination) {
                return Err(invalid_value(format!("cannot remove local route {destination} in route table {id}")));
            }
            let index = position(&table, destination.into()).ok_or_else(|| {
                let message = format!("no route with destination-cidr-block {destination} in route table {id}");
                AwsError::client("InvalidRoute.NotFound", message)
            })?;
            table.routes.remove(index);
            store.put(&table).map(|()| done())
        })
        .await
    }
}
