"""Maintenance windows while control nodes die."""

import pytest
from ec2_lab import killed
from own_region import retried
from windows_lab import Window

pytestmark = [pytest.mark.long, pytest.mark.slow, pytest.mark.uses("ec2")]


def test_each_task_runs_once_although_the_leader_dies(fleet):
    instance = fleet.launch()
    with Window(fleet.ssm) as window:
        on_instance = window.add_target("InstanceIds", instance.id)
        for number in range(6):
            window.add_command(f"echo {number} >>/run/tasks", Priority=number, **on_instance)
        execution_id = window.open()
        with killed("meta-leader"):
            assert window.wait(execution_id) == "SUCCESS"
        assert len(window.executions()) == 1
    assert retried(lambda: fleet.output(instance, "cat /run/tasks")).split() == list("012345")
