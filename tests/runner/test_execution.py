"""How jobs run, and what the last lines say about them."""

import itertools
import os
import signal
import subprocess
import threading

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
    return execution.Runner(tmp_path, may_skip=True)


def job(name, command):
    return Job(name, name, (command,))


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
    runner.started -= 100
    runner.run_all([Job("late", "late", ("exit 1",), start_s_max=50), Job("timely", "timely", ("true",), start_s_max=5000)], [{}])
    assert outcomes(runner) == {"late": "omitted", "timely": "passed"}
    assert "Not run for lack of time: late." in report.summary(runner.results, [], 0)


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
    monkeypatch.setattr(execution, "CLEANUP_TIMEOUT_S", 0.5)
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
