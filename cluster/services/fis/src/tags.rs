//! The tags of templates and experiments. The kit's tagging operations don't apply, because FIS's members begin in lower
//! case.

use crate::experiment::{EXPERIMENT, Experiment};
use crate::prelude::*;
use crate::templates::{TEMPLATE, Template};

pub const OPERATIONS: &[OperationEntry<Context>] =
    &[resource_entry::<TagResource>(), resource_entry::<UntagResource>(), resource_entry::<ListTagsForResource>()];

fn resource(arn: &str) -> Result<Vec<(ResourceKind, &str)>, AwsError> {
    Ok(vec![(Context::kind_of(arn)?, arn)])
}

async fn edit(
    ctx: &Context,
    call: &Call,
    arn: &str,
    change: impl Fn(&mut Tags) -> Result<(), AwsError> + Send + Sync,
) -> Result<Value, AwsError> {
    if TEMPLATE.matches(arn) {
        return ctx.update(call, arn, |template: &mut Template| change(template.tags()).map(|()| json!({}))).await;
    }
    ctx.update(call, arn, |experiment: &mut Experiment| change(experiment.tags()).map(|()| json!({}))).await
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct TagRequest {
    resource_arn: String,
    #[serde(deserialize_with = "list_or_map")]
    tags: Vec<Tag>,
}

pub struct TagResource;

impl ResourceOperation for TagResource {
    operation!(TagResource, TagRequest, Access::Tagging, TEMPLATE);
    const OTHER_KINDS: &'static [ResourceKind] = &[EXPERIMENT];
    const TAGS: RequestTags<TagRequest> = RequestTags::Adds(|request| &request.tags);

    fn resources(request: &TagRequest) -> Result<Vec<(ResourceKind, &str)>, AwsError> {
        resource(&request.resource_arn)
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: TagRequest) -> Result<Value, AwsError> {
        edit(ctx, call, &request.resource_arn, |tags| API.add_tags(tags, &request.tags)).await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct UntagRequest {
    resource_arn: String,
    #[serde(default)]
    tag_keys: Vec<String>,
}

pub struct UntagResource;

impl ResourceOperation for UntagResource {
    operation!(UntagResource, UntagRequest, Access::Tagging, TEMPLATE);
    const OTHER_KINDS: &'static [ResourceKind] = &[EXPERIMENT];
    const TAGS: RequestTags<UntagRequest> = RequestTags::Removes(|request| &request.tag_keys);

    fn resources(request: &UntagRequest) -> Result<Vec<(ResourceKind, &str)>, AwsError> {
        resource(&request.resource_arn)
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: UntagRequest) -> Result<Value, AwsError> {
        let remove = |tags: &mut Tags| {
            tags.retain(|key, _| !request.tag_keys.contains(key));
            Ok(())
        };
        edit(ctx, call, &request.resource_arn, remove).await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ListRequest {
    resource_arn: String,
}

pub struct ListTagsForResource;

impl ResourceOperation for ListTagsForResource {
    operation!(ListTagsForResource, ListRequest, Access::Read, TEMPLATE);
    const OTHER_KINDS: &'static [ResourceKind] = &[EXPERIMENT];

    fn resources(request: &ListRequest) -> Result<Vec<(ResourceKind, &str)>, AwsError> {
        resource(&request.resource_arn)
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ListRequest) -> Result<Value, AwsError> {
        let arn = &request.resource_arn;
        let tags = match TEMPLATE.matches(arn) {
            true => ctx.get::<Template>(call, arn).await?.record.tags().clone(),
            false => ctx.get::<Experiment>(call, arn).await?.record.tags,
        };
        Ok(json!({"tags": tags}))
    }
}
