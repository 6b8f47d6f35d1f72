"""Imports of tables from S3, and exports to it."""

import base64
import datetime
import gzip
import hashlib
import io
import json
import pathlib
import subprocess
import time
import uuid

import pyarrow
import pyarrow.json
import pytest
from botocore.exceptions import ClientError
from buckets import statement, temporary_bucket
from calls import chaos, error_of, make_table, outcome
from identities import ONCE, allow, policy
from own_region import BREAKWATER, OwnRegion, retried, wait_for
from transfers import enable_recovery, ended_export, ended_import, import_request

pytestmark = pytest.mark.uses("logs", "s3")

INDEXED = {
    "AttributeDefinitions": [{"AttributeName": "pk", "AttributeType": "S"}, {"AttributeName": "year", "AttributeType": "N"}],
    "GlobalSecondaryIndexes": [
        {"IndexName": "by-year", "KeySchema": [{"AttributeName": "year", "KeyType": "HASH"}],
         "Projection": {"ProjectionType": "ALL"}}],
}
EVERY_TYPE = {
    "s": {"S": 'é "🦀"\n\u0000'}, "empty": {"S": ""}, "n": {"N": "-1234567890.1234567890123456789012345678"},
    "b": {"B": bytes(range(256))}, "bool": {"BOOL": False}, "null": {"NULL": True}, "ss": {"SS": ["a", "b"]},
    "ns": {"NS": ["1", "2.5"]}, "bs": {"BS": [b"\x00", b"\xff"]},
    "m": {"M": {"l": {"L": [{"M": {}}, {"L": []}, {"N": "0"}]}}},
}


@pytest.fixture(scope="module")
def s3(session):
    return session.client("s3", config=ONCE)


@pytest.fixture
def bucket(s3):
    with temporary_bucket(s3) as name:
        yield name


@pytest.fixture
def imported(dynamodb):
    """Runs an import to its end, and deletes its table after the test."""
    tables = []

    def run(request, client=dynamodb):
        tables.append(request["TableCreationParameters"]["TableName"])
        return ended_import(dynamodb, client.import_table(**request))

    yield run
    for table in tables:
        outcome(dynamodb.delete_table, TableName=table)


@pytest.fixture
def recoverable(dynamodb):
    """The name and ARN of an empty table with point-in-time recovery."""
    table = make_table(dynamodb)
    yield table, enable_recovery(dynamodb, table)
    outcome(dynamodb.delete_table, TableName=table)


def name_of(description):
    return description["TableCreationParameters"]["TableName"]


def counts(description):
    return description["ProcessedItemCount"], description["ImportedItemCount"], description["ErrorCount"]


def items_of(dynamodb, table, **members):
    pages = dynamodb.get_paginator("scan").paginate(TableName=table, **members)
    return {item["pk"]["S"]: item for page in pages for item in page["Items"]}


def read(s3, bucket, key):
    return s3.get_object(Bucket=bucket, Key=key)["Body"].read()


def data_import(export):
    folder = export["ExportManifest"].removesuffix("manifest-summary.json")
    return import_request(export["S3Bucket"], folder + "data/", InputFormat="DYNAMODB_JSON", InputCompressionType="GZIP")


def partitions(table):
    status = subprocess.run([BREAKWATER, "status", "--table", table, "--json"], capture_output=True, text=True, check=True)
    return json.loads(status.stdout)["tables"][0]["partitions"]


def test_an_export_imported_again_equals_the_table(dynamodb, s3, bucket, recoverable, imported):
    table, arn = recoverable
    for number in range(30):
        dynamodb.put_item(TableName=table, Item={"pk": {"S": f"before-{number}"}, **EVERY_TYPE})
    before = len(partitions(table))
    chaos("split", table)
    wait_for("the split", lambda: len(partitions(table)) == 2 * before)
    for number in range(10):
        dynamodb.delete_item(TableName=table, Key={"pk": {"S": f"before-{number}"}})
        dynamodb.put_item(TableName=table, Item={"pk": {"S": f"after-{number}"}, "n": {"N": str(number)}})
    expected = items_of(dynamodb, table, ConsistentRead=True)
    started = dynamodb.export_table_to_point_in_time(TableArn=arn, S3Bucket=bucket, S3Prefix="exports")
    # The export has the table as of its request.
    wait_for("a later time", lambda: time.time() > started["ExportDescription"]["ExportTime"].timestamp() + 0.01)
    dynamodb.put_item(TableName=table, Item={"pk": {"S": "too late"}})
    export = ended_export(dynamodb, started)
    assert (export["ExportStatus"], export["ItemCount"]) == ("COMPLETED", 30)

    folder = f"exports/AWSDynamoDB/{export['ExportArn'].rsplit('/', 1)[1]}/"
    assert export["ExportManifest"] == folder + "manifest-summary.json"
    assert read(s3, bucket, folder + "_started") == b""
    for manifest in ("manifest-summary", "manifest-files"):
        digest = hashlib.md5(read(s3, bucket, f"{folder}{manifest}.json")).hexdigest()
        assert read(s3, bucket, f"{folder}{manifest}.md5").decode() == digest
    summary = json.loads(read(s3, bucket, export["ExportManifest"]))
    assert (summary["exportArn"], summary["tableArn"], summary["itemCount"]) == (export["ExportArn"], arn, 30)
    assert datetime.datetime.fromisoformat(summary["exportTime"]) == export["ExportTime"]
    keys = []
    for file in map(json.loads, read(s3, bucket, summary["manifestFilesS3Key"]).splitlines()):
        stored = s3.get_object(Bucket=bucket, Key=file["dataFileS3Key"])
        data = stored["Body"].read()
        assert (stored["ETag"], base64.b64decode(file["md5Checksum"])) == (f'"{file["etag"]}"', hashlib.md5(data).digest())
        rows = pyarrow.json.read_json(io.BytesIO(gzip.decompress(data)))["Item"].to_pylist()
        assert len(rows) == file["itemCount"]
        keys += [row["pk"]["S"] for row in rows]
    assert sorted(keys) == sorted(expected)

    again = imported(data_import(export))
    assert (again["ImportStatus"], counts(again)) == ("COMPLETED", (30, 30, 0))
    assert items_of(dynamodb, name_of(again), ConsistentRead=True) == expected


def test_csv_gives_the_same_items_however_it_was_saved(dynamodb, s3, bucket, imported):
    clean = 'pk,year,title,note\nKEY-1,1973,"Money, ""live""",\nKEY-2,,Café,"two\nlines"\n'
    rows = ['pk;year;title;note', 'KEY-1;1973;"Money, ""live""";', ";;;", "", 'KEY-2;;Café;"two\nlines"']
    files = {
        "clean": clean.encode(),
        "mark": clean.encode("utf-8-sig"),
        "utf-16": clean.encode("utf-16"),
        "unfinished": clean.rstrip().encode(),
        "excel": "\r\n".join(["sep=;", *rows]).encode("utf-8-sig"),
    }
    expected = {}
    s3.put_object(Bucket=bucket, Key="in/")
    s3.put_object(Bucket=bucket, Key="other", Body=b"not, under, the prefix")
    for name, data in files.items():
        encode = (lambda text: text.encode("utf-16-le")) if name == "utf-16" else str.encode
        s3.put_object(Bucket=bucket, Key=f"in/{name}.csv", Body=data.replace(encode("KEY"), encode(name)))
        expected[f"{name}-1"] = {"pk": {"S": f"{name}-1"}, "year": {"N": "1973"}, "title": {"S": 'Money, "live"'}}
        expected[f"{name}-2"] = {"pk": {"S": f"{name}-2"}, "title": {"S": "Café"}, "note": {"S": "two\nlines"}}
    done = imported(import_request(bucket, "in/", INDEXED))
    assert (done["ImportStatus"], counts(done)) == ("COMPLETED", (10, 10, 0))
    table = dynamodb.describe_table(TableName=name_of(done))["Table"]
    assert (table["TableStatus"], table["TableId"]) == ("ACTIVE", done["TableId"])
    assert "RestoreSummary" not in table
    assert items_of(dynamodb, name_of(done), ConsistentRead=True) == expected
    assert table["GlobalSecondaryIndexes"][0]["IndexStatus"] == "ACTIVE"
    wait_for("the index", lambda: set(items_of(dynamodb, name_of(done), IndexName="by-year")) == {f"{name}-1" for name in files})


@pytest.mark.parametrize("compression", ["GZIP", "ZSTD"])
def test_all_parts_of_a_compressed_file_are_read(dynamodb, s3, bucket, imported, compression):
    parts = [pyarrow.compress(part, compression.lower(), asbytes=True) for part in (b"a|1\nb|", b"2\n")]
    s3.put_object(Bucket=bucket, Key="rows", Body=b"".join(parts))
    options = {"Csv": {"Delimiter": "|", "HeaderList": ["pk", "value"]}}
    done = imported(import_request(bucket, "", InputCompressionType=compression, InputFormatOptions=options))
    assert (done["ImportStatus"], done["InputFormatOptions"]) == ("COMPLETED", options)
    items = items_of(dynamodb, name_of(done), ConsistentRead=True)
    assert {key: item["value"] for key, item in items.items()} == {"a": {"S": "1"}, "b": {"S": "2"}}


def test_bad_items_are_skipped_and_described_without_their_values(session, dynamodb, s3, bucket, imported):
    files = {
        "a.csv": b"pk,year\ngood,1\nbad,secret\n,2\n",
        "b.csv": b"pk;year\nsecret;1\n",
        "c.csv": "pk,title\n\nsecret,Café\nfine,Tea\n".encode("cp1252"),
        "d.csv": b"pk,text\nlarge," + b"secret" * 70_000,
    }
    for key, data in files.items():
        s3.put_object(Bucket=bucket, Key=key, Body=data)
    done = imported(import_request(bucket, "", INDEXED))
    assert (done["ImportStatus"], done["FailureCode"], counts(done)) == ("FAILED", "ItemValidationError", (7, 2, 5))
    expected = [
        ("a.csv, line 3", "isn't a number"), ("a.csv, line 4", "Missing the key pk"), ("b.csv, line 1", "delimited by ';'"),
        ("c.csv, line 3", "Windows-1252"), ("d.csv, line 2", "Item size"),
    ]
    for line, (place, cause) in zip(done["FailureMessage"].splitlines()[1:], expected, strict=True):
        assert line.startswith(place) and cause in line and "secret" not in line
    assert set(items_of(dynamodb, name_of(done), ConsistentRead=True)) == {"good", "fine"}

    assert done["CloudWatchLogGroupArn"].endswith(":log-group:/aws-dynamodb/imports:*")
    stream = {"logGroupName": "/aws-dynamodb/imports", "logStreamName": done["ImportArn"].rsplit("/", 1)[1] + "/error"}
    errors = [json.loads(event["message"]) for event in session.client("logs").get_log_events(**stream)["events"]]
    items = [("a.csv", 1), ("a.csv", 2), ("b.csv", 0), ("c.csv", 0), ("d.csv", 0)]
    for error, (key, index), (_, cause) in zip(errors, items, expected, strict=True):
        assert error["itemS3Pointer"] == {"bucket": bucket, "key": key, "itemIndex": index}
        assert cause in error["errorMessages"][0] and "secret" not in str(error)


def test_an_import_reads_only_what_its_caller_may(dynamodb, s3, bucket, imported, new_user):
    s3.put_object(Bucket=bucket, Key="rows.csv", Body=b"pk\na\n")
    may_list = [allow("dynamodb:ImportTable", "*"), allow("s3:ListBucket", f"arn:aws:s3:::{bucket}")]
    denied = imported(import_request(bucket, ""), new_user(*may_list).client("dynamodb"))
    assert (denied["ImportStatus"], denied["FailureCode"], counts(denied)) == ("FAILED", "S3AccessDenied", (0, 0, 0))
    assert outcome(dynamodb.describe_table, TableName=name_of(denied)) == "ResourceNotFoundException"
    reader = new_user(*may_list, allow("s3:GetObject", f"arn:aws:s3:::{bucket}/*")).client("dynamodb")
    assert imported(import_request(bucket, ""), reader)["ImportStatus"] == "COMPLETED"
    s3.put_bucket_policy(Bucket=bucket, Policy=policy(statement("Deny", bucket)))
    assert imported(import_request(bucket, ""), reader)["FailureCode"] == "S3AccessDenied"


@pytest.mark.parametrize(("source", "code"), [
    ({"S3Bucket": "no-such-bucket-for-imports"}, "S3NoSuchBucket"),
    ({"S3KeyPrefix": "nothing/"}, "S3NoSuchKey"),
    ({"S3BucketOwner": "999999999999"}, "S3AccessDenied"),
])
def test_an_import_from_a_wrong_source_leaves_no_table(dynamodb, bucket, imported, source, code):
    done = imported(import_request(bucket, "", S3BucketSource={"S3Bucket": bucket, **source}))
    assert (done["ImportStatus"], done["FailureCode"]) == ("FAILED", code)
    assert outcome(dynamodb.describe_table, TableName=name_of(done)) == "ResourceNotFoundException"


def test_imports_are_idempotent_and_listed_in_pages(dynamodb, bucket, imported):
    request = import_request(bucket, "", ClientToken=str(uuid.uuid4()))
    first = imported(request)
    assert dynamodb.import_table(**request)["ImportTableDescription"] == first
    assert outcome(dynamodb.import_table, **request | {"InputFormat": "DYNAMODB_JSON"}) == "ImportConflictException"
    second = imported(request | {"ClientToken": str(uuid.uuid4())})
    page = dynamodb.list_imports(TableArn=first["TableArn"], PageSize=1)
    last = dynamodb.list_imports(TableArn=first["TableArn"], PageSize=1, NextToken=page["NextToken"])
    summaries = page["ImportSummaryList"] + last["ImportSummaryList"]
    assert [summary["ImportArn"] for summary in summaries] == [first["ImportArn"], second["ImportArn"]]
    assert "NextToken" not in last
    of_another_table = first["ImportArn"].replace("table/imported-", "table/other-")
    assert outcome(dynamodb.describe_import, ImportArn=of_another_table) == "ImportNotFoundException"


def test_an_import_is_validated_as_a_new_table_is(dynamodb, hash_table):
    for members, table, expected in [
        ({"InputFormat": "ION"}, {}, ("ValidationException", "ION is not supported")),
        ({"InputFormatOptions": {"Csv": {"Delimiter": "x"}}}, {}, ("ValidationException", "delimiter")),
        ({}, {"BillingMode": "PROVISIONED"}, ("ValidationException", "ReadCapacityUnits")),
        ({}, {"TableName": hash_table}, ("ResourceInUseException", "already exists")),
    ]:
        with pytest.raises(ClientError) as info:
            dynamodb.import_table(**import_request("bucket", "", table, **members))
        code, message = error_of(info)
        assert code == expected[0] and expected[1] in message


def test_exports_that_cannot_work_are_refused(dynamodb, hash_table, recoverable):
    _, arn = recoverable
    without_recovery = dynamodb.describe_table(TableName=hash_table)["Table"]["TableArn"]
    now = datetime.datetime.now(datetime.UTC)
    for members, code in [
        ({"TableArn": without_recovery}, "PointInTimeRecoveryUnavailableException"),
        ({"TableArn": arn + "-missing"}, "TableNotFoundException"),
        ({"ExportTime": now - datetime.timedelta(hours=1)}, "InvalidExportTimeException"),
        ({"ExportTime": now + datetime.timedelta(hours=1)}, "InvalidExportTimeException"),
        ({"ExportFormat": "ION"}, "ValidationException"),
        ({"ExportType": "INCREMENTAL_EXPORT"}, "ValidationException"),
        ({"S3SseAlgorithm": "KMS", "S3SseKmsKeyId": "alias/a key"}, "ValidationException"),
        ({"S3SseKmsKeyId": "alias/key"}, "ValidationException"),
    ]:
        assert outcome(dynamodb.export_table_to_point_in_time, **{"TableArn": arn, "S3Bucket": "bucket"} | members) == code


def test_an_export_under_a_kms_key_is_imported_only_with_that_key(dynamodb, s3, bucket, recoverable, imported, new_key, new_user):
    (table, arn), key = recoverable, new_key()
    dynamodb.put_item(TableName=table, Item={"pk": {"S": "a"}})
    members = {"S3SseAlgorithm": "KMS", "S3SseKmsKeyId": key}
    export = ended_export(dynamodb, dynamodb.export_table_to_point_in_time(TableArn=arn, S3Bucket=bucket, **members))
    assert export["ExportStatus"] == "COMPLETED" and members.items() <= export.items()
    summary = json.loads(read(s3, bucket, export["ExportManifest"]))
    assert (summary["s3SseAlgorithm"], summary["s3SseKmsKeyId"]) == ("KMS", key)
    for entry in s3.list_objects_v2(Bucket=bucket)["Contents"]:
        assert s3.head_object(Bucket=bucket, Key=entry["Key"])["SSEKMSKeyId"] == key
    assert items_of(dynamodb, name_of(imported(data_import(export)))).keys() == {"a"}
    user = new_user(allow(["dynamodb:*", "s3:*"], "*")).client("dynamodb")
    assert ended_import(dynamodb, user.import_table(**data_import(export)))["FailureCode"] == "S3AccessDenied"


def test_exports_need_permission_to_write_and_are_idempotent(dynamodb, s3, bucket, recoverable, new_user):
    _, arn = recoverable
    request = {"TableArn": arn, "S3Bucket": bucket}
    user = new_user(allow("dynamodb:ExportTableToPointInTime", arn)).client("dynamodb")
    denied = ended_export(dynamodb, user.export_table_to_point_in_time(**request))
    assert (denied["ExportStatus"], denied["FailureCode"]) == ("FAILED", "S3AccessDenied")
    foreign = ended_export(dynamodb, dynamodb.export_table_to_point_in_time(**request, S3BucketOwner="999999999999"))
    assert foreign["FailureCode"] == "S3AccessDenied"
    assert s3.list_objects_v2(Bucket=bucket)["KeyCount"] == 0

    request["ClientToken"] = str(uuid.uuid4())
    empty = ended_export(dynamodb, dynamodb.export_table_to_point_in_time(**request))
    assert (empty["ExportStatus"], empty["ItemCount"]) == ("COMPLETED", 0)
    assert dynamodb.export_table_to_point_in_time(**request)["ExportDescription"] == empty
    assert outcome(dynamodb.export_table_to_point_in_time, **request, S3Prefix="other") == "ExportConflictException"
    page = dynamodb.list_exports(TableArn=arn, MaxResults=2)
    summaries = page["ExportSummaries"] + dynamodb.list_exports(TableArn=arn, NextToken=page["NextToken"])["ExportSummaries"]
    assert [summary["ExportArn"] for summary in summaries] == [export["ExportArn"] for export in (denied, foreign, empty)]


@pytest.fixture
def region():
    region = OwnRegion()
    try:
        region.up()
        yield region
    finally:
        region.remove()


@pytest.mark.long
def test_transfers_continue_after_the_control_leader_is_killed(region):
    dynamodb, s3, count = region.dynamodb(), region.client("s3"), 20_000
    expected = {f"{n}": {"pk": {"S": f"{n}"}, "text": {"S": f"{n:05}" * 400}} for n in range(count)}
    lines = [json.dumps({"Item": item}) for item in expected.values()]
    s3.create_bucket(Bucket="transfers")
    s3.put_object(Bucket="transfers", Key="in", Body=gzip.compress("\n".join(["bad", *lines]).encode()))

    def kill_leader():
        region.chaos("kill", region.meta_leader())

    started = dynamodb.import_table(**import_request("transfers", "in", InputFormat="DYNAMODB_JSON", InputCompressionType="GZIP"))
    arn = started["ImportTableDescription"]["ImportArn"]
    wait_for("the first items", lambda: dynamodb.describe_import(ImportArn=arn)["ImportTableDescription"]["ImportedItemCount"])
    kill_leader()
    done = ended_import(dynamodb, started)
    assert counts(done) == (count + 1, count, 1)

    region.chaos("start", "control-node")
    region.wait_whole()
    table_arn = enable_recovery(dynamodb, name_of(done))

    def start_export():
        try:
            return dynamodb.export_table_to_point_in_time(TableArn=table_arn, S3Bucket="transfers")
        except dynamodb.exceptions.PointInTimeRecoveryUnavailableException:
            return None

    started = wait_for("the table's first backup", start_export)
    # An export outlives its table.
    wait_for("the deletion", lambda: outcome(dynamodb.delete_table, TableName=name_of(done)) == "OK")
    wait_for("the first file", lambda: s3.list_objects_v2(Bucket="transfers", Prefix="AWSDynamoDB/")["KeyCount"] > 1)
    kill_leader()
    export = ended_export(dynamodb, started)
    assert (export["ExportStatus"], export["ItemCount"]) == ("COMPLETED", count)
    summary = json.loads(retried(lambda: read(s3, "transfers", export["ExportManifest"])))
    files = [json.loads(line) for line in read(s3, "transfers", summary["manifestFilesS3Key"]).splitlines()]
    data = b"".join(gzip.decompress(read(s3, "transfers", file["dataFileS3Key"])) for file in files)
    items = [json.loads(line)["Item"] for line in data.splitlines()]
    assert len(files) > 1 and len(items) == count
    assert {item["pk"]["S"]: item for item in items} == expected
    wait_for("the removal of the export's copy", lambda: not any(name.startswith("table ") for name in region.groups()))


@pytest.mark.long
def test_long_column_names_do_not_multiply_the_memory_of_an_import(region):
    def peak_mib():
        hosts = [host for name, host in region.status().items() if name.startswith("control-node")]
        files = [pathlib.Path(f"/proc/{host['pid']}/status").read_text() for host in hosts]
        return max(int(text.split("VmHWM:")[1].split()[0]) for text in files) >> 10

    dynamodb, s3 = region.dynamodb(), region.client("s3")
    rows = [",".join(["pk", *(letter * 60_000 for letter in "abcde")]), *(f"{n},1,1,1,1,1" for n in range(1_024))]
    s3.create_bucket(Bucket="transfers")
    s3.put_object(Bucket="transfers", Key="in", Body=gzip.compress("\n".join(rows).encode()))
    before_mib = peak_mib()
    started = dynamodb.import_table(**import_request("transfers", "in", InputCompressionType="GZIP"))
    arn = started["ImportTableDescription"]["ImportArn"]
    wait_for("the first items", lambda: dynamodb.describe_import(ImportArn=arn)["ImportTableDescription"]["ImportedItemCount"])
    # All items together have 300 MB.
    assert peak_mib() - before_mib < 200


def test_a_line_of_json_may_have_several_items(dynamodb, s3, bucket, imported):
    first, second, third = (json.dumps({"Item": {"pk": {"S": pk}}}) for pk in "abc")
    s3.put_object(Bucket=bucket, Key="items.json", Body=f"{first}{second}\n{third}")
    done = imported(import_request(bucket, "items", InputFormat="DYNAMODB_JSON"))
    assert (done["ImportStatus"], counts(done)) == ("COMPLETED", (3, 3, 0))
    assert set(items_of(dynamodb, name_of(done), ConsistentRead=True)) == set("abc")
