"""What both parts of tests/debian-13/run create. They run under `breakwater run`, which sets the endpoint and the key."""

import io
import json
import os
import subprocess
import time
import zipfile
from collections.abc import Callable
from typing import Any

import boto3
from botocore.config import Config

PASSWORD = "secret99"
# An emulated machine is ten times slower.
TIMEOUT_S = 900


def client(service: str) -> Any:
    return boto3.client(service, endpoint_url=os.environ["AWS_ENDPOINT_URL"], config=Config(read_timeout=TIMEOUT_S))


def breakwater(*arguments: str) -> str:
    return subprocess.check_output(["breakwater", *arguments], text=True)


def eventually(what: str, check: Callable[[], Any]) -> Any:
    """Returns the first true result. An exception counts as a false one until the timeout."""
    started = time.monotonic()
    while True:
        try:
            result = check()
            assert result, f"never: {what}"
        except Exception:
            if time.monotonic() > started + TIMEOUT_S:
                raise
            time.sleep(2)
        else:
            print(f"{what} ({time.monotonic() - started:.0f} s)", flush=True)
            return result


def create_database(engine: str, *, is_multi_az: bool) -> None:
    client("rds").create_db_instance(
        DBInstanceIdentifier=engine, Engine=engine, DBInstanceClass="db.t3.micro", AllocatedStorage=20, DBName="shop",
        MasterUsername="app", MasterUserPassword=PASSWORD, MultiAZ=is_multi_az)


def available_database(engine: str) -> dict[str, Any]:
    def describe() -> dict[str, Any] | None:
        (instance,) = client("rds").describe_db_instances(DBInstanceIdentifier=engine)["DBInstances"]
        return instance if instance["DBInstanceStatus"] == "available" else None

    return eventually(f"{engine} is available", describe)


def create_function(source: str) -> None:
    trust = {"Effect": "Allow", "Principal": {"Service": "lambda.amazonaws.com"}, "Action": "sts:AssumeRole"}
    policy = json.dumps({"Version": "2012-10-17", "Statement": [trust]})
    role = client("iam").create_role(RoleName="function", AssumeRolePolicyDocument=policy)["Role"]["Arn"]
    code = io.BytesIO()
    with zipfile.ZipFile(code, "w") as archive:
        archive.writestr("index.py", source)
    client("lambda").create_function(
        FunctionName="function", Runtime="python3.13", Role=role, Handler="index.handler", Code={"ZipFile": code.getvalue()},
        MemorySize=128, Timeout=300)


def invoke(event: Any) -> Any:
    return json.load(client("lambda").invoke(FunctionName="function", Payload=json.dumps(event))["Payload"])


def run_instance(user_data: str, **more: Any) -> str:
    (instance,) = client("ec2").run_instances(
        ImageId="ami-0deb1a00000000012", InstanceType="t3.nano", MinCount=1, MaxCount=1, UserData=user_data, **more)["Instances"]
    return instance["InstanceId"]
