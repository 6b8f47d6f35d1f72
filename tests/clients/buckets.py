"""Temporary buckets, and statements for their policies."""

from contextlib import contextmanager

from identities import name


@contextmanager
def temporary_bucket(s3):
    bucket = name("b")
    s3.create_bucket(Bucket=bucket)
    yield bucket
    s3.delete_bucket_policy(Bucket=bucket)
    for version in s3.list_object_versions(Bucket=bucket).get("Versions", []):
        s3.delete_object(Bucket=bucket, Key=version["Key"], VersionId=version["VersionId"])
    s3.delete_bucket(Bucket=bucket)


def statement(effect, bucket, action="s3:GetObject", principal="*", **more):
    """A statement about all objects of a bucket."""
    return {"Effect": effect, "Principal": principal, "Action": action, "Resource": f"arn:aws:s3:::{bucket}/*", **more}
