"""Bug 7: EC2 refuses a launch with a new instance profile. The program is launch_server.py."""

import pytest
from botocore.exceptions import ClientError
from breakwater import Account
from launch_server import CORRECT, FLAWED, launch


def test_flawed_passes_with_the_mode_off(account: Account) -> None:
    assert launch("web", **FLAWED) == f"arn:aws:iam::{account.id}:instance-profile/web"


def test_flawed_fails_with_the_mode_on(account: Account) -> None:
    # The scale is 1, because a slow machine might outlast a shorter delay.
    with account.rehearsal(), pytest.raises(ClientError, match=r"InvalidParameterValue.*Invalid IAM Instance Profile name"):
        launch("web", **FLAWED)


def test_correct_passes_with_the_mode_on(account: Account, scale: float) -> None:
    with account.rehearsal(scale=scale) as mode:
        assert launch("web", **CORRECT) == f"arn:aws:iam::{account.id}:instance-profile/web"
        assert "instance-profile/web" in [delay.resource for delay in mode.delays("iam-propagation")]
