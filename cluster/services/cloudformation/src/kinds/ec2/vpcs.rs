//! VPCs, their CIDR blocks, subnets and DHCP options.

use super::*;

const VPC_ATTRIBUTES: [&str; 2] = ["EnableDnsSupport", "EnableDnsHostnames"];

pub const VPC: Kind = Kind {
    name: "AWS::EC2::VPC",
    create: |properties| Some(("CreateVpc", tagged(properties, &["vpc"]))),
    id: Id::Created("/Vpc/VpcId"),
    complete: |id, properties| set_attributes("ModifyVpcAttribute", ("VpcId", id), only(properties, &VPC_ATTRIBUTES)),
    find: |id| Some(("DescribeVpcs", json!({"VpcIds": [id]}))),
    description_pointer: "/Vpcs/0",
    related: |vpc| {
        let groups = filtered(&[("vpc-id", vpc_id(vpc)), ("group-name", "default")]);
        vec![("DescribeSecurityGroups", groups), acls::describe_default(vpc)]
    },
    attributes: |id, vpc| {
        let blocks = items(&vpc["CidrBlockAssociationSet"]).map(|block| &block["AssociationId"]);
        json!({"VpcId": id, "CidrBlock": vpc["CidrBlock"], "CidrBlockAssociations": Vec::from_iter(blocks),
            "Ipv6CidrBlocks": [], "DefaultSecurityGroup": vpc["SecurityGroups"][0]["GroupId"],
            "DefaultNetworkAcl": vpc["NetworkAcls"][0]["NetworkAclId"]})
    },
    defaults: |_| json!({"EnableDnsHostnames": false, "EnableDnsSupport": true, "InstanceTenancy": "default"}),
    refused: &["Ipv4IpamPoolId", "Ipv4NetmaskLength", "VpcEncryptionControl"],
    tagging: TAGGED_BY_ID,
    update: |update| set_attributes("ModifyVpcAttribute", ("VpcId", update.id), update.changes(&VPC_ATTRIBUTES)),
    delete: |id, _, _| vec![("DeleteVpc", json!({"VpcId": id}))],
    ..EC2
};

pub const CIDR_BLOCK: Kind = Kind {
    name: "AWS::EC2::VPCCidrBlock",
    create: |properties| Some(("AssociateVpcCidrBlock", only(properties, &["CidrBlock", "VpcId"]).into())),
    id: Id::Created("/CidrBlockAssociation/AssociationId"),
    find: |id| Some(("DescribeVpcs", filtered(&[("cidr-block-association.association-id", id)]))),
    description_pointer: "/Vpcs/0",
    select: |id, vpc| items(&vpc["CidrBlockAssociationSet"]).find(|block| block["AssociationId"] == id).cloned(),
    attributes: |id, _| json!({"Id": id}),
    defaults: |_| json!({"AmazonProvidedIpv6CidrBlock": false}),
    refused: &[
        "AmazonProvidedIpv6CidrBlock",
        "Ipv4IpamPoolId",
        "Ipv4NetmaskLength",
        "Ipv6CidrBlock",
        "Ipv6CidrBlockNetworkBorderGroup",
        "Ipv6IpamPoolId",
        "Ipv6NetmaskLength",
        "Ipv6Pool",
    ],
    delete: |id, _, _| vec![("DisassociateVpcCidrBlock", json!({"AssociationId": id}))],
    ..EC2
};

const MAPS_PUBLIC_IP: &str = "MapPublicIpOnLaunch";
const DNS_OPTIONS: &str = "PrivateDnsNameOptionsOnLaunch";

fn modify_subnet(id: &str, properties: &Properties) -> Vec<Step> {
    const MODIFY: &str = "ModifySubnetAttribute";
    let mut attributes = only(properties, &[MAPS_PUBLIC_IP]);
    let mut steps = Vec::new();
    if let Some(options) = properties.get(DNS_OPTIONS) {
        let has_record = options.get("EnableResourceNameDnsARecord").cloned().unwrap_or(false.into());
        attributes.insert("EnableResourceNameDnsARecordOnLaunch".to_owned(), has_record);
        let hostname_type = options["HostnameType"].as_str().unwrap_or("ip-name");
        steps.push((MODIFY, json!({"SubnetId": id, "PrivateDnsHostnameTypeOnLaunch": hostname_type})));
    }
    [steps, set_attributes(MODIFY, ("SubnetId", id), attributes)].concat()
}

pub const SUBNET: Kind = Kind {
    name: "AWS::EC2::Subnet",
    create: |properties| Some(("CreateSubnet", tagged(properties, &["subnet"]))),
    id: Id::Created("/Subnet/SubnetId"),
    complete: modify_subnet,
    find: |id| Some(("DescribeSubnets", json!({"SubnetIds": [id]}))),
    description_pointer: "/Subnets/0",
    related: |subnet| vec![acls::describe_associated(subnet["SubnetId"].as_str().unwrap_or_default())],
    attributes: |id, subnet| {
        json!({"SubnetId": id, "VpcId": subnet["VpcId"], "CidrBlock": subnet["CidrBlock"], "Ipv6CidrBlocks": [],
            "AvailabilityZone": subnet["AvailabilityZone"], "AvailabilityZoneId": subnet["AvailabilityZoneId"],
            "NetworkAclAssociationId": acls::association_id(subnet, id)})
    },
    defaults: |_| {
        json!({"AssignIpv6AddressOnCreation": false, "EnableDns64": false, "Ipv6Native": false, MAPS_PUBLIC_IP: false,
            DNS_OPTIONS: {}, "PrivateDnsNameOptionsOnLaunch/EnableResourceNameDnsAAAARecord": false,
            "PrivateDnsNameOptionsOnLaunch/EnableResourceNameDnsARecord": false,
            "PrivateDnsNameOptionsOnLaunch/HostnameType": "ip-name"})
    },
    refused: &[
        "AssignIpv6AddressOnCreation",
        "EnableDns64",
        "EnableLniAtDeviceIndex",
        "Ipv4IpamPoolId",
        "Ipv4NetmaskLength",
        "Ipv6CidrBlock",
        "Ipv6IpamPoolId",
        "Ipv6Native",
        "Ipv6NetmaskLength",
        "OutpostArn",
        "PrivateDnsNameOptionsOnLaunch/EnableResourceNameDnsAAAARecord",
    ],
    tagging: TAGGED_BY_ID,
    update: |update| modify_subnet(update.id, &update.changes(&[MAPS_PUBLIC_IP, DNS_OPTIONS])),
    delete: |id, _, _| vec![("DeleteSubnet", json!({"SubnetId": id}))],
    ..EC2
};

/// Each property with its key in the API.
const DHCP_KEYS: [(&str, &str); 6] = [
    ("DomainName", "domain-name"),
    ("DomainNameServers", "domain-name-servers"),
    ("Ipv6AddressPreferredLeaseTime", "ipv6-address-preferred-lease-time"),
    ("NetbiosNameServers", "netbios-name-servers"),
    ("NetbiosNodeType", "netbios-node-type"),
    ("NtpServers", "ntp-servers"),
];

pub const DHCP_OPTIONS: Kind = Kind {
    name: "AWS::EC2::DHCPOptions",
    create: |properties| {
        let option = |(name, key): &(&str, &str)| {
            let value = properties.get(*name).filter(|value| *value != "")?;
            let values = value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice);
            (!values.is_empty()).then(|| json!({"Key": key, "Values": values}))
        };
        let mut request = tagged(properties, &["dhcp-options"]);
        request["DhcpConfigurations"] = DHCP_KEYS.iter().filter_map(option).collect();
        Some(("CreateDhcpOptions", request))
    },
    id: Id::Created("/DhcpOptions/DhcpOptionsId"),
    find: |id| Some(("DescribeDhcpOptions", json!({"DhcpOptionsIds": [id]}))),
    description_pointer: "/DhcpOptions/0",
    attributes: |id, _| json!({"DhcpOptionsId": id}),
    tagging: TAGGED_BY_ID,
    delete: |id, _, _| vec![("DeleteDhcpOptions", json!({"DhcpOptionsId": id}))],
    ..EC2
};

pub const DHCP_ASSOCIATION: Kind = Kind {
    name: "AWS::EC2::VPCDHCPOptionsAssociation",
    create: |properties| Some(("AssociateDhcpOptions", properties.clone().into())),
    id: Id::Given(|properties| joined_id(properties, ["DhcpOptionsId", "VpcId"])),
    find: |id| Some(("DescribeVpcs", filtered(&[("dhcp-options-id", id_part(id, 0)), ("vpc-id", id_part(id, 1))]))),
    description_pointer: "/Vpcs/0",
    delete_described: Some(|vpc| {
        vec![("AssociateDhcpOptions", json!({"VpcId": vpc["VpcId"], "DhcpOptionsId": "default"}))]
    }),
    is_deleted_before_replacement: true,
    ..EC2
};
