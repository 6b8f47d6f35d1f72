"""What reaches an instance and what an instance reaches, by security groups, routes and VPCs."""

import shlex
import socket
import types

import caches
import databases
import pytest
from calls import outcome
from ec2_lab import poll, tcp_rule
from ec2_networks import (
    Network,
    PrivateInstance,
    attempt,
    greeting,
    group_rule,
    host_name,
    wait_until_dropped,
    wait_until_reachable,
)
from identities import name

pytestmark = [pytest.mark.no_retry, pytest.mark.uses("elasticache", "rds")]

TIMED_OUT = "failed: TimeoutError"
EVERYTHING = {"IpProtocol": "-1", "IpRanges": [{"CidrIp": "0.0.0.0/0"}]}
UDP_ECHO = """
import socket
server = socket.socket(type=socket.SOCK_DGRAM)
server.bind(("0.0.0.0", 22))
while True:
    server.sendto(*server.recvfrom(100))
"""
DATAGRAM_CLIENT = """
import socket, sys
client = socket.socket(type=socket.SOCK_RAW, proto=1) if sys.argv[1] == "icmp" else socket.socket(type=socket.SOCK_DGRAM)
client.settimeout(1)
echo_request = bytes.fromhex("0800f7fd00010001")
client.sendto(echo_request, (sys.argv[2], 22))
client.recv(100)
"""


@pytest.fixture(scope="module")
def site(lab):
    """`web` and `private` are in one zone and `app` in another. `stranger` has web's address and zone in a second VPC."""
    vpc, other = Network(lab), Network(lab)
    subnets = {"web": vpc.create_subnet(1, "a"), "app": vpc.create_subnet(2, "b"), "private": vpc.create_subnet(3, "a", False)}
    groups = {role: vpc.create_group() for role in subnets}
    web, app, private = (
        vpc.run_server(subnets[role], groups[role], f"10.20.{number}.10") for number, role in enumerate(subnets, 1)
    )
    groups["stranger"] = other.create_group()
    stranger = other.run_server(other.create_subnet(1, "a"), groups["stranger"], "10.20.1.10")
    for instance in (web, app, stranger):
        wait_until_reachable(instance, "127.0.0.1", 7001)
    private = PrivateInstance(private, web)
    wait_until_reachable(private, "127.0.0.1", 7001)
    return types.SimpleNamespace(
        vpc=vpc, other=other, subnets=subnets, groups=groups, web=web, app=app, private=private, stranger=stranger
    )


def test_an_instance_has_the_address_and_names_that_the_api_reports(site):
    interface = site.web.describe()["NetworkInterfaces"][0]
    assert site.web.run("cat /sys/class/net/eth0/address") == interface["MacAddress"]
    assert "default via 10.20.1.1 dev eth0" in site.web.run("ip route")
    app_name = site.app.describe()["PrivateDnsName"]
    assert site.web.run(f"getent hosts {app_name}").split() == ["10.20.2.10", app_name]
    assert site.web.run("getent hosts 10.20.2.10").split() == ["10.20.2.10", app_name]
    assert site.stranger.ssh(f"getent hosts {app_name}").returncode != 0


@pytest.mark.smoke("ec2")
def test_the_machine_reaches_a_port_only_while_a_group_allows_it(site):
    address, group = site.web.public_address, site.groups["web"]
    assert greeting(address, 7000) is None
    # A rule for other sources opens the listener, but not to this client.
    site.vpc.allow(group, tcp_rule(7000, "198.51.100.0/24"))
    site.vpc.allow(group, tcp_rule(7001))
    assert poll("the open port", lambda: greeting(address, 7001)).startswith(host_name(site.web))
    assert greeting(address, 7000) is None
    site.vpc.revoke(group, tcp_rule(7001))
    poll("the port to close", lambda: greeting(address, 7001) is None)


@pytest.mark.smoke
def test_a_rule_that_names_a_group_admits_its_members_across_zones(site):
    rule = group_rule(7000, site.groups["web"])
    assert attempt(site.web, "10.20.2.10", 7000) == TIMED_OUT
    site.vpc.allow(site.groups["app"], rule)
    assert wait_until_reachable(site.web, "10.20.2.10", 7000) == "ip-10-20-2-10 10.20.1.10"
    assert attempt(site.web, "10.20.2.10", 7001) == TIMED_OUT
    assert attempt(site.private, "10.20.2.10", 7000) == TIMED_OUT
    site.vpc.revoke(site.groups["app"], rule)
    wait_until_dropped(site.web, "10.20.2.10", 7000)


@pytest.mark.long
def test_a_large_transfer_crosses_zones_intact(site):
    app = PrivateInstance(site.app, site.web)
    digest = app.run("head -c 4000000 /dev/urandom | base64 > data; sha256sum < data")
    assert site.web.run("sha256sum", stdin=app.run("cat data") + "\n") == digest


@pytest.mark.long
def test_icmp_and_udp_need_rules_of_their_own(site):
    site.app.sudo(shlex.join(["systemd-run", "python3", "-c", UDP_ECHO]))
    icmp = {"IpProtocol": "icmp", "FromPort": 8, "ToPort": -1, "IpRanges": [{"CidrIp": "10.20.1.0/24"}]}
    for rule in (icmp, {**tcp_rule(22), "IpProtocol": "udp"}):
        command = shlex.join(["sudo", "python3", "-c", DATAGRAM_CLIENT, rule["IpProtocol"], "10.20.2.10"])
        assert "TimeoutError" in site.web.ssh(command).stderr
        site.vpc.allow(site.groups["app"], rule)
        poll(f"a response by {rule['IpProtocol']}", lambda command=command: site.web.ssh(command).returncode == 0)


@pytest.mark.long
def test_egress_rules_stop_new_connections_but_not_responses(site, lab):
    site.vpc.allow(site.groups["private"], tcp_rule(6379, "10.20.0.0/16"))
    wait_until_reachable(site.web, "10.20.3.10", 6379)
    groups = (site.vpc.ssh_group, site.groups["web"])
    for group in groups:
        lab.ec2.revoke_security_group_egress(GroupId=group, IpPermissions=[EVERYTHING])
    try:
        wait_until_dropped(site.web, "10.20.3.10", 6379)
        assert attempt(site.web, "169.254.169.254", 80, b"GET / HTTP/1.0\r\n\r\n").startswith("HTTP/")
    finally:
        for group in groups:
            lab.ec2.authorize_security_group_egress(GroupId=group, IpPermissions=[EVERYTHING])
    wait_until_reachable(site.web, "10.20.3.10", 6379)


def test_vpcs_with_the_same_block_are_separate(site):
    site.vpc.allow(site.groups["app"], tcp_rule(5432))
    wait_until_reachable(site.web, "10.20.2.10", 5432)
    assert attempt(site.stranger, "10.20.2.10", 5432) == TIMED_OUT
    assert attempt(site.stranger, "10.20.3.10", 22) == TIMED_OUT


def test_an_instance_reaches_a_public_address_from_its_own(site):
    address = site.stranger.public_address
    site.other.allow(site.groups["stranger"], tcp_rule(80, f"{site.app.public_address}/32"))
    assert wait_until_reachable(site.app, address, 80).startswith("ip-10-20-1-10")
    assert attempt(site.web, address, 80).startswith("failed:")


def test_a_private_subnet_has_no_way_out_but_a_nat_gateway(site, lab):
    address, elastic = site.stranger.public_address, site.vpc.allocate_address()
    site.other.allow(site.groups["stranger"], tcp_rule(7001, f"{elastic['PublicIp']}/32"))
    assert attempt(site.private, address, 22) == TIMED_OUT
    gateway = lab.ec2.create_nat_gateway(SubnetId=site.subnets["web"], AllocationId=elastic["AllocationId"])
    gateway = gateway["NatGateway"]["NatGatewayId"]
    lab.defer(lab.ec2.delete_nat_gateway, NatGatewayId=gateway)
    table = site.vpc.route_tables[site.subnets["private"]]
    lab.ec2.create_route(RouteTableId=table, DestinationCidrBlock="0.0.0.0/0", NatGatewayId=gateway)
    assert wait_until_reachable(site.private, address, 7001).startswith("ip-10-20-1-10")
    lab.ec2.delete_nat_gateway(NatGatewayId=gateway)
    wait_until_dropped(site.private, address, 7001)


def test_the_api_is_reachable_without_a_route_at_both_addresses(site, lab):
    for url in ("http://169.254.169.251", lab.ec2.meta.endpoint_url):
        assert "x-amzn-requestid" in site.private.run(f"curl -si -d Action=GetCallerIdentity {url}").lower()


def test_a_server_on_the_machine_is_not_reachable(site):
    # The region's hosts share a /16 with its public addresses, so an instance sends that block to its gateway.
    among_hosts = site.app.public_address.rsplit(".", 2)[0] + ".255.254"
    for address in ("127.0.0.1", among_hosts):
        with socket.create_server((address, 0)) as server:
            assert attempt(site.app, *server.getsockname()).startswith("failed:")
            assert not has_connection(server)


def has_connection(server):
    server.setblocking(False)
    try:
        server.accept()[0].close()
        return True
    except BlockingIOError:
        return False


def check_endpoint(site, group, address, port, request, response):
    """Only `private` may connect, once the endpoint's group names its own."""
    wait_until_dropped(site.private, address, port)
    site.vpc.allow(group, group_rule(port, site.groups["private"]))
    assert wait_until_reachable(site.private, address, port, request) == response
    assert attempt(site.web, address, port, request) == TIMED_OUT
    # On a loopback address, the other VPC's instance reaches at most its own server.
    assert attempt(site.stranger, address, port, request) != response


def test_a_cache_is_reachable_under_its_group(site, session, lab):
    elasticache, subnets, group = session.client("elasticache"), name("subnets"), site.vpc.create_group()
    members = {"CacheSubnetGroupName": subnets}
    elasticache.create_cache_subnet_group(CacheSubnetGroupDescription="test", SubnetIds=[site.subnets["app"]], **members)
    cache = caches.make(elasticache, SecurityGroupIds=[group], **members)
    try:
        endpoint = caches.described(elasticache, cache)["NodeGroups"][0]["PrimaryEndpoint"]
        check_endpoint(site, group, endpoint["Address"], endpoint["Port"], b"PING\r\n", "+PONG")
    finally:
        elasticache.delete_replication_group(ReplicationGroupId=cache)
        poll("the cache to be deleted", lambda: outcome(elasticache.delete_cache_subnet_group, **members) == "OK")


def test_a_database_is_reachable_at_its_engines_port_under_its_group(site, session):
    rds, members, group = session.client("rds"), {"DBSubnetGroupName": name("subnets")}, site.vpc.create_group()
    rds.create_db_subnet_group(DBSubnetGroupDescription="test", SubnetIds=list(site.subnets.values()), **members)
    database = databases.create(rds, VpcSecurityGroupIds=[group], **members)
    try:
        endpoint = databases.describe(rds, database)["Endpoint"]
        ssl_request = bytes.fromhex("0000000804d2162f")
        assert endpoint["Port"] == 5432
        check_endpoint(site, group, endpoint["Address"], 5432, ssl_request, "S")
        # Rules for builds of format 8 name the ports on 127.0.0.1.
        site.vpc.allow(group, group_rule(15432, site.groups["web"]) | {"ToPort": 65535})
        assert wait_until_reachable(site.web, endpoint["Address"], 5432, ssl_request) == "S"
    finally:
        databases.delete(rds, database)
        rds.delete_db_subnet_group(**members)


@pytest.mark.long
def test_an_elastic_address_moves_between_hosts(site, lab):
    elastic = site.vpc.allocate_address()
    for role in ("web", "app"):
        instance = getattr(site, role)
        site.vpc.allow(site.groups[role], tcp_rule(6379))
        lab.ec2.associate_address(AllocationId=elastic["AllocationId"], InstanceId=instance.id, AllowReassociation=True)
        instance.ssh_address = None
        expected = host_name(instance)
        poll(f"the address to reach {role}", lambda expected=expected: expected in (greeting(elastic["PublicIp"], 6379) or ""))
