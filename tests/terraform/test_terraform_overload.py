"""On an overloaded machine, everything that Terraform creates ends up in its state."""

import os
import pathlib
import shutil

import boto3
import pytest
from overload import busy_processes
from test_terraform import Terraform

SOURCES = pathlib.Path(__file__).parent / "many_resources"

pytestmark = [
    pytest.mark.skipif(not shutil.which("terraform"), reason="Terraform is not installed on this machine"),
    pytest.mark.alone,
    pytest.mark.uses("inspector2", "ssm"),
]


def test_an_apply_beside_busy_processes_leaves_nothing_outside_the_state(tmp_path):
    session = boto3.Session(profile_name=os.environ.get("AWS_PROFILE", "breakwater"))
    terraform = Terraform(tmp_path, session, SOURCES)
    terraform.variables = {name: terraform.variables[name] for name in ("endpoint", "region", "name")}
    iam, ssm = session.client("iam"), session.client("ssm")

    def existing():
        names = [user["UserName"] for user in iam.list_users()["Users"]]
        names += [group["GroupName"] for group in iam.list_groups()["Groups"]]
        names += ssm.get_paginator("describe_parameters").paginate().search("Parameters[].Name")
        return [name for name in names if terraform.name in name]

    terraform.call("plan", "-out=plan")
    with busy_processes(40):
        terraform.run("apply", "-no-color", "plan")
    assert len(existing()) == 60
    terraform.assert_no_difference(changed=False)
    terraform.call("destroy", "-auto-approve")
    assert existing() == []
