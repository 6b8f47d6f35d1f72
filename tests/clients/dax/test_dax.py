"""DAX with its official client for Python, beside the plain client of DynamoDB: the same code gets the same answers."""

import decimal
import json
import os
import pathlib
import re
import subprocess
import sys
import time

import pytest
from amazondax import AmazonDaxClient
from botocore.config import Config
from botocore.exceptions import ClientError
from calls import chaos, make_table, outcome
from identities import ONCE, Person, allow, name, policy
from own_region import wait_for

pytestmark = pytest.mark.uses("dynamodb", "elasticache")

TRUST = {"Version": "2012-10-17", "Statement": {
    "Effect": "Allow", "Principal": {"Service": "dax.amazonaws.com"}, "Action": "sts:AssumeRole"}}


@pytest.fixture(scope="module")
def dax(session):
    return session.client("dax", config=ONCE)


@pytest.fixture(scope="module")
def role(iam):
    role = name("dax")
    arn = iam.create_role(RoleName=role, AssumeRolePolicyDocument=json.dumps(TRUST))["Role"]["Arn"]
    iam.put_role_policy(RoleName=role, PolicyName="tables", PolicyDocument=policy(allow("dynamodb:*", "*")))
    yield arn
    iam.delete_role_policy(RoleName=role, PolicyName="tables")
    iam.delete_role(RoleName=role)


def described(dax, cluster):
    return dax.describe_clusters(ClusterNames=[cluster])["Clusters"][0]


@pytest.fixture(scope="module")
def cluster(dax, role):
    cluster = name("c")
    dax.create_cluster(ClusterName=cluster, NodeType="dax.r5.large", ReplicationFactor=3, IamRoleArn=role)
    wait_for("its nodes", lambda: described(dax, cluster)["ActiveNodes"] == 3)
    yield cluster
    dax.delete_cluster(ClusterName=cluster)
    assert outcome(dax.describe_clusters, ClusterNames=[cluster]) == "ClusterNotFoundFault"


def client_of(session, dax, cluster, **more):
    url = described(dax, cluster)["ClusterDiscoveryEndpoint"]["URL"]
    return AmazonDaxClient(session, region_name=session.region_name, endpoint_url=url, **more)


@pytest.fixture(scope="module")
def through(session, dax, cluster):
    with client_of(session, dax, cluster) as client:
        yield client


@pytest.fixture(params=["dynamodb", "dax"])
def db(request, dynamodb):
    return dynamodb if request.param == "dynamodb" else request.getfixturevalue("through")


@pytest.fixture(scope="module")
def table(dynamodb):
    table = make_table(dynamodb, range_type="N", GlobalSecondaryIndexes=[{
        "IndexName": "by-kind", "KeySchema": [{"AttributeName": "kind", "KeyType": "HASH"}],
        "Projection": {"ProjectionType": "ALL"}}], attributes=[{"AttributeName": "kind", "AttributeType": "S"}])
    yield table
    dynamodb.delete_table(TableName=table)


def put(db, table, pk, sk, **more):
    db.put_item(TableName=table, Item={"pk": {"S": pk}, "sk": {"N": str(sk)}, **more})


@pytest.mark.smoke
def test_items_of_all_types_come_back(db, table, key):
    item = {
        "pk": {"S": key}, "sk": {"N": "-1.5"}, "text": {"S": "ä\n\"'"}, "number": {"N": "12345678901234567890.123456789"},
        "small": {"N": "1E-100"}, "bytes": {"B": b"\x00\xff"}, "yes": {"BOOL": True}, "nothing": {"NULL": True},
        "list": {"L": [{"N": "1"}, {"M": {"deep": {"S": ""}}}]}, "words": {"SS": ["a", "b"]}, "numbers": {"NS": ["1", "2.5"]},
        "blobs": {"BS": [b"1", b"2"]}, "a.name with [signs]#:": {"S": "x"}}
    db.put_item(TableName=table, Item=item)
    found = db.get_item(TableName=table, Key={"pk": {"S": key}, "sk": {"N": "-1.5"}}, ConsistentRead=True)["Item"]
    for sets in ("words", "numbers", "blobs"):
        kind = next(iter(item[sets]))
        assert sorted(found[sets][kind]) == sorted(item[sets][kind])
        found[sets] = item[sets]
    assert decimal.Decimal(found["small"]["N"]) == decimal.Decimal("1E-100")
    found["small"] = item["small"]
    assert found == item
    assert "Item" not in db.get_item(TableName=table, Key={"pk": {"S": key}, "sk": {"N": "9"}})


def test_updates_conditions_and_deletions(db, table, key):
    item = {"pk": {"S": key}, "sk": {"N": "1"}}
    put(db, table, key, 1, count={"N": "1"}, tags={"L": [{"S": "a"}]})
    changed = db.update_item(
        TableName=table, Key=item, UpdateExpression="SET #c = #c + :one, tags = list_append(tags, :more) REMOVE gone",
        ConditionExpression="attribute_exists(pk) AND #c BETWEEN :zero AND :ten", ExpressionAttributeNames={"#c": "count"},
        ExpressionAttributeValues={":one": {"N": "1"}, ":zero": {"N": "0"}, ":ten": {"N": "10"}, ":more": {"L": [{"S": "b"}]}},
        ReturnValues="ALL_NEW")["Attributes"]
    assert (changed["count"], changed["tags"]) == ({"N": "2"}, {"L": [{"S": "a"}, {"S": "b"}]})
    with pytest.raises(ClientError) as refused:
        db.put_item(TableName=table, Item=item, ConditionExpression="attribute_not_exists(pk)")
    assert refused.value.response["Error"]["Code"] == "ConditionalCheckFailedException"
    assert db.delete_item(TableName=table, Key=item, ReturnValues="ALL_OLD")["Attributes"] == changed
    assert "Item" not in db.get_item(TableName=table, Key=item)


def test_queries_and_scans_page_and_filter(db, table, key):
    for n in range(5):
        put(db, table, key, n, kind={"S": key}, even={"BOOL": n % 2 == 0})
    request = {"TableName": table, "KeyConditionExpression": "pk = :key AND sk >= :from",
               "ExpressionAttributeValues": {":key": {"S": key}, ":from": {"N": "1"}}, "Limit": 3, "ScanIndexForward": False,
               "ConsistentRead": True}
    first = db.query(**request)
    assert [item["sk"]["N"] for item in first["Items"]] == ["4", "3", "2"]
    rest = db.query(**request, ExclusiveStartKey=first["LastEvaluatedKey"])
    assert [item["sk"]["N"] for item in rest["Items"]] == ["1"] and rest["Count"] == 1

    # The same from the query cache. A replica may lag, and DAX keeps its page: each attempt is another query.
    bounds = (f"0.{n}1" for n in range(1_000))

    def pages():
        values = {":key": {"S": key}, ":from": {"N": next(bounds)}}
        cached = {**request, "ConsistentRead": False, "ExpressionAttributeValues": values}
        starts = [{}, {"ExclusiveStartKey": first["LastEvaluatedKey"]}] * 4
        return [db.query(**cached, **start)["Items"] for start in starts] == [first["Items"], rest["Items"]] * 4

    wait_for("the same pages", pages)
    by_kind = {"TableName": table, "IndexName": "by-kind", "KeyConditionExpression": "kind = :key",
               "ExpressionAttributeValues": {":key": {"S": key}, ":yes": {"BOOL": True}}, "FilterExpression": "even = :yes",
               "ProjectionExpression": "sk"}

    # Another page each time: those that DAX has stay for minutes.
    limits = iter(range(1_000, 2_000))

    def evens():
        found = db.query(**{**by_kind, "Limit": next(limits)})["Items"]
        return sorted(item["sk"]["N"] for item in found) == ["0", "2", "4"] and all(set(item) == {"sk"} for item in found)

    wait_for("the index has them", evens)
    scanned = db.scan(
        TableName=table, FilterExpression="begins_with(pk, :key)", ExpressionAttributeValues={":key": {"S": key}}, Select="COUNT",
        ConsistentRead=True)
    assert scanned["Count"] == 5 and "Items" not in scanned


def test_batches_and_transactions(db, table, key):
    keys = [{"pk": {"S": key}, "sk": {"N": str(n)}} for n in range(3)]
    written = db.batch_write_item(RequestItems={table: [{"PutRequest": {"Item": {**one, "v": {"N": "1"}}}} for one in keys]})
    assert written["UnprocessedItems"] == {}
    found = db.batch_get_item(RequestItems={table: {"Keys": keys, "ConsistentRead": True}})["Responses"][table]
    assert sorted(item["sk"]["N"] for item in found) == ["0", "1", "2"]
    db.transact_write_items(TransactItems=[
        {"Update": {"TableName": table, "Key": keys[0], "UpdateExpression": "SET v = :two",
                    "ExpressionAttributeValues": {":two": {"N": "2"}}}},
        {"Delete": {"TableName": table, "Key": keys[1]}},
        {"ConditionCheck": {"TableName": table, "Key": keys[2], "ConditionExpression": "attribute_exists(v)"}}])
    read = db.transact_get_items(TransactItems=[{"Get": {"TableName": table, "Key": one}} for one in keys])["Responses"]
    assert [one.get("Item", {}).get("v") for one in read] == [{"N": "2"}, None, {"N": "1"}]
    with pytest.raises(ClientError) as refused:
        db.transact_write_items(TransactItems=[
            {"Put": {"TableName": table, "Item": keys[1]}},
            {"ConditionCheck": {"TableName": table, "Key": keys[2], "ConditionExpression": "attribute_not_exists(v)"}}])
    assert refused.value.response["Error"]["Code"] == "TransactionCanceledException"
    # DAX's client has them elsewhere: code, message and item of each, one after another.
    told = refused.value.response.get("CancellationReasons")
    codes = [reason["Code"] for reason in told] if told else refused.value.cancellation_reasons[::3]
    assert codes == ["None", "ConditionalCheckFailed"]


def test_errors_are_dynamodbs(db, table):
    def code(call, **arguments):
        with pytest.raises(ClientError) as refused:
            call(**arguments)
        return refused.value.response["Error"]["Code"]

    assert code(db.get_item, TableName="no-such-table", Key={"pk": {"S": "a"}}) == "ResourceNotFoundException"
    assert code(db.query, TableName=table, KeyConditionExpression="pk = :a AND sk = :b AND sk = :b",
                ExpressionAttributeValues={":a": {"S": "a"}, ":b": {"N": "1"}}) == "ValidationException"


@pytest.mark.smoke("dax")
def test_items_are_answered_from_memory_until_they_are_written(dynamodb, through, table, key):
    item = {"pk": {"S": key}, "sk": {"N": "1"}}

    def value(**more):
        return through.get_item(TableName=table, Key=item, **more)["Item"]["v"]["N"]

    put(through, table, key, 1, v={"N": "1"})
    # Each node has it then.
    assert {value() for _ in range(60)} == {"1"}
    # Around DAX: its nodes hear of that in a moment, and not when the item's five minutes are over.
    put(dynamodb, table, key, 1, v={"N": "2"})
    assert value(ConsistentRead=True) == "2"
    wait_for("all nodes have heard of it", lambda: {value() for _ in range(60)} == {"2"})
    through.update_item(TableName=table, Key=item, UpdateExpression="SET v = :v", ExpressionAttributeValues={":v": {"N": "3"}})
    assert {value() for _ in range(20)} == {"3"}
    dynamodb.transact_write_items(TransactItems=[{"Delete": {"TableName": table, "Key": item}}])
    wait_for("they know that it is gone", lambda: "Item" not in through.get_item(TableName=table, Key=item))


def test_the_program_of_the_manual_works_with_either_endpoint(dynamodb, dax, cluster):
    page = (pathlib.Path(__file__).parents[3] / "docs/guides/caching.md").read_text()
    program = next(block for block in re.findall(r"```python\n(.*?)```", page, re.DOTALL) if "amazondax" in block)
    dynamodb.create_table(
        TableName="cities", BillingMode="PAY_PER_REQUEST", KeySchema=[{"AttributeName": "name", "KeyType": "HASH"}],
        AttributeDefinitions=[{"AttributeName": "name", "AttributeType": "S"}])
    try:
        dynamodb.get_waiter("table_exists").wait(TableName="cities", WaiterConfig={"Delay": 0.1, "MaxAttempts": 300})
        dynamodb.put_item(TableName="cities", Item={"name": {"S": "Lisbon"}, "country": {"S": "PT"}})
        for url in (dynamodb.meta.endpoint_url, described(dax, cluster)["ClusterDiscoveryEndpoint"]["URL"]):
            done = subprocess.run(
                [sys.executable, "-c", program, "Lisbon"], env={**os.environ, "CITIES": url},
                capture_output=True, text=True, timeout=60, check=False)
            assert (done.returncode, done.stdout) == (0, "PT\n"), done.stderr
    finally:
        dynamodb.delete_table(TableName="cities")


def test_clients_go_on_without_a_node(session, dax, cluster, table, key):
    with client_of(session, dax, cluster, config=Config(retries={"max_attempts": 5})) as client:
        put(client, table, key, 1, v={"N": "1"})
        chaos("kill", "dax-node-b1")
        try:
            # The client doesn't repeat what it can't connect for: it leaves the node after some failures.
            row, end = 0, time.monotonic() + 20
            while row < 50:
                assert time.monotonic() < end
                try:
                    found = client.get_item(TableName=table, Key={"pk": {"S": key}, "sk": {"N": "1"}})
                    assert found["Item"]["v"] == {"N": "1"}
                    row += 1
                except OSError:
                    row = 0
            with client_of(session, dax, cluster) as new:
                put(new, table, key, 2)
        finally:
            chaos("start", "dax-node-b1")
    wait_for("the node is back", lambda: described(dax, cluster)["ActiveNodes"] == 3)


def test_a_node_that_missed_a_write_forgets_what_it_has(session, dax, cluster, table, key):
    def client():
        return client_of(session, dax, cluster, config=Config(retries={"max_attempts": 5}))

    def values(client):
        request = {"TableName": table, "Key": {"pk": {"S": key}, "sk": {"N": "1"}}}
        return {client.get_item(**request)["Item"]["v"]["N"] for _ in range(40)}

    with client() as first:
        put(first, table, key, 1, v={"N": "1"})
        assert values(first) == {"1"}
    chaos("pause", "dax-node-b1")
    try:
        wait_for("it isn't used", lambda: described(dax, cluster)["ActiveNodes"] == 2)
        with client() as second:
            put(second, table, key, 1, v={"N": "2"})
    finally:
        chaos("resume", "dax-node-b1")
    wait_for("the node is back", lambda: described(dax, cluster)["ActiveNodes"] == 3)

    def is_forgotten():
        with client() as third:
            return values(third) == {"2"}

    wait_for("no node has the item as it was", is_forgotten)


def test_policies_decide_what_clients_may_do(session, iam, dax, cluster, table, key):
    arn = described(dax, cluster)["ClusterArn"]
    person = Person(iam, session)
    put(session.client("dynamodb"), table, key, 1)
    request = {"TableName": table, "Key": {"pk": {"S": key}, "sk": {"N": "1"}}}
    try:
        iam.put_user_policy(UserName=person.name, PolicyName="reads", PolicyDocument=policy(allow("dax:GetItem", arn)))

        def reads():
            with client_of(person.own_session(), dax, cluster) as client:
                return outcome(client.get_item, **request) == "OK" and client.get_item(**request)

        assert wait_for("the policy holds", reads)["Item"]["pk"] == {"S": key}
        with client_of(person.own_session(), dax, cluster) as client, pytest.raises(ClientError) as refused:
            client.delete_item(**request)
        assert refused.value.response["Error"]["Code"] == "AccessDeniedException"
    finally:
        person.remove()


def test_a_cluster_grows_shrinks_and_has_tags(dax, role):
    small = name("s")
    assert outcome(dax.create_cluster, ClusterName="a--b", NodeType="dax.r5.large", ReplicationFactor=1, IamRoleArn=role) == \
        "InvalidParameterValueException"
    dax.create_cluster(
        ClusterName=small, NodeType="dax.r5.large", ReplicationFactor=1, IamRoleArn=role, Tags=[{"Key": "a", "Value": "1"}])
    try:
        dax.increase_replication_factor(ClusterName=small, NewReplicationFactor=2)
        wait_for("two nodes", lambda: described(dax, small)["ActiveNodes"] == 2)
        nodes = described(dax, small)["Nodes"]
        assert len({node["AvailabilityZone"] for node in nodes}) == 2
        dax.decrease_replication_factor(ClusterName=small, NewReplicationFactor=1, NodeIdsToRemove=[nodes[0]["NodeId"]])
        assert [node["Endpoint"] for node in described(dax, small)["Nodes"]] == [nodes[1]["Endpoint"]]
        assert outcome(dax.increase_replication_factor, ClusterName=small, NewReplicationFactor=9) == \
            "InsufficientClusterCapacityFault"
        arn = described(dax, small)["ClusterArn"]
        dax.tag_resource(ResourceName=arn, Tags=[{"Key": "b", "Value": "2"}])
        dax.untag_resource(ResourceName=arn, TagKeys=["a"])
        assert dax.list_tags(ResourceName=arn)["Tags"] == [{"Key": "b", "Value": "2"}]
    finally:
        dax.delete_cluster(ClusterName=small)
