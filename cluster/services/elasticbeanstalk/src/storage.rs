//! The account's bucket for bundles and logs, and CreateStorageLocation.

use crate::Context;
use crate::account::EmptyRequest;
use crate::errors::is_denied;
use breakwater_aws::{Access, AwsError, Call};
use breakwater_resources::{Client, ResourceOperation, operation};
use breakwater_types::Scope;
use serde_json::{Value, json};
use std::sync::Arc;

pub fn bucket_name(scope: &Scope) -> String {
    format!("elasticbeanstalk-{}-{}", scope.region.as_str(), scope.account.as_str())
}

/// Creates the bucket unless the account has it, and returns its name. Another account's bucket is never used.
pub async fn ensure_bucket(client: &Client, scope: &Scope) -> Result<String, AwsError> {
    let bucket = bucket_name(scope);
    let head = json!({"Bucket": bucket, "ExpectedBucketOwner": scope.account.as_str()});
    if client.call::<Value>("s3", "HeadBucket", head).await.is_ok() {
        return Ok(bucket);
    }
    match client.call::<Value>("s3", "CreateBucket", json!({"Bucket": bucket})).await {
        Err(e) if e.code != "BucketAlreadyOwnedByYou" => Err(match &*e.code {
            _ if is_denied(&e) => AwsError::new("InsufficientPrivilegesException", 403, e.message),
            "TooManyBuckets" => AwsError::client("TooManyBucketsException", e.message),
            _ => e,
        }),
        _ => Ok(bucket),
    }
}

pub struct CreateStorageLocation;

impl ResourceOperation for CreateStorageLocation {
    operation!(CreateStorageLocation, EmptyRequest, Access::Write);

    async fn handle(ctx: &Arc<Context>, call: &Call, _request: EmptyRequest) -> Result<Value, AwsError> {
        Ok(json!({"S3Bucket": ensure_bucket(&ctx.clients.as_caller(call), &call.scope).await?}))
    }
}
