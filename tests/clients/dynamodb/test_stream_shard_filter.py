"""DescribeStream's ShardFilter."""

from botocore.config import Config
from calls import make_table, outcome
from identities import ONCE


def test_a_shard_is_not_its_own_child(dynamodb, session):
    table = make_table(dynamodb, StreamSpecification={"StreamEnabled": True, "StreamViewType": "KEYS_ONLY"})
    stream = dynamodb.describe_table(TableName=table)["Table"]["LatestStreamArn"]
    streams = session.client("dynamodbstreams", config=ONCE)
    shard = streams.describe_stream(StreamArn=stream)["StreamDescription"]["Shards"][0]["ShardId"]
    children = streams.describe_stream(StreamArn=stream, ShardFilter={"Type": "CHILD_SHARDS", "ShardId": shard})
    assert children["StreamDescription"]["Shards"] == []
    dynamodb.delete_table(TableName=table)


def test_a_wrong_filter_is_refused(dynamodb, session):
    table = make_table(dynamodb, StreamSpecification={"StreamEnabled": True, "StreamViewType": "KEYS_ONLY"})
    stream = dynamodb.describe_table(TableName=table)["Table"]["LatestStreamArn"]
    streams = session.client("dynamodbstreams", config=ONCE.merge(Config(parameter_validation=False)))
    shard = streams.describe_stream(StreamArn=stream)["StreamDescription"]["Shards"][0]["ShardId"]
    for wrong, code in [
        ({"Type": "PARENT_SHARDS", "ShardId": shard}, "ValidationException"),
        ({"ShardId": shard}, "ValidationException"),
        ({"Type": "CHILD_SHARDS"}, "ValidationException"),
        ({"Type": "CHILD_SHARDS", "ShardId": "short"}, "ValidationException"),
        ({"Type": "CHILD_SHARDS", "ShardId": shard + "0"}, "ResourceNotFoundException"),
    ]:
        assert outcome(streams.describe_stream, StreamArn=stream, ShardFilter=wrong) == code, wrong
    dynamodb.delete_table(TableName=table)
