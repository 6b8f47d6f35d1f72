"""Alarms follow what is measured, and tell it."""

import datetime
import json

import pytest
from botocore.exceptions import ClientError
from calls import error_of, until
from identities import ONCE, name
from own_region import wait_for
from subscribers import Subscriber, subscribe

pytestmark = pytest.mark.uses("sns")


@pytest.fixture(scope="module")
def cloudwatch(session):
    return session.client("cloudwatch", config=ONCE)


@pytest.fixture(scope="module")
def sns(session):
    return session.client("sns", config=ONCE)


@pytest.fixture(scope="module")
def subscriber():
    subscriber = Subscriber()
    yield subscriber
    subscriber.server.shutdown()


@pytest.fixture
def alarm(cloudwatch):
    alarm = name("alarm")
    yield alarm
    cloudwatch.delete_alarms(AlarmNames=[alarm])


def put(cloudwatch, alarm, **more):
    cloudwatch.put_metric_alarm(**{
        "AlarmName": alarm, "Namespace": alarm, "MetricName": "Load", "Statistic": "Average", "Period": 10,
        "EvaluationPeriods": 1, "Threshold": 21, "ComparisonOperator": "GreaterThanThreshold", **more})


def tell(cloudwatch, alarm, *values):
    """Each for ten seconds, the last one for the period that is running."""
    now = datetime.datetime.now(datetime.UTC)
    start = now.replace(second=now.second // 10 * 10, microsecond=0)
    cloudwatch.put_metric_data(Namespace=alarm, MetricData=[
        {"MetricName": "Load", "StorageResolution": 1, "Value": value, "Timestamp": start - datetime.timedelta(seconds=10 * n)}
        for n, value in enumerate(reversed(values))])


def state(cloudwatch, alarm, kind="MetricAlarm"):
    found = cloudwatch.describe_alarms(AlarmNames=[alarm], AlarmTypes=[kind])
    return (found["MetricAlarms"] + found["CompositeAlarms"])[0]


@pytest.mark.smoke("cloudwatch")
def test_an_alarm_is_told_to_a_subscriber_and_kept_in_its_history(cloudwatch, sns, subscriber, alarm):
    topic = sns.create_topic(Name=alarm)["TopicArn"]
    subscribe(sns, topic, subscriber, f"/{alarm}")
    put(cloudwatch, alarm, AlarmActions=[topic], OKActions=[topic], TreatMissingData="ignore", AlarmDescription="ä <b>")
    new = state(cloudwatch, alarm)
    assert (new["StateValue"], new["StateReason"]) == ("INSUFFICIENT_DATA", "Unchecked: Initial alarm creation")
    tell(cloudwatch, alarm, 21.5)
    now = until(lambda: state(cloudwatch, alarm), lambda now: now["StateValue"] == "ALARM", seconds=30)
    assert now["StateReason"].startswith("Threshold Crossed: 1 datapoint [21.5 (")
    assert now["StateReason"].endswith(")] was greater than the threshold (21.0).")
    [text] = wait_for("the message", lambda: subscriber.texts(f"/{alarm}"))
    message = json.loads(text)
    assert (message["AlarmName"], message["AlarmDescription"], message["OldStateValue"], message["NewStateValue"]) == (
        alarm, "ä <b>", "INSUFFICIENT_DATA", "ALARM")
    assert message["Trigger"]["Statistic"] == "AVERAGE" and '"Threshold":21.0' in text
    [notification] = subscriber.messages(f"/{alarm}")
    assert notification["Subject"].startswith(f'ALARM: "{alarm}" in ')
    tell(cloudwatch, alarm, 1, 1)
    until(lambda: state(cloudwatch, alarm), lambda now: now["StateValue"] == "OK", seconds=30)
    wait_for("both messages", lambda: len(subscriber.texts(f"/{alarm}")) == 2)
    history = cloudwatch.describe_alarm_history(AlarmName=alarm, ScanBy="TimestampAscending")["AlarmHistoryItems"]
    assert [item["HistorySummary"] for item in history if item["HistoryItemType"] == "StateUpdate"] == [
        "Alarm updated from INSUFFICIENT_DATA to ALARM", "Alarm updated from ALARM to OK"]
    assert [item["HistorySummary"] for item in history if item["HistoryItemType"] == "Action"] == [
        f"Successfully executed action {topic}"] * 2
    sns.delete_topic(TopicArn=topic)


def test_a_composite_alarm_follows_its_children(cloudwatch, alarm):
    children = [f"{alarm}-1", f"{alarm}-2"]
    for child in children:
        put(cloudwatch, child, TreatMissingData="ignore")
    cloudwatch.put_composite_alarm(AlarmName=alarm, AlarmRule=f"ALARM({children[0]}) OR ALARM(\"{children[1]}\")")

    def becomes(wanted):
        return until(lambda: state(cloudwatch, alarm, "CompositeAlarm"), lambda now: now["StateValue"] == wanted)
    becomes("OK")
    cloudwatch.set_alarm_state(AlarmName=children[1], StateValue="ALARM", StateReason="a test")
    assert f"{children[1]} transitioned to ALARM at " in becomes("ALARM")["StateReason"]
    with pytest.raises(ClientError) as info:
        cloudwatch.delete_alarms(AlarmNames=children[:1])
    assert error_of(info) == (
        "ValidationError", f"Cannot delete {children[0]} as there are composite alarm(s) depending on it.")
    cloudwatch.set_alarm_state(AlarmName=children[1], StateValue="OK", StateReason="a test")
    becomes("OK")
    assert {a["AlarmName"] for a in cloudwatch.describe_alarms(ChildrenOfAlarmName=alarm)["MetricAlarms"]} == set(children)
    cloudwatch.delete_alarms(AlarmNames=[alarm])
    cloudwatch.delete_alarms(AlarmNames=children)


def test_what_is_no_alarm_is_refused(cloudwatch, alarm):
    def refused(**more):
        with pytest.raises(ClientError) as info:
            put(cloudwatch, alarm, **more)
        return error_of(info)[0]
    for wrong in ({"Period": 7}, {"EvaluationPeriods": 2, "DatapointsToAlarm": 3}, {"Period": 3600, "EvaluationPeriods": 200},
                  {"TreatMissingData": "no"}, {"AlarmActions": ["nobody"]}, {"ExtendedStatistic": "p90"}):
        assert refused(**wrong) == "ValidationError", wrong
    with pytest.raises(ClientError) as info:
        cloudwatch.set_alarm_state(AlarmName=alarm, StateValue="OK", StateReason="a test")
    assert error_of(info)[0] == "ResourceNotFound"
    put(cloudwatch, alarm, Tags=[{"Key": "a", "Value": "1"}])
    arn = state(cloudwatch, alarm)["AlarmArn"]
    cloudwatch.tag_resource(ResourceARN=arn, Tags=[{"Key": "b", "Value": "2"}])
    cloudwatch.untag_resource(ResourceARN=arn, TagKeys=["a"])
    assert cloudwatch.list_tags_for_resource(ResourceARN=arn)["Tags"] == [{"Key": "b", "Value": "2"}]
