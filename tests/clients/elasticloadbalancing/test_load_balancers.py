"""The API of application load balancers: resources, errors, permissions and the states of targets."""

import concurrent.futures
import datetime

import pytest
from balancer_lab import NOT_FOUND, Network, path
from balancer_traffic import ServerCertificate
from calls import outcome
from derived.account import Account
from ec2_lab import BASE_IMAGE, Lab, poll
from identities import allow, name
from own_region import OwnRegion, retried

pytestmark = pytest.mark.uses("cloudwatch", "ec2")

QUICK_CHECKS = {"HealthCheckIntervalSeconds": 5, "HealthCheckTimeoutSeconds": 2, "HealthyThresholdCount": 2}
WEB_SERVER = "#!/bin/sh\nsystemd-run python3 -m http.server 8000 --directory /usr/share\n"


def forward(group):
    return [{"Type": "forward", "TargetGroupArn": group}]


def redirect(**parts):
    return [{"Type": "redirect", "RedirectConfig": {"StatusCode": "HTTP_301", **parts}}]


def pairs(values):
    return [{"Key": key, "Value": value} for key, value in values.items()]


def as_dict(listed):
    return {pair["Key"]: pair["Value"] for pair in listed}


@pytest.fixture(scope="module")
def own_account(sts):
    account = Account(sts.meta.endpoint_url)
    yield account
    account.delete()


@pytest.fixture(scope="module")
def net(own_account):
    return Network(own_account)


@pytest.fixture
def balancer(net):
    arn = net.balancer()
    yield arn
    net.elb.delete_load_balancer(LoadBalancerArn=arn)


@pytest.fixture(scope="module")
def listener(net):
    return net.listener(net.balancer())


def test_a_load_balancer_becomes_active_and_its_deletion_takes_everything_with_it(net, balancer):
    poll("the load balancer to be active", lambda: net.describe(balancer)["State"] == {"Code": "active"})
    described = net.describe(balancer)
    assert (described["Scheme"], described["Type"], described["VpcId"]) == ("internet-facing", "application", net.vpc)
    assert [zone["SubnetId"] for zone in described["AvailabilityZones"]] == net.subnets[:2]
    own_name = described["LoadBalancerName"]
    assert net.balancer(Name=own_name) == balancer
    assert outcome(net.balancer, Name=own_name, Scheme="internal") == "DuplicateLoadBalancerName"
    assert net.elb.describe_load_balancers(Names=[own_name])["LoadBalancers"] == [described]

    group = net.group()
    listener = net.listener(balancer)
    rule = net.rule(listener, 1, actions=forward(group))
    assert net.elb.describe_target_groups(LoadBalancerArn=balancer)["TargetGroups"][0]["LoadBalancerArns"] == [balancer]
    assert outcome(net.elb.delete_target_group, TargetGroupArn=group) == "ResourceInUse"

    def protect(value):
        attributes = pairs({"deletion_protection.enabled": value})
        net.elb.modify_load_balancer_attributes(LoadBalancerArn=balancer, Attributes=attributes)

    protect("true")
    assert outcome(net.elb.delete_load_balancer, LoadBalancerArn=balancer) == "OperationNotPermitted"
    protect("false")
    net.elb.delete_load_balancer(LoadBalancerArn=balancer)
    assert outcome(net.elb.describe_load_balancers, Names=[own_name]) == "LoadBalancerNotFound"
    assert outcome(net.elb.describe_listeners, ListenerArns=[listener]) == "ListenerNotFound"
    assert outcome(net.elb.describe_rules, RuleArns=[rule]) == "RuleNotFound"
    poll("the interfaces to be deleted", lambda: not net.interfaces(balancer))
    net.elb.delete_target_group(TargetGroupArn=group)
    assert outcome(net.elb.describe_target_groups, TargetGroupArns=[group]) == "TargetGroupNotFound"


def test_interfaces_follow_subnets_and_groups_and_users_cannot_change_them(net, balancer):
    ec2 = net.ec2
    group = ec2.create_security_group(GroupName=name("group"), Description="test")["GroupId"]
    default_groups = net.describe(balancer)["SecurityGroups"]
    net.elb.set_security_groups(LoadBalancerArn=balancer, SecurityGroups=[group])
    net.elb.set_subnets(LoadBalancerArn=balancer, Subnets=net.subnets[1:])

    def placement():
        return sorted((one["SubnetId"], one["Groups"][0]["GroupId"]) for one in net.interfaces(balancer))

    poll("the interfaces to change", lambda: placement() == sorted((subnet, group) for subnet in net.subnets[1:]))
    interface = net.interfaces(balancer)[0]
    assert (interface["RequesterId"], interface["Status"], interface.get("Association")) == ("amazon-elb", "in-use", None)
    named = {"NetworkInterfaceId": interface["NetworkInterfaceId"]}
    assert outcome(ec2.delete_network_interface, **named) == "InvalidNetworkInterface.InUse"
    assert outcome(ec2.modify_network_interface_attribute, Groups=default_groups, **named) == "OperationNotPermitted"
    assert outcome(ec2.associate_address, AllocationId=ec2.allocate_address()["AllocationId"], **named) == "AuthFailure"
    launch = {"ImageId": BASE_IMAGE, "InstanceType": "t3.micro", "MinCount": 1, "MaxCount": 1}
    primary = [{"DeviceIndex": 0, **named}]
    assert outcome(ec2.run_instances, NetworkInterfaces=primary, **launch) == "InvalidNetworkInterface.InUse"
    assert outcome(ec2.delete_subnet, SubnetId=net.subnets[2]) == "DependencyViolation"
    assert outcome(ec2.delete_security_group, GroupId=group) == "DependencyViolation"

    net.elb.delete_load_balancer(LoadBalancerArn=balancer)
    poll("the group to be free", lambda: outcome(ec2.delete_security_group, GroupId=group) == "OK")


def test_invalid_load_balancers_are_refused(net):
    vpc = net.ec2.create_vpc(CidrBlock="10.0.0.0/16")["Vpc"]["VpcId"]
    a, b, second_a = (
        net.ec2.create_subnet(VpcId=vpc, CidrBlock=f"10.0.{n}.0/24", AvailabilityZone=f"us-east-1{zone}")["Subnet"]["SubnetId"]
        for n, zone in enumerate("aba")
    )
    for members, code in [
        ({"Name": "two words"}, "ValidationError"),
        ({"Name": "internal-web"}, "ValidationError"),
        ({"Name": "x" * 33}, "ValidationError"),
        ({"Type": "gateway"}, "InvalidConfigurationRequest"),
        ({"IpAddressType": "dualstack"}, "InvalidConfigurationRequest"),
        ({"Subnets": net.subnets[:1]}, "ValidationError"),
        ({"Subnets": [net.subnets[0], "subnet-0123"]}, "SubnetNotFound"),
        ({"Subnets": [net.subnets[0], b]}, "InvalidSubnet"),
        ({"Subnets": [a, second_a]}, "InvalidConfigurationRequest"),
        # The VPC has no internet gateway.
        ({"Subnets": [a, b]}, "InvalidSubnet"),
        ({"SecurityGroups": ["sg-0123"]}, "InvalidSecurityGroup"),
        ({"Tags": pairs({"a": "1"}) * 2}, "DuplicateTagKeys"),
    ]:
        assert outcome(net.balancer, **members) == code, members
    internal = net.balancer(Subnets=[a, b], Scheme="internal")
    assert outcome(net.listener, balancer=internal, actions=forward(net.group())) == "InvalidConfigurationRequest"
    net.elb.delete_load_balancer(LoadBalancerArn=internal)


def test_a_listener_has_its_own_port_and_speaks_http(net, balancer, listener):
    group = net.group()
    first, second = net.listener(balancer, forward(group)), net.listener(balancer, Port=8081)
    assert net.listener(balancer, forward(group)) == first
    assert outcome(net.listener, balancer=balancer) == "DuplicateListener"
    assert outcome(net.elb.modify_listener, ListenerArn=second, Port=8080) == "DuplicateListener"
    assert outcome(net.listener, balancer=balancer, Port=443, Protocol="TLS") == "UnsupportedProtocol"
    assert outcome(net.elb.modify_listener, ListenerArn=first, SslPolicy="policy") == "InvalidConfigurationRequest"
    assert outcome(net.rule, listener=listener, priority=1, actions=forward(group)) == "TargetGroupAssociationLimit"

    net.elb.modify_listener(ListenerArn=first, Port=8082, DefaultActions=redirect(Protocol="HTTPS", Port="443"))
    listed = net.elb.describe_listeners(LoadBalancerArn=balancer)["Listeners"]
    assert [(one["ListenerArn"], one["Port"]) for one in listed] == [(second, 8081), (first, 8082)]
    defaults = {"Host": "#{host}", "Path": "/#{path}", "Query": "#{query}"}
    assert listed[1]["DefaultActions"] == redirect(Protocol="HTTPS", Port="443", **defaults)
    assert net.elb.describe_target_groups(TargetGroupArns=[group])["TargetGroups"][0]["LoadBalancerArns"] == []
    net.elb.delete_listener(ListenerArn=first)
    assert outcome(net.elb.delete_listener, ListenerArn=first) == "ListenerNotFound"


def test_an_https_listener_has_server_certificates_of_its_account(own_account, net, balancer):
    iam, elb = own_account.client("iam"), net.elb
    first, second = ServerCertificate(iam, "first.test"), ServerCertificate(iam, "second.test")
    https = {"balancer": balancer, "Protocol": "HTTPS", **first.members}
    foreign = first.arn.replace(first.arn.split(":")[4], "999999999999")
    for members, code in [
        ({"Certificates": []}, "ValidationError"),
        ({"Protocol": "HTTP"}, "ValidationError"),
        ({"Certificates": [{"CertificateArn": own_account.arn("acm", f"certificate/{first.name}")}]}, "CertificateNotFound"),
        ({"Certificates": [{"CertificateArn": foreign}]}, "CertificateNotFound"),
        ({"SslPolicy": "unknown"}, "SSLPolicyNotFound"),
        ({"AlpnPolicy": ["HTTP2Only"]}, "InvalidConfigurationRequest"),
        ({"MutualAuthentication": {"Mode": "passthrough"}}, "InvalidConfigurationRequest"),
        ({"actions": redirect(Protocol="HTTP", Port="80")}, "InvalidLoadBalancerAction"),
        ({"actions": redirect(Protocol="HTTPS")}, "InvalidLoadBalancerAction"),
    ]:
        assert outcome(net.listener, **{**https, **members}) == code, members
    listener = {"ListenerArn": net.listener(**https)}
    assert net.listener(**https) == listener["ListenerArn"]
    assert outcome(net.listener, **{**https, **second.members}) == "DuplicateListener"
    (described,) = elb.modify_listener(**listener, Port=8443)["Listeners"]
    assert (described["Protocol"], described["Certificates"]) == ("HTTPS", first.members["Certificates"])
    (policy,) = elb.describe_ssl_policies(Names=[described["SslPolicy"]])["SslPolicies"]
    assert (policy["Name"], policy["SslProtocols"]) == ("ELBSecurityPolicy-2016-08", ["TLSv1", "TLSv1.1", "TLSv1.2"])

    elb.add_listener_certificates(**listener, **second.members)
    listed = elb.describe_listener_certificates(**listener)["Certificates"]
    assert [(one["CertificateArn"], one["IsDefault"]) for one in listed] == [(first.arn, True), (second.arn, False)]
    assert outcome(elb.remove_listener_certificates, **listener, **first.members) == "OperationNotPermitted"
    for used in (first, second):
        assert outcome(iam.delete_server_certificate, ServerCertificateName=used.name) == "DeleteConflict"
    elb.remove_listener_certificates(**listener, **second.members)
    iam.delete_server_certificate(ServerCertificateName=second.name)
    assert "Certificates" not in elb.modify_listener(**listener, Protocol="HTTP")["Listeners"][0]
    iam.delete_server_certificate(ServerCertificateName=first.name)


def test_rules_are_returned_as_they_were_given_in_the_order_of_their_priorities(net, balancer):
    listener = net.listener(balancer)
    conditions = [
        {"Field": "host-header", "Values": ["*.example.com"], "HostHeaderConfig": {"Values": ["*.example.com"]}},
        {"Field": "http-header", "HttpHeaderConfig": {"HttpHeaderName": "X-Stage", "Values": ['"a" #b']}},
        {"Field": "http-request-method", "HttpRequestMethodConfig": {"Values": ["GET"]}},
        {"Field": "query-string", "QueryStringConfig": {"Values": [{"Value": "v?"}]}},
        {"Field": "source-ip", "SourceIpConfig": {"Values": ["192.0.2.0/24"]}},
    ]
    weights = [{"TargetGroupArn": net.group(), "Weight": weight} for weight in (9, 0)]
    actions = [{"Type": "forward", "ForwardConfig": {"TargetGroups": weights, "TargetGroupStickinessConfig": {"Enabled": False}}}]
    ten, nine = net.rule(listener, 10, conditions, actions), net.rule(listener, 9)

    def listed():
        pages = net.elb.get_paginator("describe_rules").paginate(ListenerArn=listener, PaginationConfig={"PageSize": 2})
        return pages.build_full_result()["Rules"]

    rules = listed()
    assert [(rule["Priority"], rule["IsDefault"]) for rule in rules] == [("9", False), ("10", False), ("default", True)]
    assert (rules[1]["Conditions"], rules[1]["Actions"], rules[2]["Actions"]) == (conditions, actions, NOT_FOUND)
    assert outcome(net.rule, listener=listener, priority=9) == "PriorityInUse"
    swap = [{"RuleArn": ten, "Priority": 9}, {"RuleArn": nine, "Priority": 10}]
    assert outcome(net.elb.set_rule_priorities, RulePriorities=swap[:1]) == "PriorityInUse"
    net.elb.set_rule_priorities(RulePriorities=swap)
    assert [rule["RuleArn"] for rule in listed()[:2]] == [ten, nine]
    assert outcome(net.elb.delete_rule, RuleArn=rules[2]["RuleArn"]) == "OperationNotPermitted"
    changed = net.elb.modify_rule(RuleArn=ten, Conditions=[{"Field": "path-pattern", "Values": ["/b"]}])["Rules"][0]
    assert (changed["Conditions"], changed["Actions"]) == ([{**path("/b"), "Values": ["/b"]}], actions)
    net.elb.delete_rule(RuleArn=ten)
    assert len(listed()) == 2


def test_invalid_conditions_and_actions_are_refused(net, listener):
    def header(header_name, value):
        return {"Field": "http-header", "HttpHeaderConfig": {"HttpHeaderName": header_name, "Values": [value]}}

    for conditions in [
        [path("/a b")],
        [path("/a\nb")],
        [path("/" + "a" * 128)],
        [path(*"abcdef")],
        [path("/*/*/*/*/*/*/*")],
        [path("/a"), path("/b")],
        [{"Field": "path-pattern"}],
        [{"Field": "cookie", "Values": ["a"]}],
        [header("Host", "a")],
        [header("a b", "a")],
        [header("a", "a\r\nb")],
        [{"Field": "host-header", "Values": ["a{b}.com"]}],
        [{"Field": "http-request-method", "HttpRequestMethodConfig": {"Values": ["get"]}}],
        [{"Field": "source-ip", "SourceIpConfig": {"Values": ["192.0.2.1"]}}],
    ]:
        assert outcome(net.rule, listener=listener, priority=1, conditions=conditions) == "ValidationError", conditions
    cognito = {"UserPoolArn": "a", "UserPoolClientId": "b", "UserPoolDomain": "c"}
    heavy = {"TargetGroups": [{"TargetGroupArn": net.group(), "Weight": 1000}]}
    for actions, code in [
        (redirect(), "InvalidLoadBalancerAction"),
        (redirect(Host="#{path}"), "ValidationError"),
        (redirect(Path="/a\nb"), "ValidationError"),
        (redirect(Port="0"), "ValidationError"),
        (NOT_FOUND * 2, "InvalidLoadBalancerAction"),
        ([{"Type": "authenticate-cognito", "AuthenticateCognitoConfig": cognito}, *NOT_FOUND], "InvalidLoadBalancerAction"),
        ([{"Type": "fixed-response", "FixedResponseConfig": {"StatusCode": "302"}}], "ValidationError"),
        ([{"Type": "fixed-response", "FixedResponseConfig": {"StatusCode": "200", "ContentType": "a/b"}}], "ValidationError"),
        ([{"Type": "forward"}], "ValidationError"),
        ([{"Type": "forward", "ForwardConfig": heavy}], "ValidationError"),
    ]:
        assert outcome(net.rule, listener=listener, priority=1, actions=actions) == code, actions


def test_a_target_group_has_health_checks_within_the_limits_of_aws(net):
    group = net.group(Name="checked", HealthCheckPath="/up?full=1")
    assert net.group(Name="checked", HealthCheckPath="/up?full=1") == group
    assert outcome(net.group, Name="checked") == "DuplicateTargetGroupName"
    changes = {**QUICK_CHECKS, "HealthCheckPort": "81", "Matcher": {"HttpCode": "200,300-399"}}
    net.elb.modify_target_group(TargetGroupArn=group, **changes)
    described = net.elb.describe_target_groups(Names=["checked"])["TargetGroups"][0]
    assert described == described | changes | {"HealthCheckPath": "/up?full=1", "TargetType": "instance"}
    for members, code in [
        ({"HealthCheckIntervalSeconds": 301}, "ValidationError"),
        ({"HealthCheckIntervalSeconds": 5, "HealthCheckTimeoutSeconds": 5}, "ValidationError"),
        ({"HealthCheckPath": "/a b"}, "ValidationError"),
        ({"HealthCheckPort": "http"}, "ValidationError"),
        ({"HealthCheckEnabled": False}, "ValidationError"),
        ({"Matcher": {"HttpCode": "500"}}, "ValidationError"),
        ({"VpcId": "vpc-0123"}, "ValidationError"),
        ({"Protocol": "UDP"}, "InvalidConfigurationRequest"),
        ({"HealthCheckProtocol": "TCP"}, "InvalidConfigurationRequest"),
        ({"TargetType": "alb"}, "InvalidConfigurationRequest"),
        ({"TargetType": "lambda"}, "ValidationError"),
    ]:
        assert outcome(net.group, **members) == code, members


def test_attributes_are_stored_or_refused(net, balancer, listener):
    for kind, resource, stored, refused in [
        (
            "load_balancer",
            {"LoadBalancerArn": balancer},
            {"idle_timeout.timeout_seconds": "5"},
            {"connection_logs.s3.enabled": "true"},
        ),
        (
            "listener",
            {"ListenerArn": listener},
            {"routing.http.response.server.enabled": "false"},
            {"routing.http.response.x_frame_options.header_value": "DENY"},
        ),
        ("target_group", {"TargetGroupArn": net.group()}, {"stickiness.enabled": "true"}, {"stickiness.type": "app_cookie"}),
    ]:
        modify, describe = (getattr(net.elb, f"{verb}_{kind}_attributes") for verb in ("modify", "describe"))
        defaults = describe(**resource)["Attributes"]
        for attribute in defaults:
            modify(Attributes=[attribute], **resource)
        modify(Attributes=pairs(stored), **resource)
        assert outcome(modify, Attributes=pairs(refused), **resource) == "InvalidConfigurationRequest"
        assert outcome(modify, Attributes=pairs(dict.fromkeys(stored, "0")), **resource) == "ValidationError"
        assert outcome(modify, Attributes=pairs({"colour": "red"}), **resource) == "ValidationError"
        assert as_dict(describe(**resource)["Attributes"]) == as_dict(defaults) | stored


def test_tags_change_on_all_resources_of_a_request_or_on_none(net, listener):
    group = net.group(Tags=pairs({"a": "1"}))
    arns = [group, listener]
    net.elb.add_tags(ResourceArns=arns, Tags=pairs({"b": "2", "c": "3"}))
    net.elb.remove_tags(ResourceArns=arns, TagKeys=["c"])
    assert outcome(net.elb.add_tags, ResourceArns=[group, listener + "0"], Tags=pairs({"d": "4"})) == "ListenerNotFound"
    assert outcome(net.elb.add_tags, ResourceArns=arns, Tags=pairs({str(n): "" for n in range(49)})) == "TooManyTags"
    described = net.elb.describe_tags(ResourceArns=arns)["TagDescriptions"]
    assert {one["ResourceArn"]: as_dict(one["Tags"]) for one in described} == {group: {"a": "1", "b": "2"}, listener: {"b": "2"}}


def test_a_target_is_refused_beyond_the_reported_limit(net):
    limits = {limit["Name"]: int(limit["Max"]) for limit in net.elb.describe_account_limits()["Limits"]}
    group = net.group(TargetType="ip")
    address = net.address(net.subnets[0])
    targets = [{"Id": address, "Port": port} for port in range(1, limits["targets-per-target-group"] + 1)]
    net.elb.register_targets(TargetGroupArn=group, Targets=targets)
    assert outcome(net.elb.register_targets, TargetGroupArn=group, Targets=[{"Id": address}]) == "TooManyTargets"
    net.elb.delete_target_group(TargetGroupArn=group)


@pytest.mark.no_retry
def test_policies_name_resources_and_an_arn_of_another_account_names_nothing(own_account, account, net):
    own = own_account.arn("elasticloadbalancing", "targetgroup/team-*/*")
    on_creation = {"StringEquals": {"elasticloadbalancing:CreateAction": "CreateTargetGroup"}}
    user = own_account.create_user(
        allow(["iam:ListAccountAliases", "ec2:DescribeSubnets"], "*"),
        allow(["elasticloadbalancing:CreateTargetGroup", "elasticloadbalancing:DeleteTargetGroup"], own),
        allow("elasticloadbalancing:AddTags", own, Condition=on_creation),
    )
    user.wait_until_allowed()
    team, tags, other = Network(user), pairs({"a": "1"}), net.group(Name="other")
    group = team.group(Name="team-a", Tags=tags)
    assert outcome(team.group, Name="mine") == "AccessDenied"
    assert outcome(team.elb.add_tags, ResourceArns=[group], Tags=tags) == "AccessDenied"
    assert outcome(team.elb.delete_target_group, TargetGroupArn=other) == "AccessDenied"
    team.elb.delete_target_group(TargetGroupArn=other.replace("/other/", "/team-a/"))
    net.elb.delete_target_group(TargetGroupArn=other.replace(own_account.id, account))
    assert net.elb.describe_target_groups(Names=["other"])["TargetGroups"][0]["TargetGroupArn"] == other
    assert outcome(net.elb.delete_target_group, TargetGroupArn="other") == "ValidationError"


def test_address_targets_are_in_the_vpc_and_used_only_in_enabled_zones(net, balancer):
    group = net.group(TargetType="ip")
    own_address = poll("an interface", lambda: net.interfaces(balancer))[0]["PrivateIpAddress"]
    for address, code in [
        ("192.0.2.1", "InvalidTarget"),
        ("172.31.0.1", "InvalidTarget"),
        (own_address, "InvalidTarget"),
        ("172.31.200.200", "InvalidTarget"),
        ("i-0123", "ValidationError"),
    ]:
        assert outcome(net.elb.register_targets, TargetGroupArn=group, Targets=[{"Id": address}]) == code, address
    enabled, elsewhere = ({"Id": net.address(subnet)} for subnet in net.subnets[1:])
    net.elb.register_targets(TargetGroupArn=group, Targets=[enabled, elsewhere])
    unused = ("unused", "Target.NotInUse")
    assert net.health(group) == [unused, unused]
    net.listener(balancer, forward(group))
    assert [state != unused for state in net.health(group)] == [True, False]
    net.elb.deregister_targets(TargetGroupArn=group, Targets=[enabled, elsewhere])
    net.wait_for_health(group)
    assert net.health(group, Targets=[enabled]) == [("unused", "Target.NotRegistered")]


@pytest.fixture
def server(net):
    """An instance that serves HTTP to the members of the default group."""
    with Lab(net.ec2) as lab:
        default = net.ec2.describe_security_groups(GroupNames=["default"])["SecurityGroups"][0]["GroupId"]
        yield lab.run_instances(1, "us-east-1a", UserData=WEB_SERVER, SecurityGroupIds=[default])[0].wait_for_state("running")


def test_an_instance_target_follows_the_state_of_its_instance(net, balancer, server):
    group, target = net.group(**QUICK_CHECKS), [{"Id": server.id}]
    assert outcome(net.elb.register_targets, TargetGroupArn=group, Targets=[{"Id": "i-0123"}]) == "InvalidTarget"
    net.listener(balancer, forward(group))
    net.elb.register_targets(TargetGroupArn=group, Targets=target)
    net.wait_for_health(group, ("healthy", None))
    server.stop(Force=True)
    assert net.health(group) == [("unused", "Target.InvalidState")]
    assert outcome(net.elb.register_targets, TargetGroupArn=group, Targets=target) == "InvalidTarget"
    server.terminate()
    net.wait_for_health(group)


@pytest.mark.long
def test_unhealthy_targets_have_reasons_and_are_counted(own_account, net, balancer, server):
    group = net.group(**QUICK_CHECKS)
    net.listener(balancer, forward(group))
    net.elb.register_targets(TargetGroupArn=group, Targets=[{"Id": server.id}, {"Id": server.id, "Port": 8001}])
    refused = ("unhealthy", "Target.FailedHealthChecks")
    net.wait_for_health(group, ("healthy", None), refused)

    def counts(metric):
        now, minutes = datetime.datetime.now(datetime.UTC), datetime.timedelta(minutes=5)
        dimensions = {"LoadBalancer": balancer.split(":loadbalancer/")[1], "TargetGroup": group.rsplit(":", 1)[1]}
        points = own_account.client("cloudwatch").get_metric_statistics(
            Namespace="AWS/ApplicationELB",
            MetricName=metric,
            StartTime=now - minutes,
            EndTime=now + minutes,
            Period=60,
            Dimensions=[{"Name": key, "Value": value} for key, value in dimensions.items()],
            Statistics=["Sum"],
        )["Datapoints"]
        return {point["Sum"] for point in points} - {0}

    poll("the counts of hosts", lambda: counts("HealthyHostCount") == counts("UnHealthyHostCount") == {1})
    net.elb.modify_target_group(TargetGroupArn=group, HealthCheckPath="/missing")
    net.wait_for_health(group, ("unhealthy", "Target.ResponseCodeMismatch"), refused)


@pytest.mark.long
def test_interfaces_and_health_survive_the_loss_of_the_leader_and_of_a_host():
    region = OwnRegion()
    try:
        region.up()
        net = Network(region)
        group = net.group(TargetType="ip", **QUICK_CHECKS)
        targets = [{"Id": net.address(net.subnets[1])}]
        net.elb.register_targets(TargetGroupArn=group, Targets=targets)
        leader = region.meta_leader()
        with concurrent.futures.ThreadPoolExecutor() as pool:
            creations = [pool.submit(retried, lambda n=n: net.balancer(Name=f"web-{n}")) for n in range(6)]
            next(concurrent.futures.as_completed(creations))
            region.chaos("kill", leader)
        balancers = [creation.result() for creation in creations]

        def interface_count():
            return sum(one["RequesterManaged"] for one in retried(net.ec2.describe_network_interfaces)["NetworkInterfaces"])

        for balancer in balancers:
            poll("an active state", lambda arn=balancer: retried(lambda: net.describe(arn))["State"]["Code"] == "active")
        poll("one interface in each subnet", lambda: interface_count() == 2 * len(balancers))
        net.listener(balancers[0], forward(group))
        region.chaos("pause", "compute-node-a1")
        poll("the other zone's result", lambda: net.health(group)[0][0] == "unhealthy")
        net.elb.deregister_targets(TargetGroupArn=group, Targets=targets)
        net.wait_for_health(group)
        region.chaos("resume", "compute-node-a1")
        for balancer in balancers:
            net.elb.delete_load_balancer(LoadBalancerArn=balancer)
        poll("the interfaces to be deleted", lambda: interface_count() == 0)
    finally:
        region.remove()
