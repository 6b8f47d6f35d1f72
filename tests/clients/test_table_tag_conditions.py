"""A Deny on a table's tag stops every operation on the table and on its indexes, streams and backups."""

import pytest
from botocore import xform_name
from calls import make_table, outcome, until
from identities import ONCE, allow, name, policy, settles

DENIED = "AccessDeniedException"
KEY = {"pk": {"S": "a"}}
DENY_BY_TAG = policy(
    allow("dynamodb:*", "*"),
    {**allow("dynamodb:*", "*", Condition={"StringEquals": {"aws:ResourceTag/env": "prod"}}), "Effect": "Deny"})


@pytest.fixture(scope="module")
def tagged(dynamodb, session):
    """A tagged table with an index, a stream and a backup."""
    table = make_table(
        dynamodb, Tags=[{"Key": "env", "Value": "prod"}], attributes=[{"AttributeName": "owner", "AttributeType": "S"}],
        StreamSpecification={"StreamEnabled": True, "StreamViewType": "KEYS_ONLY"},
        GlobalSecondaryIndexes=[{"IndexName": "by-owner", "KeySchema": [{"AttributeName": "owner", "KeyType": "HASH"}],
                                 "Projection": {"ProjectionType": "ALL"}}])
    description = dynamodb.describe_table(TableName=table)["Table"]
    backup = dynamodb.create_backup(TableName=table, BackupName=name("backup"))["BackupDetails"]["BackupArn"]
    until(lambda: dynamodb.describe_backup(BackupArn=backup)["BackupDescription"]["BackupDetails"],
          lambda details: details["BackupStatus"] == "AVAILABLE", seconds=60)
    streams, stream = session.client("dynamodbstreams", config=ONCE), description["LatestStreamArn"]
    shard = streams.describe_stream(StreamArn=stream)["StreamDescription"]["Shards"][0]["ShardId"]
    position = {"StreamArn": stream, "ShardId": shard, "ShardIteratorType": "LATEST"}
    yield {"name": table, "arn": description["TableArn"], "backup": backup, "position": position,
           "iterator": streams.get_shard_iterator(**position)["ShardIterator"]}
    dynamodb.delete_backup(BackupArn=backup)
    dynamodb.delete_table(TableName=table)


def requests_by_table(table):
    """`table` is a name or an ARN."""
    item = {"TableName": table, "Key": KEY}
    query = {"TableName": table, "KeyConditionExpression": "#k = :v", "ExpressionAttributeValues": {":v": KEY["pk"]}}
    return [
        ("GetItem", item), ("UpdateItem", item), ("DeleteItem", item), ("PutItem", {"TableName": table, "Item": KEY}),
        ("Query", query | {"ExpressionAttributeNames": {"#k": "pk"}}),
        ("Query", query | {"ExpressionAttributeNames": {"#k": "owner"}, "IndexName": "by-owner"}),
        ("Scan", {"TableName": table}), ("Scan", {"TableName": table, "IndexName": "by-owner"}),
        ("BatchGetItem", {"RequestItems": {table: {"Keys": [KEY]}}}),
        ("BatchWriteItem", {"RequestItems": {table: [{"PutRequest": {"Item": KEY}}]}}),
        ("TransactGetItems", {"TransactItems": [{"Get": item}]}),
        ("TransactWriteItems", {"TransactItems": [{"Delete": item}]}),
        *((operation, {"TableName": table}) for operation in (
            "DescribeTable", "DescribeTimeToLive", "DescribeContinuousBackups", "DescribeContributorInsights",
            "DescribeKinesisStreamingDestination")),
        ("UpdateTable", {"TableName": table, "DeletionProtectionEnabled": False}),
        ("UpdateTimeToLive", {"TableName": table, "TimeToLiveSpecification": {"AttributeName": "ttl", "Enabled": True}}),
        ("CreateBackup", {"TableName": table, "BackupName": name("backup")}),
        ("DeleteTable", {"TableName": table}),
    ]


def test_a_deny_by_tag_stops_every_operation(iam, person, tagged, hash_table):
    iam.put_user_policy(UserName=person.name, PolicyName="p", PolicyDocument=DENY_BY_TAG)
    tables, streams = person.client("dynamodb"), person.client("dynamodbstreams")
    settles(tables.get_item, "OK", TableName=hash_table, Key=KEY)
    resource, backup = {"ResourceArn": tagged["arn"]}, {"BackupArn": tagged["backup"]}
    select = {"Statement": f"SELECT * FROM \"{tagged['name']}\" WHERE pk = 'a'"}
    requests = [
        *requests_by_table(tagged["name"]), *requests_by_table(tagged["arn"]),
        ("ExecuteStatement", select), ("ExecuteTransaction", {"TransactStatements": [select]}),
        ("ExecuteStatement", {"Statement": f'SELECT * FROM "{tagged["name"]}"."by-owner"'}),
        ("ListTagsOfResource", resource), ("GetResourcePolicy", resource),
        ("TagResource", resource | {"Tags": [{"Key": "env", "Value": "test"}]}),
        ("UntagResource", resource | {"TagKeys": ["env"]}),
        ("DescribeBackup", backup), ("RestoreTableFromBackup", backup | {"TargetTableName": name("copy")}),
        ("DeleteBackup", backup),
    ]
    for operation, request in requests:
        assert outcome(getattr(tables, xform_name(operation)), **request) == DENIED, (operation, request)
    assert tables.batch_execute_statement(Statements=[select])["Responses"][0]["Error"]["Code"] == "AccessDenied"
    assert outcome(streams.describe_stream, StreamArn=tagged["position"]["StreamArn"]) == DENIED
    assert outcome(streams.get_shard_iterator, **tagged["position"]) == DENIED
    assert outcome(streams.get_records, ShardIterator=tagged["iterator"]) == DENIED
