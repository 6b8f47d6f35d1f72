"""Network ACLs, prefix lists, peering and the policies of VPC endpoints, as real traffic meets them."""

import contextlib
import json
import socket
import types
import urllib.parse

import caches
import pytest
from calls import outcome
from ec2_lab import poll, tcp_rule
from ec2_networks import Network, attempt, greeting, group_rule, wait_until_dropped, wait_until_reachable
from identities import allow, name, policy
from lambda_networks import MANAGE_INTERFACES, PROBE

pytestmark = [
    pytest.mark.no_retry,
    pytest.mark.uses("cloudtrail", "elasticache", "elasticloadbalancing", "lambda", "logs", "s3"),
]

WEB, REMOTE = "10.20.1.10", "10.30.1.10"
ANYWHERE, MACHINE = "0.0.0.0/0", "127.0.0.0/8"
EPHEMERAL = (1024, 65535)
HTTP_REQUEST = b"GET / HTTP/1.0\r\n\r\n"
ERRORS = """
def result(service, operation, **members):
    import botocore.exceptions
    if service not in clients:
        clients[service] = client(service)
    try:
        getattr(clients[service], operation)(**members)
        return "OK"
    except botocore.exceptions.ClientError as error:
        return error.response["Error"]["Message"]

clients = {}
"""


def create_list(lab, *blocks):
    members = {"PrefixListName": name("list"), "AddressFamily": "IPv4", "MaxEntries": 3}
    created = lab.ec2.create_managed_prefix_list(Entries=[{"Cidr": block} for block in blocks], **members)
    lab.defer(lab.ec2.delete_managed_prefix_list, PrefixListId=created["PrefixList"]["PrefixListId"])
    return created["PrefixList"]["PrefixListId"]


def change_list(ec2, list_id, change, block):
    [current] = ec2.describe_managed_prefix_lists(PrefixListIds=[list_id])["PrefixLists"]
    ec2.modify_managed_prefix_list(PrefixListId=list_id, CurrentVersion=current["Version"], **{change: [{"Cidr": block}]})


@pytest.fixture(scope="module")
def site(lab, functions):
    """The instance `web` and the function `probe` are in two zones of one VPC. REMOTE is in another VPC, in the probe's zone.

    The only way out is web's, and it leads only to the machine.
    """
    ec2, machine = lab.ec2, create_list(lab, MACHINE)
    vpc, other = Network(lab), Network(lab, "10.30")
    subnets = {"web": vpc.create_subnet(1, "a", False), "probe": vpc.create_subnet(2, "b", False)}
    groups = {role: vpc.create_group() for role in subnets} | {"remote": other.create_group()}
    subnets["remote"] = other.create_subnet(1, "b", False)
    tables = {role: (vpc.route_tables | other.route_tables)[subnet] for role, subnet in subnets.items()}
    ec2.modify_subnet_attribute(SubnetId=subnets["web"], MapPublicIpOnLaunch={"Value": True})
    ec2.create_route(RouteTableId=tables["web"], DestinationPrefixListId=machine, GatewayId=vpc.gateway)
    web = vpc.run_server(subnets["web"], groups["web"], WEB)
    other.run_server(subnets["remote"], groups["remote"], REMOTE)
    vpc.allow(groups["web"], tcp_rule(7000))
    config = {"SubnetIds": [subnets["probe"]], "SecurityGroupIds": [groups["probe"]]}
    statements = [MANAGE_INTERFACES, allow(["sqs:List*", "dynamodb:List*", "dynamodb:DescribeLimits"], "*")]
    probe = functions.create(PROBE + ERRORS, statements, VpcConfig=config, MemorySize=256, Timeout=60)
    wait_until_reachable(web, "127.0.0.1", 7001)
    yield types.SimpleNamespace(
        ec2=ec2, vpc=vpc, other=other, subnets=subnets, groups=groups, tables=tables, machine=machine, web=web, probe=probe
    )
    probe.call("delete_function")
    own = [{"Name": "group-id", "Values": [groups["probe"]]}]
    poll("the function's interface to be deleted", lambda: not ec2.describe_network_interfaces(Filters=own)["NetworkInterfaces"])


def wait_for_probe(site, address, port, is_reached, request=b""):
    what = f"{address}:{port} to be {'reached' if is_reached else 'blocked'}"
    poll(what, lambda: (site.probe(f"attempt('{address}', {port}, {request})") is not None) == is_reached)


class Acl:
    """It allows all traffic with the number 100."""

    def __init__(self, ec2, vpc_id):
        self.ec2, self.id = ec2, ec2.create_network_acl(VpcId=vpc_id)["NetworkAcl"]["NetworkAclId"]
        for is_egress in (False, True):
            self.add(100, "allow", ANYWHERE, is_egress=is_egress)

    def add(self, number, action, block, ports=None, is_egress=False):
        match = {"Protocol": "6", "PortRange": {"From": ports[0], "To": ports[-1]}} if ports else {"Protocol": "-1"}
        members = {"RuleNumber": number, "RuleAction": action, "CidrBlock": block, "Egress": is_egress}
        self.ec2.create_network_acl_entry(NetworkAclId=self.id, **members, **match)

    def remove(self, number, is_egress=False):
        self.ec2.delete_network_acl_entry(NetworkAclId=self.id, RuleNumber=number, Egress=is_egress)


def associate(ec2, subnet, acl_id):
    """Returns the previous ACL's id."""
    [previous] = ec2.describe_network_acls(Filters=[{"Name": "association.subnet-id", "Values": [subnet]}])["NetworkAcls"]
    [association] = [one["NetworkAclAssociationId"] for one in previous["Associations"] if one["SubnetId"] == subnet]
    ec2.replace_network_acl_association(AssociationId=association, NetworkAclId=acl_id)
    return previous["NetworkAclId"]


@contextlib.contextmanager
def acl_of(site, *subnets):
    acl = Acl(site.ec2, site.vpc.id)
    previous = {subnet: associate(site.ec2, subnet, acl.id) for subnet in subnets}
    try:
        yield acl
    finally:
        for subnet, acl_id in previous.items():
            associate(site.ec2, subnet, acl_id)
        site.ec2.delete_network_acl(NetworkAclId=acl.id)


def test_an_acl_filters_in_rule_order_and_keeps_no_state(site):
    wait_for_probe(site, WEB, 7000, True)
    with acl_of(site, site.subnets["web"]) as acl:
        acl.add(50, "deny", "10.20.2.0/24", [7000])
        wait_for_probe(site, WEB, 7000, False)
        assert site.probe(f"attempt('{WEB}', 22)").startswith("SSH-")
        acl.add(40, "allow", "10.20.0.0/16", (6000, 7000))
        wait_for_probe(site, WEB, 7000, True)
        # Only the responses are denied.
        acl.add(50, "deny", "10.20.2.0/24", EPHEMERAL, is_egress=True)
        wait_for_probe(site, WEB, 7000, False)
    wait_for_probe(site, WEB, 7000, True)


def test_an_acl_without_entries_blocks_all_but_the_region_s_services(site):
    address = site.web.public_address
    with acl_of(site, site.subnets["probe"], site.subnets["web"]) as acl:
        poll("the public address", lambda: greeting(address, 7000))
        acl.remove(100)
        acl.remove(100, is_egress=True)
        poll("the public address to be blocked", lambda: greeting(address, 7000) is None)
        wait_for_probe(site, WEB, 7000, False)
        assert site.probe("result('sqs', 'list_queues')") == "OK"
    poll("the public address", lambda: greeting(address, 7000))


def test_an_acl_filters_the_way_out(site):
    address = site.web.public_address
    wait_until_reachable(site.web, address, 7000)
    with acl_of(site, site.subnets["web"]) as acl:
        acl.add(50, "deny", f"{address}/32", [7000], is_egress=True)
        wait_until_dropped(site.web, address, 7000)


@pytest.mark.long
def test_a_flow_log_records_what_an_acl_drops(site, session, lab):
    logs, iam, role, group = session.client("logs"), session.client("iam"), name("flows"), name("flows")
    trust = policy({"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": {"Service": "vpc-flow-logs.amazonaws.com"}})
    role_arn = iam.create_role(RoleName=role, AssumeRolePolicyDocument=trust)["Role"]["Arn"]
    lab.defer(iam.delete_role, RoleName=role)
    iam.put_role_policy(RoleName=role, PolicyName="logs", PolicyDocument=policy(allow("logs:*", "*")))
    lab.defer(iam.delete_role_policy, RoleName=role, PolicyName="logs")
    logs.create_log_group(logGroupName=group)
    lab.defer(logs.delete_log_group, logGroupName=group)
    members = {"LogGroupName": group, "DeliverLogsPermissionArn": role_arn, "LogFormat": "${dstaddr} ${dstport} ${action}"}
    site.ec2.create_flow_logs(ResourceType="Subnet", ResourceIds=[site.subnets["web"]], TrafficType="REJECT", **members)

    def is_recorded():
        site.probe(f"attempt('{WEB}', 7000)")
        return any(event["message"] == f"{WEB} 7000 REJECT" for event in logs.filter_log_events(logGroupName=group)["events"])

    with acl_of(site, site.subnets["web"]) as acl:
        acl.add(50, "deny", "10.20.2.0/24", [7000])
        poll("the record", is_recorded)


def test_rules_and_routes_follow_their_prefix_lists(site, lab):
    clients, address = create_list(lab, "10.20.9.0/24"), site.web.public_address
    site.vpc.allow(site.groups["web"], {**tcp_rule(7001), "IpRanges": [], "PrefixListIds": [{"PrefixListId": clients}]})
    wait_for_probe(site, WEB, 7001, False)
    change_list(site.ec2, clients, "AddEntries", "10.20.2.0/24")
    wait_for_probe(site, WEB, 7001, True)
    poll("the public address", lambda: greeting(address, 7000))
    change_list(site.ec2, site.machine, "RemoveEntries", MACHINE)
    try:
        poll("the route to vanish", lambda: greeting(address, 7000) is None)
    finally:
        change_list(site.ec2, site.machine, "AddEntries", MACHINE)
    poll("the route to return", lambda: greeting(address, 7000))


@contextlib.contextmanager
def peering(site):
    """The connection has all routes, but isn't accepted yet."""
    created = site.ec2.create_vpc_peering_connection(VpcId=site.vpc.id, PeerVpcId=site.other.id)["VpcPeeringConnection"]
    connection = {"VpcPeeringConnectionId": created["VpcPeeringConnectionId"]}
    blocks = {"web": "10.30.0.0/16", "probe": "10.30.0.0/16", "remote": "10.20.0.0/16"}
    routes = {role: {"RouteTableId": site.tables[role], "DestinationCidrBlock": block} for role, block in blocks.items()}
    try:
        for route in routes.values():
            site.ec2.create_route(**route, **connection)
        yield connection, routes
    finally:
        for route in routes.values():
            outcome(site.ec2.delete_route, **route)
        outcome(site.ec2.delete_vpc_peering_connection, **connection)


def test_peering_needs_an_active_connection_both_routes_and_a_rule(site):
    site.other.allow(site.groups["remote"], tcp_rule(7000, "10.20.0.0/16"))
    with peering(site) as (connection, routes):
        assert attempt(site.web, REMOTE, 7000) == "failed: TimeoutError"
        site.ec2.accept_vpc_peering_connection(**connection)
        assert wait_until_reachable(site.web, REMOTE, 7000) == f"ip-10-30-1-10 {WEB}"
        wait_for_probe(site, REMOTE, 7000, True)
        site.other.allow(site.groups["remote"], group_rule(7001, site.groups["probe"]))
        wait_for_probe(site, REMOTE, 7001, True)
        assert attempt(site.web, REMOTE, 7001) == "failed: TimeoutError"
        for role in ("probe", "remote"):
            site.ec2.delete_route(**routes[role])
            wait_for_probe(site, REMOTE, 7000, False)
            site.ec2.create_route(**routes[role], **connection)
            wait_for_probe(site, REMOTE, 7000, True)
        site.ec2.delete_vpc_peering_connection(**connection)
        wait_for_probe(site, REMOTE, 7000, False)


@contextlib.contextmanager
def cache_in(session, subnet, group):
    elasticache, members = session.client("elasticache"), {"CacheSubnetGroupName": name("subnets")}
    elasticache.create_cache_subnet_group(CacheSubnetGroupDescription="test", SubnetIds=[subnet], **members)
    cache = caches.make(elasticache, SecurityGroupIds=[group], **members)
    try:
        endpoint = caches.described(elasticache, cache)["NodeGroups"][0]["PrimaryEndpoint"]
        yield endpoint["Address"], endpoint["Port"]
    finally:
        elasticache.delete_replication_group(ReplicationGroupId=cache)
        poll("the cache to be deleted", lambda: outcome(elasticache.delete_cache_subnet_group, **members) == "OK")


@pytest.mark.long
def test_an_acl_guards_a_cache(site, session):
    subnet, group = site.vpc.create_subnet(3, "c", False), site.vpc.create_group()
    with cache_in(session, subnet, group) as (address, port), acl_of(site, subnet) as acl:
        site.vpc.allow(group, tcp_rule(port))
        for ports, is_egress in (([port], False), (EPHEMERAL, True)):
            assert wait_until_reachable(site.web, address, port, b"PING\r\n") == "+PONG"
            acl.add(50, "deny", "10.20.1.0/24", ports, is_egress)
            poll("the cache to be blocked", lambda: attempt(site.web, address, port, b"PING\r\n") == "failed: TimeoutError")
            wait_for_probe(site, address, port, True, b"PING\r\n")
            acl.remove(50, is_egress)


@pytest.mark.long
def test_a_cache_is_reached_through_peering(site, session):
    group = site.other.create_group()
    with cache_in(session, site.subnets["remote"], group) as (address, port), peering(site) as (connection, routes):
        site.other.allow(group, tcp_rule(port, "10.20.0.0/16"))
        site.ec2.accept_vpc_peering_connection(**connection)
        assert wait_until_reachable(site.web, address, port, b"PING\r\n") == "+PONG"
        site.ec2.delete_route(**routes["remote"])
        poll("the cache to be blocked", lambda: attempt(site.web, address, port, b"PING\r\n") != "+PONG")


def create_balancer(session, vpc, scheme):
    """It responds on port 8090. Returns its address and its new subnets."""
    elb, group = session.client("elbv2"), vpc.lab.create_group(8090, VpcId=vpc.id)
    subnets = [vpc.create_subnet(number, zone, scheme != "internal") for number, zone in ((4, "a"), (5, "b"))]
    members = {"Name": name("web"), "Scheme": scheme, "Subnets": subnets, "SecurityGroups": [group]}
    [balancer] = elb.create_load_balancer(**members)["LoadBalancers"]
    own = {"LoadBalancerArn": balancer["LoadBalancerArn"]}
    vpc.lab.defer(elb.delete_load_balancer, **own)
    action = {"Type": "fixed-response", "FixedResponseConfig": {"StatusCode": "200", "ContentType": "text/plain"}}
    elb.create_listener(Protocol="HTTP", Port=8090, DefaultActions=[action], **own)
    return balancer["DNSName"], subnets


@pytest.mark.long
def test_an_internal_load_balancer_is_reached_through_peering(site, session):
    address, subnets = create_balancer(session, site.other, "internal")
    with peering(site) as (connection, _):
        site.ec2.accept_vpc_peering_connection(**connection)
        wait_for_probe(site, address, 8090, False, HTTP_REQUEST)
        for subnet in subnets:
            site.ec2.create_route(RouteTableId=site.other.route_tables[subnet], DestinationCidrBlock="10.20.0.0/16", **connection)
        wait_for_probe(site, address, 8090, True, HTTP_REQUEST)


@pytest.mark.long
def test_an_acl_guards_a_load_balancer(site, session):
    address, subnets = create_balancer(session, site.vpc, "internet-facing")

    def serves_machine():
        with contextlib.suppress(OSError), socket.create_connection((address, 8090), timeout=20) as connection:
            connection.sendall(HTTP_REQUEST)
            return connection.recv(100).startswith(b"HTTP/")
        return False

    with acl_of(site, *subnets) as acl:
        poll("the load balancer", serves_machine)
        acl.add(50, "deny", MACHINE, [8090])
        poll("the machine to be blocked", lambda: not serves_machine())
        wait_for_probe(site, address, 8090, True, HTTP_REQUEST)
        acl.add(51, "deny", "10.20.2.0/24", [8090])
        wait_for_probe(site, address, 8090, False, HTTP_REQUEST)


@contextlib.contextmanager
def endpoint_for(site, service, **members):
    created = site.ec2.create_vpc_endpoint(VpcId=site.vpc.id, ServiceName=f"com.amazonaws.us-east-1.{service}", **members)
    try:
        yield created["VpcEndpoint"]["VpcEndpointId"]
    finally:
        site.ec2.delete_vpc_endpoints(VpcEndpointIds=[created["VpcEndpoint"]["VpcEndpointId"]])


def wait_for_result(site, service, operation, text):
    poll(f"{text!r} from {operation}", lambda: text in site.probe(f"result('{service}', '{operation}')"))


def test_a_gateway_endpoint_s_policy_limits_the_subnets_that_route_to_it(site, session):
    # The function keeps this connection open.
    wait_for_result(site, "dynamodb", "list_tables", "OK")
    document = policy(allow("dynamodb:DescribeLimits", "*", Principal="*"))
    with endpoint_for(site, "dynamodb", RouteTableIds=[site.tables["probe"]], PolicyDocument=document) as endpoint:
        wait_for_result(site, "dynamodb", "list_tables", "because no VPC endpoint policy allows the dynamodb:ListTables action")
        assert site.probe("[result('dynamodb', 'describe_limits'), result('sqs', 'list_queues')]") == ["OK", "OK"]
        document = policy(allow("*", "*", Principal="*"), {**allow("dynamodb:List*", "*", Principal="*"), "Effect": "Deny"})
        site.ec2.modify_vpc_endpoint(VpcEndpointId=endpoint, PolicyDocument=document)
        wait_for_result(site, "dynamodb", "list_tables", "with an explicit deny in a VPC endpoint policy")
        trail, listings = session.client("cloudtrail"), [{"AttributeKey": "EventName", "AttributeValue": "DescribeLimits"}]

        def sources():
            events = [json.loads(one["CloudTrailEvent"]) for one in trail.lookup_events(LookupAttributes=listings)["Events"]]
            return [event["sourceIPAddress"] for event in events if event.get("vpcEndpointId") == endpoint]

        assert poll("the call's event", sources)[0].startswith("10.20.2.")
        # The policy grants nothing.
        assert "no identity-based policy" in site.probe("result('dynamodb', 'describe_table', TableName='absent')")
        site.ec2.modify_vpc_endpoint(VpcEndpointId=endpoint, RemoveRouteTableIds=[site.tables["probe"]])
        wait_for_result(site, "dynamodb", "list_tables", "OK")


def test_an_interface_endpoint_applies_its_groups_and_its_policy(site):
    group = site.vpc.create_group()
    members = {"SubnetIds": [site.subnets["web"]], "SecurityGroupIds": [group], "PrivateDnsEnabled": True}
    site.ec2.modify_vpc_attribute(VpcId=site.vpc.id, EnableDnsHostnames={"Value": True})
    with endpoint_for(site, "sqs", VpcEndpointType="Interface", **members) as endpoint:
        wait_for_result(site, "sqs", "list_queues", f"block connections to VPC endpoint {endpoint}")
        site.vpc.allow(group, group_rule(443, site.groups["probe"]))
        wait_for_result(site, "sqs", "list_queues", "OK")
        document = policy(allow("*", "*", Principal="*", Condition={"StringEquals": {"aws:PrincipalAccount": "999999999999"}}))
        site.ec2.modify_vpc_endpoint(VpcEndpointId=endpoint, PolicyDocument=document)
        wait_for_result(site, "sqs", "list_queues", "no VPC endpoint policy allows")
    wait_for_result(site, "sqs", "list_queues", "OK")


def test_a_bucket_admits_only_calls_through_an_endpoint(site, session, lab):
    s3, bucket = session.client("s3"), name("private")
    s3.create_bucket(Bucket=bucket)
    lab.defer(s3.delete_bucket, Bucket=bucket)
    s3.put_object(Bucket=bucket, Key="a", Body=b"contents")
    lab.defer(s3.delete_object, Bucket=bucket, Key="a")
    url = f"https://{bucket}.s3.us-east-1.amazonaws.com/a"
    with endpoint_for(site, "s3", RouteTableIds=[site.tables["web"]]) as endpoint:
        condition = {
            "StringEquals": {"aws:SourceVpce": endpoint, "aws:SourceVpc": site.vpc.id},
            "IpAddress": {"aws:VpcSourceIp": f"{WEB}/32"},
            "Null": {"aws:SourceIp": "true"},
        }
        statement = allow("s3:GetObject", f"arn:aws:s3:::{bucket}/a", Principal="*", Condition=condition)
        s3.put_bucket_policy(Bucket=bucket, Policy=policy(statement))
        for address in (url, f"{s3.meta.endpoint_url}/{bucket}/a"):
            poll("the object", lambda address=address: site.web.run(f"curl -s {address}; true") == "contents")
        assert site.probe(f"status('{url}')") == 403

        # A client that writes the hosts' header lacks their key, and gets no response.
        interface = site.web.describe()["NetworkInterfaces"][0]
        body = bytes(32) + f"{interface['OwnerId']}/{endpoint}/{interface['NetworkInterfaceId']}".encode()
        region = urllib.parse.urlsplit(s3.meta.endpoint_url)
        with socket.create_connection((region.hostname, region.port), timeout=60) as connection:
            connection.sendall(bytes([0xBE, len(body)]) + body + f"GET /{bucket}/a HTTP/1.0\r\n\r\n".encode())
            with contextlib.suppress(ConnectionResetError):
                assert connection.recv(100) == b""
