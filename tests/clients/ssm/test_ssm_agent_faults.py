"""Commands on hosts that are processes. They run on this machine, so the scripts only echo and sleep."""

import pathlib

import pytest
from botocore.exceptions import ClientError
from calls import outcome
from ec2_lab import poll
from own_region import OwnRegion, retried
from ssm_lab import FINAL_STATUSES

HOST = "dax-node-b1"
HOST_COUNT = 22


class Hosts:
    def __init__(self, region):
        self.region, self.ssm = region, region.client("ssm")
        self.ids = poll("all hosts", lambda: len(ids := self.online()) == HOST_COUNT and ids)

    def online(self):
        nodes = retried(lambda: self.ssm.describe_instance_information(MaxResults=50))["InstanceInformationList"]
        return {node["ComputerName"]: node["InstanceId"] for node in nodes if node["PingStatus"] == "Online"}

    def send(self, script, host=HOST):
        request = {"InstanceIds": [self.ids[host]], "DocumentName": "AWS-RunShellScript", "Parameters": {"commands": [script]}}
        return retried(lambda: self.ssm.send_command(**request))["Command"]["CommandId"]

    def result(self, command_id, host=HOST):
        def ended():
            invocation = retried(lambda: self.ssm.get_command_invocation(CommandId=command_id, InstanceId=self.ids[host]))
            return invocation["Status"] in FINAL_STATUSES and invocation

        return poll(f"the end of command {command_id}", ended)

    def run(self, script, host=HOST):
        return self.result(self.send(script, host), host)

    def accepts_commands(self, host=HOST):
        return outcome(self.send, script="echo", host=host) != "InvalidInstanceId"

    def allow_commands(self):
        self.region.up("--host-commands")
        poll("a command to be accepted", self.accepts_commands)

    def start_waiting_script(self, file):
        """Each run appends its process id to the file, and waits for the file to be removed."""
        command_id = self.send(f"echo $$ >>{file}; while [ -e {file} ]; do sleep 0.1; done; echo after")
        poll("the script's start", lambda: file.exists() and file.read_text())
        return command_id


@pytest.fixture(scope="module")
def hosts():
    region = OwnRegion()
    try:
        region.up()
        yield Hosts(region)
    finally:
        region.remove()


def is_running(pid):
    try:
        return pathlib.Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()[0] != "Z"
    except OSError:
        return False


def test_hosts_run_commands_only_while_the_option_is_on(hosts):
    with pytest.raises(ClientError, match="--host-commands"):
        hosts.send("echo")
    hosts.allow_commands()
    poll("the edge", lambda: hosts.accepts_commands("edge"))
    assert hosts.run("echo $AWS_SSM_INSTANCE_ID $AWS_CONFIG_FILE", "edge")["StandardOutputContent"] == hosts.ids["edge"] + "\n"
    rebooting = hosts.run("exit 194")
    assert rebooting["Status"] == "Failed" and "only instances" in rebooting["StandardErrorContent"]
    hosts.region.up("--no-host-commands")
    poll("a command to be refused", lambda: not hosts.accepts_commands())


def test_a_script_outlives_its_agent_but_not_its_host(hosts, tmp_path):
    hosts.allow_commands()
    survivor = hosts.start_waiting_script(tmp_path / "survivor")
    hosts.region.chaos("kill-agent", HOST)
    hosts.region.chaos("start", HOST)
    assert hosts.run("echo back")["StandardOutputContent"] == "back\n"
    [pid] = (tmp_path / "survivor").read_text().split()
    assert is_running(pid)
    (tmp_path / "survivor").unlink()
    assert hosts.result(survivor)["StandardOutputContent"] == "after\n"

    victim = hosts.start_waiting_script(tmp_path / "victim")
    hosts.region.chaos("kill", HOST)
    hosts.region.chaos("start", HOST)
    invocation = hosts.result(victim)
    assert invocation["Status"] == "Failed" and "interrupted" in invocation["StandardErrorContent"]
    [pid] = (tmp_path / "victim").read_text().split()
    assert not is_running(pid)


@pytest.mark.long
@pytest.mark.parametrize(("fault", "repair"), [("kill", "start"), ("cut", "heal")])
def test_an_agent_leaves_the_control_node_that_it_has_lost(hosts, tmp_path, fault, repair):
    hosts.allow_commands()
    command_id = hosts.start_waiting_script(tmp_path / "runs")
    hosts.region.chaos(fault, "control-node-b1")
    try:
        assert len((tmp_path / "runs").read_text().split()) == 1
        (tmp_path / "runs").unlink()
        assert hosts.result(command_id)["StandardOutputContent"] == "after\n"
        assert hosts.run("echo next")["StandardOutputContent"] == "next\n"
    finally:
        hosts.region.chaos(repair, "control-node-b1")
        hosts.region.wait_whole()
