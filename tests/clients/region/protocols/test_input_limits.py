"""Input that is made to be expensive gets a result or a clear refusal, and the region stays up."""

import datetime
import itertools
import json
import pathlib
import subprocess
import urllib.parse
from concurrent.futures import ThreadPoolExecutor

import pytest
from botocore.config import Config
from botocore.exceptions import ClientError
from calls import error_of
from identities import ONCE, name
from own_region import BREAKWATER, wait_for
from subscribers import Subscriber, subscribe

pytestmark = pytest.mark.uses("cloudwatch", "dynamodb", "sns", "ssm")

MINUTE = datetime.timedelta(minutes=1)


def refusal(call, **arguments):
    with pytest.raises(ClientError) as refused:
        call(**arguments)
    return error_of(refused)


@pytest.fixture(scope="module")
def cloudwatch(session):
    return session.client("cloudwatch", config=ONCE)


@pytest.fixture(scope="module")
def sns(session):
    return session.client("sns", config=ONCE)


@pytest.fixture
def topic(sns):
    arn = sns.create_topic(Name=name("t"))["TopicArn"]
    yield arn
    sns.delete_topic(TopicArn=arn)


@pytest.fixture(scope="module")
def subscriber():
    subscriber = Subscriber()
    yield subscriber
    subscriber.server.shutdown()


def now():
    return datetime.datetime.now(datetime.UTC).replace(second=0, microsecond=0)


@pytest.fixture
def metric(cloudwatch):
    """It has the value 5 in each of the last three minutes."""
    metric = {"Namespace": name("Limits"), "MetricName": "Five"}
    data = [{"MetricName": "Five", "Value": 5, "Timestamp": now() - n * MINUTE} for n in (1, 2, 3)]
    cloudwatch.put_metric_data(Namespace=metric["Namespace"], MetricData=data)
    return metric


def chain(metric, count, expression):
    """The metric as `e0`, then expressions that each use the previous one. Only the last is returned."""
    first = {"Id": "e0", "MetricStat": {"Metric": metric, "Period": 60, "Stat": "Average"}, "ReturnData": False}
    rest = [{"Id": f"e{n + 1}", "Expression": expression(f"e{n}"), "ReturnData": n + 1 == count} for n in range(count)]
    return [first, *rest]


def thousand_more(previous):
    return previous + "+1" * 1000


def widget_of(queries):
    metric = queries[0]["MetricStat"]["Metric"]
    first = [metric["Namespace"], metric["MetricName"], {"id": "e0", "visible": False}]
    rest = [[{"id": one["Id"], "expression": one["Expression"], "visible": one["ReturnData"]}] for one in queries[1:]]
    return json.dumps({"metrics": [first, *rest]})


def alarm_of(cloudwatch, alarm):
    found = cloudwatch.describe_alarms(AlarmNames=[alarm], AlarmTypes=["MetricAlarm", "CompositeAlarm"])
    return (found["MetricAlarms"] + found["CompositeAlarms"])[0]


def put_alarm(cloudwatch, queries):
    alarm = name("a")
    cloudwatch.put_metric_alarm(AlarmName=alarm, Metrics=queries, EvaluationPeriods=1, Threshold=9004,
                                ComparisonOperator="GreaterThanThreshold")
    return alarm


def test_a_long_chain_of_operators_is_computed_in_get_metric_data(cloudwatch, metric):
    request = {"MetricDataQueries": chain(metric, 20, thousand_more), "StartTime": now() - 10 * MINUTE, "EndTime": now()}
    values = wait_for("the values", lambda: cloudwatch.get_metric_data(**request)["MetricDataResults"][0]["Values"])
    assert values == [20_005] * 3


def test_a_long_chain_of_operators_is_computed_in_an_alarm(cloudwatch, metric):
    alarm = put_alarm(cloudwatch, chain(metric, 9, thousand_more))
    try:
        wait_for("the alarm", lambda: alarm_of(cloudwatch, alarm)["StateValue"] == "ALARM")
        assert "9005" in alarm_of(cloudwatch, alarm)["StateReason"]
    finally:
        cloudwatch.delete_alarms(AlarmNames=[alarm])


def test_a_long_chain_of_operators_is_drawn_in_a_widget(cloudwatch, metric):
    image = cloudwatch.get_metric_widget_image(MetricWidget=widget_of(chain(metric, 20, thousand_more)))
    assert image["MetricWidgetImage"].startswith(b"\x89PNG")
    too_long = widget_of(chain(metric, 1, lambda previous: previous + "+1" * 100_000))
    assert refusal(cloudwatch.get_metric_widget_image, MetricWidget=too_long)[0] == "ValidationError"


def test_metric_math_that_multiplies_series_is_refused(cloudwatch, metric):
    doubling = chain(metric, 18, lambda previous: f"[{previous}, {previous}]")
    doubling[-1]["Expression"] = "SUM(e17)"
    code, message = refusal(cloudwatch.get_metric_data, MetricDataQueries=doubling, StartTime=now() - 10 * MINUTE, EndTime=now())
    assert code == "ValidationError" and "too many data points" in message
    # An alarm that can't be computed doesn't keep a state that looks healthy.
    doubling[0]["MetricStat"]["Period"] = 10  # It is then evaluated every ten seconds.
    alarm = put_alarm(cloudwatch, [doubling[0], *({**one, "Period": 10} for one in doubling[1:])])
    try:
        cloudwatch.set_alarm_state(AlarmName=alarm, StateValue="OK", StateReason="by hand")
        wait_for("the alarm's reason", lambda: "too many data points" in alarm_of(cloudwatch, alarm)["StateReason"])
        assert alarm_of(cloudwatch, alarm)["StateValue"] == "INSUFFICIENT_DATA"
    finally:
        cloudwatch.delete_alarms(AlarmNames=[alarm])


def test_oversized_widgets_and_dashboards_are_refused(cloudwatch):
    odd_minutes = "MINUTE(TIME_SERIES(1)) / 2 - FLOOR(MINUTE(TIME_SERIES(1)) / 2)"
    zigzags = {"start": "-P7D", "width": 2000, "height": 2000, "metrics": [[{"expression": odd_minutes}]] * 6}
    code, message = refusal(cloudwatch.get_metric_widget_image, MetricWidget=json.dumps(zigzags))
    assert code == "ValidationError" and "too dense" in message
    large = json.dumps({"widgets": [], "metrics": [["a", "b"]], "title": "x" * (1 << 20)})
    assert refusal(cloudwatch.get_metric_widget_image, MetricWidget=large)[0] == "ValidationError"
    assert refusal(cloudwatch.put_dashboard, DashboardName=name("d"), DashboardBody=large)[0] == "InvalidParameterInput"


def test_a_change_passes_through_a_chain_of_composite_alarms(cloudwatch):
    # Parents have the names that come first.
    prefix = name("c")
    names = [f"{prefix}-{n:02}" for n in reversed(range(12))]
    cloudwatch.put_composite_alarm(AlarmName=names[0], AlarmRule="FALSE")
    for child, parent in itertools.pairwise(names):
        cloudwatch.put_composite_alarm(AlarmName=parent, AlarmRule=f"ALARM({child})")
    cloudwatch.put_composite_alarm(AlarmName=names[0], AlarmRule="TRUE")
    wait_for("the last alarm", lambda: alarm_of(cloudwatch, names[-1])["StateValue"] == "ALARM")
    pages = cloudwatch.get_paginator("describe_alarms").paginate(
        AlarmNamePrefix=prefix, AlarmTypes=["CompositeAlarm"], PaginationConfig={"PageSize": 4})
    found = [[one["AlarmName"] for one in page["CompositeAlarms"]] for page in pages]
    assert found == [sorted(names)[n:n + 4] for n in (0, 4, 8)]
    for alarm in reversed(names):
        cloudwatch.delete_alarms(AlarmNames=[alarm])


def test_a_filter_policy_is_refused_before_it_is_expanded(sns, topic, subscriber):
    def refused(policy):
        return refusal(sns.subscribe, TopicArn=topic, Protocol="http", Endpoint=subscriber.url("/refused"),
                       Attributes={"FilterPolicyScope": "MessageBody", "FilterPolicy": json.dumps(policy)})

    # The depth of the key is the first limit that it exceeds. Its children are never read.
    code, message = refused({"." * 10_000: {str(n): [1] for n in range(2_000)}})
    assert code == "InvalidParameter" and message.endswith("Filter policy is too complex")
    assert refused({"k": ["x" * (256 << 10)]})[0] == "InvalidParameter"


def test_a_long_list_of_exceptions_is_matched_against_a_long_message(sns, topic, subscriber):
    numbers = list(range(30_000))
    policy = json.dumps({"k": [{"anything-but": numbers}]})
    subscribe(sns, topic, subscriber, "/exceptions", FilterPolicyScope="MessageBody", FilterPolicy=policy)
    sns.publish(TopicArn=topic, Message=json.dumps({"k": numbers}))
    sent = sns.publish(TopicArn=topic, Message=json.dumps({"k": [*numbers, -1]}))["MessageId"]
    assert [one["MessageId"] for one in wait_for("the message", lambda: subscriber.messages("/exceptions"))] == [sent]


def test_pages_of_subscriptions_hold_each_one_once(sns, topic, subscriber):
    endpoints = [subscriber.url(f"/page-{n}") for n in range(101)]
    with ThreadPoolExecutor(4) as pool:
        list(pool.map(lambda endpoint: sns.subscribe(TopicArn=topic, Protocol="http", Endpoint=endpoint), endpoints))
    for operation, arguments in [("list_subscriptions_by_topic", {"TopicArn": topic}), ("list_subscriptions", {})]:
        found = sns.get_paginator(operation).paginate(**arguments).build_full_result()["Subscriptions"]
        assert sorted(one["Endpoint"] for one in found if one["TopicArn"] == topic) == sorted(endpoints)
    assert refusal(sns.list_subscriptions, NextToken="bm8=")[0] == "InvalidParameter"


def test_dynamodb_expressions_do_not_multiply_large_values(dynamodb, hash_table, key):
    item, large = {"pk": {"S": key}}, {"S": "x" * 300_000}
    condition = "NOT a IN (" + ", ".join([":v"] * 100) + ")"
    code, message = refusal(dynamodb.put_item, TableName=hash_table, Item=item, ConditionExpression=condition,
                            ExpressionAttributeValues={":v": large})
    assert code == "ValidationException" and "used repeatedly" in message
    dynamodb.update_item(TableName=hash_table, Key=item, UpdateExpression="SET a = :v", ConditionExpression="a <> :v",
                         ExpressionAttributeValues={":v": large})
    copies = "SET " + ", ".join(f"b{n} = a" for n in range(250))
    assert refusal(dynamodb.update_item, TableName=hash_table, Key=item, UpdateExpression=copies) == (
        "ValidationException", "Item size to update has exceeded the maximum allowed size")
    dynamodb.update_item(TableName=hash_table, Key=item, UpdateExpression="SET b = a REMOVE a")


def control_node_pids():
    status = subprocess.run([BREAKWATER, "status", "--json"], capture_output=True, text=True, check=False).stdout
    return [host["pid"] for host in json.loads(status)["hosts"] if host["name"].startswith("control-node")]


def cpu_ns(pids):
    """The CPU time of each thread of these processes."""
    times = {}
    for pid in pids:
        for thread in pathlib.Path(f"/proc/{pid}/task").iterdir():
            try:
                times[thread] = int((thread / "schedstat").read_text().split()[0])
            except OSError:
                continue  # The thread has exited.
    return times


@pytest.mark.slow
def test_a_page_of_parameters_costs_the_same_however_many_follow(session):
    ssm, root, pids = session.client("ssm", config=ONCE), "/" + name("p"), control_node_pids()
    few, many = [f"{root}/few/{n:03}" for n in range(11)], [f"{root}/many/{n:03}" for n in range(400)]
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(lambda one: ssm.put_parameter(Name=one, Type="String", Value="x" * 4_000), few + many))

    def cost(path):
        before = cpu_ns(pids)
        assert len(ssm.get_parameters_by_path(Path=path)["Parameters"]) == 10
        return sum(after - before.get(thread, 0) for thread, after in cpu_ns(pids).items())

    try:
        # The cheapest call of each kind is the one during which the nodes did least other work.
        costs = [(cost(f"{root}/few"), cost(f"{root}/many")) for _ in range(40)]
        assert 0 < min(of_many for _, of_many in costs) < 3 * min(of_few for of_few, _ in costs)
        pages = ssm.get_paginator("get_parameters_by_path").paginate(Path=root, Recursive=True)
        assert [one["Name"] for one in pages.build_full_result()["Parameters"]] == few + many
        assert ssm.get_parameters_by_path(Path=root).keys() == {"Parameters", "ResponseMetadata"}
    finally:
        for n in range(0, len(few + many), 10):
            ssm.delete_parameters(Names=(few + many)[n:n + 10])


@pytest.mark.parametrize("service", ["dynamodb", "sts"], ids=["data nodes", "control nodes"])
def test_endpoint_discovery_stays_in_the_region(session, service):
    url = session.client(service).meta.endpoint_url
    address = urllib.parse.urlsplit(url).netloc
    [endpoint] = session.client("dynamodb", endpoint_url=url, config=ONCE).describe_endpoints()["Endpoints"]
    assert endpoint["Address"] == address
    # boto3 follows it with TLS.
    discovering = session.client("dynamodb", endpoint_url=url, config=ONCE.merge(Config(endpoint_discovery_enabled=True)))
    urls = []
    discovering.meta.events.register("before-send.dynamodb.ListTables", lambda request, **_: urls.append(request.url))
    discovering.list_tables()
    assert [urllib.parse.urlsplit(one).netloc for one in urls] == [address]
