"""PostgreSQL in the fault test. Some seeds end with damage to the standby's WAL."""

import os
import pathlib
import signal
from collections.abc import Callable
from contextlib import closing, suppress
from typing import Any

import psycopg
from engine import Address, Change, Engine, Pair, endpoint, execute
from region import (
    PASSWORD,
    SERVER_PORT,
    TIMEOUT_S,
    chaos,
    decided_pair,
    fail_over,
    is_available,
    server_folder,
    short_path,
    wait_for,
)

PAGE_BYTES = 8_192
SEGMENT_BYTES = 16 << 20
CHECKSUMS = """SELECT array_agg(tablename || query_to_xml(
    format('SELECT count(*), sum(hashtext(t::text)) FROM public.%I AS t', tablename), false, true, '') ORDER BY tablename)
    FROM pg_tables WHERE schemaname = 'public'"""


def query_server(files: pathlib.Path, sql: str, database: str = "postgres") -> tuple | None:
    with (
        short_path(files / "pg_stat_tmp") as folder,
        psycopg.connect(f"host={folder} port={SERVER_PORT} user=rdsadmin dbname={database}") as server,
    ):
        return server.execute(sql).fetchone()


class Postgres(Engine):
    error = psycopg.Error
    blob_type = "bytea"
    identity_query = "SELECT pg_postmaster_start_time()"
    random_faults = 5
    longest_fault_s = 8
    commit_delay_s = 0
    retry_delay_s = 0.02
    growth_mb = 100
    has_replica = False
    folder = "pg"
    new_columns = "ADD id serial PRIMARY KEY, ADD token uuid DEFAULT gen_random_uuid()"

    def __init__(self, name: str, version: str | None) -> None:
        super().__init__(name, version)
        self.settings = {"max_prepared_transactions": "10"}
        self.has_slots = version is None or int(version.partition(".")[0]) >= 15
        if self.has_slots:
            self.settings["rds.logical_replication"] = "1"

    def connect(self, address: Address) -> Any:
        return psycopg.connect(
            host=address[0], port=address[1], user="app", password=PASSWORD, dbname="shop", sslmode="require", connect_timeout=3,
            autocommit=True)

    def is_read_only(self, error: Exception) -> bool:
        return isinstance(error, psycopg.errors.ReadOnlySqlTransaction)

    def stop_waiting_for_standby(self, primary: str) -> list[str]:
        return ["SET synchronous_commit = off"]

    def cancel_inserts(self, connection: Any) -> None:
        execute(connection, "SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE query ^@ 'INSERT INTO numbers'")

    def changes(self) -> list[Change]:
        return [self.add_columns, self.prepare_transaction, *[self.create_slot] * self.has_slots]

    def prepare_transaction(self, number: int) -> Callable[[], None]:
        table = f"prepared_{number}"
        self.query(f"CREATE TABLE {table} (n int)")
        with closing(self.connect(endpoint())) as connection:
            execute(connection, f"BEGIN; INSERT INTO {table} VALUES (1); PREPARE TRANSACTION '{table}'")
        # A new slot would wait for a transaction that stays prepared.
        self.query(f"COMMIT PREPARED '{table}'")
        return self.expect_unchanged(f"SELECT * FROM {table}", [], [(1,)])

    def create_slot(self, number: int) -> Callable[[], None]:
        slot = f"slot_{number}"
        self.query("GRANT rds_replication TO app")
        self.query(f"SELECT pg_create_logical_replication_slot('{slot}', 'test_decoding')")
        self.query(f"CREATE TABLE {slot} AS SELECT 1 AS n")
        # Until then, it would be lost with the primary's host.
        wait_for("the standby has the slot", lambda: (
            server_folder(decided_pair()[1] or "", "pg").parent / "slots/pg_replslot" / slot / "state").exists())
        return self.expect_unchanged(
            f"SELECT data FROM pg_logical_slot_peek_changes('{slot}', NULL, NULL) WHERE data ^@ 'table public.{slot}:'",
            [f"SELECT pg_drop_replication_slot('{slot}')"], [(f"table public.{slot}: INSERT: n[integer]:1",)])

    def checksums(self, primary: str, standby: str) -> dict[str, Any]:
        hosts = {"primary": primary, "standby": standby}
        return {copy: query_server(server_folder(host, "pg"), CHECKSUMS, "shop") for copy, host in hosts.items()}

    def insist_on_writes(self, connection: Any) -> None:
        connection.execute("SET default_transaction_read_only = off")

    def last_fault(self, seed: int, recovered_pair: Callable[[], Pair]) -> None:
        if seed % 4 in (1, 2):
            self.damage_wal(*recovered_pair(), is_requested=seed % 4 == 1)

    def damage_wal(self, primary: str, standby: str, is_requested: bool) -> None:
        """Holds up the standby's replay, zeroes a page of the WAL that it has acknowledged, and causes a failover."""
        cause = "a failover is requested" if is_requested else "the primary is killed"
        print(f"  the WAL on {standby} is damaged, and {cause}", flush=True)
        files = server_folder(standby, "pg")
        find_startup = "SELECT pid FROM pg_stat_activity WHERE backend_type = 'startup'"
        (startup,) = wait_for("it replays", lambda: query_server(files, find_startup))
        os.kill(startup, signal.SIGSTOP)
        try:
            self.grow(1, TIMEOUT_S)
            timeline, replayed = wait_for("it lags", lambda: query_server(files, f"""
                SELECT received_tli, pg_last_wal_replay_lsn() - '0/0' FROM pg_stat_wal_receiver
                WHERE flushed_lsn - pg_last_wal_replay_lsn() > {8 * PAGE_BYTES}"""))
            segment, offset = divmod((int(replayed) // PAGE_BYTES + 4) * PAGE_BYTES, SEGMENT_BYTES)
            with (files / "pg_wal" / f"{timeline:08X}{segment >> 8:08X}{segment & 0xFF:08X}").open("r+b") as file:
                os.pwrite(file.fileno(), bytes(PAGE_BYTES), offset)
            if is_requested:
                fail_over()
            else:
                chaos("kill", primary)
            # Replay that resumes earlier would find the damage before the failover is decided.
            wait_for("the standby is chosen or dropped", lambda: decided_pair() != (primary, standby))
        finally:
            with suppress(ProcessLookupError):
                os.kill(startup, signal.SIGCONT)
        if not is_requested:
            chaos("start", primary)
        wait_for("the instance recovers", is_available)
