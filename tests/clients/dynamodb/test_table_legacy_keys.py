"""Templates may give a table's keys in the form of AWS's samples for Elastic Beanstalk."""

import pytest
from stack_drift import assert_in_sync
from stack_templates import Stack, resource

pytestmark = pytest.mark.uses("cloudformation")

ID, TIME = {"AttributeName": "id", "AttributeType": "S"}, {"AttributeName": "time", "AttributeType": "N"}
KEYS = [{"AttributeName": "id", "KeyType": "HASH"}, {"AttributeName": "time", "KeyType": "RANGE"}]


@pytest.fixture
def stack(session):
    stack = Stack(session)
    yield stack
    stack.remove()


def template(reads="1", **properties):
    throughput = {"ReadCapacityUnits": reads, "WriteCapacityUnits": "1"}
    return {"Resources": {"T": resource("DynamoDB::Table", ProvisionedThroughput=throughput, **properties)}}


def test_key_elements_create_a_table_that_the_current_form_does_not_replace(stack, dynamodb):
    legacy = template(KeySchema={"HashKeyElement": ID, "RangeKeyElement": TIME})
    assert stack.create(legacy) == "CREATE_COMPLETE", stack.reasons()
    table = dynamodb.describe_table(TableName=stack.ids()["T"])["Table"]
    assert (table["KeySchema"], table["AttributeDefinitions"]) == (KEYS, [ID, TIME])
    assert_in_sync(stack)
    assert stack.update(template("2", KeySchema=KEYS, AttributeDefinitions=[ID, TIME])) == "UPDATE_COMPLETE", stack.reasons()
    assert stack.ids()["T"] == table["TableName"]
    assert stack.update(template(KeySchema={"HashKeyElement": ID})) == "UPDATE_COMPLETE", stack.reasons()
    assert dynamodb.describe_table(TableName=stack.ids()["T"])["Table"]["KeySchema"] == KEYS[:1]
