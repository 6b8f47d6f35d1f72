"""What the markers do to a test."""

import os
import pathlib
import subprocess
import sys

import pytest

SETTINGS = pathlib.Path(__file__).parents[1] / "pytest.ini"


def run(folder, source, *options, **variables):
    (folder / "test_sample.py").write_text("import subprocess\nimport pytest\n" + source)
    (folder / "breakwater").symlink_to("/bin/true")
    environment = {name: value for name, value in os.environ.items() if name not in ("BREAKWATER_LONG", "PYTEST_ADDOPTS")}
    command = [sys.executable, "-m", "pytest", "-c", SETTINGS, "-p", "no:cacheprovider", *options, folder]
    return subprocess.run(command, env=environment | variables, cwd=folder, capture_output=True, text=True)


@pytest.mark.parametrize(("variables", "result"), [({}, "1 skipped"), ({"BREAKWATER_LONG": "1"}, "1 passed")])
def test_a_long_test_runs_only_on_request(tmp_path, variables, result):
    assert result in run(tmp_path, "@pytest.mark.long\ndef test_it():\n    pass\n", **variables).stdout


def test_a_smoke_test_must_use_what_it_names(tmp_path):
    marker = "@pytest.mark.smoke('sqs', 'breakwater up', 'breakwater down')\n"
    done = run(tmp_path, marker + "def test_it():\n    subprocess.run(['./breakwater', 'up'])\n")
    assert done.returncode == 1 and "didn't use: breakwater down, sqs\n" in done.stdout


def test_a_smoke_test_is_never_left_out_as_long(tmp_path):
    done = run(tmp_path, "pytestmark = pytest.mark.long\n@pytest.mark.smoke('sqs')\ndef test_it():\n    pass\n")
    assert done.returncode != 0 and "can't be slow or long" in done.stderr


@pytest.mark.parametrize(("expression", "status"), [("not slow and not smoke", 0), ("slow", 5)])
def test_only_the_rest_of_a_run_may_be_empty(tmp_path, expression, status):
    assert run(tmp_path, "@pytest.mark.smoke\ndef test_it():\n    pass\n", "-m", expression).returncode == status
