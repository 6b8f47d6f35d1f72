"""CloudWatch Metrics Insights: queries in GetMetricData, alarms and widgets."""

import json
import time

import pytest
from botocore.exceptions import ClientError
from calls import outcome, until
from identities import ONCE, name

LOADS = [({"Host": "a"}, [1, 3]), ({"Host": "b"}, [8]), ({"Host": "a", "Disk": "x"}, [20]), ({}, [4])]


@pytest.fixture(scope="module")
def cloudwatch(session):
    return session.client("cloudwatch", config=ONCE)


@pytest.fixture(scope="module")
def namespace(cloudwatch):
    """It has LOADS in one recent minute."""
    namespace, minute = f"Shop/{name('web')}", int(time.time()) // 60 * 60 - 60
    cloudwatch.put_metric_data(Namespace=namespace, MetricData=[
        {"MetricName": "Load", "Values": values, "Timestamp": minute,
         "Dimensions": [{"Name": key, "Value": value} for key, value in dimensions.items()]} for dimensions, values in LOADS])
    until(lambda: results(cloudwatch, select(f'SUM(Load) FROM "{namespace}"')), lambda found: found == [("q", [36])], 60)
    return f'"{namespace}"'


def select(text, **members):
    return {"Id": "q", "Expression": f"SELECT {text}", "Period": 60, **members}


def results(cloudwatch, *queries):
    found = cloudwatch.get_metric_data(MetricDataQueries=queries, StartTime=time.time() - 3600, EndTime=time.time())
    return [(one["Label"], one["Values"]) for one in found["MetricDataResults"]]


@pytest.mark.parametrize(("text", "expected"), [
    ("AVG(Load) FROM SCHEMA({}, Host)", [("q", [4])]),
    ("COUNT(Load) FROM {} WHERE Host = 'a'", [("q", [3])]),
    ("MIN(Load) FROM {} WHERE Host != 'a' AND Host != 'b'", [("q", [4])]),
    ("MAX(Missing) FROM {}", [("q", [])]),
    ("SUM(Load) FROM {} GROUP BY Host", [("Other", [4]), ("a", [24]), ("b", [8])]),
    ("MAX(Load) FROM {} GROUP BY Host, Disk ORDER BY MAX() DESC LIMIT 2", [("1 - a x", [20]), ("2 - b Other", [8])]),
])
def test_a_query_aggregates_the_metrics_that_it_matches(cloudwatch, namespace, text, expected):
    assert results(cloudwatch, select(text.format(namespace))) == expected


def test_metric_math_takes_the_result(cloudwatch, namespace):
    grouped = select(f"SUM(Load) FROM {namespace} GROUP BY Host", ReturnData=False)
    assert results(cloudwatch, grouped, {"Id": "top", "Expression": "MAX(q) / 2"}) == [("top", [12])]


@pytest.mark.parametrize(("queries", "message"), [
    ([select("P99(Load) FROM Shop")], "expected AVG, COUNT, MAX, MIN or SUM"),
    ([select("SUM(Load) FROM Shop", Period=10)], "at least 60"),
    ([select("SUM(Load) FROM Shop"), select("SUM(Load) FROM Shop", Id="r")], "only one Metrics Insights query"),
])
def test_a_wrong_query_is_refused(cloudwatch, queries, message):
    with pytest.raises(ClientError, match=message):
        results(cloudwatch, *queries)


def test_an_alarm_fires_if_any_group_breaches(cloudwatch, namespace, request):
    query = select(f"MAX(Load) FROM {namespace} GROUP BY Host ORDER BY MAX() ASC", Period=3600)
    alarms = {name("alarm"): (threshold, state) for threshold, state in [(10, "ALARM"), (20, "OK")]}
    request.addfinalizer(lambda: cloudwatch.delete_alarms(AlarmNames=list(alarms)))
    condition = {"EvaluationPeriods": 1, "ComparisonOperator": "GreaterThanThreshold"}
    for alarm, (threshold, _) in alarms.items():
        cloudwatch.put_metric_alarm(AlarmName=alarm, Metrics=[query], Threshold=threshold, **condition)

    def states():
        return {one["AlarmName"]: one["StateValue"] for one in cloudwatch.describe_alarms(AlarmNames=[*alarms])["MetricAlarms"]}

    until(states, lambda found: found == {alarm: state for alarm, (_, state) in alarms.items()}, 150)
    del query["Period"]
    assert outcome(cloudwatch.put_metric_alarm, AlarmName="none", Metrics=[query], Threshold=1, **condition) == "ValidationError"


def test_a_widget_draws_a_query(cloudwatch, namespace):
    def image(metric):
        metrics = [[{"expression": f"SELECT MAX({metric}) FROM {namespace} GROUP BY Host", "id": "q"}]]
        return cloudwatch.get_metric_widget_image(MetricWidget=json.dumps({"metrics": metrics}))["MetricWidgetImage"]

    assert len(image("Load")) > len(image("Missing"))
