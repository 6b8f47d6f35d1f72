"""Every accepted event and schedule reaches its target while control nodes fail."""

import contextlib
import functools
import itertools
import json

import pytest
from botocore.exceptions import BotoCoreError, ClientError
from calls import until
from events_lab import Rule, put_event, service_role
from group_faults import inject, running, volatile_region
from sqs_lab import Queue

pytestmark = [pytest.mark.long, pytest.mark.no_retry, pytest.mark.slow, pytest.mark.uses("scheduler", "sqs", "ssm")]


def test_events_of_clients_services_calls_and_schedules_survive_failovers():
    with volatile_region() as region:
        events, ssm, scheduler = map(region.client, ["events", "ssm", "scheduler"])
        role = service_role(region, "scheduler", "sqs:SendMessage")
        sender = service_role(region, "events", "sqs:SendMessage")
        queue = Queue(region.client("sqs"), VisibilityTimeout=5)
        for kind, pattern, path in [
            ("put", {"source": ["shop"]}, "$.detail.name"),
            ("outbox", {"detail-type": ["Parameter Store Change"]}, "$.detail.name"),
            ("call", {"detail": {"eventName": ["PutParameter"]}}, "$.detail.requestParameters.name"),
        ]:
            transformer = {"InputPathsMap": {"name": path}, "InputTemplate": f'"{kind} <name>"'}
            Rule(region, pattern).add_target(queue.arn, RoleArn=sender, InputTransformer=transformer)
        accepted = set()
        received = set()

        def schedule(name):
            scheduler.create_schedule(
                Name=name,
                ScheduleExpression="rate(1 day)",
                FlexibleTimeWindow={"Mode": "OFF"},
                Target={"Arn": queue.arn, "RoleArn": role, "Input": f'"schedule {name}"'},
            )

        def produce(kinds, send, stop):
            for number in itertools.takewhile(lambda _: not stop.wait(0.2), itertools.count()):
                with contextlib.suppress(BotoCoreError, ClientError):
                    send(f"n{number}")
                    accepted.update(f"{kind} n{number}" for kind in kinds)

        def missing():
            with contextlib.suppress(BotoCoreError, ClientError):
                for message in queue.receive(WaitTimeSeconds=1):
                    received.add(json.loads(message["Body"]))
                    queue.delete(message)
            return accepted - received

        with running(
            [
                functools.partial(produce, ["put"], lambda name: put_event(events, "shop", {"name": name})),
                functools.partial(
                    produce, ["outbox", "call"], lambda name: ssm.put_parameter(Name=name, Value="1", Type="String")
                ),
                functools.partial(produce, ["schedule"], schedule),
            ]
        ):
            for fault, raft_group in [("kill", "meta"), ("isolate", "queues"), ("kill", "queues"), ("power", None)]:
                inject(region, fault, raft_group, lambda: len(accepted))
        assert {one.split()[0] for one in accepted} == {"put", "outbox", "call", "schedule"}
        until(missing, lambda names: not names, 300)
