"""The story's shop. Products and orders are in PostgreSQL, and carts in DynamoDB.

A parameter lists its backends, so it starts to use replicas, a cache and DAX without a deployment. Each response names the
instance and the source of its data.
"""

import contextlib
import functools
import json
import logging
import os
import random
import socket
import threading
import time
from typing import Any

import boto3
import flask
import psycopg
import redis
from amazondax import AmazonDaxClient
from botocore.config import Config
from redis.backoff import NoBackoff
from redis.retry import Retry
from werkzeug.exceptions import HTTPException

BACKENDS_INTERVAL_S = 2
CACHE_TTL_S = 300
# At AWS the connections to a lost server go silent, and only such timeouts end them.
TIMEOUTS = "connect_timeout=5&tcp_user_timeout=10000&keepalives_idle=5&keepalives_interval=2&keepalives_count=3"
BESTSELLERS = """
    SELECT name, sum(quantity * cents / 100.0)::float AS revenue FROM sales JOIN products ON id = product
    GROUP BY name ORDER BY revenue DESC LIMIT 5
"""

application = flask.Flask(__name__)
connections = threading.local()
session = boto3.Session()
secrets, ssm, dynamodb = (
    session.client(service, endpoint_url=os.environ["AWS_ENDPOINT_URL"], config=Config(retries={"mode": "standard"}))
    for service in ("secretsmanager", "ssm", "dynamodb")
)


class Backends:
    def __init__(self, parameter: str) -> None:
        self.parameter, addresses = parameter, json.loads(parameter)
        self.primary: str = addresses["primary"]
        self.replicas: dict[str, str] = addresses.get("replicas", {})
        self.cache: redis.Redis | None = None
        self.carts, self.carts_source = dynamodb, "DynamoDB"
        if "cache" in addresses:
            # If the cache is down, the database is quicker than a retry.
            self.cache = redis.Redis.from_url(addresses["cache"], socket_timeout=1, retry=Retry(NoBackoff(), 0))
        if "dax" in addresses:
            self.carts, self.carts_source = AmazonDaxClient(session, endpoint_url=addresses["dax"]), "DAX"


def read_parameter() -> str:
    return ssm.get_parameter(Name=os.environ["BACKENDS_PARAMETER"])["Parameter"]["Value"]


def follow_parameter() -> None:
    global backends
    while True:
        time.sleep(BACKENDS_INTERVAL_S)
        try:
            if (parameter := read_parameter()) != backends.parameter:
                backends = Backends(parameter)
        except Exception:
            logging.exception("failed to update the backends, will retry")


backends = Backends(read_parameter())
threading.Thread(target=follow_parameter, daemon=True).start()


@functools.cache
def login() -> dict[str, str]:
    return json.loads(secrets.get_secret_value(SecretId=os.environ["DATABASE_SECRET"])["SecretString"])


def connect(address: str) -> psycopg.Connection[Any]:
    url = f"postgresql://{address}/shop?sslmode=require&{TIMEOUTS}"
    try:
        return psycopg.connect(url, user=login()["username"], password=login()["password"], autocommit=True)
    except psycopg.OperationalError as error:
        # The secret may have been rotated.
        if "password authentication failed" in str(error):
            login.cache_clear()
        raise


def execute(address: str, statement: str, *values: Any) -> psycopg.Cursor[Any]:
    """A failover breaks connections, so the statement may be sent again on a new one. It must be idempotent."""
    open_connections = vars(connections)
    if address in open_connections:
        try:
            return open_connections[address].execute(statement, values)
        except psycopg.OperationalError:
            open_connections.pop(address).close()
    open_connections[address] = connect(address)
    return open_connections[address].execute(statement, values)


def read(statement: str, *values: Any) -> tuple[str, Any]:
    """Returns the source and the rows. It tries the replicas in random order, and then the primary."""
    for name, address in random.sample(list(backends.replicas.items()), len(backends.replicas)):
        with contextlib.suppress(psycopg.OperationalError):
            return name, execute(address, statement, *values).fetchall()
    return "the primary", execute(backends.primary, statement, *values).fetchall()


def read_cached(statement: str, *values: Any) -> tuple[str, Any]:
    cache, key = backends.cache, flask.request.path
    if not cache:
        return read(statement, *values)
    with contextlib.suppress(redis.RedisError):
        if isinstance(cached := cache.get(key), bytes):
            return "the cache", json.loads(cached)
    source, rows = read(statement, *values)
    with contextlib.suppress(redis.RedisError):
        cache.set(key, json.dumps(rows), ex=CACHE_TTL_S)
    return source, rows


def page(source: str, data: Any = None) -> dict[str, Any]:
    return {"instance": socket.gethostname(), "source": source, "data": data}


@application.get("/")
def health() -> dict[str, Any]:
    return page("the instance")


@application.get("/products/<int:product>")
def show_product(product: int) -> dict[str, Any]:
    return page(*read_cached("SELECT name, cents FROM products WHERE id = %s", product))


@application.get("/bestsellers")
def show_bestsellers() -> dict[str, Any]:
    return page(*read_cached(BESTSELLERS))


@application.put("/orders/<order>")
def place_order(order: str) -> dict[str, Any]:
    product = flask.request.get_json()["product"]
    execute(backends.primary, "INSERT INTO orders VALUES (%s, %s) ON CONFLICT DO NOTHING", order, product)
    return page("the primary")


@application.put("/carts/<cart>")
def save_cart(cart: str) -> dict[str, Any]:
    current = backends
    current.carts.put_item(TableName="carts", Item={"id": {"S": cart}, "content": {"S": json.dumps(flask.request.get_json())}})
    return page(current.carts_source)


@application.get("/carts/<cart>")
def show_cart(cart: str) -> dict[str, Any]:
    current = backends
    item = current.carts.get_item(TableName="carts", Key={"id": {"S": cart}}).get("Item")
    return page(current.carts_source, json.loads(item["content"]["S"]) if item else {})


@application.errorhandler(Exception)
def report_error(error: Exception) -> HTTPException | flask.Response:
    """The story prints the cause of a failed request."""
    if isinstance(error, HTTPException):
        return error
    return flask.Response(f"{type(error).__name__}: {error}", 503, content_type="text/plain")
