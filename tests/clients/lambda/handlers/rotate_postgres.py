"""A rotation function for the password of a PostgreSQL user. Each step can be repeated."""

import json
from typing import Any

import boto3
import psycopg
from psycopg import sql

secrets = boto3.client("secretsmanager")


def read(arn: str, **version: str) -> Any:
    return json.loads(secrets.get_secret_value(SecretId=arn, **version)["SecretString"])


def connect(login: dict[str, Any]) -> psycopg.Connection[Any]:
    address = {key: login[key] for key in ("host", "port", "dbname")}
    return psycopg.connect(**address, user=login["username"], password=login["password"], sslmode="require", connect_timeout=20)


def create_secret(arn: str, version: str) -> None:
    try:
        read(arn, VersionId=version, VersionStage="AWSPENDING")
    except secrets.exceptions.ResourceNotFoundException:
        login = read(arn) | {"password": secrets.get_random_password(ExcludePunctuation=True)["RandomPassword"]}
        secrets.put_secret_value(
            SecretId=arn, ClientRequestToken=version, SecretString=json.dumps(login), VersionStages=["AWSPENDING"]
        )


def set_secret(arn: str, version: str) -> None:
    pending = read(arn, VersionId=version)
    try:
        connect(pending).close()
    except psycopg.OperationalError:
        with connect(read(arn)) as connection:
            connection.execute(sql.SQL("ALTER USER CURRENT_USER PASSWORD {}").format(pending["password"]))


def check_secret(arn: str, version: str) -> None:
    connect(read(arn, VersionId=version)).close()


def finish_secret(arn: str, version: str) -> None:
    current = secrets.get_secret_value(SecretId=arn)["VersionId"]
    if current != version:
        secrets.update_secret_version_stage(
            SecretId=arn, VersionStage="AWSCURRENT", MoveToVersionId=version, RemoveFromVersionId=current
        )


STEPS = {"createSecret": create_secret, "setSecret": set_secret, "testSecret": check_secret, "finishSecret": finish_secret}


def handler(event: dict[str, str], _context: object) -> None:
    STEPS[event["Step"]](event["SecretId"], event["ClientRequestToken"])
