"""EC2's resource types in stacks."""

import base64
import copy

import pytest
from calls import outcome, until
from derived.account import Account
from ec2_lab import BASE_IMAGE, poll
from stack_networks import ANYWHERE, NETWORK, NO_TRAFFIC, SERVER, SUBNET, VPC, attribute, instance, ref, tcp
from stack_templates import TIMEOUT_S, Stack, database, resource, role

pytestmark = pytest.mark.uses("cloudtrail", "dax", "ec2", "elasticache", "rds", "ssm")

INVALID = {"Invalid": resource("EC2::VPC", CidrBlock="10.0.0.0/8")}


class Clients:
    def __init__(self, account):
        self.account = account

    def client(self, service, **_):
        return self.account.client(service)


@pytest.fixture(scope="module")
def own_account(sts):
    account = Account(sts.meta.endpoint_url)
    yield account
    account.delete()


@pytest.fixture(scope="module")
def ec2(own_account):
    return own_account.client("ec2")


@pytest.fixture
def stack(own_account):
    stack = Stack(Clients(own_account))
    yield stack
    stack.remove()


def cases(table, *names):
    return {logical: copy.deepcopy(one) for logical, (one, _) in table.items() if not names or logical in names}


def changed(resources, **properties):
    """The resources with other properties, by logical id. None removes a property."""
    resources = copy.deepcopy(resources)
    for logical, changes in properties.items():
        merged = resources[logical]["Properties"] | changes
        resources[logical]["Properties"] = {name: value for name, value in merged.items() if value is not None}
    return resources


def create(stack, resources, outputs=(), **more):
    values = {name.replace(".", ""): {"Value": attribute(*name.split(".", 1))} for name in outputs}
    assert stack.create({"Resources": resources, "Outputs": values}, **more) == "CREATE_COMPLETE", stack.reasons()
    return stack.ids()


def update(stack, resources, **more):
    assert stack.update({"Resources": resources}, **more) == "UPDATE_COMPLETE", stack.reasons()
    return stack.ids()


def roll_back(stack, resources):
    """Applies all changes, and then fails."""
    failing = {"Invalid": INVALID["Invalid"] | {"DependsOn": list(resources)}}
    assert stack.update({"Resources": resources | failing}) == "UPDATE_ROLLBACK_COMPLETE", stack.reasons()
    return stack.ids()


def outputs(stack):
    return {one["OutputKey"]: one["OutputValue"] for one in stack.describe()["Outputs"]}


def where(name, value):
    return {"Filters": [{"Name": name, "Values": [value]}]}


def rules(ec2, group_id, is_egress):
    described = ec2.describe_security_group_rules(**where("group-id", group_id))["SecurityGroupRules"]
    return {(rule["FromPort"], rule.get("CidrIpv4") or rule["ReferencedGroupInfo"]["GroupId"], rule.get("Description"))
            for rule in described if rule["IsEgress"] == is_egress}


def table_of(ec2, subnet_id):
    [table] = ec2.describe_route_tables(**where("association.subnet-id", subnet_id))["RouteTables"]
    return table


def acl_of(ec2, subnet_id):
    [acl] = ec2.describe_network_acls(**where("association.subnet-id", subnet_id))["NetworkAcls"]
    return acl


def describe(ec2, instance_id):
    return ec2.describe_instances(InstanceIds=[instance_id])["Reservations"][0]["Instances"][0]


def test_a_network_is_created_updated_in_place_and_deleted(stack, ec2):
    resources = cases(NETWORK)
    names = ["Vpc.DefaultSecurityGroup", "Vpc.DefaultNetworkAcl", "Subnet.AvailabilityZone", "Address.PublicIp", "Web.GroupId"]
    ids = create(stack, resources, names, Tags=[{"Key": "team", "Value": "shop"}])
    values = outputs(stack)
    assert (ids["Route"], ids["VpcGateway"]) == (f"{ids['Routes']}|{ANYWHERE}", f"IGW|{ids['Vpc']}")
    assert (values["AddressPublicIp"], values["WebGroupId"]) == (ids["Address"], ids["Web"])
    assert values["SubnetAvailabilityZone"] == "us-east-1a"
    assert ec2.describe_security_groups(GroupIds=[values["VpcDefaultSecurityGroup"]])["SecurityGroups"][0]["VpcId"] == ids["Vpc"]
    assert ec2.describe_vpcs(VpcIds=[ids["Vpc"]])["Vpcs"][0]["DhcpOptionsId"] == ids["Dhcp"]
    assert ec2.describe_vpc_attribute(VpcId=ids["Vpc"], Attribute="enableDnsHostnames")["EnableDnsHostnames"]["Value"]
    assert table_of(ec2, ids["Subnet"])["Routes"][-1]["GatewayId"] == ids["Gateway"]
    assert acl_of(ec2, ids["Subnet"])["NetworkAclId"] == ids["Acl"]
    assert ec2.describe_addresses(PublicIps=[ids["Address"]])["Addresses"][0]["NetworkInterfaceId"] == ids["Interface"]
    assert rules(ec2, ids["Web"], True) == {(5432, ids["Data"], None)}
    assert rules(ec2, ids["Data"], True) == {(252, NO_TRAFFIC["CidrIp"], NO_TRAFFIC["Description"])}
    tagged = {tag["ResourceId"] for tag in ec2.describe_tags(**where("value", "shop"))["Tags"]}
    assert len(tagged) == 13

    del resources["SubnetAcl"], ids["SubnetAcl"]
    resources = changed(
        resources, Vpc={"EnableDnsHostnames": None}, Subnet={"MapPublicIpOnLaunch": None},
        Route={"GatewayId": None, "NatGatewayId": ref("Nat")}, AclEntry={"RuleAction": "deny"}, Interface={"GroupSet": None},
        Web={"SecurityGroupIngress": [tcp(443, CidrIp=ANYWHERE)]}, Ingress={"Description": "SQL"})
    assert update(stack, resources, Tags=[{"Key": "owner", "Value": "sales"}]) == ids
    assert not ec2.describe_vpc_attribute(VpcId=ids["Vpc"], Attribute="enableDnsHostnames")["EnableDnsHostnames"]["Value"]
    assert not ec2.describe_subnets(SubnetIds=[ids["Subnet"]])["Subnets"][0]["MapPublicIpOnLaunch"]
    assert table_of(ec2, ids["Subnet"])["Routes"][-1]["NatGatewayId"] == ids["Nat"]
    assert acl_of(ec2, ids["Subnet"])["NetworkAclId"] == values["VpcDefaultNetworkAcl"]
    assert {entry["RuleAction"] for entry in ec2.describe_network_acls(NetworkAclIds=[ids["Acl"]])["NetworkAcls"][0]["Entries"]} \
        == {"deny"}
    [interface] = ec2.describe_network_interfaces(NetworkInterfaceIds=[ids["Interface"]])["NetworkInterfaces"]
    assert [group["GroupName"] for group in interface["Groups"]] == ["default"]
    assert rules(ec2, ids["Web"], False) == {(443, ANYWHERE, None)}
    assert rules(ec2, ids["Data"], False) == {(5432, ids["Web"], "SQL")}
    expected = {(one, key) for one in tagged for key in ("owner", *stack.system_tags("Vpc"))}
    assert {(tag["ResourceId"], tag["Key"]) for tag in ec2.describe_tags()["Tags"]} == expected

    assert stack.delete() == "DELETE_COMPLETE", stack.reasons()
    assert outcome(ec2.describe_vpcs, VpcIds=[ids["Vpc"]]) == "InvalidVpcID.NotFound"
    assert ec2.describe_addresses()["Addresses"] == []


def test_an_association_is_deleted_before_its_replacement_and_restored_by_a_rollback(stack, ec2):
    resources = cases(NETWORK, "Vpc", "Subnet", "Routes", "SubnetRoutes") | {"Other": resource("EC2::RouteTable", **VPC)}
    ids = create(stack, resources)
    moved = changed(resources, SubnetRoutes={"RouteTableId": ref("Other")})

    def association():
        table = table_of(ec2, ids["Subnet"])
        assert table["Associations"][0]["RouteTableAssociationId"] == stack.ids()["SubnetRoutes"]
        return table["RouteTableId"]

    roll_back(stack, moved)
    assert association() == ids["Routes"]
    missing = changed(resources, SubnetRoutes={"RouteTableId": "rtb-0123456789abcdef0"})
    assert stack.update({"Resources": missing}) == "UPDATE_ROLLBACK_COMPLETE", stack.reasons()
    assert association() == ids["Routes"]
    update(stack, moved)
    assert association() == ids["Other"]


def test_a_group_without_a_vpc_is_named_and_its_rules_are_rolled_back(stack, ec2):
    inbound = [tcp(22, SourceSecurityGroupName=ref("Peer"))]
    resources = {
        "Peer": resource("EC2::SecurityGroup", GroupDescription="peer"),
        "Group": resource("EC2::SecurityGroup", GroupDescription="ssh", SecurityGroupIngress=inbound),
        "Rule": resource("EC2::SecurityGroupIngress", GroupName=ref("Peer"), **tcp(25, CidrIp="10.0.0.0/8")),
        "All": resource("EC2::SecurityGroupEgress", GroupId=attribute("Peer", "GroupId"), IpProtocol=-1, CidrIp=ANYWHERE,
                        Description="all"),
    }
    ids = create(stack, resources, ["Group.GroupId", "Peer.GroupId"])
    group, peer = outputs(stack)["GroupGroupId"], outputs(stack)["PeerGroupId"]
    assert ids["Group"].startswith(f"{stack.name}-Group-")
    assert (rules(ec2, peer, False), rules(ec2, peer, True)) == ({(25, "10.0.0.0/8", None)}, {(-1, ANYWHERE, "all")})
    invalid = changed(resources, Group={"SecurityGroupIngress": [], "SecurityGroupEgress": [tcp(80, CidrIp="nowhere")]})
    assert stack.update({"Resources": invalid}) == "UPDATE_ROLLBACK_COMPLETE", stack.reasons()
    assert "InvalidParameterValue" in stack.reasons()
    assert (rules(ec2, group, False), rules(ec2, group, True)) == ({(22, peer, None)}, {(-1, ANYWHERE, None)})


def test_a_deletion_waits_until_the_resource_is_unused(stack, ec2, own_account):
    vpc_id = create(stack, cases(NETWORK, "Vpc"))["Vpc"]
    subnet_id = ec2.create_subnet(VpcId=vpc_id, CidrBlock="10.0.9.0/24")["Subnet"]["SubnetId"]
    stack.client.delete_stack(StackName=stack.name)
    attempts = [{"AttributeKey": "EventName", "AttributeValue": "DeleteVpc"}]
    trail = own_account.client("cloudtrail")
    until(lambda: str(trail.lookup_events(LookupAttributes=attempts)), lambda events: "DependencyViolation" in events, TIMEOUT_S)
    ec2.delete_subnet(SubnetId=subnet_id)
    assert stack.wait() == "DELETE_COMPLETE", stack.reasons()


def test_the_private_key_of_a_new_key_pair_is_a_parameter(stack, ec2, own_account):
    ssm = own_account.client("ssm")
    create(stack, cases(SERVER, "KeyPair"))
    [pair] = ec2.describe_key_pairs(KeyNames=[stack.name], IncludePublicKey=True)["KeyPairs"]
    name = f"/ec2/keypair/{pair['KeyPairId']}"
    assert "PRIVATE KEY" in ssm.get_parameter(Name=name, WithDecryption=True)["Parameter"]["Value"]
    assert "PRIVATE KEY" not in str(stack.events())
    update(stack, {"KeyPair": resource("EC2::KeyPair", KeyName="imported", PublicKeyMaterial=pair["PublicKey"])})
    assert [one["KeyName"] for one in ec2.describe_key_pairs()["KeyPairs"]] == ["imported"]
    assert outcome(ssm.get_parameter, Name=name) == "ParameterNotFound"


def test_older_and_other_images_of_the_samples_are_the_base_image(own_account):
    names = ["ami-amazon-linux-latest/amzn-ami-hvm-x86_64-gp2", "ami-amazon-linux-latest/al2023-ami-kernel-6.1-arm64",
             "debian/release/10/latest/amd64"]
    parameters = own_account.client("ssm").get_parameters(Names=[f"/aws/service/{name}" for name in names])["Parameters"]
    assert [one["Value"] for one in parameters] == [BASE_IMAGE] * 3


@pytest.mark.long
def test_an_instance_of_the_default_vpc_is_updated_in_place(stack, ec2):
    resources = {
        "Group": resource("EC2::SecurityGroup", GroupDescription="ssh"),
        "Role": role("ec2"),
        "Profile": resource("IAM::InstanceProfile", Roles=[ref("Role")]),
        "Disk": resource("EC2::Volume", Size=1, AvailabilityZone="us-east-1b") | {"DeletionPolicy": "Snapshot"},
        "Server": instance(
            InstanceType="t2.micro", AvailabilityZone="us-east-1b", SecurityGroups=[ref("Group")],
            IamInstanceProfile=ref("Profile"), UserData={"Fn::Base64": "#!/bin/sh\necho first boot"},
            Volumes=[{"Device": "/dev/sdf", "VolumeId": ref("Disk")}], PropagateTagsToVolumeOnCreation=True,
            Tags=[{"Key": "Name", "Value": "server"}],
            BlockDeviceMappings=[{"DeviceName": "/dev/sda1", "Ebs": {"VolumeSize": "9"}},
                                 {"DeviceName": "/dev/sdc", "VirtualName": "ephemeral0"}]),
        "Address": resource("EC2::EIP", InstanceId=ref("Server")),
    }
    ids = create(stack, resources, ["Server.PrivateIp"])
    server = describe(ec2, ids["Server"])
    assert (server["PublicIpAddress"], server["PrivateIpAddress"]) == (ids["Address"], outputs(stack)["ServerPrivateIp"])
    assert (server["SecurityGroups"][0]["GroupName"], server["IamInstanceProfile"]["Arn"].split("/")[-1]) == (
        ids["Group"], ids["Profile"])
    assert [one["Size"] for one in ec2.describe_volumes(**where("tag:Name", "server"))["Volumes"]] == [9]
    assert server["BlockDeviceMappings"][1]["Ebs"]["VolumeId"] == ids["Disk"]
    poll("user data", lambda: "first boot" in ec2.get_console_output(InstanceId=ids["Server"]).get("Output", ""))

    invalid = changed(resources, Server={"InstanceType": "t9.micro"})
    assert stack.update({"Resources": invalid}) == "UPDATE_ROLLBACK_COMPLETE", stack.reasons()
    assert describe(ec2, ids["Server"])["State"]["Name"] == "running"

    resources = changed(resources, Disk={"Size": 2}, Address={"InstanceId": None}, Server={
        "InstanceType": "t3.small", "UserData": {"Fn::Base64": "second"}, "IamInstanceProfile": None, "Volumes": None,
        "Monitoring": True, "MetadataOptions": {"HttpTokens": "optional"}})
    assert update(stack, resources) == ids
    server = describe(ec2, ids["Server"])
    assert (server["State"]["Name"], server["InstanceType"], server["Monitoring"]["State"]) == ("running", "t3.small", "enabled")
    assert (server["MetadataOptions"]["HttpTokens"], server.get("IamInstanceProfile")) == ("optional", None)
    assert server["PublicIpAddress"] != ids["Address"]
    user_data = ec2.describe_instance_attribute(InstanceId=ids["Server"], Attribute="userData")["UserData"]["Value"]
    assert base64.b64decode(user_data) == b"second"

    assert stack.delete() == "DELETE_COMPLETE", stack.reasons()
    assert describe(ec2, ids["Server"])["State"]["Name"] == "terminated"
    assert [one["VolumeSize"] for one in ec2.describe_snapshots(**where("volume-id", ids["Disk"]))["Snapshots"]] == [2]


@pytest.mark.long
def test_a_volume_and_an_address_move_to_the_instance_that_replaces_theirs(stack, ec2):
    resources = cases(NETWORK, "Vpc", "Subnet", "Gateway", "VpcGateway", "Web", "Address") | cases(SERVER) | {
        "ServerAddress": resource("EC2::EIPAssociation", AllocationId=attribute("Address", "AllocationId"),
                                  InstanceId=ref("Server"))}
    ids = create(stack, resources)
    interface = {"DeviceIndex": "0", "AssociatePublicIpAddress": True, "GroupSet": [ref("Web")], **SUBNET}
    replaced = changed(resources, Server={"SubnetId": None, "SecurityGroupIds": None, "NetworkInterfaces": [interface]})

    def holders():
        [volume] = ec2.describe_volumes(VolumeIds=[ids["Volume"]])["Volumes"]
        [address] = ec2.describe_addresses(PublicIps=[ids["Address"]])["Addresses"]
        return {volume["Attachments"][0]["InstanceId"], address["InstanceId"]}

    assert roll_back(stack, replaced)["Server"] == ids["Server"]
    assert holders() == {ids["Server"]}
    new = update(stack, replaced)["Server"]
    assert holders() == {new} != {ids["Server"]}
    assert describe(ec2, new)["SecurityGroups"][0]["GroupId"] == ids["Web"]
    assert describe(ec2, ids["Server"])["State"]["Name"] == "terminated"


@pytest.mark.long
def test_databases_and_caches_get_their_subnets_and_groups(stack, own_account):
    subnets = [ref("Subnet"), ref("Second")]
    node = {"CacheNodeType": "cache.t3.micro", "CacheSubnetGroupName": ref("CacheSubnets")}
    properties = {"Database": "VPCSecurityGroups", "Redis": "SecurityGroupIds", "Memcached": "VpcSecurityGroupIds",
                  "Dax": "SecurityGroupIds"}
    resources = cases(NETWORK, "Vpc", "Subnet", "Web", "Data") | {
        "Second": resource("EC2::Subnet", CidrBlock="10.0.2.0/24", AvailabilityZone="us-east-1b", **VPC),
        "DbSubnets": resource("RDS::DBSubnetGroup", DBSubnetGroupDescription="data", SubnetIds=subnets),
        "Database": database(Engine="postgres", AllocatedStorage=20, MasterUsername="shop", MasterUserPassword="password",
                             BackupRetentionPeriod=0, DBSubnetGroupName=ref("DbSubnets")),
        "CacheSubnets": resource("ElastiCache::SubnetGroup", Description="data", SubnetIds=subnets),
        "Redis": resource("ElastiCache::ReplicationGroup", ReplicationGroupDescription="data", **node),
        "Memcached": resource("ElastiCache::CacheCluster", Engine="memcached", NumCacheNodes=1, **node),
        "Role": role("dax"),
        "DaxSubnets": resource("DAX::SubnetGroup", SubnetIds=subnets),
        "Dax": resource("DAX::Cluster", NodeType="dax.r5.large", ReplicationFactor=1, IAMRoleARN=attribute("Role", "Arn"),
                        SubnetGroupName=ref("DaxSubnets")),
    }

    def with_group(group):
        return changed(resources, **{logical: {name: [ref(group)]} for logical, name in properties.items()})

    def groups():
        [one] = own_account.client("rds").describe_db_instances()["DBInstances"]
        caches = own_account.client("elasticache").describe_cache_clusters()["CacheClusters"]
        [dax] = own_account.client("dax").describe_clusters()["Clusters"]
        return [one["VpcSecurityGroups"][0]["VpcSecurityGroupId"], dax["SecurityGroups"][0]["SecurityGroupIdentifier"],
                *(cache["SecurityGroups"][0]["SecurityGroupId"] for cache in caches)]

    ids = create(stack, with_group("Data"))
    assert groups() == [ids["Data"]] * 4
    assert update(stack, with_group("Web")) == ids
    assert groups() == [ids["Web"]] * 4
