"""Run Command and managed nodes, on real instances."""

import collections
import json
import uuid

import pytest
from buckets import temporary_bucket
from calls import outcome
from ec2_lab import poll
from identities import allow, name, settles
from logs_lab import log_group, messages
from ssm_runbooks import Runbooks
from ssm_runbooks import step as runbook_step
from subscribers import Subscriber, subscribe
from windows_lab import Window

pytestmark = pytest.mark.uses("cloudtrail", "ec2", "logs", "s3", "sns")

SHELL = "AWS-RunShellScript"
GROUP = name("group")
BY_GROUP = [{"Key": "tag:Group", "Values": [GROUP]}]
TRUE = {"DocumentName": SHELL, "Parameters": {"commands": ["true"]}}
UNKNOWN_INSTANCE = "i-0123456789abcdef0"


@pytest.fixture(scope="module")
def instances(fleet):
    """Three instances of the group, by id. Only the first has the tag Team."""
    launched = sorted(fleet.launch_many(3, {"Group": GROUP}), key=lambda instance: instance.id)
    fleet.lab.ec2.create_tags(Resources=[launched[0].id], Tags=[{"Key": "Team", "Value": "shop"}])
    return launched


@pytest.fixture(scope="module")
def instance(instances):
    return instances[0]


def send(ssm, script, targets=BY_GROUP, **members):
    return ssm.send_command(DocumentName=SHELL, Parameters={"commands": [script]}, Targets=targets, **members)["Command"][
        "CommandId"
    ]


def invocations(ssm, command_id, **members):
    pages = ssm.get_paginator("list_command_invocations").paginate(CommandId=command_id, **members)
    return [invocation for page in pages for invocation in page["CommandInvocations"]]


def details(ssm, command_id):
    return [invocation["StatusDetails"] for invocation in invocations(ssm, command_id)]


@pytest.mark.smoke("ssm")
def test_a_command_returns_its_output_and_exit_code(fleet, ssm, instance):
    command_id = fleet.send(instance, "echo $AWS_SSM_INSTANCE_ID; echo wrong >&2; exit 3", Comment="first")
    command = fleet.wait_for_command(command_id)
    expected = {"Status": "Failed", "TargetCount": 1, "CompletedCount": 1, "ErrorCount": 1, "Comment": "first"}
    assert command.items() >= {**expected, "MaxConcurrency": "50", "MaxErrors": "0"}.items()
    assert (command["ExpiresAfter"] - command["RequestedDateTime"]).total_seconds() == 7200
    invocation = ssm.get_command_invocation(CommandId=command_id, InstanceId=instance.id)
    expected = {"StandardOutputContent": f"{instance.id}\n", "ResponseCode": 3, "PluginName": "aws:runShellScript"}
    assert invocation.items() >= expected.items() and invocation["StandardErrorContent"].startswith("wrong\n")
    assert invocation["ExecutionStartDateTime"] <= invocation["ExecutionEndDateTime"]
    [plugin] = invocations(ssm, command_id, Details=True)[0]["CommandPlugins"]
    assert plugin["Output"].startswith(f"{instance.id}\n\n----------ERROR-------\nwrong")
    assert invocations(ssm, command_id)[0]["CommandPlugins"] == []


def test_each_step_of_a_document_has_its_own_result(fleet, ssm, instance):
    document = name("steps")
    scripts = {"first": "echo one", "second": "exit 7", "third": "echo three"}
    steps = [
        {"name": step, "action": "aws:runShellScript", "inputs": {"runCommand": [script]}} for step, script in scripts.items()
    ]
    created = ssm.create_document(Name=document, Content=json.dumps({"schemaVersion": "2.2", "mainSteps": steps}))
    fleet.lab.defer(ssm.delete_document, Name=document)
    request = {"DocumentName": document, "InstanceIds": [instance.id], "DocumentHashType": "Sha256"}
    assert outcome(ssm.send_command, **request, DocumentHash="0" * 64) == "InvalidDocument"
    command_id = ssm.send_command(**request, DocumentHash=created["DocumentDescription"]["Hash"])["Command"]["CommandId"]
    assert fleet.wait_for_command(command_id)["Status"] == "Failed"
    names = {"CommandId": command_id, "InstanceId": instance.id}
    results = [ssm.get_command_invocation(**names, PluginName=step) for step in scripts]
    assert [(one["Status"], one["ResponseCode"], one["StandardOutputContent"]) for one in results] == [
        ("Success", 0, "one\n"),
        ("Failed", 7, ""),
        ("Success", 0, "three\n"),
    ]
    assert ssm.get_command_invocation(**names)["ResponseCode"] == 7
    assert outcome(ssm.get_command_invocation, **names, PluginName="fourth") == "InvalidPluginName"


@pytest.mark.parametrize(
    ("members", "code"),
    [
        ({"InstanceIds": [UNKNOWN_INSTANCE]}, "InvalidInstanceId"),
        ({"InstanceIds": [UNKNOWN_INSTANCE] * 2}, "DuplicateInstanceId"),
        ({"InstanceIds": []}, "ValidationException"),
        ({"Targets": BY_GROUP}, "ValidationException"),
        ({"InstanceIds": [], "Targets": [{"Key": "resource-groups:Name", "Values": ["a"]}]}, "ValidationException"),
        ({"DocumentName": "missing"}, "InvalidDocument"),
        ({"DocumentVersion": "9"}, "InvalidDocumentVersion"),
        ({"Parameters": {}}, "InvalidParameters"),
        ({"Parameters": {"commands": ["#" * 110_000]}}, "MaxDocumentSizeExceeded"),
        ({"MaxConcurrency": "0"}, "ValidationException"),
        ({"MaxErrors": "101%"}, "ValidationException"),
        ({"AlarmConfiguration": {"Alarms": [{"Name": "a"}]}}, "ValidationException"),
        ({"NotificationConfig": {"NotificationArn": "topic"}}, "InvalidNotificationConfig"),
        ({"NotificationConfig": {"NotificationArn": "arn:aws:sns:us-east-1:111122223333:a"}}, "InvalidRole"),
    ],
)
def test_a_wrong_request_is_refused(ssm, instance, members, code):
    assert outcome(ssm.send_command, **{**TRUE, "InstanceIds": [instance.id], **members}) == code


def test_unknown_commands_and_tokens_have_their_errors(ssm, instance):
    unknown = str(uuid.uuid4())
    assert outcome(ssm.get_command_invocation, CommandId=unknown, InstanceId=instance.id) == "InvocationDoesNotExist"
    assert outcome(ssm.cancel_command, CommandId=unknown) == "InvalidCommandId"
    assert outcome(ssm.list_commands, CommandId="/" * 36) == "InvalidCommandId"
    assert outcome(ssm.list_commands, NextToken="AAAA") == "InvalidNextToken"
    assert ssm.list_commands(CommandId=unknown)["Commands"] == []


def test_tags_select_the_nodes(fleet, ssm, instances):
    everywhere = send(ssm, "true")
    assert fleet.wait_for_command(everywhere)["Status"] == "Success"
    paged = invocations(ssm, everywhere, PaginationConfig={"PageSize": 2})
    assert [invocation["InstanceId"] for invocation in paged] == [instance.id for instance in instances]
    in_team = send(ssm, "true", [*BY_GROUP, {"Key": "tag-key", "Values": ["Team"]}])
    assert [invocation["InstanceId"] for invocation in invocations(ssm, in_team)] == [instances[0].id]
    nowhere = fleet.wait_for_command(send(ssm, "true", [{"Key": "tag:Group", "Values": [name("none")]}]))
    assert (nowhere["Status"], nowhere["StatusDetails"]) == ("Success", "NoInstancesInTag")


def test_commands_are_listed_newest_first_and_filtered(fleet, ssm, instances):
    commands = [fleet.wait_for_command(fleet.send(instances[2], f"exit {code}")) for code in (0, 1, 0)]
    first, failed, last = (command["CommandId"] for command in commands)

    def listed(**filters):
        filters = {"InvokedAfter": commands[0]["RequestedDateTime"].isoformat(), **filters}
        request = {"InstanceId": instances[2].id, "Filters": [{"key": key, "value": value} for key, value in filters.items()]}
        pages = ssm.get_paginator("list_commands").paginate(**request, PaginationConfig={"PageSize": 1})
        return [command["CommandId"] for page in pages for command in page["Commands"]]

    assert listed(DocumentName=SHELL) == [last, failed, first]
    assert listed(Status="Failed") == [failed]
    assert listed(InvokedBefore=commands[1]["RequestedDateTime"].isoformat()) == [first]
    assert listed(ExecutionStage="Executing") == []


def test_nodes_are_described_and_filtered(ssm, instances):
    nodes = ssm.describe_instance_information(Filters=BY_GROUP)["InstanceInformationList"]
    assert [node["InstanceId"] for node in nodes] == [instance.id for instance in instances]
    expected = {"PingStatus": "Online", "PlatformType": "Linux", "ResourceType": "EC2Instance", "IsLatestVersion": True}
    assert nodes[0].items() >= {**expected, "IPAddress": instances[0].private_address}.items()
    legacy = [{"key": "InstanceIds", "valueSet": [instances[0].id]}, {"key": "PingStatus", "valueSet": ["ConnectionLost"]}]
    assert ssm.describe_instance_information(InstanceInformationFilterList=legacy)["InstanceInformationList"] == []
    assert outcome(ssm.describe_instance_information, Filters=[{"Key": "Colour", "Values": ["a"]}]) == "InvalidFilterKey"
    wrong_value = [{"Key": "PingStatus", "Values": ["Asleep"]}]
    assert outcome(ssm.describe_instance_information, Filters=wrong_value) == "InvalidInstanceInformationFilterValue"


def test_hosts_are_managed_nodes_with_tags(ssm):
    def control_nodes(*filters):
        filters = [{"Key": "tag:breakwater:kind", "Values": ["control"]}, *filters]
        return sorted(node["Name"] for node in ssm.describe_instance_information(Filters=filters)["InstanceInformationList"])

    online = {"Key": "PingStatus", "Values": ["Online"]}
    poll("the hosts' agents", lambda: control_nodes(online) == [f"control-node-{zone}1" for zone in "abc"])
    assert control_nodes({"Key": "tag:breakwater:zone", "Values": ["us-east-1b"]}) == ["control-node-b1"]
    assert control_nodes({"Key": "tag:Name", "Values": ["control-node-c1"]}) == ["control-node-c1"]


def test_a_caller_commands_only_the_nodes_that_a_policy_allows(fleet, ssm, instances, new_user):
    in_team = {"StringEquals": {"ssm:resourceTag/Team": "shop"}}
    user = new_user(
        allow("ssm:SendCommand", f"arn:aws:ssm:*::document/{SHELL}"),
        allow("ssm:SendCommand", "arn:aws:ec2:*:*:instance/*", Condition=in_team),
    ).client("ssm")
    ids = [instance.id for instance in instances]
    settles(user.send_command, "OK", **TRUE, InstanceIds=ids[:1])
    for members in (
        {"InstanceIds": ids[:2]},
        {"InstanceIds": [UNKNOWN_INSTANCE]},
        {"DocumentName": "AWS-RunPatchBaseline", "Parameters": {"Operation": ["Scan"]}},
        {"ServiceRoleArn": fleet.create_role("ssm.amazonaws.com")},
        {"OutputS3BucketName": "logs"},
    ):
        assert outcome(user.send_command, **{**TRUE, "InstanceIds": ids[:1], **members}) == "AccessDeniedException", members
    command_id = send(user, "touch /run/commanded")
    assert fleet.wait_for_command(command_id)["Status"] == "Success"
    assert details(ssm, command_id) == ["Success", "AccessDenied", "AccessDenied"]
    assert [fleet.run(instance, "test -e /run/commanded")["ResponseCode"] for instance in instances] == [0, 1, 1]


def test_parameters_stay_out_of_audit_events(fleet, session, instance):
    secret = name("secret")
    command_id = fleet.send(instance, f": {secret}")
    lookup = {"LookupAttributes": [{"AttributeKey": "EventName", "AttributeValue": "SendCommand"}]}
    cloudtrail = session.client("cloudtrail")

    def find():
        events = [event["CloudTrailEvent"] for event in cloudtrail.lookup_events(**lookup)["Events"]]
        return next((event for event in events if command_id in event), None)

    event = poll("the audit event", find)
    assert secret not in event and instance.id in event


def test_output_goes_to_s3_if_the_role_of_the_instance_allows_it(fleet, session, instance):
    s3 = session.client("s3")
    with temporary_bucket(s3) as bucket:
        members = {"OutputS3BucketName": bucket, "OutputS3KeyPrefix": "runs"}
        assert fleet.run(instance, "echo lost", **members)["Status"] == "Success"
        assert s3.list_objects_v2(Bucket=bucket)["KeyCount"] == 0
        fleet.grant(fleet.role, allow("s3:PutObject", f"arn:aws:s3:::{bucket}/runs/*"))
        invocation = fleet.run(instance, "seq 20000; echo warning >&2", **members)
        folder = f"runs/{invocation['CommandId']}/{instance.id}/awsrunShellScript/0.awsrunShellScript"
        assert invocation["StandardOutputUrl"].endswith(f"/{bucket}/{folder}/stdout")
        assert len(invocation["StandardOutputContent"]) == 24_000
        stdout, stderr = (
            s3.get_object(Bucket=bucket, Key=f"{folder}/{stream}")["Body"].read() for stream in ("stdout", "stderr")
        )
        assert stdout.split() == [str(number).encode() for number in range(1, 20_001)] and stderr == b"warning\n"


def test_output_goes_to_a_log_group_if_the_role_of_the_instance_allows_it(fleet, session, instance):
    logs, group = session.client("logs"), f"/aws/ssm/{SHELL}"
    enabled = {"CloudWatchOutputEnabled": True}
    assert fleet.run(instance, "echo lost", CloudWatchOutputConfig=enabled)["Status"] == "Success"
    assert logs.describe_log_groups(logGroupNamePrefix=group)["logGroups"] == []
    fleet.grant(fleet.role, allow(["logs:CreateLog*", "logs:PutLogEvents"], f"arn:aws:logs:*:*:log-group:{group}:*"))
    fleet.lab.defer(logs.delete_log_group, logGroupName=group)
    invocation = fleet.run(instance, r"seq 50000; printf 'bad \377' >&2", CloudWatchOutputConfig=enabled)
    assert invocation["CloudWatchOutputConfig"] == enabled | {"CloudWatchLogGroupName": ""}
    prefix = f"{invocation['CommandId']}/{instance.id}/aws-runShellScript"
    stdout, stderr = (
        messages(logs.get_log_events(logGroupName=group, logStreamName=f"{prefix}/{stream}")["events"])
        for stream in ("stdout", "stderr")
    )
    assert "\n".join(stdout).split("\n") == [str(number) for number in range(1, 50_001)] and stderr == ["bad \ufffd"]


def test_runbooks_and_windows_send_output_to_a_log_group(fleet, session, ssm, instance):
    runbooks = Runbooks(ssm)
    fleet.lab.defer(runbooks.close)
    with log_group(session.client("logs")) as group, Window(ssm) as window:
        fleet.grant(fleet.role, allow(["logs:CreateLogStream", "logs:PutLogEvents"], f"{group.arn}:*"))
        logs = {"CloudWatchOutputConfig": {"CloudWatchOutputEnabled": True, "CloudWatchLogGroupName": group.name}}
        inputs = {"DocumentName": SHELL, "InstanceIds": [instance.id], "Parameters": {"commands": ["echo runbook"]}}
        runbooks.run(runbook_step("echo", "runCommand", inputs | logs)).wait_for("Success")
        task = window.command("echo window", **window.add_target("InstanceIds", instance.id))
        task["TaskInvocationParameters"]["RunCommand"] |= logs
        ssm.register_task_with_maintenance_window(**task)
        assert window.wait(window.open()) == "SUCCESS"
        assert messages(group.filter()) == ["runbook", "window"]


def test_a_topic_is_notified_of_commands_and_invocations(fleet, session, instances):
    sns, subscriber = session.client("sns"), Subscriber()
    topic = sns.create_topic(Name=name("commands"))["TopicArn"]
    fleet.lab.defer(sns.delete_topic, TopicArn=topic)
    fleet.lab.defer(subscriber.server.shutdown)
    subscribe(sns, topic, subscriber, "/")
    role = fleet.create_role("ssm.amazonaws.com", allow("sns:Publish", topic))

    def notifications(count, script, **config):
        command_id = send(fleet.ssm, script, ServiceRoleArn=role, NotificationConfig={"NotificationArn": topic, **config})

        def received():
            messages = [json.loads(text) for text in subscriber.texts("/") if command_id in text]
            return messages if len(messages) >= count else None

        return poll("the notifications", received)

    messages = notifications(2, "true", NotificationEvents=["All"], NotificationType="Command")
    assert sorted(message["status"] for message in messages) == ["InProgress", "Success"]
    assert messages[0].keys() >= {"documentName", "instanceIds", "requestedDateTime", "expiresAfter", "eventTime"}
    script = f"test $AWS_SSM_INSTANCE_ID != {instances[1].id}"
    [message] = notifications(1, script, NotificationEvents=["Failed"], NotificationType="Invocation")
    assert (message["instanceId"], message["status"]) == (instances[1].id, "Failed")
    untrusting = {"ServiceRoleArn": fleet.create_role("ec2.amazonaws.com"), "NotificationConfig": {"NotificationArn": topic}}
    assert outcome(fleet.ssm.send_command, **TRUE, Targets=BY_GROUP, **untrusting) == "InvalidRole"


def test_cancelling_ends_what_runs_and_what_waits(fleet, ssm, instances):
    command_id = send(ssm, "sleep 600", MaxConcurrency="2")
    poll("two invocations to run", lambda: details(ssm, command_id) == ["InProgress", "InProgress", "Pending"])
    ssm.cancel_command(CommandId=command_id, InstanceIds=[instances[0].id])
    poll("the third to run", lambda: details(ssm, command_id) == ["Cancelled", "InProgress", "InProgress"])
    ssm.cancel_command(CommandId=command_id)
    assert fleet.wait_for_command(command_id)["Status"] == "Cancelled"
    assert details(ssm, command_id) == ["Cancelled"] * 3
    ssm.cancel_command(CommandId=command_id)


@pytest.mark.usefixtures("instances")
@pytest.mark.parametrize(
    ("max_errors", "status", "expected"),
    [
        ("0", "Failed", ["Failed", "Terminated", "Terminated"]),
        ("1", "Failed", ["Failed", "Failed", "Terminated"]),
        ("100%", "Incomplete", ["Failed", "Failed", "Failed"]),
    ],
)
def test_max_errors_stops_a_command(fleet, ssm, max_errors, status, expected):
    command_id = send(ssm, "false", MaxConcurrency="1", MaxErrors=max_errors)
    assert (fleet.wait_for_command(command_id)["StatusDetails"], details(ssm, command_id)) == (status, expected)


def test_an_instance_is_managed_once_it_has_a_role_and_until_it_stops(fleet, ssm):
    [instance] = fleet.lab.run_instances(1)
    request = {**TRUE, "InstanceIds": [instance.wait_for_state("running").id]}
    assert (fleet.ping_status(instance.id), outcome(ssm.send_command, **request)) == (None, "InvalidInstanceId")
    fleet.lab.ec2.associate_iam_instance_profile(InstanceId=instance.id, IamInstanceProfile={"Name": fleet.profile})
    assert fleet.output(fleet.wait_until_online(instance), "id -un") == "root"
    instance.stop(Force=True)
    assert (fleet.ping_status(instance.id), outcome(ssm.send_command, **request)) == (None, "InvalidInstanceId")
    command_id = send(ssm, "true", [{"Key": "InstanceIds", "Values": [instance.id]}])
    assert details(ssm, command_id) == ["Undeliverable"]


@pytest.mark.long
def test_thirty_instances_run_ten_at_a_time_and_stop_at_the_second_error(fleet, ssm):
    group = name("thirty")
    targets = [{"Key": "tag:Group", "Values": [group]}]
    ids = sorted(instance.id for instance in fleet.launch_many(30, {"Group": group}, InstanceType="t3.nano"))
    limits = {"MaxConcurrency": "10", "MaxErrors": "1"}

    # One error is within the limit, so every instance runs the command. All instances have this machine's clock.
    command_id = send(ssm, f"date +%s.%N; sleep 3; date +%s.%N; test $AWS_SSM_INSTANCE_ID != {ids[0]}", targets, **limits)
    command = fleet.wait_for_command(command_id)
    assert (command["StatusDetails"], command["CompletedCount"], command["ErrorCount"]) == ("Incomplete", 30, 1)
    outputs = [invocation["CommandPlugins"][0]["Output"] for invocation in invocations(ssm, command_id, Details=True)]
    periods = [[float(time) for time in output.split()[:2]] for output in outputs]
    assert max(sum(start <= at < end for start, end in periods) for at, _ in periods) == 10

    # Two instances fail, and the others wait for a file. The first error lets an eleventh start, but the second doesn't.
    wait = "until [ -e /run/go ]; do sleep 0.2; done"
    command_id = send(
        ssm,
        f"touch /run/started; test $AWS_SSM_INSTANCE_ID != {ids[0]} || exit 1; {wait}; exit $(cat /run/go)",
        targets,
        **limits,
    )

    def release(instance_ids, code):
        fleet.wait_for_command(
            send(ssm, f"echo {code} >/run/code; mv /run/code /run/go", [{"Key": "InstanceIds", "Values": instance_ids}])
        )

    poll("ten to run", lambda: details(ssm, command_id) == ["Failed"] + ["InProgress"] * 10 + ["Pending"] * 19)
    release([ids[1]], 1)
    poll("the second error", lambda: details(ssm, command_id) == ["Failed"] * 2 + ["InProgress"] * 9 + ["Terminated"] * 19)
    release(ids[2:], 0)
    command = fleet.wait_for_command(command_id)
    assert (command["Status"], command["CompletedCount"], command["ErrorCount"]) == ("Failed", 30, 2)
    assert collections.Counter(details(ssm, command_id)) == {"Failed": 2, "Success": 9, "Terminated": 19}
    check = send(ssm, "test -e /run/started", targets)
    fleet.wait_for_command(check)
    assert details(ssm, check) == ["Success"] * 11 + ["Failed"] * 19
