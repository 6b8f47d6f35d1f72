"""DescribeStream's ShardFilter."""

from calls import make_table
from identities import ONCE


def test_a_shard_is_not_its_own_child(dynamodb, session):
    table = make_table(dynamodb, StreamSpecification={"StreamEnabled": True, "StreamViewType": "KEYS_ONLY"})
    stream = dynamodb.describe_table(TableName=table)["Table"]["LatestStreamArn"]
    streams = session.client("dynamodbstreams", config=ONCE)
    shard = streams.describe_stream(StreamArn=stream)["StreamDescription"]["Shards"][0]["ShardId"]
    children = streams.describe_stream(StreamArn=stream, ShardFilter={"Type": "CHILD_SHARDS", "ShardId": shard})
    assert children["StreamDescription"]["Shards"] == []
    dynamodb.delete_table(TableName=table)
