"""ElastiCache: real Redis and memcached servers behind endpoints that stay. A replica takes over by itself."""

import datetime
import os
import pathlib
import re
import subprocess
import sys
import time

import pytest
import redis
from caches import SMALL, available, described, make
from calls import chaos, has_standby, outcome
from databases import PASSWORD, create, delete, place
from identities import ONCE, Person, allow, name, policy, settles
from own_region import wait_for
from pymemcache.client.base import Client as Memcached
from redis.backoff import NoBackoff
from redis.retry import Retry

pytestmark = pytest.mark.uses("dynamodb", "rds")

TOKEN, OTHER = "a-token-of-a-cache", "another-token-of-it"


@pytest.fixture(scope="module")
def elasticache(session):
    return session.client("elasticache", config=ONCE)


@pytest.fixture(scope="module")
def group(elasticache):
    group = make(elasticache, NumCacheClusters=3, AutomaticFailoverEnabled=True)
    yield group
    elasticache.delete_replication_group(ReplicationGroupId=group)
    assert outcome(elasticache.describe_replication_groups, ReplicationGroupId=group) == "ReplicationGroupNotFoundFault"


def connect(elasticache, group, endpoint="PrimaryEndpoint", **more):
    """Without attempts of its own: tests say themselves what they wait for."""
    at = described(elasticache, group)["NodeGroups"][0][endpoint]
    return redis.Redis(
        at["Address"], at["Port"], decode_responses=True, socket_timeout=3, retry=Retry(NoBackoff(), 0), **more)


def primary(elasticache, group):
    return described(elasticache, group)["NodeGroups"][0]["NodeGroupMembers"][0]


def replicas(cache, count):
    def all_there():
        try:
            return cache.info("replication")["connected_slaves"] == count
        except redis.RedisError:
            return False
    wait_for("replicas", all_there)


def written(cache, key):
    """A client that tries again."""
    def put():
        try:
            return cache.set(key, "1")
        except redis.RedisError:
            return False
    return wait_for("a write", put)


@pytest.mark.smoke("elasticache")
def test_programs_find_redis_with_the_rights_that_elasticache_gives(elasticache, group):
    cache, reader = connect(elasticache, group), connect(elasticache, group, "ReaderEndpoint")
    assert cache.set("a", "1") and cache.wait(1, 3000) >= 1
    wait_for("a replica has it", lambda: reader.get("a") == "1")
    assert reader.info("replication")["role"] == "slave"
    with pytest.raises(redis.ReadOnlyError):
        reader.set("a", "2")
    for refused in ("CONFIG GET dir", "SHUTDOWN", "REPLICAOF NO ONE", "DEBUG RELOAD", "BGSAVE", "MODULE LIST"):
        with pytest.raises(redis.ResponseError, match="unknown command"):
            cache.execute_command(*refused.split())
    for refused in ("ACL LIST", "ACL SETUSER me on nopass +@all", "PSYNC ? -1"):
        with pytest.raises(redis.exceptions.NoPermissionError):
            cache.execute_command(*refused.split())


@pytest.mark.smoke
def test_a_replica_takes_over_from_a_host_that_dies_or_hangs(elasticache, group):
    for fault, undo in (("kill", "start"), ("pause", "resume")):
        cache = connect(elasticache, group)
        replicas(cache, 2)
        before = primary(elasticache, group)
        for n in range(100):
            cache.set(f"{fault}-{n}", "1")
        assert cache.wait(2, 3000) == 2
        host = f"cache-node-{before['PreferredAvailabilityZone'][-1]}1"
        wait_for("a standby", lambda: has_standby(group))
        assert host in chaos(fault, f"cache-primary:{group}")
        try:
            written(cache, f"{fault}-after")
            assert len(cache.keys(f"{fault}-*")) == 101
            assert primary(elasticache, group)["CacheClusterId"] != before["CacheClusterId"]
        finally:
            chaos(undo, host)
        # The former primary has what was written since, and takes no writes.
        endpoint = before["ReadEndpoint"]
        old = redis.Redis(endpoint["Address"], endpoint["Port"], retry=Retry(NoBackoff(), 0), decode_responses=True)

        def follows(old=old, fault=fault):
            try:
                return old.get(f"{fault}-after") == "1"
            except redis.RedisError:
                return False
        wait_for("the former primary follows", follows)
        with pytest.raises(redis.ReadOnlyError):
            old.set("a", "2")


def test_a_planned_failover_loses_nothing(elasticache, group):
    cache = connect(elasticache, group)
    replicas(cache, 2)
    before, acknowledged = primary(elasticache, group)["CacheClusterId"], []
    server = cache.info("server")["run_id"]
    wait_for("a replica has all", lambda: outcome(
        elasticache.test_failover, ReplicationGroupId=group, NodeGroupId="0001") != "InvalidReplicationGroupState")
    until = time.monotonic() + 30
    while described(elasticache, group)["Status"] != "available":
        assert time.monotonic() < until
        for n in range(50):
            try:
                cache.set(f"planned-{len(acknowledged)}-{n}", "1")
                acknowledged.append(f"planned-{len(acknowledged)}-{n}")
            except redis.RedisError:
                break
    written(cache, "planned")
    assert primary(elasticache, group)["CacheClusterId"] != before and cache.info("server")["run_id"] != server
    assert set(acknowledged) <= set(cache.keys("planned-*"))


def test_members_come_and_go(elasticache, group):
    change = {"ReplicationGroupId": group, "ApplyImmediately": True}
    assert outcome(elasticache.decrease_replica_count, NewReplicaCount=0, **change) == "InvalidReplicationGroupState"
    elasticache.decrease_replica_count(NewReplicaCount=1, **change)
    replicas(connect(elasticache, group), 1)
    elasticache.increase_replica_count(NewReplicaCount=2, **change)
    members = available(elasticache, group)["MemberClusters"]
    replicas(connect(elasticache, group), 2)
    clusters = elasticache.describe_cache_clusters(CacheClusterId=members[0], ShowCacheNodeInfo=True)["CacheClusters"]
    assert clusters[0]["ReplicationGroupId"] == group and clusters[0]["CacheNodes"][0]["Endpoint"]["Port"]


def test_a_new_cache_begins_with_what_another_had(elasticache, group):
    has = {f"kept-{n}": os.urandom(60_000).hex() for n in range(100)}
    connect(elasticache, group).mset(has)
    first, second = name("s"), name("s")

    def status(snapshot):
        [shown] = elasticache.describe_snapshots(SnapshotName=snapshot)["Snapshots"]
        return shown["SnapshotStatus"]
    elasticache.create_snapshot(ReplicationGroupId=group, SnapshotName=first)
    wait_for("a snapshot", lambda: status(first) == "available")
    assert outcome(elasticache.create_snapshot, ReplicationGroupId=group, SnapshotName=first) == "SnapshotAlreadyExistsFault"
    elasticache.copy_snapshot(SourceSnapshotName=first, TargetSnapshotName=second)
    elasticache.delete_snapshot(SnapshotName=first)
    assert outcome(elasticache.describe_snapshots, SnapshotName=first) == "SnapshotNotFoundFault"
    assert status(second) == "available"

    new = make(elasticache, NumCacheClusters=2, SnapshotName=second, SnapshotRetentionLimit=2)
    assert described(elasticache, new)["SnapshotRetentionLimit"] == 2
    for endpoint in "PrimaryEndpoint", "ReaderEndpoint":
        cache = connect(elasticache, new, endpoint)
        assert dict(zip(has, cache.mget(list(has)), strict=True)) == has
    elasticache.delete_replication_group(ReplicationGroupId=new)
    elasticache.delete_snapshot(SnapshotName=second)
    connect(elasticache, group).delete(*has)


def test_tokens_need_tls_and_can_be_changed(session, elasticache):
    assert outcome(
        elasticache.create_replication_group, ReplicationGroupId=name("g"), ReplicationGroupDescription="x", AuthToken=TOKEN,
        **SMALL) == "InvalidParameterCombination"
    group = make(elasticache, TransitEncryptionEnabled=True, AuthToken=TOKEN, NumCacheClusters=1)
    bundle = session._session.get_scoped_config()["ca_bundle"]

    def works(token):
        try:
            return connect(elasticache, group, ssl=True, ssl_ca_certs=bundle, password=token).ping()
        except redis.AuthenticationError:
            return False
    assert works(TOKEN) and not works(OTHER) and not works(None)
    for strategy, first, second in (("ROTATE", True, True), ("SET", False, True)):
        elasticache.modify_replication_group(
            ReplicationGroupId=group, AuthToken=OTHER, AuthTokenUpdateStrategy=strategy, ApplyImmediately=True)
        wait_for(strategy, lambda first=first, second=second: (works(TOKEN), works(OTHER)) == (first, second))
    # It has no user group that could be removed, and keeps its tokens.
    elasticache.modify_replication_group(
        ReplicationGroupId=group, RemoveUserGroups=True, AuthToken=TOKEN, AuthTokenUpdateStrategy="ROTATE", ApplyImmediately=True)
    wait_for("the change", lambda: works(TOKEN))
    assert works(OTHER) and not works(None)
    # The same again, as a retry. The new node type shows when the server has the change.
    elasticache.modify_replication_group(
        ReplicationGroupId=group, AuthToken=TOKEN, AuthTokenUpdateStrategy="ROTATE", CacheNodeType="cache.t3.small",
        ApplyImmediately=True)
    cache = connect(elasticache, group, ssl=True, ssl_ca_certs=bundle, password=TOKEN)
    wait_for("the change", lambda: cache.info("memory")["maxmemory"] > 1 << 29)
    assert works(OTHER)
    elasticache.delete_replication_group(ReplicationGroupId=group)


def has_restarted(cache, run_id):
    try:
        return cache.info("server")["run_id"] != run_id
    except redis.RedisError:
        return False


def test_parameters_reach_the_servers(elasticache):
    parameters = name("p")
    elasticache.create_cache_parameter_group(
        CacheParameterGroupName=parameters, CacheParameterGroupFamily="redis7", Description="x")
    cluster = name("c")
    elasticache.create_cache_cluster(
        CacheClusterId=cluster, Engine="redis", CacheParameterGroupName=parameters, Port=7000, **SMALL)

    def shown():
        return elasticache.describe_cache_clusters(CacheClusterId=cluster, ShowCacheNodeInfo=True)["CacheClusters"][0]
    wait_for("a cluster", lambda: shown()["CacheClusterStatus"] == "available")
    endpoint = shown()["CacheNodes"][0]["Endpoint"]
    assert endpoint["Port"] == 7000, "the only node has the port of its cluster"
    cache = redis.Redis(endpoint["Address"], endpoint["Port"], decode_responses=True)
    assert cache.info("memory")["maxmemory_policy"] == "volatile-lru"

    def change(parameter, value):
        return outcome(elasticache.modify_cache_parameter_group, CacheParameterGroupName=parameters, ParameterNameValues=[
            {"ParameterName": parameter, "ParameterValue": value}])
    assert change("maxmemory-policy", "some") == change("dir", "/") == "InvalidParameterValue"
    change("maxmemory-policy", "allkeys-lfu")
    wait_for("the server has it", lambda: cache.info("memory")["maxmemory_policy"] == "allkeys-lfu")
    three_quarters = cache.info("memory")["maxmemory"]
    change("reserved-memory-percent", "50")
    wait_for("half of its memory", lambda: cache.info("memory")["maxmemory"] == three_quarters // 3 * 2)
    assert change("reserved-memory", str(three_quarters // 3)) == "OK"
    wait_for("bytes replace the percentage", lambda: abs(cache.info("memory")["maxmemory"] - three_quarters) < 100)
    assert change("repl-backlog-size", "2097152") == change("min-replicas-to-write", "1") == "OK"
    for _ in range(2):
        wait_for("it counts replicas", lambda: "min_slaves_good_slaves" in cache.info("replication"))
        assert cache.info("replication")["repl_backlog_size"] == 2_097_152
        with pytest.raises(redis.ResponseError, match="NOREPLICAS"):
            cache.set("a", "1")
        # The second round checks the configuration file.
        run_id = cache.info("server")["run_id"]
        wait_for("a cluster", lambda: shown()["CacheClusterStatus"] == "available")
        elasticache.reboot_cache_cluster(CacheClusterId=cluster, CacheNodeIdsToReboot=["0001"])
        wait_for("the reboot", lambda run_id=run_id: has_restarted(cache, run_id))
    wait_for("a cluster", lambda: shown()["CacheClusterStatus"] == "available")
    in_use = outcome(elasticache.delete_cache_parameter_group, CacheParameterGroupName=parameters)
    assert in_use == "InvalidCacheParameterGroupState"
    elasticache.delete_cache_cluster(CacheClusterId=cluster)
    elasticache.delete_cache_parameter_group(CacheParameterGroupName=parameters)


@pytest.mark.smoke
def test_memcached_says_which_nodes_it_has(elasticache):
    cluster = name("m")
    elasticache.create_cache_cluster(CacheClusterId=cluster, Engine="memcached", NumCacheNodes=2, **SMALL)

    def shown():
        return elasticache.describe_cache_clusters(CacheClusterId=cluster, ShowCacheNodeInfo=True)["CacheClusters"][0]
    wait_for("a cluster", lambda: shown()["CacheClusterStatus"] == "available")
    endpoint = shown()["ConfigurationEndpoint"]
    ports = [node["Endpoint"]["Port"] for node in shown()["CacheNodes"]]
    asked = Memcached((endpoint["Address"], endpoint["Port"]), timeout=5)
    answer = asked.raw_command(b"config get cluster", end_tokens=b"END\r\n").decode()
    assert [int(port) for port in re.findall(r"\|(\d+)(?=[ \n])", answer)] == ports
    first, second = (Memcached((endpoint["Address"], port), timeout=5) for port in ports)
    assert first.set("a", "config get cluster", noreply=False) and first.get("a") == b"config get cluster"
    assert second.get("a") is None, "nodes have nothing in common"
    copied = outcome(elasticache.create_snapshot, CacheClusterId=cluster, SnapshotName=name("s"))
    assert copied == "SnapshotFeatureNotSupportedFault"

    elasticache.modify_cache_cluster(
        CacheClusterId=cluster, NumCacheNodes=1, CacheNodeIdsToRemove=["0001"], ApplyImmediately=True)
    assert [(node["CacheNodeId"], node["Endpoint"]["Port"]) for node in shown()["CacheNodes"]] == [("0002", ports[1])]
    for node, wanted in (("0001", "CacheNodeNotFound"), ("0002", "OK")):
        assert outcome(elasticache.reboot_cache_cluster, CacheClusterId=cluster, CacheNodeIdsToReboot=[node]) == wanted
    elasticache.delete_cache_cluster(CacheClusterId=cluster)


def test_what_cannot_be_kept_is_refused(elasticache, group):
    def refused(**more):
        return outcome(elasticache.create_replication_group, **{
            "ReplicationGroupId": name("g"), "ReplicationGroupDescription": "x", **SMALL, **more})
    assert refused(SnapshotArns=["arn:aws:s3:::b/a.rdb"]) == refused(EngineVersion="5.0") == "InvalidParameterCombination"
    for wrong in {"CacheNodeType": "cache.none"}, {"Port": 80}, {"AutomaticFailoverEnabled": True}:
        assert refused(**wrong) == "InvalidParameterValue"
    assert refused(ReplicationGroupId=group) == "ReplicationGroupAlreadyExists"
    assert outcome(elasticache.describe_cache_clusters, CacheClusterId="none") == "CacheClusterNotFound"


def test_policies_hold_for_groups_by_their_tags(iam, session, elasticache, group):
    person = Person(iam, session)
    try:
        arn = described(elasticache, group)["ARN"]
        elasticache.add_tags_to_resource(ResourceName=arn, Tags=[{"Key": "team", "Value": "pages"}])
        assert elasticache.list_tags_for_resource(ResourceName=arn)["TagList"] == [{"Key": "team", "Value": "pages"}]
        client = person.client("elasticache")
        iam.put_user_policy(UserName=person.name, PolicyName="new", PolicyDocument=policy(
            allow("elasticache:CreateReplicationGroup", "arn:aws:elasticache:*:*:replicationgroup:*")))
        new = {"ReplicationGroupId": name("g"), "ReplicationGroupDescription": "x", "CacheNodeType": "cache.none"}
        settles(client.create_replication_group, "InvalidParameterValue", **new)
        assert outcome(client.create_replication_group, SnapshotName="another", **new) == "AccessDenied"
        change = {"ReplicationGroupId": group, "ReplicationGroupDescription": "new", "ApplyImmediately": True}
        assert outcome(client.modify_replication_group, **change) == "AccessDenied"
        for team, wanted in (("pages", "OK"), ("others", "AccessDenied")):
            rule = allow("elasticache:ModifyReplicationGroup", "*", Condition={"StringEquals": {"aws:ResourceTag/team": team}})
            iam.put_user_policy(UserName=person.name, PolicyName="caches", PolicyDocument=policy(rule))
            settles(client.modify_replication_group, wanted, **change)
    finally:
        person.remove()


def test_a_denial_by_tag_holds_for_the_source_of_a_snapshot(iam, session, elasticache, group):
    person = Person(iam, session)
    try:
        arn = described(elasticache, group)["ARN"]
        elasticache.add_tags_to_resource(ResourceName=arn, Tags=[{"Key": "env", "Value": "prod"}])
        denial = {**allow("*", "*", Condition={"StringEquals": {"aws:ResourceTag/env": "prod"}}), "Effect": "Deny"}
        iam.put_user_policy(UserName=person.name, PolicyName="caches", PolicyDocument=policy(allow("elasticache:*", "*"), denial))
        create_snapshot = person.client("elasticache").create_snapshot
        settles(create_snapshot, "ReplicationGroupNotFoundFault", SnapshotName=name("s"), ReplicationGroupId="none")
        for source in {"ReplicationGroupId": group}, {"CacheClusterId": primary(elasticache, group)["CacheClusterId"]}:
            assert outcome(create_snapshot, SnapshotName=name("s"), **source) == "AccessDenied"
    finally:
        person.remove()


def test_only_existing_members_lead_to_the_tags_of_their_group(elasticache, group):
    clusters = described(elasticache, group)["ARN"].split(":replicationgroup:")[0] + ":cluster:"
    for member, wanted in ((primary(elasticache, group)["CacheClusterId"], "OK"), (f"{group}-999", "CacheClusterNotFound")):
        assert outcome(elasticache.list_tags_for_resource, ResourceName=clusters + member) == wanted
        assert outcome(elasticache.remove_tags_from_resource, ResourceName=clusters + member, TagKeys=["none"]) == wanted


@pytest.mark.slow
def test_the_programs_of_the_manual_work(session, elasticache, group, tmp_path):
    page = (pathlib.Path(__file__).parents[3] / "docs/guides/caching.md").read_text()
    first = next(block for block in re.findall(r"```python\n(.*?)```", page, re.DOTALL) if "psycopg" in block)
    (tmp_path / "country.py").write_text(first)
    rds = session.client("rds", config=ONCE)
    instance = create(rds)
    try:
        to = place(session, rds, instance)
        url = f"postgresql://app:{PASSWORD}@{to['host']}:{to['port']}/shop"
        sql = "CREATE TABLE cities (name text, country text); INSERT INTO cities VALUES ('Lisbon', 'PT')"
        subprocess.run(["psql", "-qX", url, "-c", sql], check=True)
        endpoint = described(elasticache, group)["NodeGroups"][0]["PrimaryEndpoint"]
        env = {**os.environ, "DATABASE": url, "CACHE": f"redis://{endpoint['Address']}:{endpoint['Port']}"}

        def country(city):
            done = subprocess.run(
                [sys.executable, tmp_path / "country.py", city], env=env, capture_output=True, text=True, check=False)
            assert done.returncode == 0, done.stderr
            return done.stdout.split()
        assert [country("Lisbon"), country("Lisbon"), country("None")] == [
            ["PT", "database"], ["PT", "cache"], ["nowhere", "database"]]
    finally:
        delete(rds, instance)


def test_users_of_a_group_have_the_access_that_their_rules_give(elasticache, session):
    ids = {word: name(word[0]) for word in ("admin", "reader", "team")}
    default = elasticache.create_user(
        UserId=ids["admin"], UserName="default", Engine="redis", AccessString="on ~* +@all", Passwords=["the-default-password"])
    assert (default["Status"], default["Authentication"]) == ("active", {"Type": "password", "PasswordCount": 1})
    reader = {"UserId": ids["reader"], "UserName": "reader", "Engine": "redis", "Passwords": ["the-password-of-readers"]}
    assert outcome(elasticache.create_user, **reader, AccessString="on >secret +@all") == "InvalidParameterValue"
    elasticache.create_user(**reader, AccessString="on ~pages:* -@all +@read +ping")
    assert outcome(
        elasticache.create_user_group, UserGroupId=ids["team"], Engine="redis", UserIds=[ids["reader"]]) == "DefaultUserRequired"
    elasticache.create_user_group(UserGroupId=ids["team"], Engine="redis", UserIds=[ids["admin"], ids["reader"]])
    group = make(elasticache, NumCacheClusters=2, UserGroupIds=[ids["team"]], TransitEncryptionEnabled=True)
    assert described(elasticache, group)["UserGroupIds"] == [ids["team"]]
    assert outcome(elasticache.delete_user_group, UserGroupId=ids["team"]) == "InvalidUserGroupState"
    tls = {"ssl": True, "ssl_ca_certs": session._session.get_scoped_config()["ca_bundle"]}
    admin = connect(elasticache, group, password="the-default-password", **tls)
    wait_for("a write", lambda: outcome_of(lambda: admin.set("pages:1", "text")))
    asks = connect(elasticache, group, username="reader", password="the-password-of-readers", **tls)
    assert asks.get("pages:1") == "text"
    for refused in (lambda: asks.set("pages:1", "x"), lambda: asks.get("secrets")):
        with pytest.raises(redis.exceptions.NoPermissionError):
            refused()
    elasticache.modify_user(UserId=ids["reader"], AppendAccessString="+set")
    wait_for("another right", lambda: outcome_of(lambda: asks.set("pages:1", "more")))
    elasticache.modify_user_group(UserGroupId=ids["team"], UserIdsToRemove=[ids["reader"]])
    wait_for("the end of the user's access", lambda: isinstance(outcome_of(lambda: connect(
        elasticache, group, username="reader", password="the-password-of-readers", **tls).ping()), redis.AuthenticationError))
    last = name("last")
    elasticache.delete_replication_group(ReplicationGroupId=group, FinalSnapshotIdentifier=last)
    assert outcome(elasticache.modify_replication_group, ReplicationGroupId=group, SnapshotRetentionLimit=1) in (
        "InvalidReplicationGroupState", "ReplicationGroupNotFoundFault")
    wait_for("its end", lambda: outcome(
        elasticache.describe_replication_groups, ReplicationGroupId=group) == "ReplicationGroupNotFoundFault")
    [kept] = elasticache.describe_snapshots(SnapshotName=last)["Snapshots"]
    assert (kept["SnapshotStatus"], kept["ReplicationGroupId"]) == ("available", group)
    told = [event["Message"] for event in elasticache.describe_events(
        SourceIdentifier=group, StartTime=datetime.datetime.now(datetime.UTC) - datetime.timedelta(minutes=10))["Events"]]
    assert {"Created", "Deleted"} <= set(told)
    elasticache.delete_snapshot(SnapshotName=last)
    elasticache.delete_user_group(UserGroupId=ids["team"])
    for user in ("admin", "reader"):
        elasticache.delete_user(UserId=ids[user])


def outcome_of(call):
    """What it answers, or the error."""
    try:
        return call()
    except redis.AuthenticationError as e:
        return e
    except redis.RedisError:
        return None
