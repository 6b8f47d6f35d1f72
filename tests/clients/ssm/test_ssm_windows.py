"""Maintenance windows, on real instances."""

import json

import pytest
from calls import outcome
from ec2_lab import poll
from identities import allow, name, settles
from windows_lab import SETTINGS, Window

pytestmark = pytest.mark.uses("ec2")

GROUP = name("group")
INVALID = "ValidationException"
TAGGING_RUNBOOK = {
    "schemaVersion": "0.3",
    "parameters": {"InstanceId": {"type": "String"}, "Window": {"type": "String"}},
    "mainSteps": [
        {
            "name": "tag",
            "action": "aws:createTags",
            "inputs": {"ResourceIds": ["{{ InstanceId }}"], "Tags": [{"Key": "Window", "Value": "{{ Window }}"}]},
        }
    ],
}


@pytest.fixture(scope="module")
def instances(fleet):
    return fleet.launch_many(2, {"Group": GROUP})


@pytest.fixture
def window(ssm):
    with Window(ssm) as window:
        yield window


def test_a_window_is_described_updated_and_deleted(ssm):
    timing = {"Schedule": "cron(30 23 ? * TUE#3 *)", "ScheduleTimezone": "Europe/Berlin", "ScheduleOffset": 2}
    settings = {**SETTINGS, **timing, "Name": name("window"), "Description": "monthly", "StartDate": "2100-03-01T00:00:00Z"}
    request = {**settings, "ClientToken": name("token"), "Tags": [{"Key": "Team", "Value": "shop"}]}
    with Window(ssm, **request) as window:
        assert ssm.create_maintenance_window(**request)["WindowId"] == window.id
        assert outcome(ssm.create_maintenance_window, **{**request, "Duration": 3}) == "IdempotentParameterMismatch"
        expected = {**settings, "Enabled": True, "NextExecutionTime": "2100-03-18T23:30:00+01:00"}
        assert ssm.get_maintenance_window(WindowId=window.id).items() >= expected.items()
        assert ssm.list_tags_for_resource(ResourceType="MaintenanceWindow", ResourceId=window.id)["TagList"] == request["Tags"]
        schedule = ssm.describe_maintenance_window_schedule(WindowId=window.id, MaxResults=2)["ScheduledWindowExecutions"]
        assert [one["ExecutionTime"] for one in schedule] == ["2100-03-18T23:30:00+01:00", "2100-04-22T23:30:00+02:00"]

        ssm.update_maintenance_window(WindowId=window.id, Name=settings["Name"], Enabled=False, Replace=True, **SETTINGS)
        filters = [{"Key": "Name", "Values": [settings["Name"]]}, {"Key": "Enabled", "Values": ["False"]}]
        [listed] = ssm.describe_maintenance_windows(Filters=filters)["WindowIdentities"]
        assert listed.keys() == {"WindowId", "Name", "Enabled", "Duration", "Cutoff", "Schedule"}
    assert outcome(ssm.get_maintenance_window, WindowId=window.id) == "DoesNotExistException"


@pytest.mark.parametrize(
    "wrong",
    [
        {"Schedule": "cron(0 25 * * ? *)"},
        {"Schedule": "every night"},
        {"ScheduleTimezone": "Mars/Olympus"},
        {"ScheduleOffset": 1},
        {"Cutoff": 2},
        {"StartDate": "soon"},
        {"StartDate": "2100-01-02T00:00:00Z", "EndDate": "2100-01-01T00:00:00Z"},
    ],
)
def test_a_wrong_window_is_refused(ssm, wrong):
    assert outcome(ssm.create_maintenance_window, Name="wrong", **{**SETTINGS, **wrong}) == INVALID


def test_targets_and_tasks_are_registered_updated_and_deregistered(ssm, window):
    on_target = window.add_target("tag:Role", "db", Name="databases", OwnerInformation="shop")
    target = {"WindowId": window.id, "WindowTargetId": on_target["Targets"][0]["Values"][0]}
    request = window.command("uptime", **on_target, Priority=3, Name="uptime", CutoffBehavior="CANCEL_TASK")
    task = {"WindowId": window.id, "WindowTaskId": ssm.register_task_with_maintenance_window(**request)["WindowTaskId"]}
    assert ssm.get_maintenance_window_task(**task).items() >= request.items()
    assert (
        ssm.update_maintenance_window_task(**task, Priority=1).items() >= {"Priority": 1, "Name": "uptime", **on_target}.items()
    )
    assert "Name" not in ssm.update_maintenance_window_task(**task, TaskArn="Other", Replace=True, **on_target)
    [listed] = ssm.describe_maintenance_window_tasks(WindowId=window.id, Filters=[{"Key": "TaskArn", "Values": ["Other"]}])[
        "Tasks"
    ]
    assert listed.items() >= {**task, "Type": "RUN_COMMAND"}.items()
    ssm.update_maintenance_window_target(**target, Targets=[{"Key": "tag-key", "Values": ["Role"]}])
    [listed] = ssm.describe_maintenance_window_targets(WindowId=window.id)["Targets"]
    assert (listed["Targets"][0]["Key"], listed["Name"], listed["OwnerInformation"]) == ("tag-key", "databases", "shop")

    for wrong, code in [
        ({"TaskType": "STEP_FUNCTIONS"}, "FeatureNotAvailableException"),
        ({"TaskType": "AUTOMATION"}, INVALID),
        ({"Targets": []}, INVALID),
        ({"Targets": [{"Key": "InstanceIds", "Values": ["i-0123456789abcdef0"]}]}, INVALID),
        ({"Targets": [{"Key": "WindowTargetIds", "Values": ["unknown"]}]}, "DoesNotExistException"),
    ]:
        assert outcome(ssm.register_task_with_maintenance_window, **{**request, **wrong}) == code, wrong
    assert outcome(ssm.deregister_target_from_maintenance_window, **target, Safe=True) == "TargetInUseException"
    ssm.deregister_task_from_maintenance_window(**task)
    ssm.deregister_target_from_maintenance_window(**target, Safe=True)
    assert outcome(ssm.get_maintenance_window_task, **task) == "DoesNotExistException"


def test_a_window_runs_commands_and_runbooks_by_priority(fleet, ssm, window, instances):
    runbook = name("runbook")
    ssm.create_document(Name=runbook, DocumentType="Automation", Content=json.dumps(TAGGING_RUNBOOK))
    fleet.lab.defer(ssm.delete_document, Name=runbook)
    role = fleet.create_role("ssm.amazonaws.com", allow(["ssm:StartAutomationExecution", "ec2:CreateTags"], "*"))
    on_group = window.add_target("tag:Group", GROUP, OwnerInformation="shop")
    window.add_command("cat /run/first", Priority=2, **on_group)
    window.add_command("echo {{TARGET_ID}} {{WINDOW_EXECUTION_ID}} >>/run/first", Priority=1, **on_group)
    parameters = {"Automation": {"Parameters": {"InstanceId": ["{{RESOURCE_ID}}"], "Window": ["{{WINDOW_ID}}"]}}}
    ssm.register_task_with_maintenance_window(
        WindowId=window.id,
        TaskType="AUTOMATION",
        TaskArn=runbook,
        ServiceRoleArn=role,
        TaskInvocationParameters=parameters,
        **on_group,
    )
    execution_id = window.open()
    assert window.wait(execution_id) == "SUCCESS", window.tasks(execution_id)

    tagging, first, second = window.tasks(execution_id)
    assert [len(window.invocations(task)) for task in (tagging, first, second)] == [2, 2, 1]
    [invocation] = window.invocations(second)
    for instance in instances:
        output = ssm.get_command_invocation(CommandId=invocation["ExecutionId"], InstanceId=instance.id)["StandardOutputContent"]
        assert output == f"{instance.id} {execution_id}\n"
    tagged = fleet.lab.ec2.describe_tags(Filters=[{"Name": "value", "Values": [window.id]}])["Tags"]
    assert {tag["ResourceId"] for tag in tagged} == {instance.id for instance in instances}
    ids = {"WindowExecutionId": execution_id, "TaskId": second["TaskExecutionId"]}
    described = ssm.get_maintenance_window_execution_task_invocation(**ids, InvocationId=invocation["InvocationId"])
    assert described.items() >= {**invocation, "OwnerInformation": "shop"}.items()
    described = ssm.get_maintenance_window_execution_task(**{**ids, "TaskId": tagging["TaskExecutionId"]})
    assert described.items() >= {"ServiceRole": role, "Type": "AUTOMATION", "Status": "SUCCESS"}.items()


def test_a_task_has_only_the_permissions_of_who_registered_it(fleet, window, instances, new_user):
    user = new_user(allow("ssm:RegisterTaskWithMaintenanceWindow", "*")).client("ssm")
    request = window.command("true", **window.add_target("tag:Group", GROUP))
    settles(user.register_task_with_maintenance_window, "OK", **request, ClientToken="once")
    role = fleet.create_role("ssm.amazonaws.com")
    assert outcome(user.register_task_with_maintenance_window, **request, ServiceRoleArn=role) == "AccessDeniedException"
    execution_id = window.open()
    assert window.wait(execution_id) == "FAILED"
    assert "ssm:SendCommand" in window.tasks(execution_id)[0]["StatusDetails"]


def test_cancelling_lets_the_running_task_finish(fleet, ssm, window, instances):
    on_first = window.add_target("InstanceIds", instances[0].id)
    window.add_command("until [ -e /run/go ]; do sleep 0.1; done", Priority=1, **on_first)
    window.add_command("true", Priority=2, **on_first)
    execution_id = window.open()
    poll("the first task", lambda: window.tasks(execution_id)[0]["Status"] == "IN_PROGRESS")
    ssm.cancel_maintenance_window_execution(WindowExecutionId=execution_id)
    assert window.executions()[0]["Status"] == "CANCELLING"
    fleet.output(instances[0], "touch /run/go")
    assert window.wait(execution_id) == "CANCELLED"
    assert [task["Status"] for task in window.tasks(execution_id)] == ["SUCCESS", "CANCELLED"]
