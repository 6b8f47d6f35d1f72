//! AddTagsToResource, RemoveTagsFromResource, ListTagsForResource. They name a resource by type and id, not by ARN.

use crate::prelude::*;
use breakwater_resources::{RequestTags, Tagged, Tags};
use futures::future::BoxFuture;

const INVALID_ID: &str = "InvalidResourceId";

/// The values of `ResourceType` that this Region has, one on each line.
#[rustfmt::skip]
const TYPES: &[ResourceType] = &[
    ResourceType { read: read_parameter, ..ResourceType::of::<ParameterRecord>("Parameter") },
    ResourceType::of::<crate::documents::DocumentRecord>("Document"),
    ResourceType::of::<crate::windows::WindowRecord>("MaintenanceWindow"),
    ResourceType::of::<crate::patching::Baseline>("PatchBaseline"),
    ResourceType::of::<crate::associations::AssociationRecord>("Association"),
    ResourceType::of::<crate::automation::Execution>("Automation"),
];

/// The kinds of [`TYPES`].
pub const KINDS: [ResourceKind; TYPES.len()] = {
    let (mut kinds, mut index) = ([PARAMETER; TYPES.len()], 0);
    while index < TYPES.len() {
        kinds[index] = TYPES[index].kind;
        index += 1;
    }
    kinds
};

type Edit<'e> = &'e (dyn Fn(&mut Tags) -> Result<(), AwsError> + Sync);
type Outcome<'c, T> = BoxFuture<'c, Result<T, AwsError>>;

struct ResourceType {
    name: &'static str,
    kind: ResourceKind,
    read: for<'c> fn(&'c Context, &'c Call, &'c str) -> Outcome<'c, Tags>,
    edit: for<'c> fn(&'c Context, &'c Call, &'c str, Edit<'c>) -> Outcome<'c, Value>,
}

impl ResourceType {
    const fn of<R: Tagged + 'static>(name: &'static str) -> ResourceType {
        ResourceType { name, kind: R::KIND, read: read::<R>, edit: edit::<R> }
    }

    fn named(name: &str) -> Result<&'static ResourceType, AwsError> {
        let unknown =
            || AwsError::client(INVALID_ID, format!("There is no resource of type {name} in this region yet."));
        TYPES.iter().find(|known| known.name == name).ok_or_else(unknown)
    }
}

/// These operations have their own error for a missing resource.
fn invalid_id() -> AwsError {
    AwsError::client(INVALID_ID, "")
}

fn read<'c, R: Tagged + 'static>(ctx: &'c Context, call: &'c Call, id: &'c str) -> Outcome<'c, Tags> {
    Box::pin(async move { Ok(std::mem::take(ctx.find::<R>(call, id).await?.ok_or_else(invalid_id)?.record.tags())) })
}

/// An expired parameter has no tags, even while it is still stored.
fn read_parameter<'c>(ctx: &'c Context, call: &'c Call, id: &'c str) -> Outcome<'c, Tags> {
    Box::pin(async move { Ok(ctx.find_parameter(call, id).await?.ok_or_else(invalid_id)?.tags) })
}

fn edit<'c, R: Tagged + 'static>(ctx: &'c Context, call: &'c Call, id: &'c str, edit: Edit<'c>) -> Outcome<'c, Value> {
    Box::pin(ctx.commit(call, move || async move {
        let mut stored = ctx.find::<R>(call, id).await?.ok_or_else(invalid_id)?;
        edit(stored.record.tags())?;
        Ok(Change { compares: vec![stored.unchanged()], ops: vec![stored.put()?], response: json!({}) })
    }))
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
    const OTHER_KINDS: &'static [ResourceKind] = &KINDS;
    const TAGS: RequestTags<AddRequest> = RequestTags::Adds(|request| &request.tags);

    fn resources(request: &AddRequest) -> Result<Vec<(ResourceKind, &str)>, AwsError> {
        Ok(vec![(ResourceType::named(&request.resource_type)?.kind, &request.resource_id)])
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: AddRequest) -> Result<Value, AwsError> {
        let add = |tags: &mut Tags| API.add_tags(tags, &request.tags);
        (ResourceType::named(&request.resource_type)?.edit)(ctx, call, &request.resource_id, &add).await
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
    const OTHER_KINDS: &'static [ResourceKind] = &KINDS;
    const TAGS: RequestTags<RemoveRequest> = RequestTags::Removes(|request| &request.tag_keys);

    fn resources(request: &RemoveRequest) -> Result<Vec<(ResourceKind, &str)>, AwsError> {
        Ok(vec![(ResourceType::named(&request.resource_type)?.kind, &request.resource_id)])
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: RemoveRequest) -> Result<Value, AwsError> {
        let remove = |tags: &mut Tags| API.remove_tags(tags, &request.tag_keys);
        (ResourceType::named(&request.resource_type)?.edit)(ctx, call, &request.resource_id, &remove).await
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
    const OTHER_KINDS: &'static [ResourceKind] = &KINDS;

    fn resources(request: &ListRequest) -> Result<Vec<(ResourceKind, &str)>, AwsError> {
        Ok(vec![(ResourceType::named(&request.resource_type)?.kind, &request.resource_id)])
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ListRequest) -> Result<Value, AwsError> {
        let tags = (ResourceType::named(&request.resource_type)?.read)(ctx, call, &request.resource_id).await?;
        Ok(json!({"TagList": API.describe_tags(&tags)}))
    }
}

pub const OPERATIONS: &[OperationEntry<Context>] = &[
    resource_entry::<AddTagsToResource>(),
    resource_entry::<ListTagsForResource>(),
    resource_entry::<RemoveTagsFromResource>(),
];
