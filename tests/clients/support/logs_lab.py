"""Creates log groups for tests, and writes and reads their events."""

import contextlib
import datetime
import time
from collections.abc import Iterator
from typing import Any

from calls import outcome, until
from identities import name

TIMEOUT_S = 60
MINUTE_MS = 60_000
HOUR_MS = 60 * MINUTE_MS
DAY_MS = 24 * HOUR_MS
INVALID, NOT_FOUND, EXISTS = "InvalidParameterException", "ResourceNotFoundException", "ResourceAlreadyExistsException"

Event = dict[str, Any]


def now_ms() -> int:
    return int(time.time() * 1000)


def messages(events: list[Event]) -> list[str]:
    return [event["message"] for event in events]


class LogGroup:
    """A new log group with the stream `a`. Times are in milliseconds after `start_ms`, a minute that has passed."""

    def __init__(self, logs: Any, **members: Any) -> None:
        self.logs, self.name = logs, members.pop("logGroupName", None) or name("/tests/group")
        self.start_ms = (now_ms() // MINUTE_MS - 10) * MINUTE_MS
        logs.create_log_group(logGroupName=self.name, **members)
        self.arn = self.describe()["logGroupArn"]
        self.create_streams("a")

    def call(self, operation: str, **members: Any) -> Any:
        return getattr(self.logs, operation)(logGroupName=self.name, **members)

    def outcome(self, operation: str, **members: Any) -> str:
        return outcome(self.call, operation=operation, **members)

    def describe(self) -> dict[str, Any]:
        return self.logs.describe_log_groups(logGroupIdentifiers=[self.name])["logGroups"][0]

    def create_streams(self, *streams: str) -> None:
        for stream in streams:
            self.call("create_log_stream", logStreamName=stream)

    def put_at(self, events: list[tuple[int, str]], stream: str = "a", **members: Any) -> Any:
        batch = [{"timestamp": self.start_ms + time_ms, "message": message} for time_ms, message in events]
        return self.call("put_log_events", logStreamName=stream, logEvents=batch, **members)

    def put(self, *texts: str, stream: str = "a") -> Any:
        return self.put_at([(0, text) for text in texts], stream)

    def pages(self, stream: str = "a", forward: bool = True, **members: Any) -> Iterator[Any]:
        """Calls GetLogEvents until it returns the token that it was given."""
        while True:
            page = self.call("get_log_events", logStreamName=stream, startFromHead=forward, **members)
            yield page
            token = page["nextForwardToken" if forward else "nextBackwardToken"]
            if token == members.get("nextToken"):
                return
            members["nextToken"] = token

    def get(self, stream: str = "a", **members: Any) -> list[Event]:
        return [event for page in self.pages(stream, **members) for event in page["events"]]

    def get_backward(self, stream: str = "a", **members: Any) -> list[Event]:
        return [event for page in reversed(list(self.pages(stream, False, **members))) for event in page["events"]]

    def filter(self, **members: Any) -> list[Event]:
        return list(self.logs.get_paginator("filter_log_events").paginate(logGroupName=self.name, **members).search("events"))

    def put_filter(self, metric: str, pattern: str, value: str = "1", **members: Any) -> None:
        """The filter has its metric's name, and the namespace is the log group's name."""
        transformation = {"metricName": metric, "metricNamespace": self.name, "metricValue": value, **members}
        self.call("put_metric_filter", filterName=metric, filterPattern=pattern, metricTransformations=[transformation])

    def statistic(self, cloudwatch: Any, metric: str, statistic: str = "Sum", **dimensions: str) -> float:
        """Adds up a filter's metric over the day from `start_ms` on."""
        start = datetime.datetime.fromtimestamp(self.start_ms / 1000, datetime.UTC)
        points = cloudwatch.get_metric_statistics(
            Namespace=self.name, MetricName=metric, Statistics=[statistic], Period=60, StartTime=start,
            EndTime=start + datetime.timedelta(days=1),
            Dimensions=[{"Name": key, "Value": value} for key, value in dimensions.items()])["Datapoints"]
        return sum(point[statistic] for point in points)


@contextlib.contextmanager
def log_group(logs: Any, **members: Any) -> Iterator[LogGroup]:
    group = LogGroup(logs, **members)
    try:
        yield group
    finally:
        group.outcome("delete_log_group")


def run_query(group: LogGroup, text: str, **members: Any) -> tuple[str, list[Event], Event]:
    members = members or {"logGroupName": group.name}
    start_s = group.start_ms // 1000
    query = group.logs.start_query(startTime=start_s, endTime=start_s + 60, queryString=text, **members)["queryId"]
    response = until(lambda: group.logs.get_query_results(queryId=query), lambda got: got["status"] != "Running", TIMEOUT_S)
    assert response["status"] == "Complete"
    return query, [{cell["field"]: cell["value"] for cell in row} for row in response["results"]], response["statistics"]
