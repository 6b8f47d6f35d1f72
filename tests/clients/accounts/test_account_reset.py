"""A reset leaves an account as it was created, a deletion leaves nothing of it, and neither touches another account."""

import concurrent.futures
import json
import os
import subprocess
import threading
import time
import uuid
from collections.abc import Iterator
from typing import Any

import boto3
import pytest
from account_contents import (
    admin,
    chunks,
    differences,
    processes,
    read_lists,
    servers,
    stored_keys,
)
from botocore.config import Config
from botocore.exceptions import ClientError
from calls import chaos, outcome
from derived import coverage_table, fixtures
from derived.account import Account, Transport, User
from ec2_lab import BASE_IMAGE, FIRST_BOOT_TIMEOUT_S, poll
from identities import allow, name, policy
from own_region import BREAKWATER, FRONT, OwnRegion, create, retried, wait_for
from root_users import events

pytestmark = pytest.mark.uses("all")

FIRST = "111122223333"
ADMINISTRATOR_ACCESS = "arn:aws:iam::aws:policy/AdministratorAccess"
DATA_NODES = Transport(to_data_nodes=True)
ITEM = {"pk": {"S": "a"}}
TOPIC_TEMPLATE = json.dumps({"Resources": {"Topic": {"Type": "AWS::SNS::Topic", "Properties": {"TopicName": "of-stack"}}}})


def run(*words: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run([BREAKWATER, "account", *words], capture_output=True, text=True, timeout=300, check=False)


def reset(*words: str) -> None:
    result = run("reset", *words)
    assert result.returncode == 0, result.stderr


def fill_small(user: User, bucket: str) -> None:
    """Creates resources that start no server. It fails if one of them exists."""
    iam, dynamodb, s3 = user.client("iam"), user.client("dynamodb"), user.client("s3")
    iam.create_account_alias(AccountAlias=bucket)
    iam.create_user(UserName="guest")
    create(dynamodb, "orders")
    assert "Item" not in dynamodb.get_item(TableName="orders", Key=ITEM, ConsistentRead=True)
    dynamodb.put_item(TableName="orders", Item=ITEM)
    stream = {"StreamEnabled": True, "StreamViewType": "KEYS_ONLY"}
    dynamodb.update_table(TableName="orders", DeletionProtectionEnabled=True, StreamSpecification=stream)
    s3.create_bucket(Bucket=bucket)
    assert s3.list_objects_v2(Bucket=bucket)["KeyCount"] == 0
    s3.put_object(Bucket=bucket, Key="report", Body=b"contents")
    key = user.client("kms").create_key()["KeyMetadata"]["KeyId"]
    user.client("kms").create_alias(AliasName="alias/app", TargetKeyId=key)
    user.client("secretsmanager").create_secret(Name="password", SecretString="a")
    user.client("ssm").put_parameter(Name="stage", Value="a", Type="String")
    user.client("ec2").create_security_group(GroupName="web", Description="a")
    user.client("cloudtrail").create_trail(Name="audit", S3BucketName=bucket)
    user.client("cloudwatch").put_metric_data(Namespace="Shop", MetricData=[{"MetricName": "Orders", "Value": 1}])
    stacks = user.client("cloudformation")
    stacks.create_stack(StackName="app", TemplateBody=TOPIC_TEMPLATE, EnableTerminationProtection=True)
    wait_for("the stack", lambda: stacks.describe_stacks(StackName="app")["Stacks"][0]["StackStatus"] == "CREATE_COMPLETE")


def orders(user: User) -> float:
    """Returns the sum of the metric that `fill_small` publishes."""
    points = user.client("cloudwatch").get_metric_statistics(
        Namespace="Shop", MetricName="Orders", Period=60, Statistics=["Sum"],
        StartTime=time.time() - 3_600, EndTime=time.time() + 600)["Datapoints"]
    return sum(point["Sum"] for point in points)


def metrics(user: User) -> list[dict[str, Any]]:
    """Leaves out the counts of calls, which the test's own calls add to."""
    return [metric for metric in user.client("cloudwatch").list_metrics()["Metrics"] if metric["Namespace"] != "AWS/Usage"]


def identity_keys(account: Account) -> set[str]:
    """Returns the keys that a new account has in the control store."""
    key_id = account.client("iam").list_access_keys()["AccessKeyMetadata"][0]["AccessKeyId"]
    prefixes = ("control/account-made", "iam/account/epoch")
    return {f"iam/aws/{account.id}/user/administrator", f"control/access-key/{key_id}", *(f"{p}/{account.id}" for p in prefixes)}


@pytest.fixture
def endpoint(session: Any) -> str:
    return session.client("sts").meta.endpoint_url


def test_a_reset_account_is_like_a_new_one_and_another_is_unchanged(endpoint: str) -> None:
    account, other, bucket = Account(endpoint), Account(endpoint), name("bucket")
    user, iam = account.administrator, account.client("iam")
    new_keys, new_lists = identity_keys(account), read_lists(user)
    fill_small(user, bucket)
    fill_small(other.administrator, name("bucket"))
    wait_for("the metrics", lambda: orders(user) == 1 and orders(other.administrator) == 1)
    other_lists = read_lists(other.administrator)
    guest = account.create_user(allow("*", "*"))
    chaos("errors", "sns", "--account", account.id)
    deny = policy({"Effect": "Deny", "Action": "*", "Resource": "*"})
    iam.put_user_policy(UserName="administrator", PolicyName="lockout", PolicyDocument=deny)

    reset(account.profile)

    assert stored_keys(account.id) == new_keys
    assert differences(read_lists(user), new_lists) == {}
    assert user.client("dynamodb", DATA_NODES).list_tables()["TableNames"] == []
    assert outcome(guest.client("iam").list_users) == "InvalidClientTokenId"
    assert metrics(user) == [] and orders(user) == 0
    event = wait_for("the reset's event", lambda: events(account, "ResetAccount"))[0]
    assert event["eventSource"] == "breakwater.amazonaws.com" and account.id in json.dumps(event["requestParameters"])
    assert events(account, "CreateBucket") == []
    assert differences(read_lists(other.administrator), other_lists) == {}
    assert orders(other.administrator) == 1 and events(other, "CreateBucket")

    fill_small(user, bucket)
    wait_for("only the new value", lambda: orders(user) == 1)
    for deleted in (account, other):
        deleted.delete()
        assert stored_keys(deleted.id) == {f"iam/account/deleted/{deleted.id}"}


@pytest.mark.smoke("breakwater account")
def test_only_accounts_that_exist_are_reset() -> None:
    for wrong, reason in (("999988887777", "no account 999988887777"), ("no-profile", "neither")):
        result = run("reset", wrong)
        assert result.returncode != 0 and reason in result.stderr


@pytest.mark.long
def test_calls_during_a_reset_are_refused_or_take_full_effect(endpoint: str) -> None:
    account = Account(endpoint)
    secrets, stop, codes = account.client("secretsmanager"), threading.Event(), set()

    def write() -> None:
        while not stop.is_set():
            codes.add(outcome(secrets.create_secret, Name=uuid.uuid4().hex, SecretString="a"))

    writers = [threading.Thread(target=write) for _ in range(4)]
    for writer in writers:
        writer.start()
    try:
        for _ in range(10):
            reset(account.id)
    finally:
        stop.set()
        for writer in writers:
            writer.join()
    assert codes == {"OK", "AccessDeniedException"}
    for page in secrets.get_paginator("list_secrets").paginate():
        assert all(secrets.get_secret_value(SecretId=one["ARN"])["SecretString"] == "a" for one in page["SecretList"])
    account.delete()


@pytest.fixture
def region(monkeypatch: pytest.MonkeyPatch) -> Iterator[OwnRegion]:
    """A region of the test's own, which the command and the SDK use in place of the shared one."""
    region = OwnRegion()
    region.settings = "control-node: trail_files_every_ms = 1000"
    for variable, value in {
        "BREAKWATER_NAME": region.name, "BREAKWATER_ROOT": region.root, "AWS_PROFILE": region.name,
        "AWS_CONFIG_FILE": region.directory / "config", "AWS_SHARED_CREDENTIALS_FILE": region.directory / "credentials",
    }.items():
        monkeypatch.setenv(variable, str(value))
    try:
        region.up()
        yield region
    finally:
        region.remove()


def fill_everything(region: OwnRegion, account: Account) -> set[int]:
    """Creates every type of resource that the tests of permissions know, and data in blobs. Returns the servers' pids."""
    for service in coverage_table.read():
        fixtures.create(service, account)
    ec2, dynamodb, rds = account.client("ec2"), account.client("dynamodb"), account.client("rds")
    fill_small(account.administrator, f"logs-{account.id}")
    account.client("cloudtrail").start_logging(Name="audit")
    dynamodb.create_backup(TableName="orders", BackupName="nightly")
    dynamodb.update_continuous_backups(TableName="orders", PointInTimeRecoverySpecification={"PointInTimeRecoveryEnabled": True})
    launch = {"ImageId": BASE_IMAGE, "InstanceType": "t3.micro", "MinCount": 1, "MaxCount": 1, "DisableApiTermination": True}
    ec2.run_instances(**launch)
    instance_ids = [one["InstanceId"] for group in ec2.describe_instances()["Reservations"] for one in group["Instances"]]
    poll("an instance", lambda: "systemd" in servers(region, *instance_ids).values(), FIRST_BOOT_TIMEOUT_S)
    poll("the servers", lambda: {"postgres", "memcached"} < set(servers(region).values()))
    for read, status, ready in (
        (lambda: rds.describe_db_snapshots(SnapshotType="manual")["DBSnapshots"], "Status", "available"),
        (lambda: account.client("elasticache").describe_snapshots()["Snapshots"], "SnapshotStatus", "available"),
        (lambda: ec2.describe_snapshots(OwnerIds=["self"])["Snapshots"], "State", "completed"),
        (lambda: dynamodb.list_backups()["BackupSummaries"], "BackupStatus", "AVAILABLE"),
    ):
        poll(status, lambda: any(one[status] == ready for one in read()))  # noqa: B023
    poll("a trail's file", lambda: account.client("cloudtrail").get_trail_status(Name="audit").get("LatestDeliveryTime"))
    return set(servers(region, *instance_ids))


@pytest.mark.long
def test_a_reset_of_everything_completes_after_its_caller_and_the_leader_die(region: OwnRegion) -> None:
    endpoint = f"http://127.0.0.1:{FRONT + region.offset}"
    account, other = Account(endpoint), Account(endpoint)
    fill_small(other.administrator, "bystander")
    other.client("rds").create_db_instance(
        DBInstanceIdentifier="tagged", Engine="postgres", DBInstanceClass="db.t3.micro", AllocatedStorage=20,
        MasterUsername="app", ManageMasterUserPassword=True, BackupRetentionPeriod=0)
    other.client("rds").get_waiter("db_instance_available").wait(WaiterConfig={"Delay": 0.2, "MaxAttempts": 900})
    new_keys, new_lists = identity_keys(account), read_lists(account.administrator)
    other_lists, other_chunks = read_lists(other.administrator), chunks()
    other_servers = servers(region)
    own_servers = fill_everything(region, account) - other_servers.keys()
    assert other_servers and len(own_servers) >= 4 and chunks() > other_chunks
    changed = {operation.split()[0] for operation in differences(read_lists(account.administrator), new_lists)}
    assert changed == {operation.split()[0] for operation in new_lists} - {"sts"}

    # The leader can't complete the reset, so it dies during it however slow the test is.
    leader = region.meta_leader()
    admin(leader, "/faults/arm", "task.account_purged=error@1")
    with subprocess.Popen([BREAKWATER, "account", "reset", account.id], stderr=subprocess.DEVNULL) as caller:
        wait_for("a refusal", lambda: outcome(account.client("sns").list_topics) != "OK")
        caller.kill()
    with pytest.raises(ClientError, match="is being reset"):
        account.administrator.client("dynamodb", DATA_NODES).list_tables()
    region.chaos("kill", leader)
    survivor = next(host for host in ("control-node-a1", "control-node-b1") if host != leader)
    wait_for("a new leader", lambda: region.meta_leader() != leader)
    wait_for("the reset's end", lambda: f"iam/account/request/{account.id}" not in stored_keys(account.id, survivor))

    assert stored_keys(account.id, survivor) == new_keys
    assert not own_servers & processes().keys() and servers(region) == other_servers
    region.chaos("start", leader)
    region.wait_whole()
    assert differences(retried(lambda: read_lists(account.administrator)), new_lists) == {}
    assert metrics(account.administrator) == []
    assert differences(read_lists(other.administrator), other_lists) == {}
    wait_for("the removal of the blobs' files", lambda: chunks() == other_chunks)

    own_servers = fill_everything(region, account) - other_servers.keys()
    account.delete()
    assert stored_keys(account.id) == {f"iam/account/deleted/{account.id}"}
    assert not own_servers & processes().keys() and servers(region) == other_servers
    wait_for("the removal of the blobs' files", lambda: chunks() == other_chunks)


@pytest.mark.long
def test_the_first_account_is_reset_and_retains_the_regions_hosts_and_root_user(region: OwnRegion) -> None:
    region.environment["AWS_PROFILE"] = region.run("account", "create", "--temporary").strip()
    assert "name the one to reset" in region.process("account", "reset").stderr
    session = boto3.Session(profile_name=region.name)
    key = session.get_credentials()
    user = User("administrator", key.access_key, key.secret_key, f"http://127.0.0.1:{FRONT + region.offset}", os.devnull)
    ssm, iam = user.client("ssm"), user.client("iam")

    def hosts() -> set[str]:
        return {node["InstanceId"] for node in ssm.describe_instance_information(MaxResults=50)["InstanceInformationList"]}

    wait_for("the agents", lambda: len(hosts()) >= len(region.status()))
    wait_for("the root password", lambda: iam.get_account_summary()["SummaryMap"]["AccountPasswordPresent"])
    before = hosts()
    fill_small(user, "first")
    iam.detach_user_policy(UserName="administrator", PolicyArn=ADMINISTRATOR_ACCESS)

    reset()

    assert hosts() == before and iam.get_account_summary()["SummaryMap"]["AccountPasswordPresent"] == 1
    attached = iam.list_attached_user_policies(UserName="administrator")["AttachedPolicies"]
    assert [one["PolicyArn"] for one in attached] == [ADMINISTRATOR_ACCESS]
    fill_small(user, "first")
    assert run("delete", FIRST).returncode != 0 and run("delete", region.name).returncode != 0
    region.wait_whole()


@pytest.mark.long
def test_the_transactions_of_other_accounts_survive_a_reset_of_the_account_that_stores_them(region: OwnRegion) -> None:
    dynamodb = region.dynamodb()
    create(dynamodb, "orders")
    values = {":one": {"N": "1"}}
    update = {"TableName": "orders", "Key": ITEM, "UpdateExpression": "ADD n :one", "ExpressionAttributeValues": values}
    request = {"TransactItems": [{"Update": update}], "ClientRequestToken": "once"}
    retried(lambda: dynamodb.transact_write_items(**request))
    region.run("account", "create", "000000000000", "--temporary")
    reset("000000000000")
    retried(lambda: dynamodb.transact_write_items(**request))
    assert dynamodb.get_item(TableName="orders", Key=ITEM, ConsistentRead=True)["Item"]["n"] == {"N": "1"}


@pytest.mark.long
def test_a_reset_waits_for_a_call_that_a_fault_delays_beyond_its_first_attempt(region: OwnRegion) -> None:
    account = Account(f"http://127.0.0.1:{FRONT + region.offset}")
    session = boto3.Session(profile_name=account.profile)
    sns = session.client("sns", config=Config(read_timeout=300, retries={"total_max_attempts": 1}))
    # A fault that names a resource delays a call after its authorization.
    region.run("chaos", "delay", "sns", "45000", "--resource", "late")
    is_sent = threading.Event()
    sns.meta.events.register("before-send", lambda **_: is_sent.set())
    with concurrent.futures.ThreadPoolExecutor() as pool:
        creation = pool.submit(outcome, sns.create_topic, Name="late")
        assert is_sent.wait(60)
        # Nothing shows that a call is authorized. One that arrives after the reset has begun is refused, which is correct too.
        time.sleep(3)
        reset(account.id)
        assert creation.result() in ("OK", "AuthorizationError", "AccessDenied")
    assert sns.list_topics()["Topics"] == []
