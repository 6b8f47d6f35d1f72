"""A pytest plugin for the markers of tests/pytest.ini: it skips long tests, and verifies what smoke tests claim to cover."""

import os
import sys
from collections.abc import Generator
from typing import Any

import pytest

# The boto3 clients and the commands that the current file has used, as the arguments of `smoke` name them.
used: set[str] = set()


def record_command(event: str, arguments: tuple[Any, ...]) -> None:
    if event == "subprocess.Popen":
        words = [str(word) for word in arguments[1]]
        if any(os.path.basename(word) == "breakwater" for word in words):
            used.update(f"breakwater {word}" for word in words)


def start_recording() -> None:
    import botocore.client

    call = botocore.client.BaseClient._make_api_call

    def recording(client: Any, *arguments: Any) -> Any:
        used.add(client.meta.service_model.service_name)
        return call(client, *arguments)

    botocore.client.BaseClient._make_api_call = recording
    sys.addaudithook(record_command)


def claims_of(item: pytest.Item) -> set[str]:
    return {claim for marker in item.iter_markers("smoke") for claim in marker.args}


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    for item in items:
        long = item.get_closest_marker("long")
        if claims_of(item) and (long or item.get_closest_marker("slow")):
            raise pytest.UsageError(f"{item.nodeid}: a test that covers a service or a command can't be slow or long")
        if long and not os.environ.get("BREAKWATER_LONG"):
            item.add_marker(pytest.mark.skip(reason="runs only with --long"))
    if any(map(claims_of, items)):
        start_recording()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item: pytest.Item) -> Generator[None, None, None]:
    yield
    if unused := claims_of(item) - used:
        pytest.fail(f"the smoke marker names what the test didn't use: {', '.join(sorted(unused))}", pytrace=False)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_teardown(item: pytest.Item, nextitem: pytest.Item | None) -> Generator[None, None, None]:
    try:
        yield
    finally:
        if nextitem is None or nextitem.path != item.path:
            used.clear()


def pytest_sessionfinish(session: pytest.Session, exitstatus: int) -> None:
    # A job of `scripts/test --rest` is empty if all its tests are smoke tests.
    if exitstatus == pytest.ExitCode.NO_TESTS_COLLECTED and session.config.option.markexpr.endswith("not smoke"):
        session.exitstatus = pytest.ExitCode.OK
