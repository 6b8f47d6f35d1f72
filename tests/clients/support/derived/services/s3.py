from typing import Any

from identities import name

from derived.account import Account, Transport
from derived.fixtures import RESOURCE_TAG, TAG_KEY, TAG_VALUE, TAGS, Fixtures, Members, Resource

KEY = "tagged"
LATER = "2099-01-01T00:00:00Z"


def create(account: Account) -> Fixtures:
    s3, bucket = account.client("s3"), name("bucket")
    s3.create_bucket(Bucket=bucket, CreateBucketConfiguration={"Tags": TAGS})
    # Policies get a bucket's tags only while this is enabled.
    s3.put_bucket_abac(Bucket=bucket, AbacStatus={"Status": "Enabled"})
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    version = s3.put_object(Bucket=bucket, Key=KEY, Body=b"a", Tagging=f"{TAG_KEY}={TAG_VALUE}")["VersionId"]
    upload = s3.create_multipart_upload(Bucket=bucket, Key="copy")["UploadId"]
    arn, source = f"arn:aws:s3:::{bucket}", f"{bucket}/{KEY}"
    copy = {"CopySource": source, "Key": "copy"}
    object_tags = {"Tagging": f"{TAG_KEY}=test", "TaggingDirective": "REPLACE"}
    tagging: dict[Any, Members] = {}
    for key in ("s3:RequestObjectTag/${TagKey}", "s3:RequestObjectTagKeys"):
        tagging |= {key: object_tags, ("PutObjectTagging", key): {"Tagging": {"TagSet": TAGS}}}
    for key in ("aws:RequestTag/${TagKey}", "aws:TagKeys"):
        tagging["CreateBucket", key] = {"CreateBucketConfiguration": {"Tags": TAGS}}
    # The later requests of an upload get these keys from its first one.
    encrypted = s3.create_multipart_upload(
        Bucket=bucket, Key="encrypted", ServerSideEncryption="aws:kms", SSEKMSKeyId="alias/aws/s3")["UploadId"]
    encryption: dict[Any, Members] = {
        (operation, f"s3:x-amz-server-side-encryption{suffix}"): {"Key": "encrypted", "UploadId": encrypted}
        for operation in ("CompleteMultipartUpload", "UploadPart", "UploadPartCopy") for suffix in ("", "-aws-kms-key-id")}
    until = {"ObjectLockRetainUntilDate": LATER, "Retention": {"RetainUntilDate": LATER}}
    return Fixtures(
        [
            Resource("bucket", arn, {"Bucket": bucket}, tag_keys=(RESOURCE_TAG, "s3:BucketTag/${TagKey}")),
            Resource("object", f"{arn}/{KEY}", {"Key": KEY}, {"CopyObject": copy, "UploadPartCopy": copy},
                     tag_keys=("s3:ExistingObjectTag/${TagKey}",)),
        ],
        values={"AccountId": account.id, "Bucket": bucket, "CopySource": source, "UploadId": upload, "VersionId": version},
        overrides={
            "HeadObject": {"Key": KEY},
            "PutBucketAbac": {"AbacStatus": {"Status": "Enabled"}},
            "PutBucketVersioning": {"VersioningConfiguration": {"Status": "Enabled"}},
        },
        key_members={
            **encryption,
            **tagging,
            "s3:object-lock-legal-hold": {"ObjectLockLegalHoldStatus": "ON", "LegalHold": {"Status": "ON"}},
            "s3:object-lock-mode": {"ObjectLockMode": "GOVERNANCE", "Retention": {"Mode": "GOVERNANCE"}},
            "s3:object-lock-remaining-retention-days": until,
            "s3:object-lock-retain-until-date": until,
            "s3:locationconstraint": {"CreateBucketConfiguration": {"LocationConstraint": "eu-west-1"}},
            "s3:VersionId": {
                "VersionId": version, "CopySource": f"{source}?versionId={version}",
                "Delete": {"Objects": [{"Key": "absent", "VersionId": version}]}},
            ("DeleteObjects", "s3:if-match"): {"Delete": {"Objects": [{"Key": "absent", "ETag": "a"}]}},
        },
        denied_as_further_action=("s3:ExistingObjectTag/${TagKey}", "s3:VersionId"),
        key_transports={"s3:TlsVersion": Transport(is_https=True), "s3:signatureAge": Transport(is_presigned=True)},
    )
