"""Bug 6: items vanish from a batch, because UnprocessedItems is ignored. The program is batch_import.py."""

from typing import Any

import pytest
from batch_import import import_orders
from breakwater import Account

ORDERS = [f"order-{number}" for number in range(100)]


@pytest.fixture
def dynamodb(account: Account) -> Any:
    client = account.client("dynamodb")
    client.create_table(
        TableName="orders",
        KeySchema=[{"AttributeName": "id", "KeyType": "HASH"}],
        AttributeDefinitions=[{"AttributeName": "id", "AttributeType": "S"}],
        BillingMode="PAY_PER_REQUEST",
    )
    client.get_waiter("table_exists").wait(TableName="orders", WaiterConfig={"Delay": 0.1, "MaxAttempts": 1200})
    return client


def missing(dynamodb: Any) -> set[str]:
    pages = dynamodb.get_paginator("scan").paginate(TableName="orders", ConsistentRead=True)
    return set(ORDERS) - set(pages.search("Items[].id.S"))


def test_flawed_passes_with_the_mode_off(dynamodb: Any) -> None:
    import_orders(dynamodb, "orders", ORDERS, resends_unprocessed=False)
    assert missing(dynamodb) == set()


def test_flawed_loses_items_with_the_mode_on(account: Account, dynamodb: Any, scale: float) -> None:
    unprocessed: set[str] = set()

    def record(parsed: dict[str, Any], **_: Any) -> None:
        unprocessed.update(one["PutRequest"]["Item"]["id"]["S"] for one in parsed.get("UnprocessedItems", {}).get("orders", []))

    dynamodb.meta.events.register("after-call.dynamodb.BatchWriteItem", record)
    with account.rehearsal(scale=scale):
        import_orders(dynamodb, "orders", ORDERS, resends_unprocessed=False)
        assert missing(dynamodb) == unprocessed != set()


def test_correct_passes_with_the_mode_on(account: Account, dynamodb: Any, scale: float) -> None:
    with account.rehearsal(scale=scale):
        import_orders(dynamodb, "orders", ORDERS, resends_unprocessed=True)
        assert missing(dynamodb) == set()
