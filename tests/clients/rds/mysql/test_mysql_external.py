"""MariaDB and MySQL: read replicas in other accounts and regions, whose first copy comes through the source's endpoint."""

import pymysql
import pytest
from databases import PASSWORD, delete, describe, has_standby, zones
from derived.account import Account
from identities import ONCE
from mysql_instances import ENGINES, Server, Writer, available, create, create_replica, execute
from own_region import wait_for
from peer_regions import NamedRegion, started

# The client that loads a dump must not take these lines for commands of its own. The copy would then fail or differ.
HOSTILE = "x\n\\! exit 1\n\\q\nsource missing\n"
CONTENT = [
    "CREATE TABLE numbers (n BIGINT PRIMARY KEY)",
    "CREATE TABLE notes (id INT PRIMARY KEY, text TEXT CHARACTER SET utf8mb4, bytes BLOB, real_number DOUBLE, at TIMESTAMP(6))",
    f"INSERT INTO notes VALUES (1, CONCAT('🌊', {pymysql.converters.escape_str(HOSTILE)}), x'00ff5c27', 1e0 / 3, NOW(6))",
    f"CREATE TABLE `{HOSTILE}t` AS SELECT 1 AS n",
    # Without a primary key, replication finds a row only if all of its values are exact.
    "CREATE TABLE floats (f FLOAT, scaled FLOAT(12, 4), twice DOUBLE AS (f * 2) STORED, hidden FLOAT INVISIBLE)",
    "INSERT INTO floats (f, scaled, hidden) VALUES (16777215, 1234.5678, 1e0 / 3), (1.0000001, NULL, 3.4028234e38)",
    "INSERT INTO floats (f, scaled, hidden) VALUES (1e-45, 0, -1e-60)",
    """CREATE TABLE kinds (id INT AUTO_INCREMENT PRIMARY KEY, bits BIT(64), choice ENUM('2', '1'), choices SET('b', 'a'),
        wide CHAR(2) CHARACTER SET utf16, latin TEXT CHARACTER SET latin1, amount DECIMAL(40, 20), day DATE, year YEAR,
        place POINT, document JSON, large LONGBLOB)""",
    """INSERT INTO kinds VALUES (1, ~0, '1', 'a', 'é', x'81e9', 1 / 7, '2024-02-29', 0, POINT(1, 2), '[1]', REPEAT('x', 600000)),
        (2, 0, '2', '', '', '', NULL, NULL, 2155, NULL, NULL, '')""",
    "UPDATE kinds SET id = 0 WHERE id = 2",
    "CREATE FUNCTION three() RETURNS INT DETERMINISTIC RETURN 3",
    "CREATE VIEW threes AS SELECT three() AS n",
    "CREATE TRIGGER stamp BEFORE INSERT ON notes FOR EACH ROW SET NEW.real_number = three()",
    "CREATE EVENT nightly ON SCHEDULE EVERY 1 DAY STARTS '2037-01-01' DO DELETE FROM notes",
    "CREATE USER reader IDENTIFIED BY 'reader99'",
    "GRANT SELECT ON shop.notes TO reader",
]
MARIADB_CONTENT = [
    "CREATE SEQUENCE tickets NOCACHE",
    "CREATE TABLE prices (f FLOAT, ticket INT DEFAULT NEXTVAL(tickets), id UUID, address INET6) WITH SYSTEM VERSIONING",
    "INSERT INTO prices (f, id, address) VALUES (1.2345678, UUID(), '2001:db8::1:2:34')",
    "UPDATE prices SET f = f * 3",
    "CREATE TABLE plain ENGINE = MyISAM AS SELECT f FROM floats",
    "CALL mysql.rds_set_configuration('binlog retention hours', 5)",
]
MARIADB_DESCRIPTIONS = [
    "SELECT CAST(f AS DOUBLE), ticket, id, address, row_start, row_end FROM prices FOR SYSTEM_TIME ALL ORDER BY 1",
    "SELECT next_not_cached_value FROM tickets", "SELECT CAST(f AS DOUBLE) FROM plain", "SELECT * FROM mysql.rds_configuration",
]
FLOATS = "SELECT CAST(f AS DOUBLE), CAST(scaled AS DOUBLE), twice, CAST(hidden AS DOUBLE) FROM floats ORDER BY 1"
DESCRIPTIONS = [
    FLOATS, "SELECT * FROM kinds", f"SELECT * FROM `{HOSTILE}t`",
    "SHOW TABLES", "SELECT * FROM notes", "SELECT * FROM threes", "SHOW GRANTS",
    "SELECT trigger_name, action_statement FROM information_schema.triggers WHERE trigger_schema = 'shop'",
    "SELECT event_name, starts FROM information_schema.events",
]


@pytest.fixture(scope="module")
def rds(session):
    return session.client("rds", config=ONCE)


@pytest.fixture(scope="module")
def other(rds):
    account = Account(rds.meta.endpoint_url)
    yield account
    account.delete()


def query(rds, instance, *statements, **more):
    def attempt():
        endpoint = describe(rds, instance)["Endpoint"]
        login = {"host": endpoint["Address"], "port": endpoint["Port"], "user": "app", "password": PASSWORD, "database": "shop"}
        try:
            return [execute(login | {"autocommit": True, "read_timeout": 60} | more, *statements)]
        except pymysql.OperationalError as error:
            # The client's own errors, and those of a server that is closed or read-only, end with a failover.
            if error.args[0] // 1000 != 2 and error.args[0] not in (1203, 1226, 1290, 3032):
                raise

    return wait_for("the server responds", attempt)[0]


def assert_follows(rds, source, theirs, replica, number):
    query(rds, source, f"REPLACE INTO numbers VALUES ({number})")
    rows = "SELECT n FROM numbers ORDER BY n"
    wait_for("the replica has all rows", lambda: query(theirs, replica, rows) == query(rds, source, rows))


def check_life_cycle(rds, source, theirs, replica):
    for statement in DESCRIPTIONS:
        assert query(theirs, replica, statement) == query(rds, source, statement) != []
    assert query(theirs, replica, "SELECT id FROM notes", user="reader", password="reader99") == [(1,)]
    query(rds, source, "DELETE FROM floats WHERE f <> 1.0000001192092896")
    assert_follows(rds, source, theirs, replica, 1)
    assert query(theirs, replica, FLOATS) == query(rds, source, FLOATS)

    _, standby = has_standby(rds, source)
    rds.reboot_db_instance(DBInstanceIdentifier=available(rds, source), ForceFailover=True)
    wait_for("the standby is promoted", lambda: zones(rds, source)[0] == standby)
    assert_follows(rds, source, theirs, replica, 2)

    theirs.promote_read_replica(DBInstanceIdentifier=replica)
    assert query(theirs, replica, "INSERT INTO notes (id) VALUES (2)", "SELECT real_number FROM notes WHERE id = 2") == [(3,)]
    assert query(rds, source, "SELECT id FROM notes") == [(1,)]
    accounts = "SELECT user FROM mysql.user WHERE user RLIKE '^rdsrepl[0-9]'"
    wait_for("the source removes the replica's account", lambda: not query(rds, source, accounts))


@pytest.mark.parametrize("engine", ENGINES)
def test_a_replica_in_another_account_is_complete_follows_a_failover_and_is_promoted(session, rds, other, engine):
    source = create(rds, engine, MultiAZ=True, Tags=[{"Key": "breakwater:replica-accounts", "Value": other.id}])
    theirs = other.client("rds")
    try:
        query(rds, source, *CONTENT, *(MARIADB_CONTENT if engine == "mariadb" else []))
        with Writer(session, rds, source) as writer:
            writer.wait_for_commits()
            replica = create_replica(theirs, describe(rds, source)["DBInstanceArn"])
        server = Server(theirs, replica)
        if engine == "mysql":
            # The replica's master user can read this table, and must not learn how to log in at the source.
            assert server.execute("SELECT user_password FROM mysql.slave_master_info") == [("",)]
        else:
            for statement in MARIADB_DESCRIPTIONS:
                assert query(theirs, replica, statement) == query(rds, source, statement) != []
        check_life_cycle(rds, source, theirs, replica)
        assert not [line for line in server.node_log() if "failed to copy" in line or "new copy" in line]
        delete(theirs, replica)
    finally:
        delete(rds, source)


@pytest.fixture(scope="module")
def east():
    yield from started(NamedRegion("us-east-1"))


@pytest.fixture(scope="module")
def west(east):
    for region in started(NamedRegion("us-west-2", beside=east)):
        east.run("peer", region.name)
        yield region


@pytest.mark.long
@pytest.mark.parametrize("engine", ENGINES)
def test_an_encrypted_replica_in_another_region_does_the_same(east, west, engine):
    rds, theirs = east.client("rds"), west.client("rds")
    source = create(rds, engine, MultiAZ=True, StorageEncrypted=True)
    query(rds, source, *CONTENT)
    replica = create_replica(theirs, describe(rds, source)["DBInstanceArn"], SourceRegion="us-east-1", KmsKeyId=west.new_key())
    check_life_cycle(rds, source, theirs, replica)
    delete(theirs, replica)
    delete(rds, source)
