"""The agent of Systems Manager in an instance: how it runs scripts, and that it runs each of them once."""

import json

import pytest
from calls import chaos
from ec2_lab import poll
from identities import name

pytestmark = pytest.mark.uses("ec2")

BOOT_ID = "cat /proc/sys/kernel/random/boot_id"
USER_DATA = """#!/bin/bash -e
yum install -y amazon-ssm-agent
systemctl enable amazon-ssm-agent
systemctl restart amazon-ssm-agent
"""


@pytest.fixture(scope="module")
def instance(fleet):
    instance = fleet.launch(UserData=USER_DATA)
    instance.wait_for_console("user data: finished")
    return instance


def result(fleet, instance, command_id):
    fleet.wait_for_command(command_id)
    return fleet.ssm.get_command_invocation(CommandId=command_id, InstanceId=instance.id)


def send_steps(fleet, instance, *steps):
    """Each step is the inputs of aws:runShellScript."""
    content = [{"name": f"step{n}", "action": "aws:runShellScript", "inputs": inputs} for n, inputs in enumerate(steps)]
    document = name("document")
    fleet.ssm.create_document(
        Name=document, DocumentType="Command", Content=json.dumps({"schemaVersion": "2.2", "mainSteps": content})
    )
    fleet.lab.defer(fleet.ssm.delete_document, Name=document)
    return fleet.send(instance, "", DocumentName=document, Parameters={})


def step_statuses(fleet, command_id):
    fleet.wait_for_command(command_id)
    [invocation] = fleet.ssm.list_command_invocations(CommandId=command_id, Details=True)["CommandInvocations"]
    return [step["Status"] for step in invocation["CommandPlugins"]]


class WaitingScript:
    """A script that counts its runs, and waits until it is released."""

    def __init__(self, instance):
        self.instance, self.file = instance, f"/root/{name('runs')}"
        self.text = f"echo run >>{self.file}; sync; echo before; until [ -e {self.file}.go ]; do sleep 0.1; done; echo after"

    def runs(self):
        return self.instance.sudo(f"cat {self.file} 2>/dev/null || true").count("run")

    def wait_until_started(self):
        poll("the script's start", self.runs)

    def release(self):
        self.instance.sudo(f"touch {self.file}.go")


def test_a_script_runs_as_root_with_the_instances_variables(fleet, instance):
    script = 'echo "$(id -un) $HOME $PWD $AWS_SSM_INSTANCE_ID $AWS_SSM_REGION_NAME $AWS_REGION ${AWS_ENDPOINT_URL%%:*}"'
    assert fleet.output(instance, script) == f"root /root /root {instance.id} us-east-1 us-east-1 https"
    assert fleet.output(instance, "#!/usr/bin/python3\nprint(6 * 7)") == "42"
    in_directory = {"commands": ["pwd; echo bad >&2; exit 3"], "workingDirectory": ["/var/tmp"]}
    failed = fleet.run(instance, "", Parameters=in_directory)
    assert (failed["Status"], failed["ResponseCode"], failed["StandardOutputContent"]) == ("Failed", 3, "/var/tmp\n")
    assert failed["StandardErrorContent"] == "bad\nfailed to run commands: exit status 3"
    missing = fleet.run(instance, "", Parameters={**in_directory, "workingDirectory": ["/missing"]})
    assert missing["Status"] == "Failed" and "/missing" in missing["StandardErrorContent"]


def test_the_program_is_read_only(fleet, instance):
    assert fleet.output(instance, "findmnt -no OPTIONS /dev/.ssm-agent").startswith("ro,")
    assert fleet.output(instance, "stat -c %U /dev/.ssm-agent /dev/.ssm-agent/* | sort -u") == "nobody"


def test_a_failure_that_exits_leaves_only_the_finally_step(fleet, instance):
    steps = [
        {"runCommand": ["echo 1 >/root/steps; false"], "onFailure": "exit"},
        {"runCommand": ["echo 2 >>/root/steps"]},
        {"runCommand": ["echo 3 >>/root/steps"], "finallyStep": True},
    ]
    assert fleet.wait_for_command(send_steps(fleet, instance, *steps))["Status"] == "Failed"
    assert fleet.output(instance, "cat /root/steps") == "1\n3"


def test_a_script_outlives_the_agent_and_the_compute_node_and_runs_once(fleet, instance):
    script = WaitingScript(instance)
    command_id = fleet.send(instance, script.text)
    script.wait_until_started()
    assert fleet.output(instance, "echo beside it") == "beside it"
    instance.sudo("systemctl restart amazon-ssm-agent")
    chaos("kill-node", instance.host)
    assert fleet.output(instance.wait_for_ssh(), "echo back") == "back"
    instance.sudo("systemctl kill --signal=KILL amazon-ssm-agent; systemctl stop amazon-ssm-agent")
    script.release()
    poll("the script's end", lambda: instance.ssh("pgrep -f '[r]un-step'").returncode == 1)
    instance.sudo("systemctl start amazon-ssm-agent")
    invocation = result(fleet, instance, command_id)
    assert (invocation["Status"], invocation["StandardOutputContent"], script.runs()) == ("Success", "before\nafter\n", 1)


def test_a_timeout_and_a_cancellation_kill_every_process_of_the_step(fleet, instance):
    script = "echo started; (setsid sleep 7001 &); trap '' TERM; sleep 7002"
    timed_out = fleet.run(instance, "", Parameters={"commands": [script], "executionTimeout": ["1"]})
    assert (timed_out["StatusDetails"], timed_out["ResponseCode"]) == ("ExecutionTimedOut", 137)
    assert instance.ssh("pgrep -x sleep").returncode == 1
    command_id = fleet.send(instance, script)
    poll("both processes", lambda: instance.ssh("pgrep -cx sleep").stdout == "2\n")
    fleet.ssm.cancel_command(CommandId=command_id)
    cancelled = result(fleet, instance, command_id)
    assert (cancelled["Status"], cancelled["StandardOutputContent"]) == ("Cancelled", "started\n")
    assert instance.ssh("pgrep -x sleep").returncode == 1


def test_endless_output_is_cut_and_fills_no_disk(fleet, instance):
    invocation = fleet.run(instance, "yes ü | head -c 100M; yes | head -c 1M >&2")
    assert invocation["Status"] == "Success"
    stdout, stderr = invocation["StandardOutputContent"], invocation["StandardErrorContent"]
    assert (len(stdout), len(stderr)) == (24_000, 8_000)
    assert stdout.startswith("ü\nü\n") and stdout.endswith("--output truncated--")
    measured = fleet.run(instance, "head -c 100M /dev/zero; du -sk /var/lib/breakwater-ssm >&2")
    assert int(measured["StandardErrorContent"].split()[0]) < 1_024


def test_a_daemon_keeps_running_and_writing_after_its_step_has_ended(fleet, instance):
    daemon = "while echo line; do echo >>/run/lines; sleep 0.05; done & echo $! >/run/daemon"
    assert fleet.run(instance, daemon)["Status"] == "Success"
    lines = int(instance.sudo("systemctl restart amazon-ssm-agent; wc -l </run/lines"))
    poll("more lines", lambda: int(instance.run("wc -l </run/lines")) > lines + 2)
    fleet.output(instance, "kill $(cat /run/daemon)")


def test_exit_code_194_reboots_and_runs_the_step_again(fleet, instance):
    script = f"{BOOT_ID}; [ -e /root/rebooted ] || {{ touch /root/rebooted; exit 194; }}"
    first_boot, second_boot = fleet.output(instance, script).split()
    assert first_boot != second_boot


@pytest.mark.long
def test_a_step_that_always_asks_for_a_reboot_fails_in_the_end(fleet, instance):
    invocation = fleet.run(instance, BOOT_ID + "; exit 194")
    assert (invocation["Status"], invocation["ResponseCode"]) == ("Failed", 194)
    assert len(set(invocation["StandardOutputContent"].split())) == 11


def test_a_step_that_loses_power_fails_and_does_not_run_again(fleet, instance):
    script = WaitingScript(instance.wait_for_ssh())
    command_id = send_steps(fleet, instance, {"runCommand": [script.text]}, {"runCommand": ["true"]})
    script.wait_until_started()
    chaos("kill", f"instance:{instance.id}")
    chaos("start", f"instance:{instance.id}")
    assert step_statuses(fleet, command_id) == ["Failed", "Success"]
    first = fleet.ssm.get_command_invocation(CommandId=command_id, InstanceId=instance.id, PluginName="step0")
    assert "interrupted" in first["StandardErrorContent"]
    instance.wait_for_ssh()
    assert script.runs() == 1


@pytest.mark.long
def test_an_instance_from_an_image_does_not_replay_its_journal(fleet, instance):
    script = WaitingScript(instance.wait_for_ssh())
    command_id = send_steps(fleet, instance, {"runCommand": [script.text]}, {"runCommand": ["touch /root/second"]})
    script.wait_until_started()
    ec2 = fleet.lab.ec2
    image_id = ec2.create_image(InstanceId=instance.id, Name=name("image"), NoReboot=True)["ImageId"]
    fleet.lab.defer(ec2.deregister_image, ImageId=image_id, DeleteAssociatedSnapshots=True)
    poll("the image", lambda: ec2.describe_images(ImageIds=[image_id])["Images"][0]["State"] == "available")
    script.release()
    assert step_statuses(fleet, command_id) == ["Success", "Success"]
    copy = fleet.launch(ImageId=image_id)
    assert fleet.output(copy, f"cat {script.file}; ls /var/lib/breakwater-ssm; [ ! -e /root/second ]") == f"run\n{copy.id}"


def test_an_instance_is_managed_once_it_gets_a_role(fleet):
    instance = fleet.lab.launch()
    poll("the agent", lambda: instance.ssh("systemctl is-active amazon-ssm-agent").returncode == 0)
    assert fleet.ping_status(instance.id) is None
    fleet.lab.ec2.associate_iam_instance_profile(InstanceId=instance.id, IamInstanceProfile={"Name": fleet.profile})
    assert fleet.output(fleet.wait_until_online(instance), "echo managed") == "managed"
