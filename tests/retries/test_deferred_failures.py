"""Which failures are deferred for a second run."""

import os
import pathlib
import subprocess
import sys

import pytest

SLOW = "def test_slow():\n    assert False, 'never: a table'\n"


def run(folder, source):
    (folder / "test_sample.py").write_text("import pytest\n" + source)
    deferred = folder / "deferred"
    deferred.touch()
    environment = {**os.environ, "BREAKWATER_RETRIES": str(deferred), "PYTHONPATH": str(pathlib.Path(__file__).parent)}
    command = [sys.executable, "-m", "pytest", "-p", "deferred_failures", "-p", "no:cacheprovider", str(folder)]
    command.append("--continue-on-collection-errors")
    status = subprocess.run(command, env=environment, cwd=folder, capture_output=True).returncode
    return status, deferred.read_text().splitlines()


def test_an_ordinary_failure_is_deferred(tmp_path):
    assert run(tmp_path, SLOW + "def test_fine():\n    pass\n") == (0, [f"{tmp_path}/test_sample.py::test_slow"])


@pytest.mark.parametrize("other", [
    "@pytest.mark.no_retry\ndef test_marked():\n    assert False\n",
    "def test_no_write_is_lost():\n    assert False\n",
    "def test_reading():\n    assert 'OK' == 'AccessDenied'\n",
    "def test_broken(:\n",
], ids=["marker", "name", "source", "collection"])
def test_one_failure_that_must_not_be_retried_fails_the_session(tmp_path, other):
    status, deferred = run(tmp_path, SLOW + other)
    assert status != 0 and deferred == []


def test_a_file_that_cannot_be_imported_fails_the_session_beside_a_deferred_failure(tmp_path):
    (tmp_path / "test_other.py").write_text("import missing_module\n")
    assert run(tmp_path, SLOW) == (1, [])
