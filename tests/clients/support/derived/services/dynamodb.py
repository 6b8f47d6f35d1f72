from calls import make_table
from own_region import wait_for
from transfers import KEYS

from derived.account import PLAIN, Account, Transport
from derived.fixtures import TAGS, Fixtures, Members, Resource

KEY = {"pk": {"S": "a"}}
INDEX = "by-owner"


def nested_names(table: str) -> dict[str, Members]:
    item = {"TableName": table, "Key": KEY}
    source = "SourceTableArn" if table.startswith("arn:") else "SourceTableName"
    return {
        "RestoreTableToPointInTime": {source: table, "TargetTableName": "copy"},
        "BatchGetItem": {"RequestItems": {table: {"Keys": [KEY], "ProjectionExpression": "pk"}}},
        "BatchWriteItem": {"RequestItems": {table: [{"PutRequest": {"Item": KEY}}]}},
        "TransactGetItems": {"TransactItems": [{"Get": item | {"ProjectionExpression": "pk"}}]},
        "TransactWriteItems": {"TransactItems": [
            {"Put": {"TableName": table, "Item": KEY, "ReturnValuesOnConditionCheckFailure": "ALL_OLD"}}]},
    }


def create(account: Account) -> Fixtures:
    dynamodb, streams = account.client("dynamodb"), account.client("dynamodbstreams")
    table = make_table(
        dynamodb, Tags=TAGS, attributes=[{"AttributeName": "holder", "AttributeType": "S"}],
        StreamSpecification={"StreamEnabled": True, "StreamViewType": "KEYS_ONLY"},
        GlobalSecondaryIndexes=[{
            "IndexName": INDEX, "KeySchema": [{"AttributeName": "holder", "KeyType": "HASH"}],
            "Projection": {"ProjectionType": "ALL"}}])
    description = dynamodb.describe_table(TableName=table)["Table"]
    arn, stream = description["TableArn"], description["LatestStreamArn"]
    backup = dynamodb.create_backup(TableName=table, BackupName="tagged")["BackupDetails"]["BackupArn"]
    wait_for("the backup", lambda: (
        dynamodb.describe_backup(BackupArn=backup)["BackupDescription"]["BackupDetails"]["BackupStatus"] == "AVAILABLE"))
    shard = streams.describe_stream(StreamArn=stream)["StreamDescription"]["Shards"][0]["ShardId"]
    iterator = streams.get_shard_iterator(StreamArn=stream, ShardId=shard, ShardIteratorType="LATEST")["ShardIterator"]
    select = {"Statement": f"SELECT pk FROM \"{table}\" WHERE pk = 'a'"}
    update = {"Statement": f"UPDATE \"{table}\" SET a = 1 WHERE pk = 'a' RETURNING ALL OLD *"}
    statements: dict[str, Members] = {
        "ExecuteStatement": select, "BatchExecuteStatement": {"Statements": [select]},
        "ExecuteTransaction": {"TransactStatements": [select]}}
    restore = {"RestoreTableFromBackup": {"BackupArn": backup, "TargetTableName": "copy"}}
    index = {"TableName": table, "IndexName": INDEX}
    # Requests are authorized before a transfer is looked up, so these needn't exist.
    import_arn, export_arn = (f"{arn}/{kind}/01658528578619-c4d4e311" for kind in ("import", "export"))
    transfers: dict[str, Members] = {
        "ImportTable": {"TableCreationParameters": {"TableName": table, **KEYS}},
        "ExportTableToPointInTime": {"TableArn": arn}}
    return Fixtures(
        [
            Resource("table", arn, {"TableName": table, "ResourceArn": arn}, nested_names(table) | statements | transfers),
            Resource("table", arn, {"TableName": arn, "ResourceArn": arn}, nested_names(arn) | statements | transfers),
            Resource("index", f"{arn}/index/{INDEX}", index, only=("ExecuteStatement", "Query", "Scan"), names_in={
                "Query": index | {"KeyConditionExpression": "holder = :value"},
                "ExecuteStatement": {"Statement": f'SELECT * FROM "{table}"."{INDEX}"'}}),
            Resource("backup", backup, {"BackupArn": backup}, restore),
            Resource("import", import_arn, {"ImportArn": import_arn}),
            Resource("export", export_arn, {"ExportArn": export_arn}),
            Resource("stream", stream, {"StreamArn": stream, "ShardId": shard, "ShardIterator": iterator}),
        ],
        values={"Key": KEY, "Item": KEY, "Tags": TAGS, "ShardIteratorType": "LATEST", "ReturnValues": "ALL_OLD"},
        overrides={
            "CreateTable": {
                "KeySchema": [{"AttributeName": "pk", "KeyType": "HASH"}], "BillingMode": "PAY_PER_REQUEST",
                "AttributeDefinitions": [{"AttributeName": "pk", "AttributeType": "S"}]},
            "ExportTableToPointInTime": {"S3Bucket": "no-such-bucket"},
            "ImportTable": {"S3BucketSource": {"S3Bucket": "no-such-bucket"}, "InputFormat": "CSV"},
            "Query": {"KeyConditionExpression": "pk = :value", "ExpressionAttributeValues": {":value": KEY["pk"]}},
            "RestoreTableToPointInTime": {"UseLatestRestorableTime": True},
            "UpdateTable": {"DeletionProtectionEnabled": False},
        },
        key_members={
            "dynamodb:Attributes": {"ProjectionExpression": "pk"},
            "dynamodb:ReturnValues": {
                "ReturnValues": "ALL_OLD", **update, "Statements": [update], "TransactStatements": [update]},
        },
        denied_as_further_action=("dynamodb:ReturnValues",),
        transports=(PLAIN, Transport(to_data_nodes=True)),
    )
