"""A shop that keeps its orders in PostgreSQL, and counts its visits in Redis."""

import functools
import json
import os
import socket

import boto3
import flask
import psycopg
import redis

VERSION = 1

application = flask.Flask(__name__)
cache = redis.Redis(os.environ["CACHE_HOST"], socket_timeout=5)


@functools.cache
def login() -> dict[str, str]:
    """The instance's role may read the secret."""
    secret = boto3.client("secretsmanager").get_secret_value(SecretId=os.environ["DATABASE_SECRET"])
    return dict(json.loads(secret["SecretString"]))


def connect() -> psycopg.Connection:
    host, port = os.environ["DATABASE_HOST"], os.environ["DATABASE_PORT"]
    return psycopg.connect(host=host, port=port, dbname="shop", user=login()["username"], password=login()["password"])


def create_table() -> None:
    with connect() as database:
        database.execute("CREATE TABLE IF NOT EXISTS orders (item text NOT NULL)")


def index() -> dict[str, object]:
    with connect() as database:
        [(orders,)] = database.execute("SELECT count(*) FROM orders").fetchall()
    greeting = os.environ.get("GREETING", "Hello")
    return {
        "greeting": greeting,
        "host": socket.gethostname(),
        "orders": orders,
        "version": VERSION,
        "visits": cache.incr("visits"),
    }


def order() -> tuple[str, int]:
    with connect() as database:
        database.execute("INSERT INTO orders VALUES (%s)", [flask.request.form["item"]])
    return "ordered\n", 201


application.add_url_rule("/", view_func=index)
application.add_url_rule("/orders", view_func=order, methods=["POST"])
