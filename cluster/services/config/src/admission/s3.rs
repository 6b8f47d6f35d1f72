//! The calls that create buckets or change their settings.

use super::request::*;
use crate::prelude::*;
use crate::proactive::new_resources::{self, default_bucket_encryption};
use crate::proactive::resource::{Resource, tags_in};

pub const OPERATIONS: &[(&str, Propose)] = &[
    ("CreateBucket", |request| Box::pin(create(request))),
    ("DeleteBucketEncryption", |request| Box::pin(change(request))),
    ("DeleteBucketLifecycle", |request| Box::pin(change(request))),
    ("DeleteBucketPolicy", |request| Box::pin(change(request))),
    ("DeleteBucketTagging", |request| Box::pin(retag(request))),
    ("DeletePublicAccessBlock", |request| Box::pin(change(request))),
    ("PutBucketEncryption", |request| Box::pin(change(request))),
    ("PutBucketLifecycleConfiguration", |request| Box::pin(change(request))),
    ("PutBucketPolicy", |request| Box::pin(change(request))),
    ("PutBucketTagging", |request| Box::pin(retag(request))),
    ("PutBucketVersioning", |request| Box::pin(change(request))),
    ("PutPublicAccessBlock", |request| Box::pin(change(request))),
];

/// The operations with which the recorder reads a bucket's settings.
const READS: [&str; 5] = [
    "GetBucketEncryption",
    "GetBucketLifecycleConfiguration",
    "GetBucketPolicy",
    "GetBucketVersioning",
    "GetPublicAccessBlock",
];

const SETTINGS: Deferred = Deferred { rules: &["S3_"], names: &["supplementaryConfiguration"] };
/// Terraform and CloudFormation tag a bucket after they have created it.
const TAGS: Deferred = Deferred { rules: &["REQUIRED_TAGS"], names: &["tags"] };

async fn describe(request: &Request<'_>) -> Result<Resource, Undetermined> {
    let input = json!({"Bucket": request.text("Bucket")});
    let tags = request.find("GetBucketTagging", input.clone()).await?.unwrap_or_default();
    let mut bucket = new_resources::bucket(request.text("Bucket")).with_tags(&tags["TagSet"]);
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
