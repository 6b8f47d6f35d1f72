"""Tables: life cycle, paging of the list, tags, limits, errors."""

import subprocess
import time
import uuid

import pytest
from botocore.exceptions import ClientError
from calls import error_of, make_table

pytestmark = pytest.mark.smoke


def test_life_of_a_table(dynamodb):
    name = make_table(dynamodb, range_type="N")
    table = dynamodb.describe_table(TableName=name)["Table"]
    assert table["TableStatus"] == "ACTIVE"
    assert table["TableArn"].endswith(f":table/{name}")
    assert table["KeySchema"] == [
        {"AttributeName": "pk", "KeyType": "HASH"},
        {"AttributeName": "sk", "KeyType": "RANGE"},
    ]
    with pytest.raises(ClientError) as info:
        dynamodb.create_table(
            TableName=name,
            KeySchema=[{"AttributeName": "pk", "KeyType": "HASH"}],
            AttributeDefinitions=[{"AttributeName": "pk", "AttributeType": "S"}],
            BillingMode="PAY_PER_REQUEST",
        )
    assert error_of(info)[0] == "ResourceInUseException"
    assert dynamodb.delete_table(TableName=name)["TableDescription"]["TableStatus"] == "DELETING"
    dynamodb.get_waiter("table_not_exists").wait(TableName=name, WaiterConfig={"Delay": 0.1, "MaxAttempts": 300})
    with pytest.raises(ClientError) as info:
        dynamodb.describe_table(TableName=name)
    assert error_of(info) == (
        "ResourceNotFoundException",
        f"Requested resource not found: Table: {name} not found",
    )


def test_a_recreated_table_is_empty(dynamodb):
    name = make_table(dynamodb)
    dynamodb.put_item(TableName=name, Item={"pk": {"S": "x"}})
    dynamodb.delete_table(TableName=name)
    dynamodb.get_waiter("table_not_exists").wait(TableName=name, WaiterConfig={"Delay": 0.1, "MaxAttempts": 300})
    dynamodb.create_table(
        TableName=name,
        KeySchema=[{"AttributeName": "pk", "KeyType": "HASH"}],
        AttributeDefinitions=[{"AttributeName": "pk", "AttributeType": "S"}],
        BillingMode="PAY_PER_REQUEST",
    )
    dynamodb.get_waiter("table_exists").wait(TableName=name, WaiterConfig={"Delay": 0.1, "MaxAttempts": 300})
    assert dynamodb.scan(TableName=name, ConsistentRead=True)["Count"] == 0
    dynamodb.delete_table(TableName=name)


def test_listing_pages(dynamodb):
    names = {make_table(dynamodb) for _ in range(3)}
    listed = []
    for page in dynamodb.get_paginator("list_tables").paginate(PaginationConfig={"PageSize": 2}):
        assert len(page["TableNames"]) <= 2
        listed += page["TableNames"]
    assert names <= set(listed)
    assert listed == sorted(listed)
    for name in names:
        dynamodb.delete_table(TableName=name)


def test_tags(dynamodb):
    name = make_table(dynamodb, Tags=[{"Key": "team", "Value": "harbour"}])
    arn = dynamodb.describe_table(TableName=name)["Table"]["TableArn"]
    dynamodb.tag_resource(ResourceArn=arn, Tags=[{"Key": "stage", "Value": "test"}])
    dynamodb.untag_resource(ResourceArn=arn, TagKeys=["team"])
    assert dynamodb.list_tags_of_resource(ResourceArn=arn)["Tags"] == [{"Key": "stage", "Value": "test"}]
    dynamodb.delete_table(TableName=name)


def test_limits_and_endpoints(dynamodb):
    assert dynamodb.describe_limits()["AccountMaxReadCapacityUnits"] > 0
    assert dynamodb.describe_endpoints()["Endpoints"][0]["CachePeriodInMinutes"] > 0


def test_deletion_protection(dynamodb):
    name = make_table(dynamodb, DeletionProtectionEnabled=True)
    with pytest.raises(ClientError) as info:
        dynamodb.delete_table(TableName=name)
    assert error_of(info)[0] == "ValidationException"
    dynamodb.update_table(TableName=name, DeletionProtectionEnabled=False)
    dynamodb.delete_table(TableName=name)


@pytest.mark.parametrize(
    "name,fragment",
    [
        ("a!b", "Member must satisfy regular expression pattern: [a-zA-Z0-9_.-]+"),
    ],
)


def test_names_are_checked(dynamodb, name, fragment):
    with pytest.raises(ClientError) as info:
        dynamodb.describe_table(TableName=name)
    code, message = error_of(info)
    assert code == "ValidationException"
    assert fragment in message


def test_an_operation_that_we_lack_says_so(dynamodb):
    with pytest.raises(ClientError) as info:
        dynamodb.list_global_tables()
    assert error_of(info) == ("UnknownOperationException", "ListGlobalTables is not available in this region yet")


def test_what_is_off_is_described_as_off(dynamodb):
    """Terraform reads all of it of each table."""
    name = make_table(dynamodb)
    arn = dynamodb.describe_table(TableName=name)["Table"]["TableArn"]
    assert dynamodb.describe_time_to_live(TableName=name)["TimeToLiveDescription"] == {"TimeToLiveStatus": "DISABLED"}
    backups = dynamodb.describe_continuous_backups(TableName=name)["ContinuousBackupsDescription"]
    assert backups["PointInTimeRecoveryDescription"] == {"PointInTimeRecoveryStatus": "DISABLED"}
    assert dynamodb.describe_contributor_insights(TableName=name)["ContributorInsightsStatus"] == "DISABLED"
    assert dynamodb.describe_kinesis_streaming_destination(TableName=name)["KinesisDataStreamDestinations"] == []
    with pytest.raises(dynamodb.exceptions.PolicyNotFoundException):
        dynamodb.get_resource_policy(ResourceArn=arn)
    warm = dynamodb.describe_table(TableName=name)["Table"]["WarmThroughput"]
    assert warm == {"ReadUnitsPerSecond": 12000, "WriteUnitsPerSecond": 4000, "Status": "ACTIVE"}
    for read in (dynamodb.describe_time_to_live, dynamodb.describe_contributor_insights):
        with pytest.raises(dynamodb.exceptions.ResourceNotFoundException):
            read(TableName="nowhere")
    with pytest.raises(dynamodb.exceptions.TableNotFoundException):
        dynamodb.describe_continuous_backups(TableName="nowhere")
    dynamodb.delete_table(TableName=name)


def test_the_cli_waits_for_a_new_table_for_a_moment_only(dynamodb, session):
    """Its waiter sleeps 20 seconds between two looks."""
    name = "t-" + uuid.uuid4().hex[:12]
    aws = ["aws", "--profile", session.profile_name, "dynamodb"]
    create = ["create-table", "--table-name", name, "--billing-mode", "PAY_PER_REQUEST", "--key-schema",
              "AttributeName=pk,KeyType=HASH", "--attribute-definitions", "AttributeName=pk,AttributeType=S"]
    subprocess.run([*aws, *create], check=True, stdout=subprocess.DEVNULL)
    looks = []
    describe = dynamodb.describe_table
    begun = time.monotonic()
    while not looks or looks[-1] != "ACTIVE":
        looks.append(describe(TableName=name)["Table"]["TableStatus"])
        assert time.monotonic() < begun + 30, looks
    assert len(looks) == 1, looks
    subprocess.run([*aws, "wait", "table-exists", "--table-name", name], check=True)
    dynamodb.delete_table(TableName=name)
    with pytest.raises(dynamodb.exceptions.ResourceNotFoundException):
        describe(TableName=name)


def refused(dynamodb, **changes):
    create = {
        "TableName": "t-" + uuid.uuid4().hex[:12],
        "KeySchema": [{"AttributeName": "pk", "KeyType": "HASH"}, {"AttributeName": "sk", "KeyType": "RANGE"}],
        "AttributeDefinitions": [{"AttributeName": n, "AttributeType": "S"} for n in ("pk", "sk", "ix")],
        "BillingMode": "PAY_PER_REQUEST",
    }
    with pytest.raises(ClientError) as info:
        dynamodb.create_table(**{**create, **changes})
    return error_of(info)


def index(name, attributes):
    return {
        "IndexName": name,
        "KeySchema": [{"AttributeName": "pk", "KeyType": "HASH"}, {"AttributeName": "ix", "KeyType": "RANGE"}],
        "Projection": {"ProjectionType": "INCLUDE", "NonKeyAttributes": attributes},
    }


def test_limits_of_names_projections_and_tags_hold_at_creation(dynamodb):
    long = "k" * 256
    code, message = refused(
        dynamodb, KeySchema=[{"AttributeName": long, "KeyType": "HASH"}],
        AttributeDefinitions=[{"AttributeName": long, "AttributeType": "S"}])
    assert code == "ValidationException" and "less than or equal to 255" in message
    names = [f"a{n}" for n in range(101)]
    code, message = refused(dynamodb, LocalSecondaryIndexes=[index("one", names[:21])])
    assert code == "ValidationException" and "less than or equal to 20" in message
    several = [index(f"ix{n}", names[n * 20:n * 20 + 20]) for n in range(5)]
    assert refused(dynamodb, LocalSecondaryIndexes=[*several, index("ix5", names[:1])])[0] == "ValidationException"
    code, message = refused(dynamodb, LocalSecondaryIndexes=[index("twice", ["a", "b", "a"])])
    assert code == "ValidationException" and "Duplicate" in message
    for tag in ({"Key": "k" * 129, "Value": "v"}, {"Key": "semi;colon", "Value": "v"}, {"Key": "k", "Value": "v" * 257}):
        code, message = refused(dynamodb, Tags=[tag])
        assert code == "ValidationException" and "tags.1.member" in message, tag
