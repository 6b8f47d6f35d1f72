"""A maintenance window that a test opens when it is ready."""

import datetime
from typing import Any

from ec2_lab import poll
from identities import name
from own_region import retried

ENDED = ("SUCCESS", "FAILED", "TIMED_OUT", "CANCELLED")
SETTINGS = {"Schedule": "at(2100-01-01T00:00:00)", "Duration": 2, "Cutoff": 1, "AllowUnassociatedTargets": False}


class Window:
    def __init__(self, ssm: Any, **members: Any) -> None:
        self.ssm = ssm
        self.id = ssm.create_maintenance_window(**{"Name": name("window"), **SETTINGS, **members})["WindowId"]

    def __enter__(self) -> "Window":
        return self

    def __exit__(self, *_: object) -> None:
        retried(lambda: self.ssm.delete_maintenance_window(WindowId=self.id))

    def add_target(self, key: str, *values: str, **members: Any) -> dict[str, Any]:
        """Returns the members with which a task uses the target."""
        target = {"ResourceType": "INSTANCE", "Targets": [{"Key": key, "Values": list(values)}], **members}
        target_id = self.ssm.register_target_with_maintenance_window(WindowId=self.id, **target)["WindowTargetId"]
        return {"Targets": [{"Key": "WindowTargetIds", "Values": [target_id]}], "MaxConcurrency": "5", "MaxErrors": "0"}

    def command(self, script: str, **members: Any) -> dict[str, Any]:
        """Returns the request that registers a script as a task."""
        parameters = {"RunCommand": {"Parameters": {"commands": [script]}}}
        task = {"TaskType": "RUN_COMMAND", "TaskArn": "AWS-RunShellScript", "TaskInvocationParameters": parameters}
        return {"WindowId": self.id, **task, **members}

    def add_command(self, script: str, **members: Any) -> str:
        return self.ssm.register_task_with_maintenance_window(**self.command(script, **members))["WindowTaskId"]

    def executions(self) -> list[dict[str, Any]]:
        return retried(lambda: self.ssm.describe_maintenance_window_executions(WindowId=self.id))["WindowExecutions"]

    def open(self) -> str:
        """Schedules one occurrence, and returns its execution's id. If that time has passed on arrival, it tries a later one."""
        earlier = len(self.executions())

        def schedule() -> bool:
            soon = datetime.datetime.now(datetime.UTC) + datetime.timedelta(seconds=2)
            self.ssm.update_maintenance_window(WindowId=self.id, Schedule=f"at({soon:%Y-%m-%dT%H:%M:%S})")
            return "NextExecutionTime" in self.ssm.get_maintenance_window(WindowId=self.id) or len(self.executions()) > earlier

        poll("an occurrence", schedule)
        poll("the window to open", lambda: len(self.executions()) > earlier)
        return self.executions()[0]["WindowExecutionId"]

    def wait(self, execution_id: str) -> str:
        """Returns the execution's final status."""

        def final_status() -> str | None:
            status = retried(lambda: self.ssm.get_maintenance_window_execution(WindowExecutionId=execution_id))["Status"]
            return status if status in ENDED else None

        return poll("the end of the execution", final_status)

    def tasks(self, execution_id: str) -> list[dict[str, Any]]:
        return self.ssm.describe_maintenance_window_execution_tasks(WindowExecutionId=execution_id)[
            "WindowExecutionTaskIdentities"
        ]

    def invocations(self, task: dict[str, Any]) -> list[dict[str, Any]]:
        ids = {"WindowExecutionId": task["WindowExecutionId"], "TaskId": task["TaskExecutionId"]}
        return self.ssm.describe_maintenance_window_execution_task_invocations(**ids)["WindowExecutionTaskInvocationIdentities"]
