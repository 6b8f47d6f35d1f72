"""Application Auto Scaling: a table's capacity follows its alarms, its range and schedules."""

import datetime
import json
import time

import pytest
from botocore.exceptions import ClientError
from calls import error_of, make_table, until
from identities import ONCE

pytestmark = pytest.mark.uses("cloudwatch", "dynamodb")


@pytest.fixture(scope="module")
def scaling(session):
    return session.client("application-autoscaling", config=ONCE)


@pytest.fixture
def table(dynamodb):
    units = {"ReadCapacityUnits": 1, "WriteCapacityUnits": 1}
    table = make_table(dynamodb, BillingMode="PROVISIONED", ProvisionedThroughput=units)
    yield table
    dynamodb.delete_table(TableName=table)


@pytest.mark.smoke("application-autoscaling")
def test_a_tables_capacity_follows_its_policy(session, dynamodb, scaling, table):
    cloudwatch = session.client("cloudwatch", config=ONCE)
    place = {"ServiceNamespace": "dynamodb", "ResourceId": f"table/{table}",
             "ScalableDimension": "dynamodb:table:WriteCapacityUnits"}
    policy = {**place, "PolicyName": "busy", "PolicyType": "TargetTrackingScaling", "TargetTrackingScalingPolicyConfiguration": {
        "TargetValue": 70.0, "PredefinedMetricSpecification": {"PredefinedMetricType": "DynamoDBWriteCapacityUtilization"}}}
    with pytest.raises(ClientError) as info:
        scaling.put_scaling_policy(**policy)
    assert error_of(info)[0] == "ObjectNotFoundException"
    arn = scaling.register_scalable_target(**place, MinCapacity=2, MaxCapacity=20, Tags={"a": "1"})["ScalableTargetARN"]

    def units(wanted):
        def read():
            return dynamodb.describe_table(TableName=table)["Table"]["ProvisionedThroughput"]["WriteCapacityUnits"]
        until(read, lambda now: now == wanted, seconds=40)
    # What is outside of the range moves into it.
    units(2)
    alarms = [alarm["AlarmName"] for alarm in scaling.put_scaling_policy(**policy)["Alarms"]]
    high = next(alarm for alarm in alarms if "-AlarmHigh-" in alarm)

    def threshold():
        return cloudwatch.describe_alarms(AlarmNames=[high])["MetricAlarms"][0]["Threshold"]
    assert (len(alarms), round(threshold())) == (4, 84)
    # As after minutes with 480 units. The alarm's next evaluation, shortly after a full minute, undoes it.
    time.sleep((8 - time.time()) % 60 if not 8 < time.time() % 60 < 35 else 0)
    data = {"evaluatedDatapoints": [{"value": 480.0}]}
    cloudwatch.set_alarm_state(AlarmName=high, StateValue="ALARM", StateReason="a test", StateReasonData=json.dumps(data))
    units(12)
    until(threshold, lambda now: round(now) == 504, seconds=40)
    [activity, *_] = scaling.describe_scaling_activities(**place)["ScalingActivities"]
    assert (activity["StatusCode"], activity["Description"]) == ("Successful", "Setting dynamodb:table:WriteCapacityUnits to 12.")
    soon = datetime.datetime.now(datetime.UTC) + datetime.timedelta(minutes=1)
    schedule = f"at({soon:%Y-%m-%dT%H:%M}:00)"
    scaling.put_scheduled_action(
        **place, ScheduledActionName="evening", Schedule=schedule, ScalableTargetAction={"MinCapacity": 15})

    def minimum():
        found = scaling.describe_scalable_targets(ServiceNamespace="dynamodb", ResourceIds=[place["ResourceId"]])
        return found["ScalableTargets"][0]
    until(minimum, lambda target: target["MinCapacity"] == 15, seconds=90)
    assert scaling.list_tags_for_resource(ResourceARN=arn)["Tags"] == {"a": "1"}
    scaling.deregister_scalable_target(**place)
    assert not scaling.describe_scaling_policies(ServiceNamespace="dynamodb", ResourceId=place["ResourceId"])["ScalingPolicies"]
    assert not cloudwatch.describe_alarms(AlarmNames=alarms)["MetricAlarms"]
