"""Load balancers and the replacement of instances in rehearsal mode."""

import collections
import contextlib
import http.client
import socket
import time

import pytest
from balancer_traffic import TARGET_PORTS, UPGRADE_REQUEST, Balancer, Response, ServerCertificate, Site, forward, steady_load
from beanstalk_lab import COMMAND, TWO_INSTANCES, BeanstalkLab, load, python_files
from ec2_lab import Lab, poll
from scaling_lab import Group

pytestmark = pytest.mark.uses("ec2", "ec2-autoscaling", "elasticbeanstalk", "elasticloadbalancing")

RARE_CHECKS = {"HealthCheckIntervalSeconds": 300}
FAST_CHECKS = {"HealthCheckIntervalSeconds": 5, "HealthCheckTimeoutSeconds": 2, "HealthyThresholdCount": 2}


@pytest.fixture(scope="module")
def account(rehearsal_module_account):
    return rehearsal_module_account


@pytest.fixture(scope="module")
def site(account):
    with Lab(account.client("ec2")) as lab:
        yield Site(lab, account.client("elbv2"), "ab")


@pytest.fixture(scope="module")
def closing(site):
    """A listener of its own for the requests that targets close."""
    return site.serve()[0]


def get(connection, path="/"):
    connection.request("GET", path)
    return Response(connection.getresponse())


def responds_to_a_close(listener):
    """By default, HAProxy closes the client's connection if a later request on it fails."""
    with contextlib.closing(listener.connect()) as connection:
        try:
            first, opened = get(connection).status, connection.sock
            return [first, get(connection, "/close").status, get(connection).status, connection.sock] == [200, 502, 200, opened]
        except (OSError, http.client.HTTPException):
            return False


@contextlib.contextmanager
def rehearsing(account, closing, *behaviours):
    """Waits until both nodes have applied each switch."""
    with account.rehearsal(*behaviours):
        poll("the mode to apply", lambda: all(responds_to_a_close(closing) for _ in range(4)))
        yield
    poll("the mode to end", lambda: not any(responds_to_a_close(closing) for _ in range(4)))


@contextlib.contextmanager
def refusing(instance):
    instance.sudo("systemctl stop web")
    try:
        yield
    finally:
        instance.sudo(f"systemctl start web; until curl -s localhost:{TARGET_PORTS[1]}; do sleep 0.1; done")


@pytest.mark.slow
def test_switching_fails_no_request(account, site, closing):
    web = site.serve()[0]
    with steady_load(web) as outcomes, contextlib.closing(web.connect()) as idle:
        with rehearsing(account, closing, "alb-dead-target", "alb-keep-alive"):
            assert get(idle).status == 200
        # The replaced process accepted this connection.
        assert get(idle).status == 200
    assert set(outcomes) == {200}, outcomes


def test_a_target_that_closes_idle_connections_causes_502(account, site, closing):
    web = site.serve()[0]
    with rehearsing(account, closing, "alb-keep-alive"), contextlib.closing(web.connect()) as connection:
        status = poll("an error", lambda: status if (status := get(connection, "/keep-alive/1").status) != 200 else None)
    assert status == 502


def test_a_dead_target_keeps_its_share_of_requests(account, site, closing):
    web = site.serve(**RARE_CHECKS)[0]
    with rehearsing(account, closing, "alb-dead-target"), contextlib.closing(web.connect()) as connection:
        with refusing(site.instances[0]):
            assert collections.Counter(get(connection).status for _ in range(40)) == {200: 20, 502: 20}


def test_a_lost_instance_is_replaced_only_after_the_drawn_delays(rehearsal_account):
    tags = [{"Key": "Name", "Value": "web", "PropagateAtLaunch": True}]
    with rehearsal_account.rehearsal("instance-replacement", scale=0.04, seed=7) as mode:
        group = Group(rehearsal_account.client, 1, Tags=tags)

        def delay(label):
            return poll(f"the delay of the {label}", lambda: [one for one in mode.delays() if one.resource == f"web ({label})"])[
                0
            ]

        def is_impaired():
            return (
                group.ec2.describe_instance_status(InstanceIds=[lost])["InstanceStatuses"][0]["InstanceStatus"]["Status"] != "ok"
            )

        (lost,) = group.wait_for_size(1)
        assert time.time() >= delay("boot").end_time and 0.8 <= delay("boot").seconds <= 1.6
        poll("the status check to pass", lambda: not is_impaired())
        rehearsal_account.faults.kill(f"instance:{lost}")
        poll("the status check to fail", is_impaired)
        assert time.time() >= delay("status check").end_time and 1.8 <= delay("status check").seconds <= 3
        group.wait_until("a substitute", lambda: set(group.states()) - {lost})
        assert time.time() >= delay("replacement").end_time and 4.8 <= delay("replacement").seconds <= 7.2


@pytest.mark.long
def test_switching_off_ends_the_delays_of_instances(rehearsal_account, account):
    with rehearsal_account.rehearsal("instance-replacement", scale=10) as mode:
        group = Group(rehearsal_account.client, 1)
        poll("a boot time", mode.delays)
        # Another account's instance overtakes it.
        with Lab(account.client("ec2")) as lab:
            lab.run_instances()[0].wait_for_state("running")
        assert list(group.states().values()) == ["Pending"]
    (lost,) = group.wait_for_size(1)
    with rehearsal_account.rehearsal("instance-replacement", scale=10):
        rehearsal_account.faults.kill(f"instance:{lost}")
        # Without the mode, the group acts after 10 s.
        killed = time.monotonic()
        while time.monotonic() < killed + 20:
            assert [one["InstanceId"] for one in group.serving()] == [lost]
            status = group.ec2.describe_instance_status(InstanceIds=[lost])["InstanceStatuses"][0]
            assert status["InstanceStatus"]["Status"] == "ok"
    group.wait_for_size(1, without=lost)


@pytest.mark.long
def test_only_health_checks_remove_and_restore_a_target(account, site, closing):
    web, group = site.serve(**FAST_CHECKS)
    with rehearsing(account, closing, "alb-dead-target"):
        with refusing(site.instances[0]):
            poll("a 502", lambda: web.status() == 502)
            site.wait_for_states(group, "healthy", "unhealthy")
            web.wait_for_status(200)
        site.wait_for_states(group, "healthy", "healthy")
        poll("both targets", lambda: len(web.targets()) == 2)


@pytest.mark.long
def test_a_target_that_drops_packets_gives_504_on_later_requests_too(account, site, closing):
    # The targets' security group doesn't admit this port. Without a healthy target, the load balancer fails open.
    blocked = site.balancer.listen(forward(site.create_group(site.instances, port=9000)))
    empty = site.balancer.listen(forward(site.create_group([])))
    with rehearsing(account, closing, "alb-dead-target"), contextlib.closing(blocked.connect()) as connection:
        empty.wait_for_status(503)
        poll("a 504", lambda: get(connection).status == 504)
        started = time.monotonic()
        assert get(connection).status == 504 and time.monotonic() - started >= 10


@pytest.mark.long
def test_https_websockets_and_a_patient_target_work(account, site, closing):
    balancer = Balancer(site, SecurityGroups=[site.balancer.group])
    timeout = [{"Key": "idle_timeout.timeout_seconds", "Value": "3"}]
    site.elb.modify_load_balancer_attributes(LoadBalancerArn=balancer.arn, Attributes=timeout)
    action = forward(site.create_group(site.instances))
    with rehearsing(account, closing, "alb-dead-target", "alb-keep-alive"):
        plain, secure = balancer.listen(action), balancer.listen(action, ServerCertificate(account.client("iam"), "shop.test"))
        secure.wait_for_status(200)
        for listener, protocol in ((plain, "http"), (secure, "https")):
            headers = listener.get(source="127.1.2.3").report["headers"]
            assert [headers[f"x-forwarded-{part}"] for part in ("proto", "port", "for")] == [
                protocol,
                str(listener.port),
                "127.1.2.3",
            ]
        with socket.create_connection((plain.address, plain.port), timeout=30) as connection, connection.makefile("rb") as lines:
            connection.sendall(UPGRADE_REQUEST)
            assert list(iter(lines.readline, b"\r\n"))[0].startswith(b"HTTP/1.1 101")
            connection.sendall(b"hello\n")
            assert lines.read() == b"HELLO\n"
        assert plain.status("/sleep/5") == 504
        statuses = []
        poll("200 responses", lambda: statuses.append(plain.status("/keep-alive/4")) or len(statuses) == 200)
        assert set(statuses) == {200}


@pytest.mark.long
@pytest.mark.parametrize("fault", ["kill", "cut"])
def test_connections_to_a_lost_node_go_silent(account, site, closing, fault):
    web = site.serve(**FAST_CHECKS)[0]

    def connect_to_zone_b():
        connection = web.connect()
        return connection if get(connection).report["peer"].startswith("10.20.2.") else connection.close()

    with rehearsing(account, closing, "alb-dead-target"):
        with contextlib.closing(poll("a connection to zone b", connect_to_zone_b)) as connection:
            # A closed connection would be readable at once, and one that a proxy holds would acknowledge the probes.
            connection.sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
            for option in (socket.TCP_KEEPIDLE, socket.TCP_KEEPINTVL, socket.TCP_KEEPCNT):
                connection.sock.setsockopt(socket.IPPROTO_TCP, option, 2)
            connection.sock.settimeout(50)
            with account.faults.inject(fault, "compute-node-b1"):
                with pytest.raises(TimeoutError, match="Errno 110"):
                    connection.sock.recv(1)
                web.wait_for_status(200)
        poll("both targets", lambda: all(web.status() == 200 for _ in range(12)) and len(web.targets()) == 2)


@pytest.mark.long
def test_a_restart_of_the_compute_node_keeps_the_mode_and_silences_nothing(account, site, closing):
    web = site.serve()[0]
    with rehearsing(account, closing, "alb-dead-target", "alb-keep-alive"):
        with steady_load(web) as outcomes:
            account.faults.kill_node("compute-node-b1").end()
            poll("both nodes", lambda: len({web.get().report["peer"] for _ in range(4)}) == 2)
        assert set(outcomes) == {200}, outcomes
        assert all(responds_to_a_close(closing) for _ in range(4))


@pytest.mark.long
def test_a_beanstalk_deployment_fails_no_request(rehearsal_account):
    lab = BeanstalkLab(rehearsal_account.client)
    with rehearsal_account.rehearsal("alb-dead-target", "alb-keep-alive", "instance-replacement", scale=0.1):
        environment = lab.create(
            python_files("first"), TWO_INSTANCES | {COMMAND: {"DeploymentPolicy": "RollingWithAdditionalBatch"}}
        )
        environment.wait_for_health("Ok")
        with load(environment.address) as counts:
            assert environment.update(VersionLabel=lab.version(python_files("second"))) == []
        assert set(counts) == {"first", "second"}, counts
        lab.close()
