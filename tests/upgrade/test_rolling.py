"""A rolling upgrade: a region of the previous format's builds goes on serving while its nodes are replaced one by one,
runs mixed for a while, and writes the new format when the last node reads it."""

import collections
import json
import os
import random
import subprocess
import threading
import time

import boto3
import psycopg
import pytest
from botocore.config import Config

BREAKWATER = os.environ["BREAKWATER_BIN"]
NEW, PREVIOUS = "", "previous_format = true"
LOADERS, KEYS = 6, 40


def run(settings, *words):
    """With these settings for nodes that it starts."""
    environment = {**os.environ, "BREAKWATER_NODE_SETTINGS": settings}
    subprocess.run([BREAKWATER, *words], check=True, timeout=90, stdout=subprocess.DEVNULL, env=environment)


def hosts():
    # Ends with 1 while a host isn't well.
    told = subprocess.run([BREAKWATER, "status", "--json"], check=False, timeout=60, capture_output=True).stdout
    return {host["name"]: host for host in json.loads(told)["hosts"]}


def wait_until(what, condition, seconds=60):
    deadline = time.monotonic() + seconds
    while not condition():
        assert time.monotonic() < deadline, f"{what}: {json.dumps(hosts(), indent=1)}"
        time.sleep(0.1)


def replace(host, settings):
    """Ends a host in order and starts it again as the other build."""
    run(NEW, "chaos", "stop", host)
    run(settings, "chaos", "start", host)
    wait_until(f"{host} isn't ready again", lambda: hosts()[host]["ready"])


def upgrade(*words):
    return subprocess.run([BREAKWATER, "upgrade", *words], check=False, timeout=900, capture_output=True, text=True)


def interrupt_upgrade(host):
    """Kills an upgrade while it replaces this host."""
    with subprocess.Popen([BREAKWATER, "upgrade"], stdout=subprocess.PIPE, text=True) as process:
        try:
            assert any(line.split() == ["replacing", "edge"] for line in process.stdout)
            assert "another upgrade" in upgrade().stderr
            assert any(line.split() == ["replacing", host] for line in process.stdout)
        finally:
            process.kill()


def pids():
    return {name: host["agent_pid"] for name, host in hosts().items()}


def formats():
    """The active format as each data node that runs knows it."""
    return {name: host["format"] for name, host in hosts().items() if name.startswith("dynamo") and host["ready"]}


def create_table(dynamodb, name, **capacity):
    dynamodb.create_table(
        TableName=name,
        KeySchema=[{"AttributeName": "pk", "KeyType": "HASH"}],
        AttributeDefinitions=[{"AttributeName": "pk", "AttributeType": "S"}],
        **capacity,
    )
    dynamodb.get_waiter("table_exists").wait(TableName=name, WaiterConfig={"Delay": 1})


def create_database(rds):
    """A Multi-AZ database with one row. Returns its URL."""
    rds.create_db_instance(
        DBInstanceIdentifier="rolling", Engine="postgres", DBInstanceClass="db.t3.micro", AllocatedStorage=20,
        MasterUsername="app", MasterUserPassword="secret99", DBName="shop", MultiAZ=True)
    rds.get_waiter("db_instance_available").wait(DBInstanceIdentifier="rolling", WaiterConfig={"Delay": 1, "MaxAttempts": 180})
    endpoint = rds.describe_db_instances()["DBInstances"][0]["Endpoint"]
    url = f"postgresql://app:secret99@{endpoint['Address']}:{endpoint['Port']}/shop"
    with psycopg.connect(url) as connection:
        connection.execute("CREATE TABLE kept AS SELECT 42 AS n")
    return url


def described(client, trail):
    client.describe_table(TableName="rolling")
    attribute = {"AttributeKey": "EventName", "AttributeValue": "DescribeTable"}
    try:
        return trail.lookup_events(LookupAttributes=[attribute])["Events"]
    except trail.exceptions.ClientError as error:
        # Until each control node has heard of the new format.
        assert error.response["ResponseMetadata"]["HTTPStatusCode"] == 503, error
        return []


class Load:
    """Clients as applications configure them, each the only writer of its keys: what it knows is what must be there."""

    def __init__(self, session, table):
        self.session, self.table = session, table
        self.stopping = threading.Event()
        self.errors, self.counts, self.retries = [], collections.Counter(), 0
        self.expected = {}
        self.threads = [threading.Thread(target=self.work, args=(n,)) for n in range(LOADERS)]

    def work(self, n):
        config = Config(connect_timeout=2, read_timeout=10)
        client = self.session.client("dynamodb", config=config)
        rng, known = random.Random(n), {}
        while not self.stopping.is_set():
            key = f"{n}-{rng.randrange(KEYS)}"
            name = {"TableName": self.table, "Key": {"pk": {"S": key}}}
            try:
                if rng.random() < 0.4:
                    got = client.get_item(**name, ConsistentRead=True)
                    value = int(got["Item"]["n"]["N"]) if "Item" in got else None
                    assert value == known.get(key), f"{key} is {value}, not {known.get(key)}"
                else:
                    # Not idempotent: applied twice, or lost, it shows.
                    got = client.update_item(
                        **name,
                        UpdateExpression="ADD n :one SET padding = :p",
                        ExpressionAttributeValues={":one": {"N": "1"}, ":p": {"S": "x" * 500}},
                        ReturnValues="ALL_NEW",
                    )
                    known[key] = known.get(key, 0) + 1
                    assert int(got["Attributes"]["n"]["N"]) == known[key], got["ResponseMetadata"]
                self.counts["ok"] += 1
                self.retries += got["ResponseMetadata"]["RetryAttempts"]
            except Exception as e:
                self.errors.append(f"{key}: {e!r}")
                return
        self.expected.update(known)

    def goes_on(self):
        """Until every loader must have done something more."""
        before = self.counts["ok"]
        wait_until("the load stands still", lambda: self.errors or self.counts["ok"] > before + 200)
        assert not self.errors, self.errors

    def __enter__(self):
        for thread in self.threads:
            thread.start()
        return self

    def __exit__(self, *_):
        self.stopping.set()
        for thread in self.threads:
            thread.join()


def test_nodes_are_replaced_under_load_and_no_client_sees_an_error():
    session = boto3.Session(profile_name=os.environ["AWS_PROFILE"])
    client = session.client("dynamodb")
    create_table(client, "rolling", BillingMode="PAY_PER_REQUEST")
    [previous] = set(formats().values())

    rds = session.client("rds")
    database = create_database(rds)

    nodes = sorted(name for name in hosts() if name.startswith(("control", "dynamo")))
    before = pids()
    with Load(session, "rolling") as load:
        load.goes_on()
        # Cache-nodes go on reading the previous format.
        run(NEW, "up", "--unset", "previous_format", "--set", "cache-node:previous_format=true")
        interrupt_upgrade("control-node-b1")
        load.goes_on()
        first = pids()

        # While one host hangs, no further one is stopped.
        run(NEW, "chaos", "pause", "dax-node-a1")
        refused = upgrade("--timeout", "3")
        run(NEW, "chaos", "resume", "dax-node-a1")
        assert refused.returncode == 1 and "dax-node-a1" in refused.stderr, refused
        # The host at which the first upgrade was interrupted is started again.
        assert len([name for name, pid in pids().items() if pid != first[name]]) <= 1

        mixed = upgrade()
        assert mixed.returncode == 1 and "cache-node-a1, cache-node-b1, cache-node-c1" in mixed.stderr, mixed
        after = pids()
        assert [name for name in before if after[name] in (before[name], None)] == []
        assert (after["edge"], after["control-node-a1"]) == (first["edge"], first["control-node-a1"])
        # Not all read the new format: nobody may write it yet.
        assert set(formats().values()) == {previous}
        load.goes_on()

        run(NEW, "up", "--unset", "previous_format")
        finished = upgrade()
        assert finished.returncode == 0 and "(3 replaced)" in finished.stdout, finished
        assert set(formats().values()) == {previous + 1}
        assert "(0 replaced)" in upgrade().stdout
        with psycopg.connect(database) as connection:
            assert connection.execute("SELECT n FROM kept").fetchall() == [(42,)]
        # Calls leave events.
        trail = session.client("cloudtrail")
        wait_until("no event comes", lambda: described(client, trail))
        load.goes_on()
        # Restarted once more, replicas read logs that hold both formats.
        for host in nodes:
            replace(host, NEW)
        load.goes_on()
    assert not load.errors, load.errors
    items = client.get_paginator("scan").paginate(TableName="rolling", ConsistentRead=True).search("Items")
    assert {item["pk"]["S"]: int(item["n"]["N"]) for item in items} == load.expected
    print(f"\n{load.counts['ok']} requests, no error, {load.retries} repeated by the SDK itself")

    # Back is no way: the old build can't read what is written by now, and says so.
    run(NEW, "chaos", "stop", nodes[-1])
    run(PREVIOUS, "chaos", "start", nodes[-1])
    log = os.path.join(os.environ["BREAKWATER_ROOT"], "upgrade", "hosts", nodes[-1], "log", "dynamo-node.log")
    wait_until("the old build isn't refused", lambda: f"reads none newer than {previous}" in open(log).read())
    assert not hosts()[nodes[-1]]["ready"]
    replace(nodes[-1], NEW)


if __name__ == "__main__":
    raise SystemExit(pytest.main([__file__]))
