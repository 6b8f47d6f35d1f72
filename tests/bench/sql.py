"""What a failover of a Multi-AZ instance costs, and what the endpoint does.

Twenty times the host of the primary is killed under write load: measured from the SIGKILL to the end of the first commit through
the endpoint that was begun after it. At the end each acknowledged commit must be there. Then pgbench, through the endpoint and
straight to the primary, in turns. Last, pgbench on a new plain and a new encrypted instance, in turns.
"""

import json
import os
import statistics
import subprocess
import sys
import threading
import time

import boto3
import psycopg
from botocore.client import BaseClient
from region import breakwater, hosts

KILLS, WRITERS = 20, 4
ROUNDS, SECONDS, CLIENTS = 8, 4, 8
PASSWORD = "secret99"
NAME = "bench"


class Writer(threading.Thread):
    def __init__(self, place: dict, first: int) -> None:
        super().__init__(daemon=True)
        self.place, self.number, self.stopping = place, first, threading.Event()
        self.done: list[tuple[float, float]] = []
        self.acknowledged: list[int] = []

    def run(self) -> None:
        connection = None
        while not self.stopping.is_set():
            self.number += WRITERS
            begun = time.monotonic()
            try:
                connection = connection or psycopg.connect(**self.place)
                connection.execute("INSERT INTO numbers VALUES (%s)", [self.number])
            except psycopg.OperationalError:
                connection = None
                time.sleep(0.01)
                continue
            self.acknowledged.append(self.number)
            self.done.append((begun, time.monotonic()))


def describe(rds: BaseClient) -> dict:
    return rds.describe_db_instances(DBInstanceIdentifier=NAME)["DBInstances"][0]


def with_standby(rds: BaseClient) -> str:
    while True:
        shown = describe(rds)
        if shown.get("SecondaryAvailabilityZone") and all(host["ready"] for host in hosts()):
            return shown["AvailabilityZone"][-1]
        time.sleep(0.1)


def failovers(rds: BaseClient, place: dict) -> dict:
    with psycopg.connect(**place) as connection:
        connection.execute("CREATE TABLE numbers (n integer PRIMARY KEY)")
    writers = [Writer(place, n) for n in range(WRITERS)]
    for writer in writers:
        writer.start()
    took = []
    for kill in range(1, KILLS + 1):
        zone = with_standby(rds)
        time.sleep(0.5)
        begun = time.monotonic()
        breakwater("chaos", "kill", f"sql-node-{zone}1")
        killed = time.monotonic()
        while not (ends := [end for writer in writers for start, end in writer.done[-5:] if start > killed]):
            time.sleep(0.01)
        took.append(min(ends) - begun)
        print(f"| {kill} | az-{zone} | {took[-1]:.2f} |", flush=True)
        breakwater("up")
    for writer in writers:
        writer.stopping.set()
        writer.join()
    with psycopg.connect(**place) as connection:
        kept = {n for (n,) in connection.execute("SELECT n FROM numbers")}
    acknowledged = {n for writer in writers for n in writer.acknowledged}
    lost = acknowledged - kept
    print(f"median {statistics.median(took):.2f} s, worst {max(took):.2f} s; {len(lost)} of {len(acknowledged)} commits lost")
    return {"median_s": statistics.median(took), "worst_s": max(took), "acknowledged": len(acknowledged), "lost": len(lost)}


def pgbench(host: str, port: int, *words: str) -> float:
    environment = {**os.environ, "PGPASSWORD": PASSWORD, "PGSSLMODE": "require"}
    place = ["-h", host, "-p", str(port), "-U", "app"]
    done = subprocess.run(["pgbench", *place, *words, "shop"], env=environment, check=True, capture_output=True, text=True)
    rates = [line.split()[2] for line in done.stdout.splitlines() if line.startswith("tps = ")]
    return float(rates[0]) if rates else 0.0


def endpoint(rds: BaseClient, place: dict) -> dict:
    with_standby(rds)
    with psycopg.connect(**place) as connection:
        [(straight,)] = connection.execute("SELECT host(inet_server_addr())")
    ways = {"endpoint": (place["host"], place["port"]), "straight": (straight, 25_432)}
    pgbench(*ways["straight"], "-i", "-q", "-s", "10")
    ratios = {}
    for what, words in (("read-write", []), ("select-only", ["-S"])):
        rates: dict[str, list[float]] = {way: [] for way in ways}
        for n in range(ROUNDS):
            # Each goes first as often: writes leave work for the transactions after them.
            for way, where in sorted(ways.items(), reverse=n % 2 == 0):
                rates[way].append(pgbench(*where, "-n", "-c", str(CLIENTS), "-T", str(SECONDS), *words))
        through, direct = (statistics.median(rates[way]) for way in ways)
        ratios[what] = through / direct
        print(f"| {what} | {through:.0f} | {direct:.0f} | {ratios[what]:.2f} |", flush=True)
    return ratios


def create(rds: BaseClient, name: str, is_encrypted: bool) -> dict:
    """Returns the endpoint of a new Multi-AZ instance."""
    rds.create_db_instance(
        DBInstanceIdentifier=name, Engine="postgres", DBInstanceClass="db.t3.micro", AllocatedStorage=20, MasterUsername="app",
        MasterUserPassword=PASSWORD, DBName="shop", MultiAZ=True, StorageEncrypted=is_encrypted)
    rds.get_waiter("db_instance_available").wait(DBInstanceIdentifier=name, WaiterConfig={"Delay": 0.1, "MaxAttempts": 900})
    return rds.describe_db_instances(DBInstanceIdentifier=name)["DBInstances"][0]["Endpoint"]


def encryption(rds: BaseClient) -> float:
    """The read-write rate of an encrypted instance, relative to a plain one with the same history."""
    endpoints = {}
    for name in ("encrypted", "plain"):
        where = create(rds, name, is_encrypted=name == "encrypted")
        endpoints[name] = (where["Address"], where["Port"])
        pgbench(*endpoints[name], "-i", "-q", "-s", "10")
    rates: dict[str, list[float]] = {name: [] for name in endpoints}
    for n in range(ROUNDS):
        for name in sorted(endpoints, reverse=n % 2 == 0):
            rates[name].append(pgbench(*endpoints[name], "-n", "-c", str(CLIENTS), "-T", str(SECONDS)))
    encrypted, plain = (statistics.median(rates[name]) for name in endpoints)
    print(f"| read-write | {encrypted:.0f} | {plain:.0f} | {encrypted / plain:.2f} |", flush=True)
    return encrypted / plain


def main(out: str) -> None:
    session = boto3.Session(profile_name=os.environ["AWS_PROFILE"])
    rds = session.client("rds")
    where = create(rds, NAME, is_encrypted=False)
    place = {
        "host": where["Address"], "port": where["Port"], "user": "app", "password": PASSWORD, "dbname": "shop",
        "sslmode": "require", "connect_timeout": 20, "autocommit": True}
    print("| kill | primary | s to the first commit |\n| --- | --- | --- |")
    figures = {"failover": failovers(rds, place)}
    print("\n| pgbench | transactions/s, endpoint | straight | ratio |\n| --- | --- | --- | --- |")
    figures["endpoint"] = endpoint(rds, place)
    rds.delete_db_instance(DBInstanceIdentifier=NAME, SkipFinalSnapshot=True)
    print("\n| pgbench | transactions/s, encrypted | plain | ratio |\n| --- | --- | --- | --- |")
    figures["encryption"] = {"read-write": encryption(rds)}
    with open(out, "w") as file:
        json.dump(figures, file, indent=1)
        file.write("\n")


if __name__ == "__main__":
    main(sys.argv[1])
