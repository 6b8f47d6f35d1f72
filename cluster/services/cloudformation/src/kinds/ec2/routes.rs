//! Route tables, their routes and associations, and the gateways that routes lead to.

use super::*;
use std::net::Ipv4Addr;

pub const INTERNET_GATEWAY: Kind = Kind {
    name: "AWS::EC2::InternetGateway",
    create: |properties| Some(("CreateInternetGateway", tagged(properties, &["internet-gateway"]))),
    id: Id::Created("/InternetGateway/InternetGatewayId"),
    find: |id| Some(("DescribeInternetGateways", json!({"InternetGatewayIds": [id]}))),
    description_pointer: "/InternetGateways/0",
    attributes: |id, _| json!({"InternetGatewayId": id}),
    tagging: TAGGED_BY_ID,
    delete: |id, _, _| vec![("DeleteInternetGateway", json!({"InternetGatewayId": id}))],
    ..EC2
};

pub const GATEWAY_ATTACHMENT: Kind = Kind {
    name: "AWS::EC2::VPCGatewayAttachment",
    create: |properties| Some(("AttachInternetGateway", properties.clone().into())),
    id: Id::Given(|properties| format!("IGW{SEPARATOR}{}", string(properties, "VpcId"))),
    find: |id| Some(("DescribeInternetGateways", filtered(&[("attachment.vpc-id", id_part(id, 1))]))),
    description_pointer: "/InternetGateways/0",
    attributes: |_, _| json!({"AttachmentType": "IGW"}),
    refused: &["VpnGatewayId"],
    // The old gateway is detached first, and the physical id stays the same.
    effect: |name, _, _| (name == "InternetGatewayId").then_some(Effect::Replacement),
    delete: |_, properties, _| vec![("DetachInternetGateway", properties.clone().into())],
    on_error: |operation, e| match &*e.code {
        "Gateway.NotAttached" => Reaction::Ignore,
        _ => (EC2.on_error)(operation, e),
    },
    is_deleted_before_replacement: true,
    ..EC2
};

pub const NAT_GATEWAY: Kind = Kind {
    name: "AWS::EC2::NatGateway",
    create: |properties| Some(("CreateNatGateway", tagged(properties, &["natgateway"]))),
    id: Id::Created("/NatGateway/NatGatewayId"),
    find: |id| Some(("DescribeNatGateways", json!({"NatGatewayIds": [id]}))),
    description_pointer: "/NatGateways/0",
    is_ready: |gateway| gateway["State"] == "available",
    is_failed: |gateway| gateway["State"] == "deleted",
    is_deleted: |gateway| gateway["State"] == "deleted",
    attributes: |id, gateway| json!({"NatGatewayId": id, "EniId": gateway["NatGatewayAddresses"][0]["NetworkInterfaceId"]}),
    defaults: |_| json!({"AvailabilityMode": "zonal", "ConnectivityType": "public"}),
    refused: &[
        "AvailabilityZoneAddresses",
        "SecondaryAllocationIds",
        "SecondaryPrivateIpAddressCount",
        "SecondaryPrivateIpAddresses",
        "VpcId",
    ],
    ignored: &["MaxDrainDurationSeconds"],
    tagging: TAGGED_BY_ID,
    delete: |id, _, _| vec![("DeleteNatGateway", json!({"NatGatewayId": id}))],
    is_deletion_asynchronous: true,
    ..EC2
};

pub const TABLE: Kind = Kind {
    name: "AWS::EC2::RouteTable",
    create: |properties| Some(("CreateRouteTable", tagged(properties, &["route-table"]))),
    id: Id::Created("/RouteTable/RouteTableId"),
    find: |id| Some(("DescribeRouteTables", json!({"RouteTableIds": [id]}))),
    description_pointer: "/RouteTables/0",
    attributes: |id, _| json!({"RouteTableId": id}),
    tagging: TAGGED_BY_ID,
    delete: |id, _, _| vec![("DeleteRouteTable", json!({"RouteTableId": id}))],
    ..EC2
};

/// A CIDR block without its host bits, as EC2 stores it.
fn network_of(block: &str) -> Option<String> {
    let (address, length) = block.split_once('/')?;
    let (address, length) = (address.parse::<Ipv4Addr>().ok()?, length.parse::<u32>().ok()?);
    let mask = u32::MAX.checked_shl(32_u32.checked_sub(length)?).unwrap_or(0);
    Some(format!("{}/{length}", Ipv4Addr::from(address.to_bits() & mask)))
}

pub const ROUTE: Kind = Kind {
    name: "AWS::EC2::Route",
    create: |properties| Some(("CreateRoute", properties.clone().into())),
    id: Id::Given(|properties| joined_id(properties, ["RouteTableId", "DestinationCidrBlock"])),
    find: |id| Some(("DescribeRouteTables", json!({"RouteTableIds": [id_part(id, 0)]}))),
    description_pointer: "/RouteTables/0",
    select: |id, table| {
        let destination = network_of(id_part(id, 1))?;
        items(&table["Routes"]).find(|route| route["DestinationCidrBlock"] == destination).cloned()
    },
    attributes: |id, _| json!({"CidrBlock": id_part(id, 1)}),
    refused: &[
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
    ],
    update: |update| vec![("ReplaceRoute", update.new.effective.clone().into())],
    delete: |_, properties, _| vec![("DeleteRoute", properties.clone().into())],
    ..EC2
};

pub const ASSOCIATION: Kind = Kind {
    name: "AWS::EC2::SubnetRouteTableAssociation",
    create: |properties| Some(("AssociateRouteTable", properties.clone().into())),
    id: Id::Created("/AssociationId"),
    find: |id| Some(("DescribeRouteTables", filtered(&[("association.route-table-association-id", id)]))),
    description_pointer: "/RouteTables/0",
    select: |id, table| items(&table["Associations"]).find(|one| one["RouteTableAssociationId"] == id).cloned(),
    attributes: |id, _| json!({"Id": id}),
    delete: |id, _, _| vec![("DisassociateRouteTable", json!({"AssociationId": id}))],
    is_deleted_before_replacement: true,
    ..EC2
};

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_bits_are_cleared_and_invalid_blocks_match_no_route() {
        let networks = ["10.1.2.3/16", "1.2.3.4/0", "1.2.3.4/32"].map(|block| network_of(block).unwrap());
        assert_eq!(networks, ["10.1.0.0/16", "0.0.0.0/0", "1.2.3.4/32"]);
        assert_eq!(["", "10.0.0.0", "10.0.0.0/33", "::/0"].map(network_of), [const { None }; 4]);
    }
}
