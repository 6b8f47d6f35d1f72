"""CloudFormation: changes made outside a stack are reported as drift."""

import json
from types import SimpleNamespace

import pytest
from calls import outcome
from identities import allow, name, policy, settles
from own_region import OwnRegion, retried
from stack_drift import assert_in_sync, detect, drifts, finished
from stack_templates import Stack, resource, role, table

pytestmark = pytest.mark.uses("dynamodb", "ec2", "s3", "secretsmanager", "sns", "ssm")

READ_ONLY = "arn:aws:iam::aws:policy/ReadOnlyAccess"
ADMINISTRATOR = "arn:aws:iam::aws:policy/AdministratorAccess"


def parameter(value="1", **properties):
    return resource("SSM::Parameter", Type="String", Value=value, **properties)


def port(number):
    return {"IpProtocol": "6", "FromPort": number, "ToPort": number, "CidrIp": "10.0.0.1/8"}


def differences(stack):
    return {logical: sorted(f"{one['DifferenceType']} {one['PropertyPath']}" for one in result["PropertyDifferences"])
            for logical, result in drifts(stack, StackResourceDriftStatusFilters=["MODIFIED"]).items()}


@pytest.fixture
def stack(session):
    stack = Stack(session)
    yield stack
    stack.remove()


def test_changes_by_hand_are_drift(session, stack, iam, ssm, dynamodb):
    def document(action):
        return json.loads(policy(allow(action, "*")))

    resources = {
        "Bucket": resource("S3::Bucket", VersioningConfiguration={"Status": "Enabled"},
                           LifecycleConfiguration={"Rules": [{"Id": "old", "Status": "Enabled", "ExpirationInDays": 30}]}),
        "Gone": parameter(),
        "Group": resource("EC2::SecurityGroup", GroupDescription="web", SecurityGroupIngress=[port(80)]),
        "Ingress": resource("EC2::SecurityGroupIngress", GroupId={"Fn::GetAtt": ["Group", "GroupId"]}, **port(443)),
        "Metadata": resource("CDK::Metadata", Analytics="v2"),
        "Policy": resource("IAM::Policy", PolicyName="separate", Roles=[{"Ref": "Role"}], PolicyDocument=document("sns:Publish")),
        "Role": role("ec2", ManagedPolicyArns=[READ_ONLY],
                     Policies=[{"PolicyName": "own", "PolicyDocument": document("s3:GetObject")}]),
        "Table": table(TimeToLiveSpecification={"AttributeName": "expires", "Enabled": True}),
        "Topic": resource("SNS::Topic", Tags=[{"Key": "team", "Value": "shop"}]),
        "Value": parameter(Description="limit"),
    }
    assert stack.create({"Resources": resources}, Tags=[{"Key": "stage", "Value": "test"}]) == "CREATE_COMPLETE", stack.reasons()
    assert stack.describe()["DriftInformation"] == {"StackDriftStatus": "NOT_CHECKED"}
    assert_in_sync(stack)

    ids, s3, sns = stack.ids(), session.client("s3"), session.client("sns")
    s3.put_bucket_versioning(Bucket=ids["Bucket"], VersioningConfiguration={"Status": "Suspended"})
    s3.delete_bucket_lifecycle(Bucket=ids["Bucket"])
    ssm.delete_parameter(Name=ids["Gone"])
    session.client("ec2").authorize_security_group_ingress(
        GroupName=ids["Group"], IpProtocol="tcp", FromPort=22, ToPort=22, CidrIp="0.0.0.0/0")
    iam.attach_role_policy(RoleName=ids["Role"], PolicyArn=ADMINISTRATOR)
    iam.put_role_policy(RoleName=ids["Role"], PolicyName="own", PolicyDocument=json.dumps(document("s3:*")))
    dynamodb.update_time_to_live(TableName=ids["Table"], TimeToLiveSpecification={"AttributeName": "expires", "Enabled": False})
    # The template doesn't set the display name.
    sns.set_topic_attributes(TopicArn=ids["Topic"], AttributeName="DisplayName", AttributeValue="unmanaged")
    sns.untag_resource(ResourceArn=ids["Topic"], TagKeys=["stage"])
    sns.tag_resource(ResourceArn=ids["Topic"], Tags=[{"Key": "team", "Value": "other"}, {"Key": "zone", "Value": "a"}])
    ssm.put_parameter(Name=ids["Value"], Value="2", Description="limit", Overwrite=True)
    status = detect(stack)
    found = differences(stack)
    iam.detach_role_policy(RoleName=ids["Role"], PolicyArn=ADMINISTRATOR)

    assert found == {
        "Bucket": ["NOT_EQUAL /VersioningConfiguration/Status", "REMOVE /LifecycleConfiguration"],
        "Group": ["ADD /SecurityGroupIngress/1"],
        "Role": ["ADD /ManagedPolicyArns/1", "NOT_EQUAL /Policies/0/PolicyDocument/Statement/0/Action"],
        "Table": ["NOT_EQUAL /TimeToLiveSpecification/Enabled"],
        "Topic": ["ADD /Tags/1", "NOT_EQUAL /Tags/1/Value", "REMOVE /Tags/0"],
        "Value": ["NOT_EQUAL /Value"],
    }
    assert (status["DetectionStatus"], status["StackDriftStatus"], status["DriftedStackResourceCount"]) == (
        "DETECTION_COMPLETE", "DRIFTED", 7)
    results = drifts(stack, MaxResults=2)
    assert set(results) == set(resources) - {"Metadata"}
    assert results["Value"]["PropertyDifferences"] == [
        {"PropertyPath": "/Value", "ExpectedValue": "1", "ActualValue": "2", "DifferenceType": "NOT_EQUAL"}]
    assert [json.loads(results["Value"][member])["Value"] for member in ("ExpectedProperties", "ActualProperties")] == ["1", "2"]
    listed = stack.client.list_stack_resources(StackName=stack.name)["StackResourceSummaries"]
    statuses = {one["LogicalResourceId"]: one["DriftInformation"]["StackResourceDriftStatus"] for one in listed}
    assert [statuses[logical] for logical in ("Gone", "Metadata", "Policy", "Role")] == [
        "DELETED", "NOT_CHECKED", "IN_SYNC", "MODIFIED"]
    pages = stack.client.get_paginator("list_stacks").paginate(StackStatusFilter=["CREATE_COMPLETE"])
    [summary] = [one for page in pages for one in page["StackSummaries"] if one["StackId"] == stack.arn]
    assert summary["DriftInformation"] == stack.describe()["DriftInformation"]
    assert summary["DriftInformation"]["StackDriftStatus"] == "DRIFTED"

    assert stack.delete() == "DELETE_COMPLETE", stack.reasons()
    assert drifts(stack) == {}
    assert outcome(stack.client.describe_stack_drift_detection_status,
                   StackDriftDetectionId=status["StackDriftDetectionId"]) == "ValidationError"


def test_single_resources_are_checked_and_replaced_ones_lose_their_result(stack, ssm):
    resources = {"A": parameter(), "B": parameter(), "Metadata": resource("CDK::Metadata")}
    assert stack.create({"Resources": resources}) == "CREATE_COMPLETE"
    ssm.put_parameter(Name=stack.ids()["A"], Value="2", Overwrite=True)
    assert detect(stack, LogicalResourceIds=["B"])["StackDriftStatus"] == "IN_SYNC"
    assert list(drifts(stack)) == ["B"]
    result = stack.client.detect_stack_resource_drift(StackName=stack.name, LogicalResourceId="A")["StackResourceDrift"]
    assert result == drifts(stack)["A"] and result["StackResourceDriftStatus"] == "MODIFIED"
    assert stack.describe()["DriftInformation"]["StackDriftStatus"] == "DRIFTED"
    for logical in ("Metadata", "Absent"):
        request = {"StackName": stack.name, "LogicalResourceId": logical}
        assert outcome(stack.client.detect_stack_resource_drift, **request) == "ValidationError"
    assert outcome(stack.client.detect_stack_drift, StackName=stack.name, LogicalResourceIds=["Absent"]) == "ValidationError"
    assert stack.update({"Resources": resources | {"A": parameter(Name=name("renamed"))}}) == "UPDATE_COMPLETE"
    assert (list(drifts(stack)), stack.describe()["DriftInformation"]["StackDriftStatus"]) == (["B"], "IN_SYNC")


def test_secrets_are_neither_compared_nor_returned(stack, ssm, secrets):
    secret = name("secret")
    secrets.create_secret(Name=secret, SecretString="hidden-in-a-secret")
    template = {"Parameters": {"Token": {"Type": "String", "NoEcho": True, "Default": "hidden-token"}}, "Resources": {
        "Direct": parameter({"Ref": "Token"}, Description="plain", Tags={"token": {"Ref": "Token"}}),
        "Derived": parameter({"Fn::Select": [0, {"Fn::Split": ["-", {"Ref": "Token"}]}]}),
        "Resolved": parameter(f"{{{{resolve:secretsmanager:{secret}}}}}"),
        "Secret": resource("SecretsManager::Secret", SecretString="hidden-in-the-template")}}
    assert stack.create(template) == "CREATE_COMPLETE", stack.reasons()
    secrets.delete_secret(SecretId=secret, ForceDeleteWithoutRecovery=True)
    ssm.put_parameter(Name=stack.ids()["Direct"], Value="hidden-and-new", Description="has hidden-token", Overwrite=True)
    assert detect(stack)["DriftedStackResourceCount"] == 1
    assert differences(stack) == {"Direct": ["NOT_EQUAL /Description"]}
    assert "hidden" not in str(drifts(stack))


@pytest.mark.no_retry
def test_resources_are_read_with_the_callers_permissions(session, stack, new_user):
    resources = {"A": parameter(), "Topic": resource("SNS::Topic", Tags=[{"Key": "team", "Value": "shop"}])}
    assert stack.create({"Resources": resources}) == "CREATE_COMPLETE"
    session.client("sns").untag_resource(ResourceArn=stack.ids()["Topic"], TagKeys=["team"])
    client = new_user(allow(["cloudformation:*", "sns:GetTopicAttributes"], "*")).client("cloudformation")
    settles(client.describe_stacks, "OK", StackName=stack.name)
    status, results = detect(stack, client), drifts(stack)
    assert (status["DetectionStatus"], status["StackDriftStatus"]) == ("DETECTION_FAILED", "UNKNOWN")
    assert "[A]" in status["DetectionStatusReason"]
    assert results["A"]["StackResourceDriftStatus"] == "UNKNOWN" and "ssm:GetParameter" in results["A"]["DriftStatusReason"]
    assert results["Topic"]["StackResourceDriftStatus"] == "IN_SYNC" and "[Tags]" in results["Topic"]["DriftStatusReason"]


@pytest.mark.long
def test_the_next_leader_finishes_a_detection():
    region = OwnRegion()
    region.settings = 'control-node: faults = "task.drift_detection=delay:5000@1"'
    try:
        region.up()
        stack = Stack(SimpleNamespace(client=lambda service, **_: region.client(service)))
        assert stack.create({"Resources": {f"P{number}": parameter() for number in range(40)}}) == "CREATE_COMPLETE"
        region.client("ssm").delete_parameter(Name=stack.ids()["P7"])
        leader = region.meta_leader()
        detection = stack.client.detect_stack_drift(StackName=stack.name)["StackDriftDetectionId"]
        assert outcome(stack.client.detect_stack_drift, StackName=stack.name) == "ValidationError"
        region.chaos("kill", leader)
        assert retried(lambda: finished(stack.client, detection))["DriftedStackResourceCount"] == 1
        assert len(retried(lambda: drifts(stack))) == 40
    finally:
        region.remove()
