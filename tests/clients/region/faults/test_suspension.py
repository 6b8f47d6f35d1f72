"""A node's machine is suspended. The node is stopped, and a preloaded library hides that time from its monotonic clock."""

import json
import os
import signal
import struct
import subprocess
import time

import pytest
from botocore.exceptions import BotoCoreError, ClientError
from overload import CONTROL_NODES, DATA_NODES, SlowRegion
from own_region import create, retried, wait_for

pytestmark = [pytest.mark.long, pytest.mark.no_retry, pytest.mark.uses("dynamodb")]

KEY = {"pk": {"S": "a"}}
# The file has a process id, and the nanoseconds that are hidden from that process.
LIBRARY = """
#include <fcntl.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static volatile long *hidden;

__attribute__((constructor)) static void map(void) {
    int file = open(HIDDEN, O_RDONLY);
    if (file < 0) return;
    hidden = mmap(0, 16, PROT_READ, MAP_SHARED, file, 0);
    close(file);
}

int clock_gettime(clockid_t clock, struct timespec *time) {
    int result = syscall(SYS_clock_gettime, clock, time);
    if (clock == CLOCK_MONOTONIC && hidden && hidden[0] && hidden[0] == getpid()) {
        long ns = time->tv_sec * 1000000000 + time->tv_nsec - hidden[1];
        *time = (struct timespec){ns / 1000000000, ns % 1000000000};
    }
    return result;
}
"""


@pytest.fixture
def region():
    region = SlowRegion()
    hidden, library = region.directory / "hidden", region.directory / "suspension.so"
    hidden.write_bytes(bytes(16))
    compiler = ["cc", "-shared", "-fPIC", f'-DHIDDEN="{hidden}"', "-o", library, "-xc", "-"]
    subprocess.run(compiler, input=LIBRARY, text=True, check=True)
    region.environment = {"LD_PRELOAD": str(library)}
    try:
        region.up("--partitions-min", "1")
        yield region
    finally:
        region.remove()


def test_a_leader_that_resumes_serves_no_stale_consistent_read(region):
    def put(client, value):
        retried(lambda: client.put_item(TableName="orders", Item={**KEY, "value": {"S": value}}))

    def read(client):
        return client.get_item(TableName="orders", Key=KEY, ConsistentRead=True)["Item"]["value"]["S"]

    create(region.dynamodb(), "orders")
    put(region.dynamodb(), "old")
    [leader] = wait_for("a leader", lambda: [one["leader"] for name, one in region.groups().items() if name.startswith("table ")])
    other = next(host for host in DATA_NODES if host != leader)
    at_leader, at_other = (region.dynamodb(endpoint=region.front_of(host)) for host in (leader, other))
    pid = region.status()[leader]["pid"]
    # Otherwise the leader would learn of its successor as soon as it resumes.
    cut = json.dumps({"except": ["127.0.0.1", *map(region.address, [leader, *CONTROL_NODES])]})
    assert retried(lambda: read(at_leader)) == "old"
    put(at_leader, "old")
    region.call_admin(leader, "/faults/cut", cut)
    os.kill(pid, signal.SIGSTOP)
    stopped_ns = time.monotonic_ns()
    try:
        put(at_other, "new")
        with (region.directory / "hidden").open("r+b") as file:
            file.write(struct.pack("qq", pid, time.monotonic_ns() - stopped_ns))
    finally:
        os.kill(pid, signal.SIGCONT)
    try:
        assert read(at_leader) == "new"
    except (BotoCoreError, ClientError):
        region.call_admin(leader, "/faults/heal", "")
        assert retried(lambda: read(at_leader)) == "new"
