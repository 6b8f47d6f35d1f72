"""The region stays up when its front doors are slow or a record crashes a task, and `status` says what is wrong."""

import contextlib
import http.client
import json
import os
import pathlib
import signal
import time
import urllib.request

import pytest
from own_region import DYNAMODB, FRONT, OwnRegion, create, retried, wait_for

pytestmark = pytest.mark.uses("cloudwatch")

CONTROL = [f"control-node-{zone}1" for zone in "abc"]


@pytest.fixture(scope="module")
def started(request):
    region, failed_before = OwnRegion(), request.session.testsfailed
    try:
        region.up()
        yield region
    finally:
        region.down()
    if request.session.testsfailed == failed_before:
        region.remove()
    else:
        print(f"logs and data are kept in {region.directory}")


@pytest.fixture
def region(started):
    started.up()
    started.wait_whole()
    return started


def is_stopped(pid):
    try:
        return all("\nState:\tT" in path.read_text() for path in pathlib.Path(f"/proc/{pid}/task").glob("*/status"))
    except (FileNotFoundError, ProcessLookupError):
        # A thread has just ended.
        return False


@contextlib.contextmanager
def stalled(pids):
    """To the edge, a process that gets no CPU time looks the same."""
    try:
        for pid in pids:
            os.kill(pid, signal.SIGSTOP)
        # Threads keep running until one of them has received the signal.
        wait_for("all threads have stopped", lambda: all(is_stopped(pid) for pid in pids))
        yield
    finally:
        for pid in pids:
            os.kill(pid, signal.SIGCONT)


def send(region, connection=None):
    connection = connection or http.client.HTTPConnection("127.0.0.1", FRONT + region.offset, timeout=60)
    connection.request("GET", "/_breakwater/health")
    return connection


def status_of(connection):
    try:
        with connection.getresponse() as response:
            response.read()
            return response.status
    except ConnectionError:
        return "closed"


def open_connections(region):
    """Opens connections until every front door has some."""
    def counts():
        with urllib.request.urlopen(region.front_of("edge").replace(f":{DYNAMODB}", ":9400/status")) as response:
            return [backend["open"] for backend in json.load(response)["backends"] if backend["name"] in CONTROL]

    def one_more():
        connections.append(send(region))
        assert status_of(connections[-1]) == 200
        return all(counts())

    connections = []
    wait_for("earlier connections are closed", lambda: not any(counts()))
    wait_for("every front door has a connection", one_more)
    return connections


def test_front_doors_that_are_all_slow_keep_their_connections_and_get_new_ones(region):
    connections = open_connections(region)
    with stalled([region.status()[host]["pid"] for host in CONTROL]):
        waiting = [send(region, connection) for connection in connections]
        # The fault's duration: several times what the edge allows a single hung front door, and its search for one.
        time.sleep(2)
        waiting.append(send(region))
        time.sleep(4)
    assert [status_of(connection) for connection in waiting] == [200] * len(waiting)


def test_connections_to_one_hung_front_door_are_closed(region):
    connections = open_connections(region)
    with stalled([region.status()[CONTROL[0]]["pid"]]):
        assert {status_of(connection) for connection in [send(region, one) for one in connections]} == {200, "closed"}
        assert [status_of(send(region)) for _ in range(6)] == [200] * 6


def test_status_counts_the_replicas_of_a_resting_group_whose_follower_is_dead(region):
    create(region.dynamodb(), "resting")

    def group():
        return next((group for name, group in region.groups().items() if "resting" in name), {})

    def row():
        return next(line for line in region.table().splitlines() if line.startswith("table") and "resting" in line)

    wait_for("the group rests", lambda: group().get("role") == "resting")
    assert "3, at rest" in row() and region.is_whole()
    follower = next(member["node"] for member in group()["members"] if member["node"] != group()["leader"])
    region.chaos("kill", follower)
    assert "2/3" in row()
    assert any("resting" in problem and problem.endswith(f"down or behind: {follower}") for problem in region.problems())


@pytest.mark.parametrize("fault", ["crash", pytest.param("error", marks=pytest.mark.slow)])
def test_a_record_that_crashes_its_task_is_set_aside_and_reported(region, fault):
    """The fault `crash` aborts the process, and `error` panics."""
    cloudwatch = region.client("cloudwatch")
    for host in CONTROL:
        region.chaos("stop", host)
    region.settings = f'control-node: faults = "task.alarm={fault}@1"'
    region.up()
    region.settings = ""
    alarm = {"AlarmName": f"poison-{fault}", "Namespace": "Shop", "MetricName": "Sold", "Statistic": "Sum", "Period": 10,
             "EvaluationPeriods": 1, "Threshold": 1, "ComparisonOperator": "GreaterThanThreshold"}
    retried(lambda: cloudwatch.put_metric_alarm(**alarm))

    def is_reported():
        return any(alarm["AlarmName"] in problem and "set aside" in problem for problem in region.problems())

    wait_for("the alarm is set aside", is_reported)
    wait_for("every host is ready", lambda: all(host["ready"] for host in region.status().values()))
    assert not region.is_whole()
    # The next leader may try it too before the second crash is counted.
    assert sum(region.status()[host]["restarts"] for host in CONTROL) in ((2, 3) if fault == "crash" else (0,))
    retried(lambda: region.client("iam").create_user(UserName=f"after-{fault}"))

    retried(lambda: cloudwatch.delete_alarms(AlarmNames=[alarm["AlarmName"]]))
    region.wait_whole()
    for host in CONTROL:
        region.chaos("stop", host)


def test_tasks_go_on_after_a_panic_and_an_unreadable_record_and_status_shows_both(region):
    for host in CONTROL:
        region.chaos("stop", host)
    region.settings = 'control-node: faults = "task.pass=error#3;task.decode=error@1"'
    region.up()
    region.settings = ""

    def get(host, path):
        address = region.front_of(host).rpartition(":")[0]
        with urllib.request.urlopen(f"{address}:9400{path}", timeout=20) as response:
            return response.read().decode()

    def recovered(host):
        tasks = json.loads(get(host, "/status"))["tasks"]
        return [task["name"] for task in tasks if task["panics"] == 1 and task["last_error"] is None]

    for host in CONTROL:
        [name] = wait_for("the task that panicked has run again", lambda host=host: recovered(host))
        assert f'task_panics_total{{task="{name}"}} 1' in get(host, "/metrics")

    cloudwatch, names = region.client("cloudwatch"), ["unreadable-1", "unreadable-2"]
    for name in names:
        retried(lambda name=name: cloudwatch.put_metric_alarm(
            AlarmName=name, Namespace="Shop", MetricName="Sold", Statistic="Sum", Period=10, EvaluationPeriods=1, Threshold=1,
            ComparisonOperator="GreaterThanThreshold"))

    def both_are_reported():
        problems = [problem for problem in region.problems() if "can't be decoded" in problem]
        return all(any(name in problem for problem in problems) for name in names)

    wait_for("the task went on from the first record to the second", both_are_reported)
    assert all(host["ready"] for host in region.status().values())
    retried(lambda: cloudwatch.delete_alarms(AlarmNames=names))
    # The fault also hits records that stay, such as the managed nodes of the hosts.
    wait_for("the deleted records are no longer reported", lambda: not any("unreadable-" in one for one in region.problems()))
    for host in CONTROL:
        region.chaos("stop", host)
    region.up()
    region.wait_whole()
