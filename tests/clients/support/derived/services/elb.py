from derived.account import Account
from derived.fixtures import TAGS, Fixtures, Members, Resource

NAME = "tagged"
LISTENERS = [{"Protocol": "HTTP", "LoadBalancerPort": 7080, "InstancePort": 80}]
CHECK = {"Target": "TCP:80", "Interval": 30, "Timeout": 5, "UnhealthyThreshold": 2, "HealthyThreshold": 2}


def create(account: Account) -> Fixtures:
    account.client("elb").create_load_balancer(
        LoadBalancerName=NAME, Listeners=LISTENERS, AvailabilityZones=["us-east-1a"], Tags=TAGS)
    tagging: dict[str, Members] = {operation: {"LoadBalancerNames": [NAME]} for operation in ("AddTags", "RemoveTags")}
    arn = account.arn("elasticloadbalancing", f"loadbalancer/{NAME}")
    return Fixtures(
        [Resource("loadbalancer", arn, {"LoadBalancerName": NAME}, tagging)],
        values={"Listeners": LISTENERS, "HealthCheck": CHECK, "Instances": [{"InstanceId": "i-0123456789abcdef0"}],
                "LoadBalancerAttributes": {"CrossZoneLoadBalancing": {"Enabled": True}}},
        key_members={
            "elasticloadbalancing:SecurityGroup": {"SecurityGroups": ["sg-0123456789abcdef0"]},
            "elasticloadbalancing:Subnet": {"Subnets": ["subnet-0123456789abcdef0"]},
        },
    )
