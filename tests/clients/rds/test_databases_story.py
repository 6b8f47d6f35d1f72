"""A shop's database from its first day to its worst, with what people type: the aws CLI, psql and pgbench.
`docs/services/rds/README.md` describes the same steps."""

import datetime
import json
import os
import pathlib
import subprocess
import sys
import time

import pytest
from calls import chaos
from databases import PASSWORD, SOON, VERSION, ask_again
from identities import name
from own_region import wait_for

pytestmark = pytest.mark.slow

AWS = pathlib.Path(sys.executable).with_name("aws")
ROWS = "SELECT count(*) FROM pgbench_accounts"


class Shop:
    def __init__(self, session):
        self.client, self.database = session.client("rds"), name("orders")
        self.replicas = [f"{self.database}-{n}" for n in range(3)]

    def rds(self, *words):
        done = subprocess.run(
            [AWS, "--endpoint-url", self.client.meta.endpoint_url, "--output", "json", "rds", *words],
            capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stderr
        return json.loads(done.stdout or "null")

    def wait(self, *instances):
        # The CLI's own waiter sleeps for half a minute.
        for instance in instances:
            self.client.get_waiter("db_instance_available").wait(DBInstanceIdentifier=instance, WaiterConfig=SOON)

    def shown(self, instance):
        return self.rds("describe-db-instances", "--db-instance-identifier", instance)["DBInstances"][0]

    def connection(self, instance):
        endpoint = self.shown(instance)["Endpoint"]
        return {**os.environ, "PGHOST": endpoint["Address"], "PGPORT": str(endpoint["Port"]), "PGUSER": "app",
                "PGPASSWORD": PASSWORD, "PGDATABASE": "shop", "PGSSLMODE": "require"}

    def psql(self, instance, sql, check=True):
        words = ["psql", "-X", "-At", "-v", "ON_ERROR_STOP=1", "-c", sql]
        done = subprocess.run(words, env=self.connection(instance), capture_output=True, text=True, check=False)
        assert not check or done.returncode == 0, done.stderr
        return done.stdout.strip() if check else done.stderr


@pytest.fixture(scope="module")
def shop(session):
    shop = Shop(session)
    yield shop
    for instance in shop.rds("describe-db-instances")["DBInstances"]:
        if instance["DBInstanceIdentifier"].startswith(shop.database):
            shop.rds("delete-db-instance", "--db-instance-identifier", instance["DBInstanceIdentifier"], "--skip-final-snapshot")


def test_1_a_database_with_a_standby_gets_its_data(shop):
    shop.rds(
        "create-db-instance", "--db-instance-identifier", shop.database, "--engine", "postgres", "--db-instance-class",
        "db.t3.micro", "--allocated-storage", "20", "--master-username", "app", "--master-user-password", PASSWORD, "--db-name",
        "shop", "--multi-az", *(["--engine-version", VERSION] if VERSION else []))
    shop.wait(shop.database)
    subprocess.run(["pgbench", "-i", "-q", "-s", "2"], env=shop.connection(shop.database), check=True, capture_output=True)
    assert shop.psql(shop.database, ROWS) == "200000"


def test_2_three_replicas_answer_reads_and_refuse_writes(shop):
    for replica in shop.replicas:
        shop.rds(
            "create-db-instance-read-replica", "--db-instance-identifier", replica,
            "--source-db-instance-identifier", shop.database)
    shop.wait(*shop.replicas)
    for replica in shop.replicas:
        assert shop.psql(replica, ROWS) == "200000"
        assert "read-only transaction" in shop.psql(replica, "DELETE FROM pgbench_accounts", check=False)


def test_3_its_host_dies_under_load_and_it_goes_on(session, shop):
    standby = wait_for("a standby", lambda: shop.shown(shop.database).get("SecondaryAvailabilityZone"))
    host = f"sql-node-{shop.shown(shop.database)['AvailabilityZone'][-1]}1"
    load = subprocess.Popen(
        ["pgbench", "-n", "-c", "4", "-T", "3"], env=shop.connection(shop.database), stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL)
    time.sleep(1)
    chaos("kill", f"sql-primary:{shop.database}")
    load.wait()
    try:
        shop.psql(shop.database, "CREATE TABLE after (n integer)")
        assert shop.shown(shop.database)["AvailabilityZone"] == standby
        # Each transaction is there whole.
        sums = "SELECT (SELECT sum(abalance) FROM pgbench_accounts) = (SELECT coalesce(sum(delta), 0) FROM pgbench_history)"
        assert shop.psql(shop.database, sums) == "t"
    finally:
        chaos("start", host)
    # A replica takes no connections for a while if it was on that host, or was ahead of the standby and is copied again.
    there = "SELECT to_regclass('after') IS NOT NULL"
    for replica in shop.replicas:
        wait_for(f"{replica} follows", lambda one=replica: ask_again(session, shop.client, one, there) == [(True,)])


def test_4_a_replica_becomes_a_database_of_its_own(shop):
    replica = shop.replicas[0]
    shop.rds("promote-read-replica", "--db-instance-identifier", replica)
    shop.wait(replica)
    shop.psql(replica, "DELETE FROM pgbench_accounts")
    assert shop.psql(shop.database, ROWS) == "200000"


def test_5_a_dropped_table_comes_back(shop):
    wait_for("it can be restored", lambda: shop.shown(shop.database).get("LatestRestorableTime"))
    before = datetime.datetime.now(datetime.UTC).isoformat()
    shop.psql(shop.database, "DROP TABLE pgbench_accounts")
    shop.rds(
        "restore-db-instance-to-point-in-time", "--source-db-instance-identifier", shop.database,
        "--target-db-instance-identifier", f"{shop.database}-back", "--restore-time", before)
    shop.wait(f"{shop.database}-back")
    assert shop.psql(f"{shop.database}-back", ROWS) == "200000"
