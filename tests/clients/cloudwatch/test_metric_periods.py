"""Metric math creates points at the period of its metrics."""

import time

import pytest
from calls import until
from identities import ONCE, name


@pytest.mark.parametrize(("expression", "other_period", "values"), [
    ("FILL(m1, 0)", 300, [0, 7, 0, 0, 0, 0]), ("FILL(m1, 0)", 60, [0, 7, 0, 0, 0, 0]), ("TIME_SERIES(1)", 300, [1] * 6)])
def test_half_an_hour_at_period_300_has_six_points(session, expression, other_period, values):
    cloudwatch, namespace = session.client("cloudwatch", config=ONCE), name("Shop")
    start = int(time.time()) // 300 * 300 - 3600
    cloudwatch.put_metric_data(Namespace=namespace, MetricData=[{"MetricName": "Sold", "Value": 7, "Timestamp": start + 300}])
    metric = {"Namespace": namespace, "MetricName": "Sold"}
    queries = [{"Id": id, "MetricStat": {"Metric": metric, "Period": period, "Stat": "Sum"}}
               for id, period in [("m1", 300), ("m2", other_period)]]

    def results():
        return cloudwatch.get_metric_data(
            MetricDataQueries=[*queries, {"Id": "e1", "Expression": expression}], StartTime=start, EndTime=start + 1800,
            ScanBy="TimestampAscending")["MetricDataResults"]
    assert until(results, lambda found: found[0]["Values"])[2]["Values"] == values
