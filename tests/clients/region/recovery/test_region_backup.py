"""A running region is backed up, and restored as another."""

import contextlib
import copy
import json
import os
import random
import shutil
import subprocess
import time

import databases
import disks
import pytest
import redis
from account_contents import differences, read_lists
from caches import described, make
from derived import coverage_table, fixtures
from derived.account import Account
from ec2_lab import Lab
from identities import allow
from lambda_lab import Functions
from own_region import BREAKWATER, FRONT, HERE, OwnRegion, all_keys, wait_for
from region_workload import Bucket, MySql, Postgres, Redis, Table, folder, losses, quorum_stores, refusal, writing

pytestmark = pytest.mark.uses(
    "cloudtrail", "cloudwatch", "ec2", "elasticache", "lambda", "logs", "rds", "s3", "secretsmanager", "sqs",
)

MARKER = "a-text-that-only-the-region-may-know"
STORE_ORDERS = """
    import boto3

    def handler(event, context):
        for record in event["Records"]:
            item = {"pk": {"S": record["body"]}, "n": {"S": record["body"] * 20}}
            boto3.client("dynamodb").put_item(TableName="numbers", Item=item)
"""


@pytest.fixture
def region():
    region = OwnRegion()
    try:
        region.up()
        yield region
    finally:
        region.remove()


@pytest.fixture
def other(region):
    """It has another name, folder and ports, and doesn't exist yet."""
    other = OwnRegion()
    yield other
    other.remove()


class Target:
    def __init__(self, region, path=None):
        self.region, self.path, self.key = region, path or region.directory / "backups", region.directory / "backup.key"

    def back_up(self, *words):
        output = self.region.run("backup", self.path, *words)
        assert "not in the backup" not in output
        shutil.copy(folder(self.region) / "operator/backup.key", self.key)
        return output

    def restore_words(self, region):
        return "restore", self.path, "--key", self.key, "--port-offset", str(region.offset)

    def restore(self, region, stores, *words, stdin=None):
        region.run(*self.restore_words(region), *words, stdin=stdin)
        for store in stores:
            store.use(region)

    def names(self, *words):
        return [one["name"] for one in json.loads(self.region.run("backup", "list", self.path, "--json", *words))["backups"]]

    def files(self, pattern="**/*"):
        return sorted(path for path in self.path.glob(pattern) if path.is_file())


def use_by_default(monkeypatch, region):
    for variable, value in {**region.variables(), "AWS_PROFILE": region.name}.items():
        monkeypatch.setenv(variable, value)


def move_under_load(region, other, stores):
    target = Target(region)
    with writing(stores):
        began = time.time()
        assert "KEEP A COPY ELSEWHERE" in target.back_up()
    region.run("down", "--wipe")
    target.restore(other, stores)
    for store in stores:
        store.forget(after=began)
    with writing(stores):
        other.wait_whole()
    assert losses(stores) == {}


def reconnect(instance, region):
    instance.ec2 = region.client("ec2")
    return instance.wait_for_ssh()


@pytest.mark.no_retry
def test_a_region_under_load_is_restored_elsewhere(region, other, monkeypatch):
    lab = Lab(region.client("ec2"))
    [instance] = lab.run_instances()
    stores = [*quorum_stores(region), Postgres(region, MultiAZ=True), MySql(region), Redis(region, NumCacheClusters=2)]
    kms = region.client("kms")
    ciphertext = kms.encrypt(KeyId=kms.create_key()["KeyMetadata"]["KeyId"], Plaintext=MARKER)["CiphertextBlob"]
    region.client("secretsmanager").create_secret(Name="password", SecretString=MARKER)
    region.client("cloudwatch").put_metric_data(Namespace="Shop", MetricData=[{"MetricName": "Orders", "Value": 7}])
    region.client("sqs").create_queue(QueueName="orders", Attributes={"VisibilityTimeout": "60"})
    use_by_default(monkeypatch, region)
    function = Functions(region.session()).create(STORE_ORDERS, [allow(["sqs:*", "dynamodb:PutItem"], "*")])
    function.call("create_event_source_mapping", EventSourceArn="arn:aws:sqs:us-east-1:111122223333:orders")
    instance.run(f"echo {MARKER} > file && sync file .")

    move_under_load(region, other, stores)

    assert other.client("kms").decrypt(CiphertextBlob=ciphertext)["Plaintext"] == MARKER.encode()
    assert other.client("secretsmanager").get_secret_value(SecretId="password")["SecretString"] == MARKER
    [point] = other.client("cloudwatch").get_metric_statistics(
        Namespace="Shop", MetricName="Orders", Period=60, Statistics=["Sum"], StartTime=time.time() - 3_600,
        EndTime=time.time() + 60)["Datapoints"]
    assert point["Sum"] == 7
    lookup = [{"AttributeKey": "EventName", "AttributeValue": "CreateSecret"}]
    assert other.client("cloudtrail").lookup_events(LookupAttributes=lookup)["Events"]
    assert reconnect(instance, other).run("cat file") == MARKER
    sqs = other.client("sqs")
    sqs.send_message(QueueUrl=sqs.get_queue_url(QueueName="orders")["QueueUrl"], MessageBody="-1")
    wait_for("the function stores the order", lambda: "-1" in all_keys(stores[0].client, "numbers"))
    shutil.rmtree(lab.directory)


@pytest.mark.long
@pytest.mark.no_retry
def test_encrypted_stopped_sharded_and_replicated_resources_are_restored(region, other):
    lab = Lab(region.client("ec2"))
    [instance] = lab.run_instances(BlockDeviceMappings=[{"DeviceName": "/dev/xvda", "Ebs": {"Encrypted": True}}])
    source = Postgres(region, StorageEncrypted=True)
    stores = [source, MySql(region, engine="mysql", MultiAZ=True), Redis(region, AtRestEncryptionEnabled=True)]
    stopped = [Postgres(region, MultiAZ=True), MySql(region, StorageEncrypted=True)]
    for database in stopped:
        assert database.write_next()
        database.stop()
    source.client.create_db_instance_read_replica(DBInstanceIdentifier="replica", SourceDBInstanceIdentifier=source.name)
    databases.available(source.client, "replica")
    sharded = make(region.client("elasticache"), NumNodeGroups=2, ReplicasPerNodeGroup=1)

    def cluster(region):
        endpoint = described(region.client("elasticache"), sharded)["ConfigurationEndpoint"]
        return redis.RedisCluster(endpoint["Address"], endpoint["Port"])

    cluster(region).mset_nonatomic({key: key for key in "abcdef"})
    instance.run(f"echo {MARKER} > file && sync file .")

    move_under_load(region, other, stores)

    for database in stopped:
        database.use(other)
        database.client.start_db_instance(DBInstanceIdentifier=database.name)
    assert losses(stopped) == {}
    assert b"".join(cluster(other).mget_nonatomic(list("abcdef"))) == b"abcdef"
    assert reconnect(instance, other).run("cat file") == MARKER
    follower = copy.copy(source)
    follower.name = "replica"
    wait_for("the replica catches up", lambda: not follower.lost())
    written = max(source.acknowledged.values())
    wait_for(
        "the archive, which may be five minutes behind",
        lambda: databases.describe(source.client, source.name)["LatestRestorableTime"].timestamp() > written, 400)
    source.client.restore_db_instance_to_point_in_time(
        SourceDBInstanceIdentifier=source.name, TargetDBInstanceIdentifier="latest", UseLatestRestorableTime=True)
    follower.name = databases.available(source.client, "latest")
    assert not follower.lost()
    shutil.rmtree(lab.directory)


@pytest.mark.long
def test_every_service_lists_the_same_resources_after_a_restore(region, monkeypatch):
    use_by_default(monkeypatch, region)
    account = Account(f"http://127.0.0.1:{FRONT + region.offset}")
    empty = read_lists(account.administrator)
    for service in coverage_table.read():
        fixtures.create(service, account)
    region.wait_whole()
    before, target = read_lists(account.administrator), Target(region)
    target.back_up()
    changing = differences(read_lists(account.administrator), before).keys()
    filled = differences(before, empty).keys() - changing
    assert {name.split()[0] for name in filled} == {name.split()[0] for name in empty} - {"sts"}
    region.run("down", "--wipe")
    target.restore(region, [])
    region.wait_whole()
    after = read_lists(account.administrator)
    # A restored database takes a new automated snapshot.
    growing = {"rds DescribeDBSnapshots": "DBSnapshots", "rds DescribeEvents": "Events"}
    assert differences(after, before).keys() - changing <= growing.keys()
    assert all(one in after[name][member] for name, member in growing.items() for one in before[name][member])


@contextlib.contextmanager
def damaged(path, damage):
    original = path.read_bytes()
    path.unlink()
    if damage == "truncated":
        path.write_bytes(original[:-1])
    elif damage == "altered":
        path.write_bytes(original[:-20] + bytes([original[-20] ^ 1]) + original[-19:])
    yield
    path.write_bytes(original)


@pytest.mark.long
def test_a_backup_replaces_the_damaged_files_that_it_would_reuse(region):
    target = Target(region)
    Bucket(region).client.put_object(Bucket="numbers", Key="large", Body=random.Random(1).randbytes(8 << 20))
    target.back_up()
    for path in target.files("pieces/*/*/*"):
        contents = bytearray(path.read_bytes())
        contents[len(contents) // 2] ^= 1
        path.write_bytes(contents)
    target.back_up("--keep", "1")
    assert len(target.names()) == 1 and "intact" in region.run("backup", "verify", target.path)


@pytest.mark.long
def test_a_receipt_handle_from_before_a_restore_deletes_no_new_message(region, other):
    def send_and_receive(sqs, body):
        sqs.send_message(QueueUrl="orders", MessageBody=body)
        return sqs.receive_message(QueueUrl="orders", VisibilityTimeout=0)["Messages"][0]["ReceiptHandle"]

    target = Target(region)
    region.client("sqs").create_queue(QueueName="orders")
    target.back_up()
    handle = send_and_receive(region.client("sqs"), "lost")
    region.run("down", "--wipe")
    target.restore(other, [])
    sqs = other.client("sqs")
    send_and_receive(sqs, "new")
    sqs.delete_message(QueueUrl="orders", ReceiptHandle=handle)
    assert [message["Body"] for message in sqs.receive_message(QueueUrl="orders").get("Messages", [])] == ["new"]


def test_the_target_reveals_nothing_and_its_damage_is_refused_before_any_change(region, other):
    bucket, target, body = Bucket(region), Target(region), random.Random(1).randbytes(3 << 20)
    bucket.client.put_object(Bucket="numbers", Key=MARKER, Body=body)
    target.back_up()
    stored = b"".join(bytes(path.relative_to(target.path)) + path.read_bytes() for path in target.files())
    keys = [path.read_bytes().strip()[-32:] for path in folder(region).glob("hosts/*/identity/*key*")]
    texts = (MARKER, region.session().get_credentials().secret_key, target.key.read_text().strip()[-64:], "PRIVATE KEY")
    secrets = [*keys, *map(str.encode, texts), bytes.fromhex(texts[2]), body[1_000:1_032], b"111122223333"]
    assert keys and len(stored) > len(body) and not any(secret in stored for secret in secrets)

    for path in target.files("pieces/*/*/*")[-1], target.files("backups/*")[0]:
        for damage in "missing", "truncated", "altered":
            with damaged(path, damage):
                for error in refusal(other, *target.restore_words(other)), refusal(region, "backup", "verify", target.path):
                    assert damage in error and path.name in error
    key = target.key.read_text()
    target.key.write_text(key.strip()[:-64] + "0" * 64)
    assert "wrong key" in refusal(other, *target.restore_words(other))
    assert "wrong key" in refusal(region, "backup", target.path, "--key", target.key)
    assert not folder(other).exists() and len(target.names()) == 1
    target.key.write_text(key, encoding="utf-16", newline="\r\n")
    assert "intact" in region.run("backup", "verify", target.path, "--key", target.key)
    assert "exists" in refusal(region, *target.restore_words(region))
    assert "part of the region" in refusal(region, "backup", folder(region) / "inside")
    assert "s3://BUCKET" in refusal(region, "backup", "s3:/vault")


def test_a_full_target_keeps_its_backups(region, tmp_path):
    if not disks.can_mount(tmp_path):
        pytest.skip("mounting needs root")
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=8m", "tmpfs", tmp_path], check=True)
    try:
        target = Target(region, tmp_path)
        target.back_up()
        files = target.files()
        Bucket(region).client.put_object(Bucket="numbers", Key="large", Body=os.urandom(9 << 20))
        assert "the target is full" in refusal(region, "backup", tmp_path, "--keep", "1")
        assert target.files() == files and "intact" in region.run("backup", "verify", tmp_path)
    finally:
        subprocess.run(["umount", "--lazy", tmp_path], check=True)


def killed_when(region, words, is_due):
    """Returns whether the command was still running."""
    with subprocess.Popen([BREAKWATER, *words], env=region.variables(), stderr=subprocess.PIPE, text=True) as process:
        began = time.monotonic()
        while process.poll() is None and not is_due(time.monotonic() - began):
            time.sleep(0.002)
        process.kill()
        assert process.wait() <= 0, process.stderr.read()
        return process.returncode != 0


@pytest.mark.parametrize("growth", [4, pytest.param(1.3, marks=pytest.mark.long)])
@pytest.mark.no_retry
@pytest.mark.slow
def test_killed_backups_and_restores_are_repeated(region, other, growth):
    stores, target = [*quorum_stores(region), Postgres(region)], Target(region)
    delays = [0.02 * growth**step for step in range(40)]
    with writing(stores):
        assert killed_when(region, ["backup", target.path], lambda _: target.files("pieces/*/*/*"))
        assert "no backups" in refusal(region, "backup", "list", target.path)
        began = time.time()
        target.back_up()
        for delay in delays:
            was_killed = killed_when(region, ["backup", target.path, "--keep", "1"], delay.__lt__)
            assert "intact" in region.run("backup", "verify", target.path)
            if not was_killed:
                break
    assert len(target.names()) == 1
    region.down()

    words, marker = target.restore_words(other), folder(other) / "restoring"
    assert killed_when(other, words, lambda _: list(folder(other).glob("hosts/*/data/state")))
    assert "restore hasn't finished" in refusal(other, "up")
    for delay in delays:
        if not killed_when(other, words, delay.__lt__) or not marker.exists():
            break
    other.up()
    for store in stores:
        store.use(other)
        store.forget(after=began)
    assert losses(stores) == {}


def test_a_schedule_keeps_the_newest_backups_and_a_copy_starts_from_them(region, other):
    table, target = Table(region), Target(region)
    Bucket(region).client.put_object(Bucket="numbers", Key="large", Body=os.urandom(20 << 20))
    assert table.write_next()
    target.back_up("--every", "1s", "--keep", "2")
    first = target.files("backups/*")[0]
    wait_for("the first backup expires", lambda: not first.exists())
    key = folder(region) / "operator/backup.key"
    with damaged(key, "altered"):
        wait_for("a problem", lambda: "scheduled backup failed" in region.table())
    region.wait_whole()
    assert "No backups" in region.run("backup", "schedule", "--off")
    target.back_up("--keep", "2")
    assert len(target.names()) == 2 and sum(path.stat().st_size for path in target.files()) < 25 << 20

    other.up("--from", target.path, "--key", target.key)
    table.use(other)
    assert table.write_next()
    other.up("--from", target.path, "--key", target.key)
    assert table.read() == {1, 2} and all_keys(region.dynamodb(), "numbers") == {"1"}


def test_a_sealed_region_gets_new_shares_and_is_restored_from_a_bucket(region, other):
    def shares(output):
        return "\n".join([line for line in output.splitlines() if line.startswith("share1-")][:2]) + "\n"

    stores = [Table(region), Bucket(region)]
    old = shares(region.run("kms", "seal", "--shares", "3", "--threshold", "2"))
    with writing(stores):
        assert "too few" in refusal(region, "kms", "rekey", stdin=old.splitlines()[0])
        new = shares(region.run("kms", "rekey", "--shares", "4", "--threshold", "2", stdin=old))
    refusal(region, "kms", "rekey", stdin=old)
    other.up()
    other.client("s3").create_bucket(Bucket="vault")
    credentials = other.session().get_credentials()
    region.environment = {"AWS_ACCESS_KEY_ID": credentials.access_key, "AWS_SECRET_ACCESS_KEY": credentials.secret_key}
    target, endpoint = Target(region, "s3://vault/our region+1"), f"--s3-endpoint=http://127.0.0.1:{FRONT + other.offset}"
    for _ in range(2):
        target.back_up(endpoint, "--keep", "1")
    assert len(target.names(endpoint)) == 1
    region.run("down", "--wipe")
    assert "can be repeated" in refusal(region, *target.restore_words(region), endpoint, stdin=old)
    target.restore(region, stores, endpoint, stdin=new)
    assert losses(stores) == {}


def test_a_backup_of_format_1_is_restored(tmp_path):
    """The backup is of a region that existed only for it, and must never be taken again."""
    region, key = OwnRegion(), tmp_path / "key"
    key.write_text("breakwater-backup-key-" + "0" * 64)
    shutil.unpack_archive(HERE / "tests/released/backups/format-1.tar.xz", tmp_path / "backups")
    words = "restore", tmp_path / "backups", "--key", key, "--port-offset", str(region.offset)
    try:
        assert "can be skipped" in refusal(region, *words, "--skip", "blobs")
        region.run(*words, "--skip", "volume.vol-02c151f985b85f5f5")
        assert all_keys(region.dynamodb(), "numbers") == {"1", "2"}
        assert region.client("s3").get_object(Bucket="numbers", Key="1")["Body"].read() == Bucket.body(1)
        assert region.client("secretsmanager").get_secret_value(SecretId="password")["SecretString"] == "stored"
        assert [event["message"] for event in region.client("logs").filter_log_events(logGroupName="numbers")["events"]] == [
            "1", "2"]
        assert len(region.client("sqs").list_queues()["QueueUrls"]) == 1
        assert sorted(volume["State"] for volume in region.client("ec2").describe_volumes()["Volumes"]) == ["available", "error"]
        endpoint = described(region.client("elasticache"), "cache")["NodeGroups"][0]["PrimaryEndpoint"]
        assert redis.Redis(endpoint["Address"], endpoint["Port"]).get("key") == b"stored"
        assert "which the region has lost" in region.run("backup", tmp_path / "next")
    finally:
        region.remove()
