#!/usr/bin/env python3
"""write-load.py TABLE UNITS SECONDS: puts new items into a table at a steady rate of write units a second.

The table's partition key must be the string `pk`. The client doesn't retry, so any error stops the program.
"""

import concurrent.futures
import sys
import time
import uuid

import boto3
from botocore.config import Config

ITEM_UNITS = 100
# A write unit is 1 KiB. The rest of the last unit is left for the key.
DATA = "x" * (ITEM_UNITS * 1024 - 100)
THREADS = 8


def main(table: str, units_per_second: float, seconds: float) -> None:
    dynamodb = boto3.client("dynamodb", config=Config(retries={"total_max_attempts": 1}))
    interval, start = ITEM_UNITS / units_per_second, time.monotonic()

    def put(number: int) -> None:
        time.sleep(max(0, start + number * interval - time.monotonic()))
        dynamodb.put_item(TableName=table, Item={"pk": {"S": uuid.uuid4().hex}, "data": {"S": DATA}})

    with concurrent.futures.ThreadPoolExecutor(THREADS) as pool:
        written = len(list(pool.map(put, range(int(seconds / interval)))))
    print(f"wrote {written} items without an error")


if __name__ == "__main__":
    if len(sys.argv) != 4:
        sys.exit(__doc__)
    main(sys.argv[1], float(sys.argv[2]), float(sys.argv[3]))
