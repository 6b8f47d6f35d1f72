"""terraform-aws-modules' rds, elasticache, dynamodb-table, kms, secrets-manager, sns and iam, with production inputs."""

import json
import os
import pathlib

import boto3
import databases
import pytest
from module_examples import MARKS, applied
from terraform_providers import VERSIONS

SOURCES = pathlib.Path(__file__).parent / "data_modules"
NAME = "data-modules"

# These versions of the modules need version 6 of the provider.
pytestmark = [
    *MARKS[:2],
    pytest.mark.parametrize("provider_version", VERSIONS[1:], indirect=True),
    pytest.mark.uses("dynamodb", "rds", "secretsmanager", "sqs"),
]


def test_the_modules_are_applied_planned_and_destroyed(tmp_path):
    session = boto3.Session(profile_name=os.environ.get("AWS_PROFILE", "breakwater"))
    rds, tables = session.client("rds"), session.client("dynamodb")
    with applied(session, tmp_path, SOURCES, {}):
        database = databases.describe(rds, NAME)
        secret = session.client("secretsmanager").get_secret_value(SecretId=database["MasterUserSecret"]["SecretArn"])
        password = json.loads(secret["SecretString"])["password"]
        [(version,)] = databases.ask(session, rds, NAME, "SHOW server_version", password=password)
        assert version.startswith("16.")
        assert tables.describe_table(TableName=NAME)["Table"]["SSEDescription"]["KMSMasterKeyArn"] == database["KmsKeyId"]
    assert NAME not in [one["DBInstanceIdentifier"] for one in rds.describe_db_instances()["DBInstances"]]
    assert NAME not in tables.list_tables()["TableNames"]
