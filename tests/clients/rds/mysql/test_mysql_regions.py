"""A snapshot of MariaDB keeps its engine in another region."""

import pytest
from databases import delete, describe
from mysql_instances import PATIENT, available, create
from peer_regions import NamedRegion, started
from test_mysql_external import query

pytestmark = [pytest.mark.long, pytest.mark.slow]


@pytest.fixture
def east():
    yield from started(NamedRegion("us-east-1"))


@pytest.fixture
def west(east):
    for region in started(NamedRegion("us-west-2", beside=east)):
        east.run("peer", region.name)
        yield region


def test_a_copy_in_another_region_restores_with_its_engine_and_data(east, west):
    rds, theirs = east.client("rds"), west.client("rds")
    source = create(rds)
    query(rds, source, "CREATE TABLE numbers AS SELECT 42 AS n")
    snapshot = rds.create_db_snapshot(DBInstanceIdentifier=source, DBSnapshotIdentifier="monday")["DBSnapshot"]
    rds.get_waiter("db_snapshot_available").wait(DBSnapshotIdentifier="monday", WaiterConfig=PATIENT)
    delete(rds, source)

    copy = theirs.copy_db_snapshot(SourceDBSnapshotIdentifier=snapshot["DBSnapshotArn"], TargetDBSnapshotIdentifier="copy")
    assert copy["DBSnapshot"]["Engine"] == "mariadb"
    theirs.get_waiter("db_snapshot_available").wait(DBSnapshotIdentifier="copy", WaiterConfig=PATIENT)
    theirs.restore_db_instance_from_db_snapshot(DBSnapshotIdentifier="copy", DBInstanceIdentifier="restored", Engine="mariadb")
    restored = describe(theirs, available(theirs, "restored"))
    assert (restored["Engine"], restored["EngineVersion"]) == ("mariadb", snapshot["EngineVersion"])
    assert query(theirs, "restored", "SELECT n FROM numbers") == [(42,)]
