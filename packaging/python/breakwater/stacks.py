"""Deploys a CloudFormation template."""

from __future__ import annotations

import codecs
import json
import os
import pathlib
import uuid
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from breakwater.client import BreakwaterError
from breakwater.waiting import WaitTimeout, wait_for

if TYPE_CHECKING:
    from breakwater.account import Account

# CloudFormation takes a larger template only from S3.
BODY_BYTES_MAX = 51_200
CAPABILITIES = ("CAPABILITY_IAM", "CAPABILITY_NAMED_IAM", "CAPABILITY_AUTO_EXPAND")


def deploy(
    account: Account,
    template: str | os.PathLike[str] | Mapping[str, Any],
    parameters: Mapping[str, object],
    name: str | None,
    timeout: float,
) -> dict[str, str]:
    __tracebackhide__ = True
    body = json.dumps(template) if isinstance(template, Mapping) else _read(pathlib.Path(template))
    token = uuid.uuid4().hex
    name = name or f"stack-{token[:8]}"
    cloudformation = account.retrying_client("cloudformation")
    cloudformation.create_stack(
        StackName=name,
        Parameters=[{"ParameterKey": key, "ParameterValue": _text(value)} for key, value in parameters.items()],
        Capabilities=CAPABILITIES,
        # The account's deletion removes the resources, and the test fails sooner.
        DisableRollback=True,
        ClientRequestToken=f"deploy-{token}",
        **({"TemplateBody": body} if len(body.encode()) <= BODY_BYTES_MAX else {"TemplateURL": _upload(account, body, token)}),
    )

    def describe() -> dict[str, Any]:
        return cloudformation.describe_stacks(StackName=name)["Stacks"][0]

    try:
        wait_for(lambda: describe()["StackStatus"], "CREATE_IN_PROGRESS".__ne__, what=f"the stack {name}", timeout=timeout)
    except WaitTimeout as error:
        raise WaitTimeout(f"{error}{_incomplete_resources(cloudformation, name)}") from None
    stack = describe()
    if stack["StackStatus"] != "CREATE_COMPLETE":
        summary = f"The stack {name} is {stack['StackStatus']}. {stack.get('StackStatusReason', '')}"
        raise BreakwaterError(summary + _incomplete_resources(cloudformation, name))
    return {output["OutputKey"]: output["OutputValue"] for output in stack.get("Outputs", [])}


def _read(path: pathlib.Path) -> str:
    content = path.read_bytes()
    try:
        text = content.decode("utf-16" if content.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)) else "utf-8-sig")
    except UnicodeDecodeError as error:
        raise BreakwaterError(f"The template {path} is neither UTF-8 nor UTF-16: {error}") from None
    return text.replace("\r\n", "\n")


def _text(value: object) -> str:
    if isinstance(value, list | tuple):
        return ",".join(map(_text, value))
    return str(value).lower() if isinstance(value, bool) else str(value)


def _upload(account: Account, body: str, token: str) -> str:
    bucket, region = f"template-{token}", account.region.client.region
    s3 = account.retrying_client("s3")
    location = {} if region == "us-east-1" else {"CreateBucketConfiguration": {"LocationConstraint": region}}
    s3.create_bucket(Bucket=bucket, **location)
    s3.put_object(Bucket=bucket, Key="template", Body=body.encode())
    return f"https://{bucket}.s3.{region}.amazonaws.com/template"


def _incomplete_resources(cloudformation: Any, name: str) -> str:
    pages = cloudformation.get_paginator("list_stack_resources").paginate(StackName=name)
    return "".join(
        f"\n  {resource['LogicalResourceId']}: {resource['ResourceStatus']} {resource.get('ResourceStatusReason', '')}"
        for resource in pages.search("StackResourceSummaries[?ResourceStatus != 'CREATE_COMPLETE']")
    )
