"""Reads what databases and caches deliver to CloudWatch Logs."""

from typing import Any

from own_region import wait_for


def matching(logs: Any, group: str, text: str = "", **members: Any) -> list[dict[str, Any]]:
    """Returns the events that contain the text. The log group need not exist yet."""
    pages = logs.get_paginator("filter_log_events").paginate(logGroupName=group, **members)
    try:
        return [event for event in pages.search("events") if text in event["message"]]
    except logs.exceptions.ResourceNotFoundException:
        return []


def delivered(logs: Any, group: str, text: str = "", **members: Any) -> list[dict[str, Any]]:
    """Waits for events that contain the text, and returns them."""
    return wait_for(f"{group} has {text!r}", lambda: matching(logs, group, text, **members))


def group_names(logs: Any, prefix: str) -> list[str]:
    return [group["logGroupName"] for group in logs.describe_log_groups(logGroupNamePrefix=prefix)["logGroups"]]
