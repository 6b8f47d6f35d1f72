"""RDS for MariaDB and MySQL: snapshots, and restores to a point in time."""

import datetime
import os
import signal
import time
from concurrent.futures import ThreadPoolExecutor

import pymysql
import pytest
from calls import outcome
from databases import describe, has_standby
from identities import ONCE, name
from mysql_instances import (
    ENGINES,
    LONG,
    PATIENT,
    Server,
    available,
    create,
    create_replica,
    login,
    query,
    query_with_retries,
)
from own_region import wait_for

CREATE_TABLE = "CREATE TABLE numbers (n BIGINT PRIMARY KEY, padding LONGBLOB)"
SELECT = "SELECT n FROM numbers ORDER BY n"


@pytest.fixture(scope="module")
def rds(session):
    return session.client("rds", config=ONCE)


@pytest.fixture
def instances(rds):
    """The instances to delete after a test."""
    created: list[str] = []
    yield created
    for instance in reversed(created):
        rds.delete_db_instance(DBInstanceIdentifier=instance, SkipFinalSnapshot=True)
    for instance in created:
        rds.get_waiter("db_instance_deleted").wait(DBInstanceIdentifier=instance, WaiterConfig=PATIENT)


def now():
    """Returns the present time in the API's resolution, which is a millisecond."""
    milliseconds = time.time_ns() // 1_000_000 + 1
    while time.time_ns() // 1_000_000 <= milliseconds:
        pass
    # The call's float must not be rounded down to the previous millisecond.
    return datetime.datetime.fromtimestamp(0, datetime.UTC) + datetime.timedelta(milliseconds=milliseconds, microseconds=100)


def restorable(rds, instance):
    return wait_for("the instance can be restored", lambda: describe(rds, instance).get("LatestRestorableTime"))


def restore_to(rds, instances, source, target_time=None, **more):
    restored = name("restored")
    when = {"RestoreTime": target_time} if target_time else {"UseLatestRestorableTime": True}
    rds.restore_db_instance_to_point_in_time(
        SourceDBInstanceIdentifier=source, TargetDBInstanceIdentifier=restored, **when, **more)
    instances.append(restored)
    return restored


def restore_snapshot(rds, instances, snapshot):
    rds.get_waiter("db_snapshot_available").wait(DBSnapshotIdentifier=snapshot, WaiterConfig=PATIENT)
    restored = name("restored")
    rds.restore_db_instance_from_db_snapshot(DBInstanceIdentifier=restored, DBSnapshotIdentifier=snapshot)
    instances.append(restored)
    return restored


def numbers(session, rds, instance):
    return [n for n, in query(session, rds, available(rds, instance), SELECT)]


def insert(number):
    return f"INSERT INTO numbers (n) VALUES ({number})"


@pytest.mark.parametrize("engine", ENGINES)
def test_a_restore_has_exactly_the_commits_before_its_time_across_a_failover(session, rds, instances, engine):
    source = create(rds, engine, MultiAZ=True)
    instances.append(source)
    _, standby_zone = has_standby(rds, source)
    restorable(rds, source)
    arguments = login(session, rds, source)

    def commit_around_a_time(number):
        """Commits `number` just before the returned time, and the next one just after it."""
        with pymysql.connect(**arguments) as connection, pymysql.connect(**arguments) as slow, ThreadPoolExecutor(1) as pool:
            # This statement starts before the time, and waits for the lock until after it.
            connection.query("DO GET_LOCK('slow', 60)")
            late = pool.submit(slow.query, insert(f"{number + 1} + GET_LOCK('slow', 60)"))
            is_waiting = "SELECT 1 FROM information_schema.processlist WHERE state = 'User lock'"
            wait_for("the slow statement waits", lambda: query(session, rds, source, is_waiting))
            connection.query(insert(number))
            between = now()
            connection.query(insert(number + 1))
            connection.query("DO RELEASE_LOCK('slow')")
            late.result()
        return between

    query(session, rds, source, CREATE_TABLE)
    before_failover = commit_around_a_time(10)
    # The primary hasn't archived these commits, so their times must come from the standby.
    os.kill(Server(rds, source).pid(), signal.SIGKILL)
    wait_for("the standby is the primary", lambda: describe(rds, source)["AvailabilityZone"] == standby_zone)
    query_with_retries(session, rds, source, "INSERT IGNORE INTO numbers (n) VALUES (19)")
    after_failover = commit_around_a_time(20)

    available(rds, source)
    earlier = restore_to(rds, instances, source, before_failover)
    later = restore_to(rds, instances, source, after_failover, MultiAZ=True)
    assert numbers(session, rds, earlier) == [10]
    assert numbers(session, rds, later) == [10, 11, 12, 19, 20]

    # A restored instance has its own standby and archive.
    _, standby_zone = has_standby(rds, later)
    query(session, rds, later, insert(30))
    standby = Server(rds, later, standby_zone)
    wait_for("the standby has the commit", lambda: standby.execute("SELECT n FROM shop.numbers WHERE n = 30"))
    restorable(rds, later)
    if LONG:
        # The replica is a copy of the standby.
        instances.append(create_replica(rds, later))
        assert numbers(session, rds, instances[-1]) == [10, 11, 12, 19, 20, 30]


@pytest.mark.parametrize("engine", ENGINES)
def test_snapshots_of_an_encrypted_instance_have_the_state_at_their_calls(session, rds, instances, engine):
    source = create(rds, engine, StorageEncrypted=True)
    instances.append(source)
    manual, final = name("manual"), name("final")
    restorable(rds, source)
    # This transaction spans several pieces of the archive.
    large = "INSERT INTO numbers VALUES " + ", ".join(f"({n}, REPEAT('x', 3000000))" for n in (1, 2, 3))
    query(session, rds, source, CREATE_TABLE, large)
    rds.create_db_snapshot(DBInstanceIdentifier=source, DBSnapshotIdentifier=manual)
    query(session, rds, source, insert(4))
    from_manual = restore_snapshot(rds, instances, manual)
    instances.remove(available(rds, source))
    rds.delete_db_instance(DBInstanceIdentifier=source, FinalDBSnapshotIdentifier=final)
    from_final = restore_snapshot(rds, instances, final)
    assert numbers(session, rds, from_manual) == [1, 2, 3]
    assert numbers(session, rds, from_final) == [1, 2, 3, 4]
    for restored in (from_manual, from_final):
        assert describe(rds, restored)["StorageEncrypted"]
        assert query(session, rds, restored, "SELECT sum(length(padding)) FROM numbers") == [(9_000_000,)]
    for snapshot in (manual, final):
        rds.delete_db_snapshot(DBSnapshotIdentifier=snapshot)


@pytest.mark.long
@pytest.mark.parametrize("engine", ENGINES)
def test_a_reset_of_the_binary_log_is_a_gap_that_a_new_backup_ends(session, rds, instances, engine):
    source = create(rds, engine)
    instances.append(source)
    restorable(rds, source)
    query(session, rds, source, CREATE_TABLE, insert(1))
    before_gap = now()
    # A restore makes the primary archive what it has.
    assert numbers(session, rds, restore_to(rds, instances, source)) == [1]
    query(session, rds, source, insert(2))
    in_gap = now()
    is_renamed = describe(rds, source)["EngineVersion"].startswith("8.4")
    query(session, rds, source, "RESET BINARY LOGS AND GTIDS" if is_renamed else "RESET MASTER")

    def backups():
        snapshots = rds.describe_db_snapshots(DBInstanceIdentifier=source, SnapshotType="automated")["DBSnapshots"]
        return [snapshot["Status"] for snapshot in snapshots]

    wait_for("a second backup is complete", lambda: backups() == ["available"] * 2)
    query_with_retries(session, rds, source, "INSERT IGNORE INTO numbers (n) VALUES (3)")
    assert outcome(restore_to, rds=rds, instances=instances, source=source, target_time=in_gap) == "InvalidParameterValue"
    earlier, latest = restore_to(rds, instances, source, before_gap), restore_to(rds, instances, source)
    assert numbers(session, rds, earlier) == [1]
    assert numbers(session, rds, latest) == [1, 2, 3]


@pytest.mark.long
@pytest.mark.parametrize("engine", ENGINES)
def test_both_servers_purge_logs_that_are_archived_and_beyond_the_retention_period(session, rds, instances, engine):
    source = create(rds, engine, MultiAZ=True)
    instances.append(source)
    servers = [Server(rds, source, zone) for zone in has_standby(rds, source)]
    restorable(rds, source)
    query(session, rds, source, "CALL mysql.rds_set_configuration('binlog retention hours', 48)", CREATE_TABLE)

    def logs(server):
        return [row[0] for row in server.execute("SHOW BINARY LOGS")]

    def close_log(server, hours_ago):
        server.execute("FLUSH LOCAL BINARY LOGS")
        *closed, _ = logs(server)
        for log in closed:
            path = server.home / "data" / log
            os.utime(path, (time.time(), min(path.stat().st_mtime, time.time() - hours_ago * 3_600)))
        return closed[-1]

    for server in servers:
        close_log(server, 49)
    query(session, rds, source, insert(1))
    retained = [close_log(server, 25) for server in servers]
    query(session, rds, source, insert(2))
    wait_for("only the expired logs are purged", lambda: [logs(server)[0] for server in servers] == retained)
    assert numbers(session, rds, restore_to(rds, instances, source)) == [1, 2]
    query(session, rds, source, "CALL mysql.rds_set_configuration('binlog retention hours', NULL)")
    wait_for("all closed logs are purged", lambda: all(len(logs(server)) == 1 for server in servers))
    assert numbers(session, rds, restore_to(rds, instances, source)) == [1, 2]


@pytest.mark.long
@pytest.mark.parametrize("engine", ENGINES)
def test_a_restore_replays_overlapping_prepared_transactions_on_a_table_without_a_key(session, rds, instances, engine):
    source = create(rds, engine)
    instances.append(source)
    restorable(rds, source)
    query(session, rds, source, "CREATE TABLE keyless (n INT, word TEXT)", "INSERT INTO keyless VALUES (0, ''), (1, ''), (2, '')")
    with pymysql.connect(**login(session, rds, source)) as first, pymysql.connect(**login(session, rds, source)) as second:
        for n, connection in enumerate([first, second]):
            for statement in (
                    "SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED", f"XA START '{n}'",
                    f"UPDATE keyless SET word = 'prepared' WHERE n = {n}", f"XA END '{n}'", f"XA PREPARE '{n}'"):
                connection.query(statement)
        query(
            session, rds, source, "SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED",
            "UPDATE keyless SET word = 'plain' WHERE n = 2", "FLUSH BINARY LOGS")
        second.query("XA ROLLBACK '1'")
        first.query("XA COMMIT '0'")
    restored = available(rds, restore_to(rds, instances, source))
    assert query(session, rds, restored, "SELECT word FROM keyless ORDER BY n") == [("prepared",), ("",), ("plain",)]


@pytest.mark.long
@pytest.mark.parametrize("engine", ENGINES)
def test_a_restore_replays_all_kinds_of_statements(session, rds, instances, engine):
    source = create(rds, engine)
    instances.append(source)
    restorable(rds, source)
    query(
        session, rds, source, CREATE_TABLE, insert(1), "CREATE TABLE copied AS SELECT n FROM numbers",
        "CREATE TRIGGER copying AFTER INSERT ON numbers FOR EACH ROW BEGIN INSERT INTO copied VALUES (NEW.n); END",
        "CREATE FUNCTION total() RETURNS BIGINT READS SQL DATA RETURN (SELECT /* all */ sum(n) FROM copied)",
        "CREATE VIEW totals AS SELECT total() AS n", "CREATE EVENT daily ON SCHEDULE EVERY 1 DAY DO DO 1",
        "CREATE USER reader IDENTIFIED BY 'secret98'", "GRANT SELECT, EXECUTE ON shop.* TO reader", "FLUSH PRIVILEGES",
        "BEGIN", insert(2), "SAVEPOINT s", insert(100), "ROLLBACK TO s", "COMMIT",
        "XA START 'x'", insert(4), "XA END 'x'", "XA PREPARE 'x'", "XA COMMIT 'x'", "FLUSH BINARY LOGS",
        "ALTER TABLE numbers ADD COLUMN note TEXT", "OPTIMIZE TABLE numbers",
        "INSERT INTO numbers VALUES (8, x'00ff0a5c', 'caf\u00e9')", "XA START 'y'", insert(16), "XA END 'y'", "XA PREPARE 'y'")
    restored = restore_to(rds, instances, source)
    assert numbers(session, rds, restored) == [1, 2, 4, 8]
    assert query(session, rds, restored, "SELECT n FROM totals", user="reader", password="secret98") == [(15,)]
    assert query(session, rds, restored, "SELECT padding, note FROM numbers WHERE n = 8") == [(b"\0\xff\n\\", "caf\u00e9")]
    assert query(session, rds, restored, "SELECT status FROM information_schema.events") == [("ENABLED",)]
    assert "/* all */" in query(session, rds, restored, "SHOW CREATE FUNCTION total")[0][2]
    query(session, rds, restored, "XA COMMIT 'y'")
    assert numbers(session, rds, restored) == [1, 2, 4, 8, 16]


@pytest.mark.long
@pytest.mark.parametrize("engine", ENGINES)
def test_a_restore_replays_statements_that_depend_on_settings(session, rds, instances, engine):
    group = name("words")
    family = rds.describe_db_engine_versions(Engine=engine, DefaultOnly=True)["DBEngineVersions"][0]["DBParameterGroupFamily"]
    rds.create_db_parameter_group(DBParameterGroupName=group, DBParameterGroupFamily=family, Description="short words")
    rds.modify_db_parameter_group(DBParameterGroupName=group, Parameters=[
        {"ParameterName": parameter, "ParameterValue": value, "ApplyMethod": "pending-reboot"}
        for parameter, value in {"innodb_ft_min_token_size": "1", "innodb_strict_mode": "0"}.items()])
    source = create(rds, engine, DBParameterGroupName=group)
    instances.append(source)
    restorable(rds, source)
    columns = ", ".join(f"c{n} VARCHAR(200)" for n in range(45))
    query(
        session, rds, source, f"CREATE TABLE wide ({columns}) CHARACTER SET latin1",
        "CREATE TABLE words (text TEXT, FULLTEXT (text))", "INSERT INTO words VALUES ('ox')",
        "SET max_heap_table_size = 64 << 20", "CREATE TABLE cached (text BINARY(255), more VARBINARY(60000)) ENGINE = MEMORY",
        "INSERT INTO cached (text) VALUES " + ", ".join(["('x')"] * 400), CREATE_TABLE)
    if engine == "mariadb":
        query(
            session, rds, source, "CREATE TABLE prices (n INT) WITH SYSTEM VERSIONING",
            "SET system_versioning_alter_history = KEEP", "ALTER TABLE prices ADD COLUMN note TEXT")
    query(session, rds, source, insert(1))
    restored = restore_to(rds, instances, source, DBParameterGroupName=group)
    assert numbers(session, rds, restored) == [1]
    assert query(session, rds, restored, "SELECT text FROM words WHERE MATCH (text) AGAINST ('ox' IN BOOLEAN MODE)") == [("ox",)]
