"""Rehearsal mode's lagging replicas of PostgreSQL and Redis, and its pause in the rotation of a password."""

import contextlib
import itertools
import json
import threading
import time

import caches
import databases
import psycopg
import pytest
import redis
from calls import has_standby
from own_region import OwnRegion, wait_for
from rehearsal_lab import Region

pytestmark = pytest.mark.uses("elasticache", "rds", "secretsmanager")

DELAY = "SHOW recovery_min_apply_delay"


class Shop:
    """An instance whose master password RDS manages."""

    def __init__(self, account):
        self.account = account
        self.rds = account.retrying_client("rds")
        self.secrets = account.retrying_client("secretsmanager")
        self.rds.create_db_instance(
            DBInstanceIdentifier="shop", Engine="postgres", DBInstanceClass="db.t3.micro", AllocatedStorage=20,
            MasterUsername="app", ManageMasterUserPassword=True)
        self.secret = databases.describe(self.rds, databases.available(self.rds, "shop"))["MasterUserSecret"]["SecretArn"]
        self.numbers = itertools.count()
        self.query("shop", "CREATE TABLE numbers (n int)")

    def password(self, stage="AWSCURRENT"):
        return json.loads(self.secrets.get_secret_value(SecretId=self.secret, VersionStage=stage)["SecretString"])["password"]

    def connect(self, instance, stage="AWSCURRENT"):
        endpoint = databases.describe(self.rds, instance)["Endpoint"]
        return psycopg.connect(host=endpoint["Address"], port=endpoint["Port"], user="app", password=self.password(stage),
                               dbname="postgres", autocommit=True)

    def query(self, instance, sql):
        with self.connect(instance) as connection:
            cursor = connection.execute(sql)
            return cursor.description and cursor.fetchone()[0]

    def add_replica(self, name, **members):
        self.rds.create_db_instance_read_replica(DBInstanceIdentifier=name, SourceDBInstanceIdentifier="shop", **members)
        return databases.available(self.rds, name)

    def insert(self):
        """Returns the query that counts the new row."""
        number = next(self.numbers)
        self.query("shop", f"INSERT INTO numbers VALUES ({number})")
        return f"SELECT count(*) FROM numbers WHERE n = {number}"


@pytest.fixture(scope="module")
def shop(rehearsal_module_account):
    return Shop(rehearsal_module_account)


def test_awscurrent_has_the_previous_password_during_a_rotation(shop):
    previous = shop.password()
    with shop.account.rehearsal("secret-rotation", scale=10) as mode:
        shop.secrets.rotate_secret(SecretId=shop.secret)
        [pause] = wait_for("the pause on the timeline", lambda: mode.delays("secret-rotation"))
        assert pause.resource == "rds!shop" and 30 <= pause.seconds <= 100
        wait_for("two seconds of the pause", lambda: time.time() > pause.start_time + 2)
        assert shop.password() == previous
        with pytest.raises(psycopg.OperationalError, match="password authentication failed"):
            shop.connect("shop")
        shop.connect("shop", "AWSPENDING").close()
    wait_for("the rotation to finish", lambda: shop.password() != previous)
    shop.connect("shop").close()


def test_a_read_replica_lags_until_the_mode_is_off(shop):
    with shop.account.rehearsal("replica-lag", scale=0.5) as mode:
        replica = shop.add_replica("reader")
        [lag] = wait_for("the lag on the timeline", lambda: mode.delays("replica-lag"))
        assert lag.resource == replica and 0.5 <= lag.seconds <= 2.5
        wait_for("the replica's delay", lambda: shop.query(replica, DELAY) != "0")
        assert shop.query("shop", DELAY) == "0"
        started = time.monotonic()
        count = shop.insert()
        wait_for("the row to arrive", lambda: shop.query(replica, count))
        assert time.monotonic() - started >= lag.seconds
    wait_for("the delay to end", lambda: shop.query(replica, DELAY) == "0")


@pytest.mark.long
def test_a_lagging_replica_cancels_conflicting_queries_and_is_promoted_with_every_commit(shop):
    family = "postgres" + databases.describe(shop.rds, "shop")["EngineVersion"].split(".")[0]
    shop.rds.create_db_parameter_group(DBParameterGroupName="impatient", DBParameterGroupFamily=family, Description="impatient")
    parameter = {"ParameterName": "max_standby_streaming_delay", "ParameterValue": "100", "ApplyMethod": "immediate"}
    shop.rds.modify_db_parameter_group(DBParameterGroupName="impatient", Parameters=[parameter])
    with shop.account.rehearsal("replica-lag"):
        replica = shop.add_replica("successor", DBParameterGroupName="impatient")
        wait_for("the replica's delay", lambda: shop.query(replica, DELAY) != "0")
        with shop.connect(replica) as reader:
            reader.execute("BEGIN; SELECT FROM numbers")
            shop.query("shop", "TRUNCATE numbers")
            with pytest.raises(psycopg.errors.SerializationFailure):
                reader.execute("SELECT pg_sleep(120)")
            reader.close()
        with shop.account.rehearsal("replica-lag", scale=10):
            wait_for("a longer delay", lambda: shop.query(replica, f"SELECT current_setting('{DELAY[5:]}')::interval >= '10s'"))
            count = shop.insert()
            end = shop.query("shop", "SELECT pg_current_wal_flush_lsn()")
            wait_for("the WAL to arrive", lambda: shop.query(replica, f"SELECT pg_last_wal_receive_lsn() >= '{end}'"))
            assert shop.query(replica, count) == 0
            shop.rds.promote_read_replica(DBInstanceIdentifier=replica)
            databases.available(shop.rds, replica)
            wait_for("the promotion", lambda: not shop.query(replica, "SELECT pg_is_in_recovery()"))
            assert shop.query(replica, count) == 1


class Cache:
    """A replication group, by default with one replica."""

    def __init__(self, account, nodes=2):
        self.elasticache = account.retrying_client("elasticache")
        self.name = caches.make(self.elasticache, NumCacheClusters=nodes, AutomaticFailoverEnabled=True)

    def member(self, role):
        members = caches.described(self.elasticache, self.name)["NodeGroups"][0]["NodeGroupMembers"]
        return next((member for member in members if member.get("CurrentRole") == role), None)

    def connect(self, role):
        endpoint = self.member(role)["ReadEndpoint"]
        return redis.Redis(endpoint["Address"], endpoint["Port"], socket_timeout=30)


def seconds_until_replicated(primary, replica):
    """Zero if the first read has the write."""
    started = time.monotonic()
    value = primary.incr("probe")
    if int(replica.get("probe") or 0) == value:
        return 0
    wait_for("the write to arrive", lambda: int(replica.get("probe") or 0) == value)
    return time.monotonic() - started


def lag_of(mode):
    [lag] = wait_for("the lag on the timeline", lambda: [one for one in mode.delays() if one.resource.startswith("cache ")])
    return lag.seconds


def test_a_redis_replica_lags_and_a_planned_failover_loses_nothing(rehearsal_account):
    cache = Cache(rehearsal_account)
    wait_for("a standby", lambda: has_standby(cache.name))
    primary, replica = cache.connect("primary"), cache.connect("replica")
    with rehearsal_account.rehearsal("replica-lag", scale=2, seed=7) as mode:
        lag = lag_of(mode)
        assert 0.4 <= lag <= 1.6
        wait_for("the replica to lag", lambda: seconds_until_replicated(primary, replica) >= lag)
        with primary.client() as connection:
            connection.set("confirmed", 1)
            assert connection.wait(1, 20_000) == 1 and replica.get("confirmed") == b"1"
        assert primary.info("stats")["sync_full"] == 1

        successor = cache.member("replica")["CacheClusterId"]
        acknowledged = primary.incr("orders")
        cache.elasticache.modify_replication_group(
            ReplicationGroupId=cache.name, PrimaryClusterId=successor, ApplyImmediately=True)

        def is_demoted():
            nonlocal acknowledged
            try:
                acknowledged = primary.incr("orders")
            except (redis.ReadOnlyError, redis.ConnectionError):
                return True
            return False

        wait_for("the role change", is_demoted)
        caches.available(cache.elasticache, cache.name)
        assert cache.member("primary")["CacheClusterId"] == successor
        primary, replica = cache.connect("primary"), cache.connect("replica")
        assert int(primary.get("orders")) >= acknowledged
        wait_for("the new replica to lag", lambda: seconds_until_replicated(primary, replica) >= lag)
    wait_for("the lag to end", lambda: seconds_until_replicated(primary, replica) < lag)


@pytest.mark.long
def test_members_that_share_a_host_replicate_whichever_is_the_primary(rehearsal_account):
    cache = Cache(rehearsal_account, nodes=4)

    def members():
        return caches.described(cache.elasticache, cache.name)["NodeGroups"][0]["NodeGroupMembers"]

    with rehearsal_account.rehearsal("replica-lag", scale=2) as mode:
        lag = lag_of(mode)
        # The first and the last are on one host.
        for number in (4, 1, 2):
            wait_for("a standby", lambda: has_standby(cache.name))
            successor = f"{cache.name}-00{number}"
            cache.elasticache.modify_replication_group(
                ReplicationGroupId=cache.name, PrimaryClusterId=successor, ApplyImmediately=True)
            caches.available(cache.elasticache, cache.name)
            assert cache.member("primary")["CacheClusterId"] == successor
            primary = cache.connect("primary")
            for endpoint in [member["ReadEndpoint"] for member in members() if member["CurrentRole"] == "replica"]:
                replica = redis.Redis(endpoint["Address"], endpoint["Port"], socket_timeout=30)
                wait_for("a lag", lambda primary=primary, replica=replica: seconds_until_replicated(primary, replica) >= lag)


@pytest.fixture
def own():
    region = OwnRegion()
    try:
        region.up()
        yield region
    finally:
        region.remove()


@pytest.mark.long
@pytest.mark.parametrize("fault", ["kill", "pause"])
def test_the_loss_of_a_primary_s_host_loses_its_most_recent_writes(own, fault):
    account = Region._in_folder(own.root / own.name).first_account()
    cache = Cache(account)
    own.wait_whole()
    primary, replica = cache.connect("primary"), cache.connect("replica")
    with account.rehearsal("cache-node-loss", scale=10) as mode:
        lag = lag_of(mode)
        wait_for("the replica to lag", lambda: seconds_until_replicated(primary, replica) >= lag)
        acknowledged = []

        def write():
            with contextlib.suppress(redis.RedisError):
                while True:
                    acknowledged.append(writer.incr("orders"))
                    time.sleep(0.01)

        endpoint = cache.member("primary")["ReadEndpoint"]
        writer = redis.Redis(endpoint["Address"], endpoint["Port"], socket_timeout=5, retry=None)
        thread = threading.Thread(target=write, daemon=True)
        thread.start()
        wait_for("the first writes to arrive", lambda: replica.get("orders"))
        with getattr(account.faults, fault)(f"cache-primary:{cache.name}"):
            wait_for("the promotion", lambda: replica.info("replication")["role"] == "master")
            wait_for("the writer to fail", lambda: not thread.is_alive())
            assert 0 < int(replica.get("orders")) < acknowledged[-1]


@pytest.mark.long
def test_the_replicas_of_a_cluster_lag(rehearsal_account):
    elasticache = rehearsal_account.client("elasticache")
    group = caches.make(
        elasticache, ClusterMode="enabled", NumNodeGroups=2, ReplicasPerNodeGroup=1, AutomaticFailoverEnabled=True)
    endpoint = caches.described(elasticache, group)["ConfigurationEndpoint"]
    cluster = redis.RedisCluster(endpoint["Address"], endpoint["Port"])

    def replica_node():
        cluster.nodes_manager.initialize()
        return cluster.get_node_from_key("probe", replica=True)

    node = wait_for("a replica", replica_node)
    replica = redis.Redis(node.host, node.port, single_connection_client=True)
    replica.readonly()
    nodes = {one.name for one in cluster.get_primaries()}
    with rehearsal_account.rehearsal("replica-lag", scale=2) as mode:
        lag = lag_of(mode)
        wait_for("the replica to lag", lambda: seconds_until_replicated(cluster, replica) >= lag)
        assert {one.name for one in redis.RedisCluster(endpoint["Address"], endpoint["Port"]).get_primaries()} == nodes
    wait_for("the lag to end", lambda: seconds_until_replicated(cluster, replica) < lag)
