//! EC2's VPCs and their parts.

use super::instances::{INSTANCE, INSTANCES};
use super::sources::{Link, Query, joined, keep_if, link, only, query};
use super::{DEFAULT, Draft, ResourceType, Source};
use crate::discovery::json::{select, texts};
use serde_json::{Value, json};

pub const ADDRESS: &str = "AWS::EC2::EIP";
pub const GROUP: &str = "AWS::EC2::SecurityGroup";
pub const INTERFACE: &str = "AWS::EC2::NetworkInterface";
pub const SUBNET: &str = "AWS::EC2::Subnet";
pub const VPC: &str = "AWS::EC2::VPC";
const ACL: &str = "AWS::EC2::NetworkAcl";
const GATEWAY: &str = "AWS::EC2::InternetGateway";
const ROUTE_TABLE: &str = "AWS::EC2::RouteTable";

pub const ADDRESSES: Query = query("ec2", "DescribeAddresses", "/Addresses/*");
const ACLS: Query = query("ec2", "DescribeNetworkAcls", "/NetworkAcls/*");
const GATEWAYS: Query = query("ec2", "DescribeInternetGateways", "/InternetGateways/*");
const GROUPS: Query = query("ec2", "DescribeSecurityGroups", "/SecurityGroups/*");
const INTERFACES: Query = query("ec2", "DescribeNetworkInterfaces", "/NetworkInterfaces/*");
const ROUTE_TABLES: Query = query("ec2", "DescribeRouteTables", "/RouteTables/*");
const SUBNETS: Query = query("ec2", "DescribeSubnets", "/Subnets/*");

const IN_VPC: Link = link("Is contained in Vpc", VPC, "/VpcId");
const IN_SUBNET: Link = link("Is contained in Subnet", SUBNET, "/SubnetId");

/// Most of these types have neither an ARN nor a time of creation in their descriptions.
const PART: ResourceType = ResourceType { arn: "", created: "", ..DEFAULT };
const ASSOCIATION: ResourceType = ResourceType { id: "/Id", keeps_spelling: true, ..PART };

const fn of_vpc(list: Query) -> Source {
    Source::Join(list, "/VpcId", "/VpcId")
}

const fn of_subnet(list: Query, path: &'static str) -> Source {
    Source::Join(list, path, "/SubnetId")
}

/// In AWS's items, `ipRanges` has only the blocks, and `ipv4Ranges` has them with their descriptions.
fn split_ranges(draft: &mut Draft) {
    for direction in ["IpPermissions", "IpPermissionsEgress"] {
        let permissions = draft.configuration.get_mut(direction).and_then(Value::as_array_mut);
        for permission in permissions.into_iter().flatten().filter_map(Value::as_object_mut) {
            let ranges = permission.remove("IpRanges").unwrap_or_else(|| json!([]));
            permission.insert("IpRanges".to_owned(), json!(texts(&ranges, "/*/CidrIp")));
            permission.insert("Ipv4Ranges".to_owned(), ranges);
        }
    }
}

fn dhcp_options(set: Value) -> Value {
    let mut options = only(&set, &["DhcpOptionsId", "Tags"]);
    for option in select(&set, "/DhcpConfigurations/*") {
        let values = texts(option, "/Values/*/Value");
        match option["Key"].as_str() {
            Some("domain-name") => options["DomainName"] = json!(values.join(" ")),
            Some("domain-name-servers") => options["DomainNameServers"] = json!(values),
            Some("ntp-servers") => options["NtpServers"] = json!(values),
            Some("netbios-name-servers") => options["NetbiosNameServers"] = json!(values),
            Some("netbios-node-type") => options["NetbiosNodeType"] = json!(values.concat().parse::<u8>().ok()),
            _ => {}
        }
    }
    options
}

/// Keeps these members of an association, with its id as `Id`. It returns null if the first of them is missing.
fn association(value: &Value, id: &str, members: &[&str]) -> Value {
    let mut kept = only(value, members);
    kept["Id"] = value[id].clone();
    keep_if(members.first().is_some_and(|first| value[*first].is_string()), kept)
}

fn gateway_attachment(gateway: Value) -> Value {
    let Some(vpc) = gateway["Attachments"][0]["VpcId"].as_str() else { return Value::Null };
    let id = &gateway["InternetGatewayId"];
    json!({"Id": format!("IGW|{vpc}"), "AttachmentType": "IGW", "InternetGatewayId": id, "VpcId": vpc})
}

pub static TYPES: &[ResourceType] = &[
    ResourceType {
        name: VPC,
        list: Some(query("ec2", "DescribeVpcs", "/Vpcs/*")),
        id: "/VpcId",
        arn_prefix: "vpc/",
        links: &[
            joined("Contains Instance", INSTANCE, of_vpc(INSTANCES), "/InstanceId"),
            joined("Contains NetworkAcl", ACL, of_vpc(ACLS), "/NetworkAclId"),
            joined("Contains NetworkInterface", INTERFACE, of_vpc(INTERFACES), "/NetworkInterfaceId"),
            joined("Contains RouteTable", ROUTE_TABLE, of_vpc(ROUTE_TABLES), "/RouteTableId"),
            joined("Contains SecurityGroup", GROUP, of_vpc(GROUPS), "/GroupId"),
            joined("Contains Subnet", SUBNET, of_vpc(SUBNETS), "/SubnetId"),
            joined(
                "Is attached to InternetGateway",
                GATEWAY,
                Source::Join(GATEWAYS, "/Attachments/*/VpcId", "/VpcId"),
                "/InternetGatewayId",
            ),
        ],
        ..PART
    },
    ResourceType {
        name: SUBNET,
        list: Some(SUBNETS),
        id: "/SubnetId",
        arn: "/SubnetArn",
        zone: "/AvailabilityZone",
        links: &[
            IN_VPC,
            joined("Contains Instance", INSTANCE, of_subnet(INSTANCES, "/SubnetId"), "/InstanceId"),
            joined("Contains NetworkInterface", INTERFACE, of_subnet(INTERFACES, "/SubnetId"), "/NetworkInterfaceId"),
            joined("Is attached to NetworkAcl", ACL, of_subnet(ACLS, "/Associations/*/SubnetId"), "/NetworkAclId"),
            joined(
                "Is contained in RouteTable",
                ROUTE_TABLE,
                of_subnet(ROUTE_TABLES, "/Associations/*/SubnetId"),
                "/RouteTableId",
            ),
        ],
        ..PART
    },
    ResourceType {
        name: GROUP,
        list: Some(GROUPS),
        id: "/GroupId",
        name_path: "/GroupName",
        arn: "/SecurityGroupArn",
        links: &[
            IN_VPC,
            joined(
                "Is associated with Instance",
                INSTANCE,
                Source::Join(INSTANCES, "/SecurityGroups/*/GroupId", "/GroupId"),
                "/InstanceId",
            ),
            joined(
                "Is associated with NetworkInterface",
                INTERFACE,
                Source::Join(INTERFACES, "/Groups/*/GroupId", "/GroupId"),
                "/NetworkInterfaceId",
            ),
        ],
        adjust: split_ranges,
        ..PART
    },
    ResourceType {
        name: INTERFACE,
        list: Some(INTERFACES),
        id: "/NetworkInterfaceId",
        arn_prefix: "network-interface/",
        zone: "/AvailabilityZone",
        links: &[
            IN_VPC,
            IN_SUBNET,
            link("Is associated with SecurityGroup", GROUP, "/Groups/*/GroupId"),
            link("Is attached to ElasticIp", ADDRESS, "/Association/AllocationId"),
            link("Is attached to Instance", INSTANCE, "/Attachment/InstanceId"),
        ],
        ..PART
    },
    ResourceType {
        name: ADDRESS,
        list: Some(ADDRESSES),
        id: "/AllocationId",
        name_path: "/PublicIp",
        arn_prefix: "eip-allocation/",
        links: &[
            link("Is attached to Instance", INSTANCE, "/InstanceId"),
            link("Is attached to NetworkInterface", INTERFACE, "/NetworkInterfaceId"),
        ],
        ..PART
    },
    ResourceType {
        name: GATEWAY,
        list: Some(GATEWAYS),
        id: "/InternetGatewayId",
        arn_prefix: "internet-gateway/",
        links: &[link("Is attached to Vpc", VPC, "/Attachments/*/VpcId")],
        ..PART
    },
    ResourceType {
        name: "AWS::EC2::NatGateway",
        list: Some(
            query("ec2", "DescribeNatGateways", "/NatGateways/*")
                .map(|gateway| keep_if(gateway["State"] != "deleted", gateway)),
        ),
        id: "/NatGatewayId",
        arn_prefix: "natgateway/",
        created: "/CreateTime",
        links: &[IN_VPC, IN_SUBNET],
        ..PART
    },
    ResourceType {
        name: ROUTE_TABLE,
        list: Some(ROUTE_TABLES),
        id: "/RouteTableId",
        arn_prefix: "route-table/",
        links: &[IN_VPC, link("Contains Subnet", SUBNET, "/Associations/*/SubnetId")],
        ..PART
    },
    ResourceType {
        name: ACL,
        list: Some(ACLS),
        id: "/NetworkAclId",
        arn_prefix: "network-acl/",
        links: &[IN_VPC, link("Is attached to Subnet", SUBNET, "/Associations/*/SubnetId")],
        ..PART
    },
    ResourceType {
        name: "AWS::EC2::DHCPOptions",
        list: Some(query("ec2", "DescribeDhcpOptions", "/DhcpOptions/*").map(dhcp_options)),
        id: "/DhcpOptionsId",
        arn_prefix: "dhcp-options/",
        keeps_spelling: true,
        ..PART
    },
    ResourceType {
        name: "AWS::EC2::EIPAssociation",
        list: Some(ADDRESSES.map(|address| {
            let members = ["NetworkInterfaceId", "AllocationId", "InstanceId", "PrivateIpAddress"];
            association(&address, "AssociationId", &members)
        })),
        arn_prefix: "eip-association/",
        ..ASSOCIATION
    },
    ResourceType {
        name: "AWS::EC2::SubnetRouteTableAssociation",
        list: Some(
            query("ec2", "DescribeRouteTables", "/RouteTables/*/Associations/*")
                .map(|one| association(&one, "RouteTableAssociationId", &["SubnetId", "RouteTableId"])),
        ),
        arn_prefix: "subnet-route-table-association/",
        ..ASSOCIATION
    },
    ResourceType {
        name: "AWS::EC2::SubnetNetworkAclAssociation",
        list: Some(
            query("ec2", "DescribeNetworkAcls", "/NetworkAcls/*/Associations/*")
                .map(|one| association(&one, "NetworkAclAssociationId", &["SubnetId", "NetworkAclId"])),
        ),
        arn_prefix: "subnet-network-acl-association/",
        ..ASSOCIATION
    },
    ResourceType {
        name: "AWS::EC2::VPCGatewayAttachment",
        list: Some(GATEWAYS.map(gateway_attachment)),
        arn_prefix: "vpc-gateway-attachment/",
        ..ASSOCIATION
    },
];
