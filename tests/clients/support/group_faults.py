"""Faults for the histories of the control nodes' Raft groups."""

import contextlib
import shutil
import subprocess
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor

from own_region import OwnRegion, wait_for


@contextlib.contextmanager
def volatile_region(*settings: str) -> Iterator[OwnRegion]:
    """A region in which a killed node loses what it has not synced."""
    region = OwnRegion()
    region.settings = "hold_back_unsynced = true"
    try:
        region.up(*(f"--set={setting}" for setting in settings))
        yield region
    finally:
        region.remove()


@contextlib.contextmanager
def running(clients: list[Callable[[threading.Event], None]]) -> Iterator[None]:
    """Runs each client until its event is set, and raises its exception."""
    stop = threading.Event()
    with ThreadPoolExecutor(len(clients)) as pool:
        futures = [pool.submit(client, stop) for client in clients]
        try:
            yield
        finally:
            stop.set()
            for future in futures:
                future.result()


def inject(region: OwnRegion, fault: str, raft_group: str | None, progress: Callable[[], int]) -> None:
    """Applies `kill`, `isolate` or `cut` to a group's leader, or `power` to all its members, and undoes it.

    `progress` counts acknowledged operations. There must be some before, during and after the fault.
    """

    def wait_for_progress(count: int) -> None:
        target = progress() + count
        wait_for(f"{count} acknowledged operations", lambda: progress() >= target)

    wait_for_progress(40)
    if fault == "power":
        region.chaos("kill", "control-node")
        region.chaos("start", "control-node")
    else:
        before = wait_for(f"a leader of {raft_group}", lambda: region.groups().get(raft_group))
        region.chaos(fault, before["leader"])
        wait_for("another leader", lambda: region.groups().get(raft_group, before)["term"] > before["term"])
        wait_for_progress(20)
        region.chaos("start" if fault == "kill" else "heal", before["leader"])
    wait_for_progress(40)


@contextlib.contextmanager
def losing_synced_writes(region: OwnRegion) -> Iterator[None]:
    """A planted fault: when the block ends, every disk loses what was written in it, although it was synced."""
    earlier = region.directory / "earlier"
    region.down()
    subprocess.run(["cp", "--archive", region.root, earlier], check=True)
    region.up()
    yield
    region.down()
    shutil.rmtree(region.root)
    earlier.rename(region.root)
    region.up()
