"""Injects faults into a database, by seed. It must lose no acknowledged commit, and never have two writers."""

import argparse
import datetime
import itertools
import json
import random
import threading
import time
from collections.abc import Callable

from engine import Engine, Fault, Pair, require
from mysql_engine import Mysql
from postgres_engine import Postgres
from power import power_loss, return_only_standby, without_syncs
from region import (
    CONTROL,
    IS_ROOT,
    NAME,
    PASSWORD,
    REPLICA,
    SQL_HOSTS,
    TIMEOUT_S,
    address,
    chaos,
    decided_pair,
    describe,
    dropped,
    during,
    fail_over,
    file_systems_of,
    full,
    is_available,
    kill,
    kill_file_systems,
    pair,
    rds,
    server_folder,
    to_servers,
    wait_for,
)
from writers import Writers, writing

ENGINES: dict[str, type[Engine]] = {"postgres": Postgres, "mariadb": Mysql, "mysql": Mysql}
# The first instance of a version may have to download it.
CREATION_TIMEOUT_S = 600
INSTANCE = {"DBInstanceClass": "db.t3.micro", "AllocatedStorage": 20, "MasterUsername": "app", "MasterUserPassword": PASSWORD}
CHANGE_NUMBERS = itertools.count()


def fill(engine: Engine, host: str, takes_more: bool, seconds: float) -> None:
    growing = threading.Thread(target=engine.grow, args=[engine.growth_mb, seconds], daemon=True)
    with full([host], takes_more):
        growing.start()
        time.sleep(seconds)
        growing.join(timeout=20)
    if growing.is_alive():
        raise SystemExit("a client hangs on a full disk")


def kill_after_cut(primary: str, standby: str, seconds: float) -> None:
    """The primary dies with commits that the standby lacks."""
    # The cut outlasts the failover, because the kernel would deliver what the dead server had written to its connection.
    with dropped(to_servers()):
        time.sleep(seconds)
        chaos("kill", primary)
        wait_for("the standby is chosen or dropped", lambda: decided_pair() != (primary, standby))
        time.sleep(2)
    chaos("start", primary)


def faults(engine: Engine, primary: str, standby: str, dice: random.Random, is_encrypted: bool) -> list[Fault]:
    long, short = dice.uniform(2, engine.longest_fault_s), dice.uniform(0.5, 3)
    one = dice.choice([primary, primary, standby])
    isolated = address(one)

    def cut(*rules: str) -> None:
        with dropped(*rules):
            time.sleep(long)

    all_faults: list[Fault] = [
        (f"{one} is killed for {short:.1f} s", lambda: kill([one], short)),
        (f"{one} hangs for {long:.1f} s", lambda: during("pause", "resume", one, long)),
        (f"{one} reaches no other node for {long:.1f} s", lambda: during("cut", "heal", one, long)),
        (f"primary and standby are killed for {short:.1f} s", lambda: kill([primary, standby], short)),
        (f"all control nodes are killed for {short:.1f} s", lambda: kill(CONTROL, short)),
        ("a failover is requested", fail_over),
    ]
    if IS_ROOT:
        takes_more = dice.random() < 0.5
        all_faults += [
            (f"servers don't reach each other for {long:.1f} s", lambda: cut(to_servers())),
            ("servers don't reach each other, and the primary is killed", lambda: kill_after_cut(primary, standby, 0.6)),
            (f"{one} is cut off for {long:.1f} s", lambda: cut(
                f"ip daddr {isolated} ip saddr != {isolated}", f"ip saddr {isolated} ip daddr != {isolated}", to_servers())),
            (f"the disk of {one} is full for {long:.1f} s{', also when space is freed' if takes_more else ''}",
             lambda: fill(engine, one, takes_more, long)),
        ]
    if is_encrypted:
        all_faults += [
            (f"encrypted-fs on {one} is killed", lambda: kill_file_systems(one)),
            (f"the sql-node on {one} is killed alone", lambda: chaos("kill-node", one)),
        ]
    return all_faults


def inject(fault: Fault) -> None:
    print(f"  {fault[0]}", flush=True)
    fault[1]()


def verify(engine: Engine, writers: Writers, checks: list[Callable[[], None]]) -> Pair:
    """Waits for the recovery from a fault. Then the changes must be there, and all copies equal."""
    hosts = writers.recovered_pair()
    while checks:
        checks.pop()()
    with writers.paused():
        engine.compare_copies(TIMEOUT_S)
    return hosts


def restore_to_a_time(engine: Engine, seed: int) -> None:
    """The copy must have exactly the earlier commit, and respond as soon as it is available."""
    name = f"restored-{seed}"
    wait_for("a first backup", lambda: describe().get("LatestRestorableTime"))
    engine.query(f"CREATE TABLE restored_{seed} AS SELECT 2 AS n")
    time.sleep(1.1)
    target = datetime.datetime.now(datetime.UTC).replace(microsecond=0)
    time.sleep(0.1)
    engine.query(f"INSERT INTO restored_{seed} VALUES (3)")
    # The call waits for the archive. After a backlog that may exceed its deadline, and this client has no retries.
    wait_for("the restore is accepted", lambda: rds.restore_db_instance_to_point_in_time(
        SourceDBInstanceIdentifier=NAME, TargetDBInstanceIdentifier=name, RestoreTime=target))
    ends = ("available", "incompatible-restore")
    wait_for("the restore ends", lambda: describe(name)["DBInstanceStatus"] in ends, CREATION_TIMEOUT_S)
    require(describe(name)["DBInstanceStatus"], "available")
    require(engine.query(f"SELECT n FROM restored_{seed}", name), [(2,)])
    rds.delete_db_instance(DBInstanceIdentifier=name, SkipFinalSnapshot=True)


def run(engine: Engine, seed: int, is_encrypted: bool) -> None:
    dice, started_at = random.Random(seed), time.monotonic()
    checks: list[Callable[[], None]] = []
    changes = engine.changes()
    with writing(engine) as writers:
        hosts = writers.recovered_pair()
        if IS_ROOT:
            inject(power_loss(seed, hosts, dice, writers.progress))
        for step in range(engine.random_faults):
            time.sleep(dice.uniform(0.5, 2))
            # A fault may come during the recovery from the previous one.
            if step == 0 or dice.random() >= 0.3:
                verify(engine, writers, checks)
                change = changes[(seed + step) % len(changes)]
                print(f"  {change.__name__.replace('_', ' ')}", flush=True)
                checks.append(change(next(CHANGE_NUMBERS)))
                hosts = wait_for("a standby", pair)
            inject(dice.choice(faults(engine, hosts[0], hosts[1], dice, is_encrypted)))
        engine.last_fault(seed, writers.recovered_pair)
        verify(engine, writers, checks)
    lost = writers.lost()
    print(
        f"{engine.name}, seed {seed}{', encrypted' if is_encrypted else ''}: {len(writers.commits)} commits acknowledged by "
        f"{len(writers.servers())} servers, {len(lost)} lost, {time.monotonic() - started_at:.0f} s", flush=True)
    if lost or writers.invisible:
        raise SystemExit(f"lost: {sorted(lost)}; missing on a later primary: {sorted(writers.invisible)}")
    if concurrent := writers.concurrent_servers():
        raise SystemExit(f"these servers were writers at the same time: {concurrent}")
    if seed % 3 == 2:
        restore_to_a_time(engine, seed)


def detect_an_asynchronous_standby(engine: Engine) -> None:
    """The primary acknowledges commits by itself, and dies before the standby has them."""
    primary, standby = wait_for("a standby", pair)
    with writing(engine, engine.stop_waiting_for_standby(primary)) as writers:
        wait_for("writes", writers.progress())
        time.sleep(1)
        kill_after_cut(primary, standby, 0.3)
        wait_for("a standby", pair)
    lost = writers.lost()
    print(f"an asynchronous standby: {len(writers.commits)} commits acknowledged, {len(lost)} lost, as intended", flush=True)
    if not lost:
        raise SystemExit("the test doesn't detect an asynchronous standby")


def detect_missing_syncs(engine: Engine) -> None:
    """The standby acknowledges what it hasn't synced, and continues alone after a power loss."""
    refusals: list[str] = []

    def progress_or_refusal() -> Callable[[], bool]:
        """Unsynced files may also be too inconsistent for a promotion, which fails a seed just as a loss does."""
        has_progressed = writers.progress()

        def check() -> bool:
            messages = [info["Message"] for info in describe().get("StatusInfos", [])]
            refusals.extend(message for message in messages if "a promotion would lose commits" in message)
            return bool(refusals or has_progressed())

        return check

    # It may be dropped before it returns.
    for _ in range(3):
        with writing(engine) as writers:
            primary, standby = writers.recovered_pair()
            with without_syncs(server_folder(standby, engine.folder)):
                wait_for("writes", writers.progress())
                return_only_standby(primary, standby, progress_or_refusal)
            writers.recovered_pair()
        if refusals:
            print("a standby without syncs: it can't be promoted, as intended", flush=True)
            return
        if lost := writers.lost():
            count = len(writers.commits)
            print(f"a standby without syncs: {count} commits acknowledged, {len(lost)} lost, as intended", flush=True)
            return
    raise SystemExit("the test doesn't detect a standby without syncs")


def detect_two_writers(engine: Engine) -> None:
    """The standby accepts writes too. Afterwards the database is useless."""
    primary, standby = wait_for("a standby", pair)
    if not engine.open_standby(standby):
        return
    with writing(engine, hosts=[standby, primary]) as writers:
        wait_for("the test detects two writers", writers.concurrent_servers)
    try:
        engine.compare_copies(timeout_s=2)
    except SystemExit:
        print("a writable standby: two writers and unequal checksums, as intended", flush=True)
    else:
        raise SystemExit("the test doesn't detect a standby with other rows")


def report_full_disks(engine: Engine) -> None:
    """No host has room for a failover, so the instance reports that, and continues to serve reads."""

    def reported(end: str) -> list[str] | None:
        events = rds.describe_events(SourceType="db-instance", SourceIdentifier=NAME, EventCategories=["low storage"])
        messages = [event["Message"] for event in events["Events"]]
        return messages[-2:] if messages and messages[-1].endswith(end) else None

    wait_for("a standby", pair)
    with full(SQL_HOSTS):
        wait_for("storage-full", lambda: describe()["DBInstanceStatus"] == "storage-full")
        engine.query("SELECT count(*) FROM numbers")
        try:
            engine.query("INSERT INTO big VALUES ('')")
        except engine.error as error:
            if not engine.is_read_only(error):
                raise
        else:
            raise SystemExit("a database writes on a full disk")
        # Only a state that lasts from one poll of the records to the next causes an event.
        wait_for("an event", lambda: reported("writes are rejected."))
    wait_for("room", is_available)
    engine.query("TRUNCATE big")
    print("full disks are reported:", *wait_for("an event", lambda: reported("writes are accepted.")), flush=True)


def third_host() -> str:
    [third] = set(SQL_HOSTS) - set(wait_for("a standby", pair))
    return third


def finish_copies_after_full_disks(engine: Engine) -> None:
    """A read replica, a restore and a new instance report that there is no room, and finish once there is some."""
    names = ["replica", "restored", "new"]
    wait_for("a standby", pair)
    rds.create_db_snapshot(DBInstanceIdentifier=NAME, DBSnapshotIdentifier=NAME)
    rds.get_waiter("db_snapshot_available").wait(DBSnapshotIdentifier=NAME, WaiterConfig={"Delay": 1, "MaxAttempts": TIMEOUT_S})
    # The replica's source must stay available, so only the third host is full.
    third = third_host()
    there = {"AvailabilityZone": f"az-{third[-2]}"}
    with full([third]):
        rds.create_db_instance_read_replica(DBInstanceIdentifier="replica", SourceDBInstanceIdentifier=NAME, **there)
        rds.restore_db_instance_from_db_snapshot(DBInstanceIdentifier="restored", DBSnapshotIdentifier=NAME, **there)
        rds.create_db_instance(
            DBInstanceIdentifier="new", StorageEncrypted=describe()["StorageEncrypted"], **INSTANCE, **engine.parameters, **there)
        for name in names:
            wait_for(f"{name} names the cause", lambda name=name: "disk is full" in describe(name)["StatusInfos"][0]["Message"])
    for name in names:
        wait_for(f"{name} is available", lambda name=name: is_available(name))
        rds.delete_db_instance(DBInstanceIdentifier=name, SkipFinalSnapshot=True)
    print("copies finish after a full disk", flush=True)


def create_parameter_group(engine: Engine) -> None:
    version = rds.describe_db_engine_versions(**engine.parameters, DefaultOnly=True)["DBEngineVersions"][0]
    rds.create_db_parameter_group(
        DBParameterGroupName=NAME, DBParameterGroupFamily=version["DBParameterGroupFamily"], Description=NAME)
    parameters = [
        {"ParameterName": name, "ParameterValue": value, "ApplyMethod": "pending-reboot"}
        for name, value in engine.settings.items()]
    if parameters:
        # The version may have to be downloaded first.
        wait_for(
            "the parameters", lambda: rds.modify_db_parameter_group(DBParameterGroupName=NAME, Parameters=parameters),
            CREATION_TIMEOUT_S)


def create(engine: Engine, is_encrypted: bool) -> None:
    rds.create_db_instance(
        DBInstanceIdentifier=NAME, DBName="shop", MultiAZ=True, StorageEncrypted=is_encrypted, DBParameterGroupName=NAME,
        **INSTANCE, **engine.parameters)
    wait_for("the database", is_available, CREATION_TIMEOUT_S)
    engine.query("CREATE TABLE numbers (n bigint PRIMARY KEY)")
    engine.query(f"CREATE TABLE big (b {engine.blob_type})")
    if engine.has_replica:
        rds.create_db_instance_read_replica(
            DBInstanceIdentifier=REPLICA, SourceDBInstanceIdentifier=NAME, AvailabilityZone=f"az-{third_host()[-2]}")
        wait_for("the replica", lambda: is_available(REPLICA), CREATION_TIMEOUT_S)
    print(json.dumps({"version": describe()["EngineVersion"], "primary, standby": wait_for("a standby", pair)}), flush=True)


def delete(engine: Engine) -> None:
    for name in [REPLICA, NAME] if engine.has_replica else [NAME]:
        rds.delete_db_instance(DBInstanceIdentifier=name, SkipFinalSnapshot=True)
    wait_for("no instance is left", lambda: not rds.describe_db_instances()["DBInstances"])
    wait_for("no mount is left", lambda: not any(file_systems_of(host) for host in SQL_HOSTS))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--engine", choices=ENGINES, required=True)
    parser.add_argument("--version")
    parser.add_argument("--seeds", type=int, nargs=2, required=True)
    parser.add_argument("--encrypted", choices=["none", "even", "all"], required=True, help="the seeds that use encryption")
    options = parser.parse_args()
    engine = ENGINES[options.engine](options.engine, options.version)
    seeds = range(options.seeds[0], options.seeds[1] + 1)
    later = [seed for seed in seeds if options.encrypted == "even" and seed % 2 == 0]
    create_parameter_group(engine)
    create(engine, options.encrypted == "all")
    for seed in seeds:
        if seed not in later:
            run(engine, seed, options.encrypted == "all")
    if IS_ROOT and len(seeds) > 1:
        report_full_disks(engine)
        finish_copies_after_full_disks(engine)
    if IS_ROOT:
        detect_an_asynchronous_standby(engine)
        detect_missing_syncs(engine)
    detect_two_writers(engine)
    if later:
        # The next database must get the same port.
        delete(engine)
        create(engine, is_encrypted=True)
        for seed in later:
            run(engine, seed, is_encrypted=True)
    if options.encrypted == "all" or later:
        delete(engine)


main()
