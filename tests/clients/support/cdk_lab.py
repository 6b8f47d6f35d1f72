"""Templates as the CDK writes them, and the environment in which it and the SAM CLI run."""

import os
import subprocess
from typing import Any

from identities import allow
from own_region import BREAKWATER
from stack_templates import resource

AUTO_DELETE_TAG = {"Key": "aws-cdk:auto-delete-objects", "Value": "true"}
# Lambda can't create it, so it is recorded, as earlier releases recorded every function.
FUNCTION = resource("Lambda::Function", Role="arn:aws:iam::111122223333:role/helper", Code={"ZipFile": "unused"})
COMMAND_TIMEOUT_S = 900


def custom(kind: str, **properties: Any) -> dict[str, Any]:
    return {"Type": f"Custom::{kind}", "Properties": {"ServiceToken": {"Fn::GetAtt": ["Function", "Arn"]}, **properties}}


def bucket_template(auto_deletes: bool) -> dict[str, Any]:
    tags = [AUTO_DELETE_TAG] if auto_deletes else []
    statement = allow("s3:ListBucket", {"Fn::GetAtt": ["Bucket", "Arn"]}, Principal={"AWS": {"Ref": "AWS::AccountId"}})
    resources = {
        "Bucket": resource("S3::Bucket", VersioningConfiguration={"Status": "Enabled"}, Tags=tags),
        "Policy": resource("S3::BucketPolicy", Bucket={"Ref": "Bucket"}, PolicyDocument={"Statement": [statement]}),
    }
    if auto_deletes:
        emptier = custom("S3AutoDeleteObjects", BucketName={"Ref": "Bucket"}) | {"DependsOn": "Policy"}
        resources |= {"Function": FUNCTION, "Emptier": emptier}
    return {"Resources": resources}


def fill(s3: Any, bucket: str) -> None:
    """Leaves two versions and a delete marker, and a key that looks like a dynamic reference."""
    for key in "invoice", "invoice", "{{resolve:ssm:missing}}":
        s3.put_object(Bucket=bucket, Key=key, Body=b"paid")
    s3.delete_object(Bucket=bucket, Key="invoice")


def with_variables(session: Any, *command: str, **options: Any) -> str:
    """Runs a command with the variables of `breakwater env`."""
    script = 'eval "$("$0" env --profile "$1")" && shift && exec "$@"'
    quiet = {"CDK_DISABLE_CLI_TELEMETRY": "true", "CDK_DISABLE_VERSION_CHECK": "true", "NO_COLOR": "1"}
    done = subprocess.run(
        ["sh", "-c", script, BREAKWATER, session.profile_name, *command],
        env=os.environ | quiet | options.pop("env", {}),
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        timeout=COMMAND_TIMEOUT_S,
        **options,
    )
    assert done.returncode == 0, done.stdout[-6000:]
    return done.stdout
