"""S3: uploads by POST, with forms that boto3 signs."""

import base64
import hashlib
import os
import socket
from contextlib import ExitStack
from urllib.parse import parse_qs, urlsplit

import pytest
import requests
from botocore.config import Config
from browsers import code_of, make_public, send
from buckets import statement, temporary_bucket
from calls import outcome
from identities import ONCE, allow, policy
from sessions import new_session

VERSIONS = ["s3v4", "s3"]
DENIED = (403, "AccessDenied")


@pytest.fixture(scope="module")
def s3(session):
    return session.client("s3", config=ONCE.merge(Config(signature_version="s3v4")))


@pytest.fixture
def bucket(s3):
    with temporary_bucket(s3) as bucket:
        yield bucket


def sign(s3, bucket, key="k", fields=None, conditions=(), **more):
    """Each field gets a condition that fixes its value."""
    fields = fields or {}
    return s3.generate_presigned_post(bucket, key, dict(fields), [*({k: v} for k, v in fields.items()), *conditions], **more)


def post(form, contents=b"contents", filename="a.txt", changed=None):
    fields = {name: value for name, value in (form["fields"] | (changed or {})).items() if value is not None}
    return requests.post(form["url"], data=fields, files={"file": (filename, contents)}, allow_redirects=False, timeout=120)


def keys(s3, bucket):
    return [one["Key"] for one in s3.list_objects_v2(Bucket=bucket).get("Contents", [])]


@pytest.mark.parametrize("version", VERSIONS)
@pytest.mark.parametrize("is_temporary", [False, True])
def test_a_signed_form_stores_its_file_and_a_changed_one_nothing(session, sts, s3, bucket, version, is_temporary):
    if is_temporary:
        key = sts.get_session_token()["Credentials"]
        session = new_session(key["AccessKeyId"], key["SecretAccessKey"], key["SessionToken"])
    signer = session.client("s3", endpoint_url=s3.meta.endpoint_url, config=Config(signature_version=version))
    form, contents = sign(signer, bucket, "up/${filename}"), os.urandom(3 << 20) + b"\r\n--"
    other = sign(signer, bucket, "other")["fields"]["policy"]
    assert code_of(post(form, changed={"policy": other, "key": "other"})) == (403, "SignatureDoesNotMatch")
    assert code_of(post(form, changed={"signature": None, "x-amz-signature": None})) == (400, "InvalidArgument")
    response = post(form, contents, "C:\\photos\\ü &?#%.bin")
    assert (response.status_code, response.headers["ETag"]) == (204, f'"{hashlib.md5(contents).hexdigest()}"')
    assert response.headers["Location"] == f"{s3.meta.endpoint_url}/{bucket}/up/%C3%BC%20%26%3F%23%25.bin"
    assert keys(s3, bucket) == ["up/ü &?#%.bin"]
    assert s3.get_object(Bucket=bucket, Key="up/ü &?#%.bin")["Body"].read() == contents


@pytest.mark.no_retry
def test_a_form_that_breaks_its_policy_is_denied(s3, bucket):
    conditions = [["starts-with", "$Content-Type", "image/"], ["content-length-range", 2, 100_000]]
    form = sign(s3, bucket, "up/${filename}", {"x-amz-meta-user": "ann"}, conditions)
    form["fields"]["Content-Type"] = "image/png"
    for changed in [{"key": "down/a"}, {"x-amz-meta-user": "bob"}, {"x-amz-meta-user": None}, {"acl": "private"},
                    {"Content-Type": "text/html"}, {"Content-Type": "image/png,text/html"}]:
        assert code_of(post(form, changed=changed)) == DENIED, changed
    assert code_of(post(form, b"1")) == (400, "EntityTooSmall")
    for size in 100_001, 20 << 20:
        assert code_of(post(form, bytes(size))) == (400, "EntityTooLarge")
    with temporary_bucket(s3) as other:
        assert code_of(post(form | {"url": form["url"].replace(bucket, other)}, changed={"bucket": bucket})) == DENIED
    assert "Policy expired" in post(sign(s3, bucket, ExpiresIn=-1)).text
    assert keys(s3, bucket) == []
    assert post(form, bytes(100_000), changed={"x-ignore-note": "a"}).status_code == 204


def test_malformed_and_cut_forms_store_nothing(s3, bucket):
    form = sign(s3, bucket)
    whole = requests.Request("POST", form["url"], data=form["fields"], files={"file": b"x" * 1000}).prepare()
    headers = {"Content-Type": whole.headers["Content-Type"]}
    assert code_of(send(s3, "POST", f"/{bucket}", headers=headers, data=whole.body[:-500])) == (400, "MalformedPOSTRequest")
    assert code_of(send(s3, "POST", f"/{bucket}", data=form["fields"])) == (412, "PreconditionFailed")
    assert code_of(send(s3, "POST", f"/{bucket}", files=form["fields"])) == (400, "InvalidArgument")
    assert code_of(post(form, changed={"key": None})) == (400, "InvalidArgument")
    assert code_of(post(form, changed={"x-ignore-a": "a" * 21_000})) == (400, "MaxPostPreDataLengthExceededError")
    assert code_of(post(sign(s3, bucket, fields={"x-amz-meta-a": "b\r\nc: d"}))) == (400, "InvalidArgument")
    assert keys(s3, bucket) == []


def test_stalled_forms_hold_up_neither_large_uploads_nor_small_forms(s3, bucket):
    form = sign(s3, bucket, "stalled")
    whole = requests.Request("POST", form["url"], data=form["fields"], files={"file": bytes(2 << 20)}).prepare()
    url = urlsplit(whole.url)
    headers = "".join(f"{name}: {value}\r\n" for name, value in {"Host": url.netloc, **whole.headers}.items())
    with ExitStack() as stalled:
        # Each of the three control nodes has 20 buffers for large uploads.
        for _ in range(75):
            connection = stalled.enter_context(socket.create_connection((url.hostname, url.port), timeout=120))
            connection.sendall(f"POST {url.path} HTTP/1.1\r\n{headers}\r\n".encode() + whole.body[:80_000])
        for _ in range(3):
            assert post(sign(s3, bucket, "small")).status_code == 204
            s3.put_object(Bucket=bucket, Key="large", Body=bytes(5 << 20))
    assert keys(s3, bucket) == ["large", "small"]


@pytest.mark.parametrize("size", [0, (64 << 10) - 1, 64 << 10, 4 << 20])
def test_files_at_the_ends_of_buffers(s3, bucket, size):
    contents = os.urandom(size)
    assert post(sign(s3, bucket), contents).status_code == 204
    assert s3.get_object(Bucket=bucket, Key="k")["Body"].read() == contents


def test_fields_become_the_objects_attributes(s3, bucket, new_key):
    digest = base64.b64encode(hashlib.sha256(b"contents").digest()).decode()
    form = sign(s3, bucket, fields={
        "Content-Type": "text/plain", "Cache-Control": "max-age=5", "x-amz-meta-name": "a.txt", "acl": "private",
        "tagging": "<Tagging><TagSet><Tag><Key>a b</Key><Value>c=d+</Value></Tag></TagSet></Tagging>",
        "x-amz-storage-class": "STANDARD_IA", "x-amz-website-redirect-location": "/other",
        "x-amz-server-side-encryption": "aws:kms", "x-amz-server-side-encryption-aws-kms-key-id": (key := new_key()),
        "x-amz-checksum-algorithm": "SHA256", "x-amz-checksum-sha256": digest})
    assert code_of(post(form, b"damaged")) == (400, "BadDigest")
    assert post(form, changed={"x-amz-meta-name": "${filename}"}).status_code == 204
    expected = {"ContentType": "text/plain", "CacheControl": "max-age=5", "Metadata": {"name": "a.txt"}, "SSEKMSKeyId": key,
                "StorageClass": "STANDARD_IA", "WebsiteRedirectLocation": "/other", "ChecksumSHA256": digest}
    assert s3.head_object(Bucket=bucket, Key="k", ChecksumMode="ENABLED").items() >= expected.items()
    assert s3.get_object_tagging(Bucket=bucket, Key="k")["TagSet"] == [{"Key": "a b", "Value": "c=d+"}]


def test_the_form_chooses_its_response(s3, bucket):
    def respond(**fields):
        return post(sign(s3, bucket, "<a> b", fields), b"")
    assert [respond(success_action_status=status).status_code for status in ("200", "404")] == [200, 204]
    created = respond(success_action_status="201")
    assert created.status_code == 201 and f"<Bucket>{bucket}</Bucket><Key>&lt;a&gt; b</Key>" in created.text
    redirect = respond(success_action_redirect="http://shop.test/done?id=1", success_action_status="201")
    target = urlsplit(redirect.headers["Location"])
    assert (redirect.status_code, target.netloc, target.path) == (303, "shop.test", "/done")
    assert parse_qs(target.query) == {"id": ["1"], "bucket": [bucket], "key": ["<a> b"], "etag": [created.headers["ETag"]]}
    assert respond(success_action_redirect="javascript:alert(1)").status_code == 204


@pytest.mark.no_retry
def test_a_form_has_only_the_permissions_of_its_signer(s3, bucket, new_user):
    signer = new_user(allow("s3:PutObject", f"arn:aws:s3:::{bucket}/own/*")).client("s3")
    assert post(sign(signer, bucket, "own/a")).status_code == 204
    assert code_of(post(sign(signer, bucket, "other"))) == DENIED
    no_forms = statement("Deny", bucket, "s3:PutObject", Condition={"StringEquals": {"s3:authType": "POST"}})
    s3.put_bucket_policy(Bucket=bucket, Policy=policy(no_forms))
    assert code_of(post(sign(signer, bucket, "own/b"))) == DENIED
    assert outcome(signer.put_object, Bucket=bucket, Key="own/b") == "OK"


@pytest.mark.no_retry
def test_an_unsigned_form_is_denied_unless_everyone_may_write(s3, bucket):
    def post_unsigned():
        return send(s3, "POST", "/", bucket, data={"key": "${filename}"}, files={"file": ("a.txt", b"a")})
    assert code_of(post_unsigned()) == DENIED
    make_public(s3, bucket)
    assert code_of(post_unsigned()) == DENIED
    make_public(s3, bucket, statement("Allow", bucket, "s3:PutObject"))
    assert post_unsigned().status_code == 204
    assert s3.get_object(Bucket=bucket, Key="a.txt")["Body"].read() == b"a"
