//! An environment's objects in the account's bucket: copies of bundles, logs, and large templates.

use super::record::Environment;
use crate::bundles::unreadable;
use crate::instance_protocol::Object;
use crate::storage::bucket_name;
use breakwater_aws::AwsError;
use breakwater_resources::Client;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};

/// S3's limit for one request.
const COPY_BYTES_MAX: u64 = 64 << 20;
pub const BUNDLES: &str = "_versions/";

pub fn object(environment: &Environment, name: &str) -> Object {
    Object { bucket: bucket_name(&environment.scope), key: format!("resources/environments/{}/{name}", environment.id) }
}

pub fn bundle(environment: &Environment, request_id: &str) -> Object {
    object(environment, &format!("{BUNDLES}{request_id}.zip"))
}

pub fn logs(environment: &Environment, instance_id: &str, is_bundle: bool) -> Object {
    object(environment, &format!("logs/{instance_id}.{}", if is_bundle { "zip" } else { "txt" }))
}

fn copy_source(Object { bucket, key }: &Object) -> String {
    format!("{bucket}/{}", utf8_percent_encode(key, NON_ALPHANUMERIC))
}

pub async fn copy(client: &Client, source: &Object, Object { bucket, key }: &Object) -> Result<(), AwsError> {
    let head = client.call::<Value>("s3", "HeadObject", json!({"Bucket": source.bucket, "Key": source.key})).await;
    let size = head.map_err(|e| unreadable(source, e))?["ContentLength"].as_u64().unwrap_or_default();
    let source = copy_source(source);
    if size <= COPY_BYTES_MAX {
        let input = json!({"Bucket": bucket, "Key": key, "CopySource": source, "TaggingDirective": "REPLACE"});
        return client.call::<Value>("s3", "CopyObject", input).await.map(drop);
    }
    let upload: Value = client.call("s3", "CreateMultipartUpload", json!({"Bucket": bucket, "Key": key})).await?;
    let mut input = json!({"Bucket": bucket, "Key": key, "UploadId": upload["UploadId"]});
    let mut parts = Vec::new();
    for index in 0..size.div_ceil(COPY_BYTES_MAX) {
        let (mut part, start) = (input.clone(), index * COPY_BYTES_MAX);
        part["CopySourceRange"] = format!("bytes={start}-{}", size.min(start + COPY_BYTES_MAX) - 1).into();
        (part["CopySource"], part["PartNumber"]) = (source.as_str().into(), (index + 1).into());
        match client.call::<Value>("s3", "UploadPartCopy", part).await {
            Ok(copied) => parts.push(json!({"PartNumber": index + 1, "ETag": copied["CopyPartResult"]["ETag"]})),
            Err(e) => return client.call::<Value>("s3", "AbortMultipartUpload", input).await.and(Err(e)),
        }
    }
    input["MultipartUpload"] = json!({"Parts": parts});
    client.call::<Value>("s3", "CompleteMultipartUpload", input).await.map(drop)
}

/// Deletes the objects whose keys begin with that of `folder`, except one.
pub async fn delete_all(client: &Client, folder: &Object, except: Option<&Object>) -> Result<(), AwsError> {
    let mut input = json!({"Bucket": folder.bucket, "Prefix": folder.key});
    loop {
        let page: Value = client.call("s3", "ListObjectsV2", input.clone()).await?;
        for key in page["Contents"].as_array().into_iter().flatten().map(|object| &object["Key"]) {
            if except.is_none_or(|except| *key != except.key) {
                client.call::<Value>("s3", "DeleteObject", json!({"Bucket": folder.bucket, "Key": key})).await?;
            }
        }
        let Some(token) = page["NextContinuationToken"].as_str() else { return Ok(()) };
        input["ContinuationToken"] = token.into();
    }
}
