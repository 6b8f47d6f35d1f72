"""How databases and caches fail in rehearsal mode: rds-outage, rds-sockets, cache-role-change and cache-node-loss."""

import itertools
import socket
import threading
import time

import caches
import databases
import psycopg
import pytest
import redis
from own_region import OwnRegion, wait_for
from redis.backoff import NoBackoff
from redis.retry import Retry
from rehearsal_lab import Region
from socket_probes import attempt

pytestmark = pytest.mark.uses("elasticache", "rds")

KEEPALIVES = {"keepalives": 1, "keepalives_idle": 1, "keepalives_interval": 1, "keepalives_count": 2}
# With `keepalives=0`, libpq ignores the user timeout.
USER_TIMEOUT = {"keepalives_idle": 7200, "tcp_user_timeout": 2000}
OPTIONS = {"nothing": {"keepalives": 0}, "keepalives": KEEPALIVES, "user timeout": USER_TIMEOUT,
           "both": USER_TIMEOUT | KEEPALIVES}
# Which options notice the silence, if the query was acknowledged before it, or is sent after it.
NOTICING = {"before": {"keepalives", "both"}, "after": {"user timeout", "both"}}
# At this scale an outage lasts until the mode is switched off.
ENDLESS = 10


class Query(threading.Thread):
    """A query that never completes."""

    def __init__(self, connection):
        super().__init__(daemon=True)
        self.connection = connection
        self.error = None

    def run(self):
        try:
            self.connection.execute("SELECT pg_sleep(3600)")
        except psycopg.Error as error:
            self.error = str(error)


def assert_silent(connection):
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, 1000)
    connection.sendall(b"PING\r\n")
    with pytest.raises(TimeoutError):
        connection.recv(100)


def login(rds, instance):
    endpoint = databases.describe(rds, instance)["Endpoint"]
    return {"host": endpoint["Address"], "port": endpoint["Port"], "user": "app", "password": databases.PASSWORD,
            "dbname": "shop", "sslmode": "require", "autocommit": True, "connect_timeout": 60}


def events(client, **source):
    return [event["Message"] for event in client.describe_events(**source)["Events"]]


def new_cache(elasticache, **more):
    group = caches.make(elasticache, NumCacheClusters=2, AutomaticFailoverEnabled=True, **more)
    endpoint = caches.described(elasticache, group)["NodeGroups"][0]["PrimaryEndpoint"]
    return group, (endpoint["Address"], endpoint["Port"])


def members(elasticache, group):
    described = caches.described(elasticache, group)["NodeGroups"][0]["NodeGroupMembers"]
    return {member["CurrentRole"]: member["CacheClusterId"] for member in described}


def redis_client(address, **more):
    return redis.Redis(*address, socket_timeout=60, retry=Retry(NoBackoff(), 0), single_connection_client=True, **more)


def test_a_forced_failover_is_silent_and_late(rehearsal_account):
    rds = rehearsal_account.client("rds")
    instance = databases.create(rds, MultiAZ=True)
    zones, place = databases.has_standby(rds, instance), login(rds, instance)
    address = (place["host"], place["port"])

    def open_queries(opened):
        return {(opened, column, name): Query(psycopg.connect(**place, **OPTIONS[name]))
                for column, name in itertools.product(NOTICING, OPTIONS)}

    def start(column):
        for key, query in queries.items():
            if key[1] == column:
                query.start()

    def failovers():
        messages = events(rds, SourceType="db-instance", SourceIdentifier=instance)
        return [message.split(".")[0].split()[-1] for message in messages if "failover" in message]

    queries = open_queries("handed over")
    with rehearsal_account.rehearsal("rds-outage", "rds-sockets", scale=0.1) as mode:
        queries |= open_queries("in the mode")
        start("before")
        with psycopg.connect(**place) as connection:
            connection.execute("CREATE TABLE t AS SELECT 42 AS n")
            sleeping = "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'"
            wait_for("the queries run", lambda: connection.execute(sleeping).fetchone() == (8,))
        rds.reboot_db_instance(DBInstanceIdentifier=instance, ForceFailover=True)
        wait_for("connect hangs", lambda: attempt(address) == "hangs")
        start("after")
        [delay] = wait_for("a delay", lambda: mode.delays("rds-outage"))
        assert delay.resource == instance and 6 <= delay.seconds <= 12

        def is_over():
            described, seen = databases.describe(rds, instance), failovers()
            if time.time() < delay.end_time:
                assert (described["DBInstanceStatus"], described["AvailabilityZone"]) == ("rebooting", zones[0])
                assert "completed" not in seen
            return described["DBInstanceStatus"] == "available"

        wait_for("the outage ends", is_over)
        assert databases.has_standby(rds, instance) == zones[::-1]
        wait_for("the events", lambda: failovers() == ["started", "completed"])
        with psycopg.connect(**place) as connection:
            assert connection.execute("SELECT n FROM t").fetchone() == (42,)
        noticing = {key for key in queries if key[2] in NOTICING[key[1]]}
        wait_for("the timeouts fire", lambda: all(queries[key].error for key in noticing))
        errors = {key: query.error for key, query in queries.items() if query.error}
        assert set(errors) == noticing and all("timed out" in error for error in errors.values()), errors
    wait_for("the silent connections are reset", lambda: all(query.error for query in queries.values()))


def test_a_role_change_gives_readonly_and_a_test_failover_an_outage(rehearsal_account):
    elasticache = rehearsal_account.client("elasticache")
    group, address = new_cache(elasticache)
    handed_over = redis_client(address)
    with rehearsal_account.rehearsal("cache-role-change", "cache-node-loss", scale=ENDLESS):
        writer, acknowledged = redis_client(address), 0
        replica = members(elasticache, group)["replica"]
        elasticache.modify_replication_group(ReplicationGroupId=group, PrimaryClusterId=replica, ApplyImmediately=True)
        deadline = time.monotonic() + 90
        with pytest.raises(redis.ReadOnlyError):
            while time.monotonic() < deadline:
                acknowledged = writer.incr("n")
        with pytest.raises(redis.ReadOnlyError):
            handed_over.incr("n")
        caches.available(elasticache, group)
        current = redis_client(address)
        assert current.incr("n") == acknowledged + 1
        wait_for("the previous primary replicates", lambda: int(writer.get("n")) == acknowledged + 1)

        def is_requested():
            try:
                return elasticache.test_failover(ReplicationGroupId=group, NodeGroupId="0001")
            except elasticache.exceptions.InvalidReplicationGroupStateFault:
                return None

        wait_for("a replica is in sync", is_requested)
        wait_for("connections are refused", lambda: attempt(address) == "refused")
        with pytest.raises(redis.ConnectionError):
            current.ping()
        assert caches.described(elasticache, group)["Status"] == "modifying"
        assert members(elasticache, group)["primary"] == replica and not is_requested()
    wait_for("the outage ends with the mode", lambda: attempt(address) == "accepted")
    assert members(elasticache, group)["replica"] == replica
    assert int(redis_client(address).get("n")) == acknowledged + 1


@pytest.mark.long
def test_a_reboot_closes_and_refuses_connections(rehearsal_account):
    rds = rehearsal_account.client("rds")
    instance = databases.create(rds)
    place = login(rds, instance)
    with rehearsal_account.rehearsal("rds-outage", "rds-sockets", scale=0.3) as mode, psycopg.connect(**place) as connection:
        rds.reboot_db_instance(DBInstanceIdentifier=instance)
        wait_for("connections are refused", lambda: attempt((place["host"], place["port"])) == "refused")
        with pytest.raises(psycopg.OperationalError):
            wait_for("the server's close", lambda: not connection.execute("SELECT 1"))
        databases.available(rds, instance)
        [delay] = mode.delays("rds-outage")
        assert 3 <= delay.seconds <= 9 and time.time() >= delay.end_time
        psycopg.connect(**place).close()


@pytest.mark.long
def test_a_new_class_closes_connections_and_a_read_replica_serves_meanwhile(rehearsal_account):
    rds = rehearsal_account.client("rds")
    instance = databases.create(rds, MultiAZ=True)
    rds.create_db_instance_read_replica(DBInstanceIdentifier="reports", SourceDBInstanceIdentifier=instance)
    place, replica = login(rds, instance), login(rds, databases.available(rds, "reports"))
    with rehearsal_account.rehearsal("rds-outage", "rds-sockets", scale=ENDLESS), psycopg.connect(**place) as connection:
        connection.execute("CREATE TABLE t AS SELECT 42 AS n")
        rds.modify_db_instance(DBInstanceIdentifier=instance, DBInstanceClass="db.t3.small", ApplyImmediately=True)
        wait_for("connections are refused", lambda: attempt((place["host"], place["port"])) == "refused")
        with pytest.raises(psycopg.OperationalError):
            connection.execute("SELECT 1")
        with pytest.raises(rds.exceptions.InvalidDBInstanceStateFault):
            rds.reboot_db_instance(DBInstanceIdentifier=instance)

        def read():
            try:
                with psycopg.connect(**replica) as reader:
                    return reader.execute("SELECT n FROM t").fetchone()
            except psycopg.Error:
                return None

        assert wait_for("the replica has the commit", read) == (42,)
    databases.available(rds, instance)
    wait_for("the outage ends with the mode", lambda: attempt((place["host"], place["port"])) == "accepted")


@pytest.mark.long
def test_a_cache_host_that_is_cut_off_is_silent(rehearsal_account):
    elasticache = rehearsal_account.client("elasticache")
    group, address = new_cache(elasticache)
    with rehearsal_account.rehearsal("cache-node-loss", scale=0.1), socket.create_connection(address) as connection:
        connection.sendall(b"PING\r\n")
        assert connection.recv(100) == b"+PONG\r\n"
        with rehearsal_account.faults.cut(f"cache-primary:{group}"):
            wait_for("connect hangs", lambda: attempt(address) == "hangs")
            wait_for("the cache fails over", lambda: attempt(address) == "accepted")
        assert_silent(connection)


@pytest.mark.long
def test_a_role_change_keeps_encrypted_connections(rehearsal_account):
    elasticache = rehearsal_account.client("elasticache")
    group, address = new_cache(elasticache, TransitEncryptionEnabled=True)
    with rehearsal_account.rehearsal(scale=0.1):
        writer = redis_client(address, ssl=True, ssl_ca_certs=rehearsal_account.region.client.ca_file)
        assert writer.incr("n") == 1
        replica = members(elasticache, group)["replica"]
        elasticache.modify_replication_group(ReplicationGroupId=group, PrimaryClusterId=replica, ApplyImmediately=True)
        wait_for("the roles change", lambda: members(elasticache, group)["primary"] == replica)
        with pytest.raises(redis.ReadOnlyError):
            writer.incr("n")
        assert int(writer.get("n")) == 1


@pytest.mark.long
def test_a_slow_zone_delays_and_a_power_interruption_silences(rehearsal_account):
    rds, elasticache = rehearsal_account.client("rds"), rehearsal_account.client("elasticache")
    instance = databases.create(rds, AvailabilityZone="az-b")
    _, address = new_cache(elasticache, PreferredCacheClusterAZs=["az-b", "az-c"])
    place = login(rds, instance)
    with rehearsal_account.rehearsal("rds-outage", "rds-sockets", "cache-node-loss", scale=0.1) as mode:
        with psycopg.connect(**place) as connection, rehearsal_account.faults.slow_zone("az-b", 300, loss_percent=0):
            def duration():
                start = time.monotonic()
                connection.execute("SELECT 1")
                return time.monotonic() - start

            wait_for("queries are slow", lambda: all(duration() >= 0.6 for _ in range(3)))
        query = Query(psycopg.connect(**place, **OPTIONS["both"]))
        query.start()
        one = socket.create_connection(address)
        with rehearsal_account.faults.zone_power_interruption("az-b", seconds=600, recovery_seconds=0):
            wait_for("the cache's endpoint hangs", lambda: attempt(address) == "hangs")
            wait_for("the cache fails over", lambda: attempt(address) == "accepted")
            assert time.time() >= mode.delays("cache-node-loss")[0].end_time
            assert_silent(one)
            assert "timed out" in wait_for("the query ends", lambda: query.error)
            assert attempt((place["host"], place["port"])) == "hangs"
        databases.available(rds, instance)
        psycopg.connect(**place).close()


@pytest.mark.long
@pytest.mark.parametrize("action", ["kill", "pause"])
def test_the_loss_of_primaries_together_with_the_control_leader_is_silent(action):
    own = OwnRegion()
    try:
        own.up()
        account = Region._in_folder(own.root / own.name).first_account()
        rds, elasticache = account.retrying_client("rds"), account.retrying_client("elasticache")
        instance = databases.create(rds, MultiAZ=True)
        group, address = new_cache(elasticache)
        own.wait_whole()
        place = login(rds, instance)
        connections = [psycopg.connect(**place, **OPTIONS["both"])]
        sockets = [socket.create_connection(address)]
        with account.rehearsal("rds-outage", "rds-sockets", "cache-node-loss", scale=0.2) as mode:
            connections.append(psycopg.connect(**place, **OPTIONS["both"]))
            sockets.append(socket.create_connection(address))
            for one in sockets:
                one.sendall(b"PING\r\n")
                assert one.recv(100) == b"+PONG\r\n"
            queries = [Query(connection) for connection in connections]
            for query in queries:
                query.start()
            for target in ("meta-leader", f"sql-primary:{instance}", f"cache-primary:{group}"):
                own.chaos(action, target)
            for endpoint in (address, (place["host"], place["port"])):
                wait_for("connect hangs", lambda endpoint=endpoint: attempt(endpoint) == "hangs")
            wait_for("the queries end", lambda: all(query.error for query in queries))
            assert all("timed out" in query.error for query in queries), [query.error for query in queries]
            for one in sockets:
                assert_silent(one)
            for endpoint, behaviour in ((address, "cache-node-loss"), ((place["host"], place["port"]), "rds-outage")):
                wait_for("the endpoint opens", lambda endpoint=endpoint: attempt(endpoint) == "accepted")
                assert time.time() >= mode.delays(behaviour)[0].end_time
            assert redis_client(address).incr("n") == 1
            psycopg.connect(**place).close()
    finally:
        own.remove()
