"""Terraform's AWS provider on EC2: a VPC with gateways, security groups and an instance."""

import os
import pathlib
import shutil

import boto3
import pytest
from test_terraform import Terraform

SOURCES = pathlib.Path(__file__).parent / "ec2"
# These stay visible for a while after they are deleted.
LINGERING = {"instance", "natgateway"}

pytestmark = [
    pytest.mark.skipif(not shutil.which("terraform"), reason="Terraform is not installed on this machine"),
    pytest.mark.uses("ec2", "ssm"),
]


@pytest.fixture
def session():
    return boto3.Session(profile_name=os.environ.get("AWS_PROFILE", "breakwater"))


@pytest.fixture
def terraform(tmp_path, session):
    terraform = Terraform(tmp_path, session, SOURCES)
    terraform.variables = {name: terraform.variables[name] for name in ("endpoint", "region", "name")}
    yield terraform
    if terraform.run("state", "list", check=False).stdout:
        terraform.call("destroy", "-auto-approve", check=False)


def test_a_network_with_an_instance_is_applied_updated_in_place_and_destroyed(session, terraform):
    ec2, of_stack = session.client("ec2"), [{"Name": "tag:stack", "Values": [terraform.name]}]
    tagged_types = lambda: {tag["ResourceType"] for tag in ec2.describe_tags(Filters=of_stack)["Tags"]}
    instance_state = lambda: ec2.describe_instances(Filters=of_stack)["Reservations"][0]["Instances"][0]["State"]["Name"]

    terraform.call("apply", "-auto-approve")
    terraform.assert_no_difference(changed=False)
    assert tagged_types() >= {"vpc", "subnet", "security-group-rule", "elastic-ip", "volume", *LINGERING}
    assert instance_state() == "running"

    changes = {address: what for address, what in terraform.actions(changed=True).items() if what != ["no-op"]}
    assert set(map(tuple, changes.values())) == {("update",)}, changes
    terraform.call("apply", "-auto-approve", changed=True)
    terraform.assert_no_difference(changed=True)

    terraform.call("destroy", "-auto-approve", changed=True)
    assert tagged_types() <= LINGERING
    assert instance_state() == "terminated"
    assert [gateway["State"] for gateway in ec2.describe_nat_gateways(Filter=of_stack)["NatGateways"]] == ["deleted"]
