"""Bug 8: Django creates an account twice, because it looks for the first on a replica. The program is django_sign_in.py.

These tests run at scale 1, because the lag must outlast the time between two sign-ins.
"""

import json
import os
import pathlib
import subprocess
import sys
import uuid
from collections.abc import Iterator
from typing import Any

import psycopg
import pytest
from breakwater import Account, wait_for

PROGRAM = pathlib.Path(__file__).with_name("django_sign_in.py")
PASSWORD = "only-for-this-test"

Databases = dict[str, dict[str, Any]]


def query(database: dict[str, Any], sql: str) -> Any:
    address = {"host": database["HOST"], "port": database["PORT"]}
    with psycopg.connect(**address, dbname="shop", user="app", password=PASSWORD, autocommit=True) as connection:
        cursor = connection.execute(sql)
        return cursor.description and cursor.fetchall()[0][0]


@pytest.fixture(scope="module")
def databases(module_account: Account) -> Databases:
    rds = module_account.client("rds")

    def settings(name: str) -> dict[str, Any]:
        rds.get_waiter("db_instance_available").wait(DBInstanceIdentifier=name, WaiterConfig={"Delay": 0.5, "MaxAttempts": 600})
        endpoint = rds.describe_db_instances(DBInstanceIdentifier=name)["DBInstances"][0]["Endpoint"]
        login = {"ENGINE": "django.db.backends.postgresql", "NAME": "shop", "USER": "app", "PASSWORD": PASSWORD}
        return login | {"HOST": endpoint["Address"], "PORT": endpoint["Port"]}

    rds.create_db_instance(
        DBInstanceIdentifier="shop",
        Engine="postgres",
        DBInstanceClass="db.t3.micro",
        AllocatedStorage=20,
        DBName="shop",
        MasterUsername="app",
        MasterUserPassword=PASSWORD,
    )
    primary = settings("shop")
    query(primary, "CREATE TABLE shop_profile (id serial PRIMARY KEY, email text)")
    rds.create_db_instance_read_replica(DBInstanceIdentifier="shop-reader", SourceDBInstanceIdentifier="shop")
    return {"default": primary, "replica": settings("shop-reader")}


@pytest.fixture
def rehearsal(module_account: Account, databases: Databases) -> Iterator[None]:
    with module_account.rehearsal(scale=1):
        wait_for(lambda: query(databases["replica"], "SHOW recovery_min_apply_delay") != "0", what="the replica to lag")
        yield


def accounts_of_new_users(databases: Databases, variant: str) -> set[int]:
    def run() -> int:
        command = [sys.executable, str(PROGRAM), variant, f"{uuid.uuid4()}@example.com"]
        return int(subprocess.check_output(command, env=os.environ | {"DATABASES": json.dumps(databases)}, timeout=120))

    return {run() for _ in range(3)}


def test_flawed_passes_with_the_mode_off(databases: Databases) -> None:
    assert accounts_of_new_users(databases, "flawed") == {1}


@pytest.mark.usefixtures("rehearsal")
def test_flawed_creates_two_accounts_with_the_mode_on(databases: Databases) -> None:
    assert 2 in accounts_of_new_users(databases, "flawed")


@pytest.mark.usefixtures("rehearsal")
def test_correct_passes_with_the_mode_on(databases: Databases) -> None:
    assert accounts_of_new_users(databases, "correct") == {1}
