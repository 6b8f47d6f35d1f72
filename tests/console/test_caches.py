"""Caches in the console: their nodes, how often they have what is asked for, and a failover."""

import json
import os

import pytest
import redis
from conftest import ONCE
from identities import allow, name, policy
from own_region import wait_for
from plots import Plot

pytestmark = pytest.mark.uses("dax", "elasticache")


@pytest.fixture(params=[{"NumCacheClusters": 2}])
def group(request, session):
    elasticache, group = session.client("elasticache", config=ONCE), name("g")
    elasticache.create_replication_group(
        ReplicationGroupId=group, ReplicationGroupDescription="of a test", CacheNodeType="cache.t3.micro",
        AutomaticFailoverEnabled=True, **request.param)
    described = lambda: elasticache.describe_replication_groups(ReplicationGroupId=group)["ReplicationGroups"][0]
    wait_for("the group", lambda: described()["Status"] == "available")
    yield described
    elasticache.delete_replication_group(ReplicationGroupId=group)


def fail_over(at, page, button):
    """It is refused while no replica has everything."""
    def accepted():
        at.open(page)
        at.press(button)
        return "Try again in a moment" not in at.text("main")
    wait_for("a failover", accepted)


def test_a_cache_shows_its_hit_rate_and_fails_over(at, session, person, account, group):
    endpoint = group()["NodeGroups"][0]["PrimaryEndpoint"]
    cache = redis.Redis(endpoint["Address"], endpoint["Port"])
    cache.set("here", "1")
    at.sign_in(account, person, page="caches")
    at.follow(group()["ReplicationGroupId"])
    assert at.text("#state") == "available" and "us-east-1" in at.text("#members")
    shown = f"cache?name={group()['ReplicationGroupId']}"
    fail_over(at, shown, "Fail over to a replica")
    wait_for("the failover's end", lambda: (at.open(shown), "Failover from primary node" in at.text("main"))[1])

    assert at.text("#metrics figcaption") == "Hit rate"

    def rate():
        """Each minute's end brings a point."""
        for key in ("here", "here", "here", "elsewhere"):
            cache.get(key)
        at.open(shown)
        return any(entry.endswith(" 75 %") for entry in Plot(at, "Hit rate").legend())

    if "BREAKWATER_LONG" in os.environ:
        wait_for("a line", rate)


@pytest.mark.parametrize("group", [{"NumNodeGroups": 2, "ReplicasPerNodeGroup": 1}], indirect=True)
@pytest.mark.slow
def test_shards_are_shown_and_fail_over_one_by_one(at, person, account, group):
    name, endpoint = group()["ReplicationGroupId"], group()["ConfigurationEndpoint"]
    at.sign_in(account, person, page=f"cache?name={name}")
    assert f"{endpoint['Address']}:{endpoint['Port']}" in at.text("main")
    assert "0002 has the slots 8192-16383" in at.text("#shards") and at.text("#members").count(name) == 4
    fail_over(at, f"cache?name={name}", "Fail over shard 0002")
    ended = f"Failover from primary node {name}-0002-001"
    wait_for("the failover's end", lambda: (at.open(f"cache?name={name}"), ended in at.text("main"))[1])


def test_a_cluster_of_dax_is_shown(at, session, iam, person, account):
    dax, cluster, role = session.client("dax", config=ONCE), name("c"), name("dax")
    trust = {"Version": "2012-10-17", "Statement": {
        "Effect": "Allow", "Principal": {"Service": "dax.amazonaws.com"}, "Action": "sts:AssumeRole"}}
    arn = iam.create_role(RoleName=role, AssumeRolePolicyDocument=json.dumps(trust))["Role"]["Arn"]
    iam.put_role_policy(RoleName=role, PolicyName="tables", PolicyDocument=policy(allow("dynamodb:*", "*")))
    dax.create_cluster(ClusterName=cluster, NodeType="dax.r5.large", ReplicationFactor=2, IamRoleArn=arn)
    try:
        at.sign_in(account, person, page=f"dax?name={cluster}")
        wait_for("its nodes", lambda: (at.open(f"dax?name={cluster}"), at.text("#members").count("available") == 2)[1])
        assert "Cluster created." in at.text("#timeline")
    finally:
        dax.delete_cluster(ClusterName=cluster)
        iam.delete_role_policy(RoleName=role, PolicyName="tables")
        iam.delete_role(RoleName=role)
