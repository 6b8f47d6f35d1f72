//! The tags of filters. The kit's tagging operations don't apply, because Inspector's members begin in lower case.

use crate::filters::{FILTER, Filter};
use crate::prelude::*;
use breakwater_resources::{RequestTags, Tag, list_or_map};

pub const OPERATIONS: &[OperationEntry<Context>] =
    &[resource_entry::<TagResource>(), resource_entry::<UntagResource>(), resource_entry::<ListTagsForResource>()];

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct TagRequest {
    resource_arn: String,
    #[serde(deserialize_with = "list_or_map")]
    tags: Vec<Tag>,
}

pub struct TagResource;

impl ResourceOperation for TagResource {
    operation!(TagResource, TagRequest, Access::Tagging, FILTER);
    const TAGS: RequestTags<TagRequest> = RequestTags::Adds(|request| &request.tags);

    fn name(request: &TagRequest) -> &str {
        &request.resource_arn
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: TagRequest) -> Result<Value, AwsError> {
        let add = |filter: &mut Filter| API.add_tags(&mut filter.tags, &request.tags).map(|()| json!({}));
        ctx.update(call, &request.resource_arn, add).await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct UntagRequest {
    resource_arn: String,
    tag_keys: Vec<String>,
}

pub struct UntagResource;

impl ResourceOperation for UntagResource {
    operation!(UntagResource, UntagRequest, Access::Tagging, FILTER);
    const TAGS: RequestTags<UntagRequest> = RequestTags::Removes(|request| &request.tag_keys);

    fn name(request: &UntagRequest) -> &str {
        &request.resource_arn
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: UntagRequest) -> Result<Value, AwsError> {
        let remove = |filter: &mut Filter| {
            filter.tags.retain(|key, _| !request.tag_keys.contains(key));
            Ok(json!({}))
        };
        ctx.update(call, &request.resource_arn, remove).await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ListRequest {
    resource_arn: String,
}

pub struct ListTagsForResource;

impl ResourceOperation for ListTagsForResource {
    operation!(ListTagsForResource, ListRequest, Access::Read, FILTER);

    fn name(request: &ListRequest) -> &str {
        &request.resource_arn
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ListRequest) -> Result<Value, AwsError> {
        Ok(json!({"tags": ctx.get::<Filter>(call, &request.resource_arn).await?.record.tags}))
    }
}
