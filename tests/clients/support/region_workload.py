"""Writes numbers to each kind of store of a region, and finds the acknowledged ones that a region lacks."""

import contextlib
import pathlib
import threading
import time
from collections.abc import Iterator, Sequence
from typing import Any

import caches
import databases
import mysql_instances
import psycopg
import pymysql
import redis
from botocore.exceptions import BotoCoreError, ClientError
from own_region import OwnRegion, all_keys, create, wait_for

FAILURES = (BotoCoreError, ClientError, psycopg.Error, pymysql.Error, redis.RedisError)
WRITE_INTERVAL_S = 0.1


def folder(region: OwnRegion) -> pathlib.Path:
    return region.root / region.name


def refusal(region: OwnRegion, *words: str | pathlib.Path, stdin: str = "") -> str:
    result = region.process(*words, stdin=stdin)
    assert result.returncode in (1, 2), result.stdout + result.stderr
    return result.stderr


class Store:
    """`options` go to the call that creates a database or a cache."""

    service = ""
    # How `recover plan` calls it.
    description = ""

    def __init__(self, region: OwnRegion, **options: Any) -> None:
        self.acknowledged: dict[int, float] = {}
        self.next = 0
        self.last_error: Exception | None = None
        self.options = options
        self.use(region)
        self.create()

    def use(self, region: OwnRegion) -> None:
        self.client, self.ca = region.client(self.service), str(folder(region) / "operator/ca.pem")

    def create(self) -> None:
        raise NotImplementedError

    def write(self, number: int) -> None:
        raise NotImplementedError

    def read(self) -> set[int]:
        raise NotImplementedError

    def write_next(self) -> bool:
        self.next += 1
        try:
            self.write(self.next)
        except FAILURES as error:
            self.last_error = error
            return False
        self.acknowledged[self.next] = time.time()
        return True

    def lost(self) -> set[int]:
        expected = set(self.acknowledged)
        assert expected, f"{self} has no writes to check"
        deadline = time.monotonic() + 90
        while True:
            try:
                return expected - self.read()
            except FAILURES:
                if time.monotonic() > deadline:
                    raise
                time.sleep(0.2)

    def forget(self, after: float) -> None:
        self.acknowledged = {number: at for number, at in self.acknowledged.items() if at < after}

    def __repr__(self) -> str:
        return f"{type(self).__name__}({self.options}, last error: {self.last_error})"


class Table(Store):
    service, description = "dynamodb", "table numbers"

    def create(self) -> None:
        create(self.client, "numbers")

    def write(self, number: int) -> None:
        self.client.put_item(TableName="numbers", Item={"pk": {"S": str(number)}, "n": {"S": str(number) * 20}})

    def read(self) -> set[int]:
        return set(map(int, all_keys(self.client, "numbers")))


class Bucket(Store):
    service, description = "s3", "the control store"

    @staticmethod
    def body(number: int) -> bytes:
        """Every tenth is large enough to be stored outside the control store."""
        return b"%10d" % number * (20_000 if number % 10 == 1 else 1)

    def create(self) -> None:
        self.client.create_bucket(Bucket="numbers")

    def write(self, number: int) -> None:
        self.client.put_object(Bucket="numbers", Key=str(number), Body=self.body(number), ServerSideEncryption="aws:kms")

    def read(self) -> set[int]:
        keys = self.client.get_paginator("list_objects_v2").paginate(Bucket="numbers").search("Contents[].Key")
        listed = self.acknowledged.keys() & set(map(int, keys))
        return {n for n in listed if self.client.get_object(Bucket="numbers", Key=str(n))["Body"].read() == self.body(n)}


class Queue(Store):
    service, description = "sqs", "the store of queues"

    def create(self) -> None:
        self.url = self.client.create_queue(QueueName="numbers", Attributes={"VisibilityTimeout": "3600"})["QueueUrl"]
        self.received: set[int] = set()

    def write(self, number: int) -> None:
        self.client.send_message(QueueUrl=self.url, MessageBody=str(number))

    def read(self) -> set[int]:
        while messages := self.client.receive_message(QueueUrl=self.url, MaxNumberOfMessages=10).get("Messages"):
            self.received.update(int(message["Body"]) for message in messages)
        return self.received


class Log(Store):
    service, description = "logs", "the store of logs"

    def create(self) -> None:
        self.client.create_log_group(logGroupName="numbers")
        self.client.create_log_stream(logGroupName="numbers", logStreamName="a")

    def write(self, number: int) -> None:
        event = {"timestamp": int(time.time() * 1000), "message": str(number)}
        self.client.put_log_events(logGroupName="numbers", logStreamName="a", logEvents=[event])

    def read(self) -> set[int]:
        return set(map(int, self.client.get_paginator("filter_log_events").paginate(logGroupName="numbers").search(
            "events[].message")))


class Postgres(Store):
    service = "rds"

    def create_instance(self) -> str:
        return databases.create(self.client, **self.options)

    def create(self) -> None:
        self.name = self.create_instance()
        self.description = f"database {self.name}"
        self.execute("CREATE TABLE numbers (n int PRIMARY KEY)")

    def login(self) -> dict[str, Any]:
        endpoint = databases.describe(self.client, self.name)["Endpoint"]
        return {"host": endpoint["Address"], "port": endpoint["Port"], "user": "app", "password": databases.PASSWORD,
                "connect_timeout": 10, "autocommit": True}

    def execute(self, sql: str) -> list[Any]:
        with psycopg.connect(**self.login(), dbname="shop", sslmode="verify-full", sslrootcert=self.ca) as connection:
            cursor = connection.execute(sql)
            return cursor.fetchall() if cursor.description else []

    def write(self, number: int) -> None:
        self.execute(f"INSERT INTO numbers VALUES ({number})")

    def read(self) -> set[int]:
        return {number for number, in self.execute("SELECT n FROM numbers")}

    def stop(self) -> None:
        self.client.stop_db_instance(DBInstanceIdentifier=self.name)
        wait_for("the database stops", lambda: databases.describe(self.client, self.name)["DBInstanceStatus"] == "stopped")


class MySql(Postgres):
    def create_instance(self) -> str:
        return mysql_instances.create(self.client, **self.options)

    def execute(self, sql: str) -> list[Any]:
        tls = {"ssl_ca": self.ca, "ssl_verify_cert": True, "ssl_verify_identity": True}
        return mysql_instances.execute({**self.login(), **tls, "database": "shop", "read_timeout": 30}, sql)


class Redis(Store):
    """A write counts once all replicas that are connected have it, because a failover may lose the others."""

    service = "elasticache"

    def create(self) -> None:
        self.name = caches.make(self.client, TransitEncryptionEnabled=True, **self.options)
        self.description = f"cache {self.name}"

    def connect(self) -> Any:
        endpoint = caches.described(self.client, self.name)["NodeGroups"][0]["PrimaryEndpoint"]
        return redis.Redis(endpoint["Address"], endpoint["Port"], ssl=True, ssl_ca_certs=self.ca, socket_timeout=10)

    def write(self, number: int) -> None:
        with self.connect() as connection:
            replicas = connection.info("replication")["connected_slaves"]
            connection.sadd("numbers", number)
            if connection.wait(replicas, 2_000) < replicas:
                raise redis.TimeoutError("a replica lacks the write")

    def read(self) -> set[int]:
        with self.connect() as connection:
            return set(map(int, connection.smembers("numbers")))


def quorum_stores(region: OwnRegion) -> list[Store]:
    return [kind(region) for kind in (Table, Bucket, Queue, Log)]


def wait_for_writes(stores: Sequence[Store], count: int = 3) -> None:
    goals = {store: len(store.acknowledged) + count for store in stores}
    with contextlib.suppress(AssertionError):
        wait_for("more writes", lambda: all(len(store.acknowledged) >= goal for store, goal in goals.items()))
    stalled = [store for store, goal in goals.items() if len(store.acknowledged) < goal]
    assert not stalled, stalled


@contextlib.contextmanager
def writing(stores: Sequence[Store]) -> Iterator[None]:
    stop = threading.Event()

    def run(store: Store) -> None:
        # Each write to a server opens a connection, which costs much more than a call.
        interval = WRITE_INTERVAL_S * (4 if isinstance(store, (Postgres, Redis)) else 1)
        while not stop.wait(interval):
            store.write_next()

    threads = [threading.Thread(target=run, args=[store], daemon=True) for store in stores]
    for thread in threads:
        thread.start()
    try:
        wait_for_writes(stores)
        yield
    finally:
        stop.set()
        for thread in threads:
            thread.join(60)


def losses(stores: Sequence[Store]) -> dict[Store, set[int]]:
    return {store: lost for store in stores if (lost := store.lost())}
