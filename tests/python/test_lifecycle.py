"""Runs pytest with the plugin, which starts and removes its regions."""

import os
import pathlib
import signal
import subprocess
import sys

import pages
import pytest
from breakwater import wait_for

GUIDE = pathlib.Path(__file__).parents[2] / "docs/guides/ci.md"
UP = f"--breakwater-up=--port-offset {os.environ.get('BREAKWATER_PLUGIN_OFFSET', '3000')}"

# It records the folder of each region.
CONFTEST = """
import pathlib, pytest

@pytest.fixture(scope="session", autouse=True)
def record(region, worker_id):
    pathlib.Path(f"{worker_id}.part").write_text(str(region.folder.parent))
    pathlib.Path(f"{worker_id}.part").rename(f"{worker_id}.region")
"""


def region_folders(pytester):
    return {pathlib.Path(file.read_text()) for file in pytester.path.glob("*.region")}


def processes_in(folder):
    return subprocess.run(["pgrep", "-af", f"{folder}/"], capture_output=True, text=True).stdout


def test_other_suites_get_no_region_and_no_boto3(pytester, monkeypatch):
    monkeypatch.setenv("BREAKWATER_BIN", "/nonexistent")
    pytester.makepyfile("""
        import sys, pytest

        @pytest.fixture
        def account():
            return "savings"

        def test_own_fixture(account):
            assert account == "savings" and "botocore" not in sys.modules
    """)
    pytester.runpytest_subprocess().assert_outcomes(passed=1)


def test_a_region_that_cannot_start_says_why(pytester):
    pytester.makepyfile("def test_nothing(account): pass")
    result = pytester.runpytest_subprocess(f"{UP} --no-such-option")
    result.assert_outcomes(errors=1)
    result.stdout.fnmatch_lines(["`breakwater up` failed:", "*unexpected argument '--no-such-option'*"])


def test_two_workers_run_the_guide_and_a_failure_shows_the_timeline(pytester, monkeypatch):
    # This is too long for the paths of a region's sockets.
    monkeypatch.setenv("TMPDIR", str(pytester.mkdir("temporary" * 9)))
    pytester.makeconftest(CONFTEST)
    for block in pages.blocks(GUIDE.read_text()):
        if name := pages.FILE_NAME.match(block.text):
            (pytester.path / name[1]).write_text(block.text)
    pytester.makepyfile(test_failure="""
        def test_failure(faults):
            with faults.pause("dax-node-b1"):
                raise ValueError("planted")
    """)
    result = pytester.runpytest_subprocess(UP, "-n", "2", "--breakwater-logs=logs", "--show-capture=no")
    result.assert_outcomes(passed=2, failed=1)
    result.stdout.fnmatch_lines(["E*ValueError: planted", "*- Breakwater timeline -*", "* s  *dax-node-b1*"])
    folders = region_folders(pytester)
    assert len(folders) == 2
    assert [(folder.exists(), processes_in(folder)) for folder in folders] == [(False, "")] * 2
    assert list(pytester.path.glob("logs/gw?/dax-node-b1/*"))
    # pytester has made its folder the home.
    assert not (pytester.path / ".aws").exists()




@pytest.mark.parametrize("number", [signal.SIGKILL, pytest.param(signal.SIGINT, marks=pytest.mark.long)])
def test_the_region_is_removed_after_a_signal(pytester, number):
    pytester.makeconftest(CONFTEST)
    pytester.makepyfile("""
        import pathlib, time

        def test_forever(faults):
            with faults.pause("dax-node-a1"):
                pathlib.Path("paused").touch()
                time.sleep(600)
    """)
    # A shell's background job inherits an ignored SIGINT.
    command = ["env", "--default-signal=INT", sys.executable, "-m", "pytest", UP]
    with subprocess.Popen(command, start_new_session=True) as run:
        try:
            wait_for(lambda: (pytester.path / "paused").exists() or run.poll() is not None, timeout=300)
            [folder] = region_folders(pytester)
            assert processes_in(folder)
        finally:
            os.killpg(run.pid, number)
    wait_for(lambda: not folder.exists())
    wait_for(lambda: processes_in(folder), "".__eq__)


@pytest.mark.long
def test_the_region_is_removed_if_pytest_is_killed_during_an_init_hook(pytester):
    hook = f'cd "{pytester.path}"\necho "$$ $BREAKWATER_ROOT" >part\nmv part hooked\nexec sleep 600\n'
    (pytester.mkdir("hooks") / "wait.sh").write_text(hook)
    pytester.makepyfile("def test_nothing(region): pass")
    with subprocess.Popen([sys.executable, "-m", "pytest", f"{UP} --init hooks"]) as run:
        try:
            wait_for(lambda: (pytester.path / "hooked").exists() or run.poll() is not None, timeout=300)
            pid, folder = map(pathlib.Path, (pytester.path / "hooked").read_text().split())
            assert processes_in(folder)
        finally:
            run.kill()
    wait_for(lambda: not folder.exists())
    wait_for(lambda: processes_in(folder), "".__eq__)
    wait_for(lambda: not ("/proc" / pid).exists())
