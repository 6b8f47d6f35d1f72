"""What a chapter is, and what chapters pass on to later ones."""

import dataclasses
import json
import threading
from collections.abc import Callable
from concurrent.futures import Future
from typing import Any

import psycopg
from botocore.config import Config
from sessions import new_session
from subscribers import Subscriber

from story.checks import error_code, require, wait_for
from story.load import Load
from story.region import Region

# Names that stack.yaml gives.
DATABASE, TABLE, BACKENDS_PARAMETER = "shop", "carts", "/shop/backends"
CLIENT_CONFIG = Config(retries={"mode": "standard", "max_attempts": 8}, inject_host_prefix=False)


@dataclasses.dataclass(frozen=True)
class Chapter:
    name: str
    title: str
    text: str
    run: Callable[["Story"], None]
    needs: tuple[str, ...] = ()
    # Slow work that runs in the background during earlier chapters.
    prepare: Callable[["Story"], Any] | None = None
    # Whether it interrupts the shop on purpose.
    causes_errors: bool = False


class User:
    """The clients of one access key."""

    # Sessions share their service models, and neither is thread-safe.
    _lock = threading.Lock()

    def __init__(self, region: Region, key_id: str, secret: str) -> None:
        self.session, self._endpoint = new_session(key_id, secret), region.endpoint
        self._clients: dict[str, Any] = {}
        wait_for("a new access key to work", lambda: error_code(self.client("sts").get_caller_identity), lambda code: not code)

    def client(self, service: str) -> Any:
        with self._lock:
            if service not in self._clients:
                self._clients[service] = self.session.client(service, endpoint_url=self._endpoint, config=CLIENT_CONFIG)
            return self._clients[service]


class Story:
    # The chapter `root` creates the administrator and the developer.
    ann: User
    bob: User

    def __init__(self, region: Region) -> None:
        self.region, self.pager = region, Subscriber()
        self.outputs: dict[str, str] = {}
        self.load: Load | None = None
        self.preparations: dict[str, Future[Any]] = {}

    def client(self, service: str) -> Any:
        return self.ann.client(service)

    @property
    def customers(self) -> Load:
        assert self.load, "this chapter needs the chapter `shop`"
        return self.load

    def wait_for_preparation(self, chapter: str) -> Any:
        preparation = self.preparations[chapter]
        # Each of its own steps has a timeout.
        wait_for(f"the background work of the chapter {chapter}", preparation.done, timeout_s=float("inf"))
        return preparation.result()

    def describe_database(self, name: str = DATABASE) -> dict[str, Any]:
        return self.client("rds").describe_db_instances(DBInstanceIdentifier=name)["DBInstances"][0]

    def wait_for_database(self, name: str = DATABASE) -> None:
        wait_for(f"the database {name}", lambda: self.describe_database(name)["DBInstanceStatus"], "available".__eq__)

    def password(self) -> str:
        secret = self.client("secretsmanager").get_secret_value(SecretId=self.outputs["Secret"])
        return json.loads(secret["SecretString"])["password"]

    def connect(self, name: str = DATABASE, password: str | None = None) -> psycopg.Connection[Any]:
        endpoint = self.describe_database(name)["Endpoint"]
        return psycopg.connect(
            host=endpoint["Address"],
            port=endpoint["Port"],
            dbname="shop",
            user="app",
            password=password or self.password(),
            sslmode="require",
            connect_timeout=60,
            autocommit=True,
        )

    def query(self, statement: str, name: str = DATABASE) -> list[tuple[Any, ...]]:
        with self.connect(name) as connection:
            return connection.execute(statement).fetchall()

    def add_backends(self, **backends: Any) -> None:
        """The shop reads this parameter every two seconds."""
        ssm = self.client("ssm")
        current = json.loads(ssm.get_parameter(Name=BACKENDS_PARAMETER)["Parameter"]["Value"])
        ssm.put_parameter(Name=BACKENDS_PARAMETER, Value=json.dumps(current | backends), Overwrite=True)

    def check_orders(self) -> int:
        """Checks that the database has every acknowledged order, and returns their number."""
        acknowledged = self.customers.acknowledged("order")
        lost = acknowledged - {order for (order,) in self.query("SELECT id FROM orders")}
        require(acknowledged, "The shop has acknowledged no order.")
        require(not lost, f"{len(lost)} of {len(acknowledged)} acknowledged orders are lost, such as {sorted(lost)[:3]}.")
        return len(acknowledged)

    def check_carts(self, others: frozenset[str] = frozenset()) -> int:
        """The same for the table's carts: those of the shop, and `others`."""
        acknowledged = self.customers.acknowledged("save cart") | others
        scan = self.client("dynamodb").get_paginator("scan")
        pages = scan.paginate(TableName=TABLE, ProjectionExpression="id", ConsistentRead=True)
        lost = acknowledged - {item["id"]["S"] for page in pages for item in page["Items"]}
        require(acknowledged, "The shop has acknowledged no cart.")
        require(not lost, f"{len(lost)} of {len(acknowledged)} acknowledged carts are lost, such as {sorted(lost)[:3]}.")
        return len(acknowledged)
