"""An application on the live map: its load balancer, its targets, their requests and errors."""

import contextlib
import os
import subprocess
import threading

import pytest
from balancer_traffic import Site
from ec2_lab import Lab
from identities import name
from region_map import MapPage

pytestmark = pytest.mark.uses("cloudwatch", "ec2", "elasticloadbalancing")


@pytest.fixture(scope="module")
def site(session):
    with Lab(session.client("ec2")) as lab:
        yield Site(lab, session.client("elbv2"), "ab")


@contextlib.contextmanager
def requests_to(listener, path):
    stop = threading.Event()

    def send():
        while not stop.wait(0.05):
            listener.status(path)

    thread = threading.Thread(target=send)
    thread.start()
    try:
        yield
    finally:
        stop.set()
        thread.join()


def open_map(driver):
    link = subprocess.run([os.environ["BREAKWATER_BIN"], "console"], check=True, capture_output=True, text=True).stdout
    return MapPage(driver, link.strip())


def test_a_load_balancer_shows_its_targets_requests_and_errors(site, driver):
    listener, _ = site.serve()
    balancer, page = site.balancer.arn.split("/")[2], open_map(driver)

    def targets(state):
        return sorted((one["zone"], one["id"], one["state"]) for one in state["targets"] if one["of"] == balancer)

    def all_are(target_state):
        return [(f"az-{zone}", instance.id, target_state) for zone, instance in zip("ab", site.instances, strict=True)]

    def has_figures(state):
        requests, errors, latency = state["balancers"].get(balancer, ["0", "0", ""])
        return requests != "0" and errors == "0" and latency.endswith("s")

    with requests_to(listener, "/"):
        state = page.until("requests and their latency", has_figures)
        assert targets(state) == all_are("serving")
        assert "errors" not in state["summary"]
    with requests_to(listener, "/status/500"):
        page.until("errors", lambda state: state["balancers"][balancer][1] != "0" and targets(state) == all_are("failing"))
        page.until("the summary", lambda state: f"{balancer} returns errors" in state["summary"])
    page.until("the errors' end", lambda state: "errors" not in state["summary"] and targets(state) == all_are("serving"))


@pytest.mark.slow
def test_an_alarm_that_only_scales_in_gets_no_banner(session, driver, account):
    cloudwatch, idle, busy = session.client("cloudwatch"), name("idle"), name("busy")
    policy = f"arn:aws:autoscaling:us-east-1:{account}:scalingPolicy:{'0' * 8}:autoScalingGroupName/web:policyName/scale"
    try:
        for alarm, comparison in ((idle, "LessThanThreshold"), (busy, "GreaterThanThreshold")):
            cloudwatch.put_metric_alarm(
                AlarmName=alarm, Namespace="Shop", MetricName="Load", Statistic="Sum", Period=3600, EvaluationPeriods=1,
                Threshold=1, ComparisonOperator=comparison, TreatMissingData="breaching", AlarmActions=[policy])
            cloudwatch.set_alarm_state(AlarmName=alarm, StateValue="ALARM", StateReason="test")
        state = open_map(driver).until("the other alarm", lambda state: any(busy in notice for notice in state["notices"]))
        assert not any(idle in notice for notice in state["notices"])
    finally:
        cloudwatch.delete_alarms(AlarmNames=[idle, busy])
