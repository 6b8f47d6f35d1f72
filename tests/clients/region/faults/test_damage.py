"""A host's files are damaged or rolled back. Clients get right answers, and the region repairs itself."""

import os
import random
import shutil
import time

import pytest
from botocore.exceptions import ClientError
from own_region import OwnRegion, all_keys, create, load, retried, wait_for

pytestmark = [pytest.mark.slow, pytest.mark.no_retry, pytest.mark.uses("dynamodb", "s3", "secretsmanager")]

KEYS = {f"key-{n}" for n in range(100)}
SEEDS = range(1, 41 if os.environ.get("BREAKWATER_LONG") else 5)
OBJECTS = {"small": b"in a pack", "large": random.Random(0).randbytes(1 << 20)}


@pytest.fixture(scope="module")
def region():
    region = OwnRegion()
    try:
        region.up("--partitions-min", "1")
        create(region.dynamodb(), "kept")
        load(region.dynamodb(), "kept", KEYS)
        region.client("secretsmanager").create_secret(Name="kept", SecretString="value")
        region.client("s3").create_bucket(Bucket="kept")
        for key, body in OBJECTS.items():
            region.client("s3").put_object(Bucket="kept", Key=key, Body=body)
        yield region
    finally:
        region.down()
    region.remove()


def folder(region, host):
    return region.root / region.name / "hosts" / host


def flip_bit(path, dice):
    """Files are preallocated, so it chooses among the bytes before their last zeros."""
    offset = dice.randrange(len(path.read_bytes().rstrip(b"\0")))
    with path.open("r+b") as file:
        [byte] = os.pread(file.fileno(), 1, offset)
        os.pwrite(file.fileno(), bytes([byte ^ 1 << dice.randrange(8)]), offset)
    print(f"flipped a bit at {offset} in {path}")


def wait_for_three_copies(region):
    region.wait_healthy("dynamo-node", 1)
    region.wait_healthy("control-node", 1)
    region.wait_whole()


def assert_has_everything(region, host, keys):
    """An eventually consistent scan reads the host's own replica."""
    client = region.dynamodb(endpoint=region.front_of(host))

    def own_keys():
        pages = client.get_paginator("scan").paginate(TableName="kept", ProjectionExpression="pk")
        return {item["pk"]["S"] for page in pages for item in page["Items"]}

    wait_for(f"{host} has all items", lambda: retried(own_keys) >= keys)


def files_in(path):
    return sorted(file for file in path.rglob("*") if file.is_file() and file.read_bytes().strip(b"\0"))


def assert_serves_everything(region):
    assert all_keys(region.dynamodb(), "kept") >= KEYS
    assert retried(lambda: region.client("secretsmanager").get_secret_value(SecretId="kept"))["SecretString"] == "value"
    for key, body in OBJECTS.items():
        assert retried(lambda key=key: region.client("s3").get_object(Bucket="kept", Key=key)["Body"].read()) == body


@pytest.mark.parametrize("seed", SEEDS)
def test_a_flipped_bit_in_any_file_of_any_host_is_repaired(region, seed):
    dice = random.Random(seed)
    # Most files are those of stores.
    kinds = 4 * ["dynamo", "control"] + ["kms", "sql", "cache", "dax", "compute"]
    host = f"{dice.choice(kinds)}-node-{dice.choice('abc')}1"
    region.chaos("kill", host)
    flip_bit(dice.choice([path for path in files_in(folder(region, host)) if path.suffix != ".log"]), dice)
    region.chaos("start", host)
    assert_serves_everything(region)
    wait_for_three_copies(region)
    if host.startswith("dynamo"):
        assert_has_everything(region, host, KEYS)


@pytest.mark.parametrize("host", ["control-node-a1", "dynamo-node-b1", "kms-node-c1", "edge"])
def test_a_flipped_bit_in_each_key_and_setting_is_repaired(region, host):
    dice = random.Random(host)
    region.chaos("kill", host)
    keys = {path: path.read_bytes() for path in files_in(folder(region, host) / "identity") if path.name != "incarnation"}
    for path in [*keys, *folder(region, host).glob("*.toml")]:
        flip_bit(path, dice)
    region.chaos("start", host)
    wait_for_three_copies(region)
    assert_serves_everything(region)
    # A node renews its certificate when it starts.
    assert [path.name for path, intact in keys.items() if path.stem != "node" and path.read_bytes() != intact] == []


def test_a_kms_node_that_was_rolled_back_serves_later_keys(region, tmp_path):
    host, others = "kms-node-a1", ["kms-node-b1", "kms-node-c1"]
    shutil.copytree(folder(region, host) / "identity", tmp_path / "identity")
    kms = region.client("kms")
    key = kms.create_key()["KeyMetadata"]["KeyId"]
    ciphertext = kms.encrypt(KeyId=key, Plaintext=b"text")["CiphertextBlob"]
    region.chaos("kill", host)
    shutil.rmtree(folder(region, host) / "identity")
    shutil.move(tmp_path / "identity", folder(region, host))
    region.chaos("start", host)
    region.wait_whole()
    for other in others:
        region.chaos("kill", other)
    try:
        assert retried(lambda: kms.decrypt(CiphertextBlob=ciphertext))["Plaintext"] == b"text"
    finally:
        for other in others:
            region.chaos("start", other)


def test_a_data_node_that_was_rolled_back_rejoins_as_a_new_member(region, tmp_path):
    rolled_back, lagging, down = (f"dynamo-node-{zone}1" for zone in "abc")
    wait_for_three_copies(region)
    member, keys = region.raft_id(rolled_back), {f"later-{n}" for n in range(100)}
    region.chaos("kill", rolled_back)
    shutil.copytree(folder(region, rolled_back) / "data", tmp_path / "data")
    region.chaos("start", rolled_back)
    region.wait_whole()
    region.chaos("kill", lagging)
    retried(lambda: load(region.dynamodb(), "kept", keys))
    for host in (rolled_back, down):
        region.chaos("kill", host)
    shutil.rmtree(folder(region, rolled_back) / "data")
    shutil.move(tmp_path / "data", folder(region, rolled_back))
    for host in (lagging, rolled_back):
        region.chaos("start", host)
    wait_for("status reports it", lambda: "its store is damaged" in region.table())
    with pytest.raises(ClientError) as error:
        region.dynamodb().scan(TableName="kept", ConsistentRead=True)
    assert error.value.response["ResponseMetadata"]["HTTPStatusCode"] >= 500
    region.chaos("start", down)
    wait_for_three_copies(region)
    assert region.raft_id(rolled_back) != member
    assert_has_everything(region, rolled_back, keys)


def test_a_control_node_that_was_rolled_back_rejoins_as_a_new_member(region, tmp_path):
    host = "control-node-b1"
    wait_for_three_copies(region)
    member = region.raft_id(host)
    region.chaos("kill", host)
    for part in ("data", "identity"):
        shutil.copytree(folder(region, host) / part, tmp_path / part)
    region.chaos("start", host)
    region.wait_whole()
    retried(lambda: region.client("ssm").put_parameter(Name="later", Value="1", Type="String", Overwrite=True))
    region.chaos("kill", host)
    for part in ("data", "identity"):
        shutil.rmtree(folder(region, host) / part)
        shutil.move(tmp_path / part, folder(region, host))
    region.chaos("start", host)
    wait_for("a new member", lambda: region.raft_id(host) != member)
    wait_for_three_copies(region)


def test_a_leader_with_a_damaged_table_file_hands_over_and_is_rebuilt(region):
    client, dice = region.dynamodb(), random.Random(1)
    wait_for_three_copies(region)
    large = {f"large-{n}": dice.randbytes(300_000) for n in range(120)}
    for key, value in large.items():
        item = {"pk": {"S": key}, "n": {"S": key * 20}, "value": {"B": value}}
        retried(lambda item=item: client.put_item(TableName="kept", Item=item))
    [leader] = [group["leader"] for name, group in region.groups().items() if name.startswith("table ")]
    member = region.raft_id(leader)
    # After a flush, a merge may still replace the files.
    time.sleep(3)
    for path in wait_for("table files", lambda: list((folder(region, leader) / "data/state").rglob("tables/*"))):
        for _ in range(10):
            flip_bit(path, dice)
    for key, value in large.items():
        read = retried(lambda key=key: client.get_item(TableName="kept", Key={"pk": {"S": key}}, ConsistentRead=True))
        assert read["Item"]["value"]["B"] == value
    wait_for("a new member", lambda: region.raft_id(leader) != member, 180)
    wait_for_three_copies(region)
    assert_has_everything(region, leader, set(large))
