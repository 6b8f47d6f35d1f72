"""Experiments' logs in CloudWatch Logs."""

import json

import pytest
from calls import outcome, until
from ec2_volumes import temporary_account
from fis_lab import experiments_of, target, wait_action
from identities import allow
from logs_lab import TIMEOUT_S, LogGroup, messages
from stack_drift import assert_in_sync
from stack_templates import Stack, resource

pytestmark = pytest.mark.uses("cloudformation", "logs")

DELIVERY = allow("logs:CreateLogDelivery", "*")
WAIT = {"wait": wait_action()}


@pytest.fixture(scope="module")
def own():
    with temporary_account() as session:
        yield session


@pytest.fixture
def experiments(own):
    with experiments_of(own.client) as experiments:
        yield experiments


@pytest.fixture
def group(own):
    return LogGroup(own.client("logs"))


def logs_to(arn, version=2):
    return {"logSchemaVersion": version, "cloudWatchLogsConfiguration": {"logGroupArn": f"{arn}:*"}}


def test_an_experiment_logs_its_targets_actions_and_end(experiments, group):
    role = experiments.role(DELIVERY)
    forbidden = {
        "actionId": "aws:fis:inject-api-throttle-error",
        "parameters": {"service": "sns", "operations": "ListTopics", "percentage": "100", "duration": "PT1S"},
        "targets": {"Roles": "roles"},
        "startAfter": ["wait"],
    }
    members = {"targets": {"roles": target("aws:iam:role", role)}, "logConfiguration": logs_to(group.arn)}
    experiment = experiments.start(experiments.template(role, WAIT | {"throttle": forbidden}, **members))
    assert experiment.wait_for("failed")["logConfiguration"] == logs_to(group.arn)
    lines = until(lambda: messages(group.get(f"/aws/fis/{experiment.id}")), lambda log: "experiment-end" in str(log), TIMEOUT_S)
    records = [json.loads(line) for line in lines]
    assert [record["log_type"] for record in records] == [
        "experiment-start", "target-resolution-start", "target-resolution-detail", "target-resolution-end",
        "action-start", "action-end", "action-start", "action-error", "action-end", "experiment-end",
    ]
    assert {(record["id"], record["version"]) for record in records} == {(experiment.id, "2")}
    assert records[3]["details"]["resolved_targets"] == [{"arn": role}]
    assert records[-1]["details"]["experiment_state"]["status"] == "failed"


def test_logging_needs_a_log_group_and_the_permission_of_the_role(experiments, group):
    allowed = experiments.role(DELIVERY)
    for logs in logs_to(group.arn, 3), logs_to("arn:aws:logs:us-east-1:444455556666:log-group:a"):
        assert outcome(experiments.template, role=allowed, actions=WAIT, logConfiguration=logs) == "ValidationException"
    for role, arn in (experiments.role(), group.arn), (allowed, f"{group.arn}-missing"):
        failed = experiments.start(experiments.template(role, WAIT, logConfiguration=logs_to(arn))).wait_for("failed")
        assert failed["state"]["error"]["location"] == "/logConfiguration"
    assert group.call("describe_log_streams", logStreamNamePrefix="/aws/fis/")["logStreams"] == []


def test_a_stack_sets_and_removes_the_log_configuration(own, experiments, group):
    stack = Stack(own)
    properties = {
        "Description": "waits", "RoleArn": experiments.role(), "StopConditions": [{"Source": "none"}], "Targets": {},
        "Actions": {"wait": {"ActionId": "aws:fis:wait", "Parameters": {"duration": "PT1S"}}},
    }

    def deploy(operation, **more):
        status = operation({"Resources": {"Waits": resource("FIS::ExperimentTemplate", **properties, **more)}})
        assert status in ("CREATE_COMPLETE", "UPDATE_COMPLETE"), stack.reasons()
        return experiments.fis.get_experiment_template(id=stack.ids()["Waits"])["experimentTemplate"]

    logs = {"LogSchemaVersion": 2, "CloudWatchLogsConfiguration": {"LogGroupArn": f"{group.arn}:*"}}
    assert deploy(stack.create, LogConfiguration=logs)["logConfiguration"] == logs_to(group.arn)
    assert_in_sync(stack)
    assert "logConfiguration" not in deploy(stack.update)
