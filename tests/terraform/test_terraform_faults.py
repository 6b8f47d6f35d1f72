"""Terraform's AWS provider retries injected errors."""

import os
import pathlib
import re
import shutil
import subprocess

import boto3
import pytest
from test_terraform import Terraform

SOURCES = pathlib.Path(__file__).parent / "faults"
BREAKWATER = os.environ.get("BREAKWATER_BIN", str(pathlib.Path(__file__).parents[2] / "target/release/breakwater"))

pytestmark = [
    pytest.mark.skipif(not shutil.which("terraform"), reason="Terraform is not installed on this machine"),
    pytest.mark.uses("dynamodb"),
]


def chaos(*words):
    return subprocess.run([BREAKWATER, "chaos", *words], capture_output=True, text=True, check=True).stdout


def test_items_are_created_although_a_share_of_puts_fails(tmp_path):
    session = boto3.Session(profile_name=os.environ.get("AWS_PROFILE", "breakwater"))
    terraform, log = Terraform(tmp_path, session, SOURCES), tmp_path / "provider.log"
    terraform.variables = {name: terraform.variables[name] for name in ("endpoint", "region", "name")}
    # The provider's default.
    terraform.environment |= {"AWS_MAX_ATTEMPTS": "25", "TF_LOG_PROVIDER": "debug", "TF_LOG_PATH": str(log)}
    output = chaos("errors", "dynamodb", "--operation", "PutItem", "--resource", terraform.name, "--percent", "30")
    try:
        terraform.call("apply", "-auto-approve")
        assert "InternalServerError" in log.read_text()
        pages = session.client("dynamodb").get_paginator("scan").paginate(TableName=terraform.name, ConsistentRead=True)
        assert sum(page["Count"] for page in pages) == 40
        terraform.assert_no_difference(changed=False)
    finally:
        chaos("clear", re.search(r"clear (\w+)", output)[1])
        terraform.call("destroy", "-auto-approve")
