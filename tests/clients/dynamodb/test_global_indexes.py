"""Global secondary indexes, with boto3's client and resource layer."""

import uuid
from decimal import Decimal

import pytest
from boto3.dynamodb.conditions import Attr, Key
from botocore.exceptions import ClientError
from calls import error_of, until

pytestmark = pytest.mark.smoke


def index(name, keys, projection="ALL", **more):
    kinds = ["HASH", "RANGE"]
    return {
        "IndexName": name,
        "KeySchema": [{"AttributeName": key, "KeyType": kind} for key, kind in zip(keys, kinds, strict=False)],
        "Projection": {"ProjectionType": projection},
        **more,
    }


def refused(call, **arguments):
    with pytest.raises(ClientError) as info:
        call(**arguments)
    return error_of(info)


def attributes(**types):
    return [{"AttributeName": name, "AttributeType": kind} for name, kind in types.items()]


def holds(table, name, entries):
    """On a busy machine indexes may be behind for longer than a read waits for them."""
    until(lambda: table.scan(IndexName=name)["Count"], lambda count: count == entries)


@pytest.fixture
def table(session):
    """Makes tables, and deletes them at the end."""
    resource, made = session.resource("dynamodb"), []

    def make(types, keys, **more):
        table = resource.create_table(
            TableName="gsi-" + uuid.uuid4().hex[:12],
            KeySchema=index("", keys)["KeySchema"],
            AttributeDefinitions=attributes(**types),
            **{"BillingMode": "PAY_PER_REQUEST", **more},
        )
        made.append(table)
        table.wait_until_exists(WaiterConfig={"Delay": 0.1, "MaxAttempts": 600})
        return table

    yield make
    for one in made:
        one.delete()


def test_a_shop_in_one_table(table):
    """Three indexes over one table, as single-table designs have them: by customer, by state, by product."""
    shop = table(
        {"pk": "S", "sk": "S", "gsi1pk": "S", "gsi1sk": "S", "state": "S", "at": "N", "product": "S"},
        ["pk", "sk"],
        GlobalSecondaryIndexes=[
            index("gsi1", ["gsi1pk", "gsi1sk"]),
            index("by-state", ["state", "at"], "KEYS_ONLY"),
            index("by-product", ["product"]),
        ],
    )
    with shop.batch_writer() as batch:
        for customer in range(4):
            batch.put_item(Item={"pk": f"CUSTOMER#{customer}", "sk": "PROFILE", "name": f"Customer {customer}"})
            for order in range(5):
                number = customer * 5 + order
                batch.put_item(Item={
                    "pk": f"CUSTOMER#{customer}", "sk": f"ORDER#{number:03}", "gsi1pk": f"ORDER#{number:03}", "gsi1sk": "META",
                    "state": "open" if order % 2 else "shipped", "at": 1_000 + number, "total": Decimal("9.90"),
                })
                batch.put_item(Item={
                    "pk": f"ORDER#{number:03}", "sk": "LINE#1", "gsi1pk": f"ORDER#{number:03}", "gsi1sk": "LINE#1",
                    "product": f"p{number % 3}", "count": order + 1,
                })
    for name, entries in (("gsi1", 40), ("by-state", 20), ("by-product", 20)):
        holds(shop, name, entries)
    order = shop.query(IndexName="gsi1", KeyConditionExpression=Key("gsi1pk").eq("ORDER#007"))["Items"]
    assert [item["gsi1sk"] for item in order] == ["LINE#1", "META"]
    opened = shop.query(
        IndexName="by-state", KeyConditionExpression=Key("state").eq("open") & Key("at").between(1_004, 1_014),
        ScanIndexForward=False,
    )["Items"]
    assert [int(item["at"]) for item in opened] == [1_013, 1_011, 1_008, 1_006]
    assert set(opened[0]) == {"pk", "sk", "state", "at"}
    lines = shop.query(
        IndexName="by-product", KeyConditionExpression=Key("product").eq("p1"), FilterExpression=Attr("count").gt(3)
    )
    assert all(line["count"] > 3 for line in lines["Items"]) and lines["ScannedCount"] == 7

    # An order that is shipped leaves one part of the index for another.
    shop.update_item(
        Key={"pk": "CUSTOMER#1", "sk": "ORDER#006"}, UpdateExpression="SET #s = :s", ExpressionAttributeNames={"#s": "state"},
        ExpressionAttributeValues={":s": "shipped"}, ConditionExpression=Attr("state").eq("open"),
    )
    shipped = {"IndexName": "by-state", "KeyConditionExpression": Key("state").eq("shipped"), "Select": "COUNT"}
    until(lambda: shop.query(**shipped)["Count"], lambda count: count == 13)


def test_pages_of_an_index(table, dynamodb):
    pages = table({"pk": "S", "kind": "S"}, ["pk"], GlobalSecondaryIndexes=[index("by-kind", ["kind"])])
    with pages.batch_writer() as batch:
        for n in range(40):
            batch.put_item(Item={"pk": f"{n:03}", "kind": f"k{n % 2}"})
    holds(pages, "by-kind", 40)
    query = {
        "TableName": pages.name, "IndexName": "by-kind", "KeyConditionExpression": "kind = :k",
        "ExpressionAttributeValues": {":k": {"S": "k1"}},
    }
    seen = [page["Items"] for page in dynamodb.get_paginator("query").paginate(**query, PaginationConfig={"PageSize": 7})]
    assert [len(items) for items in seen] == [7, 7, 6]
    first = dynamodb.query(**query, Limit=1, ReturnConsumedCapacity="INDEXES")
    assert set(first["LastEvaluatedKey"]) == {"pk", "kind"}
    consumed = first["ConsumedCapacity"]
    assert consumed["GlobalSecondaryIndexes"] == {"by-kind": {"CapacityUnits": 0.5}} and consumed["CapacityUnits"] == 0.5
    code, message = refused(dynamodb.query, **query, ExclusiveStartKey={"pk": {"S": "001"}})
    assert (code, message) == ("ValidationException", "The provided starting key is invalid")
    scanned = [
        item["pk"]["S"]
        for segment in range(3)
        for page in dynamodb.get_paginator("scan").paginate(
            TableName=pages.name, IndexName="by-kind", Segment=segment, TotalSegments=3, PaginationConfig={"PageSize": 3})
        for item in page["Items"]
    ]
    assert sorted(scanned) == [f"{n:03}" for n in range(40)]


def test_an_index_made_later_and_deleted(table, dynamodb):
    later = table(
        {"pk": "S"}, ["pk"], BillingMode="PROVISIONED",
        ProvisionedThroughput={"ReadCapacityUnits": 5, "WriteCapacityUnits": 5},
    )
    with later.batch_writer() as batch:
        for n in range(300):
            batch.put_item(Item={"pk": str(n), "owner": f"o{n % 3}"})

    def update(**action):
        return dynamodb.update_table(
            TableName=later.name, AttributeDefinitions=attributes(owner="S"), GlobalSecondaryIndexUpdates=[action])

    create = index("by-owner", ["owner"])
    code, message = refused(update, Create=create)
    missing = "ProvisionedThroughput must be specified for index: by-owner"
    assert (code, message) == ("ValidationException", f"One or more parameter values were invalid: {missing}")
    units = {"ProvisionedThroughput": {"ReadCapacityUnits": 2, "WriteCapacityUnits": 3}}
    described = update(Create={**create, **units})["TableDescription"]["GlobalSecondaryIndexes"][0]
    assert (described["IndexStatus"], described["ProvisionedThroughput"]["WriteCapacityUnits"]) == ("CREATING", 3)

    def state():
        later.reload()
        return {one["IndexName"]: one["IndexStatus"] for one in later.global_secondary_indexes or []}

    until(state, lambda is_: is_ == {"by-owner": "ACTIVE"}, 30)
    found = later.query(IndexName="by-owner", KeyConditionExpression=Key("owner").eq("o2"))
    assert found["Count"] == 100
    update(Update={"IndexName": "by-owner", "ProvisionedThroughput": {"ReadCapacityUnits": 4, "WriteCapacityUnits": 3}})
    update(Delete={"IndexName": "by-owner"})
    until(state, lambda is_: is_ == {}, 30)
    assert [one["AttributeName"] for one in later.attribute_definitions] == ["pk"]


def test_a_statement_reads_an_index(table, dynamodb):
    people = table({"pk": "S", "city": "S", "age": "N"}, ["pk"], GlobalSecondaryIndexes=[index("by-city", ["city", "age"])])
    for n in range(9):
        people.put_item(Item={"pk": str(n), "city": f"c{n % 3}", "age": n})
    statement = f'SELECT pk FROM "{people.name}"."by-city" WHERE city = ? AND age > 2 ORDER BY age DESC'

    def found():
        items = dynamodb.execute_statement(Statement=statement, Parameters=[{"S": "c1"}])["Items"]
        return [item["pk"]["S"] for item in items]

    # Another client than the one that wrote.
    until(found, lambda keys: keys == ["7", "4"])


@pytest.mark.slow
def test_counts_and_sizes_are_told(table):
    counted = table({"pk": "S", "kind": "S"}, ["pk"], GlobalSecondaryIndexes=[index("by-kind", ["kind"], "KEYS_ONLY")])
    for n in range(10):
        counted.put_item(Item={"pk": f"{n:02}", "text": "x" * 100, **({"kind": "k"} if n < 6 else {})})

    def told():
        counted.reload()
        only = counted.global_secondary_indexes[0]
        return only["ItemCount"], only["IndexSizeBytes"]

    # "pk", "kind" and their values.
    until(told, lambda is_: is_ == (6, 6 * 9), 60)
