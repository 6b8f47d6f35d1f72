"""Runs a page of the manual in the region of the profile. This is for pages that need the machine's package sources."""

import os
import pathlib
import sys
from typing import Any

import pytest

sys.path.insert(0, str(pathlib.Path(__file__).parents[2] / "manual"))
import machine
import pages


def commands(page: str, profile: str, endpoint: str) -> list[pages.Command]:
    text = (machine.REPOSITORY / page).read_text().replace("AWS_PROFILE=breakwater", f"AWS_PROFILE={profile}")
    return list(pages.commands(text.replace("http://127.0.0.1:4566", endpoint), long=True))


def run_page(session: Any, page: str) -> None:
    run_commands(page, commands(page, session.profile_name, session.client("ec2").meta.endpoint_url))


def run_commands(page: str, steps: list[pages.Command]) -> None:
    folder, aws = machine.new_folder(), pathlib.Path.home() / ".aws"
    environment = {
        "AWS_CONFIG_FILE": str(aws / "config"),
        "AWS_SHARED_CREDENTIALS_FILE": str(aws / "credentials"),
        **os.environ,
        "AWS_EC2_METADATA_DISABLED": "true",
        "HOME": str(folder / "home"),
        "PATH": f"{pathlib.Path(sys.executable).parent}:{os.environ['PATH']}",
    }
    stop_jobs = pages.Command(0, "trap 'jobs -p | xargs -r kill 2>/dev/null || true' EXIT\n")
    if failure := machine.run_in(folder, page, [stop_jobs, *steps], ["bash", "page.sh"], environment):
        pytest.fail(failure, pytrace=False)
