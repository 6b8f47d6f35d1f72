"""Runs the page of Elastic Beanstalk as it is written: the eb command deploys a Flask application with a database and a cache."""

import os
import subprocess
import venv

import pytest
from identities import name
from page_story import run_page

pytestmark = [pytest.mark.long, pytest.mark.slow, pytest.mark.uses("ec2")]

EB_REQUIREMENT = "awsebcli==3.27.5"
# The command has no switch against asking the package index for a newer version.
EB_WITHOUT_VERSION_CHECK = """#!{python}
import sys
from ebcli.core import abstractcontroller, ebcore

abstractcontroller.cli_update_exists = lambda version: False
sys.exit(ebcore.main())
"""


@pytest.fixture
def eb(tmp_path, monkeypatch):
    """It has an environment of its own, because it needs other versions of botocore and its dependencies."""
    venv.create(tmp_path / "venv", with_pip=True)
    python = tmp_path / "venv/bin/python"
    install = ["-m", "pip", "install", "--quiet", "--no-compile", "--disable-pip-version-check", EB_REQUIREMENT]
    subprocess.run([python, *install], check=True)
    command = tmp_path / "bin/eb"
    command.parent.mkdir()
    command.write_text(EB_WITHOUT_VERSION_CHECK.format(python=python))
    command.chmod(0o755)
    monkeypatch.setenv("PATH", f"{command.parent}:{os.environ['PATH']}")


@pytest.mark.no_retry
@pytest.mark.usefixtures("eb")
def test_the_page_works_as_written(session):
    run_page(session, "docs/services/elasticbeanstalk/README.md")


@pytest.mark.usefixtures("eb")
def test_eb_init_takes_a_short_name(session, tmp_path):
    application = name("short")
    options = ["--platform", "python-3.9", "--region", session.region_name, "--profile", session.profile_name]
    subprocess.run(["eb", "init", application, *options], cwd=tmp_path, stdin=subprocess.DEVNULL, check=True)
    session.client("elasticbeanstalk").delete_application(ApplicationName=application)
    assert "default_platform: Python 3.9\n" in (tmp_path / ".elasticbeanstalk/config.yml").read_text()
