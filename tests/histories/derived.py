"""tests/histories/derived.py SECONDS [SEED]: transactions, an index and a stream while the region is broken.

Clients append to lists in two tables and read them, in transactions and alone, while something else breaks the region that
AWS_PROFILE names. Then the history must be strictly serializable, each item must take a write, two indexes must equal what
the first table says, and its stream, replayed from its start, must give the table. Ends with 3 where one of these doesn't
hold.
"""

import pathlib
import random
import sys
import threading
import time
import uuid
from collections.abc import Callable
from contextlib import suppress
from typing import Any

import boto3
from botocore.client import BaseClient
from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError

sys.path.insert(0, str(pathlib.Path(__file__).parent))
from serializable import Transaction, violation  # noqa: E402

KEYS = [f"list-{n}" for n in range(12)]
CLIENTS = 8
PAUSE_S = 0.02
VIOLATION = 3
# What certainly did nothing.
REFUSED = {
    "TransactionCanceledException", "TransactionConflictException", "ServiceUnavailable", "ThrottlingException",
    "ProvisionedThroughputExceededException",
}
Item = dict[str, dict]


class BrokenStreamError(Exception):
    """A record's old image is not what the record before it left."""


def make(dynamodb: BaseClient) -> list[str]:
    """One table from which much is derived, and one from which nothing is."""
    name = "derived-" + uuid.uuid4().hex[:8]
    plain = f"{name}-plain"
    key = {"KeySchema": [{"AttributeName": "pk", "KeyType": "HASH"}], "BillingMode": "PAY_PER_REQUEST"}

    def index(name: str, key: str, projection: str) -> dict:
        keys = [{"AttributeName": key, "KeyType": "HASH"}]
        return {"IndexName": name, "KeySchema": keys, "Projection": {"ProjectionType": projection}}

    def create(**request: object) -> None:
        # The client repeats a call whose answer was lost in a fault.
        with suppress(dynamodb.exceptions.ResourceInUseException):
            dynamodb.create_table(**request)

    create(
        TableName=name,
        **key,
        AttributeDefinitions=[{"AttributeName": a, "AttributeType": t} for a, t in (("pk", "S"), ("last", "N"), ("who", "S"))],
        GlobalSecondaryIndexes=[index("by-last", "last", "ALL"), index("by-who", "who", "KEYS_ONLY")],
        StreamSpecification={"StreamEnabled": True, "StreamViewType": "NEW_AND_OLD_IMAGES"},
    )
    create(TableName=plain, AttributeDefinitions=[{"AttributeName": "pk", "AttributeType": "S"}], **key)
    for table in (name, plain):
        dynamodb.get_waiter("table_exists").wait(TableName=table, WaiterConfig={"Delay": 0.1, "MaxAttempts": 600})
    return [name, plain]


def table_of(tables: list[str], key: str) -> str:
    return tables[KEYS.index(key) % len(tables)]


class Client:
    """Appends values that nobody else appends, and notes what it did."""

    def __init__(self, dynamodb: BaseClient, once: BaseClient, tables: list[str], number: int, seed: int) -> None:
        self.dynamodb, self.without_retries, self.tables, self.number = dynamodb, once, tables, number
        self.random = random.Random(f"{seed}/{number}")
        self.history: list[Transaction] = []
        self.count = 0

    def update(self, key: str, value: int) -> dict:
        return {
            "TableName": table_of(self.tables, key),
            "Key": {"pk": {"S": key}},
            "UpdateExpression": "SET l = list_append(if_not_exists(l, :none), :new), #last = :last, who = :who",
            "ExpressionAttributeNames": {"#last": "last"},
            "ExpressionAttributeValues": {
                ":none": {"L": []}, ":new": {"L": [{"N": str(value)}]}, ":last": {"N": str(value % 50)},
                ":who": {"S": f"client-{self.number}"},
            },
        }

    def once(self) -> None:
        keys = self.random.sample(KEYS, self.random.randint(1, 4))
        one = Transaction(time.monotonic(), None)
        try:
            if self.random.random() < 0.4:
                gets = [{"Get": {"TableName": table_of(self.tables, key), "Key": {"pk": {"S": key}}}} for key in keys]
                found = self.dynamodb.transact_get_items(TransactItems=gets)["Responses"]
                one.reads = {key: values(got.get("Item", {})) for key, got in zip(keys, found, strict=True)}
            else:
                self.count += 1
                value = self.count * 100 + self.number
                one.appends = dict.fromkeys(keys, value)
                if len(keys) == 1 and self.random.random() < 0.5:
                    self.without_retries.update_item(**self.update(keys[0], value))
                else:
                    self.dynamodb.transact_write_items(TransactItems=[{"Update": self.update(key, value)} for key in keys])
            one.ended = time.monotonic()
        except ClientError as e:
            # An earlier attempt may have done what the last one was refused.
            certain = e.response["ResponseMetadata"].get("RetryAttempts", 0) == 0
            if not one.appends or certain and e.response["Error"]["Code"] in REFUSED:
                return
        except BotoCoreError:
            if not one.appends:
                return
        self.history.append(one)

    def run(self, until: float) -> None:
        while time.monotonic() < until:
            self.once()
            time.sleep(PAUSE_S)


def values(item: Item) -> list[int]:
    return [int(value["N"]) for value in item.get("l", {"L": []})["L"]]


def patiently(call: Callable[..., dict], seconds: int = 60, **arguments: object) -> dict:
    """The region may still be finding itself."""
    end = time.monotonic() + seconds
    while True:
        try:
            return call(**arguments)
        except (ClientError, BotoCoreError):
            if time.monotonic() > end:
                raise
            time.sleep(0.2)


def scan(dynamodb: BaseClient, **arguments: Any) -> dict[str, list[Item]]:
    """By key; an index may wrongly have several entries of one."""
    items: dict[str, list[Item]] = {}
    start: dict[str, Any] = {}
    while True:
        page = patiently(dynamodb.scan, **arguments, **start)
        for item in page["Items"]:
            items.setdefault(item["pk"]["S"], []).append(item)
        if "LastEvaluatedKey" not in page:
            return items
        start = {"ExclusiveStartKey": page["LastEvaluatedKey"]}


def replay(streams: BaseClient, arn: str) -> dict[str, list[Item]]:
    """The table as its stream tells it: each old image must be what came before."""
    state: dict[str, Item] = {}
    for shard in patiently(streams.describe_stream, StreamArn=arn)["StreamDescription"]["Shards"]:
        start = {"StreamArn": arn, "ShardId": shard["ShardId"], "ShardIteratorType": "TRIM_HORIZON"}
        iterator = patiently(streams.get_shard_iterator, **start)["ShardIterator"]
        quiet = 0
        while quiet < 3 and iterator:
            answer = patiently(streams.get_records, ShardIterator=iterator)
            for record in answer["Records"]:
                change = record["dynamodb"]
                key = change["Keys"]["pk"]["S"]
                if state.get(key) != change.get("OldImage"):
                    raise BrokenStreamError(f"{key} was {state.get(key)}, and its stream goes on from {change.get('OldImage')}")
                state[key] = change["NewImage"]
            iterator = answer.get("NextShardIterator")
            quiet = 0 if answer["Records"] else quiet + 1
    return {key: [item] for key, item in state.items()}


def until_equal(what: str, read: Callable[[], dict], expected: dict, seconds: int = 30) -> str | None:
    end = time.monotonic() + seconds
    while (found := read()) != expected:
        if time.monotonic() > end:
            differing = [key for key in {*found, *expected} if found.get(key) != expected.get(key)]
            return f"{what} differs from the table in {differing[:5]}: {found.get(differing[0])}, {expected.get(differing[0])}"
        time.sleep(0.2)
    return None


def check(dynamodb: BaseClient, streams: BaseClient, tables: list[str], history: list[Transaction]) -> list[str]:
    """What is wrong."""
    # Transactions whose coordinator died are finished within a second; this is a round over all of them.
    time.sleep(3)
    wrong: list[str | None] = []
    for key in KEYS:
        # What nothing is derived from, so that the lists stay.
        touch = {"TableName": table_of(tables, key), "Key": {"pk": {"S": key}}, "UpdateExpression": "REMOVE absent"}
        try:
            patiently(dynamodb.update_item, seconds=5, **touch)
        except ClientError as e:
            wrong.append(f"{key} takes no write: {e}")
    table, plain = tables
    items = scan(dynamodb, TableName=table, ConsistentRead=True)
    lists = items | scan(dynamodb, TableName=plain, ConsistentRead=True)
    broken = violation(history, {key: values(lists.get(key, [{}])[0]) for key in KEYS})
    keys_only = {key: [{name: item[name] for name in ("pk", "who")}] for key, [item] in items.items()}
    arn = patiently(dynamodb.describe_table, TableName=table)["Table"]["LatestStreamArn"]
    wrong += [
        f"not serializable: {broken}" if broken else None,
        until_equal("by-last", lambda: scan(dynamodb, TableName=table, IndexName="by-last"), items),
        until_equal("by-who", lambda: scan(dynamodb, TableName=table, IndexName="by-who"), keys_only),
    ]
    try:
        wrong.append(until_equal("the stream", lambda: replay(streams, arn), items))
    except BrokenStreamError as e:
        wrong.append(f"the stream is broken: {e}")
    return [what for what in wrong if what]


def main() -> int:
    seconds, seed = float(sys.argv[1]), int(sys.argv[2]) if len(sys.argv) > 2 else 1
    session = boto3.Session()

    def client(service: str, attempts: int) -> BaseClient:
        retries = {"mode": "standard", "total_max_attempts": attempts}
        config = Config(retries=retries, connect_timeout=2, read_timeout=12, max_pool_connections=CLIENTS)
        return session.client(service, config=config)

    dynamodb, without_retries, streams = client("dynamodb", 4), client("dynamodb", 1), client("dynamodbstreams", 4)
    tables = make(client("dynamodb", 10))
    clients = [Client(dynamodb, without_retries, tables, number, seed) for number in range(CLIENTS)]
    end = time.monotonic() + seconds
    threads = [threading.Thread(target=client.run, args=(end,)) for client in clients]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    history = [one for client in clients for one in client.history]
    done = sum(1 for one in history if one.ended is not None)
    wrong = check(dynamodb, streams, tables, history)
    result = "; ".join(wrong) or "serializable; indexes and stream equal the table"
    print(f"seed {seed}: {done} transactions done, {len(history) - done} unknown: {result}")
    if not wrong:
        for table in tables:
            dynamodb.delete_table(TableName=table)
    return VIOLATION if wrong else 0


if __name__ == "__main__":
    sys.exit(main())
