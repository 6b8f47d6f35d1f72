//! ListTagsForResource, TagResource and UntagResource of the S3 Control API, which name a bucket by its ARN. Unlike
//! PutBucketTagging, they also change the tags of a bucket that has attribute-based access control enabled.

use crate::attributes::{BUCKET_TAGS_MAX, check_tags, describe_tags, tag_set};
use crate::context::Context;
use crate::errors::{invalid_request, not_implemented};
use crate::on_bucket::{Input, OnBucket};
use crate::prelude::on_bucket;
use crate::record::Bucket;
use breakwater_aws::{Access, AwsError, Call, ConditionKeys, Plane};
use breakwater_resources::{Tag, is_system_tag, request_tags, user_tags};
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::Arc;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct BucketArn {
    /// The bucket's owner.
    pub account_id: String,
    resource_arn: String,
}

impl BucketArn {
    pub fn name(&self) -> Result<&str, AwsError> {
        if !self.resource_arn.starts_with("arn:aws:s3") {
            return Err(invalid_request("The ARN of the resource is not valid."));
        }
        let name = self.resource_arn.strip_prefix("arn:aws:s3:::").filter(|name| !name.contains('/'));
        name.ok_or_else(|| not_implemented("Tagging of resources other than general purpose buckets"))
    }
}

pub struct ListTagsForResource;

impl OnBucket for ListTagsForResource {
    type Request = BucketArn;
    on_bucket!(ListTagsForResource, Access::List, Plane::Control);

    fn bucket_arn(request: &BucketArn) -> Option<&BucketArn> {
        Some(request)
    }

    async fn handle(
        _ctx: &Arc<Context>,
        _call: &Call,
        bucket: Bucket,
        _input: Input<BucketArn>,
    ) -> Result<Value, AwsError> {
        Ok(json!({"Tags": describe_tags(&bucket.tags)}))
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct TagRequest {
    #[serde(flatten)]
    bucket: BucketArn,
    #[serde(default)]
    tags: Vec<Tag>,
}

pub struct TagResource;

impl OnBucket for TagResource {
    type Request = TagRequest;
    on_bucket!(TagResource, Access::Tagging, Plane::Control);
    const CONDITION_KEYS: &[&[&str]] = &[&["aws:RequestTag/${TagKey}", "aws:TagKeys"]];

    fn bucket_arn(request: &TagRequest) -> Option<&BucketArn> {
        Some(&request.bucket)
    }

    fn set_keys(request: &TagRequest, _now_unix_ms: i64, keys: &mut ConditionKeys) {
        request_tags(keys, Some(&request.tags));
    }

    async fn handle(
        ctx: &Arc<Context>,
        call: &Call,
        bucket: Bucket,
        input: Input<TagRequest>,
    ) -> Result<Value, AwsError> {
        let added = tag_set(&input.request.tags, BUCKET_TAGS_MAX)?;
        let add = |changed: &mut Bucket| {
            changed.tags.extend(added.clone());
            check_tags(&user_tags(&changed.tags), BUCKET_TAGS_MAX)
        };
        ctx.change_bucket(call, &bucket, &add).await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct UntagRequest {
    #[serde(flatten)]
    bucket: BucketArn,
    #[serde(default)]
    tag_keys: Vec<String>,
}

pub struct UntagResource;

impl OnBucket for UntagResource {
    type Request = UntagRequest;
    on_bucket!(UntagResource, Access::Tagging, Plane::Control);
    const CONDITION_KEYS: &[&[&str]] = &[&["aws:TagKeys"]];

    fn bucket_arn(request: &UntagRequest) -> Option<&BucketArn> {
        Some(&request.bucket)
    }

    fn set_keys(request: &UntagRequest, _now_unix_ms: i64, keys: &mut ConditionKeys) {
        if !request.tag_keys.is_empty() {
            keys.set_many("aws:TagKeys", request.tag_keys.clone());
        }
    }

    async fn handle(
        ctx: &Arc<Context>,
        call: &Call,
        bucket: Bucket,
        input: Input<UntagRequest>,
    ) -> Result<Value, AwsError> {
        let remove = |changed: &mut Bucket| {
            if input.request.tag_keys.iter().any(|key| is_system_tag(key)) {
                return Err(AwsError::client("InvalidTag", "System tags cannot be removed by requester"));
            }
            changed.tags.retain(|key, _| !input.request.tag_keys.contains(key));
            Ok(())
        };
        ctx.change_bucket(call, &bucket, &remove).await
    }
}
