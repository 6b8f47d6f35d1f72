"""Event source mappings of queues and of tables' streams."""

import json

import pytest
from botocore.exceptions import ClientError
from calls import chaos, outcome, until
from identities import allow, policy
from lambda_lab import CONFLICT, DENIED, INVALID, NOT_FOUND
from lambda_sources import PARTIAL, PERMISSIONS, RECORDER, Journal, Sources, change_of, filters, next_report, wait_until_empty

CREATE = "create_event_source_mapping"
FAIL_ON_2 = "assert all(record['dynamodb']['NewImage']['n']['N'] != '2' for record in event['Records'])"


def numbers(events):
    return [[change_of(record)[1] for record in event["Records"]] for event in events]


def test_a_mapping_is_created_listed_updated_and_deleted(sources):
    client = sources.client
    function = sources.create(statements=[PERMISSIONS])
    queue = sources.queue()
    mapping = sources.connect(queue, function, Enabled=False, Tags={"team": "shop"})
    [listed] = function.call("list_event_source_mappings", EventSourceArn=queue.arn)["EventSourceMappings"]
    assert [listed[key] for key in ("UUID", "State", "BatchSize", "FunctionArn")] == [mapping, "Disabled", 10, function.arn]
    assert client.list_tags(Resource=listed["EventSourceMappingArn"])["Tags"] == {"team": "shop"}
    assert function.outcome(CREATE, EventSourceArn=queue.arn) == CONFLICT
    for arn in f"{queue.arn}-absent", sources.queue(VisibilityTimeout=1).arn:
        assert function.outcome(CREATE, EventSourceArn=arn) == INVALID
    queue.send("waiting")
    alias = function.call("create_alias", Name="live", FunctionVersion="$LATEST")["AliasArn"]
    assert queue.counts() == [1, 0, 0]
    assert client.update_event_source_mapping(UUID=mapping, Enabled=True, FunctionName=alias)["State"] == "Enabling"
    wait_until_empty(queue)
    assert client.delete_event_source_mapping(UUID=mapping)["FunctionArn"] == alias
    assert outcome(client.get_event_source_mapping, UUID=mapping) == NOT_FOUND
    assert function.logs("waiting")
    queue.send("left")
    assert queue.consume(1)[0]["Attributes"]["ApproximateReceiveCount"] == "1"


def test_the_role_must_be_able_to_read_the_source(sources):
    function = sources.create(statements=[allow(["sqs:ReceiveMessage", "sqs:GetQueueAttributes"], "*")])
    queue = sources.queue()
    with pytest.raises(ClientError, match="does not have permissions to call DeleteMessage on SQS"):
        sources.connect(queue, function)
    with pytest.raises(ClientError, match="Cannot access stream"):
        sources.connect(sources.table(), function, StartingPosition="LATEST")
    shared = sources.queue(Policy=policy(allow("sqs:DeleteMessage", "*", Principal={"AWS": function.role})))
    assert sources.connect(shared, function)


def test_another_account_needs_the_queue_s_consent_and_its_own_function(sources, rehearsal_account):
    queue = sources.queue()
    with Sources(rehearsal_account) as other:
        foreign = sources.create(statements=[PERMISSIONS])
        assert outcome(other.client.create_event_source_mapping, FunctionName=foreign.arn, EventSourceArn=queue.arn) == DENIED
        function = other.create(statements=[PERMISSIONS])
        assert function.outcome(CREATE, EventSourceArn=queue.arn) == INVALID
        assert function.outcome(CREATE, EventSourceArn=sources.table().arn, StartingPosition="LATEST") == INVALID
        queue.set(Policy=policy(allow("sqs:*", "*", Principal={"AWS": function.role})))
        until(lambda: function.outcome(CREATE, EventSourceArn=queue.arn), lambda code: code == "OK")
        queue.send("shared")
        assert function.logs("shared")


@pytest.mark.smoke
def test_messages_are_filtered_and_batched_and_only_failed_ones_return(sources):
    function, journal = sources.recorder("""
        failed = [r for r in event["Records"] if r["messageAttributes"] and r["attributes"]["ApproximateReceiveCount"] == "1"]
        return {"batchItemFailures": [{"itemIdentifier": record["messageId"]} for record in failed]}
    """)
    queue = sources.queue()
    positive = filters({"body": {"n": [{"numeric": [">", 0]}]}})
    mapping = sources.connect(
        queue, function, BatchSize=12, MaximumBatchingWindowInSeconds=50, FilterCriteria=positive, FunctionResponseTypes=PARTIAL
    )
    for body in "text", *(json.dumps({"n": n}) for n in range(12)):
        queue.send(body)
    sent = queue.send('{"n": 12}', MessageAttributes={"fail": {"DataType": "Binary", "BinaryValue": b"1"}})
    [batch] = journal.events(1)
    assert [json.loads(record["body"])["n"] for record in batch["Records"]] == list(range(1, 13))
    last = batch["Records"][-1]
    assert [last["messageId"], last["md5OfBody"], last["eventSourceARN"]] == [
        sent["MessageId"],
        sent["MD5OfMessageBody"],
        queue.arn,
    ]
    assert last["messageAttributes"]["fail"] == {
        "binaryValue": "MQ==",
        "stringListValues": [],
        "binaryListValues": [],
        "dataType": "Binary",
    }
    sources.client.update_event_source_mapping(UUID=mapping, MaximumBatchingWindowInSeconds=1)
    until(queue.counts, lambda counts: counts == [0, 1, 0], 60)
    queue.hide({"ReceiptHandle": last["receiptHandle"]}, 0)
    wait_until_empty(queue)
    assert [record["messageId"] for record in journal.records(13)[12:]] == [sent["MessageId"]]


def test_fifo_groups_keep_their_order_within_the_maximum_concurrency(sources):
    function, journal = sources.recorder()
    queue = sources.queue(FifoQueue=True, ContentBasedDeduplication=True)
    sent = [f"{group}{number}" for number in range(6) for group in "abcde"]
    for body in sent:
        queue.send(body, MessageGroupId=body[0])
    sources.connect(queue, function, BatchSize=2, ScalingConfig={"MaximumConcurrency": 2})
    assert sorted((record["body"] for record in journal.records(30)), key=lambda body: body[0]) == sorted(sent)
    assert len({call["environment"] for call in journal.calls}) <= 2


def test_a_function_that_feeds_its_own_queue_is_stopped(sources):
    queue = sources.queue()
    function, journal = sources.recorder(
        f"import boto3; boto3.client('sqs').send_message(QueueUrl='{queue.url}', MessageBody='again')"
    )
    sources.connect(queue, function, ScalingConfig={"MaximumConcurrency": 2})
    queue.send("first")
    function.logs("REPORT", 16)
    until(queue.counts, lambda counts: counts == [0, 1, 0], 60)
    assert len(journal.events()) == 16


def test_a_stream_is_read_from_latest_and_in_order_through_a_split(sources):
    function, journal = sources.recorder()
    table = sources.table()
    keys = "abcdefgh"

    def write(*versions):
        for version in versions:
            for key in keys:
                table.put(key, version)

    write(0)
    all_but_2 = filters({"dynamodb": {"NewImage": {"n": {"N": [{"anything-but": ["2"]}]}}}})
    mapping = sources.connect(
        table, function, StartingPosition="LATEST", Enabled=False, BatchSize=3, ParallelizationFactor=2, FilterCriteria=all_but_2
    )
    write(1, 2, 3)
    chaos("split", table.name)
    write(4)
    sources.client.update_event_source_mapping(UUID=mapping, Enabled=True)
    assert journal.records(24)[0]["eventSourceARN"] == table.arn
    sources.client.update_event_source_mapping(UUID=mapping, BatchSize=5)
    write(5)
    changes = sorted(map(change_of, journal.records(32)), key=lambda change: change[0])
    assert changes == [(key, version) for key in keys for version in (1, 3, 4, 5)]
    until(lambda: sources.client.get_event_source_mapping(UUID=mapping), lambda it: it["LastProcessingResult"] == "OK", 60)


def test_an_empty_list_reports_no_failure(sources):
    function, journal = sources.recorder("return []")
    table = sources.table()
    sources.connect(table, function, StartingPosition="TRIM_HORIZON", BatchSize=1, FunctionResponseTypes=PARTIAL)
    for number in 1, 2:
        table.put("a", number)
    assert numbers(journal.events(2)) == [[1], [2]]


def test_a_fifo_batch_stays_in_flight_during_a_start_that_outlasts_its_visibility_timeout(sources):
    queue, journal = sources.queue(FifoQueue=True, VisibilityTimeout=3), Journal(sources.queue(FifoQueue=True))
    code = f"import time\ntime.sleep(6)\n{RECORDER}    record(event, context)"
    function = sources.create(code, [PERMISSIONS], Environment={"Variables": {"JOURNAL": journal.queue.url}}, Timeout=3)
    sources.connect(queue, function)
    queue.send("a", MessageGroupId="a", MessageDeduplicationId="a")
    until(queue.counts, lambda counts: counts[1] == 1, 120)

    def count_calls():
        assert not queue.receive(WaitTimeSeconds=1)
        return journal.read()

    until(count_calls, bool, 120)
    wait_until_empty(queue)
    assert [record["attributes"]["ApproximateReceiveCount"] for record in journal.records(1)] == ["1"]


def test_bisection_isolates_a_bad_record_and_reports_it(sources):
    function, journal = sources.recorder(FAIL_ON_2)
    table = sources.table()
    failed = sources.queue()
    for number in range(4):
        table.put("key", number)
    sources.connect(
        table,
        function,
        StartingPosition="TRIM_HORIZON",
        BatchSize=4,
        MaximumBatchingWindowInSeconds=60,
        BisectBatchOnFunctionError=True,
        MaximumRetryAttempts=1,
        DestinationConfig={"OnFailure": {"Destination": failed.arn}},
    )
    assert numbers(journal.events(6)) == [[0, 1, 2, 3], [0, 1], [2, 3], [2], [2], [3]]
    report = next_report(failed)
    assert [report["requestContext"][key] for key in ("condition", "approximateInvokeCount")] == ["RetryAttemptsExhausted", 2]
    sequence = journal.records(4)[2]["dynamodb"]["SequenceNumber"]
    assert [report["DDBStreamBatchInfo"][key] for key in ("startSequenceNumber", "batchSize", "streamArn")] == [
        sequence,
        1,
        table.arn,
    ]


@pytest.mark.long
def test_a_bad_record_blocks_its_shard_until_it_is_too_old(sources):
    function, journal = sources.recorder(FAIL_ON_2)
    table = sources.table()
    failed = sources.queue()
    mapping = sources.connect(
        table,
        function,
        StartingPosition="LATEST",
        MaximumRecordAgeInSeconds=60,
        DestinationConfig={"OnFailure": {"Destination": failed.arn}},
    )
    table.put("key", 2)
    journal.events(9)
    table.put("key", 3)
    assert sources.client.get_event_source_mapping(UUID=mapping)["LastProcessingResult"] == "PROBLEM: Function call failed"
    assert next_report(failed)["requestContext"]["condition"] == "RecordAgeExceeded"
    *blocked, _ = until(lambda: numbers(journal.events()), lambda calls: [3] in calls, 60)
    assert blocked == [[2]] * len(blocked)


@pytest.mark.long
def test_large_messages_are_divided_into_payloads_of_6_mb(sources):
    function = sources.create("def handler(event, context): print('size', len(event['Records']))", [PERMISSIONS])
    queue = sources.queue()
    for _ in range(8):
        queue.send("m" * (1 << 20))
    sources.connect(queue, function)
    assert sorted(line.strip() for line in function.logs("size", 2)) == ["size 3", "size 5"]
    wait_until_empty(queue)


@pytest.mark.long
def test_a_throttled_mapping_receives_each_message_once(sources):
    function, journal = sources.recorder("time.sleep(0.2)", Timeout=60)
    function.call("put_function_concurrency", ReservedConcurrentExecutions=1)
    queue = sources.queue(VisibilityTimeout=60)
    for number in range(30):
        queue.send(str(number))
    sources.connect(queue, function, BatchSize=1)
    assert {record["attributes"]["ApproximateReceiveCount"] for record in journal.records(30)} == {"1"}
