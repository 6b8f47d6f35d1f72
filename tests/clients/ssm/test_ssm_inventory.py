"""Inventory and compliance of a real instance."""

import datetime

import pytest
from calls import outcome
from ec2_lab import poll
from ssm_lab import Repository

pytestmark = pytest.mark.uses("ec2")

UNKNOWN_INSTANCE = "i-0123456789abcdef0"
EXECUTED = datetime.datetime(2026, 1, 2, 3, 4, 5, tzinfo=datetime.UTC)


def where(key, value, operator=None):
    return {"Key": key, "Values": [value], **({"Type": operator} if operator else {})}


def entries(ssm, instance, type_name, *filters):
    request, found = ({"InstanceId": instance.id, "TypeName": type_name, **({"Filters": filters} if filters else {})}, [])
    while True:
        page = ssm.list_inventory_entries(**request)
        found += page["Entries"]
        if "NextToken" not in page:
            return found
        request["NextToken"] = page["NextToken"]


def node_ids(ssm, *filters):
    pages = ssm.get_paginator("get_inventory").paginate(Filters=filters, PaginationConfig={"PageSize": 5})
    return [entity["Id"] for page in pages for entity in page["Entities"]]


def put_items(ssm, instance_id, items, **members):
    request = {"ResourceId": instance_id, "ResourceType": "ManagedInstance", "ComplianceType": "Custom:Audit"}
    return ssm.put_compliance_items(**{**request, **members}, ExecutionSummary={"ExecutionTime": EXECUTED}, Items=items)


@pytest.fixture(scope="module")
def instance(fleet):
    instance = fleet.launch()
    poll("the first inventory", lambda: entries(fleet.ssm, instance, "AWS:Application", where("Name", "dpkg")))
    return instance


def test_the_inventory_lists_what_dpkg_has_installed(ssm, instance):
    listed = instance.run("dpkg-query -W -f '${db:Status-Status} ${Package} ${Version}\\n'").splitlines()
    reported = [f"installed {entry['Name']} {entry['Version']}" for entry in entries(ssm, instance, "AWS:Application")]
    assert sorted(reported) == sorted(line for line in listed if line.startswith("installed "))
    [information] = entries(ssm, instance, "AWS:InstanceInformation")
    assert (information["InstanceId"], information["ResourceType"]) == (instance.id, "EC2Instance")


def test_the_inventory_follows_installation_and_removal(ssm, instance):
    repository = Repository(instance)
    repository.publish("inventoried", "1.9")
    repository.install("inventoried")
    named = where("AWS:Application.Name", "inventoried")
    assert poll("the new package", lambda: node_ids(ssm, named)) == [instance.id]
    assert node_ids(ssm, named, where("AWS:Application.Version", "1.10", "LessThan")) == [instance.id]
    assert node_ids(ssm, named, where("AWS:Application.Version", "1.10", "GreaterThan")) == []
    instance.sudo("dpkg --remove inventoried")
    poll("the removal", lambda: not node_ids(ssm, named))


def test_custom_inventory(ssm, instance):
    item = {"TypeName": "Custom:Rack", "SchemaVersion": "1.0", "CaptureTime": "2026-01-02T03:04:05Z"}

    def put(instance_id=instance.id, **members):
        return outcome(ssm.put_inventory, InstanceId=instance_id, Items=[{**item, **members}])

    content = [{"Row": "B", "Slot": "9"}, {"Row": "C", "Slot": "10"}]
    assert put(Content=content, ContentHash="first") == "OK"
    assert entries(ssm, instance, "Custom:Rack", where("Slot", "9", "GreaterThan")) == content[1:]
    [entity] = ssm.get_inventory(Filters=[where("Custom:Rack.Row", "B")], ResultAttributes=[{"TypeName": "Custom:Rack"}])[
        "Entities"
    ]
    assert entity["Data"]["Custom:Rack"] == {**item, "Content": content, "ContentHash": "first"}
    [schema] = ssm.get_inventory_schema(TypeName="Custom:Rack")["Schemas"]
    assert [attribute["Name"] for attribute in schema["Attributes"]] == ["Row", "Slot"]

    assert put(ContentHash="first") == "OK"
    assert put(ContentHash="second") == "ItemContentMismatchException"
    assert put(Content=content, TypeName="AWS:Application") == "InvalidTypeNameException"
    assert put(Content=[{"Text": "x" * 4000}] * 60) == "ItemSizeLimitExceededException"
    assert put(UNKNOWN_INSTANCE, Content=content) == "InvalidInstanceId"
    assert outcome(ssm.get_inventory, Filters=[where("AWS:Application.Colour", "red")]) == "InvalidFilter"
    assert outcome(ssm.get_inventory, Aggregators=[{"Expression": "Custom:Rack.Row"}]) == "InvalidAggregatorException"
    assert outcome(ssm.get_inventory, NextToken="%") == "InvalidNextToken"
    assert put(Content=[]) == "OK"
    assert ssm.get_inventory_schema(TypeName="Custom:Rack")["Schemas"] == []


def test_compliance_items_and_their_summaries(ssm, instance):
    items = [
        {"Id": "firewall", "Severity": "CRITICAL", "Status": "COMPLIANT"},
        {"Id": "passwords", "Severity": "HIGH", "Status": "NON_COMPLIANT", "Details": {"Reason": "short"}},
        {"Id": "banner", "Severity": "LOW", "Status": "NON_COMPLIANT"},
    ]
    put_items(ssm, instance.id, items)
    audit = where("ComplianceType", "Custom:Audit", "EQUAL")

    def listed(*filters):
        pages = ssm.get_paginator("list_compliance_items").paginate(
            ResourceIds=[instance.id], Filters=[audit, *filters], PaginationConfig={"PageSize": 2}
        )
        return [item for page in pages for item in page["ComplianceItems"]]

    assert [item["Id"] for item in listed()] == ["firewall", "passwords", "banner"]
    [item] = listed(where("Status", "NON_COMPLIANT", "EQUAL"), where("Severity", "LOW", "NOT_EQUAL"))
    assert (item["Details"], item["ExecutionSummary"]["ExecutionTime"]) == ({"Reason": "short"}, EXECUTED)
    [node] = ssm.list_resource_compliance_summaries(Filters=[audit])["ResourceComplianceSummaryItems"]
    assert (node["Status"], node["OverallSeverity"], node["NonCompliantSummary"]["NonCompliantCount"]) == (
        "NON_COMPLIANT",
        "HIGH",
        2,
    )
    [total] = ssm.list_compliance_summaries(Filters=[audit])["ComplianceSummaryItems"]
    assert (total["CompliantSummary"]["CompliantCount"], total["NonCompliantSummary"]["SeveritySummary"]["HighCount"]) == (0, 1)

    put_items(ssm, instance.id, items[:1])
    assert [item["Id"] for item in listed()] == ["firewall"]
    assert outcome(lambda: put_items(ssm, UNKNOWN_INSTANCE, items)) == "InvalidResourceId"
    assert outcome(lambda: put_items(ssm, instance.id, items, ResourceType="Bucket")) == "InvalidResourceType"
    assert outcome(lambda: put_items(ssm, instance.id, items, UploadType="PARTIAL")) == "ValidationException"
    assert outcome(ssm.list_compliance_items, Filters=[where("Colour", "red")]) == "InvalidFilter"


def test_termination_removes_inventory_and_compliance(ssm, instance):
    put_items(ssm, instance.id, [{"Id": "firewall", "Severity": "LOW", "Status": "COMPLIANT"}])
    instance.terminate()
    poll("the removal", lambda: not ssm.list_compliance_items(ResourceIds=[instance.id])["ComplianceItems"])
    assert outcome(ssm.list_inventory_entries, InstanceId=instance.id, TypeName="AWS:Application") == "InvalidInstanceId"
