"""The program behind scripts/test, whose header describes the options. It uses only Python's standard library."""

import argparse
import math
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
# Of a budget, so much is left for stopping the jobs that overrun.
CLEANUP_S = 90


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
    parser.add_argument("--budget", type=int, default=math.inf, metavar="MINUTES")
    for flag in "--all", "--rest", "--long", "--list", "--dry-run":
        parser.add_argument(flag, action="store_true")
    options = parser.parse_intermixed_args()
    if bool(options.parts) + (options.since is not None) + options.all + options.rest > 1:
        parser.error("give only one of PART, --since, --all and --rest")
    if options.rest and options.long:
        parser.error("--rest is a part of --all, and not of --long")
    return options


def commit_number() -> int:
    """It selects the share and the rotation."""
    try:
        return int(changes.output("git", "rev-parse", "HEAD"), 16)
    except (OSError, subprocess.CalledProcessError):
        # The sources aren't a repository.
        return 0


def is_smoke_run(options: argparse.Namespace) -> bool:
    """--share and --docker are about jobs of --all, so they imply it."""
    selections = options.parts, options.all, options.rest, options.long, options.share, options.docker
    return not any(selections) and options.since is None


def choose(options: argparse.Namespace) -> Plan:
    if is_smoke_run(options):
        return plan.smoke()
    rotation, share = divmod(commit_number(), catalog.SHARES)
    share = options.share or share + 1
    parts = plan.default_parts(options.long, options.docker is not False)
    if options.parts:
        return plan.named(options.parts, options.long, share)
    if options.since is not None:
        return plan.affected(parts, options.long, share, changes.changed_files(options.since))
    if options.rest:
        return plan.rest(parts, share, rotation, changes.latest_files())
    return plan.everything(parts, options.long, share, [])


def downloads(jobs: list[Job], is_long: bool) -> list[Job]:
    """What takes minutes the first time, which no test should wait for."""

    def users_of(service: str) -> list[Job]:
        return [job for job in jobs if not changes.users_of({service}).isdisjoint(job.tests)]

    needed = []
    if users_of("ec2"):
        beanstalk = users_of("elasticbeanstalk")
        platforms = ["python"] * bool(beanstalk) + ["nodejs"] * any(is_long or job.is_long for job in beanstalk)
        needed.append(Job("build images of instances", "instance-images", tuple(platforms)))
    # Smoke tests use the system's engines, and one runtime.
    if any(job.markers != plan.SMOKE for job in users_of("rds")):
        needed.append(Job("download database engines", "database-engines"))
    if users := users_of("lambda"):
        more = ("all",) if any(job.markers != plan.SMOKE for job in users) else ()
        needed.append(Job("install runtimes of functions", "function-runtimes", more))
    return needed


def prepare(runner: Runner, chosen: Plan, is_long: bool) -> None:
    """Checks, installs and compiles. Tests start afterwards, so that the compiler doesn't starve their regions."""
    checks = [job for job in chosen.jobs if job.step in catalog.CHECKS]
    end_to_end = [job for job in chosen.jobs if job.step not in (*catalog.CHECKS, *catalog.CARGO_PARTS)]
    steps = sorted({job.step for job in end_to_end} | {"all" for job in end_to_end if job.markers != plan.SMOKE})
    programs = [Job("compile programs", "programs", tuple(steps))] if steps else []
    set_up = [Job("install packages", "set-up", tuple(steps))] if steps else []
    test_programs = [Job("clippy, and compile tests", "clippy", chosen.packages)] if chosen.packages else []
    runner.run_until_failure(programs)
    # Installations mostly wait for the network.
    runner.run_until_failure(test_programs, checks, set_up + downloads(end_to_end, is_long))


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
        is_long = catalog.is_long(test.partition("::")[0])
        if runner.run(Job(f"retry of {test}", "without-retries", (test,), is_long=is_long), lanes()[0]):
            notes.append(f"Failed once and passed alone; make it independent of the host's speed: {test}")
            notes += [f"    {reason}" for reason in report.reasons(runner.results, test)]
    return notes


def execute(chosen: Plan, options: argparse.Namespace) -> int:
    target = pathlib.Path(os.environ.get("CARGO_TARGET_DIR", "target")).resolve()
    logs = target / "test-logs" / lanes()[0]["BREAKWATER_TEST_NAME"]
    shutil.rmtree(logs, ignore_errors=True)
    logs.mkdir(parents=True)
    os.environ["BREAKWATER_RETRIES"] = str(logs / "deferred")
    if options.long:
        os.environ["BREAKWATER_LONG"] = "1"
    runner = Runner(logs, logs.with_name("durations.json"), may_skip=options.docker is None)
    runner.deadline = runner.started + options.budget * 60 - CLEANUP_S
    for number in signal.SIGINT, signal.SIGTERM, signal.SIGHUP:
        signal.signal(number, runner.interrupt)
    print(f"Logs are in {logs}.")

    prepare(runner, chosen, options.long)
    if not (options.long or options.parts):
        runner.silence_s_max = SILENCE_S_MAX
    tests = [job for job in chosen.jobs if job.step not in catalog.CHECKS]
    if not options.rest:
        # The longest jobs start first, so that no lane is busy long after the others.
        tests.sort(key=lambda job: (job.is_alone, -runner.estimate_s(job)))
    runner.run_all(tests, lanes())
    runner.save_durations()
    # A failure isn't left undecided for lack of time.
    runner.deadline = math.inf
    notes = retry(runner, logs / "deferred")
    if runner.stopping.is_set() and not runner.has_failed():
        print("Interrupted.")
        return 130
    print(report.summary(runner.results, chosen.notes + notes, time.monotonic() - runner.started))
    return int(runner.has_failed())


def main() -> int:
    options = parse_options()
    if options.list:
        folders = {os.path.dirname(file).removeprefix("tests/clients/") for file in catalog.tests_of("clients")}
        print(*catalog.PARTS, "smoke", *sorted(folders), sep="\n")
        return 0
    try:
        chosen = choose(options)
    except plan.UnknownPart as error:
        print(f"no part {error}: scripts/test --list prints them", file=sys.stderr)
        return 2
    except KeyboardInterrupt:
        return 130
    except subprocess.CalledProcessError:
        # git or cargo has printed the reason.
        return 2
    if options.match and not (chosen := plan.matching(chosen, options.match)).jobs:
        print("no job of this run matches: --dry-run without --match prints their names, and --all has more", file=sys.stderr)
        return 2
    for note in chosen.notes:
        print(note)
    if options.dry_run:
        for job in chosen.jobs:
            markers = [f"({job.markers})"] if job.markers else []
            markers += ["(alone)"] if job.is_alone else []
            print(f"{job.name:30}", *map(plan.short_name, job.tests if job.step == "manual" else job.arguments), *markers)
    return execute(chosen, options) if chosen.jobs and not options.dry_run else 0


if __name__ == "__main__":
    sys.exit(main())
