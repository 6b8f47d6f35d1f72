"""What a function can connect to, with and without a VPC, and AWS's names in functions and instances."""

import concurrent.futures
import socket

import pytest
from calls import outcome
from delivered_logs import matching
from ec2_lab import poll, tcp_rule
from ec2_networks import Network, group_rule
from ec2_volumes import temporary_account
from identities import allow, name, policy
from lambda_lab import INVALID, Functions
from lambda_networks import API_ADDRESS, MANAGE_INTERFACES, PROBE, in_vpc

pytestmark = pytest.mark.uses("ec2", "logs", "rds", "s3")

ONLY_TLS = {"Bool": {"aws:SecureTransport": "true"}}
POSTGRES_SSL_REQUEST = bytes.fromhex("0000000804d2162f")
NODE_PROBE = f"""
import assert from "node:assert";
import {{ lookup }} from "node:dns/promises";

export async function handler(url) {{
    assert.equal((await lookup(new URL(url).hostname)).address, "{API_ADDRESS}");
    return (await fetch(url)).text();
}}
"""


@pytest.fixture(scope="module")
def probe(functions):
    statement = allow(["s3:*", "iam:ListRoles", "dynamodb:ListTables"], "*", Condition=ONLY_TLS)
    return functions.create(PROBE, [statement], MemorySize=256)


@pytest.fixture(scope="module")
def bucket(session):
    """Anybody may read its object `a`, but only with TLS."""
    s3, bucket = session.client("s3"), name("assets")
    s3.create_bucket(Bucket=bucket)
    s3.put_object(Bucket=bucket, Key="a", Body=b"contents")
    s3.delete_public_access_block(Bucket=bucket)
    statement = allow("s3:GetObject", f"arn:aws:s3:::{bucket}/a", Principal="*", Condition=ONLY_TLS)
    s3.put_bucket_policy(Bucket=bucket, Policy=policy(statement))
    yield bucket
    s3.delete_object(Bucket=bucket, Key="a")
    s3.delete_bucket(Bucket=bucket)


def interfaces(ec2, group):
    return ec2.describe_network_interfaces(Filters=[{"Name": "group-id", "Values": [group]}])["NetworkInterfaces"]


def test_a_function_reaches_the_region_under_the_names_of_aws(probe, bucket):
    assert probe(f"client('s3').list_objects_v2(Bucket='{bucket}')['KeyCount']") == 1
    assert probe.role in probe("[role['Arn'] for role in client('iam').list_roles(MaxItems=1000)['Roles']]")
    assert probe("'TableNames' in client('dynamodb').list_tables()")
    for place in f"{bucket}.s3.us-east-1.amazonaws.com", f"s3.amazonaws.com/{bucket}":
        assert probe(f"[status('https://{place}/a'), status('http://{place}/a')]") == [200, 403]
    assert probe(f"status('https://{bucket}.s3.amazonaws.com/_breakwater/health')") == 403


def test_node_trusts_the_region(functions, bucket):
    assert functions.create(NODE_PROBE, Runtime="nodejs24.x")(f"https://{bucket}.s3.amazonaws.com/a") == "contents"


def test_a_function_reaches_no_server_of_its_host_and_has_no_route_to_metadata(probe):
    with socket.create_server(("127.0.0.1", 0)) as server:
        assert probe(f"attempt(*{server.getsockname()})") is None
        server.setblocking(False)
        pytest.raises(BlockingIOError, server.accept)
    routes = [line.split() for line in probe("open('/proc/net/route').readlines()")]
    # The destination's bytes are reversed, and the flag 0x200 means unreachable.
    assert [int(route[3], 16) & 0x200 for route in routes if route[1] == "FEA9FEA9"] == [0x200]


def test_a_function_in_a_vpc_is_a_member_of_its_subnet_and_groups(functions, lab, bucket):
    vpc = Network(lab)
    subnet, clients, servers = vpc.create_subnet(1, "a", is_public=False), vpc.create_group(), vpc.create_group()
    server = vpc.run_server(vpc.create_subnet(2, "b"), servers, "10.20.2.100")
    vpc.allow(servers, group_rule(7000, clients))
    first, second = (in_vpc(functions, [subnet], clients) for _ in range(2))
    assert first.call("get_function_configuration")["VpcConfig"]["VpcId"] == vpc.id
    [shared] = interfaces(lab.ec2, clients)
    assert (shared["InterfaceType"], shared["SubnetId"]) == ("lambda", subnet)

    host = f"{bucket}.s3.us-east-1.amazonaws.com"
    assert server.run(f"getent ahostsv4 {host}").split()[0] == API_ADDRESS
    assert server.run(f"curl -sS https://{host}/a") == "contents"
    assert first(f"status('https://{host}/a')") == 200

    greeting = poll("the server", lambda: first("attempt('ip-10-20-2-100.ec2.internal', 7000)"))
    assert greeting.split() == ["ip-10-20-2-100", shared["PrivateIpAddress"]]
    assert first("attempt('10.20.2.100', 7001)") is None
    # Both have one zone, and so one host.
    address = first("listen()")
    assert [function(f"connects('{address}')") for function in (first, second)] == [True, False]

    assert outcome(lab.ec2.delete_subnet, SubnetId=subnet) == "DependencyViolation"
    own = {"NetworkInterfaceId": shared["NetworkInterfaceId"]}
    assert outcome(lab.ec2.delete_network_interface, **own) == "InvalidNetworkInterface.InUse"
    assert outcome(lab.ec2.modify_network_interface_attribute, Groups=[servers], **own) == "OperationNotPermitted"
    first.call("delete_function")
    second.call("update_function_configuration", VpcConfig={"SubnetIds": [], "SecurityGroupIds": []})
    poll("the interface to be deleted", lambda: not interfaces(lab.ec2, clients))
    lab.ec2.delete_subnet(SubnetId=subnet)


def test_a_vpc_configuration_is_validated(functions, lab):
    vpc = Network(lab)
    subnet, group, role = vpc.create_subnet(1, "a"), vpc.create_group(), functions.role(MANAGE_INTERFACES)
    elsewhere = lab.ec2.describe_subnets(Filters=[{"Name": "default-for-az", "Values": ["true"]}])["Subnets"][0]["SubnetId"]
    functions.need_runtime()
    for subnets, groups, own_role, reason in [
        ([subnet], [], role, "must coexist"),
        (["subnet-0123456789abcdef0"], [group], role, "InvalidSubnetID.NotFound"),
        ([subnet], ["sg-0123456789abcdef0"], role, "InvalidGroup.NotFound"),
        ([subnet], [lab.group_id], role, "different networks"),
        ([subnet, elsewhere], [group], role, "same VPC"),
        ([subnet], [group], functions.role(), "permissions to call CreateNetworkInterface"),
    ]:
        with pytest.raises(functions.client.exceptions.from_code(INVALID), match=reason):
            functions.create(Role=own_role, VpcConfig={"SubnetIds": subnets, "SecurityGroupIds": groups})
    assert not interfaces(lab.ec2, group)


@pytest.mark.long
def test_a_database_is_reached_through_its_groups_or_if_it_is_public(probe):
    with temporary_account() as session, Functions(session) as own:
        ec2, rds = session.client("ec2"), session.client("rds")
        clients, servers = (ec2.create_security_group(GroupName=it, Description=it)["GroupId"] for it in ("clients", "servers"))
        inside = in_vpc(own, [subnet["SubnetId"] for subnet in ec2.describe_subnets()["Subnets"]], clients)
        # The environments are older than the database.
        assert inside("1") == probe("1")
        shop = {"DBInstanceIdentifier": "shop"}
        rds.create_db_instance(
            **shop, Engine="postgres", DBInstanceClass="db.t3.micro", AllocatedStorage=20, MasterUsername="shop",
            MasterUserPassword=name("password"), VpcSecurityGroupIds=[servers], PubliclyAccessible=True,
        )
        rds.get_waiter("db_instance_available").wait(**shop, WaiterConfig={"Delay": 1, "MaxAttempts": 300})
        endpoint = rds.describe_db_instances(**shop)["DBInstances"][0]["Endpoint"]
        handshake = f"attempt('{endpoint['Address']}', {endpoint['Port']}, {POSTGRES_SSL_REQUEST!r}) == 'S'"
        for function, rule in (inside, group_rule(endpoint["Port"], clients)), (probe, tcp_rule(endpoint["Port"])):
            assert not function(handshake)
            ec2.authorize_security_group_ingress(GroupId=servers, IpPermissions=[rule])
            poll("the database", lambda function=function: function(handshake))
        rds.modify_db_instance(**shop, PubliclyAccessible=False, ApplyImmediately=True)
        poll("the database to be private", lambda: not probe(handshake))

        version = inside.call("publish_version")["Version"]
        inside.call("update_function_configuration", VpcConfig={"SubnetIds": [], "SecurityGroupIds": []})
        poll("the function to leave the VPC", lambda: not inside(handshake))
        with concurrent.futures.ThreadPoolExecutor(8) as pool:
            assert all(pool.map(lambda _: inside(handshake, Qualifier=version), range(8)))


@pytest.mark.long
def test_a_flow_log_records_the_interface_of_a_function():
    with temporary_account() as session, Functions(session) as own:
        ec2, role = session.client("ec2"), own.role(allow("logs:*", "*"))
        trust = policy({"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": {"Service": "vpc-flow-logs.amazonaws.com"}})
        own.iam.update_assume_role_policy(RoleName=role.rpartition("/")[2], PolicyDocument=trust)
        subnets, group = [ec2.describe_subnets()["Subnets"][0]["SubnetId"]], ec2.describe_security_groups()["SecurityGroups"][0]
        ec2.create_flow_logs(
            ResourceType="Subnet", ResourceIds=subnets, TrafficType="ALL", LogGroupName="flows", DeliverLogsPermissionArn=role
        )
        in_vpc(own, subnets, group["GroupId"])("listen()")
        [shared] = interfaces(ec2, group["GroupId"])
        poll("a record", lambda: matching(own.logs, "flows", f"{shared['PrivateIpAddress']} {API_ADDRESS}"))
