"""Bug 9: 403 after hours, from credentials that were copied at the start. The program is signed_requests.py.

The program gets a role from its profile, and fails after 15 minutes. In an instance it fails in the same way, after eleven.
"""

import json
import time

import boto3
import pytest
import requests
from breakwater import Account
from signed_requests import call, correct, flawed


@pytest.fixture(scope="module")
def responses(
    module_account: Account, scale: float, tmp_path_factory: pytest.TempPathFactory
) -> dict[str, list[requests.Response]]:
    """Runs the three cases side by side, until the flawed program fails."""
    statement = {"Effect": "Allow", "Principal": {"AWS": module_account.id}, "Action": "sts:AssumeRole"}
    trust = json.dumps({"Version": "2012-10-17", "Statement": [statement]})
    role = module_account.client("iam").create_role(RoleName="search", AssumeRolePolicyDocument=trust)["Role"]["Arn"]
    config = tmp_path_factory.mktemp("aws") / "config"
    config.write_text(f"[profile search]\nrole_arn = {role}\ncredential_source = Environment\n")
    with module_account.activate(), pytest.MonkeyPatch.context() as patch:
        patch.setenv("AWS_CONFIG_FILE", str(config))
        programs = {"flawed, off": flawed(boto3.Session(profile_name="search"))}
        with module_account.rehearsal(scale=scale):
            # The correct program starts first, so its first credentials expire no later than the flawed one's.
            programs["correct"] = correct(boto3.Session(profile_name="search"))
            assert call(programs["correct"]).ok
            programs["flawed"] = flawed(boto3.Session(profile_name="search"))
            responses = {name: [call(auth)] for name, auth in programs.items()}
            deadline = time.monotonic() + 1200
            while responses["flawed"][-1].ok and time.monotonic() < deadline:
                time.sleep(5)
                for name in ["flawed", "correct", "flawed, off"]:
                    responses[name].append(call(programs[name]))
    return responses


def test_flawed_passes_if_it_started_with_the_mode_off(responses: dict[str, list[requests.Response]]) -> None:
    assert {response.status_code for response in responses["flawed, off"]} == {200}


def test_flawed_fails_with_the_mode_on(responses: dict[str, list[requests.Response]]) -> None:
    first, *_, last = responses["flawed"]
    assert (first.status_code, last.status_code) == (200, 403)
    assert "<Code>ExpiredToken</Code>" in last.text


def test_correct_passes_with_the_mode_on(responses: dict[str, list[requests.Response]]) -> None:
    assert {response.status_code for response in responses["correct"]} == {200}
