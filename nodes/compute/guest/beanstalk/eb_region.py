"""The calls that the engine makes with the instance's role."""

from __future__ import annotations

import json
import os
import urllib.parse
from pathlib import Path
from typing import Any

from cfn_client import Failure, role_credentials, send_to_region
from eb_steps import DeploymentError

# The parts of a secret's ARN. One more selects a member of its JSON.
SECRET_ARN_PARTS = 7


def call(action: str, resource: str, path: str, **options: Any) -> bytes:
    """`action` and `resource` are the permission that the call needs."""
    try:
        if not (credentials := role_credentials()):
            raise DeploymentError(f"the instance has no instance profile, and needs one that allows {action} on {resource}")
        return bytes(send_to_region(action.partition(":")[0], path, credentials, **options))
    except Failure as failure:
        if str(failure).startswith("AccessDenied"):
            raise DeploymentError(f"the instance profile's role needs {action} on {resource} ({failure})") from None
        raise DeploymentError(f"{action} on {resource} returned {failure}") from None


def call_s3(action: str, location: dict[str, str], **options: Any) -> None:
    name = f"{location['bucket']}/{location['key']}"
    call(action, f"arn:aws:s3:::{name}", f"/{urllib.parse.quote(name)}", **options)


def download(location: dict[str, str], path: Path) -> None:
    with open(os.open(path, os.O_WRONLY | os.O_CREAT, 0o600), "wb") as file:
        call_s3("s3:GetObject", location, output=file)


def upload(location: dict[str, str], body: bytes, content_type: str) -> None:
    call_s3("s3:PutObject", location, method="PUT", body=body, headers={"content-type": content_type})


def call_json(action: str, target: str, arn: str, request: dict[str, Any]) -> Any:
    headers = {"content-type": "application/x-amz-json-1.1", "x-amz-target": target}
    return json.loads(call(action, arn, "/", body=json.dumps(request).encode(), headers=headers))


def read_secret(reference: str) -> str:
    parts = reference.split(":", SECRET_ARN_PARTS)
    if parts[2:3] == ["ssm"]:
        request = {"Name": reference, "WithDecryption": True}
        return str(call_json("ssm:GetParameter", "AmazonSSM.GetParameter", reference, request)["Parameter"]["Value"])
    arn, key = ":".join(parts[:SECRET_ARN_PARTS]), "".join(parts[SECRET_ARN_PARTS:]).rstrip(":")
    secret = call_json("secretsmanager:GetSecretValue", "secretsmanager.GetSecretValue", arn, {"SecretId": arn})
    if secret.get("SecretString") is None:
        raise DeploymentError(f"{arn} is binary, and a variable needs text")
    if not key:
        return str(secret["SecretString"])
    try:
        value = json.loads(secret["SecretString"])[key]
    except (ValueError, LookupError, TypeError):
        raise DeploymentError(f"{arn} is not a JSON object with the key {key}") from None
    return value if isinstance(value, str) else json.dumps(value)
