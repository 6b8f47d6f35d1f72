"""Each effect of a runbook happens once while the leading control node is killed or paused."""

import json

import pytest
from calls import make_table
from ec2_lab import BASE_IMAGE, poll
from own_region import OwnRegion, retried, wait_for
from ssm_runbooks import Runbooks, api, output, step
from subscribers import Subscriber, subscribe

pytestmark = pytest.mark.uses("cloudformation", "dynamodb", "ec2", "sns")

EXECUTIONS = 6


@pytest.fixture(scope="module")
def region():
    region = OwnRegion()
    try:
        region.up()
        yield region
    finally:
        region.remove()


def loop_until_done(first_step):
    """Steps that go back to `first_step` until the parameter /done is yes."""
    again = {"NextStep": first_step, "Variable": "{{ read.Done }}", "StringEquals": "no"}
    return [
        step("rest", "sleep", {"Duration": "PT0.1S"}),
        api("read", "ssm:GetParameter", {"Name": "/done"}, outputs=[output("Done", "$.Parameter.Value")]),
        step("again", "branch", {"Choices": [again]}),
    ]


def set_done(ssm, value):
    retried(lambda: ssm.put_parameter(Name="/done", Value=value, Type="String", Overwrite=True))


def successes(execution, step_name):
    filters = [{"Key": "StepName", "Values": [step_name]}, {"Key": "StepExecutionStatus", "Values": ["Success"]}]
    paginator = execution.ssm.get_paginator("describe_automation_step_executions")
    return len(
        retried(lambda: paginator.paginate(AutomationExecutionId=execution.id, Filters=filters).build_full_result())[
            "StepExecutions"
        ]
    )


def replace_leader(region, fault, undo):
    leader = region.meta_leader()
    region.chaos(fault, leader)
    wait_for("another leader", lambda: region.groups().get("meta", {}).get("leader") not in (None, leader))
    region.chaos(undo, leader)
    region.wait_healthy("control-node", 1)


@pytest.mark.parametrize(
    "faults",
    [
        pytest.param([("kill", "start")], id="once"),
        pytest.param([("kill", "start"), ("pause", "resume")] * 2, id="repeatedly", marks=pytest.mark.long),
    ],
)
def test_effects_happen_once(region, faults):
    ssm, sns, ec2, dynamodb = (region.client(service) for service in ("ssm", "sns", "ec2", "dynamodb"))
    runbooks, subscriber, table = Runbooks(ssm), Subscriber(), make_table(dynamodb)
    topic = sns.create_topic(Name=table)["TopicArn"]
    subscribe(sns, topic, subscriber, "/")
    me = "{{ automation:EXECUTION_ID }}"
    add = {
        "TableName": table,
        "Key": {"pk": {"S": me}},
        "UpdateExpression": "ADD n :n",
        "ExpressionAttributeValues": {":n": {"N": 1}},
    }
    child = runbooks.create(step("nothing", "sleep", {"Duration": "PT0S"}))
    document = runbooks.create(
        api("parameter", "ssm:PutParameter", {"Name": f"/count/{me}", "Value": "x", "Type": "String", "Overwrite": True}),
        api("message", "sns:Publish", {"TopicArn": topic, "Message": me}),
        # It fails if it is repeated, as does its deletion.
        api("group", "ec2:CreateSecurityGroup", {"GroupName": me, "Description": "d"}, outputs=[output("Id", "$.GroupId")]),
        api("delete", "ec2:DeleteSecurityGroup", {"GroupId": "{{ group.Id }}"}),
        step("child", "executeAutomation", {"DocumentName": child}),
        api("item", "dynamodb:UpdateItem", add, onFailure="Continue", isCritical=False),
        *loop_until_done("parameter"),
    )
    set_done(ssm, "no")
    executions = [runbooks.start(document) for _ in range(EXECUTIONS)]
    for fault, undo in faults:
        before = successes(executions[0], "again")
        poll("another round", lambda before=before: successes(executions[0], "again") > before)
        replace_leader(region, fault, undo)
    set_done(ssm, "yes")

    for execution in executions:
        execution.wait_for("Success")
        rounds = successes(execution, "again")
        assert ssm.get_parameter(Name=f"/count/{execution.id}")["Parameter"]["Version"] == rounds
        children = ssm.get_paginator("describe_automation_executions").paginate(
            Filters=[{"Key": "ParentExecutionId", "Values": [execution.id]}]
        )
        assert len(children.build_full_result()["AutomationExecutionMetadataList"]) == rounds

        # SNS may deliver a message twice, under one id.
        def messages(execution=execution):
            return len({one["MessageId"] for one in subscriber.messages("/") if one["Message"] == execution.id})

        poll("all messages", lambda rounds=rounds, messages=messages: messages() >= rounds)
        assert messages() == rounds

        # An item's write has no receipt. If a failure hides its outcome, the step fails instead of repeating it.
        item = dynamodb.get_item(TableName=table, Key={"pk": {"S": execution.id}}, ConsistentRead=True).get("Item")
        # There is no item if that happened in the execution's only round.
        assert successes(execution, "item") <= (int(item["n"]["N"]) if item else 0) <= rounds
        filters = [{"Key": "StepExecutionStatus", "Values": ["Failed"]}]
        for failed in ssm.describe_automation_step_executions(AutomationExecutionId=execution.id, Filters=filters)[
            "StepExecutions"
        ]:
            assert "The outcome of UpdateItem is unknown" in failed["FailureMessage"]
    assert [group["GroupName"] for group in ec2.describe_security_groups()["SecurityGroups"]] == ["default"]


@pytest.mark.long
def test_waiting_executions_survive_the_leader(region):
    runbooks = Runbooks(region.client("ssm"))
    document = runbooks.create(step("hold", "pause"), parameters={"Value": "String"})
    paused = runbooks.start(document, Parameters={"Value": ["a"]})
    targets = [{"Key": "ParameterValues", "Values": ["a", "b"]}]
    parent = runbooks.start(document, TargetParameterName="Value", Targets=targets, MaxConcurrency="1")
    paused.wait_for("Waiting")
    parent.wait_for("InProgress")
    replace_leader(region, "kill", "start")
    assert (paused.signal("Resume"), parent.stop()) == ("OK", "OK")
    paused.wait_for("Success")
    assert parent.wait_for("Cancelled")["ProgressCounters"]["CancelledSteps"] == 2


@pytest.mark.long
def test_instances_and_stacks_are_created_once(region):
    ssm, ec2, cloudformation = (region.client(service) for service in ("ssm", "ec2", "cloudformation"))
    runbooks, template = Runbooks(ssm), json.dumps({"Resources": {"Topic": {"Type": "AWS::SNS::Topic"}}})
    set_done(ssm, "no")
    stacks = runbooks.run(
        step("create", "createStack", {"StackName": "once", "TemplateBody": template}),
        step("delete", "deleteStack", {"StackName": "once"}),
        *loop_until_done("create"),
    )
    poll("a round", lambda: successes(stacks, "again"))
    launch = runbooks.run(step("launch", "runInstances", {"ImageId": BASE_IMAGE, "InstanceType": "t3.nano"}))
    poll("the launch", lambda: ec2.describe_instances()["Reservations"])
    replace_leader(region, "kill", "start")
    set_done(ssm, "yes")

    stacks.wait_for("Success")
    statuses = cloudformation.get_paginator("list_stacks").paginate().search("StackSummaries[].StackStatus")
    assert list(statuses) == ["DELETE_COMPLETE"] * successes(stacks, "again")
    launch.wait_for("Success")
    ids = ec2.get_paginator("describe_instances").paginate().search("Reservations[].Instances[].InstanceId")
    assert list(ids) == launch.steps()["launch"]["Outputs"]["InstanceIds"]
