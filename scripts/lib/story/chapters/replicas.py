import functools

import psycopg

from story.checks import CheckFailed, wait_for
from story.context import DATABASE, Chapter, Story
from story.output import passed
from story.region import ZONES


def missing_orders(story: Story, replica: str, orders: set[str]) -> int:
    return len(orders - {order for (order,) in story.query("SELECT id FROM orders", replica)})


def require_read_only(story: Story, replica: str) -> None:
    try:
        story.query("DELETE FROM orders WHERE false RETURNING id", replica)
    except psycopg.errors.ReadOnlySqlTransaction:
        return
    raise CheckFailed(f"The replica {replica} accepted a write.")


def run(story: Story) -> None:
    primary_zone = story.describe_database()["AvailabilityZone"]
    replicas = {f"{DATABASE}-read-{zone[-1]}": zone for zone in ZONES if zone[-1] != primary_zone[-1]}
    for replica, zone in replicas.items():
        story.client("rds").create_db_instance_read_replica(
            DBInstanceIdentifier=replica,
            SourceDBInstanceIdentifier=DATABASE,
            AvailabilityZone=zone,
            VpcSecurityGroupIds=[story.outputs["DataGroup"]],
        )
    for replica in replicas:
        story.wait_for_database(replica)
    orders = story.customers.acknowledged("order")
    for replica in replicas:
        missing = functools.partial(missing_orders, story, replica, orders)
        wait_for(f"{replica} to have every order", missing, lambda count: count == 0)
        require_read_only(story, replica)
    passed(f"{' and '.join(replicas)} have all {len(orders):,} orders so far, and refuse writes.")

    endpoints = {replica: story.describe_database(replica)["Endpoint"] for replica in replicas}
    story.add_backends(replicas={replica: f"{at['Address']}:{at['Port']}" for replica, at in endpoints.items()})
    story.customers.wait_for_sources(set(replicas), "product", "bestsellers")
    passed("The shop now reads products and bestsellers from both. The primary only takes orders.")


CHAPTER = Chapter(
    "replicas",
    "Scaling out with read replicas",
    "Most queries only read. Two read replicas in the other zones take them off the primary.",
    run,
    needs=("shop",),
)
