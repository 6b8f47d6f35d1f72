"""Writing, reading, filtering and querying log events, with boto3, the CLI and watchtower."""

import json
import logging
import os
import pathlib
import random
import shutil
import subprocess
import sys

import pytest
import watchtower
from botocore.config import Config
from calls import outcome, until
from identities import ONCE, name
from logs_lab import DAY_MS, HOUR_MS, INVALID, NOT_FOUND, TIMEOUT_S, log_group, messages, now_ms, run_query

pytestmark = [pytest.mark.smoke, pytest.mark.uses("cloudwatch")]

BATCH_BYTES_MAX, EVENT_BYTES = 1 << 20, 26


@pytest.fixture(scope="module")
def logs(session):
    return session.client("logs", config=ONCE.merge(Config(parameter_validation=False)))


@pytest.fixture
def group(logs):
    with log_group(logs) as group:
        yield group


@pytest.fixture(scope="module")
def cloudwatch(session):
    return session.client("cloudwatch", config=ONCE)


@pytest.mark.smoke("logs")
def test_events_are_returned_as_written_and_sequence_tokens_are_ignored(group):
    texts = ["plain", "ä€😀\n\t\"\\\0", " ", "plain"]
    response = group.put_at([(0, text) for text in texts], sequenceToken="outdated")
    assert response["nextSequenceToken"] and "rejectedLogEventsInfo" not in response
    assert messages(group.get()) == texts
    events = group.filter()
    assert len({event["eventId"] for event in events}) == len(texts)
    assert {(event["logStreamName"], event["timestamp"]) for event in events} == {("a", group.start_ms)}
    assert all(event["ingestionTime"] > group.start_ms for event in events)
    for identifier in (group.name, group.arn):
        assert group.logs.filter_log_events(logGroupIdentifier=identifier)["events"] == events
        assert messages(group.logs.get_log_events(logGroupIdentifier=identifier, logStreamName="a")["events"]) == texts


def test_an_invalid_batch_stores_nothing(group):
    batches = {
        "empty": [],
        "empty message": [(0, "")],
        "out of order": [(1, "a"), (0, "b")],
        "over a day": [(-DAY_MS - 1, "a"), (0, "b")],
        "too many": [(0, "a")] * 10_001,
        "too large": [(0, "ä" * ((BATCH_BYTES_MAX - 2 * EVENT_BYTES) // 2)), (0, "a")],
    }
    expected = dict.fromkeys(batches, INVALID)
    assert {what: outcome(group.put_at, events=events) for what, events in batches.items()} == expected
    assert outcome(group.put_at, events=[(0, "a")], stream="missing") == NOT_FOUND
    assert group.filter() == []


def test_a_page_has_at_most_the_largest_batch(group):
    # JSON needs six bytes for this character.
    largest = "\x01" * (BATCH_BYTES_MAX - EVENT_BYTES)
    group.put_at([(0, largest)])
    group.put_at([(1, "a")] * 10_000)
    group.put_at([(2, "b")])
    assert [len(page["events"]) for page in group.pages()] == [1, 10_000, 1, 0]
    assert messages(group.call("filter_log_events")["events"]) == [largest]


def test_events_that_are_too_old_or_too_new_are_rejected_individually(group):
    response = group.put_at([(-15 * DAY_MS, "old"), (0, "stored"), (3 * HOUR_MS, "new")])
    assert response["rejectedLogEventsInfo"] == {"tooOldLogEventEndIndex": 1, "tooNewLogEventStartIndex": 2}
    assert group.put_at([(3 * HOUR_MS, "new")])["rejectedLogEventsInfo"] == {"tooNewLogEventStartIndex": 0}
    assert messages(group.get()) == ["stored"]
    group.call("put_retention_policy", retentionInDays=1)
    expired = {"expiredLogEventEndIndex": 1}
    until(lambda: group.put_at([(-2 * DAY_MS, "expired")]).get("rejectedLogEventsInfo"), lambda info: info == expired, TIMEOUT_S)


def test_the_last_token_is_returned_again_and_later_returns_new_events(group):
    token = group.call("get_log_events", logStreamName="a")["nextForwardToken"]
    for events in ([(0, "a"), (1, "b")], [(1, "c")], [(5, "d")]):
        group.put_at(events)
        new, last = group.pages(nextToken=token)
        assert (messages(new["events"]), last["events"]) == ([text for _, text in events], [])
        token = new["nextForwardToken"]
        assert last["nextForwardToken"] == token
    newest = group.call("get_log_events", logStreamName="a", limit=2)
    assert messages(newest["events"]) == ["c", "d"]
    assert group.get(nextToken=newest["nextForwardToken"]) == []
    assert messages(group.get_backward(nextToken=newest["nextBackwardToken"])) == ["a", "b"]


def test_pages_merge_overlapping_batches_by_time_and_arrival(group):
    group.create_streams("b1", "b2")
    choose, written = random.Random(1), []
    for batch in range(12):
        stream = ("a", "b1", "b2")[batch % 3]
        events = [(time_ms, f"{batch}.{index}") for index, time_ms in enumerate(sorted(choose.choices(range(8), k=3)))]
        group.put_at(events, stream)
        written += [(time_ms, stream, text) for time_ms, text in events]

    def expected(streams, times=range(8)):
        return [text for time_ms, stream, text in sorted(written, key=lambda e: e[0]) if stream in streams and time_ms in times]

    assert messages(group.get(limit=5)) == messages(group.get_backward(limit=5)) == expected(["a"])
    assert messages(group.filter(limit=5)) == expected(["a", "b1", "b2"])
    assert messages(group.filter(logStreamNamePrefix="b")) == expected(["b1", "b2"])
    # Only FilterLogEvents includes the end.
    span = {"startTime": group.start_ms + 2, "endTime": group.start_ms + 5, "limit": 2}
    assert messages(group.get(**span)) == messages(group.get_backward(**span)) == expected(["a"], range(2, 5))
    assert messages(group.filter(logStreamNames=["a", "b2"], **span)) == expected(["a", "b2"], range(2, 6))


def test_invalid_reads_are_refused(group):
    for members in ({"nextToken": "f/1"}, {"limit": 0}, {"limit": 10_001}, {"logGroupIdentifier": group.arn}):
        assert group.outcome("get_log_events", logStreamName="a", **members) == INVALID, members
        assert group.outcome("filter_log_events", **members) == INVALID, members
    for members in ({"logStreamNames": ["a"], "logStreamNamePrefix": "a"}, {"filterPattern": "{ $.a = }"}):
        assert group.outcome("filter_log_events", **members) == INVALID, members
    assert outcome(group.logs.filter_log_events) == INVALID


LINES = [
    "ERROR payment timeout",
    "ERROR retry later",
    "WARN took 1234 ms",
    json.dumps({"level": "error", "status": 503, "ms": 30, "user": {"id": "ann"}, "items": [{"sku": "A1"}]}),
    json.dumps({"level": "info", "status": 200, "ms": 12, "user": {"id": "bob"}, "cached": True}),
    '10.0.0.1 - ann [10/Oct/2026:13:25:15 -0700] "GET /a HTTP/1.0" 404 1534',
    '10.0.0.2 - bob [10/Oct/2026:13:25:16 -0700] "GET /b HTTP/1.0" 200 99',
]


def test_filter_patterns_select_events(group):
    group.put(*LINES)
    patterns = {
        "": range(7), "ERROR": [0, 1], "ERROR timeout": [0], "?timeout ?WARN": [0, 2], 'ERROR -"retry later"': [0], "Error": [],
        r"%took \d{4} ms%": [2], "{ $.status >= 500 }": [3], '{ $.user.id = "b*" && $.cached IS TRUE }': [4],
        '{ $.items[0].sku = "A1" || $.ms < 20 }': [3, 4], "[ip, id, user, time, request, status = 4*, bytes]": [5],
        "[..., status = 200, bytes < 100]": [6],
    }
    for pattern, numbers in patterns.items():
        assert messages(group.filter(filterPattern=pattern, limit=1)) == [LINES[number] for number in numbers], pattern
    [match] = group.logs.test_metric_filter(filterPattern="[ip, ..., status = 404, bytes]", logEventMessages=LINES)["matches"]
    assert (match["eventMessage"], match["extractedValues"]["$bytes"]) == (LINES[5], "1534")


def test_metric_filters_are_validated_described_and_deleted(logs, group):
    invalid = [
        {"pattern": "{"}, {"pattern": "ERROR", "value": "$.ms"}, {"pattern": "ERROR", "dimensions": {"User": "$.user"}},
        {"pattern": "{ $.ms > 0 }", "dimensions": {"User": "$.user"}, "defaultValue": 0},
        {"pattern": "{ $.ms > 0 }", "dimensions": dict.fromkeys("abcd", "$.user")},
    ]
    assert [outcome(group.put_filter, metric="Bad", **members) for members in invalid] == [INVALID] * len(invalid)
    group.put_filter("Errors", "WARN")
    group.put_filter("Errors", "ERROR", defaultValue=0, unit="Count")
    group.put_filter("Latency", "{ $.ms > 0 }", "$.ms")

    def described(**members):
        return list(logs.get_paginator("describe_metric_filters").paginate(limit=1, **members).search("metricFilters"))

    errors, latency = described(logGroupName=group.name)
    assert (errors["filterPattern"], errors["logGroupName"]) == ("ERROR", group.name)
    assert errors["metricTransformations"] == [
        {"metricName": "Errors", "metricNamespace": group.name, "metricValue": "1", "defaultValue": 0, "unit": "Count"}]
    assert described(logGroupName=group.name, filterNamePrefix="L") == [latency]
    assert described(metricNamespace=group.name, metricName="Latency") == [latency]
    until(group.describe, lambda description: description["metricFilterCount"] == 2, TIMEOUT_S)
    assert [group.outcome("delete_metric_filter", filterName="Errors") for _ in range(2)] == ["OK", NOT_FOUND]
    results = [outcome(group.put_filter, metric=f"m{number}", pattern="") for number in range(100)]
    assert results == ["OK"] * 99 + ["LimitExceededException"]
    with log_group(logs, logGroupClass="INFREQUENT_ACCESS") as infrequent:
        assert outcome(infrequent.put_filter, metric="Count", pattern="") == "InvalidOperationException"


def test_metric_filters_publish_values_of_later_events(group, cloudwatch):
    group.put(*LINES)
    group.put_filter("Errors", "ERROR", defaultValue=0)
    group.put_filter("Latency", "{ $.ms > 0 }", "$.ms", dimensions={"User": "$.user.id"})
    group.put_filter("Bytes", "[ip = 10.*, ..., bytes]", "$bytes")
    group.put(*LINES)
    until(lambda: group.statistic(cloudwatch, "Bytes"), lambda total: total == 1534 + 99, TIMEOUT_S)
    until(lambda: group.statistic(cloudwatch, "Errors", "SampleCount"), lambda count: count == len(LINES), TIMEOUT_S)
    until(lambda: group.statistic(cloudwatch, "Errors"), lambda total: total == 2, TIMEOUT_S)
    until(lambda: group.statistic(cloudwatch, "Latency", User="ann"), lambda total: total == 30, TIMEOUT_S)


def test_errors_that_watchtower_sends_raise_an_alarm(session, group, cloudwatch):
    """watchtower creates its stream only after PutLogEvents fails with ResourceNotFoundException."""
    group.put_filter("Errors", '{ $.level = "ERROR" }')
    handler = watchtower.CloudWatchLogHandler(group.name, "web", boto3_client=session.client("logs"), use_queues=False)
    handler.setFormatter(logging.Formatter('{"level": "%(levelname)s", "text": "%(message)s"}'))
    logger = logging.Logger("shop")
    logger.addHandler(handler)
    logger.warning("slow")
    # An alarm evaluates only minutes that have ended.
    record = logger.makeRecord("shop", logging.ERROR, __file__, 0, "failed", (), None)
    record.created -= 90
    logger.handle(record)
    handler.close()
    assert [json.loads(text)["text"] for text in messages(group.get("web"))] == ["failed", "slow"]
    until(lambda: group.statistic(cloudwatch, "Errors"), lambda total: total == 1, TIMEOUT_S)

    alarm = name("errors")
    cloudwatch.put_metric_alarm(
        AlarmName=alarm, Namespace=group.name, MetricName="Errors", Statistic="Sum", Period=300, EvaluationPeriods=1, Threshold=0,
        ComparisonOperator="GreaterThanThreshold")
    until(lambda: cloudwatch.describe_alarms(AlarmNames=[alarm], StateValue="ALARM")["MetricAlarms"], bool, 3 * TIMEOUT_S)
    cloudwatch.delete_alarms(AlarmNames=[alarm])


def test_watchtower_creates_its_log_group_and_sends_batches(session):
    logs, group_name = session.client("logs"), name("watchtower")
    handler = watchtower.CloudWatchLogHandler(group_name, boto3_client=logs, log_group_retention_days=7, max_batch_count=40)
    logger = logging.Logger("shop")
    logger.addHandler(handler)
    for number in range(100):
        logger.info("order %d", number)
    handler.flush()
    handler.close()
    assert messages(logs.filter_log_events(logGroupName=group_name)["events"]) == [f"order {number}" for number in range(100)]
    assert logs.describe_log_groups(logGroupNamePrefix=group_name)["logGroups"][0]["retentionInDays"] == 7
    logs.delete_log_group(logGroupName=group_name)


def test_the_calls_of_aws_logs_tail_return_each_event_once(group):
    """Version 1 of the CLI lacks the command. Version 2 polls from the newest timestamp on, and skips the ids that it has."""
    group.create_streams("b")
    start_ms, printed = group.start_ms, {}
    for time_ms, stream, text in ((0, "a", "one"), (0, "b", "two"), (7, "a", "three"), (7, "a", "four")):
        group.put_at([(time_ms, text)], stream)
        for event in group.filter(startTime=start_ms, interleaved=True):
            printed.setdefault(event["eventId"], event["message"])
            start_ms = event["timestamp"]
    assert list(printed.values()) == ["one", "two", "three", "four"]
    aws = pathlib.Path(sys.executable).with_name("aws")
    command = [aws, "logs", "filter-log-events", "--log-group-name", group.name, "--page-size", "3", "--output", "json"]
    assert messages(json.loads(subprocess.check_output(command))["events"]) == list(printed.values())


@pytest.mark.long
@pytest.mark.skipif(not shutil.which("micromamba"), reason="version 2 of the CLI is installed from conda-forge")
def test_aws_logs_tail_follows_a_log_group(group, tmp_path):
    options = ["--yes", "--quiet", "--prefix", tmp_path / "cli", "--override-channels", "--channel", "conda-forge"]
    subprocess.run(["micromamba", "create", *options, "awscli>=2"], check=True)
    command = [tmp_path / "cli/bin/aws", "logs", "tail", group.name, "--follow", "--filter-pattern", "ERROR", "--color", "off"]
    output = tmp_path / "output"
    group.create_streams("b")
    group.start_ms = now_ms()
    with output.open("w") as file, subprocess.Popen(command, stdout=file, env=os.environ | {"PYTHONUNBUFFERED": "1"}) as tail:
        try:
            for time_ms, stream, text in ((0, "a", "ERROR one"), (0, "b", "ERROR two"), (7, "a", "ERROR three")):
                group.put_at([(time_ms, "INFO"), (time_ms, text)], stream)
                until(output.read_text, lambda printed, text=text: text in printed, TIMEOUT_S)
        finally:
            tail.terminate()
    assert [line.split(" ", 1)[1] for line in output.read_text().splitlines()] == ["a ERROR one", "b ERROR two", "a ERROR three"]


def test_an_insights_query_aggregates_several_log_groups(logs, group):
    group.put(*LINES)
    group.put_at([(HOUR_MS, LINES[3])])
    with log_group(logs) as other:
        other.start_ms = group.start_ms
        other.put(LINES[3])
        text = "filter ispresent(ms) | stats count(*) as events, sum(ms) as total by user.id | sort total desc"
        query, rows, statistics = run_query(group, text, logGroupIdentifiers=[group.arn, other.name])
    assert rows == [{"user.id": "ann", "events": "2", "total": "60"}, {"user.id": "bob", "events": "1", "total": "12"}]
    assert (statistics["recordsScanned"], statistics["recordsMatched"]) == (len(LINES) + 1, 3)
    first = logs.get_query_results(queryId=query, maxItems=1)
    assert len(first["results"]) == len(logs.get_query_results(queryId=query, nextToken=first["nextToken"])["results"]) == 1
    [described] = group.call("describe_queries", status="Complete")["queries"]
    assert (described["queryId"], described["queryString"]) == (query, text)
    assert outcome(logs.stop_query, queryId=query) == INVALID
    assert run_query(group, "parse @message 'took * ms' as took | filter !isempty(took) | display took")[1] == [{"took": "1234"}]


def test_queries_are_validated_and_stopped(logs, group):
    request = {"startTime": 1, "endTime": 2, "queryString": "limit 1"}
    for text in ("stats", "explode a", r"filter a like /(?i)\p{Any}/"):
        assert group.outcome("start_query", **request | {"queryString": text}) == "MalformedQueryException", text
    for members in ({"endTime": 0}, {"logGroupNames": [group.name]}, {"queryLanguage": "SQL"}, {"limit": 10_001}):
        assert group.outcome("start_query", **request | members) == INVALID, members
    assert outcome(logs.get_query_results, queryId="missing") == outcome(logs.stop_query, queryId="missing") == NOT_FOUND
    query = group.call("start_query", **request)["queryId"]
    # The query may complete first.
    result = outcome(logs.stop_query, queryId=query)
    assert (result, logs.get_query_results(queryId=query)["status"]) in (("OK", "Cancelled"), (INVALID, "Complete"))
