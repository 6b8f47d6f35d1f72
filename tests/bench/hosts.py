"""Grows a region of joined hosts on loopback addresses, and measures what each size costs its control hosts."""

import argparse
import contextlib
import itertools
import json
import os
import pathlib
import statistics
import time
from collections import Counter

from botocore.exceptions import BotoCoreError, ClientError
from joined_region import LoopbackRegion
from own_region import wait_for

ADDED_KINDS = ("dynamo", "blob", "sql", "cache", "dax")
SECONDS = 10
WRITE_INTERVAL_S = 0.1


def cpu_seconds(pid: int | str) -> float:
    fields = pathlib.Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def cpu_ms(region: LoopbackRegion) -> Counter[str]:
    used: Counter[str] = Counter()
    for host in region.hosts.values():
        role = "control" if host.kind == "control" else "other"
        used[f"{role}_agents"] += round(1_000 * cpu_seconds(host.agent.pid))
        for children in pathlib.Path(f"/proc/{host.agent.pid}/task").glob("*/children"):
            with contextlib.suppress(OSError):
                used[f"{role}_nodes"] += round(1_000 * sum(map(cpu_seconds, children.read_text().split())))
    return used


def measure(region: LoopbackRegion, writes: bool) -> dict[str, float]:
    """CPU is in per cent of one core. A write changes a parameter in the control store."""
    ssm, latencies, failures = region.client("ssm"), [], 0
    before, began = cpu_ms(region), time.monotonic()
    while (sent := time.monotonic()) < began + SECONDS:
        if writes:
            try:
                ssm.put_parameter(Name="counter", Value=str(sent), Type="String", Overwrite=True)
            except (BotoCoreError, ClientError):
                failures += 1
            latencies.append(time.monotonic() - sent)
        time.sleep(max(0, sent + WRITE_INTERVAL_S - time.monotonic()))
    result = {role: round(used / 10 / (time.monotonic() - began), 1) for role, used in (cpu_ms(region) - before).items()}
    if writes:
        result |= {"writes": len(latencies), "failures": failures, "median_ms": round(1_000 * statistics.median(latencies), 1)}
    return result


def grow(region: LoopbackRegion, places: list[tuple[int, str, str]]) -> float:
    began = time.monotonic()
    for number, kind, zone in places:
        region.add(kind, f"{zone}{number}")
    wait_for("all hosts settle", lambda: sum(host["health"] == "settled" for host in region.listed()) == len(region.hosts), 900)
    return round(time.monotonic() - began, 1)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("output", type=pathlib.Path)
    parser.add_argument("--hosts", default="30,100,300")
    arguments = parser.parse_args()
    places, results = itertools.product(range(2, 250), ADDED_KINDS, "abc"), []
    with LoopbackRegion() as region:
        region.found()
        for count in map(int, arguments.hosts.split(",")):
            join_s = grow(region, list(itertools.islice(places, count - len(region.hosts))))
            results.append({"hosts": count, "join_s": join_s, "idle": measure(region, False), "writing": measure(region, True)})
            print(json.dumps(results[-1]), flush=True)
    arguments.output.write_text(json.dumps(results, indent=2) + "\n")


if __name__ == "__main__":
    main()
