"""Faults of databases, by seed, and what they may not do: lose a commit that was acknowledged."""

import http.client
import itertools
import json
import os
import pathlib
import random
import signal
import subprocess
import sys
import threading
import time
import tomllib
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress
from typing import Any

import boto3
import psycopg
from botocore.config import Config
from botocore.exceptions import ClientError

PASSWORD, NAME = "secret99", "faults"
FAULTS, PATIENCE = 5, 120
# Of the first database's server, on its host.
SERVER_PORT = 25_432
PAGE_BYTES = 8_192
SEGMENT_BYTES = 16 << 20
BREAKWATER = os.environ["BREAKWATER_BIN"]
HOSTS = pathlib.Path(os.environ["BREAKWATER_ROOT"], os.environ["BREAKWATER_NAME"], "hosts")
# Each host's databases are on a file system of their own, so that it alone can be full.
HAS_DISKS = os.geteuid() == 0
CONTROL = [f"control-node-{zone}1" for zone in "abc"]
rds = boto3.client("rds", config=Config(retries={"total_max_attempts": 1}, read_timeout=10))


def breakwater(*words: str) -> None:
    subprocess.run([BREAKWATER, *words], check=True, capture_output=True, text=True)


def wait_for(what: str, look: Callable[..., Any]) -> Any:
    deadline = time.monotonic() + PATIENCE
    while time.monotonic() < deadline:
        try:
            if found := look():
                return found
        except Exception as e:  # noqa: BLE001: whatever is away comes back
            last = e
        time.sleep(0.1)
    raise SystemExit(f"never: {what} ({locals().get('last')})")


def describe() -> dict:
    return rds.describe_db_instances(DBInstanceIdentifier=NAME)["DBInstances"][0]


def pair() -> tuple[str, str] | None:
    """The hosts of the primary and of the standby."""
    shown = describe()
    primary, standby = shown.get("AvailabilityZone"), shown.get("SecondaryAvailabilityZone")
    return (f"sql-node-{primary[-1]}1", f"sql-node-{standby[-1]}1") if primary and standby else None


def address(host: str) -> str:
    lines = (HOSTS / host / "node.toml").read_text().splitlines()
    return next(line for line in lines if line.startswith("address = ")).split('"')[1]


def decided_pair() -> tuple[str, str | None]:
    """As the control store has them. In rehearsal mode the API reports a new primary only after its promotion."""
    settings = tomllib.loads((HOSTS / CONTROL[0] / "node.toml").read_text())
    with closing(http.client.HTTPConnection(settings["address"], settings["metrics_port"], timeout=10)) as connection:
        connection.request("GET", "/status?routes")
        routes = json.load(connection.getresponse())["databases"]
    return next((route["primary"], route["standby"]) for route in routes if route.get("instance") == NAME)


def to_servers() -> str:
    """Matches what replicas send, and the clients that the endpoint doesn't lead. Other regions' servers have the same ports."""
    servers = ", ".join(address(host.name) for host in HOSTS.glob("sql-node-*"))
    return f"ip saddr 127.0.0.1 ip daddr {{ {servers} }} tcp dport {SERVER_PORT}-{SERVER_PORT + 200}"


@contextmanager
def dropped(*rules: str) -> Iterator[None]:
    """Packets that match are lost, as in a network that is cut: nobody is told."""
    table = "add table ip breakwater; add chain ip breakwater lost { type filter hook input priority 0; }; "
    subprocess.run(["nft", table + "; ".join(f"add rule ip breakwater lost {rule} drop" for rule in rules)], check=True)
    try:
        yield
    finally:
        subprocess.run(["nft", "delete table ip breakwater"], check=True)


class Writer(threading.Thread):
    """Inserts numbers that nobody else has, and keeps those that were acknowledged. One that isn't led by the endpoint goes from
    server to server, also to those that have been replaced."""

    numbers = itertools.count()

    def __init__(self, port: int, servers: list[str] | None, setting: str) -> None:
        super().__init__(daemon=True)
        self.port, self.servers, self.setting = port, servers, setting
        self.acknowledged: list[int] = []
        self.stopping = threading.Event()

    def places(self) -> Iterator[dict]:
        shared = {
            "user": "app", "password": PASSWORD, "dbname": "shop", "sslmode": "require", "connect_timeout": 3, "autocommit": True}
        for server in itertools.cycle(self.servers or ["127.0.0.1"]):
            yield {**shared, "host": server, "port": SERVER_PORT if self.servers else self.port}

    def run(self) -> None:
        connection, places = None, self.places()
        while not self.stopping.is_set():
            number = next(self.numbers)
            try:
                if connection is None:
                    connection = psycopg.connect(**next(places))
                    connection.execute(f"SET synchronous_commit = {self.setting}")
                connection.execute("INSERT INTO numbers VALUES (%s)", [number])
                self.acknowledged.append(number)
            except psycopg.Error:
                connection = None
                time.sleep(0.02)


@contextmanager
def writers(setting: str = "on") -> Iterator[list[Writer]]:
    port = describe()["Endpoint"]["Port"]
    servers = [address(f"sql-node-{zone}1") for zone in "abc"]
    all_of_them = [Writer(port, None, setting) for _ in range(3)]
    all_of_them += [Writer(port, servers[n:] + servers[:n], setting) for n in range(2)]
    for writer in all_of_them:
        writer.start()
    try:
        yield all_of_them
    finally:
        for writer in all_of_them:
            writer.stopping.set()
        for writer in all_of_them:
            writer.join(timeout=30)


def lost(all_of_them: list[Writer]) -> tuple[int, int]:
    """How many commits were acknowledged, and how many of them aren't there."""
    def kept() -> set[int]:
        with psycopg.connect(**next(Writer(describe()["Endpoint"]["Port"], None, "on").places())) as connection:
            return {number for (number,) in connection.execute("SELECT n FROM numbers")}

    acknowledged = {number for writer in all_of_them for number in writer.acknowledged}
    return len(acknowledged), len(acknowledged - wait_for("the database answers", kept))


def kill(hosts: list[str], seconds: float) -> None:
    for host in hosts:
        breakwater("chaos", "kill", host)
    time.sleep(seconds)
    for host in hosts:
        breakwater("chaos", "start", host)


def during(fault: str, undo: str, host: str, seconds: float) -> None:
    breakwater("chaos", fault, host)
    time.sleep(seconds)
    breakwater("chaos", undo, host)


class Filler(threading.Thread):
    """Leaves no room on the disk of a host's databases. `takes_more`: nor does it leave what becomes free later."""

    def __init__(self, host: str, takes_more: bool) -> None:
        super().__init__(daemon=True)
        self.path, self.takes_more = HOSTS / host / "data" / "filler", takes_more
        self.is_full, self.stopping = threading.Event(), threading.Event()

    def run(self) -> None:
        size, piece = 0, 1 << 30
        with self.path.open("wb") as file:
            while not self.stopping.is_set():
                try:
                    os.posix_fallocate(file.fileno(), size, piece)
                    size += piece
                except OSError:
                    piece //= 2
                if piece < 1 << 12:
                    self.is_full.set()
                    self.stopping.wait(0.05 if self.takes_more else None)
                    piece = 1 << 26


@contextmanager
def full(hosts: list[str], takes_more: bool = False) -> Iterator[None]:
    fillers = [Filler(host, takes_more) for host in hosts]
    for filler in fillers:
        filler.start()
    try:
        for filler in fillers:
            filler.is_full.wait(PATIENCE)
        yield
    finally:
        for filler in fillers:
            filler.stopping.set()
            filler.join()
            filler.path.unlink()


def grow(megabytes: int, seconds: float) -> None:
    """Makes tables and the log grow, also where the database says that it takes no writes."""
    port, end = describe()["Endpoint"]["Port"], time.monotonic() + seconds
    while megabytes and time.monotonic() < end:
        try:
            with psycopg.connect(**next(Writer(port, None, "on").places())) as connection:
                connection.execute("SET default_transaction_read_only = off")
                connection.execute("TRUNCATE big")
                while megabytes and time.monotonic() < end:
                    connection.execute("INSERT INTO big VALUES (%s)", [os.urandom(1 << 20)])
                    megabytes -= 1
        except psycopg.Error:
            time.sleep(0.05)


def fill(host: str, takes_more: bool, seconds: float) -> None:
    growing = threading.Thread(target=grow, args=[100, seconds], daemon=True)
    with full([host], takes_more):
        growing.start()
        time.sleep(seconds)
        growing.join(timeout=20)
    if growing.is_alive():
        raise SystemExit("a client waits for ever")


def file_systems_of(host: str) -> list[int]:
    """The processes that serve the encrypted databases of one of this region's hosts."""
    pids = []
    for process in pathlib.Path("/proc").glob("[0-9]*"):
        with suppress(OSError):
            words = (process / "cmdline").read_bytes().split(b"\0")
            if words[0] == b"encrypted-fs" and any(word.startswith(bytes((HOSTS / host).resolve()) + b"/") for word in words):
                pids.append(int(process.name))
    return pids


def kill_file_systems(host: str) -> None:
    for pid in file_systems_of(host):
        with suppress(ProcessLookupError):
            os.kill(pid, signal.SIGKILL)


def fail_over() -> None:
    """Requests a failover. Only the refusal during an earlier failover or reboot is retried."""
    deadline = time.monotonic() + PATIENCE
    while True:
        # The previous fault may have hit the control nodes.
        wait_for("the control nodes respond", describe)
        try:
            rds.reboot_db_instance(DBInstanceIdentifier=NAME, ForceFailover=True)
            return
        except ClientError as error:
            if error.response["Error"]["Code"] != "InvalidDBInstanceState" or time.monotonic() > deadline:
                raise
        time.sleep(0.1)


def data_directory(host: str) -> pathlib.Path:
    """The plaintext of the database's files on a host."""
    folder = (HOSTS / host / "data" / describe()["DbiResourceId"]).resolve()
    mounts = [pathlib.Path(f"/proc/{pid}/root{folder}/unlocked/pg") for pid in file_systems_of(host)]
    return next(path for path in [*mounts, folder / "pg"] if path.exists())


def query_server(files: pathlib.Path, sql: str) -> tuple | None:
    # The folder's path is too long for a socket's address.
    folder = os.open(files / "pg_stat_tmp", os.O_RDONLY)
    try:
        with psycopg.connect(f"host=/proc/self/fd/{folder} port={SERVER_PORT} user=rdsadmin dbname=postgres") as server:
            return server.execute(sql).fetchone()
    finally:
        os.close(folder)


def wait_until_recovered(all_of_them: list[Writer]) -> tuple[str, str]:
    """Returns a pair that has acknowledged writes. Right after a fault, the description may still name a dead primary."""

    def acknowledged() -> int:
        return sum(len(writer.acknowledged) for writer in all_of_them)

    def working_pair() -> tuple[str, str] | None:
        hosts, before = wait_for("a standby", pair), acknowledged()
        wait_for("writes go on", lambda: acknowledged() > before + 20)
        return hosts if describe()["DBInstanceStatus"] == "available" and pair() == hosts else None

    return wait_for("no failover is pending", working_pair)


def damage_wal(primary: str, standby: str, is_requested: bool) -> None:
    """Holds up the standby's replay, zeroes a page of the WAL that it has acknowledged, and causes a failover."""
    cause = "a failover is requested" if is_requested else "the primary is killed"
    print(f"  the WAL on {standby} is damaged, and {cause}", flush=True)
    files = data_directory(standby)
    find_startup = "SELECT pid FROM pg_stat_activity WHERE backend_type = 'startup'"
    (startup,) = wait_for("it replays", lambda: query_server(files, find_startup))
    os.kill(startup, signal.SIGSTOP)
    try:
        grow(1, PATIENCE)
        timeline, replayed = wait_for("it lags", lambda: query_server(files, f"""
            SELECT received_tli, pg_last_wal_replay_lsn() - '0/0' FROM pg_stat_wal_receiver
            WHERE flushed_lsn - pg_last_wal_replay_lsn() > {8 * PAGE_BYTES}"""))
        segment, offset = divmod((int(replayed) // PAGE_BYTES + 4) * PAGE_BYTES, SEGMENT_BYTES)
        with (files / "pg_wal" / f"{timeline:08X}{segment >> 8:08X}{segment & 0xFF:08X}").open("r+b") as file:
            os.pwrite(file.fileno(), bytes(PAGE_BYTES), offset)
        if is_requested:
            fail_over()
        else:
            breakwater("chaos", "kill", primary)
        # Replay that resumes earlier would find the damage before the failover is decided.
        wait_for("the standby is chosen or dropped", lambda: decided_pair() != (primary, standby))
    finally:
        with suppress(ProcessLookupError):
            os.kill(startup, signal.SIGCONT)
    if not is_requested:
        breakwater("chaos", "start", primary)
    wait_for("the instance recovers", lambda: describe()["DBInstanceStatus"] == "available")


def faults(primary: str, standby: str, dice: random.Random, is_encrypted: bool) -> list[tuple[str, Callable[[], None]]]:
    long, short = dice.uniform(2, 8), dice.uniform(0.5, 3)
    one = dice.choice([primary, primary, standby])
    away = address(one)

    def cut(*rules: str) -> None:
        with dropped(*rules):
            time.sleep(long)

    all_faults = [
        (f"{one} is killed for {short:.1f} s", lambda: kill([one], short)),
        (f"{one} hangs for {long:.1f} s", lambda: during("pause", "resume", one, long)),
        (f"{one} hears no other node for {long:.1f} s", lambda: during("cut", "heal", one, long)),
        (f"primary and standby are killed for {short:.1f} s", lambda: kill([primary, standby], short)),
        (f"all control nodes are killed for {short:.1f} s", lambda: kill(CONTROL, short)),
        ("somebody asks for another primary", fail_over),
    ]
    if os.geteuid() == 0:
        all_faults += [
            (f"servers don't hear each other for {long:.1f} s", lambda: cut(to_servers())),
            (f"{one} is cut off for {long:.1f} s", lambda: cut(
                f"ip daddr {away} ip saddr != {away}", f"ip saddr {away} ip daddr != {away}", to_servers())),
        ]
    if HAS_DISKS:
        takes_more = dice.random() < 0.5
        all_faults.append((
            f"the disk of {one} is full for {long:.1f} s{', also when space is freed' if takes_more else ''}",
            lambda: fill(one, takes_more, long)))
    if is_encrypted:
        all_faults += [
            (f"encrypted-fs on {one} is killed", lambda: kill_file_systems(one)),
            (f"the sql-node on {one} is killed alone", lambda: breakwater("chaos", "kill-node", one)),
        ]
    return all_faults


def run(seed: int, is_encrypted: bool) -> None:
    dice, known = random.Random(seed), None
    with writers() as all_of_them:
        for _ in range(FAULTS):
            time.sleep(dice.uniform(0.5, 2))
            # One may come while the last one is still being mended.
            hosts = known if known and dice.random() < 0.3 else wait_for("a standby", pair)
            known = hosts
            what, fault = dice.choice(faults(hosts[0], hosts[1], dice, is_encrypted))
            print(f"  {what}", flush=True)
            fault()
        if seed % 4 in (1, 2):
            damage_wal(*wait_until_recovered(all_of_them), is_requested=seed % 4 == 1)
        wait_until_recovered(all_of_them)
    acknowledged, missing = lost(all_of_them)
    print(f"seed {seed}{', encrypted' if is_encrypted else ''}: {acknowledged} commits acknowledged, {missing} lost", flush=True)
    if missing or not acknowledged:
        raise SystemExit(1)


def find_out_a_standby_in_name_only() -> None:
    """Its primary acknowledges commits by itself, and dies before the standby has them."""
    with writers("local") as all_of_them:
        wait_for("writes", lambda: any(writer.acknowledged for writer in all_of_them))
        time.sleep(1)
        primary, _ = wait_for("a standby", pair)
        before = describe()["AvailabilityZone"]
        # Until the other one leads: the kernel would send it what the dead server had written to its connection.
        with dropped(to_servers()):
            time.sleep(0.3)
            breakwater("chaos", "kill", primary)
            wait_for("the other one leads", lambda: describe()["AvailabilityZone"] != before)
            time.sleep(2)
        breakwater("chaos", "start", primary)
        wait_for("a standby", pair)
    acknowledged, missing = lost(all_of_them)
    print(f"a standby in name only: {acknowledged} commits acknowledged, {missing} lost, as this check intends", flush=True)
    if not missing:
        raise SystemExit("a standby that is synchronous in name only isn't found out")


def report_full_disks() -> None:
    """Nobody has room to take over: the instance says so, and goes on with reads."""

    def told(end: str) -> list[str] | None:
        wished = {"SourceType": "db-instance", "SourceIdentifier": NAME, "EventCategories": ["low storage"]}
        messages = [event["Message"] for event in rds.describe_events(**wished)["Events"]]
        return messages[-2:] if messages and messages[-1].endswith(end) else None

    wait_for("a standby", pair)
    place = next(Writer(describe()["Endpoint"]["Port"], None, "on").places())
    with full([f"sql-node-{zone}1" for zone in "abc"]):
        wait_for("storage-full", lambda: describe()["DBInstanceStatus"] == "storage-full")
        with psycopg.connect(**place) as connection:
            connection.execute("SELECT count(*) FROM numbers")
            try:
                connection.execute("INSERT INTO big VALUES ('')")
            except psycopg.errors.ReadOnlySqlTransaction:
                pass
            else:
                raise SystemExit("a database writes on a full disk")
        # Only what lasts from one look at the records to the next is an event.
        wait_for("an event", lambda: told("writes are rejected."))
    wait_for("room", lambda: describe()["DBInstanceStatus"] == "available")
    with psycopg.connect(**place) as connection:
        connection.execute("TRUNCATE big")

    print("full disks are reported:", *wait_for("an event", lambda: told("writes are accepted.")), flush=True)


def finish_copies_after_full_disks() -> None:
    """A read replica, a restore and a new instance that find no room say so, and finish by themselves once there is some."""

    def described(name: str) -> dict:
        return rds.describe_db_instances(DBInstanceIdentifier=name)["DBInstances"][0]

    names = ["replica", "restored", "new"]
    wait_for("a standby", pair)
    rds.create_db_snapshot(DBInstanceIdentifier=NAME, DBSnapshotIdentifier=NAME)
    rds.get_waiter("db_snapshot_available").wait(DBSnapshotIdentifier=NAME, WaiterConfig={"Delay": 1, "MaxAttempts": PATIENCE})
    # The replica's source must stay available, so only the third host is full.
    [third] = {f"sql-node-{zone}1" for zone in "abc"} - set(wait_for("a standby", pair))
    there = {"AvailabilityZone": f"az-{third[-2]}"}
    with full([third]):
        rds.create_db_instance_read_replica(DBInstanceIdentifier="replica", SourceDBInstanceIdentifier=NAME, **there)
        rds.restore_db_instance_from_db_snapshot(DBInstanceIdentifier="restored", DBSnapshotIdentifier=NAME, **there)
        rds.create_db_instance(
            DBInstanceIdentifier="new", Engine="postgres", DBInstanceClass="db.t3.micro", AllocatedStorage=20,
            MasterUsername="app", MasterUserPassword=PASSWORD, StorageEncrypted=describe()["StorageEncrypted"], **there)
        for name in names:
            wait_for(f"{name} names the cause", lambda name=name: "disk is full" in described(name)["StatusInfos"][0]["Message"])
    for name in names:
        wait_for(f"{name} is available", lambda name=name: described(name)["DBInstanceStatus"] == "available")
        rds.delete_db_instance(DBInstanceIdentifier=name, SkipFinalSnapshot=True)
    print("copies finish after a full disk", flush=True)


def create(is_encrypted: bool) -> None:
    rds.create_db_instance(
        DBInstanceIdentifier=NAME, Engine="postgres", DBInstanceClass="db.t3.micro", AllocatedStorage=20, DBName="shop",
        MasterUsername="app", MasterUserPassword=PASSWORD, MultiAZ=True, StorageEncrypted=is_encrypted)
    wait_for("the database", lambda: describe()["DBInstanceStatus"] == "available")
    with psycopg.connect(**next(Writer(describe()["Endpoint"]["Port"], None, "on").places())) as connection:
        connection.execute("CREATE TABLE numbers (n bigint PRIMARY KEY)")
        connection.execute("CREATE TABLE big (b bytea)")
    print(json.dumps({"primary, standby": wait_for("a standby", pair)}))


def delete() -> None:
    rds.delete_db_instance(DBInstanceIdentifier=NAME, SkipFinalSnapshot=True)
    wait_for("no instance is left", lambda: not rds.describe_db_instances()["DBInstances"])
    wait_for("no mount is left", lambda: not any(file_systems_of(host.name) for host in HOSTS.glob("sql-node-*")))


def main(first: int, last: int, encrypted: str) -> None:
    """`encrypted` names the seeds that run against an encrypted database: none, even or all."""
    seeds = range(first, last + 1)
    later = [seed for seed in seeds if encrypted == "even" and seed % 2 == 0]
    create(encrypted == "all")
    for seed in seeds:
        if seed not in later:
            run(seed, encrypted == "all")
    if HAS_DISKS:
        report_full_disks()
        finish_copies_after_full_disks()
    if os.geteuid() == 0:
        find_out_a_standby_in_name_only()
    if later:
        # The next database must get the same port.
        delete()
        create(is_encrypted=True)
        for seed in later:
            run(seed, is_encrypted=True)
    if encrypted == "all" or later:
        delete()


main(int(sys.argv[1]), int(sys.argv[2]), sys.argv[3])
