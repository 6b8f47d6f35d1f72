"""Terraform manages zones, records and health checks, and the edge serves them."""

import os
import pathlib
import shutil

import boto3
import pytest
from calls import until
from ec2_lab import TIMEOUT_S
from route53_lab import REFUSED, addresses, web_server
from test_terraform import Terraform

SOURCES = pathlib.Path(__file__).parent / "route53"

pytestmark = [
    pytest.mark.skipif(not shutil.which("terraform"), reason="Terraform is not installed on this machine"),
    pytest.mark.uses("ec2", "route53"),
]


# The provider sleeps before it polls each change.
@pytest.mark.long
def test_zones_and_records_are_applied_changed_and_destroyed(tmp_path):
    terraform = Terraform(tmp_path, boto3.Session(profile_name=os.environ.get("AWS_PROFILE", "breakwater")), SOURCES)

    def wait_for(expected):
        endpoint = terraform.variables["endpoint"]
        until(lambda: addresses(endpoint, f"{terraform.name}.test"), lambda found: found == expected, TIMEOUT_S)

    with web_server() as (port, _):
        terraform.variables = {name: terraform.variables[name] for name in ("endpoint", "region", "name")} | {"port": port}
        try:
            for changed, address in [(False, "192.0.2.1"), (True, "192.0.2.2")]:
                terraform.call("apply", "-auto-approve", changed=changed)
                terraform.assert_no_difference(changed=changed)
                wait_for([address])
        finally:
            terraform.call("destroy", "-auto-approve", changed=True)
    wait_for(REFUSED)
