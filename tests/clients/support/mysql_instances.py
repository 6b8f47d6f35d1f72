"""MariaDB and MySQL instances for tests. `databases.py` has what doesn't depend on the engine."""

import os
import pathlib
import threading
import time
import tomllib
from typing import Any

import pymysql
import pytest
from database_hosts import HOSTS, host_in
from databases import PASSWORD, describe
from identities import name
from own_region import wait_for

LONG = os.environ.get("BREAKWATER_LONG") == "1"
# For `params` of a fixture, or `parametrize`. MySQL starts much more slowly.
ENGINES = ["mariadb", pytest.param("mysql", marks=pytest.mark.long)]
# The first instance of a version may have to download it, and builds its template.
PATIENT = {"Delay": 0.2, "MaxAttempts": 750}


def available(rds: Any, instance: str) -> str:
    rds.get_waiter("db_instance_available").wait(DBInstanceIdentifier=instance, WaiterConfig=PATIENT)
    return instance


def create(rds: Any, engine: str = "mariadb", **more: Any) -> str:
    """Returns an available instance with the database `shop` and the master user `app`."""
    if engine == "mysql" and not rds.describe_db_engine_versions(Engine=engine)["DBEngineVersions"]:
        pytest.skip("MySQL isn't installed, and micromamba isn't on the PATH")
    instance = name("db")
    defaults = {
        "DBInstanceClass": "db.t3.micro", "AllocatedStorage": 20, "DBName": "shop", "MasterUsername": "app",
        "MasterUserPassword": PASSWORD}
    if engine == "mysql" and "BREAKWATER_TEST_MYSQL" in os.environ:
        defaults["EngineVersion"] = os.environ["BREAKWATER_TEST_MYSQL"]
    parameters = {key: value for key, value in (defaults | more).items() if value is not None}
    rds.create_db_instance(DBInstanceIdentifier=instance, Engine=engine, **parameters)
    return available(rds, instance)


def create_replica(rds: Any, source: str, **more: Any) -> str:
    replica = name("replica")
    rds.create_db_instance_read_replica(DBInstanceIdentifier=replica, SourceDBInstanceIdentifier=source, **more)
    return available(rds, replica)


def login(session: Any, rds: Any, instance: str) -> dict[str, Any]:
    """The arguments of `pymysql.connect`. The certificate is from the region's CA, and names the endpoint."""
    endpoint = describe(rds, instance)["Endpoint"]
    return {
        "host": endpoint["Address"], "port": endpoint["Port"], "user": "app", "password": PASSWORD, "database": "shop",
        "ssl_ca": session._session.get_scoped_config()["ca_bundle"], "ssl_verify_cert": True, "ssl_verify_identity": True,
        "connect_timeout": 20, "read_timeout": 60, "autocommit": True}


def execute(arguments: dict[str, Any], *statements: str) -> list[Any]:
    """Runs statements in one session, and returns the last one's rows."""
    with pymysql.connect(**arguments) as connection, connection.cursor() as cursor:
        for statement in statements:
            cursor.execute(statement)
        return list(cursor.fetchall())


def query(session: Any, rds: Any, instance: str, *statements: str, **more: Any) -> list[Any]:
    return execute(login(session, rds, instance) | more, *statements)


def query_with_retries(session: Any, rds: Any, instance: str, *statements: str, **more: Any) -> list[Any]:
    """For the time of a failover or a reboot, and for tables that a replica doesn't have yet."""
    def attempt() -> list[list[Any]] | None:
        try:
            return [query(session, rds, instance, *statements, **more)]
        except pymysql.Error:
            return None

    return wait_for("the server responds", attempt)[0]


class Writer(threading.Thread):
    """Inserts numbers into the table `numbers`, and records those whose commits were acknowledged."""

    def __init__(self, session: Any, rds: Any, instance: str) -> None:
        super().__init__(daemon=True)
        self.login = login(session, rds, instance)
        self.acknowledged: list[int] = []
        self.stopping = threading.Event()

    def __enter__(self) -> "Writer":
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.stopping.set()
        self.join()

    def run(self) -> None:
        connection = None
        while not self.stopping.wait(0.005):
            number = time.time_ns()
            try:
                connection = connection or pymysql.connect(**self.login)
                connection.query(f"INSERT INTO numbers VALUES ({number})")
                self.acknowledged.append(number)
            except pymysql.Error:
                connection = None
                self.stopping.wait(0.05)

    def wait_for_commits(self, count: int = 20) -> None:
        goal = len(self.acknowledged) + count
        wait_for("commits are acknowledged", lambda: len(self.acknowledged) >= goal)


class Server:
    """An unencrypted instance's server in one zone; by default, the one behind its endpoint."""

    def __init__(self, rds: Any, instance: str, zone: str | None = None) -> None:
        description = describe(rds, instance)
        self.id: str = description["DbiResourceId"]
        self.host = HOSTS / host_in(zone or description["AvailabilityZone"])
        self.home: pathlib.Path = self.host / "data" / self.id / "mysql"
        self.address: str = tomllib.loads((self.host / "node.toml").read_text())["address"]

    def pid(self) -> int:
        return int((self.home / "run/pid").read_text())

    def node_log(self) -> list[str]:
        """What the sql-node has logged about this database."""
        return [line for line in (self.host / "log/sql-node.log").read_text().splitlines() if self.id in line]

    def execute(self, *statements: str, **more: Any) -> list[Any]:
        """Runs statements as the administrator, without replicating them."""
        options = dict(line.split(" = ") for line in (self.home / "run/client.cnf").read_text().splitlines()[1:])
        # The folder's path is too long for a socket's address.
        folder = os.open(self.home / "run", os.O_RDONLY)
        try:
            arguments = {
                "unix_socket": f"/proc/self/fd/{folder}/socket", "user": "rdsadmin", "password": options["password"].strip('"'),
                "ssl_disabled": True, "autocommit": True, "read_timeout": 60}
            return execute(arguments | more, "SET SESSION sql_log_bin = 0", *statements)
        finally:
            os.close(folder)

    def replica_status(self) -> dict[str, Any]:
        """With MySQL's column names. Empty unless the server is a replica."""
        rows = self.execute("SHOW REPLICA STATUS", cursorclass=pymysql.cursors.DictCursor)
        return {key.replace("Slave", "Replica").replace("Master", "Source"): value for row in rows for key, value in row.items()}
