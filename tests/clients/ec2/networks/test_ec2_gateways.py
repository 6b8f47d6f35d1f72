"""The way out of a VPC, and traffic under faults.

The region runs in a network namespace of its own. Its "internet" is a second namespace with one server.
"""

import contextlib
import ctypes
import os
import signal
import socket
import subprocess
import sys
import tomllib
import types

import pytest
from ec2_lab import Lab, poll, tcp_rule
from ec2_networks import SERVER, Network, attempt, greeting, wait_until_dropped, wait_until_reachable
from lambda_lab import Functions
from lambda_networks import PROBE, in_vpc
from own_region import OwnRegion

pytestmark = [
    pytest.mark.no_retry,
    pytest.mark.skipif(os.geteuid() != 0, reason="creates network namespaces"),
    pytest.mark.uses("lambda"),
]

CLONE_NEWNET = 0x40000000
MACHINE, INTERNET = "198.51.100.1", "198.51.100.2"


@contextlib.contextmanager
def own_network():
    """Moves this thread, and so the processes that it starts, into a new namespace."""
    libc = ctypes.CDLL(None, use_errno=True)
    with open("/proc/thread-self/ns/net") as previous:
        assert libc.unshare(CLONE_NEWNET) == 0, os.strerror(ctypes.get_errno())
        try:
            ip("link set lo up")
            yield
        finally:
            assert libc.setns(previous.fileno(), CLONE_NEWNET) == 0


def ip(*lines):
    subprocess.run(["ip", "-batch", "-"], input="\n".join(lines), text=True, check=True)


@contextlib.contextmanager
def internet():
    with own_network():
        server = subprocess.Popen([sys.executable, "-c", SERVER])
    try:
        ip(f"link add out type veth peer name in netns {server.pid}", f"address add {MACHINE}/24 dev out", "link set out up")
        for words in (f"address add {INTERNET}/24 dev in", "link set in up"):
            subprocess.run(["nsenter", f"--net=/proc/{server.pid}/ns/net", "ip", *words.split()], check=True)
        yield
    finally:
        server.kill()
        server.wait()


@pytest.fixture(scope="module")
def site():
    """`web` and `neighbour` are in one zone and `app` in another."""
    with own_network(), internet():
        region = OwnRegion()
        region.directory.chmod(0o755)
        try:
            region.up()
            with Lab(region.client("ec2")) as lab:
                vpc = Network(lab)
                first, second, group = vpc.create_subnet(1, "a"), vpc.create_subnet(2, "b"), vpc.create_group()
                vpc.allow(group, tcp_rule(7000))
                places = {"web": (first, "10.20.1.10"), "neighbour": (first, "10.20.1.11"), "app": (second, "10.20.2.10")}
                instances = {role: vpc.run_server(subnet, group, address) for role, (subnet, address) in places.items()}
                yield types.SimpleNamespace(region=region, vpc=vpc, group=group, subnet=first, **instances)
        finally:
            region.remove()


def host_directory(site, host):
    return site.region.root / site.region.name / "hosts" / host


def test_the_way_out_follows_the_most_specific_route(site):
    assert wait_until_reachable(site.web, INTERNET, 80).endswith(MACHINE)
    ec2, route = site.vpc.ec2, {"RouteTableId": site.vpc.route_tables[site.subnet], "DestinationCidrBlock": f"{INTERNET}/32"}
    gateway = ec2.create_nat_gateway(SubnetId=site.subnet, AllocationId=site.vpc.allocate_address()["AllocationId"])
    ec2.create_route(NatGatewayId=gateway["NatGateway"]["NatGatewayId"], **route)
    ec2.delete_nat_gateway(NatGatewayId=gateway["NatGateway"]["NatGatewayId"])
    wait_until_dropped(site.web, INTERNET, 80)
    ec2.delete_route(**route)
    wait_until_reachable(site.web, INTERNET, 80)


def test_the_way_out_does_not_lead_to_the_machine(site):
    wait_until_reachable(site.web, INTERNET, 80)
    with socket.create_server(("0.0.0.0", 0)) as server:
        port = server.getsockname()[1]
        site.vpc.allow(site.group, tcp_rule(port))
        for address in (MACHINE, site.app.public_address):
            assert attempt(site.web, address, port) == "failed: ConnectionResetError"
        server.setblocking(False)
        with pytest.raises(BlockingIOError):
            server.accept()


@pytest.mark.long
def test_a_function_has_a_way_out_without_a_vpc_or_through_a_nat_gateway(site):
    ec2, leave = site.vpc.ec2, f"attempt('{INTERNET}', 80)"
    subnet = site.vpc.create_subnet(9, "c")
    session = types.SimpleNamespace(client=lambda service, **_: site.region.client(service))
    with Functions(session) as functions, socket.create_server((MACHINE, 0)) as server:
        outside, inside = functions.create(PROBE), in_vpc(functions, [subnet], site.group)
        assert poll("the way out", lambda: outside(leave)).endswith(MACHINE)
        poll("a public address", lambda: outside(f"attempt('{site.web.public_address}', 7000)"))
        assert outside(f"attempt(*{server.getsockname()})") is outside("attempt('10.20.1.10', 7000)") is None
        server.setblocking(False)
        pytest.raises(BlockingIOError, server.accept)
        # A function has no public address, so an internet gateway isn't enough.
        assert inside(leave) is None
        gateway = ec2.create_nat_gateway(SubnetId=site.subnet, AllocationId=site.vpc.allocate_address()["AllocationId"])
        route = {"RouteTableId": site.vpc.route_tables[subnet], "DestinationCidrBlock": "0.0.0.0/0"}
        ec2.replace_route(NatGatewayId=gateway["NatGateway"]["NatGatewayId"], **route)
        poll("the NAT gateway", lambda: inside(leave))
        os.kill(int((host_directory(site, "compute-node-c1") / "run/node.pid").read_text().split()[0]), signal.SIGKILL)
        poll("a new node", lambda: inside.outcome("invoke") == "OK")
        poll("the router of the previous node", lambda: inside(leave))


def test_the_ports_of_nodes_are_not_reachable(site):
    for host in ("control-node-a1", site.web.host, site.app.host):
        settings = tomllib.loads((host_directory(site, host) / "node.toml").read_text())
        address, port, request = settings["address"], settings["metrics_port"], b"GET /status HTTP/1.0\r\n\r\n"
        with socket.create_connection((address, port)) as connection:
            connection.sendall(request)
            assert connection.recv(5) == b"HTTP/"
        assert attempt(site.web, address, port, request).startswith("failed:")


def test_a_cut_host_exchanges_no_traffic_until_it_is_healed(site):
    address = site.app.public_address
    wait_until_reachable(site.web, "10.20.2.10", 7000)
    site.region.chaos("cut", site.app.host)
    try:
        wait_until_dropped(site.web, "10.20.2.10", 7000)
        assert greeting(address, 7000) is None
        assert wait_until_reachable(site.web, "10.20.1.11", 7000) == "ip-10-20-1-11 10.20.1.10"
    finally:
        site.region.chaos("heal", site.app.host)
    wait_until_reachable(site.web, "10.20.2.10", 7000)
    poll("the public address", lambda: greeting(address, 7000))


def test_a_restarted_node_takes_over_its_networks(site):
    link = site.web.run("cat /sys/class/net/eth0/ifindex /sys/class/net/eth0/iflink")
    pid = site.region.status()[site.web.host]["pid"]
    os.kill(pid, signal.SIGKILL)
    poll("a new process", lambda: site.region.status()[site.web.host]["pid"] not in (pid, None))
    site.vpc.allow(site.group, tcp_rule(7001))
    site.web.wait_for_ssh()
    assert site.web.run("cat /sys/class/net/eth0/ifindex /sys/class/net/eth0/iflink") == link
    for address in ("10.20.1.11", "10.20.2.10", INTERNET):
        wait_until_reachable(site.web, address, 7001)


def test_a_router_is_removed_with_its_last_instance(site):
    def routers():
        return list(host_directory(site, site.app.host).glob(f"*/routers/*-{site.vpc.id}"))

    assert len(routers()) == 1
    address = site.app.public_address
    site.app.stop()
    poll("the router to be removed", lambda: not routers())
    assert greeting(address, 7000) is None
    site.app.start()
    assert wait_until_reachable(site.web, "10.20.2.10", 22).startswith("SSH-")
