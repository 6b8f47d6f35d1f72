"""Temporary buckets, and statements for their policies."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from identities import name


@contextmanager
def temporary_bucket(s3: Any) -> Iterator[str]:
    bucket = name("b")
    s3.create_bucket(Bucket=bucket)
    yield bucket
    s3.delete_bucket_policy(Bucket=bucket)
    for version in s3.list_object_versions(Bucket=bucket).get("Versions", []):
        s3.delete_object(Bucket=bucket, Key=version["Key"], VersionId=version["VersionId"])
    s3.delete_bucket(Bucket=bucket)


def statement(effect: str, bucket: str, action: str | list[str] = "s3:GetObject", principal: str | dict = "*",
              **more: Any) -> dict:
    """A statement about all objects of a bucket."""
    return {"Effect": effect, "Principal": principal, "Action": action, "Resource": f"arn:aws:s3:::{bucket}/*", **more}
