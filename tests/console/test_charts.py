"""Charts: values, units, thresholds, the time range, refreshes, faults and permissions."""

import datetime
import json
import time
import urllib.parse

import pytest
from calls import chaos, make_table
from conftest import ONCE
from identities import allow, name, policy
from own_region import wait_for
from people import ADMINISTRATOR
from plots import Plot
from selenium.webdriver import ActionChains, Keys
from selenium.webdriver.common.by import By

pytestmark = pytest.mark.uses("cloudwatch", "dynamodb")

LABEL = "<img src=x onerror=alert(1)>"


class Dashboard:
    """A dashboard with one chart of one metric, which has three points."""

    def __init__(self, cloudwatch):
        self.cloudwatch, self.name = cloudwatch, name("Shop")
        self.page = f"dashboard?name={self.name}"
        self.minute = int(time.time()) // 60 * 60
        for minutes_ago, mib in [(40, 1), (39, 3), (2, 2)]:
            self.put(self.minute - 60 * minutes_ago, mib)
        self.save(period=60)

    def put(self, at, mib):
        self.cloudwatch.put_metric_data(Namespace=self.name, MetricData=[
            {"MetricName": "Size", "Value": mib << 20, "Unit": "Bytes", "StorageResolution": 1, "Timestamp": at}])

    def save(self, **more):
        self.cloudwatch.put_dashboard(DashboardName=self.name, DashboardBody=json.dumps({"start": "-PT1H", "widgets": [
            {"type": "metric", "width": 24, "properties": {
                "region": "us-east-1", "title": "Sizes", "metrics": [[self.name, "Size", {"label": LABEL}]],
                "annotations": {"horizontal": [{"label": "<b>limit", "value": 4 << 20}]}, **more}}]}))


@pytest.fixture
def dashboard(session):
    dashboard = Dashboard(session.client("cloudwatch", config=ONCE))
    yield dashboard
    dashboard.cloudwatch.delete_dashboards(DashboardNames=[dashboard.name])


def utc(at):
    return f"{datetime.datetime.fromtimestamp(at, datetime.UTC):%Y-%m-%d %H:%M:%S} UTC"


def view(at):
    query = urllib.parse.parse_qs(urllib.parse.urlsplit(at.driver.current_url).query)
    return {field: int(query[field][0]) for field in ("range", "to") if field in query}


def choose(at, selector):
    at.driver.find_element(By.CSS_SELECTOR, f"#time-range {selector}").click()


def test_a_chart_shows_its_values_with_their_unit(at, person, account, dashboard):
    at.sign_in(account, person, page=dashboard.page)
    plot = Plot(at, "Sizes")
    assert plot.legend() == [f"{LABEL} 2 MiB", "<b>limit 4 MiB"]
    assert plot.texts(".detail") == ["Average per 1 min"]
    assert plot.pixels("--series-0") > 20 and plot.pixels("--bad") > 100

    over = plot.find(".u-over")
    ActionChains(at.driver).move_to_element_with_offset(over, -over.size["width"] // 2 + 10, 0).perform()
    assert plot.tooltip()[:2] == [utc(dashboard.minute - 40 * 60), f"{LABEL} 1 MiB"]
    ActionChains(at.driver).move_to_element(at.driver.find_element(By.TAG_NAME, "h1")).perform()
    assert plot.tooltip() == []
    plot.find(".plot").send_keys(Keys.LEFT, Keys.LEFT)
    assert plot.tooltip()[:2] == [utc(dashboard.minute - 39 * 60), f"{LABEL} 3 MiB"]
    assert not at.driver.find_elements(By.CSS_SELECTOR, "main img")

    plot.find(".legend button").click()
    wait_for("the line to be hidden", lambda: plot.pixels("--series-0") == 0)
    assert [entry for entry in at.driver.get_log("browser") if entry["source"] in ("javascript", "security")] == []


def test_the_time_range_is_chosen_and_stays_in_the_address(at, person, account, dashboard):
    at.sign_in(account, person, page=dashboard.page)
    plot = Plot(at, "Sizes")
    over = plot.find(".u-over")
    width = over.size["width"]
    drag = ActionChains(at.driver).move_to_element_with_offset(over, -width // 4, 0).click_and_hold()
    drag.move_by_offset(width // 8, 0).move_by_offset(width // 8, 0).release().perform()
    assert view(at)["range"] == pytest.approx(900, abs=30)
    wait_for("the last value of that range", lambda: plot.legend()[0] == f"{LABEL} 3 MiB")
    at.driver.refresh()
    plot = Plot(at, "Sizes")
    assert plot.legend()[0] == f"{LABEL} 3 MiB"

    choose(at, "[value='604800']")
    assert view(at) == {"range": 604_800}
    wait_for("longer periods", lambda: plot.texts(".detail") == ["Average per 10 min"])
    choose(at, "[aria-label=Earlier]")
    wait_for("an empty chart", lambda: plot.texts(".empty:not([hidden])") == ["No data in this time range."])
    choose(at, "[aria-label=Later]")
    assert view(at) == {"range": 604_800} and at.text("#time-range span").startswith("Live")


@pytest.mark.slow
def test_new_values_appear_without_a_reload(at, person, account, dashboard):
    dashboard.save(period=1)
    at.sign_in(account, person, page=dashboard.page)
    plot = Plot(at, "Sizes")
    assert plot.legend()[0] == f"{LABEL} 2 MiB"
    dashboard.put(int(time.time()) - 1, 7)
    wait_for("the new value", lambda: plot.legend()[0] == f"{LABEL} 7 MiB")


@pytest.mark.long("the cards are updated every 30 s")
def test_an_alarms_state_is_updated_beside_its_chart(at, person, account, dashboard):
    cloudwatch, alarm = dashboard.cloudwatch, {
        "AlarmName": dashboard.name, "Namespace": dashboard.name, "MetricName": "Size", "Statistic": "Average", "Period": 60,
        "EvaluationPeriods": 1, "Threshold": 1, "ComparisonOperator": "GreaterThanThreshold"}
    cloudwatch.put_metric_alarm(**alarm)
    try:
        at.sign_in(account, person, page=f"alarm?name={dashboard.name}")
        plot = Plot(at, "Size")
        cloudwatch.put_metric_alarm(**alarm, AlarmDescription="<b>changed")
        wait_for("the description", lambda: "<b>changed" in at.text("main"))
        assert plot.legend() == ["Size 2 MiB", "Threshold 1 B"], "a reload would have replaced this element"
    finally:
        cloudwatch.delete_alarms(AlarmNames=[dashboard.name])


@pytest.mark.slow
def test_a_resources_chart_has_the_thresholds_of_its_alarms(at, session, person, account):
    dynamodb, cloudwatch = (session.client(service, config=ONCE) for service in ("dynamodb", "cloudwatch"))
    table = make_table(dynamodb)
    alarms = {f"<i>{table}": 60, f"hourly-{table}": 3_600}
    for alarm, period in alarms.items():
        cloudwatch.put_metric_alarm(
            AlarmName=alarm, Namespace="AWS/DynamoDB", MetricName="ConsumedWriteCapacityUnits", Statistic="Sum", Period=period,
            Dimensions=[{"Name": "TableName", "Value": table}], EvaluationPeriods=1, Threshold=1_500,
            ComparisonOperator="GreaterThanThreshold")
    try:
        at.sign_in(account, person, page=f"table?name={table}")
        assert Plot(at, "Consumed capacity").legend()[2:] == [f"<i>{table} 1.5k"], "an hour's sum isn't a minute's"
    finally:
        cloudwatch.delete_alarms(AlarmNames=list(alarms))
        dynamodb.delete_table(TableName=table)


@pytest.mark.slow
def test_a_fault_is_marked_on_the_time_axis(at, person, account, dashboard):
    at.sign_in(account, person, page=dashboard.page)

    def marked():
        at.open(f"{dashboard.page}&range=60")
        plot = Plot(at, "Sizes")
        return "dax-node-c1" in plot.find(".faults").get_attribute("title") and plot

    chaos("pause", "dax-node-c1")
    try:
        plot = wait_for("the fault", marked)
    finally:
        chaos("resume", "dax-node-c1")
    assert plot.pixels("--fault") > 10
    over = plot.find(".u-over")
    ActionChains(at.driver).move_to_element_with_offset(over, over.size["width"] // 2 - 2, 0).perform()
    assert any("dax-node-c1" in row for row in plot.tooltip())


def test_data_is_denied_to_a_visitor_without_the_permission(at, iam, person, account, dashboard):
    iam.detach_user_policy(UserName=person, PolicyArn=ADMINISTRATOR)
    iam.put_user_policy(UserName=person, PolicyName="own", PolicyDocument=policy(allow("cloudwatch:GetDashboard", "*")))
    try:
        at.sign_in(account, person, page=dashboard.page)
        wait_for("the policy", lambda: (at.open(dashboard.page), at.driver.find_elements(By.TAG_NAME, "figure"))[1])
        plot = Plot(at, "Sizes")
        assert "not authorized to perform: cloudwatch:GetMetricData" in plot.texts(".error")[0]
        assert plot.legend() == []
    finally:
        iam.delete_user_policy(UserName=person, PolicyName="own")


def test_bad_requests_for_data_are_refused(at, person, account, dashboard):
    at.sign_in(account, person, page=dashboard.page)
    script = """
        const [body, token, done] = arguments;
        const headers = {"x-console-token": token ?? document.querySelector("[name=token]").value};
        fetch("metric-data", {method: "POST", headers, body}).then(response => done(response.status));"""
    query = {"Id": "m", "MetricStat": {"Metric": {"Namespace": "a", "MetricName": "b"}, "Period": 60, "Stat": "Sum"}}
    good = {"queries": [query], "range": 2**32 - 1, "to": 0, "needsUnit": True, "needsAlarms": True}
    assert at.driver.execute_async_script(script, json.dumps(good), None) == 200
    assert at.driver.execute_async_script(script, json.dumps(good), "f" * 32) == 403
    for bad in ("", "[" * 5_000, json.dumps({**good, "range": -1}), json.dumps({**good, "queries": [7, [], {"Period": -2**63}]})):
        assert at.driver.execute_async_script(script, bad, None) == 400, bad[:80]
