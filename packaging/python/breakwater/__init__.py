"""A private AWS region that you can break on purpose. The guide is docs/guides/ci.md."""

from breakwater.account import Account
from breakwater.client import AccessKey, ApiError, BreakwaterError, Client, Event, Fault, Host
from breakwater.faults import ActiveFault, Faults
from breakwater.load import Call, HttpError, Load, Pause
from breakwater.region import Region
from breakwater.rehearsal import Delay, Rehearsal
from breakwater.waiting import WaitTimeout, wait_for

__all__ = [
    "AccessKey",
    "Account",
    "ActiveFault",
    "ApiError",
    "BreakwaterError",
    "Call",
    "Client",
    "Delay",
    "Event",
    "Fault",
    "Faults",
    "Host",
    "HttpError",
    "Load",
    "Pause",
    "Region",
    "Rehearsal",
    "WaitTimeout",
    "wait_for",
]
