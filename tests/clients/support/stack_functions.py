"""Lambda's resource types in templates."""

import json
from typing import Any

from identities import allow
from lambda_lab import ARCHITECTURE, PYTHON, Functions, zip_of
from stack_services import allows, ref
from stack_templates import Json, Stack, resource, role

WRITES_LOGS = "arn:aws:iam::aws:policy/service-role/AWSLambdaBasicExecutionRole"


def need_runtime(session: Any, runtime: str = PYTHON) -> None:
    with Functions(session) as functions:
        functions.need_runtime(runtime)


def arn(logical: str) -> Json:
    return {"Fn::GetAtt": [logical, "Arn"]}


def function(source: str, **properties: Any) -> Json:
    """It needs the resource FunctionRole."""
    usual = {"Runtime": PYTHON, "Handler": "index.handler", "Role": arn("FunctionRole"), "Code": {"ZipFile": source}}
    return resource("Lambda::Function", Architectures=[ARCHITECTURE], **(usual | properties))


def function_role(action: str) -> Json:
    return role("lambda", ManagedPolicyArns=[WRITES_LOGS], Policies=[{"PolicyName": "work", "PolicyDocument": allows(action)}])


def layer_resources(s3: Any, bucket: str) -> Json:
    """Uploads a layer with the module `prices`."""
    s3.put_object(Bucket=bucket, Key="layer.zip", Body=zip_of({"python/prices.py": "TEA = 3"}))
    grant = {"Action": "lambda:GetLayerVersion", "Principal": "444455556666"}
    return {
        "Layer": resource("Lambda::LayerVersion", Content={"S3Bucket": bucket, "S3Key": "layer.zip"}),
        "LayerPermission": resource("Lambda::LayerVersionPermission", LayerVersionArn=ref("Layer"), **grant),
    }


def invoke(session: Any, name: str) -> Any:
    return json.load(session.client("lambda").invoke(FunctionName=name, Payload=b"{}")["Payload"])


def outputs(stack: Stack) -> dict[str, str]:
    return {one["OutputKey"]: one["OutputValue"] for one in stack.describe()["Outputs"]}


KEY_USERS = {"AWS": {"Fn::Sub": "arn:aws:iam::${AWS::AccountId}:root"}, "Service": "logs.us-east-1.amazonaws.com"}

# Each resource, and the defaults that a template may spell out.
FUNCTIONS: dict[str, tuple[Json, Json]] = {
    "FunctionRole": (function_role("sqs:*"), {}),
    "FunctionQueue": (resource("SQS::Queue"), {}),
    "FunctionLogKey": (
        resource("KMS::Key", KeyPolicy={"Version": "2012-10-17", "Statement": [allow("kms:*", "*", Principal=KEY_USERS)]}),
        {},
    ),
    "FunctionLogs": (resource("Logs::LogGroup", KmsKeyId=arn("FunctionLogKey")), {}),
    "Function": (
        function(
            "def handler(event, context): pass",
            Environment={"Variables": {"LIMIT": 5}},
            LoggingConfig={"LogGroup": ref("FunctionLogs")},
            ReservedConcurrentExecutions=2,
        ),
        {"MemorySize": 128, "Timeout": 3, "PackageType": "Zip", "Layers": [], "TracingConfig": {"Mode": "PassThrough"}},
    ),
    "FunctionVersion": (resource("Lambda::Version", FunctionName=ref("Function")), {}),
    "FunctionAlias": (
        resource(
            "Lambda::Alias",
            FunctionName=ref("Function"),
            Name="live",
            FunctionVersion={"Fn::GetAtt": ["FunctionVersion", "Version"]},
        ),
        {"Description": ""},
    ),
    "FunctionPermission": (
        resource("Lambda::Permission", FunctionName=ref("Function"), Action="lambda:InvokeFunction", Principal="444455556666"),
        {},
    ),
    "SubscribedLogs": (resource("Logs::LogGroup"), {}),
    "LogsPermission": (
        resource(
            "Lambda::Permission", FunctionName=ref("Function"), Action="lambda:InvokeFunction", Principal="logs.amazonaws.com"
        ),
        {},
    ),
    "LogSubscription": (
        resource(
            "Logs::SubscriptionFilter", LogGroupName=ref("SubscribedLogs"), FilterPattern="ERROR", DestinationArn=arn("Function")
        )
        | {"DependsOn": "LogsPermission"},
        {"Distribution": "ByLogStream"},
    ),
    "FunctionUrl": (
        resource("Lambda::Url", TargetFunctionArn=ref("FunctionAlias"), AuthType="AWS_IAM", Cors={"AllowOrigins": ["*"]}),
        {"InvokeMode": "BUFFERED"},
    ),
    "FunctionRetries": (
        resource("Lambda::EventInvokeConfig", FunctionName=ref("Function"), Qualifier="$LATEST", MaximumRetryAttempts=1),
        {},
    ),
    "FunctionMapping": (
        resource("Lambda::EventSourceMapping", FunctionName=ref("FunctionAlias"), EventSourceArn=arn("FunctionQueue")),
        {"BatchSize": 10, "Enabled": True, "FunctionResponseTypes": []},
    ),
}
FUNCTION_DESCRIPTION_CALLS = {
    "Function": "UpdateFunctionConfiguration20150331v2",
    "FunctionAlias": "UpdateAlias20150331",
    "FunctionLogKey": "UpdateKeyDescription",
    "FunctionRole": "UpdateRole",
}
