"""Runs docs/ec2.md as it is written: with the aws CLI, a web server that reads a secret by its role and queries a database.

The first test takes the region of the profile, whether that is processes or containers.
"""

import os
import pathlib
import sys

import pytest

sys.path.insert(0, str(pathlib.Path(__file__).parents[1] / "manual"))
import machine
import pages

PAGE = machine.REPOSITORY / "docs/ec2.md"


def commands(profile, endpoint):
    text = PAGE.read_text().replace("AWS_PROFILE=breakwater", f"AWS_PROFILE={profile}")
    return list(pages.commands(text.replace("http://127.0.0.1:4566", endpoint), long=True))


@pytest.mark.no_retry
def test_the_page_works_as_written(session):
    folder, aws = machine.new_folder(), pathlib.Path.home() / ".aws"
    environment = {
        "AWS_CONFIG_FILE": str(aws / "config"),
        "AWS_SHARED_CREDENTIALS_FILE": str(aws / "credentials"),
        **os.environ,
        "AWS_EC2_METADATA_DISABLED": "true",
        "HOME": str(folder / "home"),
        "PATH": f"{pathlib.Path(sys.executable).parent}:{os.environ['PATH']}",
    }
    steps = commands(session.profile_name, session.client("ec2").meta.endpoint_url)
    if failure := machine.run_in(folder, PAGE.name, steps, ["bash", "page.sh"], environment):
        pytest.fail(failure, pytrace=False)
