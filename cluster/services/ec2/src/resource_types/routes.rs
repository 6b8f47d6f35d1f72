//! Route tables, their routes and associations, and the gateways that routes lead to.

use super::items::{
    GATEWAY_ATTACHMENT_ITEM, GATEWAYS, INTERNET_GATEWAY_ITEM, NAT_GATEWAY_ITEM, ROUTE_TABLE_ITEM, ROUTE_TABLES,
    TABLE_ASSOCIATION_ITEM, association, gateway_attachment,
};
use super::{BASE, SEPARATOR, TAGGED_BY_ID, filtered, id_part, joined_id, on_error, tagged};
use breakwater_descriptions::json::{items, keep_if};
use breakwater_descriptions::stack::{
    Calls, Deletion, Drift, Effect, Existing, Id, Reaction, Rules, StackType, has, string,
};
use breakwater_descriptions::{ArnForm, Find, Listing, ResourceType, query};
use ipnet::IpNet;
use serde_json::{Value, json};

pub const INTERNET_GATEWAY: ResourceType = ResourceType {
    name: "AWS::EC2::InternetGateway",
    arn: Some(ArnForm::new("internet-gateway")),
    find: Some(Find::new("DescribeInternetGateways", "/InternetGateways/0", |id| json!({"InternetGatewayIds": [id]}))),
    listing: Some(Listing {
        id: "/InternetGatewayId",
        columns: &[("VPC", "/Attachments/*/VpcId")],
        ..Listing::new("Internet gateways", GATEWAYS)
    }),
    tagging: TAGGED_BY_ID,
    stack: Some(&INTERNET_GATEWAY_STACK),
    config: Some(&INTERNET_GATEWAY_ITEM),
    ..BASE
};

const INTERNET_GATEWAY_STACK: StackType = StackType {
    id: Id::Created("/InternetGateway/InternetGatewayId"),
    identifiers: &["InternetGatewayId"],
    calls: Calls {
        create: |properties| Some(("CreateInternetGateway", tagged(properties, &["internet-gateway"]))),
        delete: |id, _, _| vec![("DeleteInternetGateway", json!({"InternetGatewayId": id}))],
        on_error,
        ..Calls::NONE
    },
    attributes: |id, _| json!({"InternetGatewayId": id}),
    ..StackType::DEFAULT
};

pub const GATEWAY_ATTACHMENT: ResourceType = ResourceType {
    name: "AWS::EC2::VPCGatewayAttachment",
    find: Some(Find::new("DescribeInternetGateways", "/InternetGateways/0", |id| {
        filtered(&[("attachment.vpc-id", id_part(id, 1))])
    })),
    listing: Some(Listing { id: "/Id", ..Listing::new("", GATEWAYS.map(gateway_attachment)) }),
    stack: Some(&GATEWAY_ATTACHMENT_STACK),
    config: Some(&GATEWAY_ATTACHMENT_ITEM),
    ..BASE
};

const GATEWAY_ATTACHMENT_STACK: StackType = StackType {
    id: Id::Given(|properties| format!("IGW{SEPARATOR}{}", string(properties, "VpcId"))),
    calls: Calls {
        create: |properties| Some(("AttachInternetGateway", properties.clone().into())),
        delete: |_, properties, _| vec![("DetachInternetGateway", properties.clone().into())],
        on_error: |operation, e| match &*e.code {
            "Gateway.NotAttached" => Reaction::Ignore,
            _ => on_error(operation, e),
        },
        ..Calls::NONE
    },
    attributes: |_, _| json!({"AttachmentType": "IGW"}),
    rules: Rules {
        refused: &["VpnGatewayId"],
        // The old gateway is detached first, and the physical id stays the same.
        effect: |name, _, _| (name == "InternetGatewayId").then_some(Effect::Replacement),
        ..Rules::NONE
    },
    deletion: Deletion { is_before_replacement: true, ..Deletion::DEFAULT },
    ..StackType::DEFAULT
};

pub const NAT_GATEWAY: ResourceType = ResourceType {
    name: "AWS::EC2::NatGateway",
    arn: Some(ArnForm::new("natgateway")),
    find: Some(Find {
        is_ready: |gateway| gateway["State"] == "available",
        is_failed: |gateway| gateway["State"] == "deleted",
        is_deleted: |gateway| gateway["State"] == "deleted",
        ..Find::new("DescribeNatGateways", "/NatGateways/0", |id| json!({"NatGatewayIds": [id]}))
    }),
    listing: Some(Listing {
        id: "/NatGatewayId",
        created: "/CreateTime",
        columns: &[("State", "/State"), ("Subnet", "/SubnetId"), ("Public address", "/NatGatewayAddresses/*/PublicIp")],
        ..Listing::new(
            "NAT gateways",
            query("ec2", "DescribeNatGateways", "/NatGateways/*")
                .map(|gateway| keep_if(gateway["State"] != "deleted", gateway)),
        )
    }),
    tagging: TAGGED_BY_ID,
    stack: Some(&NAT_GATEWAY_STACK),
    config: Some(&NAT_GATEWAY_ITEM),
    ..BASE
};

const NAT_GATEWAY_STACK: StackType = StackType {
    id: Id::Created("/NatGateway/NatGatewayId"),
    identifiers: &["NatGatewayId"],
    calls: Calls {
        create: |properties| Some(("CreateNatGateway", tagged(properties, &["natgateway"]))),
        delete: |id, _, _| vec![("DeleteNatGateway", json!({"NatGatewayId": id}))],
        on_error,
        ..Calls::NONE
    },
    attributes: |id, gateway| json!({"NatGatewayId": id, "EniId": gateway["NatGatewayAddresses"][0]["NetworkInterfaceId"]}),
    rules: Rules {
        defaults: |_| json!({"AvailabilityMode": "zonal", "ConnectivityType": "public"}),
        refused: &[
            "AvailabilityZoneAddresses",
            "SecondaryAllocationIds",
            "SecondaryPrivateIpAddressCount",
            "SecondaryPrivateIpAddresses",
            "VpcId",
        ],
        ignored: &["MaxDrainDurationSeconds"],
        ..Rules::NONE
    },
    deletion: Deletion { is_asynchronous: true, ..Deletion::DEFAULT },
    ..StackType::DEFAULT
};

pub const ROUTE_TABLE: ResourceType = ResourceType {
    name: "AWS::EC2::RouteTable",
    arn: Some(ArnForm::new("route-table")),
    find: Some(Find::new("DescribeRouteTables", "/RouteTables/0", |id| json!({"RouteTableIds": [id]}))),
    listing: Some(Listing {
        id: "/RouteTableId",
        columns: &[("VPC", "/VpcId"), ("Subnets", "/Associations/*/SubnetId")],
        ..Listing::new("Route tables", ROUTE_TABLES)
    }),
    tagging: TAGGED_BY_ID,
    stack: Some(&ROUTE_TABLE_STACK),
    config: Some(&ROUTE_TABLE_ITEM),
    ..BASE
};

const ROUTE_TABLE_STACK: StackType = StackType {
    id: Id::Created("/RouteTable/RouteTableId"),
    identifiers: &["RouteTableId"],
    calls: Calls {
        create: |properties| Some(("CreateRouteTable", tagged(properties, &["route-table"]))),
        delete: |id, _, _| vec![("DeleteRouteTable", json!({"RouteTableId": id}))],
        on_error,
        ..Calls::NONE
    },
    attributes: |id, _| json!({"RouteTableId": id}),
    ..StackType::DEFAULT
};

const DESTINATIONS: [&str; 3] = ["DestinationCidrBlock", "DestinationIpv6CidrBlock", "DestinationPrefixListId"];

/// A destination as EC2 stores it: a CIDR block has no host bits.
fn canonical(destination: &str) -> String {
    destination.parse::<IpNet>().map_or_else(|_| destination.to_owned(), |block| block.trunc().to_string())
}

pub const ROUTE: ResourceType = ResourceType {
    name: "AWS::EC2::Route",
    find: Some(Find {
        select: |id, table| {
            let destination = canonical(id_part(id, 1));
            items(&table["Routes"]).find(|route| DESTINATIONS.iter().any(|name| route[name] == destination)).cloned()
        },
        ..Find::new("DescribeRouteTables", "/RouteTables/0", |id| json!({"RouteTableIds": [id_part(id, 0)]}))
    }),
    stack: Some(&ROUTE_STACK),
    ..BASE
};

const ROUTE_STACK: StackType = StackType {
    id: Id::Given(|properties| {
        let destination = DESTINATIONS.into_iter().find(|name| has(properties, name));
        joined_id(properties, ["RouteTableId", destination.unwrap_or_default()])
    }),
    calls: Calls {
        create: |properties| Some(("CreateRoute", properties.clone().into())),
        update: |update| vec![("ReplaceRoute", update.new.effective.clone().into())],
        delete: |_, properties, _| vec![("DeleteRoute", properties.clone().into())],
        on_error,
        ..Calls::NONE
    },
    attributes: |id, _| json!({"CidrBlock": id_part(id, 1)}),
    rules: Rules {
        refused: &[
            "CarrierGatewayId",
            "CoreNetworkArn",
            "InstanceId",
            "LocalGatewayId",
            "NetworkInterfaceId",
            "OdbNetworkArn",
            "TransitGatewayId",
            "VpcEndpointId",
        ],
        ..Rules::NONE
    },
    drift: Drift {
        optional: &["EgressOnlyInternetGatewayId", "GatewayId", "NatGatewayId", "VpcPeeringConnectionId"],
        // The route is found by its destination, which EC2 returns in its canonical spelling.
        is_skipped: |_, name| name == "DestinationIpv6CidrBlock",
        ..Drift::DEFAULT
    },
    ..StackType::DEFAULT
};

pub const TABLE_ASSOCIATION: ResourceType = ResourceType {
    name: "AWS::EC2::SubnetRouteTableAssociation",
    find: Some(Find {
        select: |id, table| items(&table["Associations"]).find(|one| one["RouteTableAssociationId"] == id).cloned(),
        ..Find::new("DescribeRouteTables", "/RouteTables/0", |id| {
            filtered(&[("association.route-table-association-id", id)])
        })
    }),
    listing: Some(Listing {
        id: "/Id",
        ..Listing::new(
            "",
            query("ec2", "DescribeRouteTables", "/RouteTables/*/Associations/*")
                .map(|one| association(&one, "RouteTableAssociationId", &["SubnetId", "RouteTableId"])),
        )
    }),
    stack: Some(&TABLE_ASSOCIATION_STACK),
    config: Some(&TABLE_ASSOCIATION_ITEM),
    ..BASE
};

const TABLE_ASSOCIATION_STACK: StackType = StackType {
    id: Id::Created("/AssociationId"),
    calls: Calls {
        existing: Some(Existing::new(
            |properties| vec![("DescribeRouteTables", json!({"RouteTableIds": [properties.get("RouteTableId")]}))],
            |properties, response| {
                let is_of_subnet =
                    |one: &Value| one["SubnetId"].is_string() && one["SubnetId"] == properties["SubnetId"];
                items(&response["RouteTables"][0]["Associations"]).any(is_of_subnet)
            },
        )),
        create: |properties| Some(("AssociateRouteTable", properties.clone().into())),
        delete: |id, _, _| vec![("DisassociateRouteTable", json!({"AssociationId": id}))],
        on_error,
        ..Calls::NONE
    },
    attributes: |id, _| json!({"Id": id}),
    deletion: Deletion { is_before_replacement: true, ..Deletion::DEFAULT },
    ..StackType::DEFAULT
};

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_bits_are_cleared_and_other_destinations_stay() {
        let networks = ["10.1.2.3/16", "1.2.3.4/0", "1.2.3.4/32", "2001:DB8:0::1/64"].map(canonical);
        assert_eq!(networks, ["10.1.0.0/16", "0.0.0.0/0", "1.2.3.4/32", "2001:db8::/64"]);
        let others = ["", "10.0.0.0", "10.0.0.0/33", "pl-63a5400a"];
        assert_eq!(others.map(canonical), others);
    }
}
