"""What clients read from S3's responses: the details of errors, statuses, parts, locations and lists of uploads."""

import pytest
import requests
from botocore.config import Config
from botocore.exceptions import ClientError
from calls import outcome, until
from identities import ONCE, allow, name, policy

PART = b"a" * (5 << 20)


@pytest.fixture(scope="module")
def s3(session):
    return session.client("s3", config=ONCE.merge(Config(parameter_validation=False)))


@pytest.fixture
def bucket(session, s3):
    created = name("b")
    s3.create_bucket(Bucket=created)
    s3.put_object(Bucket=created, Key="k", Body=b"12345")
    yield created
    session.resource("s3").Bucket(created).objects.delete()
    s3.delete_bucket(Bucket=created)


def error_of(call, **members):
    with pytest.raises(ClientError) as raised:
        call(**members)
    return raised.value.response["Error"]


def start(s3, bucket, key, **members):
    return {"Bucket": bucket, "Key": key, "UploadId": s3.create_multipart_upload(Bucket=bucket, Key=key, **members)["UploadId"]}


@pytest.mark.parametrize(
    "operation, members, details",
    [
        (
            "get_object",
            {"Key": "k", "PartNumber": 2},
            {"Code": "InvalidPartNumber", "PartNumberRequested": "2", "ActualPartCount": "1"},
        ),
        (
            "get_object",
            {"Key": "k", "VersionId": "x"},
            {"Code": "InvalidArgument", "ArgumentName": "versionId", "ArgumentValue": "x"},
        ),
        ("put_object", {"Key": "k", "StorageClass": "COLD"}, {"Code": "InvalidStorageClass", "StorageClassRequested": "COLD"}),
        (
            "put_object",
            {"Key": "k", "ACL": "open"},
            {"Code": "InvalidArgument", "ArgumentName": "x-amz-acl", "ArgumentValue": "open"},
        ),
        (
            "put_object",
            {"Key": "k", "IfMatch": "a", "IfNoneMatch": "*"},
            {"Code": "NotImplemented", "Header": "If-Match,If-None-Match"},
        ),
        ("put_object", {"Key": "k" * 1025}, {"Code": "KeyTooLongError", "Size": "1025", "MaxSizeAllowed": "1024"}),
        ("copy_object", {"Key": "c", "CopySource": "nothing"}, {"Code": "InvalidArgument", "ArgumentName": "x-amz-copy-source"}),
        ("list_objects_v2", {"EncodingType": "hex"}, {"Code": "InvalidArgument", "ArgumentName": "encoding-type"}),
        ("put_bucket_versioning", {"VersioningConfiguration": {"Status": "On"}}, {"Code": "MalformedXML"}),
        ("put_bucket_tagging", {"Tagging": {"TagSet": [{"Key": "a", "Value": "1"}] * 2}}, {"Code": "InvalidTag", "TagKey": "a"}),
    ],
)
def test_an_error_names_what_is_wrong(s3, bucket, operation, members, details):
    error = error_of(getattr(s3, operation), Bucket=bucket, **members)
    assert {member: error.get(member) for member in details} == details


def test_a_policy_and_tags_are_stored_with_status_204(s3, bucket, account):
    document = policy(allow("s3:ListBucket", f"arn:aws:s3:::{bucket}", Principal={"AWS": account}))
    responses = [
        s3.put_bucket_policy(Bucket=bucket, Policy=document),
        s3.put_bucket_tagging(Bucket=bucket, Tagging={"TagSet": [{"Key": "a", "Value": "1"}]}),
    ]
    assert [response["ResponseMetadata"]["HTTPStatusCode"] for response in responses] == [204, 204]


@pytest.mark.parametrize("encryption", ["AES256", "aws:kms"])
def test_the_parts_of_an_object_can_be_verified_one_by_one(s3, bucket, encryption):
    upload = start(s3, bucket, "a b/ü", ChecksumAlgorithm="SHA256", ServerSideEncryption=encryption)
    parts = []
    for number, body in enumerate((PART, b"end"), 1):
        response = s3.upload_part(**upload, PartNumber=number, Body=body, ChecksumAlgorithm="SHA256")
        parts.append({"PartNumber": number, "ETag": response["ETag"], "ChecksumSHA256": response["ChecksumSHA256"]})
    wrong = error_of(s3.complete_multipart_upload, **upload, MultipartUpload={"Parts": [parts[0] | {"ETag": "0"}]})
    assert (wrong["Code"], wrong["PartNumber"], wrong["UploadId"]) == ("InvalidPart", "1", upload["UploadId"])
    bare = {"Parts": [{"PartNumber": 1, "ETag": parts[0]["ETag"]}]}
    assert outcome(s3.complete_multipart_upload, **upload, MultipartUpload=bare) == "InvalidRequest"
    completed = s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts})
    assert completed["Location"] == f"{s3.meta.endpoint_url}/{bucket}/a%20b/%C3%BC"
    assert outcome(s3.complete_multipart_upload, **upload | {"Key": "k"}, MultipartUpload={"Parts": parts}) == "NoSuchUpload"
    named = {"Bucket": bucket, "Key": upload["Key"]}
    for marker, size in enumerate((len(PART), 3)):
        page = s3.get_object_attributes(**named, ObjectAttributes=["ObjectParts"], MaxParts=1, PartNumberMarker=marker)[
            "ObjectParts"
        ]
        assert page["Parts"] == [{"PartNumber": marker + 1, "Size": size, "ChecksumSHA256": parts[marker]["ChecksumSHA256"]}]
        assert (page["TotalPartsCount"], page["IsTruncated"]) == (2, marker == 0)
    last = s3.get_object(**named, PartNumber=2, ChecksumMode="ENABLED")
    assert (last["Body"].read(), last["ChecksumSHA256"], last["PartsCount"]) == (b"end", parts[1]["ChecksumSHA256"], 2)


def test_uploads_are_listed_by_delimiter_and_oldest_first(s3, bucket):
    uploads = [start(s3, bucket, key) for key in ("a", "a", "a", "b/1", "b/2", "c/d/1", "e")]
    for size in (1, 2, 1000):
        pages = s3.get_paginator("list_multipart_uploads").paginate(
            Bucket=bucket, Delimiter="/", PaginationConfig={"PageSize": size}
        )
        listed = pages.build_full_result()
        assert [one["UploadId"] for one in listed["Uploads"]] == [one["UploadId"] for one in (*uploads[:3], uploads[-1])]
        assert listed["CommonPrefixes"] == [{"Prefix": "b/"}, {"Prefix": "c/"}]
    assert s3.list_multipart_uploads(Bucket=bucket, Prefix="c/", Delimiter="/")["CommonPrefixes"] == [{"Prefix": "c/d/"}]


def test_an_expired_url_says_when_it_expired(session, bucket):
    client = session.client("s3", config=Config(signature_version="s3v4"))
    url = client.generate_presigned_url("get_object", {"Bucket": bucket, "Key": "k"}, ExpiresIn=1)
    response = until(lambda: requests.get(url, timeout=60), lambda response: response.status_code == 403, 60)
    assert all(f"<{element}>" in response.text for element in ("X-Amz-Expires", "Expires", "ServerTime"))


def test_unreadable_signatures_get_errors_of_s3(session, bucket):
    old, new = (session.client("s3", config=ONCE.merge(Config(signature_version=version))) for version in ("s3", "s3v4"))
    assert "use AWS4-HMAC-SHA256" in error_of(old.get_object, Bucket=bucket, Key="k")["Message"]
    url = new.generate_presigned_url("get_object", {"Bucket": bucket, "Key": "k"}, ExpiresIn=60)
    for broken in (url.partition("&")[0], url.replace("Expires=60", "Expires=-60")):
        response = requests.get(broken, timeout=60)
        assert (response.status_code, "AuthorizationQueryParametersError" in response.text) == (400, True)


@pytest.mark.no_retry
def test_a_missing_key_is_reported_only_under_a_prefix_that_the_caller_may_list(bucket, new_user):
    arn, home = f"arn:aws:s3:::{bucket}", {"StringLike": {"s3:prefix": "home/*"}}
    client = new_user(allow("s3:GetObject", f"{arn}/*"), allow("s3:ListBucket", arn, Condition=home)).client("s3")
    assert [outcome(client.get_object, Bucket=bucket, Key=key) for key in ("home/a", "other/a")] == ["NoSuchKey", "AccessDenied"]


def test_an_unknown_storage_class_is_invalid(s3, bucket):
    for call in s3.put_object, s3.create_multipart_upload:
        assert outcome(call, Bucket=bucket, Key="a", StorageClass="FROZEN") == "InvalidStorageClass"
