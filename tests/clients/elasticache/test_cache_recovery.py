"""Caches report what is wrong with them, and recover: from a missing engine, a dead zone and parameters that servers reject."""

import json
import os
import pathlib

import pytest
import redis
from caches import SMALL, available, described, make
from calls import outcome
from identities import name
from own_region import OwnRegion, wait_for
from pymemcache.client.base import Client as Memcached

pytestmark = [pytest.mark.slow, pytest.mark.uses("dax")]

TRUST = {"Version": "2012-10-17", "Statement": {
    "Effect": "Allow", "Principal": {"Service": "dax.amazonaws.com"}, "Action": "sts:AssumeRole"}}


@pytest.fixture(scope="module")
def region():
    """Its cache-nodes start without engines."""
    region = OwnRegion()
    # Servers run as users of their own.
    region.directory.chmod(0o755)
    (region.directory / "engines").mkdir()
    region.environment["BREAKWATER_PROGRAMS"] = str(region.directory / "engines")
    try:
        region.up()
        yield region
    finally:
        region.remove()


def install(region):
    for program in ("redis-server", "valkey-server", "memcached"):
        link = region.directory / "engines" / program
        target = pathlib.Path(os.environ.get("BREAKWATER_PROGRAMS", "/usr/bin"), program)
        if target.exists() and not link.exists():
            link.symlink_to(target)
    for zone in "abc":
        wait_for("both engines", lambda zone=zone: has_engines(region, f"az-{zone}"))


def has_engines(region, zone):
    """No call lists the engines of one host, but a cache is refused in a zone that lacks its engine."""
    elasticache = region.client("elasticache")
    for engine in ("redis", "memcached"):
        cluster = {"CacheClusterId": name("probe")}
        if outcome(elasticache.create_cache_cluster, **cluster, Engine=engine, PreferredAvailabilityZone=zone, **SMALL) != "OK":
            return False
        elasticache.delete_cache_cluster(**cluster)
    return True


@pytest.fixture
def elasticache(region):
    install(region)
    return region.client("elasticache")


def cluster_of(elasticache, cluster):
    return elasticache.describe_cache_clusters(CacheClusterId=cluster, ShowCacheNodeInfo=True)["CacheClusters"][0]


def wait_status(elasticache, cluster, status):
    wait_for(f"{cluster} is {status}", lambda: cluster_of(elasticache, cluster)["CacheClusterStatus"] == status)
    return cluster_of(elasticache, cluster)


def wait_event(client, *words, **source):
    def matching():
        messages = [event["Message"] for event in client.describe_events(**source)["Events"]]
        return [message for message in messages if all(word in message for word in words)]
    wait_for(f"an event with {words}", matching)


def primary_of(elasticache, group):
    endpoint = described(elasticache, group)["NodeGroups"][0]["PrimaryEndpoint"]
    return redis.Redis(endpoint["Address"], endpoint["Port"], decode_responses=True)


def stores(elasticache, cluster):
    endpoint = wait_status(elasticache, cluster, "available")["ConfigurationEndpoint"]
    return Memcached((endpoint["Address"], endpoint["Port"]), timeout=30).set("a", "1", noreply=False)


def test_engines_that_are_installed_later_are_used_without_a_restart(region):
    elasticache = region.client("elasticache")
    # This test comes first: the others install the engines too.
    assert outcome(make, elasticache=elasticache) == "InsufficientCacheClusterCapacity"
    install(region)
    group = make(elasticache, NumCacheClusters=3)
    assert primary_of(elasticache, group).set("a", "1")
    elasticache.create_cache_cluster(CacheClusterId="later", Engine="memcached", **SMALL)
    assert stores(elasticache, "later")
    elasticache.delete_replication_group(ReplicationGroupId=group)
    elasticache.delete_cache_cluster(CacheClusterId="later")


def test_members_in_a_dead_zone_are_reported_until_it_is_back(region, elasticache):
    dax = region.client("dax")
    role = region.client("iam").create_role(RoleName=name("dax"), AssumeRolePolicyDocument=json.dumps(TRUST))["Role"]["Arn"]
    accelerator, memcached = name("d"), name("m")
    dax.create_cluster(ClusterName=accelerator, NodeType="dax.r5.large", ReplicationFactor=3, IamRoleArn=role)
    elasticache.create_cache_cluster(CacheClusterId=memcached, Engine="memcached", NumCacheNodes=3, **SMALL)
    zones = ["az-a", "az-b", "az-c"]
    group = make(elasticache, NumCacheClusters=3, PreferredCacheClusterAZs=zones, AutomaticFailoverEnabled=True)
    sharded = make(elasticache, NumNodeGroups=2, ReplicasPerNodeGroup=2)
    manual = make(elasticache, NumCacheClusters=2, PreferredCacheClusterAZs=["az-c", "az-a"])
    before = primary_of(elasticache, manual)
    assert before.set("a", "1") and before.wait(1, 30_000) == 1

    def statuses():
        """The zones of the members that aren't available, for each API."""
        clusters = elasticache.describe_cache_clusters(ShowCacheNodeInfo=True)["CacheClusters"]
        nodes = [(n["CustomerAvailabilityZone"], n["CacheNodeStatus"]) for one in clusters for n in one["CacheNodes"]]
        groups = elasticache.describe_replication_groups()["ReplicationGroups"]
        members = [member for one in groups for shard in one["NodeGroups"] for member in shard["NodeGroupMembers"]]
        dax_nodes = dax.describe_clusters(ClusterNames=[accelerator])["Clusters"][0]["Nodes"]
        return {
            "nodes": sorted(node for node in nodes if node[1] != "available"),
            "members": [m["PreferredAvailabilityZone"] for m in members if m.get("CurrentRole") == "unavailable"],
            "groups": {one["Status"] for one in groups},
            "dax": [(n["AvailabilityZone"], n["NodeStatus"]) for n in dax_nodes if n["NodeStatus"] != "available"],
        }

    healthy = {"nodes": [], "members": [], "groups": {"available"}, "dax": []}
    wait_for("all members", lambda: statuses() == healthy)
    hosts = ["cache-node-c1", "dax-node-c1"]
    for host in hosts:
        region.chaos("kill", host)
    try:
        # Without automatic failover the user promotes the replica. Until then that has nothing to replicate from.
        wait_event(elasticache, f"{manual}-002", "isn't replicating", SourceIdentifier=manual)
        elasticache.modify_replication_group(ReplicationGroupId=manual, PrimaryClusterId=f"{manual}-002", ApplyImmediately=True)
        wait_event(elasticache, f"to replica node {manual}-002 completed", SourceIdentifier=manual)
        down = ("us-east-1c", "unavailable")
        expected = {"nodes": [down] * 5, "members": ["us-east-1c"] * 4, "groups": {"modifying"}, "dax": [down]}
        wait_for("the members in the zone are down", lambda: statuses() == expected)
        for cache in (group, memcached, accelerator):
            wait_for("status lists the cache", lambda cache=cache: any(cache in problem for problem in region.problems()))
        assert cluster_of(elasticache, f"{group}-003")["CacheClusterStatus"] == "unavailable"
        assert cluster_of(elasticache, memcached)["CacheClusterStatus"] == "modifying"
        assert primary_of(elasticache, manual).incr("a") == 2
        wait_event(elasticache, f"{group}-003 is down", "cache-node-c1", SourceIdentifier=group)
        wait_event(dax, "is down", "dax-node-c1", SourceName=accelerator)
        elasticache.modify_replication_group(ReplicationGroupId=group, PrimaryClusterId=f"{group}-003", ApplyImmediately=True)
        wait_event(elasticache, f"{group}-003 cancelled", SourceIdentifier=group)
    finally:
        for host in hosts:
            region.chaos("start", host)
    wait_for("all members are back", lambda: statuses() == healthy)
    region.wait_whole()
    wait_event(elasticache, f"Finished recovery for cache node {group}-003", SourceIdentifier=group)
    wait_event(dax, "recovered", SourceName=accelerator)
    for one in (group, sharded, manual):
        elasticache.delete_replication_group(ReplicationGroupId=one)
    elasticache.delete_cache_cluster(CacheClusterId=memcached)
    dax.delete_cluster(ClusterName=accelerator)


def parameter_group(elasticache, family):
    """Its name, and a function that sets its values."""
    group = name("p")
    elasticache.create_cache_parameter_group(CacheParameterGroupName=group, CacheParameterGroupFamily=family, Description="x")

    def change(values):
        pairs = [{"ParameterName": parameter, "ParameterValue": value} for parameter, value in values.items()]
        elasticache.modify_cache_parameter_group(CacheParameterGroupName=group, ParameterNameValues=pairs)

    return group, change


def test_redis_serves_without_a_parameter_that_it_rejects(elasticache):
    parameters, change = parameter_group(elasticache, "redis7")
    group = make(elasticache, NumCacheClusters=2, AutomaticFailoverEnabled=True, CacheParameterGroupName=parameters)
    change({"tcp-keepalive": str(1 << 40), "maxmemory-policy": "allkeys-lfu"})
    wait_for("its status", lambda: described(elasticache, group)["Status"] == "incompatible-parameters")
    wait_event(elasticache, "tcp-keepalive", "Correct its parameter group", SourceIdentifier=group)
    endpoint = cluster_of(elasticache, f"{group}-002")["CacheNodes"][0]["Endpoint"]
    replica = redis.Redis(endpoint["Address"], endpoint["Port"])

    def info():
        try:
            return replica.info()
        except redis.RedisError:
            return {}

    # It also starts with that value in the group, and with the other values.
    first_run = wait_for("the replica", info)["run_id"]
    elasticache.reboot_cache_cluster(CacheClusterId=f"{group}-002", CacheNodeIdsToReboot=["0001"])
    restarted = wait_for("its restart", lambda: [now for now in [info()] if now.get("run_id", first_run) != first_run])[0]
    assert restarted["maxmemory_policy"] == "allkeys-lfu"
    change({"tcp-keepalive": "60"})
    available(elasticache, group)
    elasticache.delete_replication_group(ReplicationGroupId=group)


def test_a_corrected_group_repairs_a_memcached_that_cannot_start(elasticache):
    parameters, change = parameter_group(elasticache, "memcached1.6")
    change({"max_item_size": str(1 << 30)})
    cluster = name("m")
    elasticache.create_cache_cluster(CacheClusterId=cluster, Engine="memcached", CacheParameterGroupName=parameters, **SMALL)
    wait_status(elasticache, cluster, "incompatible-parameters")
    wait_event(elasticache, "max_item_size", "RebootCacheCluster", SourceIdentifier=cluster)
    change({"max_item_size": str(2 << 20)})
    elasticache.reboot_cache_cluster(CacheClusterId=cluster, CacheNodeIdsToReboot=["0001"])
    assert stores(elasticache, cluster)
    elasticache.delete_cache_cluster(CacheClusterId=cluster)


def test_saved_data_of_another_server_is_named_and_a_reboot_discards_it(region, elasticache):
    cluster = name("foreign")
    elasticache.create_cache_cluster(CacheClusterId=cluster, Engine="redis", **SMALL)

    def cache():
        endpoint = cluster_of(elasticache, cluster)["CacheNodes"][0]["Endpoint"]
        return redis.Redis(endpoint["Address"], endpoint["Port"])

    def is_available():
        return cluster_of(elasticache, cluster)["CacheClusterStatus"] == "available"

    wait_for("the cache", is_available)
    cache().set("marker", cluster)
    region.down()
    (dump,) = (file for file in region.root.glob("*/hosts/cache-node-*/data/*/dump.rdb") if cluster.encode() in file.read_bytes())
    dump.write_bytes(b"REDIS0099" + dump.read_bytes()[9:])
    region.up()
    wait_for("the cause", lambda: "another version of Redis" in str(elasticache.describe_events(SourceIdentifier=cluster)))
    elasticache.reboot_cache_cluster(CacheClusterId=cluster, CacheNodeIdsToReboot=["0001"])
    wait_for("the cache", is_available)
    assert cache().get("marker") is None
    elasticache.delete_cache_cluster(CacheClusterId=cluster)
