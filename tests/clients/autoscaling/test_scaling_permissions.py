"""Application Auto Scaling needs the caller's permissions on its target, and scales as its service-linked role."""

import json

import databases
import pytest
from botocore.exceptions import ClientError
from calls import error_of, make_table, outcome, until
from identities import ONCE, allow, policy, settles

pytestmark = pytest.mark.uses("cloudtrail", "dynamodb", "rds")

SCALING = allow("application-autoscaling:*", "*")
TABLES = allow(["dynamodb:DescribeTable", "dynamodb:UpdateTable"], "*")
LIVE = {"StringEquals": {"aws:ResourceTag/stage": "live"}}
TRACKING = {"PolicyName": "busy", "PolicyType": "TargetTrackingScaling", "TargetTrackingScalingPolicyConfiguration": {
    "TargetValue": 70.0, "PredefinedMetricSpecification": {"PredefinedMetricType": "DynamoDBWriteCapacityUtilization"}}}
SCHEDULE = {"ScheduledActionName": "night", "Schedule": "rate(1 day)", "ScalableTargetAction": {"MinCapacity": 1}}


@pytest.fixture
def door():
    return "control"


@pytest.fixture(scope="module")
def scaling(session):
    return session.client("application-autoscaling", config=ONCE)


@pytest.fixture
def table(dynamodb):
    units = {"ReadCapacityUnits": 1, "WriteCapacityUnits": 1}
    table = make_table(dynamodb, BillingMode="PROVISIONED", ProvisionedThroughput=units, Tags=[{"Key": "stage", "Value": "live"}])
    yield table
    dynamodb.delete_table(TableName=table)


@pytest.fixture
def target(scaling, table):
    target = {"ServiceNamespace": "dynamodb", "ResourceId": f"table/{table}",
              "ScalableDimension": "dynamodb:table:WriteCapacityUnits"}
    yield target
    outcome(scaling.deregister_scalable_target, **target)


def grant(iam, person, *statements):
    iam.put_user_policy(UserName=person.name, PolicyName="p", PolicyDocument=policy(*statements))


def deny(action, condition):
    return {"Effect": "Deny", "Action": action, "Resource": "*", "Condition": condition}


def missing_permission(call, **request):
    settles(call, "ValidationException", **request)
    with pytest.raises(ClientError) as info:
        call(**request)
    return error_of(info)[1].removeprefix("User is missing the following permissions: ")


def test_the_caller_needs_the_permissions_of_the_table_and_its_alarms(iam, person, target):
    client, capacity = person.client("application-autoscaling"), {"MinCapacity": 1, "MaxCapacity": 9}
    grant(iam, person, SCALING)
    assert missing_permission(client.register_scalable_target, **target, **capacity) == "dynamodb:DescribeTable"
    grant(iam, person, SCALING, TABLES)
    settles(client.register_scalable_target, "OK", **target, **capacity)
    assert missing_permission(client.put_scaling_policy, **target, **TRACKING) == "cloudwatch:PutMetricAlarm"
    alarms = allow("cloudwatch:PutMetricAlarm", "*")
    grant(iam, person, SCALING, TABLES, alarms)
    settles(client.put_scaling_policy, "OK", **target, **TRACKING)
    grant(iam, person, SCALING, TABLES, alarms, deny("dynamodb:UpdateTable", LIVE))
    for call, request in [(client.register_scalable_target, capacity), (client.put_scaling_policy, TRACKING),
                          (client.put_scheduled_action, SCHEDULE)]:
        assert missing_permission(call, **target, **request) == "dynamodb:UpdateTable"


def test_a_table_is_scaled_by_the_service_linked_role(session, iam, scaling, table, target):
    scaling.register_scalable_target(**target, MinCapacity=3, MaxCapacity=9)
    trail = session.client("cloudtrail", config=ONCE)

    def updates():
        found = trail.lookup_events(LookupAttributes=[{"AttributeKey": "EventName", "AttributeValue": "UpdateTable"}])
        events = [json.loads(event["CloudTrailEvent"]) for event in found["Events"]]
        return [event for event in events if "errorCode" not in event and event["requestParameters"]["tableName"] == table]
    [event] = until(updates, bool, seconds=60)
    role = "AWSServiceRoleForApplicationAutoScaling_DynamoDBTable"
    assert f":assumed-role/{role}/" in event["userIdentity"]["arn"]
    [described] = scaling.describe_scalable_targets(ServiceNamespace="dynamodb",
                                                    ResourceIds=[f"table/{table}"])["ScalableTargets"]
    assert described["RoleARN"] == iam.get_role(RoleName=role)["Role"]["Arn"]


def test_read_replicas_need_the_callers_permissions_too(session, iam, person, scaling):
    rds, client = session.client("rds", config=ONCE), person.client("application-autoscaling")
    instance = databases.create(rds)
    target = {"ServiceNamespace": "rds", "ResourceId": f"cluster:{instance}", "ScalableDimension": "rds:cluster:ReadReplicaCount"}

    def replicas():
        return databases.describe(rds, instance).get("ReadReplicaDBInstanceIdentifiers", [])
    try:
        actions = ["rds:DescribeDBInstances"]
        for action in "rds:CreateDBInstanceReadReplica", "rds:DeleteDBInstance":
            grant(iam, person, SCALING, allow(actions, "*"))
            until(lambda: missing_permission(client.register_scalable_target, **target, MinCapacity=0, MaxCapacity=1),
                  action.__eq__, seconds=15)
            actions.append(action)
        grant(iam, person, SCALING, allow(actions, "*"))
        settles(client.register_scalable_target, "OK", **target, MinCapacity=0, MaxCapacity=1)
        assert replicas() == []
        client.register_scalable_target(**target, MinCapacity=1)
        until(replicas, bool, seconds=60)
    finally:
        outcome(scaling.deregister_scalable_target, **target)
        for name in [*replicas(), instance]:
            databases.delete(rds, name)


def test_policies_see_the_tags_and_the_dimension_of_a_target(iam, person, scaling, target):
    arn = scaling.register_scalable_target(**target, MinCapacity=1, MaxCapacity=9, Tags={"stage": "live"})["ScalableTargetARN"]
    client = person.client("application-autoscaling")
    calls = [(client.register_scalable_target, target), (client.put_scaling_policy, {**target, **TRACKING}),
             (client.put_scheduled_action, {**target, **SCHEDULE}),
             (client.delete_scaling_policy, {**target, "PolicyName": "busy"}),
             (client.delete_scheduled_action, {**target, "ScheduledActionName": "night"}),
             (client.deregister_scalable_target, target)]
    tagging = [(client.list_tags_for_resource, {"ResourceARN": arn}),
               (client.tag_resource, {"ResourceARN": arn, "Tags": {"a": "1"}}),
               (client.untag_resource, {"ResourceARN": arn, "TagKeys": ["stage"]})]
    dimension = {"StringEquals": {"application-autoscaling:service-namespace": "dynamodb",
                                  "application-autoscaling:scalable-dimension": target["ScalableDimension"]}}
    for condition, denied in [(LIVE, calls + tagging), (dimension, calls)]:
        grant(iam, person, allow("*", "*"), deny("application-autoscaling:*", condition))
        settles(client.describe_scalable_targets, "OK", ServiceNamespace="dynamodb")
        settles(client.list_tags_for_resource, "AccessDeniedException" if condition is LIVE else "OK", ResourceARN=arn)
        for call, request in denied:
            assert outcome(call, **request) == "AccessDeniedException", call
