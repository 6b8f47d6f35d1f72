"""queues.py FILE: the CPU of waiting long polls, and memory and a restart with a long backlog."""

import json
import pathlib
import sys
import time
from typing import Any

import boto3
from region import breakwater, hosts

sys.path.append(str(pathlib.Path(__file__).parents[1] / "clients/support"))
from own_region import retried
from sqs_lab import Queue, json_request, long_polls, read_json

POLLS = 2_000
STEP_MESSAGES = 250_000
STEPS = 4
CONNECTIONS = 25
BODY_BYTES = 256


def processes(kind: str = "") -> list[pathlib.Path]:
    return [pathlib.Path(f"/proc/{host['pid']}") for host in hosts() if host["pid"] and host["name"].startswith(kind)]


def cpu_percent(nodes: list[pathlib.Path]) -> float:
    """Measures all nodes together for ten seconds, in percent of a core."""

    def ticks() -> int:
        return sum(int(field) for node in nodes for field in (node / "stat").read_text().rsplit(")")[-1].split()[11:13])

    time.sleep(3)
    before = ticks()
    time.sleep(10)
    return (ticks() - before) / 10


def memory_mb() -> int:
    """The anonymous memory of the largest control node."""
    return max(int((node / "status").read_text().split("RssAnon:")[1].split()[0]) for node in processes("control")) // 1_000


def fill(session: Any, queue: Queue) -> None:
    entries = [{"Id": str(number), "MessageBody": "m" * BODY_BYTES} for number in range(10)]
    request = json_request(session, queue, "SendMessageBatch", Entries=entries)
    connections: list[Any] = [None] * CONNECTIONS
    for _ in range(STEP_MESSAGES // len(entries) // CONNECTIONS):
        connections = [request.send(connection) for connection in connections]
        assert not any(read_json(connection)["Failed"] for connection in connections)


def restart_s(queue: Queue) -> float:
    """Kills all control nodes, and returns the time from their start to the queue's first response."""
    breakwater("chaos", "kill", "control-node")
    started = time.monotonic()
    breakwater("chaos", "start", "control-node")
    retried(queue.counts)
    return round(time.monotonic() - started, 1)


def main() -> None:
    session = boto3.Session()
    queue = Queue(session.client("sqs"))
    nodes = processes()
    results: dict[str, Any] = {"idle_cpu_percent": [], "polling_cpu_percent": [], "memory_mb": {0: memory_mb()}}
    for _ in range(3):
        results["idle_cpu_percent"].append(cpu_percent(nodes))
        with long_polls(session, queue, POLLS) as polls:
            results["polling_cpu_percent"].append(cpu_percent(nodes))
            assert all(read_json(poll) == {} for poll in polls)
    results["empty_restart_s"] = restart_s(queue)
    for step in range(1, STEPS + 1):
        fill(session, queue)
        results["memory_mb"][step * STEP_MESSAGES] = memory_mb()
    results["full_restart_s"] = restart_s(queue)
    results["restarted_memory_mb"] = memory_mb()
    assert queue.counts() == [STEPS * STEP_MESSAGES, 0, 0] and len(queue.receive()) == 10
    print(results)
    pathlib.Path(sys.argv[1]).write_text(json.dumps(results, indent=1) + "\n")


if __name__ == "__main__":
    main()
