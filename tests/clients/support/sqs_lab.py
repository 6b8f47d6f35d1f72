"""Creates queues for tests, and sends requests to them with and without an SDK."""

import contextlib
import http.client
import json
import resource
import urllib.parse
from collections.abc import Callable, Iterator
from typing import Any

import pytest
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from calls import outcome, until
from identities import ONCE, allow, name, policy

TIMEOUT_S = 60
INVALID = "InvalidParameterValue"
# Clients report the codes of the Query protocol, and some of those have this prefix.
LEGACY = "AWS.SimpleQueueService."
NO_QUEUE = f"{LEGACY}NonExistentQueue"

Message = dict[str, Any]


def bodies(messages: list[Message]) -> list[str]:
    return [message["Body"] for message in messages]


def as_text(attributes: dict[str, Any]) -> dict[str, str]:
    return {key: value if isinstance(value, str) else json.dumps(value) for key, value in attributes.items()}


class Queue:
    def __init__(self, sqs: Any, **attributes: Any) -> None:
        self.sqs = sqs
        self.name = name("queue") + (".fifo" if attributes.get("FifoQueue") else "")
        self.url = sqs.create_queue(QueueName=self.name, Attributes=as_text(attributes))["QueueUrl"]
        self.arn = self.attributes()["QueueArn"]

    def call(self, operation: str, **members: Any) -> Any:
        return getattr(self.sqs, operation)(QueueUrl=self.url, **members)

    def outcome(self, operation: str, **members: Any) -> str:
        return outcome(self.call, operation=operation, **members)

    def attributes(self) -> dict[str, str]:
        return self.call("get_queue_attributes", AttributeNames=["All"])["Attributes"]

    def set(self, **attributes: Any) -> str:
        return self.outcome("set_queue_attributes", Attributes=as_text(attributes))

    def counts(self) -> list[int]:
        """The visible messages, those in flight, and the delayed ones."""
        attributes = self.attributes()
        return [int(attributes[f"ApproximateNumberOfMessages{kind}"]) for kind in ("", "NotVisible", "Delayed")]

    def send(self, body: str, **members: Any) -> Message:
        return self.call("send_message", MessageBody=body, **members)

    def receive(self, count: int = 10, **members: Any) -> list[Message]:
        everything = {"MessageAttributeNames": ["All"], "MessageSystemAttributeNames": ["All"]}
        return self.call("receive_message", MaxNumberOfMessages=count, **everything | members).get("Messages", [])

    def delete(self, message: Message) -> str:
        return self.outcome("delete_message", ReceiptHandle=message["ReceiptHandle"])

    def hide(self, message: Message, seconds: int) -> str:
        return self.outcome("change_message_visibility", ReceiptHandle=message["ReceiptHandle"], VisibilityTimeout=seconds)

    def consume(self, count: int) -> list[Message]:
        """Receives and deletes messages until it has at least so many."""
        consumed = []

        def poll() -> int:
            for message in self.receive(WaitTimeSeconds=1):
                assert self.delete(message) == "OK"
                consumed.append(message)
            return len(consumed)

        until(poll, lambda total: total >= count, TIMEOUT_S)
        return consumed


def allows_service(service: str, source_arn: str) -> str:
    principal = {"Service": f"{service}.amazonaws.com"}
    return policy(allow("sqs:SendMessage", "*", Principal=principal, Condition={"ArnEquals": {"aws:SourceArn": source_arn}}))


@pytest.fixture(scope="module")
def sqs(session: Any) -> Any:
    return session.client("sqs", config=ONCE)


@pytest.fixture
def new_queue(sqs: Any) -> Iterator[Callable[..., Queue]]:
    queues = []

    def create(**attributes: Any) -> Queue:
        queues.append(Queue(sqs, **attributes))
        return queues[-1]

    yield create
    for queue in queues:
        queue.outcome("delete_queue")


class SignedRequest:
    """A POST that can be sent many times, for a fraction of an SDK's CPU time."""

    def __init__(self, session: Any, url: str, headers: dict[str, str], body: str, service: str = "sqs") -> None:
        request = AWSRequest("POST", url, headers, body)
        SigV4Auth(session.get_credentials(), service, session.region_name).add_auth(request)
        self.url = urllib.parse.urlsplit(url)
        self.headers = dict(request.headers)
        self.body = body.encode()

    def send(self, connection: http.client.HTTPConnection | None = None) -> http.client.HTTPConnection:
        """Doesn't wait for the response."""
        connection = connection or http.client.HTTPConnection(self.url.netloc, timeout=TIMEOUT_S)
        connection.request("POST", self.url.path, self.body, self.headers)
        return connection


def json_request(session: Any, queue: Queue, operation: str, **members: Any) -> SignedRequest:
    headers = {"Content-Type": "application/x-amz-json-1.0", "X-Amz-Target": f"AmazonSQS.{operation}"}
    return SignedRequest(session, f"{queue.sqs.meta.endpoint_url}/", headers, json.dumps({"QueueUrl": queue.url, **members}))


def read_json(connection: http.client.HTTPConnection) -> Any:
    response = connection.getresponse()
    body = response.read()
    assert response.status == 200, body
    return json.loads(body)


@contextlib.contextmanager
def long_polls(session: Any, queue: Queue, count: int) -> Iterator[list[http.client.HTTPConnection]]:
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    request = json_request(session, queue, "ReceiveMessage", WaitTimeSeconds=20)
    with contextlib.ExitStack() as stack:
        yield [stack.enter_context(contextlib.closing(request.send())) for _ in range(count)]
