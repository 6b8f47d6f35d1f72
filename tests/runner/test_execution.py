"""How jobs run, and what the last lines say about them."""

import itertools
import os
import pathlib
import signal
import subprocess
import sys
import threading
import time

import execution
import main
import pytest
import report
from plan import Job


@pytest.fixture
def runner(tmp_path, monkeypatch):
    """Each job's argument is a shell command."""
    step = tmp_path / "step"
    step.write_text(f'#!/bin/sh\ncd "{tmp_path}"\neval "$2"\n')
    step.chmod(0o755)
    monkeypatch.setattr(execution, "STEP", step)
    return execution.Runner(tmp_path, tmp_path / "durations.json", may_skip=True)


def job(name, command, **more):
    return Job(name, name, (command,), **more)


def expecting(runner, seconds, expected):
    runner.durations[execution.key_of(expected)] = seconds
    return expected


def run_until_began(runner, started):
    """The budget ends when the job has opened the pipe `began` and closed it again. Returns the job's outcome."""
    os.mkfifo(runner.logs / "began")
    running = threading.Thread(target=runner.run_all, args=([started], [{}]))
    running.start()
    try:
        subprocess.run(["cat", runner.logs / "began"], check=True, timeout=60)
    finally:
        runner.deadline = 0
        running.join()
    return outcomes(runner)[started.name]


def is_running(file):
    return pathlib.Path("/proc", file.read_text().strip()).exists()


def outcomes(runner):
    return {result.name: result.outcome for result in runner.results}


def test_jobs_go_on_after_a_failure_and_the_summary_names_each_one(runner):
    many = job("many", "seq -f 'FAILED test_a.py::test_%g' 100; seq 1000; exit 1")
    runner.run_all([many, job("script", "echo a row is missing; exit 3"), job("containers", "exit 3"), job("last", "true")], [{}])
    assert outcomes(runner) == {"many": "failed", "script": "failed", "containers": "skipped", "last": "passed"}
    lines = report.summary(runner.results, [], 0).splitlines()
    assert {"a row is missing", *(f"FAILED test_a.py::test_{number + 1}" for number in range(100))} <= set(lines)
    assert lines[-1] == "Failed: many, script. (0 s)"


def test_a_job_whose_turn_comes_too_late_is_named_and_not_run(runner):
    runner.deadline = time.monotonic() + 1000
    runner.run_all([expecting(runner, 1001, job("late", "exit 1")), job("timely", "true")], [{}])
    assert outcomes(runner) == {"late": "omitted", "timely": "passed"}
    assert "Left out for lack of time: late." in report.summary(runner.results, [], 0)


def test_a_job_that_runs_alone_keeps_its_time_from_later_jobs(runner):
    runner.deadline = time.monotonic() + 1000
    jobs = [job("earlier", "true"), job("alone", "true", is_alone=True), job("later", "true"), job("short", "true")]
    runner.run_all([*jobs[:3], expecting(runner, 10, jobs[3])], [{}])
    assert [result.name for result in runner.results if result.outcome == "passed"] == ["earlier", "short", "alone"]


@pytest.mark.parametrize(("before", "outcome"), [
    ("printf ..s.", "omitted"), ("trap 'echo failed: interrupted' INT", "omitted"),
    ("printf ..F.", "failed"), ("echo 'not ok 1'", "failed"), ("echo 'failed; logs are kept'", "failed"),
    ("trap 'echo ERROR test_a.py' INT", "failed"),
])
def test_a_job_that_overruns_the_budget_is_stopped_and_hides_no_failure(runner, before, outcome):
    assert run_until_began(runner, job("long", f"{before}; sh -c ': >began; exec sleep 600'")) == outcome


def test_a_job_that_overruns_by_far_has_hung(runner):
    stuck = expecting(runner, -execution.OVERRUN_S_MAX, job("stuck", ": >began; exec sleep 600"))
    assert run_until_began(runner, stuck) == "failed"


def test_without_time_for_a_preparation_every_test_is_left_out(runner):
    runner.deadline = time.monotonic() + 100
    runner.run_until_failure([job("set-up", "true")])
    runner.run_all([expecting(runner, 1, job("test", "true"))], [{}])
    assert outcomes(runner) == {"set-up": "omitted", "test": "omitted"}


def test_the_next_run_knows_how_long_a_job_took(runner, tmp_path):
    runner.run_all([job("quick", "true"), job("failing", "false")], [{}])
    runner.save_durations()
    later = execution.Runner(tmp_path, runner.durations_file, may_skip=True)
    assert later.estimate_s(job("quick", "true")) < later.estimate_s(job("failing", "false")) == execution.ESTIMATE_S


def test_no_process_outlives_its_job(runner, tmp_path, monkeypatch):
    monkeypatch.setenv("BREAKWATER_CLEANUP_TIMEOUT", "0.5")
    detached = "setsid -f sh -c \"trap '' TERM; echo \\$\\$ >pid; exec sleep 600\"; until [ -s pid ]; do sleep 0.1; done"
    runner.run_all([job("leaking", detached)], [{}])
    assert outcomes(runner) == {"leaking": "passed"} and not is_running(tmp_path / "pid")


@pytest.mark.parametrize("send", [os.kill, os.killpg])
def test_an_interrupted_run_prints_no_traceback_and_leaves_no_process(tmp_path, send):
    step = tmp_path / "step"
    sleeper = f"import time; open('{tmp_path}/began', 'w').close(); time.sleep(600)"
    step.write_text(f"#!/bin/sh\nsetsid sleep 600 &\necho $! >{tmp_path}/pid\nexec {sys.executable} -c \"{sleeper}\"\n")
    step.chmod(0o755)
    os.mkfifo(tmp_path / "began")
    program = f"import execution, main; execution.STEP = '{step}'; exit(main.main())"
    with subprocess.Popen(
        [sys.executable, "-c", program, "format"], cwd=pathlib.Path(__file__).parent, start_new_session=True, text=True,
        env=os.environ | {"CARGO_TARGET_DIR": str(tmp_path)}, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
    ) as run:
        subprocess.run(["cat", tmp_path / "began"], check=True, timeout=60)
        send(run.pid, signal.SIGINT)
        output = run.communicate(timeout=60)[0]
    assert (run.returncode, output.splitlines()[-1]) == (130, "Interrupted.") and "Traceback" not in output
    assert not is_running(tmp_path / "pid")


@pytest.mark.parametrize(("idle_ticks", "lane"), [(0, "1"), (100, "2")])
def test_a_further_lane_is_used_only_while_processors_are_idle(runner, tmp_path, monkeypatch, idle_ticks, lane):
    ticks = itertools.count()
    monkeypatch.setattr(execution, "cpu_times", lambda: ((tick := next(ticks)) * idle_ticks, tick * 100))
    monkeypatch.setattr(execution, "LANES_WHEN_BUSY", 1)
    monkeypatch.setattr(execution, "IDLE_INTERVAL_S", 0.5)
    first = job("first", "until [ -e lane ]; do sleep 0.1; done" if idle_ticks else "sleep 1.5")
    runner.run_all([first, job("second", "echo $LANE >lane")], [{"LANE": "1"}, {"LANE": "2"}])
    assert (tmp_path / "lane").read_text().strip() == lane


def test_a_job_that_hangs_fails_and_the_summary_names_its_processes(runner, monkeypatch):
    monkeypatch.setenv("BREAKWATER_CLEANUP_TIMEOUT", "0.5")
    runner.silence_s_max = 2
    runner.run_all([job("stuck", "trap '' INT TERM; echo last step; sleep 600; echo never")], [{}])
    assert outcomes(runner) == {"stuck": "failed"}
    lines = [line.strip() for line in report.summary(runner.results, [], 0).splitlines()]
    assert {"last step", "sleep 600"} <= set(lines)


def test_a_failed_check_stops_the_build_and_its_children(runner):
    build = job("build", "trap wait TERM; sh -c 'touch began; exec sleep 600' & wait")
    runner.run_until_failure([build], [job("format", "until [ -e began ]; do sleep 0.1; done; false"), job("lints", "true")])
    runner.run_all([job("units", "true")], [{}])
    assert outcomes(runner) == {"build": "stopped", "format": "failed"}


def test_a_terminated_run_lets_its_jobs_clean_up(runner, tmp_path):
    cleaning = job("cleaning", "trap 'sleep 0.5 && touch cleaned; exit 1' INT; sh -c ': >began; exec sleep 600'")
    os.mkfifo(tmp_path / "began")
    running = threading.Thread(target=runner.run_all, args=([cleaning, job("next", "true")], [{}]))
    running.start()
    try:
        # It returns when the job has opened the pipe and closed it again.
        subprocess.run(["cat", tmp_path / "began"], check=True, timeout=60)
    finally:
        runner.interrupt(signal.SIGTERM)
        running.join()
    assert outcomes(runner) == {"cleaning": "stopped"} and (tmp_path / "cleaned").exists()


@pytest.mark.parametrize(("tests", "has_failed"), [
    (["true"], False), (["false", "true"], True), ([f"true {number}" for number in range(main.RETRIES_MAX + 1)], True),
])
def test_deferred_failures_must_be_few_and_pass_alone(runner, tmp_path, tests, has_failed):
    (tmp_path / "deferred").write_text("\n".join(tests))
    main.retry(runner, tmp_path / "deferred")
    assert runner.results and runner.has_failed() == has_failed


def test_a_retried_test_is_listed_with_its_first_failure(runner, tmp_path):
    (tmp_path / "deferred").write_text("true")
    (tmp_path / "first.log").write_text("FAILED other - another reason\nFAILED true - never: the failover\n")
    runner.results.append(report.Result("clients", "passed", 1, tmp_path / "first.log"))
    assert main.retry(runner, tmp_path / "deferred")[1:] == ["    never: the failover"]
