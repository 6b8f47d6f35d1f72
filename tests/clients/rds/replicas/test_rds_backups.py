"""RDS: snapshots, and restores to any time."""

import datetime
import time

import psycopg
import pytest
from calls import chaos, outcome
from databases import SOON, ask, available, create, delete, describe
from identities import ONCE, name
from own_region import wait_for

COUNT = "SELECT count(*) FROM orders"


@pytest.fixture(scope="module")
def rds(session):
    return session.client("rds", config=ONCE)


@pytest.fixture(scope="module")
def instance(rds):
    instance = create(rds)
    yield instance
    delete(rds, instance)


def now():
    return datetime.datetime.now(datetime.UTC)


def whole(rds, snapshot):
    rds.get_waiter("db_snapshot_available").wait(DBSnapshotIdentifier=snapshot, WaiterConfig=SOON)
    return rds.describe_db_snapshots(DBSnapshotIdentifier=snapshot)["DBSnapshots"][0]


def restorable(rds, instance):
    return wait_for("it can be restored", lambda: describe(rds, instance).get("LatestRestorableTime"))


def test_a_dropped_table_comes_back_as_it_was_before(session, rds, instance):
    restorable(rds, instance)
    ask(session, rds, instance, "CREATE TABLE orders AS SELECT generate_series(1, 1000) AS n")
    before = now()
    time.sleep(0.01)
    ask(session, rds, instance, "DROP TABLE orders")
    restored = name("restored")
    rds.restore_db_instance_to_point_in_time(
        SourceDBInstanceIdentifier=instance, TargetDBInstanceIdentifier=restored, RestoreTime=before, MultiAZ=True)
    try:
        available(rds, restored)
        assert ask(session, rds, restored, COUNT) == [(1000,)]
        ask(session, rds, restored, "INSERT INTO orders VALUES (0)")
        with pytest.raises(psycopg.errors.UndefinedTable):
            ask(session, rds, instance, COUNT)
    finally:
        delete(rds, restored)


@pytest.mark.slow
def test_what_a_lost_host_had_handed_over_can_be_restored(session, rds):
    lost = create(rds)
    restorable(rds, lost)
    ask(session, rds, lost, "CREATE TABLE orders AS SELECT generate_series(1, 10) AS n")
    # Has what was written until now kept elsewhere.
    first, last = name("restored"), name("restored")
    rds.restore_db_instance_to_point_in_time(
        SourceDBInstanceIdentifier=lost, TargetDBInstanceIdentifier=first, UseLatestRestorableTime=True)
    delete(rds, available(rds, first))
    known = wait_for("that is known", lambda: describe(rds, lost)["LatestRestorableTime"])
    host = f"sql-node-{describe(rds, lost)['AvailabilityZone'][-1]}1"
    chaos("kill", host)
    try:
        assert outcome(
            rds.restore_db_instance_to_point_in_time, SourceDBInstanceIdentifier=lost, TargetDBInstanceIdentifier=last,
            RestoreTime=now()) == "InvalidParameterValue"
        rds.restore_db_instance_to_point_in_time(
            SourceDBInstanceIdentifier=lost, TargetDBInstanceIdentifier=last, UseLatestRestorableTime=True)
        available(rds, last)
        assert describe(rds, last)["InstanceCreateTime"] > known
        ask(session, rds, last, "SELECT 1")
    finally:
        chaos("start", host)
    delete(rds, last)
    delete(rds, lost)


def test_a_snapshot_outlives_its_instance(session, rds):
    source, snapshot, copy = create(rds, Tags=[{"Key": "team", "Value": "shop"}]), name("snapshot"), name("copy")
    ask(session, rds, source, "CREATE TABLE orders AS SELECT generate_series(1, 10) AS n")
    rds.create_db_snapshot(DBInstanceIdentifier=source, DBSnapshotIdentifier=snapshot, Tags=[{"Key": "for", "Value": "test"}])
    shown = whole(rds, snapshot)
    assert (shown["DBInstanceIdentifier"], shown["SnapshotType"], shown["MasterUsername"]) == (source, "manual", "app")
    assert shown["TagList"] == [{"Key": "for", "Value": "test"}]
    again = outcome(rds.create_db_snapshot, DBInstanceIdentifier=source, DBSnapshotIdentifier=snapshot)
    assert again == "DBSnapshotAlreadyExists"
    rds.copy_db_snapshot(SourceDBSnapshotIdentifier=snapshot, TargetDBSnapshotIdentifier=copy)
    rds.delete_db_snapshot(DBSnapshotIdentifier=snapshot)
    assert outcome(rds.describe_db_snapshots, DBSnapshotIdentifier=snapshot) == "DBSnapshotNotFound"

    ask(session, rds, source, "INSERT INTO orders VALUES (0)")
    last, restored = name("last"), [name("restored"), name("restored")]
    delete(rds, source, FinalDBSnapshotIdentifier=last)
    try:
        for instance, of, count in zip(restored, (copy, last), (10, 11), strict=True):
            rds.restore_db_instance_from_db_snapshot(DBInstanceIdentifier=instance, DBSnapshotIdentifier=of)
            available(rds, instance)
            assert ask(session, rds, instance, COUNT) == [(count,)]
    finally:
        for instance in restored:
            delete(rds, instance)
        for each in (copy, last):
            rds.delete_db_snapshot(DBSnapshotIdentifier=each)


def test_restores_that_cannot_be_are_refused(rds, instance):
    def to_time(**more):
        return outcome(
            rds.restore_db_instance_to_point_in_time, SourceDBInstanceIdentifier=instance,
            TargetDBInstanceIdentifier=name("db"), **more)

    restorable(rds, instance)
    assert to_time() == "InvalidParameterCombination"
    assert to_time(RestoreTime=now() + datetime.timedelta(hours=1)) == "InvalidParameterValue"
    assert to_time(RestoreTime=now() - datetime.timedelta(days=1)) == "InvalidParameterValue"
    restore = rds.restore_db_instance_from_db_snapshot
    assert outcome(restore, DBInstanceIdentifier=name("db"), DBSnapshotIdentifier="none") == "DBSnapshotNotFound"
    [automated] = rds.describe_db_snapshots(DBInstanceIdentifier=instance, SnapshotType="automated")["DBSnapshots"]
    assert outcome(rds.delete_db_snapshot, DBSnapshotIdentifier=automated["DBSnapshotIdentifier"]) == "InvalidDBSnapshotState"
