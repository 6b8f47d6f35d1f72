//! AddTagsToResource, RemoveTagsFromResource, ListTagsForResource. They name a resource by type and id, not by ARN.

use crate::prelude::*;
use breakwater_resources::RequestTags;

const INVALID_ID: &str = "InvalidResourceId";

/// Parameters are the only resources of Systems Manager in this Region.
fn parameter<'r>(kind: &str, id: &'r str) -> Result<Vec<(ResourceKind, &'r str)>, AwsError> {
    match kind {
        "Parameter" => Ok(vec![(PARAMETER, id)]),
        _ => Err(AwsError::client(INVALID_ID, format!("There is no resource of type {kind} in this region yet."))),
    }
}

/// These operations have their own error for a missing parameter.
fn translate(e: AwsError) -> AwsError {
    if e.code == not_found().code { AwsError::client(INVALID_ID, "") } else { e }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct AddRequest {
    resource_type: String,
    resource_id: String,
    tags: Vec<Tag>,
}

pub struct AddTagsToResource;

impl ResourceOperation for AddTagsToResource {
    operation!(AddTagsToResource, AddRequest, Access::Tagging, PARAMETER);
    const TAGS: RequestTags<AddRequest> = RequestTags::Adds(|request| &request.tags);

    fn resources(request: &AddRequest) -> Result<Vec<(ResourceKind, &str)>, AwsError> {
        parameter(&request.resource_type, &request.resource_id)
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: AddRequest) -> Result<Value, AwsError> {
        let add = |record: &mut ParameterRecord| API.add_tags(&mut record.tags, &request.tags).map(|()| json!({}));
        ctx.update(call, &request.resource_id, add).await.map_err(translate)
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct RemoveRequest {
    resource_type: String,
    resource_id: String,
    tag_keys: Vec<String>,
}

pub struct RemoveTagsFromResource;

impl ResourceOperation for RemoveTagsFromResource {
    operation!(RemoveTagsFromResource, RemoveRequest, Access::Tagging, PARAMETER);
    const TAGS: RequestTags<RemoveRequest> = RequestTags::Removes(|request| &request.tag_keys);

    fn resources(request: &RemoveRequest) -> Result<Vec<(ResourceKind, &str)>, AwsError> {
        parameter(&request.resource_type, &request.resource_id)
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: RemoveRequest) -> Result<Value, AwsError> {
        let remove = |record: &mut ParameterRecord| {
            record.tags.retain(|key, _| !request.tag_keys.contains(key));
            Ok(json!({}))
        };
        ctx.update(call, &request.resource_id, remove).await.map_err(translate)
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ListRequest {
    resource_type: String,
    resource_id: String,
}

pub struct ListTagsForResource;

impl ResourceOperation for ListTagsForResource {
    operation!(ListTagsForResource, ListRequest, Access::Read, PARAMETER);

    fn resources(request: &ListRequest) -> Result<Vec<(ResourceKind, &str)>, AwsError> {
        parameter(&request.resource_type, &request.resource_id)
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ListRequest) -> Result<Value, AwsError> {
        let record = ctx.find_parameter(call, &request.resource_id).await?.ok_or_else(|| translate(not_found()))?;
        Ok(json!({"TagList": API.describe_tags(&record.tags)}))
    }
}

pub const OPERATIONS: &[OperationEntry<Context>] = &[
    resource_entry::<AddTagsToResource>(),
    resource_entry::<ListTagsForResource>(),
    resource_entry::<RemoveTagsFromResource>(),
];
