"""Creates volumes and snapshots for tests, and waits for their states."""

import contextlib
import subprocess
from collections.abc import Iterator
from typing import Any

import boto3
from ec2_lab import Instance, Lab, poll
from identities import settles
from own_region import BREAKWATER, retried

ZONE, OTHER_ZONE = "us-east-1a", "us-east-1b"


@contextlib.contextmanager
def temporary_account() -> Iterator[Any]:
    """Yields a session of a new account, and deletes the account afterwards."""
    command = [BREAKWATER, "account"]
    profile = subprocess.run([*command, "create", "--temporary"], check=True, capture_output=True, text=True).stdout.strip()
    try:
        session = boto3.Session(profile_name=profile)
        settles(session.client("sts").get_caller_identity, "OK")
        yield session
    finally:
        subprocess.run([*command, "delete", profile], check=True, capture_output=True)


def describe_volume(ec2: Any, volume_id: str) -> dict[str, Any]:
    return retried(lambda: ec2.describe_volumes(VolumeIds=[volume_id]))["Volumes"][0]


def describe_snapshot(ec2: Any, snapshot_id: str) -> dict[str, Any]:
    return retried(lambda: ec2.describe_snapshots(SnapshotIds=[snapshot_id]))["Snapshots"][0]


def wait_for_volume(ec2: Any, volume_id: str, state: str = "available") -> dict[str, Any]:
    def read() -> dict[str, Any] | None:
        volume = describe_volume(ec2, volume_id)
        assert volume["State"] != "error", ec2.describe_volume_status(VolumeIds=[volume_id])
        return volume if volume["State"] == state else None

    return poll(f"{volume_id} to be {state}", read)


def wait_for_deletion(ec2: Any, volume_id: str) -> None:
    filters = [{"Name": "volume-id", "Values": [volume_id]}]
    poll(f"{volume_id} to be deleted", lambda: not ec2.describe_volumes(Filters=filters)["Volumes"])


def wait_for_snapshot(ec2: Any, snapshot_id: str) -> dict[str, Any]:
    def read() -> dict[str, Any] | None:
        snapshot = describe_snapshot(ec2, snapshot_id)
        assert snapshot["State"] != "error", snapshot
        return snapshot if snapshot["State"] == "completed" else None

    return poll(f"{snapshot_id} to be completed", read)


def create_volume(lab: Lab, zone: str = ZONE, **members: Any) -> str:
    size = {} if "SnapshotId" in members else {"Size": 1}
    volume_id = lab.ec2.create_volume(AvailabilityZone=zone, **{**size, **members})["VolumeId"]
    lab.defer(lab.ec2.delete_volume, VolumeId=volume_id)
    wait_for_volume(lab.ec2, volume_id)
    return volume_id


def start_snapshot(lab: Lab, volume_id: str, **members: Any) -> str:
    snapshot_id = lab.ec2.create_snapshot(VolumeId=volume_id, **members)["SnapshotId"]
    lab.defer(lab.ec2.delete_snapshot, SnapshotId=snapshot_id)
    return snapshot_id


def create_snapshot(lab: Lab, volume_id: str, **members: Any) -> str:
    return wait_for_snapshot(lab.ec2, start_snapshot(lab, volume_id, **members))["SnapshotId"]


def attach(instance: Instance, volume_id: str, device: str) -> None:
    def states() -> list[str]:
        return [attachment["State"] for attachment in describe_volume(instance.ec2, volume_id)["Attachments"]]

    instance.ec2.attach_volume(VolumeId=volume_id, InstanceId=instance.id, Device=device)
    poll(f"{volume_id} to be attached", lambda: states() == ["attached"])


def detach(ec2: Any, volume_id: str, **members: Any) -> None:
    ec2.detach_volume(VolumeId=volume_id, **members)
    wait_for_volume(ec2, volume_id)


def root_volume_id(instance: Instance) -> str:
    description = instance.describe()
    (root,) = (one for one in description["BlockDeviceMappings"] if one["DeviceName"] == description["RootDeviceName"])
    return root["Ebs"]["VolumeId"]
