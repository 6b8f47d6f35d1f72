"""Under cgroup v2, the kernel enforces the limits of a function and a database, inside the region's scope."""

import pathlib

from resources import available_database, client, create_database, create_function, eventually, invoke

SCOPE = pathlib.Path("/sys/fs/cgroup/user.slice/user-1000.slice/user@1000.service/app.slice/region.scope")
MIB = 1 << 20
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


def check_function_memory() -> None:
    eventually("the function responds", lambda: invoke("ping") == "alive")
    assert invoke("allocate")["errorType"] == "Runtime.OutOfMemory"
    eventually("the function responds after exceeding its memory", lambda: invoke("ping") == "alive")
    # An ordinary user's /tmp is in memory too, and has up to 512 MiB.
    (limit,) = {int(file.read_text()) for file in SCOPE.glob("breakwater-compute-*/functions/*/*/memory.max")}
    assert 128 * MIB < limit <= (128 + 512) * MIB, limit


def check_function_processes() -> None:
    client("lambda").update_function_configuration(FunctionName="function", MemorySize=700)
    children = eventually("the function forks", lambda: invoke("fork"))
    assert 900 < children < 1024, children
    assert invoke("ping") == "alive"


def check_database() -> None:
    create_database("postgres", is_multi_az=False)
    available_database("postgres")
    (cgroup,) = SCOPE.glob("breakwater-sql-*/db-*")
    assert (cgroup / "cgroup.procs").read_text() and not (cgroup / "cpu.max").read_text().startswith("max")


if __name__ == "__main__":
    create_function(FUNCTION)
    check_function_memory()
    check_function_processes()
    check_database()
