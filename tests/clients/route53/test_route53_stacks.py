"""Stacks create, update, roll back and delete hosted zones, records and health checks."""

import contextlib
import copy

import pytest
from calls import outcome
from route53_lab import Route53
from stack_drift import assert_in_sync
from stack_networks import attribute, ref
from stack_route53 import ADDRESS, ROUTE53_RESOURCES
from stack_templates import Stack, resource

pytestmark = pytest.mark.uses("cloudformation", "ec2")


@pytest.fixture
def route53(session):
    with contextlib.closing(Route53(session.client("route53"))) as route53:
        yield route53


@pytest.fixture
def stack(session, route53):
    stack = Stack(session)
    yield stack
    stack.remove()


def test_a_zone_with_records_and_a_health_check_is_updated_in_place(route53, stack):
    client, resources = route53.client, {logical: copy.deepcopy(one) for logical, (one, _) in ROUTE53_RESOURCES.items()}
    template = {"Resources": resources, "Outputs": {"Zone": {"Value": attribute("DnsZone", "Id")}}}
    assert stack.create(template, Tags=[{"Key": "stage", "Value": "live"}]) == "CREATE_COMPLETE", stack.reasons()
    ids = stack.ids()
    assert (ids["DnsRecord"], ids["DnsZone"][0]) == ("www.shop.test", "Z")
    assert stack.describe()["Outputs"][0]["OutputValue"] == ids["DnsZone"]
    assert_in_sync(stack)

    def sets():
        listed = client.list_resource_record_sets(HostedZoneId=ids["DnsZone"])["ResourceRecordSets"]
        return [(one["Name"], one.get("TTL")) for one in listed if one["Type"] == "A"]

    assert sets() == [("shop.test.", None), ("api.shop.test.", 60), ("www.shop.test.", 60)]
    resources["SecondVpc"] = resources["DnsVpc"]
    resources["DnsZone"]["Properties"] |= {
        "HostedZoneConfig": {"Comment": "second"},
        "HostedZoneTags": [{"Key": "team", "Value": "web"}],
        "VPCs": [{"VPCId": ref("SecondVpc"), "VPCRegion": "us-east-1"}],
    }
    resources["DnsCheck"]["Properties"]["HealthCheckConfig"]["Inverted"] = True
    resources["DnsRecord"]["Properties"]["TTL"] = 30
    resources["DnsRecords"]["Properties"]["RecordSets"][1]["Name"] = "new.shop.test"
    assert stack.update(template) == "UPDATE_COMPLETE", stack.reasons()
    assert stack.ids().items() > ids.items()
    assert_in_sync(stack)
    assert sets() == [("shop.test.", None), ("new.shop.test.", 60), ("www.shop.test.", 30)]
    zone = client.get_hosted_zone(Id=ids["DnsZone"])
    assert zone["HostedZone"]["Config"]["Comment"] == "second"
    assert [vpc["VPCId"] for vpc in zone["VPCs"]] == [stack.ids()["SecondVpc"]]
    tags = client.list_tags_for_resource(ResourceType="hostedzone", ResourceId=ids["DnsZone"])["ResourceTagSet"]["Tags"]
    assert {tag["Key"]: tag["Value"] for tag in tags} == {"stage": "live", "team": "web"} | stack.system_tags("DnsZone")
    assert client.get_health_check(HealthCheckId=ids["DnsCheck"])["HealthCheck"]["HealthCheckConfig"]["Inverted"]

    assert stack.delete() == "DELETE_COMPLETE", stack.reasons()
    assert outcome(client.get_hosted_zone, Id=ids["DnsZone"]) == "NoSuchHostedZone"
    assert outcome(client.get_health_check, HealthCheckId=ids["DnsCheck"]) == "NoSuchHealthCheck"


def test_a_stack_changes_only_its_own_records_in_a_zone_that_it_names(route53, stack):
    zone = route53.zone()
    zone.create(zone.record("taken", "A", "192.0.2.9"))

    def record(label, **properties):
        names = {"HostedZoneName": f"{zone.domain}.", "Name": f"{label}.{zone.domain}"}
        return resource("Route53::RecordSet", **names | ADDRESS | properties)

    def sets():
        return [(one["Name"].split(".")[0], one["Type"], one["ResourceRecords"][0]["Value"]) for one in zone.sets()[2:]]

    taken, www = ("taken", "A", "192.0.2.9"), ("www", "A", "192.0.2.1")
    resources = {"Four": record("www"), "Six": record("www", Type="AAAA", ResourceRecords=["2001:db8::1"])}
    assert stack.create({"Resources": resources}) == "CREATE_COMPLETE", stack.reasons()
    failing = {"Four": record("www", ResourceRecords=["192.0.2.2"]), "Taken": record("taken") | {"DependsOn": "Four"}}
    assert stack.update({"Resources": resources | failing}) == "UPDATE_ROLLBACK_COMPLETE", stack.reasons()
    assert "already exists" in stack.reasons() and sets() == [taken, www, ("www", "AAAA", "2001:db8::1")]
    assert stack.update({"Resources": {"Four": record("www")}}) == "UPDATE_COMPLETE", stack.reasons()
    assert sets() == [taken, www]
    assert stack.update({"Resources": {"Four": record("web")}}) == "UPDATE_COMPLETE", stack.reasons()
    assert sets() == [taken, ("web", *www[1:])]
    assert (stack.delete(), sets()) == ("DELETE_COMPLETE", [taken])
