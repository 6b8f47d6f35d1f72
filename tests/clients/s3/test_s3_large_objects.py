"""Objects that are streamed in one request: uploads, downloads, copies, checksums and refusals."""

import hashlib
import zlib
from base64 import b64decode, b64encode
from concurrent.futures import ThreadPoolExecutor

import pytest
from botocore.config import Config
from buckets import temporary_bucket
from calls import outcome
from identities import ONCE
from large_objects import MIB, digest, generated, outcome_of, start_put

BLOB = 4 * MIB
DATA = generated(2 * BLOB + 12_345)
CUSTOMER_KEY = {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": "k" * 32}
# Of b"123456789", computed with the AWS Common Runtime and hashlib.
CHECKSUMS = {
    "CRC32": "y/Q5Jg==",
    "CRC32C": "4waSgw==",
    "CRC64NVME": "rosUhgp5mIg=",
    "MD5": "JfnnlDI7RTiF9RgfG2JNCw==",
    "SHA1": "98O8HYCOBHMq32eZZczDTKeuNEE=",
    "SHA256": "FeKw08M4keuw8e9gnsQZQgwg4yDOlMZfvIwzEkSOsiU=",
    "SHA512": "2eZ2LdHI6vbWGzxhkvxAjU1tXxF20MKRabwk5xw/J0rSf81YEbMT1oH35V7ALXPUmclUVba1u1A6z1dPuo/+hQ==",
    "XXHASH128": "MxGUd+3l3NXpcWQnaB1YYA==",
    "XXHASH3": "ctyxi2ehff8=",
    "XXHASH64": "jLhB20DmroM=",
}


@pytest.fixture(scope="module")
def s3(session):
    # Without checksums of its own, boto3 sends those that a test gives it.
    return session.client("s3", config=ONCE.merge(Config(request_checksum_calculation="when_required", read_timeout=120)))


@pytest.fixture(scope="module")
def tls_s3(session, s3):
    """SSE-C requires TLS."""
    endpoint, authority = s3.meta.endpoint_url.replace("http:", "https:"), session._session.get_scoped_config()["ca_bundle"]
    return session.client("s3", endpoint_url=endpoint, verify=authority, config=ONCE)


@pytest.fixture
def bucket(s3):
    with temporary_bucket(s3) as created:
        yield created


def read(s3, bucket, key="k", **members):
    return s3.get_object(Bucket=bucket, Key=key, **members)["Body"].read()


def keys(s3, bucket):
    return [one["Key"] for one in s3.list_objects_v2(Bucket=bucket).get("Contents", [])]


@pytest.mark.slow
def test_one_request_uploads_and_copies_more_than_64_mib(s3, bucket):
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    contents = generated(70 * MIB)
    written = s3.put_object(Bucket=bucket, Key="k", Body=contents)
    assert written["ETag"] == f'"{hashlib.md5(contents).hexdigest()}"'
    copied = s3.copy_object(Bucket=bucket, Key="copy", CopySource=f"{bucket}/k")
    assert copied["CopyObjectResult"]["ETag"] == written["ETag"]
    assert read(s3, bucket, "copy", VersionId=copied["VersionId"]) == contents
    assert s3.head_object(Bucket=bucket, Key="k", PartNumber=1)["ContentLength"] == len(contents)


@pytest.mark.parametrize("size", [BLOB, BLOB + 1, 2 * BLOB])
def test_sizes_at_the_ends_of_blobs(s3, bucket, size):
    s3.put_object(Bucket=bucket, Key="k", Body=DATA[:size])
    assert read(s3, bucket) == DATA[:size]


@pytest.mark.parametrize("encryption", [{}, {"ServerSideEncryption": "aws:kms"}, CUSTOMER_KEY], ids=["s3", "kms", "customer"])
def test_ranges_parts_and_copies_of_streamed_objects(s3, tls_s3, bucket, encryption):
    key = encryption if encryption is CUSTOMER_KEY else {}
    source = {"CopySource": f"{bucket}/k", **{f"CopySource{name}": value for name, value in key.items()}}
    # Over TLS boto3 sends chunks, and the checksum as a trailer.
    written = tls_s3.put_object(Bucket=bucket, Key="k", Body=DATA, **encryption)
    assert written["ChecksumCRC32"] == b64encode(zlib.crc32(DATA).to_bytes(4, "big")).decode()
    for first, last in [(0, 0), (BLOB - 1, BLOB), (BLOB - 70, BLOB - 10), (MIB + 1, 2 * BLOB + 5), (2 * BLOB, len(DATA) - 1)]:
        assert read(tls_s3, bucket, Range=f"bytes={first}-{last}", **key) == DATA[first:last + 1]
    tls_s3.copy_object(Bucket=bucket, Key="copy", **source)
    assert read(s3, bucket, "copy") == DATA

    target = {"Bucket": bucket, "Key": "parts", **key}
    target["UploadId"] = tls_s3.create_multipart_upload(**target | encryption)["UploadId"]
    first = tls_s3.upload_part_copy(**target, **source, PartNumber=1, CopySourceRange=f"bytes=7-{6 * MIB}")["CopyPartResult"]
    second = tls_s3.upload_part(**target, PartNumber=2, Body=DATA)
    parts = [{"PartNumber": number, "ETag": part["ETag"]} for number, part in enumerate([first, second], 1)]
    tls_s3.complete_multipart_upload(**target, MultipartUpload={"Parts": parts})
    assert read(tls_s3, bucket, "parts", **key) == DATA[7:6 * MIB + 1] + DATA
    assert read(tls_s3, bucket, "parts", PartNumber=2, **key) == DATA


@pytest.mark.no_retry
def test_contents_that_fail_a_check_at_their_end_are_not_stored(session, s3, bucket):
    def put(body, headers):
        connection = start_put(session, s3, f"{bucket}/k", len(body), headers)
        connection.sendall(body)
        return outcome_of(connection)

    def chunked(trailer, length=None):
        headers = {"X-Amz-Content-SHA256": "STREAMING-UNSIGNED-PAYLOAD-TRAILER", "X-Amz-Trailer": "x-amz-checksum-crc32",
                   "X-Amz-Decoded-Content-Length": str(length or len(DATA)), "Content-Encoding": "aws-chunked"}
        return put(b"%x\r\n%s\r\n0\r\n%s\r\n" % (len(DATA), DATA, trailer), headers)

    correct = b"x-amz-checksum-crc32:%s\r\n" % b64encode(zlib.crc32(DATA).to_bytes(4, "big"))
    assert put(DATA, {"X-Amz-Content-SHA256": hashlib.sha256(DATA[:-1]).hexdigest()}) == "XAmzContentSHA256Mismatch"
    assert put(DATA, {"Content-MD5": b64encode(bytes(16)).decode()}) == "BadDigest"
    assert chunked(b"x-amz-checksum-crc32:AAAAAA==\r\n") == "BadDigest"
    assert chunked(b"") == "MalformedTrailerError"
    assert chunked(correct, len(DATA) + 1) == "IncompleteBody"
    assert keys(s3, bucket) == []
    assert chunked(correct) == "ok"


def test_a_refusal_comes_before_the_body_and_reaches_a_client_that_is_sending(session, s3, bucket):
    expect = {"Expect": "100-continue"}
    for suffix, length, code in [("-none", 9, b"404"), ("", (5 << 30) + 1, b"400"), ("", 5 << 30, b"100")]:
        with start_put(session, s3, f"{bucket}{suffix}/k", length, expect) as connection:
            assert connection.recv(12)[9:] == code
    assert outcome_of(start_put(session, s3, f"{bucket}/k", (5 << 30) + 1)) == "EntityTooLarge"
    connection = start_put(session, s3, f"{bucket}-none/k", 10 * len(DATA))
    for _ in range(10):
        connection.sendall(DATA)
    assert outcome_of(connection) == "NoSuchBucket"


@pytest.mark.no_retry
def test_a_download_is_not_mixed_with_what_replaces_its_object(s3, bucket):
    contents = generated(40 * MIB)
    s3.put_object(Bucket=bucket, Key="k", Body=contents)
    download = s3.get_object(Bucket=bucket, Key="k")["Body"]
    start = download.read(10)
    s3.put_object(Bucket=bucket, Key="k", Body=bytes(len(DATA)))
    assert start + download.read() == contents


def test_concurrent_uploads_all_arrive(s3, bucket):
    def round_trip(number):
        s3.put_object(Bucket=bucket, Key=str(number), Body=DATA[number:5 * MIB])
        return digest(s3.get_object(Bucket=bucket, Key=str(number))["Body"]) == hashlib.sha256(DATA[number:5 * MIB]).hexdigest()

    with ThreadPoolExecutor(10) as pool:
        assert all(pool.map(round_trip, range(10)))


@pytest.mark.parametrize("algorithm", CHECKSUMS)
def test_every_checksum_algorithm(s3, bucket, algorithm):
    member, target = f"Checksum{algorithm}", {"Bucket": bucket, "Key": "k"}
    checksum = {member: CHECKSUMS[algorithm]}
    assert outcome(s3.put_object, **target, Body=b"12345678", **checksum) == "BadDigest"
    assert s3.put_object(**target, Body=b"123456789", **checksum)[member] == checksum[member]
    assert s3.head_object(**target, ChecksumMode="ENABLED")[member] == checksum[member]
    s3.put_object(Bucket=bucket, Key="plain", Body=b"123456789")
    copied = s3.copy_object(**target, CopySource=f"{bucket}/plain", ChecksumAlgorithm=algorithm)
    assert copied["CopyObjectResult"][member] == checksum[member]

    target["UploadId"] = s3.create_multipart_upload(**target, ChecksumAlgorithm=algorithm)["UploadId"]
    part = s3.upload_part(**target, PartNumber=1, Body=b"123456789", **checksum)
    parts = [{"PartNumber": 1, "ETag": part["ETag"], **checksum}]
    completed = s3.complete_multipart_upload(**target, MultipartUpload={"Parts": parts})
    if algorithm == "CRC64NVME":
        assert completed[member] == checksum[member]
    else:
        # A composite checksum is that of the parts' checksums.
        value, count = completed[member].split("-")
        assert outcome(s3.put_object, Bucket=bucket, Key="parts", Body=b64decode(checksum[member]), **{member: value}) == "OK"
        assert count == "1"
