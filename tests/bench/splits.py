"""Measures splits: the longest pause of steady writers, and the duration and memory of a large partition's split. Prints the
figures and writes them to a file."""

import argparse
import json
import os
import pathlib
import re
import statistics
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from itertools import count, pairwise
from typing import Any

from botocore.client import BaseClient
from botocore.exceptions import BotoCoreError, ClientError
from region import breakwater, client, hosts, make_table

WRITERS = 2
WRITE_INTERVAL_S = 0.002
# Routers learn the new partition map, and the parent deletes its items, within this time after a split.
MARGIN_S = 1
SMALL_TABLE_MB = 2
ITEM_BYTES = 4000
BATCH_ITEMS = 25
LOADERS = 4
POLL_INTERVAL_S = 0.1
SPLIT_TIMEOUT_S = 900
MB = 1e6


class Writer(threading.Thread):
    """Writes without retries, to all parts of the table, and notes when each write is acknowledged."""

    def __init__(self, dynamodb: BaseClient, table: str) -> None:
        super().__init__(daemon=True)
        self.dynamodb, self.table, self.stopping = dynamodb, table, threading.Event()
        self.acknowledged: list[float] = []
        self.failed = 0

    def run(self) -> None:
        for n in count():
            try:
                self.dynamodb.put_item(TableName=self.table, Item={"pk": {"S": f"{self.name}-{n % 1000}"}})
                self.acknowledged.append(time.monotonic())
            except (BotoCoreError, ClientError):
                self.failed += 1
            if self.stopping.wait(WRITE_INTERVAL_S):
                return


def while_writing(table: str, action: Callable[[], object]) -> dict[str, float]:
    """Returns the longest time between two acknowledged writes of one writer, and the number of failed writes."""
    dynamodb = client(retries={"total_max_attempts": 1})
    writers = [Writer(dynamodb, table) for _ in range(WRITERS)]
    for writer in writers:
        writer.start()
    time.sleep(MARGIN_S / 2)
    began = time.monotonic()
    action()
    time.sleep(MARGIN_S)
    for writer in writers:
        writer.stopping.set()
        writer.join()
    times = ([began, *(at for at in writer.acknowledged if at > began)] for writer in writers)
    gap = max(later - earlier for one in times for earlier, later in pairwise(one))
    return {"longest_gap_ms": round(gap * 1000), "failed_writes": sum(writer.failed for writer in writers)}


def load(table: str, megabytes: float) -> None:
    dynamodb = client()
    make_table(dynamodb, table)

    def write_batch(batch: int) -> None:
        # Random bytes keep the store from compressing the items.
        items = ({"pk": {"S": f"{batch}-{n}"}, "data": {"B": os.urandom(ITEM_BYTES)}} for n in range(BATCH_ITEMS))
        requests = {table: [{"PutRequest": {"Item": item}} for item in items]}
        while requests:
            requests = dynamodb.batch_write_item(RequestItems=requests)["UnprocessedItems"]

    with ThreadPoolExecutor(LOADERS) as pool:
        list(pool.map(write_batch, range(round(megabytes * MB / ITEM_BYTES / BATCH_ITEMS))))


def logged_splits() -> list[str]:
    """Returns the lines that parents have logged when their children opened."""
    logs = pathlib.Path(os.environ["BREAKWATER_ROOT"], os.environ["BREAKWATER_NAME"]).glob("hosts/*/log/dynamo-node.log")
    return [line for log in logs for line in log.read_text().splitlines() if "split partition" in line]


def split(table: str) -> dict[str, Any]:
    """Splits a table's only partition under writes. Completion is read from logs, which costs the writers less than `status`."""
    figures: dict[str, Any] = {}
    earlier = set(logged_splits())

    def split_and_wait() -> None:
        began = time.monotonic()
        breakwater("chaos", "split", table, timeout_s=SPLIT_TIMEOUT_S)
        while not (lines := set(logged_splits()) - earlier):
            assert time.monotonic() - began < SPLIT_TIMEOUT_S, "the split timed out"
            time.sleep(POLL_INTERVAL_S)
        figures["seconds"] = round(time.monotonic() - began, 1)
        pause = re.search(r'pause_ms"?[=:]([0-9.]+)', lines.pop())
        figures["parent_pause_ms"] = round(float(pause[1]), 1) if pause else None

    return while_writing(table, split_and_wait) | figures


def small_splits(splits: int) -> dict[str, Any]:
    rows, baselines = [], []
    for n in range(splits):
        table = f"small-{n}"
        load(table, SMALL_TABLE_MB)
        baselines.append(while_writing(table, lambda: None)["longest_gap_ms"])
        rows.append(split(table))
        client().delete_table(TableName=table)
    gaps = [row["longest_gap_ms"] for row in rows]
    return {
        "gap_ms": {"median": statistics.median(gaps), "longest": max(gaps)},
        "gap_without_split_ms": {"median": statistics.median(baselines), "longest": max(baselines)},
        "splits": rows,
    }


def memory_mb(pid: int, field: str) -> int:
    [line] = (line for line in pathlib.Path(f"/proc/{pid}/status").read_text().splitlines() if line.startswith(field))
    return round(int(line.split()[1]) * 1024 / MB)


def large_split(megabytes: float) -> dict[str, Any]:
    load("large", megabytes)
    pids = {host["name"]: host["pid"] for host in hosts() if host["name"].startswith("dynamo-node")}
    before = {name: memory_mb(pid, "VmRSS:") for name, pid in pids.items()}
    for pid in pids.values():
        # This resets the kernel's record of the process's peak; see proc_pid_clear_refs(5).
        pathlib.Path(f"/proc/{pid}/clear_refs").write_text("5")
    figures = split("large")
    memory = {name: {"before": before[name], "peak": memory_mb(pid, "VmHWM:")} for name, pid in pids.items()}
    client().delete_table(TableName="large")
    return {"megabytes": megabytes, **figures, "resident_mb": memory}


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("file", type=pathlib.Path)
    parser.add_argument("--splits", type=int, default=10, help="the number of small partitions to split")
    parser.add_argument("--megabytes", type=float, default=1000, help="the size of the large partition")
    options = parser.parse_args()
    text = json.dumps({"small": small_splits(options.splits), "large": large_split(options.megabytes)}, indent=1)
    print(text)
    options.file.write_text(text + "\n")
