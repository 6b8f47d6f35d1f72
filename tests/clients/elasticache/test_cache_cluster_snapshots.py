"""Snapshots of ElastiCache's replication groups in cluster mode."""

import datetime

import pytest
import redis
from caches import available, delete_snapshot, described, make
from calls import outcome
from identities import ONCE, name
from own_region import wait_for

KEYS = {f"k{n}": str(n) for n in range(300)}
SLOTS = ["0-4999", "5000-16383"]


@pytest.fixture(scope="module")
def elasticache(session):
    return session.client("elasticache", config=ONCE)


def connect(elasticache, group):
    endpoint = available(elasticache, group)["ConfigurationEndpoint"]
    return redis.RedisCluster(endpoint["Address"], endpoint["Port"], decode_responses=True)


def completed(elasticache, snapshot):
    def describe():
        return elasticache.describe_snapshots(SnapshotName=snapshot, ShowNodeGroupConfig=True)["Snapshots"][0]

    wait_for("a snapshot", lambda: describe()["SnapshotStatus"] != "creating")
    assert describe()["SnapshotStatus"] == "available"
    return describe()


def assert_has_all_keys(elasticache, group):
    cache = connect(elasticache, group)
    assert {key: cache.get(key) for key in KEYS} == KEYS
    assert sum(node.redis_connection.dbsize() for node in cache.get_primaries()) == len(KEYS)


@pytest.fixture(scope="module")
def snapshot(elasticache):
    """The final snapshot of an encrypted group with two shards of different sizes."""
    shards = [{"Slots": slots} for slots in SLOTS]
    group = make(elasticache, NodeGroupConfiguration=shards, Engine="valkey", AtRestEncryptionEnabled=True)
    connect(elasticache, group).mset_nonatomic(KEYS)
    snapshot = name("s")
    of_member = {"CacheClusterId": f"{group}-0001-001", "SnapshotName": snapshot}
    assert outcome(elasticache.create_snapshot, **of_member) == "InvalidParameterValue"
    elasticache.delete_replication_group(ReplicationGroupId=group, FinalSnapshotIdentifier=snapshot)
    describe = elasticache.describe_replication_groups
    wait_for("the deletion", lambda: outcome(describe, ReplicationGroupId=group) == "ReplicationGroupNotFoundFault")
    yield snapshot
    delete_snapshot(elasticache, snapshot)


def test_a_copy_under_another_key_restores_every_shard(elasticache, snapshot, new_key):
    key, copy = new_key(), name("s")
    elasticache.copy_snapshot(SourceSnapshotName=snapshot, TargetSnapshotName=copy, KmsKeyId=key)
    description = completed(elasticache, copy)
    assert (description["NumNodeGroups"], description["Engine"], description["KmsKeyId"]) == (2, "valkey", key)
    assert [node["NodeGroupConfiguration"]["Slots"] for node in description["NodeSnapshots"]] == SLOTS
    group = make(elasticache, SnapshotName=copy)
    assert [shard["Slots"] for shard in described(elasticache, group)["NodeGroups"]] == SLOTS
    assert_has_all_keys(elasticache, group)
    manual = name("s")
    elasticache.create_snapshot(ReplicationGroupId=group, SnapshotName=manual)
    assert [node["NodeGroupId"] for node in completed(elasticache, manual)["NodeSnapshots"]] == ["0001", "0002"]
    elasticache.delete_replication_group(ReplicationGroupId=group)
    elasticache.delete_snapshot(SnapshotName=copy)
    elasticache.delete_snapshot(SnapshotName=manual)


def test_a_restore_needs_cluster_mode_and_the_slots_of_the_snapshot(elasticache, snapshot):
    request = {"ReplicationGroupId": name("g"), "ReplicationGroupDescription": "refused", "SnapshotName": snapshot}
    other_slots = [{"Slots": "0-99"}, {"Slots": "100-16383"}]
    for refused in ({"NumNodeGroups": 1}, {"ClusterMode": "disabled"}, {"NodeGroupConfiguration": other_slots}):
        assert outcome(elasticache.create_replication_group, **request, **refused) == "InvalidParameterCombination"


@pytest.mark.long
@pytest.mark.parametrize("count", [1, 3])
def test_a_restore_into_another_number_of_shards_migrates_the_keys(elasticache, snapshot, count):
    group = name("g")
    elasticache.create_replication_group(
        ReplicationGroupId=group,
        ReplicationGroupDescription="resharded",
        SnapshotName=snapshot,
        ClusterMode="enabled",
        NumNodeGroups=count,
        ReplicasPerNodeGroup=1,
    )
    early = {"ReplicationGroupId": group, "SnapshotName": name("s")}
    assert outcome(elasticache.create_snapshot, **early) == "InvalidReplicationGroupState"
    assert len(available(elasticache, group)["NodeGroups"]) == count
    assert_has_all_keys(elasticache, group)
    elasticache.delete_replication_group(ReplicationGroupId=group)


@pytest.mark.long
def test_an_automatic_snapshot_has_every_shard(elasticache, snapshot):
    group = make(elasticache, SnapshotName=snapshot)
    # The first snapshot is taken in the first window that begins after the group's creation.
    begin = datetime.datetime.now(datetime.UTC) + datetime.timedelta(minutes=1)
    window = f"{begin:%H:%M}-{begin + datetime.timedelta(hours=1):%H:%M}"
    elasticache.modify_replication_group(ReplicationGroupId=group, SnapshotRetentionLimit=1, SnapshotWindow=window)
    wait_for("the window", lambda: datetime.datetime.now(datetime.UTC) >= begin.replace(second=0))
    [automatic] = wait_for("a snapshot", lambda: elasticache.describe_snapshots(ReplicationGroupId=group)["Snapshots"])
    assert completed(elasticache, automatic["SnapshotName"])["SnapshotSource"] == "automated"
    restored = make(elasticache, SnapshotName=automatic["SnapshotName"])
    assert_has_all_keys(elasticache, restored)
    for each in (group, restored):
        elasticache.delete_replication_group(ReplicationGroupId=each)
