"""Finds the packages and end-to-end tests that changed files can affect. What it can't attribute affects everything."""

import functools
import json
import os
import subprocess
from dataclasses import dataclass, field

import catalog
import sources
from catalog import ROOT, SERVICES


@dataclass(frozen=True)
class Package:
    name: str
    # These are folders, as are the keys of `workspace`.
    dependencies: set[str]
    test_dependencies: set[str]


@dataclass
class Impact:
    # If it is set, everything is affected.
    shared_file: str | None = None
    packages: set[str] = field(default_factory=set)
    services: set[str] = field(default_factory=set)
    tests: set[str] = field(default_factory=set)


def output(*command: str) -> str:
    return subprocess.run(command, cwd=ROOT, check=True, stdout=subprocess.PIPE, text=True).stdout


def changed_files(commit: str) -> list[str]:
    """A renamed file counts under both names."""
    tracked = output("git", "diff", "--name-only", "--no-renames", "-z", "--end-of-options", commit, "--")
    untracked = output("git", "ls-files", "--others", "--exclude-standard", "-z")
    return sorted(set(filter(None, (tracked + untracked).split("\0"))))


@functools.cache
def workspace() -> dict[str, Package]:
    packages = {}
    for package in json.loads(output("cargo", "metadata", "--no-deps", "--format-version=1"))["packages"]:
        local = [(os.path.relpath(one["path"], ROOT), one["kind"]) for one in package["dependencies"] if "path" in one]
        folder = os.path.relpath(os.path.dirname(package["manifest_path"]), ROOT)
        packages[folder] = Package(
            package["name"], {path for path, kind in local if kind != "dev"}, {path for path, kind in local if kind == "dev"})
    return packages


def is_in(path: str, folder: str) -> bool:
    return f"{path}/".startswith(f"{folder}/")


def service_of(path: str) -> str | None:
    for name, service in SERVICES.items():
        if any(is_in(path, folder) for folder in (f"cluster/services/{name}", *service.folders.split())):
            return name
    return None


def with_dependents(start: set[str], dependencies: dict[str, set[str]]) -> set[str]:
    found = set(start)
    while more := {name for name, needed in dependencies.items() if needed & found} - found:
        found |= more
    return found


@functools.cache
def all_tests() -> set[str]:
    parts = set(catalog.PARTS) - {*catalog.CHECKS, "units", "share"}
    return {test for part in parts for test in catalog.tests_of(part)}


def package_of(file: str) -> str | None:
    return max((folder for folder in workspace() if is_in(file, folder)), default=None)


def add_service_code(impact: Impact, file: str) -> bool:
    """Returns False if shared code depends on the file."""
    if not (changed := package_of(file)):
        return False
    folders = with_dependents({changed}, {folder: package.dependencies for folder, package in workspace().items()})
    owners = {service_of(folder) or "" for folder in folders if folder not in catalog.ASSEMBLING_FOLDERS}
    if "" in owners:
        return False
    impact.packages |= {one.name for folder, one in workspace().items() if folder in folders or one.test_dependencies & folders}
    impact.services |= with_dependents(owners, {name: set(service.built_on.split()) for name, service in SERVICES.items()})
    return True


def add_test_source(impact: Impact, file: str) -> bool:
    """Returns False if no test is known to use the file."""
    users = {test for test in all_tests() if file in sources.files_of(test) | sources.files_of(sources.conftest_of(test) or test)}
    if is_in(file, "tests/manual"):
        users.update(catalog.pages())
    if file == "tests/coverage.md" or is_in(file, "tests/clients/derived"):
        users.add(catalog.client_file("derived_permissions"))
    if file == "tests/coverage.md":
        users.add(catalog.client_file("iam"))
    impact.tests |= users
    if not file.endswith(".py"):
        # Some unit tests compare the manual or the coverage table with the code.
        readers = [code for code in output("git", "ls-files", "*.rs").splitlines() if (ROOT / code).exists()]
        folders = {package_of(code) for code in readers if f'{file}"' in sources.read(code)}
        impact.packages |= {workspace()[folder].name for folder in folders if folder}
    return bool(users) or is_in(file, "docs") or is_in(file, "tests/bench")


def impact_of(files: list[str]) -> Impact:
    impact = Impact()
    for file in files:
        if not (add_service_code(impact, file) if service_of(file) else add_test_source(impact, file)):
            return Impact(shared_file=file)
    if impact.services:
        words = [word for name in impact.services for word in SERVICES[name].words.split()]
        impact.tests |= {test for test in all_tests() if any(sources.mentions(test, word) for word in words)}
        impact.tests.update(catalog.ALWAYS_AFFECTED)
    return impact
