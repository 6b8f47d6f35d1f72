"""Steady load on a table, and the partitions that result from it."""

import concurrent.futures
import contextlib
import dataclasses
import itertools
import json
import threading
import time
from collections.abc import Callable, Iterator
from typing import Any

from own_region import OwnRegion

# A write unit is 1 KiB. An item's key and attribute names fit in what is left of its last unit.
UNIT_BYTES = 1024
KEY_BYTES_MAX = 100


def item(key: str, write_units: int, **strings: str) -> dict[str, Any]:
    """Returns an item with the partition key `pk` that costs these write units."""
    attributes = {"pk": key, "data": "x" * (write_units * UNIT_BYTES - KEY_BYTES_MAX), **strings}
    return {name: {"S": value} for name, value in attributes.items()}


def item_bytes(stored: dict[str, Any]) -> int:
    return sum(len(name) + len(value["S"]) for name, value in stored.items())


@dataclasses.dataclass
class Outcomes:
    """The numbers of the calls that have succeeded so far, and the errors of the others."""

    succeeded: list[int] = dataclasses.field(default_factory=list)
    errors: list[Exception] = dataclasses.field(default_factory=list)


@contextlib.contextmanager
def steady_load(call: Callable[[int], object], per_second: float, threads: int = 4) -> Iterator[Outcomes]:
    """Calls `call` with 0, 1, 2 and so on, at this rate, until the block ends. A failed call isn't repeated."""
    outcomes, numbers, stop, start = Outcomes(), itertools.count(), threading.Event(), time.monotonic()

    def work() -> None:
        for number in numbers:
            if stop.wait(max(0, start + number / per_second - time.monotonic())):
                return
            try:
                call(number)
            except Exception as error:
                outcomes.errors.append(error)
            else:
                outcomes.succeeded.append(number)

    with concurrent.futures.ThreadPoolExecutor(threads) as pool:
        for _ in range(threads):
            pool.submit(work)
        try:
            yield outcomes
        finally:
            stop.set()


def partition_map(region: OwnRegion, table: str, index: str | None = None) -> dict[str, Any]:
    """Returns what `status --table` shows of a table, or of one of its global indexes."""
    maps = json.loads(region.run("status", "--table", table, "--json"))["tables"]
    return next(found for found in maps if found["index"] == index)


def partitions(region: OwnRegion, table: str, index: str | None = None) -> list[dict[str, Any]]:
    return list(partition_map(region, table, index)["partitions"])
