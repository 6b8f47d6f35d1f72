"""A stack doesn't adopt a resource that exists. CloudFormation's unit tests check that each type has a rule for that."""

import json

import pytest
from ec2_volumes import temporary_account
from logs_lab import now_ms
from stack_services import (
    FROM_DELIVERY,
    FROM_TOPICS,
    PASSWORD,
    ROTATION_FUNCTION,
    allows,
    allows_account,
    ref,
)
from stack_templates import Stack, resource, role

pytestmark = pytest.mark.uses("ec2", "logs", "s3", "secretsmanager", "sns", "sqs")

PARENTS = {
    "Group": resource("Logs::LogGroup"),
    "Role": role("ec2"),
    "Bucket": resource("S3::Bucket"),
    "Topic": resource("SNS::Topic"),
    "Queue": resource("SQS::Queue", QueueName="inbox"),
    "Secret": resource("SecretsManager::Secret", SecretString="{}"),
    "Vpc": resource("EC2::VPC", CidrBlock="10.0.0.0/16"),
    "PeerVpc": resource("EC2::VPC", CidrBlock="10.1.0.0/16"),
    "Subnet": resource("EC2::Subnet", VpcId=ref("Vpc"), CidrBlock="10.0.0.0/24"),
    "Table": resource("EC2::RouteTable", VpcId=ref("Vpc")),
}


def parts(ids):
    """Resources whose services would return or overwrite an existing one."""
    metric = {"MetricNamespace": "Shop", "MetricName": "Errors", "MetricValue": "1"}
    objects = allows_account("s3:GetObject")
    objects["Statement"][0]["Resource"] = f"arn:aws:s3:::{ids['Bucket']}/*"
    inbox = {"Fn::Sub": "arn:aws:sqs:${AWS::Region}:${AWS::AccountId}:inbox"}
    rotation = {"RotationLambdaARN": ROTATION_FUNCTION, "RotationRules": {"AutomaticallyAfterDays": 30}}
    return [
        resource("Logs::LogStream", LogGroupName=ids["Group"], LogStreamName="web"),
        resource(
            "Logs::MetricFilter", LogGroupName=ids["Group"], FilterName="errors", FilterPattern="", MetricTransformations=[metric]
        ),
        resource("Logs::ResourcePolicy", PolicyName="delivery", PolicyDocument=json.dumps(FROM_DELIVERY)),
        resource("IAM::Policy", PolicyName="read", Roles=[ids["Role"]], PolicyDocument=allows("s3:GetObject")),
        resource("S3::BucketPolicy", Bucket=ids["Bucket"], PolicyDocument=objects),
        resource("SQS::Queue", QueueName="orders"),
        resource("SQS::QueueInlinePolicy", Queue=ids["Queue"], PolicyDocument=FROM_TOPICS),
        resource("SNS::Subscription", TopicArn=ids["Topic"], Protocol="sqs", Endpoint=inbox),
        resource("SNS::TopicInlinePolicy", TopicArn=ids["Topic"], PolicyDocument=allows_account("sns:Publish")),
        resource(
            "SecretsManager::ResourcePolicy", SecretId=ids["Secret"],
            ResourcePolicy=allows_account("secretsmanager:GetSecretValue")
        ),
        resource("SecretsManager::RotationSchedule", SecretId=ids["Secret"], RotateImmediatelyOnUpdate=False, **rotation),
        resource("EC2::SubnetRouteTableAssociation", SubnetId=ids["Subnet"], RouteTableId=ids["Table"]),
        resource("EC2::VPCPeeringConnection", VpcId=ids["Vpc"], PeerVpcId=ids["PeerVpc"]),
    ]


@pytest.fixture(scope="module")
def own():
    with temporary_account() as session:
        yield session


def created(session, resources):
    stack = Stack(session)
    assert stack.create({"Resources": resources}) == "CREATE_COMPLETE", stack.reasons()
    return stack


def test_a_second_stack_with_the_same_resource_fails_and_deletes_nothing(own):
    ids = created(own, PARENTS).ids()
    created(own, {f"Part{n}": part for n, part in enumerate(parts(ids))})
    logs = own.client("logs")
    stream = {"logGroupName": ids["Group"], "logStreamName": "web"}
    logs.put_log_events(**stream, logEvents=[{"timestamp": now_ms(), "message": "earlier"}])
    # The second round would succeed if a rollback of the first had deleted the resource.
    for _ in range(2):
        stacks = {part["Type"]: (Stack(own), part) for part in parts(ids)}
        for stack, part in stacks.values():
            stack.arn = stack.client.create_stack(**stack.request({"Resources": {"Same": part}}))["StackId"]
        for kind, (stack, _) in stacks.items():
            assert stack.wait() == "ROLLBACK_COMPLETE", kind
            assert "already exists" in stack.reasons(), kind
    assert [event["message"] for event in logs.get_log_events(**stream)["events"]] == ["earlier"]


def test_an_update_does_not_adopt_a_password_or_an_inline_policy(own):
    iam = own.client("iam")
    user = resource("IAM::User")
    policy = resource("IAM::Policy", PolicyName="stack", Users=[ref("User")], PolicyDocument=allows("s3:GetObject"))
    stack = created(own, {"User": user, "Policy": policy})
    named = {"UserName": stack.ids()["User"]}
    iam.create_login_profile(**named, Password=PASSWORD, PasswordResetRequired=True)
    iam.put_user_policy(**named, PolicyName="manual", PolicyDocument=json.dumps(allows("sns:Publish")))

    with_password = resource("IAM::User", Path="/people/", LoginProfile={"Password": PASSWORD})
    assert stack.update({"Resources": {"User": with_password, "Policy": policy}}) == "UPDATE_ROLLBACK_COMPLETE"
    assert iam.get_login_profile(**named)["LoginProfile"]["PasswordResetRequired"]

    renamed = resource("IAM::Policy", **policy["Properties"] | {"PolicyName": "manual"})
    assert stack.update({"Resources": {"User": user, "Policy": renamed}}) == "UPDATE_ROLLBACK_COMPLETE"
    assert iam.get_user_policy(**named, PolicyName="manual")["PolicyDocument"] == allows("sns:Publish")
