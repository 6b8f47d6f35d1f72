"""Terraform's AWS provider on AWS Config: the recorder, a rule with remediation, and a conformance pack."""

import os
import pathlib
import shutil
import subprocess
import time

import boto3
import pytest
from test_terraform import Terraform

SOURCES = pathlib.Path(__file__).parent / "config"
BREAKWATER = os.environ.get("BREAKWATER_BIN", str(pathlib.Path(__file__).parents[2] / "target/release/breakwater"))
TIMEOUT_S = 60

pytestmark = [
    pytest.mark.skipif(not shutil.which("terraform"), reason="Terraform is not installed on this machine"),
    pytest.mark.uses(
        "autoscaling", "cloudformation", "cloudtrail", "cloudwatch", "config", "dax", "dynamodb", "elasticache", "rds", "s3",
        "secretsmanager", "sns", "ssm",
    ),
]


@pytest.fixture
def session():
    """An account has one recorder, and remediation changes all of its buckets, so the test has an account of its own."""
    created = subprocess.run([BREAKWATER, "account", "create", "--temporary"], capture_output=True, text=True, check=True)
    session = boto3.Session(profile_name=created.stdout.strip())
    yield session
    subprocess.run([BREAKWATER, "account", "delete", session.profile_name], capture_output=True, check=True)


def wait_for(read, expected):
    deadline = time.monotonic() + TIMEOUT_S
    while (actual := read()) != expected:
        assert time.monotonic() < deadline, f"{actual} instead of {expected}"
        time.sleep(0.2)


def test_config_is_applied_updated_in_place_and_destroyed(tmp_path, session):
    config, terraform = session.client("config"), Terraform(tmp_path, session, SOURCES)
    terraform.variables = {name: terraform.variables[name] for name in ("endpoint", "region", "name")}

    def runs():
        response = config.describe_remediation_execution_status(ConfigRuleName=f"{terraform.name}-versioning")
        return [run["State"] for run in response["RemediationExecutionStatuses"]]

    def scores():
        return [pack["Score"] for pack in config.list_conformance_pack_compliance_scores()["ConformancePackComplianceScores"]]

    terraform.call("apply", "-auto-approve")
    wait_for(runs, ["SUCCEEDED"])
    wait_for(scores, ["0.00"])
    assert session.client("s3").get_bucket_versioning(Bucket=f"{terraform.name}-history")["Status"] == "Enabled"
    terraform.assert_no_difference(changed=False)

    changes = {address: what for address, what in terraform.actions(changed=True).items() if what != ["no-op"]}
    assert list(changes.values()) == [["update"]] * 2, changes
    terraform.call("apply", "-auto-approve", changed=True)
    terraform.assert_no_difference(changed=True)
    wait_for(scores, ["100.00"])

    terraform.call("destroy", "-auto-approve", changed=True)
    assert (scores(), config.describe_config_rules()["ConfigRules"]) == ([], [])
    assert config.describe_configuration_recorders()["ConfigurationRecorders"] == []
