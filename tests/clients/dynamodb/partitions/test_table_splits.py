"""When partitions split: by size, by load and for declared throughput. Retired partitions are removed afterwards."""

import contextlib

import pytest
from calls import make_table
from ec2_lab import poll
from own_region import OwnRegion
from table_load import item, item_bytes, partition_map, partitions, steady_load

SPLIT_BYTES = 1 << 20
READ_UNITS = 40
INDEX = {
    "IndexName": "by-owner",
    "KeySchema": [{"AttributeName": "owner", "KeyType": "HASH"}],
    "Projection": {"ProjectionType": "ALL"},
}
OWNER = [{"AttributeName": "owner", "AttributeType": "S"}]


@contextlib.contextmanager
def started(settings, *options):
    region = OwnRegion()
    region.settings = settings
    try:
        region.up(*options)
        yield region
    finally:
        region.remove()


@pytest.fixture(scope="module")
def region():
    """Only reads make its partitions busy, so that the tests that write see no splits by load."""
    limits = {"split_bytes": SPLIT_BYTES, "partition_read_units": READ_UNITS, "partition_write_units": 100_000}
    values = {**limits, "split_load_s": 2, "retired_partition_s": 1}
    settings = [f"{kind}: {key} = {value}" for kind in ("control-node", "dynamo-node") for key, value in values.items()]
    with started("; ".join(settings), "--split-by-load", "on") as region:
        yield region


@pytest.fixture(scope="module")
def client(region):
    """It retries, as clients do by default. Only the last test is about errors that a client sees."""
    endpoint = region.dynamodb().meta.endpoint_url
    return region.session().client("dynamodb", endpoint_url=endpoint)


def settled(region, table, is_done, index=None):
    """Waits until no split is in progress and `is_done` accepts the partitions, and returns them."""

    def read():
        found = partitions(region, table, index)
        return found if not any(partition["split"] for partition in found) and is_done(found) else None

    found = poll(f"the partitions of {index or table}", read)
    starts, ends = ([int(partition[edge], 16) for partition in found] for edge in ("hash_start", "hash_end"))
    assert [*starts, 1 << 128] == [0, *(end + 1 for end in ends)]
    return found


def scanned_keys(client, table, **more):
    pages = client.get_paginator("scan").paginate(TableName=table, ProjectionExpression="pk", **more)
    return sorted(found["pk"]["S"] for page in pages for found in page["Items"])


def groups_of(region, table):
    return {group["group"] for host in region.status().values() for group in host["groups"] if table in group["what"]}


def test_a_table_and_its_index_split_by_size_and_keep_exact_counts(region, client):
    table = make_table(client, attributes=OWNER, GlobalSecondaryIndexes=[INDEX])
    items = [item(f"key-{n:02}", 40, owner=f"owner-{n}") for n in range(60)]
    for one in items:
        client.put_item(TableName=table, Item=one)
    total = sum(map(item_bytes, items))

    for index in (None, "by-owner"):
        settled(region, table, lambda found: len(found) > 1, index)
    # New children report at once, while other changes of size wait for the next periodic report.
    for option in ((), ("--index", "by-owner")):
        region.run("chaos", "split", table, *option, check=False)

    def is_complete(found):
        return sum(p["items"] for p in found) == len(items) and max(p["bytes"] for p in found) <= SPLIT_BYTES

    serving = settled(region, table, is_complete) + settled(region, table, is_complete, "by-owner")

    def is_exact():
        described = client.describe_table(TableName=table)["Table"]
        counts = (described["ItemCount"], described["TableSizeBytes"], described["GlobalSecondaryIndexes"][0]["ItemCount"])
        return counts == (len(items), total, len(items))

    poll("exact counts", is_exact)
    poll("the removal of retired groups", lambda: groups_of(region, table) == {p["group"] for p in serving})
    assert partition_map(region, table)["retired"] == 0
    keys = [one["pk"]["S"] for one in items]
    assert scanned_keys(client, table, ConsistentRead=True) == scanned_keys(client, table, IndexName="by-owner") == keys

    client.delete_table(TableName=table)
    poll("the removal of all groups", lambda: not groups_of(region, table))


def test_spread_load_splits_but_a_hot_key_or_one_large_collection_does_not(region, client):
    spread, hot, collection = make_table(client), make_table(client), make_table(client, range_type="S")
    for n in range(20):
        for table in (spread, hot):
            client.put_item(TableName=table, Item=item(f"key-{n}", 40))
    for n in range(4):
        client.put_item(TableName=collection, Item=item("key", 300, sk=str(n)))

    def reader(table, key):
        # An eventually consistent read of 40 KiB costs 5 units, so this is three times a partition's limit.
        read = lambda n: client.get_item(TableName=table, Key={"pk": {"S": key(n)}}, ProjectionExpression="pk")["Item"]
        return steady_load(read, per_second=3 * READ_UNITS / 5)

    with reader(hot, lambda n: f"key-{0 if n % 10 else n // 10 % 20}") as hot_reads:
        poll("a busy partition", lambda: partitions(region, hot)[0]["read_units"] > READ_UNITS)
        with reader(spread, lambda n: f"key-{n % 20}") as spread_reads:
            poll("two rounds of splits", lambda: len(partitions(region, spread)) > 2)
    assert hot_reads.errors == spread_reads.errors == []
    for table in (hot, collection):
        assert [partition["split"] for partition in partitions(region, table)] == [None]
    poll("an idle partition", lambda: partitions(region, hot)[0]["read_units"] == 0)


def test_raising_the_throughput_splits_a_table_or_an_index(region, client):
    def units(read):
        return {"ProvisionedThroughput": {"ReadCapacityUnits": read, "WriteCapacityUnits": 5}}

    index = {**INDEX, **units(5)}
    table = make_table(client, attributes=OWNER, BillingMode="PROVISIONED", GlobalSecondaryIndexes=[index], **units(5))
    client.update_table(TableName=table, **units(4 * READ_UNITS - 1))
    found = settled(region, table, lambda found: len(found) >= 4)
    assert [partition["hash_start"] for partition in found] == [digit.ljust(32, "0") for digit in "048c"]
    assert len(partitions(region, table, "by-owner")) == 1

    update = {"Update": {"IndexName": "by-owner", **units(READ_UNITS + 1)}}
    client.update_table(TableName=table, GlobalSecondaryIndexUpdates=[update])
    assert len(settled(region, table, lambda found: len(found) > 1, "by-owner")) == 2
    assert len(partitions(region, table)) == 4


def test_a_retired_partition_stays_for_its_stream(region, client):
    streaming = make_table(client, StreamSpecification={"StreamEnabled": True, "StreamViewType": "KEYS_ONLY"})
    plain = make_table(client)
    for table in (streaming, plain):
        region.chaos("split", table)
    poll("the removal of the retired partition", lambda: partition_map(region, plain)["retired"] == 0)
    assert partition_map(region, streaming)["retired"] == 1


@pytest.mark.parametrize(
    ("words", "message"),
    [
        (["no-such-table"], "table no-such-table doesn't exist"),
        (["{}/1"], "partition 1 doesn't exist"),
        (["{}", "--index", "none"], "has no global index none"),
    ],
)
def test_a_request_to_split_what_does_not_exist_is_refused(region, client, words, message):
    table = make_table(client)
    done = region.process("chaos", "split", *(word.format(table) for word in words))
    assert done.returncode != 0 and message in done.stderr, done.stderr


@pytest.mark.long
def test_a_restored_table_splits_and_becomes_active(region, client):
    source = make_table(client, attributes=OWNER, GlobalSecondaryIndexes=[INDEX])
    keys = [f"key-{n:03}" for n in range(80)]
    for key in keys:
        client.put_item(TableName=source, Item=item(key, 60, owner=key))
    backup = client.create_backup(TableName=source, BackupName="before")["BackupDetails"]["BackupArn"]
    details = lambda: client.describe_backup(BackupArn=backup)["BackupDescription"]["BackupDetails"]
    poll("the backup", lambda: details()["BackupStatus"] == "AVAILABLE")
    table = f"{source}-restored"
    client.restore_table_from_backup(TargetTableName=table, BackupArn=backup)
    poll("the restore", lambda: client.describe_table(TableName=table)["Table"]["TableStatus"] == "ACTIVE")
    for index in (None, "by-owner"):
        settled(region, table, lambda found: len(found) > 1, index)
    assert scanned_keys(client, table, ConsistentRead=True) == scanned_keys(client, table, IndexName="by-owner") == keys


@pytest.mark.long
def test_a_busy_table_spreads_over_six_nodes_and_its_client_sees_no_error():
    """The limits are the defaults, so the table must be busy for 30 seconds."""
    with started("", "--dynamo-nodes", "2") as region:
        client = region.dynamodb()
        table = make_table(client)
        nodes = lambda found: {node for partition in found for node in partition["replicas"]}
        assert len(nodes(partitions(region, table))) == 3

        def write(n):
            client.put_item(TableName=table, Item=item(f"key-{n:06}", 100))

        with steady_load(write, per_second=15) as writes:
            poll("more than 1,000 write units a second", lambda: partitions(region, table)[0]["write_units"] > 1_000)
            settled(region, table, lambda found: len(nodes(found)) == 6)
            poll("load on every partition", lambda: all(p["write_units"] > 0 for p in partitions(region, table)))
        assert writes.errors == []
        assert scanned_keys(client, table, ConsistentRead=True) == [f"key-{n:06}" for n in sorted(writes.succeeded)]
