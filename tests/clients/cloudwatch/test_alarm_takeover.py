"""Control nodes that evaluate alarms die: each change of an alarm is told once to who knows messages by their ids, and never
forgotten."""

import json
import os
import time

import pytest
from botocore.exceptions import BotoCoreError, ClientError
from own_region import OwnRegion, wait_for
from subscribers import Subscriber, subscribe

pytestmark = [pytest.mark.slow, pytest.mark.uses("sns")]

KILLS = 20 if "BREAKWATER_LONG" in os.environ else 2


@pytest.fixture
def own_region():
    region = OwnRegion()
    yield region
    region.remove()


def again(call, **arguments):
    """While another control node takes over, calls may fail."""
    def done():
        try:
            return [call(**arguments)]
        except (BotoCoreError, ClientError):
            return None
    return wait_for(call.__name__, done)[0]


def test_each_transition_is_told_in_spite_of_kills(own_region):
    own_region.up()
    sns, cloudwatch, subscriber = own_region.client("sns"), own_region.client("cloudwatch"), Subscriber()
    topic = sns.create_topic(Name="operators")["TopicArn"]
    subscribe(sns, topic, subscriber, "/pager")
    cloudwatch.put_metric_alarm(
        AlarmName="load", Namespace="Shop", MetricName="Load", Statistic="Maximum", Period=10, EvaluationPeriods=1, Threshold=10,
        ComparisonOperator="GreaterThanThreshold", TreatMissingData="ignore", AlarmActions=[topic], OKActions=[topic])

    def state():
        return again(cloudwatch.describe_alarms, AlarmNames=["load"])["MetricAlarms"][0]["StateValue"]

    for kill in range(KILLS):
        wanted, value = ("ALARM", 99.0) if kill % 2 == 0 else ("OK", 1.0)
        leader = own_region.meta_leader()
        # Just before alarms are evaluated again: every ten seconds.
        now = time.time()
        time.sleep(10 - now % 10)
        again(cloudwatch.put_metric_data, Namespace="Shop", MetricData=[
            {"MetricName": "Load", "Value": value, "StorageResolution": 1, "Timestamp": int(time.time())}])
        time.sleep(max(0, 9.6 - time.time() % 10 + kill % 5 * 0.2))
        own_region.chaos("kill", leader)
        wait_for(f"state {wanted}", lambda wanted=wanted: state() == wanted)
        own_region.chaos("start", leader)
        wait_for("the node is back", lambda leader=leader: own_region.status()[leader].get("ready", True))
    told = {}
    wait_for("the last message", lambda: len({m["MessageId"] for m in subscriber.messages("/pager")}) >= KILLS)
    time.sleep(3)
    for message in subscriber.messages("/pager"):
        told[message["MessageId"]] = json.loads(message["Message"])["NewStateValue"]
    history = again(cloudwatch.describe_alarm_history, AlarmName="load", HistoryItemType="StateUpdate", MaxRecords=100)
    updates = [item["HistorySummary"].split()[-1] for item in reversed(history["AlarmHistoryItems"])]
    assert updates == ["ALARM" if n % 2 == 0 else "OK" for n in range(KILLS)]
    assert list(told.values()) == updates
    subscriber.server.shutdown()
