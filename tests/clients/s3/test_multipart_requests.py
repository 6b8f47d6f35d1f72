"""Multipart uploads: repeated aborts, lists, conditional completions and times."""

import pytest
from buckets import temporary_bucket
from calls import outcome
from identities import ONCE

pytestmark = pytest.mark.smoke


@pytest.fixture(scope="module")
def s3(session):
    return session.client("s3", config=ONCE)


def test_an_abort_can_be_repeated(s3):
    with temporary_bucket(s3) as bucket:
        target = {"Bucket": bucket, "Key": "a"}
        upload = target | {"UploadId": s3.create_multipart_upload(**target)["UploadId"]}
        assert [outcome(s3.abort_multipart_upload, **upload) for _ in range(2)] == ["OK", "OK"]
        assert outcome(s3.abort_multipart_upload, **target, UploadId="unknown") == "NoSuchUpload"


def test_a_list_of_uploads_encodes_keys_on_request(s3):
    with temporary_bucket(s3) as bucket:
        s3.create_multipart_upload(Bucket=bucket, Key="a b")
        assert s3.list_multipart_uploads(Bucket=bucket)["Uploads"][0]["Key"] == "a b"
        assert s3.list_multipart_uploads(Bucket=bucket, EncodingType="url")["Uploads"][0]["Key"] == "a%20b"
        assert s3.list_multipart_uploads(Bucket=bucket, Delimiter=" ")["CommonPrefixes"] == [{"Prefix": "a "}]


def start_upload(s3, target):
    """Uploads one part, and returns the request that completes the upload."""
    upload = target | {"UploadId": s3.create_multipart_upload(**target)["UploadId"]}
    etag = s3.upload_part(**upload, PartNumber=1, Body=b"part")["ETag"]
    return upload | {"MultipartUpload": {"Parts": [{"PartNumber": 1, "ETag": etag}]}}


@pytest.mark.parametrize("versioning", [None, "Enabled"])
def test_a_conditional_completion_conflicts_with_a_change_during_the_upload(s3, versioning):
    complete = s3.complete_multipart_upload
    with temporary_bucket(s3) as bucket:
        if versioning:
            s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": versioning})
        target = {"Bucket": bucket, "Key": "a"}
        first = s3.put_object(**target, Body=b"first")["ETag"]
        upload = start_upload(s3, target)
        assert outcome(complete, **upload, IfNoneMatch="*") == "PreconditionFailed"
        marker = s3.delete_object(**target).get("VersionId")
        assert outcome(complete, **upload, IfNoneMatch="*") == "ConditionalRequestConflict"
        assert outcome(complete, **upload, IfMatch=first) == "NoSuchKey"
        assert outcome(complete, **start_upload(s3, target), IfNoneMatch="*") == "OK"
        second = s3.put_object(**target, Body=b"second")["ETag"]
        assert outcome(complete, **upload, IfMatch=first) == "PreconditionFailed"
        assert outcome(complete, **upload, IfMatch=second) == "ConditionalRequestConflict"
        # New tags don't make it another object.
        restarted = start_upload(s3, target)
        s3.put_object_tagging(**target, Tagging={"TagSet": [{"Key": "a", "Value": "1"}]})
        assert outcome(complete, **restarted, IfMatch=second) == "OK"
        assert outcome(complete, **upload) == "OK"
        if marker:
            s3.delete_object(**target, VersionId=marker)


def test_objects_and_uploads_have_times_in_whole_seconds(s3):
    with temporary_bucket(s3) as bucket:
        target = {"Bucket": bucket, "Key": "a"}
        s3.put_object(Bucket=bucket, Key="b", Body=b"b")
        copied = s3.copy_object(**target, CopySource=f"{bucket}/b")["CopyObjectResult"]
        listed = s3.list_objects_v2(Bucket=bucket)["Contents"][0], s3.list_object_versions(Bucket=bucket)["Versions"][0]
        assert {one["LastModified"] for one in (copied, *listed)} == {s3.head_object(**target)["LastModified"]}
        part = s3.list_parts(**target, UploadId=start_upload(s3, target)["UploadId"])["Parts"][0]
        initiated = s3.list_multipart_uploads(Bucket=bucket)["Uploads"][0]["Initiated"]
        assert (part["LastModified"].microsecond, initiated.microsecond) == (0, 0)
