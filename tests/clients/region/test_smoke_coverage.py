"""Every service of tests/coverage.md and every command of `breakwater --help` has an end-to-end test in scripts/test.

A test names what it covers in its `smoke` marker. tests/plugins/markers.py fails it if it doesn't use what it names.
"""

import re
import subprocess
import sys

import pytest
from derived import coverage_table
from own_region import BREAKWATER, HERE

sys.path.append(str(HERE / "tests/runner"))
import catalog

pytestmark = [pytest.mark.smoke, pytest.mark.uses("all")]


def services():
    return {row.client for rows in coverage_table.read().values() for row in rows}


def commands():
    text = subprocess.run([BREAKWATER, "--help"], check=True, capture_output=True, text=True).stdout
    return {f"breakwater {name}" for name in re.findall(r"^  ([a-z][a-z-]*)  ", text, re.MULTILINE) if name != "help"}


def test_every_service_and_command_has_a_smoke_test():
    expected = services() | commands()
    assert {"sqs", "breakwater up"} <= expected
    files = [file for part in catalog.PARTS_WITH_MARKERS for file in catalog.smoke_files(part)]
    covered = {name for file in files for name in catalog.markers_of(file).of_any.get("smoke", [])}
    assert not expected - covered, f"no smoke test covers {', '.join(sorted(expected - covered))}"
    assert not covered - expected, f"smoke markers name what doesn't exist: {', '.join(sorted(covered - expected))}"
