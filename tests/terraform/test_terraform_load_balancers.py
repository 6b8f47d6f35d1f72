"""Terraform's AWS provider on an application load balancer with a listener, rules and target groups."""

import os
import pathlib
import shutil

import boto3
import pytest
from test_terraform import Terraform

SOURCES = pathlib.Path(__file__).parent / "load_balancers"

pytestmark = [
    pytest.mark.skipif(not shutil.which("terraform"), reason="Terraform is not installed on this machine"),
    pytest.mark.long("the provider sleeps for a minute after creating one"),
    pytest.mark.uses("ec2", "elasticloadbalancing"),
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


def test_a_load_balancer_is_applied_updated_in_place_and_destroyed(session, terraform):
    elb = session.client("elbv2")

    def own_names():
        names = [balancer["LoadBalancerName"] for balancer in elb.describe_load_balancers()["LoadBalancers"]]
        names += [group["TargetGroupName"] for group in elb.describe_target_groups()["TargetGroups"]]
        return [name.removeprefix(terraform.name) for name in names if name.startswith(terraform.name)]

    terraform.call("apply", "-auto-approve")
    terraform.assert_no_difference(changed=False)
    assert own_names() == ["", "-plain", "-sticky"]

    changes = {address: what for address, what in terraform.actions(changed=True).items() if what != ["no-op"]}
    assert set(map(tuple, changes.values())) == {("update",)}, changes
    terraform.call("apply", "-auto-approve", changed=True)
    terraform.assert_no_difference(changed=True)

    terraform.call("destroy", "-auto-approve", changed=True)
    assert own_names() == []
