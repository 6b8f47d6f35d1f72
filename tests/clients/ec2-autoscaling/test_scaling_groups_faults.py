"""Auto Scaling groups in a region of their own: killed leaders and zones, restarts, and real load."""

import base64
import datetime

import pytest
from own_region import OwnRegion, retried
from scaling_lab import LIVE_STATES, Group

pytestmark = [pytest.mark.long, pytest.mark.slow, pytest.mark.uses("cloudwatch", "ec2")]

# It uses a quarter of a t3.nano for 75 seconds after the launch.
BUSY = """#!/bin/sh
end=$(($(date +%s) + 75))
while [ "$(date +%s)" -lt "$end" ]; do timeout 0.5 sha256sum /dev/zero; sleep 0.5; done
"""


@pytest.fixture(scope="module")
def region():
    region = OwnRegion()
    try:
        region.up()
        yield region
    finally:
        region.remove()


def test_each_instance_is_launched_once_although_the_leader_is_killed(region):
    group, leader = Group(region.client, 0), region.meta_leader()
    group.call("set_desired_capacity", DesiredCapacity=4)
    region.chaos("kill", leader)
    launched = group.wait_for_size(4)
    region.chaos("start", leader)
    assert group.instances_in_ec2() == set(launched)
    group.delete()


def test_a_killed_zone_is_replaced_and_refilled_and_a_restart_loses_nothing(region):
    group = Group(region.client, 3)
    group.wait_for_size(3)
    [lost] = [one["InstanceId"] for one in group.serving() if one["AvailabilityZone"] == "us-east-1b"]
    region.chaos("kill", "az-b")
    group.wait_until("a substitute", lambda: sorted(group.spread()) == [0, 1, 2])
    group.wait_until("the end of the lost instance", lambda: group.states().get(lost) != "InService")
    region.chaos("start", "az-b")

    def is_balanced():
        spread = group.spread()
        assert sum(spread) >= 3
        return spread == [1, 1, 1]

    group.wait_until("an instance in each zone", is_balanced)
    before = group.wait_for_size(3, without=lost)
    region.down()
    region.up()

    def have_passed_their_checks():
        statuses = retried(lambda: group.ec2.describe_instance_status(InstanceIds=before))["InstanceStatuses"]
        return [status["InstanceStatus"]["Status"] for status in statuses] == ["ok"] * 3

    group.wait_until("the instances to boot again", have_passed_their_checks)
    assert (group.wait_for_size(3), group.instances_in_ec2(LIVE_STATES)) == (before, set(before))
    group.delete()


def test_load_makes_a_group_grow_and_it_shrinks_afterwards(region):
    group, cloudwatch = (
        Group(region.client, 1, {"UserData": base64.b64encode(BUSY.encode()).decode()}, MinSize=1, MaxSize=2),
        region.client("cloudwatch"),
    )
    group.wait_for_size(1)
    # The second instance is idle.
    group.ec2.create_launch_template_version(
        LaunchTemplateId=group.template_id, SourceVersion="1", LaunchTemplateData={"UserData": "Cg=="}
    )
    group.call("update_auto_scaling_group", LaunchTemplate={"LaunchTemplateId": group.template_id, "Version": "2"})
    group.call("enable_metrics_collection", Granularity="1Minute")
    dimensions = [{"Name": "AutoScalingGroupName", "Value": group.name}]
    for policy, change, comparison in [("out", 1, "GreaterThanThreshold"), ("in", -1, "LessThanThreshold")]:
        arn = group.call(
            "put_scaling_policy", PolicyName=policy, AdjustmentType="ChangeInCapacity", ScalingAdjustment=change, Cooldown=0
        )
        cloudwatch.put_metric_alarm(
            AlarmName=f"{group.name}-{policy}",
            AlarmActions=[arn["PolicyARN"]],
            Namespace="AWS/EC2",
            MetricName="CPUUtilization",
            Dimensions=dimensions,
            Statistic="Average",
            Period=60,
            EvaluationPeriods=1,
            Threshold=5,
            ComparisonOperator=comparison,
        )
    group.wait_until("a second instance", lambda: len(group.serving()) == 2, 300)
    group.wait_until("the group to shrink", lambda: group.desired == 1, 400)
    group.wait_for_size(1)
    assert all(any(f"triggered policy {policy}" in one["Cause"] for one in group.activities()) for policy in ("out", "in"))
    now = datetime.datetime.now(datetime.UTC)
    metric = {"Namespace": "AWS/AutoScaling", "MetricName": "GroupInServiceInstances", "Dimensions": dimensions}
    period = {"StartTime": now - datetime.timedelta(hours=1), "EndTime": now + datetime.timedelta(minutes=1), "Period": 60}
    assert {
        point["Maximum"] for point in cloudwatch.get_metric_statistics(**metric, **period, Statistics=["Maximum"])["Datapoints"]
    } == {1, 2}
    group.delete()
