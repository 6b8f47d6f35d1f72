"""Endpoints, peering, prefix lists and IPv6, each with properties that equal defaults. They extend `NETWORK`."""

from stack_networks import SUBNET, VPC, attribute, ref
from stack_templates import Json, resource

READ_ONLY = {"Statement": [{"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "*"}]}


def service(name: str) -> Json:
    return {"Fn::Sub": "com.amazonaws.${AWS::Region}." + name}


def ipv6_block(index: int) -> Json:
    """A resource that uses it must depend on `Ipv6Block`."""
    return {"Fn::Select": [index, {"Fn::Cidr": [{"Fn::Select": [0, attribute("Vpc", "Ipv6CidrBlocks")]}, 4, 64]}]}


def route(**properties: object) -> Json:
    return resource("EC2::Route", RouteTableId=ref("Routes"), **properties)


VPC_RESOURCES: dict[str, tuple[Json, Json]] = {
    "Ipv6Block": (resource("EC2::VPCCidrBlock", AmazonProvidedIpv6CidrBlock=True, **VPC), {}),
    "SubnetBlock": (resource("EC2::SubnetCidrBlock", Ipv6CidrBlock=ipv6_block(1), **SUBNET) | {"DependsOn": "Ipv6Block"}, {}),
    "EgressOnly": (resource("EC2::EgressOnlyInternetGateway", **VPC), {"Tags": []}),
    "Ipv6Route": (route(DestinationIpv6CidrBlock="::/0", EgressOnlyInternetGatewayId=ref("EgressOnly")), {}),
    "Offices": (
        resource(
            "EC2::PrefixList",
            PrefixListName="offices",
            AddressFamily="IPv4",
            MaxEntries=2,
            Entries=[{"Cidr": "10.9.1.0/24", "Description": "north"}, {"Cidr": "10.9.2.0/24"}],
        ),
        {"Tags": []},
    ),
    "PeerVpc": (resource("EC2::VPC", CidrBlock="10.9.0.0/16"), {}),
    "Peering": (resource("EC2::VPCPeeringConnection", PeerVpcId=ref("PeerVpc"), **VPC), {"VpcPeeringConnectionOptions": {}}),
    "PeerRoute": (route(DestinationPrefixListId=ref("Offices"), VpcPeeringConnectionId=ref("Peering")), {}),
    "BucketEndpoint": (
        resource("EC2::VPCEndpoint", ServiceName=service("s3"), RouteTableIds=[ref("Routes")], PolicyDocument=READ_ONLY, **VPC),
        {"VpcEndpointType": "Gateway", "PrivateDnsEnabled": False},
    ),
    "QueueEndpoint": (
        resource(
            "EC2::VPCEndpoint",
            ServiceName=service("sqs"),
            VpcEndpointType="Interface",
            PrivateDnsEnabled=True,
            SubnetIds=[ref("Subnet")],
            SecurityGroupIds=[ref("Web")],
            **VPC,
        ),
        {"IpAddressType": "ipv4"},
    ),
}
