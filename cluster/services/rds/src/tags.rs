//! AddTagsToResource, RemoveTagsFromResource, ListTagsForResource.

use crate::parameter_groups::ParameterGroupRecord;
use crate::prelude::*;
use crate::snapshots::SnapshotRecord;
use crate::subnet_groups::SubnetGroupRecord;
use crate::subscriptions::SubscriptionRecord;
use breakwater_resources::{Edit, Tags, listed};

fn kind_of(named: &str) -> Result<Kind, AwsError> {
    Kind::of(Context::KINDS, named).ok_or_else(|| invalid_parameter(format!("Invalid resource name: {named}")))
}

async fn change(ctx: &Context, call: &Call, named: &str, edit: Edit<'_>) -> Result<Value, AwsError> {
    match kind_of(named)?.word {
        "snapshot" => ctx.edit_tags::<SnapshotRecord>(call, named, edit).await,
        "pg" => ctx.edit_tags::<ParameterGroupRecord>(call, named, edit).await,
        "subgrp" => ctx.edit_tags::<SubnetGroupRecord>(call, named, edit).await,
        "es" => ctx.edit_tags::<SubscriptionRecord>(call, named, edit).await,
        _ => ctx.edit_tags::<InstanceRecord>(call, named, edit).await,
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct AddRequest {
    resource_name: String,
    tags: Vec<Tag>,
}

pub struct AddTagsToResource;

impl OnResource for AddTagsToResource {
    type Context = Context;
    type Request = AddRequest;
    const NAME: &'static str = "AddTagsToResource";
    const ACTION: &'static str = "rds:AddTagsToResource";
    const ACCESS: Access = Access::Tagging;
    const KIND: Kind = INSTANCE;
    const ANY_KIND: bool = true;

    fn named(request: &AddRequest) -> &str {
        &request.resource_name
    }

    fn tags(request: &AddRequest) -> Option<&[Tag]> {
        Some(&request.tags)
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: AddRequest) -> Result<Value, AwsError> {
        change(ctx, call, &request.resource_name, &|tags| add_tags(tags, &request.tags)).await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct RemoveRequest {
    resource_name: String,
    tag_keys: Vec<String>,
}

pub struct RemoveTagsFromResource;

impl OnResource for RemoveTagsFromResource {
    type Context = Context;
    type Request = RemoveRequest;
    const NAME: &'static str = "RemoveTagsFromResource";
    const ACTION: &'static str = "rds:RemoveTagsFromResource";
    const ACCESS: Access = Access::Tagging;
    const KIND: Kind = INSTANCE;
    const ANY_KIND: bool = true;

    fn named(request: &RemoveRequest) -> &str {
        &request.resource_name
    }

    fn tag_keys(request: &RemoveRequest) -> Option<&[String]> {
        Some(&request.tag_keys)
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: RemoveRequest) -> Result<Value, AwsError> {
        let remove = |tags: &mut Tags| {
            tags.retain(|key, _| !request.tag_keys.contains(key));
            Ok(())
        };
        change(ctx, call, &request.resource_name, &remove).await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ListRequest {
    resource_name: String,
}

pub struct ListTagsForResource;

impl OnResource for ListTagsForResource {
    type Context = Context;
    type Request = ListRequest;
    const NAME: &'static str = "ListTagsForResource";
    const ACTION: &'static str = "rds:ListTagsForResource";
    const ACCESS: Access = Access::Read;
    const KIND: Kind = INSTANCE;
    const ANY_KIND: bool = true;

    fn named(request: &ListRequest) -> &str {
        &request.resource_name
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ListRequest) -> Result<Value, AwsError> {
        let named = &request.resource_name;
        let kind = kind_of(named)?;
        let tags = ctx.tags(call, kind, named).await?.ok_or_else(|| (kind.not_found)(named))?;
        Ok(json!({"TagList": listed(&tags)}))
    }
}
