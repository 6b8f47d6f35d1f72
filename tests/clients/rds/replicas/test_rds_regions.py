"""RDS between two regions that are peers: read replicas, copies of snapshots, and the loss of a region.

The tests share both regions, and build on each other.
"""

import contextlib
import datetime
import threading
import time

import psycopg
import pytest
from calls import outcome
from databases import PASSWORD, SOON, available, create, delete, describe, has_standby, zones
from own_region import wait_for
from peer_regions import NamedRegion, started

pytestmark = pytest.mark.uses("cloudwatch")


@pytest.fixture(scope="module")
def east():
    yield from started(NamedRegion("us-east-1"))


@pytest.fixture(scope="module")
def west(east):
    yield from started(NamedRegion("us-west-2", beside=east))


@pytest.fixture(scope="module")
def source(east):
    """An encrypted Multi-AZ instance, and a snapshot of it."""
    rds = east.client("rds")
    instance = create(rds, MultiAZ=True, StorageEncrypted=True, KmsKeyId=east.new_key())
    query(rds, instance, "CREATE TABLE numbers AS SELECT 0 AS n")
    snapshot = rds.create_db_snapshot(DBInstanceIdentifier=instance, DBSnapshotIdentifier="monday",
                                      Tags=[{"Key": "team", "Value": "shop"}])["DBSnapshot"]
    available_snapshot(rds, "monday")
    return {"name": instance, "arn": describe(rds, instance)["DBInstanceArn"], "snapshot": snapshot["DBSnapshotArn"]}


def connect(rds, instance):
    endpoint = describe(rds, instance)["Endpoint"]
    return psycopg.connect(host=endpoint["Address"], port=endpoint["Port"], user="app", password=PASSWORD, dbname="shop",
                           autocommit=True)


def query(rds, instance, sql):
    def attempt():
        with contextlib.suppress(psycopg.OperationalError), connect(rds, instance) as connection:
            cursor = connection.execute(sql)
            return [cursor.fetchall() if cursor.description else None]

    return wait_for("the server responds", attempt)[0]


def available_snapshot(rds, identifier):
    rds.get_waiter("db_snapshot_available").wait(DBSnapshotIdentifier=identifier, WaiterConfig=SOON)
    return rds.describe_db_snapshots(DBSnapshotIdentifier=identifier)["DBSnapshots"][0]


def replicate(rds, source, replica="replica", **more):
    return outcome(rds.create_db_instance_read_replica, DBInstanceIdentifier=replica, SourceDBInstanceIdentifier=source["arn"],
                   SourceRegion="us-east-1", **more)


def copy(rds, source, **more):
    return outcome(rds.copy_db_snapshot, SourceDBSnapshotIdentifier=source["snapshot"], TargetDBSnapshotIdentifier="copy",
                   SourceRegion="us-east-1", **more)


def replicas(east, source):
    return describe(east.client("rds"), source["name"])["ReadReplicaDBInstanceIdentifiers"]


def replication(rds):
    return describe(rds, "replica")["StatusInfos"][0]["Status"]


def check_follows(east, west, source, number):
    query(east.client("rds"), source["name"], f"INSERT INTO numbers VALUES ({number})")
    rds = west.client("rds")
    wait_for("the replica has the row", lambda: query(rds, "replica", f"SELECT n FROM numbers WHERE n = {number}"))


def test_only_a_peer_and_an_allowed_account_get_a_replica_or_a_snapshot(east, west, source):
    key = {"KmsKeyId": "alias/aws/rds"}
    assert replicate(west.client("rds"), source, **key) == copy(west.client("rds"), source, **key) == "InvalidParameterValue"
    assert "its own peer" in east.process("peer", east.name).stderr
    east.run("peer", west.name)
    assert east.run("peer").split()[:2] == [west.name, "us-west-2"] and west.run("peer").split()[:2] == [east.name, "us-east-1"]
    west.run("account", "create", "444455556666")
    other = west.client("rds", "444455556666")
    wait_for("the account works", lambda: outcome(other.describe_db_instances) == "OK")
    assert (replicate(other, source, **key), copy(other, source, **key)) == ("DBInstanceNotFound", "DBSnapshotNotFound")

    east.client("rds").modify_db_snapshot_attribute(
        DBSnapshotIdentifier="monday", AttributeName="restore", ValuesToAdd=["444455556666"])
    assert copy(other, source, **key) == "InvalidParameterCombination"
    east.client("rds").add_tags_to_resource(
        ResourceName=source["arn"], Tags=[{"Key": "breakwater:replica-accounts", "Value": "444455556666"}])
    assert replicate(other, source, **key) == "OK"
    assert query(other, available(other, "replica"), "SELECT n FROM numbers") == [(0,)]
    assert replicas(east, source) == ["arn:aws:rds:us-west-2:444455556666:db:replica"]
    delete(other, "replica")
    wait_for("the source no longer lists the replica", lambda: not replicas(east, source))


def test_a_copy_has_the_key_of_its_region(east, west, source):
    rds, key = west.client("rds"), west.new_key()
    assert copy(rds, source) == "InvalidParameterCombination"
    assert copy(rds, source, KmsKeyId=key, CopyTags=True) == "OK"
    copied = available_snapshot(rds, "copy")
    assert (copied["KmsKeyId"], copied["SourceDBSnapshotIdentifier"]) == (key, source["snapshot"])
    assert (copied["SourceRegion"], copied["TagList"]) == ("us-east-1", [{"Key": "team", "Value": "shop"}])
    east.client("rds").delete_db_snapshot(DBSnapshotIdentifier="monday")
    rds.restore_db_instance_from_db_snapshot(DBSnapshotIdentifier="copy", DBInstanceIdentifier="restored")
    assert query(rds, available(rds, "restored"), "SELECT n FROM numbers") == [(0,)]
    delete(rds, "restored")


def test_a_replica_follows_a_failover_of_its_source(east, west, source):
    rds, key, first = west.client("rds"), west.new_key(), east.client("rds")
    assert replicate(rds, source) == "InvalidParameterCombination"
    assert replicate(rds, source, KmsKeyId=key) == "OK"
    replica = describe(rds, available(rds, "replica"))
    assert (replica["KmsKeyId"], replica["ReadReplicaSourceDBInstanceIdentifier"]) == (key, source["arn"])
    assert replicas(east, source) == [replica["DBInstanceArn"]]
    check_follows(east, west, source, -1)
    _, standby = has_standby(first, source["name"])
    first.reboot_db_instance(DBInstanceIdentifier=source["name"], ForceFailover=True)
    wait_for("the standby is promoted", lambda: zones(first, source["name"])[0] == standby)
    check_follows(east, west, source, -2)


def test_replication_ends_with_the_peering_and_resumes_with_it(east, west, source):
    rds = west.client("rds")
    east.run("peer", west.name, "--remove")
    assert east.run("peer") == west.run("peer") == ""
    wait_for("replication ends", lambda: replication(rds) == "terminated" and not replicas(east, source))
    west.run("peer", east.name)
    check_follows(east, west, source, -3)


@pytest.mark.no_retry
def test_a_replica_is_promoted_without_its_region_and_loses_no_more_than_its_lag(east, west, source):
    rds, connection, acknowledged = west.client("rds"), connect(east.client("rds"), source["name"]), {}

    def write():
        with contextlib.suppress(psycopg.OperationalError):
            for number in range(1, 1_000_000):
                connection.execute("INSERT INTO numbers VALUES (%s)", [number])
                acknowledged[number] = time.time()

    writer = threading.Thread(target=write, daemon=True)
    writer.start()
    wait_for("the replica follows the writes", lambda: query(rds, "replica", "SELECT n FROM numbers WHERE n = 200"))
    east.chaos("kill", "all")
    writer.join()
    # The replica's host is restarted too, so that it has nothing but its disk.
    west.chaos("restart", f"sql-node-{zones(rds, 'replica')[0][-1]}1")
    wait_for("the replica reports the loss", lambda: replication(rds) == "error")

    def complete_until():
        """The earliest and the latest time up to which the last published minute may say that the replica is complete."""
        now = datetime.datetime.now(datetime.UTC)
        points = west.client("cloudwatch").get_metric_statistics(
            Namespace="AWS/RDS", MetricName="ReplicaLag", Dimensions=[{"Name": "DBInstanceIdentifier", "Value": "replica"}],
            StartTime=now - datetime.timedelta(minutes=5), EndTime=now, Period=60, Statistics=["Maximum"])["Datapoints"]
        for point in points:
            end = point["Timestamp"].timestamp() + 60
            if end > acknowledged[len(acknowledged)] + 20 and point["Maximum"] > 0:
                return end - point["Maximum"]
        return None

    wait_for("a minute after the loss has begun", lambda: time.time() // 60 * 60 + 60 > acknowledged[len(acknowledged)] + 20)
    reported = wait_for("the lag is published", complete_until)
    rds.promote_read_replica(DBInstanceIdentifier="replica")
    query(rds, available(rds, "replica"), "INSERT INTO numbers VALUES (-4)")
    present = {number for (number,) in query(rds, "replica", "SELECT n FROM numbers")}
    # The largest lag of a minute was measured at most a sample's interval before its end.
    assert present >= {number for number, at in acknowledged.items() if at < reported - 15} | set(range(-4, 201))
    assert reported - 15 < acknowledged[len(acknowledged)], "the lag grows while the source is gone"

    east.up()
    wait_for("the source no longer lists the replica", lambda: not replicas(east, source))
