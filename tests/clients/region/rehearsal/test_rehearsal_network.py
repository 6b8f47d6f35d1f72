"""What rehearsal mode and slow zones do to the connections of instances, and to those of their clients."""

import contextlib
import functools
import json
import pathlib
import shlex
import subprocess
import time
import types

import caches
import databases
import pytest
import socket_probes
from calls import chaos, has_standby
from ec2_lab import Lab, poll, tcp_rule
from ec2_networks import Network, wait_until_reachable
from identities import ONCE, name
from socket_probes import Probes

pytestmark = [pytest.mark.no_retry, pytest.mark.uses("ec2", "elasticache", "elasticloadbalancing", "rds")]

PORT = 7000
# Only the NAT gateway's address may connect to it.
NAT_PORT = 7001
SSL_REQUEST = "0000000804d2162f"
PING = b"PING\r\n".hex()
ECHO_SERVER = f"""
import socket, threading
def echo(connection):
    while data := connection.recv(100):
        connection.sendall(data)
def echo_datagrams():
    server = socket.socket(type=socket.SOCK_DGRAM)
    server.bind(("0.0.0.0", {PORT}))
    while True:
        server.sendto(*server.recvfrom(100))
def accept(port):
    listener = socket.create_server(("0.0.0.0", port))
    while True:
        threading.Thread(target=echo, args=(listener.accept()[0],)).start()
threading.Thread(target=echo_datagrams).start()
threading.Thread(target=accept, args=({NAT_PORT},)).start()
accept({PORT})
"""
# Keepalives run only while nothing is unacknowledged, and the user timeout only while something is.
SILENCE = {
    "nothing, before": "waits",
    "nothing, after": "waits",
    "keepalives, before": "ETIMEDOUT",
    "keepalives, after": "waits",
    "user timeout, before": "waits",
    "user timeout, after": "ETIMEDOUT",
    "both, before": "ETIMEDOUT",
    "both, after": "ETIMEDOUT",
}


class RemoteProbes:
    """Has the methods of `Probes`, and runs them in an instance."""

    def __init__(self, process):
        self.process = process

    def __getattr__(self, method):
        return functools.partial(self.call, method)

    def call(self, *call):
        print(json.dumps(call), file=self.process.stdin, flush=True)
        line = self.process.stdout.readline()
        assert line, f"{call} failed"
        return json.loads(line)


@contextlib.contextmanager
def probes_in(instance):
    command = instance.ssh_command(shlex.join(["python3", "-c", pathlib.Path(socket_probes.__file__).read_text()]))
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        try:
            yield RemoteProbes(process)
        finally:
            process.kill()


def start_echo_server(instance):
    instance.wait_for_ssh().sudo(shlex.join(["systemd-run", "python3", "-c", ECHO_SERVER]))
    poll("the echo server", lambda: Probes().connect(instance.public_address, PORT) == "connected")


def create_database(site):
    rds, members = site.account.client("rds"), {"DBSubnetGroupName": name("subnets")}
    rds.create_db_subnet_group(DBSubnetGroupDescription="test", SubnetIds=site.subnets, **members)
    site.lab.defer(rds.delete_db_subnet_group, **members)
    database = databases.create(rds, MultiAZ=True, VpcSecurityGroupIds=[site.group], **members)
    site.lab.cleanups.append(lambda: databases.delete(rds, database))
    return database


@contextlib.contextmanager
def cache_in(site, **members):
    """Yields its name and its endpoint."""
    elasticache, subnets = site.account.client("elasticache"), {"CacheSubnetGroupName": name("subnets")}
    elasticache.create_cache_subnet_group(CacheSubnetGroupDescription="test", SubnetIds=site.subnets, **subnets)
    cache = caches.make(elasticache, SecurityGroupIds=[site.group], **subnets, **members)
    try:
        endpoint = caches.described(elasticache, cache)["NodeGroups"][0]["PrimaryEndpoint"]
        yield cache, (endpoint["Address"], endpoint["Port"])
    finally:
        caches.available(elasticache, cache)
        elasticache.delete_replication_group(ReplicationGroupId=cache)


@pytest.fixture(scope="module")
def site(rehearsal_module_account):
    """`client` is in az-a, and `server` in az-b. Both run an echo server. The database starts while they boot."""
    account = rehearsal_module_account
    with Lab(account.client("ec2", config=ONCE)) as lab:
        vpc = Network(lab)
        subnets, group = [vpc.create_subnet(1, "a"), vpc.create_subnet(2, "b")], vpc.create_group()
        vpc.allow(group, {**tcp_rule(1, "10.20.0.0/16"), "ToPort": 65535})
        vpc.allow(group, tcp_rule(PORT))
        vpc.allow(group, {**tcp_rule(PORT), "IpProtocol": "udp"})
        groups = [vpc.ssh_group, group]
        client, server = (lab.run_instances(SubnetId=subnet, SecurityGroupIds=groups)[0] for subnet in subnets)
        site = types.SimpleNamespace(account=account, lab=lab, vpc=vpc, subnets=subnets, group=group)
        site.client, site.server, site.database = client, server, create_database(site)
        for instance in (client, server):
            start_echo_server(instance)
        yield site


@pytest.fixture
def probes(site):
    with probes_in(site.client) as probes:
        yield probes


def check_silence(*clients):
    def has_timed_out(probes):
        states = probes.case_states()
        return all(states[case] != "waits" for case, state in SILENCE.items() if state != "waits")

    for probes in clients:
        probes.start_cases()
    for probes in clients:
        poll("the clients' timers to fire", functools.partial(has_timed_out, probes))
        assert probes.case_states() == SILENCE


def check_outage(probes, endpoint, request):
    poll("connections to hang", lambda: probes.connect(*endpoint) == "TimeoutError")
    check_silence(probes)
    poll("the outage to end", lambda: probes.connect(*endpoint) == "connected")
    probes.open("new", *endpoint, request)
    assert probes.case_states() == SILENCE


def wait_for_state(probes, connection, state):
    poll(f"the connection to be {state}", lambda: probes.state(connection) != "waits")
    assert probes.state(connection) == state


@pytest.mark.slow
def test_a_forced_failover_is_silent_for_clients_in_instances(site, probes):
    rds = site.account.client("rds")
    endpoint = databases.describe(rds, site.database)["Endpoint"]
    endpoint = (endpoint["Address"], endpoint["Port"])
    poll("the database to be reachable", lambda: probes.connect(*endpoint) == "connected")
    probes.open_cases(*endpoint, SSL_REQUEST)
    with site.account.rehearsal("rds-outage", "rds-sockets", scale=0.1):
        rds.reboot_db_instance(DBInstanceIdentifier=site.database, ForceFailover=True)
        check_outage(probes, endpoint, SSL_REQUEST)
    wait_for_state(probes, "nothing, before", "ECONNRESET")


@pytest.mark.long
def test_the_loss_of_a_cache_s_host_is_silent_for_clients_in_instances(site, probes):
    with cache_in(site, NumCacheClusters=2, AutomaticFailoverEnabled=True) as (cache, endpoint):
        poll("the cache to be reachable", lambda: probes.connect(*endpoint) == "connected")
        poll("a standby", lambda: has_standby(cache))
        probes.open_cases(*endpoint, PING)
        with site.account.rehearsal("instance-sockets"):
            with site.account.rehearsal("cache-node-loss", scale=0.3), site.account.faults.kill(f"cache-primary:{cache}"):
                check_outage(probes, endpoint, PING)
            wait_for_state(probes, "nothing, before", "ECONNRESET")


def test_a_nat_gateway_resets_the_next_packet_of_an_idle_connection(site, probes):
    ec2, address, elastic = site.lab.ec2, site.server.public_address, site.vpc.allocate_address()
    site.vpc.allow(site.group, tcp_rule(NAT_PORT, f"{elastic['PublicIp']}/32"))
    gateway = ec2.create_nat_gateway(SubnetId=site.subnets[1], AllocationId=elastic["AllocationId"])
    gateway = gateway["NatGateway"]["NatGatewayId"]
    site.lab.defer(ec2.delete_nat_gateway, NatGatewayId=gateway)
    probes.open("internet gateway", address, PORT)
    route = {"RouteTableId": site.vpc.route_tables[site.subnets[0]], "DestinationCidrBlock": f"{address}/32"}
    ec2.create_route(NatGatewayId=gateway, **route)
    try:
        wait_until_reachable(site.client, address, NAT_PORT, b"x")
        with site.account.rehearsal("nat-idle-timeout", "instance-sockets", scale=0.01):
            probes.open("vpc", site.server.private_address, PORT)
            probes.open("keepalives", address, NAT_PORT, "78", True)
            start = time.monotonic()
            probes.open("idle", address, NAT_PORT)
            # Only the server can observe the expiry without sending a packet.
            count = f"ss -Htn state established sport = :{NAT_PORT} | wc -l"
            poll("the gateway to drop a connection", lambda: int(site.server.run(count)) < 2)
            assert time.monotonic() - start >= 3.5
            assert probes.state("idle") == "waits"
            assert probes.exchange("idle") == "ConnectionResetError"
            assert [probes.exchange(spared) for spared in ("keepalives", "vpc", "internet gateway")] == ["responds"] * 3
    finally:
        ec2.delete_route(**route)


def test_a_slow_zone_delays_and_drops_the_packets_between_zones(site, probes):
    address = site.server.private_address
    probes.open("across", address, PORT)
    with site.account.faults.inject("slow-zone", "az-b", Milliseconds=150, Percent=0):
        poll("the delay", lambda: probes.round_trip_s("across") >= 0.3)
    with site.account.faults.inject("slow-zone", "az-b", Milliseconds=0, Percent=50):
        # A quarter survives both directions.
        poll("the loss", lambda: 5 <= probes.count_echoes(address, PORT, 100) <= 50)
    poll("the loss to end", lambda: probes.count_echoes(address, PORT, 100) == 100)


@pytest.mark.long
def test_a_slow_zone_delays_and_drops_the_traffic_of_its_instances_to_endpoints(site, probes):
    with cache_in(site, PreferredCacheClusterAZs=["us-east-1b"]) as (_, (address, port)):
        ping = f"exec 3<>/dev/tcp/{address}/{port}; TIMEFORMAT=%R; time (echo PING >&3; read -r <&3)"
        poll("the cache to be reachable", lambda: probes.connect(address, port) == "connected")
        with site.account.faults.inject("slow-zone", "az-a", Milliseconds=500, Percent=0):
            poll("the delay", lambda: float(site.client.ssh(ping).stderr) >= 1)
        with site.account.faults.inject("slow-zone", "az-a", Milliseconds=0, Percent=30):
            poll("a handshake to be lost", lambda: probes.connect(address, port) == "TimeoutError")
            poll("a handshake to pass", lambda: probes.connect(address, port) == "connected")


def test_the_peers_of_a_killed_instance_see_silence(site, probes):
    private, public, machine = site.server.private_address, site.server.public_address, Probes()
    probes.open_cases(private, PORT)
    machine.open_cases(public, PORT)
    machine.open("until the boot", public, PORT)
    probes.open("public", public, PORT, "78", True)
    with site.account.rehearsal("instance-sockets"):
        with site.account.faults.kill(f"instance:{site.server.id}"):
            assert [probes.connect(private, PORT), machine.connect(public, PORT)] == ["TimeoutError"] * 2
            check_silence(probes, machine)
            wait_for_state(probes, "public", "ETIMEDOUT")
        start_echo_server(site.server)
        assert machine.state("until the boot") == "waits"
        assert machine.exchange("until the boot") == "ConnectionResetError"


@pytest.mark.long
def test_a_paused_instance_is_silent_in_its_own_zone_and_then_continues(site, probes):
    neighbour = site.lab.run_instances(SubnetId=site.subnets[0], SecurityGroupIds=[site.vpc.ssh_group, site.group])[0]
    start_echo_server(neighbour)
    machine = Probes()
    probes.open_cases(neighbour.private_address, PORT)
    machine.open_cases(neighbour.public_address, PORT)
    with site.account.rehearsal("instance-sockets"):
        with site.account.faults.pause(f"instance:{neighbour.id}"):
            check_silence(probes, machine)
        for client in (probes, machine):
            assert client.exchange("nothing, before") == "responds"
        probes.open_cases(neighbour.private_address, PORT)
        with site.account.faults.kill(f"instance:{neighbour.id}"):
            check_silence(probes)
            assert probes.connect(neighbour.private_address, PORT) == "TimeoutError"
        start_echo_server(neighbour)
        probes.open("graceful", neighbour.private_address, PORT)
        machine.open("graceful", neighbour.public_address, PORT)
        neighbour.terminate()
        for client in (probes, machine):
            wait_for_state(client, "graceful", "closed")


@pytest.mark.long
def test_a_load_balancer_times_out_on_a_killed_target(site):
    elb, lab, server = site.account.client("elbv2"), site.lab, site.server
    server.sudo("systemd-run python3 -m http.server --directory /tmp 8000")
    group = elb.create_target_group(Name=name("web"), Protocol="HTTP", Port=8000, VpcId=site.vpc.id)
    group = group["TargetGroups"][0]["TargetGroupArn"]
    lab.defer(elb.delete_target_group, TargetGroupArn=group)
    elb.register_targets(TargetGroupArn=group, Targets=[{"Id": server.id}])
    balancer = elb.create_load_balancer(Name=name("web"), Subnets=site.subnets, SecurityGroups=[site.group])["LoadBalancers"][0]
    arn = {"LoadBalancerArn": balancer["LoadBalancerArn"]}
    lab.defer(elb.delete_load_balancer, **arn)
    elb.create_listener(Protocol="HTTP", Port=PORT, DefaultActions=[{"Type": "forward", "TargetGroupArn": group}], **arn)
    request = f"curl -s -m 90 -o /dev/null -w %{{http_code}} http://{balancer['DNSName']}:{PORT}/"
    with site.account.rehearsal("instance-sockets", "alb-dead-target"):
        poll("the target to respond", lambda: site.client.ssh(request).stdout == "200")
        with site.account.faults.kill(f"instance:{server.id}"):
            status = site.client.ssh(request).stdout
    start_echo_server(server)
    assert status == "504"


@pytest.mark.long
def test_the_instances_of_a_zone_without_power_are_silent(site, probes):
    machine = Probes()
    probes.open_cases(site.server.private_address, PORT)
    machine.open_cases(site.server.public_address, PORT)
    with site.account.rehearsal("instance-sockets"), site.account.faults.inject("zone-power-interruption", "az-b"):
        site.server.wait_for_state("stopped")
        check_silence(probes, machine)
    start_echo_server(site.server)


@pytest.mark.long
@pytest.mark.parametrize(("action", "undo"), [("pause", "resume"), ("cut", "heal"), ("kill", "start")])
def test_the_peers_of_the_instances_of_a_lost_host_see_silence(site, probes, action, undo):
    public, host, machine = site.server.public_address, site.server.host, Probes()
    probes.open_cases(site.server.private_address, PORT)
    machine.open_cases(public, PORT)
    probes.open("public", public, PORT, "78", True)
    with site.account.rehearsal("instance-sockets"):
        chaos(action, host)
        try:
            check_silence(probes, machine)
            wait_for_state(probes, "public", "ETIMEDOUT")
        finally:
            chaos(undo, host)
        if action == "kill":
            start_echo_server(site.server)
        poll("the public address to respond", lambda: machine.connect(public, PORT) == "connected")
        if action == "pause":
            assert machine.exchange("nothing, before") == "responds"
