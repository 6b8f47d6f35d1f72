"""The operations on VPC endpoints, peering connections, prefix lists and IPv6 blocks. test_vpc_traffic.py has their traffic."""

import ipaddress
import json

import pytest
from calls import outcome
from ec2_volumes import temporary_account

S3, SQS = "com.amazonaws.us-east-1.s3", "com.amazonaws.us-east-1.sqs"
HTTPS = {"IpProtocol": "tcp", "FromPort": 443, "ToPort": 443}


@pytest.fixture
def ec2():
    with temporary_account() as session:
        yield session.client("ec2")


def create_vpc(ec2, prefix, **members):
    return ec2.create_vpc(CidrBlock=f"{prefix}.0.0/16", **members)["Vpc"]["VpcId"]


def create_subnet(ec2, vpc, number, zone, **members):
    members |= {"CidrBlock": f"10.0.{number}.0/24", "AvailabilityZone": f"us-east-1{zone}"}
    return ec2.create_subnet(VpcId=vpc, **members)["Subnet"]["SubnetId"]


def create_table(ec2, vpc):
    return ec2.create_route_table(VpcId=vpc)["RouteTable"]["RouteTableId"]


def create_group(ec2, vpc):
    return ec2.create_security_group(GroupName="web", Description="web", VpcId=vpc)["GroupId"]


def routes(ec2, table):
    """Without the local ones."""
    [described] = ec2.describe_route_tables(RouteTableIds=[table])["RouteTables"]
    return [route for route in described["Routes"] if route.pop("Origin") == "CreateRoute"]


def test_a_gateway_endpoint_adds_a_route_to_its_tables(ec2):
    of_type = [{"Name": "service-type", "Values": ["Gateway"]}]
    assert ec2.describe_vpc_endpoint_services(Filters=of_type)["ServiceNames"] == ["com.amazonaws.us-east-1.dynamodb", S3]
    [aws_list] = ec2.describe_prefix_lists(Filters=[{"Name": "prefix-list-name", "Values": [S3]}])["PrefixLists"]
    vpc = create_vpc(ec2, "10.0")
    first, second = create_table(ec2, vpc), create_table(ec2, vpc)
    request = {"VpcId": vpc, "ServiceName": S3, "RouteTableIds": [first]}
    endpoint = ec2.create_vpc_endpoint(**request)["VpcEndpoint"]["VpcEndpointId"]
    destination = {"DestinationPrefixListId": aws_list["PrefixListId"]}
    assert routes(ec2, first) == [destination | {"GatewayId": endpoint, "State": "active"}]
    assert outcome(ec2.delete_route, RouteTableId=first, **destination) == "InvalidParameterValue"
    for change, code in [
        ({}, "RouteAlreadyExists"),
        ({"ServiceName": SQS}, "InvalidParameter"),
        ({"ServiceName": "com.amazonaws.us-east-1.ecs"}, "InvalidServiceName"),
        ({"PolicyDocument": "{"}, "InvalidPolicyDocument"),
        ({"PrivateDnsEnabled": True}, "InvalidParameter"),
        ({"IpAddressType": "dualstack"}, "UnsupportedOperation"),
        ({"VpcEndpointType": "GatewayLoadBalancer"}, "UnsupportedOperation"),
        ({"VpcId": create_vpc(ec2, "10.1")}, "InvalidParameterValue"),
    ]:
        assert outcome(ec2.create_vpc_endpoint, **request | change) == code, change

    def modify(**members):
        ec2.modify_vpc_endpoint(VpcEndpointId=endpoint, **members)
        return ec2.describe_vpc_endpoints(Filters=[{"Name": "vpc-endpoint-state", "Values": ["available"]}])["VpcEndpoints"][0]

    policy = json.dumps({"Statement": [{"Effect": "Deny", "Principal": "*", "Action": "s3:*", "Resource": "*"}]})
    assert modify(PolicyDocument=policy, AddRouteTableIds=[second], RemoveRouteTableIds=[first])["PolicyDocument"] == policy
    assert (len(routes(ec2, first)), len(routes(ec2, second))) == (0, 1)
    for table in (first, second):
        ec2.delete_route_table(RouteTableId=table)
    described = modify(ResetPolicy=True)
    assert (json.loads(described["PolicyDocument"])["Statement"][0]["Effect"], described["RouteTableIds"]) == ("Allow", [])
    assert outcome(ec2.delete_vpc, VpcId=vpc) == "DependencyViolation"
    assert ec2.delete_vpc_endpoints(VpcEndpointIds=[endpoint])["Unsuccessful"] == []
    [failure] = ec2.delete_vpc_endpoints(VpcEndpointIds=[endpoint])["Unsuccessful"]
    assert failure["Error"]["Code"] == "InvalidVpcEndpoint.NotFound"
    assert outcome(ec2.describe_vpc_endpoints, VpcEndpointIds=[endpoint]) == "InvalidVpcEndpointId.NotFound"
    ec2.delete_vpc(VpcId=vpc)


def test_an_interface_endpoint_owns_an_interface_in_each_subnet(ec2):
    vpc = create_vpc(ec2, "10.0")
    first, same_zone, second = (create_subnet(ec2, vpc, number, zone) for number, zone in enumerate("aab"))
    group = create_group(ec2, vpc)
    request = {"VpcId": vpc, "ServiceName": SQS, "VpcEndpointType": "Interface", "SubnetIds": [first]}
    assert outcome(ec2.create_vpc_endpoint, **request) == "InvalidParameter", "private DNS needs host names"
    ec2.modify_vpc_attribute(VpcId=vpc, EnableDnsHostnames={"Value": True})
    assert outcome(ec2.create_vpc_endpoint, **request | {"SubnetIds": [first, same_zone]}) == "DuplicateSubnetsInSameZone"
    endpoint = ec2.create_vpc_endpoint(**request, SubnetConfigurations=[{"SubnetId": first, "Ipv4": "10.0.0.9"}])["VpcEndpoint"]
    assert [one["GroupName"] for one in endpoint["Groups"]] == ["default"]
    assert endpoint["DnsEntries"][-1]["DnsName"] == "sqs.us-east-1.amazonaws.com"
    assert outcome(ec2.create_vpc_endpoint, **request) == "InvalidParameter", "the name is taken"

    def interfaces():
        found = ec2.describe_network_interfaces(Filters=[{"Name": "interface-type", "Values": ["vpc_endpoint"]}])
        return {one["SubnetId"]: one for one in found["NetworkInterfaces"]}

    own, named = {"NetworkInterfaceId": endpoint["NetworkInterfaceIds"][0]}, {"VpcEndpointId": endpoint["VpcEndpointId"]}
    assert (interfaces()[first]["PrivateIpAddress"], interfaces()[first]["RequesterManaged"]) == ("10.0.0.9", True)
    assert outcome(ec2.delete_network_interface, **own) == "InvalidNetworkInterface.InUse"
    assert outcome(ec2.modify_network_interface_attribute, **own, Groups=[group]) == "OperationNotPermitted"
    without_default = {"RemoveSecurityGroupIds": [endpoint["Groups"][0]["GroupId"]]}
    assert outcome(ec2.modify_vpc_endpoint, **named, **without_default) == "InvalidParameter"
    ec2.modify_vpc_endpoint(**named, **without_default, AddSecurityGroupIds=[group], AddSubnetIds=[second])
    assert {subnet: one["Groups"][0]["GroupId"] for subnet, one in interfaces().items()} == {first: group, second: group}
    ec2.modify_vpc_endpoint(**named, RemoveSubnetIds=[first, second])
    assert (interfaces(), outcome(ec2.delete_security_group, GroupId=group)) == ({}, "DependencyViolation")
    ec2.modify_vpc_endpoint(**named, AddSubnetIds=[same_zone])
    ec2.delete_vpc_endpoints(VpcEndpointIds=[endpoint["VpcEndpointId"]])
    assert (interfaces(), outcome(ec2.delete_security_group, GroupId=group)) == ({}, "OK")


def test_two_accounts_peer_their_vpcs(ec2):
    with temporary_account() as session:
        peer, owner = session.client("ec2"), session.client("sts").get_caller_identity()["Account"]
        vpc, peer_vpc = create_vpc(ec2, "10.0"), create_vpc(peer, "10.1")
        table, group, peer_group = create_table(ec2, vpc), create_group(ec2, vpc), create_group(peer, peer_vpc)

        def request(other):
            created = ec2.create_vpc_peering_connection(VpcId=vpc, PeerVpcId=other, PeerOwnerId=owner)["VpcPeeringConnection"]
            return {"VpcPeeringConnectionId": created["VpcPeeringConnectionId"]}

        def describe(client, named):
            return client.describe_vpc_peering_connections(VpcPeeringConnectionIds=[*named.values()])["VpcPeeringConnections"][0]

        for other in ("vpc-0123", create_vpc(peer, "10.0")):
            assert describe(ec2, request(other))["Status"]["Code"] == "failed"
        assert peer.describe_vpc_peering_connections()["VpcPeeringConnections"] == []
        rejected = request(peer_vpc)
        peer.reject_vpc_peering_connection(**rejected)
        assert outcome(peer.accept_vpc_peering_connection, **rejected) == "InvalidStateTransition"

        named = request(peer_vpc)
        assert "CidrBlock" not in describe(ec2, named)["AccepterVpcInfo"]
        assert outcome(ec2.accept_vpc_peering_connection, **named) == "OperationNotPermitted"
        ec2.create_route(RouteTableId=table, DestinationCidrBlock="10.1.0.0/16", **named)
        assert routes(ec2, table)[0]["State"] == "blackhole"
        rule = {"GroupId": group, "IpPermissions": [HTTPS | {"UserIdGroupPairs": [{"GroupId": peer_group, "UserId": owner}]}]}
        assert outcome(ec2.authorize_security_group_ingress, **rule) == "InvalidGroup.NotFound"

        peer.accept_vpc_peering_connection(**named)
        assert (request(peer_vpc), routes(ec2, table)[0]["State"]) == (named, "active")
        [added] = ec2.authorize_security_group_ingress(**rule)["SecurityGroupRules"]
        assert added["ReferencedGroupInfo"] == {"GroupId": peer_group, "UserId": owner, "VpcId": peer_vpc} | named
        options = {"AccepterPeeringConnectionOptions": {"AllowDnsResolutionFromRemoteVpc": True}}
        assert outcome(ec2.modify_vpc_peering_connection_options, **named, **options) == "OperationNotPermitted"
        peer.modify_vpc_peering_connection_options(**named, **options)
        peer.create_tags(Resources=[*named.values()], Tags=[{"Key": "side", "Value": "accepter"}])
        assert describe(ec2, named)["AccepterVpcInfo"]["PeeringOptions"]["AllowDnsResolutionFromRemoteVpc"]
        assert [len(describe(client, named)["Tags"]) for client in (ec2, peer)] == [0, 1]
        assert outcome(ec2.associate_vpc_cidr_block, VpcId=vpc, CidrBlock="10.1.5.0/24") == "InvalidVpc.Range"
        peer.delete_security_group(GroupId=peer_group)
        assert outcome(peer.delete_vpc, VpcId=peer_vpc) == "DependencyViolation"

    assert describe(ec2, named)["Status"] == {"Code": "deleted", "Message": f"Deleted by {owner}"}
    assert routes(ec2, table)[0]["State"] == "blackhole"
    assert len(ec2.revoke_security_group_ingress(**rule)["RevokedSecurityGroupRules"]) == 1


def test_a_prefix_list_has_versions_and_counts_with_its_size(ec2):
    first, second = {"Cidr": "192.0.2.0/24", "Description": "north"}, {"Cidr": "198.51.100.0/24"}
    created = ec2.create_managed_prefix_list(PrefixListName="offices", AddressFamily="IPv4", MaxEntries=2, Entries=[first])
    list_id = created["PrefixList"]["PrefixListId"]
    named = {"PrefixListId": list_id}
    for change, code in [
        ({"AddEntries": [second]}, "MissingParameter"),
        ({"AddEntries": [second], "CurrentVersion": 2}, "PrefixListVersionMismatch"),
        ({"AddEntries": [second, {"Cidr": "10.0.0.0/8"}], "CurrentVersion": 1}, "PrefixListMaxEntriesExceeded"),
        ({"AddEntries": [{"Cidr": "::/0"}], "CurrentVersion": 1}, "InvalidParameterValue"),
        ({"AddEntries": [second], "CurrentVersion": 1, "MaxEntries": 3}, "InvalidParameterCombination"),
        ({"PrefixListName": S3}, "InvalidParameterValue"),
        ({"AddEntries": [second], "RemoveEntries": [{"Cidr": first["Cidr"]}], "CurrentVersion": 1}, "OK"),
    ]:
        assert outcome(ec2.modify_managed_prefix_list, **named, **change) == code, change
    restored = ec2.restore_managed_prefix_list_version(**named, PreviousVersion=1, CurrentVersion=2)["PrefixList"]
    assert (restored["Version"], restored["State"]) == (3, "restore-complete")
    versions = [ec2.get_managed_prefix_list_entries(**named, TargetVersion=version)["Entries"] for version in (1, 2, 3)]
    assert versions == [[first], [second], [first]]
    assert len(ec2.describe_managed_prefix_lists(Filters=[{"Name": "owner-id", "Values": ["AWS"]}])["PrefixLists"]) == 2

    [gateway] = ec2.describe_internet_gateways()["InternetGateways"]
    vpc = gateway["Attachments"][0]["VpcId"]
    table, group = create_table(ec2, vpc), create_group(ec2, vpc)
    rule = {"GroupId": group, "IpPermissions": [HTTPS | {"PrefixListIds": [named]}]}
    assert ec2.authorize_security_group_ingress(**rule)["SecurityGroupRules"][0]["PrefixListId"] == list_id
    route = {"DestinationPrefixListId": list_id, "GatewayId": gateway["InternetGatewayId"]}
    ec2.create_route(RouteTableId=table, **route)
    assert routes(ec2, table) == [route | {"State": "active"}]
    assert [one["ResourceId"] for one in ec2.get_managed_prefix_list_associations(**named)["PrefixListAssociations"]] == [
        table, group]
    assert outcome(ec2.modify_managed_prefix_list, **named, MaxEntries=61) == "RulesPerSecurityGroupLimitExceeded"
    ec2.revoke_security_group_ingress(**rule)
    assert outcome(ec2.modify_managed_prefix_list, **named, MaxEntries=501) == "RouteLimitExceeded"
    assert outcome(ec2.delete_managed_prefix_list, **named) == "DependencyViolation"
    ec2.delete_route(RouteTableId=table, DestinationPrefixListId=list_id)
    ec2.delete_managed_prefix_list(**named)
    assert outcome(ec2.describe_managed_prefix_lists, PrefixListIds=[list_id]) == "InvalidPrefixListID.NotFound"


def test_ipv6_blocks_routes_and_gateways_are_recorded(ec2):
    vpc = create_vpc(ec2, "10.0", AmazonProvidedIpv6CidrBlock=True)
    [association] = ec2.describe_vpcs(VpcIds=[vpc])["Vpcs"][0]["Ipv6CidrBlockAssociationSet"]
    blocks = [str(block) for block in ipaddress.ip_network(association["Ipv6CidrBlock"]).subnets(new_prefix=64)]
    assert (len(blocks), association["Ipv6Pool"]) == (256, "Amazon")
    first, second = create_subnet(ec2, vpc, 0, "a", Ipv6CidrBlock=blocks[0]), create_subnet(ec2, vpc, 1, "b")
    assigns = {"AssignIpv6AddressOnCreation": {"Value": True}}
    assert [outcome(ec2.modify_subnet_attribute, SubnetId=one, **assigns) for one in (first, second)] == [
        "OK", "InvalidParameterValue"]
    for subnet, block, code in [
        (second, blocks[0], "InvalidSubnet.Conflict"),
        (second, "2001:db9::/64", "InvalidSubnet.Range"),
        (second, blocks[1].replace("/64", "/80"), "InvalidSubnet.Range"),
        (first, blocks[1], "CidrLimitExceeded"),
    ]:
        assert outcome(ec2.associate_subnet_cidr_block, SubnetId=subnet, Ipv6CidrBlock=block) == code, block
    added = ec2.associate_subnet_cidr_block(SubnetId=second, Ipv6CidrBlock=blocks[1])["Ipv6CidrBlockAssociation"]

    gateway = ec2.create_egress_only_internet_gateway(VpcId=vpc)["EgressOnlyInternetGateway"]["EgressOnlyInternetGatewayId"]
    table, target = create_table(ec2, vpc), {"EgressOnlyInternetGatewayId": gateway}
    for destination in ({"DestinationCidrBlock": "0.0.0.0/0"}, {"DestinationIpv6CidrBlock": blocks[5]}):
        assert outcome(ec2.create_route, RouteTableId=table, **destination, **target) == "InvalidParameterValue"
    ec2.create_route(RouteTableId=table, DestinationIpv6CidrBlock="::/0", **target)
    assert routes(ec2, table) == [{"DestinationIpv6CidrBlock": "::/0", "State": "active"} | target]
    ec2.delete_egress_only_internet_gateway(**target)
    assert routes(ec2, table)[0]["State"] == "blackhole"

    ec2.delete_subnet(SubnetId=first)
    assert outcome(ec2.disassociate_vpc_cidr_block, AssociationId=association["AssociationId"]) == "InvalidCidrBlock.InUse"
    ec2.disassociate_subnet_cidr_block(AssociationId=added["AssociationId"])
    ec2.disassociate_vpc_cidr_block(AssociationId=association["AssociationId"])
    assert "Ipv6CidrBlockAssociationSet" not in ec2.describe_vpcs(VpcIds=[vpc])["Vpcs"][0]
