"""Automation: every action and operation."""

import json
import uuid

import pytest
from botocore.exceptions import ClientError
from calls import outcome
from ec2_lab import poll
from identities import ONCE, allow, name
from ssm_runbooks import Execution, Runbooks, api, output, step
from subscribers import Subscriber, subscribe

pytestmark = pytest.mark.uses("dynamodb", "ec2", "s3", "sns")

INVALID_PARAMETERS = "InvalidAutomationExecutionParametersException"
INVALID_SIGNAL = "InvalidAutomationSignalException"


@pytest.fixture(scope="module")
def runbooks(ssm):
    runbooks = Runbooks(ssm)
    yield runbooks
    runbooks.close()


@pytest.fixture(scope="module")
def instance(fleet):
    """It is returned while it boots."""
    tags = [{"ResourceType": "instance", "Tags": [{"Key": "suite", "Value": fleet.role}]}]
    return fleet.lab.run_instances(IamInstanceProfile={"Name": fleet.profile}, TagSpecifications=tags)[0]


@pytest.fixture
def counter(ssm):
    """The name of a parameter, whose version counts the writes to it."""
    parameter = f"/automation/{name('counter')}"
    yield parameter
    outcome(ssm.delete_parameter, Name=parameter)


def write(step_name, parameter, value="x", **properties):
    return api(
        step_name, "ssm:PutParameter", {"Name": parameter, "Value": value, "Type": "String", "Overwrite": "true"}, **properties
    )


def succeed(step_name, **properties):
    return step(step_name, "sleep", {"Duration": "PT0S"}, **properties)


def fail(step_name, **properties):
    return api(step_name, "ssm:GetParameter", {"Name": "/automation/missing"}, **properties)


def shell(step_name, instance, script, **properties):
    inputs = {"DocumentName": "AWS-RunShellScript", "InstanceIds": [instance.id], "Parameters": {"commands": script}}
    return step(step_name, "runCommand", inputs, **properties)


def check(step_name, action, parameter, desired, **properties):
    inputs = {"Service": "ssm", "Api": "GetParameter", "Name": parameter, "PropertySelector": "$.Parameter.Value"}
    return step(step_name, action, {**inputs, "DesiredValues": desired}, **properties)


def test_a_wrong_runbook_is_refused_with_its_step(runbooks):
    for wrong, message in [
        (step("second", "loop"), "Step second: The action aws:loop is not supported."),
        (succeed("second", onFailure="step:third"), "Step second: There is no step third."),
        (write("second", "{{ Name }}"), "Step second: The parameter Name is not declared."),
    ]:
        with pytest.raises(ClientError, match="InvalidDocumentContent") as raised:
            runbooks.create(succeed("first"), wrong)
        assert message in str(raised.value)


@pytest.mark.smoke
def test_references_carry_typed_values_between_steps(runbooks, ssm, account, counter, new_parameter):
    stored = f"/automation/{name('stored')}"
    new_parameter(stored, Value="from the store", Type="String")
    text = "{{ Text }}|{{ssm:" + stored + "}}|{{ global:ACCOUNT_ID }}|{{ automation:EXECUTION_ID }}"
    read_outputs = [output("Values", "$.Parameters..Value", "StringList"), output("Missing", "InvalidParameters", "StringList")]
    document = runbooks.create(
        write("write", counter, text, outputs=[output("Version", "$.Version", "Integer")]),
        api("read", "SSM:get_parameters", {"Names": ["{{ Others }}", counter + ":{{ write.Version }}"]}, outputs=read_outputs),
        parameters={"Text": "String", "Others": "StringList"},
        outputs=["read.Values", "read.Missing", "write.Version"],
    )
    parameters = {"Text": ["hello"], "Others": ["/automation/a", "/automation/b"]}
    execution = runbooks.start(document, Parameters=parameters)
    found = execution.wait_for("Success")
    assert found["Outputs"] == {
        "read.Values": [f"hello|from the store|{account}|{execution.id}"],
        "read.Missing": parameters["Others"],
        "write.Version": ["1"],
    }
    assert (found["Parameters"], found["DocumentName"], found["DocumentVersion"]) == (parameters, document, "1")
    assert json.loads(found["StepExecutions"][1]["Inputs"]["Names"]) == [*parameters["Others"], f"{counter}:1"]
    assert found["ExecutionStartTime"] <= found["StepExecutions"][1]["ExecutionEndTime"] <= found["ExecutionEndTime"]


def test_every_kind_of_service_can_be_called(runbooks, session, account, hash_table, key, fleet):
    s3, bucket, item = session.client("s3", config=ONCE), name("bucket"), {"TableName": hash_table, "Key": {"pk": {"S": key}}}
    fleet.lab.defer(s3.delete_bucket, Bucket=bucket)
    fleet.lab.defer(s3.delete_object, Bucket=bucket, Key="note")
    add = {"UpdateExpression": "ADD n :n", "ExpressionAttributeValues": {":n": {"N": 2}}}
    metric = {"Namespace": "Runbooks", "MetricData": [{"MetricName": "runs", "Value": "1"}]}
    found = runbooks.run(
        api("sts", "sts:GetCallerIdentity", outputs=[output("Account", "$.Account")]),
        api("iam", "IAM:list_roles", {"MaxItems": 1}, outputs=[output("Count", "$.Roles.length()", "Integer")]),
        api("tag", "iam:TagRole", {"RoleName": fleet.role, "Tags": [{"Key": "n", "Value": "{{ iam.Count }}"}]}),
        api("add", "dynamodb:UpdateItem", {**item, **add}),
        api("get", "dynamodb:GetItem", {**item, "ConsistentRead": "True"}, outputs=[output("N", "$.Item.n.N", "Integer")]),
        api("metric", "cloudwatch:PutMetricData", metric),
        api("bucket", "s3:CreateBucket", {"Bucket": bucket}),
        api("object", "s3:PutObject", {"Bucket": bucket, "Key": "note", "Body": "n={{ get.N }}"}),
        api("head", "s3:HeadObject", {"Bucket": bucket, "Key": "note"}, outputs=[output("Bytes", "$.ContentLength")]),
        outputs=["sts.Account", "get.N", "head.Bytes"],
    ).wait_for("Success")
    assert found["Outputs"] == {"sts.Account": [account], "get.N": ["2"], "head.Bytes": ["3"]}
    assert s3.get_object(Bucket=bucket, Key="note")["Body"].read() == b"n=2"
    assert fleet.iam.list_role_tags(RoleName=fleet.role)["Tags"] == [{"Key": "n", "Value": "1"}]


@pytest.mark.parametrize(
    ("call", "inputs", "message"),
    [
        ("kinesis:PutRecord", {}, "The service kinesis is not available"),
        ("ec2:DescribeVpnGateways", {}, "DescribeVpnGateways is not available"),
        ("ec2:CreateVolume", {"Size": "large"}, "CreateVolume.Size must have the type integer"),
        ("ssm:GetParameter", {}, "validation error"),
    ],
)
def test_a_wrong_call_fails_its_step(runbooks, call, inputs, message):
    assert message in runbooks.run(api("call", call, inputs)).wait_for("Failed")["FailureMessage"]


def test_a_branch_can_loop(runbooks, ssm, counter):
    choice = {"NextStep": "write", "Not": {"Variable": "{{ write.Version }}", "NumericGreaterOrEquals": 3}}
    execution = runbooks.run(
        write("write", counter, outputs=[output("Version", "$.Version", "Integer")]),
        step("again", "branch", {"Choices": [choice], "Default": "done"}),
        fail("skipped"),
        succeed("done", isEnd=True),
        fail("after"),
    )
    execution.wait_for("Success")
    loop = [("write", "Success"), ("again", "Success")]
    assert execution.statuses() == [*loop * 3, ("done", "Success"), ("skipped", "Pending"), ("after", "Pending")]
    assert ssm.get_parameter(Name=counter)["Parameter"]["Version"] == 3


@pytest.mark.long
def test_an_endless_loop_is_ended(runbooks):
    found = runbooks.run(succeed("again", nextStep="again")).wait_for("Failed")
    assert "at most 1000 steps" in found["FailureMessage"]
    assert (found["ProgressCounters"]["SuccessSteps"], found["StepExecutionsTruncated"]) == (1000, True)


@pytest.mark.parametrize(
    ("properties", "status", "later_steps"),
    [
        ({}, "Failed", []),
        ({"onFailure": "Continue"}, "Failed", ["next", "last"]),
        ({"onFailure": "step:last"}, "Failed", ["last"]),
        ({"onFailure": "Continue", "isCritical": False}, "Success", ["next", "last"]),
    ],
)
def test_what_follows_a_failure(runbooks, properties, status, later_steps):
    execution = runbooks.run(fail("first", **properties), succeed("next"), succeed("last"))
    execution.wait_for(status)
    assert [step_name for step_name, step_status in execution.statuses() if step_status == "Success"] == later_steps
    assert "ParameterNotFound" in execution.steps()["first"]["FailureMessage"]


def test_each_attempt_has_its_own_effect(runbooks, ssm, counter):
    wrong_type = [output("Tier", "$.Tier", "Integer")]
    runbooks.run(write("write", counter, outputs=wrong_type, maxAttempts=2)).wait_for("Failed")
    assert ssm.get_parameter(Name=counter)["Parameter"]["Version"] == 2


def test_waiting_and_asserting(runbooks, ssm, counter):
    execution = runbooks.run(
        check("wait", "waitForAwsResourceProperty", counter, ["ready"]),
        check("holds", "assertAwsResourceProperty", counter, ["other", "ready"]),
        check("fails", "assertAwsResourceProperty", counter, ["other"], onFailure="Continue", isCritical=False),
        check("late", "waitForAwsResourceProperty", counter, ["other"], timeoutSeconds=1),
    )
    assert execution.wait_for("InProgress")["CurrentStepName"] == "wait"
    for value in ("starting", "ready"):
        ssm.put_parameter(Name=counter, Value=value, Type="String", Overwrite=True)
    execution.wait_for("TimedOut")
    assert execution.statuses() == [("wait", "Success"), ("holds", "Success"), ("fails", "Failed"), ("late", "TimedOut")]


def test_a_pause_waits_for_its_signal(runbooks):
    execution = runbooks.run(step("hold", "pause"), step("past", "sleep", {"Timestamp": "2020-01-01T00:00:00Z"}))
    execution.wait_for("Waiting")
    assert execution.signal("Approve") == INVALID_SIGNAL
    assert execution.signal("Resume", StepName="past") == "AutomationStepNotFoundException"
    assert execution.signal("Resume", StepName="hold") == "OK"
    execution.wait_for("Success")
    assert (execution.signal("Resume"), execution.stop()) == (INVALID_SIGNAL, "InvalidAutomationStatusUpdateException")


def test_approvers_are_notified_and_counted_once(runbooks, session, new_user, fleet):
    first, second = (new_user(allow("ssm:SendAutomationSignal", "*")) for _ in range(2))
    sns, subscriber = session.client("sns", config=ONCE), Subscriber()
    topic = sns.create_topic(Name=name("approvals"))["TopicArn"]
    fleet.lab.defer(sns.delete_topic, TopicArn=topic)
    subscribe(sns, topic, subscriber, "/approvals")
    inputs = {"Approvers": [first.name, second.arn], "MinRequiredApprovals": 2, "NotificationArn": topic, "Message": "Go?"}
    document = runbooks.create(step("ask", "approve", inputs), outputs=["ask.ApprovalStatus"])

    approved = runbooks.start(document)
    [notice] = poll("the notice", lambda: subscriber.texts("/approvals"))
    assert "Go?" in notice and approved.id in notice
    assert approved.signal("Approve") == INVALID_SIGNAL
    assert [approved.signal("Approve", first.client("ssm"), Comment="fine") for _ in range(2)] == ["OK", INVALID_SIGNAL]
    assert approved.describe()["AutomationExecutionStatus"] == "Waiting"
    assert approved.signal("Approve", second.client("ssm")) == "OK"
    assert approved.wait_for("Success")["Outputs"] == {"ask.ApprovalStatus": ["Approved"]}
    decision = json.loads(approved.steps()["ask"]["Outputs"]["ApproverDecisions"][0])
    assert decision == {"Approver": first.arn, "Decision": "Approve", "Comment": "fine"}

    rejected = runbooks.start(document)
    rejected.wait_for("Waiting")
    assert rejected.signal("Reject", second.client("ssm")) == "OK"
    assert rejected.wait_for("Failed")["Outputs"] == {"ask.ApprovalStatus": ["Rejected"]}


@pytest.mark.parametrize(("stop_type", "status"), [("Cancel", "Cancelled"), ("Complete", "Success")])
def test_stopping_runs_the_step_of_on_cancel(runbooks, counter, stop_type, status):
    long_sleep = step("sleep", "sleep", {"Duration": "PT1H"}, onCancel="step:undo")
    execution = runbooks.run(long_sleep, fail("skipped"), write("undo", counter))
    execution.wait_for("InProgress")
    assert execution.stop(Type=stop_type) == "OK"
    execution.wait_for(status)
    assert execution.statuses() == [("sleep", "Cancelled"), ("undo", "Success"), ("skipped", "Pending")]


def test_nested_runbooks_return_outputs_and_are_cancelled(runbooks, counter):
    child = runbooks.create(
        write("write", counter, "{{ N }}", outputs=[output("Version", "$.Version")]),
        parameters={"N": "Integer"},
        outputs=["write.Version"],
    )
    execution = runbooks.run(
        step("first", "executeAutomation", {"DocumentName": child, "RuntimeParameters": {"N": 5}}),
        step("second", "executeAutomation", {"DocumentName": runbooks.create(step("hold", "pause"))}),
    )
    [paused] = poll("the second child", lambda: execution.steps()["second"]["Outputs"].get("ExecutionId"))
    assert execution.steps()["first"]["Outputs"]["Output"] == ["1"]
    execution.stop()
    execution.wait_for("Cancelled")
    assert Execution(runbooks.ssm, paused).wait_for("Cancelled")["ParentAutomationExecutionId"] == execution.id


def test_recursion_is_bounded(runbooks):
    inputs = {"DocumentName": "{{ Me }}", "RuntimeParameters": {"Me": "{{ Me }}"}}
    document = runbooks.create(step("again", "executeAutomation", inputs), parameters={"Me": "String"})
    message = runbooks.start(document, Parameters={"Me": [document]}).wait_for("Failed")["FailureMessage"]
    assert "at most 5 levels" in message and message.count("Step again") == 6


def over(*values, **members):
    return {"TargetParameterName": "Value", "Targets": [{"Key": "ParameterValues", "Values": values}], **members}


def test_targets_stop_after_too_many_errors(runbooks):
    document = runbooks.create(step("sleep", "sleep", {"Duration": "PT{{ Value }}S"}), parameters={"Value": "String"})
    execution = runbooks.start(document, **over("0", "a", "0.0", "b", "0.00", MaxConcurrency="1", MaxErrors="1"))
    found = execution.wait_for("Failed")
    assert [status for _, status in execution.statuses()] == ["Success", "Failed", "Success", "Failed", "Cancelled"]
    assert found["ResolvedTargets"]["ParameterValues"] == ["0", "a", "0.0", "b", "0.00"]
    filters = [{"Key": "ParentExecutionId", "Values": [execution.id]}]
    children = runbooks.ssm.describe_automation_executions(Filters=filters)["AutomationExecutionMetadataList"]
    assert sorted(child["Target"] for child in children) == ["0", "0.0", "a", "b"]
    runbooks.start(document, TargetMaps=[{"Value": ["0"]}, {"Value": ["0.0"]}]).wait_for("Success")


def test_targets_run_as_concurrently_as_allowed(runbooks):
    document = runbooks.create(step("hold", "pause"), parameters={"Value": "String"})
    execution = runbooks.start(document, **over(*"abcd", MaxConcurrency="50%"))

    def wait_for_statuses(*expected):
        poll(f"the statuses {expected}", lambda: tuple(status for _, status in execution.statuses()) == expected)

    wait_for_statuses("InProgress", "InProgress", "Pending", "Pending")
    second = Execution(runbooks.ssm, execution.steps()["b"]["Outputs"]["ExecutionId"][0])
    assert second.wait_for("Waiting")["Parameters"] == {"Value": ["b"]}
    second.signal("Resume")
    wait_for_statuses("InProgress", "Success", "InProgress", "Pending")
    execution.stop()
    execution.wait_for("Cancelled")
    wait_for_statuses("Cancelled", "Success", "Cancelled", "Cancelled")


def test_starting_checks_its_request(runbooks, ssm):
    document = runbooks.create(succeed("only"), parameters={"Value": "Integer"})
    start = lambda **members: outcome(ssm.start_automation_execution, **{"DocumentName": document, **members})
    assert start(DocumentName="AWS-RunShellScript") == start(DocumentName="missing") == "AutomationDefinitionNotFoundException"
    assert start(DocumentVersion="2") == "AutomationDefinitionVersionNotFoundException"
    assert start() == start(Parameters={"Value": ["x"]}) == start(**over("1", "x")) == INVALID_PARAMETERS
    assert start(Parameters={"Value": ["1"]}, Mode="Interactive") == INVALID_PARAMETERS
    assert start(Targets=over("1")["Targets"]) == "InvalidTarget"
    assert (
        outcome(ssm.get_automation_execution, AutomationExecutionId=str(uuid.uuid4())) == "AutomationExecutionNotFoundException"
    )
    request = {"ClientToken": str(uuid.uuid4()), "Parameters": {"Value": ["1"]}}
    assert runbooks.start(document, **request).id == runbooks.start(document, **request).id
    assert start(**{**request, "Parameters": {"Value": ["2"]}}) == "IdempotentParameterMismatch"


def test_executions_and_steps_are_filtered_and_paged(runbooks, ssm):
    document, tags = runbooks.create(succeed("a"), succeed("b"), fail("c")), [{"Key": name("tag"), "Value": "v"}]
    older = runbooks.start(document, Tags=tags)
    older.wait_for("Failed")
    newer = runbooks.start(document)
    newer.wait_for("Failed")

    def listed(operation, member, shown, filters, **members):
        filters = [{"Key": key, "Values": [value]} for key, value in filters.items()]
        pages = ssm.get_paginator(operation).paginate(Filters=filters, PaginationConfig={"PageSize": 1}, **members)
        return [one[shown] for page in pages for one in page[member]]

    def executions(**filters):
        filters["DocumentNamePrefix"] = document
        return listed("describe_automation_executions", "AutomationExecutionMetadataList", "AutomationExecutionId", filters)

    def steps(filters, **members):
        members["AutomationExecutionId"] = older.id
        return listed("describe_automation_step_executions", "StepExecutions", "StepName", filters, **members)

    assert executions(ExecutionStatus="Failed", StartTimeAfter="2020-01-01T00:00:00Z") == [newer.id, older.id]
    assert (executions(TagKey=tags[0]["Key"]), executions(StartTimeBefore="2020-01-01T00:00:00Z")) == ([older.id], [])
    assert steps({"Action": "aws:sleep"}, ReverseOrder=True) == ["b", "a"]
    assert steps({"StepExecutionStatus": "Failed"}) == ["c"]
    assert ssm.list_tags_for_resource(ResourceType="Automation", ResourceId=older.id)["TagList"] == tags


def test_steps_have_the_permissions_of_the_caller_or_of_a_passed_role(runbooks, fleet, new_user, counter):
    role = fleet.create_role("ssm.amazonaws.com", allow("ssm:PutParameter", "*"))
    other_role, untrusting = fleet.create_role("ssm.amazonaws.com"), fleet.create_role("ec2.amazonaws.com")
    condition = {"StringEquals": {"iam:PassedToService": "ssm.amazonaws.com"}}
    user = new_user(allow("ssm:StartAutomationExecution", "*"), allow("iam:PassRole", [role, untrusting], Condition=condition))
    ssm = user.client("ssm")
    plain = runbooks.start(runbooks.create(write("write", counter)), ssm).wait_for("Failed")
    assert f"{user.arn} is not authorized to perform: ssm:PutParameter" in plain["FailureMessage"]

    document = runbooks.create(write("write", counter), parameters={"Value": "String"}, assumeRole="{{ Value }}")
    start = lambda **members: outcome(ssm.start_automation_execution, DocumentName=document, **members)
    assert start(Parameters={"Value": [other_role]}) == "AccessDeniedException"
    assert start(Parameters={"Value": [untrusting]}) == start(**over(role, other_role)) == INVALID_PARAMETERS
    execution = runbooks.start(document, ssm, Parameters={"Value": [role]})
    assert execution.wait_for("Success")["ExecutedBy"] == user.arn
    [version] = runbooks.ssm.get_parameter_history(Name=counter)["Parameters"]
    assert version["LastModifiedUser"].endswith(f"/{role.rsplit('/', 1)[1]}/Automation-{execution.id}")


def test_policies_name_a_runbook_in_either_form(runbooks, new_user, session, account):
    new, old, denied, other = (runbooks.create(succeed("only")) for _ in range(4))
    prefix, action = f"arn:aws:ssm:{session.region_name}:{account}:", "ssm:StartAutomationExecution"
    allowed = [f"{prefix}document/{new}", f"{prefix}automation-definition/{old}:$DEFAULT", f"{prefix}document/{denied}"]
    deny = {"Effect": "Deny", "Action": action, "Resource": f"{prefix}automation-definition/{denied}:*"}
    ssm = new_user(allow(action, allowed), deny).client("ssm")
    outcomes = [outcome(ssm.start_automation_execution, DocumentName=one) for one in (new, old, denied, other, "missing")]
    assert outcomes == ["OK", "OK", *["AccessDeniedException"] * 3]


def test_commands_wait_for_a_booting_instance_and_return_their_output(runbooks, fleet, instance):
    execution = runbooks.run(
        shell("first", instance, "printf 41"),
        shell("second", instance, ["n={{ first.Output }}", "printf $((n + 1)); exit 3"], onFailure="Continue"),
        shell("slow", instance, "sleep 600", timeoutSeconds=1),
    )
    assert "exit code 3" in execution.wait_for("Failed")["FailureMessage"]
    steps = execution.steps()
    assert (steps["second"]["Outputs"]["Output"][0][:2], steps["second"]["ResponseCode"]) == ("42", "3")
    assert steps["slow"]["StepStatus"] == "TimedOut"
    assert fleet.wait_for_command(steps["slow"]["Outputs"]["CommandId"][0])["Status"] == "Cancelled"


def test_a_volume_is_snapshotted_and_tagged(runbooks, fleet):
    ec2, tags = fleet.lab.ec2, [{"Key": "kept", "Value": "yes"}]
    volume = {"VolumeId": "{{ volume.Id }}"}
    ready = {"Service": "ec2", "Api": "DescribeVolumes", "VolumeIds": "{{ volume.Id }}", "PropertySelector": "$.Volumes..State"}
    found = runbooks.run(
        api("volume", "EC2:create_volume", {"Size": "1", "AvailabilityZone": "us-east-1a"}, outputs=[output("Id", "$.VolumeId")]),
        step("ready", "waitForAwsResourceProperty", {**ready, "DesiredValues": ["available"]}),
        step("snapshot", "createSnapshot", {**volume, "Description": "before"}),
        step("tag", "createTags", {"ResourceIds": ["{{ snapshot.SnapshotId }}"], "Tags": tags}),
        api("delete", "ec2:DeleteVolume", volume),
        outputs=["snapshot.SnapshotId"],
    ).wait_for("Success")
    [snapshot] = ec2.describe_snapshots(SnapshotIds=found["Outputs"]["snapshot.SnapshotId"])["Snapshots"]
    ec2.delete_snapshot(SnapshotId=snapshot["SnapshotId"])
    assert (snapshot["State"], snapshot["Description"], snapshot["Tags"]) == ("completed", "before", tags)


def change_state(state):
    return step(state, "changeInstanceState", {"InstanceIds": ["{{ Id }}"], "DesiredState": state})


def test_instances_are_targeted_by_tag_and_stopped(runbooks, fleet, instance):
    fleet.wait_until_online(instance)
    document = runbooks.create(change_state("stopped"), parameters={"Id": "String"})
    execution = runbooks.start(document, TargetParameterName="Id", Targets=[{"Key": "tag:suite", "Values": [fleet.role]}])
    execution.wait_for("Success")
    assert (execution.statuses(), instance.state) == ([(instance.id, "Success")], "stopped")


@pytest.mark.long
def test_an_instance_is_imaged_restarted_and_terminated(runbooks, fleet):
    instance, ec2 = fleet.launch(), fleet.lab.ec2
    document = runbooks.create(
        change_state("stopped"),
        step("image", "createImage", {"InstanceId": "{{ Id }}", "ImageName": "image-{{ automation:EXECUTION_ID }}"}),
        change_state("running"),
        shell("command", instance, "true"),
        change_state("terminated"),
        parameters={"Id": "String"},
        outputs=["image.ImageId"],
    )
    found = runbooks.start(document, Parameters={"Id": [instance.id]}).wait_for("Success")
    [image] = ec2.describe_images(ImageIds=found["Outputs"]["image.ImageId"])["Images"]
    ec2.deregister_image(ImageId=image["ImageId"], DeleteAssociatedSnapshots=True)
    assert (image["State"], instance.state) == ("available", "terminated")


def test_a_selector_that_reads_the_response_again_and_again_ends(runbooks):
    def describe(step_name, selector):
        return api(step_name, "ec2:DescribeInstanceTypes", outputs=[output("Found", selector, "StringList")])

    # The first filter holds at its first match. The second never does, so it would visit every combination.
    execution = runbooks.run(
        describe("matches", "$.InstanceTypes[0:4].*[?$.*.*.*[?$.*.*.*]]"),
        describe("exhausts", "$.InstanceTypes[*].*[?$.*.*.*[?$.*.*.*.none]]"),
    )
    assert "Step exhausts: The selector is too complex" in execution.wait_for("Failed")["FailureMessage"]
    assert execution.statuses() == [("matches", "Success"), ("exhausts", "Failed")]
