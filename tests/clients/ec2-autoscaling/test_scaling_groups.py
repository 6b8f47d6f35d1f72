"""EC2 Auto Scaling: groups with their instances, policies, schedules, hooks and permissions."""

import datetime
import json
import time

import pytest
from calls import outcome
from derived.account import Account
from ec2_lab import poll
from identities import name
from scaling_lab import LIVE_STATES, SMALL, ZONES, Group, create_template, tags_of
from subscribers import Subscriber, subscribe

pytestmark = pytest.mark.uses("cloudwatch", "ec2", "elasticloadbalancing", "sns")

ALLOW_ALL = {"Effect": "Allow", "Action": "*", "Resource": "*"}
GROUP_TAG = "aws:autoscaling:groupName"
NO_LAUNCHES = {"ScalingProcesses": ["Launch"]}


@pytest.fixture(scope="module")
def account(sts):
    account = Account(sts.meta.endpoint_url)
    yield account
    account.delete()


@pytest.fixture
def new_group(account):
    groups = []

    def create(size, data=None, **members):
        groups.append(Group(account.client, size, data, **members))
        return groups[-1]

    yield create
    for group in groups:
        group.delete()


@pytest.fixture
def idle_group(new_group):
    """A group whose desired capacity can change without any instance being launched."""
    group = new_group(0)
    group.call("suspend_processes", **NO_LAUNCHES)
    return group


@pytest.mark.smoke("autoscaling")
def test_a_group_spreads_replaces_and_removes_its_instances(account, new_group):
    ec2, elb = account.client("ec2"), account.client("elbv2")
    subnets = ec2.describe_subnets()["Subnets"][:2]
    targets = elb.create_target_group(Name=name("web"), Protocol="HTTP", Port=80, VpcId=subnets[0]["VpcId"])["TargetGroups"]
    arn = targets[0]["TargetGroupArn"]
    tags = [{"Key": key, "Value": "yes", "PropagateAtLaunch": key == "shared"} for key in ("shared", "own")]
    subnet_ids = ",".join(subnet["SubnetId"] for subnet in subnets)
    group = new_group(2, {"DisableApiTermination": True}, VPCZoneIdentifier=subnet_ids, Tags=tags, TargetGroupARNs=[arn])

    def registered():
        return {one["Target"]["Id"] for one in elb.describe_target_health(TargetGroupArn=arn)["TargetHealthDescriptions"]}

    first, second = group.wait_for_size(2)
    assert (sorted(group.spread()), registered()) == ([0, 1, 1], {first, second})
    assert {key: value for key, value in tags_of(ec2, first).items() if "template" not in key} == {
        GROUP_TAG: group.name,
        "shared": "yes",
    }
    assert outcome(ec2.delete_tags, Resources=[first], Tags=[{"Key": GROUP_TAG}]) == "InvalidParameterValue"
    assert outcome(group.call, operation="delete_auto_scaling_group") == "ResourceInUse"

    ec2.stop_instances(InstanceIds=[first], Force=True)
    [third] = set(group.wait_for_size(2, without=first)) - {second}
    assert (sorted(group.spread()), registered()) == ([0, 1, 1], {second, third})
    assert any("terminated or stopped" in activity["Cause"] for activity in group.activities())

    group.call("set_instance_protection", InstanceIds=[third], ProtectedFromScaleIn=True)
    group.call("set_desired_capacity", DesiredCapacity=0)
    assert group.wait_for_size(1) == [third]
    assert [activity["StatusCode"] for activity in group.activities()] == ["Successful"] * 5
    group.delete()
    assert (group.instances_in_ec2(LIVE_STATES), registered()) == (set(), set())


def test_an_instance_goes_through_a_hook_standby_and_another_group(account, new_group):
    scaling, ec2, configuration = account.client("autoscaling"), account.client("ec2"), name("configuration")
    scaling.create_launch_configuration(LaunchConfigurationName=configuration, AssociatePublicIpAddress=False, **SMALL)
    hook = {"LifecycleHookName": "prepare"}
    hooks = [hook | {"LifecycleTransition": "autoscaling:EC2_INSTANCE_LAUNCHING"}]
    group, other = new_group(1, LaunchConfigurationName=configuration, LifecycleHookSpecificationList=hooks), new_group(0)
    assert outcome(scaling.delete_launch_configuration, LaunchConfigurationName=configuration) == "ResourceInUse"
    [instance] = group.wait_until("a launch", group.states)
    group.wait_for_state(instance, "Pending:Wait")
    group.call("complete_lifecycle_action", **hook, InstanceId=instance, LifecycleActionResult="CONTINUE")
    group.wait_for_size(1)
    group.call("delete_lifecycle_hook", **hook)

    leaving = {"InstanceIds": [instance], "ShouldDecrementDesiredCapacity": True}
    group.call("enter_standby", **leaving)
    group.wait_for_state(instance, "Standby")
    assert group.desired == 0
    group.call("exit_standby", InstanceIds=[instance])
    assert (group.wait_for_size(1), group.desired) == ([instance], 1)

    assert outcome(other.call, operation="attach_instances", InstanceIds=[instance]) == "ValidationError"
    group.call("detach_instances", **leaving)
    group.wait_for_state(instance, None)
    assert tags_of(ec2, instance) == {}
    other.call("attach_instances", InstanceIds=[instance])
    assert (other.wait_for_size(1), tags_of(ec2, instance)) == ([instance], {GROUP_TAG: other.name})
    scaling.terminate_instance_in_auto_scaling_group(InstanceId=instance, ShouldDecrementDesiredCapacity=True)
    assert (other.wait_for_size(0), other.desired, other.instances_in_ec2(LIVE_STATES)) == ([], 0, set())
    group.call("delete_auto_scaling_group")
    scaling.delete_launch_configuration(LaunchConfigurationName=configuration)


def test_a_failed_launch_is_an_activity_and_a_notification(account, new_group):
    group, sns, subscriber = new_group(0), account.client("sns"), Subscriber()
    topic, event = sns.create_topic(Name=group.name)["TopicArn"], "autoscaling:EC2_INSTANCE_LAUNCH_ERROR"
    subscribe(sns, topic, subscriber, "/")
    group.call("put_notification_configuration", TopicARN=topic, NotificationTypes=[event])
    account.client("ec2").delete_launch_template(LaunchTemplateId=group.template_id)
    group.call("set_desired_capacity", DesiredCapacity=1)

    def failures():
        failed = [activity for activity in group.activities() if activity["StatusCode"] == "Failed"]
        return {json.loads(one["Details"])["Availability Zone"]: one["StatusMessage"] for one in failed}

    group.wait_until("a failure in each zone", lambda: sorted(failures()) == ZONES)
    assert all(group.template_id in message for message in failures().values())
    expected = {"autoscaling:TEST_NOTIFICATION", event}
    poll("the notifications", lambda: {json.loads(text)["Event"] for text in subscriber.texts("/")} == expected)


@pytest.mark.parametrize(
    "members",
    [
        {"MinSize": 2, "MaxSize": 1},
        {"DesiredCapacity": 7},
        {"AvailabilityZones": ["us-east-1z"]},
        {"VPCZoneIdentifier": "subnet-0123456789abcdef0"},
        {"LaunchConfigurationName": "missing"},
        {"LaunchTemplate": {"LaunchTemplateName": "missing"}},
        {"TargetGroupARNs": ["arn:aws:elasticloadbalancing:us-east-1:111122223333:targetgroup/missing/0123456789abcdef"]},
        {"LoadBalancerNames": ["classic"]},
        {"MixedInstancesPolicy": {"InstancesDistribution": {"OnDemandPercentageAboveBaseCapacity": 0}}},
        {"TerminationPolicies": ["Random"]},
        {"Tags": [{"Key": GROUP_TAG, "Value": "other"}]},
    ],
)
def test_an_invalid_group_is_not_created(new_group, members):
    assert outcome(new_group, size=0, **members) == "ValidationError"


def test_a_caller_must_be_allowed_to_launch_the_group_s_instances(account, idle_group):
    iam, role, profile = account.client("iam"), account.create_service_role("ec2"), name("profile")
    iam.create_instance_profile(InstanceProfileName=profile)
    iam.add_role_to_instance_profile(InstanceProfileName=profile, RoleName=role.split("/")[-1])
    template = {"LaunchTemplateId": create_template(account.client("ec2"), IamInstanceProfile={"Name": profile})}
    for action in ("iam:PassRole", "ec2:RunInstances"):
        user = account.create_user(ALLOW_ALL, {"Effect": "Deny", "Action": action, "Resource": "*"})
        user.wait_until_allowed()
        scaling, named = user.client("autoscaling"), {"AutoScalingGroupName": idle_group.name}
        outcomes = [
            outcome(Group, client=user.client, size=0, LaunchTemplate=template),
            outcome(scaling.update_auto_scaling_group, **named, LaunchTemplate=template),
            outcome(scaling.start_instance_refresh, **named, DesiredConfiguration={"LaunchTemplate": template}),
            outcome(scaling.update_auto_scaling_group, **named, MaxSize=5),
        ]
        assert outcomes == ["AccessDenied"] * 3 + ["OK"], action
    idle_group.call("update_auto_scaling_group", LaunchTemplate=template)


def test_simple_and_step_policies_follow_alarms_and_cooldowns(account, idle_group):
    group, cloudwatch = idle_group, account.client("cloudwatch")
    change = {"AdjustmentType": "ChangeInCapacity"}
    simple = group.call("put_scaling_policy", PolicyName="simple", ScalingAdjustment=1, **change)["PolicyARN"]
    group.scaling.execute_policy(PolicyName=simple)
    assert group.desired == 1
    assert outcome(group.scaling.execute_policy, PolicyName=simple, HonorCooldown=True) == "ScalingActivityInProgress"

    steps = [
        {"MetricIntervalLowerBound": 0, "MetricIntervalUpperBound": 10, "ScalingAdjustment": 1},
        {"MetricIntervalLowerBound": 10, "ScalingAdjustment": 3},
    ]
    stepped = group.call("put_scaling_policy", PolicyName="steps", PolicyType="StepScaling", StepAdjustments=steps, **change)
    metric = {"Namespace": "Test", "MetricName": group.name}
    earlier = datetime.datetime.now(datetime.UTC) - datetime.timedelta(minutes=1)
    cloudwatch.put_metric_data(Namespace="Test", MetricData=[{"MetricName": group.name, "Value": 65, "Timestamp": earlier}])
    condition = {"Statistic": "Average", "Period": 60, "EvaluationPeriods": 1, "ComparisonOperator": "GreaterThanThreshold"}
    cloudwatch.put_metric_alarm(AlarmName=group.name, AlarmActions=[stepped["PolicyARN"]], Threshold=50, **metric, **condition)
    group.wait_until("the second step", lambda: group.desired == 4)
    [policy] = group.call("describe_policies", PolicyTypes=["StepScaling"])["ScalingPolicies"]
    assert (policy["StepAdjustments"], [alarm["AlarmName"] for alarm in policy["Alarms"]]) == (steps, [group.name])


def test_target_tracking_owns_its_alarms(account, idle_group):
    group, cloudwatch = idle_group, account.client("cloudwatch")

    def alarms():
        return {
            one["AlarmName"] for one in cloudwatch.describe_alarms(AlarmNamePrefix=f"TargetTracking-{group.name}")["MetricAlarms"]
        }

    def put(**configuration):
        request = {"PolicyType": "TargetTrackingScaling", "TargetTrackingConfiguration": {"TargetValue": 10} | configuration}
        return {alarm["AlarmName"] for alarm in group.call("put_scaling_policy", PolicyName="tracking", **request)["Alarms"]}

    for kind in ("ASGAverageCPUUtilization", "ASGAverageNetworkIn", "ALBRequestCountPerTarget"):
        label = {"ResourceLabel": "app/web/01/targetgroup/web/02"} if kind.startswith("ALB") else {}
        assert len(put(PredefinedMetricSpecification={"PredefinedMetricType": kind, **label}) & alarms()) == 2
    assert outcome(put, CustomizedMetricSpecification={"MetricName": "incomplete"}) == "ValidationError"
    now = datetime.datetime.now(datetime.UTC)
    data = [{"MetricName": group.name, "Value": 25, "Timestamp": now - datetime.timedelta(minutes=age)} for age in range(5)]
    cloudwatch.put_metric_data(Namespace="Test", MetricData=data)
    custom = {"Namespace": "Test", "MetricName": group.name, "Statistic": "Average"}
    names = put(CustomizedMetricSpecification=custom, DisableScaleIn=True)
    group.wait_until("the capacity for the metric", lambda: group.desired == 3)
    poll("the deletion of the previous alarms", lambda: alarms() == names and len(names) == 1)
    group.delete()
    assert alarms() == set()


def test_a_scheduled_action_changes_the_sizes(idle_group):
    group, put = idle_group, "put_scheduled_update_group_action"
    group.call(put, ScheduledActionName="yearly", Recurrence="0 3 29 2 *", TimeZone="Europe/Berlin", MaxSize=1)
    assert outcome(group.call, operation=put, ScheduledActionName="bad", Recurrence="0 3 * *", MaxSize=1) == "ValidationError"
    group.call(put, ScheduledActionName="now", StartTime=time.time(), MinSize=2)
    group.wait_until("the new minimum", lambda: group.desired == 2)
    [action] = group.call("describe_scheduled_actions")["ScheduledUpdateGroupActions"]
    assert (action["ScheduledActionName"], action["StartTime"].astimezone(datetime.UTC).strftime("%m-%d %H")) == (
        "yearly",
        "02-29 02",
    )


def test_tags_select_groups(account, idle_group):
    scaling, tag = (
        account.client("autoscaling"),
        {"ResourceId": idle_group.name, "ResourceType": "auto-scaling-group", "Key": "team"},
    )

    def selected():
        found = scaling.describe_auto_scaling_groups(Filters=[{"Name": "tag:team", "Values": ["shop"]}])["AutoScalingGroups"]
        return [group["AutoScalingGroupName"] for group in found]

    stored = tag | {"Value": "shop", "PropagateAtLaunch": False}
    scaling.create_or_update_tags(Tags=[stored])
    assert (selected(), scaling.describe_tags(Filters=[{"Name": "key", "Values": ["team"]}])["Tags"]) == (
        [idle_group.name],
        [stored],
    )
    scaling.delete_tags(Tags=[tag])
    assert selected() == []


@pytest.mark.long
def test_a_refresh_replaces_outdated_instances_without_a_loss_of_capacity(account, new_group):
    group = new_group(2)
    before = group.wait_for_size(2)
    named = {"LaunchTemplateId": group.template_id}
    account.client("ec2").create_launch_template_version(
        **named, SourceVersion="1", LaunchTemplateData={"InstanceType": "t3.micro"}
    )

    def refresh(**members):
        def status():
            assert len(group.serving()) >= 2
            return group.call("describe_instance_refreshes")["InstanceRefreshes"][0]["Status"]

        preferences = {"MinHealthyPercentage": 100, "InstanceWarmup": 1, "SkipMatching": True}
        group.call("start_instance_refresh", Preferences=preferences, **members)
        group.wait_until("the end of the refresh", lambda: status() == "Successful")
        return group.wait_for_size(2)

    assert refresh() == before
    assert set(refresh(DesiredConfiguration={"LaunchTemplate": named | {"Version": "2"}})).isdisjoint(before)
    assert ({one["InstanceType"] for one in group.serving()}, group.describe()["LaunchTemplate"]["Version"]) == (
        {"t3.micro"},
        "2",
    )
    group.call("start_instance_refresh", Preferences={"InstanceWarmup": 600})
    assert outcome(group.call, operation="start_instance_refresh") == "InstanceRefreshInProgress"
    group.call("cancel_instance_refresh")
    assert outcome(group.call, operation="cancel_instance_refresh") == "ActiveInstanceRefreshNotFound"


@pytest.mark.long
def test_an_instance_that_fails_the_load_balancer_s_checks_is_replaced(account, new_group):
    elb, subnets = account.client("elbv2"), account.client("ec2").describe_subnets()["Subnets"]
    [balancer] = elb.create_load_balancer(Name=name("web"), Subnets=[one["SubnetId"] for one in subnets])["LoadBalancers"]
    checks = {"HealthCheckIntervalSeconds": 5, "HealthCheckTimeoutSeconds": 2, "UnhealthyThresholdCount": 2}
    http = {"Protocol": "HTTP", "Port": 80}
    arn = elb.create_target_group(Name=name("web"), VpcId=balancer["VpcId"], **http, **checks)["TargetGroups"][0][
        "TargetGroupArn"
    ]
    elb.create_listener(
        LoadBalancerArn=balancer["LoadBalancerArn"], DefaultActions=[{"Type": "forward", "TargetGroupArn": arn}], **http
    )
    # Nothing listens on the instance's port.
    group = new_group(1, TargetGroupARNs=[arn], HealthCheckType="ELB", HealthCheckGracePeriod=5)
    [first] = group.wait_for_size(1)
    group.wait_for_size(1, without=first)
    assert any("ELB system health check failure" in activity["Cause"] for activity in group.activities())
    elb.delete_load_balancer(LoadBalancerArn=balancer["LoadBalancerArn"])
