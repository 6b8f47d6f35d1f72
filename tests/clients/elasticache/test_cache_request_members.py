"""Request members of ElastiCache and DAX work, are returned or are refused, and harmless repeats succeed."""

import pytest
from caches import SMALL, delete_snapshot, described
from calls import outcome
from identities import ONCE, name

pytestmark = pytest.mark.uses("dax")

TOKEN = "a-token-of-16-chars"
SLOW_LOG = {"LogType": "slow-log", "LogFormat": "json", "DestinationType": "cloudwatch-logs",
            "DestinationDetails": {"CloudWatchLogsDetails": {"LogGroup": "slow"}}}


@pytest.fixture(scope="module")
def elasticache(session):
    return session.client("elasticache", config=ONCE)


@pytest.fixture(scope="module")
def dax(session):
    return session.client("dax", config=ONCE)


@pytest.fixture(scope="module")
def topic(session, account):
    return f"arn:aws:sns:{session.region_name}:{account}:caches"


@pytest.fixture(scope="module")
def team(elasticache):
    team = name("team")
    elasticache.create_user_group(UserGroupId=team, Engine="redis", UserIds=["default"])
    yield team
    elasticache.delete_user_group(UserGroupId=team)


@pytest.fixture(scope="module")
def group(elasticache, topic, team):
    """It depends on `team` so that it is deleted first."""
    group = name("g")
    elasticache.create_replication_group(
        ReplicationGroupId=group, ReplicationGroupDescription="x", NumCacheClusters=2, TransitEncryptionEnabled=True,
        AuthToken=TOKEN, NotificationTopicArn=topic, LogDeliveryConfigurations=[SLOW_LOG], **SMALL)
    yield group
    elasticache.delete_replication_group(ReplicationGroupId=group)


@pytest.fixture
def create_cluster(elasticache):
    clusters = []

    def create(**members):
        cluster = elasticache.create_cache_cluster(CacheClusterId=name("c"), **SMALL, **members)["CacheCluster"]
        clusters.append(cluster["CacheClusterId"])
        return cluster
    yield create
    for cluster in clusters:
        elasticache.delete_cache_cluster(CacheClusterId=cluster)


@pytest.fixture
def create_dax(dax, account):
    cluster = name("c")
    yield lambda **members: dax.create_cluster(
        ClusterName=cluster, NodeType="dax.r5.large", IamRoleArn=f"arn:aws:iam::{account}:role/unused", **members)["Cluster"]
    outcome(dax.delete_cluster, ClusterName=cluster)


def test_only_a_user_group_can_replace_the_auth_token(elasticache, group, team):
    delete = {"ReplicationGroupId": group, "AuthTokenUpdateStrategy": "DELETE"}
    for token in {"AuthToken": TOKEN}, {}:
        assert outcome(elasticache.modify_replication_group, **delete, **token) == "InvalidParameterCombination"
    assert described(elasticache, group)["AuthTokenEnabled"]
    for _ in range(2):
        changed = elasticache.modify_replication_group(**delete, UserGroupIdsToAdd=[team])["ReplicationGroup"]
        assert (changed["AuthTokenEnabled"], changed["UserGroupIds"]) == (False, [team])


def test_members_that_protect_data_or_access_are_refused(elasticache, group):
    modify = elasticache.modify_replication_group
    assert outcome(modify, ReplicationGroupId=group, CacheSecurityGroupNames=["web"]) == "InvalidParameterValue"
    assert outcome(modify, ReplicationGroupId=group, TransitEncryptionMode="preferred") == "InvalidParameterCombination"
    assert outcome(elasticache.create_replication_group, ReplicationGroupId=group, ReplicationGroupDescription="x",
                   ServerlessCacheSnapshotName="backup", **SMALL) == "InvalidParameterCombination"


def test_descriptive_members_are_returned(elasticache, group, topic):
    [delivery] = described(elasticache, group)["LogDeliveryConfigurations"]
    assert delivery.items() >= SLOW_LOG.items()
    changed = elasticache.modify_replication_group(
        ReplicationGroupId=group, NotificationTopicStatus="inactive", SnapshottingClusterId=f"{group}-001",
        LogDeliveryConfigurations=[{"LogType": "slow-log", "Enabled": False}])["ReplicationGroup"]
    assert (changed["SnapshottingClusterId"], changed["LogDeliveryConfigurations"]) == (f"{group}-001", [])
    [member] = elasticache.describe_cache_clusters(CacheClusterId=f"{group}-001")["CacheClusters"]
    assert member["NotificationConfiguration"] == {"TopicArn": topic, "TopicStatus": "inactive"}


def test_repeating_a_change_succeeds(elasticache, group, team):
    for call in elasticache.increase_replica_count, elasticache.decrease_replica_count:
        repeated = call(ReplicationGroupId=group, NewReplicaCount=1, ApplyImmediately=True)
        assert len(repeated["ReplicationGroup"]["MemberClusters"]) == 2
    user = name("u")
    elasticache.create_user(UserId=user, UserName=user, Engine="redis", AccessString="off", NoPasswordRequired=True)
    assert elasticache.modify_user_group(UserGroupId=team, UserIdsToRemove=[user])["UserIds"] == ["default"]
    elasticache.delete_user(UserId=user)
    assert outcome(elasticache.modify_user_group, UserGroupId=team, UserIdsToRemove=[user]) == "UserNotFound"


def test_deleting_a_replica_takes_its_final_snapshot(elasticache, group):
    snapshot = name("s")
    elasticache.increase_replica_count(ReplicationGroupId=group, NewReplicaCount=2, ApplyImmediately=True)
    elasticache.delete_cache_cluster(CacheClusterId=f"{group}-003", FinalSnapshotIdentifier=snapshot)
    [found] = elasticache.describe_snapshots(SnapshotName=snapshot, ShowNodeGroupConfig=True)["Snapshots"]
    [node] = found["NodeSnapshots"]
    assert (node["CacheClusterId"], node["NodeGroupConfiguration"]["Slots"]) == (f"{group}-003", "0-16383")
    delete_snapshot(elasticache, snapshot)


def test_responses_name_zones_as_on_aws(session, elasticache, create_cluster):
    zone = f"{session.region_name}b"
    for requested in zone, "az-b":
        cluster = create_cluster(Engine="memcached", PreferredAvailabilityZone=requested)
        grown = elasticache.modify_cache_cluster(
            CacheClusterId=cluster["CacheClusterId"], NumCacheNodes=2, NewAvailabilityZones=["az-b"])["CacheCluster"]
        assert [node["CustomerAvailabilityZone"] for node in grown["CacheNodes"]] == [zone, zone]
        assert grown["PreferredAvailabilityZone"] == zone


def test_a_single_az_cluster_stays_in_one_zone(elasticache, create_cluster):
    cluster = create_cluster(Engine="memcached", NumCacheNodes=2, AZMode="single-az")["CacheClusterId"]

    def zones(**change):
        nodes = elasticache.modify_cache_cluster(CacheClusterId=cluster, **change)["CacheCluster"]["CacheNodes"]
        return {node["CustomerAvailabilityZone"] for node in nodes}
    assert len(zones(NumCacheNodes=3)) == 1
    assert len(zones(NumCacheNodes=4, AZMode="cross-az")) == 2


def test_the_node_of_a_standalone_redis_cluster_has_the_requested_port(elasticache, create_cluster):
    cluster = create_cluster(Engine="redis", Port=6400)["CacheClusterId"]
    [node] = elasticache.modify_cache_cluster(CacheClusterId=cluster)["CacheCluster"]["CacheNodes"]
    assert node["Endpoint"]["Port"] == 6400


def test_dax_adds_and_removes_nodes_in_the_named_zones(session, dax, create_dax):
    a, b, c = (session.region_name + letter for letter in "abc")
    cluster = {"ClusterName": create_dax(ReplicationFactor=2, AvailabilityZones=["az-c", "az-a"])["ClusterName"]}
    for call, count, zone, expected in ((dax.increase_replication_factor, 3, b, [c, a, b]),
                                        (dax.decrease_replication_factor, 2, c, [a, b])):
        # The second call is a harmless repeat.
        for _ in range(2):
            nodes = call(**cluster, NewReplicationFactor=count, AvailabilityZones=[zone])["Cluster"]["Nodes"]
            assert [node["AvailabilityZone"] for node in nodes] == expected


def test_dax_returns_its_topic_and_refuses_security_groups(dax, create_dax, topic):
    created = create_dax(ReplicationFactor=1, NotificationTopicArn=topic)
    assert created.get("NotificationConfiguration") == {"TopicArn": topic, "TopicStatus": "active"}
    cluster = {"ClusterName": created["ClusterName"]}
    updated = dax.update_cluster(**cluster, NotificationTopicStatus="inactive")["Cluster"]
    assert updated["NotificationConfiguration"]["TopicStatus"] == "inactive"
    assert outcome(dax.update_cluster, **cluster, SecurityGroupIds=["sg-1"]) == "InvalidParameterValueException"


def test_dax_filters_parameters_by_source(dax):
    counts = [len(dax.describe_parameters(ParameterGroupName="default.dax1.0", Source=source)["Parameters"])
              for source in ("user", "system")]
    assert counts == [0, 2]
