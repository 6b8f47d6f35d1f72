"""terraform-aws-modules' S3 module (5.15.4) with access logs, archive classes and replication."""

import os
import pathlib
import shutil

import boto3
import pytest
from module_examples import MODULES
from own_region import wait_for
from terraform_providers import VERSIONS
from test_terraform import Terraform

SOURCES = pathlib.Path(__file__).parent / "s3_module"
MODULE = pathlib.Path(MODULES, "s3-bucket")

pytestmark = [
    pytest.mark.skipif(not shutil.which("terraform"), reason="Terraform is not installed on this machine"),
    pytest.mark.skipif(not MODULES or not MODULE.is_dir(), reason="BREAKWATER_TERRAFORM_MODULES has no module s3-bucket"),
    pytest.mark.parametrize("provider_version", VERSIONS[1:], indirect=True),
    pytest.mark.uses("s3"),
]


def test_the_module_is_applied_planned_and_destroyed(tmp_path):
    session = boto3.Session(profile_name=os.environ.get("AWS_PROFILE", "breakwater"))
    shutil.copytree(MODULE, tmp_path / "s3-bucket")
    terraform, s3 = Terraform(tmp_path, session, SOURCES), session.client("s3")
    terraform.variables = {name: terraform.variables[name] for name in ("endpoint", "region", "name")}
    try:
        terraform.call("apply", "-auto-approve")
        s3.put_object(Bucket=f"{terraform.name}-data", Key="order", Body=b"data")
        [replica] = wait_for("the replica", lambda: s3.list_objects_v2(Bucket=f"{terraform.name}-replica").get("Contents"))
        assert replica["StorageClass"] == "STANDARD_IA"
        wait_for("an access log", lambda: s3.list_objects_v2(Bucket=f"{terraform.name}-logs", Prefix="access/")["KeyCount"])
        terraform.assert_no_difference(changed=False)
    finally:
        terraform.call("destroy", "-auto-approve")
    assert not s3.list_buckets(Prefix=terraform.name)["Buckets"]
