"""ElastiCache in cluster mode: shards with keys of their own, which unmodified clients find and follow."""

import contextlib
import os
import re
import select
import socket
import threading
import time

import pytest
import redis
from caches import available, described, make
from calls import chaos, has_standby, outcome
from identities import ONCE, name
from own_region import wait_for
from redis.backoff import ConstantBackoff
from redis.cluster import RedisCluster
from redis.retry import Retry

SLOTS = 16_384


@pytest.fixture(scope="module")
def elasticache(session):
    return session.client("elasticache", config=ONCE)


@pytest.fixture(scope="module")
def group(elasticache):
    group = make(
        elasticache, NumNodeGroups=3, ReplicasPerNodeGroup=1, AutomaticFailoverEnabled=True, MultiAZEnabled=True,
        CacheParameterGroupName="default.redis7.cluster.on")
    yield group
    elasticache.delete_replication_group(ReplicationGroupId=group)
    assert outcome(elasticache.describe_replication_groups, ReplicationGroupId=group) == "ReplicationGroupNotFoundFault"


def connect(elasticache, group, **more):
    """As programs do it: the configuration endpoint is all that they are told."""
    at = described(elasticache, group)["ConfigurationEndpoint"]
    return RedisCluster(
        at["Address"], at["Port"],
        **{"decode_responses": True, "socket_timeout": 3, "retry": Retry(ConstantBackoff(0.1), 100), **more})


def standbys(group):
    """One host may have the primaries of several shards."""
    for n in (1, 2, 3):
        wait_for("a standby", lambda n=n: has_standby(f"{group}-000{n}"))


def break_first_primary(fault, group):
    """Returns the name of its host."""
    broken = chaos(fault, f"cache-primary:{group}-0001")
    return next(word for word in broken.replace(",", " ").split() if word.startswith("cache-node-"))


def primary_of(cache, key):
    return cache.get_node_from_key(key).name


def test_a_client_finds_all_shards_from_one_endpoint(elasticache, group):
    shown = described(elasticache, group)
    assert shown["ClusterEnabled"] and shown["ClusterMode"] == shown["AutomaticFailover"] == "enabled"
    assert [g["Slots"] for g in shown["NodeGroups"]] == ["0-5460", "5461-10921", "10922-16383"]
    assert [g["NodeGroupId"] for g in shown["NodeGroups"]] == ["0001", "0002", "0003"]
    assert "PrimaryEndpoint" not in shown["NodeGroups"][0]
    assert shown["MemberClusters"] == [f"{group}-000{shard}-00{n}" for shard in (1, 2, 3) for n in (1, 2)]
    for node_group in shown["NodeGroups"]:
        assert len({member["PreferredAvailabilityZone"] for member in node_group["NodeGroupMembers"]}) == 2

    wait_for("replicas that have something", lambda: len(connect(elasticache, group).get_replicas()) == 3)
    cache = connect(elasticache, group)
    assert len(cache.get_primaries()) == 3
    for n in range(300):
        assert cache.set(f"k{n}", n)
    assert [cache.get(f"k{n}") for n in range(300)] == [str(n) for n in range(300)]
    sizes = [cache.dbsize(target_nodes=node) for node in cache.get_primaries()]
    assert sum(sizes) == 300 and min(sizes) > 50
    cache.mset({"{a}1": "1", "{a}2": "2"})
    with pytest.raises(redis.exceptions.ClusterCrossSlotError):
        cache.get_primaries()[0].redis_connection.execute_command("MGET", "a", "b")
    for refused in "CLUSTER RESET", "CLUSTER FAILOVER TAKEOVER", "CLUSTER MEET 127.0.0.1 1", "CLUSTER FORGET x":
        with pytest.raises(redis.exceptions.NoPermissionError):
            cache.get_primaries()[0].redis_connection.execute_command(*refused.split())


def test_members_are_clusters_with_an_endpoint_each(elasticache, group):
    shown = elasticache.describe_cache_clusters(ShowCacheNodeInfo=True)["CacheClusters"]
    members = {one["CacheClusterId"]: one for one in shown if one.get("ReplicationGroupId") == group}
    assert len(members) == 6
    at = members[f"{group}-0002-001"]["CacheNodes"][0]["Endpoint"]
    assert redis.Redis(at["Address"], at["Port"]).ping()


def test_a_shard_fails_over_alone_and_loses_nothing(elasticache, group):
    cache = connect(elasticache, group)
    cache.mset_nonatomic({f"f{n}": "1" for n in range(300)})
    keys = {cache.keyslot(f"f{n}"): f"f{n}" for n in range(300)}
    first, second = next(k for s, k in keys.items() if s < 5461), next(k for s, k in keys.items() if 5461 <= s < 10922)
    before = {key: primary_of(cache, key) for key in (first, second)}
    unknown = outcome(elasticache.test_failover, ReplicationGroupId=group, NodeGroupId="0009")
    assert unknown == "NodeGroupNotFoundFault"
    wait_for("a replica has all", lambda: outcome(
        elasticache.test_failover, ReplicationGroupId=group, NodeGroupId="0002") != "InvalidReplicationGroupState")

    def moved():
        cache.set(second, "2")
        return connect(elasticache, group).get_node_from_key(second).name != before[second]
    wait_for("another primary", moved)
    assert cache.get(second) == "2" and connect(elasticache, group).get_node_from_key(first).name == before[first]
    assert all(cache.mget_nonatomic([f"f{n}" for n in range(300)]))


def test_a_replica_takes_over_from_a_host_that_dies_or_hangs(elasticache, group):
    for fault, undo in (("kill", "start"), ("pause", "resume")):
        available(elasticache, group)
        cache = connect(elasticache, group)
        for n in range(100):
            cache.set(f"{fault}-{n}", "1")
        for node in cache.get_primaries():
            wait_for("a replica has all", lambda node=node: node.redis_connection.wait(1, 500) == 1)
        standbys(group)
        host = break_first_primary(fault, group)
        try:
            began = time.monotonic()
            for n in range(100):
                assert cache.set(f"{fault}-after-{n}", "1")
            assert time.monotonic() - began < 15
            assert all(cache.get(f"{fault}-{n}") for n in range(100))
        finally:
            chaos(undo, host)


def test_servers_begin_no_handshake_with_peers_that_have_died(elasticache, group):
    available(elasticache, group)
    standbys(group)
    servers = [node.redis_connection for node in connect(elasticache, group, retry=None).get_nodes()]

    def flags():
        found = set()
        for server in servers:
            with contextlib.suppress(redis.ConnectionError, redis.TimeoutError):
                for node in server.execute_command("CLUSTER NODES").values():
                    found.update(node["flags"].split(","))
        assert "handshake" not in found
        return found

    host = break_first_primary("kill", group)
    try:
        # That takes 15 seconds, in which each host checks its servers' peers many times.
        wait_for("a server suspects its dead peer", lambda: flags() & {"fail?", "fail"})
    finally:
        chaos("start", host)
    available(elasticache, group)
    standbys(group)


def test_a_paused_primary_acknowledges_nothing_once_another_one_leads(elasticache, group):
    available(elasticache, group)
    cache = connect(elasticache, group)
    key = next(f"p{n}" for n in range(100) if cache.keyslot(f"p{n}") < 5461)
    former = cache.get_node_from_key(key)
    standbys(group)
    acknowledged, stop = [], threading.Event()

    def write():
        straight = redis.Redis(former.host, former.port, socket_timeout=10, retry=Retry(ConstantBackoff(0), 0))
        while not stop.is_set():
            try:
                straight.set(key, "former")
                acknowledged.append(time.monotonic())
            except redis.RedisError:
                time.sleep(0.01)

    def another_leads():
        try:
            once = Retry(ConstantBackoff(0.1), 1)
            return connect(elasticache, group, retry=once).get_node_from_key(key).name != former.name
        except (redis.RedisError, redis.exceptions.RedisClusterException):
            # It was sent to the paused host.
            return False

    program = threading.Thread(target=write)
    program.start()
    try:
        wait_for("writes", lambda: acknowledged)
        host = chaos("pause", f"cache-primary:{group}-0001").split()[-1]
        try:
            wait_for("another primary", another_leads)
            assert cache.set(key, "new")
            led = time.monotonic()
        finally:
            chaos("resume", host)
        time.sleep(3)
    finally:
        stop.set()
        program.join()
    assert acknowledged[-1] < led and cache.get(key) == "new"


def test_settings_and_users_reach_every_shard(elasticache):
    parameters = name("p")
    elasticache.create_cache_parameter_group(
        CacheParameterGroupName=parameters, CacheParameterGroupFamily="redis7", Description="x")

    def change(parameter, value):
        return outcome(elasticache.modify_cache_parameter_group, CacheParameterGroupName=parameters, ParameterNameValues=[
            {"ParameterName": parameter, "ParameterValue": value}])
    assert change("cluster-enabled", "yes") == "OK"
    # One shard, and cluster mode all the same: as the parameter group says.
    group = make(elasticache, CacheParameterGroupName=parameters, NumNodeGroups=2, ReplicasPerNodeGroup=0)
    try:
        assert change("cluster-enabled", "no") == "InvalidCacheParameterGroupState"
        assert change("maxmemory-policy", "allkeys-lfu") == "OK"
        cache = connect(elasticache, group)
        for node in cache.get_primaries():
            wait_for("the server has it", lambda node=node: cache.info(
                "memory", target_nodes=node)["maxmemory_policy"] == "allkeys-lfu")
    finally:
        elasticache.delete_replication_group(ReplicationGroupId=group)
        elasticache.delete_cache_parameter_group(CacheParameterGroupName=parameters)


def test_tokens_and_certificates_hold_on_every_shard(session, elasticache):
    token = "a-token-of-a-cache"
    group = make(elasticache, NumNodeGroups=2, TransitEncryptionEnabled=True, AuthToken=token)
    try:
        bundle = session._session.get_scoped_config()["ca_bundle"]
        cache = connect(elasticache, group, ssl=True, ssl_ca_certs=bundle, password=token)
        cache.mset_nonatomic({f"k{n}": "1" for n in range(100)})
        assert all(cache.dbsize(target_nodes=node) > 10 for node in cache.get_primaries())
        with pytest.raises(redis.exceptions.RedisClusterException, match="invalid username-password"):
            connect(elasticache, group, ssl=True, ssl_ca_certs=bundle, password="another-token-of-it")
    finally:
        elasticache.delete_replication_group(ReplicationGroupId=group)


def test_replicas_come_and_go_in_each_shard(elasticache, group):
    change = {"ReplicationGroupId": group, "ApplyImmediately": True}
    elasticache.increase_replica_count(ReplicaConfiguration=[{"NodeGroupId": "0003", "NewReplicaCount": 2}], **change)
    available(elasticache, group)
    wait_for("clients see it", lambda: len(connect(elasticache, group).get_replicas()) == 4)
    elasticache.decrease_replica_count(ReplicaConfiguration=[{"NodeGroupId": "0003", "NewReplicaCount": 1}], **change)
    wait_for("it is gone", lambda: len(connect(elasticache, group).get_replicas()) == 3)


@pytest.mark.long
def test_no_server_meets_another_program_on_the_port_of_a_new_member(elasticache):
    group = make(elasticache, NumNodeGroups=1, ReplicasPerNodeGroup=2, CacheParameterGroupName="default.redis7.cluster.on")
    try:
        wait_for("replicas", lambda: len(connect(elasticache, group).get_replicas()) == 2)
        server = connect(elasticache, group).get_primaries()[0].redis_connection
        # Each host has a member, and a shard's members have consecutive ports.
        buses = re.findall(r" ([0-9.]+):\d+@(\d+)", server.execute_command("CLUSTER", "NODES"))
        port = max(int(port) for _, port in buses) + 1
        with contextlib.ExitStack() as stack:
            strangers = [stack.enter_context(socket.create_server((address, port))) for address, _ in buses]
            elasticache.increase_replica_count(ReplicationGroupId=group, NewReplicaCount=3, ApplyImmediately=True)
            # A server waits 15 seconds before it meets an unknown peer.
            assert select.select(strangers, [], [], 30)[0] == []
        wait_for("the new replica", lambda: len(connect(elasticache, group).get_replicas()) == 3)
    finally:
        elasticache.delete_replication_group(ReplicationGroupId=group)


def test_shards_come_and_go_with_their_keys(elasticache):
    group = make(elasticache, NumNodeGroups=2, ReplicasPerNodeGroup=1)
    try:
        cache = connect(elasticache, group)
        has = {b"\xff\x00 %d" % n: os.urandom(200) for n in range(5_000)}
        binary = connect(elasticache, group, decode_responses=False)
        binary.mset_nonatomic(has)
        binary.set(b"short", b"1", ex=1000)
        counts, failures, stop = {}, [], threading.Event()

        def count():
            """A program that goes on meanwhile. Each answer is one more than the last, or a write was lost."""
            while not stop.is_set():
                for n in range(50):
                    try:
                        found = cache.incr(f"count-{n}")
                    except AttributeError:
                        # redis-py 8.2 can't be sent to a server that had no slots when it last looked.
                        cache.nodes_manager.initialize()
                        continue
                    counts[n] = counts.get(n, 0) + 1
                    if found != counts[n]:
                        failures.append((n, found, counts[n]))
                        return

        def change(count, **more):
            elasticache.modify_replication_group_shard_configuration(
                ReplicationGroupId=group, NodeGroupCount=count, ApplyImmediately=True, **more)
            busy = outcome(
                elasticache.modify_replication_group_shard_configuration, ReplicationGroupId=group, NodeGroupCount=5,
                ApplyImmediately=True)
            assert busy == "InvalidReplicationGroupState"
            return wait_for("all slots", lambda: [g for g in [described(elasticache, group)] if g["Status"] == "available"])[0]

        program = threading.Thread(target=count)
        program.start()
        try:
            shown = change(3)
            assert [g["NodeGroupId"] for g in shown["NodeGroups"]] == ["0001", "0002", "0003"]
            assert shown["NodeGroups"][2]["Slots"] == "5462-8191,13653-16383"
            assert len(connect(elasticache, group).get_primaries()) == 3
            assert all(binary.get(key) == value for key, value in has.items())
            assert outcome(
                elasticache.modify_replication_group_shard_configuration, ReplicationGroupId=group, NodeGroupCount=2,
                ApplyImmediately=True) == "InvalidParameterCombination"
            shown = change(1, NodeGroupsToRetain=["0001"])
            assert [g["Slots"] for g in shown["NodeGroups"]] == ["0-16383"]
        finally:
            stop.set()
            program.join()
        assert not failures and min(counts.values()) > 2
        assert all(binary.get(key) == value for key, value in has.items())
        assert 0 < binary.ttl(b"short") <= 1000
        assert connect(elasticache, group).dbsize() == len(has) + 51
    finally:
        elasticache.delete_replication_group(ReplicationGroupId=group)


def test_servers_send_clients_only_to_published_endpoints_while_a_shard_is_added(elasticache):
    group = make(elasticache, NumNodeGroups=3, ReplicasPerNodeGroup=1)

    def endpoints():
        shown = elasticache.describe_cache_clusters(ShowCacheNodeInfo=True)["CacheClusters"]
        members = [one["CacheNodes"][0]["Endpoint"] for one in shown if one.get("ReplicationGroupId") == group]
        return {(at["Address"], at["Port"]) for at in members}

    def primaries(server):
        return {(primary[0].decode(), primary[1]) for _, _, primary, *_ in server.execute_command("CLUSTER", "SLOTS")}

    try:
        servers = [redis.Redis(*at) for at in endpoints()]
        wait_for("all servers know each other", lambda: all(len(primaries(one) & endpoints()) == 3 for one in servers))
        elasticache.modify_replication_group_shard_configuration(
            ReplicationGroupId=group, NodeGroupCount=4, ApplyImmediately=True)
        announced = set()

        def is_known_everywhere():
            views = [primaries(server) for server in servers]
            announced.update(*views)
            return all(len(view) == 4 for view in views)
        wait_for("the new shard has slots", is_known_everywhere)
        available(elasticache, group)
        assert announced <= endpoints()
    finally:
        elasticache.delete_replication_group(ReplicationGroupId=group)


@pytest.mark.slow
def test_moved_keys_stay_visible_when_their_former_shard_fails_over(elasticache):
    group = make(elasticache, NumNodeGroups=1, ReplicasPerNodeGroup=1, ClusterMode="enabled")
    try:
        cache = connect(elasticache, group)
        # Two slots that move together, in this order. The second takes long enough for a failover.
        first, second = (next(f"{{{n}}}" for n in range(1 << 20) if cache.keyslot(str(n)) == slot) for slot in (8_192, 8_193))
        cache.set(first, "1")
        for part in range(20):
            cache.eval("for n = 1, 20000 do redis.call('SET', KEYS[1] .. n, '') end", 1, f"{second}{part}-")
        former = cache.get_node_from_key(first)
        wait_for("a standby", lambda: has_standby(f"{group}-0001"))
        replica = wait_for("a replica", lambda: connect(elasticache, group).get_replicas())[0]

        def on(node):
            """The reply of this server itself, or the class of its redirection."""
            try:
                with redis.Redis(node.host, node.port, decode_responses=True, retry=Retry(ConstantBackoff(0), 0)) as server:
                    return server.get(first)
            except redis.RedisError as e:
                return type(e)

        elasticache.modify_replication_group_shard_configuration(
            ReplicationGroupId=group, NodeGroupCount=2, ApplyImmediately=True)
        wait_for("the first slot has moved", lambda: on(former) is redis.exceptions.AskError)
        wait_for("a failover", lambda: outcome(elasticache.test_failover, ReplicationGroupId=group, NodeGroupId="0001") == "OK")
        until = time.monotonic() + 60
        while (reply := on(replica)) is not redis.exceptions.AskError:
            assert reply is not None, "the new primary says that the key doesn't exist"
            assert time.monotonic() < until
        with redis.Redis(replica.host, replica.port) as server:
            # How long all keys take depends on the host, but they must keep moving.
            for left in range(300_000, -1, -100_000):
                wait_for(f"at most {left} keys are left", lambda left=left: server.dbsize() <= left)
        available(elasticache, group)
        moved = connect(elasticache, group)
        assert (moved.get(first), moved.dbsize(target_nodes=moved.PRIMARIES)) == ("1", 400_001)
    finally:
        elasticache.delete_replication_group(ReplicationGroupId=group)


def test_changes_reach_every_shard_or_are_refused(elasticache, group):
    def change(**more):
        return outcome(elasticache.modify_replication_group, ReplicationGroupId=group, ApplyImmediately=True, **more)
    assert change(CacheNodeType="cache.t3.small") == "OK"
    cache = connect(elasticache, group)
    wait_for("more memory", lambda: all(
        node.redis_connection.info("memory")["maxmemory"] > 1 << 30 for node in cache.get_nodes()))
    assert change(AutomaticFailoverEnabled=False) == "InvalidParameterValue"
    assert change(CacheParameterGroupName="default.redis7") == "InvalidParameterCombination"


def test_what_does_not_fit_is_refused(elasticache):
    def refused(**more):
        return outcome(elasticache.create_replication_group, **{
            "ReplicationGroupId": name("g"), "ReplicationGroupDescription": "x", "CacheNodeType": "cache.t3.micro", **more})
    assert refused(NumNodeGroups=2, AutomaticFailoverEnabled=False) == "InvalidParameterValue"
    assert refused(NumNodeGroups=2, CacheParameterGroupName="default.redis7") == "InvalidParameterCombination"
    assert refused(NumNodeGroups=17) == "NodeGroupsPerReplicationGroupQuotaExceeded"
    assert refused(NumNodeGroups=2, ReplicasPerNodeGroup=6) in ("NodeQuotaForClusterExceeded", "InvalidParameterValue")
    lacks_slots = [{"Slots": "0-99"}, {"Slots": "200-16383"}]
    assert refused(NodeGroupConfiguration=lacks_slots) == "InvalidParameterValue"
