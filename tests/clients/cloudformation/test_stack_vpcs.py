"""Endpoints, peering, prefix lists and IPv6 in stacks."""

import ipaddress

import pytest
from ec2_volumes import temporary_account
from stack_drift import assert_in_sync
from stack_networks import NETWORK, VPC, attribute, ref, tcp
from stack_templates import Stack, resource
from stack_vpcs import VPC_RESOURCES, ipv6_block
from test_stack_networks import cases, changed, create, roll_back, update

pytestmark = pytest.mark.uses("ec2")

DNS = "AllowDnsResolutionFromRemoteVpc"


@pytest.fixture(scope="module")
def own_account():
    with temporary_account() as session:
        yield session


@pytest.fixture
def stack(own_account):
    stack = Stack(own_account)
    yield stack
    stack.remove()


def test_the_types_are_created_updated_rolled_back_and_deleted(own_account, stack):
    ec2 = own_account.client("ec2")
    resources = cases(NETWORK, "Vpc", "Subnet", "Routes", "Web") | cases(VPC_RESOURCES)
    dual_stack = {"CidrBlock": "10.0.2.0/24", "AvailabilityZone": "us-east-1b", "AssignIpv6AddressOnCreation": True}
    resources["Second"] = resource("EC2::Subnet", Ipv6CidrBlock=ipv6_block(2), **dual_stack, **VPC) | {"DependsOn": "Ipv6Block"}
    rules = [tcp(443, SourcePrefixListId=ref("Offices"))]
    resources["Staff"] = resource("EC2::SecurityGroup", GroupDescription="staff", SecurityGroupIngress=rules, **VPC)
    outputs = {
        "Vpc": {"Fn::Select": [0, attribute("Vpc", "Ipv6CidrBlocks")]},
        "Subnet": {"Fn::Select": [0, attribute("Subnet", "Ipv6CidrBlocks")]},
        "Second": {"Fn::Select": [0, attribute("Second", "Ipv6CidrBlocks")]},
        "Name": {"Fn::Select": [0, attribute("QueueEndpoint", "DnsEntries")]},
    }
    template = {"Resources": resources, "Outputs": {name: {"Value": value} for name, value in outputs.items()}}
    assert stack.create(template) == "CREATE_COMPLETE", stack.reasons()
    ids, values = stack.ids(), {one["OutputKey"]: one["OutputValue"] for one in stack.describe()["Outputs"]}
    blocks = [str(block) for block in ipaddress.ip_network(values["Vpc"]).subnets(new_prefix=64)]
    assert [values["Subnet"], values["Second"]] == blocks[1:3]
    assert values["Name"].split(":")[1].startswith(ids["QueueEndpoint"])
    [table] = ec2.describe_route_tables(RouteTableIds=[ids["Routes"]])["RouteTables"]
    assert [route["State"] for route in table["Routes"]] == ["active"] * 5

    def state():
        [queue] = ec2.describe_vpc_endpoints(VpcEndpointIds=[ids["QueueEndpoint"]])["VpcEndpoints"]
        [bucket] = ec2.describe_vpc_endpoints(VpcEndpointIds=[ids["BucketEndpoint"]])["VpcEndpoints"]
        [peering] = ec2.describe_vpc_peering_connections(VpcPeeringConnectionIds=[ids["Peering"]])["VpcPeeringConnections"]
        [second] = ec2.describe_subnets(SubnetIds=[ids["Second"]])["Subnets"]
        return (
            (queue["SubnetIds"], [group["GroupId"] for group in queue["Groups"]], queue["PrivateDnsEnabled"]),
            "s3:GetObject" in bucket["PolicyDocument"],
            peering["RequesterVpcInfo"]["PeeringOptions"][DNS],
            len(ec2.get_managed_prefix_list_entries(PrefixListId=ids["Offices"])["Entries"]),
            (second["Ipv6CidrBlockAssociationSet"][0]["Ipv6CidrBlock"], second["EnableDns64"]),
        )

    first = (([ids["Subnet"]], [ids["Web"]], True), True, False, 2, (blocks[2], False))
    assert state() == first
    second = changed(
        resources,
        QueueEndpoint={"SubnetIds": [ref("Second")], "SecurityGroupIds": [ref("Staff")], "PrivateDnsEnabled": None},
        BucketEndpoint={"PolicyDocument": None},
        Peering={"VpcPeeringConnectionOptions": {DNS: True}},
        Offices={"MaxEntries": 3, "Entries": [{"Cidr": f"10.9.{number}.0/24"} for number in (1, 3, 4)]},
        Second={"Ipv6CidrBlock": ipv6_block(3), "EnableDns64": True},
    )
    roll_back(stack, second)
    assert state() == first
    assert update(stack, second) == ids
    assert state() == (([ids["Second"]], [ids["Staff"]], False), False, True, 3, (blocks[3], True))
    assert_in_sync(stack)
    assert stack.delete() == "DELETE_COMPLETE", stack.reasons()
    assert [vpc["IsDefault"] for vpc in ec2.describe_vpcs()["Vpcs"]] == [True]


def test_a_prefix_list_has_more_entries_than_one_call_takes(own_account, stack):
    def offices(first, count):
        entries = [{"Cidr": f"10.{first}.{number}.0/24"} for number in range(count)]
        return {"List": resource("EC2::PrefixList", PrefixListName="a", AddressFamily="IPv4", MaxEntries=count, Entries=entries)}

    def entries(list_id):
        return {one["Cidr"] for one in own_account.client("ec2").get_managed_prefix_list_entries(PrefixListId=list_id)["Entries"]}

    assert len(entries(create(stack, offices(1, 250))["List"])) == 250
    assert entries(update(stack, offices(2, 101))["List"]) == {f"10.2.{number}.0/24" for number in range(101)}


def test_overlapping_vpcs_fail_their_connection(stack):
    resources = changed(cases(NETWORK, "Vpc") | cases(VPC_RESOURCES, "PeerVpc", "Peering"), PeerVpc={"CidrBlock": "10.0.0.0/24"})
    assert stack.create({"Resources": resources}) == "ROLLBACK_COMPLETE"
    assert "overlapping CIDR range" in stack.reasons()
