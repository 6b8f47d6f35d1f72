"""supervise.py COMMAND…: runs a job, and then stops every process that it has left behind.

A region's agents detach from the command that starts them. This process adopts them, so none outlives its job. SIGTERM or
SIGINT stops the job. Jobs stay in the terminal's process group, so that sudo can ask for a password and Ctrl-C reaches them.
"""

import contextlib
import ctypes
import math
import os
import pathlib
import signal
import sys
import time

PR_SET_PDEATHSIG, PR_SET_CHILD_SUBREAPER = 1, 36
POLL_INTERVAL_S = 0.05
# How long a job may take to remove its regions. What it leaves has a quarter of that to exit after each signal.
CLEANUP_TIMEOUT_S = float(os.environ.get("BREAKWATER_CLEANUP_TIMEOUT", "60"))


def children_of(pid: int) -> list[int]:
    children: list[int] = []
    for file in pathlib.Path(f"/proc/{pid}/task").glob("*/children"):
        with contextlib.suppress(OSError):
            children += map(int, file.read_text().split())
    return children


def signal_tree(pid: int, number: int) -> None:
    children = children_of(pid)
    with contextlib.suppress(OSError):
        # An interrupted installation would leave the system's packages half configured.
        if pathlib.Path(f"/proc/{pid}/comm").read_text().strip() in ("apt-get", "sudo"):
            return
        os.kill(pid, number)
    for child in children:
        signal_tree(child, number)


def reap() -> dict[int, int]:
    """Returns the exit statuses of the children that have exited."""
    statuses = {}
    with contextlib.suppress(ChildProcessError):
        while (exited := os.waitpid(-1, os.WNOHANG))[0]:
            statuses[exited[0]] = os.waitstatus_to_exitcode(exited[1])
    return statuses


def stop_descendants(number: int) -> None:
    """A process can appear after a signal was sent, as the orphan of one that received it."""
    deadline = time.monotonic() + CLEANUP_TIMEOUT_S / 4
    signalled: set[int] = set()
    while (children := set(children_of(os.getpid()))) and time.monotonic() < deadline:
        for child in children - signalled:
            signal_tree(child, number)
        signalled |= children
        time.sleep(POLL_INTERVAL_S)
        reap()


def main() -> int:
    received: list[int] = []
    for number in signal.SIGINT, signal.SIGTERM, signal.SIGHUP:
        signal.signal(number, lambda number, _frame: received.append(number))
    libc = ctypes.CDLL(None)
    libc.prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
    libc.prctl(PR_SET_PDEATHSIG, signal.SIGTERM, 0, 0, 0)
    # Python ignores these two, and a job would inherit that.
    job = os.posix_spawn(sys.argv[1], sys.argv[1:], os.environ, setsigdef=(signal.SIGPIPE, signal.SIGXFSZ))
    deadline = math.inf
    while (status := reap().get(job)) is None and time.monotonic() < deadline:
        if received and deadline == math.inf:
            deadline = time.monotonic() + CLEANUP_TIMEOUT_S
            # pytest tears its fixtures down after SIGINT, but not after SIGTERM or a second SIGINT. Ctrl-C has sent one.
            if signal.SIGINT not in received:
                signal_tree(job, signal.SIGINT)
        time.sleep(POLL_INTERVAL_S)
    if status is None:
        signal_tree(job, signal.SIGTERM)
    stop_descendants(signal.SIGTERM)
    stop_descendants(signal.SIGKILL)
    return 1 if status is None or status < 0 else status


if __name__ == "__main__":
    sys.exit(main())
