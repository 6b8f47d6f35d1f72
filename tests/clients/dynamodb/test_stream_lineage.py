"""Streams across splits: closed parents, their children, and readers that follow them."""

import datetime
import json
from concurrent.futures import ThreadPoolExecutor

import botocore.auth
import pytest
from calls import chaos, make_table, outcome, until
from identities import ONCE
from own_region import OwnRegion, retried
from stream_readers import LineageReader, is_closed, list_shards

ENABLED = {"StreamEnabled": True, "StreamViewType": "NEW_IMAGE"}
KEYS = [f"key-{n}" for n in range(20)]


@pytest.fixture(scope="module")
def streams(session):
    return session.client("dynamodbstreams", config=ONCE)


@pytest.fixture
def table(dynamodb):
    table = make_table(dynamodb, StreamSpecification=ENABLED)
    yield table
    dynamodb.delete_table(TableName=table)


def stream_of(dynamodb, table):
    return dynamodb.describe_table(TableName=table)["Table"]["LatestStreamArn"]


def write_version(dynamodb, table, version):
    puts = [{"PutRequest": {"Item": {"pk": {"S": key}, "version": {"N": str(version)}}}} for key in KEYS]
    assert not dynamodb.batch_write_item(RequestItems={table: puts})["UnprocessedItems"]


def assert_versions(records, versions):
    """Each key has exactly these versions in this order, with ascending sequence numbers."""
    for key in KEYS:
        changes = [record["dynamodb"] for record in records if record["dynamodb"]["Keys"]["pk"]["S"] == key]
        assert [int(change["NewImage"]["version"]["N"]) for change in changes] == list(versions), key
        numbers = [int(change["SequenceNumber"]) for change in changes]
        assert numbers == sorted(set(numbers)), key


def test_a_reader_gets_every_change_in_order_while_partitions_split(dynamodb, streams, table):
    arn = stream_of(dynamodb, table)
    reader, versions = LineageReader(streams, arn, limit=15), 0
    with ThreadPoolExecutor() as pool:
        splits = pool.submit(lambda: [chaos("split", table) for _ in range(2)])
        while not splits.done():
            write_version(dynamodb, table, versions)
            versions += 1
            reader.poll()
        splits.result()
    write_version(dynamodb, table, versions)
    count = (versions + 1) * len(KEYS)
    assert_versions(reader.read(count), range(versions + 1))
    assert_versions(LineageReader(streams, arn).read(count), range(versions + 1))

    shards = list_shards(streams, arn)
    ids = [shard["ShardId"] for shard in shards]
    assert ids == sorted(ids) and [is_closed(shard) for shard in shards] == [True] * 3 + [False] * 4
    assert "ParentShardId" not in shards[0]
    assert list_shards(streams, arn, Limit=2) == shards
    for parent in shards:
        children = [shard for shard in shards if shard.get("ParentShardId") == parent["ShardId"]]
        assert len(children) == (2 if is_closed(parent) else 0)
        assert list_shards(streams, arn, Limit=1, ShardFilter={"Type": "CHILD_SHARDS", "ShardId": parent["ShardId"]}) == children
        for child in children:
            start = child["SequenceNumberRange"]["StartingSequenceNumber"]
            assert int(start) >= int(parent["SequenceNumberRange"]["EndingSequenceNumber"])
            at = {"ShardIteratorType": "AT_SEQUENCE_NUMBER", "SequenceNumber": start}
            assert outcome(streams.get_shard_iterator, StreamArn=arn, ShardId=child["ShardId"], **at) == "OK"


def test_a_stream_has_shards_only_for_the_partitions_of_its_time(dynamodb, streams, table):
    first = stream_of(dynamodb, table)
    write_version(dynamodb, table, 0)
    dynamodb.update_table(TableName=table, StreamSpecification={"StreamEnabled": False})
    chaos("split", table)
    write_version(dynamodb, table, 1)
    second = dynamodb.update_table(TableName=table, StreamSpecification=ENABLED)["TableDescription"]["LatestStreamArn"]
    write_version(dynamodb, table, 2)

    until(lambda: outcome(streams.describe_stream, StreamArn=second), lambda code: code == "OK")
    [parent], children = list_shards(streams, first), list_shards(streams, second)
    assert is_closed(parent)
    assert [(is_closed(shard), "ParentShardId" in shard) for shard in children] == [(False, False)] * 2
    reader = LineageReader(streams, first)
    until(reader.poll, lambda _: not reader.iterators)
    assert_versions(reader.records, [0])
    assert_versions(LineageReader(streams, second).read(len(KEYS)), [2])


@pytest.fixture
def region():
    region = OwnRegion()
    yield region
    region.remove()


@pytest.mark.long
def test_children_are_listed_from_the_moment_that_their_parent_closes(region):
    region.settings = 'dynamo-node: faults = "split.before_close=error@1"'
    region.up()
    dynamodb, streams = region.dynamodb(), region.client("dynamodbstreams")
    table = make_table(dynamodb, StreamSpecification=ENABLED)
    arn = stream_of(dynamodb, table)
    write_version(dynamodb, table, 0)
    region.run("chaos", "split", table, "--no-wait")

    def partitions():
        return json.loads(region.run("status", "--table", table, "--json"))["tables"][0]["partitions"]

    [parent] = until(partitions, lambda partitions: partitions[0]["split"], 60)
    [shard] = list_shards(streams, arn)
    assert not is_closed(shard)
    child = shard["ShardId"].replace(f"{parent['group']:020}", f"{parent['split']['children'][0]:020}")
    refused = outcome(streams.get_shard_iterator, StreamArn=arn, ShardId=child, ShardIteratorType="LATEST")
    assert refused == "ResourceNotFoundException"

    region.down()
    region.settings = 'dynamo-node: faults = "split.before_publish=error@1"'
    region.up()
    reader = retried(lambda: LineageReader(streams, arn))
    until(lambda: retried(reader.poll), lambda _: reader.ended, 60)
    assert child in reader.iterators and len(reader.iterators) == 2
    write_version(dynamodb, table, 1)
    assert_versions(reader.read(2 * len(KEYS)), [0, 1])
    for host in [name for name in region.status() if name.startswith("dynamo-node")]:
        at_host = region.client("dynamodbstreams", region.front_of(host))
        assert_versions(LineageReader(at_host, arn).read(2 * len(KEYS)), [0, 1])
    assert [partition["group"] for partition in partitions()] == [parent["group"]], "the split is still unpublished"


@pytest.mark.long
def test_a_closed_shard_is_gone_after_a_day(region, monkeypatch):
    region.up()
    dynamodb, streams = region.dynamodb(), region.client("dynamodbstreams")
    table = make_table(dynamodb, StreamSpecification=ENABLED)
    arn = stream_of(dynamodb, table)
    write_version(dynamodb, table, 0)
    region.chaos("split", table)
    parent, *children = [shard["ShardId"] for shard in list_shards(streams, arn)]

    region.down()
    offset, now = datetime.timedelta(hours=25), botocore.auth.get_current_datetime
    region.settings = f"clock_offset_s = {int(offset.total_seconds())}"
    monkeypatch.setattr(botocore.auth, "get_current_datetime", lambda *arguments, **members: now(*arguments, **members) + offset)
    region.up()

    def lineage():
        return [(shard["ShardId"], shard.get("ParentShardId")) for shard in retried(lambda: list_shards(streams, arn))]

    until(lineage, lambda shards: shards == [(child, None) for child in children], 90)
    start = {"StreamArn": arn, "ShardId": parent, "ShardIteratorType": "TRIM_HORIZON"}
    until(lambda: outcome(streams.get_shard_iterator, **start), lambda code: code == "ResourceNotFoundException", 90)
    write_version(dynamodb, table, 1)
    assert_versions(LineageReader(streams, arn).read(len(KEYS)), [1])
