"""A pytest plugin that defers failures which may be due to a slow host: `scripts/test` runs each such test again, alone.

If every failure of a session may be retried, the tests' ids are appended to the file that BREAKWATER_RETRIES names, and the
session succeeds. A check of lost writes, histories or permissions is never retried: its failure may be rare and still real.
"""

import fnmatch
import inspect
import os
import pathlib
import re
from collections.abc import Generator

import pytest

LINES = (pathlib.Path(__file__).parent / "never_retried").read_text().splitlines()
NEVER_RETRIED = [line for line in LINES if line and not line.startswith("#")]
# A test that expects a denial, or that met one, checks permissions whatever it is called.
DENIAL = re.compile(r"denied|AuthorizationError|NotAuthorized|Unauthorized|NOPERM|NOAUTH|\b403\b", re.IGNORECASE)

retryable: dict[str, bool] = {}


def may_retry(item: pytest.Item, test_id: str, failure: str) -> bool:
    if item.get_closest_marker("no_retry") or any(fnmatch.fnmatchcase(test_id, pattern) for pattern in NEVER_RETRIED):
        return False
    return isinstance(item, pytest.Function) and not DENIAL.search(inspect.getsource(item.function) + failure)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(
    item: pytest.Item, call: pytest.CallInfo[None]
) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    if report.failed:
        # A node id is relative to pytest's root directory, which depends on the arguments.
        test_id = f"{item.path}::{item.nodeid.partition('::')[2]}"
        failure = call.excinfo.exconly() if call.excinfo else ""
        retryable[test_id] = retryable.get(test_id, True) and may_retry(item, test_id, failure)
    return report


def pytest_collectreport(report: pytest.CollectReport) -> None:
    if report.failed:
        retryable[report.nodeid] = False


def pytest_sessionfinish(session: pytest.Session, exitstatus: int) -> None:
    path = os.environ.get("BREAKWATER_RETRIES")
    if path and exitstatus == pytest.ExitCode.TESTS_FAILED and retryable and all(retryable.values()):
        with open(path, "a", encoding="utf-8") as file:
            file.write("".join(f"{test_id}\n" for test_id in retryable))
        session.exitstatus = pytest.ExitCode.OK
