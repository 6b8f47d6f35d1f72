"""Measures EC2: the time to a shell, the memory of idle instances, the size of an incremental snapshot, and disk and network
throughput in an instance beside the machine's own. Prints the figures and writes them to the file of the first argument."""

import contextlib
import json
import os
import pathlib
import statistics
import subprocess
import sys
import time
from collections.abc import Callable
from typing import Any

import boto3

sys.path.insert(0, str(pathlib.Path(__file__).parents[1] / "clients/support"))
from ec2_lab import Instance, Lab, poll

LAUNCHES, IDLE_INSTANCES, ROUNDS = 5, 30, 3
MB = 1e6
TRANSFER_MB = 200
PORT = 5001
SESSION = boto3.Session(profile_name=os.environ["AWS_PROFILE"])

WRITE = f"""
import os, sys, time
block, started = os.urandom(10**6), time.monotonic()
with open(sys.argv[1], "wb") as file:
    for _ in range({TRANSFER_MB}):
        file.write(block)
    file.flush()
    os.fsync(file.fileno())
print({TRANSFER_MB} / (time.monotonic() - started))
os.remove(sys.argv[1])
"""
RECEIVE = f"""
import socket, sys
server = socket.create_server((sys.argv[1], {PORT}))
print("listening", flush=True)
with server.accept()[0] as connection:
    while connection.recv(1 << 20):
        pass
"""
SEND = f"""
import socket, sys, time
with socket.create_connection((sys.argv[1], {PORT})) as connection:
    block, started = bytes(10**6), time.monotonic()
    for _ in range({TRANSFER_MB}):
        connection.sendall(block)
    connection.shutdown(socket.SHUT_WR)
    connection.recv(1)
print({TRANSFER_MB} / (time.monotonic() - started))
"""


def python(where: Instance | None, program: str, argument: str) -> "subprocess.Popen[str]":
    """Starts a program in an instance, or on the machine."""
    command = where.ssh_command(f"python3 - {argument}") if where else [sys.executable, "-", argument]
    process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
    assert process.stdin
    process.stdin.write(program)
    process.stdin.close()
    return process


def first_line(process: "subprocess.Popen[str]") -> str:
    assert process.stdout
    return str(process.stdout.readline())


def rate(process: "subprocess.Popen[str]") -> float:
    with process:
        return float(first_line(process))


def transfer(sender: Instance | None, receiver: Instance | None) -> float:
    address = receiver.private_address if receiver else "127.0.0.1"
    with python(receiver, RECEIVE, address) as server:
        first_line(server)
        return rate(python(sender, SEND, address))


def in_turns(measurements: dict[str, Callable[[], float]]) -> dict[str, dict[str, float]]:
    """The median of each in MB/s, and its ratio to the first."""
    rounds = [{name: measure() for name, measure in measurements.items()} for _ in range(ROUNDS)]
    medians = {name: statistics.median(one[name] for one in rounds) for name in measurements}
    baseline = next(iter(medians.values()))
    return {name: {"mb_per_s": round(median), "ratio": round(median / baseline, 2)} for name, median in medians.items()}


def seconds_to_shell(lab: Lab) -> float:
    started = time.monotonic()
    [instance] = lab.run_instances(UserData="#!/bin/sh\necho shell-is-running")
    instance.wait_for_console("shell-is-running")
    elapsed = time.monotonic() - started
    instance.terminate()
    return elapsed


def memory_mb() -> tuple[float, float]:
    """The proportional set size of all processes in the sandboxes, and what the instances' cgroups are charged."""
    run_dirs = list(pathlib.Path(os.environ["BREAKWATER_ROOT"]).glob("*/hosts/compute-node-*/run"))
    pids, processes_kib = [(run_dir / "sandbox.pid").read_text().split()[0] for run_dir in run_dirs], 0
    for pid in pids:
        process = pathlib.Path("/proc", pid)
        with contextlib.suppress(OSError):
            pids.extend(child for children in process.glob("task/*/children") for child in children.read_text().split())
            lines = (process / "smaps_rollup").read_text().splitlines()
            processes_kib += sum(int(line.split()[1]) for line in lines if line.startswith("Pss:"))
    cgroups = [line for run_dir in run_dirs for line in (run_dir / "cgroups").read_text().splitlines()]
    files = [pathlib.Path(cgroup, name) for cgroup in cgroups for name in ("memory.current", "memory.usage_in_bytes")]
    return processes_kib * 1024 / MB, sum(int(file.read_text()) for file in files if file.exists()) / MB


def idle_memory(lab: Lab) -> dict[str, int]:
    before = memory_mb()
    instances = lab.run_instances(IDLE_INSTANCES, InstanceType="t3.nano", UserData="#!/bin/sh\necho shell-is-running")
    for instance in instances:
        instance.wait_for_console("shell-is-running")
    time.sleep(10)
    processes, charged = (round(after - earlier) for earlier, after in zip(before, memory_mb(), strict=True))
    lab.ec2.terminate_instances(InstanceIds=[instance.id for instance in instances])
    for instance in instances:
        instance.wait_for_state("terminated")
    return {"instances": IDLE_INSTANCES, "processes_mb": processes, "cgroups_with_page_cache_mb": charged}


def snapshot(lab: Lab, instance: Instance) -> str:
    volume_id = instance.describe()["BlockDeviceMappings"][0]["Ebs"]["VolumeId"]
    snapshot_id: str = lab.ec2.create_snapshot(VolumeId=volume_id)["SnapshotId"]
    lab.defer(lab.ec2.delete_snapshot, SnapshotId=snapshot_id)
    poll("the snapshot", lambda: lab.ec2.describe_snapshots(SnapshotIds=[snapshot_id])["Snapshots"][0]["State"] == "completed")
    return snapshot_id


def stored_mb(snapshot_id: str) -> float:
    cloudwatch, dimensions = SESSION.client("cloudwatch"), [{"Name": "SnapshotId", "Value": snapshot_id}]
    request = {"Namespace": "AWS/EBS", "MetricName": "SnapshotBytesStored", "Dimensions": dimensions, "Statistics": ["Maximum"]}
    period = {"StartTime": time.time() - 3600, "EndTime": time.time() + 600, "Period": 3600}
    points = poll("the snapshot's metric", lambda: cloudwatch.get_metric_statistics(**request, **period)["Datapoints"])
    return round(float(points[0]["Maximum"]) / MB, 1)


def measure(lab: Lab) -> dict[str, Any]:
    zones = [zone["ZoneName"] for zone in lab.ec2.describe_availability_zones()["AvailabilityZones"]]
    members = {"InstanceType": "t3.medium", "SecurityGroupIds": [lab.create_group(22, PORT)]}
    first, neighbour, remote = (lab.launch(zone, **members) for zone in (zones[0], zones[0], zones[1]))
    lab.launch(zones[2]).terminate()
    figures: dict[str, Any] = {"seconds_to_shell": round(statistics.median(seconds_to_shell(lab) for _ in range(LAUNCHES)), 2)}
    snapshots = {"first_mb": snapshot(lab, first)}
    first.run("head -c 10000000 /dev/urandom >changed && sync")
    snapshots["after_10_mb_changed_mb"] = snapshot(lab, first)
    own_file = os.path.join(os.environ["BREAKWATER_ROOT"], "written")
    figures["disk"] = in_turns({
        "machine": lambda: rate(python(None, WRITE, own_file)),
        "instance": lambda: rate(python(first, WRITE, "written")),
    })
    figures["network"] = in_turns({
        "loopback": lambda: transfer(None, None),
        "same_zone": lambda: transfer(first, neighbour),
        "across_zones": lambda: transfer(first, remote),
    })
    figures["idle"] = idle_memory(lab)
    figures["snapshot"] = {name: stored_mb(snapshot_id) for name, snapshot_id in snapshots.items()}
    return figures


if __name__ == "__main__":
    with Lab(SESSION.client("ec2")) as own_lab:
        text = json.dumps(measure(own_lab), indent=1)
    print(text)
    pathlib.Path(sys.argv[1]).write_text(text + "\n")
