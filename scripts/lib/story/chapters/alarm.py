import datetime
import json
import time
from typing import Any

from story.checks import require, wait_for
from story.context import DATABASE, Chapter, Story
from story.output import duration, note, passed

ALARM = "database-busy"
THRESHOLD_PERCENT = 60
# A db.t3.micro may use two cores at most.
RUSH_CUSTOMERS = 5
METRIC = {
    "Namespace": "AWS/RDS",
    "MetricName": "CPUUtilization",
    "Dimensions": [{"Name": "DBInstanceIdentifier", "Value": DATABASE}],
    "Period": 60,
}


def cpu_percentages(story: Story) -> list[float]:
    """Returns the averages of the last minutes, the oldest first."""
    now = datetime.datetime.now(datetime.UTC)
    period = {"StartTime": now - datetime.timedelta(minutes=10), "EndTime": now}
    points = story.client("cloudwatch").get_metric_statistics(**METRIC, **period, Statistics=["Average"])["Datapoints"]
    return [round(point["Average"], 1) for point in sorted(points, key=lambda point: point["Timestamp"])]


def pages(story: Story) -> list[dict[str, Any]]:
    messages = [json.loads(text) for text in story.pager.texts("/alerts")]
    return [message for message in messages if (message["AlarmName"], message["NewStateValue"]) == (ALARM, "ALARM")]


def run(story: Story) -> None:
    story.client("cloudwatch").put_metric_alarm(
        **METRIC,
        AlarmName=ALARM,
        Statistic="Average",
        EvaluationPeriods=1,
        ComparisonOperator="GreaterThanThreshold",
        Threshold=THRESHOLD_PERCENT,
        AlarmActions=[story.outputs["Alerts"]],
    )
    before = story.customers.sample(4, "bestsellers")
    note("The rush begins. CloudWatch averages whole minutes, so the alarm takes one or two.")
    started = time.monotonic()
    with story.customers.rush(RUSH_CUSTOMERS):
        result = wait_for(
            "the alarm",
            lambda: {"pages": pages(story), "CPU percentages": cpu_percentages(story)},
            lambda result: result["pages"],
        )
        during = story.customers.since(started).only("bestsellers")
    peak = max(cpu_percentages(story))
    require(peak > THRESHOLD_PERCENT, f"The alarm fired, although the CPU reached only {peak} %: {result}")
    passed(
        f"The bestsellers were loaded {during.rate():.0f} times a second, and took {during.latency(0.5)} instead of "
        f"{before.latency(0.5)}."
    )
    passed(f"The CPU reached {peak:.0f} %. Ann's pager got the alarm {duration(during.end - started)} after the rush began.")


CHAPTER = Chapter(
    "alarm",
    "An alarm at 60 % CPU",
    "Ann wants to be paged when the database is busy. Then a sale starts, and everybody loads the bestsellers, which are an "
    "expensive query.",
    run,
    needs=("shop",),
)
