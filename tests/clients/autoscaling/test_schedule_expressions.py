"""Time zones of scheduled scaling, and cron expressions of secret rotation."""

import datetime

import pytest
from calls import make_table, outcome
from identities import name

pytestmark = pytest.mark.uses("dynamodb", "secretsmanager")


def test_a_scheduled_action_has_a_time_zone(session, dynamodb, request):
    table = make_table(
        dynamodb, BillingMode="PROVISIONED", ProvisionedThroughput={"ReadCapacityUnits": 1, "WriteCapacityUnits": 1}
    )
    request.addfinalizer(lambda: dynamodb.delete_table(TableName=table))
    scaling = session.client("application-autoscaling")
    target = {
        "ServiceNamespace": "dynamodb",
        "ResourceId": f"table/{table}",
        "ScalableDimension": "dynamodb:table:ReadCapacityUnits",
    }
    scaling.register_scalable_target(**target, MinCapacity=1, MaxCapacity=5)
    request.addfinalizer(lambda: scaling.deregister_scalable_target(**target))
    action = {
        **target,
        "ScheduledActionName": "closing",
        "Schedule": "cron(0 18 L * ? *)",
        "ScalableTargetAction": {"MinCapacity": 2},
    }
    assert outcome(scaling.put_scheduled_action, **action, Timezone="Mars/Olympus") == "ValidationException"
    scaling.put_scheduled_action(**action, Timezone="Asia/Tokyo")
    assert [one["Timezone"] for one in scaling.describe_scheduled_actions(**target)["ScheduledActions"]] == ["Asia/Tokyo"]


def test_a_secret_rotates_on_a_cron_expression(session, account, request):
    secrets = session.client("secretsmanager")
    secret = secrets.create_secret(Name=name("secret"), SecretString="{}")["ARN"]
    request.addfinalizer(lambda: secrets.delete_secret(SecretId=secret, ForceDeleteWithoutRecovery=True))
    function = f"arn:aws:lambda:{session.region_name}:{account}:function:breakwater-access-key"
    rotation = {"SecretId": secret, "RotationLambdaARN": function, "RotateImmediately": False}
    hourly = {"ScheduleExpression": "cron(0 * * * ? *)"}
    assert outcome(secrets.rotate_secret, **rotation, RotationRules=hourly) == "InvalidParameterException"
    secrets.rotate_secret(**rotation, RotationRules={"ScheduleExpression": "cron(0 8 ? * SUN#2 *)"})
    due = secrets.describe_secret(SecretId=secret)["NextRotationDate"].astimezone(datetime.UTC)
    assert (due.strftime("%a %H:%M"), (due.day - 1) // 7) == ("Sun 08:00", 1)
