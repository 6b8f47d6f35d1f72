"""Creates rules for tests, and captures the events that they match."""

import json
from collections.abc import Callable
from typing import Any, Self

from calls import until
from identities import allow, name, policy
from sqs_lab import TIMEOUT_S, Queue, allows_service

Event = dict[str, Any]


def service_role(session: Any, service: str, *actions: str) -> str:
    """Returns the ARN of a new role that trusts the service."""
    iam = session.client("iam")
    trust = {"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": {"Service": f"{service}.amazonaws.com"}}
    role = iam.create_role(RoleName=name("role"), AssumeRolePolicyDocument=policy(trust))["Role"]
    iam.put_role_policy(RoleName=role["RoleName"], PolicyName="targets", PolicyDocument=policy(allow(actions, "*")))
    return role["Arn"]


def put_event(events: Any, source: str, detail: Event, bus: str = "default", **members: Any) -> str:
    """Returns the event's id."""
    entry = {"Source": source, "DetailType": "test", "Detail": json.dumps(detail), "EventBusName": bus, **members}
    return events.put_events(Entries=[entry])["Entries"][0]["EventId"]


def dead_letters(queue: Queue, count: int) -> list[dict[str, str]]:
    """Waits for messages, and returns the attributes and the `Body` of each."""
    return [
        {key: value["StringValue"] for key, value in message["MessageAttributes"].items()} | {"Body": message["Body"]}
        for message in queue.consume(count)
    ]


class Rule:
    """As a context manager, it deletes the rule and its queues afterwards."""

    def __init__(self, session: Any, pattern: Event | None, bus: str = "default", **members: Any) -> None:
        self.client = session.client("events")
        self.sqs = session.client("sqs")
        self.name = name("rule")
        self.bus = bus
        self.queues: list[Queue] = []
        if pattern:
            members["EventPattern"] = json.dumps(pattern)
        self.arn = self.client.put_rule(Name=self.name, EventBusName=bus, **members)["RuleArn"]

    def new_queue(self, **attributes: Any) -> Queue:
        """A queue that accepts this rule's messages."""
        self.queues.append(Queue(self.sqs, Policy=allows_service("events", self.arn), **attributes))
        return self.queues[-1]

    def add_target(self, arn: str, **members: Any) -> None:
        self.client.put_targets(Rule=self.name, EventBusName=self.bus, Targets=[{"Id": name("target"), "Arn": arn, **members}])

    def targets(self) -> list[dict[str, Any]]:
        return self.client.list_targets_by_rule(Rule=self.name, EventBusName=self.bus)["Targets"]

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        if ids := [target["Id"] for target in self.targets()]:
            self.client.remove_targets(Rule=self.name, EventBusName=self.bus, Ids=ids)
        self.client.delete_rule(Name=self.name, EventBusName=self.bus)
        for queue in self.queues:
            queue.outcome("delete_queue")


class Capture(Rule):
    """A rule whose target is a queue. `events` has what was received so far, by id, in no particular order."""

    def __init__(self, session: Any, pattern: Event | None, bus: str = "default", **members: Any) -> None:
        super().__init__(session, pattern, bus, **members)
        self.events: dict[str, Event] = {}
        self.queue = self.new_queue()
        self.add_target(self.queue.arn)

    def poll(self) -> list[Event]:
        for message in self.queue.receive(WaitTimeSeconds=1):
            event = json.loads(message["Body"])
            self.events[event["id"]] = event
            self.queue.delete(message)
        return list(self.events.values())

    def wait(self, detail_type: str, where: Callable[[Event], Any] = lambda _: True, seconds: int = TIMEOUT_S) -> Event:
        """Returns an event of this type whose detail `where` accepts. It may have been received earlier."""

        def find() -> Event | None:
            return next((one for one in self.events.values() if one["detail-type"] == detail_type and where(one["detail"])), None)

        return until(lambda: find() or (self.poll() and find()), bool, seconds)
