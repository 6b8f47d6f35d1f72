"""CloudWatch: what was measured is read back, whichever protocol a client speaks."""

import copy
import datetime
import json
import pathlib
import subprocess
import sys
import time

import boto3
import botocore.session
import pytest
from botocore.exceptions import ClientError
from calls import error_of, until
from identities import ONCE, name

pytestmark = pytest.mark.uses("dynamodb")

AWS = pathlib.Path(sys.executable).with_name("aws")
PROTOCOLS = ["json", "query", "smithy-rpc-v2-cbor"]


def client_of(session, protocol):
    """A client that speaks this protocol alone."""
    core = botocore.session.Session(profile=session.profile_name)
    loader = core.get_component("data_loader")
    load = loader.load_service_model

    def only(service, kind, api_version=None):
        model = copy.deepcopy(load(service, kind, api_version))
        if kind == "service-2" and service == "cloudwatch":
            model["metadata"].update(protocol=protocol, protocols=[protocol])
        return model

    loader.load_service_model = only
    endpoint = session.client("sts").meta.endpoint_url
    return boto3.Session(botocore_session=core).client("cloudwatch", config=ONCE, endpoint_url=endpoint)


@pytest.fixture(scope="module")
def cloudwatch(session):
    return session.client("cloudwatch", config=ONCE)


@pytest.fixture(scope="module", autouse=True)
def counted_calls(session):
    """Made before all tests here: nodes report calls only at the end of a minute."""
    kms = session.client("kms")
    for _ in range(3):
        kms.list_aliases()
    return 3


@pytest.fixture
def namespace():
    return name("Shop")


def minute(before=0):
    """The start of a minute, some minutes ago."""
    now = datetime.datetime.now(datetime.UTC).replace(second=0, microsecond=0)
    return now - datetime.timedelta(minutes=before)


def statistics(cloudwatch, namespace, metric, *wanted, before=10, **more):
    """By minute, once there are any."""
    def read():
        return cloudwatch.get_metric_statistics(
            Namespace=namespace, MetricName=metric, StartTime=minute(before), EndTime=minute(-1),
            **{"Period": 60, "Statistics": wanted, **more})["Datapoints"]
    points = until(read, lambda points: points)
    return {point["Timestamp"]: point for point in points}


@pytest.mark.parametrize("protocol", PROTOCOLS)
@pytest.mark.smoke
def test_values_are_put_and_read_in_each_protocol(session, namespace, protocol):
    cloudwatch = client_of(session, protocol)
    at = minute(3)
    later = at + datetime.timedelta(minutes=2)
    orders = {"MetricName": "Orders", "Dimensions": [{"Name": "Shop", "Value": "Köln <&>"}], "Unit": "Count"}
    cloudwatch.put_metric_data(Namespace=namespace, MetricData=[
        {**orders, "Timestamp": at, "Value": 3.5},
        {**orders, "Timestamp": at + datetime.timedelta(seconds=59), "Values": [1.0, 2.0], "Counts": [2.0, 1.0]},
        {**orders, "Timestamp": later, "StatisticValues": {"SampleCount": 2, "Sum": 10, "Minimum": 4, "Maximum": 6}},
    ])
    found = statistics(cloudwatch, namespace, "Orders", "Sum", "SampleCount", "Minimum", "Maximum", "Average",
                       Dimensions=orders["Dimensions"])
    assert found[at] == {"Timestamp": at, "Unit": "Count", "Sum": 7.5, "SampleCount": 4.0, "Minimum": 1.0, "Maximum": 3.5,
                         "Average": 1.875}
    assert (found[later]["Sum"], found[later]["Average"]) == (10.0, 5.0)
    [metric] = cloudwatch.list_metrics(Namespace=namespace)["Metrics"]
    assert metric == {"Namespace": namespace, "MetricName": "Orders", "Dimensions": orders["Dimensions"]}
    [result] = cloudwatch.get_metric_data(
        MetricDataQueries=[{"Id": "a", "MetricStat": {"Metric": metric, "Period": 60, "Stat": "Sum"}}],
        StartTime=minute(10), EndTime=minute(-1), ScanBy="TimestampAscending")["MetricDataResults"]
    assert (result["Label"], result["Timestamps"], result["Values"]) == ("Orders", [at, later], [7.5, 10.0])
    # Without its dimensions it is another metric.
    assert not cloudwatch.get_metric_statistics(
        Namespace=namespace, MetricName="Orders", StartTime=minute(10), EndTime=minute(-1), Period=60,
        Statistics=["Sum"])["Datapoints"]


def test_the_cli_and_grafana_read_what_boto3_has_put(cloudwatch, namespace):
    shop = {"Name": "Shop", "Value": "Köln"}
    cloudwatch.put_metric_data(Namespace=namespace, MetricData=[
        {"MetricName": "Orders", "Dimensions": [shop], "Timestamp": minute(2), "Unit": "Count", "Value": value}
        for value in (3.5, 1, 1, 2)])
    statistics(cloudwatch, namespace, "Orders", "Sum", Dimensions=[shop])
    words = ["cloudwatch", "get-metric-statistics", "--namespace", namespace, "--metric-name", "Orders", "--dimensions",
             "Name=Shop,Value=Köln", "--start-time", minute(10).isoformat(), "--end-time", minute(-1).isoformat(),
             "--period", "60", "--statistics", "Sum", "Average", "Maximum", "--endpoint-url", cloudwatch.meta.endpoint_url,
             "--output", "json"]
    done = subprocess.run([AWS, *words], capture_output=True, text=True, check=True)
    [point] = json.loads(done.stdout)["Datapoints"]
    assert (point["Sum"], point["Average"], point["Maximum"], point["Unit"]) == (7.5, 1.875, 3.5, "Count")
    # As its data source asks for a metric with wildcards, and for the values of a dimension.
    search = f"REMOVE_EMPTY(SEARCH('{{\"{namespace}\",\"Shop\"}} MetricName=\"Orders\"', 'Sum', 60))"
    [result] = cloudwatch.get_metric_data(
        MetricDataQueries=[{"Id": "queryA", "Expression": search, "ReturnData": True}], StartTime=minute(10), EndTime=minute(-1),
        ScanBy="TimestampAscending", LabelOptions={"Timezone": "+0000"})["MetricDataResults"]
    assert (result["Values"], result["Label"]) == ([7.5], "Köln")
    [metric] = cloudwatch.list_metrics(Namespace=namespace, MetricName="Orders", Dimensions=[{"Name": "Shop"}])["Metrics"]
    assert metric["Dimensions"] == [shop]


def test_expressions_are_computed_over_metrics_and_searches(cloudwatch, namespace):
    data = [{"MetricName": "Requests", "Timestamp": minute(3 - n), "Value": value,
             "Dimensions": [{"Name": "Host", "Value": host}]}
            for host, values in {"a": [10, 20], "b": [1, 3]}.items() for n, value in enumerate(values)]
    cloudwatch.put_metric_data(Namespace=namespace, MetricData=data)
    statistics(cloudwatch, namespace, "Requests", "Sum", Dimensions=[{"Name": "Host", "Value": "b"}])

    def of(host):
        return {"Metric": {"Namespace": namespace, "MetricName": "Requests", "Dimensions": [{"Name": "Host", "Value": host}]},
                "Period": 60, "Stat": "Sum"}
    search = f"SEARCH('{{{namespace},Host}} MetricName=\"Requests\"', 'Sum', 60)"
    span = {"StartTime": minute(10), "EndTime": minute(-1), "ScanBy": "TimestampAscending"}
    results = cloudwatch.get_metric_data(**span, MetricDataQueries=[
        {"Id": "a", "MetricStat": of("a"), "ReturnData": False},
        {"Id": "b", "MetricStat": of("b"), "ReturnData": False},
        {"Id": "share", "Expression": "100 * b / (a + b)", "Label": "Share of b"},
        {"Id": "all", "Expression": f"SUM({search})"},
        {"Id": "each", "Expression": search},
    ])["MetricDataResults"]
    assert [(r["Id"], r["Label"], [round(v, 3) for v in r["Values"]]) for r in results] == [
        ("share", "Share of b", [9.091, 13.043]), ("all", "all", [11.0, 23.0]),
        ("each", "a", [10.0, 20.0]), ("each", "b", [1.0, 3.0])]


def test_percentiles_units_and_seconds(cloudwatch, namespace):
    at = minute(2)
    cloudwatch.put_metric_data(Namespace=namespace, MetricData=[
        {"MetricName": "Latency", "Timestamp": at, "Unit": "Milliseconds", "Values": [float(n) for n in range(1, 101)]},
        {"MetricName": "Latency", "Timestamp": at, "Unit": "Seconds", "Value": 7},
    ])
    found = statistics(cloudwatch, namespace, "Latency", "Sum", Unit="Milliseconds")
    assert found[at]["Sum"] == 5050.0
    points = cloudwatch.get_metric_statistics(
        Namespace=namespace, MetricName="Latency", StartTime=minute(5), EndTime=minute(-1), Period=60,
        ExtendedStatistics=["p50", "p99"])["Datapoints"]
    assert {p["Unit"]: {k: round(v) for k, v in p["ExtendedStatistics"].items()} for p in points} == {
        "Milliseconds": {"p50": 50, "p99": 99}, "Seconds": {"p50": 7, "p99": 7}}
    now = datetime.datetime.now(datetime.UTC).replace(microsecond=0)
    ago = [now - datetime.timedelta(seconds=s) for s in (12, 11, 1)]
    cloudwatch.put_metric_data(Namespace=namespace, MetricData=[
        {"MetricName": "Fast", "Timestamp": at, "Value": 1, "StorageResolution": 1} for at in ago])

    def read():
        return cloudwatch.get_metric_statistics(
            Namespace=namespace, MetricName="Fast", StartTime=ago[0], EndTime=now, Period=1, Statistics=["Sum"])["Datapoints"]
    assert sorted(p["Timestamp"] for p in until(read, lambda points: len(points) == 3)) == ago


@pytest.mark.parametrize("period", [10, 30])
def test_a_short_period_returns_the_minutes_of_an_ordinary_metric(cloudwatch, namespace, period):
    at = minute(3)
    late = at + datetime.timedelta(seconds=30)
    cloudwatch.put_metric_data(Namespace=namespace, MetricData=[
        {"MetricName": "Ordinary", "Timestamp": at, "Value": 2},
        {"MetricName": "Ordinary", "Timestamp": late, "Value": 3},
        {"MetricName": "Fast", "Timestamp": late, "Value": 7, "StorageResolution": 1},
    ])
    statistics(cloudwatch, namespace, "Ordinary", "Sum")

    def read(metric, end):
        stat = {"Metric": {"Namespace": namespace, "MetricName": metric}, "Period": period, "Stat": "Sum"}
        [result] = cloudwatch.get_metric_data(
            MetricDataQueries=[{"Id": "m", "MetricStat": stat}], StartTime=at, EndTime=end)["MetricDataResults"]
        return dict(zip(result["Timestamps"], result["Values"], strict=True))

    assert until(lambda: read("Fast", minute()), bool) == {late: 7}
    assert read("Fast", late) == {}
    assert until(lambda: read("Ordinary", minute()), bool) == {at: 5}
    assert statistics(cloudwatch, namespace, "Ordinary", "Sum", Period=period)[at]["Sum"] == 5


def test_wrong_values_are_refused_as_a_whole(cloudwatch, namespace):
    def refused(*data, namespace=namespace):
        with pytest.raises(ClientError) as info:
            cloudwatch.put_metric_data(Namespace=namespace, MetricData=[{"MetricName": "m", **one} for one in data])
        return error_of(info)

    assert refused({"Value": 1, "Values": [1.0]}) == ("InvalidParameterCombination", (
        "The parameters MetricData.member.1.Value and MetricData.member.1.Values are mutually exclusive and you have "
        "specified both."))
    assert refused({"Values": [1.0, 2.0], "Counts": [1.0]}) == ("InvalidParameterValue", (
        "The parameters MetricData.member.1.Values and MetricData.member.1.Counts must be of the same size."))
    old = datetime.datetime.now(datetime.UTC) - datetime.timedelta(days=15)
    assert refused({"Value": 1}, {"Value": 1, "Timestamp": old}) == (
        "InvalidParameterValue", "The parameter MetricData.member.2.Timestamp must specify a time within the past two weeks.")
    assert refused({"Value": float("nan")})[0] == refused({"Value": 1e300})[0] == "InvalidParameterValue"
    assert refused({"Value": 1}, namespace="AWS/EC2")[0] == "InvalidParameterValue"
    assert refused(*[{"Value": 1}] * 1001)[0] == "InvalidParameterValue"
    time.sleep(0.5)
    assert not cloudwatch.list_metrics(Namespace=namespace)["Metrics"]
    with pytest.raises(ClientError) as info:
        cloudwatch.get_metric_statistics(
            Namespace=namespace, MetricName="m", StartTime=minute(60 * 24), EndTime=minute(), Period=1, Statistics=["Sum"])
    assert error_of(info) == ("InvalidParameterCombination", (
        "You have requested up to 86400 datapoints, which exceeds the limit of 1440. You may reduce the datapoints requested by "
        "increasing Period, or decreasing the time range."))


def test_tables_and_hosts_tell_what_they_do(dynamodb, cloudwatch, hash_table):
    item = {"pk": {"S": "a"}, "v": {"S": "x" * 3000}}
    for _ in range(20):
        dynamodb.put_item(TableName=hash_table, Item=item)

    def metrics(**wanted):
        return {m["MetricName"] for m in cloudwatch.list_metrics(**wanted)["Metrics"]}
    of_table = {"Namespace": "AWS/DynamoDB", "Dimensions": [{"Name": "TableName", "Value": hash_table}]}
    # Parts tell at the end of each minute.
    until(lambda: metrics(**of_table), lambda found: "ConsumedWriteCapacityUnits" in found, seconds=90)
    until(lambda: metrics(Namespace="AWS/EC2"), lambda found: {"CPUUtilization", "NetworkIn"} <= found, seconds=90)

    def consumed():
        found = statistics(cloudwatch, "AWS/DynamoDB", "ConsumedWriteCapacityUnits", "Sum", Dimensions=of_table["Dimensions"])
        return sum(point["Sum"] for point in found.values())
    # The writes may be counted in two minutes.
    assert until(consumed, lambda units: units >= 60, seconds=90) == 60.0

    def latency(statistic):
        dimensions = [*of_table["Dimensions"], {"Name": "Operation", "Value": "PutItem"}]
        found = statistics(cloudwatch, "AWS/DynamoDB", "SuccessfulRequestLatency", statistic, Dimensions=dimensions)
        return sum(point[statistic] for point in found.values())
    assert until(lambda: latency("SampleCount"), lambda count: count >= 20, seconds=90) == 20.0
    assert latency("Minimum") > 0


def test_a_dashboard_is_kept_as_it_was_sent(cloudwatch):
    board = name("board")
    body = '{"widgets": [{"type": "text", "width": 6, "height": 3, "properties": {"markdown": "# ä <b>"}}]}'
    assert cloudwatch.put_dashboard(DashboardName=board, DashboardBody=body)["DashboardValidationMessages"] == []
    assert cloudwatch.get_dashboard(DashboardName=board)["DashboardBody"] == body
    [entry] = cloudwatch.list_dashboards(DashboardNamePrefix=board)["DashboardEntries"]
    assert (entry["DashboardArn"].split(":dashboard/")[1], entry["Size"]) == (board, len(body.encode()))
    with pytest.raises(cloudwatch.exceptions.DashboardInvalidInputError):
        cloudwatch.put_dashboard(DashboardName=board, DashboardBody="{}")
    cloudwatch.delete_dashboards(DashboardNames=[board])
    with pytest.raises(ClientError) as info:
        cloudwatch.get_dashboard(DashboardName=board)
    assert error_of(info)[0] == "ResourceNotFound"


@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_a_widget_is_drawn_as_a_picture(session, cloudwatch, namespace, protocol):
    cloudwatch.put_metric_data(Namespace=namespace, MetricData=[
        {"MetricName": "Orders", "Value": n, "Timestamp": minute(20 - n)} for n in range(20)])
    widget = {"metrics": [[namespace, "Orders"]], "width": 300, "height": 200, "start": "-PT1H", "title": "ä<b>"}
    client = client_of(session, protocol)

    def drawn(**more):
        return client.get_metric_widget_image(MetricWidget=json.dumps({**widget, **more}))["MetricWidgetImage"]
    light, dark = drawn(), drawn(theme="dark")
    for picture in light, dark:
        assert picture[:8] == b"\x89PNG\r\n\x1a\n"
        assert (int.from_bytes(picture[16:20]), int.from_bytes(picture[20:24])) == (300, 200)
    # Without the line it is another picture.
    assert light != dark and light != drawn(metrics=[[namespace, "Other"]])
    for times in {"end": "P0D"}, {"start": "-P1DT12H", "end": "PT0H"}, {"start": "-P3M", "end": "-PT30S"}:
        assert drawn(**times)[:4] == b"\x89PNG", times
    for bad in {"width": 2001}, {"height": 0}, {"metrics": []}, {"start": "yesterday"}, {"end": "-P2D"}:
        with pytest.raises(ClientError) as info:
            drawn(**bad)
        assert "Invalid MetricWidget" in error_of(info)[1], bad


def test_calls_are_counted(cloudwatch, counted_calls):
    dimensions = [{"Name": "Type", "Value": "API"}, {"Name": "Service", "Value": "KMS"},
                  {"Name": "Resource", "Value": "ListAliases"}, {"Name": "Class", "Value": "None"}]
    points = until(
        lambda: cloudwatch.get_metric_statistics(
            Namespace="AWS/Usage", MetricName="CallCount", Dimensions=dimensions, StartTime=minute(30), EndTime=minute(-2),
            Period=60, Statistics=["Sum"])["Datapoints"],
        lambda points: sum(point["Sum"] for point in points) >= counted_calls, seconds=75)
    assert points[0]["Unit"] == "None"
