"""Powertools for AWS Lambda, unmodified and in a layer: batch processing and idempotency."""

import json
import subprocess
import sys

import pytest
from calls import until
from lambda_sources import PARTIAL, PERMISSIONS, next_report

PACKAGES = ["aws-lambda-powertools==3.42.2", "typing-extensions==4.15.0"]
ORDERS = """
import os
import boto3
from aws_lambda_powertools.utilities.batch import BatchProcessor, EventType, process_partial_response
from aws_lambda_powertools.utilities.idempotency import DynamoDBPersistenceLayer, IdempotencyConfig, idempotent_function

config = IdempotencyConfig(event_key_jmespath="id")
store = DynamoDBPersistenceLayer(table_name=os.environ["TABLE"], key_attr="pk")
sqs = boto3.client("sqs")

@idempotent_function(data_keyword_argument="order", config=config, persistence_store=store)
def charge(order):
    if order["amount"] < 0:
        raise ValueError("negative amount")
    sqs.send_message(QueueUrl=os.environ["CHARGES"], MessageBody=order["id"])

def from_queue(record):
    charge(order=record.json_body)

def from_stream(record):
    charge(order={"id": record.dynamodb.new_image["pk"], "amount": record.dynamodb.new_image["n"]})

def handler(event, context):
    config.register_lambda_context(context)
    is_queue = event["Records"][0]["eventSource"] == "aws:sqs"
    kind, record_handler = (EventType.SQS, from_queue) if is_queue else (EventType.DynamoDBStreams, from_stream)
    return process_partial_response(event, record_handler, BatchProcessor(kind), context)
"""


@pytest.fixture
def layer(sources, tmp_path):
    options = ["--quiet", "--disable-pip-version-check", "--no-deps", "--no-compile", f"--target={tmp_path}/python"]
    subprocess.run([sys.executable, "-m", "pip", "install", *options, *PACKAGES], check=True)
    files = {str(path.relative_to(tmp_path)): path.read_bytes() for path in tmp_path.rglob("*") if path.is_file()}
    return sources.layer(files)["LayerVersionArn"]


def test_each_valid_order_is_charged_once_and_the_others_are_set_aside(sources, layer):
    charges, failed, queue = (sources.queue() for _ in range(3))
    variables = {"TABLE": sources.table().name, "CHARGES": charges.url}
    function = sources.create(ORDERS, [PERMISSIONS], Layers=[layer], Environment={"Variables": variables}, MemorySize=256)
    batches = {"BatchSize": 4, "MaximumBatchingWindowInSeconds": 30, "FunctionResponseTypes": PARTIAL}

    table = sources.table()
    sources.connect(
        table,
        function,
        StartingPosition="LATEST",
        MaximumRetryAttempts=1,
        DestinationConfig={"OnFailure": {"Destination": failed.arn}},
        **batches,
    )
    for order, amount in ("a", 1), ("a", 2), ("bad", -1), ("b", 1):
        table.put(order, amount)
    assert next_report(failed)["DDBStreamBatchInfo"]["batchSize"] == 2

    sources.connect(queue, function, **batches)
    for order, amount in ("b", 1), ("bad", -1), ("c", 1), ("c", 1):
        queue.send(json.dumps({"id": order, "amount": amount}))
    until(queue.counts, lambda counts: counts == [0, 1, 0], 60)
    assert sorted(message["Body"] for message in charges.consume(3)) == ["a", "b", "c"]
