"""The program behind scripts/test, whose header describes the options. It uses only Python's standard library."""

import argparse
import os
import pathlib
import re
import shutil
import signal
import subprocess
import sys
import time

import catalog
import changes
import plan
import report
from execution import Runner, lanes
from plan import Job, Plan

# More failures than this are no accident.
RETRIES_MAX = 8
# The longest test of a share, test_runbook_story.py, prints nothing for 11 minutes on a slow machine.
SILENCE_S_MAX = 25 * 60
NEEDS_INSTANCES = re.compile(
    r"ec2|wordpress|fis|ssm|inspector|runbook|beanstalk|balancer|groups|stack|config|compliance|lambda|tests/clients$")
NEEDS_RUNTIMES = re.compile(r"lambda|function|test_events|stack|permissions|javascript|tests/clients$")
NEEDS_ENGINES = re.compile(r"rds|mysql|database|terraform|tests/clients$")


def regular_expression(text: str) -> re.Pattern[str]:
    try:
        return re.compile(text)
    except re.error as error:
        raise argparse.ArgumentTypeError(str(error)) from error


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser("scripts/test", add_help=False, allow_abbrev=False)
    parser.add_argument("parts", nargs="*", metavar="PART")
    parser.add_argument("--since", metavar="COMMIT")
    parser.add_argument("--share", type=int, choices=range(1, catalog.SHARES + 1), metavar="N")
    parser.add_argument("--match", type=regular_expression, metavar="REGEX")
    parser.add_argument("--docker", action=argparse.BooleanOptionalAction)
    for flag in "--long", "--list", "--dry-run":
        parser.add_argument(flag, action="store_true")
    options = parser.parse_intermixed_args()
    if options.since is not None and options.parts:
        parser.error("--since selects the parts itself")
    return options


def share_of_commit() -> int:
    try:
        return int(changes.output("git", "rev-parse", "HEAD"), 16) % catalog.SHARES + 1
    except (OSError, subprocess.CalledProcessError):
        # The sources aren't a repository.
        return 1


def choose(options: argparse.Namespace) -> Plan:
    share = options.share or share_of_commit()
    parts = plan.default_parts(options.long, options.docker is not False)
    if options.parts:
        return plan.named(options.parts, options.long, share)
    if options.since is not None:
        return plan.affected(parts, options.long, share, changes.changed_files(options.since))
    if is_default_run(options):
        return plan.default_run(parts, share)
    return plan.everything(parts, options.long, share, [])


def prepare(runner: Runner, chosen: Plan, is_long: bool) -> None:
    """Checks, installs and compiles. Tests start afterwards, so that the compiler doesn't starve their regions."""
    checks = [job for job in chosen.jobs if job.step in catalog.CHECKS]
    end_to_end = [job for job in chosen.jobs if job not in checks and job.step != "units"]
    programs, set_up, images = [], [], []
    if end_to_end:
        programs.append(Job("compile programs", "programs"))
        set_up.append(Job("install packages", "set-up", tuple(job.step for job in end_to_end)))
    if any(NEEDS_INSTANCES.search(argument) for job in end_to_end for argument in job.arguments):
        needs_nodejs = is_long or any(job.is_long and "beanstalk" in job.name for job in end_to_end)
        images.append(Job("build images of instances", "instance-images", ("python", "nodejs") if needs_nodejs else ("python",)))
    if any(NEEDS_ENGINES.search(word) for job in end_to_end for word in (job.step, *job.arguments)):
        images.append(Job("download database engines", "database-engines"))
    if any(NEEDS_RUNTIMES.search(word) for job in end_to_end for word in (job.step, *job.arguments)):
        images.append(Job("install runtimes of functions", "function-runtimes"))
    runner.run_until_failure(programs, checks + set_up)
    runner.run_until_failure([Job("clippy, and compile tests", "clippy", chosen.packages)] if chosen.packages else [], images)


def retry(runner: Runner, deferred: pathlib.Path) -> list[str]:
    """Runs each deferred failure once more, alone. Returns notes for the summary."""
    lines = deferred.read_text().splitlines() if deferred.exists() else []
    tests = [line.removeprefix(f"{catalog.ROOT}/") for line in dict.fromkeys(lines)]
    if len(tests) > RETRIES_MAX:
        log = runner.logs / "not-retried.log"
        log.write_text("".join(f"FAILED {test}\n" for test in tests))
        runner.results.append(report.Result(f"{len(tests)} tests, too many to retry", "failed", 0, log))
        return []
    notes = []
    for test in tests:
        # Without BREAKWATER_LONG, such a test would be skipped and seem to pass.
        is_long = plan.long_file_job(test.partition("::")[0]).is_long
        if runner.run(Job(f"retry of {test}", "without-retries", (test,), is_long), lanes()[0]):
            notes.append(f"Failed once and passed alone; make it independent of the host's speed: {test}")
            notes += [f"    {reason}" for reason in report.reasons(runner.results, test)]
    return notes


def is_default_run(options: argparse.Namespace) -> bool:
    return not (options.parts or options.long or options.share) and options.since is None


def execute(chosen: Plan, options: argparse.Namespace) -> int:
    target = pathlib.Path(os.environ.get("CARGO_TARGET_DIR", "target")).resolve()
    logs = target / "test-logs" / lanes()[0]["BREAKWATER_TEST_NAME"]
    shutil.rmtree(logs, ignore_errors=True)
    logs.mkdir(parents=True)
    os.environ["BREAKWATER_RETRIES"] = str(logs / "deferred")
    if options.long:
        os.environ["BREAKWATER_LONG"] = "1"
    runner = Runner(logs, may_skip=options.docker is None)
    for number in signal.SIGINT, signal.SIGTERM:
        signal.signal(number, runner.interrupt)
    print(f"Logs are in {logs}.")

    prepare(runner, chosen, options.long)
    if is_default_run(options):
        runner.silence_s_max = SILENCE_S_MAX
    tests = sorted((job for job in chosen.jobs if job.step not in catalog.CHECKS), key=plan.start_order)
    runner.run_all([job for job in tests if not plan.runs_alone(job, options.long)], lanes())
    runner.run_all([job for job in tests if plan.runs_alone(job, options.long)], lanes()[:1])
    notes = retry(runner, logs / "deferred")
    if runner.stopping.is_set() and not runner.has_failed():
        print("Interrupted.")
        return 130
    print(report.summary(runner.results, chosen.notes + notes, time.monotonic() - runner.started))
    return int(runner.has_failed())


def main() -> int:
    options = parse_options()
    if options.list:
        print(*catalog.PARTS, sep="\n")
        return 0
    try:
        chosen = choose(options)
    except plan.UnknownPart as error:
        print(f"no part {error}: scripts/test --list prints them", file=sys.stderr)
        return 2
    except subprocess.CalledProcessError:
        # git or cargo has printed the reason.
        return 2
    if options.match and not (chosen := plan.matching(chosen, options.match)).jobs:
        print("no job matches: --dry-run prints their names", file=sys.stderr)
        return 2
    for note in chosen.notes:
        print(note)
    if options.dry_run:
        for job in chosen.jobs:
            slow = [f"(without {len(job.deselected)} slow tests)"] if job.deselected else []
            print(f"{job.name:24}", *map(plan.short_name, job.arguments), *slow)
    return execute(chosen, options) if chosen.jobs and not options.dry_run else 0


if __name__ == "__main__":
    sys.exit(main())
