"""Imports orders into DynamoDB in batches. BatchWriteItem succeeds even if it writes only some of its items."""

import time
from typing import Any

BATCH_SIZE = 25


def import_orders(dynamodb: Any, table: str, orders: list[str], *, resends_unprocessed: bool) -> None:
    for start in range(0, len(orders), BATCH_SIZE):
        batch = {table: [{"PutRequest": {"Item": {"id": {"S": order}}}} for order in orders[start : start + BATCH_SIZE]]}
        unprocessed = dynamodb.batch_write_item(RequestItems=batch)["UnprocessedItems"]
        # The SDK's own retries don't cover this, because the call has succeeded.
        delay = 0.02
        while resends_unprocessed and unprocessed:
            time.sleep(delay)
            delay = min(2 * delay, 5)
            unprocessed = dynamodb.batch_write_item(RequestItems=unprocessed)["UnprocessedItems"]
