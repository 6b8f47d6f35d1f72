"""Power losses, with which each seed begins, and a standby that doesn't sync."""

import pathlib
import random
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress

from engine import Fault, Pair, Progress
from region import chaos, cut_power, decided_pair, wait_for

SYNCS = "fsync,fdatasync,syncfs,sync_file_range"


def lose_power(hosts: list[str], seconds: float) -> None:
    cut_power(hosts)
    time.sleep(seconds)
    for host in hosts:
        chaos("start", host)


def return_only_standby(primary: str, standby: str, progress: Progress) -> None:
    """What the standby has synced is then the only copy of the last commits."""
    cut_power([standby, primary])
    chaos("start", standby)
    # If its host was seen to fail first, the standby has been dropped, and must not be promoted.
    wait_for("the standby is chosen or dropped", lambda: decided_pair() != (primary, standby))
    if wait_for("the control nodes respond", decided_pair)[0] == standby:
        wait_for("the standby acknowledges commits", progress())
    else:
        print("  the standby was dropped before it returned", flush=True)
    chaos("start", primary)


def power_loss(seed: int, hosts: Pair, dice: random.Random, progress: Progress) -> Fault:
    primary, standby = hosts
    seconds = dice.uniform(0, 2)
    faults: list[Fault] = [
        (f"the standby on {standby} loses power", lambda: lose_power([standby], seconds)),
        ("both lose power, and the standby returns first", lambda: return_only_standby(primary, standby, progress)),
        (f"the primary on {primary} loses power", lambda: lose_power([primary], seconds)),
        ("primary and standby lose power", lambda: lose_power([primary, standby], seconds)),
    ]
    # Odd and even seeds differ in their encryption, and both get all four.
    return faults[(seed + (seed - 1) // 4) % len(faults)]


def processes_in(folder: pathlib.Path) -> list[pathlib.Path]:
    """A server's processes work in its data directory."""
    found = []
    for process in pathlib.Path("/proc").glob("[0-9]*"):
        with suppress(OSError):
            if any((process / "cwd").samefile(path) for path in (folder, folder / "data") if path.exists()):
                found.append(process)
    return found


@contextmanager
def without_syncs(folder: pathlib.Path) -> Iterator[None]:
    """The syncs of the server in this folder succeed without doing anything."""
    processes = processes_in(folder)
    command = ["strace", "-f", "-qq", "-o/dev/null", f"-etrace={SYNCS}", f"-einject={SYNCS}:retval=0"]
    with subprocess.Popen([*command, *(f"-p{process.name}" for process in processes)]) as tracer:
        try:
            wait_for("strace is attached", lambda: all(
                f"TracerPid:\t{tracer.pid}\n" in (process / "status").read_text() for process in processes if process.exists()))
            yield
        finally:
            tracer.kill()
