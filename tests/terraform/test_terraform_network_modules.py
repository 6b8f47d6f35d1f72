"""terraform-aws-modules' vpc (6.6.0), security-group (5.3.1) and ec2-instance (6.4.0), with IPv6, endpoints and peering."""

import os
import pathlib
import shutil

import boto3
import pytest
from module_examples import MODULES
from terraform_providers import VERSIONS
from test_terraform import Terraform

SOURCES = pathlib.Path(__file__).parent / "vpc_modules"
FOLDERS = [pathlib.Path(MODULES, name) for name in ("vpc-6", "security-group", "ec2-instance")]
# These stay visible for a while after they are deleted.
LINGERING = {"instance", "natgateway", "vpc-peering-connection"}

pytestmark = [
    pytest.mark.skipif(not shutil.which("terraform"), reason="Terraform is not installed on this machine"),
    pytest.mark.skipif(not MODULES or not all(map(pathlib.Path.is_dir, FOLDERS)), reason="the modules are missing"),
    pytest.mark.parametrize("provider_version", VERSIONS[1:], indirect=True),
    pytest.mark.uses("ec2", "s3", "ssm"),
]


def test_the_modules_are_applied_updated_and_destroyed(tmp_path):
    session = boto3.Session(profile_name=os.environ.get("AWS_PROFILE", "breakwater"))
    for folder in FOLDERS:
        shutil.copytree(folder, tmp_path / folder.name)
    terraform = Terraform(tmp_path, session, SOURCES)
    terraform.variables = {name: terraform.variables[name] for name in ("region", "name")}
    # The provider reads a bucket's tags under a host name that not every system resolves.
    bucket = session.resource("s3").create_bucket(Bucket=terraform.name)

    def tagged_types():
        tags = session.client("ec2").describe_tags(Filters=[{"Name": "tag:stack", "Values": [terraform.name]}])["Tags"]
        return {tag["ResourceType"] for tag in tags}

    try:
        for changed in (False, True):
            terraform.call("apply", "-auto-approve", changed=changed)
            terraform.assert_no_difference(changed=changed)
        assert tagged_types() >= {"egress-only-internet-gateway", "prefix-list", "vpc-endpoint", "vpc-flow-log", *LINGERING}
    finally:
        terraform.call("destroy", "-auto-approve", changed=True)
        bucket.objects.delete()
        bucket.delete()
    assert tagged_types() <= LINGERING
