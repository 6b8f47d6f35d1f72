"""Redis commands that clients may use, and that affect or show the cache-node's own connection to the server."""

import pytest
import redis
from caches import described, make
from identities import ONCE, name
from own_region import wait_for
from redis.backoff import NoBackoff
from redis.retry import Retry


@pytest.fixture(scope="module")
def elasticache(session):
    return session.client("elasticache", config=ONCE)


@pytest.fixture
def parameters(elasticache):
    parameters = name("p")
    elasticache.create_cache_parameter_group(
        CacheParameterGroupName=parameters, CacheParameterGroupFamily="redis7", Description="x")
    yield parameters
    elasticache.delete_cache_parameter_group(CacheParameterGroupName=parameters)


@pytest.fixture
def cache(elasticache, parameters):
    group = make(elasticache, NumCacheClusters=1, CacheParameterGroupName=parameters)
    at = described(elasticache, group)["NodeGroups"][0]["PrimaryEndpoint"]
    with redis.Redis(at["Address"], at["Port"], decode_responses=True, socket_timeout=60, retry=Retry(NoBackoff(), 0)) as cache:
        yield cache
    elasticache.delete_replication_group(ReplicationGroupId=group)


@pytest.fixture
def change_policy(elasticache, parameters, cache):
    """Has the cache-node send CONFIG SET, and waits until it has."""
    def change(policy, **more):
        values = {"maxmemory-policy": policy, **more}
        elasticache.modify_cache_parameter_group(CacheParameterGroupName=parameters, ParameterNameValues=[
            {"ParameterName": parameter, "ParameterValue": value} for parameter, value in values.items()])
        wait_for("the server has it", lambda: cache.info("memory")["maxmemory_policy"] == policy)
    return change


def test_a_cache_takes_changes_after_client_kill(cache, change_policy):
    assert cache.set("a", "1") and cache.client_kill_filter(_type="normal") >= 1
    change_policy("allkeys-lfu")
    assert cache.get("a") == "1"


def test_a_long_client_pause_does_not_empty_the_only_server(cache, change_policy):
    assert cache.set("a", "1") and cache.client_pause(12_000)
    assert cache.get("a") == "1"
    change_policy("allkeys-lfu")


def test_what_the_slow_log_shows_gives_no_rights(cache, change_policy):
    change_policy("allkeys-lfu", **{"slowlog-log-slower-than": "0", "slowlog-max-len": "10000"})
    change_policy("allkeys-lru")
    logged = {entry["command"].split()[0].decode() for entry in cache.slowlog_get(10_000)}
    [config] = (command for command in logged if command.startswith("CONFIG"))
    with pytest.raises(redis.exceptions.NoPermissionError):
        cache.execute_command(config, "GET", "masterauth")
    with pytest.raises(redis.AuthenticationError):
        cache.auth(config.split(".")[1], username="breakwater")
