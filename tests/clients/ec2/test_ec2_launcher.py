"""What the launcher's commands do to EC2 instances, and the package sources that instances get."""

import pathlib
import shutil
import subprocess

import pytest
from ec2_lab import Lab
from own_region import OwnRegion, wait_for

HOST = "compute-node-a1"
BOOT_ID = "cat /proc/sys/kernel/random/boot_id"


@pytest.fixture
def region():
    region = OwnRegion()
    try:
        region.up()
        yield region
    finally:
        region.remove()


def process_state(pid):
    """None once the process has exited."""
    try:
        state = pathlib.Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()[0]
    except OSError:
        return None
    return None if state in "ZX" else state


def loop_devices():
    listed = subprocess.run(["losetup", "--list", "--noheadings", "--output", "BACK-FILE"], capture_output=True, text=True)
    return listed.stdout


def test_an_instance_outlives_its_node_and_agent_but_not_its_region(region):
    lab = Lab(region.client("ec2"))
    instance = lab.launch("us-east-1a")
    boot, run_dir = instance.run(BOOT_ID), region.root / region.name / "hosts" / HOST / "run"
    holder = (run_dir / "sandbox.pid").read_text().split()[0]
    assert region.status()[HOST]["instances"] == [instance.id]
    assert f"- {HOST}: {instance.id}" in region.table()
    assert "its actions are kill, start, pause and resume" in region.process("chaos", "cut", f"instance:{instance.id}").stderr
    for action in ("kill", "start"):
        assert "no reachable host has" in region.process("chaos", action, "instance:i-00000000000000000").stderr

    region.up("--set", "compute-node:log=warn")
    assert "(3 replaced)" in region.run("upgrade")
    # Without its agent, the host is stopped by force.
    region.chaos("kill-agent", HOST)
    region.chaos("stop", HOST)
    region.up()
    region.chaos("pause", HOST)
    child = pathlib.Path(f"/proc/{holder}/task/{holder}/children").read_text().split()[0]
    wait_for("the sandbox is paused", lambda: process_state(child) == "T")
    region.chaos("resume", HOST)
    assert instance.wait_for_ssh().run(BOOT_ID) == boot

    cgroups = [pathlib.Path(line) for line in (run_dir / "cgroups").read_text().splitlines()]
    assert cgroups and all(cgroup.exists() for cgroup in cgroups)
    region.run("down", "--wipe")
    assert process_state(holder) is None and not run_dir.exists()
    assert not any(cgroup.exists() for cgroup in cgroups)
    assert region.name not in pathlib.Path("/proc/self/mountinfo").read_text()
    wait_for("the loop devices are released", lambda: region.name not in loop_devices())
    shutil.rmtree(lab.directory)


@pytest.mark.long
def test_apt_pip_and_npm_work_and_keep_a_users_settings(lab):
    instance = lab.launch()
    instance.sudo("apt-get update -q && apt-get install -qy --no-install-recommends npm", timeout_s=900)
    instance.sudo("pip install -q six && python3 -c 'import six'")
    instance.run("""npm install ms && node -e 'require("ms")'""")
    files = "/etc/apt/sources.list /etc/npmrc /etc/pip.conf"
    instance.sudo(f"echo '# mine' | tee -a {files}")
    instance.stop().start()
    assert instance.run(f"cat {files}").count("# mine") == 3
    instance.run("python3 -m venv venv && venv/bin/pip install -q six")
