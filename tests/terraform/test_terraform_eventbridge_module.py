"""Examples of terraform-aws-modules' EventBridge module (3.17.1) apply, plan no change, and are destroyed."""

import json
import os

import boto3
import pytest
from module_examples import MARKS, applied

pytestmark = [*MARKS, pytest.mark.uses("eventbridge", "scheduler")]

WITHOUT_ORGANIZATIONS = {r'data "aws_organizations_organization".*': "", r"data\.aws_organizations\S+": '"o-example1234"'}
# The region has no Kinesis, and the example would download its function's code. A schedule's target need not exist.
WITHOUT_TARGETS = {
    r"(?s)kinesis-cron = \{.*?\}": "",
    r'(?s)resource "aws_kinesis_stream".*': "",
    r"module\.lambda\.lambda_function_arn": '"arn:aws:lambda:us-east-1:111122223333:function:report"',
}


@pytest.fixture
def session():
    return boto3.Session(profile_name=os.environ.get("AWS_PROFILE", "breakwater"))


def test_a_rule_on_the_default_bus(session, tmp_path):
    events = session.client("events")
    with applied(session, tmp_path, "eventbridge/examples/default-bus", {}):
        assert len(events.list_targets_by_rule(Rule="product-create-rule")["Targets"]) == 1
    assert events.list_rules(NamePrefix="product-create")["Rules"] == []


def test_buses_with_permissions(session, tmp_path):
    with applied(session, tmp_path, "eventbridge/examples/with-permissions", WITHOUT_ORGANIZATIONS):
        policies = [
            json.loads(bus["Policy"]) for bus in session.client("events").list_event_buses()["EventBuses"] if "Policy" in bus
        ]
        assert {one["Sid"] for policy in policies for one in policy["Statement"]} >= {
            "DevAccess",
            "ProdAccess",
            "OrgAccessToExternalBus",
        }


def test_schedules_in_groups(session, tmp_path):
    with applied(
        session, tmp_path, "eventbridge/examples/with-schedules", WITHOUT_TARGETS, omitted=["outputs.tf", "versions.tf"]
    ):
        assert len(session.client("scheduler").list_schedules(GroupName="prod")["Schedules"]) == 1
