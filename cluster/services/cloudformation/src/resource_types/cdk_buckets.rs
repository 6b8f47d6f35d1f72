//! `Custom::S3AutoDeleteObjects`, of the CDK's `autoDeleteObjects`: its deletion empties a bucket.

use super::BASE;
use super::cdk::required;
use crate::worker::Worker;
use breakwater_aws::AwsError;
use breakwater_descriptions::ResourceType;
use breakwater_descriptions::stack::{Change, Lifecycle, Pending, Properties, StackType, Stop, is_missing};
use serde_json::{Value, json};

/// The CDK removes this tag when the option is switched off, before the resource is deleted. The objects must then stay.
const TAG: &str = "aws-cdk:auto-delete-objects";

pub const AUTO_DELETE_OBJECTS: ResourceType =
    ResourceType { name: "Custom::S3AutoDeleteObjects", service: "s3", stack: Some(&StackType::DEFAULT), ..BASE };

pub struct AutoDeleteObjects;

/// Unlike [`Worker::call`], this doesn't resolve dynamic references: the key of an object may look like one.
async fn call(worker: &Worker, operation: &'static str, request: Value) -> Result<Value, AwsError> {
    worker.deliver(AUTO_DELETE_OBJECTS.service, operation, request, None).await.result
}

/// Adds a statement to the bucket's policy, so that writers can't refill the bucket.
async fn deny_uploads(worker: &Worker, bucket: &str) -> Result<(), AwsError> {
    let response = call(worker, "GetBucketPolicy", json!({"Bucket": bucket})).await?;
    let mut policy: Properties =
        serde_json::from_str(response["Policy"].as_str().unwrap_or_default()).map_err(AwsError::internal)?;
    let mut statements = match policy.remove("Statement") {
        Some(Value::Array(all)) => all,
        one => Vec::from_iter(one),
    };
    let objects = format!("arn:aws:s3:::{bucket}/*");
    let denial = json!({"Effect": "Deny", "Principal": "*", "Action": "s3:PutObject", "Resource": objects});
    if statements.contains(&denial) {
        return Ok(());
    }
    statements.push(denial);
    policy.insert("Statement".to_owned(), statements.into());
    call(worker, "PutBucketPolicy", json!({"Bucket": bucket, "Policy": json!(policy).to_string()})).await.map(drop)
}

/// Deletes one page of versions and delete markers, and returns whether there are more.
async fn delete_page(worker: &Worker, bucket: &str) -> Result<bool, AwsError> {
    let page = call(worker, "ListObjectVersions", json!({"Bucket": bucket})).await?;
    let versions = ["Versions", "DeleteMarkers"].into_iter().filter_map(|name| page[name].as_array()).flatten();
    let objects = Vec::from_iter(versions.map(|one| json!({"Key": one["Key"], "VersionId": one["VersionId"]})));
    if objects.is_empty() {
        return Ok(false);
    }
    let request = json!({"Bucket": bucket, "Delete": {"Objects": objects, "Quiet": true}});
    let response = call(worker, "DeleteObjects", request).await?;
    match response["Errors"][0]["Code"].as_str() {
        Some(code) => {
            Err(AwsError::client("BucketNotEmpty", format!("Failed to delete an object of {bucket}: {code}")))
        }
        None => Ok(page["IsTruncated"] == true),
    }
}

async fn empty(worker: &Worker) -> Result<(), Stop> {
    let failed = |e: AwsError| AUTO_DELETE_OBJECTS.failure(&e);
    let bucket = &worker.resolve_text(&worker.resource.physical).await?;
    let tagging = match call(worker, "GetBucketTagging", json!({"Bucket": bucket})).await {
        // The bucket is gone, or has no tags.
        Err(e) if is_missing(&e) => return Ok(()),
        result => result.map_err(failed)?,
    };
    if !tagging["TagSet"].as_array().into_iter().flatten().any(|tag| tag["Key"] == TAG && tag["Value"] == "true") {
        return Ok(());
    }
    // As with the CDK's function, the bucket is emptied even if it has no policy, or one that can't be changed.
    if let Err(e) = deny_uploads(worker, bucket).await {
        tracing::info!(resource = worker.resource.logical, code = %e.code, "failed to deny uploads, emptying the bucket anyway");
    }
    while delete_page(worker, bucket).await.map_err(failed)? {
        worker.pause().await?;
    }
    Ok(())
}

impl Lifecycle<Worker> for AutoDeleteObjects {
    fn create<'w>(
        &self,
        worker: &'w mut Worker,
        _: &'static ResourceType,
        properties: Properties,
    ) -> Pending<'w, Value> {
        Box::pin(async move {
            worker.resource.physical = worker.resolve_plain(required(&properties, "BucketName")?).await?;
            Ok(json!({}))
        })
    }

    /// Another bucket replaces the resource, and the other properties have no effect.
    fn update<'w>(&self, _: &'w mut Worker, _: &'w mut Change) -> Pending<'w, Value> {
        Box::pin(std::future::ready(Ok(json!({}))))
    }

    fn delete<'w>(&self, worker: &'w mut Worker, _: &'static ResourceType, _: Properties) -> Pending<'w, ()> {
        Box::pin(async move { if worker.resource.physical.is_empty() { Ok(()) } else { empty(worker).await } })
    }
}
