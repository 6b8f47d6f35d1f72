"""For bugs 1 to 3: runs a program that prints a line for each request, and fails its database over."""

import contextlib
import os
import pathlib
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass

import pytest
from breakwater import Account, wait_for

# A failover takes up to two minutes at scale 1.
WAITER = {"Delay": 1, "MaxAttempts": 600}


@dataclass
class Program:
    process: subprocess.Popen[bytes]
    output: pathlib.Path

    def lines(self) -> list[str]:
        return self.output.read_text().splitlines()

    def wait_for_success(self, seconds: float = 60) -> None:
        """Raises WaitTimeout unless a further request succeeds."""
        start = len(self.lines())
        wait_for(lambda: self.lines()[start:], lambda lines: "ok" in lines, what="a successful request", timeout=seconds)


@contextlib.contextmanager
def running(name: str, settings: str, environment: dict[str, str]) -> Iterator[Program]:
    """Returns once the program's first request has succeeded."""
    interpreter = sys.executable if name.endswith(".py") else shutil.which("node")
    if not interpreter:
        pytest.skip("needs Node.js")
    command = [interpreter, str(pathlib.Path(__file__).with_name(name)), settings]
    with tempfile.NamedTemporaryFile() as output:
        process = subprocess.Popen(command, env=os.environ | environment, stdout=output, stderr=output)
        try:
            program = Program(process, pathlib.Path(output.name))
            program.wait_for_success()
            yield program
        finally:
            process.kill()
            process.wait()


def create_database(account: Account) -> dict[str, str]:
    """Creates the Multi-AZ instance `shop`, and returns libpq's variables for it."""
    rds = account.client("rds")
    rds.create_db_instance(
        DBInstanceIdentifier="shop",
        Engine="postgres",
        DBInstanceClass="db.t3.micro",
        AllocatedStorage=20,
        MasterUsername="app",
        MasterUserPassword="secret99",
        MultiAZ=True,
    )
    rds.get_waiter("db_instance_available").wait(DBInstanceIdentifier="shop", WaiterConfig=WAITER)
    endpoint = rds.describe_db_instances(DBInstanceIdentifier="shop")["DBInstances"][0]["Endpoint"]
    return {
        "PGHOST": endpoint["Address"],
        "PGPORT": str(endpoint["Port"]),
        "PGUSER": "app",
        "PGPASSWORD": "secret99",
        "PGDATABASE": "postgres",
        "PGSSLMODE": "require",
    }


def fail_over_database(account: Account) -> None:
    """Returns when the instance is available again."""
    account.faults.failover("shop")
    account.client("rds").get_waiter("db_instance_available").wait(DBInstanceIdentifier="shop", WaiterConfig=WAITER)
