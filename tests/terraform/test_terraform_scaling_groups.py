"""Terraform's AWS provider on EC2 Auto Scaling: launch templates and configurations, groups, policies and schedules."""

import os
import pathlib
import shutil

import boto3
import pytest
from test_terraform import Terraform

SOURCES = pathlib.Path(__file__).parent / "scaling_groups"

pytestmark = [
    pytest.mark.skipif(not shutil.which("terraform"), reason="Terraform is not installed on this machine"),
    pytest.mark.uses("cloudwatch", "ec2", "ec2-autoscaling", "elasticloadbalancing", "sns"),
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


def test_groups_are_applied_updated_in_place_and_destroyed(session, terraform):
    scaling, web = session.client("autoscaling"), f"{terraform.name}-web"

    def groups():
        return scaling.describe_auto_scaling_groups(AutoScalingGroupNames=[web, f"{terraform.name}-workers"])["AutoScalingGroups"]

    terraform.call("apply", "-auto-approve")
    terraform.assert_no_difference(changed=False)
    assert [len(group["Instances"]) for group in groups()] == [1, 0]

    terraform.call("apply", "-auto-approve", changed=True)
    terraform.assert_no_difference(changed=True)
    [refresh] = scaling.describe_instance_refreshes(AutoScalingGroupName=web)["InstanceRefreshes"]
    assert refresh["Status"] in ("InProgress", "Successful")

    terraform.call("destroy", "-auto-approve", changed=True)
    assert groups() == []
    assert session.client("cloudwatch").describe_alarms(AlarmNamePrefix=f"TargetTracking-{web}")["MetricAlarms"] == []
