"""Classic load balancers: their API, their traffic, and Auto Scaling groups behind them."""

import contextlib
import http.client
import re
import socket

import pytest
from balancer_traffic import ECHO_PORT, TARGET_PORTS, LogBucket, Response, ServerCertificate, Site, greeter
from calls import outcome
from derived.account import Account
from ec2_lab import poll
from identities import name
from scaling_lab import Group

pytestmark = pytest.mark.uses("ec2", "ec2-autoscaling", "s3")

WEB = {"Protocol": "http", "LoadBalancerPort": 7200, "InstancePort": TARGET_PORTS[0]}
ECHO = {"Protocol": "TCP", "LoadBalancerPort": 7201, "InstancePort": ECHO_PORT}
ZONES = ["us-east-1a", "us-east-1b"]
CHECK = {"Interval": 5, "Timeout": 2, "UnhealthyThreshold": 2, "HealthyThreshold": 2}


class Classic:
    def __init__(self, elb, **members):
        self.elb, self.name = elb, members.get("LoadBalancerName", name("classic"))
        self.address = self.call("create_load_balancer", **({"Listeners": [WEB]} | members))["DNSName"]

    def call(self, operation, **members):
        return getattr(self.elb, operation)(**({"LoadBalancerName": self.name} | members))

    def outcome(self, operation, **members):
        return outcome(self.call, operation=operation, **members)

    def describe(self):
        return self.elb.describe_load_balancers(LoadBalancerNames=[self.name])["LoadBalancerDescriptions"][0]

    def states(self):
        return {one["InstanceId"]: one["State"] for one in self.call("describe_instance_health")["InstanceStates"]}

    def get(self, path="/", headers=None, port=WEB["LoadBalancerPort"], tls=None):
        """None if the connection fails."""
        kind, options = (http.client.HTTPSConnection, {"context": tls}) if tls else (http.client.HTTPConnection, {})
        with contextlib.suppress(OSError), contextlib.closing(kind(self.address, port, timeout=30, **options)) as connection:
            connection.request("GET", path, headers=headers or {})
            return Response(connection.getresponse())
        return None

    def wait_for_status(self, status, path="/", **options):
        poll(f"status {status}", lambda: all(getattr(self.get(path, **options), "status", None) == status for _ in range(4)))


@pytest.fixture(scope="module")
def own_account(sts):
    account = Account(sts.meta.endpoint_url)
    yield account
    account.delete()


@pytest.fixture
def classic(own_account):
    classic = Classic(own_account.client("elb"), AvailabilityZones=ZONES, Tags=[{"Key": "a", "Value": "1"}])
    yield classic
    classic.call("delete_load_balancer")


@pytest.mark.smoke("elb")
def test_it_admits_everyone_in_the_default_vpc_and_version_2_does_not_list_it(own_account, classic):
    described, elb, second_version = classic.describe(), classic.elb, own_account.client("elbv2")
    assert described["ListenerDescriptions"][0]["Listener"] == WEB | {"Protocol": "HTTP", "InstanceProtocol": "HTTP"}
    assert (described["AvailabilityZones"], described["HealthCheck"]["Target"]) == (ZONES, f"TCP:{TARGET_PORTS[0]}")
    assert described["SourceSecurityGroup"]["GroupName"].startswith("default_elb_")
    classic.wait_for_status(503)
    classic.call("create_load_balancer_listeners", Listeners=[WEB, WEB | {"LoadBalancerPort": 7202}])
    classic.wait_for_status(503, port=7202)
    classic.call("delete_load_balancer_listeners", LoadBalancerPorts=[7202])
    classic.wait_for_status(None, port=7202)

    assert Classic(elb, LoadBalancerName=classic.name, AvailabilityZones=ZONES).address == classic.address
    assert classic.outcome("create_load_balancer", Listeners=[ECHO], AvailabilityZones=ZONES) == "DuplicateLoadBalancerName"
    assert second_version.describe_load_balancers()["LoadBalancers"] == []
    assert second_version.describe_target_groups()["TargetGroups"] == []
    assert outcome(second_version.describe_load_balancers, Names=[classic.name]) == "LoadBalancerNotFound"

    names = {"LoadBalancerNames": [classic.name]}
    elb.add_tags(Tags=[{"Key": "b", "Value": "2"}], **names)
    elb.remove_tags(Tags=[{"Key": "a"}], **names)
    assert elb.describe_tags(**names)["TagDescriptions"][0]["Tags"] == [{"Key": "b", "Value": "2"}]
    classic.call("enable_availability_zones_for_load_balancer", AvailabilityZones=["us-east-1c"])
    remaining = classic.call("disable_availability_zones_for_load_balancer", AvailabilityZones=ZONES)["AvailabilityZones"]
    assert remaining == ["us-east-1c"]
    classic.wait_for_status(503)
    classic.call("delete_load_balancer")
    assert outcome(elb.describe_load_balancers, **names) == "LoadBalancerNotFound"
    poll("the interfaces to be deleted", lambda: not own_account.client("ec2").describe_network_interfaces()["NetworkInterfaces"])


def test_invalid_settings_are_refused(classic):
    def listeners(**members):
        return {"Listeners": [WEB | {"LoadBalancerPort": 7203} | members]}

    def policy(kind, attribute, value):
        attributes = [{"AttributeName": attribute, "AttributeValue": value}]
        return {"PolicyName": "other", "PolicyTypeName": f"{kind}PolicyType", "PolicyAttributes": attributes}

    classic.call("create_load_balancer_listeners", Listeners=[ECHO])
    classic.call("create_lb_cookie_stickiness_policy", PolicyName="sticky")
    classic.call("set_load_balancer_policies_of_listener", LoadBalancerPort=7200, PolicyNames=["sticky"])
    refused, assign = "InvalidConfigurationRequest", "set_load_balancer_policies_of_listener"
    for operation, members, code in [
        ("create_load_balancer", {"LoadBalancerName": "nowhere", **listeners()}, "ValidationError"),
        ("create_load_balancer_listeners", listeners(Protocol="UDP"), "UnsupportedProtocol"),
        ("create_load_balancer_listeners", listeners(InstanceProtocol="TCP"), refused),
        ("create_load_balancer_listeners", listeners(Protocol="HTTPS"), "ValidationError"),
        ("create_load_balancer_listeners", listeners(Protocol="HTTPS", SSLCertificateId="arn:a/b"), "CertificateNotFound"),
        ("create_load_balancer_listeners", listeners(LoadBalancerPort=70_000), "ValidationError"),
        ("create_load_balancer_listeners", listeners(LoadBalancerPort=7201), "DuplicateListener"),
        ("configure_health_check", {"HealthCheck": CHECK | {"Target": "HTTP:80"}}, "ValidationError"),
        ("register_instances_with_load_balancer", {"Instances": [{"InstanceId": "i-0123"}]}, "InvalidInstance"),
        ("create_lb_cookie_stickiness_policy", {"PolicyName": "sticky", "CookieExpirationPeriod": 5}, "DuplicatePolicyName"),
        ("create_load_balancer_policy", policy("AppCookieStickiness", "CookieName", "id"), refused),
        ("create_load_balancer_policy", policy("SSLNegotiation", "Protocol-SSLv3", "true"), refused),
        (assign, {"LoadBalancerPort": 7201, "PolicyNames": ["sticky"]}, refused),
        (assign, {"LoadBalancerPort": 7200, "PolicyNames": ["absent"]}, "PolicyNotFound"),
        (assign, {"LoadBalancerPort": 7209, "PolicyNames": []}, "ListenerNotFound"),
        ("delete_load_balancer_policy", {"PolicyName": "sticky"}, refused),
        ("disable_availability_zones_for_load_balancer", {"AvailabilityZones": ZONES}, refused),
    ]:
        assert classic.outcome(operation, **members) == code, (operation, members)


def test_listeners_reach_the_instances_that_are_in_service(lab, session, account):
    iam, bucket = session.client("iam"), LogBucket(lab, session.client("s3"))
    served = ServerCertificate(iam, "shop.test")
    lab.defer(iam.delete_server_certificate, ServerCertificateName=served.name)
    site = Site(lab, session.client("elbv2"), "ab")
    secure = WEB | {"Protocol": "HTTPS", "LoadBalancerPort": 7202, "SSLCertificateId": served.arn}
    classic = Classic(session.client("elb"), Listeners=[WEB, ECHO, secure], Subnets=site.subnets,
                      SecurityGroups=[site.balancer.group])
    lab.defer(classic.call, operation="delete_load_balancer")
    bucket.allow({"AWS": "arn:aws:iam::127311923021:root"})
    attributes = {"CrossZoneLoadBalancing": {"Enabled": True}, "ConnectionDraining": {"Enabled": True, "Timeout": 300},
                  "AccessLog": {"Enabled": True, "S3BucketName": bucket.name, "EmitInterval": 5}}
    classic.call("modify_load_balancer_attributes", LoadBalancerAttributes=attributes)
    assert classic.call("describe_load_balancer_attributes")["LoadBalancerAttributes"].items() >= attributes.items()
    classic.call("configure_health_check", HealthCheck=CHECK | {"Target": f"HTTP:{TARGET_PORTS[1]}/health"})
    classic.call("create_lb_cookie_stickiness_policy", PolicyName="sticky")
    classic.call("set_load_balancer_policies_of_listener", LoadBalancerPort=7200, PolicyNames=["sticky"])
    proxy = {"PolicyName": "proxy", "PolicyAttributes": [{"AttributeName": "ProxyProtocol", "AttributeValue": "true"}]}
    classic.call("create_load_balancer_policy", PolicyTypeName="ProxyProtocolPolicyType", **proxy)
    classic.call("set_load_balancer_policies_for_backend_server", InstancePort=ECHO_PORT, PolicyNames=["proxy"])
    ids = [instance.id for instance in site.instances]
    site.wait_for_servers()
    classic.call("register_instances_with_load_balancer", Instances=[{"InstanceId": one} for one in ids])
    poll("both instances", lambda: classic.states() == dict.fromkeys(ids, "InService"))
    poll("all listeners", lambda: {greeter(classic.address, 7201) for _ in range(8)} == set(site.addresses))
    classic.wait_for_status(200)

    first = classic.get("/cart", {"Host": "shop.test"})
    cookie = first.headers["Set-Cookie"].split(";")[0]
    assert cookie.startswith("AWSELB=")
    assert {classic.get(headers={"Cookie": cookie}).target for _ in range(8)} == {first.target}
    assert first.report["headers"]["host"] == "shop.test"
    classic.wait_for_status(200, port=7202, tls=served.client_context())
    assert classic.get(port=7202, tls=served.client_context()).report["headers"]["x-forwarded-proto"] == "https"
    assert outcome(iam.delete_server_certificate, ServerCertificateName=served.name) == "DeleteConflict"

    with socket.create_connection((classic.address, 7201), 30) as connection, connection.makefile("rb") as lines:
        leaving = site.addresses.index(lines.readline().decode().strip())
        assert lines.readline().startswith(b"PROXY TCP4 127.0.0.1 ")
        classic.call("deregister_instances_from_load_balancer", Instances=[{"InstanceId": ids[leaving]}])
        poll("the other one", lambda: {greeter(classic.address, 7201) for _ in range(8)} == {site.addresses[1 - leaving]})
        connection.sendall(b"still open\n")
        assert (lines.readline(), sorted(classic.states())) == (b"still open\n", sorted(ids))
    poll("the instance to be drained", lambda: list(classic.states()) == [ids[1 - leaving]])

    entry = bucket.wait_for_entry("/cart")
    assert (len(entry), entry[1], entry[7], entry[11]) == (15, classic.name, "200", "GET http://shop.test:7200/cart HTTP/1.1")
    assert bucket.wait_for_entry(f":{ECHO_PORT} ")[7:9] == ["-", "-"]
    pattern = rf".*/{account}_elasticloadbalancing_us-east-1_{classic.name}_\d{{8}}T\d{{4}}Z_[\d.]+_\w{{8}}\.log"
    assert {bool(re.fullmatch(pattern, key)) for key in bucket.keys() if "TestFile" not in key} == {True}


def test_a_scaling_group_attaches_it_by_its_name(own_account, classic):
    group = Group(own_account.client, 0, LoadBalancerNames=[classic.name])
    described = group.describe()
    assert (described["LoadBalancerNames"], described["TargetGroupARNs"]) == ([classic.name], [])
    assert described["TrafficSources"] == [{"Identifier": classic.name, "Type": "elb"}]
    assert group.call("describe_load_balancers")["LoadBalancers"] == [{"LoadBalancerName": classic.name, "State": "Added"}]
    assert group.call("describe_load_balancer_target_groups")["LoadBalancerTargetGroups"] == []
    assert outcome(group.call, operation="attach_load_balancers", LoadBalancerNames=["absent"]) == "ValidationError"
    group.call("detach_load_balancers", LoadBalancerNames=[classic.name])
    assert group.describe()["LoadBalancerNames"] == []
    group.delete()


@pytest.mark.long
def test_a_scaling_group_registers_its_instances_and_replaces_an_unhealthy_one(own_account, classic):
    classic.call("configure_health_check", HealthCheck=CHECK | {"Target": "TCP:7099"})
    members = {"LoadBalancerNames": [classic.name], "AvailabilityZones": ZONES[:1]}
    group = Group(own_account.client, 1, **members)
    [first] = group.wait_for_size(1)
    poll("the instance to be registered", lambda: classic.states() == {first: "OutOfService"})
    group.call("update_auto_scaling_group", HealthCheckType="ELB", HealthCheckGracePeriod=1)
    poll("a replacement", lambda: first not in classic.states() and classic.states(), 180)
    group.delete()
    poll("no instance", lambda: not classic.states())
