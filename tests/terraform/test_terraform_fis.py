"""An experiment that Terraform creates fails over a database and throttles a table, until an alarm stops it."""

import os
import pathlib
import shutil
import time

import boto3
import psycopg
import pytest
from botocore.config import Config
from botocore.exceptions import ClientError
from test_terraform import Terraform

SOURCES = pathlib.Path(__file__).parent / "fis"
TIMEOUT_S = 180

pytestmark = [
    pytest.mark.skipif(not shutil.which("terraform"), reason="Terraform is not installed on this machine"),
    pytest.mark.uses("cloudwatch", "dynamodb", "fis", "rds"),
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


def poll(what, read):
    deadline = time.monotonic() + TIMEOUT_S
    while not (value := read()):
        assert time.monotonic() < deadline, f"timed out waiting for {what}"
        time.sleep(0.2)
    return value


def test_an_alarm_stops_the_experiment_and_everything_is_as_before(session, terraform):
    fis, rds, cloudwatch = (session.client(service) for service in ("fis", "rds", "cloudwatch"))
    dynamodb, name = session.client("dynamodb", config=Config(retries={"total_max_attempts": 1})), terraform.name

    def database():
        return rds.describe_db_instances(DBInstanceIdentifier=name)["DBInstances"][0]

    def query(statement):
        endpoint = database()["Endpoint"]
        address = {"host": endpoint["Address"], "port": endpoint["Port"], "dbname": "shop"}
        with psycopg.connect(**address, user="app", password="secret99") as connection:
            return connection.execute(statement).rowcount

    def place_order():
        """As the shop would, it reports the orders that fail."""
        try:
            return dynamodb.put_item(TableName=name, Item={"pk": {"S": "order"}})
        except ClientError as error:
            errors.add(error.response["Error"]["Code"])
            cloudwatch.put_metric_data(
                Namespace=name, MetricData=[{"MetricName": "FailedOrders", "Value": 1, "StorageResolution": 1}]
            )
            return None

    def ended():
        place_order()
        experiment = fis.get_experiment(id=experiment_id)["experiment"]
        return experiment if "endTime" in experiment else None

    terraform.call("apply", "-auto-approve")
    terraform.assert_no_difference(changed=False)
    query("CREATE TABLE stock AS SELECT generate_series(1, 100)")
    before, errors = database(), set()
    poll("the alarm to be OK", lambda: cloudwatch.describe_alarms(AlarmNames=[name], StateValue="OK")["MetricAlarms"])

    template_id = terraform.run("output", "-raw", "template_id").stdout
    experiment_id = fis.start_experiment(experimentTemplateId=template_id)["experiment"]["id"]
    experiment = poll("the experiment to end", ended)
    assert experiment["state"] == {"status": "stopped", "reason": "Experiment halted by stop condition."}
    assert {action: one["state"]["status"] for action, one in experiment["actions"].items()} == {
        "failover": "completed",
        "throttle": "stopped",
    }
    assert errors == {"ThrottlingException"}

    poll("orders to succeed", place_order)
    after = database()
    assert (after["DBInstanceStatus"], after["AvailabilityZone"]) == ("available", before["SecondaryAvailabilityZone"])
    assert query("UPDATE stock SET generate_series = 0") == 100
    terraform.assert_no_difference(changed=False)

    changes = {address: what for address, what in terraform.actions(changed=True).items() if what != ["no-op"]}
    assert changes == {"aws_fis_experiment_template.bad_day": ["update"]}
    terraform.call("apply", "-auto-approve", changed=True)
    terraform.assert_no_difference(changed=True)
    terraform.call("destroy", "-auto-approve", changed=True)
    with pytest.raises(fis.exceptions.ResourceNotFoundException):
        fis.get_experiment_template(id=template_id)
