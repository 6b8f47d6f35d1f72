"""A resource of each of EC2's types, for the tests of stacks."""

from ec2_lab import BASE_IMAGE
from stack_templates import Json, resource

ANYWHERE = "0.0.0.0/0"
# What the CDK puts into a group that allows no outbound traffic.
NO_TRAFFIC = {"CidrIp": "255.255.255.255/32", "Description": "Disallow all traffic", "IpProtocol": "icmp", "FromPort": 252,
              "ToPort": 86}


def ref(logical: str) -> Json:
    return {"Ref": logical}


def attribute(logical: str, name: str) -> Json:
    return {"Fn::GetAtt": [logical, name]}


def tcp(port: int, **members: object) -> Json:
    return {"IpProtocol": "tcp", "FromPort": port, "ToPort": port, **members}


def instance(**properties: object) -> Json:
    return resource("EC2::Instance", **({"ImageId": BASE_IMAGE, "InstanceType": "t3.micro"} | properties))


VPC, SUBNET = {"VpcId": ref("Vpc")}, {"SubnetId": ref("Subnet")}

# Each resource with properties that have their default values. No resource has a DependsOn.
NETWORK: dict[str, tuple[Json, Json]] = {
    "Vpc": (resource("EC2::VPC", CidrBlock="10.0.0.0/16", EnableDnsHostnames=True),
            {"EnableDnsSupport": True, "InstanceTenancy": "default"}),
    "Block": (resource("EC2::VPCCidrBlock", CidrBlock="10.1.0.0/16", **VPC), {"AmazonProvidedIpv6CidrBlock": False}),
    "Subnet": (resource("EC2::Subnet", CidrBlock="10.0.1.0/24", AvailabilityZone="us-east-1a", MapPublicIpOnLaunch=True, **VPC),
               {"Ipv6Native": False, "PrivateDnsNameOptionsOnLaunch": {"HostnameType": "ip-name"}}),
    "Dhcp": (resource("EC2::DHCPOptions", DomainName="shop.test", NetbiosNodeType=2, NtpServers=["10.0.0.9"],
                      NetbiosNameServers=["10.0.0.8"]), {"Tags": []}),
    "VpcDhcp": (resource("EC2::VPCDHCPOptionsAssociation", DhcpOptionsId=ref("Dhcp"), **VPC), {}),
    "FlowLog": (resource("EC2::FlowLog", ResourceType="Subnet", ResourceId=ref("Subnet"), TrafficType="REJECT",
                         LogDestination={"Fn::Sub": "arn:aws:logs:${AWS::Region}:${AWS::AccountId}:log-group:flows"},
                         DeliverLogsPermissionArn={"Fn::Sub": "arn:aws:iam::${AWS::AccountId}:role/flows"}),
                {"LogDestinationType": "cloud-watch-logs", "MaxAggregationInterval": 600}),
    "Gateway": (resource("EC2::InternetGateway"), {"Tags": []}),
    "VpcGateway": (resource("EC2::VPCGatewayAttachment", InternetGatewayId=ref("Gateway"), **VPC), {}),
    "Routes": (resource("EC2::RouteTable", **VPC), {"Tags": []}),
    "Route": (resource("EC2::Route", RouteTableId=ref("Routes"), DestinationCidrBlock=ANYWHERE, GatewayId=ref("Gateway")), {}),
    "SubnetRoutes": (resource("EC2::SubnetRouteTableAssociation", RouteTableId=ref("Routes"), **SUBNET), {}),
    "NatAddress": (resource("EC2::EIP"), {"Domain": "vpc"}),
    "Nat": (resource("EC2::NatGateway", AllocationId=attribute("NatAddress", "AllocationId"), **SUBNET),
            {"ConnectivityType": "public"}),
    "Acl": (resource("EC2::NetworkAcl", **VPC), {"Tags": []}),
    "AclEntry": (resource("EC2::NetworkAclEntry", NetworkAclId=ref("Acl"), RuleNumber=100, Protocol=6, RuleAction="allow",
                          CidrBlock=ANYWHERE, PortRange={"From": 80, "To": 80}), {"Egress": False}),
    "SubnetAcl": (resource("EC2::SubnetNetworkAclAssociation", NetworkAclId=ref("Acl"), **SUBNET), {}),
    "Web": (resource("EC2::SecurityGroup", GroupDescription="web", SecurityGroupIngress=[tcp(80, CidrIp=ANYWHERE)], **VPC),
            {"SecurityGroupEgress": []}),
    "Data": (resource("EC2::SecurityGroup", GroupDescription="data", SecurityGroupEgress=[NO_TRAFFIC], **VPC), {"Tags": []}),
    "Ingress": (resource("EC2::SecurityGroupIngress", GroupId=ref("Data"), **tcp(5432, SourceSecurityGroupId=ref("Web"))),
                {"Description": ""}),
    "Egress": (resource("EC2::SecurityGroupEgress", GroupId=ref("Web"), **tcp(5432, DestinationSecurityGroupId=ref("Data"))),
               {"Description": ""}),
    "Interface": (resource("EC2::NetworkInterface", GroupSet=[ref("Web")], **SUBNET), {"SourceDestCheck": True}),
    "Address": (resource("EC2::EIP", Domain="vpc"), {"PublicIpv4Pool": "amazon"}),
    "InterfaceAddress": (resource("EC2::EIPAssociation", EIP=ref("Address"), NetworkInterfaceId=ref("Interface")), {}),
}
SERVER: dict[str, tuple[Json, Json]] = {
    "KeyPair": (resource("EC2::KeyPair", KeyName=ref("AWS::StackName"), KeyType="ed25519"), {"KeyFormat": "pem"}),
    "Server": (instance(KeyName=ref("KeyPair"), SecurityGroupIds=[ref("Web")], **SUBNET),
               {"Monitoring": False, "SourceDestCheck": True, "Tenancy": "default", "EbsOptimized": False,
                "MetadataOptions": {"HttpTokens": "required"}, "HibernationOptions": {"Configured": False}}),
    "Volume": (resource("EC2::Volume", Size=1, AvailabilityZone="us-east-1a"), {"VolumeType": "gp2", "Encrypted": False}),
    "ServerVolume": (resource("EC2::VolumeAttachment", InstanceId=ref("Server"), VolumeId=ref("Volume"), Device="/dev/sdf"), {}),
}
