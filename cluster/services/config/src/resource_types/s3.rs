//! S3's buckets.

use super::sources::{ALARMS, Query, query};
use super::{DEFAULT, ResourceType, Source, Target};
use serde_json::json;

const fn setting(operation: &'static str, path: &'static str) -> Query {
    query("s3", operation, path).with(|bucket| json!({"Bucket": bucket.id}))
}

pub static TYPES: &[ResourceType] = &[ResourceType {
    name: "AWS::S3::Bucket",
    list: Some(query("s3", "ListBuckets", "/Buckets/*")),
    id: "/Name",
    arn: "/BucketArn",
    created: "/CreationDate",
    supplementary: &[
        ("BucketVersioningConfiguration", setting("GetBucketVersioning", "")),
        ("PublicAccessBlockConfiguration", setting("GetPublicAccessBlock", "/PublicAccessBlockConfiguration")),
        ("ServerSideEncryptionConfiguration", setting("GetBucketEncryption", "/ServerSideEncryptionConfiguration")),
        ("BucketPolicy", setting("GetBucketPolicy", "")),
    ],
    tags: Some(setting("GetBucketTagging", "/TagSet/*")),
    is_original: true,
    extras: &[
        (Target::Entry("BucketLifecycleConfiguration"), Source::Call(setting("GetBucketLifecycleConfiguration", ""))),
        // A change of an alarm isn't worth reading every bucket again, so this waits for the next scan.
        (Target::Entry("Alarms"), Source::Join(ALARMS, "/Dimensions/*/Value", "/Name")),
    ],
    synonyms: &[
        ("sSEAlgorithm", "sseAlgorithm"),
        ("kMSMasterKeyID", "kmsMasterKeyID"),
        ("policy", "policyText"),
        ("iD", "id"),
    ],
    ..DEFAULT
}];
