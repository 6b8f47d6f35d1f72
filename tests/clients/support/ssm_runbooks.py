"""Writes runbooks for tests of Automation, starts them, and waits for them."""

import json
from typing import Any

from calls import outcome
from ec2_lab import poll
from identities import name
from own_region import retried

FINAL_STATUSES = ("Success", "Failed", "TimedOut", "Cancelled")
Step = dict[str, Any]


def step(step_name: str, action: str, inputs: dict[str, Any] | None = None, **properties: Any) -> Step:
    return {"name": step_name, "action": f"aws:{action}", "inputs": inputs or {}, **properties}


def api(step_name: str, call: str, inputs: dict[str, Any] | None = None, **properties: Any) -> Step:
    """An aws:executeAwsApi step. `call` is as `ssm:PutParameter`."""
    service, operation = call.split(":")
    return step(step_name, "executeAwsApi", {"Service": service, "Api": operation, **(inputs or {})}, **properties)


def output(output_name: str, selector: str, output_type: str = "String") -> dict[str, str]:
    return {"Name": output_name, "Selector": selector, "Type": output_type}


class Execution:
    def __init__(self, ssm: Any, execution_id: str) -> None:
        self.ssm, self.id = ssm, execution_id

    def describe(self) -> dict[str, Any]:
        return retried(lambda: self.ssm.get_automation_execution(AutomationExecutionId=self.id))["AutomationExecution"]

    def wait_for(self, status: str) -> dict[str, Any]:
        """Fails if the execution ends with another status."""

        def settled() -> dict[str, Any] | None:
            found = self.describe()
            return found if found["AutomationExecutionStatus"] in (status, *FINAL_STATUSES) else None

        found = poll(f"the status {status} of {self.id}", settled)
        assert found["AutomationExecutionStatus"] == status, found.get("FailureMessage")
        return found

    def steps(self) -> dict[str, dict[str, Any]]:
        """The last run of each step, by name."""
        return {one["StepName"]: one for one in self.describe()["StepExecutions"]}

    def statuses(self) -> list[tuple[str, str]]:
        return [(one["StepName"], one["StepStatus"]) for one in self.describe()["StepExecutions"]]

    def signal(self, signal_type: str, ssm: Any = None, **payload: str) -> str:
        """Returns OK, or the error's code."""
        members = {"Payload": {key: [value] for key, value in payload.items()}} if payload else {}
        return outcome((ssm or self.ssm).send_automation_signal, AutomationExecutionId=self.id, SignalType=signal_type, **members)

    def stop(self, **members: str) -> str:
        return outcome(self.ssm.stop_automation_execution, AutomationExecutionId=self.id, **members)


class Runbooks:
    """Creates runbooks, and deletes them when it is closed."""

    def __init__(self, ssm: Any) -> None:
        self.ssm = ssm
        self.names: list[str] = []

    def create(self, *steps: Step, parameters: dict[str, str] | None = None, **members: Any) -> str:
        """`parameters` has the type of each. `members` are further members of the document."""
        declared = {parameter: {"type": kind} for parameter, kind in (parameters or {}).items()}
        content = json.dumps({"schemaVersion": "0.3", "parameters": declared, "mainSteps": steps, **members})
        self.names.append(name("runbook"))
        self.ssm.create_document(Name=self.names[-1], DocumentType="Automation", Content=content)
        return self.names[-1]

    def start(self, document: str, ssm: Any = None, **members: Any) -> Execution:
        response = (ssm or self.ssm).start_automation_execution(DocumentName=document, **members)
        return Execution(self.ssm, response["AutomationExecutionId"])

    def run(self, *steps: Step, **members: Any) -> Execution:
        return self.start(self.create(*steps, **members))

    def close(self) -> None:
        for document in self.names:
            outcome(self.ssm.delete_document, Name=document)
