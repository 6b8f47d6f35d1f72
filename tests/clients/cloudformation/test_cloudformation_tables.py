"""Point-in-time recovery and throughput limits of AWS::DynamoDB::Table."""

import pytest
from stack_templates import Stack, resource, table

pytestmark = pytest.mark.uses("dynamodb", "ssm")


@pytest.fixture
def stack(session):
    stack = Stack(session)
    yield stack
    stack.remove()


def template(limits, index_limits, **properties):
    index = {
        "IndexName": "by-town",
        "KeySchema": [{"AttributeName": "town", "KeyType": "HASH"}],
        "Projection": {"ProjectionType": "ALL"},
        **index_limits,
    }
    attributes = [{"AttributeName": name, "AttributeType": "S"} for name in ("id", "town")]
    return {"Resources": {"T": table(AttributeDefinitions=attributes, GlobalSecondaryIndexes=[index], **limits, **properties)}}


def limits(warm_writes, **maximums):
    return {"OnDemandThroughput": maximums, "WarmThroughput": {"WriteUnitsPerSecond": warm_writes}}


def recovery(**members):
    return {"PointInTimeRecoverySpecification": {"PointInTimeRecoveryEnabled": True, **members}}


def test_recovery_and_limits_follow_the_template(stack, dynamodb):
    def state():
        """Returns the recovery period, and the maximums and warm write units of the table and of its index."""
        name = stack.ids()["T"]
        backups = dynamodb.describe_continuous_backups(TableName=name)["ContinuousBackupsDescription"]
        description = dynamodb.describe_table(TableName=name)["Table"]
        return backups["PointInTimeRecoveryDescription"].get("RecoveryPeriodInDays"), *[
            (one.get("OnDemandThroughput", {}), one["WarmThroughput"]["WriteUnitsPerSecond"])
            for one in (description, *description["GlobalSecondaryIndexes"])
        ]

    first = template(
        limits(4001, MaxReadRequestUnits=10, MaxWriteRequestUnits=20),
        limits(4002, MaxReadRequestUnits=30),
        **recovery(RecoveryPeriodInDays=7),
    )
    assert stack.create(first) == "CREATE_COMPLETE", stack.reasons()
    assert state() == (7, ({"MaxReadRequestUnits": 10, "MaxWriteRequestUnits": 20}, 4001), ({"MaxReadRequestUnits": 30}, 4002))

    second = template(limits(4003, MaxReadRequestUnits=11), limits(4004, MaxWriteRequestUnits=40), **recovery())
    assert stack.update(second) == "UPDATE_COMPLETE", stack.reasons()
    assert state() == (35, ({"MaxReadRequestUnits": 11}, 4003), ({"MaxWriteRequestUnits": 40}, 4004))

    failing = template(limits(4005, MaxWriteRequestUnits=12), {}, **recovery(RecoveryPeriodInDays=3))
    failing["Resources"]["P"] = resource("SSM::Parameter", Type="Nonsense", Value="1") | {"DependsOn": "T"}
    assert stack.update(failing) == "UPDATE_ROLLBACK_COMPLETE", stack.reasons()
    assert state() == (35, ({"MaxReadRequestUnits": 11}, 4005), ({"MaxWriteRequestUnits": 40}, 4004))

    assert stack.update(template({}, {})) == "UPDATE_COMPLETE", stack.reasons()
    assert state() == (None, ({}, 4005), ({}, 4004))
