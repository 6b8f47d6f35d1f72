"""RDS: automated backups that outlive their instance."""

import datetime
import time

import pytest
from calls import outcome
from databases import PASSWORD, ask, available, create, delete, describe
from ec2_lab import poll
from identities import ONCE, allow, name
from stack_templates import Stack, database

pytestmark = pytest.mark.uses("cloudformation")

NOT_FOUND = "DBInstanceAutomatedBackupNotFound"


@pytest.fixture(scope="module")
def rds(session):
    return session.client("rds", config=ONCE)


def backups(rds, **members):
    [found] = rds.describe_db_instance_automated_backups(**members)["DBInstanceAutomatedBackups"]
    return found


def active(rds, instance):
    poll("the first backup", lambda: backups(rds, DBInstanceIdentifier=instance)["Status"] == "active")
    return backups(rds, DBInstanceIdentifier=instance)


def snapshots(rds, resource_id):
    return rds.describe_db_snapshots(DbiResourceId=resource_id, SnapshotType="automated")["DBSnapshots"]


def test_a_stack_retains_backups_and_another_restores_its_last_commit(session, rds, new_user, request):
    first, second = Stack(session), Stack(session)
    request.addfinalizer(first.remove)
    request.addfinalizer(second.remove)
    original = database(
        Engine="postgres", AllocatedStorage="20", DBName="shop", MasterUsername="app", MasterUserPassword=PASSWORD,
        BackupRetentionPeriod=3, DeleteAutomatedBackups=False, Tags=[{"Key": "stage", "Value": "live"}])
    assert first.create({"Resources": {"Db": original}}) == "CREATE_COMPLETE", first.reasons()
    instance = first.ids()["Db"]
    resource_id = active(rds, instance)["DbiResourceId"]
    assert outcome(rds.delete_db_instance_automated_backup, DbiResourceId=resource_id) == "InvalidDBInstanceAutomatedBackupState"
    restore = {"SourceDbiResourceId": resource_id, "TargetDBInstanceIdentifier": name("db"), "UseLatestRestorableTime": True}
    live = {"Effect": "Deny", "Action": "rds:*", "Resource": "*", "Condition": {"StringEquals": {"rds:db-tag/stage": "live"}}}
    restricted = new_user(allow("rds:*", "*"), live).client("rds")
    assert outcome(restricted.restore_db_instance_to_point_in_time, **restore) == "AccessDenied"
    # The next report of the archive's extent is minutes away.
    poll("the first report", lambda: backups(rds, DbiResourceId=resource_id)["RestoreWindow"])
    ask(session, rds, instance, "CREATE TABLE orders AS SELECT generate_series(1, 10) AS n")
    assert first.delete() == "DELETE_COMPLETE", first.reasons()

    retained = backups(rds, DbiResourceId=resource_id.lower(), Filters=[{"Name": "status", "Values": ["retained"]}])
    assert (retained["DBInstanceIdentifier"], retained["BackupRetentionPeriod"]) == (instance, 3)
    assert retained["RestoreWindow"]["EarliestTime"] < retained["RestoreWindow"]["LatestTime"]
    copy = database(SourceDbiResourceId=resource_id, UseLatestRestorableTime=True)
    assert second.create({"Resources": {"Db": copy}}) == "CREATE_COMPLETE", second.reasons()
    assert ask(session, rds, second.ids()["Db"], "SELECT count(*) FROM orders") == [(10,)]

    deleted = rds.delete_db_instance_automated_backup(DBInstanceAutomatedBackupsArn=retained["DBInstanceAutomatedBackupsArn"])
    assert deleted["DBInstanceAutomatedBackup"]["Status"] == "deleting"
    assert outcome(rds.describe_db_instance_automated_backups, DbiResourceId=resource_id) == NOT_FOUND
    assert outcome(rds.restore_db_instance_to_point_in_time, **restore) == NOT_FOUND


@pytest.mark.long
def test_encrypted_backups_survive_garbage_collection_until_they_are_deleted(session, rds):
    instance, other = create(rds, StorageEncrypted=True), create(rds)
    retained, other_id = active(rds, instance), describe(rds, other)["DbiResourceId"]
    ask(session, rds, instance, "CREATE TABLE orders AS SELECT generate_series(1, 10) AS n")
    before = datetime.datetime.now(datetime.UTC)
    time.sleep(0.01)
    ask(session, rds, instance, "DROP TABLE orders")
    delete(rds, instance, SkipFinalSnapshot=True, DeleteAutomatedBackups=False)
    delete(rds, other)
    poll("a garbage collection", lambda: not snapshots(rds, other_id), 300)
    assert outcome(rds.describe_db_instance_automated_backups, DbiResourceId=other_id) == NOT_FOUND

    # The new instance has the name of the deleted one.
    rds.restore_db_instance_to_point_in_time(
        SourceDBInstanceAutomatedBackupsArn=retained["DBInstanceAutomatedBackupsArn"], TargetDBInstanceIdentifier=instance,
        RestoreTime=before)
    try:
        assert describe(rds, available(rds, instance))["KmsKeyId"] == retained["KmsKeyId"]
        assert ask(session, rds, instance, "SELECT count(*) FROM orders") == [(10,)]
        assert snapshots(rds, retained["DbiResourceId"])
    finally:
        delete(rds, instance)
    rds.delete_db_instance_automated_backup(DbiResourceId=retained["DbiResourceId"])
    poll("the removal of the snapshots", lambda: not snapshots(rds, retained["DbiResourceId"]), 300)
