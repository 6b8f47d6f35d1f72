import redis

from story.checks import require, wait_for
from story.context import Chapter, Story
from story.output import passed
from story.region import ZONES

GROUP = "pages"


def run(story: Story) -> None:
    elasticache, customers = story.client("elasticache"), story.customers
    elasticache.create_replication_group(
        ReplicationGroupId=GROUP,
        ReplicationGroupDescription="Results of the shop's queries",
        Engine="redis",
        CacheNodeType="cache.t3.micro",
        NumCacheClusters=len(ZONES),
        AutomaticFailoverEnabled=True,
        MultiAZEnabled=True,
        CacheSubnetGroupName=story.outputs["CacheSubnets"],
        SecurityGroupIds=[story.outputs["DataGroup"]],
    )
    before = customers.sample(6, "bestsellers")
    group = wait_for(
        "the cache",
        lambda: elasticache.describe_replication_groups(ReplicationGroupId=GROUP)["ReplicationGroups"][0],
        lambda group: group["Status"] == "available",
    )
    endpoint = group["NodeGroups"][0]["PrimaryEndpoint"]
    url = f"redis://{endpoint['Address']}:{endpoint['Port']}"
    with redis.Redis.from_url(url) as cache:
        wait_for("two Redis replicas", lambda: cache.execute_command("INFO")["connected_slaves"], lambda count: count == 2)
        passed("Redis runs with a primary and two replicas.")

        story.add_backends(cache=url)
        customers.wait_for_sources({"the cache"}, "product", "bestsellers")
        after = customers.sample(6, "bestsellers")
        statistics = cache.execute_command("INFO")
    hits, misses = statistics["keyspace_hits"], statistics["keyspace_misses"]
    require(hits > misses, f"Redis counted {hits} hits and {misses} misses.")
    passed(f"Products and bestsellers come from the cache: Redis counted {hits} hits and {misses} misses.")
    passed(f"The bestsellers take {after.latency(0.5)} instead of {before.latency(0.5)}.")


CHAPTER = Chapter(
    "cache",
    "A cache in front of the database",
    "The cheapest query is the one that isn't sent. The shop keeps its results in ElastiCache for five minutes.",
    run,
    needs=("shop",),
)
