"""Replication groups for tests."""

from typing import Any

from identities import name
from own_region import wait_for

SMALL = {"CacheNodeType": "cache.t3.micro"}


def described(elasticache: Any, group: str) -> dict:
    return elasticache.describe_replication_groups(ReplicationGroupId=group)["ReplicationGroups"][0]


def available(elasticache: Any, group: str) -> dict:
    return wait_for("a group", lambda: [g for g in [described(elasticache, group)] if g["Status"] == "available"])[0]


def make(elasticache: Any, **more: Any) -> str:
    group = name("g")
    elasticache.create_replication_group(ReplicationGroupId=group, ReplicationGroupDescription="of a test", **{**SMALL, **more})
    available(elasticache, group)
    return group


def delete_snapshot(elasticache: Any, snapshot: str) -> None:
    """A snapshot can be deleted only when it is complete."""
    wait_for("a snapshot", lambda: [s for s in elasticache.describe_snapshots(SnapshotName=snapshot)["Snapshots"]
                                    if s["SnapshotStatus"] == "available"])
    elasticache.delete_snapshot(SnapshotName=snapshot)
