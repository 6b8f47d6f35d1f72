"""Keys, attribute names and start keys that DynamoDB accepts or rejects."""

import pytest
from botocore.exceptions import ClientError
from calls import error_of, make_table, until

pytestmark = pytest.mark.smoke

NAME_BYTES_MAX = 65_535
ONE = {"N": "1"}
MISMATCH = "The provided key element does not match the schema"


def rejection(call, **members):
    with pytest.raises(ClientError) as info:
        call(**members)
    code, message = error_of(info)
    assert code == "ValidationException", message
    return message


def cancellation_reasons(call, *actions):
    with pytest.raises(ClientError) as info:
        call(TransactItems=list(actions))
    assert error_of(info)[0] == "TransactionCanceledException"
    return [(reason["Code"], reason.get("Message")) for reason in info.value.response["CancellationReasons"]]


@pytest.fixture(scope="module")
def indexed(dynamodb):
    keys = [{"AttributeName": name, "KeyType": "HASH"} for name in ("land", "town")]
    table = make_table(
        dynamodb,
        attributes=[{"AttributeName": name, "AttributeType": "S"} for name in ("land", "town")],
        GlobalSecondaryIndexes=[{"IndexName": "by-place", "KeySchema": keys, "Projection": {"ProjectionType": "ALL"}}],
    )
    yield table
    dynamodb.delete_table(TableName=table)


def test_an_index_key_may_be_two_hash_attributes(dynamodb, indexed):
    items = [{"pk": {"S": town}, "land": {"S": "PT"}, "town": {"S": town}} for town in ("Faro", "Porto")]
    for item in items:
        dynamodb.put_item(TableName=indexed, Item=item)
    query = {
        "KeyConditionExpression": "land = :land AND town = :town",
        "ExpressionAttributeValues": {":land": {"S": "PT"}, ":town": {"S": "Porto"}},
    }
    assert until(lambda: dynamodb.query(TableName=indexed, IndexName="by-place", **query)["Items"], bool) == items[1:]


def test_an_update_names_the_index_key_of_the_wrong_type(dynamodb, indexed, key):
    update = {"UpdateExpression": "SET town = :n", "ExpressionAttributeValues": {":n": ONE}}
    assert rejection(dynamodb.update_item, TableName=indexed, Key={"pk": {"S": key}}, **update) == (
        "One or more parameter values were invalid: Type mismatch for Index Key town Expected: S Actual: N IndexName: by-place"
    )


@pytest.mark.parametrize(
    ("name", "expected"),
    [("", "Empty attribute name"), ("é" * (NAME_BYTES_MAX // 2 + 1), "Attribute name is too large")],
    ids=["empty", "long"],
)
def test_no_write_stores_an_invalid_attribute_name(dynamodb, hash_table, key, name, expected):
    table, pk, nested = {"TableName": hash_table}, {"pk": {"S": key}}, {"L": [{"M": {name: ONE}}]}
    set_value = {**table, "Key": pk, "UpdateExpression": "SET a = :v", "ExpressionAttributeValues": {":v": nested}}
    set_name = {"UpdateExpression": "SET #a = :v", "ExpressionAttributeNames": {"#a": name}}
    insert = {"Statement": f"INSERT INTO \"{hash_table}\" VALUE {{'pk': ?, 'a': ?}}", "Parameters": [pk["pk"], nested]}
    for call, members in [
        (dynamodb.put_item, {**table, "Item": {**pk, name: ONE}}),
        (dynamodb.put_item, {**table, "Item": {**pk, "a": nested}}),
        (dynamodb.update_item, set_value),
        (dynamodb.update_item, {**set_value, **set_name, "ExpressionAttributeValues": {":v": ONE}}),
        (dynamodb.update_item, {**table, "Key": pk, "AttributeUpdates": {name: {"Action": "ADD", "Value": ONE}}}),
        (dynamodb.batch_write_item, {"RequestItems": {hash_table: [{"PutRequest": {"Item": {**pk, name: ONE}}}]}}),
        (dynamodb.transact_write_items, {"TransactItems": [{"Put": {**table, "Item": {**pk, name: ONE}}}]}),
        (dynamodb.transact_write_items, {"TransactItems": [{"Update": set_value}]}),
        (dynamodb.execute_statement, insert),
        (dynamodb.execute_transaction, {"TransactStatements": [insert]}),
    ]:
        assert expected in rejection(call, **members)
    assert "Item" not in dynamodb.get_item(**table, Key=pk, ConsistentRead=True)


def test_the_longest_attribute_name_is_stored(dynamodb, hash_table, key):
    item = {"pk": {"S": key}, "n" * NAME_BYTES_MAX: ONE}
    dynamodb.put_item(TableName=hash_table, Item=item)
    assert dynamodb.get_item(TableName=hash_table, Key={"pk": {"S": key}}, ConsistentRead=True)["Item"] == item


def test_a_key_of_the_wrong_type_cancels_a_transaction(dynamodb, hash_table, key):
    table, valid, wrong = {"TableName": hash_table}, {"pk": {"S": key}}, {"pk": ONE}
    puts = [{"Put": {**table, "Item": item}} for item in (valid, wrong)]
    assert cancellation_reasons(dynamodb.transact_write_items, *puts, {"Delete": {**table, "Key": wrong}}) == [
        ("None", None),
        ("ValidationError", "One or more parameter values were invalid: Type mismatch for key pk expected: S actual: N"),
        ("ValidationError", MISMATCH),
    ]
    assert "Item" not in dynamodb.get_item(**table, Key=valid, ConsistentRead=True)
    gets = [{"Get": {**table, "Key": one}} for one in (wrong, valid)]
    assert cancellation_reasons(dynamodb.transact_get_items, *gets) == [("ValidationError", MISMATCH), ("None", None)]
    empty = [{"Put": {**table, "Item": {"pk": {"S": ""}}}}]
    assert "empty string value" in rejection(dynamodb.transact_write_items, TransactItems=empty)


def test_a_query_without_a_sort_key_has_one_page(dynamodb, hash_table, key):
    item = {"pk": {"S": key}}
    dynamodb.put_item(TableName=hash_table, Item=item)
    query = {"TableName": hash_table, "KeyConditionExpression": "pk = :k", "ExpressionAttributeValues": {":k": item["pk"]}}
    page = dynamodb.query(**query, Limit=1, ConsistentRead=True)
    assert page["Items"] == [item] and "LastEvaluatedKey" not in page
    message = "The query can return at most one row and cannot be restarted"
    assert rejection(dynamodb.query, **query, ExclusiveStartKey=item) == message
