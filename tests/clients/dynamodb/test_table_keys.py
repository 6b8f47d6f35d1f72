"""Tables under a KMS key that a customer has chosen: SSESpecification."""

import itertools
import threading

import pytest
from botocore.exceptions import ClientError
from calls import chaos, error_of, make_table, outcome, until
from identities import allow, name, policy
from own_region import OwnRegion, all_keys, create, load, retried, wait_for
from stack_templates import Stack
from stack_templates import table as table_resource
from table_load import partitions
from transfers import await_unusable_key, enable_recovery

pytestmark = pytest.mark.uses("cloudformation")


@pytest.fixture(scope="module")
def kms(session):
    return session.client("kms")


@pytest.fixture
def key(kms):
    key = kms.create_key(Description="of a table")["KeyMetadata"]
    yield key
    kms.schedule_key_deletion(KeyId=key["KeyId"], PendingWindowInDays=7)


def under(key):
    return {"SSESpecification": {"Enabled": True, "SSEType": "KMS", "KMSMasterKeyId": key["KeyId"]}}


INDEX = {"IndexName": "by-v", "KeySchema": [{"AttributeName": "v", "KeyType": "HASH"}], "Projection": {"ProjectionType": "ALL"}}


def test_a_table_works_under_its_key_and_not_without_it(dynamodb, session, kms, key):
    table = make_table(
        dynamodb, attributes=[{"AttributeName": "v", "AttributeType": "S"}], GlobalSecondaryIndexes=[INDEX],
        StreamSpecification={"StreamEnabled": True, "StreamViewType": "NEW_IMAGE"}, **under(key))
    described = lambda: dynamodb.describe_table(TableName=table)["Table"]
    assert described()["SSEDescription"] == {"Status": "ENABLED", "SSEType": "KMS", "KMSMasterKeyArn": key["Arn"]}
    put = lambda pk: dynamodb.put_item(TableName=table, Item={"pk": {"S": pk}, "v": {"S": "x"}})
    put("a")
    values = {":n": {"N": "1"}}
    dynamodb.update_item(
        TableName=table, Key={"pk": {"S": "a"}}, UpdateExpression="SET n = :n", ExpressionAttributeValues=values)
    item = lambda pk: {"TableName": table, "Item": {"pk": {"S": pk}, "v": {"S": "x"}}}
    dynamodb.transact_write_items(TransactItems=[{"Put": item(pk)} for pk in "bc"])
    by_index = lambda: dynamodb.query(
        TableName=table, IndexName="by-v", KeyConditionExpression="v = :v", ExpressionAttributeValues={":v": {"S": "x"}})["Items"]
    assert sorted(item["pk"]["S"] for item in until(by_index, lambda items: len(items) == 3)) == ["a", "b", "c"]
    assert dynamodb.get_item(TableName=table, Key={"pk": {"S": "a"}}, ConsistentRead=True)["Item"]["n"] == {"N": "1"}
    streams = session.client("dynamodbstreams")
    stream = described()["LatestStreamArn"]
    shard = streams.describe_stream(StreamArn=stream)["StreamDescription"]["Shards"][0]["ShardId"]
    at = streams.get_shard_iterator(StreamArn=stream, ShardId=shard, ShardIteratorType="TRIM_HORIZON")["ShardIterator"]
    assert streams.get_records(ShardIterator=at)["Records"][0]["dynamodb"]["NewImage"]["v"] == {"S": "x"}

    kms.disable_key(KeyId=key["KeyId"])
    until(lambda: outcome(put, pk="d"), lambda code: code == "AccessDeniedException", 60)
    with pytest.raises(ClientError) as info:
        dynamodb.scan(TableName=table)
    assert "KMS key access denied" in error_of(info)[1] and key["Arn"] in error_of(info)[1]
    shown = described()
    assert shown["TableStatus"] == "INACCESSIBLE_ENCRYPTION_CREDENTIALS"
    assert "InaccessibleEncryptionDateTime" in shown["SSEDescription"]
    kms.enable_key(KeyId=key["KeyId"])
    until(lambda: outcome(put, pk="d"), lambda code: code == "OK", 60)
    dynamodb.delete_table(TableName=table)


def test_a_table_moves_to_another_key(dynamodb, kms, key):
    other = kms.create_key()["KeyMetadata"]
    table = make_table(dynamodb, SSESpecification={"Enabled": True})
    dynamodb.put_item(TableName=table, Item={"pk": {"S": "a"}})
    shown = lambda: dynamodb.describe_table(TableName=table)["Table"].get("SSEDescription", {}).get("KMSMasterKeyArn")
    assert shown() == kms.describe_key(KeyId="alias/aws/dynamodb")["KeyMetadata"]["Arn"]
    for one in (key, other):
        dynamodb.update_table(TableName=table, **under(one))
        assert shown() == one["Arn"]
    assert outcome(dynamodb.update_table, TableName=table, **under(other)) == "ValidationException"
    # What lay under it before is of no use any more.
    kms.disable_key(KeyId=key["KeyId"])
    dynamodb.update_table(TableName=table, SSESpecification={"Enabled": False})
    kms.disable_key(KeyId=other["KeyId"])
    assert shown() is None
    assert dynamodb.get_item(TableName=table, Key={"pk": {"S": "a"}}, ConsistentRead=True)["Item"]
    dynamodb.delete_table(TableName=table)
    kms.schedule_key_deletion(KeyId=other["KeyId"], PendingWindowInDays=7)


def test_keys_that_dont_fit_are_refused(dynamodb, iam, kms, key, person):
    pair = kms.create_key(KeySpec="ECC_NIST_P256", KeyUsage="SIGN_VERIFY")["KeyMetadata"]
    for specification in (
        under(pair)["SSESpecification"], {"Enabled": True, "KMSMasterKeyId": "alias/none"},
        {"Enabled": True, "SSEType": "AES256"}, {"Enabled": False, "KMSMasterKeyId": key["KeyId"]},
    ):
        with pytest.raises(ClientError) as info:
            make_table(dynamodb, SSESpecification=specification)
        assert error_of(info)[0] == "ValidationException", specification
    kms.schedule_key_deletion(KeyId=pair["KeyId"], PendingWindowInDays=7)
    # Who may make tables doesn't therefore use every key.
    iam.put_user_policy(UserName=person.name, PolicyName="tables", PolicyDocument=policy(allow("dynamodb:*", "*")))
    theirs = lambda: outcome(make_table, dynamodb=person.client("dynamodb"), **under(key))
    until(theirs, lambda code: code == "AccessDeniedException")
    plain = dynamodb.describe_table(TableName=make_table(dynamodb, SSESpecification={"Enabled": False}))["Table"]
    assert "SSEDescription" not in plain
    dynamodb.delete_table(TableName=plain["TableName"])


def encryption(dynamodb, table):
    return retried(lambda: dynamodb.describe_table(TableName=table))["Table"].get("SSEDescription")


def wait_until_encrypted(dynamodb, table):
    wait_for("the table's encryption", lambda: encryption(dynamodb, table)["Status"] == "ENABLED")


def back_up(dynamodb, table):
    arn = dynamodb.create_backup(TableName=table, BackupName="backup")["BackupDetails"]["BackupArn"]
    details = lambda: dynamodb.describe_backup(BackupArn=arn)["BackupDescription"]["BackupDetails"]
    wait_for("the backup", lambda: details()["BackupStatus"] == "AVAILABLE")
    return arn


def restored_keys(dynamodb, restore, **members):
    target = name("restored")
    restore(TargetTableName=target, **members)
    wait_for("the restore", lambda: dynamodb.describe_table(TableName=target)["Table"]["TableStatus"] == "ACTIVE")
    keys = all_keys(dynamodb, target)
    dynamodb.delete_table(TableName=target)
    return keys


def test_an_existing_table_gets_a_key(dynamodb, session, kms, key):
    index = INDEX | {"KeySchema": [{"AttributeName": "n", "KeyType": "HASH"}]}
    table = make_table(
        dynamodb, attributes=[{"AttributeName": "n", "AttributeType": "S"}], GlobalSecondaryIndexes=[index],
        StreamSpecification={"StreamEnabled": True, "StreamViewType": "NEW_IMAGE"})
    before, after = {f"before-{n}" for n in range(50)}, {f"after-{n}" for n in range(50)}
    load(dynamodb, table, before)
    enable_recovery(dynamodb, table)
    earlier_backup = back_up(dynamodb, table)

    response = dynamodb.update_table(TableName=table, **under(key))["TableDescription"]
    assert response["SSEDescription"] == {"Status": "UPDATING", "SSEType": "KMS", "KMSMasterKeyArn": key["Arn"]}
    load(dynamodb, table, after)
    wait_until_encrypted(dynamodb, table)
    assert all_keys(dynamodb, table) == before | after
    until(lambda: dynamodb.scan(TableName=table, IndexName="by-v")["Count"], lambda count: count == 100)
    streams, stream, streamed = session.client("dynamodbstreams"), response["LatestStreamArn"], set()
    for shard in streams.describe_stream(StreamArn=stream)["StreamDescription"]["Shards"]:
        start = streams.get_shard_iterator(StreamArn=stream, ShardId=shard["ShardId"], ShardIteratorType="TRIM_HORIZON")
        records = streams.get_records(ShardIterator=start["ShardIterator"])["Records"]
        streamed |= {record["dynamodb"]["NewImage"]["pk"]["S"] for record in records}
    assert streamed == before | after

    chaos("split", f"{table}/0")
    later_backup = back_up(dynamodb, table)
    assert restored_keys(dynamodb, dynamodb.restore_table_from_backup, BackupArn=later_backup) == before | after
    latest = {"SourceTableName": table, "UseLatestRestorableTime": True}
    assert restored_keys(dynamodb, dynamodb.restore_table_to_point_in_time, **latest) == before | after

    kms.disable_key(KeyId=key["KeyId"])
    await_unusable_key(dynamodb, later_backup, existing_table=table)
    assert outcome(dynamodb.restore_table_from_backup, BackupArn=later_backup, TargetTableName="never") == "ValidationException"
    assert restored_keys(dynamodb, dynamodb.restore_table_from_backup, BackupArn=earlier_backup) == before
    kms.enable_key(KeyId=key["KeyId"])
    for backup in (earlier_backup, later_backup):
        dynamodb.delete_backup(BackupArn=backup)
    dynamodb.update_continuous_backups(TableName=table, PointInTimeRecoverySpecification={"PointInTimeRecoveryEnabled": False})
    dynamodb.delete_table(TableName=table)


def test_a_stack_gives_its_table_a_key_in_place(session, dynamodb, key):
    stack, specification = Stack(session), {"SSEEnabled": True, "SSEType": "KMS", "KMSMasterKeyId": key["Arn"]}
    assert stack.create({"Resources": {"T": table_resource()}}) == "CREATE_COMPLETE"
    ids = stack.ids()
    assert stack.update({"Resources": {"T": table_resource(SSESpecification=specification)}}) == "UPDATE_COMPLETE"
    assert stack.ids() == ids
    assert encryption(dynamodb, ids["T"]) == {"Status": "ENABLED", "SSEType": "KMS", "KMSMasterKeyArn": key["Arn"]}
    assert stack.update({"Resources": {"T": table_resource()}}) == "UPDATE_COMPLETE"
    assert encryption(dynamodb, ids["T"]) is None
    stack.delete()


@pytest.fixture
def slow_region():
    """Each command takes a while to apply, so that faults meet a table that is being encrypted."""
    region = OwnRegion()
    region.settings = 'dynamo-node: faults = "partition.apply=delay:30@1"; control-node: table_keys_every_s = 1'
    try:
        region.up()
        yield region
    finally:
        region.remove()


@pytest.mark.long
@pytest.mark.no_retry
def test_no_write_is_lost_while_a_table_gets_a_key_under_faults(slow_region):
    region, table = slow_region, "orders"
    dynamodb, kms = region.dynamodb(), region.client("kms")
    key = kms.create_key()["KeyMetadata"]
    create(dynamodb, table)
    written, stop, errors = {f"{n:01000}" for n in range(800)}, threading.Event(), []
    load(dynamodb, table, written)

    def write():
        try:
            for pk in itertools.takewhile(lambda _: not stop.is_set(), map(str, itertools.count())):
                retried(lambda pk=pk: dynamodb.put_item(TableName=table, Item={"pk": {"S": pk}, "n": {"S": pk * 20}}))
                written.add(pk)
        except Exception as error:
            errors.append(error)

    writer = threading.Thread(target=write)
    writer.start()
    try:
        # This node meets encrypted data when it returns, and perhaps before it has seen the table's key.
        absent = min(host for host in region.status() if host.startswith("dynamo-node"))
        region.chaos("kill", absent)
        dynamodb.update_table(TableName=table, **under(key))
        region.chaos("kill-node", region.meta_leader())
        # The absent node may have been the leader.
        wait_for("a leader to kill", lambda: region.process("chaos", "kill-node", f"dynamodb-leader:{table}").returncode == 0)
        assert encryption(dynamodb, table)["Status"] == "UPDATING"
        count = len(written)
        wait_for("more writes", lambda: errors or len(written) > count + 20)
        region.chaos("start", absent)
        wait_until_encrypted(dynamodb, table)
    finally:
        stop.set()
        writer.join()
    region.wait_whole()
    assert errors == [] and all_keys(dynamodb, table) == written

    count = len(partitions(region, table))
    region.chaos("split", f"{table}/0")
    wait_for("the split", lambda: len(partitions(region, table)) > count)
    kms.disable_key(KeyId=key["KeyId"])
    wait_for("a refusal", lambda: outcome(dynamodb.scan, TableName=table, Limit=1) == "AccessDeniedException")
    log = region.root / region.name / "hosts" / absent / "log"
    refusals = lambda: sum(path.read_text().count("DisabledException") for path in log.glob("*.log"))
    region.chaos("restart", absent)
    wait_for("a replica that doesn't start", refusals)
    assert not [group for group in region.status()[absent]["groups"] if group["what"].startswith(f"table {table} ")]
    kms.enable_key(KeyId=key["KeyId"])
    wait_for("the table", lambda: outcome(dynamodb.scan, TableName=table, Limit=1) == "OK")
    region.wait_whole()
    assert all_keys(dynamodb, table) == written


@pytest.mark.long
@pytest.mark.no_retry
def test_a_replica_that_meets_encrypted_data_before_the_key_is_restarted(slow_region):
    region, table, keys = slow_region, "orders", {str(n) for n in range(50)}
    dynamodb, key = region.dynamodb(), region.client("kms").create_key()["KeyMetadata"]
    create(dynamodb, table)
    load(dynamodb, table, keys)
    region.wait_whole()
    hosts = sorted(region.status())
    late = next(host for host in hosts if host.startswith("dynamo-node"))
    control = [host for host in hosts if host.startswith("control-node")]
    log = region.root / region.name / "hosts" / late / "log/dynamo-node.log"
    region.chaos("pause", late)
    dynamodb.update_table(TableName=table, **under(key))
    wait_until_encrypted(dynamodb, table)
    # Without control nodes it gets the log from its leaders, but no key.
    for host in control:
        region.chaos("pause", host)
    region.chaos("resume", late)
    wait_for("a replica that stops", lambda: "doesn't have its table's data key" in log.read_text())
    for host in control:
        region.chaos("resume", host)
    wait_for("its restart", lambda: "restarting replica with its table's data key" in log.read_text())
    region.wait_whole()
    # Now every quorum needs the restarted replicas.
    region.chaos("kill", max(host for host in hosts if host.startswith("dynamo-node")))
    retried(lambda: load(dynamodb, table, ["last"]))
    assert all_keys(dynamodb, table) == keys | {"last"}
