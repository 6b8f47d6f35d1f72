"""Buses, rules and schedules in stacks."""

import copy
import json

import pytest
from calls import outcome
from stack_drift import assert_in_sync, detect, drifts
from stack_events import EVENT_RESOURCES, QUEUE_ARN
from stack_networks import ref
from stack_templates import Stack, resource

pytestmark = pytest.mark.uses("cloudformation", "ec2", "scheduler", "sqs")


def test_a_stack_creates_changes_compares_and_deletes_them(session):
    events = session.client("events")
    scheduler = session.client("scheduler")
    resources = {logical: copy.deepcopy(one) for logical, (one, _) in EVENT_RESOURCES.items()}
    resources["Second"] = resource(
        "Events::EventBusPolicy", EventBusName=ref("EventBus"), StatementId="all", Action="events:PutEvents", Principal="*"
    )
    properties = resources["EventRule"]["Properties"]
    properties["EventPattern"]["detail"] = {"total": [{"numeric": [">", 5]}], "gift": [True]}
    stack = Stack(session)
    assert stack.create({"Resources": resources}) == "CREATE_COMPLETE", stack.reasons()
    assert_in_sync(stack)
    ids = stack.ids()
    bus, rule = ids["EventRule"].split("|")
    schedule = {"Name": ids["EventSchedule"], "GroupName": ids["ScheduleGroup"]}
    statement_ids = lambda: {one["Sid"] for one in json.loads(events.describe_event_bus(Name=bus)["Policy"])["Statement"]}
    assert statement_ids() == {"all", "partner"}
    assert json.loads(events.describe_rule(Name=rule, EventBusName=bus)["EventPattern"]) == properties["EventPattern"]

    del resources["Second"]
    properties["Targets"] = [{"Id": letter, "Arn": QUEUE_ARN} for letter in "bcdef"]
    resources["EventSchedule"]["Properties"]["State"] = "DISABLED"
    assert stack.update({"Resources": resources}) == "UPDATE_COMPLETE", stack.reasons()
    assert (statement_ids(), scheduler.get_schedule(**schedule)["State"]) == ({"partner"}, "DISABLED")
    assert [one["Id"] for one in events.list_targets_by_rule(Rule=rule, EventBusName=bus)["Targets"]] == list("bcdef")

    events.remove_targets(Rule=rule, EventBusName=bus, Ids=["b"])
    detect(stack)
    assert [logical for logical, one in drifts(stack).items() if one["StackResourceDriftStatus"] != "IN_SYNC"] == ["EventRule"]
    assert stack.delete() == "DELETE_COMPLETE", stack.reasons()
    assert (
        outcome(events.describe_event_bus, Name=bus) == outcome(scheduler.get_schedule, **schedule) == "ResourceNotFoundException"
    )
