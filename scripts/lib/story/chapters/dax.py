import statistics
import time
from typing import Any

from amazondax import AmazonDaxClient

from story.checks import require, wait_for
from story.context import TABLE, Chapter, Story
from story.output import milliseconds, passed
from story.region import ZONES

CLUSTER = "carts"
KEY = {"id": {"S": "ann"}}
QUERY = {"TableName": TABLE, "KeyConditionExpression": "id = :id", "ExpressionAttributeValues": {":id": KEY["id"]}}
READS = 100


def cart(product: int) -> dict[str, Any]:
    return KEY | {"content": {"S": f'{{"product": {product}}}'}}


def read_time_s(client: Any) -> float:
    started = time.monotonic()
    client.get_item(TableName=TABLE, Key=KEY)
    return time.monotonic() - started


def check_caching(dax: Any, dynamodb: Any) -> None:
    dax.put_item(TableName=TABLE, Item=cart(1))
    stored = dynamodb.get_item(TableName=TABLE, Key=KEY, ConsistentRead=True).get("Item")
    require(stored == cart(1), f"After a write through DAX, the table has {stored}.")
    passed("A write through the official DAX client reached the table.")

    times = [(read_time_s(dax), read_time_s(dynamodb)) for _ in range(READS)]
    cached_s, direct_s = (statistics.median(column) for column in zip(*times, strict=True))
    passed(f"GetItem takes {milliseconds(cached_s)} from DAX, and {milliseconds(direct_s)} from DynamoDB.")

    # A node would cache a stale result of the query.
    wait_for("every replica to have the item", lambda: all(dynamodb.query(**QUERY)["Items"] for _ in range(READS)))
    # Each node has its own cache, and the client chooses a node for each request.
    for _ in range(READS):
        dax.query(**QUERY)
    dax.put_item(TableName=TABLE, Item=cart(2))
    wait_for("the new item", lambda: dax.get_item(TableName=TABLE, Key=KEY).get("Item"), lambda item: item == cart(2), 60)
    items = dax.query(**QUERY)["Items"]
    require(items == [cart(1)], f"The query wasn't served from the cache. It returned {items}.")
    passed("As at AWS, a write updates the item cache, but a cached Query keeps its result until it expires.")


def run(story: Story) -> None:
    clusters, outputs = story.client("dax"), story.outputs
    clusters.create_cluster(
        ClusterName=CLUSTER,
        NodeType="dax.r5.large",
        ReplicationFactor=len(ZONES),
        IamRoleArn=outputs["DaxRole"],
        SubnetGroupName=outputs["DaxSubnets"],
        SecurityGroupIds=[outputs["DataGroup"]],
    )
    before = story.customers.sample(20, "read cart")
    cluster = wait_for(
        "the DAX cluster",
        lambda: clusters.describe_clusters(ClusterNames=[CLUSTER])["Clusters"][0],
        lambda cluster: cluster["Status"] == "available" and cluster["ActiveNodes"] == len(ZONES),
    )
    url = cluster["ClusterDiscoveryEndpoint"]["URL"]
    story.add_backends(dax=url)
    with AmazonDaxClient(story.ann.session, endpoint_url=url) as dax:
        check_caching(dax, story.client("dynamodb"))

    story.customers.wait_for_sources({"DAX"}, "read cart", "save cart")
    after = story.customers.sample(20, "read cart")
    passed(f"The shop uses DAX too. A cart's page takes {after.latency(0.5)}; before, it took {before.latency(0.5)}.")


CHAPTER = Chapter(
    "dax",
    "DAX in front of DynamoDB",
    "Carts are read again and again. A DAX cluster with a node in each zone caches them, and the shop changes only its client.",
    run,
    needs=("shop",),
)
