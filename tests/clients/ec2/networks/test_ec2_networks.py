"""The API of VPCs and what is in them. The traffic that they allow is tested in test_ec2_traffic.py."""

import ipaddress
from concurrent.futures import ThreadPoolExecutor

import caches
import pytest
from calls import outcome
from derived.account import Account
from ec2_lab import Lab, poll, tcp_rule
from identities import allow, name

pytestmark = pytest.mark.uses("elasticache")

ANYWHERE = "0.0.0.0/0"
ZONES = ["us-east-1a", "us-east-1b", "us-east-1c"]


@pytest.fixture(scope="module")
def own_account(sts):
    account = Account(sts.meta.endpoint_url)
    yield account
    account.delete()


@pytest.fixture(scope="module")
def ec2(own_account):
    return own_account.client("ec2")


def where(**filters):
    """`vpc_id=…` is the filter `vpc-id`, and two underscores stand for a dot."""
    return [{"Name": key.replace("__", ".").replace("_", "-"), "Values": [value]} for key, value in filters.items()]


def tagged(resource_type, **tags):
    return [{"ResourceType": resource_type, "Tags": [{"Key": key, "Value": value} for key, value in tags.items()]}]


def default_vpc_id(ec2):
    [vpc] = ec2.describe_vpcs(Filters=where(is_default="true"))["Vpcs"]
    return vpc["VpcId"]


class Vpc:
    def __init__(self, ec2, vpc_id=None):
        self.ec2, self.id = ec2, vpc_id or ec2.create_vpc(CidrBlock="10.0.0.0/16")["Vpc"]["VpcId"]

    def all(self, kind):
        """The descriptions of one kind, as `route_tables`."""
        response = getattr(self.ec2, f"describe_{kind}")(Filters=where(vpc_id=self.id))
        return response[kind.title().replace("_", "")]

    def subnet(self, cidr="10.0.1.0/24", **members):
        return self.ec2.create_subnet(VpcId=self.id, CidrBlock=cidr, **members)["Subnet"]["SubnetId"]

    def group(self):
        return self.ec2.create_security_group(VpcId=self.id, GroupName=name("group"), Description="test")["GroupId"]

    def table(self):
        return self.ec2.create_route_table(VpcId=self.id)["RouteTable"]["RouteTableId"]

    def gateway(self):
        gateway = self.ec2.create_internet_gateway()["InternetGateway"]["InternetGatewayId"]
        self.ec2.attach_internet_gateway(InternetGatewayId=gateway, VpcId=self.id)
        return gateway

    def delete(self):
        ec2 = self.ec2
        for gateway in ec2.describe_nat_gateways(Filter=where(vpc_id=self.id))["NatGateways"]:
            ec2.delete_nat_gateway(NatGatewayId=gateway["NatGatewayId"])
        for interface in self.all("network_interfaces"):
            ec2.delete_network_interface(NetworkInterfaceId=interface["NetworkInterfaceId"])
        for subnet in self.all("subnets"):
            ec2.delete_subnet(SubnetId=subnet["SubnetId"])
        for gateway in ec2.describe_internet_gateways(Filters=where(attachment__vpc_id=self.id))["InternetGateways"]:
            ec2.detach_internet_gateway(InternetGatewayId=gateway["InternetGatewayId"], VpcId=self.id)
            ec2.delete_internet_gateway(InternetGatewayId=gateway["InternetGatewayId"])
        groups = [group for group in self.all("security_groups") if group["GroupName"] != "default"]
        for group in groups:
            if group["IpPermissions"]:
                ec2.revoke_security_group_ingress(GroupId=group["GroupId"], IpPermissions=group["IpPermissions"])
        for group in groups:
            ec2.delete_security_group(GroupId=group["GroupId"])
        for table in self.all("route_tables"):
            if not table["Associations"]:
                ec2.delete_route_table(RouteTableId=table["RouteTableId"])
        for acl in self.all("network_acls"):
            if not acl["IsDefault"]:
                ec2.delete_network_acl(NetworkAclId=acl["NetworkAclId"])
        ec2.delete_vpc(VpcId=self.id)


@pytest.fixture
def vpc(ec2):
    vpc = Vpc(ec2)
    yield vpc
    vpc.delete()
    for address in ec2.describe_addresses()["Addresses"]:
        ec2.release_address(AllocationId=address["AllocationId"])


def routes(ec2, table):
    """The target and the state of each destination."""
    [description] = ec2.describe_route_tables(RouteTableIds=[table])["RouteTables"]
    return {
        route["DestinationCidrBlock"]: (route.get("GatewayId") or route["NatGatewayId"], route["State"])
        for route in description["Routes"]
    }


def rules(ec2, group, is_egress=False):
    found = ec2.describe_security_group_rules(Filters=where(group_id=group))["SecurityGroupRules"]
    return [rule for rule in found if rule["IsEgress"] == is_egress]


def interface_in(ec2, subnet, **members):
    return ec2.create_network_interface(SubnetId=subnet, **members)["NetworkInterface"]


def check_default_vpc(ec2):
    vpc = Vpc(ec2, default_vpc_id(ec2))
    subnets = sorted((one["AvailabilityZone"], one["CidrBlock"], one["MapPublicIpOnLaunch"]) for one in vpc.all("subnets"))
    assert subnets == [(zone, f"172.31.{16 * index}.0/20", True) for index, zone in enumerate(ZONES)]
    [gateway] = ec2.describe_internet_gateways(Filters=where(attachment__vpc_id=vpc.id))["InternetGateways"]
    [table], [group], [acl] = vpc.all("route_tables"), vpc.all("security_groups"), vpc.all("network_acls")
    assert routes(ec2, table["RouteTableId"]) == {
        "172.31.0.0/16": ("local", "active"),
        ANYWHERE: (gateway["InternetGatewayId"], "active"),
    }
    assert group["IpPermissions"][0]["UserIdGroupPairs"][0]["GroupId"] == group["GroupId"]
    assert len(acl["Associations"]) == len(ZONES)
    return vpc


def test_concurrent_first_calls_create_one_default_vpc(ec2):
    with ThreadPoolExecutor(6) as pool:
        assert len(set(pool.map(lambda _: default_vpc_id(ec2), range(6)))) == 1
    check_default_vpc(ec2)


def test_a_deleted_default_vpc_stays_deleted_until_it_is_created_again(ec2):
    assert outcome(ec2.create_default_vpc) == "DefaultVpcAlreadyExists"
    check_default_vpc(ec2).delete()
    [attribute] = ec2.describe_account_attributes(AttributeNames=["default-vpc"])["AccountAttributes"]
    assert attribute["AttributeValues"] == [{"AttributeValue": "none"}]
    assert outcome(ec2.create_security_group, GroupName="web", Description="test") == "VPCIdNotSpecified"

    ec2.create_default_vpc()
    subnet = check_default_vpc(ec2).all("subnets")[0]
    zone = subnet["AvailabilityZone"]
    assert outcome(ec2.create_default_subnet, AvailabilityZone=zone) == "DefaultSubnetAlreadyExistsInAvailabilityZone"
    ec2.delete_subnet(SubnetId=subnet["SubnetId"])
    ec2.create_default_subnet(AvailabilityZone=zone)
    check_default_vpc(ec2)


def test_zones_and_regions(ec2):
    zones = ec2.describe_availability_zones(Filters=where(state="available"))["AvailabilityZones"]
    assert [(zone["ZoneName"], zone["ZoneId"]) for zone in zones] == [(zone, f"use1-az{n}") for n, zone in enumerate(ZONES, 1)]
    assert ec2.describe_availability_zones(ZoneIds=["use1-az2"])["AvailabilityZones"] == zones[1:2]
    assert outcome(ec2.describe_availability_zones, ZoneNames=["us-east-1z"]) == "InvalidParameterValue"
    assert [region["RegionName"] for region in ec2.describe_regions()["Regions"]] == ["us-east-1"]


@pytest.mark.parametrize(
    ("members", "code"),
    [
        ({}, "MissingParameter"),
        ({"CidrBlock": "10.0.0.0"}, "InvalidParameterValue"),
        ({"CidrBlock": "10.0.0.0/8"}, "InvalidVpc.Range"),
        ({"CidrBlock": "169.254.0.0/16"}, "InvalidVpc.Range"),
        ({"CidrBlock": "127.0.0.0/16"}, "InvalidVpc.Range"),
        ({"CidrBlock": "10.0.0.0/16", "Ipv6Pool": "ipv6pool-ec2-0"}, "UnsupportedOperation"),
        ({"CidrBlock": "10.0.0.0/16", "DryRun": True}, "DryRunOperation"),
    ],
)
def test_an_invalid_vpc_is_refused(ec2, members, code):
    assert outcome(ec2.create_vpc, **members) == code
    assert len(ec2.describe_vpcs()["Vpcs"]) == 1


def test_concurrent_requests_stay_within_the_quota_of_vpcs(ec2):
    with ThreadPoolExecutor(6) as pool:
        outcomes = sorted(pool.map(lambda _: outcome(ec2.create_vpc, CidrBlock="10.9.0.0/16"), range(6)))
    for vpc in ec2.describe_vpcs(Filters=where(cidr="10.9.0.0/16"))["Vpcs"]:
        ec2.delete_vpc(VpcId=vpc["VpcId"])
    assert outcomes == ["OK"] * 4 + ["VpcLimitExceeded"] * 2


def test_a_vpc_is_deleted_with_its_defaults_once_nothing_else_is_in_it(ec2):
    vpc = Vpc(ec2)
    for create, delete in [
        (vpc.subnet, lambda id: ec2.delete_subnet(SubnetId=id)),
        (vpc.group, lambda id: ec2.delete_security_group(GroupId=id)),
        (vpc.table, lambda id: ec2.delete_route_table(RouteTableId=id)),
    ]:
        created = create()
        assert outcome(ec2.delete_vpc, VpcId=vpc.id) == "DependencyViolation"
        delete(created)
    [rule] = rules(ec2, vpc.all("security_groups")[0]["GroupId"])
    ec2.create_tags(Resources=[vpc.id, rule["SecurityGroupRuleId"]], Tags=[{"Key": "doomed", "Value": ""}])
    ec2.delete_vpc(VpcId=vpc.id)
    assert [vpc.all(kind) for kind in ("vpcs", "route_tables", "security_groups", "network_acls")] == [[]] * 4
    assert ec2.describe_tags(Filters=where(key="doomed"))["Tags"] == []
    assert outcome(ec2.describe_vpcs, VpcIds=[vpc.id]) == "InvalidVpcID.NotFound"


def test_attributes_and_secondary_blocks_of_a_vpc(ec2, vpc):
    hostnames = lambda: ec2.describe_vpc_attribute(VpcId=vpc.id, Attribute="enableDnsHostnames")["EnableDnsHostnames"]["Value"]
    assert not hostnames()
    ec2.modify_vpc_attribute(VpcId=vpc.id, EnableDnsHostnames={"Value": True})
    assert hostnames()

    assert outcome(ec2.associate_vpc_cidr_block, VpcId=vpc.id, CidrBlock="10.0.128.0/17") == "CidrConflict"
    block = ec2.associate_vpc_cidr_block(VpcId=vpc.id, CidrBlock="10.1.0.0/16")["CidrBlockAssociation"]["AssociationId"]
    assert set(routes(ec2, vpc.table())) == {"10.0.0.0/16", "10.1.0.0/16"}
    subnet = vpc.subnet("10.1.0.0/24")
    assert outcome(ec2.disassociate_vpc_cidr_block, AssociationId=block) == "InvalidCidrBlock.InUse"
    ec2.delete_subnet(SubnetId=subnet)
    ec2.disassociate_vpc_cidr_block(AssociationId=block)
    [primary] = vpc.all("vpcs")[0]["CidrBlockAssociationSet"]
    assert outcome(ec2.disassociate_vpc_cidr_block, AssociationId=primary["AssociationId"]) == "OperationNotPermitted"


def test_subnets_lie_in_their_vpc_and_do_not_overlap(ec2, vpc):
    subnet = vpc.subnet("10.0.1.77/24", AvailabilityZoneId="use1-az3", TagSpecifications=tagged("subnet", tier="web"))
    assert outcome(vpc.subnet, cidr="10.0.0.0/23") == "InvalidSubnet.Conflict"
    assert outcome(vpc.subnet, cidr="10.1.0.0/24") == outcome(vpc.subnet, cidr="10.0.2.0/29") == "InvalidSubnet.Range"
    assert outcome(vpc.subnet, cidr="10.0.2.0/24", AvailabilityZone="eu-west-1a") == "InvalidParameterValue"
    ec2.modify_subnet_attribute(SubnetId=subnet, MapPublicIpOnLaunch={"Value": True})
    [found] = ec2.describe_subnets(Filters=where(**{"tag:tier": "w*"}))["Subnets"]
    members = ("CidrBlock", "AvailabilityZone", "AvailableIpAddressCount", "MapPublicIpOnLaunch")
    assert [found[member] for member in members] == ["10.0.1.0/24", "us-east-1c", 251, True]
    customer_owned = {"MapCustomerOwnedIpOnLaunch": {"Value": True}}
    assert outcome(ec2.modify_subnet_attribute, SubnetId=subnet, **customer_owned) == "UnsupportedOperation"


def test_interfaces_get_every_address_but_the_reserved_ones(ec2, vpc):
    subnet = vpc.subnet("10.0.0.0/28")
    create = lambda **members: outcome(ec2.create_network_interface, SubnetId=subnet, **members)
    assert {create(PrivateIpAddress=f"10.0.0.{last}") for last in (0, 3, 15, 16)} == {"InvalidParameterValue"}
    assert [create(PrivateIpAddress="10.0.0.4") for _ in range(2)] == ["OK", "InvalidIPAddress.InUse"]
    with ThreadPoolExecutor(4) as pool:
        assert sorted(pool.map(lambda _: create(), range(11))) == ["InsufficientFreeAddressesInSubnet"] + ["OK"] * 10
    assert {one["PrivateIpAddress"] for one in vpc.all("network_interfaces")} == {f"10.0.0.{last}" for last in range(4, 15)}
    assert vpc.all("subnets")[0]["AvailableIpAddressCount"] == 0
    assert outcome(ec2.delete_subnet, SubnetId=subnet) == "DependencyViolation"


def test_an_interface_holds_its_groups(ec2, vpc):
    interface, group = interface_in(ec2, vpc.subnet()), vpc.group()
    assert [one["GroupName"] for one in interface["Groups"]] == ["default"]
    modify = lambda **members: outcome(
        ec2.modify_network_interface_attribute, NetworkInterfaceId=interface["NetworkInterfaceId"], **members
    )
    [of_other_vpc] = ec2.describe_security_groups(GroupNames=["default"])["SecurityGroups"]
    assert modify(Groups=[of_other_vpc["GroupId"]]) == "InvalidParameter"
    assert modify(Groups=[vpc.group() for _ in range(6)]) == "SecurityGroupsPerInterfaceLimitExceeded"
    assert modify(Groups=[group]) == modify(Description={"Value": "spare"}) == modify(SourceDestCheck={"Value": False}) == "OK"
    [found] = ec2.describe_network_interfaces(Filters=where(group_id=group))["NetworkInterfaces"]
    assert (found["Description"], found["SourceDestCheck"], found["Status"]) == ("spare", False, "available")
    assert outcome(ec2.delete_security_group, GroupId=group) == "DependencyViolation"


def test_routes_follow_their_gateway(ec2, vpc):
    table, gateway = vpc.table(), ec2.create_internet_gateway()["InternetGateway"]["InternetGatewayId"]
    route = {"RouteTableId": table, "DestinationCidrBlock": ANYWHERE}
    attachment = {"InternetGatewayId": gateway, "VpcId": vpc.id}
    assert outcome(ec2.create_route, **route, GatewayId=gateway) == "InvalidParameterValue"
    assert outcome(ec2.create_route, **route, GatewayId="igw-00000000") == "InvalidGatewayID.NotFound"
    assert outcome(ec2.create_route, **route, TransitGatewayId="tgw-00000000") == "UnsupportedOperation"
    ec2.attach_internet_gateway(**attachment)
    assert outcome(ec2.attach_internet_gateway, **attachment) == "Resource.AlreadyAssociated"
    assert outcome(ec2.replace_route, **route, GatewayId=gateway) == "InvalidParameterValue"
    ec2.create_route(**route, GatewayId=gateway)
    assert routes(ec2, table)[ANYWHERE] == (gateway, "active")

    assert outcome(ec2.delete_internet_gateway, InternetGatewayId=gateway) == "DependencyViolation"
    ec2.detach_internet_gateway(**attachment)
    assert outcome(ec2.detach_internet_gateway, **attachment) == "Gateway.NotAttached"
    ec2.delete_internet_gateway(InternetGatewayId=gateway)
    assert routes(ec2, table)[ANYWHERE] == (gateway, "blackhole")

    second = vpc.gateway()
    assert outcome(ec2.create_route, **route, GatewayId=second) == "RouteAlreadyExists"
    ec2.replace_route(**route, GatewayId=second)
    assert routes(ec2, table)[ANYWHERE] == (second, "active")
    assert [outcome(ec2.delete_route, **route) for _ in range(2)] == ["OK", "InvalidRoute.NotFound"]
    assert outcome(ec2.delete_route, RouteTableId=table, DestinationCidrBlock="10.0.0.0/16") == "InvalidParameterValue"


def test_a_subnet_has_one_route_table_and_a_vpc_one_main_table(ec2, vpc):
    [main] = vpc.all("route_tables")
    subnet, first, second = vpc.subnet(), vpc.table(), vpc.table()
    tables = lambda **filters: [
        table["RouteTableId"] for table in ec2.describe_route_tables(Filters=where(vpc_id=vpc.id, **filters))["RouteTables"]
    ]
    association = ec2.associate_route_table(RouteTableId=first, SubnetId=subnet)["AssociationId"]
    assert outcome(ec2.associate_route_table, RouteTableId=second, SubnetId=subnet) == "Resource.AlreadyAssociated"
    assert outcome(ec2.delete_route_table, RouteTableId=first) == "DependencyViolation"
    replaced = ec2.replace_route_table_association(AssociationId=association, RouteTableId=second)["NewAssociationId"]
    assert tables(association__subnet_id=subnet) == [second]
    assert outcome(ec2.disassociate_route_table, AssociationId=association) == "InvalidAssociationID.NotFound"
    ec2.disassociate_route_table(AssociationId=replaced)
    assert tables(association__subnet_id=subnet) == []

    association = main["Associations"][0]["RouteTableAssociationId"]
    assert outcome(ec2.disassociate_route_table, AssociationId=association) == "InvalidParameterValue"
    ec2.replace_route_table_association(AssociationId=association, RouteTableId=first)
    assert tables(association__main="true") == [first]


def test_a_nat_gateway_holds_its_address_until_it_is_deleted(ec2, vpc):
    subnet, table, internet_gateway, address = vpc.subnet(), vpc.table(), vpc.gateway(), ec2.allocate_address()
    request = {"SubnetId": subnet, "AllocationId": address["AllocationId"]}
    [gateway] = {ec2.create_nat_gateway(**request, ClientToken=subnet)["NatGateway"]["NatGatewayId"] for _ in range(2)}
    assert outcome(ec2.create_nat_gateway, **request) == "Resource.AlreadyAssociated"
    ec2.create_route(RouteTableId=table, DestinationCidrBlock=ANYWHERE, NatGatewayId=gateway)
    [interface] = vpc.all("network_interfaces")
    assert (interface["InterfaceType"], interface["Association"]["PublicIp"]) == ("nat_gateway", address["PublicIp"])
    assert outcome(ec2.release_address, AllocationId=address["AllocationId"]) == "InvalidIPAddress.InUse"
    assert outcome(ec2.disassociate_address, PublicIp=address["PublicIp"]) == "AuthFailure"
    assert outcome(ec2.delete_network_interface, NetworkInterfaceId=interface["NetworkInterfaceId"]).endswith(".InUse")
    assert outcome(ec2.detach_internet_gateway, InternetGatewayId=internet_gateway, VpcId=vpc.id) == "DependencyViolation"

    ec2.delete_nat_gateway(NatGatewayId=gateway)
    assert ec2.describe_nat_gateways(NatGatewayIds=[gateway])["NatGateways"][0]["State"] == "deleted"
    assert routes(ec2, table)[ANYWHERE] == (gateway, "blackhole")
    assert vpc.all("network_interfaces") == []
    ec2.release_address(AllocationId=address["AllocationId"])


def test_an_elastic_address_moves_between_interfaces(ec2, vpc):
    subnet, address = vpc.subnet(), ec2.allocate_address()
    first, second = (interface_in(ec2, subnet)["NetworkInterfaceId"] for _ in range(2))
    request = {"AllocationId": address["AllocationId"]}
    holders = lambda: [one["NetworkInterfaceId"] for one in vpc.all("network_interfaces") if "Association" in one]
    assert outcome(ec2.associate_address, **request, NetworkInterfaceId=first) == "Gateway.NotAttached"
    vpc.gateway()
    earlier = ec2.associate_address(**request, NetworkInterfaceId=first)["AssociationId"]
    refusal = outcome(ec2.associate_address, **request, NetworkInterfaceId=second, AllowReassociation=False)
    assert (refusal, holders()) == ("Resource.AlreadyAssociated", [first])
    ec2.associate_address(**request, NetworkInterfaceId=second, AllowReassociation=True)
    assert holders() == [second]
    assert outcome(ec2.disassociate_address, AssociationId=earlier) == "InvalidAssociationID.NotFound"

    # A second address takes the first one's place.
    association = ec2.associate_address(PublicIp=ec2.allocate_address()["PublicIp"], NetworkInterfaceId=second)
    assert "AssociationId" not in ec2.describe_addresses(PublicIps=[address["PublicIp"]])["Addresses"][0]
    ec2.disassociate_address(AssociationId=association["AssociationId"])
    assert holders() == []


@pytest.mark.long
def test_an_instance_keeps_an_elastic_address_but_not_an_automatic_one(ec2, vpc):
    vpc.gateway()
    subnet, elastic = vpc.subnet(), ec2.allocate_address()
    ec2.modify_subnet_attribute(SubnetId=subnet, MapPublicIpOnLaunch={"Value": True})
    interface = interface_in(ec2, subnet)["NetworkInterfaceId"]
    with Lab(ec2) as lab:
        [instance] = lab.run_instances(NetworkInterfaces=[{"DeviceIndex": 0, "NetworkInterfaceId": interface}])
        automatic = instance.wait_for_state("running").public_address
        assert outcome(ec2.delete_network_interface, NetworkInterfaceId=interface) == "InvalidNetworkInterface.InUse"
        ec2.associate_address(AllocationId=elastic["AllocationId"], InstanceId=instance.id)
        ec2.disassociate_address(PublicIp=elastic["PublicIp"])
        assert instance.public_address not in (automatic, elastic["PublicIp"])
        assert "PublicIpAddress" not in instance.stop(Force=True).describe()

        ec2.associate_address(AllocationId=elastic["AllocationId"], InstanceId=instance.id)
        ec2.start_instances(InstanceIds=[instance.id])
        assert instance.wait_for_state("running").public_address == elastic["PublicIp"]
    # The user created the interface, so it outlives the instance.
    [left] = vpc.all("network_interfaces")
    assert (left["Status"], left["Association"]["PublicIp"]) == ("available", elastic["PublicIp"])


def test_public_addresses_are_unique_across_accounts_and_not_reused_at_once(ec2, vpc, session):
    other, addresses = session.client("ec2"), []
    for _ in range(5):
        released = other.allocate_address()
        other.release_address(AllocationId=released["AllocationId"])
        addresses += [released["PublicIp"], ec2.allocate_address()["PublicIp"]]
    assert len(set(addresses)) == 10 and all(ipaddress.ip_address(address).is_loopback for address in addresses)
    assert outcome(ec2.allocate_address) == "AddressLimitExceeded"
    assert outcome(other.release_address, PublicIp=addresses[-1]) == "InvalidAddress.NotFound"
    attributes = ec2.describe_addresses_attribute(Attribute="domain-name")["Addresses"]
    assert {one["PublicIp"] for one in attributes} == set(addresses[1::2])


def test_groups_of_the_default_vpc_are_named_without_an_id(ec2, vpc):
    web, admin = (ec2.create_security_group(GroupName=group, Description="test")["GroupId"] for group in ("web", "admin"))
    create = lambda group, **members: outcome(ec2.create_security_group, GroupName=group, Description="test", **members)
    assert (create("WEB"), create("web", VpcId=vpc.id)) == ("InvalidGroup.Duplicate", "OK")
    assert {create(group) for group in ("default", "sg-web", "wéb", "w" * 256)} == {"InvalidParameterValue"}

    ec2.authorize_security_group_ingress(GroupName="web", SourceSecurityGroupName="admin")
    assert sorted((rule["IpProtocol"], rule["ReferencedGroupInfo"]["GroupId"]) for rule in rules(ec2, web)) == [
        (protocol, admin) for protocol in ("icmp", "tcp", "udp")
    ]
    unknown = ec2.revoke_security_group_ingress(GroupName="web", IpProtocol="tcp", FromPort=1, ToPort=1, CidrIp=ANYWHERE)
    assert unknown["UnknownIpPermissions"][0]["FromPort"] == 1
    deletions = [outcome(ec2.delete_security_group, GroupName=group) for group in ("admin", "default", "web", "admin", "web")]
    assert deletions == ["DependencyViolation", "CannotDelete", "OK", "OK", "InvalidGroup.NotFound"]


def test_both_forms_of_the_api_show_the_same_rules(ec2, vpc, own_account):
    group, source = vpc.group(), vpc.group()
    permission = {
        "IpProtocol": "6",
        "FromPort": 80,
        "ToPort": 81,
        "IpRanges": [{"CidrIp": "10.0.0.9/24", "Description": "office"}],
        "Ipv6Ranges": [{"CidrIpv6": "2001:DB8::/32"}],
        "UserIdGroupPairs": [{"GroupId": source}],
    }
    created = ec2.authorize_security_group_ingress(
        GroupId=group, IpPermissions=[permission], TagSpecifications=tagged("security-group-rule", team="shop")
    )["SecurityGroupRules"]
    by_tag = ec2.describe_security_group_rules(Filters=where(**{"tag:team": "shop"}))["SecurityGroupRules"]
    assert len(created) == 3 and sorted(created, key=lambda rule: rule["SecurityGroupRuleId"]) == by_tag
    [described] = ec2.describe_security_groups(Filters=where(ip_permission__group_id=source))["SecurityGroups"]
    assert described["IpPermissions"] == [
        {
            **permission,
            "IpProtocol": "tcp",
            "IpRanges": [{"CidrIp": "10.0.0.0/24", "Description": "office"}],
            "Ipv6Ranges": [{"CidrIpv6": "2001:db8::/32"}],
            "UserIdGroupPairs": [{"GroupId": source, "UserId": own_account.id}],
            "PrefixListIds": [],
        }
    ]
    [egress] = described["IpPermissionsEgress"]
    assert (egress["IpProtocol"], egress["IpRanges"], "FromPort" in egress) == ("-1", [{"CidrIp": ANYWHERE}], False)

    by_id = {"GroupId": group, "SecurityGroupRuleIds": [created[0]["SecurityGroupRuleId"]]}
    assert outcome(ec2.revoke_security_group_egress, **by_id) == "InvalidSecurityGroupRuleId.NotFound"
    ec2.revoke_security_group_ingress(**by_id)
    assert outcome(ec2.revoke_security_group_ingress, GroupId=group, IpPermissions=[permission]) == "InvalidPermission.NotFound"
    assert len(rules(ec2, group)) == 2
    ec2.revoke_security_group_ingress(GroupId=group, IpPermissions=[{**permission, "IpRanges": []}])
    assert rules(ec2, group) == ec2.describe_tags(Filters=where(key="team"))["Tags"] == []


def test_a_request_with_an_invalid_rule_adds_none(ec2, vpc):
    group = vpc.group()
    [of_other_vpc] = ec2.describe_security_groups(GroupNames=["default"])["SecurityGroups"]
    for permissions, code in [
        ([tcp_rule(22)], "InvalidPermission.Duplicate"),
        ([tcp_rule(65_536)], "InvalidParameterValue"),
        ([tcp_rule(80, "10.0.0.0/33")], "InvalidParameterValue"),
        ([tcp_rule(80, "::/0")], "InvalidParameterValue"),
        ([{**tcp_rule(80), "IpProtocol": "web"}], "InvalidParameterValue"),
        ([{**tcp_rule(80), "IpRanges": [{"CidrIp": ANYWHERE, "Description": 'a "b"'}]}], "InvalidParameterValue"),
        ([{**tcp_rule(80), "UserIdGroupPairs": [{"GroupId": of_other_vpc["GroupId"]}]}], "InvalidGroup.NotFound"),
        ([{**tcp_rule(80), "PrefixListIds": [{"PrefixListId": "pl-00000000"}]}], "InvalidPrefixListID.NotFound"),
        ([tcp_rule(port) for port in range(100, 160)], "RulesPerSecurityGroupLimitExceeded"),
    ]:
        assert outcome(ec2.authorize_security_group_ingress, GroupId=group, IpPermissions=[tcp_rule(22), *permissions]) == code
    assert rules(ec2, group) == []


def test_a_modified_rule_keeps_its_id(ec2, vpc):
    group = vpc.group()
    created = ec2.authorize_security_group_ingress(GroupId=group, IpPermissions=[tcp_rule(80), tcp_rule(443)])
    rule_id = created["SecurityGroupRules"][0]["SecurityGroupRuleId"]
    current = lambda: ec2.describe_security_group_rules(SecurityGroupRuleIds=[rule_id])["SecurityGroupRules"][0]

    def modify(port, **peer):
        rule = {"IpProtocol": "tcp", "FromPort": port, "ToPort": port, **peer}
        updates = [{"SecurityGroupRuleId": rule_id, "SecurityGroupRule": rule}]
        return outcome(ec2.modify_security_group_rules, GroupId=group, SecurityGroupRules=updates)

    assert modify(443, CidrIpv4=ANYWHERE) == "InvalidPermission.Duplicate"
    assert modify(80, ReferencedGroupId=group) == "InvalidParameterValue"
    assert modify(8080, CidrIpv4="10.0.0.0/8", Description="first") == "OK"
    assert (current()["FromPort"], current()["CidrIpv4"], current()["Description"]) == (8080, "10.0.0.0/8", "first")
    ec2.update_security_group_rule_descriptions_ingress(
        GroupId=group, SecurityGroupRuleDescriptions=[{"SecurityGroupRuleId": rule_id, "Description": "second"}]
    )
    assert current()["Description"] == "second"
    ec2.update_security_group_rule_descriptions_ingress(GroupId=group, IpPermissions=[tcp_rule(8080, "10.0.0.0/8")])
    assert "Description" not in current()


@pytest.mark.long
def test_a_cache_holds_its_group_and_subnet(ec2, vpc, own_account):
    elasticache, subnet, group = own_account.client("elasticache"), vpc.subnet(), vpc.group()
    subnets = {"CacheSubnetGroupName": "subnets"}
    elasticache.create_cache_subnet_group(**subnets, CacheSubnetGroupDescription="test", SubnetIds=[subnet])
    cache = caches.make(elasticache, SecurityGroupIds=[group], **subnets)
    deletions = lambda: [outcome(ec2.delete_security_group, GroupId=group), outcome(ec2.delete_subnet, SubnetId=subnet)]
    assert deletions() == ["DependencyViolation"] * 2
    elasticache.delete_replication_group(ReplicationGroupId=cache)
    poll("the cache to release its group and subnet", lambda: "DependencyViolation" not in deletions())


def test_network_acls_record_entries_and_subnets(ec2, vpc):
    subnet = vpc.subnet()
    [default] = vpc.all("network_acls")
    acl = ec2.create_network_acl(VpcId=vpc.id)["NetworkAcl"]["NetworkAclId"]
    key = {"NetworkAclId": acl, "RuleNumber": 10, "Egress": False}
    entry = {**key, "Protocol": "6", "RuleAction": "allow", "Ipv6CidrBlock": "::/0", "PortRange": {"From": 1, "To": 2}}
    assert [outcome(ec2.create_network_acl_entry, **entry) for _ in range(2)] == ["OK", "NetworkAclEntryAlreadyExists"]
    ec2.replace_network_acl_entry(**{**entry, "RuleAction": "deny"})
    ec2.replace_network_acl_association(AssociationId=default["Associations"][0]["NetworkAclAssociationId"], NetworkAclId=acl)

    [found] = ec2.describe_network_acls(Filters=where(association__subnet_id=subnet))["NetworkAcls"]
    assert [(one["Egress"], one["RuleNumber"]) for one in found["Entries"]] == [(True, 32767), (False, 10), (False, 32767)]
    assert {**found["Entries"][1], "NetworkAclId": found["NetworkAclId"]} == {**entry, "RuleAction": "deny"}
    assert outcome(ec2.delete_network_acl, NetworkAclId=acl) == "DependencyViolation"
    assert outcome(ec2.delete_network_acl, NetworkAclId=default["NetworkAclId"]) == "InvalidParameterValue"
    assert outcome(ec2.delete_network_acl_entry, **{**key, "RuleNumber": 32767}) == "InvalidParameterValue"
    assert [outcome(ec2.delete_network_acl_entry, **key) for _ in range(2)] == ["OK", "InvalidNetworkAclEntry.NotFound"]


def test_dhcp_options_are_recorded(ec2, vpc):
    [default] = ec2.describe_dhcp_options(Filters=where(value="AmazonProvidedDNS"))["DhcpOptions"]
    assert vpc.all("vpcs")[0]["DhcpOptionsId"] == default["DhcpOptionsId"]
    assert outcome(ec2.create_dhcp_options, DhcpConfigurations=[{"Key": "colour", "Values": ["red"]}]) == "InvalidParameterValue"
    options = ec2.create_dhcp_options(DhcpConfigurations=[{"Key": "ntp-servers", "Values": ["10.0.0.4,10.0.0.5"]}])["DhcpOptions"]
    assert options["DhcpConfigurations"] == [{"Key": "ntp-servers", "Values": [{"Value": "10.0.0.4"}, {"Value": "10.0.0.5"}]}]
    ec2.associate_dhcp_options(VpcId=vpc.id, DhcpOptionsId=options["DhcpOptionsId"])
    assert outcome(ec2.delete_dhcp_options, DhcpOptionsId=options["DhcpOptionsId"]) == "DependencyViolation"
    ec2.associate_dhcp_options(VpcId=vpc.id, DhcpOptionsId="default")
    ec2.delete_dhcp_options(DhcpOptionsId=options["DhcpOptionsId"])
    assert vpc.all("vpcs")[0]["DhcpOptionsId"] == "default"


def test_a_policy_can_confine_a_user_to_one_vpc(ec2, vpc, own_account):
    in_vpc = {"ArnEquals": {"ec2:Vpc": own_account.arn("ec2", f"vpc/{vpc.id}")}}
    user = own_account.create_user(allow("ec2:*", "*", Condition=in_vpc), allow("iam:ListAccountAliases", "*"))
    user.wait_until_allowed()
    confined, group, table, subnet = user.client("ec2"), vpc.group(), vpc.table(), vpc.subnet()
    authorize = lambda **members: outcome(confined.authorize_security_group_ingress, IpPermissions=[tcp_rule(22)], **members)
    assert authorize(GroupId=group, TagSpecifications=tagged("security-group-rule", a="b")) == "UnauthorizedOperation"
    assert (authorize(GroupId=group), authorize(GroupName="default")) == ("OK", "UnauthorizedOperation")
    association = confined.associate_route_table(RouteTableId=table, SubnetId=subnet)["AssociationId"]
    confined.disassociate_route_table(AssociationId=association)
    other_subnet = Vpc(ec2, default_vpc_id(ec2)).all("subnets")[0]["SubnetId"]
    assert [outcome(confined.delete_subnet, SubnetId=one) for one in (subnet, other_subnet)] == ["OK", "UnauthorizedOperation"]
