"""Events reach each kind of target, or its dead-letter queue."""

import collections
import datetime
import json

import pytest
from calls import outcome, until
from ec2_volumes import temporary_account
from events_lab import Capture, Rule, dead_letters, put_event, service_role
from identities import allow, name, policy
from logs_lab import log_group, messages
from sqs_lab import TIMEOUT_S, allows_service, bodies
from ssm_runbooks import Runbooks, api

pytestmark = pytest.mark.uses("cloudwatch", "ec2", "lambda", "logs", "sns", "sqs", "ssm")

EVENTS = {"Service": "events.amazonaws.com"}
API_CALL = "AWS API Call via CloudTrail"
# Metrics are published at the end of each minute.
MINUTES_S = 240


class Source(Rule):
    """A rule on a source of its own, whose targets share a dead-letter queue."""

    def __init__(self, session, bus="default", source=None):
        self.source = source or name("source")
        super().__init__(session, {"source": [self.source]}, bus)
        self.failed = self.new_queue()

    def add_target(self, arn, **members):
        super().add_target(arn, DeadLetterConfig={"Arn": self.failed.arn}, **members)

    def put(self, **detail):
        return put_event(self.client, self.source, detail, self.bus)

    def errors(self, count=1):
        return sorted(one["ERROR_CODE"] for one in dead_letters(self.failed, count))


@pytest.fixture
def rule(session):
    with Source(session) as rule:
        yield rule


def transformer(template, **paths):
    return {"InputTransformer": {"InputPathsMap": paths, "InputTemplate": template}}


@pytest.mark.smoke("events")
def test_only_matching_events_arrive_in_awss_envelope(session, account):
    source = name("source")
    with Capture(session, {"source": [source], "detail": {"total": [{"numeric": [">", 10]}]}}) as capture:
        put_event(capture.client, source, {"total": 5})
        event_id = put_event(capture.client, source, {"total": 12.5}, Time=1_700_000_000, Resources=["cart"])
        capture.wait("test")
        assert capture.poll() == [
            {
                "version": "0",
                "id": event_id,
                "detail-type": "test",
                "source": source,
                "account": account,
                "time": "2023-11-14T22:13:20Z",
                "region": session.region_name,
                "resources": ["cart"],
                "detail": {"total": 12.5},
            }
        ]


def test_inputs_are_constant_selected_or_transformed(rule):
    queue = rule.new_queue(FifoQueue=True, ContentBasedDeduplication=True)
    template = '{"text": "from <user>", "rule": <aws.events.rule-name>}'
    for members in ({"Input": "[1]"}, {"InputPath": "$.detail"}, transformer(template, user="$.detail.user")):
        rule.add_target(queue.arn, SqsParameters={"MessageGroupId": "g"}, **members)
    user = 'a", "admin": "yes'
    rule.put(user=user)
    received = queue.consume(3)
    expected = [[1], {"text": f"from {user}", "rule": rule.name}, {"user": user}]
    assert [json.loads(body) for body in sorted(bodies(received))] == expected
    assert {message["Attributes"]["MessageGroupId"] for message in received} == {"g"}


def test_an_event_that_would_not_fit_a_queue_is_refused(rule, new_queue):
    queue = new_queue(Policy=allows_service("events", rule.arn))
    rule.add_target(queue.arn)
    for margin, failures in (100, 1), (1_000, 0):
        entry = {"Source": rule.source, "DetailType": "t", "Detail": json.dumps({"text": "x" * ((1 << 20) - margin)})}
        assert rule.client.put_events(Entries=[entry])["FailedEntryCount"] == failures
    assert len(bodies(queue.consume(1))[0]) > (1 << 20) - 1_000


def test_a_queue_needs_its_policy_or_a_role(session, rule, new_queue):
    queue = new_queue(Policy=allows_service("events", f"{rule.arn}-other"))
    rule.add_target(queue.arn)
    rule.add_target(f"{queue.arn}-absent")
    rule.add_target(queue.arn, RoleArn=service_role(session, "events", "sns:Publish"))
    rule.add_target(queue.arn, RoleArn=service_role(session, "ec2", "sqs:SendMessage"))
    rule.add_target(queue.arn, RoleArn=service_role(session, "events", "sqs:SendMessage"), Input="5")
    event_id = rule.put()
    failed = dead_letters(rule.failed, 4)
    assert sorted(one["ERROR_CODE"] for one in failed) == ["FAILED_TO_ASSUME_ROLE", *["NO_PERMISSIONS"] * 2, "NO_RESOURCE"]
    assert {(json.loads(one["Body"])["id"], one["RULE_ARN"]) for one in failed} == {(event_id, rule.arn)}
    assert bodies(queue.consume(1)) == ["5"]


def test_a_topic_needs_its_policy_or_a_role(session, rule, new_queue):
    sns = session.client("sns")
    topic = sns.create_topic(Name=name("topic"))["TopicArn"]
    queue = new_queue(Policy=allows_service("sns", topic))
    sns.subscribe(TopicArn=topic, Protocol="sqs", Endpoint=queue.arn, Attributes={"RawMessageDelivery": "true"})
    rule.add_target(topic, Input="1")
    rule.add_target(topic, Input="2", RoleArn=service_role(session, "events", "sns:Publish"))
    rule.put()
    assert (rule.errors(), bodies(queue.consume(1))) == (["NO_PERMISSIONS"], ["2"])
    sns.set_topic_attributes(
        TopicArn=topic, AttributeName="Policy", AttributeValue=policy(allow("sns:Publish", topic, Principal=EVENTS))
    )
    rule.put()
    assert sorted(bodies(queue.consume(2))) == ["1", "2"]
    sns.delete_topic(TopicArn=topic)


def test_a_log_group_needs_a_resource_policy(session, rule):
    logs = session.client("logs")
    with log_group(logs) as group:
        rule.add_target(group.arn)
        rule.add_target(f"{group.arn}:*", **transformer('{"timestamp": <time>, "message": "got <id>"}', time="$.time", id="$.id"))
        rule.put()
        assert rule.errors(2) == ["NO_PERMISSIONS"] * 2
        statement = allow(["logs:CreateLogStream", "logs:PutLogEvents"], f"{group.arn}:*", Principal=EVENTS)
        logs.put_resource_policy(policyName=rule.name, policyDocument=policy(statement))
        event_id = rule.put()
        text, event = sorted(messages(until(group.filter, lambda events: len(events) == 2, TIMEOUT_S)))
        assert (text, json.loads(event)["id"]) == (f"got {event_id}", event_id)
        logs.delete_resource_policy(policyName=rule.name)


def test_a_function_needs_its_policy(rule, functions):
    function = functions.create()
    rule.add_target(function.arn)
    rule.put()
    assert rule.errors() == ["NO_PERMISSIONS"]
    function.permit("events.amazonaws.com", SourceArn=rule.arn)
    assert rule.source in function.logs(rule.put())[0]


def test_a_runbook_gets_parameters_from_the_event(session, account, ssm, rule, new_queue):
    queue = new_queue()
    runbooks = Runbooks(ssm)
    step = api("send", "sqs:SendMessage", {"QueueUrl": queue.url, "MessageBody": "{{ Text }}"})
    document = runbooks.create(step, parameters={"Text": "String"})
    rule.add_target(
        f"arn:aws:ssm:{session.region_name}:{account}:automation-definition/{document}:$DEFAULT",
        RoleArn=service_role(session, "events", "ssm:StartAutomationExecution", "sqs:SendMessage"),
        **transformer('{"Text": [<text>]}', text="$.detail.text"),
    )
    rule.put(text="repair")
    assert bodies(queue.consume(1)) == ["repair"]
    runbooks.close()


@pytest.mark.long
def test_a_command_runs_on_tagged_instances(session, rule, fleet):
    instance = fleet.launch({"Rule": rule.name})
    rule.add_target(
        f"arn:aws:ssm:{session.region_name}::document/AWS-RunShellScript",
        RoleArn=service_role(session, "events", "ssm:SendCommand"),
        RunCommandParameters={"RunCommandTargets": [{"Key": "tag:Rule", "Values": [rule.name]}]},
        Input=json.dumps({"commands": ["touch /tmp/from-rule"]}),
    )
    rule.put()
    until(lambda: fleet.output(instance, "ls /tmp"), lambda names: "from-rule" in names, TIMEOUT_S)


def test_another_accounts_bus_needs_its_policy_and_does_not_forward_again(session, account, rule):
    with temporary_account() as other:
        events = other.client("events")
        bus = events.create_event_bus(Name="central")["EventBusArn"]
        capture = Capture(other, {"source": [rule.source]}, bus)
        onward = Source(other, bus, rule.source)
        onward.add_target(events.describe_event_bus()["Arn"], RoleArn=service_role(other, "events", "events:PutEvents"))
        rule.add_target(bus, RoleArn=service_role(session, "events", "events:PutEvents"))
        direct = {"events": rule.client, "source": rule.source, "detail": {"direct": True}, "bus": bus}
        rule.put()
        assert (rule.errors(), outcome(put_event, **direct)) == (["NO_PERMISSIONS"], "AccessDeniedException")

        events.put_permission(EventBusName="central", Policy=policy(allow("events:*", "*", Principal={"AWS": account})))
        event_id = rule.put()
        assert capture.wait("test")["id"] == event_id
        assert onward.errors() == ["THIRD_ACCOUNT_HOP_DETECTED"]
        put_event(**direct)
        assert capture.wait("test", bool)["account"] == account
        assert outcome(rule.client.list_rules, EventBusName=bus) == "AccessDeniedException"
        for arn in (bus, capture.arn):
            assert outcome(rule.client.untag_resource, ResourceARN=arn, TagKeys=["a"]) == "AccessDeniedException"


def test_api_calls_are_events_and_reads_only_on_request(session, iam):
    group = name("group")
    pattern = {"source": ["aws.iam"], "detail": {"requestParameters": {"groupName": [group]}}}
    iam.create_group(GroupName=group)
    with (
        Capture(session, pattern) as writes,
        Capture(session, pattern, State="ENABLED_WITH_ALL_CLOUDTRAIL_MANAGEMENT_EVENTS") as everything,
    ):
        iam.get_group(GroupName=group)
        iam.delete_group(GroupName=group)
        everything.wait(API_CALL, lambda detail: detail["eventName"] == "GetGroup")
        writes.wait(API_CALL)
        assert [event["detail"]["eventName"] for event in writes.poll()] == ["DeleteGroup"]


def test_rehearsal_mode_repeats_some_deliveries(rehearsal_account):
    rule = Source(rehearsal_account)
    logs = rehearsal_account.client("logs")
    logs.put_resource_policy(policyName="events", policyDocument=policy(allow("logs:*", "*", Principal=EVENTS)))
    with log_group(logs) as group, rehearsal_account.rehearsal("duplicates", seed=7):
        rule.add_target(group.arn)
        ids = {rule.put() for _ in range(60)}
        count = lambda: collections.Counter(json.loads(text)["id"] for text in messages(group.filter()))
        until(count, lambda counts: counts.keys() == ids and set(counts.values()) == {1, 2}, TIMEOUT_S)


@pytest.mark.long
def test_a_schedule_fires_through_the_transformer_and_is_counted(session):
    with Rule(session, None, ScheduleExpression="cron(* * * * ? *)") as rule:
        queue = rule.new_queue()
        rule.add_target(queue.arn, **transformer("[<type>, <rule>]", type="$.detail-type", rule="$.resources[0]"))
        rule.add_target(f"{queue.arn}-absent")
        received = until(lambda: queue.receive(WaitTimeSeconds=5), bool, MINUTES_S)
        assert json.loads(received[0]["Body"]) == ["Scheduled Event", rule.arn]
        cloudwatch = session.client("cloudwatch")
        now = datetime.datetime.now(datetime.UTC)
        hour = datetime.timedelta(hours=1)
        for metric in ("TriggeredRules", "Invocations", "FailedInvocations"):
            until(
                lambda metric=metric: cloudwatch.get_metric_statistics(
                    Namespace="AWS/Events",
                    MetricName=metric,
                    Dimensions=[{"Name": "RuleName", "Value": rule.name}],
                    StartTime=now - hour,
                    EndTime=now + hour,
                    Period=60,
                    Statistics=["Sum"],
                )["Datapoints"],
                bool,
                MINUTES_S,
            )
