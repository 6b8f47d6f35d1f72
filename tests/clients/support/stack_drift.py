"""Detects the drift of stacks."""

from typing import Any

from calls import until
from stack_templates import TIMEOUT_S, Json, Stack


def finished(client: Any, detection: str) -> Json:
    def status() -> Any:
        return client.describe_stack_drift_detection_status(StackDriftDetectionId=detection)

    result: Json = until(status, lambda status: status["DetectionStatus"] != "DETECTION_IN_PROGRESS", TIMEOUT_S)
    return result


def detect(stack: Stack, client: Any = None, **more: Any) -> Json:
    """Runs a detection, and returns its final status."""
    client = client or stack.client
    return finished(client, client.detect_stack_drift(StackName=stack.name, **more)["StackDriftDetectionId"])


def drifts(stack: Stack, **more: Any) -> dict[str, Json]:
    """The last result of each resource, by its logical id."""
    results: dict[str, Json] = {}
    while True:
        page = stack.client.describe_stack_resource_drifts(StackName=stack.arn, **more)
        results |= {one["LogicalResourceId"]: one for one in page["StackResourceDrifts"]}
        if "NextToken" not in page:
            return results
        more["NextToken"] = page["NextToken"]


def assert_in_sync(stack: Stack) -> None:
    """Every resource that can be checked was read completely, and has no drift."""
    status = detect(stack)
    others = {logical: (one["StackResourceDriftStatus"], one.get("DriftStatusReason"), one.get("PropertyDifferences"))
              for logical, one in drifts(stack).items()
              if one["StackResourceDriftStatus"] != "IN_SYNC" or "DriftStatusReason" in one}
    assert not others, "\n".join(map(str, others.items()))
    assert (status["DetectionStatus"], status["StackDriftStatus"]) == ("DETECTION_COMPLETE", "IN_SYNC")
