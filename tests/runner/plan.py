"""Turns the options of scripts/test into jobs."""

import functools
import os
import re
from dataclasses import dataclass, field, replace

import catalog
import changes

# The regions that the smoke tests of clients are divided among.
SMOKE_REGIONS = 3
# A page takes about a minute, and a job runs its pages one after another.
PAGES_PER_JOB = 20
# A file may be marked as a whole, and still have slow or long tests.
SMOKE = "smoke and not slow and not long"
BENCHMARKS = "breakwater-benchmarks"
# Cargo's options.
WORKSPACE = ("--workspace", f"--exclude={BENCHMARKS}")


@dataclass(frozen=True)
class Job:
    name: str
    # A function of `step`.
    step: str
    arguments: tuple[str, ...] = ()
    # The files, pages or folders that it runs.
    tests: tuple[str, ...] = ()
    # pytest's expression of the markers that it selects.
    markers: str = ""
    is_long: bool = False
    is_alone: bool = False


@dataclass
class Plan:
    jobs: list[Job]
    # Cargo's options for the packages whose test programs are compiled, which also lints them.
    packages: tuple[str, ...] = WORKSPACE
    notes: list[str] = field(default_factory=list)


class UnknownPart(Exception):
    pass


def short_name(test: str) -> str:
    """A page keeps its path, because many pages have the same file name."""
    return test if test.endswith(".md") else os.path.basename(test).removeprefix("test_").removesuffix(".py")


def files_job(name: str, step: str, files: list[str], markers: str = "") -> Job:
    return Job(name, step, tuple(files), tuple(files), markers)


def is_alone(test: str) -> bool:
    return "alone" in catalog.markers_of(test).of_all


def file_job(prefix: str, file: str, markers: str = "") -> Job:
    job = files_job(f"{prefix}{short_name(file)}", file.split("/")[1], [file], markers)
    return replace(job, is_long=catalog.is_long(file), is_alone=is_alone(file))


def pages_job(name: str, pages: list[str], *more: str) -> Job:
    selection = " or ".join([*more, *(f"[{page}]" for page in pages)])
    return Job(name, "manual", ("-k", selection), tuple(pages))


def client_jobs(files: list[str], is_long: bool) -> list[Job]:
    """The files of a folder share a region, except for those that take minutes or need the machine for themselves."""
    apart = [file for file in files if catalog.is_slow(file) or catalog.is_long(file) or (is_long and is_alone(file))]
    folders: dict[str, list[str]] = {}
    for file in files:
        if file not in apart:
            folders.setdefault(os.path.dirname(file).removeprefix("tests/clients/"), []).append(file)
    shared = [files_job(f"clients: {folder}", "clients", some) for folder, some in sorted(folders.items())]
    return [*(file_job("long: ", file) for file in apart), *shared]


def manual_jobs(tests: list[str], is_long: bool) -> list[Job]:
    """The first job also checks the manual's structure."""
    pages = [page for page in tests if catalog.is_runnable(page)]
    overloading = [page for page in pages if is_long and is_alone(page)]
    others = [page for page in pages if page not in overloading]
    jobs = [pages_job("manual", others[:PAGES_PER_JOB], "not work_as_written")]
    for number, start in enumerate(range(PAGES_PER_JOB, len(others), PAGES_PER_JOB), 2):
        jobs.append(pages_job(f"manual: {number}", others[start:start + PAGES_PER_JOB]))
    return jobs + ([replace(pages_job("manual: overload", overloading), is_alone=True)] if overloading else [])


def rehearsed_jobs() -> list[Job]:
    """AWS's tools mostly wait, so they run beside other jobs."""
    tools = {short_name(file): [file] for file in catalog.tests_of("terraform") if not is_alone(file)}
    jobs = [files_job(f"rehearsed: {name}", "rehearsed-clients", files) for name, files in tools.items()]
    files = [file for file in catalog.tests_of("clients") if short_name(file) in ("stack_cdk", "beanstalk_story")]
    jobs.append(Job("rehearsed: cdk and eb", "rehearsed-clients", (*files, "-k", "bootstraps or as_written"), tuple(files)))
    return [replace(job, is_long=True) for job in jobs]


def jobs_of(part: str, tests: list[str], is_long: bool) -> list[Job]:
    if not tests:
        return []
    if part == "clients":
        return client_jobs(tests, is_long)
    if part == "manual":
        return manual_jobs(tests, is_long)
    if part == "terraform":
        return [replace(file_job("", file), is_long=False) for file in tests]
    if part == "console":
        return [files_job(part, part, tests)]
    whole = Job(part, part, tests=tuple(tests), is_alone=catalog.END_TO_END[part].is_alone)
    return [*rehearsed_jobs(), whole] if part == "rehearsed" else [whole]


def jobs_without(parts: list[str], omitted: set[str], is_long: bool) -> list[Job]:
    jobs = []
    for part in parts:
        if part in catalog.END_TO_END:
            jobs += jobs_of(part, [test for test in catalog.tests_of(part) if test not in omitted], is_long)
        else:
            jobs.append(Job(part, part, WORKSPACE if part == "units" else ()))
    return jobs


@functools.cache
def long_tests() -> set[str]:
    """The files and pages of which --all has no test, except in a share."""
    tests = [*catalog.tests_of("clients"), *catalog.pages()]
    return {test for test in tests if catalog.is_slow(test) or catalog.is_long(test)}


def default_parts(is_long: bool, has_docker: bool) -> list[str]:
    omitted = {"share"}
    omitted |= {name for name, part in catalog.END_TO_END.items() if part.is_long and not is_long}
    omitted |= {name for name, part in catalog.END_TO_END.items() if part.needs_docker and not has_docker}
    return [part for part in catalog.PARTS if part not in omitted]


def smoke() -> Plan:
    files = catalog.smoke_files("clients")
    jobs = jobs_without(["format", "lints", "dependencies", "units"], set(), False)
    jobs += [files_job(f"smoke: {n + 1}", "clients", files[n::SMOKE_REGIONS], SMOKE) for n in range(SMOKE_REGIONS)]
    jobs.append(files_job("smoke: console", "console", catalog.smoke_files("console"), SMOKE))
    jobs += [Job(f"smoke: {part}", part, markers=SMOKE) for part in ("manual", "plugin", "observability")]
    return Plan(jobs)


def share_note(share: int) -> str:
    return f"Share {share} of {catalog.SHARES}: the slow tests of {', '.join(map(short_name, catalog.share(share)))}."


def slow_jobs(tests: list[str]) -> list[Job]:
    files = [test for test in tests if test.endswith(".py") and "slow" in catalog.markers_of(test).of_any]
    pages = [test for test in tests if test.endswith(".md") and catalog.is_slow(test)]
    return [*(file_job("slow: ", file, "slow") for file in files), *([pages_job("slow: manual", pages)] if pages else [])]


def everything(parts: list[str], is_long: bool, share: int, changed: list[str]) -> Plan:
    """Without --long, it has the slow tests of the share and of the changed files."""
    if is_long:
        return Plan(jobs_without(parts, set(), True))
    jobs = jobs_without(parts, long_tests(), False)
    jobs = [replace(job, markers="not slow") if job.step in catalog.PARTS_WITH_MARKERS else job for job in jobs]
    slow = dict.fromkeys([*catalog.share(share), *(file for file in changed if file in changes.all_tests())])
    return Plan(jobs + slow_jobs(list(slow)), notes=[share_note(share)])


def rest(parts: list[str], share: int, rotation: int, latest: list[str]) -> Plan:
    """What --all has besides the smoke run: first what the latest changes can affect, then the others in rotation."""
    whole, done = everything(parts, False, share, []), {job.name for job in smoke().jobs}
    jobs = [job for job in whole.jobs if job.name not in done]
    jobs = [replace(job, markers="not slow and not smoke") if job.markers == "not slow" else job for job in jobs]
    first = rotation % len(jobs)
    affected_tests = changes.impact_of(latest).tests
    return Plan(sorted(jobs[first:] + jobs[:first], key=lambda job: affected_tests.isdisjoint(job.tests)), (), whole.notes)


def named(names: list[str], is_long: bool, share: int) -> Plan:
    plan = Plan([], WORKSPACE if {"lints", "units"} & set(names) else ())
    clients, files = catalog.tests_of("clients"), set()
    for word in dict.fromkeys(names):
        # A path, as a shell completes it, names the same as the short form.
        name = short_name(word) if word.endswith(".py") else word.removeprefix("tests/clients/").rstrip("/")
        if not name:
            raise UnknownPart(repr(word))
        matches = {file for file in clients if short_name(file).startswith(name) or changes.is_in(file, f"tests/clients/{name}")}
        if name == "share":
            plan.jobs += slow_jobs(catalog.share(share))
            plan.notes.append(share_note(share))
        elif name == "smoke":
            plan.jobs += [job for job in smoke().jobs if job.markers]
        elif name in catalog.PARTS and name != "clients":
            plan.jobs += jobs_without([name], set() if is_long else long_tests(), is_long)
        elif found := set(clients) if name == "clients" else matches:
            # A file whose tests are all long must be named exactly.
            files |= {file for file in found if is_long or not catalog.is_long(file) or short_name(file) == name} or found
        else:
            raise UnknownPart(name)
    plan.jobs += client_jobs(sorted(files), is_long)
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

    too_long = set() if is_long else impact.tests & long_tests() - set(changed)
    unaffected = changes.all_tests().keys() - impact.tests
    packages = tuple(f"--package={name}" for name in sorted(impact.packages))
    jobs = jobs_without([part for part in parts if part not in ("units", "benchmarks")], unaffected | too_long, is_long)
    jobs += [Job("units", "units", packages)] if packages else []

    left_out = [f"the unit tests of {len(changes.workspace()) - len(packages)} of {len(changes.workspace())} packages"]
    postponed = sorted(map(short_name, too_long))
    for name, part in catalog.END_TO_END.items():
        tests = set(catalog.tests_of(name))
        if name not in parts and part.is_long and tests & impact.tests:
            postponed.append(name)
        elif name in parts and (count := len(tests & unaffected)):
            left_out.append(name if count == len(tests) else f"{count} of {len(tests)} files of {name}")
    notes = [
        f"Changed files: {len(changed)}. Affected services: {', '.join(sorted(impact.services)) or 'none'}.",
        f"Left out as unaffected: {', '.join(left_out)}.",
    ]
    if postponed and not is_long:
        notes.append(f"Affected, but left out without --long: {', '.join(postponed)}.")
    return Plan(jobs, packages, notes)
