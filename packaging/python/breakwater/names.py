"""The DNS names of rehearsal mode (docs/guides/names.md)."""

from __future__ import annotations

import os
import time
import uuid
from collections.abc import Sequence
from typing import TYPE_CHECKING

from breakwater.client import BreakwaterError
from breakwater.launcher import find_program

if TYPE_CHECKING:
    from breakwater.account import Account

# The edge polls its routes five times a second.
PROPAGATION_S = 1


def wrap(account: Account, command: Sequence[str | os.PathLike[str]]) -> list[str]:
    folder = account.region.folder
    if not folder:
        raise BreakwaterError("Only a region of this machine can give names to its programs.")
    if isinstance(command, str):
        raise TypeError("The command must be a list of arguments.")
    options = [f"--root={folder.parent}", f"--name={folder.name}", f"--account={account.id}"]
    return [find_program(), "with-names", *options, "--", *(os.fspath(argument) for argument in command)]


def replace_addresses(account: Account, load_balancer: str, wait: bool) -> None:
    __tracebackhide__ = True
    members = {"Action": "replace-addresses", "Target": load_balancer, "Account": account.id, "ClientToken": str(uuid.uuid4())}
    fault = account.region.client.call("InjectFault", **members)["Fault"]
    if wait:
        time.sleep(fault["SilentTime"] - fault["StartTime"] + PROPAGATION_S)
