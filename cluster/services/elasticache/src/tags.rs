//! AddTagsToResource, RemoveTagsFromResource, ListTagsForResource.

use crate::parameter_groups::ParameterGroupRecord;
use crate::prelude::*;
use crate::snapshots::SnapshotRecord;
use crate::subnet_groups::SubnetGroupRecord;
use crate::user_groups::UserGroupRecord;
use crate::users::UserRecord;
use breakwater_resources::{Edit, listed};

fn kind_of(named: &str) -> Result<Kind, AwsError> {
    let invalid = || AwsError::client("InvalidARN", format!("{named} is not a valid ARN of a resource."));
    Kind::of(Context::KINDS, named).ok_or_else(invalid)
}

async fn change(ctx: &Context, call: &Call, named: &str, edit: Edit<'_>) -> Result<Value, AwsError> {
    match kind_of(named)?.word {
        "replicationgroup" => ctx.edit_tags::<ReplicationGroup>(call, named, edit).await,
        "parametergroup" => ctx.edit_tags::<ParameterGroupRecord>(call, named, edit).await,
        "snapshot" => ctx.edit_tags::<SnapshotRecord>(call, named, edit).await,
        "subnetgroup" => ctx.edit_tags::<SubnetGroupRecord>(call, named, edit).await,
        "user" => ctx.edit_tags::<UserRecord>(call, named, edit).await,
        "usergroup" => ctx.edit_tags::<UserGroupRecord>(call, named, edit).await,
        _ => match ctx.named_by_member(call, named).await? {
            // A member has the tags of its group.
            Some(group) if ctx.resource::<Cluster>(call, named).await?.is_none() => {
                ctx.edit_tags::<ReplicationGroup>(call, &group, edit).await
            }
            _ => ctx.edit_tags::<Cluster>(call, named, edit).await,
        },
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
    on_resource!(AddTagsToResource, AddRequest, Access::Tagging, CLUSTER);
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
    on_resource!(RemoveTagsFromResource, RemoveRequest, Access::Tagging, CLUSTER);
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
    on_resource!(ListTagsForResource, ListRequest, Access::Read, CLUSTER);
    const ANY_KIND: bool = true;

    fn named(request: &ListRequest) -> &str {
        &request.resource_name
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ListRequest) -> Result<Value, AwsError> {
        let named = &request.resource_name;
        let kind = kind_of(named)?;
        let tags = Resources::tags(&**ctx, call, kind, named).await?.ok_or_else(|| (kind.not_found)(named))?;
        Ok(json!({"TagList": listed(&tags)}))
    }
}
