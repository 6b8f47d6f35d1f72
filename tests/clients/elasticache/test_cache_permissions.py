"""Policies on tags and on the services' own condition keys, in ElastiCache and DAX."""

import pytest
from amazondax import AmazonDaxClient
from botocore import xform_name
from caches import SMALL, delete_snapshot
from calls import outcome
from identities import ONCE, Person, allow, name, policy, remove_role, settles
from own_region import wait_for

pytestmark = pytest.mark.uses("dax", "dynamodb")

LIVE = [{"Key": "stage", "Value": "live"}]
DENIED = ("AccessDenied", "AccessDeniedException")
NO_PASSWORD = {"Engine": "redis", "AccessString": "on ~* +@all", "NoPasswordRequired": True}


def deny(action, condition):
    return {**allow(action, "*", Condition=condition), "Effect": "Deny"}


@pytest.fixture(scope="module")
def elasticache(session):
    return session.client("elasticache", config=ONCE)


@pytest.fixture(scope="module")
def restricted(iam, session):
    """Returns a function that creates a client with the given statements, for a user of its own."""
    people = []

    def client(service, *statements):
        person = Person(iam, session)
        people.append(person)
        iam.put_user_policy(UserName=person.name, PolicyName="caches", PolicyDocument=policy(*statements))
        caller = person.client(service)
        settles(caller.describe_events, "OK")
        return caller
    yield client
    for person in people:
        person.remove()


def not_denied(client, requests):
    outcomes = [(operation, request, outcome(getattr(client, xform_name(operation)), **request))
                for operation, request in requests]
    return [one for one in outcomes if one[2] not in DENIED]


@pytest.fixture(scope="module")
def live(elasticache):
    """The name of a tagged replication group, parameter group, subnet group, user and user group."""
    live = name("live")
    elasticache.create_cache_parameter_group(
        CacheParameterGroupName=live, CacheParameterGroupFamily="redis7", Description="x", Tags=LIVE)
    elasticache.create_cache_subnet_group(
        CacheSubnetGroupName=live, CacheSubnetGroupDescription="x", SubnetIds=["subnet-1"], Tags=LIVE)
    elasticache.create_user(UserId=live, UserName="default", Tags=LIVE, **NO_PASSWORD)
    elasticache.create_user_group(UserGroupId=live, Engine="redis", UserIds=[live], Tags=LIVE)
    elasticache.create_replication_group(ReplicationGroupId=live, ReplicationGroupDescription="x", Tags=LIVE, **SMALL)
    yield live
    elasticache.delete_replication_group(ReplicationGroupId=live)
    elasticache.delete_user_group(UserGroupId=live)
    elasticache.delete_user(UserId=live)
    elasticache.delete_cache_subnet_group(CacheSubnetGroupName=live)
    elasticache.delete_cache_parameter_group(CacheParameterGroupName=live)


def test_a_deny_by_tag_applies_to_every_resource_that_a_request_names(restricted, live):
    client = restricted("elasticache", allow("*", "*"), deny("*", {"StringEquals": {"aws:ResourceTag/stage": "live"}}))
    # Without a node type, a request that is wrongly allowed creates nothing.
    group, cluster = {"ReplicationGroupId": "other", "ReplicationGroupDescription": "x"}, {"CacheClusterId": "other"}
    member = {"CacheClusterId": f"{live}-001".upper()}
    assert outcome(client.modify_replication_group, **group) == "ReplicationGroupNotFoundFault"
    assert not_denied(client, [
        ("CreateReplicationGroup", group | {"CacheParameterGroupName": live}),
        ("CreateReplicationGroup", group | {"CacheSubnetGroupName": live}),
        ("CreateReplicationGroup", group | {"UserGroupIds": [live]}),
        ("CreateCacheCluster", cluster | {"CacheParameterGroupName": live}),
        ("CreateCacheCluster", cluster | {"CacheSubnetGroupName": live}),
        ("ModifyReplicationGroup", group | {"CacheParameterGroupName": live}),
        ("ModifyReplicationGroup", group | {"UserGroupIdsToAdd": [live]}),
        ("ModifyReplicationGroup", group | {"UserGroupIdsToRemove": [live]}),
        ("ModifyCacheCluster", cluster | {"CacheParameterGroupName": live}),
        ("CreateUserGroup", {"UserGroupId": "other", "Engine": "none", "UserIds": [live]}),
        ("ModifyUserGroup", {"UserGroupId": "other", "UserIdsToAdd": [live]}),
        ("ModifyUserGroup", {"UserGroupId": "other", "UserIdsToRemove": [live]}),
        ("DescribeCacheClusters", member), ("ModifyCacheCluster", member), ("DeleteCacheCluster", member),
        ("RebootCacheCluster", member | {"CacheNodeIdsToReboot": ["0001"]}),
    ]) == []


def test_a_snapshot_inherits_the_tags_of_its_source_unless_the_request_has_tags(elasticache, live):
    for tags in [], [{"Key": "stage", "Value": "test"}]:
        snapshot = elasticache.create_snapshot(SnapshotName=name("s"), ReplicationGroupId=live, Tags=tags)["Snapshot"]
        assert elasticache.list_tags_for_resource(ResourceName=snapshot["ARN"])["TagList"] == (tags or LIVE)
        delete_snapshot(elasticache, snapshot["SnapshotName"])


def test_creating_with_tags_needs_the_tagging_action(restricted):
    client = restricted("elasticache", allow(["elasticache:Create*", "elasticache:Describe*"], "*"))
    user = {"UserId": "other", "UserName": "other", **NO_PASSWORD, "Engine": "none"}
    assert outcome(client.create_user, **user) == "InvalidParameterValue"
    assert outcome(client.create_user, **user, Tags=LIVE) == "AccessDenied"


def test_a_policy_can_require_encryption_even_if_the_request_omits_the_flags(restricted):
    flags = {"AtRestEncryptionEnabled": True, "TransitEncryptionEnabled": True}
    denials = [deny("elasticache:CreateReplicationGroup", {"Bool": {f"elasticache:{flag}": "false"}}) for flag in flags]
    create = restricted("elasticache", allow("*", "*"), *denials).create_replication_group
    group = {"ReplicationGroupId": "other", "ReplicationGroupDescription": "has no node type"}
    assert outcome(create, **group, **flags) == "InvalidParameterValue"
    for flag in flags:
        assert outcome(create, **group, **{flag: True}) == outcome(create, **group, **flags | {flag: False}) == "AccessDenied"


def test_condition_keys_have_the_values_of_the_request(restricted):
    values = {"CacheNodeType": "cache.x9.huge", "EngineType": "valkey", "EngineVersion": "5.0", "NumNodeGroups": "17",
              "ReplicasPerNodeGroup": "9", "SnapshotRetentionLimit": "7", "CacheParameterGroupName": "tuned",
              "KmsKeyId": "alias/cache", "AuthTokenEnabled": "true", "MultiAZEnabled": "true",
              "UserAuthenticationMode": "no-password-required"}
    denials = [deny("*", {"StringEquals": {f"elasticache:{key}": value}}) for key, value in values.items()]
    client = restricted("elasticache", allow("*", "*"), *denials)
    group, cluster = {"ReplicationGroupId": "other", "ReplicationGroupDescription": "x"}, {"CacheClusterId": "other"}
    scaling = {"ReplicationGroupId": "other", "ApplyImmediately": True}
    shared = [{"CacheNodeType": "cache.x9.huge"}, {"EngineVersion": "5.0"}, {"SnapshotRetentionLimit": 7},
              {"CacheParameterGroupName": "TUNED"}, {"AuthToken": "a-token-of-16-chars"}]
    assert outcome(client.create_replication_group, **group) == "InvalidParameterValue"
    assert not_denied(client, [
        *((f"{verb}ReplicationGroup", group | member)
          for verb in ("Create", "Modify") for member in [*shared, {"MultiAZEnabled": True}]),
        *((f"{verb}CacheCluster", cluster | member)
          for verb in ("Create", "Modify") for member in [*shared, {"AZMode": "cross-az"}]),
        *(("CreateReplicationGroup", group | member) for member in (
            {"Engine": "valkey"}, {"NumNodeGroups": 17}, {"NumCacheClusters": 10}, {"KmsKeyId": "alias/cache"})),
        ("IncreaseReplicaCount", scaling | {"NewReplicaCount": 9}),
        ("DecreaseReplicaCount", scaling | {"ReplicaConfiguration": [{"NodeGroupId": "0001", "NewReplicaCount": 9}]}),
        ("ModifyReplicationGroupShardConfiguration", scaling | {"NodeGroupCount": 17}),
        ("DeleteCacheParameterGroup", {"CacheParameterGroupName": "tuned"}),
        ("ModifyUser", {"UserId": "other", "NoPasswordRequired": True}),
    ]) == []


def test_a_deny_by_tag_stops_every_operation_on_a_dax_cluster(session, restricted, account):
    dax, cluster = session.client("dax", config=ONCE), {"ClusterName": name("c")}
    arn = dax.create_cluster(**cluster, NodeType="dax.r5.large", ReplicationFactor=1, Tags=LIVE,
                             IamRoleArn=f"arn:aws:iam::{account}:role/unused")["Cluster"]["ClusterArn"]
    try:
        client = restricted("dax", allow("*", "*"), deny("*", {"StringEquals": {"aws:ResourceTag/stage": "live"}}))
        assert not_denied(client, [
            ("DescribeClusters", {"ClusterNames": ["other", cluster["ClusterName"].upper()]}), ("UpdateCluster", cluster),
            ("IncreaseReplicationFactor", cluster | {"NewReplicationFactor": 2}),
            ("DecreaseReplicationFactor", cluster | {"NewReplicationFactor": 1}),
            ("RebootNode", cluster | {"NodeId": "none"}), ("ListTags", {"ResourceName": arn}),
            ("TagResource", {"ResourceName": arn, "Tags": LIVE}),
            ("UntagResource", {"ResourceName": arn, "TagKeys": ["stage"]}), ("DeleteCluster", cluster),
        ]) == []
    finally:
        outcome(dax.delete_cluster, **cluster)


def test_tags_of_a_dax_cluster_apply_to_its_data_actions(session, iam, hash_table, key):
    dax, cluster, person = session.client("dax", config=ONCE), name("c"), Person(iam, session)
    trust = {"Effect": "Allow", "Principal": {"Service": "dax.amazonaws.com"}, "Action": "sts:AssumeRole"}
    role = iam.create_role(RoleName=name("dax"), AssumeRolePolicyDocument=policy(trust))["Role"]
    iam.put_role_policy(RoleName=role["RoleName"], PolicyName="tables", PolicyDocument=policy(allow("dynamodb:*", "*")))
    iam.put_user_policy(UserName=person.name, PolicyName="items", PolicyDocument=policy(
        allow("dax:*", "*"), deny("dax:DeleteItem", {"StringEquals": {"aws:ResourceTag/stage": "live"}})))
    dax.create_cluster(ClusterName=cluster, NodeType="dax.r5.large", ReplicationFactor=1, IamRoleArn=role["Arn"], Tags=LIVE)
    try:
        [found] = wait_for("the cluster", lambda: [
            one for one in dax.describe_clusters(ClusterNames=[cluster])["Clusters"] if one["Status"] == "available"])
        request = {"TableName": hash_table, "Key": {"pk": {"S": key}}}
        with AmazonDaxClient(person.own_session(), region_name=session.region_name,
                             endpoint_url=found["ClusterDiscoveryEndpoint"]["URL"]) as client:
            assert outcome(client.get_item, **request) == "OK"
            assert outcome(client.delete_item, **request) == "AccessDeniedException"
    finally:
        dax.delete_cluster(ClusterName=cluster)
        remove_role(iam, role["RoleName"])
        person.remove()
