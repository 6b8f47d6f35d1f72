"""Point-in-time recovery of tables, and backups across splits and under a customer's key."""

import base64
import contextlib
import datetime
import random
import time

import pytest
from calls import chaos, make_table, outcome, until
from identities import Person, allow, name, policy
from own_region import OwnRegion, retried, wait_for
from stored_chunks import stored_chunks
from table_load import partitions, steady_load
from transfers import await_unusable_key

ALL = {"ProjectionType": "ALL"}
LATEST = {"UseLatestRestorableTime": True}


def index(index_name, hash_name, range_name):
    keys = [{"AttributeName": hash_name, "KeyType": "HASH"}, {"AttributeName": range_name, "KeyType": "RANGE"}]
    return {"IndexName": index_name, "KeySchema": keys, "Projection": ALL}


BY_TOTAL, BY_TOWN = index("by-total", "pk", "total"), index("by-town", "town", "sk")
INDEXED = {
    "attributes": [{"AttributeName": "total", "AttributeType": "N"}, {"AttributeName": "town", "AttributeType": "S"}],
    "LocalSecondaryIndexes": [BY_TOTAL],
    "GlobalSecondaryIndexes": [BY_TOWN],
}


def key_of(number):
    return {"pk": {"S": f"customer-{number % 30}"}, "sk": {"N": str(number)}}


def order(number, total=1):
    return key_of(number) | {"total": {"N": str(total)}, "town": {"S": f"town-{number % 7}"}}


def put_all(dynamodb, table, items):
    for start in range(0, len(items), 25):
        puts = [{"PutRequest": {"Item": item}} for item in items[start : start + 25]]
        assert not dynamodb.batch_write_item(RequestItems={table: puts})["UnprocessedItems"]


def scan(dynamodb, table, **members):
    pages = dynamodb.get_paginator("scan").paginate(TableName=table, ConsistentRead=not members, **members)
    return sorted((item for page in pages for item in page["Items"]), key=lambda item: int(item["sk"]["N"]))


def recovery(dynamodb, table):
    return dynamodb.describe_continuous_backups(TableName=table)["ContinuousBackupsDescription"]["PointInTimeRecoveryDescription"]


def set_recovery(dynamodb, table, enabled=True, **members):
    specification = {"PointInTimeRecoveryEnabled": enabled, **members}
    dynamodb.update_continuous_backups(TableName=table, PointInTimeRecoverySpecification=specification)
    return wait_for("the first base", lambda: (found := recovery(dynamodb, table)) and (len(found) > 2 or not enabled) and found)


def next_second():
    """Returns a whole second that is after all earlier requests, and before all later ones."""
    second = int(time.time()) + 1
    time.sleep(second + 0.01 - time.time())
    return datetime.datetime.fromtimestamp(second, datetime.UTC)


def active(dynamodb, table):
    def read():
        found = retried(lambda: dynamodb.describe_table(TableName=table))["Table"]
        return found["TableStatus"] == "ACTIVE" and found

    return wait_for(f"table {table}", read)


def available(dynamodb, arn):
    def read():
        found = dynamodb.describe_backup(BackupArn=arn)["BackupDescription"]
        return found["BackupDetails"]["BackupStatus"] == "AVAILABLE" and found

    return wait_for("the backup", read)


class Tables:
    """Creates and restores tables, and remembers them for deletion."""

    def __init__(self, dynamodb):
        self.dynamodb, self.names = dynamodb, []

    def create(self, **members):
        self.names.append(make_table(self.dynamodb, range_type="N", **members))
        return self.names[-1]

    def restore(self, source, **members):
        self.names.append(name("restored"))
        self.dynamodb.restore_table_to_point_in_time(SourceTableName=source, TargetTableName=self.names[-1], **members)
        return self.names[-1]

    def restore_backup(self, arn, **members):
        self.names.append(name("restored"))
        self.dynamodb.restore_table_from_backup(BackupArn=arn, TargetTableName=self.names[-1], **members)
        return self.names[-1]


@pytest.fixture
def tables(dynamodb):
    tables = Tables(dynamodb)
    yield tables
    for table in tables.names:
        # Without recovery, the deletion leaves no system backup behind.
        disabled = {"PointInTimeRecoveryEnabled": False}
        outcome(dynamodb.update_continuous_backups, TableName=table, PointInTimeRecoverySpecification=disabled)
        outcome(dynamodb.delete_table, TableName=table)


@pytest.fixture
def new_key(session):
    kms, arns = session.client("kms"), []

    def create():
        arns.append(kms.create_key()["KeyMetadata"]["Arn"])
        return arns[-1]

    yield create
    for arn in arns:
        kms.schedule_key_deletion(KeyId=arn, PendingWindowInDays=7)


def under(key):
    return {"Enabled": True, "SSEType": "KMS", "KMSMasterKeyId": key}


def test_a_table_is_restored_to_the_second_before_a_bad_write_across_splits(dynamodb, tables):
    table = tables.create(**INDEXED)
    original = [order(n) for n in range(60)]
    put_all(dynamodb, table, original)
    earliest = set_recovery(dynamodb, table)["EarliestRestorableDateTime"]
    put_all(dynamodb, table, [order(n, total=2) for n in range(40, 100)])
    chaos("split", table)
    put_all(dynamodb, table, [order(n, total=3) for n in range(50, 70)])
    deletes = [{"Delete": {"TableName": table, "Key": key_of(n)}} for n in (0, 45, 55, 99)]
    dynamodb.transact_write_items(TransactItems=deletes)
    good, before_the_bad_write = scan(dynamodb, table), next_second()
    put_all(dynamodb, table, [order(n, total=0) for n in range(120)])
    chaos("split", table)
    dynamodb.delete_item(TableName=table, Key=key_of(1))

    restored = tables.restore(table, RestoreDateTime=before_the_bad_write)
    first, last = (tables.restore(table, RestoreDateTime=earliest), tables.restore(table, **LATEST))
    assert active(dynamodb, restored)["RestoreSummary"] == {
        "SourceTableArn": active(dynamodb, table)["TableArn"],
        "RestoreDateTime": before_the_bad_write,
        "RestoreInProgress": False,
    }
    assert len(good) == 96 and scan(dynamodb, restored) == good
    assert scan(dynamodb, restored, IndexName="by-town") == scan(dynamodb, restored, IndexName="by-total") == good
    assert recovery(dynamodb, restored) == {"PointInTimeRecoveryStatus": "DISABLED"}
    assert active(dynamodb, first) and scan(dynamodb, first) == original
    assert active(dynamodb, last) and scan(dynamodb, last) == scan(dynamodb, table)


def test_overrides_choose_indexes_and_throughput(dynamodb, tables):
    table = tables.create(**INDEXED)
    put_all(dynamodb, table, [order(1)])
    set_recovery(dynamodb, table)
    units = {"ReadCapacityUnits": 7, "WriteCapacityUnits": 8}
    provisioned = tables.restore(
        table,
        **LATEST,
        BillingModeOverride="PROVISIONED",
        ProvisionedThroughputOverride={"ReadCapacityUnits": 5, "WriteCapacityUnits": 6},
        GlobalSecondaryIndexOverride=[BY_TOWN | {"ProvisionedThroughput": units}],
        LocalSecondaryIndexOverride=[],
    )
    limited = tables.restore(
        table,
        **LATEST,
        GlobalSecondaryIndexOverride=[],
        LocalSecondaryIndexOverride=[BY_TOTAL],
        OnDemandThroughputOverride={"MaxReadRequestUnits": 500},
    )
    found = active(dynamodb, provisioned)
    assert found["ProvisionedThroughput"]["WriteCapacityUnits"] == 6 and "LocalSecondaryIndexes" not in found
    assert found["GlobalSecondaryIndexes"][0]["ProvisionedThroughput"].items() >= units.items()
    assert {attribute["AttributeName"] for attribute in found["AttributeDefinitions"]} == {"pk", "sk", "town"}
    found = active(dynamodb, limited)
    assert "GlobalSecondaryIndexes" not in found and found["OnDemandThroughput"] == {"MaxReadRequestUnits": 500}
    assert scan(dynamodb, provisioned) == scan(dynamodb, limited, IndexName="by-total") == [order(1)]
    for wrong in (BY_TOWN | {"IndexName": "other"}, BY_TOWN | {"Projection": {"ProjectionType": "KEYS_ONLY"}}, BY_TOTAL):
        assert outcome(tables.restore, source=table, **LATEST, GlobalSecondaryIndexOverride=[wrong]) == "ValidationException"


def test_requests_outside_the_window_are_refused(dynamodb, tables):
    table = tables.create()
    assert outcome(tables.restore, source=table, **LATEST) == "PointInTimeRecoveryUnavailableException"
    assert outcome(tables.restore, source="nowhere", **LATEST) == "TableNotFoundException"
    assert outcome(set_recovery, dynamodb=dynamodb, table="nowhere") == "TableNotFoundException"
    assert outcome(set_recovery, dynamodb=dynamodb, table=table, RecoveryPeriodInDays=36) == "ValidationException"
    enabled = set_recovery(dynamodb, table)
    earliest = enabled["EarliestRestorableDateTime"]
    assert enabled["RecoveryPeriodInDays"] == 35 and earliest <= enabled["LatestRestorableDateTime"]
    shortened = set_recovery(dynamodb, table, RecoveryPeriodInDays=7)
    assert (shortened["RecoveryPeriodInDays"], shortened["EarliestRestorableDateTime"]) == (7, earliest)
    for wrong in (earliest - datetime.timedelta(seconds=1), earliest + datetime.timedelta(hours=1)):
        assert outcome(tables.restore, source=table, RestoreDateTime=wrong) == "InvalidRestoreTimeException"
    for members in ({}, {"RestoreDateTime": earliest, **LATEST}):
        assert outcome(tables.restore, source=table, **members) == "ValidationException"
    onto_itself = {"SourceTableArn": active(dynamodb, table)["TableArn"], "TargetTableName": table, **LATEST}
    assert outcome(dynamodb.restore_table_to_point_in_time, **onto_itself) == "TableAlreadyExistsException"

    assert set_recovery(dynamodb, table, enabled=False) == {"PointInTimeRecoveryStatus": "DISABLED"}
    put_all(dynamodb, table, [order(1)])
    assert set_recovery(dynamodb, table)["EarliestRestorableDateTime"] > earliest
    assert outcome(tables.restore, source=table, RestoreDateTime=earliest) == "InvalidRestoreTimeException"


def test_a_restore_outlasts_its_source_which_leaves_a_system_backup(dynamodb, tables):
    table, items = tables.create(), [order(n) for n in range(30)]
    set_recovery(dynamodb, table)
    put_all(dynamodb, table, items)
    restored = tables.restore(table, **LATEST)
    dynamodb.delete_table(TableName=table)
    assert dynamodb.list_backups(TableName=table)["BackupSummaries"] == []
    [backup] = dynamodb.list_backups(TableName=table, BackupType="SYSTEM")["BackupSummaries"]
    assert backup["BackupName"] == f"{table}$DeletedTableBackup"
    assert round((backup["BackupExpiryDateTime"] - backup["BackupCreationDateTime"]) / datetime.timedelta(days=1)) == 35
    wait_for("the deletion", lambda: outcome(dynamodb.describe_table, TableName=table) == "ResourceNotFoundException")
    assert outcome(dynamodb.delete_backup, BackupArn=backup["BackupArn"]) == "ValidationException"
    for one in (restored, tables.restore_backup(backup["BackupArn"])):
        assert active(dynamodb, one) and scan(dynamodb, one) == items


def test_restores_of_a_table_under_a_customers_key_need_that_key(dynamodb, session, iam, tables, new_key):
    kms, old, new = session.client("kms"), new_key(), new_key()
    table, items = (tables.create(SSESpecification=under(old)), [order(n) for n in range(20)])
    put_all(dynamodb, table, items[:10])
    set_recovery(dynamodb, table)
    put_all(dynamodb, table, items[10:])
    backup = dynamodb.create_backup(TableName=table, BackupName="sealed")["BackupDetails"]["BackupArn"]
    assert available(dynamodb, backup)["SourceTableFeatureDetails"]["SSEDescription"]["KMSMasterKeyArn"] == old
    from_backup = tables.restore_backup(backup, SSESpecificationOverride={"Enabled": False})
    assert "SSEDescription" not in active(dynamodb, from_backup) and scan(dynamodb, from_backup) == items

    dynamodb.update_table(TableName=table, SSESpecification=under(new))
    kms.disable_key(KeyId=old)
    await_unusable_key(dynamodb, backup, existing_table=table)
    assert outcome(tables.restore_backup, arn=backup) == "ValidationException"
    restored = tables.restore(table, **LATEST)
    assert active(dynamodb, restored)["SSEDescription"]["KMSMasterKeyArn"] == new and scan(dynamodb, restored) == items

    person = Person(iam, session)
    iam.put_user_policy(UserName=person.name, PolicyName="tables", PolicyDocument=policy(allow("dynamodb:*", "*")))
    without_the_key = Tables(person.client("dynamodb"))
    until(lambda: outcome(without_the_key.dynamodb.describe_table, TableName=table), lambda code: code == "OK")
    unsealed = {"SSESpecificationOverride": {"Enabled": False}, **LATEST}
    assert outcome(without_the_key.restore, source=table, **unsealed) == "AccessDeniedException"
    person.remove()
    dynamodb.delete_backup(BackupArn=backup)


@contextlib.contextmanager
def started(**values):
    region = OwnRegion()
    settings = [f"{kind}: {key} = {value}" for kind in ("control-node", "dynamo-node") for key, value in values.items()]
    region.settings = "; ".join(settings)
    try:
        region.up()
        yield region
    finally:
        region.remove()


def large_orders(count, total):
    """Returns items of 40 KB that can't be compressed much."""
    generator = random.Random(total)
    return [order(n, total) | {"data": {"S": base64.b64encode(generator.randbytes(30_000)).decode()}} for n in range(count)]


@pytest.mark.long
def test_a_restore_survives_a_killed_leader_and_all_files_are_deleted_afterwards():
    with started(archive_interval_s=1, split_bytes=4 << 20, retired_partition_s=1) as region:
        dynamodb = region.dynamodb()
        tables = Tables(dynamodb)
        table = retried(tables.create)
        put_all(dynamodb, table, large_orders(120, total=1))
        set_recovery(dynamodb, table)
        good = large_orders(200, total=2)
        put_all(dynamodb, table, good)
        backup = dynamodb.create_backup(TableName=table, BackupName="while-splitting")["BackupDetails"]["BackupArn"]
        region.run("chaos", "split", table, check=False)
        assert available(dynamodb, backup)["SourceTableDetails"]["ItemCount"] == len(good)
        before_the_bad_write = next_second()
        put_all(dynamodb, table, large_orders(50, total=3))

        restored = tables.restore(table, RestoreDateTime=before_the_bad_write)
        assert len(partitions(region, restored)) > 1
        leader = region.meta_leader()
        region.chaos("kill", leader)
        region.chaos("start", leader)
        assert active(dynamodb, restored) and scan(dynamodb, restored) == good

        assert stored_chunks(region.root / region.name / "hosts")
        dynamodb.delete_backup(BackupArn=backup)
        set_recovery(dynamodb, table, enabled=False)
        wait_for("the deletion of all chunks", lambda: not stored_chunks(region.root / region.name / "hosts"))


@pytest.mark.long
def test_a_restore_has_the_writes_before_its_time_and_none_after_it():
    with started(archive_interval_s=1, retired_partition_s=1) as region:
        dynamodb = region.dynamodb()
        tables, began, ended = Tables(dynamodb), {}, {}
        table = retried(tables.create)

        def write(number):
            began[number] = time.time()
            dynamodb.put_item(TableName=table, Item=order(number))
            ended[number] = time.time()

        with steady_load(write, per_second=50) as outcomes:
            set_recovery(dynamodb, table)
            times = []
            for _ in range(3):
                region.run("chaos", "split", table)
                times.append(next_second())
            restores = {at.timestamp(): tables.restore(table, RestoreDateTime=at) for at in times}
        assert not outcomes.errors
        for at, restored in restores.items():
            active(dynamodb, restored)
            found = {int(item["sk"]["N"]) for item in scan(dynamodb, restored)}
            assert {n for n in ended if ended[n] < at} <= found <= {n for n in began if began[n] < at}
