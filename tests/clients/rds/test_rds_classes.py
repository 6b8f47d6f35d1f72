"""RDS's instance classes: their settings and CPU limits, changes of the class, and maintenance windows."""

import contextlib
import datetime
import os
import pathlib

import psycopg
import pytest
from calls import outcome
from database_hosts import Server, killed
from databases import Writer, ask, ask_again, available, create, delete, describe, family, has_standby, place
from ec2_lab import poll
from identities import ONCE, name
from own_region import OwnRegion, wait_for

CORES = len(os.sched_getaffinity(0))


@pytest.fixture(scope="module")
def rds(session):
    return session.client("rds", config=ONCE)


@pytest.fixture
def undo():
    with contextlib.ExitStack() as stack:
        yield stack


def new_instance(rds, undo, **more):
    instance = create(rds, **more)
    undo.callback(delete, rds, instance)
    return instance


def resize(rds, instance, size):
    changed = rds.modify_db_instance(DBInstanceIdentifier=instance, DBInstanceClass=size, ApplyImmediately=True)
    assert changed["DBInstance"]["DBInstanceStatus"] == "modifying"


def setting(session, rds, instance, parameter):
    return int(ask_again(session, rds, instance, f"SELECT setting FROM pg_settings WHERE name = '{parameter}'")[0][0])


def cgroup_of(server):
    """None where the sql-node may not create cgroups."""
    listed = server.host / "run/cgroups"
    top = pathlib.Path(listed.read_text().strip()) if listed.exists() else None
    return top / server.id if top and top.exists() else None


def members(cgroup):
    return {int(pid) for pid in (cgroup / "cgroup.procs").read_text().split()}


def cores_of(cgroup):
    quota = next(file for file in (cgroup / "cpu.max", cgroup / "cpu.cfs_quota_us") if file.exists())
    return int(quota.read_text().split()[0]) / 100_000


@pytest.mark.no_retry
@pytest.mark.slow
def test_a_multi_az_instance_changes_its_class_by_failover_and_its_replica_follows(session, rds, undo):
    instance, replica = new_instance(rds, undo, MultiAZ=True), name("replica")
    rds.create_db_instance_read_replica(DBInstanceIdentifier=replica, SourceDBInstanceIdentifier=instance)
    undo.callback(delete, rds, replica)
    ask(session, rds, instance, "CREATE TABLE numbers (n integer PRIMARY KEY)")
    available(rds, replica)
    writer = Writer(session, rds, instance)
    writer.start()
    undo.callback(writer.over.set)
    for size, connections in (("db.m5.large", 801), ("db.t3.small", 200)):
        writer.goes_on(10)
        primary, standby = has_standby(rds, instance)
        resize(rds, instance, size)
        available(rds, instance)
        assert setting(session, rds, instance, "max_connections") == connections
        assert has_standby(rds, instance) == (standby, primary)
    writer.goes_on(10)
    writer.over.set()
    writer.join()

    def has_all(one):
        return set(writer.acknowledged) <= {n for (n,) in ask_again(session, rds, one, "SELECT n FROM numbers")}

    assert has_all(instance)
    wait_for("the replica of a smaller class has every row", lambda: has_all(replica))
    assert describe(rds, replica)["DBInstanceClass"] == "db.t3.micro"
    events = rds.describe_events(SourceType="db-instance", SourceIdentifier=instance, EventCategories=["configuration change"])
    assert [event["Message"].split()[0] for event in events["Events"]] == ["Applying", "Finished"] * 2


def test_a_single_instance_restarts_with_the_limits_of_its_new_class(session, rds):
    instance = create(rds, BackupRetentionPeriod=0)
    try:
        server = Server(rds, instance)
        pid, cgroup = server.pid(), cgroup_of(server)
        assert setting(session, rds, instance, "effective_cache_size") == 58_254
        if cgroup:
            assert cores_of(cgroup) == pytest.approx(min(2, CORES, 0.2 + CORES / 2))
            with psycopg.connect(**place(session, rds, instance)) as client:
                assert {pid, client.info.backend_pid} <= members(cgroup)
            [(writer,)] = server.execute("SELECT pid FROM pg_stat_activity WHERE backend_type = 'walwriter'")
            wait_for("the WAL writer is exempt", lambda: writer in members(cgroup.with_name("system")))

        resize(rds, instance, "db.r5.24xlarge")
        available(rds, instance)
        assert server.pid() != pid and setting(session, rds, instance, "max_worker_processes") == 192
        memory = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")
        assert setting(session, rds, instance, "shared_buffers") * 8_192 <= memory / 32
        assert not cgroup or cores_of(cgroup) == min(96, CORES)

        resize(rds, instance, "db.x9.unknown")
        available(rds, instance)
        assert ask(session, rds, instance, "SHOW shared_buffers") == [("32MB",)]
        assert not cgroup or not cgroup.exists()
    finally:
        delete(rds, instance)


@pytest.mark.long
def test_a_new_replica_follows_a_source_that_runs_with_higher_limits_than_its_group_has(session, rds, undo):
    group = name("group")
    rds.create_db_parameter_group(DBParameterGroupName=group, DBParameterGroupFamily=family(rds), Description="for a test")
    undo.callback(rds.delete_db_parameter_group, DBParameterGroupName=group)
    values = {"max_connections": "300", "max_prepared_transactions": "7", "max_wal_senders": "30"}
    changes = [{"ParameterName": key, "ParameterValue": value, "ApplyMethod": "pending-reboot"} for key, value in values.items()]
    rds.modify_db_parameter_group(DBParameterGroupName=group, Parameters=changes)
    instance, replica = new_instance(rds, undo, DBParameterGroupName=group), name("replica")
    rds.reset_db_parameter_group(DBParameterGroupName=group, ResetAllParameters=True)
    rds.create_db_instance_read_replica(DBInstanceIdentifier=replica, SourceDBInstanceIdentifier=instance)
    undo.callback(delete, rds, replica)
    available(rds, replica)
    assert {key: str(setting(session, rds, replica, key)) for key in values} == values


@pytest.mark.long
def test_a_class_changes_in_place_while_the_standby_is_lost_and_its_cgroups_are_gone(session, rds, undo):
    instance = new_instance(rds, undo, MultiAZ=True)
    primary, standby = has_standby(rds, instance)
    cgroup = cgroup_of(Server(rds, instance, standby))
    with killed(standby):
        assert not cgroup or not cgroup.parent.exists()
        resize(rds, instance, "db.t3.small")
        poll("the change to complete", lambda: describe(rds, instance)["DBInstanceStatus"] == "available", 150)
        assert setting(session, rds, instance, "max_connections") == 200
    assert has_standby(rds, instance) == (primary, standby)


@pytest.mark.long
def test_changes_wait_for_the_maintenance_window_if_the_region_has_windows(undo):
    region = OwnRegion()
    undo.callback(region.remove)
    region.settings = "control-node: maintenance_windows = true\n"
    region.up()
    rds = region.client("rds")

    def window(hours):
        start = datetime.datetime.now(datetime.UTC) + datetime.timedelta(hours=hours)
        return f"{start:%a:%H:%M}-{start + datetime.timedelta(hours=1):%a:%H:%M}"

    def modify(**changes):
        return rds.modify_db_instance(DBInstanceIdentifier=instance, **changes)["DBInstance"]

    instance = create(rds, PreferredMaintenanceWindow=window(24))
    assert outcome(modify, PreferredMaintenanceWindow="03:00-04:00") == "InvalidParameterValue"
    changed = modify(AllocatedStorage=30, StorageType="gp3", DeletionProtection=True)
    assert (changed["AllocatedStorage"], changed["DeletionProtection"]) == (20, True)
    assert changed["PendingModifiedValues"] == {"AllocatedStorage": 30, "StorageType": "gp3"}
    assert modify(StorageType="gp2")["PendingModifiedValues"] == {"AllocatedStorage": 30}
    changed = modify(ApplyImmediately=True)
    assert (changed["AllocatedStorage"], changed["PendingModifiedValues"]) == (30, {})

    changed = modify(DBInstanceClass="db.t3.small", MultiAZ=True, ApplyImmediately=False)
    assert (changed["DBInstanceStatus"], changed["DBInstanceClass"], changed["MultiAZ"]) == ("available", "db.t3.micro", False)
    region.chaos("kill", region.meta_leader())
    wait_for("the window is moved", lambda: outcome(modify, PreferredMaintenanceWindow=window(0)) == "OK")
    wait_for("the changes are applied", lambda: not describe(rds, instance)["PendingModifiedValues"])
    changed = describe(rds, available(rds, instance))
    assert (changed["DBInstanceClass"], changed["MultiAZ"]) == ("db.t3.small", True)
    has_standby(rds, instance)
