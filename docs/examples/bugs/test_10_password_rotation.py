"""Bug 10: logins fail after a rotation, because the password was read at the start. The program is secret_login.py."""

import time
from typing import Any

import psycopg
import pytest
from breakwater import Account, wait_for
from secret_login import Correct, Flawed

Arguments = tuple[Any, str, str, int]


@pytest.fixture(scope="module")
def database(module_account: Account) -> Arguments:
    """What the programs need to log in to an instance whose master password RDS manages."""
    rds = module_account.client("rds")
    rds.create_db_instance(
        DBInstanceIdentifier="shop",
        Engine="postgres",
        DBInstanceClass="db.t3.micro",
        AllocatedStorage=20,
        MasterUsername="app",
        ManageMasterUserPassword=True,
    )
    rds.get_waiter("db_instance_available").wait(DBInstanceIdentifier="shop", WaiterConfig={"Delay": 0.5, "MaxAttempts": 600})
    instance = rds.describe_db_instances(DBInstanceIdentifier="shop")["DBInstances"][0]
    endpoint = instance["Endpoint"]
    secret_id = instance["MasterUserSecret"]["SecretArn"]
    return module_account.client("secretsmanager"), secret_id, endpoint["Address"], endpoint["Port"]


def connect_during_a_rotation(program: Flawed) -> None:
    secrets, secret_id = program.secrets, program.secret_id
    program.connect().close()
    version = secrets.rotate_secret(SecretId=secret_id)["VersionId"]

    def is_rotated() -> bool:
        return secrets.describe_secret(SecretId=secret_id)["VersionIdsToStages"].get(version) == ["AWSCURRENT"]

    try:
        deadline = time.monotonic() + 120
        while not is_rotated() and time.monotonic() < deadline:
            program.connect().close()
            time.sleep(0.1)
        program.connect().close()
    finally:
        wait_for(is_rotated, what="the rotation to finish")


def test_flawed_fails_even_with_the_mode_off(database: Arguments) -> None:
    with pytest.raises(psycopg.OperationalError, match="password authentication failed"):
        connect_during_a_rotation(Flawed(*database))


def test_flawed_fails_with_the_mode_on(module_account: Account, database: Arguments, scale: float) -> None:
    with module_account.rehearsal(scale=scale), pytest.raises(psycopg.OperationalError, match="password authentication failed"):
        connect_during_a_rotation(Flawed(*database))


def test_correct_passes_with_the_mode_on(module_account: Account, database: Arguments, scale: float) -> None:
    program = Correct(*database)
    with module_account.rehearsal(scale=scale) as mode:
        connect_during_a_rotation(program)
        assert mode.delays("secret-rotation")
    assert program.retries > 0
