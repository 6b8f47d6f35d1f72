"""The hosts' side of RDS instances, for tests that bring faults to their servers."""

import contextlib
import os
import pathlib
import signal
from collections.abc import Iterator
from typing import Any

import psycopg
from calls import chaos
from databases import describe
from own_region import wait_for

HOSTS = pathlib.Path(os.environ["BREAKWATER_ROOT"], os.environ.get("BREAKWATER_NAME", "breakwater"), "hosts")
PAGE_BYTES = 8_192
SEGMENT_BYTES = 16 << 20


def host_in(zone: str) -> str:
    return f"sql-node-{zone[-1]}1"


@contextlib.contextmanager
def killed(zone: str) -> Iterator[None]:
    chaos("kill", host_in(zone))
    try:
        yield
    finally:
        chaos("start", host_in(zone))


@contextlib.contextmanager
def paused(pid: int) -> Iterator[None]:
    os.kill(pid, signal.SIGSTOP)
    try:
        yield
    finally:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, signal.SIGCONT)


def parent_of(pid: int | str) -> int:
    return int(pathlib.Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[1])


class Server:
    """An instance's PostgreSQL server in one zone; by default, the one behind its endpoint."""

    def __init__(self, rds: Any, instance: str, zone: str | None = None) -> None:
        description = describe(rds, instance)
        self.id: str = description["DbiResourceId"]
        self.host = HOSTS / host_in(zone or description["AvailabilityZone"])
        self.files = self.host / "data" / self.id / "pg"

    def pid(self) -> int:
        return int((self.files / "postmaster.pid").read_text().splitlines()[0])

    def program(self, name: str) -> pathlib.Path:
        """A client of the server's own version. Some refuse a server that is newer than they are."""
        return pathlib.Path(f"/proc/{self.pid()}/exe").readlink().with_name(name)

    def log(self) -> str:
        return (self.host / "log" / f"{self.id}.log").read_text()

    def node_log(self) -> list[str]:
        """What the sql-node has logged about this database."""
        return [line for line in (self.host / "log/sql-node.log").read_text().splitlines() if self.id in line]

    def execute(self, *statements: str) -> list[Any]:
        """Runs statements as the superuser, and returns the last one's rows."""
        port = (self.files / "postmaster.pid").read_text().splitlines()[3]
        # The folder's path is too long for a socket's address.
        folder = os.open(self.files / "pg_stat_tmp", os.O_RDONLY)
        try:
            with psycopg.connect(
                    host=f"/proc/self/fd/{folder}", port=port, user="rdsadmin", dbname="postgres", autocommit=True) as connection:
                cursors = [connection.execute(statement) for statement in statements]
                return cursors[-1].fetchall() if cursors[-1].description else []
        finally:
            os.close(folder)

    def startup_pid(self) -> int:
        """The process that replays a replica's WAL."""
        return self.execute("SELECT pid FROM pg_stat_activity WHERE backend_type = 'startup'")[0][0]

    def damage_unreplayed_wal(self) -> None:
        """Zeroes a page in the middle of what a replica has flushed and not replayed."""
        [(timeline, replayed, flushed)] = wait_for("the replica streams", lambda: self.execute(
            "SELECT received_tli, pg_last_wal_replay_lsn() - '0/0', flushed_lsn - '0/0' FROM pg_stat_wal_receiver"))
        page = int(replayed + flushed) // 2 // PAGE_BYTES * PAGE_BYTES
        assert replayed + PAGE_BYTES < page < flushed - PAGE_BYTES
        segment, offset = divmod(page, SEGMENT_BYTES)
        with (self.files / "pg_wal" / f"{timeline:08X}{segment >> 8:08X}{segment & 0xFF:08X}").open("r+b") as file:
            os.pwrite(file.fileno(), bytes(PAGE_BYTES), offset)

    def remove_wal(self) -> None:
        """Writes until the present WAL segment is removed. Small limits stand in for the gigabytes that this usually takes."""
        [(segment,)] = self.execute(
            "ALTER SYSTEM SET wal_keep_size = 0", "ALTER SYSTEM SET max_slot_wal_keep_size = '16MB'", "SELECT pg_reload_conf()",
            "SELECT pg_current_xact_id()", "SELECT pg_walfile_name(pg_current_wal_insert_lsn())")

        def is_removed() -> bool:
            self.execute("SELECT pg_current_xact_id()", "SELECT pg_switch_wal()", "CHECKPOINT")
            return not (self.files / "pg_wal" / segment).exists()

        wait_for("the segment is removed", is_removed)
        self.execute("ALTER SYSTEM RESET ALL", "SELECT pg_reload_conf()")
