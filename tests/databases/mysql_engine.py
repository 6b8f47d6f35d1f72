"""MariaDB and MySQL in the fault test."""

import ssl
from collections.abc import Callable
from contextlib import closing, suppress
from typing import Any

import pymysql
from engine import Address, Change, Engine, endpoint, execute
from region import PASSWORD, REPLICA, server_folder, short_path

READ_ONLY = 1290
TLS = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
# Some writers connect to the hosts' own addresses.
TLS.check_hostname = False
TLS.verify_mode = ssl.CERT_NONE


def administer(host: str, sql: str) -> list[Any]:
    """Runs a statement on one server, through its socket."""
    run = server_folder(host, "mysql") / "run"
    options = dict(line.split(" = ") for line in (run / "client.cnf").read_text().splitlines()[1:])
    login: dict[str, Any] = {"user": "rdsadmin", "password": options["password"].strip('"'), "ssl_disabled": True}
    with short_path(run) as folder, pymysql.connect(unix_socket=f"{folder}/socket", read_timeout=60, **login) as connection:
        return execute(connection, sql)


class Mysql(Engine):
    error = pymysql.Error
    blob_type = "LONGBLOB"
    identity_query = "SELECT @@server_id"
    random_faults = 2
    longest_fault_s = 5
    commit_delay_s = 0.01
    retry_delay_s = 0.1
    growth_mb = 10
    has_replica = True
    folder = "mysql"

    def __init__(self, name: str, version: str | None) -> None:
        super().__init__(name, version)
        self.settings = {}
        # MySQL refuses such a default.
        self.new_columns = "ADD id INT AUTO_INCREMENT PRIMARY KEY"
        if name == "mariadb":
            self.new_columns += ", ADD token CHAR(36) DEFAULT (uuid())"

    def connect(self, address: Address) -> Any:
        return pymysql.connect(
            host=address[0], port=address[1], user="app", password=PASSWORD, database="shop", ssl=TLS, connect_timeout=3,
            read_timeout=60, autocommit=True)

    def is_read_only(self, error: Exception) -> bool:
        return error.args[0] == READ_ONLY

    def stop_waiting_for_standby(self, primary: str) -> list[str]:
        administer(primary, f"SET GLOBAL rpl_semi_sync_{'master' if self.name == 'mariadb' else 'source'}_enabled = 0")
        return []

    def open_standby(self, standby: str) -> bool:
        admission = "max_user_connections = 0" if self.name == "mariadb" else "offline_mode = OFF"
        administer(standby, f"SET GLOBAL read_only = 0, GLOBAL {admission}")
        return True

    def cancel_inserts(self, connection: Any) -> None:
        inserting = "SELECT id FROM information_schema.processlist WHERE info LIKE 'INSERT INTO numbers%'"
        for (session,) in execute(connection, inserting):
            with suppress(pymysql.OperationalError):
                execute(connection, f"KILL QUERY {session}")

    def changes(self) -> list[Change]:
        return [self.add_columns, self.prepare_transactions, self.create_events]

    def prepare_transactions(self, number: int) -> Callable[[], None]:
        table = f"prepared_{number}"
        self.query(f"CREATE TABLE {table} (n INT, word VARCHAR(20))")
        self.query(f"INSERT INTO {table} VALUES (0, ''), (1, '')")
        with closing(self.connect(endpoint())) as first, closing(self.connect(endpoint())) as second:
            for n, connection in enumerate([first, second]):
                execute(connection, "SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED")
                execute(connection, f"XA START '{table}.{n}'")
                execute(connection, f"UPDATE {table} SET word = 'changed' WHERE n = {n}")
                execute(connection, f"XA END '{table}.{n}'")
                execute(connection, f"XA PREPARE '{table}.{n}'")
            for n, connection in enumerate([first, second]):
                execute(connection, f"XA COMMIT '{table}.{n}'")
        return self.expect_unchanged(f"SELECT * FROM {table} ORDER BY n", [], [(0, "changed"), (1, "changed")])

    def create_events(self, number: int) -> Callable[[], None]:
        for name in ("enabled", "disabled"):
            self.query(f"CREATE EVENT {name}_{number} ON SCHEDULE EVERY 1 DAY DO SELECT 1")
        self.query(f"ALTER EVENT disabled_{number} DISABLE")
        return self.expect_unchanged(
            f"SELECT event_name, status FROM information_schema.events WHERE event_name RLIKE '_{number}$' ORDER BY 1", [])

    def checksums(self, primary: str, standby: str) -> dict[str, Any]:
        tables = [table for (table,) in administer(primary, "SHOW TABLES FROM shop")]

        def checksum(names: list[str]) -> str:
            return "CHECKSUM TABLE " + ", ".join(f"shop.{name}" for name in names)

        checksums = {"primary": administer(primary, checksum(tables)), "standby": administer(standby, checksum(tables))}
        # As at AWS, a read replica computes new columns itself.
        logged = self.query(checksum([table for table in tables if not table.startswith("keyless")]), REPLICA)
        return checksums | {"replica": [row for row in checksums["primary"] if row in logged or "keyless" in row[0]]}
