"""Two ways to log in to PostgreSQL with a password that Secrets Manager rotates."""

import json
import time
from typing import Any

import psycopg

LOGIN_TIMEOUT = 60


class Flawed:
    """Reads the password once, at its start."""

    def __init__(self, secrets: Any, secret_id: str, host: str, port: int) -> None:
        self.secrets = secrets
        self.secret_id = secret_id
        self.address: dict[str, Any] = {"host": host, "port": port, "dbname": "postgres"}
        self.login = self.read_login()

    def read_login(self) -> dict[str, Any]:
        secret = json.loads(self.secrets.get_secret_value(SecretId=self.secret_id)["SecretString"])
        return {"user": secret["username"], "password": secret["password"]}

    def connect(self) -> psycopg.Connection[Any]:
        return psycopg.connect(**self.address, **self.login)


class Correct(Flawed):
    """Reads it for each connection. It also retries, because the database gets a new password before AWSCURRENT does."""

    retries = 0

    def connect(self) -> psycopg.Connection[Any]:
        deadline = time.monotonic() + LOGIN_TIMEOUT
        while True:
            try:
                return psycopg.connect(**self.address, **self.read_login())
            except psycopg.OperationalError as error:
                if "password authentication failed" not in str(error) or time.monotonic() > deadline:
                    raise
            self.retries += 1
            time.sleep(0.5)
