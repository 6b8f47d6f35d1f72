"""The examples of terraform-aws-modules' RDS module (6.13.1) apply, plan no change, and are destroyed.

docs/start/clients.md lists the changes that are made here.
"""

import os

import boto3
import pytest
from databases import family
from delivered_logs import delivered, group_names
from module_examples import MARKS, applied

pytestmark = [*MARKS, pytest.mark.uses("logs", "rds")]
# Each example's engine, number of instances, and changes.
EXAMPLES = {
    "complete-mysql": ("mysql", 2, {}),
    "replica-mysql": ("mysql", 2, {r"(?m)^ *password *=.*\n": ""}),
    "enhanced-monitoring": ("mysql", 1, {}),
    "complete-postgres": ("postgres", 2, {r'(?s)provider "aws" {\n *alias.*?(?=module "vpc")': ""}),
    "replica-postgres": ("postgres", 2, {}),
}


@pytest.mark.parametrize("example", EXAMPLES)
def test_an_example_is_applied_planned_and_destroyed(tmp_path, example):
    session = boto3.Session(profile_name=os.environ.get("AWS_PROFILE", "breakwater"))
    rds, logs = session.client("rds"), session.client("logs")
    engine, count, changes = EXAMPLES[example]
    if engine == "postgres":
        changes = changes | {'14"': family(rds).removeprefix("postgres") + '"'}
    elif not rds.describe_db_engine_versions(Engine="mysql", EngineVersion="8.0")["DBEngineVersions"]:
        pytest.skip("MySQL 8.0 isn't installed, and micromamba isn't on the PATH")

    def instances():
        return [one for one in rds.describe_db_instances()["DBInstances"] if one["DBInstanceIdentifier"].startswith(example)]

    with applied(session, tmp_path, f"rds/examples/{example}", changes):
        assert [(one["Engine"], one["DBInstanceStatus"]) for one in instances()] == [(engine, "available")] * count
        exporting = [one["DBInstanceIdentifier"] for one in instances() if one.get("EnabledCloudwatchLogsExports")]
        assert exporting
        if engine == "postgres":
            for instance in exporting:
                delivered(logs, f"/aws/rds/instance/{instance}/postgresql", "ready to accept")
    assert not instances()
    # These examples manage their log groups, which RDS must not create again.
    assert not group_names(logs, "/aws/rds/instance/complete-")
