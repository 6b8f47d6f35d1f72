"""RDS: every state of an instance, its standby and its replicas has a way back, and says what is wrong meanwhile."""

import contextlib
import datetime
import json
import os
import pathlib
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor

import psycopg
import pytest
from calls import outcome
from database_hosts import Server, host_in, killed, parent_of, paused
from databases import (
    ENGINE,
    PASSWORD,
    SOON,
    ask,
    ask_again,
    available,
    create,
    delete,
    describe,
    family,
    has_standby,
    place,
    zones,
)
from identities import ONCE, name
from own_region import BREAKWATER, OwnRegion, wait_for

LONG = os.environ.get("BREAKWATER_LONG") == "1"


@pytest.fixture(scope="module")
def rds(session):
    return session.client("rds", config=ONCE)


@pytest.fixture
def undo():
    with contextlib.ExitStack() as stack:
        yield stack


@pytest.fixture(scope="module")
def pair(rds):
    instance = create(rds, MultiAZ=True)
    yield instance
    delete(rds, instance)


@pytest.fixture(scope="module")
def single(rds):
    instance = create(rds)
    yield instance
    delete(rds, instance)


def is_listed_by_status(instance, problem):
    done = subprocess.run([BREAKWATER, "status", "--json"], capture_output=True)
    return done.returncode == 1 and any(f" {instance} " in one and problem in one for one in json.loads(done.stdout)["problems"])


def status(rds, instance):
    return describe(rds, instance)["DBInstanceStatus"]


def errors(rds, instance):
    return {info["StatusType"]: info["Message"] for info in describe(rds, instance).get("StatusInfos", []) if not info["Normal"]}


def wait_for_event(rds, instance, text):
    def matching():
        events = rds.describe_events(SourceType="db-instance", SourceIdentifier=instance)["Events"]
        return [event["Message"] for event in events if text in event["Message"]]

    return wait_for(f"an event with {text!r}", matching)[-1]


def add_replica(rds, undo, source, **more):
    replica = name("replica")
    rds.create_db_instance_read_replica(DBInstanceIdentifier=replica, SourceDBInstanceIdentifier=source, **more)
    undo.callback(delete, rds, replica)
    return replica


def fail_over(rds, instance):
    primary, standby = has_standby(rds, instance)
    rds.reboot_db_instance(DBInstanceIdentifier=instance, ForceFailover=True)
    wait_for("the roles are swapped", lambda: zones(rds, instance) == (standby, primary))


def logs_in(session, rds, instance, password):
    try:
        return ask(session, rds, instance, "SELECT 1", password=password) == [(1,)]
    except psycopg.OperationalError:
        return False


def now():
    return datetime.datetime.now(datetime.UTC)


def restorable_until(rds, instance):
    return wait_for("a restorable time", lambda: describe(rds, instance).get("LatestRestorableTime"))


def test_a_password_that_sql_has_set_survives_failover_and_promotion(session, rds, pair, undo):
    replica = available(rds, add_replica(rds, undo, pair))
    rds.modify_db_instance(DBInstanceIdentifier=pair, MasterUserPassword="by-the-api")
    try:
        wait_for("the API's password holds", lambda: logs_in(session, rds, pair, "by-the-api"))
        ask(session, rds, pair, "ALTER ROLE app PASSWORD 'by-sql'", password="by-the-api")
        fail_over(rds, pair)
        wait_for("the replica has it", lambda: logs_in(session, rds, replica, "by-sql"))
        rds.promote_read_replica(DBInstanceIdentifier=replica, BackupRetentionPeriod=0)
        for instance in (pair, available(rds, replica)):
            wait_for("the password has stayed", lambda instance=instance: logs_in(session, rds, instance, "by-sql"))
            assert not logs_in(session, rds, instance, "by-the-api") and not logs_in(session, rds, instance, PASSWORD)
    finally:
        rds.modify_db_instance(DBInstanceIdentifier=available(rds, pair), MasterUserPassword=PASSWORD)
        wait_for("the API can still set one", lambda: logs_in(session, rds, pair, PASSWORD))


@pytest.mark.no_retry
@pytest.mark.slow
def test_a_standby_that_replays_for_long_is_promoted_when_it_is_done(session, rds, pair):
    primary, standby = has_standby(rds, pair)
    server = Server(rds, pair, standby)
    [(startup,)] = server.execute("SELECT pid FROM pg_stat_activity WHERE backend_type = 'startup'")
    pid, [(timeline,)] = server.pid(), server.execute("SELECT received_tli FROM pg_stat_wal_receiver")
    with contextlib.ExitStack() as outage:
        with paused(startup):
            ask(session, rds, pair, "CREATE TABLE unreplayed AS SELECT 1 AS n")
            outage.enter_context(killed(primary))
            wait_for("the standby is chosen", lambda: zones(rds, pair)[0] == standby)
            # The fault lasts longer than the 25 s that one wait for a promotion used to have.
            end = time.monotonic() + 27
            while time.monotonic() < end:
                assert status(rds, pair) == "modifying"
                time.sleep(0.5)
        available(rds, pair)
        ask_again(session, rds, pair, "INSERT INTO unreplayed VALUES (2)")
        assert ask(session, rds, pair, "SELECT n FROM unreplayed ORDER BY n") == [(1,), (2,)]
        assert (server.pid(), server.execute("SELECT timeline_id FROM pg_control_checkpoint()")) == (pid, [(timeline + 1,)])
    assert has_standby(rds, pair) == (standby, primary)


def write_unreplayed_rows(session, rds, instance, replica_server, table):
    """Commits 5,000 rows, and damages their WAL on a replica whose replay is paused."""
    ask(session, rds, instance, f"CREATE TABLE {table} AS SELECT generate_series(1, 5000) AS n")
    [(end,)] = ask(session, rds, instance, "SELECT pg_current_wal_flush_lsn()::text")
    has_received = f"SELECT 1 WHERE pg_last_wal_receive_lsn() >= '{end}'"
    wait_for("the replica has received them", lambda: replica_server.execute(has_received))
    replica_server.damage_unreplayed_wal()


@pytest.mark.no_retry
@pytest.mark.slow
def test_a_requested_failover_waits_for_the_replay_and_a_stuck_standby_is_dropped(session, rds, pair):
    server = Server(rds, pair, has_standby(rds, available(rds, pair))[1])
    with paused(server.startup_pid()):
        write_unreplayed_rows(session, rds, pair, server, "requested")
        rds.reboot_db_instance(DBInstanceIdentifier=pair, ForceFailover=True)
        wait_for("its server is restarted", lambda: any("replay stands still" in line for line in server.node_log()))
    has_standby(rds, available(rds, pair))
    assert ask_again(session, rds, pair, "SELECT count(*) FROM requested") == [(5000,)]


@pytest.mark.no_retry
@pytest.mark.slow
def test_the_primary_resumes_if_its_standby_has_damaged_wal(session, rds, pair):
    primary, standby = has_standby(rds, available(rds, pair))
    server = Server(rds, pair, standby)
    with contextlib.ExitStack() as outage:
        with paused(server.startup_pid()):
            write_unreplayed_rows(session, rds, pair, server, "unprompted")
            outage.enter_context(killed(primary))
            wait_for("the standby is chosen", lambda: zones(rds, pair)[0] == standby)
        wait_for("the outcome", lambda: status(rds, pair) == "available" or "lose commits" in str(errors(rds, pair)))
        assert "a promotion would lose commits" in errors(rds, pair).get("instance", "")
    wait_for_event(rds, pair, "failover cancelled")
    assert has_standby(rds, available(rds, pair)) == (primary, standby)
    fail_over(rds, pair)
    assert ask_again(session, rds, pair, "SELECT count(*) FROM unprompted") == [(5000,)]


@pytest.mark.long
@pytest.mark.no_retry
def test_a_replica_with_damaged_wal_is_promoted_only_if_the_operator_accepts_the_loss(session, rds, single, undo):
    replica = available(rds, add_replica(rds, undo, single))
    server = Server(rds, replica)
    with paused(server.startup_pid()):
        write_unreplayed_rows(session, rds, single, server, "promoted")
        rds.promote_read_replica(DBInstanceIdentifier=replica, BackupRetentionPeriod=0)
        wait_for("it no longer streams", lambda: server.execute("SHOW primary_conninfo") == [("",)])
    wait_for("it says why it waits", lambda: "a promotion would lose commits" in str(errors(rds, replica)))
    (server.files.parent / "accept-wal-loss").touch()
    assert ask_again(session, rds, available(rds, replica), "SELECT to_regclass('promoted')") == [(None,)]
    assert not (server.files.parent / "accept-wal-loss").exists()


@pytest.mark.no_retry
@pytest.mark.slow
def test_a_former_primary_and_a_replica_whose_wal_is_gone_are_copied_again(session, rds, pair, undo):
    primary, standby = has_standby(rds, pair)
    replica = available(rds, add_replica(rds, undo, pair, AvailabilityZone=primary))
    with killed(primary):
        wait_for("the failover", lambda: zones(rds, pair)[0] == standby and status(rds, pair) == "available")
        ask_again(session, rds, pair, "CREATE TABLE missed AS SELECT 1 AS n")
        if LONG:
            ask(session, rds, pair, "CREATE TABLE big AS SELECT repeat('x', 1000) FROM generate_series(1, 700000)")
        Server(rds, pair).remove_wal()
    if LONG:
        # More than a gigabyte is transferred three times: for the replica, by pg_rewind, and for the standby.
        wait_for("the copies", lambda: all(zones(rds, pair)), 300)
    assert has_standby(rds, pair) == (standby, primary)
    tables = "SELECT 1 FROM pg_tables WHERE tablename = 'missed'"
    wait_for("the replica has caught up", lambda: ask_again(session, rds, replica, tables))
    for instance in (pair, replica):
        assert "has already been removed" in Server(rds, instance, primary).log(), "the fault has missed its aim"
        wait_for("nothing is wrong", lambda instance=instance: not errors(rds, instance))
    with killed(standby):
        assert ask_again(session, rds, pair, "SELECT n FROM missed") == [(1,)]


@pytest.mark.slow
def test_instances_say_what_a_dead_host_took_and_can_still_be_changed(session, rds, pair, undo):
    primary, standby = has_standby(rds, pair)
    stranded = create(rds, AvailabilityZone=standby, DeletionProtection=True)
    undo.callback(delete, rds, stranded)
    undo.callback(rds.modify_db_instance, DBInstanceIdentifier=stranded, DeletionProtection=False)
    replica = available(rds, add_replica(rds, undo, stranded, AvailabilityZone=primary))
    with killed(standby):
        wait_for("the standby is dropped", lambda: zones(rds, pair) == (primary, None))
        assert "no standby" in errors(rds, pair).get("standby", "")
        wait_for_event(rds, pair, f"has no standby and can't fail over: host {host_in(standby)} is unreachable")
        wait_for("status lists the missing standby", lambda: is_listed_by_status(pair, "has no standby"))
        assert "is unreachable" in wait_for_event(rds, stranded, "is down")
        assert status(rds, stranded) == "rebooting" and "is unreachable" in errors(rds, stranded)["instance"]
        rds.modify_db_instance(DBInstanceIdentifier=stranded, DeletionProtection=False)
        assert outcome(rds.modify_db_instance, DBInstanceIdentifier=stranded, MultiAZ=True) == "InvalidDBInstanceState"
        wait_for_event(rds, replica, "Replication has stopped")
        assert status(rds, replica) == "available" and "read replication" in errors(rds, replica)
        # A failover that can't happen must not leave the instance `rebooting`.
        rds.reboot_db_instance(DBInstanceIdentifier=pair, ForceFailover=True)
        wait_for_event(rds, pair, "rebooted in place")
        available(rds, pair)
    for instance in (stranded, replica, pair):
        wait_for("nothing is wrong", lambda instance=instance: not errors(rds, available(rds, instance)))
    wait_for_event(rds, stranded, "Recovery of the DB instance is complete")
    assert ask(session, rds, stranded, "SELECT 1") == [(1,)]


def test_parameters_that_keep_a_server_from_starting_can_be_corrected(session, rds, undo):
    group = name("group")
    rds.create_db_parameter_group(DBParameterGroupName=group, DBParameterGroupFamily=family(rds), Description="for a test")
    undo.callback(rds.delete_db_parameter_group, DBParameterGroupName=group)
    instance = create(rds, DBParameterGroupName=group, MultiAZ=True, BackupRetentionPeriod=0)
    undo.callback(delete, rds, instance)
    before = has_standby(rds, instance)
    ask(session, rds, instance, "CREATE TABLE kept AS SELECT 1 AS n")

    def change(parameter, value):
        wish = {"ParameterName": parameter, "ParameterValue": value, "ApplyMethod": "pending-reboot"}
        rds.modify_db_parameter_group(DBParameterGroupName=group, Parameters=[wish])

    def break_with(parameter, value):
        change(parameter, value)
        rds.reboot_db_instance(DBInstanceIdentifier=instance)
        wait_for("incompatible-parameters", lambda: status(rds, instance) == "incompatible-parameters")
        wait_for("status fails although every host is ready", lambda: is_listed_by_status(instance, "its parameters"))

    def wait_for_repair():
        wait_for("it is repaired", lambda: status(rds, instance) == "available")
        assert ask_again(session, rds, instance, "SELECT n FROM kept") == [(1,)]
        assert has_standby(rds, instance) == before

    # A kernel that grants any allocation would let the server fill the machine's memory with one terabyte of buffers.
    if pathlib.Path("/proc/sys/vm/overcommit_memory").read_text().strip() != "1":
        break_with("shared_buffers", "134217728")
        assert "shared memory" in wait_for_event(rds, instance, "Correct its parameter group")
        change("shared_buffers", "2048")
        wait_for_repair()
        assert ask(session, rds, instance, "SHOW shared_buffers") == [("16MB",)]
    break_with("max_connections", "2")
    rds.reboot_db_instance(DBInstanceIdentifier=instance)
    rds.modify_db_instance(DBInstanceIdentifier=instance, DBParameterGroupName=f"default.{family(rds)}")
    wait_for_repair()


@pytest.mark.slow
def test_replicas_that_are_created_at_once_are_copied_in_turn(session, rds, single, undo):
    ask(session, rds, single, "CREATE TABLE copied AS SELECT 1 AS n")
    source, count = Server(rds, single), 15 if LONG else 3
    restorable_until(rds, single)
    source.execute("ALTER SYSTEM SET log_replication_commands = on", "SELECT pg_reload_conf()")
    [(checkpointer,)] = source.execute("SELECT pid FROM pg_stat_activity WHERE backend_type = 'checkpointer'")
    more = {} if LONG else {"AvailabilityZone": describe(rds, single)["AvailabilityZone"]}
    running = "SELECT count(*) FROM pg_stat_activity WHERE state = 'active' AND query ~ '^(CHECKPOINT|BASE_BACKUP)'"
    # Each copy starts with a checkpoint, so none can finish before all have been requested.
    with paused(checkpointer), ThreadPoolExecutor(count) as pool:
        replicas = list(pool.map(lambda _: add_replica(rds, undo, single, **more), range(count)))
        wait_for("a copy starts", lambda: source.execute(running) != [(0,)])
        # Describing an instance that is being created waits for some seconds, in which the other copies could start.
        assert status(rds, replicas[-1]) == "creating"
        [(copies,)] = source.execute(running)
    assert copies <= (3 if LONG else 1), "at most one copy for each host"
    slots = "SELECT 1 FROM pg_replication_slots WHERE slot_name ~ '^copy_'"
    wait_for("the source retains WAL for a new copy", lambda: source.execute(slots))
    for replica in replicas:
        assert ask(session, rds, available(rds, replica), "SELECT n FROM copied") == [(1,)]
    assert source.log().count("replication command: BASE_BACKUP") == count
    wait_for("it is released when the replicas have caught up", lambda: not source.execute(slots))


@pytest.mark.no_retry
def test_a_snapshot_has_the_state_at_its_call_and_is_copied_once(session, rds, single, undo):
    restorable_until(rds, single)
    ask(session, rds, single, "CREATE TABLE dropped AS SELECT generate_series(1, 10) AS n")
    server, snapshot, restored = Server(rds, single), name("snapshot"), name("restored")
    [(checkpointer,)] = server.execute("SELECT pid FROM pg_stat_activity WHERE backend_type = 'checkpointer'")
    # As with a large database, no copy of the running server can finish before the table is dropped.
    with paused(checkpointer):
        rds.create_db_snapshot(DBInstanceIdentifier=single, DBSnapshotIdentifier=snapshot)
        returned = now()
        ask(session, rds, single, "DROP TABLE dropped; CREATE TABLE later (n integer)")
    rds.get_waiter("db_snapshot_available").wait(DBSnapshotIdentifier=snapshot, WaiterConfig=SOON)
    undo.callback(rds.delete_db_snapshot, DBSnapshotIdentifier=snapshot)
    rds.restore_db_instance_from_db_snapshot(DBInstanceIdentifier=restored, DBSnapshotIdentifier=snapshot)
    undo.callback(delete, rds, restored)
    assert ask(session, rds, available(rds, restored), "SELECT count(*), to_regclass('later') FROM dropped") == [(10, None)]
    assert rds.describe_db_snapshots(DBSnapshotIdentifier=snapshot)["DBSnapshots"][0]["SnapshotCreateTime"] <= returned
    snapshots = rds.describe_db_snapshots(DBInstanceIdentifier=single)["DBSnapshots"]
    assert sum("a database was backed up" in line for line in server.node_log()) == len(snapshots)
    assert not (server.files.parent / "snapshot").exists()


@pytest.mark.no_retry
@pytest.mark.slow
def test_a_gap_in_the_archive_starts_a_backup_and_is_not_offered(session, rds, single, undo):
    def restore(**when):
        restored = name("restored")
        rds.restore_db_instance_to_point_in_time(SourceDBInstanceIdentifier=single, TargetDBInstanceIdentifier=restored, **when)
        undo.callback(delete, rds, restored)
        return restored

    def backups():
        snapshots = rds.describe_db_snapshots(DBInstanceIdentifier=single, SnapshotType="automated")["DBSnapshots"]
        return sum(snapshot["Status"] == "available" for snapshot in snapshots)

    before, count, server = restorable_until(rds, single), backups(), Server(rds, single)
    with psycopg.connect(**place(session, rds, single)) as connection, paused(parent_of(server.pid())):
        connection.execute("CREATE TABLE in_the_gap AS SELECT 1 AS n")
        lost = now()
        server.remove_wal()
        assert server.execute("SELECT wal_status FROM pg_replication_slots") == [("lost",)]
    wait_for("a new backup", lambda: backups() > count)
    wait_for_event(rds, single, "removed before it was archived")
    assert outcome(restore, RestoreTime=lost) == "InvalidParameterValue"
    wait_for("later times are offered", lambda: restorable_until(rds, single) > lost)
    earlier, latest = restore(RestoreTime=before), restore(RestoreTime=restorable_until(rds, single))
    assert ask(session, rds, available(rds, earlier), "SELECT to_regclass('in_the_gap')") == [(None,)]
    assert ask(session, rds, available(rds, latest), "SELECT n FROM in_the_gap") == [(1,)]
    assert server.execute("SELECT slot_name, wal_status FROM pg_replication_slots") == [("archive", "reserved")]


def find_initdb(resource_id):
    for process in pathlib.Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            # The database's folder may be mounted under another name.
            paths = (process / "cmdline").read_text() + (process / "mountinfo").read_text()
            if (process / "comm").read_text() == "initdb\n" and resource_id in paths:
                return int(process.name)
    return None


@pytest.mark.long
def test_initdb_may_take_more_than_a_minute_while_it_makes_progress(session, rds, undo):
    instance = name("db")
    created = rds.create_db_instance(
        DBInstanceIdentifier=instance, **ENGINE, DBInstanceClass="db.t3.micro", AllocatedStorage=20,
        DBName="shop", MasterUsername="app", MasterUserPassword=PASSWORD)["DBInstance"]
    undo.callback(delete, rds, instance)
    initdb = wait_for("initdb runs", lambda: find_initdb(created["DbiResourceId"]))
    for _ in range(4):
        with paused(initdb):
            time.sleep(18)
            assert find_initdb(created["DbiResourceId"]) == initdb
        time.sleep(0.02)
    assert ask(session, rds, available(rds, instance), "SELECT 1") == [(1,)]


@pytest.mark.slow
def test_postgresql_that_is_installed_later_is_used_without_a_restart(undo):
    region = OwnRegion()
    undo.callback(region.remove)
    versions = region.directory / "postgresql"
    # The user that runs the servers has to reach their programs.
    region.directory.chmod(0o755)
    # The machine's own folder of downloads may have other versions.
    region.settings = f'sql-node: postgresql = "{versions}"\nsql-node: engines_dir = "{region.directory / "engines"}"'
    region.environment = {"BREAKWATER_NO_ENGINES": "1"}
    region.up()
    rds = region.client("rds")
    assert outcome(create, rds=rds, EngineVersion=None) == "InsufficientDBInstanceCapacity"
    versions.symlink_to("/usr/lib/postgresql")
    wait_for("a version is offered", lambda: rds.describe_db_engine_versions(Engine="postgres")["DBEngineVersions"])
    endpoint = describe(rds, create(rds, EngineVersion=None, BackupRetentionPeriod=0))["Endpoint"]
    with psycopg.connect(f"postgresql://app:{PASSWORD}@{endpoint['Address']}:{endpoint['Port']}/shop") as connection:
        assert connection.execute("SELECT 1").fetchall() == [(1,)]
