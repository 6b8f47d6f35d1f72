"""Parallel resources, nested stacks, roles, stack policies, notifications, and the ways into and out of a rollback."""

import json

import pytest
from calls import outcome, until
from derived.account import Account
from identities import allow, name, policy, settles
from nested_stacks import BROKEN, CHILD, parameter, parent, upload
from sessions import new_session
from stack_templates import TIMEOUT_S, Stack, resource, role
from subscribers import Subscriber, subscribe

pytestmark = pytest.mark.uses("cloudwatch", "s3", "sns", "ssm")


class Clients:
    """What `Stack` needs of a session."""

    def __init__(self, principal):
        self.principal = principal

    def client(self, service, **_):
        return self.principal.client(service)


@pytest.fixture(scope="module")
def account(session):
    account = Account(session.client("sts").meta.endpoint_url)
    yield account
    account.delete()


@pytest.fixture
def stack(account):
    stack = Stack(Clients(account))
    yield stack
    stack.remove()


@pytest.fixture
def put_template(account):
    s3, bucket = account.client("s3"), name("templates")
    s3.create_bucket(Bucket=bucket)
    return lambda template: upload(s3, bucket, "child.json", template)


def of(**resources):
    return {"Resources": resources}


def value(account, stack, logical):
    return account.client("ssm").get_parameter(Name=stack.ids()[logical])["Parameter"]["Value"]


def test_resources_wait_for_those_that_they_need_and_for_no_others(stack):
    independent = {f"P{number}": parameter("a") for number in range(40)}
    assert stack.create(of(**independent, Last=parameter({"Ref": "P39"}))) == "CREATE_COMPLETE"
    assert stack.delete() == "DELETE_COMPLETE"
    steps = [(event["LogicalResourceId"], event["ResourceStatus"]) for event in reversed(stack.events())]
    assert steps.index(("P1", "CREATE_IN_PROGRESS")) < steps.index(("P0", "CREATE_COMPLETE"))
    times = {(event["LogicalResourceId"], event["ResourceStatus"]): event["Timestamp"] for event in stack.events()}
    assert times["P39", "CREATE_COMPLETE"] <= times["Last", "CREATE_IN_PROGRESS"]
    assert times["Last", "DELETE_COMPLETE"] <= times["P39", "DELETE_IN_PROGRESS"]


def test_a_nested_stack_follows_its_parent_and_its_template(account, stack, put_template):
    sns, url = account.client("sns"), put_template(CHILD)
    assert stack.create(parent(url, "1"), EnableTerminationProtection=True) == "CREATE_COMPLETE", stack.reasons()
    child, first = Stack(Clients(account)), value(account, stack, "Setting")
    child.arn = stack.ids()["Child"]
    assert (child.describe()["ParentId"], child.describe()["RootId"]) == (stack.arn, stack.arn)
    assert outcome(child.delete) == "ValidationError"
    stack.client.update_termination_protection(StackName=stack.name, EnableTerminationProtection=False)

    sns.set_topic_attributes(TopicArn=first, AttributeName="DisplayName", AttributeValue="the same topic")
    assert stack.update(parent(url, "2", is_failing=True)) == "UPDATE_ROLLBACK_COMPLETE"
    assert (child.describe()["StackStatus"], value(account, stack, "Setting")) == ("UPDATE_ROLLBACK_COMPLETE", first)
    assert sns.get_topic_attributes(TopicArn=first)["Attributes"]["DisplayName"] == "the same topic"

    put_template(CHILD | {"Resources": CHILD["Resources"] | {"Broken": BROKEN}})
    assert stack.update(parent(url, "1")) == "UPDATE_ROLLBACK_COMPLETE"
    assert "failed to create: [Broken]" in stack.reasons()
    put_template(CHILD)
    assert stack.update(parent(url, "2")) == child.describe()["StackStatus"] == "UPDATE_COMPLETE"
    assert outcome(sns.get_topic_attributes, TopicArn=first) == "NotFound"
    assert stack.delete() == child.describe()["StackStatus"] == "DELETE_COMPLETE"


def test_a_stack_has_the_permissions_of_its_role(account, stack, put_template):
    deploying, untrusting = account.create_service_role("cloudformation"), account.create_service_role("ec2")
    permissions = policy(allow(["ssm:*", "cloudformation:*", "s3:GetObject"], "*"))
    account.client("iam").put_role_policy(RoleName=deploying.split("/")[-1], PolicyName="p", PolicyDocument=permissions)
    passing = allow("iam:PassRole", "*", Condition={"StringEquals": {"iam:PassedToService": "cloudformation.amazonaws.com"}})
    plain, deployer = (account.create_user(allow("cloudformation:*", "*"), *more) for more in ([], [passing]))
    for user in plain, deployer:
        settles(user.client("cloudformation").list_stacks, "OK")
    template = of(A=parameter("a"), Child=resource("CloudFormation::Stack", TemplateURL=put_template(of(B=parameter("b")))))
    assert outcome(plain.client("cloudformation").create_stack, **stack.request(template, RoleARN=deploying)) == "AccessDenied"
    stack.client = deployer.client("cloudformation")
    assert outcome(stack.create, template=template, RoleARN=untrusting) == "ValidationError"
    assert stack.create(template, RoleARN=deploying) == "CREATE_COMPLETE", stack.reasons()
    # The role stays, and limits even an administrator.
    stack.client = account.client("cloudformation")
    assert stack.update(of(A=parameter("a"), T=resource("SNS::Topic"))) == "UPDATE_ROLLBACK_COMPLETE"
    assert "/AWSCloudFormation is not authorized" in stack.reasons() and stack.describe()["RoleARN"] == deploying


def test_a_stack_policy_protects_resources_until_it_is_overridden(account, stack):
    everything = allow("Update:*", "*", Principal="*")
    protection = everything | {"Effect": "Deny", "Action": ["Update:Replace", "Update:Delete"], "Resource": "LogicalResourceId/A"}
    body, other = json.dumps({"Statement": [everything, protection]}), parameter("b")
    assert outcome(stack.create, template=of(B=other), StackPolicyBody=body.replace("Replace", "Swap")) == "ValidationError"
    assert stack.create(of(A=parameter("1"), B=other), StackPolicyBody=body) == "CREATE_COMPLETE"
    assert stack.client.get_stack_policy(StackName=stack.name)["StackPolicyBody"] == body
    assert stack.update(of(A=parameter("2"), B=other)) == "UPDATE_COMPLETE"
    for template, action in (of(A=parameter("3", Name=name("new")), B=other), "Replace"), (of(B=other), "Delete"):
        assert stack.update(template) == "UPDATE_ROLLBACK_COMPLETE"
        assert f"does not allow [Update:{action}]" in stack.reasons() and value(account, stack, "A") == "2"
    override = stack.request(of(B=other), StackPolicyDuringUpdateBody=json.dumps({"Statement": [everything]}))
    actions = ["cloudformation:ListStacks", "cloudformation:UpdateStack", "ssm:*"]
    updater = account.create_user(allow(actions, "*")).client("cloudformation")
    settles(updater.list_stacks, "OK")
    assert outcome(updater.update_stack, **override) == "AccessDenied"
    stack.client.update_stack(**override)
    assert (stack.wait(), list(stack.ids())) == ("UPDATE_COMPLETE", ["B"])
    stack.client.set_stack_policy(StackName=stack.name, StackPolicyBody=json.dumps({"Statement": [protection]}))
    assert stack.update(of(B=parameter("c"))) == "UPDATE_ROLLBACK_COMPLETE"


def test_every_event_is_published(account, stack):
    sns, subscriber = account.client("sns"), Subscriber()
    topic = sns.create_topic(Name=name("events"))["TopicArn"]
    subscribe(sns, topic, subscriber, "/")
    assert stack.create(of(A=parameter("a")), NotificationARNs=[topic]) == "CREATE_COMPLETE"
    assert stack.delete() == "DELETE_COMPLETE"

    def published():
        messages = [dict(line.split("=", 1) for line in text.splitlines()) for text in subscriber.texts("/")]
        return {(message["EventId"], message["ResourceStatus"], message["StackId"]) for message in messages}

    expected = {tuple(f"'{event[key]}'" for key in ("EventId", "ResourceStatus", "StackId")) for event in stack.events()}
    until(published, expected.__eq__, TIMEOUT_S)


@pytest.mark.parametrize("cause", ["alarm", "cancel"])
def test_an_update_is_rolled_back_while_it_is_monitored(account, stack, cause):
    cloudwatch, alarm = account.client("cloudwatch"), name("errors")
    # Without data the alarm keeps the state that it is given.
    cloudwatch.put_metric_alarm(
        AlarmName=alarm, Namespace="Shop", MetricName="Errors", Statistic="Sum", Period=3600, EvaluationPeriods=1, Threshold=1,
        ComparisonOperator="GreaterThanThreshold", TreatMissingData="ignore")
    trigger = {"Arn": account.arn("cloudwatch", f"alarm:{alarm}"), "Type": "AWS::CloudWatch::Alarm"}
    assert stack.create(of(A=parameter("1"))) == "CREATE_COMPLETE"
    assert outcome(stack.client.cancel_update_stack, StackName=stack.name) == "ValidationError"
    monitored = {"RollbackTriggers": [trigger], "MonitoringTimeInMinutes": 60}
    stack.client.update_stack(**stack.request(of(A=parameter("2")), RollbackConfiguration=monitored))
    until(lambda: value(account, stack, "A"), "2".__eq__, TIMEOUT_S)
    if cause == "alarm":
        cloudwatch.set_alarm_state(AlarmName=alarm, StateValue="ALARM", StateReason="test")
    else:
        stack.client.cancel_update_stack(StackName=stack.name)
    assert (stack.wait(), value(account, stack, "A")) == ("UPDATE_ROLLBACK_COMPLETE", "1")
    assert (alarm in stack.reasons()) == (cause == "alarm")


@pytest.mark.parametrize("is_skipped", [False, True])
def test_a_failed_rollback_of_a_nested_stack_is_continued(account, stack, put_template, is_skipped):
    url = put_template({"Parameters": CHILD["Parameters"], **of(Tagged=resource("SNS::Topic", DisplayName={"Ref": "Version"})),
                        "Outputs": {"Topic": {"Value": {"Ref": "Tagged"}}}})
    assert stack.create(parent(url, "1")) == "CREATE_COMPLETE"
    sns, topic, administrator = account.client("sns"), value(account, stack, "Setting"), stack.client
    # The update waits in its monitoring time, and is cancelled once the rollback is bound to fail.
    user = account.create_user(allow("*", "*"))
    settles(user.client("cloudformation").list_stacks, "OK")
    account.client("cloudwatch").put_composite_alarm(AlarmName="calm", AlarmRule="FALSE")
    trigger = {"Arn": account.arn("cloudwatch", "alarm:calm"), "Type": "AWS::CloudWatch::CompositeAlarm"}
    monitored = {"RollbackTriggers": [trigger], "MonitoringTimeInMinutes": 60}
    user.client("cloudformation").update_stack(**stack.request(parent(url, "2"), RollbackConfiguration=monitored))

    def display_name():
        return sns.get_topic_attributes(TopicArn=topic)["Attributes"]["DisplayName"]

    until(display_name, "2".__eq__, TIMEOUT_S)
    denial = policy(allow("sns:SetTopicAttributes", "*") | {"Effect": "Deny"})
    account.client("iam").put_user_policy(UserName=user.name, PolicyName="deny", PolicyDocument=denial)
    rename = {"TopicArn": topic, "AttributeName": "DisplayName", "AttributeValue": "2"}
    until(lambda: outcome(user.client("sns").set_topic_attributes, **rename), "OK".__ne__, TIMEOUT_S)
    administrator.cancel_update_stack(StackName=stack.name)
    assert stack.wait() == "UPDATE_ROLLBACK_FAILED"

    child = stack.ids()["Child"]
    assert outcome(administrator.continue_update_rollback, StackName=child) == "ValidationError"
    assert outcome(administrator.continue_update_rollback, StackName=stack.name, ResourcesToSkip=["Setting"]) == "ValidationError"
    administrator.continue_update_rollback(StackName=stack.name, ResourcesToSkip=[f"{child.split('/')[1]}.Tagged"] * is_skipped)
    assert (stack.wait(), display_name()) == ("UPDATE_ROLLBACK_COMPLETE", "2" if is_skipped else "1")
    assert stack.update(parent(url, "3")) == "UPDATE_COMPLETE" and display_name() == "3"


def test_a_session_without_mfa_does_not_reach_iam_through_a_stack(account, stack):
    sts = account.create_user(allow("*", "*")).client("sts")
    settles(sts.get_caller_identity, "OK")
    credentials = sts.get_session_token()["Credentials"]
    temporary = new_session(*(credentials[key] for key in ("AccessKeyId", "SecretAccessKey", "SessionToken")))
    client = temporary.client("cloudformation", endpoint_url=stack.client.meta.endpoint_url)
    settles(client.list_stacks, "OK")
    stack.arn = client.create_stack(**stack.request(of(R=role("ec2"))))["StackId"]
    assert stack.wait() == "ROLLBACK_COMPLETE" and "security token" in stack.reasons()
