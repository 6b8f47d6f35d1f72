"""Finds the packages and end-to-end tests that changed files can affect. What it can't attribute affects everything.

A package says in `[package.metadata.tests]` of its manifest what it belongs to:

- `service`: its service, and that of the packages in its folder. IAM, STS and KMS have none, because every test needs them;
- `built-on`: the services that this one calls. Dependencies between packages needn't be listed;
- `cli-commands`: the aws CLI's names of the service, if they differ from its own;
- `assembles`: it only puts other packages together, so being recompiled changes nothing else in it.
"""

import functools
import json
import os
import subprocess
from dataclasses import dataclass, field
from typing import Any

import catalog
import sources
from catalog import ROOT

# The commits of so long before the newest one count as the latest.
LATEST_S = 6 * 60 * 60


@dataclass(frozen=True)
class Package:
    name: str
    # These are folders, as are the keys of `workspace`.
    dependencies: set[str]
    test_dependencies: set[str]
    metadata: dict[str, Any]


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


def latest_files() -> list[str]:
    newest = int(output("git", "log", "-1", "--format=%ct"))
    names = output("git", "log", f"--since=@{newest - LATEST_S}", "--format=", "--name-only", "-z")
    return sorted(set(filter(None, names.split("\0"))))


@functools.cache
def workspace() -> dict[str, Package]:
    packages = {}
    for package in json.loads(output("cargo", "metadata", "--no-deps", "--format-version=1"))["packages"]:
        local = [(os.path.relpath(one["path"], ROOT), one["kind"]) for one in package["dependencies"] if "path" in one]
        folder = os.path.relpath(os.path.dirname(package["manifest_path"]), ROOT)
        packages[folder] = Package(
            package["name"], {path for path, kind in local if kind != "dev"}, {path for path, kind in local if kind == "dev"},
            (package["metadata"] or {}).get("tests", {}))
    return packages


def is_in(path: str, folder: str) -> bool:
    return f"{path}/".startswith(f"{folder}/")


@functools.cache
def service_of(path: str) -> str | None:
    owners = (package.metadata.get("service") for folder, package in workspace().items() if is_in(path, folder))
    return next(filter(None, owners), None)


def services(key: str) -> dict[str, set[str]]:
    """Returns a list of the metadata, for each service."""
    found: dict[str, set[str]] = {}
    for package in workspace().values():
        if name := package.metadata.get("service"):
            found.setdefault(name, set()).update(package.metadata.get(key, []))
    return found


def with_dependents(start: set[str], dependencies: dict[str, set[str]]) -> set[str]:
    found = set(start)
    while more := {name for name, needed in dependencies.items() if needed & found} - found:
        found |= more
    return found


@functools.cache
def all_tests() -> dict[str, set[str]]:
    """Returns the services that each end-to-end test uses."""
    by_command = {command: name for name, commands in services("cli-commands").items() for command in commands or {name}}
    found: dict[str, set[str]] = {}
    for part in catalog.END_TO_END:
        for test in catalog.tests_of(part):
            names = catalog.services_of(part, test)
            found[test] = {by_command.get(name, name) for name in names} if part == "manual" else names
    return found


def users_of(changed: set[str]) -> set[str]:
    """Returns the tests that use these services, or others that are built on them."""
    affected = with_dependents(changed, services("built-on")) | {catalog.ALL}
    return {test for test, used in all_tests().items() if used & affected}


@functools.cache
def package_of(file: str) -> str | None:
    return max((folder for folder in workspace() if is_in(file, folder)), default=None)


def add_service_code(impact: Impact, file: str) -> bool:
    """Returns False if shared code depends on the file."""
    if not (changed := package_of(file)):
        return False
    folders = with_dependents({changed}, {folder: package.dependencies for folder, package in workspace().items()})
    owners = {service_of(folder) or "" for folder in folders if not workspace()[folder].metadata.get("assembles")}
    if "" in owners:
        return False
    impact.packages |= {one.name for folder, one in workspace().items() if folder in folders or one.test_dependencies & folders}
    impact.services |= with_dependents(owners, services("built-on"))
    return True


@functools.cache
def rust_files() -> list[str]:
    return [file for file in output("git", "ls-files", "*.rs").splitlines() if (ROOT / file).exists()]


def add_test_source(impact: Impact, file: str) -> bool:
    """Returns False if no test is known to use the file."""
    users = {test for test in all_tests() if any(file in sources.files_of(one) for one in (test, sources.conftest_of(test)))}
    if is_in(file, "tests/manual"):
        users.update(catalog.pages())
    if file == "tests/coverage.md" or is_in(file, "tests/clients/support/derived"):
        users.add("tests/clients/iam/permissions/test_derived_permissions.py")
    if file == "tests/coverage.md":
        users.add("tests/clients/iam/test_iam.py")
    impact.tests |= users
    if file.endswith(".rs"):
        # Any test can depend on it, unless it is a program of the tests.
        if not (folder := package_of(file)) or not is_in(folder, "tests"):
            return False
        impact.packages.add(workspace()[folder].name)
    elif not file.endswith(".py"):
        # Some unit tests compare the manual or the coverage table with the code.
        folders = {package_of(code) for code in rust_files() if f'{file}"' in catalog.read(code)}
        impact.packages |= {workspace()[folder].name for folder in folders if folder}
    return bool(users) or is_in(file, "docs") or is_in(file, "tests/bench")


def impact_of(files: list[str]) -> Impact:
    impact = Impact()
    for file in files:
        if not (add_service_code(impact, file) if service_of(file) else add_test_source(impact, file)):
            impact.shared_file = impact.shared_file or file
    if impact.services:
        impact.tests |= users_of(impact.services)
    return impact
