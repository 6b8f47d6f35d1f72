"""Disks fill up and are freed again: the region heals without a command."""

import contextlib
import json
import os
import signal

import caches
import databases
import psycopg
import pytest
import redis
from botocore.exceptions import BotoCoreError, ClientError
from disks import can_mount, fill, free, small_disk
from own_region import OwnRegion, all_keys, create, load, retried, wait_for

pytestmark = [pytest.mark.no_retry, pytest.mark.uses("dax", "elasticache", "rds", "s3")]
MB = 1 << 20
KINDS = ("control", "dynamo", "kms", "sql", "dax", "cache")
CONTROL = [f"control-node-{zone}1" for zone in "abc"]


@pytest.fixture
def start(request, tmp_path):
    """Starts a region in which each given list of hosts shares a small disk."""
    if not can_mount(tmp_path):
        pytest.skip("mounting a tmpfs needs root")
    region = OwnRegion()
    # PostgreSQL and Redis run as other users.
    region.directory.chmod(0o711)
    with contextlib.ExitStack() as stack:
        def started(groups, megabytes):
            region.up()
            region.down()
            disks = [stack.enter_context(small_disk(region, hosts, megabytes)) for hosts in groups]
            stack.callback(region.down)
            region.up()
            return region, disks

        yield started
    if request.node.passed:
        region.remove()
    else:
        print(f"logs and data are kept in {region.directory}")


def eventually(what, call):
    def attempt():
        try:
            return [call()]
        except (psycopg.Error, redis.RedisError, BotoCoreError, ClientError):
            return None

    return wait_for(what, attempt)[0]


def sql(region, instance, text):
    endpoint = databases.describe(region.client("rds"), instance)["Endpoint"]
    with psycopg.connect(host=endpoint["Address"], port=endpoint["Port"], user="app", password=databases.PASSWORD, dbname="shop",
                         sslmode="require", connect_timeout=10, autocommit=True) as connection:
        cursor = connection.execute(text)
        return cursor.fetchall() if cursor.description else None


def command(region, group, *words):
    at = caches.described(region.client("elasticache"), group)["NodeGroups"][0]["PrimaryEndpoint"]
    with redis.Redis(at["Address"], at["Port"], decode_responses=True, socket_timeout=5) as cache:
        return cache.execute_command(*words)


def create_dax(region):
    trust = {"Statement": {"Effect": "Allow", "Principal": {"Service": "dax.amazonaws.com"}, "Action": "sts:AssumeRole"}}
    role = region.client("iam").create_role(RoleName="dax", AssumeRolePolicyDocument=json.dumps(trust))["Role"]["Arn"]
    region.client("dax").create_cluster(ClusterName="dax", NodeType="dax.r5.large", ReplicationFactor=3, IamRoleArn=role)


def test_every_kind_of_node_recovers_from_a_full_disk_and_then_another_zone_can_be_lost(start):
    hosts = [f"{kind}-node-a1" for kind in KINDS] + ["edge"]
    region, [disk] = start([hosts], 700)
    dynamodb, s3, kms, rds = (region.client(name) for name in ("dynamodb", "s3", "kms", "rds"))
    create(dynamodb, "items")
    s3.create_bucket(Bucket="files")
    key = kms.create_key()["KeyMetadata"]["KeyId"]
    instance = databases.create(rds, MultiAZ=True)
    group = caches.make(region.client("elasticache"), NumCacheClusters=3, AutomaticFailoverEnabled=True)
    create_dax(region)
    assert "us-east-1a" in databases.has_standby(rds, instance)
    sql(region, instance, "CREATE TABLE notes (n int PRIMARY KEY, note text)")
    region.wait_whole()

    members = [region.raft_id(host) for host in hosts[:2]]
    objects, ciphertexts, keys = {}, [], set()

    def write_everywhere():
        n = len(objects)
        objects[str(n)] = os.urandom(MB)
        batch = {f"{n}-{m}-{'x' * 500}" for m in range(50)}
        eventually("items are written", lambda: load(dynamodb, "items", batch))
        keys.update(batch)
        retried(lambda: s3.put_object(Bucket="files", Key=str(n), Body=objects[str(n)], Metadata={"note": "x" * 1900}))
        ciphertexts.append(retried(lambda: kms.encrypt(KeyId=key, Plaintext=str(n)))["CiphertextBlob"])
        insert = f"INSERT INTO notes SELECT {n}, string_agg(md5(g::text), '') FROM generate_series(1, 30000) g"
        eventually("a row is written", lambda: sql(region, instance, f"{insert} ON CONFLICT DO NOTHING"))
        eventually("a key is set", lambda: command(region, group, "SET", "n", n))

    def stores_have_failed():
        fill(disk)
        write_everywhere()
        status = region.status()
        return all("the disk is full" in (status[host]["reason"] or "") for host in hosts[:2])

    wait_for("the control and data nodes report the full disk", stores_have_failed)
    assert not region.is_whole()
    assert {f"{host}: the disk is full: at least 40 MiB must be free" for host in hosts} <= set(region.problems())
    # The other kinds write little while they run, so they also have to start on the full disk.
    before = region.status()
    for host in hosts[2:]:
        os.kill(before[host]["pid"], signal.SIGKILL)
    wait_for("their agents restart them", lambda: all(region.status()[h]["restarts"] > before[h]["restarts"] for h in hosts[2:]))
    fill(disk)
    write_everywhere()

    free(disk)
    region.wait_whole()
    # The stores were reopened, not rebuilt.
    assert [region.raft_id(host) for host in hosts[:2]] == members

    # Without the zone that has served the database meanwhile, every quorum needs the hosts that were full.
    lost = next(zone for zone in databases.has_standby(rds, instance) if zone != "us-east-1a")
    region.chaos("kill", lost)
    write_everywhere()
    retried(lambda: region.client("iam").create_user(UserName="later"))
    assert all_keys(dynamodb, "items") == keys
    for name, content in objects.items():
        assert retried(lambda name=name: s3.get_object(Bucket="files", Key=name))["Body"].read() == content
    assert [kms.decrypt(CiphertextBlob=blob)["Plaintext"].decode() for blob in ciphertexts] == list(objects)
    assert sql(region, instance, "SELECT n FROM notes ORDER BY n") == [(int(n),) for n in objects]
    assert command(region, group, "GET", "n") == list(objects)[-1]


@pytest.mark.slow
def test_uploads_leave_a_reserve_for_the_control_store_and_deletions_free_space(start):
    region, disks = start([[host] for host in CONTROL], 170)
    s3, iam = region.client("s3"), region.client("iam")
    s3.create_bucket(Bucket="files")
    content = os.urandom(5 * MB)
    upload = {"Bucket": "files", "Key": "parts"}
    upload["UploadId"] = s3.create_multipart_upload(**upload)["UploadId"]
    parts = [{"PartNumber": n, "ETag": s3.upload_part(**upload, PartNumber=n, Body=content)["ETag"]} for n in (1, 2)]
    s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts})
    stored = ["parts"]
    with pytest.raises(ClientError) as refused:
        for n in range(40):
            s3.put_object(Bucket="files", Key=str(n), Body=content)
            stored.append(str(n))
    error = refused.value.response["Error"]
    assert error["Code"] == "InsufficientCapacity" and "the disk is full on control-node-" in error["Message"]
    wait_for("status names the cause", lambda: any("no disk space for objects" in problem for problem in region.problems()))

    iam.create_user(UserName="still-possible")
    assert all(region.status()[host]["ready"] for host in CONTROL)
    assert s3.get_object(Bucket="files", Key="parts")["Body"].read() == content * 2

    chunks = [disk / host / "data/blobs" for disk, host in zip(disks, CONTROL, strict=True)]
    assert any(file for folder in chunks for file in folder.glob("shards/*/*"))
    s3.delete_objects(Bucket="files", Delete={"Objects": [{"Key": key} for key in stored]})
    # A restart must not start the wait for garbage collection again.
    region.chaos("restart", CONTROL[0])
    wait_for("the space is free", lambda: not any(file for folder in chunks for file in folder.glob("shards/*/*")))
    retried(lambda: s3.put_object(Bucket="files", Key="again", Body=content))
    region.wait_whole()
