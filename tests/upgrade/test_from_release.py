"""A rolling upgrade from the programs of the previous release, whose nodes have the older protocols too."""

import concurrent.futures
import contextlib
import itertools
import os
import threading

import boto3
import psycopg
from botocore.config import Config
from ec2_lab import Lab, tcp_rule
from ec2_networks import Network, wait_until_reachable
from test_rolling import Load, create_database, create_table, formats, interrupt_upgrade, pids, upgrade, wait_until

NAME = "rolling"
BOOT_TIME = "stat -c %Y /run/systemd/system"


@contextlib.contextmanager
def writing_objects(s3):
    """Yields the acknowledged objects, by key. A failed request fails the test."""
    objects, stopping = {}, threading.Event()

    def write():
        while not stopping.wait(0.2):
            key, body = str(len(objects)), os.urandom(10_000)
            s3.put_object(Bucket=NAME, Key=key, Body=body, ServerSideEncryption="aws:kms")
            objects[key] = body

    s3.create_bucket(Bucket=NAME)
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        writer = pool.submit(write)
        try:
            yield objects
            count = len(objects)
            wait_until("no more objects are written", lambda: writer.done() or len(objects) > count + 10)
        finally:
            stopping.set()
        writer.result()


def launch_in_two_zones(lab):
    vpc = Network(lab)
    group = vpc.create_group()
    vpc.allow(group, tcp_rule(7000))
    return [vpc.run_server(vpc.create_subnet(number, zone), group, f"10.20.{number}.10") for number, zone in ((1, "a"), (2, "c"))]


def check_traffic(instances):
    for client, server in itertools.permutations(instances):
        assert wait_until_reachable(client, server.private_address, 7000).endswith(client.private_address)


def test_a_released_region_serves_its_clients_while_it_is_upgraded():
    session = boto3.Session()
    dynamodb, s3 = session.client("dynamodb"), session.client("s3", config=Config(read_timeout=20))
    [previous] = set(formats().values())
    # This throughput gives it several partitions, so that requests are forwarded between nodes.
    create_table(dynamodb, NAME, ProvisionedThroughput={"ReadCapacityUnits": 3000, "WriteCapacityUnits": 3000})
    database = create_database(session.client("rds"))
    before = pids()

    with Lab(session.client("ec2")) as lab:
        instances = launch_in_two_zones(lab)
        check_traffic(instances)
        boot_times = [instance.run(BOOT_TIME) for instance in instances]
        with Load(session, NAME) as load, writing_objects(s3) as objects:
            load.goes_on()
            interrupt_upgrade("compute-node-b1")
            assert pids()["compute-node-a1"] != before["compute-node-a1"]
            assert pids()["compute-node-c1"] == before["compute-node-c1"]
            assert set(formats().values()) == {previous}
            check_traffic(instances)
            load.goes_on()

            finished = upgrade()
            assert finished.returncode == 0, finished
            assert set(formats().values()) == {previous + 1}
            load.goes_on()
        check_traffic(instances)
        assert [instance.run(BOOT_TIME) for instance in instances] == boot_times

    assert not load.errors, load.errors
    assert not before.items() & pids().items()
    items = dynamodb.get_paginator("scan").paginate(TableName=NAME, ConsistentRead=True).search("Items")
    assert {item["pk"]["S"]: int(item["n"]["N"]) for item in items} == load.expected
    assert [key for key, body in objects.items() if s3.get_object(Bucket=NAME, Key=key)["Body"].read() != body] == []
    with psycopg.connect(database) as connection:
        assert connection.execute("SELECT n FROM kept").fetchall() == [(42,)]
    print(f"\n{load.counts['ok']} requests to the table, {load.retries} retries by the SDK, {len(objects)} objects")
