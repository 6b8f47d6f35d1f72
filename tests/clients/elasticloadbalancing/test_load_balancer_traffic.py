"""What a load balancer does with requests."""

import collections
import concurrent.futures
import datetime
import json
import os
import re
import signal
import socket
import ssl

import pytest
from balancer_traffic import (
    TARGET_PORTS,
    UPGRADE_REQUEST,
    Balancer,
    Listener,
    ServerCertificate,
    Site,
    fixed,
    forward,
    steady_load,
)
from ec2_lab import Lab, poll, tcp_rule
from ec2_networks import Network, group_rule
from own_region import OwnRegion

pytestmark = pytest.mark.uses("cloudwatch", "ec2")

FAST_CHECKS = {"HealthCheckIntervalSeconds": 5, "HealthCheckTimeoutSeconds": 2, "HealthyThresholdCount": 2}
PORT, OTHER_PORT = TARGET_PORTS


@pytest.fixture(scope="module")
def site(lab, session):
    return Site(lab, session.client("elbv2"), "ab")


@pytest.fixture(scope="module")
def web(site):
    return site.serve()[0]


def path(*values):
    return {"Field": "path-pattern", "Values": list(values)}


def header(header_name, *values):
    return {"Field": "http-header", "HttpHeaderConfig": {"HttpHeaderName": header_name, "Values": list(values)}}


def query(**pair):
    return {"Field": "query-string", "QueryStringConfig": {"Values": [pair]}}


def redirect(**config):
    return {"Type": "redirect", "RedirectConfig": {"StatusCode": "HTTP_301", **config}}


def wait_for_rules(listener):
    """Rules take effect in the order of their creation."""
    listener.add_rule(fixed("", 418), path("/last"))
    listener.wait_for_status(418, "/last")


def curl(instance, address, port):
    """The body, or None if the connection fails."""
    result = instance.ssh(f"curl -sf --connect-timeout 1 --max-time 20 http://{address}:{port}/")
    return result.stdout if result.returncode == 0 else None


@pytest.mark.smoke("elbv2")
def test_every_node_reaches_every_target_and_names_the_client(site, web):
    reports = [web.get().report for _ in range(12)]
    assert len({(report["peer"], *report["target"]) for report in reports}) == 4
    assert {tuple(report["target"]) for report in reports} == {(address, PORT) for address in site.addresses}
    headers = web.get(headers={"X-Forwarded-For": "198.51.100.7", "X-Forwarded-Proto": "https"}, source="127.1.2.3").report[
        "headers"
    ]
    assert headers["x-forwarded-for"] == "198.51.100.7, 127.1.2.3"
    assert (headers["x-forwarded-proto"], headers["x-forwarded-port"]) == ("http", str(web.port))
    assert re.fullmatch("Root=1-[0-9a-f]{8}-[0-9a-f]{24}", headers["x-amzn-trace-id"])
    trace = web.get(headers={"X-Amzn-Trace-Id": "Self=old;Root=given"}).report["headers"]["x-amzn-trace-id"]
    assert re.fullmatch("Self=1-[0-9a-f-]{33};Root=given", trace)


def handshake(listener, context, host=None):
    """The version of TLS, or None if the handshake fails."""
    try:
        with socket.create_connection((listener.address, listener.port), timeout=30) as plain:
            with context.wrap_socket(plain, server_hostname=host) as connection:
                return connection.version()
    except OSError:
        return None


def test_an_https_listener_terminates_tls(site, session):
    iam, balancer = session.client("iam"), Balancer(site, SecurityGroups=[site.balancer.group])
    default, other = ServerCertificate(iam, "default.test"), ServerCertificate(iam, "other.test")
    try:
        secure = balancer.listen(forward(site.create_group(site.instances)), default)
        plain = balancer.listen(redirect(Protocol="HTTPS", Port=str(secure.port)))
        secure.add_rule(redirect(Path="/new"), path("/old"))
        secure.wait_for_status(301, "/old")
        secure.wait_for_status(200)
        headers = secure.get(headers={"X-Forwarded-Proto": "http"}, source="127.1.2.3").report["headers"]
        assert [headers[f"x-forwarded-{part}"] for part in ("proto", "port", "for")] == ["https", str(secure.port), "127.1.2.3"]
        url = f"https://{secure.address}:{secure.port}"
        assert [listener.get("/old").headers["Location"] for listener in (plain, secure)] == [f"{url}/old", f"{url}/new"]
        assert (
            json.loads(site.instances[0].ssh(f"curl -sfk --max-time 20 {url}/").stdout)["headers"]["x-forwarded-proto"] == "https"
        )
        assert handshake(secure, default.client_context()) == "TLSv1.2"

        site.elb.modify_listener(ListenerArn=secure.arn, SslPolicy="ELBSecurityPolicy-TLS13-1-3-2021-06")
        site.elb.add_listener_certificates(ListenerArn=secure.arn, **other.members)
        poll("the other certificate", lambda: all(handshake(secure, other.client_context(), "other.test") for _ in range(6)))
        context = default.client_context()
        assert handshake(secure, context, "unknown.test") == "TLSv1.3"
        context.maximum_version = ssl.TLSVersion.TLSv1_2
        assert handshake(secure, context) is None
    finally:
        site.elb.delete_load_balancer(LoadBalancerArn=balancer.arn)
        for uploaded in (default, other):
            iam.delete_server_certificate(ServerCertificateName=uploaded.name)


def test_a_client_cannot_name_another_source(web):
    with socket.create_connection((web.address, web.port), timeout=30) as connection:
        connection.sendall(f"PROXY TCP4 198.51.100.7 {web.address} 1 {web.port}\r\nGET / HTTP/1.0\r\n\r\n".encode())
        assert connection.recv(12) == b"HTTP/1.1 400"


def test_a_websocket_passes(web):
    with socket.create_connection((web.address, web.port), timeout=30) as connection, connection.makefile("rb") as lines:
        connection.sendall(UPGRADE_REQUEST)
        assert list(iter(lines.readline, b"\r\n"))[0].startswith(b"HTTP/1.1 101")
        connection.sendall(b"hello\n")
        assert lines.readline() == b"HELLO\n"


@pytest.mark.smoke
def test_the_first_rule_that_matches_applies(site):
    listener = site.balancer.listen(fixed("default"))
    method = {"Field": "http-request-method", "HttpRequestMethodConfig": {"Values": ["PUT"]}}
    listener.add_rule(fixed("both"), path("/api/*"), method)
    listener.add_rule(fixed("path"), path("/api/*", "/v?.js"))
    listener.add_rule(fixed("host"), {"Field": "host-header", "Values": ["*.example.com"]})
    listener.add_rule(fixed("header"), header("X-Team", "*red*"))
    listener.add_rule(fixed("query"), query(Key="v", Value="2*"))
    listener.add_rule(fixed("source"), {"Field": "source-ip", "SourceIpConfig": {"Values": ["127.1.2.0/24"]}})
    listener.add_rule(redirect(Protocol="HTTPS", Port="443", Path="/new/#{path}"), path("/old*"))
    wait_for_rules(listener)
    for expected, request in [
        ("both", {"path": "/api/a", "method": "PUT"}),
        ("path", {"path": "/api/a/b?v=2"}),
        ("path", {"path": "/v1.js"}),
        ("default", {"path": "/v1xjs"}),
        ("default", {"path": "/API/a"}),
        ("host", {"headers": {"Host": "WWW.example.com:81"}}),
        ("default", {"headers": {"Host": "example.com"}}),
        ("header", {"headers": {"x-team": "blue, RED"}}),
        ("default", {"headers": {"X-Team": "blue", "X-Other": "red"}}),
        ("query", {"path": "/?a=1&V=2.1"}),
        ("default", {"path": "/?av=2&v=12"}),
        ("source", {"source": "127.1.2.3"}),
    ]:
        assert listener.get(**request).body.decode() == expected, request
    for suffix in ("/old", "/old/a?b=c"):
        response = listener.get(suffix)
        assert (response.status, response.headers["Location"]) == (301, f"https://{listener.address}:443/new{suffix}")


def test_another_spelling_of_a_path_evades_no_rule(site):
    listener = site.balancer.listen(fixed("default"))
    listener.add_rule(fixed("closed"), path("/admin*"))
    wait_for_rules(listener)
    for spelling in ("/%61dmin", "/x/../admin", "/./admin/a", "/x/%2e%2e/admin", "/../admin"):
        assert listener.get(spelling).body == b"closed", spelling
    assert listener.get("/x/admin/100%").body == b"default"


def test_text_in_rules_stays_text(site):
    body = "if \"${HOME}\" '$PATH' %[src] %ci #\\x41\\\n  bind :7099\r\n\té"
    listener = site.balancer.listen(fixed(body))
    value = "a'b\" $HOME #%[src] (x|y)+ \\d"
    listener.add_rule(fixed("header"), header("X-$'#%", value))
    listener.add_rule(fixed("path"), path("/$a+'\"."))
    listener.add_rule(redirect(Host="example.com", Query="a=%[src]&b=$HOME'"), path("/away"))
    wait_for_rules(listener)
    assert listener.get().body.decode() == body
    assert listener.get(headers={"X-$'#%": value}).body == b"header"
    assert listener.get(headers={"X-$'#%": value.replace("(x|y)+", "x")}).body.decode() == body
    assert [listener.get(one).body == b"path" for one in ("/$a+'\".", "/$aa'\"x")] == [True, False]
    assert listener.get("/away").headers["Location"] == f"http://example.com:{listener.port}/away?a=%[src]&b=$HOME'"


def test_weights_divide_requests_and_a_cookie_keeps_a_client_with_its_target(site):
    sticky, other = site.create_group([]), site.create_group(site.instances[:1], OTHER_PORT)
    site.set_attributes(sticky, {"stickiness.enabled": "true"})
    listener = site.balancer.listen(forward(sticky))
    for route, weights in (("/mixed", (1, 1)), ("/other", (0, 1))):
        groups = [{"TargetGroupArn": group, "Weight": weight} for group, weight in zip((sticky, other), weights, strict=True)]
        listener.add_rule({"Type": "forward", "ForwardConfig": {"TargetGroups": groups}}, path(route))
    wait_for_rules(listener)
    assert listener.status() == 503
    site.elb.register_targets(TargetGroupArn=sticky, Targets=[{"Id": instance.id} for instance in site.instances])
    site.wait_for_states(sticky, "healthy", "healthy")
    site.wait_for_states(other, "healthy")
    assert {port for _, port in listener.targets("/mixed", 40)} == {PORT, OTHER_PORT}
    assert listener.targets("/other") == {(site.addresses[0], OTHER_PORT)}
    assert len(listener.targets()) == 2
    first = listener.get()
    cookie = {"Cookie": first.headers["Set-Cookie"].split(";")[0]}
    assert cookie["Cookie"].startswith("AWSALB=")
    assert {listener.get(headers=cookie).target for _ in range(8)} == {first.target}


@pytest.mark.long
def test_unhealthy_targets_get_requests_only_if_none_is_healthy(site):
    first, second = site.instances
    wrong_status = site.create_group([first], HealthCheckPath="/status/404", **FAST_CHECKS)
    refusing = site.create_group([first], 7099, **FAST_CHECKS)
    site.elb.register_targets(TargetGroupArn=refusing, Targets=[{"Id": second.id, "Port": PORT}])
    blocked = site.create_group([first], 7100, **FAST_CHECKS)
    listener = site.balancer.listen(forward(wrong_status))
    listener.add_rule(forward(refusing), path("/refusing"))
    listener.add_rule(forward(blocked), path("/blocked"))
    for group, reason in ((wrong_status, "ResponseCodeMismatch"), (refusing, "FailedHealthChecks"), (blocked, "Timeout")):
        poll(reason, lambda group=group, reason=reason: site.health(group)[first.id].get("Reason") == f"Target.{reason}")
    listener.wait_for_status(200)
    assert listener.targets("/refusing") == {(site.addresses[1], PORT)}


def test_changes_of_targets_and_rules_fail_no_request(site):
    listener, group = site.serve()
    with steady_load(listener) as outcomes:
        for instance, address in zip(site.instances, site.addresses, strict=True):
            targets = {"TargetGroupArn": group, "Targets": [{"Id": instance.id}]}
            site.elb.deregister_targets(**targets)
            site.wait_for_states(group, "healthy")
            assert (address, PORT) not in listener.targets()
            site.elb.register_targets(**targets)
            site.wait_for_states(group, "healthy", "healthy")
        wait_for_rules(listener)
        count = outcomes[200]
        poll("more requests", lambda: outcomes[200] > count + 50)
    assert set(outcomes) == {200}, outcomes


def test_security_groups_decide_who_reaches_a_name(site, web):
    client = site.instances[0]
    internal = Balancer(site, Scheme="internal")
    listener = internal.listen(fixed("internal"))
    from_machine = tcp_rule(listener.port, "127.1.2.0/24")
    site.vpc.allow(internal.group, from_machine)
    listener.wait_for_status(200, source="127.1.2.3")
    assert listener.status() is None
    assert curl(client, internal.address, listener.port) is None
    site.vpc.allow(internal.group, group_rule(listener.port, site.target_group))
    assert poll("the instance to connect", lambda: curl(client, internal.address, listener.port)) == "internal"
    site.vpc.revoke(internal.group, from_machine)
    listener.wait_for_status(None, source="127.1.2.3")

    nodes = {web.get().report["peer"] for _ in range(4)}
    for address in (web.address, *nodes):
        assert json.loads(curl(client, address, web.port))["headers"]["x-forwarded-for"] == site.addresses[0]


@pytest.mark.long
def test_another_vpc_reaches_only_an_internet_facing_load_balancer(site, web):
    other = Network(site.lab)
    stranger = other.run_server(other.create_subnet(1, "c"), other.create_group(), "10.20.1.10")
    internal = Balancer(site, Scheme="internal")
    listener = internal.listen(fixed("internal"))
    site.vpc.allow(internal.group, tcp_rule(listener.port))
    listener.wait_for_status(200)
    assert json.loads(curl(stranger, web.address, web.port))["headers"]["x-forwarded-for"] == stranger.public_address
    assert curl(stranger, internal.address, listener.port) is None


@pytest.mark.long
def test_failures_of_targets_have_the_statuses_of_aws(site):
    refusing, blocked = (site.create_group(site.instances[:1], port, **FAST_CHECKS) for port in (7099, 7100))
    balancer = Balancer(site)
    listener = balancer.listen(forward(site.create_group(site.instances)))
    listener.add_rule(forward(refusing), path("/refusing"))
    listener.add_rule(forward(blocked), path("/blocked"))
    site.vpc.allow(balancer.group, tcp_rule(listener.port))
    site.vpc.allow(site.target_group, {**group_rule(PORT, balancer.group), "ToPort": 7099})
    attributes = [{"Key": "idle_timeout.timeout_seconds", "Value": "10"}]
    site.elb.modify_load_balancer_attributes(LoadBalancerArn=balancer.arn, Attributes=attributes)
    for group in (refusing, blocked):
        site.wait_for_states(group, "unhealthy")
    with concurrent.futures.ThreadPoolExecutor() as pool:
        assert list(pool.map(listener.status, ("/refusing", "/blocked", "/sleep/20"))) == [502, 504, 504]


@pytest.mark.long
def test_a_target_leaves_and_returns_by_its_checks_and_drains_its_requests(site):
    listener, group = site.serve(**FAST_CHECKS)
    sick, well = site.instances
    sick.run("touch /tmp/sick")
    try:
        site.wait_for_states(group, "healthy", "unhealthy")
        poll("the target to leave", lambda: listener.targets() == {(site.addresses[1], PORT)})
    finally:
        sick.run("rm /tmp/sick")
    with socket.create_connection((listener.address, listener.port), timeout=30) as connection:
        connection.sendall(UPGRADE_REQUEST)
        assert connection.recv(1000).startswith(b"HTTP/1.1 101")
        site.elb.deregister_targets(TargetGroupArn=group, Targets=[{"Id": well.id}])
        site.wait_for_states(group, "healthy", "draining")
        connection.sendall(b"still open\n")
        assert connection.recv(1000) == b"STILL OPEN\n"
    site.wait_for_states(group, "healthy")


@pytest.mark.long
def test_metrics_count_requests_by_group_and_status(site, session):
    listener, group = site.serve()
    dimensions = {"LoadBalancer": site.balancer.arn.split("/", 1)[1], "TargetGroup": group.rsplit(":", 1)[1]}
    assert [listener.status("/status/404") for _ in range(7)] == [404] * 7

    def total(metric, *names, statistic="Sum"):
        now = datetime.datetime.now(datetime.UTC)
        points = session.client("cloudwatch").get_metric_statistics(
            Namespace="AWS/ApplicationELB",
            MetricName=metric,
            Dimensions=[{"Name": one, "Value": dimensions[one]} for one in names or dimensions],
            StartTime=now - datetime.timedelta(minutes=10),
            EndTime=now + datetime.timedelta(minutes=1),
            Period=60,
            Statistics=[statistic],
        )["Datapoints"]
        return sum(point[statistic] for point in points)

    poll("the metrics", lambda: total("HTTPCode_Target_4XX_Count") == 7)
    requests = total("RequestCount")
    assert requests == 7 + total("HTTPCode_Target_2XX_Count")
    assert total("RequestCountPerTarget", "TargetGroup") >= requests / 2
    assert total("TargetResponseTime", statistic="Maximum") > 0
    for metric in ("ProcessedBytes", "NewConnectionCount", "ActiveConnectionCount"):
        assert total(metric, "LoadBalancer") > 0


@pytest.mark.long
class TestFaults:
    @pytest.fixture(scope="class")
    def region(self):
        region = OwnRegion()
        try:
            region.up()
            yield region
        finally:
            region.remove()

    @pytest.fixture(scope="class")
    def site(self, region):
        return Site(Lab(region.client("ec2")), region.client("elbv2"), "abc")

    @pytest.fixture(scope="class")
    def web(self, site):
        """Its checks are too rare to notice a fault."""
        return site.serve(HealthCheckIntervalSeconds=300)[0]

    @staticmethod
    def run_directory(region, zone):
        return region.root / region.name / f"hosts/compute-node-{zone}1/run"

    def proxies(self, region, zone):
        return {int(file.read_text().split()[0]) for file in self.run_directory(region, zone).glob("balancers/*/*.pid")}

    @staticmethod
    def wait_for_zones(listener, *numbers):
        """Until requests pass through the nodes and reach the targets of exactly these subnets."""

        def zones():
            try:
                responses = [listener.get() for _ in range(18)]
            except OSError:
                return None
            if any(response.status != 200 for response in responses):
                return None
            addresses = [(response.report["peer"], response.target[0]) for response in responses]
            return [{int(address.split(".")[2]) for address in column} for column in zip(*addresses, strict=True)]

        poll(f"traffic in the subnets {numbers}", lambda: zones() == [set(numbers)] * 2, 60)

    def test_a_restart_of_the_compute_node_fails_no_request(self, region, web):
        self.wait_for_zones(web, 1, 2, 3)
        proxies = poll("one HAProxy", lambda: pids if len(pids := self.proxies(region, "b")) == 1 else None)
        pid_file = self.run_directory(region, "b") / "node.pid"
        before = pid_file.read_text()
        with steady_load(web) as outcomes:
            os.kill(int(before.split()[0]), signal.SIGKILL)
            poll("a new node", lambda: pid_file.read_text() != before)
            self.wait_for_zones(web, 1, 2, 3)
        assert set(outcomes) == {200}, outcomes
        assert self.proxies(region, "b") == proxies

    def test_a_dead_haproxy_is_replaced(self, region, web):
        (pid,) = self.proxies(region, "a")
        os.kill(pid, signal.SIGKILL)
        self.wait_for_zones(web, 1, 2, 3)

    @pytest.mark.parametrize(("fault", "repair"), [("pause", "resume"), ("cut", "heal"), ("kill", "start")])
    def test_requests_avoid_a_failed_zone(self, region, web, fault, repair):
        region.chaos(fault, "az-c")
        try:
            self.wait_for_zones(web, 1, 2)
            assert collections.Counter(web.status() for _ in range(30)) == {200: 30}
        finally:
            region.chaos(repair, "az-c")
        self.wait_for_zones(web, 1, 2, 3)

    def test_names_work_without_control_nodes(self, region, web):
        hosts = [f"control-node-{zone}1" for zone in "abc"]
        for host in hosts:
            region.chaos("kill", host)
        try:
            self.wait_for_zones(web, 1, 2, 3)
        finally:
            region.up()

    def test_port_80_or_its_fallback_is_served_and_deletion_leaves_nothing(self, region, site):
        listener = Listener(site.balancer, 80, fixed("80"))

        def is_served(port):
            listener.port = port
            return listener.status() == 200

        poll("port 80 or 8080", lambda: is_served(8080) or is_served(80))
        pids = set().union(*(self.proxies(region, zone) for zone in "abc"))
        site.elb.delete_load_balancer(LoadBalancerArn=site.balancer.arn)
        poll("the files to go", lambda: not any(list(self.run_directory(region, zone).glob("balancers/*")) for zone in "abc"))
        poll("the processes to exit", lambda: not any(os.path.exists(f"/proc/{pid}") for pid in pids))
