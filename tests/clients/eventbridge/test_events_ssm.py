"""Systems Manager's events in EventBridge. Those of maintenance windows are in test_lambda_runbooks.py."""

import contextlib
import datetime
import json

import pytest
from events_lab import Capture
from identities import name
from ssm_runbooks import Runbooks, step

pytestmark = pytest.mark.uses("ec2", "ssm")


def test_changes_of_a_parameter_are_published_without_its_value(session, ssm):
    parameter = name("parameter")
    with Capture(session, {"source": ["aws.ssm"], "detail": {"name": [parameter]}}) as capture:
        ssm.put_parameter(Name=parameter, Value="first", Type="SecureString", Description="key")
        arn = ssm.get_parameter(Name=parameter)["Parameter"]["ARN"]
        ssm.put_parameter(Name=parameter, Value="second", Overwrite=True)
        ssm.label_parameter_version(Name=parameter, Labels=["live"])
        ssm.delete_parameter(Name=parameter)
        label = {"label": "live", "fromVersion": "", "toVersion": "2"}
        for operation, more in {"Create": {}, "Update": {}, "LabelParameterVersion": label, "Delete": {}}.items():
            expected = {"operation": operation, "name": parameter, "type": "SecureString", "description": "key", **more}
            assert capture.wait("Parameter Store Change", expected.__eq__)["resources"] == [arn]


@pytest.mark.long
def test_a_parameter_policy_announces_the_expiration(session, ssm):
    parameter = name("parameter")
    tomorrow = datetime.datetime.now(datetime.UTC) + datetime.timedelta(days=1)
    policies = [
        {"Type": "Expiration", "Version": "1.0", "Attributes": {"Timestamp": tomorrow.isoformat()}},
        {"Type": "ExpirationNotification", "Version": "1.0", "Attributes": {"Before": "2", "Unit": "Days"}},
    ]
    with Capture(session, {"detail": {"parameter-name": [parameter]}}) as capture:
        ssm.put_parameter(Name=parameter, Value="x", Type="String", Tier="Advanced", Policies=json.dumps(policies))
        assert json.loads(capture.wait("Parameter Store Policy Action", seconds=120)["detail"]["policy-content"]) == policies[1]
    ssm.delete_parameter(Name=parameter)


def succeeded(detail):
    return detail["Status"] == "Success"


def test_an_automation_reports_its_steps_and_its_end(session, ssm):
    with contextlib.closing(Runbooks(ssm)) as runbooks:
        runbook = runbooks.create(step("wait", "sleep", {"Duration": "PT0S"}))
        with Capture(session, {"detail": {"Definition": [runbook]}}) as capture:
            execution = runbooks.start(runbook)
            of_step = capture.wait("EC2 Automation Step Status-change Notification", succeeded)
            of_execution = capture.wait("EC2 Automation Execution Status-change Notification", succeeded)
    common = {"ExecutionId", "Definition", "DefinitionVersion", "Status", "StartTime", "EndTime", "Time"}
    assert of_step["detail"].keys() == common | {"StepName", "Action"}
    assert of_execution["detail"].keys() == common | {"ExecutedBy"}
    resources = [arn.split(":", 5)[5] for arn in of_execution["resources"]]
    assert resources == [f"automation-execution/{execution.id}", f"automation-definition/{runbook}:1"]


def test_an_association_reports_its_command_its_status_and_the_compliance(session, ssm, fleet):
    node = fleet.launch().id
    with Capture(session, {"source": ["aws.ssm"], "detail": {"eventName": [{"exists": False}]}}) as capture:

        def wait(detail_type, expected):
            return capture.wait(detail_type, lambda detail: detail.items() >= expected.items())["detail"]

        request = {
            "Name": "AWS-RunShellScript",
            "Parameters": {"commands": ["false"]},
            "Targets": [{"Key": "InstanceIds", "Values": [node]}],
        }
        association = ssm.create_association(**request)["AssociationDescription"]["AssociationId"]
        invocation = wait("EC2 Command Invocation Status-change Notification", {"instance-id": node, "status": "Failed"})
        command = wait("EC2 Command Status-change Notification", {"command-id": invocation["command-id"], "status": "Failed"})
        assert command["parameters"] == request["Parameters"]
        failed = {"association-id": association, "status": "Failed"}
        assert wait("EC2 State Manager Instance Association State Change", failed)["instance-id"] == node
        assert wait("EC2 State Manager Association State Change", failed)["association-status-aggregated-count"] == '{"Failed":1}'
        compliance = wait("Configuration Compliance State Change", {"resource-id": node, "compliance-type": "Association"})
        assert compliance["compliance-status"] == "non_compliant"
        ssm.delete_association(AssociationId=association)
