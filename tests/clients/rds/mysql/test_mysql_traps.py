"""The ways in which MariaDB and MySQL could lose or stall commits. docs/design/mysql.md lists them."""

import contextlib
import os
import pathlib
import signal
import struct
import threading
from concurrent.futures import ThreadPoolExecutor, wait

import pymysql
import pytest
from calls import chaos
from database_hosts import killed, parent_of, paused
from databases import delete, describe, has_standby, zones
from identities import ONCE, name
from mysql_instances import ENGINES, Server, available, create, create_replica, execute, login, query_with_retries
from own_region import wait_for

CONTROL = [f"control-node-{zone}1" for zone in "abc"]
# The errors with which MariaDB and MySQL refuse users while they are closed.
CLOSED = (1203, 1226, 3032)
ROWS = 20
SEMI_SYNCHRONOUS = "@rpl_semi_sync_slave = 1, @rpl_semi_sync_replica = 1"
WAITING = "SELECT id FROM information_schema.processlist WHERE state LIKE 'Waiting for semi-sync ACK%'"


@pytest.fixture(scope="module")
def rds(session):
    return session.client("rds", config=ONCE)


@pytest.fixture(scope="module", params=ENGINES)
def instance(request, rds):
    instance = create(rds, request.param, MultiAZ=True)
    yield instance
    delete(rds, instance)


def node_of(server):
    pid = server.pid()
    while pathlib.Path(f"/proc/{pid}/comm").read_text().strip() != "sql-node":
        pid = parent_of(pid)
    return pid


class Pair:
    """An instance whose servers are in sync, with a new table. `primary` and `standby` are the servers at the start."""

    def __init__(self, session, rds, instance):
        self.session, self.rds, self.instance = session, rds, instance
        self.table = "shop." + name("t").replace("-", "_")
        self.query(f"CREATE TABLE {self.table} (n INT PRIMARY KEY, text VARCHAR(200))")
        self.zones = has_standby(rds, available(rds, instance))
        self.primary, self.standby = (Server(rds, instance, zone) for zone in self.zones)
        self.is_mariadb = describe(rds, instance)["Engine"] == "mariadb"
        [(port,)] = self.primary.execute("SELECT @@port")
        # This works without the control nodes.
        self.direct = login(session, rds, instance) | {"host": self.primary.address, "port": port, "ssl_verify_identity": False}
        wait_for("the standby has the table", lambda: self.standby.execute(f"SHOW TABLES FROM shop LIKE '{self.table[5:]}'"))

    def query(self, *statements):
        return query_with_retries(self.session, self.rds, self.instance, *statements)

    def insert(self, *numbers):
        execute(self.direct, *(f"INSERT INTO {self.table} VALUES ({n}, REPEAT('<{n}>', 30))" for n in numbers))

    def numbers(self, server=None):
        return {n for (n,) in (server.execute if server else self.query)(f"SELECT n FROM {self.table}")}

    @contextlib.contextmanager
    def unsupervised(self, *servers):
        """Pauses the control nodes and the sql-nodes of these servers, so that nothing repairs what a test sets up."""
        with contextlib.ExitStack() as stack:
            for host in CONTROL:
                chaos("pause", host)
                stack.callback(chaos, "resume", host)
            for server in servers:
                stack.enter_context(paused(node_of(server)))
            yield
        wait_for("the control nodes respond", self.responds)

    def responds(self):
        with contextlib.suppress(self.rds.exceptions.ClientError):
            return describe(self.rds, self.instance)

    def start_waiting_commit(self, pool, number):
        commit = pool.submit(self.insert, number)
        wait_for("the commit waits", lambda: self.primary.execute(WAITING))
        return commit

    def acknowledge_without_applying(self):
        self.standby.execute("STOP REPLICA SQL_THREAD")
        self.insert(*range(ROWS))
        assert not self.numbers(self.standby)

    def find_in_relay_log(self, number):
        """The file and the offset of a row's text."""
        text = f"<{number}>".encode() * 30
        path = max(path for path in (self.standby.home / "relay").glob("relay.0*") if text in path.read_bytes())
        return path, path.read_bytes().rindex(text)

    def wait_for_promotion(self):
        wait_for("the standby is promoted", lambda: zones(self.rds, self.instance)[0] == self.zones[1])

    def fail_over(self):
        """Waits until the standby has applied everything, so that a failover is possible."""
        def is_in_sync():
            position = f"SELECT @@{'gtid_binlog_pos' if self.is_mariadb else 'gtid_executed'}"
            with contextlib.suppress(pymysql.Error, OSError):
                applied = self.standby.execute(position) == self.primary.execute(position)
                return applied and zones(self.rds, self.instance) == self.zones

        wait_for("the standby is in sync", is_in_sync, 180)
        self.rds.reboot_db_instance(DBInstanceIdentifier=available(self.rds, self.instance), ForceFailover=True)
        self.wait_for_promotion()
        available(self.rds, self.instance)

    def assert_copies_have(self, numbers):
        assert self.numbers() == set(numbers)
        standby = Server(self.rds, self.instance, has_standby(self.rds, self.instance)[1])
        wait_for("the standby has the same rows", lambda: self.numbers(standby) == set(numbers))


@pytest.fixture
def pair(session, rds, instance):
    return Pair(session, rds, instance)


@pytest.fixture
def pool():
    with ThreadPoolExecutor() as pool:
        yield pool


def test_the_standby_syncs_for_each_acknowledgement_instead_of_each_event(pair):
    """The fault test's power losses show that it does sync."""
    assert pair.standby.execute("SELECT @@sync_relay_log") == [(0,)]


@pytest.mark.parametrize("standby_is", [
    "restarted", pytest.param("running", marks=pytest.mark.long), pytest.param("cut in mid-transaction", marks=pytest.mark.long)])
def test_a_promotion_applies_what_exists_only_in_the_relay_log(pair, standby_is):
    with contextlib.ExitStack() as later:
        with pair.unsupervised(pair.standby):
            pair.acknowledge_without_applying()
            if standby_is == "cut in mid-transaction":
                pair.insert(ROWS)
            later.enter_context(killed(pair.zones[0]))
            if standby_is != "running":
                os.kill(pair.standby.pid(), signal.SIGKILL)
            if standby_is == "cut in mid-transaction":
                # As if the last transaction had never been completely received, nor acknowledged.
                os.truncate(*pair.find_in_relay_log(ROWS))
        pair.wait_for_promotion()
        assert pair.numbers() == set(range(ROWS))
    pair.assert_copies_have(range(ROWS))


@pytest.mark.long
def test_a_damaged_relay_log_cancels_the_failover(pair):
    with contextlib.ExitStack() as later:
        with pair.unsupervised(pair.standby):
            pair.acknowledge_without_applying()
            later.enter_context(killed(pair.zones[0]))
            os.kill(pair.standby.pid(), signal.SIGKILL)
            path, offset = pair.find_in_relay_log(ROWS // 2)
            with path.open("r+b") as file:
                os.pwrite(file.fileno(), bytes(16), offset)
        pair.wait_for_promotion()
        wait_for("the promotion is refused", lambda: "a promotion would lose commits" in "".join(pair.standby.node_log()))
    wait_for("the failover is cancelled", lambda: "cancelled the failover" in "".join(pair.primary.node_log()))
    pair.assert_copies_have(range(ROWS))
    assert zones(pair.rds, pair.instance) == pair.zones


@pytest.mark.long
def test_a_termination_signal_acknowledges_no_waiting_commit(pair, pool):
    with pair.unsupervised(pair.primary, pair.standby):
        pair.standby.execute("STOP REPLICA IO_THREAD")
        commit = pair.start_waiting_commit(pool, 1)
        os.kill(pair.primary.pid(), signal.SIGTERM)
        assert isinstance(commit.exception(), pymysql.OperationalError)
    # Either server may continue, so the commit may or may not survive.
    pair.assert_copies_have(pair.numbers())


@pytest.mark.long
def test_a_stopping_node_acknowledges_no_waiting_commit(pair):
    connections = [pymysql.connect(**pair.direct) for _ in range(24)]
    # A group's first commit waits for all of it. In either order of the sessions, others come after that one.
    connections = connections[12:] + connections[:12]
    inserting = "SELECT id FROM information_schema.processlist WHERE info LIKE 'INSERT INTO shop%'"
    with ThreadPoolExecutor(len(connections)) as pool, pair.unsupervised(pair.standby):
        pair.standby.execute("STOP REPLICA IO_THREAD")
        commits = []
        for n, connection in enumerate(connections):
            commits.append(pool.submit(connection.query, f"INSERT INTO {pair.table} VALUES ({n}, '')"))
            wait_for("the commit waits", lambda: len(pair.primary.execute(inserting)) == len(commits))
        os.kill(node_of(pair.primary), signal.SIGTERM)
        acknowledged = [n for n, commit in enumerate(commits) if not commit.exception()]
    assert not acknowledged
    pair.assert_copies_have(pair.numbers())


@pytest.mark.long
def test_no_user_sees_a_commit_that_only_a_restarted_primary_has(pair, pool):
    def is_committed():
        with contextlib.suppress(pymysql.Error, OSError):
            return pair.numbers(pair.primary) == {1}

    with contextlib.ExitStack() as later:
        with pair.unsupervised(pair.standby):
            pair.standby.execute("STOP REPLICA IO_THREAD")
            commit = pair.start_waiting_commit(pool, 1)
            os.kill(pair.primary.pid(), signal.SIGKILL)
            assert commit.exception()
            wait_for("the restart commits the transaction", is_committed)
            wait_for("the node waits for the standby", lambda: pair.primary.execute(WAITING))
            with pytest.raises(pymysql.Error) as refusal:
                execute(pair.direct, "SELECT 1")
            assert refusal.value.args[0] in CLOSED
            later.enter_context(killed(pair.zones[0]))
        pair.wait_for_promotion()
        assert not pair.numbers()
    # The previous primary has diverged, and MySQL would follow the new one without an error.
    pair.assert_copies_have([])


@pytest.mark.long
def test_a_rewound_primary_never_uses_its_gtids_again(pair, pool):
    identity = f"SELECT @@{'server_id' if pair.is_mariadb else 'server_uuid'}"
    before = pair.primary.execute(identity)
    with contextlib.ExitStack() as later:
        with pair.unsupervised(pair.standby):
            pair.standby.execute("STOP REPLICA IO_THREAD")
            pair.start_waiting_commit(pool, 1)
            later.enter_context(killed(pair.zones[0]))
        pair.wait_for_promotion()
    pair.assert_copies_have([])
    assert pair.primary.execute(identity) != before


@pytest.mark.long
@pytest.mark.parametrize("clients", [1, 3])
def test_commits_are_released_when_the_standby_reconnects_and_already_has_them(pair, pool, clients):
    def reconnect(acknowledges):
        variable = f"rpl_semi_sync_{'slave' if pair.is_mariadb else 'replica'}_enabled"
        pair.standby.execute("STOP REPLICA IO_THREAD", f"SET GLOBAL {variable} = {acknowledges}")
        # MySQL forgets the node's login when its receiver stops. A user's can't acknowledge, so the node has to reconnect then.
        if acknowledges and not pair.is_mariadb:
            return
        account = "" if pair.is_mariadb else f" USER = '{pair.direct['user']}' PASSWORD = '{pair.direct['password']}'"
        pair.standby.execute(f"START REPLICA IO_THREAD{account}")
        wait_for("the standby streams", lambda: pair.standby.replica_status()["Replica_IO_Running"] == "Yes")

    with pair.unsupervised(pair.standby):
        reconnect(acknowledges=0)
        commits = [pair.start_waiting_commit(pool, n) for n in range(clients)]
        # In MariaDB, a third group of commits isn't logged while two wait.
        wait_for("the standby has them", lambda: len(pair.numbers(pair.standby)) >= min(clients, 2))
        reconnect(acknowledges=1)
    for commit in commits:
        commit.result()
    pair.assert_copies_have(range(clients))


@pytest.mark.long
def test_replication_recovers_when_the_master_user_resets_the_binary_log(session, rds, pair):
    replica = create_replica(rds, pair.instance)
    try:
        pair.insert(1)
        is_8_4 = not pair.is_mariadb and not describe(rds, pair.instance)["EngineVersion"].startswith("8.0")
        pair.query("RESET BINARY LOGS AND GTIDS" if is_8_4 else "RESET MASTER")
        pair.query(f"REPLACE INTO {pair.table} VALUES (2, '')")
        wait_for("the replica has both rows", lambda: query_with_retries(
            session, rds, replica, f"SELECT n FROM {pair.table} ORDER BY n") == [(1,), (2,)])
        pair.assert_copies_have([1, 2])
        rds.reboot_db_instance(DBInstanceIdentifier=available(rds, pair.instance), ForceFailover=True)
        available(rds, pair.instance)
        pair.assert_copies_have([1, 2])
    finally:
        delete(rds, replica)


def test_a_cancelled_commit_is_not_acknowledged_before_the_standby_has_it(pair, pool):
    connection = pymysql.connect(**pair.direct)
    with contextlib.ExitStack() as later:
        with pair.unsupervised(pair.standby):
            pair.standby.execute("STOP REPLICA IO_THREAD")
            commit = pool.submit(connection.query, f"INSERT INTO {pair.table} VALUES (1, '')")
            wait_for("the commit waits", lambda: pair.primary.execute(WAITING))
            pair.primary.execute(f"KILL QUERY {connection.thread_id()}")
            read = pool.submit(execute, pair.direct, f"SELECT n FROM {pair.table}")
            wait([commit], timeout=2)
            later.enter_context(killed(pair.zones[0]))
        assert commit.exception()
        assert read.exception() or not read.result()
        pair.wait_for_promotion()
    pair.assert_copies_have([])


def test_a_cancelled_commit_completes_when_the_standby_has_it(pair, pool):
    connection = pymysql.connect(**pair.direct)
    with pair.unsupervised(), paused(pair.standby.pid()):
        commit = pool.submit(connection.query, f"INSERT INTO {pair.table} VALUES (1, '')")
        wait_for("the commit waits", lambda: pair.primary.execute(WAITING))
        pair.primary.execute(f"KILL QUERY {connection.thread_id()}")
    wait([commit])
    pair.assert_copies_have([1])


def acknowledge_as_replica(connection, variables, log, offset, received):
    """Follows the binary log as a user's own semi-synchronous replica does."""
    def send(payload):
        connection._write_bytes(struct.pack("<I", len(payload)) + payload)

    connection.query(f"SET {variables}")
    connection.query("SET @mariadb_slave_capability = 4, @master_binlog_checksum = 'CRC32', @source_binlog_checksum = 'CRC32'")
    send(struct.pack("<BIHI", 0x12, offset, 0, 77) + log.encode())
    with contextlib.suppress(pymysql.Error):
        while True:
            packet = connection._read_bytes(int.from_bytes(connection._read_bytes(4)[:3], "little"))
            if packet[:3] == b"\x00\xef\x01":
                send(b"\xef" + packet[16:20] + bytes(4) + log.encode())
            received.append(packet[:3])


@contextlib.contextmanager
def users_replica(pair, variables):
    """Starts at the end of the binary log. Yields the first bytes of the packets that it receives."""
    log = max((pair.primary.home / "data").glob("binlog.??????"))
    connection, received = pymysql.connect(**pair.direct), []
    arguments = [connection, variables, log.name, log.stat().st_size, received]
    threading.Thread(target=acknowledge_as_replica, args=arguments, daemon=True).start()
    wait_for("the replica is connected", lambda: received)
    assert received[0][0] == 0
    yield received
    pair.primary.execute(f"KILL {connection.thread_id()}")


def test_a_users_own_replica_acknowledges_no_commit(pair, pool):
    # The library doesn't recognize this query, so the replica does become semi-synchronous.
    with users_replica(pair, f"@other = 1, {SEMI_SYNCHRONOUS}") as received:
        with pair.unsupervised(pair.standby):
            pair.standby.execute("STOP REPLICA IO_THREAD")
            commit = pool.submit(pair.insert, 1)
            wait_for("the replica acknowledges", lambda: b"\x00\xef\x01" in received)
            assert not wait([commit], timeout=2).done
        commit.result()
    pair.assert_copies_have([1])


def test_a_users_own_replica_acknowledges_no_commit_by_reconnecting_after_it(pair, pool):
    with pair.unsupervised(pair.standby):
        pair.standby.execute("STOP REPLICA IO_THREAD")
        commit = pair.start_waiting_commit(pool, 1)
        with users_replica(pair, SEMI_SYNCHRONOUS):
            assert not wait([commit], timeout=2).done
    commit.result()
    # A real replica would have seen this, and continued asynchronously.
    assert not pair.query("SHOW VARIABLES LIKE 'rpl_semi_sync_master_enabled'")
    pair.assert_copies_have([1])


def test_a_long_migration_causes_no_copy(pair):
    pid = pair.standby.pid()
    columns = ", ".join(f"ADD c{n} INT COMMENT '{'a' * 200}'" for n in range(100))
    pair.query(f"ALTER TABLE {pair.table} ADD (serial INT DEFAULT 0, b TINYINT(1)), {columns}")
    pair.query(f"ALTER TABLE {pair.table} DROP COLUMN serial", f"INSERT INTO {pair.table} (n) VALUES (1)")
    pair.assert_copies_have([1])
    assert pair.standby.pid() == pid


@pytest.mark.slow
def test_a_lock_wait_beside_a_prepared_transaction_causes_no_copy(pair, pool):
    pid = pair.standby.pid()
    pair.insert(1)
    execute(pair.direct, "XA START 'x'", f"INSERT INTO {pair.table} VALUES (2, '')", "XA END 'x'", "XA PREPARE 'x'")
    try:
        wait_for("the standby has prepared it", lambda: pair.standby.execute("XA RECOVER"))
        lock = pool.submit(pair.standby.execute, "BEGIN", f"SELECT n FROM {pair.table} WHERE n = 1 FOR UPDATE", "DO SLEEP(7)")
        sleeping = "SELECT id FROM information_schema.processlist WHERE info LIKE 'DO SLEEP%'"
        wait_for("the row is locked", lambda: pair.standby.execute(sleeping))
        pair.query(f"DELETE FROM {pair.table} WHERE n = 1")
        lock.result()
    finally:
        pair.query("XA COMMIT 'x'")
    pair.assert_copies_have([2])
    assert pair.standby.pid() == pid


@pytest.mark.parametrize("column", [
    "id INT AUTO_INCREMENT PRIMARY KEY", pytest.param("id CHAR(36) DEFAULT (uuid())", marks=pytest.mark.slow)])
def test_a_new_column_has_the_same_values_after_a_failover(pair, column):
    if "uuid" in column and not pair.is_mariadb:
        pytest.skip("MySQL refuses this statement")
    table = f"{pair.table}_keyless"
    pair.query(f"CREATE TABLE {table} (text VARCHAR(20))")
    with pymysql.connect(**pair.direct) as first:
        first.query("BEGIN")
        first.query(f"INSERT INTO {table} VALUES ('first')")
        pair.query(f"INSERT INTO {table} VALUES ('second')")
        first.commit()
    pair.query(f"ALTER TABLE {table} ADD {column}")
    rows = pair.query(f"UPDATE {table} SET text = 'changed' WHERE text = 'first'", f"SELECT * FROM {table} ORDER BY text")
    pair.fail_over()
    assert pair.query(f"SELECT * FROM {table} ORDER BY text") == rows


@pytest.mark.slow
@pytest.mark.parametrize("commit_before_failover", [True, pytest.param(False, marks=pytest.mark.long)])
def test_prepared_transactions_on_a_table_without_a_key_survive_a_failover(pair, commit_before_failover):
    table = f"{pair.table}_keyless"
    pair.query(f"CREATE TABLE {table} (n INT, text VARCHAR(20))", f"INSERT INTO {table} VALUES (1, ''), (2, '')")
    for n in (1, 2):
        execute(
            pair.direct, "SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED", f"XA START 'x{n}'",
            f"UPDATE {table} SET text = 'changed' WHERE n = {n}", f"XA END 'x{n}'", f"XA PREPARE 'x{n}'")
    if not commit_before_failover:
        pair.fail_over()
    pair.query("XA COMMIT 'x2'", "XA COMMIT 'x1'")
    if commit_before_failover:
        pair.fail_over()
    assert pair.query(f"SELECT * FROM {table} ORDER BY n") == [(1, "changed"), (2, "changed")]


def test_scheduled_events_keep_their_state_after_a_failover(pair):
    events = "SELECT event_name, status, definer FROM information_schema.events ORDER BY 1"
    for event, state in (("disabled", "ENABLE"), ("enabled", "DISABLE"), ("never", "DISABLE"), ("plain", "")):
        pair.query(f"CREATE EVENT {event} ON SCHEDULE EVERY 1 DAY {state} DO SELECT 1")
    try:
        pair.query("ALTER EVENT enabled ENABLE", "ALTER EVENT disabled DISABLE")
        with killed(pair.zones[0]):
            pair.wait_for_promotion()
            assert pair.query(events) == [
                ("disabled", "DISABLED", "app@%"), ("enabled", "ENABLED", "app@%"), ("never", "DISABLED", "app@%"),
                ("plain", "ENABLED", "app@%")]
    finally:
        pair.query(*(f"DROP EVENT {event}" for event in ("disabled", "enabled", "never", "plain")))


@pytest.mark.slow
def test_a_one_time_event_runs_once_if_it_falls_due_around_a_failover(pair):
    def schedule(event, number):
        pair.query(f"""CREATE EVENT {event} ON SCHEDULE AT NOW() + INTERVAL 2 SECOND ON COMPLETION PRESERVE
            DO INSERT INTO {pair.table} SELECT {number} + count(*), '' FROM {pair.table}""")

    enabled = "SELECT event_name FROM information_schema.events WHERE status = 'ENABLED'"
    try:
        pair.primary.execute("SET GLOBAL event_scheduler = ON")
        schedule("early", 10)
        wait_for("the standby has recorded the run", lambda: pair.numbers(pair.standby) and pair.standby.execute(
            "SELECT id FROM mysql.rds_disabled_events WHERE id = CONCAT(HEX('shop'), '.', HEX('early'))"))
        pair.primary.execute("SET GLOBAL event_scheduler = OFF")
        schedule("late", 20)
        wait_for("the event is overdue", lambda: pair.query(f"{enabled} AND execute_at < NOW()"))
        pair.fail_over()
        pair.standby.execute("SET GLOBAL event_scheduler = ON")
        wait_for("the overdue event has run", lambda: len(pair.numbers()) > 1 and not pair.query(enabled))
        assert pair.numbers() == {10, 21}
    finally:
        pair.query("DROP EVENT IF EXISTS early", "DROP EVENT IF EXISTS late")
