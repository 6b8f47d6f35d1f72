//! TagResources and UntagResources.

use crate::lookup::{Lookup, ParsedArn};
use crate::taggable::{self, TaggableResource};
use crate::{Context, Reader, invalid};
use breakwater_aws::{Access, AwsError, Call};
use breakwater_descriptions::tags::TagChange;
use breakwater_descriptions::{Caller, Form};
use breakwater_resources::{RequestTags, ResourceOperation, Tag, Tags, is_system_tag, list_or_map, operation};
use futures::future::join_all;
use serde::Deserialize;
use serde_json::{Map, Value, json};
use std::sync::Arc;

/// Changes of one service may conflict with each other, and are then retried.
const CONCURRENCY_MAX: usize = 4;

async fn change_one(
    client: &dyn Caller,
    resource: Option<&TaggableResource>,
    change: &TagChange,
) -> Result<(), AwsError> {
    let missing = || invalid("The resource does not exist in this account, or its type has no tags.".to_owned());
    let resource = resource.ok_or_else(missing)?;
    let tagging = resource.of_type.tagging;
    if tagging.add.is_empty() {
        return Err(invalid("Only an update of the resource itself changes its tags.".to_owned()));
    }
    if change.added.keys().chain(&change.removed).any(|key| is_system_tag(key)) {
        return Err(invalid("Tag keys that begin with aws: are reserved for AWS.".to_owned()));
    }
    let current = if tagging.form == Form::Set { resource.read_tags(client).await? } else { Tags::new() };
    for (operation, request) in tagging.steps(&resource.id, &resource.description, change, current) {
        client.send(resource.of_type.kind.service, operation, request).await?;
    }
    Ok(())
}

async fn change_all(ctx: &Context, call: &Call, arns: &[String], change: &TagChange) -> Result<Value, AwsError> {
    let arns = ParsedArn::parse_all(arns)?;
    if let Some(other) = arns.iter().find(|arn| !["", call.scope.region.as_str()].contains(&arn.region)) {
        return Err(invalid(format!("The Region in the ARN {} is not the Region of this request.", other.text)));
    }
    let lookup = Lookup { reader: &Reader { ctx, call }, scope: &call.scope, types: &taggable::types() };
    let resources = lookup.find_all(&arns).await?;
    let client = ctx.clients.as_caller(call);
    let mut failures = Map::new();
    for chunk in arns.chunks(CONCURRENCY_MAX) {
        let changes = Vec::from_iter(chunk.iter().map(|arn| change_one(&client, resources.get(arn.text), change)));
        for (arn, result) in chunk.iter().zip(join_all(changes).await) {
            if let Err(e) = result {
                let code = if e.status >= 500 { "InternalServiceException" } else { &e.code };
                let failure = json!({"StatusCode": e.status, "ErrorCode": code, "ErrorMessage": e.message});
                failures.insert(arn.text.to_owned(), failure);
            }
        }
    }
    Ok(json!({"FailedResourcesMap": failures}))
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct TagRequest {
    #[serde(rename = "ResourceARNList")]
    arns: Vec<String>,
    #[serde(deserialize_with = "list_or_map")]
    tags: Vec<Tag>,
}

pub struct TagResources;

impl ResourceOperation for TagResources {
    operation!(TagResources, TagRequest, Access::Tagging);
    const TAGS: RequestTags<TagRequest> = RequestTags::Adds(|request| &request.tags);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: TagRequest) -> Result<Value, AwsError> {
        let added = request.tags.into_iter().map(|tag| (tag.key, tag.value)).collect();
        change_all(ctx, call, &request.arns, &TagChange { added, removed: Vec::new() }).await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct UntagRequest {
    #[serde(rename = "ResourceARNList")]
    arns: Vec<String>,
    tag_keys: Vec<String>,
}

pub struct UntagResources;

impl ResourceOperation for UntagResources {
    operation!(UntagResources, UntagRequest, Access::Tagging);
    const TAGS: RequestTags<UntagRequest> = RequestTags::Removes(|request| &request.tag_keys);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: UntagRequest) -> Result<Value, AwsError> {
        change_all(ctx, call, &request.arns, &TagChange { added: Tags::new(), removed: request.tag_keys }).await
    }
}
