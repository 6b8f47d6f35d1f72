"""What the fault test needs from an engine."""

import os
import time
from abc import ABC, abstractmethod
from collections.abc import Callable
from contextlib import closing
from typing import Any

from region import NAME, describe, pair, wait_for

Fault = tuple[str, Callable[[], None]]
Address = tuple[str, int]
Pair = tuple[str, str]
# Changes the database in a way that its replication may miss. Returns a check that fails unless the change is still there.
Change = Callable[[int], Callable[[], None]]
# Returns a check for whether writes that start from now on are acknowledged.
Progress = Callable[[], Callable[[], bool]]


def endpoint(instance: str = NAME) -> Address:
    return "127.0.0.1", describe(instance)["Endpoint"]["Port"]


def execute(connection: Any, sql: str, *values: Any) -> list[Any]:
    with connection.cursor() as cursor:
        cursor.execute(sql, values or None)
        return list(cursor.fetchall()) if cursor.description else []


def require(actual: Any, expected: Any) -> None:
    if actual != expected:
        raise SystemExit(f"an acknowledged change is lost: expected {expected}, found {actual}")


class Engine(ABC):
    # The base class of the driver's errors.
    error: type[Exception]
    blob_type: str
    # Returns a value that differs between any two runs of any servers.
    identity_query: str
    random_faults: int
    longest_fault_s: float
    # How long a writer sleeps after a commit, and after an error.
    commit_delay_s: float
    retry_delay_s: float
    # How much a client tries to write to a full disk.
    growth_mb: int
    has_replica: bool
    # The instance's parameter group.
    settings: dict[str, str]
    # The name of the server's folder on its host.
    folder: str
    # What `ALTER TABLE` adds to a table without a key. The values depend on the server, or on the order of its rows.
    new_columns: str

    def __init__(self, name: str, version: str | None) -> None:
        self.name = name
        self.parameters = {"Engine": name} | ({"EngineVersion": version} if version else {})

    @abstractmethod
    def connect(self, address: Address) -> Any:
        """Logs in as the master user, with TLS and autocommit."""

    @abstractmethod
    def is_read_only(self, error: Exception) -> bool: ...

    @abstractmethod
    def stop_waiting_for_standby(self, primary: str) -> list[str]:
        """Makes commits asynchronous without the supervisor's knowledge. Returns the statements that sessions need for it."""

    @abstractmethod
    def cancel_inserts(self, connection: Any) -> None:
        """Cancels the writers' running statements, as a driver's timeout does."""

    @abstractmethod
    def changes(self) -> list[Change]: ...

    @abstractmethod
    def checksums(self, primary: str, standby: str) -> dict[str, Any]:
        """The checksums of all tables, for each copy."""

    def insist_on_writes(self, connection: Any) -> None:  # noqa: B027
        """Overrides the read-only mode of a full disk, if users can."""

    def last_fault(self, seed: int, recovered_pair: Callable[[], Pair]) -> None:  # noqa: B027
        """Runs after a seed's random faults."""

    def compare_copies(self, timeout_s: float) -> None:
        """Exits unless all copies of the idle database become equal."""

        def are_equal() -> bool:
            checksums = self.checksums(*wait_for("a standby", pair))
            if any(copy != checksums["primary"] for copy in checksums.values()):
                raise ValueError(checksums)
            return bool(checksums["primary"])

        wait_for("the checksums are equal", are_equal, timeout_s)

    def open_standby(self, standby: str) -> bool:
        """Makes the standby a second writer without the supervisor's knowledge. Returns False if the engine can't."""
        return False

    def query(self, sql: str, instance: str = NAME) -> list[Any]:
        with closing(self.connect(endpoint(instance))) as connection:
            return execute(connection, sql)

    def expect_unchanged(self, sql: str, cleanup: list[str], expected: list[Any] | None = None) -> Callable[[], None]:
        rows = expected or self.query(sql)

        def check() -> None:
            require(self.query(sql), rows)
            for statement in cleanup:
                self.query(statement)

        return check

    def add_columns(self, number: int) -> Callable[[], None]:
        """The rows are committed in another order than they are inserted."""
        table = f"keyless_{number}"
        self.query(f"CREATE TABLE {table} (word varchar(20))")
        with closing(self.connect(endpoint())) as first:
            execute(first, "BEGIN")
            execute(first, f"INSERT INTO {table} VALUES ('first')")
            self.query(f"INSERT INTO {table} VALUES ('second')")
            execute(first, "COMMIT")
        self.query(f"ALTER TABLE {table} {self.new_columns}")
        self.query(f"UPDATE {table} SET word = 'changed' WHERE id = 1")
        return self.expect_unchanged(f"SELECT * FROM {table} ORDER BY id", [])

    def grow(self, megabytes: int, seconds: float) -> None:
        """Makes a table and the log grow."""
        address, end = endpoint(), time.monotonic() + seconds
        while megabytes and time.monotonic() < end:
            try:
                with closing(self.connect(address)) as connection:
                    self.insist_on_writes(connection)
                    execute(connection, "TRUNCATE big")
                    while megabytes and time.monotonic() < end:
                        execute(connection, "INSERT INTO big VALUES (%s)", os.urandom(1 << 20))
                        megabytes -= 1
            except self.error:
                time.sleep(0.05)
