"""Rehearsal mode's stale reads, partial batches, short pages and duplicates."""

import collections
import itertools
import time

import pytest
from own_region import wait_for
from rehearsal_lab import new_account
from subscribers import Subscriber, subscribe

pytestmark = pytest.mark.uses("dynamodb", "ec2", "s3", "sns", "ssm")

SOON = {"Delay": 0.1, "MaxAttempts": 1200}


def index_on(attribute):
    keys = [{"AttributeName": attribute, "KeyType": "HASH"}]
    return {"IndexName": f"by-{attribute}", "KeySchema": keys, "Projection": {"ProjectionType": "ALL"}}


def create_table(account):
    dynamodb = account.client("dynamodb")
    dynamodb.create_table(
        TableName="orders", BillingMode="PAY_PER_REQUEST", GlobalSecondaryIndexes=[index_on("sk")],
        KeySchema=[{"AttributeName": "pk", "KeyType": "HASH"}, {"AttributeName": "sk", "KeyType": "RANGE"}],
        AttributeDefinitions=[{"AttributeName": name, "AttributeType": "S"} for name in ("pk", "sk")])
    dynamodb.get_waiter("table_exists").wait(TableName="orders", WaiterConfig=SOON)
    return dynamodb


def key(partition, number):
    return {"pk": {"S": partition}, "sk": {"S": f"{partition}-{number:03}"}}


def puts(partition, count):
    return {"orders": [{"PutRequest": {"Item": key(partition, number)}} for number in range(count)]}


def equals(attribute, value):
    return {"TableName": "orders", "KeyConditionExpression": f"{attribute} = :v", "ExpressionAttributeValues": {":v": value}}


@pytest.fixture(scope="module")
def account(rehearsal_module_account):
    create_table(rehearsal_module_account)
    return rehearsal_module_account


@pytest.fixture(params=["data nodes", "control nodes"])
def door(request):
    return request.param


@pytest.fixture
def dynamodb(account, door):
    return account.client("dynamodb", endpoint_url=account.region.endpoint if door == "control nodes" else None)


def test_eventually_consistent_reads_and_indexes_lag_and_nothing_else_does(account, dynamodb, door):
    numbers = itertools.count()
    reads = {
        "table": lambda item: "Item" in dynamodb.get_item(TableName="orders", Key=item),
        "index": lambda item: dynamodb.query(IndexName="by-sk", **equals("sk", item["sk"]))["Count"] == 1,
    }

    def seconds_until_visible(read):
        item = key(f"lag at {door}", next(numbers))
        started = time.monotonic()
        dynamodb.put_item(TableName="orders", Item=item)
        is_stale = not read(item)
        assert "Item" in dynamodb.get_item(TableName="orders", Key=item, ConsistentRead=True)
        transaction = dynamodb.transact_get_items(TransactItems=[{"Get": {"TableName": "orders", "Key": item}}])
        assert "Item" in transaction["Responses"][0]
        with pytest.raises(dynamodb.exceptions.ConditionalCheckFailedException):
            dynamodb.put_item(TableName="orders", Item=item, ConditionExpression="attribute_not_exists(pk)")
        wait_for("the write to become visible", lambda: read(item))
        return time.monotonic() - started if is_stale else 0

    with account.rehearsal("dynamodb-reads", seed=7) as mode:
        [lag] = wait_for("the lag on the timeline", lambda: mode.delays("dynamodb-reads"))
        assert lag.resource == "tables" and 0.2 <= lag.seconds <= 0.8
        for name, read in reads.items():
            wait_for(f"the {name} to lag", lambda read=read: seconds_until_visible(read) >= lag.seconds)
    for name, read in reads.items():
        wait_for(f"the {name} to stop lagging", lambda read=read: seconds_until_visible(read) == 0)


@pytest.mark.long
def test_a_new_index_is_built_under_steady_writes_and_split_partitions_lag(rehearsal_account):
    dynamodb = create_table(rehearsal_account)
    numbers = itertools.count()

    def write():
        item = key("steady", next(numbers))
        dynamodb.put_item(TableName="orders", Item=item | {"state": {"S": "new"}})
        return item

    def statuses():
        write()
        return [index["IndexStatus"] for index in dynamodb.describe_table(TableName="orders")["Table"]["GlobalSecondaryIndexes"]]

    def count(index):
        return sum(dynamodb.get_paginator("scan").paginate(TableName="orders", IndexName=index).search("Count"))

    with rehearsal_account.rehearsal("dynamodb-reads", scale=2):
        first = write()
        dynamodb.update_table(TableName="orders", GlobalSecondaryIndexUpdates=[{"Create": index_on("state")}],
                              AttributeDefinitions=[{"AttributeName": "state", "AttributeType": "S"}])
        wait_for("the new index", lambda: statuses() == ["ACTIVE", "ACTIVE"])
        wait_for("the first item", lambda: "Item" in dynamodb.get_item(TableName="orders", Key=first))
        rehearsal_account.faults.split("orders").end()
        assert "Item" in dynamodb.get_item(TableName="orders", Key=first)
        wait_for("a stale read after the split", lambda: "Item" not in dynamodb.get_item(TableName="orders", Key=write()))
        written = next(numbers)
        wait_for("both indexes to catch up", lambda: count("by-sk") == count("by-state") == written)


def test_batches_leave_some_items_undone(account, dynamodb, door):
    partition = f"batch at {door}"
    keys = [key(partition, number) for number in range(25)]

    def stored():
        return dynamodb.query(ConsistentRead=True, **equals("pk", {"S": partition}))["Items"]

    with account.rehearsal("partial-batches"):
        left = dynamodb.batch_write_item(RequestItems=puts(partition, 25))["UnprocessedItems"]
        undone = [write["PutRequest"]["Item"] for write in left["orders"]]
        assert 1 <= len(undone) <= 6 and stored() == [item for item in keys if item not in undone]
        for _ in range(2):
            left = left and dynamodb.batch_write_item(RequestItems=left)["UnprocessedItems"]
        assert left == {} and stored() == keys

        response = dynamodb.batch_get_item(RequestItems={"orders": {"Keys": keys, "ConsistentRead": True}})
        unread = response["UnprocessedKeys"]["orders"]
        assert unread["ConsistentRead"] and 1 <= len(unread["Keys"]) <= 6
        assert sorted(unread["Keys"] + response["Responses"]["orders"], key=lambda item: item["sk"]["S"]) == keys
    assert dynamodb.batch_write_item(RequestItems=puts(partition, 25))["UnprocessedItems"] == {}


def test_queries_and_scans_have_a_short_first_page(account, dynamodb, door):
    partition = {"S": f"pages at {door}"}
    dynamodb.batch_write_item(RequestItems=puts(partition["S"], 25))

    def pages(operation, **members):
        return [page["Items"] for page in dynamodb.get_paginator(operation).paginate(ConsistentRead=True, **members)]

    listings = [lambda: pages("query", **equals("pk", partition)), lambda: pages("scan", TableName="orders")]
    complete = [listing() for listing in listings]
    with account.rehearsal("pages"):
        for listing, [items] in zip(listings, complete, strict=True):
            first, rest = listing()
            assert 3 <= len(first) <= 10 and first + rest == items
        assert dynamodb.query(Limit=1, ConsistentRead=True, **equals("pk", partition))["Count"] == 1


def test_listings_have_short_and_empty_pages_and_stay_complete(rehearsal_account):
    s3, iam, ssm, secrets, ec2, kms = map(rehearsal_account.client, ["s3", "iam", "ssm", "secretsmanager", "ec2", "kms"])
    bucket = f"pages-{rehearsal_account.id}"
    s3.create_bucket(Bucket=bucket)
    vpc = ec2.describe_vpcs()["Vpcs"][0]["VpcId"]
    key_id = kms.create_key()["KeyMetadata"]["KeyId"]
    for name in "abcdef":
        s3.put_object(Bucket=bucket, Key=name)
        iam.create_user(UserName=name)
        ssm.put_parameter(Name=f"/shop/{name}", Value=name, Type="String")
        secrets.create_secret(Name=name)
        ec2.create_security_group(GroupName=name, Description=name, VpcId=vpc)
        kms.create_alias(AliasName=f"alias/{name}", TargetKeyId=key_id)
    short = [
        (s3, "list_objects", "Contents", {"Bucket": bucket}),
        (s3, "list_objects_v2", "Contents", {"Bucket": bucket}),
        (s3, "list_object_versions", "Versions", {"Bucket": bucket}),
        (iam, "list_users", "Users", {}),
        (kms, "list_aliases", "Aliases", {}),
    ]
    also_empty = [
        (ssm, "get_parameters_by_path", "Parameters", {"Path": "/shop"}),
        (ssm, "describe_parameters", "Parameters", {}),
        (secrets, "list_secrets", "SecretList", {}),
        (ec2, "describe_security_groups", "SecurityGroups", {"MaxResults": 1000}),
    ]

    def pages(client, operation, member, request):
        return [page.get(member, []) for page in client.get_paginator(operation).paginate(**request)]

    complete = [pages(*listing) for listing in short + also_empty]
    with rehearsal_account.rehearsal("pages", seed=7):
        for listing, [items] in zip(short + also_empty, complete, strict=True):
            cut = pages(*listing)
            assert 2 <= len(cut) <= 4 and list(itertools.chain(*cut)) == items, listing[1]
        for listing in also_empty:
            wait_for(f"an empty page of {listing[1]}", lambda listing=listing: [] in pages(*listing))
        assert s3.list_objects_v2(Bucket=bucket, MaxKeys=50)["MaxKeys"] == 50
        assert "NextToken" not in ec2.describe_security_groups()
        for _ in range(10):
            assert len(secrets.list_secrets(Filters=[{"Key": "name", "Values": ["a"]}])["SecretList"]) == 1
        empty = wait_for("an empty first page", lambda: [page for page in [secrets.list_secrets()] if not page["SecretList"]])[0]
    assert len(secrets.list_secrets(NextToken=empty["NextToken"])["SecretList"]) == 6


def test_another_account_notices_nothing(account, rehearsal_region):
    dynamodb = account.client("dynamodb")
    with new_account(rehearsal_region) as other, other.rehearsal():
        assert dynamodb.batch_write_item(RequestItems=puts("spared", 25))["UnprocessedItems"] == {}
        assert dynamodb.query(ConsistentRead=True, **equals("pk", {"S": "spared"}))["Count"] == 25


def test_a_standard_topic_repeats_and_reorders_messages(rehearsal_account):
    sns = rehearsal_account.client("sns")
    subscriber = Subscriber()
    topic = sns.create_topic(Name="orders")["TopicArn"]
    with subscriber.server, rehearsal_account.rehearsal("duplicates", seed=7):
        subscribe(sns, topic, subscriber, "/")
        published = []
        for batch in range(4):
            entries = [{"Id": str(number), "Message": str(number)} for number in range(10 * batch, 10 * batch + 10)]
            response = sns.publish_batch(TopicArn=topic, PublishBatchRequestEntries=entries)
            published += [one["MessageId"] for one in response["Successful"]]

        def counts():
            return collections.Counter(message["MessageId"] for message in subscriber.messages("/"))

        wait_for("every message, and a duplicate", lambda: counts().keys() == set(published) and 2 in counts().values())
        assert 1 in counts().values()
        # Even the messages of different calls overtake each other.
        batches = [published.index(message) // 10 for message in counts()]
        assert batches != sorted(batches)
        assert len({(one["MessageId"], one["Message"]) for one in subscriber.messages("/")}) == 40
        subscriber.server.shutdown()
