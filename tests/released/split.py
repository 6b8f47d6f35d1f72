"""split.py BREAKWATER: splits every table and global index of the region of the profile `released`.

Each must return the same items and stream records afterwards, and must take new writes.
"""

import pathlib
import subprocess
import sys
from typing import Any

import boto3
from botocore.config import Config

sys.path.insert(0, str(pathlib.Path(__file__).parents[1] / "clients/support"))

from calls import until
from stream_readers import Json, LineageReader

TIMEOUT_S = 60
RETRIES = Config(retries={"max_attempts": 8, "mode": "standard"})
session = boto3.Session(profile_name="released")
dynamodb, streams = (session.client(name, config=RETRIES) for name in ("dynamodb", "dynamodbstreams"))


def scan(table: str, **members: Any) -> list[Json]:
    """A split keeps the order of a scan, which is that of the keys' hashes."""
    pages = dynamodb.get_paginator("scan").paginate(TableName=table, **members)
    return [item for page in pages for item in page["Items"]]


def stream_records(description: Json) -> list[Json]:
    if "LatestStreamArn" not in description:
        return []
    reader = LineageReader(streams, description["LatestStreamArn"])
    progress = None
    while progress != (progress := (len(reader.records), len(reader.ended))):
        reader.poll()
    return reader.records


def index_names(description: Json, kind: str) -> list[str]:
    return [index["IndexName"] for index in description.get(f"{kind}SecondaryIndexes", [])]


def contents(description: Json) -> Json:
    table = description["TableName"]
    indexes = index_names(description, "Local") + index_names(description, "Global")
    return {
        "items": scan(table, ConsistentRead=True),
        "indexes": {index: scan(table, IndexName=index) for index in indexes},
        "stream": stream_records(description),
    }


def split(*target: str) -> None:
    subprocess.run([sys.argv[1], "chaos", "split", *target], check=True, stdout=subprocess.DEVNULL)


def check(table: str) -> None:
    description = dynamodb.describe_table(TableName=table)["Table"]
    before = contents(description)
    split(table)
    for index in index_names(description, "Global"):
        split(table, "--index", index)
    until(lambda: contents(description), lambda after: after == before, TIMEOUT_S)

    def changed(items: list[Json]) -> list[Json]:
        return [{**item, "split": {"BOOL": True}} for item in items]

    for item in changed(before["items"]):
        dynamodb.put_item(TableName=table, Item=item)
    assert scan(table, ConsistentRead=True) == changed(before["items"]), table
    if "LatestStreamArn" in description:
        count = len(before["stream"]) + len(before["items"])
        until(lambda: stream_records(description), lambda records: len(records) == count, TIMEOUT_S)

    for item in before["items"]:
        dynamodb.delete_item(
            TableName=table, Key={key["AttributeName"]: item[key["AttributeName"]] for key in description["KeySchema"]}
        )
    until(lambda: contents(description)["indexes"], lambda indexes: not any(indexes.values()), TIMEOUT_S)


tables = dynamodb.list_tables()["TableNames"]
assert tables, "the region has no tables"
for name in tables:
    check(name)
print(f"split the tables {', '.join(tables)}")
