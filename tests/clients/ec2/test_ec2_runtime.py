"""How instances boot, stop and fail, and what they can take from their host."""

import datetime
import json
import os
import pathlib
import signal
import socket

import pytest
from calls import chaos
from ec2_lab import Lab, killed, poll
from own_region import OwnRegion

pytestmark = pytest.mark.uses("cloudwatch")

HOSTS = pathlib.Path(os.environ["BREAKWATER_ROOT"], os.environ.get("BREAKWATER_NAME", "breakwater"), "hosts")
BOOT_ID = "cat /proc/sys/kernel/random/boot_id"
USER_DATA = "#!/bin/sh\necho ran >> /var/tmp/user-data\necho user data has $((6 * 7))\n"
# It starts as many processes as it can, prints their number, and ends them.
FORKS = """
import subprocess
children = []
try:
    while len(children) < 3000:
        children.append(subprocess.Popen(["/bin/sleep", "600"]))
except BlockingIOError:
    pass
print(len(children))
for child in children:
    child.kill()
for child in children:
    child.wait()
"""


@pytest.fixture(scope="module")
def instance(lab):
    return lab.launch(InstanceType="t3.nano", UserData=USER_DATA)


def run_directory(instance):
    return HOSTS / instance.host / "run"


def node_status(instance):
    """The status page of the instance's node, which is empty while that is down."""
    try:
        with socket.socket(socket.AF_UNIX) as connection:
            connection.connect(str(run_directory(instance) / "compute-node.sock"))
            connection.sendall(b"GET /status HTTP/1.0\r\n\r\n")
            return json.loads(connection.makefile("rb").read().partition(b"\r\n\r\n")[2])
    except (OSError, ValueError):
        return {}


def cgroups(instance):
    return [pathlib.Path(top, instance.id) for top in (run_directory(instance) / "cgroups").read_text().splitlines()]


def host_pids(instance):
    lists = [path for cgroup in cgroups(instance) for path in cgroup.rglob("cgroup.procs")]
    return {int(pid) for path in lists for pid in path.read_text().split()}


def init_pid(instance):
    return json.loads((run_directory(instance) / "instances" / instance.id / "boot.json").read_text())["init"]["pid"]


def is_alive(pid):
    return pathlib.Path(f"/proc/{pid}").exists()


def wait_for_new_boot(instance, previous):
    poll("another boot", lambda: instance.ssh(BOOT_ID).stdout.strip() not in ("", previous))


def instance_status(instance):
    return instance.ec2.describe_instance_status(InstanceIds=[instance.id])["InstanceStatuses"][0]["InstanceStatus"]["Status"]


def test_systemd_boots_and_runs_user_data(instance):
    assert "Multi-User System" in instance.wait_for_console("user data has 42")
    instance.assert_no_failed_units()
    variables = instance.sudo("cat /proc/1/environ").split("\0")
    assert {variable.partition("=")[0] for variable in variables if variable} == {"TERM", "container"}
    assert instance.ssh(f"sudo test -e {HOSTS}").returncode == 1
    assert pathlib.Path(f"/proc/{init_pid(instance)}").stat().st_uid not in (0, os.getuid())


def test_an_instance_and_its_console_survive_a_crash_of_the_node(instance):
    boot_id, node = instance.run(BOOT_ID), node_status(instance)["pid"]
    chaos("kill-node", instance.host)
    poll("a new node", lambda: (status := node_status(instance)).get("ready") and status["pid"] != node)
    assert instance.wait_for_ssh().run(BOOT_ID) == boot_id
    instance.sudo("echo after the crash > /dev/console")
    assert "user data has 42" in instance.wait_for_console("after the crash")


def test_a_killed_host_leaves_nothing_and_boots_its_instance_again(instance):
    boot_id = instance.sudo(f"echo synced > /root/before-kill; sync /root/before-kill /root; {BOOT_ID}")
    pids, directories = host_pids(instance), [cgroup.parent for cgroup in cgroups(instance)]
    host_directory = str(HOSTS / instance.host)
    assert init_pid(instance) in pids

    def has_loop_device():
        try:
            return any(host_directory in path.read_text() for path in pathlib.Path("/sys/block").glob("loop*/loop/backing_file"))
        except OSError:
            return True

    with killed(instance.host):
        poll("the processes to exit", lambda: not any(is_alive(pid) for pid in pids))
        poll("the loop devices to be released", lambda: not has_loop_device())
        assert not [directory for directory in directories if directory.exists()]
        assert host_directory not in pathlib.Path("/proc/self/mountinfo").read_text()
    wait_for_new_boot(instance, boot_id)
    assert instance.sudo("cat /root/before-kill") == "synced"


def test_a_killed_instance_fails_its_check_until_it_is_started(instance):
    boot_id, pid = instance.run(BOOT_ID), init_pid(instance)
    with killed(f"instance:{instance.id}"):
        assert not is_alive(pid)
        poll("a failed status check", lambda: instance_status(instance) == "impaired")
        assert instance.state == "running"
        assert instance.id not in node_status(instance)["instances"]
    wait_for_new_boot(instance, boot_id)
    poll("a passed status check", lambda: instance_status(instance) == "ok")


@pytest.mark.parametrize("cause", ["api", "command", "crash"])
def test_an_instance_boots_again(instance, cause):
    boot_id = instance.run(BOOT_ID)
    if cause == "api":
        instance.ec2.reboot_instances(InstanceIds=[instance.id])
    elif cause == "command":
        instance.ssh("sudo reboot")
    else:
        os.kill(init_pid(instance), signal.SIGKILL)
    wait_for_new_boot(instance, boot_id)
    assert instance.state == "running"


def test_a_stop_shuts_down_cleanly_and_keeps_the_disk(instance):
    instance.sudo("systemd-run -p RemainAfterExit=yes -p 'ExecStop=/bin/touch /root/stopped-cleanly' true")
    instance.sudo("echo before the stop > /dev/console")
    instance.stop()
    assert not [cgroup for cgroup in cgroups(instance) if cgroup.exists()]
    assert "before the stop" in instance.console()
    assert instance.start().sudo("test -e /root/stopped-cleanly; cat /var/tmp/user-data") == "ran"


def test_a_power_off_from_inside_stops_the_instance(instance):
    instance.ssh("sudo poweroff")
    assert instance.wait_for_state("stopped").describe()["StateReason"]["Code"] == "Client.InstanceInitiatedShutdown"
    instance.start()


def test_a_process_that_exceeds_the_memory_is_killed_alone(instance):
    if not any((cgroup / name).exists() for cgroup in cgroups(instance) for name in ("memory.max", "memory.limit_in_bytes")):
        pytest.skip("this machine gives the region no memory controller")
    boot_id = instance.run(BOOT_ID)
    assert instance.run("python3 -c 'b\"x\" * (200 << 20)'; echo $?") == "0"
    assert instance.run("python3 -c 'b\"x\" * (700 << 20)'; echo $?") == "137"
    assert instance.run(BOOT_ID) == boot_id


def test_the_number_of_processes_is_bounded(instance):
    assert 500 < int(instance.sudo("systemd-run --quiet --pipe -p TasksMax=infinity python3", stdin=FORKS)) < 1024
    assert node_status(instance)["ready"]


@pytest.mark.long
def test_a_forced_stop_ends_a_shutdown_that_hangs(instance):
    stop = "ExecStop=/bin/sh -c 'echo hanging > /dev/console; sleep 100; touch /root/finished'"
    instance.sudo(f'systemd-run -p RemainAfterExit=yes -p TimeoutStopSec=infinity -p "{stop}" true')
    instance.ec2.stop_instances(InstanceIds=[instance.id])
    instance.wait_for_console("hanging\n")
    assert instance.state == "stopping"
    assert instance.stop(Force=True).start().ssh("sudo test -e /root/finished").returncode == 1


@pytest.mark.long
def test_a_paused_instance_fails_its_check_and_continues(instance):
    boot_id = instance.run(BOOT_ID)
    chaos("pause", f"instance:{instance.id}")
    try:
        poll("a failed status check", lambda: instance_status(instance) == "impaired")
    finally:
        chaos("resume", f"instance:{instance.id}")
    assert instance.run(BOOT_ID) == boot_id


@pytest.mark.long
def test_a_root_volume_without_init_fails_to_start_with_the_reason(lab):
    broken = lab.launch()
    broken.sudo("rm /sbin/init")
    broken.stop().ec2.start_instances(InstanceIds=[broken.id])
    assert "/sbin/init" in broken.wait_for_state("stopped").describe()["StateReason"]["Message"]


@pytest.mark.long
def test_cloudwatch_has_the_use_of_an_instance(instance, session):
    def maximum(metric):
        now = datetime.datetime.now(datetime.UTC)
        points = cloudwatch.get_metric_statistics(
            Namespace="AWS/EC2",
            MetricName=metric,
            Dimensions=[{"Name": "InstanceId", "Value": instance.id}],
            StartTime=now - datetime.timedelta(minutes=10),
            EndTime=now + datetime.timedelta(minutes=1),
            Period=60,
            Statistics=["Maximum"],
        )["Datapoints"]
        return max((point["Maximum"] for point in points), default=0)

    cloudwatch = session.client("cloudwatch")
    instance.run("cat > upload; sync upload; timeout 25 sha256sum /dev/zero; true", stdin="x" * 5_000_000)
    for metric, least in [("CPUUtilization", 5), ("NetworkIn", 2_000_000), ("EBSWriteBytes", 2_000_000)]:
        poll(metric, lambda metric=metric, least=least: maximum(metric) > least, 180)


@pytest.mark.long
def test_down_shuts_instances_down_and_up_boots_them():
    region = OwnRegion()
    try:
        region.up()
        with Lab(region.client("ec2")) as lab:
            instance = lab.launch()
            instance.sudo("systemd-run -p RemainAfterExit=yes -p 'ExecStop=/bin/touch /root/stopped-cleanly' true")
            region.down()
            region.up()
            instance.wait_for_ssh().sudo("test -e /root/stopped-cleanly")
    finally:
        region.remove()
