"""Chosen ports, renaming, and read replicas with their own standby."""

import json

import psycopg
import pytest
from calls import chaos, outcome
from databases import (
    PASSWORD,
    ask,
    ask_again,
    available,
    create,
    delete,
    describe,
    has_standby,
    place,
    zones,
)
from identities import ONCE, name
from own_region import wait_for

TAGS = [{"Key": "team", "Value": "shop"}]


@pytest.fixture(scope="module")
def rds(session):
    return session.client("rds", config=ONCE)


@pytest.fixture(scope="module")
def pair(session, rds):
    """The names of an instance and of its Multi-AZ read replica, both on port 5432."""
    names = {
        "source": create(rds, Port=5432, Tags=TAGS, EnableIAMDatabaseAuthentication=True),
        "replica": name("replica"),
    }
    ask_again(session, rds, names["source"], "CREATE TABLE numbers AS SELECT 1 AS n")
    rds.create_db_instance_read_replica(
        DBInstanceIdentifier=names["replica"],
        SourceDBInstanceIdentifier=names["source"],
        Port=5432,
        MultiAZ=True,
    )
    available(rds, names["replica"])
    yield names
    delete(rds, names["replica"])
    delete(rds, names["source"])


def endpoint(rds, instance):
    described = describe(rds, instance)["Endpoint"]
    return described["Address"], described["Port"]


def messages(rds, instance):
    return " ".join(
        event["Message"] for event in rds.describe_events(SourceIdentifier=instance, SourceType="db-instance")["Events"]
    )


def replicates(session, rds, source, replica, n):
    ask_again(session, rds, source, f"INSERT INTO numbers VALUES ({n})")
    wait_for(
        "the replica has the row",
        lambda: (n,) in ask_again(session, rds, replica, "TABLE numbers"),
    )


def test_instances_share_a_port_on_addresses_of_their_own(session, rds, pair):
    source, replica = (endpoint(rds, instance) for instance in pair.values())
    assert source[1] == replica[1] == 5432 and source[0] != replica[0]
    assert [ask_again(session, rds, one, "SELECT pg_is_in_recovery()") for one in pair.values()] == [[(False,)], [(True,)]]
    assert (
        outcome(
            rds.modify_db_instance,
            DBInstanceIdentifier=pair["source"],
            DBPortNumber=1149,
        )
        == "InvalidParameterValue"
    )


def test_a_token_is_valid_only_for_its_own_address(session, rds, pair):
    ask(session, rds, pair["source"], "CREATE ROLE ann LOGIN IN ROLE rds_iam")
    own, other = (rds.generate_db_auth_token(*endpoint(rds, instance), "ann") for instance in pair.values())
    assert ask(session, rds, pair["source"], "SELECT current_user", user="ann", password=own) == [("ann",)]
    with pytest.raises(psycopg.OperationalError):
        ask(session, rds, pair["source"], "SELECT 1", user="ann", password=other)


def test_a_renamed_instance_keeps_what_belongs_to_it(session, rds, pair):
    old, new, before = pair["source"], name("renamed"), describe(rds, pair["source"])
    for taken, code in (
        (pair["replica"], "DBInstanceAlreadyExists"),
        ("a--b", "InvalidParameterValue"),
    ):
        assert (
            outcome(
                rds.modify_db_instance,
                DBInstanceIdentifier=old,
                NewDBInstanceIdentifier=taken,
            )
            == code
        )
    rds.modify_db_instance(
        DBInstanceIdentifier=old,
        NewDBInstanceIdentifier=new,
        DBPortNumber=6543,
        ApplyImmediately=True,
    )
    pair["source"] = new
    after = describe(rds, available(rds, new))
    assert outcome(rds.describe_db_instances, DBInstanceIdentifier=old) == "DBInstanceNotFound"
    assert (after["DbiResourceId"], after["ReadReplicaDBInstanceIdentifiers"]) == (
        before["DbiResourceId"],
        [pair["replica"]],
    )
    assert endpoint(rds, new) == (before["Endpoint"]["Address"], 6543)
    assert rds.list_tags_for_resource(ResourceName=after["DBInstanceArn"])["TagList"] == TAGS
    assert describe(rds, pair["replica"])["ReadReplicaSourceDBInstanceIdentifier"] == new
    assert [len(rds.describe_db_snapshots(DBInstanceIdentifier=one)["DBSnapshots"]) for one in (old, new)] == [0, 1]
    wait_for("the event", lambda: f"from {old} to {new}" in messages(rds, new))
    assert "DB instance created" in messages(rds, old)
    replicates(session, rds, new, pair["replica"], 2)


def test_a_replica_fails_over_to_its_standby(session, rds, pair):
    replica = pair["replica"]
    before, server = (
        has_standby(rds, replica),
        ask_again(session, rds, replica, "SELECT inet_server_addr()"),
    )
    rds.reboot_db_instance(DBInstanceIdentifier=replica, ForceFailover=True)
    wait_for(
        "the other host serves",
        lambda: ask_again(session, rds, replica, "SELECT inet_server_addr()") != server,
    )
    assert zones(rds, replica)[0] == before[1]
    replicates(session, rds, pair["source"], replica, 3)
    wait_for("the event", lambda: "failover completed" in messages(rds, replica))


@pytest.mark.long
def test_a_replica_survives_its_host_and_is_promoted_with_its_standby(session, rds, pair):
    source, replica = pair["source"], name("replica")
    rds.create_db_instance_read_replica(DBInstanceIdentifier=replica, SourceDBInstanceIdentifier=source)
    try:
        rds.modify_db_instance(
            DBInstanceIdentifier=available(rds, replica),
            MultiAZ=True,
            ApplyImmediately=True,
        )
        for n, (fault, undo) in enumerate((("kill", "start"), ("pause", "resume")), 10):
            before = has_standby(rds, replica)
            chaos(fault, f"sql-primary:{replica}")
            try:
                wait_for(
                    "the standby is promoted",
                    lambda before=before: zones(rds, replica)[0] == before[1],
                )
                # The source may be on the same host.
                assert (1,) in ask_again(session, rds, replica, "TABLE numbers")
            finally:
                chaos(undo, f"sql-node-{before[0][-1]}1")
            replicates(session, rds, source, replica, n)
        has_standby(rds, replica)
        rds.promote_read_replica(DBInstanceIdentifier=available(rds, replica))
        before = has_standby(rds, available(rds, replica))
        assert ask_again(
            session,
            rds,
            replica,
            "SELECT sync_state FROM pg_stat_replication WHERE sync_priority > 0",
        ) == [("sync",)]
        ask(session, rds, replica, "INSERT INTO numbers VALUES (20)")
        rds.reboot_db_instance(DBInstanceIdentifier=replica, ForceFailover=True)
        wait_for("the hosts have changed roles", lambda: zones(rds, replica) == before[::-1])
        assert (20,) in ask_again(session, rds, replica, "TABLE numbers")
        assert "Promoted Read Replica" in messages(rds, replica)
    finally:
        delete(rds, replica)


@pytest.mark.long
def test_secrets_and_restores_follow_names_and_ports(session, rds, secrets):
    old, new, restored = create(rds), name("renamed"), name("restored")
    shared = place(session, rds, old)
    ask(session, rds, old, f"CREATE ROLE bob LOGIN PASSWORD '{PASSWORD}'")
    rds.modify_db_instance(
        DBInstanceIdentifier=old,
        ManageMasterUserPassword=True,
        DBPortNumber=5432,
        ApplyImmediately=True,
    )
    rds.modify_db_instance(
        DBInstanceIdentifier=available(rds, old),
        NewDBInstanceIdentifier=new,
        ApplyImmediately=True,
    )
    try:
        described = describe(rds, available(rds, new))
        managed = secrets.describe_secret(SecretId=described["MasterUserSecret"]["SecretArn"])
        assert {
            "Key": "aws:rds:primaryDBInstanceArn",
            "Value": described["DBInstanceArn"],
        } in managed["Tags"]

        host, port = endpoint(rds, new)
        secret = name("bob")
        secrets.create_secret(
            Name=secret,
            SecretString=json.dumps({"username": "bob", "password": PASSWORD, "host": host, "port": port}),
        )
        function = managed["ARN"].replace(":secretsmanager:", ":lambda:").split(":secret:")[0] + ":function:breakwater-postgres"
        secrets.rotate_secret(
            SecretId=secret,
            RotationLambdaARN=function,
            RotationRules={"AutomaticallyAfterDays": 30},
        )

        def password():
            return json.loads(secrets.get_secret_value(SecretId=secret)["SecretString"])["password"]

        wait_for("the rotation", lambda: password() != PASSWORD)
        assert ask(session, rds, new, "SELECT 1", user="bob", password=password()) == [(1,)]
        psycopg.connect(**{**shared, "user": "bob", "password": password()}).close()
        secrets.delete_secret(SecretId=secret, ForceDeleteWithoutRecovery=True)

        rds.get_waiter("db_snapshot_available").wait(DBInstanceIdentifier=new, WaiterConfig={"Delay": 1})
        rds.restore_db_instance_to_point_in_time(
            SourceDBInstanceIdentifier=new,
            TargetDBInstanceIdentifier=restored,
            UseLatestRestorableTime=True,
            Port=5432,
        )
        assert endpoint(rds, available(rds, restored))[1] == 5432
        delete(rds, restored)
    finally:
        delete(rds, new)
