"""`breakwater env`, `run` and `doctor`, and the GitHub Action, which is built from them."""

import os
import pathlib
import re
import signal
import socket
import subprocess
import sys

import pytest
import yaml
from ec2_volumes import temporary_account
from own_region import BREAKWATER, FRONT, HERE, OwnRegion, free_offset

# Calls both endpoints, and prints the scheme, the account and its tables.
IDENTIFY = """
import os, boto3
sts = boto3.client("sts")
assert sts.meta.endpoint_url == os.environ["AWS_ENDPOINT_URL"] and "://127.0.0.1:" in sts.meta.endpoint_url
tables = boto3.client("dynamodb").list_tables()["TableNames"]
print(sts.meta.endpoint_url.partition(":")[0], sts.get_caller_identity()["Account"], tables)
"""
WITHOUT_PROFILES = {"AWS_CONFIG_FILE": os.devnull, "AWS_SHARED_CREDENTIALS_FILE": os.devnull}
CONFLICTING = {
    "AWS_PROFILE": "production", "AWS_ACCESS_KEY_ID": "other", "AWS_SECRET_ACCESS_KEY": "other", "AWS_SESSION_TOKEN": "other",
    "AWS_ENDPOINT_URL_STS": "http://127.0.0.1:1", "AWS_IGNORE_CONFIGURED_ENDPOINT_URLS": "true", "AWS_USE_FIPS_ENDPOINT": "true",
}


def call(*command, **variables):
    return subprocess.run(command, env=os.environ | variables, capture_output=True, text=True, timeout=180, check=False)


def output(*command, **variables):
    done = call(*command, **variables)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def assignments(text):
    return dict(line.split("=", 1) for line in text.splitlines())


@pytest.mark.smoke("breakwater env")
def test_env_names_the_profile_and_https_unless_it_is_asked_for_the_key(session, account):
    lines = output(BREAKWATER, "env").splitlines()
    assert lines[0] == "unset AWS_ACCESS_KEY_ID AWS_SECRET_ACCESS_KEY AWS_SESSION_TOKEN"
    assert lines[1] == f"export AWS_PROFILE='{session.profile_name}'" and "AWS_ENDPOINT_URL='https://" in lines[4]

    script = 'eval "$("$0" env --keys --http)" && "$1" -c "$2"'
    printed = output("sh", "-c", script, BREAKWATER, sys.executable, IDENTIFY, **WITHOUT_PROFILES, **CONFLICTING)
    assert printed.startswith(f"http {account} ")

    variables = assignments(output(BREAKWATER, "env", "--keys", "--format", "github", **CONFLICTING))
    assert output(sys.executable, "-c", IDENTIFY, **CONFLICTING | variables).startswith(f"https {account} ")


@pytest.mark.smoke("breakwater run")
def test_run_gives_a_command_the_key_of_an_account_and_nothing_that_conflicts():
    with temporary_account() as other:
        account = other.client("sts").get_caller_identity()["Account"]
        run = (BREAKWATER, "run", "--account", account, "--")
        assert output(*run, sys.executable, "-c", IDENTIFY, **WITHOUT_PROFILES, **CONFLICTING) == f"http {account} []\n"
        key = output(BREAKWATER, "run", "--profile", other.profile_name, "printenv", "AWS_ACCESS_KEY_ID")
        assert key.strip() == other.get_credentials().access_key
    refused = call(*run, "true")
    assert refused.returncode == 125 and account in refused.stderr


def test_run_passes_on_arguments_exit_codes_and_signals(tmp_path):
    assert output(BREAKWATER, "run", "printf", "%s,", "--name", "a b", "$HOME") == "--name,a b,$HOME,"
    commands = [("sh", "-c", "exit 7"), (str(tmp_path),), (str(tmp_path / "missing"),)]
    assert [call(BREAKWATER, "run", "--", *command).returncode for command in commands] == [7, 126, 127]
    with subprocess.Popen([BREAKWATER, "run", "--", "sh", "-c", "echo; exec sleep 600"], stdout=subprocess.PIPE) as process:
        process.stdout.readline()
        process.terminate()
    assert process.returncode == -signal.SIGTERM


@pytest.mark.smoke("breakwater doctor")
def test_doctor_names_what_is_missing_and_fails_only_for_what_is_required(tmp_path_factory):
    folder = tmp_path_factory.mktemp("d")
    # Ubuntu 22.04's versions, of which only the first lines matter here.
    versions = {"redis-server": "Redis server v=6.0.16 sha=0", "haproxy": "HAProxy version 2.4.24-0ubuntu0.22.04.1"}
    for name, version in versions.items():
        (folder / name).write_text(f"#!/bin/sh\necho '{version}'\n")
        (folder / name).chmod(0o755)
    machine = {"BREAKWATER_POSTGRESQL": f"{folder}/none", "BREAKWATER_PROGRAMS": str(folder)}
    machine |= {f"BREAKWATER_{setting}": f"{folder}/none" for setting in ("MARIADB", "MYSQL", "ENGINES_DIR")}
    machine["BREAKWATER_NO_ENGINES"] = "1"
    machine["PATH"] = f"{folder}:{os.environ['PATH']}"
    offset = free_offset()
    doctor = (BREAKWATER, "doctor", "--name", "d", "--root", f"{folder}/r", "--port-offset", str(offset))

    report = output(*doctor, **machine)
    states = {feature: state for state, feature in re.findall(r"^(ok|missing) +([a-z-]+):", report, re.MULTILINE)}
    assert states.pop("region") == "ok" and states.pop("instances") and states.pop("functions"), report
    assert set(states.values()) == {"missing"}, report
    assert "Redis 6.0.16 is too old" in report and "HAProxy 2.4.24-0ubuntu0.22.04.1 is too old" in report
    assert re.search(r"apt-get install .*postgresql", report) and re.search(r"link \S+/memcached there", report)
    assert output(*doctor, "--packages", "--require", "encrypted-databases,redis", **machine) == "postgresql\n"
    assert call(*doctor, "--require", "memcached", **machine).returncode == 1

    with socket.create_server(("127.0.0.1", FRONT + offset)):
        busy = call(*doctor)
    assert busy.returncode == 1 and f"port {FRONT + offset} is in use" in busy.stdout
    assert not (folder / "r").exists()
    # The ports of the running region are its own.
    assert output(BREAKWATER, "doctor", "--require", "postgresql,mariadb,redis,memcached").startswith("ok ")


@pytest.fixture
def runner():
    """Only its folder and its free ports are used: the Action starts the region."""
    region = OwnRegion()
    region.root = region.directory / "breakwater"
    yield region
    region.remove()


def run_action(runner, environment=None, **inputs):
    """Runs the Action's step as GitHub's runner does, with the inputs in the variables that action.yml declares."""
    folder = HERE / "packaging/action"
    action = yaml.safe_load((folder / "action.yml").read_text())
    (step,) = action["runs"]["steps"]
    assert "${{" not in step["run"]
    values = {name: declared["default"] for name, declared in action["inputs"].items()}
    values |= {"name": runner.name, "port-offset": str(runner.offset)} | inputs
    variables = {name: values[re.fullmatch(r"\$\{\{ inputs\.(\S+) }}", value)[1]] for name, value in step["env"].items()}
    variables |= {name: str(runner.directory / name) for name in ("GITHUB_ENV", "GITHUB_OUTPUT", "GITHUB_PATH")}
    variables |= {
        "GITHUB_ACTION_PATH": str(folder), "RUNNER_TEMP": str(runner.directory), "RUNNER_ENVIRONMENT": "self-hosted",
        "HOME": str(runner.directory), "PATH": f"{pathlib.Path(BREAKWATER).parent}:{os.environ['PATH']}",
    }
    variables |= environment or {}
    command = ["bash", "-eo", "pipefail", "-c", step["run"]]
    return subprocess.run(command, env=variables, cwd=runner.directory, capture_output=True, text=True, timeout=300, check=False)


def test_the_action_starts_a_region_for_the_later_steps_of_a_job(runner):
    hooks = runner.directory / "$(touch injected) hooks"
    hooks.mkdir()
    (hooks / "print.sh").write_text('#!/bin/sh\necho "the hook has $AWS_SECRET_ACCESS_KEY"\n')
    (hooks / "print.sh").chmod(0o755)
    options = "--account=444455556666\r\n\r\n"
    done = run_action(runner, region="eu-west-1", engines="redis, memcached\n", init=hooks.name, options=options)
    assert done.returncode == 0, done.stdout + done.stderr

    variables = assignments((runner.directory / "GITHUB_ENV").read_text())
    first_mention = next(line for line in done.stdout.splitlines() if variables["AWS_SECRET_ACCESS_KEY"] in line)
    assert first_mention == f"::add-mask::{variables['AWS_SECRET_ACCESS_KEY']}" and "the hook has" in done.stdout
    assert not (runner.directory / "injected").exists()
    outputs = assignments((runner.directory / "GITHUB_OUTPUT").read_text())
    assert outputs == {"endpoint": f"http://127.0.0.1:{FRONT + runner.offset}", "folder": str(runner.root / runner.name)}
    later_step = ("env", "-u", "AWS_PROFILE", "sh", "-c", '"$0" -c "$1" && echo "$AWS_REGION" && "$2" account list')
    printed = output(*later_step, sys.executable, IDENTIFY, BREAKWATER, **WITHOUT_PROFILES, **variables)
    assert printed == "http 444455556666 []\neu-west-1\n444455556666\n"


@pytest.mark.long
@pytest.mark.skipif(os.geteuid() != 0, reason="only root can install MariaDB's libraries")
def test_the_action_unpacks_mariadb_where_its_packages_cannot_be_installed(runner):
    runner.directory.chmod(0o755)
    done = run_action(runner, {"BREAKWATER_MARIADB": "/nonexistent"}, engines="postgresql mariadb redis")
    assert done.returncode == 0, done.stdout + done.stderr
    prefix = assignments((runner.directory / "GITHUB_ENV").read_text())["BREAKWATER_MARIADB"]
    assert re.search(rf"MariaDB \S+ in {prefix}\n", done.stdout) and prefix.startswith(str(runner.directory))


@pytest.mark.parametrize(("inputs", "message"), [
    ({"package": "dist/*.whl"}, "::error::package must match one file"),
    ({"engines": "oracle"}, "invalid value 'oracle'"),
])
def test_the_action_refuses_a_wrong_input_before_it_starts_a_region(runner, inputs, message):
    done = run_action(runner, **inputs)
    assert done.returncode != 0 and message in done.stdout + done.stderr
    assert not runner.root.exists()
