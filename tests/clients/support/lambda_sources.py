"""Event sources for functions, and a function that records its calls."""

import json
import textwrap
from collections.abc import Iterator
from typing import Any

import pytest
from calls import make_table, outcome, until
from identities import allow
from lambda_lab import Function, Functions
from sqs_lab import Queue

PARTIAL = ["ReportBatchItemFailures"]
PERMISSIONS = allow(["sqs:*", "dynamodb:*", "sns:Publish", "events:PutEvents", "s3:PutObject", "lambda:InvokeFunction"], "*")
# It signs its own request: on a busy machine, several environments that import boto3 at once exceed their timeout.
RECORDER = r"""
import hashlib, hmac, json, os, time, urllib.request

def send_message(**members):
    body = json.dumps(members).encode()
    request = urllib.request.Request(os.environ["AWS_ENDPOINT_URL"], body)
    now = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())
    headers = {"content-type": "application/x-amz-json-1.0", "host": request.host, "x-amz-date": now,
               "x-amz-security-token": os.environ["AWS_SESSION_TOKEN"], "x-amz-target": "AmazonSQS.SendMessage"}
    names = ";".join(headers)
    canonical = "\n".join(["POST", "/", "", *map(":".join, headers.items()), "", names, hashlib.sha256(body).hexdigest()])
    scope = f"{now[:8]}/{os.environ['AWS_REGION']}/sqs/aws4_request"
    key = f"AWS4{os.environ['AWS_SECRET_ACCESS_KEY']}".encode()
    for text in *scope.split("/"), f"AWS4-HMAC-SHA256\n{now}\n{scope}\n{hashlib.sha256(canonical.encode()).hexdigest()}":
        key = hmac.digest(key, text.encode(), "sha256")
    credential = f"{os.environ['AWS_ACCESS_KEY_ID']}/{scope}"
    headers["authorization"] = f"AWS4-HMAC-SHA256 Credential={credential}, SignedHeaders={names}, Signature={key.hex()}"
    urllib.request.urlopen(urllib.request.Request(request.full_url, body, headers)).close()

def record(event, context):
    entry = json.dumps({"event": event, "id": context.aws_request_id, "environment": context.log_stream_name})
    once = os.urandom(16).hex()
    for attempts_left in range(9, -1, -1):
        try:
            return send_message(
                QueueUrl=os.environ["JOURNAL"], MessageBody=entry, MessageGroupId="all", MessageDeduplicationId=once)
        except OSError:
            if not attempts_left:
                raise
            time.sleep(0.5)

def handler(event, context):
"""


class Journal:
    """The calls of a function, in the order in which they were recorded."""

    def __init__(self, queue: Queue) -> None:
        self.queue = queue
        self.calls: list[dict[str, Any]] = []

    def events(self, count: int = 0) -> list[Any]:
        """Waits for `count` calls in all, and returns the events of all calls so far."""
        until(self.read, lambda total: total >= count, 120)
        return [call["event"] for call in self.calls]

    def records(self, count: int) -> list[Any]:
        return until(
            lambda: [record for event in self.events() for record in event["Records"]], lambda found: len(found) >= count, 120
        )

    def read(self) -> int:
        while messages := self.queue.receive(VisibilityTimeout=120):
            self.calls += [json.loads(message["Body"]) for message in messages]
            entries = [{"Id": message["MessageId"], "ReceiptHandle": message["ReceiptHandle"]} for message in messages]
            assert not self.queue.call("delete_message_batch", Entries=entries).get("Failed")
        return len(self.calls)


class Table:
    def __init__(self, dynamodb: Any) -> None:
        self.dynamodb = dynamodb
        self.name = make_table(dynamodb, StreamSpecification={"StreamEnabled": True, "StreamViewType": "NEW_IMAGE"})
        self.arn = dynamodb.describe_table(TableName=self.name)["Table"]["LatestStreamArn"]

    def put(self, key: str, number: int) -> None:
        self.dynamodb.put_item(TableName=self.name, Item={"pk": {"S": key}, "n": {"N": str(number)}})


def change_of(record: dict[str, Any]) -> tuple[str, int]:
    image = record["dynamodb"]["NewImage"]
    return image["pk"]["S"], int(image["n"]["N"])


def filters(*patterns: Any) -> dict[str, Any]:
    return {"Filters": [{"Pattern": json.dumps(pattern)} for pattern in patterns]}


def next_report(queue: Queue) -> Any:
    return json.loads(queue.consume(1)[0]["Body"])


def wait_until_empty(queue: Queue) -> None:
    until(queue.counts, lambda counts: counts == [0, 0, 0], 120)


class Sources(Functions):
    def __init__(self, session: Any) -> None:
        super().__init__(session)
        self.sqs = session.client("sqs")
        self.dynamodb = session.client("dynamodb")

    def queue(self, **attributes: Any) -> Queue:
        queue = Queue(self.sqs, **{"VisibilityTimeout": 60, **attributes})
        self.callback(queue.outcome, "delete_queue")
        return queue

    def table(self) -> Table:
        table = Table(self.dynamodb)
        self.callback(outcome, self.dynamodb.delete_table, TableName=table.name)
        return table

    def recorder(self, then: str = "", first: str = "", **members: Any) -> tuple[Function, Journal]:
        """Returns a function that runs the statements `first`, records its call, and runs `then`."""
        journal = Journal(self.queue(FifoQueue=True))
        code = RECORDER + textwrap.indent(f"{first}\nrecord(event, context)\n{textwrap.dedent(then)}", "    ")
        return self.create(code, [PERMISSIONS], Environment={"Variables": {"JOURNAL": journal.queue.url}}, **members), journal

    def connect(self, source: Queue | Table, function: Function, **members: Any) -> str:
        """Returns the id of a new mapping."""
        mapping = function.call("create_event_source_mapping", EventSourceArn=source.arn, **members)["UUID"]
        self.callback(outcome, self.client.delete_event_source_mapping, UUID=mapping)
        return mapping


@pytest.fixture
def sources(session: Any) -> Iterator[Sources]:
    with Sources(session) as lab:
        yield lab
