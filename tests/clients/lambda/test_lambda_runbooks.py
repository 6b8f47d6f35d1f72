"""Scripts and functions in runbooks and maintenance windows."""

import base64
import json
import textwrap

import pytest
from calls import outcome
from delivered_logs import delivered
from ec2_volumes import temporary_account
from events_lab import Capture, service_role
from identities import allow, name, settles
from lambda_lab import PYTHON, Functions
from ssm_runbooks import Runbooks, api, output, step
from stack_templates import Stack, resource
from windows_lab import Window

pytestmark = pytest.mark.uses("cloudformation", "eventbridge", "logs", "ssm")

DESTINATION = "/ssm/automation/customer-script-log-destination"
HANDLER = """
    import time

    def handler(event, context):
        print("called")
        time.sleep(event.get("sleep", 0))
        return {"id": event["id"]}
"""
PERMISSIONS = """
    import boto3
    print("checking", events)
    boto3.client("sqs").list_queues()
    try:
        boto3.client("sns").list_topics()
    except Exception as error:
        return {"refusal": str(error), "execution": context.get("automation:EXECUTION_ID")}
"""


@pytest.fixture(scope="module")
def own():
    with temporary_account() as session:
        yield session


@pytest.fixture(scope="module", autouse=True)
def function(own):
    """Creating it also installs the runtime of the scripts."""
    return Functions(own).create(HANDLER)


@pytest.fixture(scope="module")
def runbooks(own):
    return Runbooks(own.client("ssm"))


def script(step_name, body, payload=None, **properties):
    source = "def run(events, context):\n" + textwrap.indent(textwrap.dedent(body), "    ")
    return step(
        step_name, "executeScript", {"Runtime": PYTHON, "Handler": "run", "Script": source, "InputPayload": payload}, **properties
    )


def output_payload(execution, step_name):
    return json.loads(execution.steps()[step_name]["Outputs"]["OutputPayload"][0])


def test_a_script_has_the_permissions_of_its_role_and_its_output_is_logged(own, runbooks):
    ssm = runbooks.ssm
    assert outcome(ssm.update_service_setting, SettingId=DESTINATION, SettingValue="S3") == "ValidationException"
    assert outcome(ssm.get_service_setting, SettingId="/ssm/other") == "ServiceSettingNotFound"
    ssm.update_service_setting(
        SettingId=ssm.get_service_setting(SettingId=DESTINATION)["ServiceSetting"]["ARN"], SettingValue="CloudWatch"
    )
    role = service_role(own, "ssm", "sqs:ListQueues", "logs:*")
    check = script("check", PERMISSIONS, {"count": 2}, outputs=[output("Id", "$.Payload.execution")])
    execution = runbooks.run(check, assumeRole=role, outputs=["check.Id"])
    assert execution.wait_for("Success")["Outputs"] == {"check.Id": [execution.id]}
    result = output_payload(execution, "check")
    assert f"{role.split('/')[-1]}/Automation-{execution.id} is not authorized" in result["Payload"]["refusal"]
    assert result["ExecutionLog"] == "checking {'count': 2}\n"
    assert [one["message"] for one in delivered(own.client("logs"), "/aws/ssm/automation/executeScript")] == [
        "checking {'count': 2}"
    ]
    assert ssm.reset_service_setting(SettingId=DESTINATION)["ServiceSetting"]["Status"] == "Default"


@pytest.mark.long
def test_without_a_role_a_script_does_not_get_its_caller_s_credentials(new_user):
    user = new_user(allow(["ssm:*", "sqs:ListQueues"], "*"))
    runbooks = Runbooks(user.client("ssm"))
    settles(runbooks.ssm.describe_automation_executions, "OK")
    execution = runbooks.run(script("check", PERMISSIONS))
    runbooks.close()
    assert "when calling the ListQueues operation" in execution.wait_for("Failed")["FailureMessage"]


@pytest.mark.parametrize(
    ("body", "message"),
    [
        ("raise ValueError('broken')", "ValueError: broken"),
        pytest.param("import os; os._exit(3)", "exited with status 3", marks=pytest.mark.long),
        pytest.param("return 'x' * 7_000_000", "exceeds 102400 bytes", marks=pytest.mark.long),
        pytest.param("return {1, 2}", "not JSON serializable", marks=pytest.mark.long),
        pytest.param("return eval('[' * 126 + ']' * 126)", "nested too deeply", marks=pytest.mark.long),
    ],
)
def test_a_failed_script_keeps_its_output(runbooks, body, message):
    execution = runbooks.run(script("fail", f"print('before')\n{body}"))
    assert message in execution.wait_for("Failed")["FailureMessage"]
    assert output_payload(execution, "fail")["ExecutionLog"].startswith("before\n")


@pytest.mark.long
def test_scripts_and_functions_time_out(runbooks, function):
    slow = runbooks.run(script("slow", "import time; print('\\0' * 9_000_000, 'last'); time.sleep(600)", timeoutSeconds=10))
    inputs = {"FunctionName": function.name, "InputPayload": {"sleep": 30}}
    runbooks.run(step("slow", "invokeLambdaFunction", inputs, timeoutSeconds=2)).wait_for("TimedOut")
    slow.wait_for("TimedOut")
    assert output_payload(slow, "slow")["ExecutionLog"].endswith("last\n")


@pytest.mark.long
def test_a_stop_waits_for_the_script_whose_work_the_next_step_undoes(own, runbooks):
    body = """
        import boto3, time
        ssm = boto3.client("ssm")
        ssm.put_parameter(Name=events["name"], Value="on", Type="String")
        ssm.stop_automation_execution(AutomationExecutionId=context["automation:EXECUTION_ID"])
        time.sleep(1)
        return events["name"]
    """
    parameter = name("fault")
    inject = script("inject", body, {"name": parameter}, onCancel="step:undo")
    undo = api("undo", "ssm:DeleteParameter", {"Name": "{{ inject.Payload }}"})
    execution = runbooks.run(inject, undo, assumeRole=service_role(own, "ssm", "ssm:*"))
    execution.wait_for("Cancelled")
    assert execution.statuses() == [("inject", "Cancelled"), ("undo", "Success")]


def test_a_runbook_calls_functions_and_their_services(own, runbooks, function):
    invoke = {"FunctionName": function.name, "Qualifier": "{{ publish.Version }}", "InputPayload": {"id": 7}, "LogType": "Tail"}
    entry = {"Source": "runbook", "DetailType": "result", "Detail": "{{ call.Payload }}"}
    with Capture(own, {"source": ["runbook"]}) as capture:
        execution = runbooks.run(
            api("publish", "lambda:PublishVersion", {"FunctionName": function.name}, outputs=[output("Version", "$.Version")]),
            step("call", "invokeLambdaFunction", invoke),
            api("put", "events:put_events", {"Entries": [entry]}),
            api("list", "scheduler:ListSchedules"),
            step("fail", "invokeLambdaFunction", {"FunctionName": function.arn, "Payload": "{}"}),
        )
        assert "KeyError" in execution.wait_for("Failed")["FailureMessage"]
        assert capture.wait("result")["detail"] == {"id": 7}
    outputs = execution.steps()["call"]["Outputs"]
    assert outputs["StatusCode"] == ["200"]
    assert b"called" in base64.b64decode(outputs["LogResult"][0])
    denied = runbooks.run(
        step("call", "invokeLambdaFunction", {"FunctionName": function.name}), assumeRole=service_role(own, "ssm", "s3:*")
    )
    assert "AccessDeniedException" in denied.wait_for("Failed")["FailureMessage"]


def test_a_window_invokes_a_function_for_each_target_and_reports_its_progress(own, function):
    capture = Capture(own, {"detail-type": [{"prefix": "Maintenance Window"}]})
    window = Window(own.client("ssm"))
    ids = ["i-0123456789abcdef0", "i-0123456789abcdef1"]
    task = {"WindowId": window.id, "TaskType": "LAMBDA", "TaskArn": function.arn}
    payload = base64.b64encode(b'{"id": "{{RESOURCE_ID}}"}').decode()
    allowed = resource(
        "SSM::MaintenanceWindowTask",
        **task,
        **window.add_target("InstanceIds", *ids, OwnerInformation="shop"),
        Priority=1,
        ServiceRoleArn=service_role(own, "ssm", "lambda:InvokeFunction"),
        TaskInvocationParameters={"MaintenanceWindowLambdaParameters": {"Payload": payload}},
    )
    stack = Stack(own)
    assert stack.create({"Resources": {"Task": allowed}}) == "CREATE_COMPLETE", stack.reasons()
    window.ssm.register_task_with_maintenance_window(**task, Priority=2, ServiceRoleArn=service_role(own, "ssm", "s3:*"))

    execution = window.open()
    assert window.wait(execution) == "FAILED"
    first, second = window.tasks(execution)
    assert [json.loads(one["StatusDetails"])["id"] for one in window.invocations(first)] == ids
    assert second["StatusDetails"].startswith("AccessDeniedException")

    def event(kind, status):
        return capture.wait(f"Maintenance Window {kind} Notification", lambda detail: detail["status"] == status)["detail"]

    window.ssm.update_maintenance_window(WindowId=window.id, Enabled=False)
    assert event("State-change", "DISABLED") == {"window-id": window.id, "status": "DISABLED"}
    assert event("Target Registration", "REGISTERED").keys() == {"window-id", "window-target-id", "status"}
    assert event("Task Registration", "REGISTERED").keys() == {"window-id", "window-task-id", "status"}
    assert event("Execution State-change", "FAILED").keys() == {
        "window-id",
        "window-execution-id",
        "start-time",
        "end-time",
        "status",
    }
    assert event("Task Execution State-change", "SUCCESS")["task-execution-id"] == first["TaskExecutionId"]
    assert event("Task Target Invocation State-change", "SUCCESS")["owner-information"] == "shop"
