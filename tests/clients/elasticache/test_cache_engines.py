"""ElastiCache's engine versions that the installed Redis serves, and the parameters that aren't passed on as they are."""

import pytest
import redis
from caches import SMALL, available, described, make
from calls import outcome
from identities import ONCE, name
from own_region import wait_for

LIMIT = "client-output-buffer-limit"


@pytest.fixture(scope="module")
def elasticache(session):
    return session.client("elasticache", config=ONCE)


@pytest.fixture
def new_group(elasticache):
    groups = []

    def create(**members):
        groups.append(make(elasticache, **members))
        return groups[-1]

    yield create
    for group in groups:
        elasticache.delete_replication_group(ReplicationGroupId=group)


@pytest.fixture(scope="module")
def new_parameters(elasticache):
    groups = []

    def create(family, values=None):
        groups.append(name("p"))
        elasticache.create_cache_parameter_group(
            CacheParameterGroupName=groups[-1], CacheParameterGroupFamily=family, Description="of a test"
        )
        assert not values or set_parameters(elasticache, groups[-1], values) == "OK"
        return groups[-1]

    yield create
    for group in groups:
        elasticache.delete_cache_parameter_group(CacheParameterGroupName=group)


def set_parameters(elasticache, group, values):
    pairs = [{"ParameterName": key, "ParameterValue": str(value)} for key, value in values.items()]
    return outcome(elasticache.modify_cache_parameter_group, CacheParameterGroupName=group, ParameterNameValues=pairs)


def connect(elasticache, group, endpoint="PrimaryEndpoint", **options):
    at = described(elasticache, group)["NodeGroups"][0][endpoint]
    return redis.Redis(at["Address"], at["Port"], decode_responses=True, socket_timeout=5, retry=None, **options)


def engine_of(elasticache, group):
    [member] = elasticache.describe_cache_clusters(CacheClusterId=f"{group}-001")["CacheClusters"]
    return member["Engine"], member["EngineVersion"], member["CacheParameterGroup"]["CacheParameterGroupName"]


def test_redis_7_1_becomes_valkey_and_keeps_its_data(elasticache, new_group, new_parameters):
    own = new_parameters("redis7")
    group = new_group(EngineVersion="7.1", CacheParameterGroupName=own)
    assert engine_of(elasticache, group) == ("redis", "7.1.0", own)
    cache = connect(elasticache, group)
    cache.set("greeting", "hello")

    def change(**members):
        return outcome(elasticache.modify_replication_group, ReplicationGroupId=group, **members)

    for refused in ({"Engine": "valkey"}, {"Engine": "memcached"}, {"EngineVersion": "8.0"}):
        assert change(**refused) == "InvalidParameterCombination", refused
    assert change(Engine="valkey", EngineVersion="7.2", CacheParameterGroupName="default.valkey7") == "OK"
    assert change(EngineVersion="8.0") == "OK"
    assert engine_of(elasticache, group) == ("valkey", "8.0.1", "default.valkey8")
    assert (described(elasticache, group)["Engine"], cache.get("greeting")) == ("valkey", "hello")
    server = cache.info("server")
    installed = f"Valkey {server['valkey_version']}" if "valkey_version" in server else f"Redis {server['redis_version']}"
    events = [event["Message"] for event in elasticache.describe_events(SourceIdentifier=group)["Events"]]
    for engine in ("redis 7.1.0", "valkey 7.2.6", "valkey 8.0.1"):
        assert f"Engine {engine} is served by the installed {installed}" in events
    assert change(Engine="redis") == "OK"
    version = server["redis_version"] if installed.startswith("Redis 7.") else "7.1.0"
    assert engine_of(elasticache, group) == ("redis", version, "default.redis7")


def test_whatever_is_installed_serves_the_family_redis7_and_no_redis_8(elasticache, new_group):
    versions = elasticache.describe_cache_engine_versions(Engine="redis")["CacheEngineVersions"]
    assert {version["CacheParameterGroupFamily"] for version in versions} == {"redis7"}
    assert {version["EngineVersion"][:3] for version in versions} >= {"7.0", "7.1"}
    group = new_group(EngineVersion="7.0")
    _, version, parameters = engine_of(elasticache, group)
    assert version.startswith("7.0.") and parameters == "default.redis7"
    request = {"ReplicationGroupId": name("g"), "ReplicationGroupDescription": "refused", "Engine": "redis", **SMALL}
    assert outcome(elasticache.create_replication_group, **request, EngineVersion="8.0") == "InvalidParameterCombination"
    # Newer servers have further commands that move slots.
    cache = connect(elasticache, group)
    for command in "CLUSTER MIGRATION CANCEL ALL", "CLUSTER SYNCSLOTS ACK", "CLUSTER FLUSHSLOT 1", "ACL SETUSER other":
        with pytest.raises(redis.ResponseError, match=r"no permissions|unknown subcommand"):
            cache.execute_command(*command.split())


def test_valkey_has_versions_families_and_users(session, elasticache, new_group, new_parameters):
    versions = elasticache.describe_cache_engine_versions(Engine="valkey")["CacheEngineVersions"]
    families = {version["EngineVersion"]: version["CacheParameterGroupFamily"] for version in versions}
    assert families == {"7.2": "valkey7", "8.0": "valkey8", "8.1": "valkey8", "8.2": "valkey8"}
    request = {"ReplicationGroupId": name("g"), "ReplicationGroupDescription": "refused", "Engine": "valkey", **SMALL}
    for refused in ({"EngineVersion": "7.1"}, {"CacheParameterGroupName": "default.redis7"}):
        assert outcome(elasticache.create_replication_group, **request, **refused) == "InvalidParameterCombination"

    user, team, password = name("u"), name("t"), "the-password-of-the-app"
    login = {"UserName": "app", "AccessString": "on ~* +@all", "Passwords": [password]}
    assert elasticache.create_user(UserId=user, Engine="valkey", **login)["Engine"] == "valkey"
    assert elasticache.create_user_group(UserGroupId=team, Engine="valkey", UserIds=[user])["Engine"] == "valkey"
    own = new_parameters("valkey8")
    group = new_group(Engine="valkey", CacheParameterGroupName=own, TransitEncryptionEnabled=True, UserGroupIds=[team])
    assert engine_of(elasticache, group) == ("valkey", "8.2.0", own)
    tls = {"ssl": True, "ssl_ca_certs": session._session.get_scoped_config()["ca_bundle"]}
    assert connect(elasticache, group, username="app", password=password, **tls).ping()
    with pytest.raises(redis.AuthenticationError):
        connect(elasticache, group, **tls).get("greeting")
    elasticache.modify_replication_group(ReplicationGroupId=group, RemoveUserGroups=True)
    elasticache.delete_user_group(UserGroupId=team)
    elasticache.delete_user(UserId=user)


def test_databases_output_limits_and_defragmentation(elasticache, new_group, new_parameters):
    values = {"databases": 32, "activedefrag": "yes", "active-defrag-cycle-min": 5, f"{LIMIT}-normal-hard-limit": 1}
    own = new_parameters("redis7", values)
    group = new_group(CacheParameterGroupName=own, NumCacheClusters=2)
    cache = connect(elasticache, group, db=31)
    # Valkey doesn't count a single large value, which it sends without a copy.
    cache.rpush("large", *["x" * 1024] * 4096)
    wait_for("a replica", lambda: connect(elasticache, group, "ReaderEndpoint", db=31).exists("large"))
    with pytest.raises(redis.ResponseError, match="out of range"):
        connect(elasticache, group, db=32).ping()
    with pytest.raises(redis.ConnectionError):
        cache.lrange("large", 0, -1)

    def is_readable():
        try:
            return len(cache.lrange("large", 0, -1)) == 4096
        except redis.ConnectionError:
            return False

    changes = {f"{LIMIT}-normal-hard-limit": 0, f"{LIMIT}-pubsub-hard-limit": 1 << 20, f"{LIMIT}-replica-hard-limit": 1 << 30}
    assert set_parameters(elasticache, own, changes) == "OK"
    wait_for("the new limits", is_readable)
    subscriber = cache.pubsub()
    subscriber.subscribe("news")
    wait_for("a subscriber", lambda: cache.publish("news", "small") == 1)
    cache.publish("news", "x" * (4 << 20))
    wait_for("the subscriber's disconnection", lambda: cache.publish("news", "small") == 0)
    assert available(elasticache, group)

    assert set_parameters(elasticache, own, {f"{LIMIT}-replica-hard-limit": 1}) == "InvalidParameterValue"
    assert set_parameters(elasticache, own, {"databases": 8}) == "InvalidCacheParameterGroupState"
    default = {"ReplicationGroupId": group, "CacheParameterGroupName": "default.redis7"}
    assert outcome(elasticache.modify_replication_group, **default) == "InvalidParameterCombination"

    snapshot = name("s")
    elasticache.create_snapshot(ReplicationGroupId=group, SnapshotName=snapshot)
    restore = {"ReplicationGroupId": name("g"), "ReplicationGroupDescription": "too few databases", "SnapshotName": snapshot}
    wait_for("a snapshot", lambda: outcome(elasticache.create_replication_group, **restore) != "InvalidSnapshotState")
    assert outcome(elasticache.create_replication_group, **restore) == "InvalidParameterCombination"
    elasticache.delete_snapshot(SnapshotName=snapshot)
