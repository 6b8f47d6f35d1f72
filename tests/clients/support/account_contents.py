"""What an account has: the responses of all its lists, its records in the control store, and a region's servers."""

import contextlib
import http.client
import json
import os
import pathlib
import re
import socket
from typing import Any

from botocore import xform_name
from botocore.exceptions import ClientError
from derived import coverage_table
from derived.account import User
from own_region import OwnRegion
from stored_chunks import stored_chunks

Lists = dict[str, Any]

READING_VERBS = ("BatchGet", "Describe", "Get", "List", "Lookup")
# Their responses are random, or grow with every call. The tests check the last two separately.
VARYING = ("GetRandomPassword", "GetSessionToken", "ListMetrics", "LookupEvents")
# The ids and addresses that two new accounts don't share.
GENERATED = re.compile(r"\b[a-z]+-[0-9a-f]{17}\b|\bAIDA[A-Z0-9]+|\b[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}\b")
SERVERS = ("postgres", "redis-server", "valkey-server", "memcached")


def read_lists(user: User) -> Lists:
    """Calls every operation of every service that reads and has no required member. An error counts as its code."""
    lists = {}
    for rows in coverage_table.read().values():
        for row in rows:
            if not row.operation.startswith(READING_VERBS) or row.input.required_members or row.operation in VARYING:
                continue
            try:
                response = getattr(user.client(row.client), xform_name(row.operation))()
                del response["ResponseMetadata"]
            except ClientError as error:
                response = error.response["Error"]["Code"]
                assert error.response["ResponseMetadata"]["HTTPStatusCode"] < 500, (row.operation, error)
                assert not re.search("Denied|Unauthorized|Token", response), (row.operation, error)
            lists[f"{row.client} {row.operation}"] = response
    return lists


def _without_generated(value: Any) -> Any:
    if isinstance(value, dict):
        return {key: _without_generated(member) for key, member in value.items()}
    if isinstance(value, list):
        return sorted((_without_generated(item) for item in value), key=repr)
    if isinstance(value, str):
        return GENERATED.sub("ID", value)
    return "TIME" if hasattr(value, "tzinfo") else value


def differences(lists: Lists, expected: Lists) -> Lists:
    """Returns the lists that differ in more than generated ids, times and order."""
    return {name: value for name, value in lists.items() if _without_generated(value) != _without_generated(expected[name])}


def region_folder() -> pathlib.Path:
    return pathlib.Path(os.environ["BREAKWATER_ROOT"]) / os.environ["BREAKWATER_NAME"]


def admin(host: str, path: str, body: str) -> str:
    connection = http.client.HTTPConnection(host)
    connection.sock = socket.socket(socket.AF_UNIX)
    with contextlib.closing(connection):
        connection.sock.settimeout(60)
        connection.sock.connect(str(region_folder() / "hosts" / host / "run/control-node.sock"))
        connection.request("POST", path, body)
        response = connection.getresponse()
        text = response.read().decode()
        assert response.status == 200, text
        return text


def stored_keys(account_id: str, host: str = "control-node-a1") -> set[str]:
    """Returns the keys of the control store that mention the account, also in their values."""
    keys = json.loads(admin(host, "/accounts/mentions", json.dumps({"account": account_id})))["keys"]
    # These are the region's history, audit events on their way, and the last uses of keys, which nodes write late.
    return {key for key in keys if not key.startswith(("topology/timeline/", "audit/outbox/", "control/used/"))}


def chunks() -> set[tuple[str, str]]:
    return stored_chunks(region_folder() / "hosts")


def processes() -> dict[int, tuple[str, int]]:
    """Returns the name and the parent of each process that hasn't exited, by pid."""
    found = {}
    for process in pathlib.Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            head, _, tail = (process / "stat").read_text().rpartition(") ")
            state, parent = tail.split()[:2]
            if state != "Z":
                found[int(process.name)] = (head.partition("(")[2], int(parent))
    return found


def servers(region: OwnRegion, *instance_ids: str) -> dict[int, str]:
    """Returns the names of the main processes of a region's databases and caches, and of these instances, by pid."""
    running, found = processes(), {}
    # An instance outlives its node, so it isn't the node's child.
    for pid in (pid for pid, (name, _) in running.items() if name == "systemd"):
        with contextlib.suppress(OSError):
            cgroups = pathlib.Path(f"/proc/{pid}/cgroup").read_text()
            if any(instance_id in cgroups for instance_id in instance_ids):
                found[pid] = "systemd"
    parents = {host["pid"] for host in region.status().values()}
    while parents:
        children = {pid: name for pid, (name, parent) in running.items() if parent in parents}
        found |= {pid: name for pid, name in children.items() if name in SERVERS}
        parents = children.keys() - found.keys()
    return found
