"""Deployments to a balanced environment under load, and while nodes fail. The planner's unit tests have more cases."""

import pytest
from beanstalk_lab import BROKEN, COMMAND, PROCESS, PROPERTIES, TWO_INSTANCES, BeanstalkLab, get, load, python_files
from derived.account import Account
from ec2_lab import poll
from identities import name
from own_region import OwnRegion, retried

pytestmark = [pytest.mark.long, pytest.mark.slow, pytest.mark.uses("ec2", "ec2-autoscaling")]

POLICIES = ["Rolling", "RollingWithAdditionalBatch", "Immutable"]
QUICK_CHECKS = {PROCESS: {"HealthCheckInterval": 5, "HealthCheckTimeout": 4, "UnhealthyThresholdCount": 2}}
SLOW_HOOK = {".platform/hooks/predeploy/wait.sh": "#!/bin/sh\nsleep 3\n"}


@pytest.fixture(scope="module")
def balanced(sts):
    account = Account(sts.meta.endpoint_url)
    lab = BeanstalkLab(account.client)
    try:
        yield lab.create(python_files("first"), TWO_INSTANCES | QUICK_CHECKS)
    finally:
        lab.close()
        account.delete()


@pytest.fixture
def region():
    region = OwnRegion()
    try:
        region.up()
        yield region
    finally:
        region.remove()


def with_policy(policy):
    return {COMMAND: {"DeploymentPolicy": policy}}


def assert_settled(environment):
    """Both instances run the environment's version, and the group is as the options describe it."""

    def is_balanced():
        instances = environment.instances()
        zones = {one["AvailabilityZone"] for one in instances if one.get("Deployment", {}).get("Status") == "Deployed"}
        return len(zones) == len(instances) == 2

    # An immutable deployment launches both instances in the free zone. The group then replaces one of them in another.
    poll("two instances in different zones", is_balanced)
    label = environment.describe()["VersionLabel"]
    assert [one["Deployment"]["VersionLabel"] for one in environment.instances()] == [label, label]
    names = [group["Name"] for group in environment.resources()["AutoScalingGroups"]]
    groups = retried(lambda: environment.lab.client_of("autoscaling").describe_auto_scaling_groups(AutoScalingGroupNames=names))
    assert [groups["AutoScalingGroups"][0][one] for one in ("DesiredCapacity", "MaxSize", "SuspendedProcesses")] == [2, 2, []]


def wait_for_event(environment, request, text):
    poll(repr(text), lambda: any(text in message for message in environment.events(RequestId=request)))


@pytest.mark.parametrize(("policy", "kept"), list(zip(POLICIES, [2, 1, 0], strict=True)))
def test_a_deployment_fails_no_request(balanced, policy, kept):
    old, new, before = balanced.response()["version"], name("version"), balanced.instance_ids()
    options = {COMMAND: {"DeploymentPolicy": policy, "BatchSize": 50}}
    with load(balanced.address) as counts:
        assert balanced.update(options, VersionLabel=balanced.lab.version(python_files(new))) == []
        served = counts[new]
        poll("further responses", lambda: counts[new] > served + 100)
    assert set(counts) == {old, new}
    assert len(balanced.instance_ids() & before) == kept
    assert_settled(balanced)


@pytest.mark.parametrize("policy", POLICIES)
def test_a_broken_version_never_takes_all_instances(balanced, policy):
    old, before = balanced.response()["version"], balanced.instance_ids()
    options = {COMMAND: {"DeploymentPolicy": policy, "BatchSize": 100}}
    with load(balanced.address) as counts:
        errors = balanced.update(options, VersionLabel=balanced.lab.version(BROKEN))
    assert "a_module_that_is_missing" in errors[0] and "Failed to deploy application." in errors
    assert set(counts) == {old} and balanced.instance_ids() == before
    assert_settled(balanced)


def test_a_version_that_fails_its_health_check_gets_no_requests(balanced):
    old = balanced.response()["version"]
    failing = {"application.py": python_files("failing")["application.py"].replace('path == "/error"', "True")}
    with load(balanced.address) as counts:
        errors = balanced.update(with_policy("Rolling"), VersionLabel=balanced.lab.version(failing))
    assert "health check" in errors[0] and set(counts) == {old}
    assert_settled(balanced)


def test_all_at_once_runs_leader_only_commands_once(balanced):
    command = 'container_commands: {a: {command: "echo \'VERSION = \\"leader\\"\' >> application.py", leader_only: true}}'
    label = balanced.lab.version(python_files("follower") | {".ebextensions/a.config": command})
    assert balanced.update(with_policy("AllAtOnce"), VersionLabel=label) == []
    versions = {}
    poll(
        "responses of both instances",
        lambda: versions.update([((one := balanced.response())["host"], one["version"])]) or len(versions) == 2,
    )
    assert sorted(versions.values()) == ["follower", "leader"]
    assert balanced.update(VersionLabel=balanced.lab.version(python_files("plain"))) == []


def test_an_abort_undoes_the_finished_batch(balanced):
    old, label = balanced.response()["version"], balanced.lab.version(python_files("aborted") | SLOW_HOOK)
    with load(balanced.address) as counts:
        request = balanced.begin_update(with_policy("Rolling") | {PROPERTIES: {"STAGE": "new"}}, VersionLabel=label)
        wait_for_event(balanced, request, "Batch 1: Completed")
        balanced.client.abort_environment_update(EnvironmentId=balanced.id)
        assert "The environment update was aborted." in balanced.wait(request)
    assert set(counts) == {old, "aborted"}
    assert balanced.describe()["VersionLabel"] != label and "STAGE" not in balanced.response()["variables"]
    assert_settled(balanced)


def test_a_deployment_survives_its_leader_and_an_environment_its_zone(region):
    lab = BeanstalkLab(region.client)
    environment = lab.create(python_files("first"), TWO_INSTANCES | QUICK_CHECKS | with_policy("Rolling"))
    address, leader = environment.address, region.meta_leader()
    with load(address) as counts:
        request = environment.begin_update(VersionLabel=lab.version(python_files("second") | SLOW_HOOK))
        wait_for_event(environment, request, "Batch 1: Starting")
        region.chaos("kill", leader)
        assert environment.wait(request) == []
    assert set(counts) == {"first", "second"}
    assert sum("Batch 2: Completed" in message for message in environment.events(RequestId=request)) == 1
    assert_settled(environment)
    region.chaos("start", leader)
    region.wait_whole()

    zone = environment.instances()[0]["AvailabilityZone"]
    region.chaos("kill", f"az-{zone[-1]}")
    poll("twenty successful requests in a row", lambda: all(get(address)[0] == 200 for _ in range(20)))

    def is_replaced():
        others = [one for one in environment.instances() if one["AvailabilityZone"] != zone]
        return [one.get("Deployment", {}).get("Status") for one in others] == ["Deployed", "Deployed"]

    poll("two instances in the other zones", is_replaced, 300)
    environment.wait_for_health("Ok")
    hosts = {}
    poll(
        "responses of both instances",
        lambda: hosts.update([((one := environment.response())["host"], one["version"])]) or len(hosts) == 2,
    )
    assert set(hosts.values()) == {"second"}
