"""S3 on the wire: what boto3 ignores or never sends, and members that must not be ignored."""

import hashlib
from base64 import b64encode
from contextlib import closing
from datetime import UTC, datetime
from http.client import HTTPConnection
from urllib.parse import quote, urlencode, urlsplit
from xml.etree import ElementTree

import pytest
import requests
from botocore.auth import S3SigV4QueryAuth
from botocore.awsrequest import AWSRequest
from botocore.config import Config
from calls import outcome
from identities import ONCE, name, policy

NAMESPACE = "{http://s3.amazonaws.com/doc/2006-03-01/}"
LONG_AGO = datetime(2020, 1, 1, tzinfo=UTC)


@pytest.fixture(scope="module")
def s3(session):
    return session.client("s3", config=ONCE)


@pytest.fixture
def bucket(session, s3):
    """Has the object `k`."""
    created = name("b")
    s3.create_bucket(Bucket=created)
    s3.put_object(Bucket=created, Key="k", Body=b"12345")
    yield created
    session.resource("s3").Bucket(created).object_versions.delete()
    s3.delete_bucket(Bucket=created)


@pytest.fixture
def send(session, s3, bucket):
    """Sends a presigned request for a path in the bucket. `unsigned` headers are added after signing."""
    def request(method, path, query=None, headers=None, body=b"", unsigned=None):
        url = f"{s3.meta.endpoint_url}/{bucket}/{path}?{urlencode(query or {}, quote_via=quote)}"
        signed = AWSRequest(method, url, headers=headers)
        S3SigV4QueryAuth(session.get_credentials(), "s3", session.region_name).add_auth(signed)
        return requests.request(method, signed.url, headers=(headers or {}) | (unsigned or {}), data=body, timeout=60)

    return request


def read(s3, bucket, key="k"):
    return s3.get_object(Bucket=bucket, Key=key)["Body"].read()


def test_responses_have_s3s_root_elements_and_namespace(send):
    def root(*arguments, **options):
        response = send(*arguments, **options)
        assert response.ok, response.text
        return ElementTree.fromstring(response.content)

    for path, query, expected in [
        ("", {}, "ListBucketResult"),
        ("", {"list-type": 2}, "ListBucketResult"),
        ("", {"versions": ""}, "ListVersionsResult"),
        ("", {"uploads": ""}, "ListMultipartUploadsResult"),
        ("", {"location": ""}, "LocationConstraint"),
        ("", {"versioning": ""}, "VersioningConfiguration"),
        ("", {"encryption": ""}, "ServerSideEncryptionConfiguration"),
        ("k", {"acl": ""}, "AccessControlPolicy"),
        ("k", {"tagging": ""}, "Tagging"),
    ]:
        assert root("GET", path, query).tag == NAMESPACE + expected
    begun = root("POST", "u", {"uploads": ""})
    assert begun.tag == NAMESPACE + "InitiateMultipartUploadResult"
    upload = {"uploadId": begun.findtext(NAMESPACE + "UploadId")}
    etag = send("PUT", "u", upload | {"partNumber": 1}, body=b"x").headers["ETag"]
    assert root("GET", "u", upload).tag == NAMESPACE + "ListPartsResult"
    parts = f"<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>{etag}</ETag></Part></CompleteMultipartUpload>"
    assert root("POST", "u", upload, body=parts).tag == NAMESPACE + "CompleteMultipartUploadResult"
    deletion = "<Delete><Object><Key>u</Key></Object></Delete>"
    assert root("POST", "", {"delete": ""}, body=deletion).tag == NAMESPACE + "DeleteResult"


def test_enum_headers_are_accepted_in_lower_case(send):
    assert send("PUT", "sum", headers={"x-amz-sdk-checksum-algorithm": "sha256"}, body=b"x").status_code == 200
    response = send("GET", "sum", headers={"x-amz-checksum-mode": "enabled"})
    assert response.headers["x-amz-checksum-sha256"] == b64encode(hashlib.sha256(b"x").digest()).decode()


@pytest.mark.no_retry
def test_headers_in_a_presigned_query_count_as_headers(s3, bucket, send):
    assert send("PUT", "k", {"If-None-Match": "*"}, body=b"other").status_code == 412
    assert send("PUT", "k", {"If-Match": '"0"'}, body=b"other", unsigned={"If-Match": "*"}).status_code == 400
    assert read(s3, bucket) == b"12345"
    # With the checksum of an empty body, as the SDK for JavaScript presigns every upload.
    query = {"If-None-Match": "*", "X-Amz-Meta-Who": "ann b", "x-amz-tagging": "a=1&b=2", "x-amz-checksum-crc32": "AAAAAA=="}
    assert send("PUT", "new", query, body=b"new").status_code == 200
    got = s3.get_object(Bucket=bucket, Key="new")
    assert (got["Body"].read(), got["Metadata"], got["TagCount"]) == (b"new", {"who": "ann b"}, 2)
    assert "BadDigest" in send("PUT", "new", {"x-amz-checksum-crc32": "AAAAAQ=="}, body=b"damaged").text
    assert send("PUT", "new", {"x-amz-copy-source": f"{bucket}/k"}).status_code == 200
    assert read(s3, bucket, "new") == b"12345"


@pytest.mark.no_retry
def test_policies_see_the_headers_of_a_presigned_query(s3, bucket, send):
    s3.put_bucket_policy(Bucket=bucket, Policy=policy({
        "Effect": "Deny", "Principal": "*", "Action": "s3:PutObject", "Resource": f"arn:aws:s3:::{bucket}/*",
        "Condition": {"StringEquals": {"s3:x-amz-storage-class": "ONEZONE_IA"}}}))
    for storage_class, status in [("ONEZONE_IA", 403), ("onezone_ia", 403), ("STANDARD_IA", 200)]:
        assert send("PUT", "c", {"x-amz-storage-class": storage_class}).status_code == status


@pytest.mark.no_retry
def test_a_version_2_url_brings_only_the_headers_that_it_signs(session, s3, bucket):
    legacy = session.client("s3", config=Config(signature_version="s3"))
    url = legacy.generate_presigned_url("put_object", Params={"Bucket": bucket, "Key": "new", "Metadata": {"who": "ann"}})
    for added in ("x-amz-tagging=a%3D1", "X-Amz-Tagging=a%3D1"):
        assert requests.put(f"{url}&{added}", data=b"x", timeout=60).status_code == 403
    assert requests.put(url, data=b"x", timeout=60).status_code == 200
    assert s3.head_object(Bucket=bucket, Key="new")["Metadata"] == {"who": "ann"}


@pytest.mark.no_retry
def test_a_version_2_signature_covers_every_line_of_a_header(session, bucket):
    legacy = session.client("s3", config=Config(signature_version="s3"))
    signed = {"Bucket": bucket, "Key": "new", "ContentType": "image/png"}
    url = urlsplit(legacy.generate_presigned_url("put_object", Params=signed))
    for content_types, status in [(["image/png", "text/html"], 403), (["image/png"], 200)]:
        with closing(HTTPConnection(url.netloc, timeout=60)) as connection:
            connection.putrequest("PUT", f"{url.path}?{url.query}")
            connection.putheader("Content-Length", "1")
            for content_type in content_types:
                connection.putheader("Content-Type", content_type)
            connection.endheaders(b"x")
            assert connection.getresponse().status == status


@pytest.mark.parametrize("operation, members, code", [
    ("put_object", {"WriteOffsetBytes": 5}, "NotImplemented"),
    ("put_object", {"SSEKMSKeyId": "alias/a"}, "InvalidArgument"),
    ("put_object", {"ChecksumSHA512": "AAAA"}, "InvalidRequest"),
    ("put_object", {"ExpectedBucketOwner": "abcd"}, "InvalidBucketOwnerAWSAccountID"),
    ("delete_object", {"IfMatchSize": 4}, "NotImplemented"),
    ("delete_object", {"IfMatchLastModifiedTime": LONG_AGO}, "NotImplemented"),
    ("delete_object", {"IfMatch": '"0"', "VersionId": "null"}, "PreconditionFailed"),
    ("delete_object", {"BypassGovernanceRetention": True}, "InvalidArgument"),
    ("get_object", {"ResponseContentType": "a\r\nb"}, "InvalidArgument"),
    ("get_object_acl", {"VersionId": "0" * 32}, "NoSuchVersion"),
])
def test_a_member_that_guards_an_object_is_not_ignored(s3, bucket, operation, members, code):
    assert outcome(getattr(s3, operation), Bucket=bucket, Key="k", **members) == code
    assert read(s3, bucket) == b"12345"


def test_a_damaged_or_misdirected_request_changes_nothing(s3, bucket, send):
    refused = s3.delete_objects(Bucket=bucket, Delete={"Objects": [{"Key": "k", "Size": 4}]})
    assert [error["Code"] for error in refused.get("Errors", [])] == ["NotImplemented"]
    deletion = "<Delete><Object><Key>k</Key></Object></Delete>"
    for checksum in ({"Content-MD5": "A" * 22 + "=="}, {"x-amz-checksum-crc32": "AAAAAQ=="}):
        assert "BadDigest" in send("POST", "", {"delete": ""}, checksum, deletion).text
    assert send("DELETE", "k", {"acl": ""}).status_code == 405
    assert send("PUT", "k", {"partNumber": 1}, body=b"a part").status_code == 405
    assert read(s3, bucket) == b"12345"


def test_members_that_guard_an_upload_are_not_ignored(s3, bucket):
    upload = {"Bucket": bucket, "Key": "u", "UploadId": s3.create_multipart_upload(Bucket=bucket, Key="u")["UploadId"]}
    copy = {**upload, "PartNumber": 1, "CopySource": f"{bucket}/k"}
    for wrong in ("bytes=0-21", "bytes=0-5", "bytes=5-5", "bytes=1-", "bytes=-2", "bytes=3-1", "0-2"):
        assert outcome(s3.upload_part_copy, **copy, CopySourceRange=wrong) == "InvalidArgument", wrong
    assert outcome(s3.upload_part_copy, **copy, SSECustomerAlgorithm="AES256", SSECustomerKey="k" * 32) == "InvalidArgument"
    etag = s3.upload_part_copy(**copy, CopySourceRange="bytes=1-4")["CopyPartResult"]["ETag"]
    assert outcome(s3.abort_multipart_upload, **upload, IfMatchInitiatedTime=LONG_AGO) == "NotImplemented"
    complete = {**upload, "MultipartUpload": {"Parts": [{"PartNumber": 1, "ETag": etag}]}}
    assert outcome(s3.complete_multipart_upload, **complete, MpuObjectSize=5) == "InvalidRequest"
    assert outcome(s3.complete_multipart_upload, **complete, ChecksumType="COMPOSITE") == "InvalidRequest"
    s3.complete_multipart_upload(**complete, MpuObjectSize=4)
    assert read(s3, bucket, "u") == b"2345"


def test_settings_of_a_bucket_that_we_lack_are_refused(s3, bucket):
    assert outcome(s3.create_bucket, Bucket=name("b"), BucketNamespace="account-regional") == "NotImplemented"
    rules = {"Rules": [{"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "AES256", "KMSMasterKeyID": "alias/a"}}]}
    assert outcome(s3.put_bucket_encryption, Bucket=bucket, ServerSideEncryptionConfiguration=rules) == "InvalidArgument"


def test_a_304_has_the_headers_that_caches_need(s3, bucket, send):
    s3.put_object(Bucket=bucket, Key="k", Body=b"x", CacheControl="max-age=5")
    fresh = send("GET", "k").headers
    for method in ("GET", "HEAD"):
        response = send(method, "k", headers={"If-None-Match": fresh["ETag"]})
        assert (response.status_code, response.content) == (304, b"")
        assert all(response.headers.get(header) == fresh[header] for header in ("ETag", "Last-Modified", "Cache-Control"))


def test_reading_a_deleted_key_names_its_delete_marker(s3, bucket, send):
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    marker = s3.delete_object(Bucket=bucket, Key="k")["VersionId"]
    for method in ("GET", "HEAD"):
        for query, status in [({}, 404), ({"versionId": marker}, 405)]:
            response = send(method, "k", query)
            found = (response.status_code, response.headers.get("x-amz-delete-marker"), response.headers.get("x-amz-version-id"))
            assert found == (status, "true", marker)
    assert "x-amz-delete-marker" not in send("GET", "never").headers
    source = {"Bucket": bucket, "Key": "k", "VersionId": marker}
    assert outcome(s3.copy_object, Bucket=bucket, Key="to", CopySource=source) == "InvalidRequest"
