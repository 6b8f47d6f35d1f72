"""A private AWS region that you can break on purpose. The guide is docs/guides/ci.md."""

from breakwater.client import AccessKey, ApiError, BreakwaterError, Client, Event, Fault, Host
from breakwater.waiting import WaitTimeout, wait_for

__all__ = ["AccessKey", "ApiError", "BreakwaterError", "Client", "Event", "Fault", "Host", "WaitTimeout", "wait_for"]
