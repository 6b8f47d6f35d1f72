"""Terraform's AWS provider manages ACLs, ownership controls and Object Lock."""

import os
import pathlib
import shutil

import boto3
import pytest
import requests
from test_terraform import Terraform

SOURCES = pathlib.Path(__file__).parent / "bucket_protection"

pytestmark = [
    pytest.mark.skipif(not shutil.which("terraform"), reason="Terraform is not installed on this machine"),
    pytest.mark.long,
    pytest.mark.uses("s3"),
]


def test_acls_and_locks_are_applied_and_destroyed(tmp_path):
    session = boto3.Session(profile_name=os.environ.get("AWS_PROFILE", "breakwater"))
    terraform, s3 = Terraform(tmp_path, session, SOURCES), session.client("s3")
    terraform.variables = {name: terraform.variables[name] for name in ("endpoint", "region", "name")}
    try:
        terraform.call("apply", "-auto-approve")
        assert requests.get(f"{s3.meta.endpoint_url}/{terraform.name}-shared/page", timeout=60).text == "public"
        assert s3.head_object(Bucket=f"{terraform.name}-locked", Key="record")["ObjectLockRetainUntilDate"].year == 2099
        terraform.assert_no_difference(changed=False)
    finally:
        terraform.call("destroy", "-auto-approve")
    assert not s3.list_buckets(Prefix=terraform.name)["Buckets"]
