"""Monitoring in the console: alarms with their history, dashboards that are drawn, and what each service measures."""

import datetime
import json

import pytest
from conftest import ONCE
from identities import name
from own_region import wait_for
from plots import Plot
from selenium.webdriver.common.by import By

pytestmark = pytest.mark.uses("cloudwatch")


@pytest.fixture
def cloudwatch(session):
    return session.client("cloudwatch", config=ONCE)


def css(at, selector, name):
    """The computed value of a property, for each element."""
    elements = at.driver.find_elements(By.CSS_SELECTOR, selector)
    script = "return arguments[0].map(one => getComputedStyle(one).getPropertyValue(arguments[1]))"
    return at.driver.execute_script(script, elements, name)


def test_alarms_dashboards_and_metrics_are_drawn(at, cloudwatch, person, account):
    namespace, now = name("Shop"), datetime.datetime.now(datetime.UTC)
    cloudwatch.put_metric_data(Namespace=namespace, MetricData=[
        {"MetricName": "Orders", "Value": value, "Timestamp": now - datetime.timedelta(minutes=5 - n),
         "Dimensions": [{"Name": "Shop", "Value": "<Köln>"}]} for n, value in enumerate([10, 30, 20])])
    cloudwatch.put_metric_alarm(
        AlarmName=namespace, Namespace=namespace, MetricName="Orders", Dimensions=[{"Name": "Shop", "Value": "<Köln>"}],
        Statistic="Average", Period=60, EvaluationPeriods=1, Threshold=25, ComparisonOperator="GreaterThanThreshold")
    cloudwatch.put_dashboard(DashboardName=namespace, DashboardBody=json.dumps({"widgets": [
        {"type": "text", "width": 24, "properties": {"markdown": "<b>Orders</b>"}},
        {"type": "metric", "properties": {"region": "us-east-1", "title": "Orders of Köln", "metrics": [
            [namespace, "Orders", "Shop", "<Köln>"], [{"expression": "w0 * 2", "label": "twice"}]]}},
    ]}))
    try:
        at.sign_in(account, person, page="monitoring")
        assert at.title == "Monitoring"
        wait_for("the alarm's state", lambda: (at.open("monitoring"), [r for r in at.rows("#alarms") if r[0] == namespace])[1])
        at.follow(namespace)
        assert at.text("#state") in ("OK", "INSUFFICIENT_DATA") and "Alarm \"" in at.rows("#history")[-1][1]
        assert Plot(at, "Orders").legend() == ["Orders 20", "Threshold 25"]
        at.open(f"dashboard?name={namespace}")
        assert at.text(".prose") == "<b>Orders</b>"
        assert Plot(at, "Orders of Köln").legend() == ["<Köln> 20", "twice 40"]
        assert len(set(css(at, ".legend .swatch", "color")[:2])) == 2
        # The text is 24 columns wide, and the chart has the default of 6.
        assert css(at, ".widgets .card", "grid-column-start") == ["span 6", "span 2"]
        at.open(f"metrics?name={namespace}")
        assert Plot(at, "Orders").legend() == ["<Köln> 20"]
    finally:
        cloudwatch.delete_alarms(AlarmNames=[namespace])
        cloudwatch.delete_dashboards(DashboardNames=[namespace])
