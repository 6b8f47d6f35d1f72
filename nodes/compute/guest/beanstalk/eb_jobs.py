"""Runs long work in a child process, so that it can be cancelled together with everything that it has started."""

from __future__ import annotations

import contextlib
import json
import os
import signal
import time
import traceback
from collections.abc import Callable
from pathlib import Path

# It has a file for each running job, named by its session.
JOBS = Path("/run/eb-engine")
KILL_ATTEMPTS_MAX = 100


def members_of(session: int) -> list[int]:
    members = []
    for name in filter(str.isdecimal, os.listdir("/proc")):
        with contextlib.suppress(OSError):
            state, _, _, own_session = Path("/proc", name, "stat").read_bytes().rpartition(b")")[2].split()[:4]
            if state != b"Z" and session in (int(name), int(own_session)):
                members.append(int(name))
    return members


def kill_session(session: int) -> None:
    for _ in range(KILL_ATTEMPTS_MAX):
        if not (members := members_of(session)):
            break
        for pid in members:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        time.sleep(0.01)


def kill_orphans() -> None:
    """Stops the jobs of an engine that has exited."""
    JOBS.mkdir(0o700, exist_ok=True)
    for path in JOBS.iterdir():
        kill_session(int(path.name))
        path.unlink()


class Job:
    """`work` returns its error, or None. The job becomes readable when it has finished."""

    def __init__(self, work: Callable[[], str | None], timeout_s: float) -> None:
        self.deadline = time.monotonic() + timeout_s
        self.reader, writer = os.pipe()
        # The engine has no threads, and a fork is much quicker than starting Python again.
        self.pid = os.fork()
        if self.pid == 0:
            try:
                os.setsid()
                (JOBS / str(os.getpid())).touch()
                os.write(writer, json.dumps(work()).encode())
            except BaseException:
                traceback.print_exc()
            finally:
                os._exit(0)
        os.close(writer)

    def fileno(self) -> int:
        return self.reader

    def is_overdue(self) -> bool:
        return time.monotonic() > self.deadline

    def result(self) -> str | None:
        """Only a job that has succeeded may leave programs running."""
        with open(self.reader, "rb", closefd=False) as pipe:
            text = pipe.read()
        error: str | None = json.loads(text) if text else "The engine's process was killed. The instance may be out of memory."
        self.close(kills=error is not None)
        return error

    def close(self, kills: bool) -> None:
        if kills:
            kill_session(self.pid)
        os.waitpid(self.pid, 0)
        os.close(self.reader)
        (JOBS / str(self.pid)).unlink(missing_ok=True)
