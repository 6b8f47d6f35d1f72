"""The Scheduler's groups, schedules and targets."""

import datetime
import json
import zoneinfo

import pytest
from calls import outcome, until
from events_lab import Capture, dead_letters, service_role
from identities import ONCE, name
from sqs_lab import TIMEOUT_S, allows_service, bodies

pytestmark = pytest.mark.uses("eventbridge", "lambda", "sns", "sqs")

INVALID = "ValidationException"
NOT_FOUND = "ResourceNotFoundException"
UNIVERSAL = "arn:aws:scheduler:::aws-sdk:"


class Group:
    def __init__(self, session):
        self.client = session.client("scheduler", config=ONCE)
        self.name = name("group")
        self.role = service_role(session, "scheduler", "sqs:*", "sns:*", "events:*", "lambda:*", "logs:*")
        self.client.create_schedule_group(Name=self.name)

    def request(self, target, **members):
        """Without a start date, a rate fires at once."""
        return {
            "Name": name("schedule"),
            "GroupName": self.name,
            "ScheduleExpression": "rate(1 day)",
            "FlexibleTimeWindow": {"Mode": "OFF"},
            "Target": {"RoleArn": self.role, **target},
            **members,
        }

    def create(self, target, **members):
        return self.client.create_schedule(**self.request(target, **members))["ScheduleArn"]

    def names(self, **members):
        pages = self.client.get_paginator("list_schedules").paginate(
            GroupName=self.name, PaginationConfig={"PageSize": 1}, **members
        )
        return list(pages.search("Schedules[].Name"))


@pytest.fixture
def group(session):
    group = Group(session)
    yield group
    group.client.delete_schedule_group(Name=group.name)
    until(lambda: outcome(group.client.get_schedule_group, Name=group.name), lambda code: code == NOT_FOUND, TIMEOUT_S)
    assert group.name not in [one["GroupName"] for one in group.client.list_schedules()["Schedules"]]


@pytest.mark.smoke("scheduler")
def test_a_schedule_is_created_once_and_fires_when_it_is_enabled(group, new_queue):
    queue = new_queue()
    target = {"Arn": queue.arn}
    first = {"State": "DISABLED", "Description": "first", "ClientToken": "token"}
    arn = group.create(target, Name="a", **first)
    assert group.create(target, Name="a", **first) == arn
    assert outcome(group.create, target=target, Name="a") == "ConflictException"
    group.create(target, Name="b", **first)
    group.client.update_schedule(**group.request(target, Name="a"))
    [event] = map(json.loads, bodies(queue.consume(1)))
    assert (event["source"], event["resources"]) == ("aws.scheduler", [arn])
    described = group.client.get_schedule(Name="a", GroupName=group.name)
    assert (described.get("Description"), described["Target"]["RetryPolicy"]["MaximumRetryAttempts"]) == (None, 185)
    assert (group.names(), group.names(State="DISABLED")) == (["a", "b"], ["b"])
    assert [outcome(group.client.delete_schedule, Name="b", GroupName=group.name) for _ in range(2)] == ["OK", NOT_FOUND]


def test_a_single_time_in_a_zone_fires_and_deletes_its_schedule(group, new_queue):
    queue = new_queue(FifoQueue=True, ContentBasedDeduplication=True)
    due = datetime.datetime.now(datetime.UTC) + datetime.timedelta(seconds=2)
    group.create(
        {"Arn": queue.arn, "SqsParameters": {"MessageGroupId": "g"}, "Input": "due at <aws.scheduler.scheduled-time>"},
        ScheduleExpression=f"at({due.astimezone(zoneinfo.ZoneInfo('Asia/Tokyo')):%FT%T})",
        ScheduleExpressionTimezone="Asia/Tokyo",
        ActionAfterCompletion="DELETE",
    )
    assert bodies(queue.consume(1)) == [f"due at {due:%FT%TZ}"]
    until(group.names, lambda names: not names, TIMEOUT_S)


def test_topics_buses_and_operations_are_called_as_the_role(session, group, new_queue):
    sns = session.client("sns")
    topic = sns.create_topic(Name=name("topic"))["TopicArn"]
    queue = new_queue(Policy=allows_service("sns", topic))
    sns.subscribe(TopicArn=topic, Protocol="sqs", Endpoint=queue.arn, Attributes={"RawMessageDelivery": "true"})
    group.create({"Arn": topic, "Input": "topic"})
    group.create({"Arn": f"{UNIVERSAL}sqs:sendMessage", "Input": json.dumps({"QueueUrl": queue.url, "MessageBody": "call"})})
    assert sorted(bodies(queue.consume(2))) == ["call", "topic"]
    sns.delete_topic(TopicArn=topic)
    with Capture(session, {"source": [group.name]}) as capture:
        parameters = {"Source": group.name, "DetailType": "due"}
        group.create(
            {"Arn": capture.client.describe_event_bus()["Arn"], "EventBridgeParameters": parameters, "Input": '{"a": 1}'}
        )
        assert capture.wait("due")["detail"] == {"a": 1}
    for operation, request, code in [
        ("ssm:deleteParameter", {"Name": "absent"}, "AccessDeniedException"),
        ("cloudwatchlogs:deleteLogGroup", {"LogGroupName": "absent"}, NOT_FOUND),
    ]:
        arn = group.create({"Arn": UNIVERSAL + operation, "Input": json.dumps(request), "DeadLetterConfig": {"Arn": queue.arn}})
        [failed] = dead_letters(queue, 1)
        assert (failed["ERROR_CODE"], failed["SCHEDULE_ARN"], json.loads(failed["Body"])) == (code, arn, request)


@pytest.mark.long
def test_a_function_is_invoked_in_a_flexible_window_and_as_a_universal_target(group, functions):
    function = functions.create()
    group.create({"Arn": function.arn, "Input": '"due 1"'}, FlexibleTimeWindow={"Mode": "FLEXIBLE", "MaximumWindowInMinutes": 1})
    group.create({"Arn": f"{UNIVERSAL}lambda:invoke", "Input": json.dumps({"FunctionName": function.arn, "Payload": '"due 2"'})})
    assert sorted(line.strip() for line in function.logs("due", 2, 180)) == ["event due 1", "event due 2"]


def test_invalid_schedules_are_refused(session, group, new_queue):
    queue = {"Arn": new_queue().arn}
    for target, members in [
        (queue, {"ScheduleExpression": "cron(0 9 * * * *)"}),
        (queue, {"ScheduleExpressionTimezone": "Mars/Olympus"}),
        (queue, {"StartDate": 1_000}),
        (queue, {"FlexibleTimeWindow": {"Mode": "FLEXIBLE"}}),
        (queue, {"KmsKeyArn": "arn:aws:kms:us-east-1:111122223333:key/a"}),
        (queue | {"RoleArn": service_role(session, "events", "sqs:*")}, {}),
        (queue | {"KinesisParameters": {"PartitionKey": "a"}}, {}),
        ({"Arn": queue["Arn"] + ".fifo"}, {}),
        ({"Arn": f"{UNIVERSAL}ec2:describeInstances"}, {}),
        ({"Arn": f"{UNIVERSAL}ec2:stopInstances"}, {}),
        ({"Arn": f"{UNIVERSAL}ec2:stopInstances", "Input": '{"InstanceIds": "i-1"}'}, {}),
    ]:
        assert outcome(group.create, target=target, **members) == INVALID, (target, members)
    assert outcome(group.create, target=queue, GroupName="absent") == NOT_FOUND
    assert outcome(group.client.delete_schedule_group, Name="default") == INVALID
