"""S3 with SSE-KMS and SSE-C."""

import gzip
import hashlib
import json
import random
import zlib
from base64 import b64decode, b64encode

import pytest
import requests
from botocore.config import Config
from buckets import statement, temporary_bucket
from calls import outcome, until
from identities import ONCE, allow, name, policy
from key_users import key_policy
from own_region import OwnRegion, wait_for
from stack_templates import Stack, resource

pytestmark = pytest.mark.uses("cloudformation", "cloudtrail")

MIB = 1 << 20
CONTENTS = random.Random(1).randbytes(5 * MIB + 100)
KEY_DIGEST = b64encode(hashlib.md5(b"a" * 32).digest()).decode()
ANY_S3 = allow("s3:*", "*")


@pytest.fixture(scope="module")
def s3(session):
    """Uses TLS, which SSE-C requires."""
    endpoint = session.client("s3").meta.endpoint_url.replace("http:", "https:")
    return session.client("s3", endpoint_url=endpoint, verify=session._session.get_scoped_config()["ca_bundle"], config=ONCE)


@pytest.fixture
def bucket(s3):
    with temporary_bucket(s3) as created:
        yield created


def kms_key(key):
    return {"ServerSideEncryption": "aws:kms", "SSEKMSKeyId": key}


def customer_key(letter, prefix=""):
    return {f"{prefix}SSECustomerAlgorithm": "AES256", f"{prefix}SSECustomerKey": letter * 32}


def set_default(s3, bucket, key=None, **more):
    default = {"SSEAlgorithm": "aws:kms"} | ({"KMSMasterKeyID": key} if key else {})
    rules = {"Rules": [{"ApplyServerSideEncryptionByDefault": default, **more}]}
    s3.put_bucket_encryption(Bucket=bucket, ServerSideEncryptionConfiguration=rules)
    return rules


def read(s3, **request):
    return s3.get_object(**request)["Body"].read()


def crc32(data):
    return b64encode(zlib.crc32(data).to_bytes(4, "big")).decode()


def key_events(session, user):
    attributes = [{"AttributeKey": "Username", "AttributeValue": user.name}]
    events = session.client("cloudtrail").lookup_events(LookupAttributes=attributes)["Events"]
    return [json.loads(event["CloudTrailEvent"]) for event in events if event["EventSource"] == "kms.amazonaws.com"]


def test_an_object_under_a_kms_key_is_read_whole_and_by_ranges(s3, bucket, new_key):
    key, target = new_key(), {"Bucket": bucket, "Key": "k"}
    put = s3.put_object(**target, Body=CONTENTS, **kms_key(key.rsplit("/", 1)[1]))
    assert put["ChecksumCRC32"] == crc32(CONTENTS)
    assert len(put["ETag"]) == 34 and hashlib.md5(CONTENTS).hexdigest() not in put["ETag"]
    head, got = s3.head_object(**target, ChecksumMode="ENABLED"), s3.get_object(**target, IfMatch=put["ETag"])
    for response in put, head, got:
        assert (response["ServerSideEncryption"], response["SSEKMSKeyId"], response["ETag"]) == ("aws:kms", key, put["ETag"])
    assert (head["ContentLength"], head["ChecksumCRC32"]) == (len(CONTENTS), crc32(CONTENTS))
    assert got["Body"].read() == CONTENTS
    assert s3.get_object_attributes(**target, ObjectAttributes=["Checksum"])["Checksum"]["ChecksumCRC32"] == crc32(CONTENTS)
    for first, last in (0, 0), (MIB - 17, MIB - 16), (MIB - 16, 3 * MIB), (5 * MIB, 6 * MIB):
        assert read(s3, **target, Range=f"bytes={first}-{last}") == CONTENTS[first : last + 1]
    s3.put_object(**target, **kms_key(key))
    assert read(s3, **target) == b""


def test_writing_and_reading_need_their_own_permissions_on_the_key(session, s3, bucket, new_key, new_user):
    key, target = new_key(), {"Bucket": bucket, "Key": "k"}
    context = {"aws:s3:arn": f"arn:aws:s3:::{bucket}/k", "team": "a"}
    conditions = {"kms:ViaService": "s3.us-east-1.amazonaws.com", "kms:EncryptionContext:aws:s3:arn": context["aws:s3:arn"]}
    user = new_user(ANY_S3, allow("kms:GenerateDataKey", key, Condition={"StringEquals": conditions}))
    writer, reader = user.client("s3"), new_user(ANY_S3, allow("kms:Decrypt", key)).client("s3")
    header = b64encode(b'{"team": "a"}').decode()
    put = writer.put_object(**target, Body=b"secret", **kms_key(key), SSEKMSEncryptionContext=header)
    assert json.loads(b64decode(put["SSEKMSEncryptionContext"])) == context
    [event] = until(lambda: key_events(session, user), bool)
    assert (event["eventName"], event["requestParameters"]["encryptionContext"]) == ("GenerateDataKey", context)

    assert read(reader, **target) == b"secret"
    assert outcome(reader.put_object, **target, **kms_key(key)) == "AccessDenied"
    assert outcome(writer.put_object, Bucket=bucket, Key="other", **kms_key(key)) == "AccessDenied"
    assert outcome(writer.get_object, **target) == "AccessDenied"
    assert outcome(writer.copy_object, Bucket=bucket, Key="plain", CopySource=target) == "AccessDenied"
    assert outcome(writer.get_object_attributes, **target, ObjectAttributes=["Checksum"]) == "AccessDenied"
    assert [outcome(writer.head_object, **target, **more) for more in ({}, {"ChecksumMode": "ENABLED"})] == ["OK", "403"]
    upload = {**target, "UploadId": writer.create_multipart_upload(**target, **kms_key(key))["UploadId"]}
    assert outcome(writer.upload_part, **upload, PartNumber=1, Body=b"a") == "AccessDenied"

    # The AWS managed key needs no permission.
    managed = writer.put_object(**target, Body=b"managed", ServerSideEncryption="aws:kms")["SSEKMSKeyId"]
    assert managed == session.client("kms").describe_key(KeyId="alias/aws/s3")["KeyMetadata"]["Arn"]
    assert read(writer, **target) == b"managed"


def test_unusable_keys_and_invalid_requests_are_refused(session, s3, kms, bucket, new_key):
    key, target = new_key(), {"Bucket": bucket, "Key": "k"}
    forged = b64encode(b'{"aws:s3:arn": "arn:aws:s3:::other/k"}').decode()
    for members, code in [
        (kms_key("alias/missing"), "KMS.NotFoundException"),
        (kms_key(new_key(KeySpec="HMAC_256", KeyUsage="GENERATE_VERIFY_MAC")), "KMS.InvalidKeyUsageException"),
        ({"ServerSideEncryption": "aws:kms:dsse"}, "NotImplemented"),
        ({"ServerSideEncryption": "AES256", "SSEKMSKeyId": key}, "InvalidArgument"),
        (kms_key(key) | {"SSEKMSEncryptionContext": "not base64"}, "InvalidArgument"),
        (kms_key(key) | {"SSEKMSEncryptionContext": forged}, "InvalidArgument"),
        (kms_key(key) | customer_key("a"), "InvalidArgument"),
    ]:
        assert outcome(s3.put_object, **target, **members) == code, members
    assert outcome(s3.head_object, **target) == "404"

    s3.put_object(**target, Body=b"secret", **kms_key(key))
    for version, status in ("s3v4", 200), ("s3", 400):
        url = session.client("s3", config=Config(signature_version=version)).generate_presigned_url("get_object", target)
        assert requests.get(url, timeout=60).status_code == status
    assert requests.get(url.split("?")[0], timeout=60).status_code == 403
    kms.schedule_key_deletion(KeyId=key, PendingWindowInDays=7)
    assert outcome(s3.get_object, **target) == "KMS.KMSInvalidStateException"


def test_a_default_applies_to_new_objects_and_copies(s3, bucket, new_key):
    key, old, new = new_key(), {"Bucket": bucket, "Key": "old"}, {"Bucket": bucket, "Key": "new"}
    s3.put_object(**old, Body=b"old")
    rules = set_default(s3, bucket, key, BucketKeyEnabled=False)
    assert s3.get_bucket_encryption(Bucket=bucket)["ServerSideEncryptionConfiguration"] == rules
    assert s3.head_object(**old)["ServerSideEncryption"] == "AES256"
    assert s3.put_object(**new, Body=b"new")["SSEKMSKeyId"] == key
    copied = s3.copy_object(**old, CopySource=old)
    assert (copied["SSEKMSKeyId"], copied["CopyObjectResult"]["ChecksumCRC32"]) == (key, crc32(b"old"))
    decrypted = s3.copy_object(**new, CopySource=new, ServerSideEncryption="AES256")
    assert decrypted["CopyObjectResult"]["ETag"] == f'"{hashlib.md5(b"new").hexdigest()}"'
    s3.delete_bucket_encryption(Bucket=bucket)
    assert (read(s3, **old), read(s3, **new)) == (b"old", b"new")
    assert s3.put_object(**new)["ServerSideEncryption"] == "AES256"


def test_a_bucket_key_saves_calls_but_is_never_shared_or_used_while_disabled(session, s3, kms, bucket, new_key, new_user):
    key, target = new_key(), {"Bucket": bucket, "Key": "0"}
    set_default(s3, bucket, key, BucketKeyEnabled=True)
    user = new_user(ANY_S3, allow("kms:*", key))
    client, other = user.client("s3"), new_user(ANY_S3).client("s3")
    for number in range(15):
        assert client.put_object(Bucket=bucket, Key=str(number), Body=b"%d" % number)["BucketKeyEnabled"]
        assert read(client, Bucket=bucket, Key=str(number)) == b"%d" % number
    events = until(lambda: key_events(session, user), lambda found: len(found) >= 2)
    # Each of the three control nodes has its own cache.
    assert len(events) <= 3 + 3 * 3
    for event in events:
        assert event["requestParameters"]["encryptionContext"] == {"aws:s3:arn": f"arn:aws:s3:::{bucket}"}

    def outcomes(caller):
        return [outcome(caller.get_object, **target), outcome(caller.put_object, Bucket=bucket, Key="more")]

    assert outcomes(other) == ["AccessDenied"] * 2
    kms.disable_key(KeyId=key)
    assert outcomes(client) == ["KMS.DisabledException"] * 2
    kms.enable_key(KeyId=key)
    assert outcomes(client) == ["OK"] * 2
    denial = {"Effect": "Deny", "Principal": {"AWS": user.arn}, "Action": "kms:*", "Resource": "*"}
    kms.put_key_policy(KeyId=key, Policy=key_policy(key.split(":")[4], denial))
    assert outcomes(client) == ["AccessDenied"] * 2


@pytest.mark.parametrize("mode", ["kms", "customer"])
def test_a_multipart_upload_is_encrypted_under_a_policy_that_requires_it(s3, bucket, new_key, mode):
    source, target = {"Bucket": bucket, "Key": "source"}, {"Bucket": bucket, "Key": "k"}
    s3.put_object(**source, Body=b"12345", **customer_key("s"))
    if mode == "kms":
        first, later, marker = kms_key(new_key()), {}, "SSEKMSKeyId"
        condition = {"StringNotEquals": {"s3:x-amz-server-side-encryption-aws-kms-key-id": first[marker]}}
    else:
        first, later, marker = customer_key("a"), customer_key("a"), "SSECustomerAlgorithm"
        condition = {"Null": {"s3:x-amz-server-side-encryption-customer-algorithm": "true"}}
    s3.put_bucket_policy(Bucket=bucket, Policy=policy(statement("Deny", bucket, "s3:PutObject", Condition=condition)))
    assert outcome(s3.create_multipart_upload, **target) == "AccessDenied"

    created = s3.create_multipart_upload(**target, **first, ChecksumAlgorithm="CRC32", ChecksumType="FULL_OBJECT")
    upload = {**target, **later, "UploadId": created["UploadId"]}
    sent = s3.upload_part(**upload, PartNumber=1, Body=CONTENTS)
    copy = {"CopySource": source, "CopySourceRange": "bytes=1-3", **customer_key("s", "CopySource")}
    copied = s3.upload_part_copy(**upload, PartNumber=2, **copy)
    assert [response[marker] for response in (created, sent, copied)] == [first[marker]] * 3
    assert hashlib.md5(CONTENTS).hexdigest() not in sent["ETag"]
    # boto3 doesn't encode the key of ListParts.
    encoded = {"SSECustomerKey": b64encode(b"a" * 32).decode(), "SSECustomerKeyMD5": KEY_DIGEST} if later else {}
    listed = s3.list_parts(**upload | encoded)["Parts"]
    parts = [{key: part[key] for key in ("PartNumber", "ETag", "ChecksumCRC32")} for part in listed]
    assert [part["ChecksumCRC32"] for part in parts] == [crc32(CONTENTS), crc32(b"234")]
    completion = {**upload, "MultipartUpload": {"Parts": parts}, "ChecksumCRC32": crc32(CONTENTS + b"234")}
    completed = s3.complete_multipart_upload(**completion)
    assert completed["ChecksumCRC32"] == completion["ChecksumCRC32"]
    assert s3.complete_multipart_upload(**completion)["ETag"] == completed["ETag"]
    assert read(s3, **target, **later) == CONTENTS + b"234"
    assert read(s3, **target, **later, Range="bytes=-5") == CONTENTS[-2:] + b"234"
    assert read(s3, **target, **later, PartNumber=2) == b"234"


def test_an_object_under_a_clients_key_needs_that_key_and_tls(session, s3, bucket):
    target, copy, mine = {"Bucket": bucket, "Key": "k"}, {"Bucket": bucket, "Key": "copy"}, customer_key("a")
    put = s3.put_object(**target, Body=b"secret", **mine)
    for response in put, s3.head_object(**target, **mine), s3.get_object(**target, **mine):
        assert (response["SSECustomerAlgorithm"], response["SSECustomerKeyMD5"]) == ("AES256", KEY_DIGEST)
        assert "ServerSideEncryption" not in response
    for client, members, code in [
        (s3, {}, "InvalidRequest"),
        (s3, customer_key("b"), "AccessDenied"),
        (s3, mine | {"SSECustomerKey": b64encode(b"b" * 32).decode(), "SSECustomerKeyMD5": KEY_DIGEST}, "InvalidArgument"),
        (s3, mine | {"SSECustomerKey": "short"}, "InvalidArgument"),
        (s3, mine | {"SSECustomerAlgorithm": "DES"}, "InvalidEncryptionAlgorithmError"),
        (session.client("s3"), mine, "InvalidArgument"),
    ]:
        assert outcome(client.get_object, **target, **members) == code, members
    assert outcome(s3.head_object, **target) == "400"
    assert outcome(s3.get_object_attributes, **target, ObjectAttributes=["ETag"]) == "InvalidRequest"
    assert outcome(s3.copy_object, **copy, CopySource=target) == "InvalidRequest"
    s3.copy_object(**target, CopySource=target, **customer_key("a", "CopySource"), **customer_key("b"))
    assert read(s3, **target, **customer_key("b")) == b"secret"
    s3.copy_object(**copy, CopySource=target, **customer_key("b", "CopySource"))
    assert (read(s3, **copy), outcome(s3.get_object, **copy, **mine)) == (b"secret", "InvalidRequest")

    upload = {**target, "UploadId": s3.create_multipart_upload(**target, **mine)["UploadId"]}
    for wrong in {}, customer_key("b"):
        assert outcome(s3.upload_part, **upload, PartNumber=1, Body=b"part", **wrong) == "InvalidRequest"
    part = {"PartNumber": 1, "ETag": s3.upload_part(**upload, PartNumber=1, Body=b"part", **mine)["ETag"]}
    # Without checksums, the completion needs no key.
    s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [part]})
    assert read(s3, **target, **mine) == b"part"


def test_a_stack_sets_a_default_and_blocks_clients_keys(session, s3, new_key):
    key, bucket, stack = new_key(), name("b"), Stack(session)
    rule = {
        "ServerSideEncryptionByDefault": {"SSEAlgorithm": "aws:kms", "KMSMasterKeyID": key},
        "BucketKeyEnabled": True,
        "BlockedEncryptionTypes": {"EncryptionType": ["SSE-C"]},
    }

    def template(**more):
        return {"Resources": {"Bucket": resource("S3::Bucket", BucketName=bucket, **more)}}

    assert stack.create(template(BucketEncryption={"ServerSideEncryptionConfiguration": [rule]})) == "CREATE_COMPLETE"
    target = {"Bucket": bucket, "Key": "k"}
    put = s3.put_object(**target)
    assert (put["SSEKMSKeyId"], put["BucketKeyEnabled"]) == (key, True)
    assert outcome(s3.put_object, **target, **customer_key("a")) == "AccessDenied"
    assert stack.update(template()) == "UPDATE_COMPLETE"
    assert s3.put_object(**target)["ServerSideEncryption"] == "AES256"
    s3.put_object(**target, **customer_key("a"))
    s3.delete_object(**target)
    stack.delete()


@pytest.fixture
def region():
    region = OwnRegion()
    region.environment = {"BREAKWATER_TRAIL_FILES_EVERY_MS": "500"}
    region.up()
    yield region
    region.remove()


@pytest.mark.long
def test_a_trail_encrypts_its_files_or_reports_why_it_cannot(region):
    s3, kms, trails = (region.client(service) for service in ("s3", "kms", "cloudtrail"))
    key = kms.create_key()["KeyMetadata"]["Arn"]
    for bucket, default in ("managed", None), ("customer", key):
        s3.create_bucket(Bucket=bucket)
        set_default(s3, bucket, default)
        trail = trails.create_trail(Name=bucket, S3BucketName=bucket)["TrailARN"]
        trails.start_logging(Name=trail)
    wait_for("the error", lambda: trails.get_trail_status(Name=trail).get("LatestDeliveryError") == "AccessDenied")
    assert s3.list_objects_v2(Bucket="customer")["KeyCount"] == 0
    service = {"Principal": {"Service": "cloudtrail.amazonaws.com"}, "Condition": {"StringEquals": {"aws:SourceArn": trail}}}
    kms.put_key_policy(KeyId=key, Policy=key_policy(key.split(":")[4], allow("kms:GenerateDataKey", "*", **service)))
    for bucket in "managed", "customer":
        files = wait_for("a file", lambda bucket=bucket: s3.list_objects_v2(Bucket=bucket).get("Contents"))
        got = s3.get_object(Bucket=bucket, Key=files[0]["Key"])
        assert got["ServerSideEncryption"] == "aws:kms"
        assert json.loads(gzip.decompress(got["Body"].read()))["Records"]
    assert got["SSEKMSKeyId"] == key
    copied = region.process("trail-files", "copy", "customer/", str(region.directory / "copy"))
    assert copied.returncode != 0 and "read it through S3" in copied.stderr
