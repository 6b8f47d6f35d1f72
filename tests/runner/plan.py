"""Turns the options of scripts/test into jobs."""

import math
import os
import re
from dataclasses import dataclass, field, replace

import catalog
import changes

# CI has 90 minutes. On a slow machine, a job of a share takes up to 15, and the containers take 9 after it.
SHARE_START_S_MAX = 60 * 60
# A page takes about a minute, and a job runs its pages one after another.
PAGES_PER_JOB = 20


@dataclass(frozen=True)
class Job:
    name: str
    # A function of `step`.
    step: str
    arguments: tuple[str, ...] = ()
    is_long: bool = False
    # The slow tests of its files that it leaves out.
    deselected: tuple[str, ...] = ()
    # The job is left out if the run has taken longer than this when its turn comes.
    start_s_max: float = math.inf


@dataclass
class Plan:
    jobs: list[Job]
    # Cargo's options for the packages whose test programs are compiled, which also lints them.
    packages: tuple[str, ...] = ("--workspace",)
    notes: list[str] = field(default_factory=list)


class UnknownPart(Exception):
    pass


def start_order(job: Job) -> tuple[bool, bool]:
    """The longest jobs start first, so that no lane is busy long after the others. Those that may be left out come last."""
    return job.start_s_max < math.inf, job.name not in catalog.SLOW_JOBS and not job.name.startswith(("long: ", "manual: "))


def runs_alone(job: Job, is_long: bool) -> bool:
    overloads = (is_long or job.step == "terraform") and any(file in catalog.OVERLOADING_FILES for file in job.arguments)
    return overloads or (is_long and job.name == "manual: overload") or job.step in catalog.EXCLUSIVE_PARTS


def short_name(test: str) -> str:
    """A page keeps its path, because many pages have the same file name."""
    return test if test.endswith(".md") else os.path.basename(test).removeprefix("test_").removesuffix(".py")


def long_file_job(file: str) -> Job:
    return Job(f"long: {short_name(file)}", "clients", (file,), short_name(file) in catalog.LONG_ONLY_FILES)


def rehearsed_jobs() -> list[Job]:
    """AWS's tools mostly wait, so they run beside other jobs. Only the last job runs alone."""
    tools: dict[str, tuple[str, ...]] = {short_name(file): (file,) for file in catalog.tests_of("terraform")}
    del tools["terraform_overload"]
    tools["cdk and eb"] = (*map(catalog.client_file, ("stack_cdk", "beanstalk_story")), "-k", "bootstraps or as_written")
    jobs = [Job(f"rehearsed: {name}", "rehearsed-clients", arguments, is_long=True) for name, arguments in tools.items()]
    return [*jobs, Job("rehearsed", "rehearsed")]


def manual_jobs(tests: list[str]) -> list[Job]:
    """The first job also checks the manual's structure."""
    pages = [page for page in tests if catalog.is_runnable(page)]
    overloading = [f"[{page}]" for page in pages if page in catalog.OVERLOADING_PAGES]
    others = [f"[{page}]" for page in pages if page not in catalog.OVERLOADING_PAGES]
    selections = {"manual": ["not work_as_written", *others[:PAGES_PER_JOB]]}
    for number, start in enumerate(range(PAGES_PER_JOB, len(others), PAGES_PER_JOB), 2):
        selections[f"manual: {number}"] = others[start:start + PAGES_PER_JOB]
    selections["manual: overload"] = overloading
    return [Job(name, "manual", ("-k", " or ".join(selected))) for name, selected in selections.items() if selected]


def jobs_of(part: str, tests: list[str]) -> list[Job]:
    if not tests:
        return []
    if part == "clients":
        long_files = set(tests) & set(catalog.long_tests())
        groups: dict[str, list[str]] = {group: [] for group in catalog.CLIENT_GROUPS}
        for file in sorted(set(tests) - long_files):
            groups[catalog.group_of(file)].append(file)
        grouped = [Job(f"clients: {group}", part, tuple(files)) for group, files in groups.items() if files]
        return [*map(long_file_job, sorted(long_files)), *grouped]
    if part == "manual":
        return manual_jobs(tests)
    if part == "terraform":
        return [Job(short_name(file), part, (file,)) for file in tests]
    if part == "rehearsed":
        return rehearsed_jobs()
    if part == "units":
        return [Job(part, part, ("--workspace",))]
    return [Job(part, part, tuple(test for test in tests if test.endswith(".py")))]


def jobs_without(parts: list[str], omitted: set[str]) -> list[Job]:
    return [job for part in parts for job in jobs_of(part, [test for test in catalog.tests_of(part) if test not in omitted])]


def default_parts(is_long: bool, has_docker: bool) -> list[str]:
    omitted = {"share", *(() if is_long else catalog.LONG_PARTS), *(() if has_docker else catalog.DOCKER_PARTS)}
    return [part for part in catalog.PARTS if part not in omitted]


def share_note(share: int | None) -> str:
    if share is None:
        return "No share of the long and slow tests."
    files = ", ".join(map(short_name, catalog.share(share)))
    return f"Share {share} of {catalog.SHARES}: {len(catalog.slow_share(share))} slow tests, {files}."


def without_slow_tests(jobs: list[Job], share: int | None, changed: list[str]) -> list[Job]:
    """The slow tests of the share and of changed files stay."""
    selected = catalog.slow_share(share) if share else []
    omitted = [test for test in catalog.slow_tests() if test not in selected and catalog.file_of(test) not in changed]
    return [replace(job, deselected=tuple(test for test in omitted if catalog.file_of(test) in job.arguments)) for job in jobs]


def everything(parts: list[str], is_long: bool, share: int | None, changed: list[str]) -> Plan:
    if is_long:
        return Plan(jobs_without(parts, set()))
    jobs = jobs_without(parts, set(catalog.long_tests()) - {*(catalog.share(share) if share else ()), *changed})
    return Plan(without_slow_tests(jobs, share, changed), notes=[share_note(share)])


def slow_jobs(share: int) -> list[Job]:
    """Runs only the share's slow tests."""
    tests = [f"tests/{test}" for test in catalog.slow_share(share)]
    by_part = {part: tuple(test for test in tests if test.startswith(f"tests/{part}/")) for part in ("clients", "console")}
    return [Job(f"slow: {part}", part, selected) for part, selected in by_part.items() if selected]


def share_jobs(share: int) -> list[Job]:
    files = [test for test in catalog.share(share) if test.endswith(".py")]
    pages = " or ".join(f"[{test}]" for test in catalog.share(share) if test not in files)
    return [*map(long_file_job, files), Job("long: manual", "manual", ("-k", pages)), *slow_jobs(share)]


def default_run(parts: list[str], share: int) -> Plan:
    """Runs as much of the share as fits into CI's time."""
    optional = [replace(job, start_s_max=SHARE_START_S_MAX) for job in share_jobs(share)]
    return Plan(everything(parts, False, None, []).jobs + optional, notes=[share_note(share)])


def named(names: list[str], is_long: bool, share: int) -> Plan:
    plan = Plan([], ("--workspace",) if {"lints", "units"} & set(names) else ())
    for name in dict.fromkeys(names):
        if name == "share":
            plan.jobs += share_jobs(share)
            plan.notes.append(share_note(share))
        elif name == "clients":
            plan.jobs.append(Job(name, name, ("tests/clients",)))
        elif name in catalog.PARTS:
            plan.jobs += jobs_without([name], set() if is_long else set(catalog.long_tests()))
        elif name in catalog.LONG_ONLY_FILES:
            plan.jobs.append(long_file_job(catalog.client_file(name)))
        elif files := [file for file in catalog.tests_of("clients") if short_name(file).startswith(name)]:
            plan.jobs.append(Job(name, "clients", tuple(files)))
        else:
            raise UnknownPart(name)
    return plan


def matching(plan: Plan, pattern: re.Pattern[str]) -> Plan:
    """Keeps the jobs whose names match, so that a long run can be divided, or a failed job repeated."""
    jobs = [job for job in plan.jobs if pattern.search(job.name)]
    packages = plan.packages if any(job.step in ("lints", "units") for job in jobs) else ()
    return Plan(jobs, packages, [*plan.notes, f"{len(jobs)} of {len(plan.jobs)} jobs match."])


def affected(parts: list[str], is_long: bool, share: int, changed: list[str]) -> Plan:
    if not changed:
        return Plan([], (), ["Nothing has changed, so everything is left out."])
    impact = changes.impact_of(changed)
    if impact.shared_file:
        plan = everything(parts, is_long, share, changed)
        plan.notes.insert(0, f"Everything runs, because {impact.shared_file} can affect any test.")
        return plan

    too_long = set() if is_long else impact.tests & set(catalog.long_tests()) - set(changed)
    unaffected = changes.all_tests() - impact.tests
    packages = tuple(f"--package={name}" for name in sorted(impact.packages))
    jobs = jobs_without([part for part in parts if part != "units"], unaffected | too_long)
    jobs += [Job("units", "units", packages)] if packages else []

    left_out = [f"the unit tests of {len(changes.workspace()) - len(packages)} of {len(changes.workspace())} packages"]
    postponed = sorted(map(short_name, too_long))
    for part in catalog.PARTS:
        tests = set(catalog.tests_of(part))
        if part not in parts and part in catalog.LONG_PARTS and tests & impact.tests:
            postponed.append(part)
        elif part in parts and (count := len(tests & unaffected)):
            left_out.append(part if count == len(tests) else f"{count} of {len(tests)} files of {part}")
    notes = [
        f"Changed files: {len(changed)}. Affected services: {', '.join(sorted(impact.services)) or 'none'}.",
        f"Left out as unaffected: {', '.join(left_out)}.",
    ]
    if postponed and not is_long:
        notes.append(f"Affected, but left out without --long: {', '.join(postponed)}.")
    return Plan(jobs, packages, notes)
