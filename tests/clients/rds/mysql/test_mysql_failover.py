"""MariaDB and MySQL: Multi-AZ instances fail over without loss, and their read replicas follow and can be promoted."""

import os
import signal

import pymysql
import pytest
from calls import outcome
from database_hosts import killed
from databases import delete, describe, has_standby, zones
from identities import ONCE
from mysql_instances import (
    ENGINES,
    Server,
    Writer,
    available,
    create,
    create_replica,
    query,
    query_with_retries,
)
from own_region import wait_for

READ_ONLY = 1290


@pytest.fixture(scope="module")
def rds(session):
    return session.client("rds", config=ONCE)


@pytest.fixture(scope="module", params=ENGINES)
def instance(request, session, rds):
    instance = create(rds, request.param, MultiAZ=True)
    query(session, rds, instance, "CREATE TABLE numbers (n BIGINT PRIMARY KEY)")
    yield instance
    delete(rds, instance)


@pytest.fixture
def replica(rds, instance):
    has_standby(rds, instance)
    replica = create_replica(rds, available(rds, instance))
    yield replica
    delete(rds, replica)


def numbers(session, rds, instance):
    return {n for (n,) in query_with_retries(session, rds, instance, "SELECT n FROM numbers")}


def wait_until_equal(session, rds, replica, source):
    wait_for("the replica has all rows", lambda: numbers(session, rds, replica) == numbers(session, rds, source))


def was_copied_again(server):
    return any("new copy" in line or "copied again" in line for line in server.node_log())


def test_the_server_is_of_the_requested_engine(session, rds, instance):
    description = describe(rds, instance)
    [(version,)] = query(session, rds, instance, "SELECT VERSION()")
    assert version.split(".")[:2] == description["EngineVersion"].split(".")[:2]
    assert ("MariaDB" in version) == (description["Engine"] == "mariadb")


def test_a_lost_host_costs_no_commit_and_no_copy(session, rds, instance, replica):
    primary, standby = has_standby(rds, instance)
    follower = Server(rds, replica)
    wait_for("the replica follows the standby",
        lambda: follower.replica_status().get("Source_Host") == Server(rds, instance, standby).address)
    with pytest.raises(pymysql.OperationalError) as refusal:
        query(session, rds, replica, "INSERT INTO numbers VALUES (0)")
    assert refusal.value.args[0] == READ_ONLY
    if describe(rds, replica)["Engine"] == "mysql":
        assert query(session, rds, replica, "SELECT user_password FROM mysql.slave_master_info") == [("",)]
    # A replica logs this statement under a GTID of its own, which must not count as a divergence.
    query(session, rds, replica, "FLUSH PRIVILEGES")
    with Writer(session, rds, instance) as writer:
        writer.wait_for_commits()
        with killed(primary):
            wait_for("the standby is promoted", lambda: zones(rds, instance)[0] == standby)
            writer.wait_for_commits()
        assert has_standby(rds, instance) == (standby, primary)
        writer.wait_for_commits()
    assert set(writer.acknowledged) <= numbers(session, rds, instance)
    wait_until_equal(session, rds, replica, instance)
    assert not was_copied_again(Server(rds, instance, primary)) and not was_copied_again(follower)

    rds.promote_read_replica(DBInstanceIdentifier=replica)
    query_with_retries(session, rds, replica, "REPLACE INTO numbers VALUES (1)")
    assert numbers(session, rds, replica) - numbers(session, rds, instance) == {1}


@pytest.mark.smoke
def test_a_reboot_with_and_without_a_failover_loses_nothing(session, rds, instance):
    with Writer(session, rds, instance) as writer:
        for is_forced in (True, False):
            before = has_standby(rds, instance)
            rds.reboot_db_instance(DBInstanceIdentifier=available(rds, instance), ForceFailover=is_forced)
            available(rds, instance)
            writer.wait_for_commits()
            assert has_standby(rds, instance) == (before[::-1] if is_forced else before)
    assert set(writer.acknowledged) <= numbers(session, rds, instance)


@pytest.mark.long
def test_commits_continue_without_a_lost_standby(session, rds, instance):
    primary, standby = has_standby(rds, instance)
    with Writer(session, rds, instance) as writer:
        with killed(standby):
            wait_for("the standby is dropped", lambda: zones(rds, instance) == (primary, None))
            writer.wait_for_commits()
        assert has_standby(rds, instance) == (primary, standby)
        os.kill(Server(rds, instance).pid(), signal.SIGKILL)
        wait_for("the standby is promoted", lambda: zones(rds, instance)[0] == standby)
        writer.wait_for_commits()
    assert set(writer.acknowledged) <= numbers(session, rds, instance)


@pytest.mark.long
def test_a_multi_az_replica_fails_over_and_keeps_its_standby_when_promoted(session, rds, instance):
    replica = create_replica(rds, available(rds, instance), MultiAZ=True)
    try:
        with Writer(session, rds, instance) as writer:
            primary, standby = has_standby(rds, replica)
            os.kill(Server(rds, replica).pid(), signal.SIGKILL)
            wait_for("the replica has failed over", lambda: zones(rds, replica) == (standby, primary))
            writer.wait_for_commits()
        wait_until_equal(session, rds, replica, instance)
        rds.promote_read_replica(DBInstanceIdentifier=available(rds, replica))
        query_with_retries(session, rds, replica, "REPLACE INTO numbers VALUES (2)")
        has_standby(rds, replica)
        rds.reboot_db_instance(DBInstanceIdentifier=available(rds, replica), ForceFailover=True)
        assert 2 in numbers(session, rds, available(rds, replica))
    finally:
        delete(rds, replica)


@pytest.mark.long
def test_fifteen_replicas_follow_a_failover(session, rds, instance):
    replicas = [f"{instance}-{number}" for number in range(15)]
    for replica in replicas:
        rds.create_db_instance_read_replica(DBInstanceIdentifier=replica, SourceDBInstanceIdentifier=available(rds, instance))
    try:
        assert outcome(rds.create_db_instance_read_replica, DBInstanceIdentifier=f"{instance}-15",
            SourceDBInstanceIdentifier=instance) == "InvalidDBInstanceState"
        for replica in replicas:
            available(rds, replica)
        has_standby(rds, instance)
        rds.reboot_db_instance(DBInstanceIdentifier=instance, ForceFailover=True)
        query_with_retries(session, rds, available(rds, instance), "REPLACE INTO numbers VALUES (15)")
        for replica in replicas:
            wait_until_equal(session, rds, replica, instance)
    finally:
        for replica in replicas:
            delete(rds, replica)
