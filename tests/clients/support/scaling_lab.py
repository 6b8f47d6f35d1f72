"""Creates Auto Scaling groups for tests, and waits for their instances."""

from collections import Counter
from collections.abc import Callable
from typing import Any

from ec2_lab import BASE_IMAGE, FIRST_BOOT_TIMEOUT_S, TIMEOUT_S, poll
from identities import name
from own_region import retried

ZONES = ["us-east-1a", "us-east-1b", "us-east-1c"]
SMALL = {"ImageId": BASE_IMAGE, "InstanceType": "t3.nano"}
LIVE_STATES = ["pending", "running", "stopping", "stopped"]


def create_template(ec2: Any, **data: Any) -> str:
    """Returns the id of a new launch template."""
    created = ec2.create_launch_template(LaunchTemplateName=name("template"), LaunchTemplateData=SMALL | data)
    return created["LaunchTemplate"]["LaunchTemplateId"]


def tags_of(ec2: Any, resource_id: str) -> dict[str, str]:
    return {
        tag["Key"]: tag["Value"] for tag in ec2.describe_tags(Filters=[{"Name": "resource-id", "Values": [resource_id]}])["Tags"]
    }


class Group:
    """A group in all zones of the default VPC. `group.call("enter_standby", …)` calls an operation with its name."""

    def __init__(self, client: Callable[[str], Any], size: int, data: dict[str, Any] | None = None, **members: Any) -> None:
        self.scaling, self.ec2, self.name = client("autoscaling"), client("ec2"), name("group")
        request: dict[str, Any] = {"MinSize": 0, "MaxSize": 6, "DesiredCapacity": size}
        if "LaunchConfigurationName" not in members:
            self.template_id = create_template(self.ec2, **(data or {}))
            request["LaunchTemplate"] = {"LaunchTemplateId": self.template_id, "Version": "1"}
        if "VPCZoneIdentifier" not in members:
            request["AvailabilityZones"] = ZONES
        self.call("create_auto_scaling_group", **(request | members))

    def call(self, operation: str, **members: Any) -> Any:
        return getattr(self.scaling, operation)(AutoScalingGroupName=self.name, **members)

    def describe(self) -> Any:
        """Returns None once the group is deleted."""
        found = retried(lambda: self.scaling.describe_auto_scaling_groups(AutoScalingGroupNames=[self.name]))
        return next(iter(found["AutoScalingGroups"]), None)

    @property
    def desired(self) -> int:
        return self.describe()["DesiredCapacity"]

    def states(self) -> dict[str, str]:
        return {instance["InstanceId"]: instance["LifecycleState"] for instance in self.describe()["Instances"]}

    def serving(self) -> list[dict[str, Any]]:
        instances = self.describe()["Instances"]
        return [one for one in instances if (one["LifecycleState"], one["HealthStatus"]) == ("InService", "Healthy")]

    def spread(self) -> list[int]:
        counts = Counter(instance["AvailabilityZone"] for instance in self.serving())
        return [counts[zone] for zone in ZONES]

    def activities(self) -> list[dict[str, Any]]:
        return retried(lambda: self.call("describe_scaling_activities"))["Activities"]

    def instances_in_ec2(self, states: list[str] | None = None) -> set[str]:
        filters = [{"Name": "tag:aws:autoscaling:groupName", "Values": [self.name]}]
        filters += [{"Name": "instance-state-name", "Values": states}] if states else []
        reservations = retried(lambda: self.ec2.describe_instances(Filters=filters))["Reservations"]
        return {instance["InstanceId"] for reservation in reservations for instance in reservation["Instances"]}

    def wait_until(self, what: str, read: Callable[[], Any], timeout_s: float = TIMEOUT_S) -> Any:
        try:
            return poll(what, read, timeout_s)
        except AssertionError as error:
            history = "\n".join(f"{one['StatusCode']}: {one['Description']}: {one['Cause']}" for one in self.activities())
            raise AssertionError(f"{error}\n{self.describe()}\n{history}") from None

    def wait_for_size(self, size: int, without: str | None = None) -> list[str]:
        """Waits until the group has exactly this many instances, all in service, and returns their ids."""

        def is_settled() -> bool:
            states.clear()
            states.update(self.states())
            return list(states.values()) == ["InService"] * size and without not in states

        states: dict[str, str] = {}
        self.wait_until(f"{size} instances in service", is_settled, TIMEOUT_S if self.serving() else FIRST_BOOT_TIMEOUT_S)
        return list(states)

    def wait_for_state(self, instance_id: str, state: str | None) -> None:
        self.wait_until(f"{instance_id} to be {state}", lambda: self.states().get(instance_id) == state)

    def delete(self) -> None:
        if self.describe():
            self.call("delete_auto_scaling_group", ForceDelete=True)
            poll(f"the deletion of {self.name}", lambda: self.describe() is None)
