"""Instances of RDS for tests: made, asked, written to, and deleted."""

import os
import threading
import time
from typing import Any

import psycopg
from identities import name
from own_region import wait_for

PASSWORD = "secret99"
SOON = {"Delay": 0.1, "MaxAttempts": 900}
# The major version of PostgreSQL that the tests use. Without it they get the region's default.
VERSION = os.environ.get("BREAKWATER_TEST_POSTGRESQL")
ENGINE = {"Engine": "postgres", **({"EngineVersion": VERSION} if VERSION else {})}


def family(rds: Any) -> str:
    """The parameter group family of the instances that `create` returns."""
    if VERSION:
        return f"postgres{VERSION}"
    [default] = rds.describe_db_engine_versions(Engine="postgres", DefaultOnly=True)["DBEngineVersions"]
    return default["DBParameterGroupFamily"]


def describe(rds: Any, instance: str) -> dict[str, Any]:
    return rds.describe_db_instances(DBInstanceIdentifier=instance)["DBInstances"][0]


def available(rds: Any, instance: str) -> str:
    rds.get_waiter("db_instance_available").wait(DBInstanceIdentifier=instance, WaiterConfig=SOON)
    return instance


def create(rds: Any, **more: Any) -> str:
    instance = name("db")
    parameters = {key: value for key, value in (ENGINE | more).items() if value is not None}
    rds.create_db_instance(
        DBInstanceIdentifier=instance, DBInstanceClass="db.t3.micro", AllocatedStorage=20, DBName="shop", MasterUsername="app",
        MasterUserPassword=PASSWORD, **parameters)
    return available(rds, instance)


def delete(rds: Any, instance: str, **more: Any) -> None:
    rds.delete_db_instance(DBInstanceIdentifier=instance, **(more or {"SkipFinalSnapshot": True}))
    rds.get_waiter("db_instance_deleted").wait(DBInstanceIdentifier=instance, WaiterConfig=SOON)


def place(session: Any, rds: Any, instance: str) -> dict[str, Any]:
    """How programs connect. The certificate is the region's, and names the endpoint."""
    endpoint = describe(rds, instance)["Endpoint"]
    return {
        "host": endpoint["Address"], "port": endpoint["Port"], "user": "app", "password": PASSWORD, "dbname": "shop",
        "sslmode": "verify-full", "sslrootcert": session._session.get_scoped_config()["ca_bundle"], "connect_timeout": 20,
        "autocommit": True}


def ask(session: Any, rds: Any, instance: str, sql: str, **more: Any) -> Any:
    with psycopg.connect(**{**place(session, rds, instance), **more}) as connection:
        cursor = connection.execute(sql)
        return cursor.fetchall() if cursor.description else None


def ask_again(session: Any, rds: Any, instance: str, sql: str) -> Any:
    """While another server takes over, connections end."""
    def answer() -> list[Any] | None:
        try:
            return [ask(session, rds, instance, sql)]
        except psycopg.OperationalError:
            return None

    return wait_for("a server answers", answer)[0]


class Writer(threading.Thread):
    """Inserts numbers one after another, and notes those whose commits were acknowledged."""

    def __init__(self, session: Any, rds: Any, instance: str) -> None:
        super().__init__(daemon=True)
        self.place = place(session, rds, instance)
        self.acknowledged: list[int] = []
        self.longest, self.over = 0.0, threading.Event()

    def run(self) -> None:
        last, number, connection = time.monotonic(), 0, None
        while not self.over.is_set():
            number += 1
            try:
                if connection is None:
                    connection = psycopg.connect(**self.place)
                connection.execute("INSERT INTO numbers VALUES (%s)", [number])
            except psycopg.OperationalError:
                connection = None
                continue
            now = time.monotonic()
            self.acknowledged.append(number)
            self.longest, last = max(self.longest, now - last), now

    def goes_on(self, more: int = 50) -> None:
        goal = len(self.acknowledged) + more
        wait_for("writes go on", lambda: len(self.acknowledged) > goal)


def zones(rds: Any, instance: str) -> tuple[str | None, str | None]:
    shown = describe(rds, instance)
    return shown["AvailabilityZone"], shown.get("SecondaryAvailabilityZone")


def has_standby(rds: Any, instance: str) -> tuple[str, str]:
    return wait_for("there is a standby", lambda: all(zones(rds, instance)) and zones(rds, instance))
