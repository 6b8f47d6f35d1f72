"""Builds templates, and deploys them as stacks."""

import json
from typing import Any

from calls import outcome, until
from identities import ONCE, name

Json = dict[str, Any]
TIMEOUT_S = 180


def resource(kind: str, **properties: Any) -> Json:
    return {"Type": f"AWS::{kind}", "Properties": properties}


def table(**properties: Any) -> Json:
    keys: Json = {
        "BillingMode": "PAY_PER_REQUEST",
        "AttributeDefinitions": [{"AttributeName": "id", "AttributeType": "S"}],
        "KeySchema": [{"AttributeName": "id", "KeyType": "HASH"}],
    }
    return resource("DynamoDB::Table", **(keys | properties))


def database(**properties: Any) -> Json:
    return resource("RDS::DBInstance", DBInstanceClass="db.t3.micro", **properties) | {"DeletionPolicy": "Delete"}


def role(service: str, **properties: Any) -> Json:
    trust = {"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": {"Service": f"{service}.amazonaws.com"}}
    return resource("IAM::Role", AssumeRolePolicyDocument={"Version": "2012-10-17", "Statement": [trust]}, **properties)


class Stack:
    """One stack. Its operations wait for their end, and return the status."""

    def __init__(self, session: Any) -> None:
        self.client = session.client("cloudformation", config=ONCE)
        self.name = self.arn = name("stack")

    def request(self, template: Json | str, **more: Any) -> Json:
        body = template if isinstance(template, str) else json.dumps(template)
        return {"StackName": self.name, "TemplateBody": body, "Capabilities": ["CAPABILITY_NAMED_IAM"], **more}

    def create(self, template: Json | str, **more: Any) -> str:
        self.arn = self.client.create_stack(**self.request(template, **more))["StackId"]
        return self.wait()

    def update(self, template: Json | str, **more: Any) -> str:
        self.client.update_stack(**self.request(template, **more))
        return self.wait()

    def delete(self) -> str:
        self.client.delete_stack(StackName=self.arn)
        return self.wait()

    def remove(self) -> None:
        if outcome(self.client.describe_stacks, StackName=self.name) == "OK":
            # A deleted stack is found only by its ARN, which a stack from a change set doesn't have here yet.
            self.arn = self.client.describe_stacks(StackName=self.name)["Stacks"][0]["StackId"]
            assert self.delete() == "DELETE_COMPLETE", self.reasons()

    def describe(self) -> Json:
        description: Json = self.client.describe_stacks(StackName=self.arn)["Stacks"][0]
        return description

    def wait(self) -> str:
        return str(until(lambda: self.describe()["StackStatus"], lambda status: "_IN_PROGRESS" not in status, TIMEOUT_S))

    def ids(self) -> dict[str, str]:
        resources = self.client.describe_stack_resources(StackName=self.arn)["StackResources"]
        return {one["LogicalResourceId"]: one.get("PhysicalResourceId") for one in resources}

    def system_tags(self, logical: str) -> dict[str, str]:
        values = {"stack-name": self.name, "stack-id": self.arn, "logical-id": logical}
        return {f"aws:cloudformation:{key}": value for key, value in values.items()}

    def events(self) -> list[Json]:
        pages = self.client.get_paginator("describe_stack_events").paginate(StackName=self.arn)
        return [event for page in pages for event in page["StackEvents"]]

    def reasons(self) -> str:
        reasons = (event.get("ResourceStatusReason", "") for event in self.events())
        return "\n".join(reason for reason in reasons if reason and not reason.endswith("Initiated"))


class Clients:
    """Gives `Stack` the clients of an account."""

    def __init__(self, account: Any) -> None:
        self.client = lambda service, **_: account.client(service)
