import time

from story.chapters.shop import wait_for_all_instances
from story.checks import require, wait_for
from story.context import Chapter, Story
from story.output import duration, note, passed

# The zone stays down for this many product pages, which is about ten seconds: long enough to see it on the map.
PAGES_WITHOUT_ZONE = 120


def run(story: Story) -> None:
    region, customers = story.region, story.customers
    # Their instances may be in the zone.
    for chapter in story.preparations:
        story.wait_for_preparation(chapter)
    region.wait_until_healthy()
    before = story.describe_database()
    zone, standby = before["AvailabilityZone"], before["SecondaryAvailabilityZone"]

    started = time.monotonic()
    region.run("chaos", "kill", zone)
    down = [host["name"] for host in region.hosts() if not host["up"]]
    require(down, f"No host of {zone} is down.")
    note(f"Killed {zone}: {', '.join(down)}.")
    wait_for("the standby's promotion", lambda: story.describe_database()["AvailabilityZone"], standby.__eq__)
    customers.sample(5, "order")
    customers.wait_until_healthy()
    outage = customers.since(started)
    passed(f"RDS promoted the standby in {standby}.")
    passed(
        f"Orders paused for {outage.only('order').longest_pause_s():.1f} s, carts for "
        f"{outage.only('save cart').longest_pause_s():.1f} s, and product pages for "
        f"{outage.only('product').longest_pause_s():.1f} s."
    )
    pages = customers.sample(PAGES_WITHOUT_ZONE, "product")
    passed(f"Two zones carry the shop: {customers.since(pages.start).rate():.0f} requests a second.")
    passed(f"Nothing acknowledged is lost: all {story.check_orders():,} orders and {story.check_carts():,} carts are there.")

    started = time.monotonic()
    region.run("up")
    region.wait_until_healthy()
    database = wait_for("a new standby", story.describe_database, lambda database: database.get("SecondaryAvailabilityZone"))
    wait_for_all_instances(customers)
    passed(
        f"The zone was started again. After {duration(time.monotonic() - started)} every copy has caught up, the standby is in "
        f"{database['SecondaryAvailabilityZone']}, and three instances respond."
    )


CHAPTER = Chapter(
    "zone",
    "A zone dies",
    "Every process in the zone of the database's primary gets SIGKILL, in the middle of the customers' requests. Nobody "
    "intervenes.",
    run,
    needs=("shop",),
    causes_errors=True,
)
