"""terraform-aws-modules' VPC module (5.21.0) creates a flow log with its log group and its role."""

import os

import boto3
import pytest
from module_examples import MARKS, applied

pytestmark = [*MARKS, pytest.mark.uses("ec2", "ssm")]

FLOW_LOG = """
  enable_flow_log                      = true
  create_flow_log_cloudwatch_log_group = true
  create_flow_log_cloudwatch_iam_role  = true
"""


def test_a_vpc_with_a_flow_log_is_applied_planned_and_destroyed(tmp_path):
    session = boto3.Session(profile_name=os.environ.get("AWS_PROFILE", "breakwater"))

    def flow_logs():
        return session.client("ec2").describe_flow_logs(Filters=[{"Name": "tag:Example", "Values": ["ex-simple"]}])["FlowLogs"]

    with applied(session, tmp_path, "vpc/examples/simple", {r'(module "vpc" \{)': rf"\1{FLOW_LOG}"}):
        [log] = flow_logs()
        assert log["LogGroupName"] == f"/aws/vpc-flow-log/{log['ResourceId']}"
    assert not flow_logs()
