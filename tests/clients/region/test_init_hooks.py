"""`breakwater up --init`: the order of hooks, their failures, when they run again, and what health reports meanwhile."""

import concurrent.futures
import json
import os
import pathlib
import signal
import subprocess
import sys
import uuid

import pytest
import requests
from own_region import BREAKWATER, FRONT, OwnRegion, wait_for

pytestmark = pytest.mark.uses("cloudformation", "ssm")

PARAMETER = "Resources:\n  Value:\n    Type: AWS::SSM::Parameter\n    Properties: {{Name: {}, Type: {}, Value: '{}'}}\n"
# It copies the template's parameter, so it fails unless the template came first.
COPY = """import boto3
ssm = boto3.client("ssm")
value = ssm.get_parameter(Name="{0}")["Parameter"]["Value"]
open("copied", "a").write(value + "\\n")
"""
# It runs until the test creates a file.
GATE = "echo $$ >gate.pid\nuntil [ -e open ]; do sleep 0.05; done\n"


def breakwater(*words):
    # The hooks' python3 must have boto3.
    path = f"{pathlib.Path(sys.executable).parent}:{os.environ['PATH']}"
    return subprocess.run([BREAKWATER, *map(str, words)], capture_output=True, text=True, env=os.environ | {"PATH": path})


def problems(run):
    return " ".join(json.loads(run("status", "--json").stdout)["problems"])


def states(endpoint):
    return [script["state"] for script in requests.get(f"{endpoint}/_localstack/init").json()["scripts"]]


def health(endpoint):
    paths = ("/_breakwater/ready", "/_localstack/health", "/_localstack/init/ready")
    return {requests.get(endpoint + path).status_code for path in paths}


@pytest.fixture
def stack(session):
    name = f"init-{uuid.uuid4().hex[:8]}"
    yield name
    session.client("cloudformation").delete_stack(StackName=name)
    # Whatever happened, the shared region must be healthy for the next test.
    breakwater("up")


def test_hooks_run_in_order_and_once_and_health_waits_for_them(tmp_path, stack, ssm):
    endpoint = ssm.meta.endpoint_url
    template = tmp_path / f"10-{stack}.yaml"
    template.write_text(PARAMETER.format(stack, "String", "grüß & 1+1"), encoding="utf-16")
    (tmp_path / "20-copy.py").write_text(COPY.format(stack))
    (tmp_path / "30-gate.sh").write_text(GATE, encoding="utf-8-sig", newline="\r\n")
    (tmp_path / "40-last").write_text("#!/bin/sh\necho no such luck >&2\nexit 7\n")
    (tmp_path / "items.json").write_text('{"id": 1}')

    with concurrent.futures.ThreadPoolExecutor() as pool:
        up = pool.submit(breakwater, "up", "--init", tmp_path)
        try:
            wait_for("the third hook", lambda: (tmp_path / "gate.pid").exists() or up.done())
            assert not up.done(), up.result().stderr
            assert states(endpoint) == ["SUCCESSFUL", "SUCCESSFUL", "RUNNING", "UNKNOWN"]
            assert health(endpoint) == {503}
            assert breakwater("status").returncode == 1 and "30-gate.sh hasn't finished" in problems(breakwater)
        finally:
            (tmp_path / "open").touch()
    failed = up.result()
    assert failed.returncode == 1 and "aren't init hooks: items.json" in failed.stdout
    assert "the init hook 40-last failed: it exited with status 7" in failed.stderr and "no such luck" in failed.stderr
    assert health(endpoint) == {503} and "40-last failed" in problems(breakwater)

    (tmp_path / "40-last").write_text("#!/bin/sh\n")
    template.write_text(PARAMETER.format(stack, "String", "second"))
    mended = breakwater("up", "--init", tmp_path)
    assert mended.returncode == 0, mended.stderr
    assert health(endpoint) == {200} and "init hook" not in problems(breakwater)
    assert ssm.get_parameter(Name=stack)["Parameter"]["Value"] == "second"
    assert (tmp_path / "copied").read_text() == "grüß & 1+1\n"

    assert breakwater("up", "--init", tmp_path, "--init-rerun").returncode == 0
    assert (tmp_path / "copied").read_text() == "grüß & 1+1\nsecond\n"


@pytest.mark.long
def test_a_failed_stack_names_its_resource_and_is_replaced_once_mended(tmp_path, stack, ssm):
    template = tmp_path / f"{stack}.yml"
    template.write_text(PARAMETER.format("aws-reserved", "String", "a"))
    failed = breakwater("up", "--init", tmp_path).stderr
    assert f"the init hook {stack}.yml failed: the stack {stack} is ROLLBACK_COMPLETE: Value: " in failed

    template.write_text("Resources:\n  Job: {Type: AWS::Glue::Job}\n")
    assert "AWS::Glue::Job" in breakwater("up", "--init", tmp_path).stderr

    template.write_text(PARAMETER.format(stack, "String", "a"))
    assert breakwater("up", "--init", tmp_path).returncode == 0
    assert ssm.get_parameter(Name=stack)["Parameter"]["Value"] == "a"


@pytest.mark.long
def test_the_first_start_a_crash_a_timeout_and_a_restart(tmp_path):
    region = OwnRegion()
    endpoint = f"http://127.0.0.1:{FRONT + region.offset}"
    (tmp_path / "1.sh").write_text("echo 1 >>runs\n")
    (tmp_path / "2.sh").write_text(f"echo $PPID >up.pid\n{GATE}echo 2 >>runs\n")
    init = ("--init", str(tmp_path))

    def pid(name):
        return wait_for(name, lambda: (tmp_path / name).exists() and int((tmp_path / name).read_text() or 0))

    def is_in_second_hook():
        try:
            assert 200 not in health(endpoint)
            return states(endpoint) == ["SUCCESSFUL", "RUNNING"]
        except requests.RequestException:
            return False

    try:
        with concurrent.futures.ThreadPoolExecutor() as pool:
            pool.submit(region.process, "up", "--port-offset", str(region.offset), *init)
            wait_for("the second hook", is_in_second_hook)
            hook = pathlib.Path(f"/proc/{pid('gate.pid')}/cmdline")
            os.kill(pid("up.pid"), signal.SIGKILL)
        wait_for("the hook to die with its launcher", lambda: not hook.exists() or not hook.read_bytes())
        assert "2.sh was interrupted" in problems(region.process) and health(endpoint) == {503}

        hanging = region.process("up", *init, "--init-timeout", "1")
        assert "the init hook 2.sh failed: it didn't finish within 1 s" in hanging.stderr
        assert "skipping the unfinished init hooks" in region.run("up")
        assert health(endpoint) == {200}

        (tmp_path / "open").touch()
        region.up(*init)
        region.down()
        region.up(*init)
        assert (tmp_path / "runs").read_text() == "1\n2\n"
        assert states(endpoint) == ["SUCCESSFUL"] * 2 and health(endpoint) == {200}
    finally:
        (tmp_path / "open").touch()
        region.remove()
