"""Terraform's AWS provider on proactive and custom rules of AWS Config, and on a call that one of them refuses."""

import pathlib
import shutil

import pytest
import test_terraform_config
from test_terraform import Terraform

SOURCES = pathlib.Path(__file__).parent / "enforcement"

pytestmark = [
    pytest.mark.skipif(
    not shutil.which("terraform"), reason="Terraform is not installed on this machine"
),
    pytest.mark.uses("config", "ec2", "s3"),
]

session = test_terraform_config.session


def test_rules_are_applied_enforced_updated_and_destroyed(tmp_path, session):
    config, terraform = session.client("config"), Terraform(tmp_path, session, SOURCES)
    terraform.variables = {
        name: terraform.variables[name] for name in ("endpoint", "region", "name")
    }

    refused = terraform.call(
        "apply", "-auto-approve", "-var=plain_volume=true", check=False
    )
    assert refused.returncode == 1
    assert f"{terraform.name}-encrypted" in refused.stderr
    terraform.assert_no_difference(changed=False)

    terraform.call("apply", "-auto-approve", changed=True)
    terraform.assert_no_difference(changed=True)
    assert (
        "size < "
        in config.get_custom_rule_policy(ConfigRuleName=f"{terraform.name}-small")[
            "PolicyText"
        ]
    )

    terraform.call("destroy", "-auto-approve", changed=True)
    assert config.describe_config_rules()["ConfigRules"] == []
