"""EC2 in the console: an instance with its volume, security group and console output."""

import pytest
from conftest import ONCE
from ec2_lab import Lab, poll

pytestmark = pytest.mark.uses("ec2")


def test_an_instance_is_shown_and_stopped(at, session, person, account):
    with Lab(session.client("ec2", config=ONCE)) as lab:
        tags = [{"ResourceType": "instance", "Tags": [{"Key": "Name", "Value": "<b>web</b>"}]}]
        [instance] = lab.run_instances(TagSpecifications=tags, UserData="#!/bin/sh\necho '<i>booted</i>'")
        instance.wait_for_state("running").wait_for_console("<i>booted</i>")
        at.sign_in(account, person, page="instances")
        assert [instance.id, "<b>web</b>", "running"] in [row[:3] for row in at.rows("#instances")]
        at.follow("Security groups")
        assert [lab.group_id, "tcp 22: 0.0.0.0/0"] in [[row[0], row[3]] for row in at.rows("#groups")]
        at.follow("Volumes")
        at.follow(instance.id)
        assert "<i>booted</i>" in at.text("#output")
        assert [row[-1] for row in at.rows("#volumes")] == [f"{instance.id} as /dev/xvda"]
        at.press("Stop")
        poll("the instance to stop", lambda: (at.open(f"instance?id={instance.id}"), at.text("#state") == "stopped")[1])
