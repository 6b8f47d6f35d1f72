"""Buckets in the console, folder by folder."""

import pytest
from conftest import ONCE
from identities import name

pytestmark = pytest.mark.uses("s3")


def test_a_buckets_folders_are_followed(at, session, person, account):
    s3, bucket = session.client("s3", config=ONCE), name("b")
    s3.create_bucket(Bucket=bucket)
    keys = ["<b>bold/a b&c.txt", "top"]
    for key in keys:
        s3.put_object(Bucket=bucket, Key=key, Body=b"12345")
    at.sign_in(account, person, page="buckets")
    at.follow(bucket)
    assert "top" in at.text("#objects") and "a b&c.txt" not in at.text("#objects")
    at.follow("<b>bold/")
    assert "a b&c.txt" in at.text("#objects") and "5" in at.text("#objects")
    s3.delete_objects(Bucket=bucket, Delete={"Objects": [{"Key": key} for key in keys]})
    s3.delete_bucket(Bucket=bucket)
