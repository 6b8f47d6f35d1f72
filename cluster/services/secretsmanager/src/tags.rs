//! TagResource, UntagResource.

use crate::prelude::*;
use breakwater_resources::request_tags;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct TagRequest {
    secret_id: String,
    tags: Vec<Tag>,
}

pub struct TagResource;

impl OnSecret for TagResource {
    secret_operation!(TagResource, TagRequest, Access::Tagging);
    const CONDITION_KEYS: &'static [&'static str] = &["aws:RequestTag/${TagKey}", "aws:TagKeys"];

    fn conditions(request: &TagRequest, _key: Option<&Key>, keys: &mut ConditionKeys) {
        request_tags(keys, Some(&request.tags));
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, secret: Secret, request: TagRequest) -> Result<Value, AwsError> {
        secret.must_not_be_deleted()?;
        ctx.change(call, &secret, |record| {
            API.add_tags(&mut record.tags, &request.tags)?;
            Ok((json!({}), vec![]))
        })
        .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct UntagRequest {
    secret_id: String,
    tag_keys: Vec<String>,
}

pub struct UntagResource;

impl OnSecret for UntagResource {
    secret_operation!(UntagResource, UntagRequest, Access::Tagging);
    const CONDITION_KEYS: &'static [&'static str] = &["aws:TagKeys"];

    fn conditions(request: &UntagRequest, _key: Option<&Key>, keys: &mut ConditionKeys) {
        keys.set_many("aws:TagKeys", request.tag_keys.clone());
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, secret: Secret, request: UntagRequest) -> Result<Value, AwsError> {
        secret.must_not_be_deleted()?;
        ctx.change(call, &secret, |record| {
            API.remove_tags(&mut record.tags, &request.tag_keys)?;
            Ok((json!({}), vec![]))
        })
        .await
    }
}
