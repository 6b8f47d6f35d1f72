//! The calls that create buckets or change their settings.

use super::request::*;
use crate::prelude::*;
use crate::proactive::new_resources::{self, canned_bucket_acl, default_bucket_encryption};
use crate::proactive::resource::{Resource, tags_in};

pub const OPERATIONS: &[(&str, Propose)] = &[
    ("CreateBucket", |request| Box::pin(create(request))),
    ("DeleteBucketEncryption", |request| Box::pin(change(request))),
    ("DeleteBucketLifecycle", |request| Box::pin(change(request))),
    ("DeleteBucketPolicy", |request| Box::pin(change(request))),
    ("DeleteBucketTagging", |request| Box::pin(retag(request))),
    ("DeletePublicAccessBlock", |request| Box::pin(change(request))),
    ("PutBucketAcl", |request| Box::pin(change(request))),
    ("PutBucketEncryption", |request| Box::pin(change(request))),
    ("PutBucketLifecycleConfiguration", |request| Box::pin(change(request))),
    ("PutBucketNotificationConfiguration", |request| Box::pin(change(request))),
    ("PutBucketPolicy", |request| Box::pin(change(request))),
    ("PutBucketTagging", |request| Box::pin(retag(request))),
    ("PutBucketVersioning", |request| Box::pin(change(request))),
    ("PutObjectLockConfiguration", |request| Box::pin(change(request))),
    ("PutPublicAccessBlock", |request| Box::pin(change(request))),
    ("TagResource", |request| Box::pin(retag_by_arn(request))),
    ("UntagResource", |request| Box::pin(retag_by_arn(request))),
];

/// The operations with which the recorder reads a bucket's settings.
const READS: [&str; 8] = [
    "GetBucketAcl",
    "GetBucketEncryption",
    "GetBucketLifecycleConfiguration",
    "GetBucketNotificationConfiguration",
    "GetBucketPolicy",
    "GetBucketVersioning",
    "GetObjectLockConfiguration",
    "GetPublicAccessBlock",
];

const SETTINGS: Deferred = Deferred { rules: &["S3_"], names: &["supplementaryConfiguration"] };
/// Terraform and CloudFormation tag a bucket after they have created it.
const TAGS: Deferred = Deferred { rules: &["REQUIRED_TAGS"], names: &["tags"] };

/// The operations of S3 Control name a bucket by its ARN.
pub fn bucket_name<'r>(request: &'r Request<'_>) -> &'r str {
    request.tagged_arn().strip_prefix("arn:aws:s3:::").unwrap_or_else(|| request.text("Bucket"))
}

async fn describe(request: &Request<'_>) -> Result<Resource, Undetermined> {
    let input = json!({"Bucket": bucket_name(request)});
    let tags = request.find("GetBucketTagging", input.clone()).await?.unwrap_or_default();
    let mut bucket = new_resources::bucket(bucket_name(request)).with_tags(&tags["TagSet"]);
    bucket.settings.clear();
    for operation in READS {
        bucket.settings.extend(request.find(operation, input.clone()).await?.map(|response| (operation, response)));
    }
    if bucket.settings.is_empty() { Err(Undetermined::Missing) } else { Ok(bucket) }
}

async fn create(request: &Request<'_>) -> Proposal {
    let tags = &request.input["CreateBucketConfiguration"]["Tags"];
    let bucket = new_resources::bucket(request.text("Bucket")).with_tags(tags);
    Ok(vec![Transition::creation(bucket).deferring(&[SETTINGS, TAGS])])
}

/// Returns GetBucketAcl's response after a request with a canned ACL, a document or headers such as `id="…", uri="…"`.
fn requested_acl(input: &Value) -> Value {
    if let Some(name) = input["ACL"].as_str() {
        return canned_bucket_acl(name);
    }
    let headers = [
        ("GrantFullControl", "FULL_CONTROL"),
        ("GrantRead", "READ"),
        ("GrantReadACP", "READ_ACP"),
        ("GrantWrite", "WRITE"),
        ("GrantWriteACP", "WRITE_ACP"),
    ];
    let grants = headers.into_iter().flat_map(|(member, permission)| {
        let entries = input[member].as_str().unwrap_or_default().split(',').filter_map(|entry| entry.split_once('='));
        entries.map(move |(kind, value)| {
            json!({"Grantee": {kind.trim().to_uppercase(): value.trim().trim_matches('"')}, "Permission": permission})
        })
    });
    input.get("AccessControlPolicy").cloned().unwrap_or_else(|| json!({"Grants": grants.collect::<Value>()}))
}

async fn change(request: &Request<'_>) -> Proposal {
    // The operations on an account's public access block have the same names as those on a bucket's.
    if request.input.get("AccountId").is_some() {
        return Ok(Vec::new());
    }
    let member = |name: &str| request.operation.starts_with("Put").then(|| request.input[name].clone());
    let wrapped = |name: &str| member(name).map(|value| json!({name: value}));
    let (read, response) = match request.operation {
        "DeleteBucketEncryption" => ("GetBucketEncryption", Some(default_bucket_encryption())),
        "PutBucketEncryption" => ("GetBucketEncryption", wrapped("ServerSideEncryptionConfiguration")),
        "PutBucketLifecycleConfiguration" | "DeleteBucketLifecycle" => {
            ("GetBucketLifecycleConfiguration", member("LifecycleConfiguration"))
        }
        "PutBucketPolicy" | "DeleteBucketPolicy" => ("GetBucketPolicy", wrapped("Policy")),
        "PutBucketAcl" => ("GetBucketAcl", Some(requested_acl(request.input))),
        "PutBucketNotificationConfiguration" => {
            ("GetBucketNotificationConfiguration", member("NotificationConfiguration"))
        }
        "PutObjectLockConfiguration" => ("GetObjectLockConfiguration", wrapped("ObjectLockConfiguration")),
        "PutBucketVersioning" => ("GetBucketVersioning", member("VersioningConfiguration")),
        "PutPublicAccessBlock" | "DeletePublicAccessBlock" => {
            ("GetPublicAccessBlock", wrapped("PublicAccessBlockConfiguration"))
        }
        other => return Err(AwsError::internal(format!("{other} changes no setting")).into()),
    };
    let apply = |bucket: &mut Resource| {
        bucket.settings.remove(read);
        bucket.settings.extend(response.map(|response| (read, response)));
    };
    Ok(vec![Transition::change(describe(request).await?, apply)])
}

/// A new bucket may be tagged into a rule's scope before it has the setting that the rule requires.
async fn retag(request: &Request<'_>) -> Proposal {
    let tags = tags_in(&request.input["Tagging"]["TagSet"]);
    Ok(vec![Transition::change(describe(request).await?, |bucket| bucket.tags = tags).deferring(&[SETTINGS])])
}

async fn retag_by_arn(request: &Request<'_>) -> Proposal {
    let transition = Transition::change(describe(request).await?, |bucket| request.retag(&mut bucket.tags));
    Ok(vec![transition.deferring(&[SETTINGS])])
}
