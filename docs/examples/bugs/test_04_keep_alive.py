"""Bug 4: sporadic 502s from gunicorn behind a load balancer. The program is gunicorn_settings.py."""

import collections
import contextlib
import http.client
import pathlib
import shlex
import time
from collections.abc import Iterator

import pytest
from breakwater import Account

# The image of Elastic Beanstalk's Python platform has gunicorn.
IMAGE = "ami-0deb1a00000001012"
PORTS = {"flawed": 8001, "correct": 8002}
PROGRAM = pathlib.Path(__file__).with_name("gunicorn_settings.py").read_text()
START = "systemd-run -E SETTINGS={} gunicorn --chdir /srv --config /srv/shop.py --bind 0.0.0.0:{} shop:application\n"


@pytest.fixture(scope="module")
def address(module_account: Account) -> str:
    """A load balancer with a listener for each of the two servers on one instance."""
    ec2, elb = module_account.client("ec2"), module_account.client("elbv2")
    subnets = ec2.describe_subnets()["Subnets"][:2]
    security_group = ec2.create_security_group(GroupName="web", Description="web")["GroupId"]
    ec2.authorize_security_group_ingress(GroupId=security_group, IpProtocol="tcp", FromPort=8001, ToPort=8002, CidrIp="0.0.0.0/0")
    script = f"#!/bin/sh\nprintf %s {shlex.quote(PROGRAM)} >/srv/shop.py\n" + "".join(START.format(*one) for one in PORTS.items())
    instance = ec2.run_instances(
        ImageId=IMAGE,
        InstanceType="t3.micro",
        MinCount=1,
        MaxCount=1,
        SubnetId=subnets[0]["SubnetId"],
        SecurityGroupIds=[security_group],
        UserData=script,
    )["Instances"][0]["InstanceId"]
    balancer = elb.create_load_balancer(Name="web", Subnets=[one["SubnetId"] for one in subnets], SecurityGroups=[security_group])
    balancer = balancer["LoadBalancers"][0]
    # The first launch on a machine builds the image.
    patient = {"Delay": 1, "MaxAttempts": 1200}
    ec2.get_waiter("instance_running").wait(InstanceIds=[instance], WaiterConfig=patient)
    for name, port in PORTS.items():
        group = elb.create_target_group(Name=name, Protocol="HTTP", Port=port, VpcId=subnets[0]["VpcId"])
        group = group["TargetGroups"][0]["TargetGroupArn"]
        elb.register_targets(TargetGroupArn=group, Targets=[{"Id": instance}])
        actions = [{"Type": "forward", "TargetGroupArn": group}]
        elb.create_listener(LoadBalancerArn=balancer["LoadBalancerArn"], Protocol="HTTP", Port=port, DefaultActions=actions)
        elb.get_waiter("target_in_service").wait(TargetGroupArn=group, WaiterConfig=patient)
    return balancer["DNSName"]


def statuses(address: str, settings: str, seconds: float) -> Iterator[int]:
    """Sends ten requests a second."""
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        with contextlib.closing(http.client.HTTPConnection(address, PORTS[settings], timeout=30)) as connection:
            connection.request("GET", "/")
            yield connection.getresponse().status
        time.sleep(0.1)


def test_flawed_passes_with_the_mode_off(address: str) -> None:
    assert set(statuses(address, "flawed", 20)) == {200}


def test_flawed_gets_502_with_the_mode_on(module_account: Account, address: str, scale: float) -> None:
    with module_account.rehearsal(scale=scale):
        assert next((status for status in statuses(address, "flawed", 120) if status != 200), None) == 502
        # Only the reuse of a connection failed: the server is up, and serves most requests.
        assert collections.Counter(statuses(address, "flawed", 3)).most_common(1)[0][0] == 200


def test_correct_passes_with_the_mode_on(module_account: Account, address: str, scale: float) -> None:
    with module_account.rehearsal(scale=scale):
        assert set(statuses(address, "correct", 30)) == {200}
