"""A stack with a nested one, whose resources have ids that their services assign."""

import json
from typing import Any

from stack_templates import Json, resource


def parameter(value: Any, **properties: Any) -> Json:
    return resource("SSM::Parameter", Type="String", Value=value, **properties)


# The service refuses the value.
BROKEN = parameter("x", AllowedPattern="y")

CHILD = {
    "Parameters": {"Version": {"Type": "String"}},
    "Resources": {
        "Key": resource("KMS::Key", Description={"Ref": "Version"}),
        # A new version replaces it.
        "Topic": resource("SNS::Topic", TopicName={"Fn::Sub": "${AWS::StackName}-${Version}"}),
    },
    "Outputs": {"Topic": {"Value": {"Ref": "Topic"}}, "Key": {"Value": {"Ref": "Key"}}},
}


def upload(s3: Any, bucket: str, key: str, template: Json) -> str:
    s3.put_object(Bucket=bucket, Key=key, Body=json.dumps(template))
    return f"https://{bucket}.s3.amazonaws.com/{key}"


def parent(url: str, version: str, is_failing: bool = False) -> Json:
    """If it fails, it does so after its nested stack has succeeded."""
    resources = {
        "Child": resource("CloudFormation::Stack", TemplateURL=url, Parameters={"Version": version}),
        "Setting": parameter({"Fn::GetAtt": ["Child", "Outputs.Topic"]}),
    }
    return {"Resources": resources | ({"Broken": BROKEN | {"DependsOn": "Setting"}} if is_failing else {})}
