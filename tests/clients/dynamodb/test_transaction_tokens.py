"""A transaction that is retried with its ClientRequestToken is applied once, however the client orders its maps and sets."""

import uuid

import pytest
from calls import outcome

pytestmark = pytest.mark.smoke

MISMATCH = "IdempotentParameterMismatchException"


def reordered(value):
    """The same request with the members of every map and set in reverse order."""
    if isinstance(value, dict):
        return {name: inner[::-1] if name in ("SS", "NS", "BS") else reordered(inner) for name, inner in reversed(value.items())}
    if isinstance(value, list):
        return [reordered(inner) for inner in value]
    return value


def transaction(table, key, steps=("first", "second")):
    item = {
        "pk": {"S": f"{key}-order"}, "tags": {"SS": ["a", "b"]}, "steps": {"L": [{"S": step} for step in steps]},
        "address": {"M": {"zip": {"N": "1"}, "city": {"S": "x"}}},
    }
    return {"ClientRequestToken": key, "TransactItems": [
        {"Put": {"TableName": table, "Item": item}},
        {"Update": {"TableName": table, "Key": {"pk": {"S": key}}, "UpdateExpression": "ADD applied :one",
                    "ExpressionAttributeValues": {":one": {"N": "1"}}}},
    ]}


def times_applied(dynamodb, table, key):
    return int(dynamodb.get_item(TableName=table, Key={"pk": {"S": key}}, ConsistentRead=True)["Item"]["applied"]["N"])


def test_a_retry_with_reordered_attributes_is_applied_once(dynamodb, hash_table, key):
    request = transaction(hash_table, key)
    for attempt in (request, request, reordered(request)):
        assert outcome(dynamodb.transact_write_items, **attempt) == "OK"
    assert times_applied(dynamodb, hash_table, key) == 1


def test_a_retry_of_statements_with_reordered_parameters_is_applied_once(dynamodb, hash_table, key):
    dynamodb.put_item(TableName=hash_table, Item={"pk": {"S": key}, "applied": {"N": "0"}})
    request = {"ClientRequestToken": str(uuid.uuid4()), "TransactStatements": [{
        "Statement": f'UPDATE "{hash_table}" SET applied = applied + 1, address = ? WHERE pk = ?',
        "Parameters": [{"M": {"zip": {"N": "1"}, "city": {"S": "x"}}}, {"S": key}],
    }]}
    for attempt in (request, reordered(request)):
        assert outcome(dynamodb.execute_transaction, **attempt) == "OK"
    assert times_applied(dynamodb, hash_table, key) == 1


def test_a_reordered_list_is_a_different_request(dynamodb, hash_table, key):
    dynamodb.transact_write_items(**transaction(hash_table, key))
    assert outcome(dynamodb.transact_write_items, **transaction(hash_table, key, steps=("second", "first"))) == MISMATCH
    assert times_applied(dynamodb, hash_table, key) == 1
