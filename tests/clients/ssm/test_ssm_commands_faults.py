"""Commands while agents are cut off and control nodes die."""

import contextlib

import pytest
from calls import chaos
from ec2_lab import killed, poll
from own_region import retried

pytestmark = [pytest.mark.long, pytest.mark.slow, pytest.mark.uses("ec2")]


@pytest.fixture(scope="module")
def instance(fleet):
    return fleet.launch()


@contextlib.contextmanager
def paused(instance):
    chaos("pause", f"instance:{instance.id}")
    try:
        yield
    finally:
        chaos("resume", f"instance:{instance.id}")


def wait_for_details(fleet, instance, command_id, details):
    names = {"CommandId": command_id, "InstanceId": instance.id}
    poll(details, lambda: retried(lambda: fleet.ssm.get_command_invocation(**names))["StatusDetails"] == details)


def test_a_stopped_agent_gets_its_command_later(fleet, instance):
    instance.sudo("systemctl stop amazon-ssm-agent")
    command_id = fleet.send(instance, "echo ran >>/run/later")
    wait_for_details(fleet, instance, command_id, "Delayed")
    instance.sudo("systemctl start amazon-ssm-agent")
    assert fleet.wait_for_command(command_id)["Status"] == "Success"
    assert fleet.output(instance, "cat /run/later") == "ran"


def test_a_command_that_is_not_delivered_in_time_never_runs(fleet, instance):
    instance.sudo("systemctl stop amazon-ssm-agent")
    command = fleet.wait_for_command(fleet.send(instance, "touch /run/too-late", TimeoutSeconds=30))
    expected = {"Status": "TimedOut", "StatusDetails": "DeliveryTimedOut", "DeliveryTimedOutCount": 1, "ErrorCount": 0}
    assert command.items() >= expected.items()
    poll("the connection to be lost", lambda: fleet.ping_status(instance.id) == "ConnectionLost")
    instance.sudo("systemctl start amazon-ssm-agent")
    assert fleet.run(fleet.wait_until_online(instance), "test ! -e /run/too-late")["Status"] == "Success"


def test_a_paused_instance_runs_its_command_once_it_resumes(fleet, instance):
    with paused(instance):
        command_id = fleet.send(instance, "echo ran >>/run/resumed")
        wait_for_details(fleet, instance, command_id, "Delayed")
    assert fleet.wait_for_command(command_id)["Status"] == "Success"
    assert fleet.output(instance, "cat /run/resumed") == "ran"


def test_a_command_survives_the_loss_of_the_leader(fleet, instance):
    command_id = fleet.send(instance, "echo ran >>/run/once; until [ -e /run/go ]; do sleep 0.2; done; cat /run/once")
    wait_for_details(fleet, instance, command_id, "InProgress")
    with killed("meta-leader"):
        fleet.wait_for_command(retried(lambda: fleet.send(instance, "touch /run/go")))
        assert fleet.wait_for_command(command_id)["Status"] == "Success"
    invocation = retried(lambda: fleet.ssm.get_command_invocation(CommandId=command_id, InstanceId=instance.id))
    assert invocation["StandardOutputContent"] == "ran\n"
    # The edge spreads these over the control nodes, among them the one that has restarted.
    poll("all control nodes to agree", lambda: {fleet.ping_status(instance.id) for _ in range(12)} == {"Online"})


def test_terminating_an_instance_ends_its_command(fleet):
    instance = fleet.launch()
    instance.sudo("systemctl stop amazon-ssm-agent")
    command_id = fleet.send(instance, "true")
    instance.terminate()
    wait_for_details(fleet, instance, command_id, "Undeliverable")
    assert fleet.wait_for_command(command_id)["Status"] == "Failed"
