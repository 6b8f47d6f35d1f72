"""Network and classic load balancers, and listeners' certificates, in stacks."""

import copy

import pytest
from calls import outcome
from stack_balancers import BALANCER_RESOURCES
from stack_drift import assert_in_sync, detect, drifts
from stack_groups import MACHINE, pairs
from stack_networks import NETWORK, attribute, ref
from stack_templates import Stack, resource

pytestmark = pytest.mark.uses("ec2", "ec2-autoscaling", "elasticbeanstalk", "elasticloadbalancing")


@pytest.fixture
def stack(session):
    stack = Stack(session)
    yield stack
    stack.remove()


def resources_of(*names):
    all_resources = NETWORK | BALANCER_RESOURCES
    return {logical: copy.deepcopy(all_resources[logical][0]) for logical in ("Vpc", "Subnet", *names)}


def empty_group(**properties):
    launch = {"LaunchTemplateId": ref("Launch"), "Version": "1"}
    group = {"LaunchTemplate": launch, "MinSize": 0, "MaxSize": 0, "VPCZoneIdentifier": [ref("Subnet")], **properties}
    return {
        "Launch": resource("EC2::LaunchTemplate", LaunchTemplateData=MACHINE),
        "Fleet": resource("AutoScaling::AutoScalingGroup", **group),
    }


def test_a_network_load_balancer_is_updated_in_place_and_deleted(stack, session):
    elb = session.client("elbv2")
    resources = resources_of("BalancerCertificate", "NetworkBalancer", "TcpTargets", "TlsListener", "ListenerCertificate")
    resources |= empty_group(TargetGroupARNs=[ref("TcpTargets")]) | {"Other": copy.deepcopy(resources["BalancerCertificate"])}
    cross_zone = {"load_balancing.cross_zone.enabled": True}
    resources["NetworkBalancer"]["Properties"]["LoadBalancerAttributes"] = pairs(cross_zone)
    assert stack.create({"Resources": resources}) == "CREATE_COMPLETE", stack.reasons()
    ids = stack.ids()

    def further_certificates():
        listed = elb.describe_listener_certificates(ListenerArn=ids["TlsListener"])["Certificates"]
        return [one["CertificateArn"].rsplit("/", 1)[1] for one in listed if not one["IsDefault"]]

    assert further_certificates() == [ids["BalancerCertificate"]]
    assert_in_sync(stack)
    changes = {
        "NetworkBalancer": {"LoadBalancerAttributes": []},
        "TcpTargets": {"HealthCheckProtocol": "HTTP", "HealthCheckPath": "/up"},
        "TlsListener": {"AlpnPolicy": ["HTTP2Preferred"]},
        "ListenerCertificate": {"Certificates": [{"CertificateArn": attribute("Other", "Arn")}]},
    }
    for logical, properties in changes.items():
        resources[logical]["Properties"] |= properties
    assert stack.update({"Resources": resources}) == "UPDATE_COMPLETE", stack.reasons()
    assert (stack.ids(), further_certificates()) == (ids, [ids["Other"]])
    attributes = elb.describe_load_balancer_attributes(LoadBalancerArn=ids["NetworkBalancer"])["Attributes"]
    assert {"Key": "load_balancing.cross_zone.enabled", "Value": "false"} in attributes
    assert_in_sync(stack)
    assert stack.delete() == "DELETE_COMPLETE", stack.reasons()
    assert outcome(elb.describe_load_balancers, LoadBalancerArns=[ids["NetworkBalancer"]]) == "LoadBalancerNotFound"


def test_a_classic_load_balancer_is_updated_in_place_and_deleted(stack, session):
    elb = session.client("elb")
    resources = resources_of("ClassicBalancer", "BalancerCertificate") | empty_group(LoadBalancerNames=[ref("ClassicBalancer")])
    outputs = {"Group": {"Value": attribute("ClassicBalancer", "SourceSecurityGroup.GroupName")}}
    template = {"Resources": resources, "Outputs": outputs}
    assert stack.create(template, Tags=pairs({"stage": "test"})) == "CREATE_COMPLETE", stack.reasons()
    ids = stack.ids()
    names = {"LoadBalancerNames": [ids["ClassicBalancer"]]}
    assert stack.describe()["Outputs"][0]["OutputValue"] == "default"
    assert_in_sync(stack)

    properties = resources["ClassicBalancer"]["Properties"]
    secure = {"Protocol": "SSL", "LoadBalancerPort": 443, "InstancePort": 81}
    properties["Listeners"].append(secure | {"SSLCertificateId": attribute("BalancerCertificate", "Arn")})
    properties["LBCookieStickinessPolicy"][0]["CookieExpirationPeriod"] = 90
    properties["HealthCheck"]["Target"] = "TCP:81"
    reference = [{"Name": "Reference-Security-Policy", "Value": "ELBSecurityPolicy-TLS-1-2-2017-01"}]
    proxy = [{"Name": "ProxyProtocol", "Value": True}]
    properties["CrossZone"] = True
    properties["Policies"] = [
        {"PolicyName": "tls", "PolicyType": "SSLNegotiationPolicyType", "Attributes": reference, "LoadBalancerPorts": [443]},
        {"PolicyName": "proxy", "PolicyType": "ProxyProtocolPolicyType", "Attributes": proxy, "InstancePorts": [81]},
    ]
    assert stack.update(template, Tags=pairs({"team": "shop"})) == "UPDATE_COMPLETE", stack.reasons()
    (described,) = elb.describe_load_balancers(**names)["LoadBalancerDescriptions"]
    assert (stack.ids(), described["HealthCheck"]["Target"]) == (ids, "TCP:81")
    assert [one["PolicyNames"] for one in described["ListenerDescriptions"]] == [["sticky"], ["tls"]]
    assert described["BackendServerDescriptions"] == [{"InstancePort": 81, "PolicyNames": ["proxy"]}]
    assert described["Policies"]["LBCookieStickinessPolicies"] == properties["LBCookieStickinessPolicy"]
    tags = elb.describe_tags(**names)["TagDescriptions"][0]["Tags"]
    assert [tag["Key"] for tag in tags if not tag["Key"].startswith("aws:")] == ["team"]
    assert_in_sync(stack)

    switched_off = {"CrossZoneLoadBalancing": {"Enabled": False}}
    elb.modify_load_balancer_attributes(LoadBalancerName=ids["ClassicBalancer"], LoadBalancerAttributes=switched_off)
    detect(stack)
    assert drifts(stack, StackResourceDriftStatusFilters=["MODIFIED"]).keys() == {"ClassicBalancer"}
    assert stack.delete() == "DELETE_COMPLETE", stack.reasons()
    assert outcome(elb.describe_load_balancers, **names) == "LoadBalancerNotFound"
