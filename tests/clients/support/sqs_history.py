"""Records what the clients of one queue observe, and checks that against the guarantees of SQS."""

import itertools
import math
import time
from collections import defaultdict
from dataclasses import dataclass, field
from typing import Any

from botocore.exceptions import BotoCoreError, ClientError
from sqs_lab import Message, bodies

# The leader's clock counts whole milliseconds.
RESOLUTION_S = 0.002


@dataclass
class Operation:
    """A call that failed never returns, because it may take effect at any later time."""

    bodies: list[str]
    called: float = field(default_factory=time.time)
    returned: float = math.inf
    visibility_s: int = 0


@dataclass
class History:
    """Bodies are unique, and have the form GROUP.NUMBER. Each group has one sender."""

    url: str
    sends: list[Operation] = field(default_factory=list)
    receives: list[Operation] = field(default_factory=list)
    deletions: list[Operation] = field(default_factory=list)

    def _call(self, operation: Operation, call: Any, **members: Any) -> Any:
        try:
            response = call(QueueUrl=self.url, **members)
        except (ClientError, BotoCoreError) as error:
            if isinstance(error, ClientError) and error.response["ResponseMetadata"]["HTTPStatusCode"] < 500:
                raise
            time.sleep(0.2)
            return {}
        operation.returned = time.time()
        return response

    def send(self, sqs: Any, body: str) -> None:
        self.sends.append(operation := Operation([body]))
        self._call(operation, sqs.send_message, MessageBody=body, MessageGroupId=body.split(".")[0])

    def receive(self, sqs: Any, count: int, visibility_s: int) -> list[Message]:
        operation = Operation([], visibility_s=visibility_s)
        members = {"MaxNumberOfMessages": count, "VisibilityTimeout": visibility_s, "WaitTimeSeconds": 1}
        messages = self._call(operation, sqs.receive_message, **members).get("Messages", [])
        operation.bodies = bodies(messages)
        self.receives.append(operation)
        return messages

    def delete(self, sqs: Any, message: Message) -> bool:
        operation = Operation([message["Body"]])
        try:
            response = self._call(operation, sqs.delete_message, ReceiptHandle=message["ReceiptHandle"])
        except ClientError as error:
            assert "The receipt handle has expired" in str(error)
            return False
        self.deletions.append(operation)
        return bool(response)

    def violations(self) -> list[tuple[str, str]]:
        """Returns each broken rule with a body. The queue must have been drained."""
        sends, receives, deletions = map(by_body, (self.sends, self.receives, self.deletions))
        acknowledged = [body for body, [send] in sends.items() if send.returned < math.inf]
        found = [("lost", body) for body in acknowledged if body not in receives]
        found += [("never sent", body) for body in receives if body not in sends]
        for body, operations in receives.items():
            if any(receive.called > deletion.returned for receive in operations for deletion in deletions[body]):
                found.append(("received after its deletion", body))
            if any(not can_follow(a, b) and not can_follow(b, a) for a, b in itertools.combinations(operations, 2)):
                found.append(("received while invisible", body))
        latest: dict[str, str] = {}
        for body, [send] in sends.items() if self.url.endswith(".fifo") else ():
            group = body.split(".")[0]
            for receive in receives[body] if group in latest else ():
                is_ahead = latest[group] in receive.bodies[: receive.bodies.index(body)]
                if not is_ahead and all(deletion.called > receive.returned for deletion in deletions[latest[group]]):
                    found.append(("out of order", body))
            if send.returned < math.inf:
                latest[group] = body
        return found


def by_body(operations: list[Operation]) -> dict[str, list[Operation]]:
    grouped = defaultdict(list)
    for operation in operations:
        for body in operation.bodies:
            grouped[body].append(operation)
    return grouped


def can_follow(first: Operation, second: Operation) -> bool:
    return second.returned + RESOLUTION_S >= first.called + first.visibility_s
