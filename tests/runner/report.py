"""The last lines of a run: each job's duration, then every failure."""

import pathlib
import re
from dataclasses import dataclass

# How pytest, nextest, cargo test, node --test, rustfmt, the compiler, ruff, shellcheck and mypy name a failure.
FAILURE = re.compile(
    r"(FAILED|ERROR) \S+\.py| +(FAIL|SIG[A-Z]+|TIMEOUT) \[|test .* FAILED$| *not ok |✖ |Diff in |(error|warning)(\[\w+\])?: "
    r"| *--> |[A-Z]+\d{3} |In \S+ line \d+:|\S+:\d+: error: |\w*Error\b")
# A failed step prints its region's status, about 40 lines, after the error.
TAIL_LINES = 70
HUNG = "The job has hung."


@dataclass(frozen=True)
class Result:
    name: str
    # "passed", "failed", "skipped", "stopped", or "omitted" for lack of time.
    outcome: str
    seconds: float
    log: pathlib.Path


def duration(seconds: float) -> str:
    return f"{int(seconds) // 60}:{int(seconds) % 60:02}"


def failures(log: str) -> list[str]:
    """The lines that name failures, or the log's end if there are none. Of a job that hung, those around that moment."""
    lines = [line for line in log.splitlines() if line.strip()]
    if hung := [position for position, line in enumerate(lines) if line.startswith(HUNG)]:
        return lines[max(hung[0] - 10, 0):hung[0] + TAIL_LINES]
    return list(dict.fromkeys(line.strip()[:300] for line in lines if FAILURE.match(line))) or lines[-TAIL_LINES:]


def reasons(results: list[Result], test: str) -> list[str]:
    """Why pytest reported a test as failed, in any of the jobs that ran."""
    reported = re.compile(rf"^(?:FAILED|ERROR) {re.escape(test)} - (.{{1,300}})", re.MULTILINE)
    logs = [result.log.read_text(errors="replace") for result in results if result.outcome != "omitted"]
    return [reason for log in logs for reason in reported.findall(log)]


def summary(results: list[Result], notes: list[str], seconds: float) -> str:
    lines = ["", "== durations, in minutes; jobs overlap"]
    lines += [f"{duration(result.seconds):>7}  {result.outcome:8}{result.name}" for result in results]
    lines += ["", *notes]
    if omitted := ", ".join(result.name for result in results if result.outcome == "omitted"):
        lines.append(f"Left out for lack of time: {omitted}. `scripts/test --all --match REGEX` runs them.")
    failed = [result for result in results if result.outcome == "failed"]
    for result in failed:
        lines += ["", f"== failed: {result.name} ({result.log})", *failures(result.log.read_text(errors="replace"))]
    if failed:
        return "\n".join([*lines, "", f"Failed: {', '.join(result.name for result in failed)}. ({seconds:.0f} s)"])
    skipped = ", ".join(result.name for result in results if result.outcome == "skipped")
    exception = f" Skipped without Docker or root's rights: {skipped}." if skipped else ""
    return "\n".join([*lines, f"All tests{' that ran' if omitted else ''} passed.{exception} ({seconds:.0f} s)"])
