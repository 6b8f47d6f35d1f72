"""Terraform's AWS provider on Systems Manager and Inspector."""

import os
import pathlib
import shutil

import boto3
import pytest
from test_terraform import Terraform

SOURCES = pathlib.Path(__file__).parent / "ssm"

pytestmark = [
    pytest.mark.skipif(not shutil.which("terraform"), reason="Terraform is not installed on this machine"),
    pytest.mark.uses("ec2", "inspector2", "ssm"),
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


def test_patching_is_applied_updated_in_place_and_destroyed(session, terraform):
    ssm, inspector = session.client("ssm"), session.client("inspector2")

    def count(operation, names):
        return sum(name.startswith(terraform.name) for name in ssm.get_paginator(operation).paginate().search(names) if name)

    def state():
        return {
            "documents": count("list_documents", "DocumentIdentifiers[].Name"),
            "associations": count("list_associations", "Associations[].Name"),
            "windows": count("describe_maintenance_windows", "WindowIdentities[].Name"),
            "baselines": count("describe_patch_baselines", "BaselineIdentities[].BaselineName"),
            "groups": count("describe_patch_groups", "Mappings[].PatchGroup"),
            "scans": inspector.batch_get_account_status()["accounts"][0]["resourceState"]["ec2"]["status"] == "ENABLED",
        }

    terraform.call("apply", "-auto-approve")
    terraform.assert_no_difference(changed=False)
    assert state() == {"documents": 4, "associations": 1, "windows": 1, "baselines": 1, "groups": 1, "scans": True}

    changes = {address: what for address, what in terraform.actions(changed=True).items() if what != ["no-op"]}
    assert set(map(tuple, changes.values())) == {("update",)}, changes
    terraform.call("apply", "-auto-approve", changed=True)
    terraform.assert_no_difference(changed=True)
    assert "uptime" in ssm.get_document(Name=f"{terraform.name}-command-yaml")["Content"]

    terraform.call("destroy", "-auto-approve", changed=True)
    assert not any(state().values()), state()
