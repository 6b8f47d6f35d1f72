"""CloudFormation: policies decide by a stack's tags, by the members of a request, and by who forwarded a call."""

import json

import pytest
from calls import outcome
from identities import Person, allow, name, policy, settles
from stack_templates import Stack, resource

pytestmark = pytest.mark.uses("s3", "ssm")

LIVE = [{"Key": "stage", "Value": "live"}]
DENIED = "AccessDenied"


def template(value="1"):
    return {"Resources": {"A": resource("SSM::Parameter", Type="String", Value=value)}}


def deny(action, condition=None, resource="*"):
    return {"Effect": "Deny", "Action": action, "Resource": resource} | ({"Condition": condition} if condition else {})


@pytest.fixture
def stack(session):
    stack = Stack(session)
    yield stack
    stack.remove()


@pytest.fixture
def client_with(session, iam):
    """Returns a client of a new user with these statements, who may also list stacks."""
    users = []

    def create(*statements):
        users.append(Person(iam, session))
        document = policy(allow("cloudformation:*", "*"), *statements)
        iam.put_user_policy(UserName=users[-1].name, PolicyName="test", PolicyDocument=document)
        client = users[-1].client("cloudformation")
        settles(client.list_stacks, "OK")
        return client

    yield create
    for user in users:
        user.remove()


def test_a_deny_by_tag_stops_every_operation_on_a_stack(stack, client_with):
    assert stack.create(template(), Tags=LIVE) == "CREATE_COMPLETE"
    untagged = stack.request(template("2"), Tags=[{"Key": "stage", "Value": "test"}])
    change_set = stack.client.create_change_set(**untagged, ChangeSetName="next")["Id"]
    client = client_with(deny("*", {"StringEquals": {"aws:ResourceTag/stage": "live"}}))
    calls = [("describe_stack_resources", {"PhysicalResourceId": stack.ids()["A"]})]
    for operation in ("describe_change_set", "get_template", "delete_change_set", "execute_change_set"):
        calls += [(operation, {"ChangeSetName": change_set}), (operation, {"ChangeSetName": "next", "StackName": stack.name})]
    operations = {
        "describe_stacks": {}, "describe_stack_events": {}, "describe_stack_resource": {"LogicalResourceId": "A"},
        "describe_stack_resources": {}, "list_stack_resources": {}, "list_change_sets": {}, "get_template": {},
        "get_template_summary": {}, "update_termination_protection": {"EnableTerminationProtection": False},
        "create_change_set": {"ChangeSetName": "other", "UsePreviousTemplate": True},
        "update_stack": {"UsePreviousTemplate": True}, "delete_stack": {},
    }
    calls += [(operation, {"StackName": key, **more}) for operation, more in operations.items()
              for key in (stack.name, stack.arn)]
    assert [call for call in calls if outcome(getattr(client, call[0]), **call[1]) != DENIED] == []
    assert stack.delete() == "DELETE_COMPLETE"
    assert outcome(client.get_template, StackName=stack.arn) == DENIED


def test_a_deny_applies_to_a_change_sets_tags_and_to_a_stacks_exact_arn(stack, client_with):
    assert stack.create(template()) == "CREATE_COMPLETE"
    live = stack.client.create_change_set(**stack.request(template("2"), Tags=LIVE), ChangeSetName="live")["Id"]
    stack.client.create_change_set(**stack.request(template("3")), ChangeSetName="plain")
    client = client_with(
        deny("*", {"StringEquals": {"aws:ResourceTag/stage": "live"}}), deny("cloudformation:DeleteStack", resource=stack.arn))
    assert outcome(client.describe_change_set, StackName=stack.name, ChangeSetName="plain") == "OK"
    for call in (client.describe_change_set, client.get_template, client.execute_change_set, client.delete_change_set):
        assert (outcome(call, ChangeSetName=live), outcome(call, StackName=stack.name, ChangeSetName="live")) == (DENIED, DENIED)
    assert outcome(client.delete_stack, StackName=stack.name) == DENIED


def test_the_members_of_a_request_set_condition_keys(stack, client_with):
    url, role = "https://s3.amazonaws.com/absent/denied.yaml", "arn:aws:iam::111122223333:role/denied"
    client = client_with(
        deny("*", {"StringEquals": {"cloudformation:TemplateUrl": url}}),
        deny("*", {"StringEquals": {"cloudformation:StackPolicyUrl": url}}),
        deny("*", {"ArnEquals": {"cloudformation:RoleArn": role}}),
        deny("*", {"ForAnyValue:StringLike": {"cloudformation:ResourceTypes": "AWS::IAM::*"}}),
        deny("*", {"StringEquals": {"cloudformation:ChangeSetName": "denied"}}),
        deny("*", {"StringEquals": {"aws:RequestTag/stage": "live"}}),
        deny("cloudformation:TagResource", {"StringEquals": {"cloudformation:CreateAction": "UpdateStack"}}),
    )
    named, team = {"StackName": stack.name}, [{"Key": "team", "Value": "shop"}]
    members = [{"TemplateURL": url}, {"RoleARN": role}, {"ResourceTypes": ["AWS::S3::Bucket", "AWS::IAM::Role"]}, {"Tags": LIVE}]
    calls = [(operation, named | more) for operation in ("create_stack", "update_stack")
             for more in [*members, {"StackPolicyURL": url}]]
    calls += [("create_change_set", named | {"ChangeSetName": "next"} | more) for more in [*members, {"ChangeSetName": "denied"}]]
    calls += [(f"{verb}_change_set", named | {"ChangeSetName": "denied"}) for verb in ("describe", "execute", "delete")]
    calls += [(operation, {"TemplateURL": url}) for operation in ("validate_template", "get_template_summary")]
    calls += [("delete_stack", named | {"RoleARN": role}), ("update_stack", named | {"Tags": team})]
    assert [call for call in calls if outcome(getattr(client, call[0]), **call[1]) != DENIED] == []
    allowed = {"TemplateBody": json.dumps(template()), "ResourceTypes": ["AWS::SSM::*"], "Tags": team}
    stack.arn = client.create_change_set(**named, ChangeSetName="next", ChangeSetType="CREATE", **allowed)["StackId"]
    assert stack.describe()["StackStatus"] == "REVIEW_IN_PROGRESS"


def test_a_stacks_calls_are_made_via_cloudformation(session, iam, stack):
    via = {"ForAnyValue:StringEquals": {"aws:CalledVia": "cloudformation.amazonaws.com"}, "Bool": {"aws:ViaAWSService": "true"}}
    user = Person(iam, session)
    try:
        document = policy(allow("cloudformation:*", "*"), allow("ssm:*", "*", Condition=via))
        iam.put_user_policy(UserName=user.name, PolicyName="test", PolicyDocument=document)
        client = user.client("cloudformation")
        settles(client.list_stacks, "OK")
        stack.arn = client.create_stack(**stack.request(template()))["StackId"]
        assert stack.wait() == "CREATE_COMPLETE", stack.reasons()
        assert outcome(user.client("ssm").put_parameter, Name=name("direct"), Type="String", Value="1") == "AccessDeniedException"
    finally:
        user.remove()
