"""The clients that splits.py runs besides those of the checkers: ballast, short-lived keys, counters and scans."""

import random
from collections import Counter
from contextlib import suppress

from botocore.client import BaseClient
from botocore.exceptions import BotoCoreError, ClientError
from derived import Item, patiently, scan
from split_region import SPLIT_BYTES

BALLAST_BYTES = 24 << 10
# These items are written before the faults begin, and never again. They exceed the size at which a partition splits.
INITIAL_BALLAST = [f"initial-{n}" for n in range(SPLIT_BYTES * 5 // 4 // BALLAST_BYTES)]
COUNTERS = [f"counter-{n}" for n in range(8)]
SEGMENTS = 3


def indexed_item(key: str, generator: random.Random, padding_bytes: int = 0) -> Item:
    """Returns an item with a random place in both indexes of derived.py."""
    keys = {"last": {"N": str(generator.getrandbits(40))}, "who": {"S": f"writer-{generator.getrandbits(40)}"}}
    return {"pk": {"S": key}, **keys, "padding": {"S": "x" * padding_bytes}}


def write_initial_ballast(dynamodb: BaseClient, table: str) -> None:
    generator = random.Random(table)
    requests = [{"PutRequest": {"Item": indexed_item(key, generator, BALLAST_BYTES)}} for key in INITIAL_BALLAST]
    while requests:
        unprocessed = patiently(dynamodb.batch_write_item, RequestItems={table: requests[:25]})["UnprocessedItems"]
        requests = unprocessed.get(table, []) + requests[25:]


class Ballast:
    """Makes partitions grow."""

    PAUSE_S = 0.04

    def __init__(self, dynamodb: BaseClient, tables: list[str], seed: int) -> None:
        self.dynamodb, self.tables, self.random = dynamodb, tables, random.Random(f"{seed}/ballast")
        self.keys = [f"ballast-{n}" for n in range(3 * SPLIT_BYTES // BALLAST_BYTES)]

    def once(self) -> None:
        item = indexed_item(self.random.choice(self.keys), self.random, BALLAST_BYTES)
        with suppress(ClientError, BotoCoreError):
            self.dynamodb.put_item(TableName=self.random.choice(self.tables), Item=item)


class ShortLivedKeys:
    """Writes each key twice in quick succession, and then never again.

    An index that loses or reorders a change of a busy key is soon corrected by the next change. These keys keep the evidence.
    """

    PAUSE_S = 0.02
    BATCH = 3

    def __init__(self, dynamodb: BaseClient, table: str, seed: int) -> None:
        self.dynamodb, self.table, self.random = dynamodb, table, random.Random(f"{seed}/short-lived")
        self.count = 0

    def once(self) -> None:
        self.count += 1
        new, previous = ([f"short-{count}-{n}" for n in range(self.BATCH)] for count in (self.count, self.count - 1))
        requests: list[dict] = [{"PutRequest": {"Item": indexed_item(key, self.random)}} for key in new + previous[1:]]
        requests.append({"DeleteRequest": {"Key": {"pk": {"S": previous[0]}}}})
        with suppress(ClientError, BotoCoreError):
            self.dynamodb.batch_write_item(RequestItems={self.table: requests})


class Counters:
    """Adds one to a counter and a unique number to a set in the same update, so unknown outcomes are checked exactly too."""

    PAUSE_S = 0.02

    def __init__(self, without_retries: BaseClient, table: str, seed: int) -> None:
        self.dynamodb, self.table, self.random = without_retries, table, random.Random(f"{seed}/counters")
        self.acknowledged: dict[str, set[str]] = {key: set() for key in COUNTERS}
        self.count = 0

    def once(self) -> None:
        self.count += 1
        key, number = self.random.choice(COUNTERS), str(self.count)
        with suppress(ClientError, BotoCoreError):
            self.dynamodb.update_item(
                TableName=self.table,
                Key={"pk": {"S": key}},
                UpdateExpression="ADD n :one, updates :number",
                ExpressionAttributeValues={":one": {"N": "1"}, ":number": {"NS": [number]}},
            )
            self.acknowledged[key].add(number)

    def violations(self) -> list[str]:
        violations = []
        for key, acknowledged in self.acknowledged.items():
            found = patiently(self.dynamodb.get_item, TableName=self.table, Key={"pk": {"S": key}}, ConsistentRead=True)
            item = found.get("Item", {"n": {"N": "0"}, "updates": {"NS": []}})
            count, applied = int(item["n"]["N"]), set(item["updates"]["NS"])
            if count != len(applied):
                violations.append(f"ADD isn't counted once: {key} is {count} after {len(applied)} updates")
            if lost := acknowledged - applied:
                violations.append(f"ADD isn't counted once: {key} lacks the acknowledged updates {sorted(lost)[:5]}")
        return violations


class Scans:
    """Scans in segments and small pages. Each item that nothing changes must be returned exactly once."""

    PAUSE_S = 0.3

    def __init__(self, dynamodb: BaseClient, table: str) -> None:
        self.dynamodb, self.table = dynamodb, table
        self.violations: list[str] = []

    def once(self) -> None:
        returned: Counter[str] = Counter()
        for segment in range(SEGMENTS):
            options = {"Segment": segment, "TotalSegments": SEGMENTS, "Limit": 20, "ProjectionExpression": "pk"}
            for key, items in scan(self.dynamodb, TableName=self.table, ConsistentRead=True, **options).items():
                returned[key] += len(items)
        if wrong := [(key, returned[key]) for key in INITIAL_BALLAST if returned[key] != 1]:
            self.violations.append(f"a scan didn't return each item once: {wrong[:5]}")
