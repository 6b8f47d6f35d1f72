from scaling_lab import SMALL, Group

from derived.account import Account
from derived.fixtures import TAG_KEY, TAGS, Fixtures, Resource

NAME = "tagged"


def create(account: Account) -> Fixtures:
    account.client("autoscaling").create_launch_configuration(LaunchConfigurationName=NAME, **SMALL)
    group = Group(account.client, 1, LaunchConfigurationName=NAME, Tags=TAGS)
    # The instance needn't finish booting.
    [instance] = group.wait_until("an instance", group.states)
    tags = [{"ResourceId": group.name, "ResourceType": "auto-scaling-group", "Key": TAG_KEY, "Value": "other"}]
    names_in = {
        **{operation: {"Tags": tags} for operation in ("CreateOrUpdateTags", "DeleteTags")},
        **{operation: {"InstanceId": instance} for operation in ("SetInstanceHealth", "TerminateInstanceInAutoScalingGroup")},
    }
    return Fixtures(
        [Resource("autoScalingGroup", group.describe()["AutoScalingGroupARN"], {"AutoScalingGroupName": group.name}, names_in)],
        values={"ImageId": SMALL["ImageId"]},
        key_members={
            "autoscaling:VPCZoneIdentifiers": {"VPCZoneIdentifier": "subnet-0123456789abcdef0"},
            "autoscaling:TrafficSourceIdentifiers": {},
            "autoscaling:TargetGroupARNs": {"TargetGroupARNs": [account.arn("elasticloadbalancing", "targetgroup/a/1")]},
        },
    )
