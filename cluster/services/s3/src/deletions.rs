//! DeleteObject and DeleteObjects. No bucket can enable MFA delete, so their `MFA` member has no effect.

use crate::conditions::{IF_MATCH, set_keys};
use crate::errors::{denied, unimplemented_header};
use crate::object_lock::{BYPASS, Bypass};
use crate::on_bucket::ObjectName;
use crate::prelude::*;
use crate::requests::Timestamp;
use crate::versions::{Condition, Deleted};
use futures::StreamExt;
use futures::future::BoxFuture;

const OBJECTS_MAX: usize = 1_000;
/// How many deletions of one request run at the same time.
const CONCURRENCY_MAX: usize = 16;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DeleteObjectRequest {
    if_match: Option<String>,
    /// Conditions that AWS implements only for directory buckets.
    if_match_last_modified_time: Option<Timestamp>,
    if_match_size: Option<i64>,
    #[serde(flatten)]
    bypass: Bypass,
}

pub struct DeleteObject;

impl OnBucket for DeleteObject {
    type Request = DeleteObjectRequest;
    on_bucket!(DeleteObject, Access::Write, Plane::Data);
    const SUBJECT: Subject = Subject::Version;
    const OTHER_MEMBERS: Other =
        Other { read: &[], ignored: &["MFA", "RequestPayer"], refused: &["IfMatchLastModifiedTime", "IfMatchSize"] };
    const CONDITION_KEYS: &[&[&str]] = &[&[IF_MATCH]];
    const VERSION_ACTION: Option<&'static str> = Some("s3:DeleteObjectVersion");
    const FURTHER_ACTIONS: &[&str] = &[BYPASS];

    fn set_keys(request: &DeleteObjectRequest, _now_unix_ms: i64, keys: &mut ConditionKeys) {
        set_keys(keys, &[IF_MATCH], [&request.if_match]);
    }

    fn further_actions(request: &DeleteObjectRequest, bucket: &Bucket) -> Vec<&'static str> {
        request.bypass.further_actions(bucket)
    }

    async fn handle(
        ctx: &Arc<Context>,
        call: &Call,
        bucket: Bucket,
        input: Input<DeleteObjectRequest>,
    ) -> Result<Value, AwsError> {
        let request = &input.request;
        if request.if_match_last_modified_time.is_some() {
            return Err(unimplemented_header("x-amz-if-match-last-modified-time"));
        }
        if request.if_match_size.is_some() {
            return Err(unimplemented_header("x-amz-if-match-size"));
        }
        let bypasses_governance = request.bypass.is_granted(&bucket)?;
        // An ACL never allows the deletion of a version.
        let acl_writer = input.acl_writer(&input.key).filter(|_| input.version.is_none());
        let condition =
            Condition { bypasses_governance, acl_writer, ..Condition::matching(request.if_match.as_deref()) };
        let deleted = ctx.delete_object(call, &bucket, &input.key, input.version.as_deref(), &condition).await?;
        let mut response = json!({});
        if let Some(version) = deleted.version.filter(|_| bucket.versioning != Versioning::Never) {
            response["VersionId"] = json!(version);
        }
        if deleted.is_marker {
            response["DeleteMarker"] = json!(true);
        }
        Ok(response)
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ObjectIdentifier {
    key: String,
    version_id: Option<String>,
    #[serde(rename = "ETag")]
    etag: Option<String>,
    /// Conditions that AWS implements only for directory buckets.
    last_modified_time: Option<Timestamp>,
    size: Option<i64>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Delete {
    #[serde(default)]
    objects: Vec<ObjectIdentifier>,
    #[serde(default)]
    quiet: bool,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DeleteRequest {
    delete: Delete,
    #[serde(flatten)]
    bypass: Bypass,
}

pub struct DeleteObjects;

impl OnBucket for DeleteObjects {
    type Request = DeleteRequest;
    on_bucket!(DeleteObjects, Access::Write, Plane::Data, "DeleteObject");
    const SUBJECT: Subject = Subject::Batch;
    const OTHER_MEMBERS: Other = Other { ignored: &["ChecksumAlgorithm", "MFA", "RequestPayer"], ..Other::NONE };
    const VERSION_ACTION: Option<&'static str> = Some("s3:DeleteObjectVersion");
    const FURTHER_ACTIONS: &[&str] = &[BYPASS];

    fn further_actions(request: &DeleteRequest, bucket: &Bucket) -> Vec<&'static str> {
        request.bypass.further_actions(bucket)
    }

    fn objects(request: &DeleteRequest) -> Vec<ObjectName<'_>> {
        let objects = request.delete.objects.iter();
        objects
            .map(|one| ObjectName { key: &one.key, version: one.version_id.as_deref(), if_match: one.etag.as_deref() })
            .collect()
    }

    async fn handle(
        ctx: &Arc<Context>,
        call: &Call,
        bucket: Bucket,
        input: Input<DeleteRequest>,
    ) -> Result<Value, AwsError> {
        let Delete { objects, quiet } = &input.request.delete;
        if objects.is_empty() || objects.len() > OBJECTS_MAX {
            return Err(errors::malformed_xml());
        }
        let bypasses_governance = input.request.bypass.is_granted(&bucket)?;
        let condition = |one: &ObjectIdentifier| Condition {
            bypasses_governance,
            acl_writer: input.acl_writer(&one.key).filter(|_| one.version_id.is_none()),
            ..Condition::matching(one.etag.as_deref())
        };
        let conditions: Vec<Condition> = objects.iter().map(condition).collect();
        let mut deletions: Vec<BoxFuture<'_, Result<Deleted, AwsError>>> = Vec::with_capacity(objects.len());
        for ((one, condition), decision) in objects.iter().zip(&conditions).zip(&input.decisions) {
            deletions.push(match decision {
                Ok(()) if one.last_modified_time.is_some() || one.size.is_some() => {
                    let message = "A form field you provided implies functionality that is not implemented";
                    Box::pin(std::future::ready(Err(AwsError::new("NotImplemented", 501, message))))
                }
                Ok(()) => {
                    let version = one.version_id.as_deref();
                    Box::pin(ctx.delete_object(call, &bucket, &one.key, version, condition))
                }
                Err(_) => Box::pin(std::future::ready(Err(denied()))),
            });
        }
        let results: Vec<_> = futures::stream::iter(deletions).buffered(CONCURRENCY_MAX).collect().await;
        let (mut deleted, mut errors) = (Vec::new(), Vec::new());
        for (one, result) in objects.iter().zip(results) {
            let mut entry = json!({"Key": one.key});
            if let Some(version) = &one.version_id {
                entry["VersionId"] = json!(version);
            }
            match result {
                Ok(done) => {
                    if done.is_marker {
                        entry["DeleteMarker"] = json!(true);
                        entry["DeleteMarkerVersionId"] = json!(done.version);
                    }
                    deleted.push(entry);
                }
                Err(e) => {
                    (entry["Code"], entry["Message"]) = (json!(e.code), json!(e.message));
                    errors.push(entry);
                }
            }
        }
        let mut response = json!({});
        if !quiet {
            response["Deleted"] = deleted.into();
        }
        if !errors.is_empty() {
            response["Errors"] = errors.into();
        }
        Ok(response)
    }
}
