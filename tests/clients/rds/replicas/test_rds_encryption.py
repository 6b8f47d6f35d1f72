"""Encrypted RDS instances: their keys and grants, their copies and restores, and what happens when a key is unavailable."""

import contextlib
import datetime
import os
import pathlib
import signal
import uuid

import botocore.auth
import psycopg
import pytest
from botocore.exceptions import ClientError
from calls import outcome
from database_hosts import HOSTS, host_in, killed
from databases import ENGINE, PASSWORD, SOON, ask, ask_again, available, create, delete, describe, has_standby, zones
from encrypted_databases import RECOVERABLE, files_with, mounts, wait_for_status
from identities import ONCE, allow, name
from own_region import OwnRegion, wait_for

NOT_ACCESSIBLE = "KMSKeyNotAccessibleFault"
SMALL = {**ENGINE, "DBInstanceClass": "db.t3.micro", "AllocatedStorage": 20, "MasterUsername": "app"}


@pytest.fixture(scope="module")
def rds(session):
    return session.client("rds", config=ONCE)


@pytest.fixture(scope="module")
def kms_key(kms):
    arn = kms.create_key()["KeyMetadata"]["Arn"]
    yield arn
    kms.schedule_key_deletion(KeyId=arn, PendingWindowInDays=7)


@pytest.fixture(scope="module")
def instance(rds, kms, kms_key):
    instance = create(rds, MultiAZ=True, StorageEncrypted=True, KmsKeyId=kms_key)
    resource_id = describe(rds, instance)["DbiResourceId"]
    yield instance
    delete(rds, instance)
    assert resource_id not in granted(kms, kms_key) and not mounts(resource_id)


def granted(kms, key):
    """The databases for which the key has a grant."""
    return [grant["Constraints"]["EncryptionContextSubset"]["aws:rds:db-id"] for grant in kms.list_grants(KeyId=key)["Grants"]]


def messages(rds, instance):
    return [event["Message"] for event in rds.describe_events(SourceType="db-instance", SourceIdentifier=instance)["Events"]]


def available_snapshot(rds, snapshot):
    rds.get_waiter("db_snapshot_available").wait(DBSnapshotIdentifier=snapshot, WaiterConfig=SOON)
    return rds.describe_db_snapshots(DBSnapshotIdentifier=snapshot)["DBSnapshots"][0]


def copy(rds, source, **more):
    target = name("copy")
    rds.copy_db_snapshot(SourceDBSnapshotIdentifier=source["DBSnapshotIdentifier"], TargetDBSnapshotIdentifier=target, **more)
    return available_snapshot(rds, target)


def test_an_instance_has_a_key_and_a_grant_and_no_plaintext_on_disk(session, rds, kms, kms_key, instance):
    description, row = describe(rds, instance), uuid.uuid4().hex
    resource_id = description["DbiResourceId"]
    assert (description["StorageEncrypted"], description["KmsKeyId"]) == (True, kms_key)
    assert granted(kms, kms_key) == [resource_id] and len(mounts(resource_id)) == 2
    ask(session, rds, instance, f"CREATE TABLE planted AS SELECT '{row}' AS text")
    ask(session, rds, instance, "CHECKPOINT")
    with pytest.raises(psycopg.errors.InvalidTextRepresentation):
        ask(session, rds, instance, "SELECT text::integer FROM planted")
    assert row in rds.download_db_log_file_portion(DBInstanceIdentifier=instance, LogFileName="error/postgres.log")["LogFileData"]
    folders = list(HOSTS.glob(f"sql-node-*/data/{resource_id}"))
    assert len(folders) == 2 and files_with([*folders, *HOSTS.glob("sql-node-*/log")], row) == []


def test_a_restore_to_a_point_in_time_inherits_the_key(session, rds, kms, kms_key, instance):
    [automated] = rds.describe_db_snapshots(DBInstanceIdentifier=instance, SnapshotType="automated")["DBSnapshots"]
    automated = available_snapshot(rds, automated["DBSnapshotIdentifier"])
    assert (automated["Encrypted"], automated["KmsKeyId"]) == (True, kms_key)
    ask(session, rds, instance, "CREATE TABLE dropped AS SELECT 42 AS n")
    [(before,)] = ask(session, rds, instance, "SELECT clock_timestamp() + '2 ms' FROM pg_sleep(0.01)")
    ask(session, rds, instance, "SELECT pg_sleep(0.01); DROP TABLE dropped")
    restored = name("db")
    rds.restore_db_instance_to_point_in_time(
        SourceDBInstanceIdentifier=instance, TargetDBInstanceIdentifier=restored, RestoreTime=before.astimezone(datetime.UTC))
    assert ask(session, rds, available(rds, restored), "SELECT n FROM dropped") == [(42,)]
    description = describe(rds, restored)
    assert description["KmsKeyId"] == kms_key and description["DbiResourceId"] in granted(kms, kms_key)
    assert len(mounts(description["DbiResourceId"])) == 1
    rds.delete_db_instance(DBInstanceIdentifier=restored, SkipFinalSnapshot=True)


@pytest.mark.slow
def test_a_table_whose_file_lost_its_header_keeps_its_rows(session, rds):
    instance = create(rds, StorageEncrypted=True)
    try:
        description = describe(rds, instance)
        resource_id, zone = description["DbiResourceId"], description["AvailabilityZone"]
        ask(session, rds, instance, "CREATE TABLE small AS SELECT generate_series(1, 100) AS n")
        [(path,)] = ask(session, rds, instance, "SELECT pg_relation_filepath('small')")
        ask(session, rds, instance, "CHECKPOINT")
        with killed(zone):
            wait_for("the mount is gone", lambda: not mounts(resource_id))
            [stored] = (HOSTS / host_in(zone) / "data" / resource_id).rglob(path)
            with stored.open("r+b") as file:
                file.write(bytes(512))
        assert ask_again(session, rds, instance, "SELECT count(*) FROM small") == [(100,)]
    finally:
        delete(rds, instance)


def test_a_disabled_key_stops_the_instance_until_it_is_enabled(session, rds, kms, kms_key, instance):
    ask(session, rds, instance, "CREATE TABLE survives AS SELECT 7 AS n")
    resource_id, pair = describe(rds, instance)["DbiResourceId"], has_standby(rds, instance)
    kms.disable_key(KeyId=kms_key)
    try:
        wait_for_status(rds, instance, RECOVERABLE)
        wait_for("the mounts are gone", lambda: not mounts(resource_id))
        with pytest.raises(psycopg.OperationalError):
            ask(session, rds, instance, "SELECT 1", connect_timeout=2)
        assert zones(rds, instance) == pair
        assert outcome(rds.start_db_instance, DBInstanceIdentifier=instance) == NOT_ACCESSIBLE
        assert outcome(rds.reboot_db_instance, DBInstanceIdentifier=instance) == "InvalidDBInstanceState"
        wait_for("an event", lambda: any(f"{kms_key} is inaccessible" in message for message in messages(rds, instance)))
    finally:
        kms.enable_key(KeyId=kms_key)
    wait_for_status(rds, instance, "available")
    assert ask_again(session, rds, instance, "SELECT n FROM survives") == [(7,)]
    wait_for("an event", lambda: f"The KMS key {kms_key} is accessible again." in messages(rds, instance))
    assert [outcome(rds.start_db_instance, DBInstanceIdentifier=instance) for _ in range(2)] == ["OK", "InvalidDBInstanceState"]


def test_unusable_keys_are_refused(rds, kms, new_key, new_user, instance):
    def refusal(client=rds, **more):
        return outcome(client.create_db_instance, DBInstanceIdentifier=name("db"), MasterUserPassword=PASSWORD, **SMALL, **more)

    usable, disabled, for_macs = new_key(), new_key(), new_key(KeySpec="HMAC_256", KeyUsage="GENERATE_VERIFY_MAC")
    kms.disable_key(KeyId=disabled)
    assert [refusal(StorageEncrypted=True, KmsKeyId=key) for key in (disabled, for_macs, "alias/none")] == [NOT_ACCESSIBLE] * 3
    assert refusal(KmsKeyId=usable) == refusal(MasterUserSecretKmsKeyId=usable) == "InvalidParameterCombination"
    replica = {"DBInstanceIdentifier": name("db"), "SourceDBInstanceIdentifier": instance}
    assert outcome(rds.create_db_instance_read_replica, **replica, KmsKeyId=usable) == "InvalidParameterCombination"
    without_kms = new_user(allow("rds:*", "*"), allow("kms:DescribeKey", "*")).client("rds")
    assert refusal(without_kms, StorageEncrypted=True, KmsKeyId=usable) == NOT_ACCESSIBLE
    assert outcome(without_kms.create_db_instance_read_replica, **replica) == NOT_ACCESSIBLE
    assert granted(kms, usable) == []


@pytest.mark.long
def test_a_revoked_grant_is_replaced_by_starting_the_instance(session, rds, kms, kms_key, instance):
    resource_id = describe(rds, instance)["DbiResourceId"]
    [grant] = [grant for grant in kms.list_grants(KeyId=kms_key)["Grants"] if grant["Name"] == resource_id]
    kms.revoke_grant(KeyId=kms_key, GrantId=grant["GrantId"])
    wait_for_status(rds, instance, RECOVERABLE)
    rds.start_db_instance(DBInstanceIdentifier=instance)
    assert ask_again(session, rds, available(rds, instance), "SELECT 1") == [(1,)]
    assert granted(kms, kms_key).count(resource_id) == 1


@pytest.mark.long
def test_a_read_replica_inherits_the_key(session, rds, kms_key, instance):
    ask(session, rds, instance, "CREATE TABLE replicated AS SELECT 3 AS n")
    replica = name("db")
    rds.create_db_instance_read_replica(DBInstanceIdentifier=replica, SourceDBInstanceIdentifier=instance)
    assert ask(session, rds, available(rds, replica), "SELECT n FROM replicated") == [(3,)]
    description = describe(rds, replica)
    assert description["KmsKeyId"] == kms_key and len(mounts(description["DbiResourceId"])) == 1
    delete(rds, replica)


@pytest.mark.long
def test_a_copy_encrypts_a_snapshot_or_changes_its_key(session, rds, kms, new_key, new_user):
    plain, first_key, second_key, snapshot = create(rds), new_key(), new_key(), name("snapshot")
    ask(session, rds, plain, "CREATE TABLE copied AS SELECT 5 AS n")
    replica = {"DBInstanceIdentifier": name("db"), "SourceDBInstanceIdentifier": plain}
    assert outcome(rds.create_db_instance_read_replica, **replica, KmsKeyId=first_key) == "InvalidParameterCombination"
    delete(rds, plain, FinalDBSnapshotIdentifier=snapshot)
    unencrypted = available_snapshot(rds, snapshot)
    first = copy(rds, unencrypted, KmsKeyId=first_key)
    same, second = copy(rds, first), copy(rds, first, KmsKeyId=second_key)
    assert [(one["Encrypted"], one.get("KmsKeyId")) for one in (unencrypted, first, same, second)] == [
        (False, None), (True, first_key), (True, first_key), (True, second_key)]

    def restore(client, source, target):
        identifiers = {"DBInstanceIdentifier": target, "DBSnapshotIdentifier": source["DBSnapshotIdentifier"]}
        return outcome(client.restore_db_instance_from_db_snapshot, **identifiers)

    restored = name("db")
    kms.disable_key(KeyId=first_key)
    without_kms = new_user(allow("rds:*", "*")).client("rds")
    assert restore(rds, first, restored) == restore(without_kms, second, restored) == NOT_ACCESSIBLE
    for one in (unencrypted, first, same):
        rds.delete_db_snapshot(DBSnapshotIdentifier=one["DBSnapshotIdentifier"])
    least = new_user(allow("rds:*", "*"), allow(["kms:CreateGrant", "kms:DescribeKey"], second_key)).client("rds")
    assert restore(least, second, restored) == "OK"
    assert ask(session, rds, available(rds, restored), "SELECT n FROM copied") == [(5,)]
    assert describe(rds, restored)["KmsKeyId"] == second_key

    # A snapshot of an encrypted instance outlives the instance and its grant.
    ask(session, rds, restored, "UPDATE copied SET n = 6")
    rds.create_db_snapshot(DBInstanceIdentifier=restored, DBSnapshotIdentifier=snapshot)
    latest, again = available_snapshot(rds, snapshot), name("db")
    delete(rds, restored)
    assert granted(kms, second_key) == [] and restore(rds, latest, again) == "OK"
    assert ask(session, rds, available(rds, again), "SELECT n FROM copied") == [(6,)]
    delete(rds, again)
    for one in (second, latest):
        rds.delete_db_snapshot(DBSnapshotIdentifier=one["DBSnapshotIdentifier"])


@pytest.mark.long
def test_the_default_key_needs_no_permission_and_the_secret_has_its_own_key(rds, kms, secrets, new_key, new_user):
    instance, secret_key = name("db"), new_key()
    user = new_user(allow(["rds:*", "secretsmanager:CreateSecret"], "*"), allow("kms:GenerateDataKey", secret_key))
    user.client("rds").create_db_instance(
        DBInstanceIdentifier=instance, StorageEncrypted=True, ManageMasterUserPassword=True, MasterUserSecretKmsKeyId=secret_key,
        **SMALL)
    description = describe(rds, available(rds, instance))
    assert description["KmsKeyId"] == kms.describe_key(KeyId="alias/aws/rds")["KeyMetadata"]["Arn"]
    secret = description["MasterUserSecret"]
    assert secret["KmsKeyId"] == secrets.describe_secret(SecretId=secret["SecretArn"])["KmsKeyId"] == secret_key
    delete(rds, instance)


@pytest.mark.long
class TestInOwnRegion:
    @pytest.fixture(scope="class")
    def region(self):
        region = OwnRegion()
        region.up()
        yield region
        region.remove()

    @pytest.fixture(scope="class")
    def database(self, region):
        rds, key = region.client("rds"), region.client("kms").create_key()["KeyMetadata"]["Arn"]
        instance = create(rds, MultiAZ=True, StorageEncrypted=True, KmsKeyId=key, DeletionProtection=True)
        self.query(rds, instance, "CREATE TABLE numbers (n integer)")
        return rds, instance

    @staticmethod
    def query(rds, instance, sql):
        endpoint = describe(rds, instance)["Endpoint"]
        settings = {"host": endpoint["Address"], "port": endpoint["Port"], "user": "app", "password": PASSWORD, "dbname": "shop"}

        def attempt():
            with contextlib.suppress(psycopg.OperationalError), psycopg.connect(**settings, autocommit=True) as connection:
                cursor = connection.execute(sql)
                return [cursor.fetchall() if cursor.description else None]

        return wait_for("the server responds", attempt)[0]

    def test_running_databases_continue_without_kms(self, region, database):
        rds, instance = database
        resource_id, (_, standby) = describe(rds, instance)["DbiResourceId"], has_standby(rds, instance)
        kms_nodes = [f"kms-node-{zone}1" for zone in "abc"]
        for host in kms_nodes:
            region.chaos("kill", host)
        [(written,)] = self.query(rds, instance, "INSERT INTO numbers VALUES (1) RETURNING now()")
        rds.reboot_db_instance(DBInstanceIdentifier=instance, ForceFailover=True)
        wait_for("the standby is promoted", lambda: zones(rds, instance)[0] == standby)
        has_standby(rds, available(rds, instance))
        # A snapshot is built from the archived WAL.
        rds.create_db_snapshot(DBInstanceIdentifier=instance, DBSnapshotIdentifier="without-kms")
        assert available_snapshot(rds, "without-kms")["SnapshotCreateTime"] > written
        killed = mounts(resource_id)
        for pid in killed:
            os.kill(pid, signal.SIGKILL)
        wait_for("both hosts mount again", lambda: len(set(mounts(resource_id)) - set(killed)) == 2)
        assert self.query(rds, instance, "SELECT n FROM numbers") == [(1,)]
        assert not any("KMS key" in message for message in messages(rds, instance))
        for host in kms_nodes:
            region.chaos("start", host)

    def test_no_mount_outlives_its_node(self, region, database):
        rds, instance = database
        resource_id = describe(rds, instance)["DbiResourceId"]
        self.query(rds, instance, "CREATE TABLE restarted AS SELECT 2 AS n")
        pair, before = has_standby(rds, instance), set(mounts(resource_id))
        for zone in pair:
            region.chaos("kill-node", f"sql-node-{zone[-1]}1")
        wait_for("the mounts are replaced", lambda: len(now := set(mounts(resource_id))) == 2 and not now & before)
        assert self.query(rds, instance, "SELECT n FROM restarted") == [(2,)]
        region.down()
        assert not mounts(resource_id) and resource_id not in pathlib.Path("/proc/self/mountinfo").read_text()
        region.up()
        assert self.query(rds, instance, "SELECT n FROM restarted") == [(2,)]

    def test_a_host_without_nsenter_names_the_cause(self, region, database):
        rds, instance = database
        programs = region.directory / "bin"
        programs.mkdir()
        for program in pathlib.Path("/usr/bin").iterdir():
            if program.name != "nsenter":
                (programs / program.name).symlink_to(program)
        region.down()
        region.environment["PATH"] = f"{programs}:/usr/sbin"
        region.up()
        with pytest.raises(ClientError, match=r"InsufficientDBInstanceCapacity.*nsenter isn't installed"):
            create(rds, StorageEncrypted=True)
        wait_for("the cause", lambda: "nsenter isn't installed" in str(describe(rds, instance).get("StatusInfos")))
        (programs / "nsenter").symlink_to("/usr/bin/nsenter")
        assert self.query(rds, instance, "SELECT 1") == [(1,)]

    def test_an_instance_whose_key_was_deleted_can_be_deleted(self, region, database, monkeypatch):
        rds, instance = database
        description = describe(rds, instance)
        region.client("kms").schedule_key_deletion(KeyId=description["KmsKeyId"], PendingWindowInDays=7)
        wait_for_status(rds, instance, RECOVERABLE)
        region.down()
        offset, now = datetime.timedelta(days=8), botocore.auth.get_current_datetime
        region.settings = f"clock_offset_s = {int(offset.total_seconds())}"
        monkeypatch.setattr(botocore.auth, "get_current_datetime", lambda *more, **members: now(*more, **members) + offset)
        region.up()
        wait_for_status(rds, instance, "inaccessible-encryption-credentials")
        assert not mounts(description["DbiResourceId"])
        rds.modify_db_instance(DBInstanceIdentifier=instance, DeletionProtection=False)
        delete(rds, instance)
