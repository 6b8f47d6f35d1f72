"""The pytest plugin. pytest loads it for every test suite, so it starts nothing and imports no boto3 until a fixture is used."""

from __future__ import annotations

import contextlib
import os
import shlex
from collections.abc import Generator, Iterator
from typing import Any

import pytest

from breakwater import AccessKey, Account, BreakwaterError, Faults, Region, Rehearsal

START_TIME = pytest.StashKey[float]()


def pytest_addoption(parser: pytest.Parser) -> None:
    group = parser.getgroup("breakwater")
    for name, value, description in (
        ("up", "OPTIONS", "options of `breakwater up` for the region that the plugin starts"),
        ("name", "NAME", "use the running region of this name"),
        ("endpoint", "URL", "use the region at this endpoint, with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"),
        ("logs", "FOLDER", "copy the logs of the region's hosts there if a test has failed"),
        ("rehearsal", "BEHAVIOURS", "switch rehearsal mode on in each new account, as with `default` or `default,names`"),
        ("scale", "S", "the scale of rehearsal mode's delays"),
        ("seed", "N", "the seed of rehearsal mode's delays"),
    ):
        group.addoption(f"--breakwater-{name}", metavar=value, help=description)
        parser.addini(f"breakwater_{name}", description)


def pytest_configure(config: pytest.Config) -> None:
    description = "switch rehearsal mode on in the test's new account, so that it fails as AWS does"
    config.addinivalue_line("markers", f"breakwater_rehearsal(*behaviours, scale, seed): {description}")


def _setting(config: pytest.Config, name: str) -> str | None:
    return config.getoption(f"breakwater_{name}") or config.getini(f"breakwater_{name}") or None


def _rehearse(request: pytest.FixtureRequest, account: Account, *behaviours: str, **options: Any) -> Rehearsal:
    """The run's scale and seed apply unless `options` has others."""
    __tracebackhide__ = True
    scale, seed = _setting(request.config, "scale"), _setting(request.config, "seed")
    defaults: dict[str, Any] = {"scale": float(scale) if scale else None, "seed": int(seed) if seed else None}
    return account.rehearsal(*behaviours, **(defaults | options))


@contextlib.contextmanager
def _new_account(request: pytest.FixtureRequest, region: Region) -> Iterator[Account]:
    """The account's deletion ends its rehearsal."""
    with region.new_account() as account:
        if marker := request.node.get_closest_marker("breakwater_rehearsal"):
            _rehearse(request, account, *marker.args, **marker.kwargs)
        elif behaviours := _setting(request.config, "rehearsal"):
            _rehearse(request, account, *behaviours.replace(",", " ").split())
        yield account


def _open_region(config: pytest.Config) -> contextlib.AbstractContextManager[Region]:
    names = ("breakwater_up", "breakwater_name", "breakwater_endpoint")
    # The command line replaces the configuration file's choice entirely.
    on_command_line = any(config.getoption(name) is not None for name in names)
    options, name, endpoint = (config.getoption(name) if on_command_line else config.getini(name) for name in names)
    if sum(map(bool, (options, name, endpoint))) > 1:
        raise BreakwaterError("Choose only one of --breakwater-up, --breakwater-name and --breakwater-endpoint.")
    if name:
        return contextlib.nullcontext(Region.named(name))
    if endpoint:
        variable = os.environ.get
        key = AccessKey(variable("AWS_ACCESS_KEY_ID", ""), variable("AWS_SECRET_ACCESS_KEY", ""), variable("AWS_SESSION_TOKEN"))
        if not key.id or not key.secret:
            raise BreakwaterError("--breakwater-endpoint needs the region's key in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.")
        region = variable("AWS_REGION") or variable("AWS_DEFAULT_REGION") or "us-east-1"
        return contextlib.nullcontext(Region.at(endpoint, key, region, ca_file=variable("AWS_CA_BUNDLE")))
    directory = config.invocation_params.dir if on_command_line else config.rootpath
    return Region.start(*shlex.split(options or ""), directory=directory)


@pytest.fixture(scope="session")
def breakwater_region(request: pytest.FixtureRequest) -> Iterator[Region]:
    """The region of this session, or of this xdist worker. Override this fixture to supply your own."""
    config = request.config
    with contextlib.ExitStack() as stack:
        try:
            region = stack.enter_context(_open_region(config))
        except BreakwaterError as error:
            raise pytest.fail.Exception(str(error), pytrace=False) from None
        yield region
        if request.session.testsfailed:
            if folder := config.getoption("breakwater_logs"):
                region.save_logs(config.invocation_params.dir / folder / os.environ.get("PYTEST_XDIST_WORKER", ""))
            elif folder := config.getini("breakwater_logs"):
                region.save_logs(config.rootpath / folder / os.environ.get("PYTEST_XDIST_WORKER", ""))


@pytest.fixture
def breakwater_account(request: pytest.FixtureRequest, breakwater_region: Region) -> Iterator[Account]:
    """A new account for this test, which `boto3.client()` and subprocesses use too."""
    with _new_account(request, breakwater_region) as account:
        yield account


@pytest.fixture(scope="module")
def module_account(request: pytest.FixtureRequest, breakwater_region: Region) -> Iterator[Account]:
    """A new account that the tests of this module share."""
    with _new_account(request, breakwater_region) as account:
        yield account


# A test suite may have fixtures of its own with the next two names, so no other fixture depends on them.
@pytest.fixture(scope="session")
def region(breakwater_region: Region) -> Region:
    """Short for `breakwater_region`."""
    return breakwater_region


@pytest.fixture
def account(breakwater_account: Account) -> Account:
    """Short for `breakwater_account`."""
    return breakwater_account


@pytest.fixture
def faults(request: pytest.FixtureRequest, breakwater_region: Region) -> Iterator[Faults]:
    """Injects faults in the account that `boto3.client()` uses at that moment. They end with the test at the latest."""
    # If the test has an account of its own, that must outlast the faults.
    if not breakwater_region.active_accounts or "breakwater_account" in request.fixturenames:
        request.getfixturevalue("breakwater_account")
    injected = Faults(lambda: breakwater_region.active_accounts[-1])
    yield injected
    injected.end_all()


@pytest.fixture
def rehearsal(request: pytest.FixtureRequest, breakwater_region: Region) -> Iterator[Rehearsal]:
    """For this test, switches rehearsal mode on in the account that `boto3.client()` uses, which may be its module's."""
    if not breakwater_region.active_accounts or "breakwater_account" in request.fixturenames:
        request.getfixturevalue("breakwater_account")
    marker = request.node.get_closest_marker("breakwater_rehearsal")
    behaviours, options = (marker.args, marker.kwargs) if marker else ((), {})
    with _rehearse(request, breakwater_region.active_accounts[-1], *behaviours, **options) as mode:
        yield mode


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item: pytest.Item, call: pytest.CallInfo[None]) -> Generator[None, Any, None]:
    report: pytest.TestReport = (yield).get_result()
    if call.when == "setup":
        item.stash[START_TIME] = call.start
    region = (getattr(item, "funcargs", None) or {}).get("breakwater_region")
    if not report.failed or not isinstance(region, Region) or region.is_removed:
        return
    section = ("Breakwater timeline", region.describe_timeline(item.stash[START_TIME]))
    # A section of the failure itself is also in JUnit's file, and outlasts --show-capture=no.
    if add_section := getattr(report.longrepr, "addsection", None):
        add_section(*section)
    else:
        report.sections.append(section)
