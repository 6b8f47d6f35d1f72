"""docs/examples/architecture.yaml builds an architecture whose parts all work, and deletes it."""

import json
import time

import databases
import pytest
import redis
from amazondax import AmazonDaxClient
from calls import until
from ec2_lab import BASE_IMAGE, FIRST_BOOT_TIMEOUT_S
from ec2_volumes import temporary_account
from own_region import HERE
from stack_templates import TIMEOUT_S, Stack
from subscribers import Subscriber, subscribe

pytestmark = [
    pytest.mark.long,
    pytest.mark.slow,
    pytest.mark.uses(
        "cloudtrail", "cloudwatch", "config", "dax", "dynamodb", "ec2", "elasticache", "rds", "s3", "secretsmanager", "sns",
    ),
]

TEMPLATE = (HERE / "docs/examples/architecture.yaml").read_text()
ITEM = {"id": {"S": "1"}}


@pytest.fixture
def session():
    """An account has only one recorder."""
    with temporary_account() as session:
        yield session


def check_databases(session, ids):
    rds = session.client("rds")
    primary, replica = (databases.describe(rds, ids[logical]) for logical in ("Database", "Replica"))
    assert primary["MultiAZ"] and primary["StorageEncrypted"] and replica["StorageEncrypted"]
    for instance in primary, replica:
        assert instance["KmsKeyId"].endswith(ids["Key"])
        assert instance["DBSubnetGroup"]["VpcId"] == ids["Vpc"]
        assert [group["VpcSecurityGroupId"] for group in instance["VpcSecurityGroups"]] == [ids["DataGroup"]]
    secret = json.loads(session.client("secretsmanager").get_secret_value(SecretId=ids["DatabaseSecret"])["SecretString"])

    def query(logical, sql):
        return databases.ask(session, rds, ids[logical], sql, password=secret["password"])

    query("Database", "CREATE TABLE stock AS SELECT 7 AS count")
    until(lambda: query("Replica", "SELECT to_regclass('stock')"), lambda rows: rows[0][0], TIMEOUT_S)
    assert query("Replica", "TABLE stock") == [(7,)]


def check_cache_and_table(session, outputs):
    cache = redis.Redis.from_url(f"redis://{outputs['Cache']}")
    assert cache.set("session", "ann") and cache.get("session") == b"ann"
    dax = AmazonDaxClient(session, region_name=session.region_name, endpoint_url=outputs["Dax"])
    dax.put_item(TableName=outputs["Table"], Item=ITEM)
    dax.close()
    assert session.client("dynamodb").get_item(TableName=outputs["Table"], Key=ITEM, ConsistentRead=True)["Item"] == ITEM


def check_alarm(session, ids):
    subscriber = Subscriber()
    subscribe(session.client("sns"), ids["Alerts"], subscriber, "/")
    session.client("cloudwatch").set_alarm_state(AlarmName=ids["DatabaseBusy"], StateValue="ALARM", StateReason="test")
    notification = until(lambda: subscriber.messages("/"), bool, TIMEOUT_S)[0]
    assert json.loads(notification["Message"])["AlarmName"] == ids["DatabaseBusy"]


def launch_application(session, ids, outputs):
    """Launches an instance, whose volume isn't encrypted, and waits until it has reached the cache."""
    ec2, cache = session.client("ec2"), outputs["Cache"].replace(":", "/")
    script = f"#!/bin/bash\nexec 3<>/dev/tcp/{cache} && printf 'PING\\r\\n' >&3 && head -1 <&3"
    place = {"SubnetId": ids["PublicSubnet"], "SecurityGroupIds": [ids["ApplicationGroup"]]}
    launched = ec2.run_instances(ImageId=BASE_IMAGE, InstanceType="t3.micro", MinCount=1, MaxCount=1, UserData=script, **place)
    instance = launched["Instances"][0]["InstanceId"]
    console = lambda: ec2.get_console_output(InstanceId=instance).get("Output", "")
    assert "+PONG" in until(console, lambda output: "user data: f" in output, FIRST_BOOT_TIMEOUT_S)
    return instance


def check_rules(session, ids):
    def results(rule):
        found = session.client("config").get_compliance_details_by_config_rule(ConfigRuleName=ids[rule])["EvaluationResults"]
        return [result["ComplianceType"] for result in found]

    expected = {"BucketsEncrypted": ["COMPLIANT"], "DatabasesEncrypted": ["COMPLIANT"] * 2, "VolumesEncrypted": ["NON_COMPLIANT"]}
    until(lambda: {rule: results(rule) for rule in expected}, lambda found: found == expected, TIMEOUT_S)


def test_every_part_works_and_only_the_audit_logs_outlive_the_stack(session):
    stack, client, started = Stack(session), session.client, time.monotonic()
    assert stack.create(TEMPLATE) == "CREATE_COMPLETE", stack.reasons()
    print(f"deployed in {time.monotonic() - started:.1f} s")
    assert stack.reasons() == ""
    ids, outputs = stack.ids(), {one["OutputKey"]: one["OutputValue"] for one in stack.describe()["Outputs"]}

    routes = client("ec2").describe_route_tables(Filters=[{"Name": "association.subnet-id", "Values": [ids["PublicSubnet"]]}])
    assert ids["Gateway"] in [route.get("GatewayId") for route in routes["RouteTables"][0]["Routes"]]
    check_databases(session, ids)
    check_cache_and_table(session, outputs)
    check_alarm(session, ids)
    instance = launch_application(session, ids, outputs)
    check_rules(session, ids)
    client("ec2").terminate_instances(InstanceIds=[instance])
    client("ec2").get_waiter("instance_terminated").wait(InstanceIds=[instance], WaiterConfig=databases.SOON)
    assert client("cloudtrail").get_trail_status(Name=ids["Trail"])["IsLogging"]

    assert stack.delete() == "DELETE_COMPLETE", stack.reasons()
    left = [
        *(vpc for vpc in client("ec2").describe_vpcs()["Vpcs"] if not vpc["IsDefault"]),
        *client("rds").describe_db_instances()["DBInstances"],
        *client("elasticache").describe_replication_groups()["ReplicationGroups"],
        *client("dax").describe_clusters()["Clusters"],
        *client("dynamodb").list_tables()["TableNames"],
        *client("secretsmanager").list_secrets()["SecretList"],
        *client("cloudwatch").describe_alarms()["MetricAlarms"],
        *client("sns").list_topics()["Topics"],
        *client("cloudtrail").describe_trails()["trailList"],
        *client("config").describe_configuration_recorders()["ConfigurationRecorders"],
        *client("config").describe_config_rules()["ConfigRules"],
        *(role for role in client("iam").list_roles()["Roles"] if role["Path"] == "/"),
    ]
    assert left == []
    # Automated snapshots are garbage-collected after their instance.
    until(lambda: client("rds").describe_db_snapshots()["DBSnapshots"], lambda snapshots: snapshots == [], TIMEOUT_S)
    assert [bucket["Name"] for bucket in client("s3").list_buckets()["Buckets"]] == [ids["AuditLogs"]]
