import json
import threading
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from story.checks import require, wait_for
from story.context import TABLE, Chapter, Story
from story.output import duration, note, passed

# A partition serves 1,000 write units of 1 KiB a second, and splits above 80 % of that.
UNITS_PER_S = 1_400
CART_UNITS = 100
CONTENT = json.dumps({"note": "x" * (CART_UNITS * 1024 - 100)})
WRITERS = 7


def import_carts(dynamodb: Any, stopped: threading.Event) -> list[str]:
    """Returns the ids that it has written."""
    carts, due = [], time.monotonic()
    while not stopped.wait(max(0, due - time.monotonic())):
        due = time.monotonic() + WRITERS * CART_UNITS / UNITS_PER_S
        cart = uuid.uuid4().hex
        dynamodb.put_item(TableName=TABLE, Item={"id": {"S": cart}, "content": {"S": CONTENT}})
        carts.append(cart)
    return carts


def run(story: Story) -> None:
    before, started, stopped = story.region.partitions(TABLE), time.monotonic(), threading.Event()
    note(f"The import writes {UNITS_PER_S:,} units a second to the table's only partition.")
    with ThreadPoolExecutor(WRITERS) as pool:
        writers = [pool.submit(import_carts, story.client("dynamodb"), stopped) for _ in range(WRITERS)]
        try:
            # A writer ends early only by an error, which its result raises.
            after = wait_for(
                "the split",
                lambda: story.region.partitions(TABLE),
                lambda partitions: len(partitions) > len(before) or any(writer.done() for writer in writers),
            )
        finally:
            stopped.set()
    imported = frozenset(cart for writer in writers for cart in writer.result())
    nodes = {node for partition in after for node in partition["replicas"]}
    nodes_before = {node for partition in before for node in partition["replicas"]}
    passed(
        f"After {duration(time.monotonic() - started)} the table has {len(after)} partitions, on {len(nodes)} nodes instead "
        f"of {len(nodes_before)}."
    )
    passed(f"It has all {story.check_carts(imported):,} carts, {len(imported):,} of them from the import.")
    carts = story.customers.since(started).only("save cart", "read cart")
    require(not carts.errors(), f"Requests for carts failed during the split: {dict(carts.causes())}")
    passed(f"None of the customers' {len(carts.results):,} requests for carts failed meanwhile.")


CHAPTER = Chapter(
    "split",
    "DynamoDB splits a busy partition",
    "A wholesaler's large carts are imported faster than one partition should take them. DynamoDB splits it without being asked.",
    run,
    needs=("shop",),
)
