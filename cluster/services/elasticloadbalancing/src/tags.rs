//! AddTags, RemoveTags and DescribeTags. Unlike the kit's, they take several resources.

use crate::errors::invalid;
use crate::records::{self, BALANCER, Balancer, LISTENER, Listener, RULE, Rule, TargetGroup};
use crate::{API, Context, Operations};
use breakwater_aws::{Access, AwsError, Call};
use breakwater_compute_contract::Resource;
use breakwater_ec2::Store;
use breakwater_resources::{
    RequestTags, ResourceKind, ResourceOperation, ServiceContext, Tag, Tagged, Tags, operation, resource_entry,
};
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::sync::Arc;

pub const OPERATIONS: Operations =
    &[resource_entry::<AddTags>(), resource_entry::<RemoveTags>(), resource_entry::<DescribeTags>()];

const RESOURCES_MAX: usize = 20;

/// Validates the tags of a request.
pub fn parse(call: &Call, tags: &[Tag]) -> Result<Tags, AwsError> {
    if tags.iter().map(|tag| &tag.key).collect::<BTreeSet<_>>().len() < tags.len() {
        return Err(AwsError::client("DuplicateTagKeys", "A tag key was specified more than once"));
    }
    API.new_tags_of(call, tags)
}

/// Whether a resource has the tags that a repeated creation would give it.
pub fn includes(current: &Tags, requested: &Tags) -> bool {
    requested.iter().all(|(key, value)| current.get(key) == Some(value))
}

fn kinds(arns: &[String]) -> Result<Vec<(ResourceKind, &str)>, AwsError> {
    if !(1..=RESOURCES_MAX).contains(&arns.len()) {
        return Err(invalid(format!("Specify between 1 and {RESOURCES_MAX} resources")));
    }
    arns.iter().map(|arn| Ok((Context::kind_of(arn)?, arn.as_str()))).collect()
}

type Edit<'e> = &'e dyn Fn(&mut Tags) -> Result<(), AwsError>;

/// Returns the resulting tags of each resource.
fn edit_all(store: &mut Store<'_>, arns: &[String], edit: Edit<'_>) -> Result<Vec<Tags>, AwsError> {
    fn edit_one<R: Resource + Tagged>(store: &mut Store<'_>, arn: &str, edit: Edit<'_>) -> Result<Tags, AwsError> {
        let mut record: R = records::get(store, arn)?;
        edit(record.tags())?;
        store.put(&record)?;
        Ok(std::mem::take(record.tags()))
    }
    let edited = kinds(arns)?.into_iter().map(|(kind, arn)| match kind {
        _ if kind == BALANCER => edit_one::<Balancer>(store, arn, edit),
        _ if kind == LISTENER => edit_one::<Listener>(store, arn, edit),
        _ if kind == RULE => edit_one::<Rule>(store, arn, edit),
        _ => edit_one::<TargetGroup>(store, arn, edit),
    });
    edited.collect()
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct AddRequest {
    resource_arns: Vec<String>,
    tags: Vec<Tag>,
}

struct AddTags;

impl ResourceOperation for AddTags {
    operation!(AddTags, AddRequest, Access::Tagging, BALANCER);
    const OTHER_KINDS: &'static [ResourceKind] = Context::TAGGED_KINDS;
    const TAGS: RequestTags<AddRequest> = RequestTags::Adds(|request| &request.tags);

    fn resources(request: &AddRequest) -> Result<Vec<(ResourceKind, &str)>, AwsError> {
        kinds(&request.resource_arns)
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: AddRequest) -> Result<Value, AwsError> {
        parse(call, &request.tags)?;
        let add = |tags: &mut Tags| API.add_tags(tags, &request.tags);
        ctx.transact(call, &|store| edit_all(store, &request.resource_arns, &add).map(|_| json!({}))).await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct RemoveRequest {
    resource_arns: Vec<String>,
    tag_keys: Vec<String>,
}

struct RemoveTags;

impl ResourceOperation for RemoveTags {
    operation!(RemoveTags, RemoveRequest, Access::Tagging, BALANCER);
    const OTHER_KINDS: &'static [ResourceKind] = Context::TAGGED_KINDS;
    const TAGS: RequestTags<RemoveRequest> = RequestTags::Removes(|request| &request.tag_keys);

    fn resources(request: &RemoveRequest) -> Result<Vec<(ResourceKind, &str)>, AwsError> {
        kinds(&request.resource_arns)
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: RemoveRequest) -> Result<Value, AwsError> {
        let remove = |tags: &mut Tags| API.remove_tags(tags, &request.tag_keys);
        ctx.transact(call, &|store| edit_all(store, &request.resource_arns, &remove).map(|_| json!({}))).await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct DescribeRequest {
    resource_arns: Vec<String>,
}

struct DescribeTags;

impl ResourceOperation for DescribeTags {
    operation!(DescribeTags, DescribeRequest, Access::Read);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DescribeRequest) -> Result<Value, AwsError> {
        // This store is never committed.
        let all = edit_all(&mut ctx.read(call).await?, &request.resource_arns, &|_| Ok(()))?;
        let describe = |(arn, tags): (&String, &Tags)| json!({"ResourceArn": arn, "Tags": API.describe_tags(tags)});
        Ok(json!({"TagDescriptions": request.resource_arns.iter().zip(&all).map(describe).collect::<Value>()}))
    }
}
