"""Systems Manager and Inspector in the console: a node's findings and patches, a runbook's steps, a command's output."""

import json

import pytest
from conftest import ONCE
from ec2_lab import poll
from ec2_volumes import temporary_account
from people import ADMINISTRATOR, PASSWORD, name
from selenium.common.exceptions import WebDriverException
from ssm_lab import Fleet, Repository

pytestmark = pytest.mark.uses("ec2", "inspector2", "ssm")

CVE = "CVE-2026-0001"


def runbook(instance_id):
    parameters = {"commands": ["echo '<i>patched</i>'"]}
    inputs = {"DocumentName": "AWS-RunShellScript", "InstanceIds": [instance_id], "Parameters": parameters}
    steps = [
        {"name": "patch", "action": "aws:runCommand", "inputs": inputs},
        {"name": "review", "action": "aws:pause", "inputs": {}},
    ]
    return json.dumps({"schemaVersion": "0.3", "mainSteps": steps})


def wait_for_steps(at, *statuses):
    """Waits without reloading, since the page reloads itself."""

    def are_shown():
        try:
            return tuple(row[2] for row in at.rows("#steps")) == statuses
        except WebDriverException:
            return False

    poll(f"the steps to be {statuses}", are_shown)


@pytest.fixture
def own_session():
    """An account of its own, so that Inspector scans neither the hosts nor other tests' instances."""
    with temporary_account() as session:
        yield session


def test_a_vulnerable_node_and_a_runbook_are_shown(at, own_session):
    session, person = own_session, name()
    iam = session.client("iam", config=ONCE)
    account = iam.create_user(UserName=person)["User"]["Arn"].split(":")[4]
    iam.create_login_profile(UserName=person, Password=PASSWORD)
    iam.attach_user_policy(UserName=person, PolicyArn=ADMINISTRATOR)
    inspector = session.client("inspector2", config=ONCE)
    with Fleet(session) as fleet:
        ssm, instance = fleet.ssm, fleet.launch()
        repository = Repository(instance)
        repository.publish("shop", "1.0-1")
        repository.publish("shop", "1.0-2", is_security=True, fixes=[CVE], Priority="required")
        repository.install("shop=1.0-1")
        inspector.enable(resourceTypes=["EC2"])
        fleet.lab.defer(inspector.disable, resourceTypes=["EC2"])
        fleet.wait_for_command(fleet.send(instance, "", DocumentName="AWS-RunPatchBaseline", Parameters={"Operation": ["Scan"]}))
        of_instance = {"resourceId": [{"comparison": "EQUALS", "value": instance.id}]}
        poll("a finding", lambda: inspector.list_findings(filterCriteria=of_instance)["findings"])

        at.sign_in(account, person, page="fleet")
        [row] = at.rows("#nodes")
        assert (row[3], row[4], row[5].split()[0]) == ("Online", "1 missing", "1")
        at.follow(instance.id)
        assert [(row[0], row[2]) for row in at.rows("#findings")] == [(CVE, "shop 1.0-1")]
        assert "1.0-2" in at.rows("#patches")[0][0]

        document = name("runbook")
        ssm.create_document(Name=document, DocumentType="Automation", Content=runbook(instance.id))
        fleet.lab.defer(ssm.delete_document, Name=document)
        execution = ssm.start_automation_execution(DocumentName=document)["AutomationExecutionId"]
        at.open(f"execution?id={execution}")
        wait_for_steps(at, "Success", "Waiting")
        ssm.send_automation_signal(AutomationExecutionId=execution, SignalType="Resume", Payload={"StepName": ["review"]})
        wait_for_steps(at, "Success", "Success")
        poll("the execution to end", lambda: (at.open(f"execution?id={execution}"), at.text("#state") == "Success")[1])
        at.follow("Output")
        assert at.text(".stdout") == "<i>patched</i>"
        command = at.title.removeprefix("Command ")
        at.follow("Commands")
        assert [command, "AWS-RunShellScript", "Success", "1 of 1"] in [row[:4] for row in at.rows("#commands")]
        at.follow("Runbook executions")
        assert [execution, document, "Success"] in [row[:3] for row in at.rows("#executions")]
