"""Under cgroup v2, the kernel enforces the limits of an instance, a function and a database, inside the region's scope."""

import pathlib
import re

from resources import available_database, breakwater, client, create_database, create_function, eventually, invoke, run_instance

SCOPE = pathlib.Path("/sys/fs/cgroup/user.slice/user-1000.slice/user@1000.service/app.slice/region.scope")
MIB = 1 << 20
# The shell exits when it can't fork.
USER_DATA = """#!/bin/sh
mkfifo /run/never
setsid sh -c 'echo $$ >/run/group; n=0; while read -r _ </run/never & do echo $((n += 1)) >/run/forks; done'
read -r group </run/group
kill -KILL -"$group"
while kill -0 -"$group" 2>/dev/null; do :; done
systemd-run --wait --quiet -p OOMScoreAdjust=1000 tail /dev/zero
echo "RESULT status=$? forks=$(cat /run/forks)" >/dev/console
"""
FUNCTION = """
import os, signal
def handler(event, context):
    if event == "allocate":
        return len(b"x" * (1 << 30))
    children = []
    try:
        while event == "fork" and len(children) < 5000:
            children.append(os.posix_spawn("/usr/bin/sleep", ["sleep", "600"], {}))
    except OSError:
        pass
    for child in children:
        os.kill(child, signal.SIGKILL)
        os.waitpid(child, 0)
    return len(children) or "alive"
"""


def count(file: pathlib.Path, name: str) -> int:
    return int(dict(line.split() for line in file.read_text().splitlines())[name])


def check_function() -> None:
    create_function(FUNCTION)
    eventually("the function responds", lambda: invoke("ping") == "alive")
    assert invoke("allocate")["errorType"] == "Runtime.OutOfMemory"
    assert sum(count(file, "oom_kill") for file in SCOPE.glob("breakwater-compute-*/functions/memory.events")) > 0
    print("the function's memory limit holds")
    client("lambda").update_function_configuration(FunctionName="function", MemorySize=700)
    children = eventually("the function forks", lambda: invoke("fork"))
    assert 900 < children < 1024, children
    assert invoke("ping") == "alive"


def check_instance() -> None:
    # A host that returns from a shell outside the scope must join it again.
    breakwater("chaos", "kill", "compute-node-a1")
    breakwater("chaos", "start", "compute-node-a1")
    instance = eventually("an instance is launched", lambda: run_instance(
        USER_DATA, Placement={"AvailabilityZone": "us-east-1a"}))
    result = eventually("the instance outlives a fork bomb and a lack of memory", lambda: re.search(
        r"RESULT status=(\d+) forks=(\d+)", client("ec2").get_console_output(InstanceId=instance)["Output"]))
    assert result[1] != "0" and 900 < int(result[2]) < 1024, result[0]
    (cgroup,) = SCOPE.glob(f"breakwater-compute-node-a1-*/{instance}")
    assert int((cgroup / "memory.max").read_text()) == 512 * MIB and count(cgroup / "memory.events", "oom_kill") > 0
    assert (cgroup / "pids.max").read_text() == "1024\n"


def check_database() -> None:
    create_database("postgres", is_multi_az=False)
    available_database("postgres")
    (cgroup,) = SCOPE.glob("breakwater-sql-*/db-*")
    assert (cgroup / "cgroup.procs").read_text() and not (cgroup / "cpu.max").read_text().startswith("max")


if __name__ == "__main__":
    check_function()
    check_instance()
    check_database()
