"""RDS between accounts: shared snapshots, and read replicas that the source's account allows."""

import subprocess
import urllib.error
import urllib.request

import psycopg
import pytest
from calls import outcome
from database_hosts import HOSTS, Server
from databases import SOON, ask, available, create, delete, describe
from derived.account import Account
from identities import ONCE, allow, name, policy
from own_region import wait_for

CONSENT = "breakwater:replica-accounts"


@pytest.fixture(scope="module")
def rds(session):
    return session.client("rds", config=ONCE)


@pytest.fixture(scope="module")
def other(rds):
    account = Account(rds.meta.endpoint_url)
    yield account
    account.delete()


@pytest.fixture(scope="module")
def theirs(other):
    return other.client("rds")


@pytest.fixture(scope="module")
def source(session, rds):
    instance = create(rds)
    ask(session, rds, instance, "CREATE TABLE numbers AS SELECT 1 AS n")
    yield describe(rds, instance)
    outcome(rds.delete_db_instance, DBInstanceIdentifier=instance, SkipFinalSnapshot=True)


@pytest.fixture(scope="module")
def snapshot(rds, source):
    identifier = name("snapshot")
    rds.create_db_snapshot(DBInstanceIdentifier=source["DBInstanceIdentifier"], DBSnapshotIdentifier=identifier,
                           Tags=[{"Key": "private", "Value": "yes"}])
    yield available_snapshot(rds, identifier)["DBSnapshotArn"]
    outcome(rds.delete_db_snapshot, DBSnapshotIdentifier=identifier)


def available_snapshot(rds, identifier):
    rds.get_waiter("db_snapshot_available").wait(DBSnapshotIdentifier=identifier, WaiterConfig=SOON)
    return rds.describe_db_snapshots(DBSnapshotIdentifier=identifier)["DBSnapshots"][0]


def share(rds, snapshot, **values):
    return outcome(rds.modify_db_snapshot_attribute, DBSnapshotIdentifier=snapshot, AttributeName="restore", **values)


def copy(rds, snapshot, target=None, **more):
    return outcome(rds.copy_db_snapshot, SourceDBSnapshotIdentifier=snapshot, TargetDBSnapshotIdentifier=target or name("copy"),
                   **more)


def restore(rds, snapshot, instance="restored"):
    return outcome(rds.restore_db_instance_from_db_snapshot, DBSnapshotIdentifier=snapshot, DBInstanceIdentifier=instance)


def replicate(rds, source, **more):
    return outcome(rds.create_db_instance_read_replica, DBInstanceIdentifier="replica", SourceDBInstanceIdentifier=source, **more)


def replication(rds):
    return describe(rds, "replica")["StatusInfos"][0]["Status"]


def messages(rds, instance):
    events = rds.describe_events(SourceType="db-instance", SourceIdentifier=instance, EventCategories=["read replica"])
    return " ".join(event["Message"] for event in events["Events"])


def test_an_account_that_was_not_allowed_gets_neither_a_replica_nor_a_snapshot(rds, theirs, source, snapshot):
    arn = source["DBInstanceArn"]
    rds.add_tags_to_resource(ResourceName=arn, Tags=[{"Key": CONSENT, "Value": "999999999999 all *"}])
    assert share(rds, snapshot, ValuesToAdd=["999999999999"]) == "OK"
    assert replicate(theirs, arn) == outcome(theirs.describe_db_instances, DBInstanceIdentifier=arn) == "DBInstanceNotFound"
    assert outcome(theirs.add_tags_to_resource, ResourceName=arn, Tags=[{"Key": CONSENT, "Value": ""}]) == "DBInstanceNotFound"
    described = outcome(theirs.describe_db_snapshots, DBSnapshotIdentifier=snapshot)
    assert copy(theirs, snapshot) == restore(theirs, snapshot) == described == "DBSnapshotNotFound"
    assert share(rds, snapshot, ValuesToRemove=["999999999999"]) == "OK"


def test_a_region_that_is_no_peer_gets_neither(session, rds, source, snapshot):
    instance, snapshot = (arn.replace(session.region_name, "eu-north-7") for arn in (source["DBInstanceArn"], snapshot))
    assert replicate(rds, instance) == copy(rds, snapshot) == "InvalidParameterValue"
    request = urllib.request.Request(f"{rds.meta.endpoint_url}/_rds-peer", data=b"")
    with pytest.raises(urllib.error.HTTPError, match="403"):
        urllib.request.urlopen(request)


def test_only_valid_values_and_manual_snapshots_are_shared(rds, source, snapshot):
    assert share(rds, snapshot, ValuesToAdd=["12"]) == "InvalidParameterValue"
    assert outcome(rds.modify_db_snapshot_attribute, DBSnapshotIdentifier=snapshot, AttributeName="x") == "InvalidParameterValue"
    assert share(rds, snapshot, ValuesToAdd=[f"{n:012}" for n in range(21)]) == "SharedSnapshotQuotaExceeded"
    listed = rds.describe_db_snapshots(DBInstanceIdentifier=source["DBInstanceIdentifier"], SnapshotType="automated")
    assert share(rds, listed["DBSnapshots"][0]["DBSnapshotIdentifier"], ValuesToAdd=["all"]) == "InvalidDBSnapshotState"


def test_a_shared_snapshot_is_listed_copied_and_restored_until_it_is_revoked(session, rds, other, theirs, snapshot):
    def listed(**members):
        found = theirs.describe_db_snapshots(**members)["DBSnapshots"]
        return [(one["SnapshotType"], one["TagList"]) for one in found if one["DBSnapshotIdentifier"] == snapshot]

    assert share(rds, snapshot, ValuesToAdd=["all"]) == "OK"
    assert listed(IncludePublic=True) == listed(SnapshotType="public") == [("public", [])] and not listed(IncludeShared=True)
    assert share(rds, snapshot, ValuesToAdd=[other.id], ValuesToRemove=["all"]) == "OK"
    attributes = rds.describe_db_snapshot_attributes(DBSnapshotIdentifier=snapshot)["DBSnapshotAttributesResult"]
    assert attributes["DBSnapshotAttributes"] == [{"AttributeName": "restore", "AttributeValues": [other.id]}]
    assert listed(IncludeShared=True) == listed(DBSnapshotIdentifier=snapshot) == [("shared", [])]
    assert not listed() and not listed(IncludePublic=True)
    deleted = outcome(theirs.delete_db_snapshot, DBSnapshotIdentifier=snapshot)
    assert deleted == share(theirs, snapshot, ValuesToAdd=["all"]) == "DBSnapshotNotFound"

    own, iam = other.arn("rds", "*"), allow("iam:ListAccountAliases", "*")
    without_source, with_source = (other.create_user(iam, allow("rds:*", arns)) for arns in (own, [own, snapshot]))
    with_source.wait_until_allowed()
    assert copy(without_source.client("rds"), snapshot) == restore(without_source.client("rds"), snapshot) == "AccessDenied"
    assert copy(with_source.client("rds"), snapshot, "ours", CopyTags=True) == restore(theirs, snapshot) == "OK"
    assert share(rds, snapshot, ValuesToRemove=[other.id]) == "OK"
    assert copy(theirs, snapshot) == "DBSnapshotNotFound" and not listed(IncludeShared=True)
    ours = available_snapshot(theirs, "ours")
    assert (ours["SnapshotType"], ours["SourceDBSnapshotIdentifier"], ours["TagList"]) == ("manual", snapshot, [])
    assert ask(session, theirs, available(theirs, "restored"), "SELECT n FROM numbers") == [(1,)]
    theirs.delete_db_instance(DBInstanceIdentifier="restored", SkipFinalSnapshot=True)


@pytest.mark.long
def test_an_encrypted_snapshot_needs_the_permission_of_its_key(session, rds, kms, new_key, account, other, theirs, snapshot):
    key, managed, shared = new_key(), name("managed"), name("shared")
    assert copy(rds, snapshot, managed, KmsKeyId="alias/aws/rds") == copy(rds, snapshot, shared, KmsKeyId=key) == "OK"
    managed, shared = (available_snapshot(rds, one)["DBSnapshotArn"] for one in (managed, shared))
    assert share(rds, managed, ValuesToAdd=[other.id]) == share(rds, shared, ValuesToAdd=["all"]) == "InvalidParameterValue"
    assert share(rds, shared, ValuesToAdd=[other.id]) == "OK"
    assert copy(theirs, shared, KmsKeyId="alias/aws/rds") == restore(theirs, shared, "denied") == "KMSKeyNotAccessibleFault"
    principals = {"AWS": [f"arn:aws:iam::{account}:root", other.root]}
    kms.put_key_policy(KeyId=key, PolicyName="default", Policy=policy(allow("kms:*", "*", Principal=principals)))
    wait_for("the key allows the account", lambda: copy(theirs, shared, "rekeyed", KmsKeyId="alias/aws/rds") == "OK")
    assert copy(theirs, shared) == "InvalidParameterCombination"
    assert other.id in available_snapshot(theirs, "rekeyed")["KmsKeyId"]
    assert restore(theirs, shared, "direct") == "OK"
    assert ask(session, theirs, available(theirs, "direct"), "SELECT n FROM numbers") == [(1,)]
    delete(theirs, "direct")

    for one in (managed, shared):
        rds.delete_db_snapshot(DBSnapshotIdentifier=one)
    kms.disable_key(KeyId=key)
    assert restore(theirs, "rekeyed", "independent") == "OK"
    assert ask(session, theirs, available(theirs, "independent"), "SELECT n FROM numbers") == [(1,)]
    delete(theirs, "independent")


def test_a_replica_follows_while_the_source_allows_its_account(session, rds, other, theirs, source):
    instance, arn, replica_arn = source["DBInstanceIdentifier"], source["DBInstanceArn"], other.arn("rds", "db:replica")

    def consent(accounts):
        rds.add_tags_to_resource(ResourceName=arn, Tags=[{"Key": CONSENT, "Value": accounts}])

    def replicas():
        return describe(rds, instance)["ReadReplicaDBInstanceIdentifiers"]

    def total():
        return ask(session, theirs, "replica", "SELECT sum(n) FROM numbers")[0][0]

    consent(f"999999999999 {other.id}")
    assert replicate(theirs, arn, KmsKeyId="alias/aws/rds") == "InvalidParameterCombination"
    assert replicate(theirs, arn) == "OK"
    assert describe(theirs, available(theirs, "replica"))["ReadReplicaSourceDBInstanceIdentifier"] == arn
    assert replicas() == [replica_arn] and replication(theirs) == "replicating"
    assert outcome(rds.stop_db_instance, DBInstanceIdentifier=instance) == "InvalidDBInstanceState"
    assert outcome(rds.promote_read_replica, DBInstanceIdentifier=replica_arn) == "DBInstanceNotFound"
    ask(session, rds, instance, "INSERT INTO numbers VALUES (2)")
    wait_for("the replica has the row", lambda: total() == 3)
    check_credentials(session, rds, source, theirs)

    consent("999999999999")
    wait_for("replication ends", lambda: replication(theirs) == "terminated" and not replicas())
    senders = "SELECT count(*) FROM pg_stat_replication WHERE usename LIKE 'pg_replica%'"
    wait_for("the source disconnects the replica", lambda: ask(session, rds, instance, senders) == [(0,)])
    ask(session, rds, instance, "INSERT INTO numbers VALUES (4)")
    assert total() == 3
    wait_for("the source's event", lambda: f"{replica_arn} no longer replicates" in messages(rds, instance))
    wait_for("the replica's event", lambda: "Replication has been terminated" in messages(theirs, "replica"))
    consent(other.id)
    wait_for("replication resumes", lambda: total() == 7)

    rds.delete_db_instance(DBInstanceIdentifier=instance, SkipFinalSnapshot=True)
    wait_for("replication ends", lambda: replication(theirs) == "terminated")
    with pytest.raises(psycopg.errors.ReadOnlySqlTransaction):
        ask(session, theirs, "replica", "INSERT INTO numbers VALUES (8)")
    theirs.promote_read_replica(DBInstanceIdentifier="replica", BackupRetentionPeriod=0)
    ask(session, theirs, available(theirs, "replica"), "INSERT INTO numbers VALUES (8)")
    assert total() == 15
    theirs.delete_db_instance(DBInstanceIdentifier="replica", SkipFinalSnapshot=True)


def check_credentials(session, rds, source, theirs):
    """The replica's password streams its source, whose files come without the host's key, and is good for nothing else."""
    replica, instance = describe(theirs, "replica"), source["DBInstanceIdentifier"]
    [passfile] = HOSTS.glob(f"sql-node-*/data/{replica['DbiResourceId']}/pg/pg_stat_tmp/source.pgpass")
    login = {"user": "pg_replica_0", "password": passfile.read_text().strip().rsplit(":", 1)[1]}
    with pytest.raises(psycopg.OperationalError, match=r"pg_hba\.conf rejects"):
        ask(session, rds, instance, "SELECT 1", **login)
    with pytest.raises(psycopg.OperationalError, match=r"no pg_hba\.conf entry for replication"):
        ask(session, theirs, "replica", "IDENTIFY_SYSTEM", replication="true", **login)
    with pytest.raises(psycopg.errors.ReservedName):
        ask(session, rds, instance, "ALTER ROLE pg_replica_0 PASSWORD 'known'")
    endpoint = source["Endpoint"]
    command = [Server(rds, instance).program("pg_basebackup"), "-h", endpoint["Address"], "-p", str(endpoint["Port"]),
               "-U", login["user"], "-D-", "-Ft", "-Xnone", "-cfast"]
    backup = subprocess.run(command, env={"PATH": "/usr/bin", "PGPASSWORD": login["password"]}, capture_output=True, check=True)
    assert b"PG_VERSION" in backup.stdout and b"PRIVATE KEY" not in backup.stdout
