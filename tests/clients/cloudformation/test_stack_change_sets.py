"""What a change set shows: causes, replacements, and values before and after."""

import base64
import json

import pytest
from calls import outcome
from identities import name
from nested_stacks import CHILD, parameter, parent, upload
from stack_templates import Stack, resource

pytestmark = pytest.mark.uses("rds", "s3", "secretsmanager", "sns")

UNKNOWN = "{{changeSet:KNOWN_AFTER_APPLY}}"


@pytest.fixture
def stack(session):
    stack = Stack(session)
    yield stack
    stack.remove()


def given(**values):
    return [{"ParameterKey": key, "ParameterValue": value} for key, value in values.items()]


def change_set(stack, template, **more):
    created = stack.client.create_change_set(**stack.request(template, **more), ChangeSetName=name("set"))
    stack.arn = created["StackId"]
    return created["Id"]


def changes(stack, arn, **more):
    described = stack.client.describe_change_set(ChangeSetName=arn, **more)["Changes"]
    return {one["ResourceChange"]["LogicalResourceId"]: one["ResourceChange"] for one in described}


def causes(change):
    return [
        (one["Target"].get("Name"), one["ChangeSource"], one.get("CausingEntity"), one["Evaluation"]) for one in change["Details"]
    ]


def test_dependent_resources_are_listed_with_their_causes(stack):
    topic_name = {"Fn::Select": [5, {"Fn::Split": [":", {"Fn::GetAtt": ["Topic", "TopicArn"]}]}]}
    resources = {
        "Topic": resource("SNS::Topic", TopicName={"Fn::Sub": "${AWS::StackName}-${Version}"}),
        "Setting": parameter({"Ref": "Topic"}),
        "Named": parameter("x", Name=topic_name),
        "Copy": parameter({"Ref": "Named"}),
        "Value": parameter({"Fn::GetAtt": ["Setting", "Value"]}),
        "Unaffected": parameter({"Fn::GetAtt": ["Setting", "Arn"]}),
    }
    template = {"Parameters": {"Version": {"Type": "String"}}, "Resources": resources}
    arn = change_set(stack, template, ChangeSetType="CREATE", Parameters=given(Version="1"))
    added = changes(stack, arn, IncludePropertyValues=True)["Named"]
    assert (added["Action"], json.loads(added["AfterContext"])["Properties"]["Name"]) == ("Add", UNKNOWN)
    stack.client.execute_change_set(ChangeSetName=arn)
    assert stack.wait() == "CREATE_COMPLETE", stack.reasons()

    arn, before = change_set(stack, template, Parameters=given(Version="2")), stack.ids()
    plain = changes(stack, arn)
    assert {logical: (one["Replacement"], one.get("PolicyAction"), *causes(one)) for logical, one in plain.items()} == {
        "Topic": ("True", "ReplaceAndDelete", ("TopicName", "ParameterReference", "Version", "Static")),
        "Setting": ("False", None, ("Value", "ResourceReference", "Topic", "Static")),
        "Named": ("Conditional", "ReplaceAndDelete", ("Name", "ResourceAttribute", "Topic.TopicArn", "Dynamic")),
        "Copy": ("False", None, ("Value", "ResourceReference", "Named", "Dynamic")),
        "Value": ("False", None, ("Value", "ResourceAttribute", "Setting.Value", "Dynamic")),
    }
    target = {"Attribute": "Properties", "Name": "Value", "RequiresRecreation": "Never"}
    assert (plain["Setting"]["Details"][0]["Target"], plain["Setting"].get("AfterContext")) == (target, None)
    values = {"Path": "/Properties/Value", "BeforeValue": before["Topic"], "AfterValue": UNKNOWN, "AttributeChangeType": "Modify"}
    assert changes(stack, arn, IncludePropertyValues=True)["Setting"]["Details"][0]["Target"] == target | values
    stack.client.execute_change_set(ChangeSetName=arn)
    assert stack.wait() == "UPDATE_COMPLETE"
    assert {logical for logical, physical in stack.ids().items() if physical != before[logical]} == {"Topic", "Named"}


def test_metadata_and_policies_are_changes_and_nothing_else_is(stack):
    def template(note, **more):
        return {"Resources": {"A": parameter("x") | {"Metadata": {"Note": note}}, "B": parameter("x"), **more}}

    assert stack.create(template("one")) == "CREATE_COMPLETE"
    arn = change_set(stack, template("one"))
    same = stack.client.describe_change_set(ChangeSetName=arn, IncludePropertyValues=True)
    assert (same["Status"], same["Changes"]) == ("FAILED", [])
    assert same["StatusReason"].startswith("The submitted information didn't contain changes.")
    arn = change_set(stack, template("two", B=parameter("x") | {"UpdateReplacePolicy": "Retain"}))
    listed = changes(stack, arn, IncludePropertyValues=True)
    assert {logical: one["Scope"] for logical, one in listed.items()} == {"A": ["Metadata"], "B": ["UpdateReplacePolicy"]}
    assert json.loads(listed["A"]["Details"][0]["Target"]["AfterValue"]) == {"Note": "two"}
    stack.client.execute_change_set(ChangeSetName=arn)
    assert stack.wait() == "UPDATE_COMPLETE"
    removed = changes(stack, change_set(stack, {"Resources": {"A": template("two")["Resources"]["A"]}}))
    assert [(logical, one["Action"], one["PolicyAction"]) for logical, one in removed.items()] == [("B", "Remove", "Delete")]


def test_secrets_are_masked(stack):
    template = {
        "Parameters": {"Word": {"Type": "String", "NoEcho": True}},
        "Resources": {
            "Encoded": parameter({"Fn::Base64": {"Ref": "Word"}}) | {"Metadata": {"Word": {"Ref": "Word"}}},
            "Plain": parameter({"Ref": "Word"}),
            "Copy": parameter({"Fn::GetAtt": ["Plain", "Value"]}),
        },
    }
    assert stack.create(template, Parameters=given(Word="old-sesame")) == "CREATE_COMPLETE"
    template["Resources"] |= {
        "Database": resource("RDS::DBInstance", MasterUserPassword="literal-sesame"),
        "Secret": resource("SecretsManager::Secret", SecretString="literal-sesame"),
        "User": resource("IAM::User", LoginProfile={"Password": "literal-sesame"}),
    }
    arn = change_set(stack, template, Parameters=given(Word="new-sesame"))
    listed = changes(stack, arn, IncludePropertyValues=True)
    assert set(listed) == set(template["Resources"])
    assert listed["Encoded"]["Details"][0]["Target"]["AfterValue"] == "****"
    secrets = ["sesame", *(base64.b64encode(word).decode() for word in (b"old-sesame", b"new-sesame"))]
    assert [secret for secret in secrets if secret in json.dumps(listed)] == []


def test_a_nested_stack_always_counts_as_changed(stack, session):
    s3, bucket = session.client("s3"), name("templates")
    s3.create_bucket(Bucket=bucket)
    template = parent(upload(s3, bucket, "child.json", CHILD), "1")
    assert stack.create(template) == "CREATE_COMPLETE"
    assert {logical: causes(one) for logical, one in changes(stack, change_set(stack, template)).items()} == {
        "Child": [(None, "Automatic", None, "Dynamic")],
        "Setting": [("Value", "ResourceAttribute", "Child.Outputs.Topic", "Dynamic")],
    }
    s3.delete_object(Bucket=bucket, Key="child.json")
    s3.delete_bucket(Bucket=bucket)


def test_large_change_sets_have_pages(stack):
    resources = {f"P{n:03}": parameter({"Ref": "Text"}) for n in range(200)}
    template = {"Parameters": {"Text": {"Type": "String"}}, "Resources": resources}
    arn = change_set(stack, template, ChangeSetType="CREATE", Parameters=given(Text="x" * 4_000))
    paginator = stack.client.get_paginator("describe_change_set")
    pages = [page["Changes"] for page in paginator.paginate(ChangeSetName=arn, IncludePropertyValues=True)]
    assert len(pages) > 1
    assert [one["ResourceChange"]["LogicalResourceId"] for page in pages for one in page] == list(resources)
    assert list(changes(stack, arn)) == list(resources)
    assert outcome(stack.client.describe_change_set, ChangeSetName=arn, NextToken="%") == "ValidationError"
