"""Creates load balancers and their parts through the API."""

from typing import Any

from ec2_lab import poll
from identities import name

NOT_FOUND = [{"Type": "fixed-response", "FixedResponseConfig": {"StatusCode": "404", "ContentType": "text/plain"}}]


def path(*values: str) -> dict[str, Any]:
    return {"Field": "path-pattern", "PathPatternConfig": {"Values": list(values)}}


class Network:
    """The default VPC of an account, and shorthands for creating resources in it."""

    def __init__(self, owner: Any) -> None:
        self.elb, self.ec2 = owner.client("elbv2"), owner.client("ec2")
        subnets = sorted(self.ec2.describe_subnets()["Subnets"], key=lambda subnet: subnet["AvailabilityZone"])
        self.vpc, self.subnets = subnets[0]["VpcId"], [subnet["SubnetId"] for subnet in subnets]

    def address(self, subnet: str) -> str:
        """Returns an address that no load balancer can have."""
        return self.ec2.create_network_interface(SubnetId=subnet)["NetworkInterface"]["PrivateIpAddress"]

    def balancer(self, **members: Any) -> str:
        request = {"Name": name("web"), "Subnets": self.subnets[:2], **members}
        return self.elb.create_load_balancer(**request)["LoadBalancers"][0]["LoadBalancerArn"]

    def group(self, **members: Any) -> str:
        request = {"Name": name("web"), "Protocol": "HTTP", "Port": 8000, "VpcId": self.vpc, **members}
        return self.elb.create_target_group(**request)["TargetGroups"][0]["TargetGroupArn"]

    def listener(self, balancer: str, actions: Any = NOT_FOUND, **members: Any) -> str:
        request = {"LoadBalancerArn": balancer, "Protocol": "HTTP", "Port": 8080, "DefaultActions": actions, **members}
        return self.elb.create_listener(**request)["Listeners"][0]["ListenerArn"]

    def rule(self, listener: str, priority: int, conditions: Any = None, actions: Any = NOT_FOUND) -> str:
        request = {"ListenerArn": listener, "Priority": priority, "Conditions": conditions or [path("/a")], "Actions": actions}
        return self.elb.create_rule(**request)["Rules"][0]["RuleArn"]

    def describe(self, balancer: str) -> dict[str, Any]:
        return self.elb.describe_load_balancers(LoadBalancerArns=[balancer])["LoadBalancers"][0]

    def interfaces(self, balancer: str) -> list[dict[str, Any]]:
        description = {"Name": "description", "Values": ["ELB " + balancer.split(":loadbalancer/")[1]]}
        return self.ec2.describe_network_interfaces(Filters=[description])["NetworkInterfaces"]

    def health(self, group: str, **members: Any) -> list[tuple[str, str | None]]:
        listed = self.elb.describe_target_health(TargetGroupArn=group, **members)["TargetHealthDescriptions"]
        return [(one["TargetHealth"]["State"], one["TargetHealth"].get("Reason")) for one in listed]

    def wait_for_health(self, group: str, *expected: Any) -> None:
        poll(f"the targets to be {expected}", lambda: self.health(group) == list(expected))
