import time

from story.checks import require, wait_for
from story.context import DATABASE, Chapter, Story
from story.output import passed

LARGER_CLASS = "db.m5.large"


def max_connections(story: Story) -> int:
    return int(story.query("SHOW max_connections")[0][0])


def run(story: Story) -> None:
    story.region.wait_until_healthy()
    before, connections_before, started = story.describe_database(), max_connections(story), time.monotonic()
    story.client("rds").modify_db_instance(DBInstanceIdentifier=DATABASE, DBInstanceClass=LARGER_CLASS, ApplyImmediately=True)
    after = wait_for(
        "the new class",
        story.describe_database,
        lambda database: (database["DBInstanceClass"], database["DBInstanceStatus"]) == (LARGER_CLASS, "available"),
    )
    story.customers.sample(5, "order")
    connections = max_connections(story)
    require(connections > connections_before, f"The server still allows only {connections} connections.")
    passed(
        f"The database went from {before['DBInstanceClass']} to {LARGER_CLASS}, and from {connections_before} to "
        f"{connections} connections."
    )
    require(after["AvailabilityZone"] != before["AvailabilityZone"], "The primary restarted in place instead of failing over.")
    pause_s = story.customers.since(started).only("order").longest_pause_s()
    passed(f"The primary moved from {before['AvailabilityZone']} to {after['AvailabilityZone']}.")
    passed(f"Orders paused for {pause_s:.1f} s, and all {story.check_orders():,} acknowledged ones are there.")


CHAPTER = Chapter(
    "scale-up",
    "Scaling up",
    "Before the next sale, the database gets a larger class. RDS changes the standby first, and then fails over to it.",
    run,
    needs=("shop",),
    causes_errors=True,
)
