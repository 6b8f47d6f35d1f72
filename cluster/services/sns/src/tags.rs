//! TagResource, UntagResource, ListTagsForResource, of topics.

use crate::prelude::*;
use breakwater_resources::{add_tags, listed};

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct TagRequest {
    resource_arn: String,
    tags: Vec<Tag>,
}

pub struct TagResource;

impl OnTopic for TagResource {
    on_topic!(TagResource, TagRequest, Access::Tagging);

    fn arn(_call: &Call, request: &TagRequest) -> String {
        request.resource_arn.clone()
    }

    fn tags(request: &TagRequest) -> Option<&[Tag]> {
        Some(&request.tags)
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: TagRequest) -> Result<Value, AwsError> {
        ctx.commit(call, || async {
            let mut found = ctx.topic(call, &request.resource_arn).await?;
            add_tags(&mut found.record.tags, &request.tags)?;
            Ok(Change { compares: vec![found.unchanged()], ops: vec![found.put()?], response: json!({}) })
        })
        .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct UntagRequest {
    resource_arn: String,
    tag_keys: Vec<String>,
}

pub struct UntagResource;

impl OnTopic for UntagResource {
    on_topic!(UntagResource, UntagRequest, Access::Tagging);

    fn arn(_call: &Call, request: &UntagRequest) -> String {
        request.resource_arn.clone()
    }

    fn tag_keys(request: &UntagRequest) -> Option<&[String]> {
        Some(&request.tag_keys)
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: UntagRequest) -> Result<Value, AwsError> {
        ctx.commit(call, || async {
            let mut found = ctx.topic(call, &request.resource_arn).await?;
            found.record.tags.retain(|key, _| !request.tag_keys.contains(key));
            Ok(Change { compares: vec![found.unchanged()], ops: vec![found.put()?], response: json!({}) })
        })
        .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ListRequest {
    resource_arn: String,
}

pub struct ListTagsForResource;

impl OnTopic for ListTagsForResource {
    on_topic!(ListTagsForResource, ListRequest, Access::Read);

    fn arn(_call: &Call, request: &ListRequest) -> String {
        request.resource_arn.clone()
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ListRequest) -> Result<Value, AwsError> {
        Ok(json!({"Tags": listed(&ctx.topic(call, &request.resource_arn).await?.record.tags)}))
    }
}
