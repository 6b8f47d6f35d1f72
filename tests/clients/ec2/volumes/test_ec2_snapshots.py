"""Snapshots: their point in time, increments, copies, garbage collection, and the replacement of root volumes."""

import datetime
import os
import pathlib
import re

import pytest
from calls import outcome
from ec2_lab import Lab, killed, poll
from ec2_volumes import (
    OTHER_ZONE,
    ZONE,
    attach,
    create_snapshot,
    create_volume,
    describe_snapshot,
    describe_volume,
    detach,
    root_volume_id,
    start_snapshot,
    wait_for_deletion,
    wait_for_snapshot,
    wait_for_volume,
)

pytestmark = pytest.mark.uses("cloudwatch")

REGION = pathlib.Path(os.environ["BREAKWATER_ROOT"], os.environ.get("BREAKWATER_NAME", "breakwater"))
DEVICE = "/dev/sdf"
MB = 1_000_000


@pytest.fixture(scope="module")
def ec2(lab):
    return lab.ec2


@pytest.fixture(scope="module")
def instance(lab):
    return lab.launch(ZONE)


def write_random(instance, offset_mib, length_mib):
    instance.sudo(f"dd if=/dev/urandom of={DEVICE} bs=1M seek={offset_mib} count={length_mib} iflag=fullblock conv=fsync,notrunc")


def checksum(instance):
    return instance.sudo(f"head -c 48M {DEVICE} | cksum")


def restored_checksum(lab, instance, snapshot_id, **members):
    volume_id = create_volume(lab, SnapshotId=snapshot_id, **members)
    attach(instance, volume_id, DEVICE)
    result = checksum(instance)
    detach(lab.ec2, volume_id)
    return result


def copy_snapshot(lab, source_id, **members):
    snapshot_id = lab.ec2.copy_snapshot(SourceRegion="us-east-1", SourceSnapshotId=source_id, **members)["SnapshotId"]
    lab.defer(lab.ec2.delete_snapshot, SnapshotId=snapshot_id)
    return wait_for_snapshot(lab.ec2, snapshot_id)


def log_lines(node_prefix, *words):
    lines = (line for log in REGION.glob(f"hosts/{node_prefix}*/log/{node_prefix}*.log") for line in log.read_text().splitlines())
    return [line for line in lines if all(word in line for word in words)]


def stored_bytes(snapshot_id):
    """The host logs this at once, while the metric takes up to a minute."""
    (line,) = poll("the upload's log line", lambda: log_lines("compute-node", "uploaded snapshot", snapshot_id))
    return int(re.search(r"stored_bytes\W+(\d+)", line)[1])


def collections(account):
    return len(log_lines("control", "removed unused snapshot data", account))


def replace_root(instance, **members):
    task_id = instance.ec2.create_replace_root_volume_task(InstanceId=instance.id, **members)["ReplaceRootVolumeTask"][
        "ReplaceRootVolumeTaskId"
    ]

    def has_succeeded():
        (task,) = instance.ec2.describe_replace_root_volume_tasks(ReplaceRootVolumeTaskIds=[task_id])["ReplaceRootVolumeTasks"]
        assert task["TaskState"] != "failed"
        return task["TaskState"] == "succeeded"

    poll("the root volume to be replaced", has_succeeded)
    instance.wait_for_ssh()


def test_a_snapshot_is_described_and_cannot_be_shared(lab, ec2, account, key):
    volume_id, tags = create_volume(lab, Size=2), [{"Key": "Name", "Value": key}]
    snapshot_id = create_snapshot(lab, volume_id, Description=key, TagSpecifications=[{"ResourceType": "snapshot", "Tags": tags}])
    filters = [{"Name": "description", "Values": [key]}]
    (snapshot,) = ec2.describe_snapshots(OwnerIds=["self"], Filters=filters)["Snapshots"]
    expected = {"VolumeId": volume_id, "VolumeSize": 2, "OwnerId": account, "Progress": "100%", "Encrypted": False, "Tags": tags}
    assert {member: snapshot[member] for member in expected} == expected
    assert ec2.describe_snapshots(OwnerIds=["amazon"], Filters=filters)["Snapshots"] == []
    assert describe_volume(ec2, create_volume(lab, OTHER_ZONE, SnapshotId=snapshot_id))["Size"] == 2
    assert outcome(ec2.create_volume, AvailabilityZone=ZONE, SnapshotId=snapshot_id, Size=1) == "InvalidParameterValue"

    attribute = {"SnapshotId": snapshot_id, "Attribute": "createVolumePermission"}
    assert ec2.describe_snapshot_attribute(**attribute)["CreateVolumePermissions"] == []
    assert outcome(ec2.modify_snapshot_attribute, **attribute, OperationType="add", GroupNames=["all"]) == "UnsupportedOperation"
    assert outcome(ec2.copy_snapshot, SourceRegion="eu-west-1", SourceSnapshotId=snapshot_id) == "UnsupportedOperation"
    ec2.delete_snapshot(SnapshotId=snapshot_id)
    assert outcome(ec2.describe_snapshots, SnapshotIds=[snapshot_id]) == "InvalidSnapshot.NotFound"


@pytest.mark.slow
def test_snapshots_are_incremental_and_outlive_their_base_and_volume(lab, ec2, instance, account):
    volume_id = create_volume(lab)
    attach(instance, volume_id, DEVICE)
    write_random(instance, 0, 40)
    first_checksum, first = checksum(instance), start_snapshot(lab, volume_id)
    write_random(instance, 0, 10)
    second_checksum, second = checksum(instance), start_snapshot(lab, volume_id)
    write_random(instance, 20, 1)
    detach(ec2, volume_id)
    ec2.delete_volume(VolumeId=volume_id)
    assert wait_for_snapshot(ec2, second)["FullSnapshotSizeInBytes"] == 40 << 20
    wait_for_deletion(ec2, volume_id)
    assert 40 * MB < stored_bytes(first) < 43 * MB
    assert 10 * MB < stored_bytes(second) < 11 * MB
    assert restored_checksum(lab, instance, first) == first_checksum

    earlier = collections(account)
    ec2.delete_snapshot(SnapshotId=first)
    poll("garbage collection", lambda: collections(account) > earlier)
    assert restored_checksum(lab, instance, second) == second_checksum


def test_contents_survive_each_change_of_key(lab, ec2, instance, kms, new_key):
    volume_id, key_arn = create_volume(lab), new_key()
    attach(instance, volume_id, DEVICE)
    write_random(instance, 3, 2)
    expected, plain = checksum(instance), create_snapshot(lab, volume_id)
    detach(ec2, volume_id)
    assert stored_bytes(copy_snapshot(lab, plain)["SnapshotId"]) == 0

    encrypted = create_snapshot(lab, create_volume(lab, OTHER_ZONE, SnapshotId=plain, Encrypted=True, KmsKeyId=key_arn))
    assert describe_snapshot(ec2, encrypted)["KmsKeyId"] == key_arn
    assert stored_bytes(create_snapshot(lab, create_volume(lab, SnapshotId=encrypted))) == 0
    assert restored_checksum(lab, instance, encrypted, Encrypted=True, KmsKeyId="alias/aws/ebs") == expected

    copy = copy_snapshot(lab, encrypted, Encrypted=True, KmsKeyId="alias/aws/ebs")
    assert copy["KmsKeyId"] != key_arn
    kms.disable_key(KeyId=key_arn)
    assert outcome(ec2.create_volume, AvailabilityZone=ZONE, SnapshotId=encrypted) == "InvalidKMSKey.InvalidState"
    assert restored_checksum(lab, instance, copy["SnapshotId"]) == expected


def test_a_root_volume_is_not_deleted_for_the_snapshot_of_another_volume(lab, ec2, instance):
    request = {"InstanceId": instance.id, "SnapshotId": create_snapshot(lab, create_volume(lab, Size=1))}
    assert outcome(ec2.create_replace_root_volume_task, **request, DeleteReplacedRootVolume=True) == "InvalidParameterValue"


def test_a_root_volume_is_replaced_by_its_launch_state(lab, ec2, instance):
    previous = root_volume_id(instance)
    instance.sudo("touch /marker")
    replace_root(instance, DeleteReplacedRootVolume=True)
    assert instance.ssh("test -e /marker").returncode == 1
    assert root_volume_id(instance) != previous
    wait_for_deletion(ec2, previous)


@pytest.mark.long
def test_a_root_volume_is_replaced_from_an_incremental_snapshot(lab, ec2, instance, session):
    root = root_volume_id(instance)
    lab.defer(ec2.delete_volume, VolumeId=root)
    ec2.create_tags(Resources=[root], Tags=[{"Key": "team", "Value": "shop"}])
    (first,) = ec2.create_snapshots(InstanceSpecification={"InstanceId": instance.id}, CopyTagsFromSource="volume")["Snapshots"]
    lab.defer(ec2.delete_snapshot, SnapshotId=first["SnapshotId"])
    assert (first["VolumeId"], first["Tags"]) == (root, [{"Key": "team", "Value": "shop"}])
    expected = instance.sudo("head -c 10MB /dev/urandom > /data; cksum /data")
    second = create_snapshot(lab, root)
    instance.sudo("rm /data")
    replace_root(instance, SnapshotId=second)
    assert instance.run("cksum /data") == expected
    wait_for_volume(ec2, root)

    def data_points():
        now = datetime.datetime.now(datetime.UTC)
        return session.client("cloudwatch").get_metric_statistics(
            Namespace="AWS/EBS",
            MetricName="SnapshotBytesStored",
            Dimensions=[{"Name": "SnapshotId", "Value": second}],
            StartTime=now - datetime.timedelta(minutes=30),
            EndTime=now + datetime.timedelta(minutes=1),
            Period=60,
            Statistics=["Sum"],
        )["Datapoints"]

    assert 10 * MB < poll("the snapshot's metric", data_points)[0]["Sum"] < 30 * MB


@pytest.mark.long
def test_an_upload_continues_after_its_host_restarts(ec2):
    with Lab(ec2) as lab:
        instance, volume_id = lab.launch(ZONE), create_volume(lab)
        attach(instance, volume_id, DEVICE)
        write_random(instance, 0, 200)
        expected, snapshot_id = checksum(instance), start_snapshot(lab, volume_id)
        with killed(instance.host):
            detach(ec2, volume_id, Force=True)
            ec2.delete_volume(VolumeId=volume_id)
        wait_for_snapshot(ec2, snapshot_id)
        wait_for_deletion(ec2, volume_id)
        assert restored_checksum(lab, instance.wait_for_ssh(), snapshot_id) == expected


@pytest.mark.long
def test_a_snapshot_fails_if_its_host_stays_dead(lab, ec2):
    volume_id = create_volume(lab, OTHER_ZONE)
    with killed("compute-node-b1"):
        snapshot_id = start_snapshot(lab, volume_id)
        assert outcome(ec2.create_volume, AvailabilityZone=ZONE, SnapshotId=snapshot_id) == "IncorrectState"
        ec2.delete_volume(VolumeId=volume_id)
        poll("the snapshot to fail", lambda: describe_snapshot(ec2, snapshot_id)["State"] == "error", 300)
        wait_for_deletion(ec2, volume_id)
