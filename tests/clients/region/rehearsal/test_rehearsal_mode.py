"""The switch of rehearsal mode: the command line, HTTP, the timeline, and the seed."""

import json
import os
import subprocess

import pytest
from rehearsal_lab import new_account

from breakwater import ApiError, Client, wait_for  # isort: skip

TRUST = json.dumps({"Statement": {"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": {"Service": "ec2.amazonaws.com"}}})


def breakwater(*arguments, succeeds=True):
    done = subprocess.run([os.environ["BREAKWATER_BIN"], *arguments], capture_output=True, text=True, timeout=120, check=False)
    assert succeeds is None or (done.returncode == 0) == succeeds, done.stderr
    return done.stdout + done.stderr


def client_of(account):
    return Client(account.region.endpoint, account.key)


def test_the_command_adds_and_removes_behaviours_and_status_shows_them(rehearsal_account):
    own = ("--account", rehearsal_account.id)
    line = f"rehearsal mode is on in account {rehearsal_account.id}: %s, scale 0.5, seed 7"

    assert breakwater("chaos", "rehearsal", "on", "--scale", "0.5", "--seed", "7", *own).strip() == line % "default"
    changed = line % "default, rds-address without pages"
    breakwater("chaos", "rehearsal", "on", "rds-address", *own)
    assert breakwater("chaos", "--name", os.environ["BREAKWATER_NAME"], "rehearsal", "off", "pages", *own).strip() == changed
    assert changed in breakwater("status", succeeds=None)
    states = dict(row.split()[:2] for row in breakwater("chaos", "rehearsal", *own).splitlines())
    assert (states["rds-outage"], states["pages"], states["cache-address"]) == ("on", "off", "off")
    assert "rds-outage" in breakwater("chaos", "rehearsal", "on", "rds", *own, succeeds=False)
    assert "0.01 to 10" in breakwater("chaos", "rehearsal", "on", "--scale", "0", *own, succeeds=False)
    assert "no account" in breakwater("chaos", "rehearsal", "on", "--account", "999999999999", succeeds=False)

    assert breakwater("chaos", "rehearsal", "off", *own).strip() == f"rehearsal mode is off in account {rehearsal_account.id}"
    assert client_of(rehearsal_account).call("GetRehearsal") == {"Delays": []}
    # A table may have the name of a subcommand.
    assert "table rehearsal doesn't exist" in breakwater("chaos", "split", "rehearsal", succeeds=False)


def test_an_account_switches_only_itself_and_a_reset_ends_its_rehearsal(rehearsal_account, rehearsal_region):
    own = client_of(rehearsal_account)
    for account in ("*", rehearsal_region.first_account().id):
        for operation in ("EnableRehearsal", "DisableRehearsal", "GetRehearsal"):
            with pytest.raises(ApiError, match="AccessDenied"):
                own.call(operation, Account=account)

    assert own.call("EnableRehearsal", Behaviours=["pages"])["Rehearsal"]["Behaviours"] == ["pages"]
    with rehearsal_account.rehearsal("duplicates", scale=0.5) as nested:
        assert nested.behaviours == ["pages", "duplicates"]
    restored = own.call("GetRehearsal")["Rehearsal"]
    assert (restored["Behaviours"], restored["Scale"]) == (["pages"], 1)

    rehearsal_account.reset()
    wait_for(lambda: "Rehearsal" not in own.call("GetRehearsal"), what="the reset to end the rehearsal")


def test_the_same_seed_draws_the_same_delays_and_other_accounts_see_none(rehearsal_region):
    def delays(account, seed):
        iam = account.client("iam")
        with account.rehearsal("iam-propagation", seed=seed) as mode:
            for name in ("reader", "writer"):
                iam.create_role(RoleName=name, AssumeRolePolicyDocument=TRUST)
            drawn = wait_for(mode.delays, lambda delays: len(delays) == 2, what="a delay for each role")
            texts = [f"iam-propagation of {delay.resource}: {delay.seconds:.3f} s" for delay in drawn]
            wait_for(lambda: set(texts) <= {event.text for event in client_of(account).get_timeline()}, what="their events")
        for name in ("reader", "writer"):
            iam.delete_role(RoleName=name)
        return sorted(texts)

    with new_account(rehearsal_region) as first, new_account(rehearsal_region) as second:
        drawn = delays(first, 7)
        assert [event for event in client_of(second).get_timeline() if first.id in event.text or event.kind == "Delay"] == []
        assert delays(second, 7) == drawn
        assert delays(first, 7) == drawn
        assert delays(first, 8) != drawn
