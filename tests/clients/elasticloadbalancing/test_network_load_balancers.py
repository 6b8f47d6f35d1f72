"""Network load balancers, targets with TLS, and access logs. They share two instances."""

import contextlib
import datetime
import json
import os
import random
import re
import socket
import ssl
import struct
import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest
from balancer_traffic import (
    ECHO_PORT,
    TARGET_PORTS,
    TLS_PORT,
    Balancer,
    LogBucket,
    ServerCertificate,
    Site,
    fixed,
    forward,
    greeter,
)
from calls import outcome
from ec2_lab import poll, tcp_rule
from identities import name

pytestmark = pytest.mark.uses("cloudwatch", "ec2", "s3")

TIME = r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d"
PROXY_SIGNATURE = b"\r\n\r\n\0\r\nQUIT\n"


@pytest.fixture(scope="module")
def served(lab, session):
    iam = session.client("iam")
    served = ServerCertificate(iam, "shop.test")
    lab.defer(iam.delete_server_certificate, ServerCertificateName=served.name)
    return served


@pytest.fixture(scope="module")
def site(lab, session, served):
    """The certificate is older than the load balancers, so that it is deleted after them."""
    site = Site(lab, session.client("elbv2"), "ab")
    site.vpc.allow(site.target_group, tcp_rule(7000, "10.20.0.0/16") | {"ToPort": 7099})
    return site


@pytest.fixture(scope="module")
def balancer(site):
    return Balancer(site, Type="network", SecurityGroups=[])


def pairs(values):
    return [{"Key": key, "Value": value} for key, value in values.items()]


def set_attributes(balancer, values):
    return balancer.elb.modify_load_balancer_attributes(LoadBalancerArn=balancer.arn, Attributes=pairs(values))


def tcp_group(site, port=ECHO_PORT, instances=None, **members):
    request = {"Name": name("tcp"), "Protocol": "TCP", "Port": port, "VpcId": site.vpc.id, **members}
    group = site.elb.create_target_group(**request)["TargetGroups"][0]["TargetGroupArn"]
    site.groups.append(group)
    if targets := [{"Id": one.id} for one in (site.instances if instances is None else instances)]:
        site.elb.register_targets(TargetGroupArn=group, Targets=targets)
    return group


def listen(balancer, group, **members):
    balancer.next_port += 1
    request = {"LoadBalancerArn": balancer.arn, "Protocol": "TCP", "Port": balancer.next_port, "DefaultActions": [forward(group)]}
    return balancer.elb.create_listener(**(request | members))["Listeners"][0]


def wait_for_greeters(balancer, port, expected):
    poll(f"connections to reach {expected}", lambda: {greeter(balancer.address, port) for _ in range(8)} == set(expected))


@contextlib.contextmanager
def echoing(balancer, port):
    """Yields a connection after its greeting, and a reader for it."""
    with socket.create_connection((balancer.address, port), 30) as connection, connection.makefile("rb") as reader:
        assert reader.readline()
        yield connection, reader


def get_over_tls(balancer, port, context):
    """The negotiated protocol and the target's report, or None if there is no response."""
    try:
        with socket.create_connection((balancer.address, port), 30) as plain:
            with context.wrap_socket(plain, server_hostname="shop.test") as connection, connection.makefile("rb") as reader:
                connection.sendall(b"GET / HTTP/1.1\r\nHost: shop.test\r\nConnection: close\r\n\r\n")
                body = reader.read().partition(b"\r\n\r\n")[2]
                return (connection.selected_alpn_protocol(), json.loads(body)) if body else None
    except (OSError, ssl.SSLError):
        return None


def test_without_security_groups_it_forwards_connections_of_any_client(site, balancer):
    (described,) = site.elb.describe_load_balancers(LoadBalancerArns=[balancer.arn])["LoadBalancers"]
    assert (described["Type"], described.get("SecurityGroups")) == ("network", None)
    assert ":loadbalancer/net/" in balancer.arn
    group = tcp_group(site)
    port = listen(balancer, group)["Port"]
    site.wait_for_states(group, "healthy", "healthy")
    wait_for_greeters(balancer, port, site.addresses)
    with echoing(balancer, port) as (connection, reader):
        connection.sendall(b"\0not HTTP\xff")
        connection.shutdown(socket.SHUT_WR)
        assert reader.read() == b"\0not HTTP\xff"
    # Without cross-zone load balancing, the node in the client's zone uses only the target there.
    command = f"for _ in 1 2 3 4; do head -1 </dev/tcp/{balancer.address}/{port}; done"
    assert site.instances[0].wait_for_ssh().run(f"bash -c '{command}'").split() == [site.addresses[0]] * 4

    set_attributes(balancer, {"load_balancing.cross_zone.enabled": "true"})
    site.set_attributes(group, {"stickiness.enabled": "true", "stickiness.type": "source_ip"})
    poll("a client to keep its target", lambda: len({greeter(balancer.address, port) for _ in range(12)}) == 1)
    assert {greeter(balancer.address, port, f"127.1.2.{n}") for n in range(1, 41)} == set(site.addresses)
    set_attributes(balancer, {"load_balancing.cross_zone.enabled": "false"})


def test_haproxy_gets_the_connections_and_a_reset_of_one_harms_no_other(site, balancer):
    """Half of the connections cross zones, in packets that are larger than the MTU."""
    group = tcp_group(site, instances=site.instances[:1])
    site.set_attributes(group, {"load_balancing.cross_zone.enabled": "true"})
    port = listen(balancer, group)["Port"]
    site.wait_for_states(group, "healthy")
    wait_for_greeters(balancer, port, site.addresses[:1])

    def is_handed_over():
        with echoing(balancer, port):
            command = ["ss", "--tcp", "--numeric", "--processes", "src", f"{balancer.address}:{port}"]
            return "haproxy" in subprocess.run(command, check=True, capture_output=True, text=True).stdout

    def exchange(number):
        data = random.Random(number).randbytes(60_000)
        with echoing(balancer, port) as (connection, reader):
            if number % 2:
                connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
                return
            connection.sendall(data)
            assert reader.read(len(data)) == data

    # Only root sees the descriptors of HAProxy's user.
    if os.geteuid() == 0:
        poll("a connection in HAProxy", is_handed_over)
    with ThreadPoolExecutor(4) as pool:
        list(pool.map(exchange, range(200)))


def test_security_groups_admit_clients(site):
    guarded = Balancer(site, Type="network", Subnets=site.subnets[:1])
    site.vpc.allow(guarded.group, tcp_rule(guarded.next_port + 1, "127.0.0.1/32"))
    port = listen(guarded, tcp_group(site))["Port"]
    wait_for_greeters(guarded, port, site.addresses[:1])
    assert greeter(guarded.address, port, "127.1.2.3") is None


def test_a_target_gets_the_proxy_header_and_its_connections_end_with_its_deregistration(site, balancer):
    group = tcp_group(site, instances=site.instances[:1])
    attributes = {"deregistration_delay.timeout_seconds": "0", "deregistration_delay.connection_termination.enabled": "true"}
    site.set_attributes(group, attributes | {"proxy_protocol_v2.enabled": "true"})
    port = listen(balancer, group)["Port"]
    wait_for_greeters(balancer, port, site.addresses[:1])
    with echoing(balancer, port) as (connection, reader):
        header = reader.read(28)
        client = (socket.inet_ntoa(header[16:20]), int.from_bytes(header[24:26], "big"))
        assert (header[:12], client) == (PROXY_SIGNATURE, connection.getsockname())
        site.elb.deregister_targets(TargetGroupArn=group, Targets=[{"Id": site.instances[0].id}])
        with contextlib.suppress(ConnectionResetError):
            assert reader.read() == b""


def test_health_checks_connect_or_send_a_request(site, balancer):
    quick = {"HealthCheckIntervalSeconds": 5, "HealthCheckTimeoutSeconds": 5, "instances": site.instances[:1]}
    web = {"HealthCheckProtocol": "HTTP", "HealthCheckPort": str(TARGET_PORTS[0]), **quick}
    groups = {
        tcp_group(site, 7099, **quick): "Target.FailedHealthChecks",
        tcp_group(site, HealthCheckPath="/status/500", **web): "Target.ResponseCodeMismatch",
        tcp_group(site, 7099, HealthCheckPath="/status/302", **web): None,
        tcp_group(site, TLS_PORT, HealthCheckProtocol="HTTPS", **quick): None,
    }
    for group in groups:
        listen(balancer, group)
    for group, reason in groups.items():
        site.wait_for_states(group, "unhealthy" if reason else "healthy")
        assert site.health(group)[site.instances[0].id].get("Reason") == reason


def test_what_does_not_fit_a_network_load_balancer_is_refused(site, balancer, served):
    tcp, tls, http = tcp_group(site, instances=[]), tcp_group(site, instances=[], Protocol="TLS"), site.create_group([])
    (described,) = site.elb.describe_target_groups(TargetGroupArns=[tcp])["TargetGroups"]
    assert (described["HealthCheckProtocol"], described["HealthCheckTimeoutSeconds"]) == ("TCP", 10)
    assert not described.keys() & {"HealthCheckPath", "Matcher", "ProtocolVersion"}
    for group, members, code in [
        (tcp, {"Protocol": "UDP"}, "UnsupportedProtocol"),
        (tcp, {"Protocol": "TCP_UDP"}, "UnsupportedProtocol"),
        (http, {"Protocol": "HTTP"}, "UnsupportedProtocol"),
        (http, {}, "IncompatibleProtocols"),
        (tls, {}, "IncompatibleProtocols"),
        (tcp, {"Protocol": "TLS"}, "ValidationError"),
        (tcp, {"Protocol": "TLS", "AlpnPolicy": ["HTTP3"], **served.members}, "ALPNPolicyNotFound"),
        (tcp, {"DefaultActions": [fixed("a")]}, "InvalidLoadBalancerAction"),
    ]:
        assert outcome(listen, balancer=balancer, group=group, **members) == code, members
    assert outcome(site.balancer.listen, action=forward(tcp)) == "IncompatibleProtocols"
    listener = {"ListenerArn": listen(balancer, tcp)["ListenerArn"]}
    rule = {"Priority": 1, "Conditions": [{"Field": "path-pattern", "Values": ["/"]}], "Actions": [forward(tcp)]}
    assert outcome(site.elb.create_rule, **listener, **rule) == "InvalidConfigurationRequest"
    assert site.elb.describe_listener_attributes(**listener)["Attributes"] == pairs({"tcp.idle_timeout.seconds": "350"})
    groups = {"LoadBalancerArn": balancer.arn, "SecurityGroups": [balancer.group]}
    assert outcome(site.elb.set_security_groups, **groups) == "InvalidConfigurationRequest"
    assert outcome(set_attributes, balancer=balancer, values={"idle_timeout.timeout_seconds": "5"}) == "ValidationError"
    assert outcome(tcp_group, site=site, HealthCheckPath="/") == "ValidationError"
    assert outcome(site.set_attributes, group=tcp, attributes={"stickiness.type": "lb_cookie"}) == "ValidationError"


def test_logs_need_a_bucket_whose_policy_allows_them(site, session, account):
    bucket = LogBucket(site.lab, session.client("s3"))
    balancer = Balancer(site)

    def enable(**more):
        values = {"enabled": "true", "bucket": bucket.name, "prefix": "web"} | more
        return outcome(set_attributes, balancer=balancer, values={f"access_logs.s3.{key}": one for key, one in values.items()})

    assert [enable(), enable(bucket=name("absent"))] == ["InvalidConfigurationRequest"] * 2
    assert [enable(bucket=""), enable(prefix="a/"), enable(prefix="AWSLogs")] == ["ValidationError"] * 3
    bucket.allow({"Service": "delivery.logs.amazonaws.com"}, "web/")
    assert enable() == "InvalidConfigurationRequest"
    attributes = site.elb.describe_load_balancer_attributes(LoadBalancerArn=balancer.arn)["Attributes"]
    assert {"Key": "access_logs.s3.enabled", "Value": "false"} in attributes
    assert bucket.keys() == []
    bucket.allow({"AWS": "arn:aws:iam::127311923021:root"}, "web/")
    assert [enable(prefix="other"), enable()] == ["InvalidConfigurationRequest", "OK"]
    assert bucket.keys() == [f"web/AWSLogs/{account}/ELBAccessLogTestFile"]


def test_a_deletion_delivers_the_waiting_entries(site, session):
    bucket = LogBucket(site.lab, session.client("s3"))
    bucket.allow({"Service": "logdelivery.elasticloadbalancing.amazonaws.com"})
    balancer = Balancer(site, SecurityGroups=[site.balancer.group])
    set_attributes(balancer, {"access_logs.s3.enabled": "true", "access_logs.s3.bucket": bucket.name})
    balancer.listen(fixed("bye")).wait_for_status(200, "/last")
    site.elb.delete_load_balancer(LoadBalancerArn=balancer.arn)
    bucket.wait_for_entry("/last")


def test_requests_and_tls_connections_reach_targets_with_tls_and_are_logged(site, served, session, account):
    requests, connections = (LogBucket(site.lab, session.client("s3")) for _ in range(2))
    source = {"ArnLike": {"aws:SourceArn": f"arn:aws:elasticloadbalancing:us-east-1:{account}:loadbalancer/*"}}
    requests.allow({"Service": "logdelivery.elasticloadbalancing.amazonaws.com"}, "a/b/", Condition=source)
    connections.allow({"Service": "delivery.logs.amazonaws.com"})
    web, network = Balancer(site, SecurityGroups=[site.balancer.group]), Balancer(site, Type="network", SecurityGroups=[])
    enabled = {"access_logs.s3.enabled": "true"}
    set_attributes(web, enabled | {"access_logs.s3.bucket": requests.name, "access_logs.s3.prefix": "a/b"})
    set_attributes(network, enabled | {"access_logs.s3.bucket": connections.name})

    group = site.create_group(site.instances[:1], TLS_PORT, Protocol="HTTPS")
    secure = web.listen(forward(group), served)
    moved = {"Type": "redirect", "RedirectConfig": {"StatusCode": "HTTP_301", "Host": "new.test"}}
    secure.add_rule(moved, {"Field": "path-pattern", "Values": ["/old"]})
    tls = listen(network, tcp_group(site, TLS_PORT, Protocol="TLS"), Protocol="TLS", AlpnPolicy=["HTTP1Only"], **served.members)
    secure.wait_for_status(301, "/old")
    secure.wait_for_status(200)
    headers = {"Host": "shop.test", "User-Agent": 'a "b"'}
    trace = secure.get("/cart?item=1", headers, source="127.1.2.3").report["headers"]["x-amzn-trace-id"]
    context = served.client_context()
    context.set_alpn_protocols(["h2", "http/1.1"])
    protocol, report = poll("a response", lambda: get_over_tls(network, tls["Port"], context))
    assert (protocol, report["target"][1], sorted(report["headers"])) == ("http/1.1", TLS_PORT, ["Connection", "Host"])

    entry, full_name = requests.wait_for_entry("/cart"), web.arn.split(":loadbalancer/")[1]
    target = f"{site.addresses[0]}:{TLS_PORT}"
    assert len(entry) == 33
    assert (entry[0], entry[2], entry[3].split(":")[0], entry[4]) == ("https", full_name, "127.1.2.3", target)
    assert all(re.fullmatch(TIME + r"\.\d{6}Z", entry[index]) for index in (1, 21))
    assert min(map(float, entry[5:8])) >= 0
    assert entry[8:10] == ["200", "200"]
    assert min(map(int, entry[10:12])) > 0
    assert entry[12:14] == [f"GET https://shop.test:{secure.port}/cart?item=1 HTTP/1.1", r"a \x22b\x22"]
    assert entry[15:21] == ["TLSv1.2", group, trace, "-", served.arn, "0"]
    assert entry[22:27] == ["forward", "-", "-", target, "200"]
    entry = requests.wait_for_entry("redirect")
    assert entry[4:10] == ["-", "-1", "-1", "-1", "301", "-"]
    assert (entry[20], entry[23]) == ("1", f"https://new.test:{secure.port}/old")
    folder = rf"AWSLogs/{account}/elasticloadbalancing/us-east-1/\d{{4}}/\d\d/\d\d/{account}_elasticloadbalancing_us-east-1"
    pattern = rf"a/b/{folder}_{full_name.replace('/', '.')}_\d{{8}}T\d{{3}}[05]Z_10\.20\.[12]\.\d+_\w{{8}}\.log\.gz"
    assert {bool(re.fullmatch(pattern, key)) for key in requests.keys() if "TestFile" not in key} == {True}

    entry = connections.wait_for_entry("shop.test")
    assert len(entry) == 22
    assert entry[:2] + entry[3:5] == ["tls", "2.0", network.arn.split(":loadbalancer/")[1], tls["ListenerArn"][-16:]]
    assert (entry[12], entry[15], entry[17], entry[18]) == (served.arn, "tlsv12", "shop.test", "http/1.1")


@pytest.mark.long
def test_flows_and_healthy_targets_are_counted(site, balancer, session):
    group = tcp_group(site)
    wait_for_greeters(balancer, listen(balancer, group)["Port"], site.addresses)
    dimensions = {"LoadBalancer": balancer.arn.split(":loadbalancer/")[1]}

    def maximum(metric, **more):
        now, minutes = datetime.datetime.now(datetime.UTC), datetime.timedelta(minutes=5)
        points = session.client("cloudwatch").get_metric_statistics(
            Namespace="AWS/NetworkELB",
            MetricName=metric,
            StartTime=now - minutes,
            EndTime=now + minutes,
            Period=60,
            Dimensions=[{"Name": key, "Value": value} for key, value in (dimensions | more).items()],
            Statistics=["Maximum"],
        )["Datapoints"]
        return max((point["Maximum"] for point in points), default=0)

    poll("the flows", lambda: maximum("NewFlowCount") > 0 and maximum("ProcessedBytes") > 0, 180)
    poll("the targets", lambda: maximum("HealthyHostCount", TargetGroup=group.rsplit(":", 1)[1]) == 2, 180)
