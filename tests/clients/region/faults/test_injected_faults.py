"""`chaos errors`, `delay`, `slow`, `fill-disk` and `clear`, on a region of their own."""

import json
import re
import time

import databases
import psycopg
import pytest
from botocore.config import Config
from botocore.exceptions import ClientError
from own_region import OwnRegion, all_keys, create, load, retried, wait_for
from sessions import new_session

pytestmark = pytest.mark.uses("dynamodb", "fis", "rds", "s3", "sns")

ITEM = {"pk": {"S": "a"}}


@pytest.fixture(scope="module")
def started():
    region = OwnRegion()
    region.directory.chmod(0o711)
    region.up()
    for table in ("orders", "other"):
        create(region.dynamodb(), table)
    yield region
    region.remove()


@pytest.fixture
def region(started):
    yield started
    started.run("chaos", "clear")
    assert faults(started) == []


def faults(region):
    return json.loads(region.run("status", "--json", check=False))["faults"]


def error_of(call, **request):
    try:
        call(**request)
    except ClientError as error:
        return error.response["Error"]["Code"], error.response["ResponseMetadata"]["HTTPStatusCode"]
    return None


def duration(call, **request):
    start = time.monotonic()
    call(**request)
    return time.monotonic() - start


@pytest.mark.parametrize("data_nodes_only", [pytest.param(False, marks=pytest.mark.slow), True])
def test_a_share_of_puts_fails_without_effect_and_boto3_retries_them(region, data_nodes_only):
    region.run("chaos", "errors", "dynamodb", "--operation", "PutItem", "--percent", "30")
    assert faults(region)[0].startswith("internal errors in 30 % of dynamodb PutItem calls")
    once, failed = region.dynamodb(data_nodes_only), 0
    for n in range(300):
        key = {"pk": {"S": f"{data_nodes_only}-{n}"}}
        error = error_of(once.put_item, TableName="orders", Item=key)
        assert error in (None, ("InternalServerError", 500))
        assert ("Item" in once.get_item(TableName="orders", Key=key, ConsistentRead=True)) == (error is None)
        failed += error is not None
    # Five standard deviations around 90.
    assert 50 <= failed <= 130
    config = Config(retries={"max_attempts": 15})
    retrying = region.session().client("dynamodb", endpoint_url=once.meta.endpoint_url, config=config)
    assert sum(retrying.put_item(TableName="orders", Item=ITEM)["ResponseMetadata"]["RetryAttempts"] for _ in range(40)) > 0


FORMS = {
    "dynamodb": ("list_tables", "InternalServerError", ("ThrottlingException", 400)),
    "s3": ("list_buckets", "InternalError", ("SlowDown", 503)),
    "ec2": ("describe_vpcs", "InternalError", ("RequestLimitExceeded", 503)),
    "iam": ("list_users", "InternalFailure", ("Throttling", 400)),
    "rds": ("describe_db_instances", "InternalFailure", ("Throttling", 400)),
    "sns": ("list_topics", "InternalError", ("Throttling", 400)),
    "kms": ("list_keys", "KMSInternalException", ("ThrottlingException", 400)),
    "secretsmanager": ("list_secrets", "InternalServiceError", ("ThrottlingException", 400)),
    "inspector2": ("list_findings", "InternalServerException", ("ThrottlingException", 429)),
    "resourcegroupstaggingapi": ("get_tag_keys", "InternalServiceException", ("ThrottledException", 400)),
}


def test_each_service_fails_in_its_own_form(region):
    calls = {service: getattr(region.client(service), form[0]) for service, form in FORMS.items()}

    def errors(kind):
        region.run("chaos", "errors", "all", "--error", kind)
        found = {service: error_of(call) for service, call in calls.items()}
        # An experiment can always be stopped.
        region.client("fis").list_experiments()
        region.run("chaos", "clear")
        return found

    assert errors("internal") == {service: (form[1], 500) for service, form in FORMS.items()}
    assert errors("throttling") == {service: form[2] for service, form in FORMS.items()}
    assert {status for _, status in errors("unavailable").values()} == {503}
    assert not any(error_of(call) for call in calls.values())


def test_a_fault_hits_only_its_resource_principal_and_account(region):
    dynamodb, iam, s3 = region.dynamodb(), region.client("iam"), region.client("s3")
    for bucket in ("broken", "broken-not"):
        s3.create_bucket(Bucket=bucket)
    output = region.run("chaos", "errors", "dynamodb,s3", "--resource", "orders", "--resource", "arn:aws:s3:::broken")
    assert error_of(dynamodb.get_item, TableName="orders", Key=ITEM)
    assert not error_of(dynamodb.get_item, TableName="other", Key=ITEM)
    puts = [{"PutRequest": {"Item": ITEM}}]
    assert error_of(dynamodb.batch_write_item, RequestItems={"other": puts, "orders": puts})
    assert "Item" not in dynamodb.get_item(TableName="other", Key=ITEM, ConsistentRead=True)
    assert error_of(s3.put_object, Bucket="broken", Key="a", Body=b"x")
    assert not error_of(s3.put_object, Bucket="broken-not", Key="a")
    region.run("chaos", "clear", re.search(r"clear (\w+)", output)[1])
    assert faults(region) == [] and s3.list_objects_v2(Bucket="broken")["KeyCount"] == 0

    account = region.client("sts").get_caller_identity()["Account"]
    trust = {"Statement": [{"Effect": "Allow", "Principal": {"AWS": account}, "Action": "sts:AssumeRole"}]}
    arn = iam.create_role(RoleName="shop", AssumeRolePolicyDocument=json.dumps(trust))["Role"]["Arn"]
    assume = region.client("sts").assume_role
    wait_for("the role can be assumed", lambda: not error_of(assume, RoleArn=arn, RoleSessionName="web"))
    keys = assume(RoleArn=arn, RoleSessionName="web")["Credentials"]
    session = new_session(keys["AccessKeyId"], keys["SecretAccessKey"], keys["SessionToken"])
    as_role = session.client("sts", endpoint_url=iam.meta.endpoint_url, config=Config(retries={"total_max_attempts": 1}))
    region.run("chaos", "errors", "sts", "--principal", "shop")
    region.run("chaos", "errors", "sts", "--account", "999999999999")
    assert error_of(as_role.get_caller_identity) and not error_of(region.client("sts").get_caller_identity)


def test_a_delayed_call_waits_and_succeeds(region):
    dynamodb = region.dynamodb()
    region.run("chaos", "delay", "dynamodb", "700", "--operation", "Get*", "--resource", "orders")
    region.run("chaos", "delay", "kms", "400")
    assert duration(dynamodb.get_item, TableName="orders", Key=ITEM) >= 0.7
    assert duration(region.client("kms").list_keys) >= 0.4


def test_a_fault_ends_by_itself_even_without_control_nodes(region):
    dynamodb = region.dynamodb(data_nodes_only=True)
    region.run("chaos", "errors", "dynamodb", "--seconds", "10")
    assert error_of(dynamodb.get_item, TableName="orders", Key=ITEM)
    region.chaos("kill", "control-node")
    wait_for("the fault ends", lambda: not error_of(dynamodb.get_item, TableName="orders", Key=ITEM))


@pytest.mark.parametrize(("words", "message"), [
    ("errors dynamo", "the services are"),
    ("errors dynamodb --operation put-item", "no operation"),
    ("errors dynamodb --percent 0", "--percent"),
    ("delay s3", "needs a target and milliseconds"),
    ("kill az-b --percent 5", "doesn't take --percent"),
    ("slow az-b 99999", "at most"),
    ("fill-disk kms-node-a1", "applies to"),
    ("clear nothing", "no fault has the id"),
])
def test_mistakes_are_refused(started, words, message):
    result = started.process("chaos", *words.split())
    assert result.returncode == 1 and message in result.stderr


def test_a_quorum_waits_for_slow_zones_even_after_a_restart(region):
    dynamodb = region.dynamodb()
    for zone in ("az-a", "az-b"):
        region.run("chaos", "slow", zone, "60")
    region.chaos("restart", "dynamo-node-c1")
    region.up()
    assert faults(region) == ["slow az-a by 60 ms", "slow az-b by 60 ms"]
    # Every pair of zones now has a slow link, in both directions.
    assert min(retried(lambda: duration(dynamodb.put_item, TableName="orders", Item=ITEM)) for _ in range(10)) >= 0.12


@pytest.mark.no_retry
def test_full_disks_refuse_writes_and_lose_nothing(region):
    dynamodb, keys = region.dynamodb(), {str(n) for n in range(50)}
    create(dynamodb, "kept")
    retried(lambda: load(dynamodb, "kept", keys))
    region.chaos("fill-disk", "dynamo-node-a1")
    retried(lambda: load(dynamodb, "kept", ["one-full"]))
    wait_for("the node stops", lambda: "disk is full" in (region.status()["dynamo-node-a1"]["reason"] or ""))
    region.chaos("fill-disk", "dynamo-node-b1")
    assert error_of(dynamodb.put_item, TableName="kept", Item=ITEM)[1] >= 500
    assert faults(region) == ["fill-disk dynamo-node-a1, dynamo-node-b1"]
    region.run("chaos", "clear")
    retried(lambda: dynamodb.delete_item(TableName="kept", Key=ITEM))
    assert all_keys(dynamodb, "kept") == keys | {"one-full"}


def test_a_database_on_a_full_disk_refuses_writes_until_it_has_space(region):
    rds = region.client("rds")
    instance = databases.create(rds)
    endpoint = databases.describe(rds, instance)["Endpoint"]

    def can_write():
        try:
            with psycopg.connect(host=endpoint["Address"], port=endpoint["Port"], user="app", password=databases.PASSWORD,
                                 dbname="shop", sslmode="require", connect_timeout=10, autocommit=True) as connection:
                return connection.execute("CREATE TABLE IF NOT EXISTS t (n int); INSERT INTO t VALUES (1)")
        except psycopg.Error:
            return None

    wait_for("a write", can_write)
    region.chaos("fill-disk", f"sql-primary:{instance}")
    wait_for("storage-full", lambda: databases.describe(rds, instance)["DBInstanceStatus"] == "storage-full")
    wait_for("writes are refused", lambda: not can_write())
    region.run("chaos", "clear")
    wait_for("a write", can_write)
    databases.delete(rds, instance)


def test_status_lists_every_fault_and_clear_ends_them(region):
    region.wait_whole()
    commands = ["stale orders 500", "throttle orders", "errors sns", "slow az-c 20", "kill kms-node-a1", "pause dax-node-b1",
                "cut cache-node-c1"]
    for words in commands:
        region.run("chaos", *words.split())
    listed = faults(region)
    assert listed[:-1] == ["kill kms-node-a1", "pause dax-node-b1", "cut cache-node-c1", "slow az-c by 20 ms",
                           "stale orders by 500 ms", "throttle orders"]
    assert "sns" in listed[-1] and "FAULTS" in region.table()
    assert len(region.run("chaos", "clear").splitlines()) == len(commands) + 1
    region.wait_whole()
    region.client("sns").list_topics()
