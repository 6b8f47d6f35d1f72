"""Event buses, rules and targets as resources: their operations, validation and permissions."""

import json

import pytest
from calls import outcome
from events_lab import Rule, service_role
from identities import ONCE, allow, name, policy, settles

INVALID = "ValidationException"
NOT_FOUND = "ResourceNotFoundException"
DENIED = "AccessDeniedException"
PATTERN = {"source": ["unused"]}
TAGS = [{"Key": "team", "Value": "shop"}]


@pytest.fixture(scope="module")
def events(session):
    return session.client("events", config=ONCE)


@pytest.fixture
def bus(events):
    bus = name("bus")
    events.create_event_bus(Name=bus, Tags=TAGS)
    yield bus
    events.delete_event_bus(Name=bus)


def test_a_bus_has_settings_and_tags_and_is_deleted_only_without_rules(session, events, bus):
    arn = events.update_event_bus(Name=bus, Description="orders")["Arn"]
    assert events.describe_event_bus(Name=arn)["Description"] == "orders"
    assert events.list_tags_for_resource(ResourceARN=arn)["Tags"] == TAGS
    assert [one["Arn"] for one in events.list_event_buses(NamePrefix=bus)["EventBuses"]] == [arn]
    for taken in (bus, "default"):
        assert outcome(events.create_event_bus, Name=taken) == "ResourceAlreadyExistsException"
    for unsupported in ({"KmsKeyIdentifier": "alias/a"}, {"LogConfig": {"Level": "INFO"}}):
        assert outcome(events.update_event_bus, Name=bus, **unsupported) == INVALID
    with Rule(session, PATTERN, arn):
        assert outcome(events.delete_event_bus, Name=bus) == INVALID
    events.delete_event_bus(Name=bus)
    assert outcome(events.describe_event_bus, Name=bus) == NOT_FOUND
    assert outcome(events.put_rule, Name="r", EventBusName=bus, EventPattern=json.dumps(PATTERN)) == NOT_FOUND


def test_the_default_bus_always_exists_and_can_be_tagged(events):
    [default] = events.list_event_buses(Limit=1)["EventBuses"]
    assert outcome(events.delete_event_bus, Name=default["Name"]) == INVALID
    events.tag_resource(ResourceARN=default["Arn"], Tags=TAGS)
    assert events.list_tags_for_resource(ResourceARN=default["Arn"])["Tags"] == TAGS
    events.untag_resource(ResourceARN=default["Arn"], TagKeys=["team"])


def test_statements_are_added_replaced_and_removed(events, bus):
    statements = lambda: json.loads(events.describe_event_bus(Name=bus)["Policy"])["Statement"]
    for statement_id, principal in [("a", "*"), ("b", "*"), ("a", "444455556666")]:
        events.put_permission(EventBusName=bus, StatementId=statement_id, Principal=principal, Action="events:PutEvents")
    events.remove_permission(EventBusName=bus, StatementId="b")
    assert [one["Principal"] for one in statements()] == [{"AWS": "arn:aws:iam::444455556666:root"}]
    assert outcome(events.remove_permission, EventBusName=bus, StatementId="b") == NOT_FOUND
    statement = allow("events:PutEvents", "*", Principal="*")
    events.put_permission(EventBusName=bus, Policy=policy(statement))
    assert statements() == [statement]
    assert outcome(events.put_permission, EventBusName=bus, Policy="[]") == INVALID
    assert outcome(events.put_permission, EventBusName=bus, Policy=policy(*[statement] * 200)) == "PolicyLengthExceededException"
    events.remove_permission(EventBusName=bus, RemoveAllPermissions=True)
    assert "Policy" not in events.describe_event_bus(Name=bus)


def test_put_rule_replaces_everything_but_targets_and_tags(session, events, bus):
    with (
        Rule(session, PATTERN, bus, Description="first", State="DISABLED", Tags=TAGS) as rule,
        Rule(session, PATTERN, bus) as other,
    ):
        named = {"Name": rule.name, "EventBusName": bus}
        queue = rule.new_queue()
        for _ in range(5):
            rule.add_target(queue.arn)
        assert outcome(rule.add_target, arn=queue.arn) == "LimitExceededException"
        assert events.put_rule(**named, EventPattern='{"id": [1]}')["RuleArn"].endswith(f":rule/{bus}/{rule.name}")
        described = events.describe_rule(**named)
        assert (described["State"], described["EventPattern"], described.get("Description")) == ("ENABLED", '{"id": [1]}', None)
        assert events.list_tags_for_resource(ResourceARN=rule.arn)["Tags"] == TAGS
        assert events.list_rule_names_by_target(TargetArn=queue.arn, EventBusName=bus)["RuleNames"] == [rule.name]
        pages = events.get_paginator("list_rules").paginate(EventBusName=bus, PaginationConfig={"PageSize": 1})
        assert list(pages.search("Rules[].Name")) == sorted([rule.name, other.name])
        assert outcome(events.delete_rule, **named) == INVALID
    assert (outcome(events.describe_rule, **named), outcome(events.delete_rule, **named)) == (NOT_FOUND, "OK")


def test_invalid_rules_are_refused(events, bus):
    for expression in (
        "",
        "rate(1 minutes)",
        "rate(5 minute)",
        "rate(30 seconds)",
        "cron(0 9 * * * *)",
        "cron(0 9 ? * ? *)",
        "cron(0 0 9 * * ? *)",
        "cron(61 * * * ? *)",
        "at(2030-01-01T00:00:00)",
    ):
        assert outcome(events.put_rule, Name="r", ScheduleExpression=expression) == INVALID, expression
    assert outcome(events.put_rule, Name="r", ScheduleExpression="rate(1 day)", EventBusName=bus) == INVALID
    for pattern in ("{", "{}", '{"source": "a"}', '{"source": [{"regex": "a"}]}'):
        assert outcome(events.put_rule, Name="r", EventPattern=pattern) == "InvalidEventPatternException", pattern


def test_invalid_targets_are_refused(session, account):
    arn = lambda service, resource: f"arn:aws:{service}:{session.region_name}:{account}:{resource}"
    queue = arn("sqs", "q")
    role = {"RoleArn": f"arn:aws:iam::{account}:role/r"}
    with Rule(session, PATTERN) as rule:
        for target, members in [
            ("q", {}),
            (arn("kinesis", "stream/s"), role),
            (arn("sqs", "q.fifo"), {}),
            (queue.replace(session.region_name, "eu-north-1"), {}),
            (queue.replace(account, "444455556666"), {}),
            (arn("events", "event-bus/other"), {}),
            (arn("events", "event-bus/default"), role),
            (arn("events", "event-bus/other"), {"Input": "{}", **role}),
            (arn("ssm", "document/d"), role),
            (queue, {"Input": "text"}),
            (queue, {"Input": "{}", "InputPath": "$"}),
            (queue, {"InputTransformer": {"InputTemplate": '"<undefined>"'}}),
            (queue, {"KinesisParameters": {"PartitionKeyPath": "$.id"}}),
            (queue, {"DeadLetterConfig": {"Arn": arn("sns", "t")}}),
        ]:
            assert outcome(rule.add_target, arn=target, **members) == INVALID, (target, members)
        assert outcome(rule.add_target, arn=queue, RoleArn="arn:aws:iam::444455556666:role/r") == DENIED
        assert rule.targets() == []


def test_a_pattern_is_tested_against_a_complete_event(events):
    envelope = dict.fromkeys(["id", "account", "source", "time", "region", "detail-type"], "a")
    event = json.dumps(envelope | {"detail": {"items": [{"size": 1, "color": "red"}, {"size": 9}]}})
    matches = lambda pattern: events.test_event_pattern(Event=event, EventPattern=json.dumps(pattern))["Result"]
    assert matches({"detail": {"items": {"color": ["red"], "size": [{"numeric": ["<", 5]}]}}})
    assert not matches({"detail": {"items": {"color": ["red"], "size": [9]}}})
    assert not matches({"unknown": ["a"]})
    assert outcome(events.test_event_pattern, Event="{}", EventPattern=json.dumps(PATTERN)) == INVALID


def test_entries_fail_one_by_one(events):
    entry = {"Source": "shop", "DetailType": "t", "Detail": "{}"}
    deep = '{"a":' * 127 + "1" + "}" * 127
    changes = [{"EventBusName": "absent"}, {"Source": ""}, {"Source": "aws.ec2"}, {"Detail": "{},{}"}, {"Detail": deep}]
    response = events.put_events(Entries=[entry | change for change in changes])
    codes = [None, "InvalidArgument", "NotAuthorizedForSourceException", "MalformedDetail", "MalformedDetail"]
    assert (response["FailedEntryCount"], [one.get("ErrorCode") for one in response["Entries"]]) == (4, codes)
    assert outcome(events.put_events, Entries=[entry | {"Detail": json.dumps({"a": "x" * 600_000})}] * 2) == INVALID


def test_each_entry_is_authorized_and_a_role_must_be_passed(session, new_user):
    only_shop = allow("events:PutEvents", "*", Condition={"StringEquals": {"events:source": "shop"}})
    client = new_user(only_shop, allow("events:PutTargets", "*")).client("events")
    entries = [{"Source": source, "DetailType": "t", "Detail": "{}"} for source in ("shop", "bank")]
    settles(client.put_events, "OK", Entries=entries[:1])
    assert outcome(client.put_events, Entries=entries) == DENIED
    with Rule(session, PATTERN) as rule:
        target = {"Id": "a", "Arn": rule.new_queue().arn}
        client.put_targets(Rule=rule.name, Targets=[target])
        target["RoleArn"] = service_role(session, "events", "sqs:SendMessage")
        assert outcome(client.put_targets, Rule=rule.name, Targets=[target]) == DENIED
