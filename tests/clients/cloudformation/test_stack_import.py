"""CloudFormation: existing resources are imported into stacks, and a failed import deletes nothing."""

import json

import pytest
from botocore.exceptions import ClientError
from calls import outcome
from identities import name
from stack_drift import assert_in_sync
from stack_templates import Stack, resource

pytestmark = pytest.mark.uses("s3", "secretsmanager", "ssm")

RETAIN, DELETE = {"DeletionPolicy": "Retain"}, {"DeletionPolicy": "Delete"}


def parameter(value="1", **properties):
    return resource("SSM::Parameter", Type="String", Value=value, **properties)


def named(logical, kind="SSM::Parameter", **identifier):
    return {"LogicalResourceId": logical, "ResourceType": f"AWS::{kind}", "ResourceIdentifier": identifier}


def plan(stack, template, *imports, **more):
    request = stack.request(template, ChangeSetName=name("import"), ChangeSetType="IMPORT", ResourcesToImport=list(imports))
    response = stack.client.create_change_set(**(request | more))
    stack.arn = response["StackId"]
    return response["Id"]


def execute(stack, change_set):
    stack.client.execute_change_set(ChangeSetName=change_set)
    return stack.wait()


@pytest.fixture
def new_stack(session):
    stacks = []
    yield lambda: stacks.append(Stack(session)) or stacks[-1]
    for stack in stacks:
        stack.remove()


@pytest.fixture
def existing(ssm):
    """The names of two parameters that belong to no stack."""
    names = [name("existing"), name("existing")]
    for one in names:
        ssm.put_parameter(Name=one, Type="String", Value="1")
    yield names
    ssm.delete_parameters(Names=names)


def test_a_new_stack_imports_updates_and_deletes_resources(session, new_stack, secrets):
    stack, s3, bucket = new_stack(), session.client("s3"), name("imported")
    s3.create_bucket(Bucket=bucket)
    secret = secrets.create_secret(Name=name("imported"), SecretString="unchanged")
    resources = {
        "Bucket": resource("S3::Bucket", BucketName=bucket) | DELETE,
        "Secret": resource("SecretsManager::Secret", GenerateSecretString={}) | DELETE}
    template = {"Resources": resources, "Outputs": {"Arn": {"Value": {"Fn::GetAtt": ["Bucket", "Arn"]}}}}
    summaries = stack.client.get_template_summary(TemplateBody=json.dumps(template))["ResourceIdentifierSummaries"]
    assert [(one["LogicalResourceIds"], one["ResourceIdentifiers"]) for one in summaries] == [
        (["Bucket"], ["BucketName"]), (["Secret"], ["Id"])]
    change_set = plan(stack, template, named("Bucket", "S3::Bucket", BucketName=bucket),
                      named("Secret", "SecretsManager::Secret", Id=secret["Name"]))
    changes = [one["ResourceChange"] for one in stack.client.describe_change_set(ChangeSetName=change_set)["Changes"]]
    assert [(one["Action"], one["PhysicalResourceId"]) for one in changes] == [("Import", bucket), ("Import", secret["ARN"])]
    assert execute(stack, change_set) == "IMPORT_COMPLETE", stack.reasons()
    assert stack.ids() == {"Bucket": bucket, "Secret": secret["ARN"]}
    assert stack.describe()["Outputs"][0]["OutputValue"] == f"arn:aws:s3:::{bucket}"
    assert [one["ResourceStatus"] for one in stack.events() if one["LogicalResourceId"] == "Bucket"] == [
        "IMPORT_COMPLETE", "IMPORT_IN_PROGRESS"]
    assert_in_sync(stack)

    resources["Bucket"]["Properties"]["VersioningConfiguration"] = {"Status": "Enabled"}
    assert stack.update(template) == "UPDATE_COMPLETE", stack.reasons()
    assert s3.get_bucket_versioning(Bucket=bucket)["Status"] == "Enabled"
    assert secrets.get_secret_value(SecretId=secret["ARN"])["SecretString"] == "unchanged"
    assert stack.delete() == "DELETE_COMPLETE", stack.reasons()
    assert outcome(s3.head_bucket, Bucket=bucket) == "404"


def test_invalid_imports_are_refused(new_stack, existing):
    stack, own = new_stack(), {"Own": parameter()}
    assert stack.create({"Resources": own}) == "CREATE_COMPLETE"
    valid, first = own | {"A": parameter() | RETAIN}, named("A", Name=existing[0])
    cases = [
        ("must have DeletionPolicy", own | {"A": parameter()}, [first], {}),
        ("was not found", valid, [named("A", Name=name("absent"))], {}),
        ("already exists in stack", valid, [named("A", Name=stack.ids()["Own"])], {}),
        ("already exists in stack", valid | {"B": valid["A"]}, [first, named("B", Name=existing[0])], {}),
        (r"Expected \[Name\]", valid, [named("A", Id=existing[0])], {}),
        (r"modified resources \[Own\]", valid | {"Own": parameter("2")}, [first], {}),
        (r"modified resources \[Own\]", {"A": valid["A"]}, [first], {}),
        (r"modified resources \[New\]", valid | {"New": parameter()}, [first], {}),
        ("listed once", valid, [first, named("A", Name=existing[1])], {}),
        ("has no resource B", valid, [named("B", Name=existing[0])], {}),
        ("not supported for Import", own | {"A": resource("CDK::Metadata") | RETAIN}, [named("A", "CDK::Metadata", Id="a")], {}),
        (r"\[Tags\]", valid, [first], {"Tags": [{"Key": "stage", "Value": "live"}]}),
        ("at least one resource", valid, [], {}),
        ("requires the ChangeSetType IMPORT", valid, [first], {"ChangeSetType": "UPDATE"}),
    ]
    for message, resources, imports, more in cases:
        with pytest.raises(ClientError, match=f"ValidationError.*{message}"):
            plan(stack, {"Resources": resources}, *imports, **more)
    assert execute(stack, plan(stack, {"Resources": valid}, first)) == "IMPORT_COMPLETE", stack.reasons()
    with pytest.raises(ClientError, match=f"already exists in stack {stack.arn}"):
        plan(new_stack(), {"Resources": {"A": valid["A"]}}, first)


def test_a_failed_import_releases_its_resources_and_deletes_nothing(new_stack, existing, ssm):
    stack, rival, own = new_stack(), new_stack(), {"Own": parameter()}
    assert stack.create({"Resources": own}) == "CREATE_COMPLETE"
    ids, imports = stack.ids(), [named("A", Name=existing[0]), named("B", Name=existing[1])]
    resources = {"A": parameter() | DELETE, "B": parameter(Name="another-name") | DELETE | {"DependsOn": "A"}}
    assert execute(stack, plan(stack, {"Resources": own | resources}, *imports)) == "IMPORT_ROLLBACK_COMPLETE"
    assert "does not match the name" in stack.reasons() and "failed to import: [B]" in stack.reasons()
    assert [one["ResourceStatus"] for one in stack.events() if one["LogicalResourceId"] == "A"] == [
        "IMPORT_ROLLBACK_COMPLETE", "IMPORT_ROLLBACK_IN_PROGRESS", "IMPORT_COMPLETE", "IMPORT_IN_PROGRESS"]
    assert (stack.ids(), stack.client.get_template(StackName=stack.name)["TemplateBody"]) == (ids, {"Resources": own})

    # Both change sets are valid when they are created.
    resources["B"] = parameter() | RETAIN
    late = plan(rival, {"Resources": resources}, *imports)
    assert execute(stack, plan(stack, {"Resources": own | {"B": resources["B"]}}, imports[1])) == "IMPORT_COMPLETE"
    assert (execute(rival, late), rival.ids()) == ("ROLLBACK_COMPLETE", {})
    assert (rival.delete(), stack.delete()) == ("DELETE_COMPLETE", "DELETE_COMPLETE")
    assert len(ssm.get_parameters(Names=existing)["Parameters"]) == 2
