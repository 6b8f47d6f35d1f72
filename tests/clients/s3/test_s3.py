"""S3: buckets and objects, as boto3, the aws CLI and presigned addresses use them."""

import hashlib
import os
import subprocess
import sys
import time
import urllib.error
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime
from itertools import chain
from pathlib import Path

import pytest
from boto3.s3.transfer import TransferConfig
from botocore.config import Config
from calls import error_of, outcome, until
from identities import NOBODY, ONCE, Person, allow, name, policy, settles

AWS = Path(sys.executable).with_name("aws")
MIB = 1 << 20


@pytest.fixture(scope="module")
def s3(session):
    return session.client("s3", config=ONCE)


def empty(s3, bucket):
    for page in s3.get_paginator("list_object_versions").paginate(Bucket=bucket):
        for one in page.get("Versions", []) + page.get("DeleteMarkers", []):
            s3.delete_object(Bucket=bucket, Key=one["Key"], VersionId=one["VersionId"])


@pytest.fixture
def bucket(s3):
    made = name("b")
    s3.create_bucket(Bucket=made)
    yield made
    empty(s3, made)
    s3.delete_bucket(Bucket=made)


def keys(answer):
    return [one["Key"] for one in answer.get("Contents", [])]


@pytest.mark.smoke("s3")
def test_objects_come_back_as_they_were_put(s3, bucket):
    body = os.urandom(3 * MIB + 7)
    put = s3.put_object(
        Bucket=bucket, Key="a/b c+ü.bin", Body=body, ContentType="image/png", CacheControl="max-age=5", Metadata={"Who": "ann"},
        Tagging="team=shop&of=a%20b")
    assert put["ETag"] == f'"{hashlib.md5(body).hexdigest()}"' and put["ServerSideEncryption"] == "AES256"
    got = s3.get_object(Bucket=bucket, Key="a/b c+ü.bin")
    assert got["Body"].read() == body and got["ContentLength"] == len(body) and got["TagCount"] == 2
    assert (got["ContentType"], got["CacheControl"], got["Metadata"]) == ("image/png", "max-age=5", {"who": "ann"})
    head = s3.head_object(Bucket=bucket, Key="a/b c+ü.bin")
    assert (head["ContentLength"], head["ETag"]) == (len(body), put["ETag"])
    tags = s3.get_object_tagging(Bucket=bucket, Key="a/b c+ü.bin")["TagSet"]
    assert {tag["Key"]: tag["Value"] for tag in tags} == {"team": "shop", "of": "a b"}
    s3.put_object(Bucket=bucket, Key="empty", Body=b"")
    assert s3.get_object(Bucket=bucket, Key="empty")["Body"].read() == b""


@pytest.mark.smoke
def test_parts_of_an_object_are_read(s3, bucket):
    body = bytes(range(256)) * 8_192
    s3.put_object(Bucket=bucket, Key="k", Body=body)
    for header, part in [("bytes=0-9", body[:10]), ("bytes=1048570-1048590", body[1_048_570:1_048_591]), ("bytes=-5", body[-5:])]:
        got = s3.get_object(Bucket=bucket, Key="k", Range=header)
        assert got["Body"].read() == part and got["ResponseMetadata"]["HTTPStatusCode"] == 206
        assert got["ContentRange"].endswith(f"/{len(body)}")
    with pytest.raises(s3.exceptions.ClientError) as refused:
        s3.get_object(Bucket=bucket, Key="k", Range="bytes=9999999-")
    assert error_of(refused) == ("InvalidRange", "The requested range is not satisfiable")


@pytest.mark.smoke
def test_what_is_missing_or_wrong_has_awss_errors(s3, bucket):
    assert outcome(s3.get_object, Bucket=bucket, Key="none") == "NoSuchKey"
    assert outcome(s3.head_object, Bucket=bucket, Key="none") == "404"
    assert outcome(s3.get_object, Bucket=name("none"), Key="k") == "NoSuchBucket"
    assert outcome(s3.head_bucket, Bucket=name("none")) == "404"
    assert outcome(s3.create_bucket, Bucket="a..b") == "InvalidBucketName"
    assert outcome(s3.put_object, Bucket=bucket, Key="k", Body=b"x", ContentMD5="AAAAAAAAAAAAAAAAAAAAAA==") == "BadDigest"
    assert outcome(s3.put_object, Bucket=bucket, Key="k", Body=b"x", ChecksumSHA256="A" * 43 + "=") == "BadDigest"
    assert outcome(s3.put_object, Bucket=bucket, Key="k" * 1_025, Body=b"x") == "KeyTooLongError"
    assert outcome(s3.get_bucket_policy, Bucket=bucket) == "NoSuchBucketPolicy"
    assert outcome(s3.get_bucket_tagging, Bucket=bucket) == "NoSuchTagSet"
    assert outcome(s3.list_bucket_inventory_configurations, Bucket=bucket) == "NotImplemented"
    assert "Contents" not in s3.list_objects_v2(Bucket=bucket)


@pytest.mark.smoke
def test_lists_come_in_pages_and_folders(s3, bucket):
    names = ["a", "a/1", "a/2", "b", "b/x/1", "b/x/2", "c d+é", "z"]
    for key in reversed(names):
        s3.put_object(Bucket=bucket, Key=key, Body=key.encode())
    pages = list(s3.get_paginator("list_objects_v2").paginate(Bucket=bucket, PaginationConfig={"PageSize": 3}))
    assert [len(page["Contents"]) for page in pages] == [3, 3, 2]
    assert list(chain.from_iterable(keys(page) for page in pages)) == names
    top = s3.list_objects_v2(Bucket=bucket, Delimiter="/")
    assert keys(top) == ["a", "b", "c d+é", "z"] and [p["Prefix"] for p in top["CommonPrefixes"]] == ["a/", "b/"]
    paged = list(s3.get_paginator("list_objects").paginate(Bucket=bucket, Delimiter="/", PaginationConfig={"PageSize": 1}))
    names_of = [keys(page) + [p["Prefix"] for p in page.get("CommonPrefixes", [])] for page in paged]
    assert list(chain.from_iterable(names_of)) == ["a", "a/", "b", "b/", "c d+é", "z"]
    assert keys(s3.list_objects_v2(Bucket=bucket, Prefix="b/x/", StartAfter="b/x/1")) == ["b/x/2"]
    deleted = s3.delete_objects(Bucket=bucket, Delete={"Objects": [{"Key": key} for key in [*names, "none"]]})
    assert len(deleted["Deleted"]) == 9 and s3.list_objects_v2(Bucket=bucket)["KeyCount"] == 0


@pytest.mark.smoke
def test_versions_are_kept_and_come_back(s3, bucket):
    s3.put_object(Bucket=bucket, Key="k", Body=b"before")
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    first, second = (s3.put_object(Bucket=bucket, Key="k", Body=body)["VersionId"] for body in (b"first", b"second"))
    marker = s3.delete_object(Bucket=bucket, Key="k")
    assert marker["DeleteMarker"] and outcome(s3.get_object, Bucket=bucket, Key="k") == "NoSuchKey"
    assert keys(s3.list_objects_v2(Bucket=bucket)) == []

    def read(**more):
        return s3.get_object(Bucket=bucket, Key="k", **more)["Body"].read()

    assert [read(VersionId=v) for v in (first, second, "null")] == [b"first", b"second", b"before"]
    assert outcome(s3.get_object, Bucket=bucket, Key="k", VersionId=marker["VersionId"]) == "MethodNotAllowed"
    listed = s3.list_object_versions(Bucket=bucket)
    assert [v["VersionId"] for v in listed["Versions"]] == [second, first, "null"]
    assert [(m["VersionId"], m["IsLatest"]) for m in listed["DeleteMarkers"]] == [(marker["VersionId"], True)]
    pages = s3.get_paginator("list_object_versions").paginate(Bucket=bucket, PaginationConfig={"PageSize": 1})
    assert [v["VersionId"] for page in pages for v in page.get("Versions", [])] == [second, first, "null"]
    # Without its marker the object is there again, and without its newest version the one before.
    s3.delete_object(Bucket=bucket, Key="k", VersionId=marker["VersionId"])
    assert read() == b"second"
    s3.delete_object(Bucket=bucket, Key="k", VersionId=second)
    assert read() == b"first"
    assert outcome(s3.delete_bucket, Bucket=bucket) == "BucketNotEmpty"
    # As boto3's resources empty a bucket: each page is deleted before the next one is asked for.
    for number in range(5):
        s3.put_object(Bucket=bucket, Key="many", Body=b"%d" % number)
    for page in s3.get_paginator("list_object_versions").paginate(Bucket=bucket, Prefix="many", PaginationConfig={"PageSize": 2}):
        gone = [{"Key": "many", "VersionId": one["VersionId"]} for one in page["Versions"]]
        assert "Errors" not in s3.delete_objects(Bucket=bucket, Delete={"Objects": gone})
    assert "Versions" not in s3.list_object_versions(Bucket=bucket, Prefix="many")
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Suspended"})
    assert "VersionId" not in s3.put_object(Bucket=bucket, Key="k", Body=b"null again")
    assert s3.copy_object(Bucket=bucket, Key="copy", CopySource=f"{bucket}/k")["VersionId"] == "null"
    assert (read(VersionId="null"), read(VersionId=first)) == (b"null again", b"first")


def test_objects_end_as_the_buckets_rules_say(s3, bucket):
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    for key in ("old/a", "old/a", "kept/b"):
        s3.put_object(Bucket=bucket, Key=key, Body=b"x")
    assert outcome(s3.get_bucket_lifecycle_configuration, Bucket=bucket) == "NoSuchLifecycleConfiguration"
    long_ago = datetime(2020, 1, 1, tzinfo=UTC)
    rules = [{"ID": "old", "Status": "Enabled", "Filter": {"Prefix": "old/"}, "Expiration": {"Date": long_ago}},
             {"ID": "kept", "Status": "Enabled", "Filter": {"And": {"Prefix": "kept/", "ObjectSizeGreaterThan": 0}},
              "Expiration": {"Days": 30},
              "Transitions": [{"Date": long_ago, "StorageClass": "STANDARD_IA"}]}]
    s3.put_bucket_lifecycle_configuration(Bucket=bucket, LifecycleConfiguration={"Rules": rules})
    assert s3.get_bucket_lifecycle_configuration(Bucket=bucket)["Rules"] == rules
    assert 'rule-id="kept"' in s3.head_object(Bucket=bucket, Key="kept/b")["Expiration"]
    until(lambda: keys(s3.list_objects_v2(Bucket=bucket)), lambda left: left == ["kept/b"])
    until(lambda: s3.head_object(Bucket=bucket, Key="kept/b"), lambda told: told.get("StorageClass") == "STANDARD_IA")
    # Earlier versions have rules of their own.
    told = s3.list_object_versions(Bucket=bucket, Prefix="old/")
    assert len(told["Versions"]) == 2 and told["DeleteMarkers"][0]["IsLatest"]
    wrong = [{**rules[0], "Expiration": {"Days": 0}}]
    refused = outcome(s3.put_bucket_lifecycle_configuration, Bucket=bucket, LifecycleConfiguration={"Rules": wrong})
    assert refused == "InvalidArgument"
    s3.delete_bucket_lifecycle(Bucket=bucket)
    assert outcome(s3.get_bucket_lifecycle_configuration, Bucket=bucket) == "NoSuchLifecycleConfiguration"


@pytest.mark.smoke
def test_large_objects_travel_in_parts(s3, bucket, tmp_path):
    source, target = tmp_path / "source", tmp_path / "target"
    source.write_bytes(os.urandom(21 * MIB + 3))
    transfer = TransferConfig(multipart_threshold=8 * MIB, multipart_chunksize=8 * MIB)
    s3.upload_file(str(source), bucket, "large", Config=transfer)
    s3.download_file(bucket, "large", str(target), Config=transfer)
    assert target.read_bytes() == source.read_bytes()
    head = s3.head_object(Bucket=bucket, Key="large", PartNumber=2)
    assert (head["PartsCount"], head["ContentLength"]) == (3, 8 * MIB) and head["ETag"].endswith('-3"')
    whole = s3.get_object(Bucket=bucket, Key="large")["Body"]
    assert hashlib.sha256(whole.read()).digest() == hashlib.sha256(source.read_bytes()).digest()
    s3.copy({"Bucket": bucket, "Key": "large"}, bucket, "copied", Config=transfer)
    assert s3.get_object(Bucket=bucket, Key="copied")["Body"].read() == source.read_bytes()


def test_uploads_are_listed_and_given_up(s3, bucket):
    upload = {"Bucket": bucket, "Key": "u", "UploadId": s3.create_multipart_upload(Bucket=bucket, Key="u")["UploadId"]}
    etags = [s3.upload_part(**upload, PartNumber=number, Body=bytes(10))["ETag"] for number in (1, 2)]
    assert [part["Size"] for part in s3.list_parts(**upload)["Parts"]] == [10, 10]
    assert [one["Key"] for one in s3.list_multipart_uploads(Bucket=bucket)["Uploads"]] == ["u"]
    parts = [{"PartNumber": number + 1, "ETag": etag} for number, etag in enumerate(etags)]
    assert outcome(s3.complete_multipart_upload, **upload, MultipartUpload={"Parts": parts}) == "EntityTooSmall"
    assert outcome(s3.complete_multipart_upload, **upload, MultipartUpload={"Parts": parts[::-1]}) == "InvalidPartOrder"
    last = {"Parts": parts[1:]}
    done = [s3.complete_multipart_upload(**upload, MultipartUpload=last)["ETag"] for _ in range(2)]
    assert done[0] == done[1], "a repeated request has the same answer"
    assert s3.get_object(Bucket=bucket, Key="u")["Body"].read() == bytes(10)
    upload["UploadId"] = s3.create_multipart_upload(Bucket=bucket, Key="u")["UploadId"]
    s3.abort_multipart_upload(**upload)
    assert outcome(s3.upload_part, **upload, PartNumber=1, Body=b"x") == "NoSuchUpload"


@pytest.mark.smoke
def test_objects_are_copied_with_what_they_have(s3, bucket):
    s3.put_object(Bucket=bucket, Key="from here", Body=b"text", ContentType="text/plain", Metadata={"a": "1"}, Tagging="t=1")
    source = {"Bucket": bucket, "Key": "from here"}
    s3.copy_object(Bucket=bucket, Key="to", CopySource=source)
    got = s3.get_object(Bucket=bucket, Key="to")
    assert (got["Body"].read(), got["ContentType"], got["Metadata"], got["TagCount"]) == (b"text", "text/plain", {"a": "1"}, 1)
    s3.copy_object(Bucket=bucket, Key="to", CopySource=source, MetadataDirective="REPLACE", Metadata={"b": "2"})
    assert s3.head_object(Bucket=bucket, Key="to")["Metadata"] == {"b": "2"}
    assert outcome(s3.copy_object, Bucket=bucket, Key="from here", CopySource=source) == "InvalidRequest"
    assert outcome(s3.copy_object, Bucket=bucket, Key="to", CopySource={**source, "Key": "none"}) == "NoSuchKey"


@pytest.mark.smoke
def test_writes_and_reads_may_depend_on_what_is_there(s3, bucket):
    etag = s3.put_object(Bucket=bucket, Key="k", Body=b"1", IfNoneMatch="*")["ETag"]
    assert outcome(s3.put_object, Bucket=bucket, Key="k", Body=b"2", IfNoneMatch="*") == "PreconditionFailed"
    s3.put_object(Bucket=bucket, Key="k", Body=b"2", IfMatch=etag)
    assert outcome(s3.put_object, Bucket=bucket, Key="k", Body=b"3", IfMatch=etag) == "PreconditionFailed"
    now = s3.head_object(Bucket=bucket, Key="k")["ETag"]
    assert outcome(s3.get_object, Bucket=bucket, Key="k", IfNoneMatch=now) == "304"
    assert outcome(s3.get_object, Bucket=bucket, Key="k", IfMatch=etag) == "PreconditionFailed"
    stale = {"Objects": [{"Key": "k", "ETag": etag}]}
    assert s3.delete_objects(Bucket=bucket, Delete=stale)["Errors"][0]["Code"] == "PreconditionFailed"
    with ThreadPoolExecutor(8) as together:
        ended = list(together.map(
            lambda n: outcome(s3.put_object, Bucket=bucket, Key="one", Body=b"%d" % n, IfNoneMatch="*"), range(8)))
    assert sorted(ended) == ["OK"] + ["PreconditionFailed"] * 7


@pytest.mark.parametrize("version", ["s3v4", None])
def test_an_address_works_for_whoever_has_it(session, s3, bucket, version):
    s3.put_object(Bucket=bucket, Key="a b", Body=b"shown")
    own = session.client("s3", config=Config(signature_version=version))
    address = own.generate_presigned_url("get_object", Params={"Bucket": bucket, "Key": "a b"}, ExpiresIn=100_000)
    assert urllib.request.urlopen(address).read() == b"shown"
    upload = own.generate_presigned_url("put_object", Params={"Bucket": bucket, "Key": "sent"}, ExpiresIn=60)
    urllib.request.urlopen(urllib.request.Request(upload, b"by hand", method="PUT", headers={"Content-Type": ""}))
    assert s3.get_object(Bucket=bucket, Key="sent")["Body"].read() == b"by hand"
    short = own.generate_presigned_url("get_object", Params={"Bucket": bucket, "Key": "a b"}, ExpiresIn=1)
    time.sleep(2.1)
    for wrong in (short, address.replace("a%20b", "sent")):
        with pytest.raises(urllib.error.HTTPError) as refused:
            urllib.request.urlopen(wrong)
        assert refused.value.code == 403


def test_buckets_may_stand_in_the_hosts_name(session, s3, bucket):
    s3.put_object(Bucket=bucket, Key="_k/1", Body=b"1")
    port = session.client("sts").meta.endpoint_url.rsplit(":", 1)[1]
    config = Config(signature_version="s3v4", s3={"addressing_style": "virtual"})
    virtual = session.client("s3", endpoint_url=f"http://localhost:{port}", config=config)
    address = virtual.generate_presigned_url("get_object", Params={"Bucket": bucket, "Key": "_k/1"})
    host = f"{bucket}.localhost:{port}"
    assert address.startswith(f"http://{host}/_k/1?")
    # Not every system knows names below localhost.
    reached = urllib.request.Request(address.replace(host, f"127.0.0.1:{port}"), headers={"Host": host})
    assert urllib.request.urlopen(reached).read() == b"1"


@pytest.mark.smoke
def test_policies_decide_who_may_read(session, s3, iam, bucket):
    s3.put_object(Bucket=bucket, Key="open/1", Body=b"1")
    s3.put_object(Bucket=bucket, Key="closed", Body=b"2")
    person = Person(iam, session)
    own = person.client("s3")
    try:
        first = until(lambda: outcome(own.get_object, Bucket=bucket, Key="open/1"), lambda code: code != "InvalidAccessKeyId")
        assert first == "AccessDenied"
        arn = f"arn:aws:s3:::{bucket}"
        iam.put_user_policy(
            UserName=person.name, PolicyName="p", PolicyDocument=policy(allow("s3:GetObject", f"{arn}/open/*")))
        settles(own.get_object, "OK", Bucket=bucket, Key="open/1")
        assert outcome(own.get_object, Bucket=bucket, Key="closed") == "AccessDenied"
        # Who may not list isn't told what is missing.
        assert outcome(own.get_object, Bucket=bucket, Key="open/none") == "AccessDenied"
        assert outcome(own.list_objects_v2, Bucket=bucket) == "AccessDenied"
        grant = {"Effect": "Allow", "Principal": {"AWS": person.arn}, "Action": "s3:ListBucket", "Resource": arn}
        grant["Condition"] = {"StringLike": {"s3:prefix": "open/*"}}
        s3.put_bucket_policy(Bucket=bucket, Policy=policy(grant))
        assert outcome(own.list_objects_v2, Bucket=bucket, Prefix="open/") == "OK"
        assert outcome(own.list_objects_v2, Bucket=bucket) == "AccessDenied"
        assert outcome(s3.put_bucket_policy, Bucket=bucket, Policy=policy({**grant, "Resource": "*"})) == "MalformedPolicy"
        assert outcome(s3.put_bucket_policy, Bucket=bucket, Policy=policy({**grant, "Principal": "*"})) == "AccessDenied"
    finally:
        person.remove()
    nobody = session.client("s3", config=NOBODY)
    with pytest.raises(nobody.exceptions.ClientError) as refused:
        nobody.head_bucket(Bucket=bucket)
    answer = refused.value.response["ResponseMetadata"]
    assert (answer["HTTPStatusCode"], answer["HTTPHeaders"]["x-amz-bucket-region"]) == (403, session.region_name)


def test_the_cli_copies_and_synchronises(bucket, tmp_path):
    def s3(*words):
        return subprocess.run([AWS, "s3", *map(str, words)], check=True, capture_output=True, text=True).stdout

    folder, back = tmp_path / "folder", tmp_path / "back"
    (folder / "sub").mkdir(parents=True)
    (folder / "one.txt").write_text("1")
    (folder / "sub" / "large").write_bytes(os.urandom(17 * MIB))
    # LastModified has whole seconds, so a file that is uploaded in the second of its last change would seem newer.
    for file in folder.rglob("*"):
        os.utime(file, (file.stat().st_atime, file.stat().st_mtime - 60))
    s3("sync", folder, f"s3://{bucket}/here")
    assert s3("sync", folder, f"s3://{bucket}/here") == "", "nothing has changed"
    s3("cp", "--recursive", f"s3://{bucket}/here", back)
    assert (back / "sub" / "large").read_bytes() == (folder / "sub" / "large").read_bytes()
    assert "PRE here/" in s3("ls", f"s3://{bucket}")
    s3("mv", f"s3://{bucket}/here/one.txt", f"s3://{bucket}/two.txt")
    s3("rm", "--recursive", f"s3://{bucket}/here")
    assert s3("ls", "--recursive", f"s3://{bucket}").split()[-1] == "two.txt"


def test_an_empty_upload_does_not_disturb_the_next_one(s3, bucket):
    for body in b"", b"full", b"", b"again":
        s3.put_object(Bucket=bucket, Key="file", Body=body)
        assert s3.get_object(Bucket=bucket, Key="file")["ETag"] == f'"{hashlib.md5(body).hexdigest()}"'
