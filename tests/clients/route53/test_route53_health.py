"""Health checks probe real servers, and names fail over by them."""

import contextlib
import ssl
import time
import tomllib

import pytest
from account_contents import region_folder
from calls import outcome, until
from cryptography.hazmat.primitives.asymmetric import ec
from ec2_lab import TIMEOUT_S, Lab, poll
from identities import name
from identity_provider import certificate, pem, private_pem
from own_region import OwnRegion
from route53_lab import PRIMARY, SECONDARY, Route53, web_server

pytestmark = pytest.mark.uses("cloudwatch", "ec2", "elasticloadbalancing")

LOCAL = "127.0.0.1"
MAIN, SPARE = "192.0.2.1", "192.0.2.2"
PORT = 7153


@pytest.fixture
def route53(session):
    with contextlib.closing(Route53(session.client("route53"))) as route53:
        yield route53


@pytest.fixture
def tls(tmp_path):
    key, context = ec.generate_private_key(ec.SECP256R1()), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    (tmp_path / "server.pem").write_bytes(pem(certificate("other.test", key, address=LOCAL)) + private_pem(key))
    context.load_cert_chain(tmp_path / "server.pem")
    return context


def failover(zone, label, check_id, primary=MAIN, secondary=SPARE):
    return zone.record(label, "A", primary, HealthCheckId=check_id, **PRIMARY), zone.record(label, "A", secondary, **SECONDARY)


def test_each_type_of_health_check_decides_a_failover(route53, tls):
    zone, server_names = route53.zone(), []
    zone.create(zone.record("server", "A", LOCAL))
    tls.sni_callback = lambda _, sent, __: server_names.append(sent)
    with web_server() as (port, requests), web_server(tls=tls) as (tls_port, _):
        plain, named = {"IPAddress": LOCAL, "Port": port}, {"FullyQualifiedDomainName": f"server.{zone.domain}"}
        match = {"ResourcePath": "/200/all-is-well"}
        healthy = {
            "tcp": route53.check("TCP", **plain),
            "redirect": route53.check("HTTP", **named, Port=port, ResourcePath="302/"),
            "match": route53.check("HTTPS_STR_MATCH", **named, Port=tls_port, **match, SearchString="well"),
        }
        unhealthy = {
            "status": route53.check("HTTP", **plain, ResourcePath="/500/"),
            "mismatch": route53.check("HTTP_STR_MATCH", **plain, **match, SearchString="ill!"),
            "handshake": route53.check("HTTPS", IPAddress=LOCAL, Port=port),
            "unresolved": route53.check("TCP", FullyQualifiedDomainName=f"gone.{zone.domain}", Port=port),
            "inverted": route53.check("TCP", **plain, Inverted=True),
        }
        children = [healthy["tcp"], unhealthy["status"]]
        healthy["any"] = route53.check("CALCULATED", ChildHealthChecks=children, HealthThreshold=1)
        healthy["disabled"] = route53.check("HTTP", **plain, ResourcePath="/500/disabled", Disabled=True)
        unhealthy["all"] = route53.check("CALCULATED", ChildHealthChecks=children, HealthThreshold=2)
        zone.create(*(one for label, check_id in (healthy | unhealthy).items() for one in failover(zone, label, check_id)))
        for label, text in [("tcp", "Success"), ("redirect", "Success: HTTP Status Code 302"), ("match", "Success")]:
            route53.wait_for_status(healthy[label], text)
        for label, text in [("status", "Code 500"), ("mismatch", "not found"), ("handshake", "TLS"), ("unresolved", "DNS")]:
            route53.wait_for_status(unhealthy[label], text)
        for labels, address in [(unhealthy, SPARE), (healthy, MAIN)]:
            for label in labels:
                zone.wait_for(label, [address])
        assert f"server.{zone.domain}:{port}/302/" in requests and f"{LOCAL}:{port}/500/disabled" not in requests
        assert set(server_names) == {f"server.{zone.domain}"}

        route53.client.update_health_check(HealthCheckId=unhealthy["status"], ResourcePath="/200/")
        zone.wait_for("all", [MAIN])
        failure = route53.client.get_health_check_last_failure_reason(HealthCheckId=unhealthy["status"])
        assert failure["HealthCheckObservations"][0]["StatusReport"]["Status"].startswith("Failure: HTTP Status Code 500")
        assert outcome(route53.client.delete_health_check, HealthCheckId=healthy["tcp"]) == "HealthCheckInUse"
        route53.client.delete_health_check(HealthCheckId=unhealthy["mismatch"])
        zone.wait_for("mismatch", [MAIN])


def test_a_health_check_follows_an_alarm(route53, session):
    cloudwatch, alarm, zone = session.client("cloudwatch"), name("alarm"), route53.zone()
    cloudwatch.put_metric_alarm(
        AlarmName=alarm, Namespace=alarm, MetricName="Errors", Statistic="Sum", Period=60, EvaluationPeriods=1, Threshold=1,
        ComparisonOperator="GreaterThanThreshold", TreatMissingData="ignore")
    identifier = {"Region": "us-east-1", "Name": alarm}
    check_id = route53.check("CLOUDWATCH_METRIC", AlarmIdentifier=identifier, InsufficientDataHealthStatus="Unhealthy")
    zone.create(*failover(zone, "www", check_id))
    zone.wait_for("www", [SPARE])
    for state, address in [("OK", MAIN), ("ALARM", SPARE)]:
        cloudwatch.set_alarm_state(AlarmName=alarm, StateValue=state, StateReason="test")
        zone.wait_for("www", [address])
    cloudwatch.delete_alarms(AlarmNames=[alarm])


@pytest.mark.long
def test_statuses_are_published_at_the_end_of_each_minute(route53, session):
    with web_server() as (port, _):
        good, bad = (route53.check("HTTP", IPAddress=LOCAL, Port=port, ResourcePath=f"/{status}/") for status in (200, 500))
        parent = route53.check("CALCULATED", ChildHealthChecks=[good, bad], HealthThreshold=1)
        cloudwatch, start = session.client("cloudwatch"), time.time() - 120

        def minimum(check_id, metric):
            points = cloudwatch.get_metric_statistics(
                Namespace="AWS/Route53", MetricName=metric, Dimensions=[{"Name": "HealthCheckId", "Value": check_id}],
                StartTime=start, EndTime=start + 600, Period=60, Statistics=["Minimum"])["Datapoints"]
            return min((point["Minimum"] for point in points), default=None)

        metrics = [(bad, "HealthCheckStatus"), (good, "HealthCheckPercentageHealthy"), (parent, "ChildHealthCheckHealthyCount")]
        poll("the metrics", lambda: [minimum(*metric) for metric in metrics] == [0, 100, 1], 300)


def test_settings_are_checked_and_versioned(route53):
    client, unused = route53.client, {"FullyQualifiedDomainName": "www.shop.test", "Disabled": True}
    request = {"CallerReference": name("check"), "HealthCheckConfig": {"Type": "HTTPS", "ResourcePath": "/a", **unused}}
    check = client.create_health_check(**request)["HealthCheck"]
    route53.check_ids.append(check["Id"])
    defaults = {"Port": 443, "RequestInterval": 30, "FailureThreshold": 3, "EnableSNI": True, "Inverted": False}
    assert check["HealthCheckConfig"] == request["HealthCheckConfig"] | defaults | {"MeasureLatency": False}
    assert client.create_health_check(**request)["HealthCheck"] == check
    updated = client.update_health_check(HealthCheckId=check["Id"], HealthCheckVersion=1, ResetElements=["ResourcePath"])
    assert updated["HealthCheck"]["HealthCheckVersion"] == 2 and "ResourcePath" not in updated["HealthCheck"]["HealthCheckConfig"]
    assert updated["HealthCheck"] in client.list_health_checks()["HealthChecks"]
    assert outcome(client.create_health_check, **request) == "HealthCheckAlreadyExists"
    assert outcome(client.update_health_check, HealthCheckId=check["Id"], HealthCheckVersion=1) == "HealthCheckVersionMismatch"
    for check_type, config in [
        ("TCP", unused),
        ("HTTP", {"Disabled": True}),
        ("HTTP_STR_MATCH", unused),
        ("HTTP", unused | {"SearchString": "a"}),
        ("HTTP", unused | {"RequestInterval": 20}),
        ("HTTP", unused | {"ResourcePath": "/a b\r\nHost: c"}),
        ("CALCULATED", {"ChildHealthChecks": ["gone"]}),
        ("RECOVERY_CONTROL", {}),
    ]:
        assert outcome(route53.check, check_type=check_type, **config) == "InvalidInput", config


def test_a_host_of_the_region_is_never_probed(route53):
    host = tomllib.loads((region_folder() / "hosts/control-node-a1/node.toml").read_text())["address"]
    zone = route53.zone()
    zone.create(zone.record("host", "A", host))
    with web_server(host) as (port, requests):
        settings = {"Port": port, "ResourcePath": "/200/"}
        assert outcome(route53.check, check_type="HTTP", IPAddress=host, **settings) == "InvalidInput"
        route53.wait_for_status(route53.check("HTTP", FullyQualifiedDomainName=f"host.{zone.domain}", **settings), "forbidden")
        assert requests == []


def serve(instance, text):
    instance.sudo(f"echo {text} >/srv/index.html; systemd-run --unit web python3 -m http.server {PORT} --directory /srv")


def wait_for_address(instance, domain_name, address):
    command = f"getent ahostsv4 {domain_name}. | cut -d' ' -f1 | sort -u"
    until(lambda: instance.ssh(command).stdout.split(), lambda found: found == [address], TIMEOUT_S)


def wait_for_page(instance, domain_name, text):
    command = f"curl --silent --noproxy '*' --max-time 5 http://{domain_name}:{PORT}/"
    until(lambda: instance.ssh(command).stdout.strip(), lambda page: page == text, TIMEOUT_S)


def create_balancer(session, lab, instance, group_id):
    elb, vpc_id = session.client("elbv2"), instance.describe()["VpcId"]
    subnets = lab.ec2.describe_subnets(Filters=[{"Name": "default-for-az", "Values": ["true"]}])["Subnets"]
    check = {"HealthCheckIntervalSeconds": 5, "HealthCheckTimeoutSeconds": 4}
    check |= {"UnhealthyThresholdCount": 2, "HealthyThresholdCount": 2}
    [group] = elb.create_target_group(Name=name("web"), Protocol="HTTP", Port=PORT, VpcId=vpc_id, **check)["TargetGroups"]
    lab.defer(elb.delete_target_group, TargetGroupArn=group["TargetGroupArn"])
    elb.register_targets(TargetGroupArn=group["TargetGroupArn"], Targets=[{"Id": instance.id}])
    placement = {"Subnets": [subnet["SubnetId"] for subnet in subnets], "SecurityGroups": [group_id]}
    [balancer] = elb.create_load_balancer(Name=name("web"), **placement)["LoadBalancers"]
    lab.defer(elb.delete_load_balancer, LoadBalancerArn=balancer["LoadBalancerArn"])
    forward = [{"Type": "forward", "TargetGroupArn": group["TargetGroupArn"]}]
    elb.create_listener(LoadBalancerArn=balancer["LoadBalancerArn"], Protocol="HTTP", Port=PORT, DefaultActions=forward)
    return balancer


def test_private_names_resolve_in_their_vpc_and_fail_over_when_their_server_stops(route53, session, lab, account):
    group_id = lab.create_group(22, PORT)
    server = lab.launch(SecurityGroupIds=[group_id])
    serve(server, "hello")
    balancer, description = create_balancer(session, lab, server, group_id), server.describe()
    public = route53.zone()
    public.create(public.record("www", "A", "192.0.2.9"), public.record("outside", "A", "192.0.2.9"))
    wait_for_address(server, f"www.{public.domain}", "192.0.2.9")

    zone = route53.zone(public.domain, description["VpcId"])
    check_id = route53.check("HTTP_STR_MATCH", IPAddress=server.public_address, Port=PORT, SearchString="hello")
    zone.create(
        *failover(zone, "www", check_id, server.private_address),
        zone.alias("shop", f"dualstack.{balancer['DNSName']}", balancer["CanonicalHostedZoneId"], **PRIMARY),
        zone.record("shop", "A", SPARE, **SECONDARY),
        zone.record("balancer", "CNAME", balancer["DNSName"]),
        zone.record("host", "CNAME", description["PrivateDnsName"]),
        zone.record("queues", "CNAME", f"sqs-{account}.us-east-1.breakwater.internal"),
    )
    route53.wait_for_status(check_id, "Success")
    for label, address in [("www", server.private_address), ("shop", balancer["DNSName"]), ("queues", "169.254.169.251")]:
        wait_for_address(server, f"{label}.{zone.domain}", address)
    for label in ("balancer", "host"):
        wait_for_page(server, f"{label}.{zone.domain}", "hello")
    # A private zone hides all of the public one, but only in its VPCs.
    assert server.ssh(f"getent ahostsv4 outside.{zone.domain}.").returncode == 2
    assert public.resolve("www") == ["192.0.2.9"]

    server.sudo("systemctl stop web")
    for label in ("www", "shop"):
        wait_for_address(server, f"{label}.{zone.domain}", SPARE)


@pytest.mark.long
def test_a_private_name_fails_over_when_the_zone_of_its_server_and_of_the_checker_dies():
    region = OwnRegion()
    try:
        region.up()
        route53, lost = Route53(region.client("route53")), region.meta_leader()[-2]
        other = "b" if lost == "a" else "a"
        with Lab(region.client("ec2")) as lab:
            groups = {"SecurityGroupIds": [lab.create_group(22, PORT)]}
            main, spare = (lab.launch(f"us-east-1{letter}", **groups) for letter in (lost, other))
            serve(main, "main")
            serve(spare, "spare")
            zone, public = route53.zone(vpc_id=main.describe()["VpcId"]), route53.zone()
            check_id = route53.check("HTTP", IPAddress=main.public_address, Port=PORT)
            zone.create(*failover(zone, "www", check_id, main.private_address, spare.private_address))
            public.create(*failover(public, "www", check_id))
            route53.wait_for_status(check_id, "Success")
            wait_for_page(spare, f"www.{zone.domain}", "main")

            region.chaos("kill", f"az-{lost}")
            wait_for_page(spare, f"www.{zone.domain}", "spare")
            public.wait_for("www", [SPARE])

            # Without a quorum, both resolvers keep their answers.
            region.chaos("kill", f"control-node-{other}1")
            wait_for_page(spare, f"www.{zone.domain}", "spare")
            assert public.resolve("www") == [SPARE]
            for target in (f"control-node-{other}1", f"az-{lost}"):
                region.chaos("start", target)
            region.wait_whole()
    finally:
        region.remove()
