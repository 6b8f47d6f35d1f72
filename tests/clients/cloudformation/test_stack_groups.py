"""Auto Scaling groups, load balancers and Elastic Beanstalk in stacks: updates, signals and rollbacks."""

import contextlib
import copy
import io
import urllib.request
import zipfile

import pytest
from calls import outcome, until
from ec2_lab import FIRST_BOOT_TIMEOUT_S, Instance, poll
from identities import name
from own_region import OwnRegion, retried
from stack_drift import assert_in_sync, detect, drifts
from stack_groups import APPLICATION, MACHINE, PLATFORM, SCALING, pairs
from stack_networks import NETWORK, attribute, ref
from stack_templates import TIMEOUT_S, Stack, resource, role

pytestmark = pytest.mark.uses("ec2", "ec2-autoscaling", "elasticbeanstalk", "elasticloadbalancing", "s3")

ZONES = ["us-east-1a", "us-east-1b"]
# It fails once the group has been updated.
BROKEN = resource("CloudFormation::WaitCondition") | {
    "CreationPolicy": {"ResourceSignal": {"Timeout": "PT0S"}},
    "DependsOn": "Fleet",
}
USER_DATA = """#!/bin/bash
# version %s
cfn-init --stack ${AWS::StackName} --resource Launch && %s
cfn-signal -e $? --stack ${AWS::StackName} --resource Fleet
"""


@pytest.fixture
def stack(session):
    stack = Stack(session)
    yield stack
    stack.remove()


@pytest.fixture(scope="module")
def scaling(session):
    return session.client("autoscaling")


def fleet(version=1, *, data=None, update=None, creation=None, more=None, **properties):
    """A group with a launch template whose data depends on the version."""
    launch = {"LaunchTemplateId": ref("Launch"), "Version": attribute("Launch", "LatestVersionNumber")}
    defaults = {"LaunchTemplate": launch, "MinSize": 0, "MaxSize": 0, "AvailabilityZones": ZONES}
    group = resource("AutoScaling::AutoScalingGroup", **(defaults | properties))
    group |= {key: policy for key, policy in [("UpdatePolicy", update), ("CreationPolicy", creation)] if policy}
    data = MACHINE | {"UserData": {"Fn::Base64": f"# version {version}"}} | (data or {})
    return {"Resources": {"Launch": resource("EC2::LaunchTemplate", LaunchTemplateData=data), "Fleet": group, **(more or {})}}


def rolling(**members):
    return {"AutoScalingRollingUpdate": {"WaitOnResourceSignals": True, "PauseTime": "PT10M", **members}}


def group_of(scaling, stack):
    return scaling.describe_auto_scaling_groups(AutoScalingGroupNames=[stack.ids()["Fleet"]])["AutoScalingGroups"][0]


def versions(scaling, stack):
    """The launch template's version of each instance in service."""
    instances = group_of(scaling, stack)["Instances"]
    return {one["InstanceId"]: one["LaunchTemplate"]["Version"] for one in instances if one["LifecycleState"] == "InService"}


def signal(stack, unique_id, status="SUCCESS"):
    stack.client.signal_resource(StackName=stack.arn, LogicalResourceId="Fleet", UniqueId=unique_id, Status=status)


def create_with_instances(stack, template):
    """The first instance on a machine waits for its image."""
    stack.arn = stack.client.create_stack(**stack.request(template))["StackId"]
    status = until(lambda: stack.describe()["StackStatus"], lambda status: "_IN_PROGRESS" not in status, FIRST_BOOT_TIMEOUT_S)
    assert status == "CREATE_COMPLETE", stack.reasons()


def next_instance(scaling, stack, known):
    def new_instances():
        assert stack.describe()["StackStatus"].endswith("_IN_PROGRESS"), stack.reasons()
        return versions(scaling, stack).keys() - known

    [new] = poll("a new instance", new_instances)
    return new


def test_a_balancer_and_its_group_are_updated_in_place_and_deleted(stack, scaling, session):
    network = {logical: NETWORK[logical] for logical in ("Vpc", "Subnet", "Gateway", "VpcGateway", "Web")}
    resources = {logical: copy.deepcopy(one) for logical, (one, _) in (network | SCALING).items()}
    outputs = {"Name": {"Value": attribute("Balancer", "LoadBalancerFullName")}}
    template, balancing = {"Resources": resources, "Outputs": outputs}, session.client("elbv2")
    assert stack.create(template, Tags=pairs({"stage": "test"})) == "CREATE_COMPLETE", stack.reasons()
    ids = stack.ids()
    assert ids["Balancer"].endswith(":loadbalancer/" + stack.describe()["Outputs"][0]["OutputValue"])

    def tags():
        return {tag["Key"]: (tag["Value"], tag["PropagateAtLaunch"]) for tag in group_of(scaling, stack)["Tags"]}

    system = {key: (value, True) for key, value in stack.system_tags("Fleet").items()}
    assert tags() == {"stage": ("test", True), "team": ("shop", False)} | system
    changes = {
        "Balancer": {"LoadBalancerAttributes": []},
        "Targets": {"HealthCheckPath": "/health"},
        "Listener": {"Port": 8080},
        "ListenerRule": {"Priority": 20, "Conditions": [{"Field": "host-header", "Values": ["shop.test"]}]},
        "Fleet": {"TargetGroupARNs": [], "Cooldown": 10, "Tags": pairs({"owner": "me"}, PropagateAtLaunch=False)},
        "FleetPolicy": {"ScalingAdjustment": 2},
        "FleetAction": {"Recurrence": "0 4 1 1 *"},
        "FleetHook": {"HeartbeatTimeout": 60},
    }
    for logical, properties in changes.items():
        resources[logical]["Properties"] |= properties
    assert stack.update(template, Tags=pairs({"stage": "live"})) == "UPDATE_COMPLETE", stack.reasons()
    assert (stack.ids(), tags()) == (ids, {"stage": ("live", True), "owner": ("me", False)} | system)
    assert group_of(scaling, stack)["TargetGroupARNs"] == []
    attributes = balancing.describe_load_balancer_attributes(LoadBalancerArn=ids["Balancer"])["Attributes"]
    assert {"Key": "idle_timeout.timeout_seconds", "Value": "60"} in attributes
    assert_in_sync(stack)
    balancing.modify_target_group(TargetGroupArn=ids["Targets"], HealthCheckPath="/other")
    scaling.update_auto_scaling_group(AutoScalingGroupName=ids["Fleet"], DefaultCooldown=11)
    detect(stack)
    assert drifts(stack, StackResourceDriftStatusFilters=["MODIFIED"]).keys() == {"Fleet", "Targets"}
    assert stack.delete() == "DELETE_COMPLETE", stack.reasons()
    assert scaling.describe_auto_scaling_groups(AutoScalingGroupNames=[ids["Fleet"]])["AutoScalingGroups"] == []
    assert outcome(balancing.describe_target_groups, TargetGroupArns=[ids["Targets"]]) == "TargetGroupNotFound"


def test_an_update_resets_only_the_sizes_that_the_template_and_its_policy_name(stack, scaling):
    def sizes_after_update(cooldown, **more):
        scaling.update_auto_scaling_group(AutoScalingGroupName=stack.ids()["Fleet"], MaxSize=5, DesiredCapacity=2)
        assert stack.update(fleet(MaxSize=3, Cooldown=cooldown, **more)) == "UPDATE_COMPLETE", stack.reasons()
        group = group_of(scaling, stack)
        return group["DesiredCapacity"], group["MaxSize"]

    assert stack.create(fleet(MaxSize=3, DesiredCapacity=0)) == "CREATE_COMPLETE", stack.reasons()
    scaling.suspend_processes(AutoScalingGroupName=stack.ids()["Fleet"], ScalingProcesses=["Launch"])
    ignoring = {"AutoScalingScheduledAction": {"IgnoreUnmodifiedGroupSizeProperties": True}}
    assert sizes_after_update(1, DesiredCapacity=0, update=ignoring) == (2, 5)
    assert sizes_after_update(2, DesiredCapacity=0) == (0, 3)
    assert sizes_after_update(3) == (2, 3)


def test_a_replacing_update_creates_a_group_and_its_rollback_returns_to_the_old_one(stack, scaling):
    replacing = {"AutoScalingReplacingUpdate": {"WillReplace": True}}
    assert stack.create(fleet(1)) == "CREATE_COMPLETE", stack.reasons()
    assert stack.update(fleet(1, update=replacing)) == "UPDATE_COMPLETE"
    first = stack.ids()["Fleet"]
    assert stack.update(fleet(2, update=replacing, more={"Broken": BROKEN})) == "UPDATE_ROLLBACK_COMPLETE", stack.reasons()
    assert "failed to create: [Broken]" in stack.reasons()
    assert (stack.ids()["Fleet"], group_of(scaling, stack)["LaunchTemplate"]["Version"]) == (first, "1")
    assert stack.update(fleet(2, update=replacing)) == "UPDATE_COMPLETE", stack.reasons()
    assert stack.ids()["Fleet"] != first
    groups = scaling.describe_auto_scaling_groups()["AutoScalingGroups"]
    assert [one["AutoScalingGroupName"] for one in groups if stack.name in one["AutoScalingGroupName"]] == [stack.ids()["Fleet"]]


@pytest.mark.parametrize(("second", "status"), [("SUCCESS", "CREATE_COMPLETE"), ("FAILURE", "ROLLBACK_COMPLETE")])
def test_a_creation_needs_its_percentage_of_signals(stack, second, status):
    policy = {"ResourceSignal": {"Count": 3}, "AutoScalingCreationPolicy": {"MinSuccessfulInstancesPercent": 50}}
    stack.arn = stack.client.create_stack(**stack.request(fleet(creation=policy)))["StackId"]
    for unique_id, result in [("a", "SUCCESS"), ("b", "FAILURE"), ("c", second)]:
        signal(stack, unique_id, result)
    assert stack.wait() == status, stack.reasons()
    assert ("Unable to satisfy 50% MinSuccessfulInstancesPercent" in stack.reasons()) == (second == "FAILURE")


def test_an_invalid_update_policy_fails_the_creation(stack):
    assert stack.create(fleet(update=rolling(MaxBatchSize=0))) == "ROLLBACK_COMPLETE"
    assert "MaxBatchSize must be a number from 1" in stack.reasons()


def test_a_stack_does_not_adopt_a_target_group_with_the_same_settings(stack, session):
    balancing = session.client("elbv2")
    vpc = session.client("ec2").describe_vpcs(Filters=[{"Name": "is-default", "Values": ["true"]}])["Vpcs"][0]["VpcId"]
    settings = {"Name": name("group"), "Port": 80, "Protocol": "HTTP", "VpcId": vpc}
    arn = balancing.create_target_group(**settings)["TargetGroups"][0]["TargetGroupArn"]
    status = stack.create({"Resources": {"Targets": resource("ElasticLoadBalancingV2::TargetGroup", **settings)}})
    still_exists = outcome(balancing.describe_target_groups, TargetGroupArns=[arn]) == "OK"
    balancing.delete_target_group(TargetGroupArn=arn)
    assert (status, still_exists) == ("ROLLBACK_COMPLETE", True)


@pytest.mark.long
def test_instances_signal_a_rolling_update_and_a_failure_rolls_it_back(lab, stack, scaling, session):
    def template(version, check="true"):
        data = {
            "KeyName": lab.key_name,
            "SecurityGroupIds": [lab.group_id, attribute("Own", "GroupId")],
            "UserData": {"Fn::Base64": {"Fn::Sub": USER_DATA % (version, check)}},
        }
        result = fleet(
            data=data,
            creation={"ResourceSignal": {"Timeout": "PT10M"}},
            update=rolling(MinInstancesInService=1, SuspendProcesses=["AZRebalance"]),
            more={"Own": resource("EC2::SecurityGroup", GroupDescription="own")},
            MinSize=1,
            MaxSize=2,
        )
        init = {"config": {"files": {"/srv/version": {"content": str(version)}}}}
        result["Resources"]["Launch"]["Metadata"] = {"AWS::CloudFormation::Init": init}
        return result

    def only_instance():
        group = group_of(scaling, stack)
        assert (group["DesiredCapacity"], group["SuspendedProcesses"]) == (1, [])
        [instance] = group["Instances"]
        return Instance(lab, instance["InstanceId"])

    create_with_instances(stack, template(1))
    first = only_instance()
    assert first.run("cat /srv/version") == "1"
    of_stack = lab.ec2.describe_instances(Filters=[{"Name": "tag:aws:cloudformation:stack-name", "Values": [stack.name]}])
    assert [one["Instances"][0]["InstanceId"] for one in of_stack["Reservations"]] == [first.id]
    assert stack.update(template(2)) == "UPDATE_COMPLETE", stack.reasons()
    second = only_instance()
    assert (first.state, second.run("cat /srv/version")) == ("terminated", "2")
    reasons = stack.reasons()
    assert reasons.index(f"Terminating instance(s) [{first.id}]") < reasons.index(f"SUCCESS signal with UniqueId {second.id}")

    assert stack.update(template(3, check="false")) == "UPDATE_ROLLBACK_COMPLETE", stack.reasons()
    assert "Received 1 FAILURE signal(s) out of 1" in stack.reasons()
    assert only_instance().id == second.id

    # An instance from the same launch template isn't one of the group's, and can't claim to be.
    stranger = lab.launch(LaunchTemplate={"LaunchTemplateId": stack.ids()["Launch"]})
    tag = pairs({"aws:autoscaling:groupName": stack.ids()["Fleet"]})
    assert outcome(lab.ec2.create_tags, Resources=[stranger.id], Tags=tag) != "OK"
    assert "AccessDenied" in stranger.ssh(f"cfn-get-metadata --stack {stack.name} --resource Launch").stderr
    stranger.terminate()
    assert stack.delete() == "DELETE_COMPLETE", stack.reasons()
    assert second.state == "terminated"


@pytest.mark.long
def test_a_cancelled_update_replaces_only_the_instances_that_it_launched(stack, scaling):
    def template(version):
        return fleet(version, update=rolling(MinInstancesInService=1), MinSize=2, MaxSize=2)

    create_with_instances(stack, template(1))
    old = set(versions(scaling, stack))
    stack.client.update_stack(**stack.request(template(2)))
    new = next_instance(scaling, stack, old)
    [untouched] = versions(scaling, stack).keys() & old
    # The signal of another instance doesn't count.
    signal(stack, untouched)
    stack.client.cancel_update_stack(StackName=stack.arn)
    restored = next_instance(scaling, stack, old | {new})
    signal(stack, restored)
    assert stack.wait() == "UPDATE_ROLLBACK_COMPLETE", stack.reasons()
    assert versions(scaling, stack) == {untouched: "1", restored: "1"}


@pytest.mark.long
def test_a_group_that_cannot_launch_fails_with_the_cause(stack):
    # Other interfaces have all addresses of the subnet.
    subnet = resource("EC2::Subnet", VpcId=ref("Vpc"), CidrBlock="10.0.1.0/28", AvailabilityZone=ZONES[0])
    taken = {f"Taken{n}": resource("EC2::NetworkInterface", SubnetId=ref("Subnet")) for n in range(11)}
    more = {"Vpc": NETWORK["Vpc"][0], "Subnet": subnet, **taken}
    template = fleet(more=more, MinSize=1, MaxSize=1, AvailabilityZones=[], VPCZoneIdentifier=[ref("Subnet")])
    template["Resources"]["Fleet"]["DependsOn"] = list(taken)
    assert stack.create(template) == "ROLLBACK_COMPLETE"
    assert "Failed Scaling Activity" in stack.reasons()


@pytest.mark.long
def test_an_instance_is_launched_from_a_template(stack, lab):
    launch = {"LaunchTemplateId": ref("Launch"), "Version": attribute("Launch", "LatestVersionNumber")}
    resources = {
        "Launch": resource("EC2::LaunchTemplate", LaunchTemplateData=MACHINE | {"SecurityGroupIds": [lab.group_id]}),
        "Server": resource("EC2::Instance", LaunchTemplate=launch, InstanceType="t3.small"),
    }
    create_with_instances(stack, {"Resources": resources})
    instance = Instance(lab, stack.ids()["Server"]).describe()
    assert (instance["InstanceType"], instance["SecurityGroups"][0]["GroupId"]) == ("t3.small", lab.group_id)


class Clients:
    def __init__(self, region):
        self.client = lambda service, **_: region.client(service)


@pytest.mark.long
@pytest.mark.no_retry
def test_a_rolling_update_survives_the_loss_of_all_control_nodes():
    def template(version):
        return fleet(version, update=rolling(MinInstancesInService=1, SuspendProcesses=["AZRebalance"]), MinSize=1, MaxSize=2)

    region = OwnRegion()
    try:
        region.up()
        stack, scaling = Stack(Clients(region)), region.client("autoscaling")
        create_with_instances(stack, template(1))
        old = set(versions(scaling, stack))
        stack.client.update_stack(**stack.request(template(2)))
        new = next_instance(scaling, stack, old)
        for action in ("kill", "start"):
            for zone in "abc":
                region.chaos(action, f"control-node-{zone}1")
        region.wait_whole()
        retried(lambda: signal(stack, new))
        assert stack.wait() == "UPDATE_COMPLETE", stack.reasons()
        group = group_of(scaling, stack)
        assert (versions(scaling, stack), group["DesiredCapacity"], group["SuspendedProcesses"]) == ({new: "2"}, 1, [])
    finally:
        region.remove()


APP = """import os
def application(environ, start_response):
    start_response("200 OK", [])
    return [("%s " + os.environ.get("COLOR", "none")).encode()]
"""


@pytest.mark.long
def test_an_environment_is_deployed_reconfigured_and_rolled_back(session, request):
    s3, bucket = session.client("s3"), name("bundles")
    s3.create_bucket(Bucket=bucket)
    request.addfinalizer(lambda: s3.delete_bucket(Bucket=bucket))
    for key, code in [("one", APP % "one"), ("two", APP % "two"), ("broken", "import absent")]:
        archive = io.BytesIO()
        with zipfile.ZipFile(archive, "w") as files:
            files.writestr("application.py", code)
        s3.put_object(Bucket=bucket, Key=key, Body=archive.getvalue())
        request.addfinalizer(lambda key=key: s3.delete_object(Bucket=bucket, Key=key))
    stack = Stack(session)
    request.addfinalizer(stack.remove)

    def options(namespace, **values):
        return [{"Namespace": namespace, "OptionName": option, "Value": value} for option, value in values.items()]

    def template(key, **variables):
        settings = options("aws:elasticbeanstalk:environment", EnvironmentType="SingleInstance")
        settings += options("aws:autoscaling:launchconfiguration", IamInstanceProfile=ref("Profile"))
        environment = resource(
            "ElasticBeanstalk::Environment",
            TemplateName=ref("Settings"),
            VersionLabel=ref("Version"),
            OptionSettings=options("aws:elasticbeanstalk:application:environment", **variables),
            Tags=pairs({"version": key}),
            **APPLICATION,
        )
        resources = {
            "Role": role("ec2", ManagedPolicyArns=["arn:aws:iam::aws:policy/AWSElasticBeanstalkWebTier"]),
            "Profile": resource("IAM::InstanceProfile", Roles=[ref("Role")]),
            "Application": resource("ElasticBeanstalk::Application"),
            "Version": resource(
                "ElasticBeanstalk::ApplicationVersion", SourceBundle={"S3Bucket": bucket, "S3Key": key}, **APPLICATION
            ),
            "Settings": resource(
                "ElasticBeanstalk::ConfigurationTemplate", SolutionStackName=PLATFORM, OptionSettings=settings, **APPLICATION
            ),
            "Environment": environment,
        }
        return {"Resources": resources, "Outputs": {"Address": {"Value": attribute("Environment", "EndpointURL")}}}

    def page():
        address = stack.describe()["Outputs"][0]["OutputValue"]
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        # A region that may not bind port 80 binds 8080.
        for port in (80, 8080):
            with contextlib.suppress(OSError), opener.open(f"http://{address}:{port}/", timeout=TIMEOUT_S) as response:
                return response.read().decode()
        return None

    create_with_instances(stack, template("one", COLOR="vermilion"))
    poll("the first version", lambda: page() == "one vermilion")
    assert_in_sync(stack)
    assert stack.update(template("two")) == "UPDATE_COMPLETE", stack.reasons()
    poll("the second version", lambda: page() == "two none")
    assert stack.update(template("broken")) == "UPDATE_ROLLBACK_COMPLETE", stack.reasons()
    poll("the second version", lambda: page() == "two none")
    assert "vermilion" not in str(stack.events())
