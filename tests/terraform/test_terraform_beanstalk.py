"""Terraform's AWS provider on Elastic Beanstalk: an application, its versions, a template and an environment."""

import os
import pathlib
import shutil
import urllib.error
import urllib.request
import zipfile

import boto3
import pytest
from test_terraform import Terraform

SOURCES = pathlib.Path(__file__).parent / "beanstalk"
APPLICATION = """import os

def application(environ, start_response):
    start_response("200 OK", [])
    return [os.environ["GREETING"].encode() + b" from VERSION"]
"""

pytestmark = [
    pytest.mark.skipif(not shutil.which("terraform"), reason="Terraform is not installed on this machine"),
    pytest.mark.long("the provider sleeps after each change of an environment"),
    pytest.mark.uses("elasticbeanstalk", "s3"),
]


@pytest.fixture
def session():
    return boto3.Session(profile_name=os.environ.get("AWS_PROFILE", "breakwater"))


@pytest.fixture
def terraform(tmp_path, session):
    for version in ("v1", "v2"):
        with zipfile.ZipFile(tmp_path / f"{version}.zip", "w") as bundle:
            bundle.writestr("application.py", APPLICATION.replace("VERSION", version))
    terraform = Terraform(tmp_path, session, SOURCES)
    terraform.variables = {name: terraform.variables[name] for name in ("endpoint", "region", "name")}
    yield terraform
    if terraform.run("state", "list", check=False).stdout:
        terraform.call("destroy", "-auto-approve", check=False)


def page_of(address):
    """A region that can't listen on port 80 uses 8080."""
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    try:
        return opener.open(f"http://{address}/", timeout=10).read().decode()
    except urllib.error.HTTPError:
        raise
    except OSError:
        return opener.open(f"http://{address}:8080/", timeout=10).read().decode()


def test_an_environment_is_applied_updated_in_place_and_destroyed(session, terraform):
    terraform.call("apply", "-auto-approve")
    address = terraform.run("output", "-raw", "cname").stdout
    assert page_of(address) == "Hello from v1"
    terraform.assert_no_difference(changed=False)

    changes = {resource: what for resource, what in terraform.actions(changed=True).items() if what != ["no-op"]}
    assert list(changes.values()) == [["update"]] * 5, changes
    terraform.call("apply", "-auto-approve", changed=True)
    assert page_of(address) == "Welcome from v2"
    terraform.assert_no_difference(changed=True)

    terraform.call("destroy", "-auto-approve", changed=True)
    beanstalk = session.client("elasticbeanstalk")
    assert beanstalk.describe_applications(ApplicationNames=[terraform.name])["Applications"] == []
    assert beanstalk.describe_environments(ApplicationName=terraform.name, IncludeDeleted=False)["Environments"] == []
