"""Backups of tables on demand, and tables that are made from them."""

import pytest
from calls import make_table, outcome, until
from identities import ONCE, Person, name, policy

PATIENCE_S = 60


def available(dynamodb, arn):
    def status():
        return dynamodb.describe_backup(BackupArn=arn)["BackupDescription"]["BackupDetails"]
    return until(status, lambda details: details["BackupStatus"] == "AVAILABLE", PATIENCE_S)


def active(dynamodb, table):
    return until(
        lambda: dynamodb.describe_table(TableName=table)["Table"], lambda table: table["TableStatus"] == "ACTIVE", PATIENCE_S)


def items(dynamodb, table, **more):
    pages = dynamodb.get_paginator("scan").paginate(TableName=table, ConsistentRead=not more, **more)
    return sorted((item for page in pages for item in page["Items"]), key=lambda item: (item["pk"]["S"], item["sk"]["N"]))


@pytest.mark.smoke
def test_a_table_comes_back_from_its_backup(dynamodb):
    key = [{"AttributeName": "kind", "KeyType": "HASH"}]
    index = {"IndexName": "by-kind", "KeySchema": key, "Projection": {"ProjectionType": "ALL"}}
    table = make_table(
        dynamodb, range_type="N", attributes=[{"AttributeName": "kind", "AttributeType": "S"}], GlobalSecondaryIndexes=[index])
    for pk in range(8):
        puts = [{"PutRequest": {"Item": {
            "pk": {"S": f"p{pk}"}, "sk": {"N": str(sk)}, "kind": {"S": "even" if sk % 2 == 0 else "odd"},
            "bytes": {"B": b"\x00\n\xff"}, "list": {"L": [{"N": "1.50"}, {"NULL": True}, {"M": {"ü\n": {"SS": ["a", "b"]}}}]},
            "text": {"S": "x" * 2_000}}}}
            for sk in range(25)]
        dynamodb.batch_write_item(RequestItems={table: puts})
    before = items(dynamodb, table)
    assert len(before) == 200
    made = dynamodb.create_backup(TableName=table, BackupName="nightly")["BackupDetails"]
    assert made["BackupStatus"] in ("CREATING", "AVAILABLE") and f":table/{table}/backup/" in made["BackupArn"]
    arn = made["BackupArn"]
    assert available(dynamodb, arn)["BackupSizeBytes"] > 400_000
    described = dynamodb.describe_backup(BackupArn=arn)["BackupDescription"]
    assert described["SourceTableDetails"]["ItemCount"] == 200
    assert described["SourceTableFeatureDetails"]["GlobalSecondaryIndexes"][0]["IndexName"] == "by-kind"
    # What happens later isn't in it.
    dynamodb.delete_item(TableName=table, Key={"pk": {"S": "p1"}, "sk": {"N": "1"}})

    target = name("restored")
    begun = dynamodb.restore_table_from_backup(TargetTableName=target, BackupArn=arn)["TableDescription"]
    assert begun["TableStatus"] == "CREATING" and begun["RestoreSummary"]["RestoreInProgress"]
    assert outcome(dynamodb.restore_table_from_backup, TargetTableName=target, BackupArn=arn) == "TableAlreadyExistsException"
    restored = active(dynamodb, target)
    assert restored["RestoreSummary"]["SourceBackupArn"] == arn and not restored["RestoreSummary"]["RestoreInProgress"]
    assert items(dynamodb, target) == before
    assert items(dynamodb, target, IndexName="by-kind") == before
    assert [index["IndexStatus"] for index in restored["GlobalSecondaryIndexes"]] == ["ACTIVE"]

    listed = dynamodb.list_backups(TableName=table)["BackupSummaries"]
    assert [one["BackupArn"] for one in listed] == [arn]
    dynamodb.delete_table(TableName=table)
    dynamodb.delete_table(TableName=target)
    # It outlives its table.
    assert dynamodb.delete_backup(BackupArn=arn)["BackupDescription"]["BackupDetails"]["BackupStatus"] == "DELETED"
    assert outcome(dynamodb.describe_backup, BackupArn=arn) == "BackupNotFoundException"


def test_what_cannot_be_backed_up_or_restored_is_refused(dynamodb, session):
    assert outcome(dynamodb.create_backup, TableName=name("none"), BackupName="abc") == "TableNotFoundException"
    wrong = f"arn:aws:dynamodb:{session.region_name}:111122223333:table/t/backup/01489602797149-73d8d5bc"
    assert outcome(dynamodb.restore_table_from_backup, TargetTableName=name("t"), BackupArn=wrong) == "BackupNotFoundException"
    assert outcome(dynamodb.delete_backup, BackupArn=wrong) == "BackupNotFoundException"


def test_what_an_index_leaves_out_is_restored_all_the_same(dynamodb):
    table, target = make_table(dynamodb), name("restored")
    dynamodb.put_item(TableName=table, Item={"pk": {"S": "a"}, "kind": {"N": "1"}})
    dynamodb.put_item(TableName=table, Item={"pk": {"S": "b"}, "kind": {"S": "x"}})
    index = {"IndexName": "by-kind", "KeySchema": [{"AttributeName": "kind", "KeyType": "HASH"}],
             "Projection": {"ProjectionType": "ALL"}}
    dynamodb.update_table(
        TableName=table, AttributeDefinitions=[{"AttributeName": "kind", "AttributeType": "S"}],
        GlobalSecondaryIndexUpdates=[{"Create": index}])
    arn = dynamodb.create_backup(TableName=table, BackupName="late-index")["BackupDetails"]["BackupArn"]
    # Until the backup is there, the table stays.
    assert outcome(dynamodb.delete_table, TableName=table) in ("OK", "ResourceInUseException")
    available(dynamodb, arn)
    dynamodb.restore_table_from_backup(TargetTableName=target, BackupArn=arn)
    active(dynamodb, target)
    assert dynamodb.scan(TableName=target, ConsistentRead=True)["Count"] == 2
    assert dynamodb.scan(TableName=target, IndexName="by-kind")["Items"] == [{"pk": {"S": "b"}, "kind": {"S": "x"}}]
    outcome(dynamodb.delete_table, TableName=table)
    dynamodb.delete_table(TableName=target)
    dynamodb.delete_backup(BackupArn=arn)


def test_a_policy_for_one_tables_backups_is_for_no_others(session, dynamodb, iam):
    mine, other, person = make_table(dynamodb), make_table(dynamodb), Person(iam, session)
    arns = [dynamodb.create_backup(TableName=table, BackupName="abc")["BackupDetails"]["BackupArn"] for table in (mine, other)]
    for arn in arns:
        available(dynamodb, arn)
    allowed = {"Effect": "Allow", "Action": "dynamodb:*Backup", "Resource": f"{arns[0].rsplit('/', 1)[0]}/*"}
    iam.put_user_policy(UserName=person.name, PolicyName="mine", PolicyDocument=policy(allowed))
    own = person.client("dynamodb")
    until(lambda: outcome(own.describe_backup, BackupArn=arns[0]), lambda code: code == "OK")
    assert outcome(own.delete_backup, BackupArn=arns[1]) == "AccessDeniedException"
    disguised = f"{arns[0].rsplit('/', 1)[0]}/{arns[1].rsplit('/', 1)[1]}"
    assert outcome(own.delete_backup, BackupArn=disguised) == "BackupNotFoundException"
    # Whoever restores needs rights on the new table too.
    assert outcome(own.restore_table_from_backup, BackupArn=arns[0], TargetTableName=name("t")) == "AccessDeniedException"
    for arn, table in zip(arns, (mine, other), strict=True):
        dynamodb.delete_backup(BackupArn=arn)
        dynamodb.delete_table(TableName=table)
    person.remove()


@pytest.mark.parametrize("count", [0, 1])
def test_small_tables_are_restored_too(session, dynamodb, count):
    table, target = make_table(dynamodb), name("restored")
    for number in range(count):
        dynamodb.put_item(TableName=table, Item={"pk": {"S": str(number)}})
    # Through the data nodes' port too.
    control = session.client("dynamodb", config=ONCE)
    arn = control.create_backup(TableName=table, BackupName="small")["BackupDetails"]["BackupArn"]
    available(dynamodb, arn)
    dynamodb.restore_table_from_backup(TargetTableName=target, BackupArn=arn, BillingModeOverride="PAY_PER_REQUEST")
    active(dynamodb, target)
    assert dynamodb.scan(TableName=target, ConsistentRead=True)["Count"] == count
    for one in (table, target):
        dynamodb.delete_table(TableName=one)
    dynamodb.delete_backup(BackupArn=arn)
