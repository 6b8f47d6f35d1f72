"""A compose file and hooks that were written for LocalStack work with the image."""

import os
import pathlib
import shutil
import subprocess

import pytest
import requests
from breakwater import wait_for

HERE = pathlib.Path(__file__).parent
PORT = os.environ.get("BREAKWATER_TEST_PORT", "14566")


def compose(*words, check=True):
    program = ["docker-compose"] if shutil.which("docker-compose") else ["docker", "compose"]
    command = [*program, "--project-name", "breakwater-image-test", *words]
    done = subprocess.run(command, cwd=HERE, capture_output=True, text=True, timeout=900)
    assert done.returncode == 0 or not check, done.stdout + done.stderr
    return done.stdout


def log():
    container = compose("ps", "-q", "localstack").strip()
    return subprocess.run(["docker", "logs", container], capture_output=True, text=True, check=True).stdout.splitlines()


@pytest.fixture(autouse=True)
def project(monkeypatch):
    monkeypatch.setenv("IMAGE", os.environ["BREAKWATER_TEST_IMAGE"])
    monkeypatch.setenv("PORT", PORT)
    # Debian's docker-compose fails with the `docker` package that Testcontainers needs.
    monkeypatch.delenv("PYTHONPATH", raising=False)
    yield
    print(compose("logs", check=False))
    compose("down", "--volumes", "--timeout", "0")


def test_a_dependent_service_finds_what_the_hooks_created_and_a_restart_repeats_none():
    assert "b'hello'" in compose("run", "--rm", "-T", "app")
    lines = wait_for(log, lambda lines: "Ready." in lines)
    assert lines.index("Initialized the resources") < lines.index("Ready.")
    assert "The variable SERVICES is ignored." in lines
    assert "arn:aws:dynamodb:eu-west-1:111122223333:table/users" in lines
    assert requests.get(f"http://127.0.0.1:{PORT}/_localstack/health").json()["services"]["s3"] == "running"
    stacks = compose("exec", "-T", "localstack", "awslocal", "cloudformation", "list-stacks", "--output", "text",
                     "--query", "StackSummaries[].StackName")
    assert stacks.split() == ["events"]

    compose("kill", "localstack")
    compose("start", "localstack")
    lines = wait_for(log, lambda lines: lines.count("Ready.") == 2, timeout=600, interval=2)
    assert lines.count("Initialized the resources") == 1
    assert "greeting.txt" in compose("exec", "-T", "localstack", "awslocal", "s3", "ls", "s3://uploads")
