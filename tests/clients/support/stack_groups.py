"""A resource of each type of Auto Scaling, load balancers and Elastic Beanstalk, for the tests of stacks."""

from ec2_lab import BASE_IMAGE
from stack_networks import VPC, attribute, ref
from stack_templates import Json, resource

MACHINE = {"ImageId": BASE_IMAGE, "InstanceType": "t3.micro"}
PLATFORM = "64bit Amazon Linux 2023 v4.0.0 running Python 3.11"
GROUP, APPLICATION = {"AutoScalingGroupName": ref("Fleet")}, {"ApplicationName": ref("Application")}
SUBNETS = [ref("Subnet"), ref("SecondSubnet")]
FORWARD = {"Type": "forward", "TargetGroupArn": ref("Targets")}


def pairs(values: dict[str, object], **more: object) -> list[Json]:
    return [{"Key": key, "Value": value, **more} for key, value in values.items()]


# Each resource with properties that have their default values. They need the network of stack_networks.py, and launch no
# instance.
SCALING: dict[str, tuple[Json, Json]] = {
    "SecondSubnet": (resource("EC2::Subnet", CidrBlock="10.0.2.0/24", AvailabilityZone="us-east-1b", **VPC), {}),
    "Launch": (
        resource("EC2::LaunchTemplate", LaunchTemplateData=MACHINE | {"SecurityGroupIds": [ref("Web")]}),
        {"TagSpecifications": []},
    ),
    "Configuration": (
        resource("AutoScaling::LaunchConfiguration", **MACHINE),
        {"InstanceMonitoring": True, "EbsOptimized": False},
    ),
    "Fleet": (
        resource(
            "AutoScaling::AutoScalingGroup",
            LaunchTemplate={"LaunchTemplateId": ref("Launch"), "Version": attribute("Launch", "DefaultVersionNumber")},
            MinSize=0,
            MaxSize=0,
            VPCZoneIdentifier=SUBNETS,
            TargetGroupARNs=[ref("Targets")],
            Tags=pairs({"team": "shop"}, PropagateAtLaunch=False),
        ),
        {"Cooldown": 300, "HealthCheckType": "EC2", "TerminationPolicies": ["Default"], "CapacityRebalance": False},
    ),
    "FleetPolicy": (
        resource("AutoScaling::ScalingPolicy", AdjustmentType="ChangeInCapacity", ScalingAdjustment=1, **GROUP),
        {"PolicyType": "SimpleScaling"},
    ),
    "FleetAction": (resource("AutoScaling::ScheduledAction", Recurrence="0 3 1 1 *", MaxSize=0, **GROUP), {}),
    "FleetHook": (
        resource("AutoScaling::LifecycleHook", LifecycleTransition="autoscaling:EC2_INSTANCE_TERMINATING", **GROUP),
        {"DefaultResult": "ABANDON", "HeartbeatTimeout": 3600},
    ),
    "Balancer": (
        resource(
            "ElasticLoadBalancingV2::LoadBalancer",
            Subnets=SUBNETS,
            SecurityGroups=[ref("Web")],
            LoadBalancerAttributes=pairs({"idle_timeout.timeout_seconds": 30}),
        ),
        {"Scheme": "internet-facing", "Type": "application", "IpAddressType": "ipv4"},
    ),
    "Targets": (
        resource(
            "ElasticLoadBalancingV2::TargetGroup",
            Port=80,
            Protocol="HTTP",
            TargetGroupAttributes=pairs({"deregistration_delay.timeout_seconds": 5}),
            **VPC,
        ),
        {"TargetType": "instance", "HealthCheckPath": "/", "HealthyThresholdCount": 5, "Matcher": {"HttpCode": 200}},
    ),
    "Listener": (
        resource(
            "ElasticLoadBalancingV2::Listener",
            LoadBalancerArn=ref("Balancer"),
            Port=80,
            Protocol="HTTP",
            DefaultActions=[FORWARD],
        ),
        {"MutualAuthentication": {"Mode": "off"}},
    ),
    "ListenerRule": (
        resource(
            "ElasticLoadBalancingV2::ListenerRule",
            ListenerArn=ref("Listener"),
            Priority=10,
            Conditions=[{"Field": "path-pattern", "Values": ["/cart/*"]}],
            Actions=[FORWARD],
        ),
        {"Transforms": []},
    ),
}
BEANSTALK: dict[str, tuple[Json, Json]] = {
    "Application": (resource("ElasticBeanstalk::Application"), {"Description": ""}),
    "Version": (resource("ElasticBeanstalk::ApplicationVersion", **APPLICATION), {"Process": False}),
    "Settings": (
        resource("ElasticBeanstalk::ConfigurationTemplate", SolutionStackName=PLATFORM, **APPLICATION),
        {"OptionSettings": []},
    ),
}
SCALING_DESCRIPTION_CALLS = {
    "Launch": "CreateLaunchTemplateVersion",
    "Application": "UpdateApplication",
    "Version": "UpdateApplicationVersion",
    "Settings": "UpdateConfigurationTemplate",
}
