"""What clients observe across splits of a table and of its global indexes. No client retries a request."""

import collections
import json
import time

import pytest
from amazondax import AmazonDaxClient
from calls import chaos, make_table, until
from identities import ONCE, allow, name, policy
from own_region import wait_for
from stream_readers import LineageReader

pytestmark = pytest.mark.uses("dax")

ALL = {"ProjectionType": "ALL"}
ITEMS = [
    {"pk": {"S": f"customer-{n % 30}"}, "sk": {"N": str(n)}, "total": {"N": str(1000 - n)}, "town": {"S": f"town-{n % 13}"}}
    for n in range(150)
]


def key_schema(hash_name, range_name):
    return [{"AttributeName": hash_name, "KeyType": "HASH"}, {"AttributeName": range_name, "KeyType": "RANGE"}]


def put_all(dynamodb, table, items):
    for start in range(0, len(items), 25):
        puts = [{"PutRequest": {"Item": item}} for item in items[start : start + 25]]
        assert not dynamodb.batch_write_item(RequestItems={table: puts})["UnprocessedItems"]


def in_order(items):
    return sorted(items, key=lambda item: int(item["sk"]["N"]))


def scan(dynamodb, table, **members):
    pages = dynamodb.get_paginator("scan").paginate(TableName=table, **members)
    return in_order(item for page in pages for item in page["Items"])


def wait_for_index(dynamodb, table, index, items):
    until(lambda: scan(dynamodb, table, IndexName=index), lambda found: found == in_order(items), 60)


def split_all(table):
    chaos("split", table)
    chaos("split", table, "--index", "by-town")


@pytest.fixture
def new_orders(dynamodb):
    tables = []

    def create(**members):
        table = make_table(
            dynamodb,
            range_type="N",
            attributes=[{"AttributeName": "total", "AttributeType": "N"}, {"AttributeName": "town", "AttributeType": "S"}],
            LocalSecondaryIndexes=[{"IndexName": "by-total", "KeySchema": key_schema("pk", "total"), "Projection": ALL}],
            GlobalSecondaryIndexes=[{"IndexName": "by-town", "KeySchema": key_schema("town", "sk"), "Projection": ALL}],
            **members,
        )
        tables.append(table)
        put_all(dynamodb, table, ITEMS)
        wait_for_index(dynamodb, table, "by-town", ITEMS)
        return table

    yield create
    for table in tables:
        dynamodb.delete_table(TableName=table)


class PagedRead:
    """A Scan or Query in progress."""

    def __init__(self, call, **members):
        self.call, self.members, self.items, self.is_done = call, members, [], False

    def read_page(self):
        if not self.is_done:
            page = self.call(**self.members)
            self.items += page["Items"]
            self.members["ExclusiveStartKey"] = page.get("LastEvaluatedKey")
            self.is_done = "LastEvaluatedKey" not in page

    def finish(self):
        while not self.is_done:
            self.read_page()
        return self.items


def test_scans_and_queries_in_progress_return_each_untouched_item_once(dynamodb, new_orders):
    table = new_orders()
    scans = []
    for source in ({"ConsistentRead": True}, {"IndexName": "by-total"}, {"IndexName": "by-town"}):
        members = {"TableName": table, "Limit": 11, **source}
        scans.append([PagedRead(dynamodb.scan, **members)])
        scans.append([PagedRead(dynamodb.scan, **members, Segment=n, TotalSegments=3) for n in range(3)])
    queries = []
    for attribute, source, order in [
        ("pk", {}, 1),
        ("pk", {"IndexName": "by-total"}, -1),
        ("town", {"IndexName": "by-town", "ScanIndexForward": False}, -1),
    ]:
        value = ITEMS[7][attribute]
        condition = {"KeyConditionExpression": f"{attribute} = :v", "ExpressionAttributeValues": {":v": value}}
        expected = [item for item in ITEMS if item[attribute] == value][::order]
        queries.append((PagedRead(dynamodb.query, TableName=table, Limit=1, **condition, **source), expected))

    for step in range(2):
        for read in [segment for segments in scans for segment in segments] + [query for query, _ in queries]:
            read.read_page()
        put_all(dynamodb, table, [{"pk": {"S": f"new-{n}"}, "sk": {"N": str(-1 - step)}} for n in range(10)])
        split_all(table)

    for segments in scans:
        untouched = [item for segment in segments for item in segment.finish() if "town" in item]
        assert in_order(untouched) == ITEMS, segments[0].members
    for query, expected in queries:
        assert query.finish() == expected, query.members


def test_item_collections_and_local_indexes_continue_in_the_children(dynamodb, new_orders):
    table = new_orders()

    def metrics():
        puts = [dynamodb.put_item(TableName=table, Item=item, ReturnItemCollectionMetrics="SIZE") for item in ITEMS[:10]]
        return [put["ItemCollectionMetrics"] for put in puts]

    before = metrics()
    chaos("split", table)
    assert metrics() == before
    changed = [{**item, "total": {"N": "1"}} for item in ITEMS[:50]]
    put_all(dynamodb, table, changed)
    for item in ITEMS[140:]:
        dynamodb.delete_item(TableName=table, Key={"pk": item["pk"], "sk": item["sk"]})
    assert scan(dynamodb, table, IndexName="by-total", ConsistentRead=True) == changed + ITEMS[50:140]
    wait_for_index(dynamodb, table, "by-town", changed + ITEMS[50:140])


def test_each_expired_item_is_deleted_once_with_a_stream_record(dynamodb, session):
    table = make_table(dynamodb, StreamSpecification={"StreamEnabled": True, "StreamViewType": "KEYS_ONLY"})
    dynamodb.update_time_to_live(TableName=table, TimeToLiveSpecification={"AttributeName": "expires", "Enabled": True})
    now = int(time.time())
    # The items expire before, during and after the splits.
    expiring = [{"pk": {"S": f"item-{n}"}, "expires": {"N": str(now + n % 6)}} for n in range(60)]
    lasting = {"pk": {"S": "lasting"}, "expires": {"N": str(now + 3600)}}
    put_all(dynamodb, table, [*expiring, lasting])
    chaos("split", table)
    chaos("split", table)
    until(lambda: dynamodb.scan(TableName=table, ConsistentRead=True)["Items"], lambda items: items == [lasting], 60)

    arn = dynamodb.describe_table(TableName=table)["Table"]["LatestStreamArn"]
    reader = LineageReader(session.client("dynamodbstreams", config=ONCE), arn)
    reader.read(2 * len(expiring) + 1)
    events = collections.defaultdict(list)
    for record in reader.poll():
        events[record["dynamodb"]["Keys"]["pk"]["S"]].append((record["eventName"], "userIdentity" in record))
    assert events.pop("lasting") == [("INSERT", False)]
    assert events == {item["pk"]["S"]: [("INSERT", False), ("REMOVE", True)] for item in expiring}
    dynamodb.delete_table(TableName=table)


def test_indexes_are_added_and_deleted_after_splits(dynamodb, new_orders):
    table = new_orders()
    split_all(table)

    def wait_for_indexes(*names):
        def states():
            indexes = dynamodb.describe_table(TableName=table)["Table"]["GlobalSecondaryIndexes"]
            return {index["IndexName"]: index["IndexStatus"] for index in indexes}

        until(states, lambda found: found == dict.fromkeys(names, "ACTIVE"), 60)

    dynamodb.update_table(
        TableName=table,
        AttributeDefinitions=[{"AttributeName": attribute, "AttributeType": "N"} for attribute in ("total", "sk")],
        GlobalSecondaryIndexUpdates=[
            {"Create": {"IndexName": "by-sum", "KeySchema": key_schema("total", "sk"), "Projection": ALL}}
        ],
    )
    wait_for_indexes("by-town", "by-sum")
    wait_for_index(dynamodb, table, "by-sum", ITEMS)
    dynamodb.update_table(TableName=table, GlobalSecondaryIndexUpdates=[{"Delete": {"IndexName": "by-town"}}])
    wait_for_indexes("by-sum")
    chaos("split", f"{table}/0")
    changed = [{**item, "total": {"N": str(n % 7)}} for n, item in enumerate(ITEMS)]
    put_all(dynamodb, table, changed)
    wait_for_index(dynamodb, table, "by-sum", changed)


def test_a_table_under_a_customers_key_splits(dynamodb, session, new_key, new_orders):
    table = new_orders(
        SSESpecification={"Enabled": True, "SSEType": "KMS", "KMSMasterKeyId": new_key()},
        StreamSpecification={"StreamEnabled": True, "StreamViewType": "NEW_IMAGE"},
    )
    split_all(table)
    assert scan(dynamodb, table, ConsistentRead=True) == ITEMS
    moved = [{**item, "town": {"S": "elsewhere"}} for item in ITEMS[:25]]
    put_all(dynamodb, table, moved)
    wait_for_index(dynamodb, table, "by-town", moved + ITEMS[25:])
    arn = dynamodb.describe_table(TableName=table)["Table"]["LatestStreamArn"]
    records = LineageReader(session.client("dynamodbstreams", config=ONCE), arn).read(len(ITEMS) + len(moved))
    assert in_order(record["dynamodb"]["NewImage"] for record in records) == in_order(ITEMS + moved)


@pytest.fixture
def cached(session, iam):
    """A client of a DAX cluster with one node."""
    dax, cluster = session.client("dax", config=ONCE), name("c")
    trust = {"Effect": "Allow", "Principal": {"Service": "dax.amazonaws.com"}, "Action": "sts:AssumeRole"}
    role = iam.create_role(RoleName=cluster, AssumeRolePolicyDocument=json.dumps({"Version": "2012-10-17", "Statement": trust}))
    iam.put_role_policy(RoleName=cluster, PolicyName="tables", PolicyDocument=policy(allow("dynamodb:*", "*")))
    dax.create_cluster(ClusterName=cluster, NodeType="dax.r5.large", ReplicationFactor=1, IamRoleArn=role["Role"]["Arn"])
    describe = lambda: dax.describe_clusters(ClusterNames=[cluster])["Clusters"][0]
    wait_for("the cluster's node", lambda: describe()["ActiveNodes"] == 1)
    url = describe()["ClusterDiscoveryEndpoint"]["URL"]
    with AmazonDaxClient(session, region_name=session.region_name, endpoint_url=url) as client:
        yield client
    dax.delete_cluster(ClusterName=cluster)
    iam.delete_role_policy(RoleName=cluster, PolicyName="tables")
    iam.delete_role(RoleName=cluster)


def test_dax_evicts_items_that_were_written_around_it(dynamodb, cached):
    table, keys = make_table(dynamodb), [{"pk": {"S": f"key-{n}"}} for n in range(20)]

    def write_and_read(version):
        """A cached item lives for five minutes, so only its eviction ends the wait."""
        items = [{**key, "version": {"N": str(version)}} for key in keys]
        put_all(dynamodb, table, items)
        read = lambda: [cached.get_item(TableName=table, Key=key).get("Item") for key in keys]
        until(read, lambda found: found == items, 60)

    write_and_read(0)
    chaos("split", table)
    write_and_read(1)
    write_and_read(2)
    chaos("split", table, "--no-wait")
    for version in range(3, 8):
        write_and_read(version)
    dynamodb.delete_table(TableName=table)
