"""Streams and the time to live, with boto3: a reader as applications have it, and the transactional outbox."""

import time
import uuid

import pytest
from botocore.exceptions import ClientError
from calls import error_of, make_table, until
from stream_readers import Reader

pytestmark = pytest.mark.smoke


@pytest.fixture(scope="module")
def streams(session):
    return session.client("dynamodbstreams")


def stream_of(dynamodb, table):
    return dynamodb.describe_table(TableName=table)["Table"]["LatestStreamArn"]


@pytest.mark.smoke("dynamodbstreams")
def test_an_outbox_is_read_in_order(dynamodb, streams):
    """An order and its message are written together; a reader brings messages on, each once and in their order."""
    stream = {"StreamEnabled": True, "StreamViewType": "NEW_IMAGE"}
    orders, outbox = make_table(dynamodb), make_table(dynamodb, range_type="N", StreamSpecification=stream)
    is_new = {"TableName": orders, "ConditionExpression": "attribute_not_exists(pk)"}
    for n in range(12):
        dynamodb.transact_write_items(TransactItems=[
            {"Put": {**is_new, "Item": {"pk": {"S": f"order-{n}"}}}},
            {"Put": {"TableName": outbox, "Item": {"pk": {"S": f"customer-{n % 3}"}, "sk": {"N": str(n)}}}},
        ])
    # One that is cancelled leaves no message.
    with pytest.raises(ClientError) as info:
        dynamodb.transact_write_items(TransactItems=[
            {"Put": {**is_new, "Item": {"pk": {"S": "order-1"}}}},
            {"Put": {"TableName": outbox, "Item": {"pk": {"S": "customer-0"}, "sk": {"N": "99"}}}},
        ])
    assert error_of(info)[0] == "TransactionCanceledException"
    assert [reason["Code"] for reason in info.value.response["CancellationReasons"]] == ["ConditionalCheckFailed", "None"]
    records = Reader(streams, stream_of(dynamodb, outbox)).until(12)
    assert len(records) == 12 and {record["eventName"] for record in records} == {"INSERT"}
    for customer in range(3):
        keys = [record["dynamodb"]["Keys"] for record in records]
        numbers = [int(key["sk"]["N"]) for key in keys if key["pk"]["S"] == f"customer-{customer}"]
        assert numbers == sorted(numbers) and len(numbers) == 4
    for table in (orders, outbox):
        dynamodb.delete_table(TableName=table)


def test_items_expire(dynamodb, streams):
    stream = {"StreamEnabled": True, "StreamViewType": "OLD_IMAGE"}
    table = make_table(dynamodb, StreamSpecification=stream)
    specification = {"AttributeName": "expires", "Enabled": True}
    dynamodb.update_time_to_live(TableName=table, TimeToLiveSpecification=specification)
    described = dynamodb.describe_time_to_live(TableName=table)["TimeToLiveDescription"]
    assert described == {"TimeToLiveStatus": "ENABLED", "AttributeName": "expires"}
    dynamodb.put_item(TableName=table, Item={"pk": {"S": "stays"}, "expires": {"N": str(int(time.time()) + 3_600)}})
    dynamodb.put_item(TableName=table, Item={"pk": {"S": "goes"}, "expires": {"N": str(int(time.time()) + 1)}})
    until(lambda: dynamodb.scan(TableName=table, ConsistentRead=True)["Items"], lambda items: len(items) == 1, 60)
    gone = Reader(streams, stream_of(dynamodb, table)).until(3)[-1]
    assert gone["eventName"] == "REMOVE" and gone["dynamodb"]["OldImage"]["pk"] == {"S": "goes"}
    assert gone["userIdentity"] == {"PrincipalId": "dynamodb.amazonaws.com", "Type": "Service"}
    dynamodb.delete_table(TableName=table)


def test_streams_are_listed_and_found_by_name(dynamodb, streams):
    table = make_table(dynamodb, StreamSpecification={"StreamEnabled": True, "StreamViewType": "KEYS_ONLY"})
    arn = stream_of(dynamodb, table)
    listed = streams.list_streams(TableName=table)["Streams"]
    assert [stream["StreamArn"] for stream in listed] == [arn]
    missing = arn.rsplit("/", 1)[0] + "/2024-11-18T14:36:44.149"
    with pytest.raises(ClientError) as info:
        streams.describe_stream(StreamArn=missing)
    assert error_of(info) == ("ResourceNotFoundException", f"Requested resource not found: Stream: {missing} not found")
    with pytest.raises(ClientError) as info:
        streams.get_records(ShardIterator="x" + uuid.uuid4().hex)
    assert error_of(info)[0] == "ValidationException"
    dynamodb.delete_table(TableName=table)
