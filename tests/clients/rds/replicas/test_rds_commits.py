"""What a Multi-AZ PostgreSQL has acknowledged survives a failover, as on AWS's replicated disk."""

import contextlib
import subprocess
from concurrent.futures import ThreadPoolExecutor, wait

import psycopg
import pytest
from calls import chaos
from database_hosts import Server, killed, paused
from databases import PASSWORD, VERSION, ask, ask_again, available, create, delete, family, has_standby, place, zones
from identities import ONCE, name
from own_region import wait_for

pytestmark = pytest.mark.no_retry

CONTROL = [f"control-node-{zone}1" for zone in "abc"]
WAITING = "SELECT pid FROM pg_stat_activity WHERE wait_event = 'SyncRep'"
SENDER = "FROM pg_stat_replication WHERE usename = 'app' AND state = 'streaming'"
needs_slots = pytest.mark.skipif(VERSION in ("13", "14"), reason="users have no slots before version 15")


@pytest.fixture(scope="module")
def rds(session):
    return session.client("rds", config=ONCE)


@pytest.fixture(scope="module")
def instance(rds):
    group = name("group")
    rds.create_db_parameter_group(DBParameterGroupName=group, DBParameterGroupFamily=family(rds), Description="test")
    rds.modify_db_parameter_group(DBParameterGroupName=group, Parameters=[
        {"ParameterName": parameter, "ParameterValue": value, "ApplyMethod": "pending-reboot"}
        for parameter, value in (("rds.logical_replication", "1"), ("max_prepared_transactions", "5"))])
    instance = create(rds, MultiAZ=True, DBParameterGroupName=group)
    yield instance
    delete(rds, instance)
    rds.delete_db_parameter_group(DBParameterGroupName=group)


class Pair:
    def __init__(self, session, rds, instance):
        self.session, self.rds, self.instance = session, rds, instance
        self.table = name("t").replace("-", "_")
        self.query(f"CREATE TABLE {self.table} (n int PRIMARY KEY)")
        self.zones = has_standby(rds, available(rds, instance))
        self.primary, self.standby = (Server(rds, instance, zone) for zone in self.zones)
        self.login = place(session, rds, instance)

    def query(self, sql):
        return ask_again(self.session, self.rds, self.instance, sql)

    @contextlib.contextmanager
    def standby_receives_nothing(self):
        """The control nodes are paused, so that they don't drop it."""
        [(receiver,)] = wait_for("the standby streams", lambda: self.standby.execute("SELECT pid FROM pg_stat_wal_receiver"))
        with contextlib.ExitStack() as stack:
            for host in CONTROL:
                chaos("pause", host)
                stack.callback(chaos, "resume", host)
            stack.enter_context(paused(receiver))
            yield
        wait_for("the control nodes respond", self.responds)

    def responds(self):
        with contextlib.suppress(self.rds.exceptions.ClientError):
            return zones(self.rds, self.instance)

    def wait_for_promotion(self):
        wait_for("the standby is promoted", lambda: zones(self.rds, self.instance)[0] == self.zones[1])

    @contextlib.contextmanager
    def consumer(self, slot, output, options):
        server = "host={host} port={port} user={user} dbname={dbname} sslmode=require".format(**self.login)
        command = [
            self.primary.program("pg_recvlogical"), "-d", f"{server} {options}", f"--slot={slot}", "--start", "--no-loop",
            f"--file={output}", "--fsync-interval=1"]
        output.touch()
        with subprocess.Popen(command, env={"PGPASSWORD": PASSWORD}) as process:
            try:
                wait_for("the consumer streams", lambda: self.primary.execute(f"SELECT 1 {SENDER}"))
                yield
            finally:
                process.kill()

    def changes(self, slot):
        rows = self.query(f"SELECT data FROM pg_logical_slot_peek_changes('{slot}', NULL, NULL)")
        return [int(data.rpartition(":")[2]) for (data,) in rows if self.table in data]


@pytest.fixture
def pair(session, rds, instance):
    return Pair(session, rds, instance)


@pytest.fixture
def slot(pair):
    pair.query("GRANT rds_replication TO app")
    pair.query("SELECT pg_create_logical_replication_slot('changes', 'test_decoding')")
    yield "changes"
    wait_for("the slot is free", lambda: pair.query(
        "SELECT 1 FROM pg_replication_slots WHERE slot_name = 'changes' AND NOT active"))
    pair.query("SELECT pg_drop_replication_slot('changes')")


@pytest.fixture
def pool():
    with ThreadPoolExecutor() as pool:
        yield pool


@pytest.mark.parametrize(("before", "statement", "interruption"), [
    ("SELECT 1", "INSERT INTO {} VALUES (1)", "pg_cancel_backend"),
    ("SELECT 1", "INSERT INTO {} VALUES (1)", "pg_terminate_backend"),
    ("SET synchronous_commit = local", "INSERT INTO {} VALUES (1)", "pg_cancel_backend"),
    ("BEGIN; INSERT INTO {} VALUES (1); PREPARE TRANSACTION 'p'", "COMMIT PREPARED 'p'", "pg_cancel_backend")])
def test_nothing_ends_the_wait_for_the_standby(pair, pool, before, statement, interruption):
    rows = f"SELECT n FROM {pair.table}"
    with psycopg.connect(**pair.login) as connection, psycopg.connect(**pair.login) as other:
        connection.execute(before.format(pair.table))
        with pair.standby_receives_nothing():
            commit = pool.submit(connection.execute, statement.format(pair.table))
            wait_for("the commit waits", lambda: commit.done() or pair.primary.execute(WAITING))
            other.execute(f"SELECT {interruption}({connection.info.backend_pid})")
            assert not wait([commit], timeout=1).done
            assert not other.execute(rows).fetchall()
        wait([commit])
    assert pair.query(rows) == [(1,)]


def test_statements_can_still_be_cancelled_after_a_commit(pair):
    with psycopg.connect(**pair.login) as connection, pytest.raises(psycopg.errors.QueryCanceled):
        connection.execute(f"INSERT INTO {pair.table} VALUES (1)")
        connection.execute("SET statement_timeout = 50")
        connection.execute("SELECT pg_sleep(30)")


@needs_slots
def test_a_consumer_with_the_standbys_name_acknowledges_no_commit(pair, pool, slot, tmp_path):
    standby = pair.query("SHOW synchronous_standby_names")[0][0].strip('"')
    with pair.consumer(slot, tmp_path / "changes", f"application_name={standby}"):
        assert pair.primary.execute(f"SELECT sync_priority {SENDER}") == [(0,)]
        with psycopg.connect(**pair.login) as connection, pair.standby_receives_nothing():
            commit = pool.submit(connection.execute, f"INSERT INTO {pair.table} VALUES (1)")
            # The standby's own connection times out after two seconds.
            is_acknowledged = wait([commit], timeout=5).done
        assert not is_acknowledged


@needs_slots
def test_a_consumer_receives_nothing_that_the_standby_lacks(pair, pool, slot, tmp_path):
    output = tmp_path / "changes"
    with pair.consumer(slot, output, "options=-cwal_sender_timeout=4s"), psycopg.connect(**pair.login) as connection:
        sender = pair.primary.execute(f"SELECT pid {SENDER}")
        connection.execute(f"BEGIN; INSERT INTO {pair.table} VALUES (1)")
        # The standby has the row, and lacks only its commit.
        pair.query(f"INSERT INTO {pair.table} VALUES (2)")
        with pair.standby_receives_nothing():
            commit = pool.submit(connection.execute, "COMMIT")
            wait_for("the commit waits", lambda: pair.primary.execute(WAITING))
            # This outlasts the consumer's timeout.
            assert not wait([commit], timeout=5).done
            assert "n[integer]:1" not in output.read_text()
        wait_for("the consumer receives the row", lambda: "n[integer]:1" in output.read_text())
        pair.query(f"INSERT INTO {pair.table} VALUES (3)")
        wait_for("the consumer receives the next row", lambda: "n[integer]:3" in output.read_text())
        assert pair.primary.execute(f"SELECT pid {SENDER}") == sender


@needs_slots
def test_slot_functions_return_nothing_that_the_standby_lacks(pair, pool, slot):
    with psycopg.connect(**pair.login) as connection, psycopg.connect(**pair.login) as reader:
        reader.execute("SET statement_timeout = 500")
        with pair.standby_receives_nothing():
            commit = pool.submit(connection.execute, f"INSERT INTO {pair.table} VALUES (1)")
            wait_for("the commit waits", lambda: pair.primary.execute(WAITING))
            for function in ("peek_changes", "peek_binary_changes", "get_changes", "get_binary_changes"):
                with pytest.raises(psycopg.errors.QueryCanceled):
                    reader.execute(f"SELECT * FROM pg_logical_slot_{function}('{slot}', NULL, NULL)")
        commit.result()
    assert pair.changes(slot) == [1]


@needs_slots
@pytest.mark.parametrize("is_planned", [True, False])
def test_an_unread_slot_survives_a_failover(session, rds, pair, is_planned):
    pair.query("GRANT rds_replication TO app")
    for slot in ("unread", "dropped"):
        pair.query(f"SELECT pg_create_logical_replication_slot('{slot}', 'test_decoding')")
    pair.query(f"INSERT INTO {pair.table} VALUES (1)")
    if not is_planned:
        # The standby no longer has the WAL of that row.
        pair.standby.execute("ALTER SYSTEM SET wal_keep_size = 0", "SELECT pg_reload_conf()")
        [(segment,)] = pair.primary.execute("SELECT pg_walfile_name(pg_current_wal_insert_lsn())")

        def is_removed():
            pair.primary.execute("SELECT pg_current_xact_id()", "SELECT pg_switch_wal()", "CHECKPOINT")
            pair.standby.execute("CHECKPOINT")
            return not (pair.standby.files / "pg_wal" / segment).exists()

        wait_for("the standby removes the segment", is_removed)
    pair.query(f"INSERT INTO {pair.table} VALUES (2)")
    pair.query("SELECT pg_drop_replication_slot('dropped')")
    with contextlib.ExitStack() as later:
        if is_planned:
            rds.reboot_db_instance(DBInstanceIdentifier=pair.instance, ForceFailover=True)
        else:
            mirror = pair.standby.files.parent / "slots"
            wait_for("the slot is mirrored", lambda: (
                (mirror / "pg_wal" / segment).exists() and not (mirror / "pg_replslot/dropped").exists()))
            later.enter_context(killed(pair.zones[0]))
        pair.wait_for_promotion()
        pair.query(f"INSERT INTO {pair.table} VALUES (3)")
        assert pair.query("SELECT slot_name FROM pg_replication_slots WHERE slot_type = 'logical'") == [("unread",)]
        assert pair.changes("unread") == [1, 2, 3]
    ask(session, rds, pair.instance, "SELECT pg_drop_replication_slot('unread')")
