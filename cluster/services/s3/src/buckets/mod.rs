//! Lists and deletes buckets. Their names are unique in the region, across accounts.

pub mod create;
pub mod tags;

use crate::acl::canonical_id;
use crate::conditions::{REQUEST_KEYS, set_request_keys};
use crate::errors::{from_store, invalid_argument, no_bucket};
use crate::prelude::*;
use crate::record::{BUCKETS, Garbage, PendingDeletion, bucket_key, pending_key};
use breakwater_meta::RangeRequest;

const PAGE_MAX: usize = 10_000;
/// The Region that a request without a location constraint means.
const DEFAULT_REGION: &str = "us-east-1";

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", default)]
#[derive(Default)]
pub struct ListRequest {
    prefix: String,
    max_buckets: Option<usize>,
    continuation_token: Option<String>,
    bucket_region: Option<String>,
}

pub struct ListBuckets;

impl Operation for ListBuckets {
    type Context = Context;
    type Request = ListRequest;
    type Response = Value;
    const NAME: &'static str = "ListBuckets";
    const ACTION: &'static str = "s3:ListAllMyBuckets";
    const ACCESS: Access = Access::List;
    const PLANE: Plane = Plane::Control;
    const RESOURCE_TYPE: &'static str = "*";
    const CONDITION_KEYS: &'static [&'static str] = REQUEST_KEYS;

    fn conditions(_ctx: &Context, call: &Call, _request: &ListRequest, keys: &mut ConditionKeys) {
        set_request_keys(keys, call.content.as_deref(), call.received_unix_ms, &call.scope.account);
    }

    fn resources(_ctx: &Context, _call: &Call, _request: &ListRequest) -> Vec<Arn> {
        vec![Arn::any()]
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ListRequest) -> Result<Value, AwsError> {
        let limit = request.max_buckets.unwrap_or(PAGE_MAX);
        if !(1..=PAGE_MAX).contains(&limit) {
            return Err(invalid_argument("Argument max-buckets must be an integer between 1 and 10000"));
        }
        let mut all: Vec<Bucket> = ctx.store().all(call, BUCKETS.as_bytes()).await?;
        all.retain(|bucket| bucket.account == call.scope.account && bucket.name.starts_with(&request.prefix));
        if request.bucket_region.is_some_and(|region| region != ctx.region.as_str()) {
            all.clear();
        }
        if let Some(after) = request.continuation_token {
            all.retain(|bucket| bucket.name > after);
        }
        let is_truncated = all.len() > limit;
        all.truncate(limit);
        let descriptions = all.iter().map(|bucket| {
            json!({"Name": bucket.name, "CreationDate": seconds(bucket.created_unix_ms),
                   "BucketRegion": ctx.region.as_str(), "BucketArn": bucket.arn(None)})
        });
        let owner = json!({"ID": canonical_id(call.scope.account.as_str())});
        let mut response = json!({"Buckets": descriptions.collect::<Value>(), "Owner": owner});
        if !request.prefix.is_empty() {
            response["Prefix"] = json!(request.prefix);
        }
        if let Some(last) = all.last().filter(|_| is_truncated) {
            response["ContinuationToken"] = json!(last.name);
        }
        Ok(response)
    }
}

pub struct HeadBucket;

impl OnBucket for HeadBucket {
    type Request = NoFields;
    on_bucket!(HeadBucket, Access::List, Plane::Control, "ListBucket");

    async fn handle(
        ctx: &Arc<Context>,
        _call: &Call,
        bucket: Bucket,
        _input: Input<NoFields>,
    ) -> Result<Value, AwsError> {
        Ok(json!({"BucketRegion": ctx.region.as_str(), "BucketArn": bucket.arn(None), "AccessPointAlias": false}))
    }
}

pub struct GetBucketLocation;

impl OnBucket for GetBucketLocation {
    type Request = NoFields;
    on_bucket!(GetBucketLocation, Access::Read, Plane::Control);

    async fn handle(
        ctx: &Arc<Context>,
        _call: &Call,
        _bucket: Bucket,
        _input: Input<NoFields>,
    ) -> Result<Value, AwsError> {
        let region = Some(ctx.region.as_str()).filter(|region| *region != DEFAULT_REGION).unwrap_or_default();
        Ok(json!({"LocationConstraint": region}))
    }
}

async fn is_empty(ctx: &Context, call: &Call, bucket: &Bucket) -> Result<bool, AwsError> {
    for prefix in [bucket.objects(), bucket.all_versions()] {
        let page = ctx.meta.range(RangeRequest::prefix(&prefix, 1), call.deadline).await.map_err(|e| from_store(&e))?;
        if !page.entries.is_empty() {
            return Ok(false);
        }
    }
    Ok(true)
}

pub struct DeleteBucket;

impl OnBucket for DeleteBucket {
    type Request = NoFields;
    on_bucket!(DeleteBucket, Access::Write, Plane::Control);

    /// The bucket first stops accepting objects, so that it is still empty when its record is deleted.
    async fn handle(
        ctx: &Arc<Context>,
        call: &Call,
        bucket: Bucket,
        _input: Input<NoFields>,
    ) -> Result<Value, AwsError> {
        let not_empty = || {
            let message = match bucket.versioning {
                Versioning::Never => "The bucket you tried to delete is not empty",
                _ => "The bucket you tried to delete is not empty. You must delete all versions in the bucket.",
            };
            AwsError::new("BucketNotEmpty", 409, message).with_extra("BucketName", json!(bucket.name))
        };
        if !is_empty(ctx, call, &bucket).await? {
            return Err(not_empty());
        }
        let open = bucket.open_key();
        ctx.write(call, vec![], vec![Op::Delete { key: open.clone() }]).await?;
        if !is_empty(ctx, call, &bucket).await? {
            let compares = vec![Compare::Exists(bucket_key(&bucket.name))];
            ctx.write(call, compares, vec![put(open, &())?]).await?;
            return Err(not_empty());
        }
        let uploads =
            PendingDeletion { not_before_unix_ms: 0, garbage: Garbage::Uploads { bucket: bucket.id.clone() } };
        let plan = || async {
            let found = ctx.find_bucket(call, &bucket.name).await?.filter(|found| found.record.id == bucket.id);
            let found = found.ok_or_else(|| no_bucket(&bucket.name))?;
            if !is_empty(ctx, call, &bucket).await? {
                return Err(not_empty());
            }
            let ops = vec![found.delete(), put(pending_key(&bucket.account, &bucket.id), &uploads)?];
            Ok(Change { compares: vec![found.unchanged(), Compare::Absent(open.clone())], ops, response: json!({}) })
        };
        ctx.store().commit(call, plan).await.map(|(response, _)| response)
    }
}
