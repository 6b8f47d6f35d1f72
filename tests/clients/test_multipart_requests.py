"""Multipart uploads: a repeated abort succeeds, and a list applies its EncodingType."""

import pytest
from buckets import temporary_bucket
from calls import outcome
from identities import ONCE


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
