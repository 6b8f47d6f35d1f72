"""Creates FIS experiments for tests, waits for their states, and stops and removes them afterwards."""

import contextlib
from collections.abc import Callable, Iterator
from typing import Any

from botocore.exceptions import BotoCoreError, ClientError
from calls import outcome
from ec2_lab import poll
from identities import ONCE, allow, name, policy
from sessions import new_session

Json = dict[str, Any]

FINAL_STATUSES = ("completed", "stopped", "failed", "cancelled")
# For actions that the test ends itself.
LONG_DURATION = "PT20M"
TARGET_KEYS = {
    "aws:ec2:instance": "Instances",
    "aws:ec2:subnet": "Subnets",
    "aws:ec2:ebs-volume": "Volumes",
    "aws:ec2:autoscaling-group": "AutoScalingGroups",
    "aws:rds:cluster": "Clusters",
    "aws:rds:db": "DBInstances",
    "aws:elasticache:replicationgroup": "ReplicationGroups",
    "aws:iam:role": "Roles",
    "aws:dynamodb:table": "Tables",
    "aws:breakwater:host": "Hosts",
    "aws:breakwater:zone": "Zones",
}


def target(resource_type: str, *arns: str, **members: Any) -> Json:
    return {"resourceType": resource_type, "selectionMode": "ALL", **({"resourceArns": list(arns)} if arns else {}), **members}


def wait_action(duration: str = "PT1S", **members: Any) -> Json:
    return {"actionId": "aws:fis:wait", "parameters": {"duration": duration}, **members}


class Experiment:
    def __init__(self, fis: Any, experiment_id: str) -> None:
        self.fis, self.id = fis, experiment_id

    def describe(self) -> Json:
        """Retries while a control node is down."""

        def read() -> Json | None:
            try:
                return self.fis.get_experiment(id=self.id)["experiment"]
            except (BotoCoreError, ClientError):
                return None

        return poll(f"a description of {self.id}", read)

    def wait_until_injected(self, action: str = "fault") -> "Experiment":
        def is_running() -> bool:
            description = self.describe()
            assert description["state"]["status"] not in FINAL_STATUSES, description["state"]
            return description["actions"][action]["state"]["status"] == "running"

        poll(f"the action {action} to run", is_running)
        return self

    def wait_for(self, status: str) -> Json:
        """Waits for its end, which must have this status."""
        ended = poll(f"{self.id} to end", lambda: one if (one := self.describe())["state"]["status"] in FINAL_STATUSES else None)
        assert ended["state"]["status"] == status, ended["state"]
        return ended

    def stop(self) -> Json:
        self.fis.stop_experiment(id=self.id)
        return self.wait_for("stopped")

    def resolved_arns(self) -> list[str]:
        pages = self.fis.get_paginator("list_experiment_resolved_targets").paginate(experimentId=self.id)
        return list(pages.search("resolvedTargets[].targetInformation.arn"))


class Experiments:
    def __init__(self, client: Callable[[str], Any], cleanups: contextlib.ExitStack) -> None:
        self.client, self.cleanups = client, cleanups
        self.fis, self.iam = client("fis"), client("iam")
        self.account = client("sts").get_caller_identity()["Account"]

    def arn(self, service: str, resource: str) -> str:
        return f"arn:aws:{service}:{self.fis.meta.region_name}:{self.account}:{resource}"

    def defer(self, call: Callable[..., object], **members: Any) -> None:
        self.cleanups.callback(outcome, call, **members)

    def role(self, *statements: Json, managed: str | None = None, trusts: Json | None = None) -> str:
        """`managed` is the middle of the name of one of AWS's policies for FIS, as `EC2`."""
        trust = {"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": trusts or {"Service": "fis.amazonaws.com"}}
        role = self.iam.create_role(RoleName=name("role"), AssumeRolePolicyDocument=policy(trust))["Role"]
        self.cleanups.callback(outcome, self.delete_role, arn=role["Arn"])
        if statements:
            self.iam.put_role_policy(RoleName=role["RoleName"], PolicyName="own", PolicyDocument=policy(*statements))
        if managed:
            arn = f"arn:aws:iam::aws:policy/service-role/AWSFaultInjectionSimulator{managed}Access"
            self.iam.attach_role_policy(RoleName=role["RoleName"], PolicyArn=arn)
        return role["Arn"]

    def delete_role(self, arn: str) -> None:
        role = {"RoleName": arn.rsplit("/", 1)[1]}
        outcome(self.iam.delete_role_policy, **role, PolicyName="own")
        for attached in self.iam.list_attached_role_policies(**role)["AttachedPolicies"]:
            self.iam.detach_role_policy(**role, PolicyArn=attached["PolicyArn"])
        self.iam.delete_role(**role)

    def application(self, service: str) -> tuple[str, Any]:
        """Creates a role that may use a service. Returns its ARN, and a client that acts as it."""
        arn, sts = self.role(allow(f"{service}:*", "*"), trusts={"AWS": self.account}), self.client("sts")
        poll("the role", lambda: outcome(sts.assume_role, RoleArn=arn, RoleSessionName="test") == "OK")
        keys = sts.assume_role(RoleArn=arn, RoleSessionName="test")["Credentials"]
        session = new_session(
            aws_access_key_id=keys["AccessKeyId"],
            aws_secret_access_key=keys["SecretAccessKey"],
            aws_session_token=keys["SessionToken"],
            region_name=sts.meta.region_name,
        )
        return arn, session.client(service, endpoint_url=sts.meta.endpoint_url, config=ONCE)

    def alarm(self) -> str:
        """Creates an alarm that is OK, and changes its state only by `set_alarm`."""
        cloudwatch, alarm = self.client("cloudwatch"), name("alarm")
        cloudwatch.put_metric_alarm(
            AlarmName=alarm,
            Namespace="Tests",
            MetricName=alarm,
            Statistic="Sum",
            Period=60,
            EvaluationPeriods=1,
            Threshold=1,
            ComparisonOperator="GreaterThanThreshold",
            TreatMissingData="ignore",
        )
        self.defer(cloudwatch.delete_alarms, AlarmNames=[alarm])
        self.set_alarm(alarm, "OK")
        return self.arn("cloudwatch", f"alarm:{alarm}")

    def set_alarm(self, arn: str, state: str) -> None:
        self.client("cloudwatch").set_alarm_state(AlarmName=arn.rsplit(":", 1)[-1], StateValue=state, StateReason="test")

    def template(self, role: str, actions: Json, **members: Any) -> str:
        request = {"description": "test", "stopConditions": [{"source": "none"}], "roleArn": role, "actions": actions}
        template_id = self.fis.create_experiment_template(**{**request, **members})["experimentTemplate"]["id"]
        self.defer(self.fis.delete_experiment_template, id=template_id)
        return template_id

    def start(self, template_id: str, **members: Any) -> Experiment:
        experiment = Experiment(
            self.fis, self.fis.start_experiment(experimentTemplateId=template_id, **members)["experiment"]["id"]
        )

        def stop_unless_ended() -> None:
            if outcome(self.fis.stop_experiment, id=experiment.id) == "OK":
                poll("the experiment to end", lambda: experiment.describe()["state"]["status"] in FINAL_STATUSES)

        self.cleanups.callback(stop_unless_ended)
        return experiment

    def run(self, role: str, action_id: str, victims: Json | None = None, **parameters: str) -> Experiment:
        """Starts an experiment of one action, which is named `fault`."""
        action: Json = {"actionId": action_id, "parameters": parameters}
        if victims is None:
            return self.start(self.template(role, {"fault": action}))
        action["targets"] = {TARGET_KEYS[victims["resourceType"]]: "victims"}
        return self.start(self.template(role, {"fault": action}, targets={"victims": victims}))

    def events(self, experiment: Experiment, event_name: str) -> list[Json]:
        """Waits for the audit events of an operation that the experiment called."""

        def find() -> list[Json]:
            attributes = [{"AttributeKey": "Username", "AttributeValue": experiment.id}]
            pages = self.client("cloudtrail").get_paginator("lookup_events").paginate(LookupAttributes=attributes)
            return [event for event in pages.search("Events[]") if event["EventName"] == event_name]

        return poll(f"the event {event_name}", find)


@contextlib.contextmanager
def experiments_of(client: Callable[[str], Any]) -> Iterator[Experiments]:
    with contextlib.ExitStack() as cleanups:
        yield Experiments(client, cleanups)
