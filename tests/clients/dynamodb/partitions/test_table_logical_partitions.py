"""Logical partitions, in a region whose partitions serve one write unit a second."""

import pytest
from calls import make_table, outcome
from own_region import OwnRegion, retried, wait_for
from table_load import partition_map

KEYS = [{"pk": {"S": f"key-{number}"}} for number in range(80)]


@pytest.fixture(scope="module")
def region():
    region = OwnRegion()
    region.settings = "partition_write_units = 1\npartition_read_units = 1000\n"
    try:
        region.up("--split-by-load", "off")
        yield region
    finally:
        region.remove()


def layout(region, table):
    """The number of groups, and of logical partitions."""
    found = partition_map(region, table)
    return len(found["partitions"]), found["logical_partitions"]


def units(write):
    return {"ProvisionedThroughput": {"ReadCapacityUnits": 900, "WriteCapacityUnits": write}}


def filled_table(client, write_units):
    table = make_table(client, BillingMode="PROVISIONED", **units(write_units))
    for first in range(0, len(KEYS), 20):
        puts = [{"PutRequest": {"Item": key}} for key in KEYS[first : first + 20]]
        assert not client.batch_write_item(RequestItems={table: puts})["UnprocessedItems"]
    return table


def test_each_logical_partition_has_its_own_limit(region):
    client = region.dynamodb()
    table = filled_table(client, 3)
    assert layout(region, table) == (1, 4)
    # Segments divide the hashes as the partitions do.
    hot, *others = (client.scan(TableName=table, Segment=n, TotalSegments=4, ConsistentRead=True)["Items"] for n in range(4))
    region.run("chaos", "throttle", table)

    def processed(keys):
        response = client.batch_write_item(RequestItems={table: [{"PutRequest": {"Item": key}} for key in keys]})
        unprocessed = [request["PutRequest"]["Item"] for request in response["UnprocessedItems"].get(table, [])]
        return [key for key in keys if key not in unprocessed]

    wait_for("enforcement", lambda: outcome(client.put_item, TableName=table, Item=hot[0]) != "OK")
    # A second's capacity admits the first write to each of the other partitions, and no more.
    assert processed([key for keys in others for key in keys[:2]]) == [keys[0] for keys in others]
    client.delete_table(TableName=table)


def test_raised_throughput_adds_groups_only_when_another_node_can_take_them(region):
    client = region.dynamodb()
    table = filled_table(client, 1)
    client.update_table(TableName=table, **units(3))
    wait_for("four logical partitions", lambda: layout(region, table) == (1, 4))
    region.chaos("split", f"{table}/3")
    wait_for("two groups", lambda: layout(region, table) == (2, 4))
    assert len({partition["replicas"][0] for partition in partition_map(region, table)["partitions"]}) == 1
    assert "2 partitions (4 logical)" in region.run("status", "--table", table)

    region.chaos("restart", f"dynamodb-leader:{table}/3")
    region.run("node", "add", "az-a")
    wait_for("four groups", lambda: layout(region, table) == (4, 4))
    assert retried(lambda: client.scan(TableName=table, Select="COUNT", ConsistentRead=True))["Count"] == len(KEYS)
