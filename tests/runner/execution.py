"""Runs jobs as processes, several at once, and records their results."""

import contextlib
import json
import math
import os
import pathlib
import queue
import re
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

import catalog
from plan import Job
from report import HUNG, Result, duration
from supervise import children_of

STEP = catalog.ROOT / "tests/runner/step"
SUPERVISE = catalog.ROOT / "tests/runner/supervise.py"
SKIPPED_STATUS = 3
POLL_INTERVAL_S = 0.1
# How a job that is still running shows a failure: pytest's line of dots, Node.js's runner, and a script that is cleaning up.
FAILURE_IN_PROGRESS = re.compile(r"^([.sxEF]*[EF][.sxEF]*( +\[|$)| *not ok |✖ |failed[;:])", re.MULTILINE)
# pytest reports files that it couldn't import only when it ends.
FAILURE_IN_SUMMARY = re.compile(r"^(FAILED|ERROR) \S+\.py", re.MULTILINE)
# What a job is expected to take until it has passed in this target folder.
ESTIMATE_S, PREPARATION_ESTIMATE_S = 10 * 60, 3 * 60
PREPARATIONS = ("programs", "set-up", "instance-images", "database-engines", "function-runtimes")
# A job that is stopped for lack of time has hung if it has overrun by so much.
OVERRUN_S_MAX = 10 * 60
# Each concurrent job has a lane: its region's name and port offset, and the first offset of the regions that its tests start.
# A region takes 820 ports, and its name selects its loopback network, so both differ. tests/upgrade has the offset 6000.
LANE_VARIABLES = ("BREAKWATER_TEST_NAME", "BREAKWATER_TEST_OFFSET", "BREAKWATER_OWN_OFFSET")
LANES = [("test", "1000", "4280"), ("test-2", "1820", "5100"), ("test-3", "2640", "6820"), ("test-4", "3460", "7640")]
# An idle region takes a fifth of a slow core, so on a busy machine a fourth region only delays the others.
LANES_WHEN_BUSY = 3
IDLE_INTERVAL_S = 10
IDLE_SHARE_MIN = 0.2

Lane = dict[str, str]


def lanes() -> list[Lane]:
    """A caller who sets a lane's variables gets only that lane, and so can run beside another scripts/test."""
    defaults = [dict(zip(LANE_VARIABLES, lane, strict=True)) for lane in LANES]
    chosen = {name: os.environ[name] for name in LANE_VARIABLES if os.environ.get(name)}
    return [defaults[0] | {"BREAKWATER_OWN_OFFSET": "14100"} | chosen] if chosen else defaults


def cpu_times() -> tuple[int, int]:
    """Returns the machine's idle and total time, in ticks."""
    ticks = [int(field) for field in pathlib.Path("/proc/stat").read_text().split()[1:9]]
    return ticks[3] + ticks[4], sum(ticks)


def process_tree(pid: int, depth: int = 0) -> list[str]:
    try:
        command = pathlib.Path(f"/proc/{pid}/cmdline").read_text(errors="replace").replace("\0", " ")
    except OSError:
        return []
    return ["  " * depth + command[:200], *(line for child in children_of(pid) for line in process_tree(child, depth + 1))]


def key_of(job: Job) -> str:
    """Jobs of one name take different times with --long, or with other tests."""
    return " ".join([job.name, job.markers, *job.arguments, "--long" if os.environ.get("BREAKWATER_LONG") else ""])


class Runner:
    def __init__(self, logs: pathlib.Path, durations: pathlib.Path, may_skip: bool) -> None:
        self.logs = logs
        self.may_skip = may_skip
        self.results: list[Result] = []
        self.started = time.monotonic()
        self.stopping = threading.Event()
        # A job that prints nothing for so long has hung, and fails.
        self.silence_s_max = math.inf
        # No job starts that is expected to end after this time, and those that still run then are stopped.
        self.deadline = math.inf
        self.durations_file = durations
        self.durations: dict[str, float] = json.loads(durations.read_text()) if durations.exists() else {}

    def interrupt(self, _number: int, _frame: object = None) -> None:
        self.stopping.set()

    def estimate_s(self, job: Job) -> float:
        return self.durations.get(key_of(job), PREPARATION_ESTIMATE_S if job.step in PREPARATIONS else ESTIMATE_S)

    def save_durations(self) -> None:
        temporary = self.durations_file.with_suffix(f".{os.getpid()}")
        temporary.write_text(json.dumps(self.durations))
        temporary.replace(self.durations_file)

    def is_hung(self, job: Job, log: pathlib.Path) -> bool:
        # Unit tests print only their failures, and nextest stops those that hang.
        return job.step != "units" and time.time() - log.stat().st_mtime > self.silence_s_max

    def has_failed(self) -> bool:
        return any(result.outcome == "failed" for result in self.results)

    def announce(self, text: str, details: str = "") -> None:
        print(f"== {duration(time.monotonic() - self.started)} {text}\n{details}", end="")

    def run(self, job: Job, lane: Lane, is_live: bool = False, reserved_s: float = 0) -> bool:
        """Returns whether the job passed. Its output is printed when it ends, or as it comes if `is_live`."""
        if self.stopping.is_set():
            return False
        started = time.monotonic()
        log = self.logs / (re.sub(r"\W+", "-", job.name)[:200] + ".log")
        if started + self.estimate_s(job) + reserved_s > self.deadline:
            self.results.append(Result(job.name, "omitted", 0, log))
            return False
        self.announce(f"started: {job.name}")
        environment = os.environ | lane | ({"BREAKWATER_LONG": "1"} if job.is_long else {})
        command = [sys.executable, "-S", str(SUPERVISE), str(STEP), job.step, *job.arguments]
        command += ["-m", job.markers] if job.markers else []
        # A pipe would stay open as long as any process that the step leaves behind.
        with log.open("a") as writer, log.open(errors="replace") as reader:
            process = subprocess.Popen(command, env=environment, stdout=writer, stderr=writer)
            outcome = None
            while not outcome:
                if self.stopping.wait(POLL_INTERVAL_S):
                    outcome = "stopped"
                    break
                is_late = time.monotonic() > self.deadline
                if process.poll() is not None:
                    outcome = self.outcome_of(job, process.returncode)
                elif is_late and time.monotonic() - started < self.estimate_s(job) + OVERRUN_S_MAX:
                    outcome = "failed" if FAILURE_IN_PROGRESS.search(log.read_text(errors="replace")) else "omitted"
                elif is_late or self.is_hung(job, log):
                    processes = "\n".join(process_tree(process.pid))
                    print(f"\n{HUNG} These processes were running:\n{processes}", file=writer, flush=True)
                    outcome = "failed"
                if is_live:
                    print(reader.read(), end="")
            process.terminate()
            process.wait()
            if outcome == "omitted" and FAILURE_IN_SUMMARY.search(log.read_text(errors="replace")):
                outcome = "failed"
            # The end of a stopped job's log only says where it was interrupted.
            self.announce(f"{outcome}: {job.name}", "" if outcome in ("stopped", "omitted") else reader.read())
        self.results.append(Result(job.name, outcome, time.monotonic() - started, log))
        if outcome in ("passed", "skipped"):
            self.durations[key_of(job)] = time.monotonic() - started
        return outcome == "passed"

    def outcome_of(self, job: Job, status: int) -> str:
        part = catalog.END_TO_END.get(job.step)
        if status == SKIPPED_STATUS and self.may_skip and part and part.may_skip:
            return "skipped"
        return "failed" if status else "passed"

    def run_until_failure(self, *sequences: list[Job]) -> None:
        """Runs the sequences beside each other. A failure stops all jobs, also later ones, and so does a lack of time."""

        def work(position: int) -> None:
            for job in sequences[position]:
                if self.run(job, {}):
                    continue
                if self.has_failed():
                    self.stopping.set()
                self.deadline = -math.inf

        in_threads(work, len(sequences))

    def wait_for_idle_cpu(self, pending: queue.SimpleQueue[tuple[Job, float]]) -> None:
        while not pending.empty():
            idle_before, total_before = cpu_times()
            if self.stopping.wait(IDLE_INTERVAL_S):
                return
            idle, total = cpu_times()
            if idle - idle_before >= IDLE_SHARE_MIN * (total - total_before):
                return

    def run_all(self, jobs: list[Job], available: list[Lane]) -> None:
        """Starts the jobs in order, each in the next free lane. A failure doesn't stop the others.

        Jobs that run alone come last, but the jobs after them in the order leave them their time.
        """
        pending: queue.SimpleQueue[tuple[Job, float]] = queue.SimpleQueue()
        reserved_s = 0.0
        for job in jobs:
            if not job.is_alone:
                pending.put((job, reserved_s))
            elif time.monotonic() + reserved_s + self.estimate_s(job) <= self.deadline:
                reserved_s += self.estimate_s(job)
        is_live = min(pending.qsize(), len(available)) == 1

        def work(position: int) -> None:
            with contextlib.suppress(queue.Empty):
                while True:
                    if position >= LANES_WHEN_BUSY:
                        self.wait_for_idle_cpu(pending)
                    job, reserved_s = pending.get_nowait()
                    self.run(job, available[position], is_live, reserved_s)

        in_threads(work, len(available))
        for job in jobs:
            if job.is_alone:
                self.run(job, available[0], is_live=True)


def in_threads(work: Callable[[int], None], count: int) -> None:
    with ThreadPoolExecutor(count) as pool:
        list(pool.map(work, range(count)))
