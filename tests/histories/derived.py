"""tests/histories/derived.py SECONDS [SEED]: transactions, an index and a stream while the region is broken.

Clients append to lists in two tables and read them, in transactions and alone, while something else breaks the region that
AWS_PROFILE names. Then the history must be strictly serializable, each item must take a write, two indexes must equal what
the first table says, and its stream, replayed from its start, must give the table. Ends with 3 where one of these doesn't
hold.
"""

import pathlib
import random
import sys
import textwrap
import threading
import time
import uuid
from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import partial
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
# Transactions whose coordinator died are finished within a second; this is a round over all of them.
RESOLUTION_S = 3
VIOLATION = 3
# What certainly did nothing.
REFUSED = {
    "TransactionCanceledException", "TransactionConflictException", "ServiceUnavailable", "ThrottlingException",
    "ProvisionedThroughputExceededException",
}
Item = dict[str, dict]


class BrokenStreamError(Exception):
    """A record doesn't continue the one before it, or the lineage of shards is wrong."""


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


def shards_parents_first(streams: BaseClient, arn: str) -> list[dict]:
    remaining: list[dict] = []
    start: dict[str, Any] = {}
    while True:
        page = patiently(streams.describe_stream, StreamArn=arn, **start)["StreamDescription"]
        remaining += page["Shards"]
        if "LastEvaluatedShardId" not in page:
            break
        start = {"ExclusiveStartShardId": page["LastEvaluatedShardId"]}
    ordered: list[dict] = []
    while remaining:
        listed = {None, *(shard["ShardId"] for shard in ordered)}
        ready = [shard for shard in remaining if shard.get("ParentShardId") in listed]
        if not ready:
            raise BrokenStreamError(f"the parent of {remaining[0]} isn't listed")
        ordered += ready
        remaining = [shard for shard in remaining if shard not in ready]
    return ordered


def changes_of(streams: BaseClient, arn: str, shard: str, has_children: bool) -> Iterator[dict]:
    """Reads a shard to its end, which one with children must have, or else until it is idle."""
    start: dict[str, Any] = {"StreamArn": arn, "ShardId": shard, "ShardIteratorType": "TRIM_HORIZON"}
    iterator = patiently(streams.get_shard_iterator, **start)["ShardIterator"]
    empty_pages = 0
    while empty_pages < 3 and iterator:
        page = patiently(streams.get_records, ShardIterator=iterator)
        yield from (record["dynamodb"] for record in page["Records"])
        iterator = page.get("NextShardIterator")
        empty_pages = 0 if page["Records"] else empty_pages + 1
    if has_children and iterator:
        raise BrokenStreamError(f"{shard} has children, but doesn't end")


def replay(streams: BaseClient, arn: str) -> dict[str, list[Item]]:
    """Rebuilds the table from its stream. Each record of a key must continue the one before, in its shard or a descendant."""
    state: dict[str, Item] = {}
    latest: dict[str, tuple[str, int]] = {}
    shards = shards_parents_first(streams, arn)
    parents = {shard.get("ParentShardId") for shard in shards}
    lineages: dict[str | None, set[str]] = {None: set()}
    for shard in shards:
        name = shard["ShardId"]
        lineages[name] = {name, *lineages[shard.get("ParentShardId")]}
        for change in changes_of(streams, arn, name, name in parents):
            key, number = change["Keys"]["pk"]["S"], int(change["SequenceNumber"])
            previous_shard, previous_number = latest.get(key, (name, -1))
            if previous_shard not in lineages[name] or previous_number >= number:
                raise BrokenStreamError(f"{key} has record {number} of {name} after {previous_number} of {previous_shard}")
            latest[key] = name, number
            before, old_image = state.pop(key, None), change.get("OldImage")
            if before != old_image:
                raise BrokenStreamError(f"{key} was {brief(before)}, and {name} continues from {brief(old_image)}")
            if "NewImage" in change:
                state[key] = change["NewImage"]
    return {key: [item] for key, item in state.items()}


def brief(value: object) -> str:
    return textwrap.shorten(str(value), 2000)


def until_equal(what: str, read: Callable[[], dict], expected: dict, seconds: float) -> str | None:
    end = time.monotonic() + seconds
    while (found := read()) != expected:
        if time.monotonic() > end:
            keys = [key for key in {*found, *expected} if found.get(key) != expected.get(key)]
            return f"{what} differs from the table in {keys[:5]}: {brief(found.get(keys[0]))}, {brief(expected.get(keys[0]))}"
        time.sleep(0.2)
    return None


def check(
    dynamodb: BaseClient, streams: BaseClient, tables: list[str], history: list[Transaction], lag_s_max: float = 30
) -> list[str]:
    """Returns the violations. The clients must have stopped RESOLUTION_S before."""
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
        until_equal("by-last", lambda: scan(dynamodb, TableName=table, IndexName="by-last"), items, lag_s_max),
        until_equal("by-who", lambda: scan(dynamodb, TableName=table, IndexName="by-who"), keys_only, lag_s_max),
    ]
    try:
        wrong.append(until_equal("the stream", lambda: replay(streams, arn), items, lag_s_max))
    except BrokenStreamError as e:
        wrong.append(f"the stream is broken: {e}")
    return [what for what in wrong if what]


def connect(session: boto3.Session, service: str, attempts: int) -> BaseClient:
    retries = {"mode": "standard", "total_max_attempts": attempts}
    config = Config(retries=retries, connect_timeout=2, read_timeout=12, max_pool_connections=2 * CLIENTS)
    return session.client(service, config=config)


def main() -> int:
    seconds, seed = float(sys.argv[1]), int(sys.argv[2]) if len(sys.argv) > 2 else 1
    client = partial(connect, boto3.Session())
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
    time.sleep(RESOLUTION_S)
    wrong = check(dynamodb, streams, tables, history)
    result = "; ".join(wrong) or "serializable; indexes and stream equal the table"
    print(f"seed {seed}: {done} transactions done, {len(history) - done} unknown: {result}")
    if not wrong:
        for table in tables:
            dynamodb.delete_table(TableName=table)
    return VIOLATION if wrong else 0


if __name__ == "__main__":
    sys.exit(main())
