"""Sessions while hosts die."""

import pytest
from calls import chaos
from ec2_lab import killed
from shell_client import open_terminal

pytestmark = [pytest.mark.long, pytest.mark.slow, pytest.mark.uses("ec2")]


def test_a_session_survives_the_loss_of_each_control_node(fleet):
    with open_terminal(fleet.launch().id) as terminal:
        for count, zone in enumerate("abc", 1):
            with killed(f"control-node-{zone}1"):
                terminal.type("n=$((n+1))\r")
                assert terminal.output("echo $n") == str(count)


def test_a_paused_instance_ends_the_command(fleet):
    instance = fleet.launch()
    with open_terminal(instance.id) as terminal:
        chaos("pause", f"instance:{instance.id}")
        try:
            terminal.expect("The instance doesn't respond.")
        finally:
            chaos("resume", f"instance:{instance.id}")
        assert terminal.wait() == 255


def test_a_dead_host_ends_the_command(fleet):
    instance = fleet.launch()
    with open_terminal(instance.id) as terminal, killed(instance.host):
        terminal.expect("The instance's host is unreachable.")
        assert terminal.wait() == 255
