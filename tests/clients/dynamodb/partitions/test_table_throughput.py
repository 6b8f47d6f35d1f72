"""Throughput limits of tables and indexes, in a region whose partitions serve a tenth of AWS's units."""

import concurrent.futures
import datetime
import itertools
import json
import time
import tomllib
import urllib.request
import uuid

import pytest
from botocore.exceptions import ClientError
from calls import make_table
from own_region import OwnRegion, wait_for
from table_load import partition_map

pytestmark = pytest.mark.uses("cloudwatch")

LIMITS = "partition_write_units = 100\npartition_read_units = 300\non_demand_units_max = 300\nsplit_load_s = 2\n"
PROVISIONED = "ProvisionedThroughputExceededException"
INDEX = {
    "IndexName": "by-owner",
    "KeySchema": [{"AttributeName": "owner", "KeyType": "HASH"}],
    "Projection": {"ProjectionType": "ALL"},
}
# A table with a stream has a group for each partition.
STREAM = {"StreamEnabled": True, "StreamViewType": "KEYS_ONLY"}
OWNER = [{"AttributeName": "owner", "AttributeType": "S"}]


def start_region(settings, *flags):
    region = OwnRegion()
    region.settings = settings
    try:
        region.up(*flags)
        yield region
    finally:
        region.remove()


@pytest.fixture(scope="module")
def region():
    yield from start_region(LIMITS)


@pytest.fixture(scope="module")
def client(region):
    return region.dynamodb()


def units(read, write):
    return {
        "ProvisionedThroughput": {
            "ReadCapacityUnits": read,
            "WriteCapacityUnits": write,
        }
    }


def provisioned_table(client, read=1, write=1, **more):
    return make_table(client, BillingMode="PROVISIONED", **units(read, write), **more)


def item(write_units=1, key=None, **attributes):
    values = {
        "pk": key or uuid.uuid4().hex,
        "padding": "x" * (write_units * 1024 - 200),
        **attributes,
    }
    return {name: {"S": value} for name, value in values.items()}


def key_of(key):
    return {"pk": {"S": key}}


def error_of(call, **request):
    """Returns the error response, or None if the call succeeded."""
    try:
        call(**request)
    except ClientError as error:
        return error.response
    return None


def refusal(call, **request):
    """Returns the error code, the reason and the resource's name in the ARN, or None if the call succeeded."""
    response = error_of(call, **request)
    if response is None:
        return None
    code = response["Error"]["Code"]
    member = (
        "throttlingReasons" if code == "ThrottlingException" else "ThrottlingReasons"
    )
    assert member in response, response
    [reason] = response[member]
    return code, reason["reason"], reason["resource"].split(":table/")[1]


def put(client, table, *arguments, **attributes):
    return refusal(
        client.put_item, TableName=table, Item=item(*arguments, **attributes)
    )


def partitions_of(region, table):
    status = json.loads(region.run("status", "--table", table, "--json"))
    return status["tables"][0]["partitions"]


def partition_count(region, table):
    return len(partitions_of(region, table))


def has_preferred_leader(region, table):
    [partition] = partitions_of(region, table)
    return partition["leader"] == partition["replicas"][0]


def data_nodes(region):
    return [name for name in region.status() if name.startswith("dynamo")]


def prometheus_total(region, metric, table, reason):
    total = 0.0
    for host in data_nodes(region):
        settings = tomllib.loads(
            (region.root / region.name / "hosts" / host / "node.toml").read_text()
        )
        address = (
            f"http://{settings['address']}:{settings.get('metrics_port', 9400)}/metrics"
        )
        with urllib.request.urlopen(address, timeout=5) as page:
            for line in page.read().decode().splitlines():
                if (
                    line.startswith(metric + "{")
                    and f'table="{table}"' in line
                    and f'reason="{reason}"' in line
                ):
                    total += float(line.split()[-1])
    return total


@pytest.fixture(scope="module", autouse=True)
def overloaded(client):
    """A table that isn't enforced, after writes far above its limits. Nodes count them while other tests run."""
    table = provisioned_table(client)
    return table, [put(client, table, 390, "hot") for _ in range(8)]


def test_provisioned_capacity_allows_a_burst_and_can_be_raised(region, client):
    table = provisioned_table(client)
    region.run("chaos", "throttle", table)
    expected, admitted = (
        (PROVISIONED, "TableWriteProvisionedThroughputExceeded", table),
        [],
    )

    def is_exhausted():
        refused = put(client, table, 45)
        assert refused in (
            None,
            expected,
            (PROVISIONED, "TableWriteKeyRangeThroughputExceeded", table),
        )
        admitted.extend([] if refused else [45])
        return refused == expected

    wait_for("the burst is used up", is_exhausted)
    assert sum(admitted) >= 300
    wait_for(
        "reads are admitted",
        lambda: not refusal(client.get_item, TableName=table, Key=key_of("a")),
    )
    client.update_table(TableName=table, **units(1, 90))
    wait_for(
        "writes are admitted", lambda: not any(put(client, table) for _ in range(20))
    )


@pytest.mark.slow
def test_every_operation_reports_exhausted_capacity(region, client):
    table, other = provisioned_table(client), make_table(client)
    # A new leader admits requests until it has learned of the debt.
    wait_for("the leader stays", lambda: has_preferred_leader(region, table))
    region.run("chaos", "throttle", table, "--no-burst")
    # Each of these leaves a debt of more than a minute.
    wait_for("writes are refused", lambda: put(client, table, 390, "large"))
    get = {"TableName": table, "Key": key_of("large")}
    read = (PROVISIONED, "TableReadProvisionedThroughputExceeded", table)
    write = (PROVISIONED, "TableWriteProvisionedThroughputExceeded", table)
    wait_for(
        "reads are refused",
        lambda: refusal(client.get_item, **get, ConsistentRead=True) == read,
    )

    assert (
        refusal(client.update_item, **get)
        == refusal(client.delete_item, **get)
        == write
    )
    query = {
        "KeyConditionExpression": "pk = :pk",
        "ExpressionAttributeValues": {":pk": {"S": "large"}},
    }
    assert refusal(client.query, TableName=table, ConsistentRead=True, **query) == read
    assert refusal(client.scan, TableName=table, ConsistentRead=True) == read
    insert = f"INSERT INTO \"{table}\" VALUE {{'pk': 'a'}}"
    assert refusal(client.execute_statement, Statement=insert) == write
    [response] = client.batch_execute_statement(Statements=[{"Statement": insert}])[
        "Responses"
    ]
    assert response["Error"]["Code"] == "ProvisionedThroughputExceeded"

    puts, keys = (
        [{"PutRequest": {"Item": item()}}],
        {"Keys": [key_of("large")], "ConsistentRead": True},
    )
    assert refusal(client.batch_write_item, RequestItems={table: puts}) == write
    assert client.batch_write_item(RequestItems={table: puts, other: puts})[
        "UnprocessedItems"
    ] == {table: puts}
    assert refusal(client.batch_get_item, RequestItems={table: keys}) == read
    assert client.batch_get_item(RequestItems={table: keys, other: keys})[
        "UnprocessedKeys"
    ] == {table: keys}

    writes = [
        {"Put": {"TableName": name, "Item": item(key="a")}} for name in (other, table)
    ]
    reads = [
        {"Get": {"TableName": name, "Key": key_of("a")}} for name in (other, table)
    ]
    for call, actions in (
        (client.transact_write_items, writes),
        (client.transact_get_items, reads),
    ):
        reasons = error_of(call, TransactItems=actions)["CancellationReasons"]
        assert [reason["Code"] for reason in reasons] == [
            "None",
            "ProvisionedThroughputExceeded",
        ]
    assert "Item" not in client.get_item(
        TableName=other, Key=key_of("a"), ConsistentRead=True
    )
    assert (
        prometheus_total(region, "dynamodb_throttle_events_total", table, write[1]) >= 8
    )

    region.run("chaos", "throttle", table, "--off")
    wait_for("writes are admitted", lambda: not put(client, table))


def test_an_on_demand_maximum_applies_without_enforcement(client):
    table = make_table(client, OnDemandThroughput={"MaxWriteRequestUnits": 1})
    expected = ("ThrottlingException", "TableWriteMaxOnDemandThroughputExceeded", table)
    assert wait_for("a refusal", lambda: put(client, table, 100)) == expected
    assert not refusal(client.scan, TableName=table)

    client.update_table(
        TableName=table, OnDemandThroughput={"MaxWriteRequestUnits": -1}
    )
    wait_for("writes are admitted", lambda: not put(client, table, 100, "large"))
    client.update_table(TableName=table, OnDemandThroughput={"MaxWriteRequestUnits": 1})
    failing = {
        "TableName": table,
        "Key": key_of("large"),
        "ConditionExpression": "attribute_not_exists(pk)",
    }
    wait_for(
        "failed conditions use up the capacity",
        lambda: (
            error_of(client.delete_item, **failing)["Error"]["Code"]
            == "ThrottlingException"
        ),
    )


def test_a_batch_is_processed_as_far_as_the_capacity_goes(client):
    table = make_table(client, OnDemandThroughput={"MaxWriteRequestUnits": 25})

    def partly_processed():
        puts = [{"PutRequest": {"Item": item(10)}} for _ in range(6)]
        left = client.batch_write_item(RequestItems={table: puts})["UnprocessedItems"]
        return (puts, left) if left else None

    # A data node learns of a new table's limit a moment after the table is active, and debits nothing until then.
    puts, left = wait_for("the limit", partly_processed)
    assert left == {table: puts[3:]}
    scan = client.scan(TableName=table, ConsistentRead=True)
    assert [put["PutRequest"]["Item"] in scan["Items"] for put in puts] == [True] * 3 + [False] * 3


def test_a_read_of_several_partitions_is_not_refused_by_its_own_cost(region, client):
    table = provisioned_table(client, WarmThroughput={"WriteUnitsPerSecond": 200}, StreamSpecification=STREAM)
    assert partition_count(region, table) == 2
    keys = [f"key-{n}" for n in range(20)]
    client.batch_write_item(
        RequestItems={table: [{"PutRequest": {"Item": key_of(key)}} for key in keys]}
    )
    client.update_table(
        TableName=table,
        BillingMode="PAY_PER_REQUEST",
        OnDemandThroughput={"MaxReadRequestUnits": 1},
    )
    wait_for(
        "a refusal",
        lambda: refusal(
            client.get_item, TableName=table, Key=key_of("key-0"), ConsistentRead=True
        ),
    )
    wait_for(
        "a scan succeeds",
        lambda: not refusal(client.scan, TableName=table, ConsistentRead=True),
    )
    reads = [{"Get": {"TableName": table, "Key": key_of(key)}} for key in keys]
    # The transaction costs 40 units, and each partition's part of it less than the limit.
    client.update_table(TableName=table, OnDemandThroughput={"MaxReadRequestUnits": 39})

    def succeeds_after_backoff():
        # A cancelled attempt is charged for the partition that admitted it, so the bucket needs time to fill.
        time.sleep(2.5)
        return not error_of(client.transact_get_items, TransactItems=reads)

    wait_for("a transaction succeeds", succeeds_after_backoff)


def test_an_index_in_debt_refuses_only_the_writes_that_change_it(client):
    index = {
        **INDEX,
        "OnDemandThroughput": {"MaxWriteRequestUnits": 1, "MaxReadRequestUnits": 1},
    }
    table = make_table(client, attributes=OWNER, GlobalSecondaryIndexes=[index])
    expected = (
        "ThrottlingException",
        "IndexWriteMaxOnDemandThroughputExceeded",
        f"{table}/index/by-owner",
    )
    assert (
        wait_for(
            "a refusal", lambda: put(client, table, 200, uuid.uuid4().hex, owner="ann")
        )
        == expected
    )
    [stored, *_] = client.scan(TableName=table, ConsistentRead=True)["Items"]
    assert (
        refusal(client.delete_item, TableName=table, Key={"pk": stored["pk"]})
        == expected
    )
    assert not put(client, table)

    refused = wait_for(
        "a refusal", lambda: refusal(client.scan, TableName=table, IndexName="by-owner")
    )
    assert refused == (
        "ThrottlingException",
        "IndexReadMaxOnDemandThroughputExceeded",
        expected[2],
    )


def test_a_hot_key_of_an_index_refuses_the_writes_to_it(region, client):
    table = make_table(client, attributes=OWNER, GlobalSecondaryIndexes=[INDEX])
    region.run("chaos", "split", table)
    region.run("chaos", "throttle", table)
    expected = (
        "ThrottlingException",
        "IndexWriteKeyRangeThroughputExceeded",
        f"{table}/index/by-owner",
    )
    wait_for(
        "the index refuses a write",
        lambda: put(client, table, 150, owner="ann") == expected,
    )


def test_the_account_limit_applies_to_an_on_demand_table(region, client):
    table = make_table(client)
    region.run("chaos", "throttle", table)
    expected = ("RequestLimitExceeded", "TableWriteAccountLimitExceeded", table)
    wait_for(
        "the account's limit refuses a write",
        lambda: put(client, table, 390) == expected,
    )


def test_a_hot_key_is_throttled_and_the_other_keys_of_its_partition_are_not(
    region, client
):
    table = make_table(client)
    region.run("chaos", "throttle", table)
    refusals = []
    for _ in range(2_000):
        refusals += filter(None, [put(client, table, 90, "hot")])
        assert not put(client, table)
        if len(refusals) == 20:
            break
        # The other keys must stay within their half of the partition.
        time.sleep(0.04)
    assert (
        refusals
        == [("ThrottlingException", "TableWriteKeyRangeThroughputExceeded", table)] * 20
    )
    assert partition_count(region, table) == 1

    def is_only_hot_key_unprocessed():
        put(client, table, 190, "hot")
        keys = {"Keys": [key_of("hot"), key_of("cold")], "ConsistentRead": True}
        unprocessed = client.batch_get_item(RequestItems={table: keys})[
            "UnprocessedKeys"
        ]
        return unprocessed and unprocessed[table]["Keys"] == [key_of("hot")]

    wait_for("a batch leaves out the hot key", is_only_hot_key_unprocessed)


def test_a_hot_range_is_throttled_until_it_has_split(region, client):
    table = make_table(client)
    region.run("chaos", "throttle", table)

    def are_admitted(count):
        """Writes 160 units a second, until the first refusal."""
        for _ in range(count):
            started = time.monotonic()
            refused = put(client, table, 20)
            time.sleep(max(0, started + 0.125 - time.monotonic()))
            if refused:
                assert refused == (
                    "ThrottlingException",
                    "TableWriteKeyRangeThroughputExceeded",
                    table,
                )
                return False
        return True

    wait_for(
        "the range is throttled", lambda: any(put(client, table, 45) for _ in range(5))
    )
    wait_for(
        "the range has split, and admits all",
        lambda: are_admitted(24) and partition_count(region, table) > 1,
    )


def test_limits_are_validated_described_and_updated(client):
    def described():
        table = client.describe_table(TableName=name)["Table"]
        return [
            part.get("OnDemandThroughput")
            for part in (table, *table["GlobalSecondaryIndexes"])
        ]

    def message(call, **request):
        return error_of(call, **request)["Error"]["Message"]

    def update(**members):
        return client.update_table(TableName=name, **members)["TableDescription"]

    def of_index(**members):
        return {
            "GlobalSecondaryIndexUpdates": [
                {"Update": {"IndexName": "by-owner", **members}}
            ]
        }

    reads, writes = {"MaxReadRequestUnits": 7}, {"MaxWriteRequestUnits": 9}
    indexes = [{**INDEX, "OnDemandThroughput": writes}]
    name = make_table(
        client,
        attributes=OWNER,
        GlobalSecondaryIndexes=indexes,
        OnDemandThroughput=reads,
    )
    assert described() == [reads, writes]
    update(
        OnDemandThroughput=writes,
        **of_index(OnDemandThroughput={"MaxWriteRequestUnits": -1}),
    )
    assert described() == [reads | writes, None]

    assert "outside of valid range" in message(
        update, OnDemandThroughput={"MaxReadRequestUnits": 0}
    )
    removal = {"MaxReadRequestUnits": -1}
    assert "outside of valid range" in message(
        make_table, dynamodb=client, OnDemandThroughput=removal
    )
    assert "limit exceeded" in message(
        update, OnDemandThroughput={"MaxReadRequestUnits": 40_001}
    )
    assert "BillingMode is PROVISIONED" in message(
        provisioned_table, client=client, OnDemandThroughput=reads
    )
    low = {"ReadUnitsPerSecond": 100}
    assert "lower than initial throughput" in message(
        make_table, dynamodb=client, WarmThroughput=low
    )
    assert "decreasing WarmThroughput" in message(
        update, **of_index(WarmThroughput=low)
    )

    update(BillingMode="PROVISIONED", **units(1, 1), **of_index(**units(1, 1)))
    assert described() == [None, None]
    table = update(
        WarmThroughput=low, **of_index(WarmThroughput={"WriteUnitsPerSecond": 50})
    )
    assert table["WarmThroughput"] == {
        **low,
        "WriteUnitsPerSecond": 1,
        "Status": "ACTIVE",
    }
    assert (
        table["GlobalSecondaryIndexes"][0]["WarmThroughput"]["WriteUnitsPerSecond"]
        == 50
    )


def test_the_default_refuses_nothing_and_counts_the_excess(region, overloaded):
    table, refusals = overloaded
    assert not any(refusals)
    reason = "TableWriteProvisionedThroughputExceeded"
    wait_for(
        "the excess is counted",
        lambda: prometheus_total(region, "dynamodb_excess_units_total", table, reason),
    )
    assert (
        prometheus_total(region, "dynamodb_throttle_events_total", table, reason) == 0
    )


@pytest.mark.long
def test_only_refusals_are_published_to_cloudwatch(region, client, overloaded):
    cloudwatch = region.client("cloudwatch")

    def total(metric, **dimensions):
        now, hour = datetime.datetime.now(datetime.UTC), datetime.timedelta(hours=1)
        points = cloudwatch.get_metric_statistics(
            Namespace="AWS/DynamoDB",
            MetricName=metric,
            Dimensions=[
                {"Name": name, "Value": value} for name, value in dimensions.items()
            ],
            StartTime=now - hour,
            EndTime=now + hour,
            Period=60,
            Statistics=["Sum"],
        )["Datapoints"]
        return sum(point["Sum"] for point in points)

    index = {**INDEX, "OnDemandThroughput": {"MaxWriteRequestUnits": 1}}
    table = make_table(client, attributes=OWNER, GlobalSecondaryIndexes=[index])
    wait_for("a refusal", lambda: put(client, table, 300, owner="ann"))
    assert put(region.dynamodb(data_nodes_only=True), table, owner="ann")
    writes = [{"Put": {"TableName": table, "Item": item(owner="ann")}}]
    assert error_of(client.transact_write_items, TransactItems=writes)

    def totals():
        events = ("WriteThrottleEvents", "WriteMaxOnDemandThroughputThrottleEvents")
        operations = ("PutItem", "TransactWriteItems")
        return [
            total(metric, TableName=table, GlobalSecondaryIndexName="by-owner")
            for metric in events
        ] + [
            total("ThrottledRequests", TableName=table, Operation=operation)
            for operation in operations
        ]

    wait_for("the metrics are published", lambda: totals() == [3, 3, 2, 1])
    assert total("WriteThrottleEvents", TableName=overloaded[0]) == 0


@pytest.fixture
def enforcing_region():
    yield from start_region("", "--throughput", "enforce")


@pytest.mark.long
def test_the_nodes_of_an_enforcing_region_share_a_limit(enforcing_region):
    region, client = enforcing_region, enforcing_region.dynamodb()
    table = make_table(client, OnDemandThroughput={"MaxReadRequestUnits": 50})
    assert partition_map(region, table)["logical_partitions"] == 4
    keys = [f"key-{n}" for n in range(12)]
    assert not any(put(client, table, 40, key) for key in keys)

    def read_through(host):
        door, admitted = region.dynamodb(endpoint=region.front_of(host)), 0
        for key in itertools.islice(itertools.cycle(keys), 1_500):
            admitted += (
                0 if refusal(door.get_item, TableName=table, Key=key_of(key)) else 5
            )
        return admitted

    hosts, started = data_nodes(region), time.monotonic()
    with concurrent.futures.ThreadPoolExecutor() as pool:
        admitted = sum(pool.map(read_through, hosts))
    # Each node may spend the saved second before it learns of the others.
    assert 50 < admitted <= 50 * (time.monotonic() - started + len(hosts) + 1)
