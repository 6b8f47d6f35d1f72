"""Setting a trail's log group. The test of its delivery is in test_trails.py, whose region delivers often."""

import pytest
from calls import outcome
from ec2_volumes import temporary_account
from identities import allow, name, settles
from logs_lab import LogGroup
from service_roles import create_role
from stack_drift import assert_in_sync
from stack_networks import attribute
from stack_templates import Stack, resource, role

pytestmark = pytest.mark.uses("cloudformation", "ec2", "logs")

GROUP, ROLE = "CloudWatchLogsLogGroupArn", "CloudWatchLogsRoleArn"
BAD_GROUP, BAD_ROLE = f"Invalid{GROUP}Exception", f"Invalid{ROLE}Exception"


@pytest.fixture(scope="module")
def own():
    with temporary_account() as session:
        yield session


def test_the_role_must_be_able_to_write_to_the_log_group(own):
    trails, iam, group = own.client("cloudtrail"), own.client("iam"), LogGroup(own.client("logs"))
    wrong = [
        ({GROUP: group.arn}, BAD_GROUP),
        ({GROUP: f"{group.arn}-missing:*"}, BAD_GROUP),
        ({GROUP: f"arn:aws:logs:us-east-1:444455556666:log-group:{group.name}:*"}, BAD_GROUP),
        ({ROLE: create_role(iam, "cloudtrail", "logs:CreateLogStream")}, BAD_GROUP),
        ({ROLE: create_role(iam, "ec2", "logs:*")}, BAD_ROLE),
        ({ROLE: "arn:aws:iam::444455556666:role/other"}, "AccessDeniedException"),
        ({ROLE: ""}, "InvalidParameterCombinationException"),
    ]
    logs = {GROUP: f"{group.arn}:*", ROLE: create_role(iam, "cloudtrail", "logs:*")}
    trails.create_trail(Name="audit", S3BucketName="audit")
    settles(trails.update_trail, "OK", Name="audit", **logs)
    for members, code in wrong:
        assert outcome(trails.update_trail, Name="audit", **members) == code, members
        assert outcome(trails.create_trail, Name="other", S3BucketName="audit", **logs | members) == code, members
    assert trails.update_trail(Name="audit", S3KeyPrefix="a").items() >= logs.items()
    assert trails.describe_trails(trailNameList=["audit"])["trailList"][0].items() >= logs.items()
    assert group.filter() == []


def test_the_caller_must_be_allowed_to_pass_the_role(new_user, account):
    roles = f"arn:aws:iam::{account}:role"
    to_trails = {"StringEquals": {"iam:PassedToService": "cloudtrail.amazonaws.com"}}
    trails = new_user(allow("cloudtrail:*", "*"), allow("iam:PassRole", f"{roles}/a", Condition=to_trails)).client("cloudtrail")
    request = {"Name": name("trail"), "S3BucketName": "audit", GROUP: "wrong"}
    for call, code in (trails.create_trail, BAD_GROUP), (trails.update_trail, "TrailNotFoundException"):
        settles(call, code, **request, CloudWatchLogsRoleArn=f"{roles}/a")
        assert outcome(call, **request, CloudWatchLogsRoleArn=f"{roles}/b") == "AccessDeniedException"


def test_a_stack_sets_and_removes_the_log_group(own):
    def template(**logs):
        writes = {"PolicyName": "logs", "PolicyDocument": {"Statement": [allow("logs:*", attribute("Group", "Arn"))]}}
        trail = resource("CloudTrail::Trail", TrailName="stacked", S3BucketName="audit", IsLogging=False, **logs)
        return {"Resources": {"Group": resource("Logs::LogGroup"), "Role": role("cloudtrail", Policies=[writes]), "Trail": trail}}

    stack, trails = Stack(own), own.client("cloudtrail")
    logs = {GROUP: attribute("Group", "Arn"), ROLE: attribute("Role", "Arn")}
    assert stack.create(template(**logs)) == "CREATE_COMPLETE", stack.reasons()
    assert stack.ids()["Group"] in trails.get_trail(Name="stacked")["Trail"][GROUP]
    assert_in_sync(stack)
    assert stack.update(template()) == "UPDATE_COMPLETE", stack.reasons()
    assert not logs.keys() & trails.get_trail(Name="stacked")["Trail"].keys()
