//! ListTagsForResource and UpdateTagsForResource. The second needs the actions AddTags and RemoveTags, as its request
//! decides, so the service kit's tagging operations don't fit.

use crate::applications::Application;
use crate::errors::invalid;
use crate::templates::Template;
use crate::versions::Version;
use crate::{API, Context, environment_queries, names};
use breakwater_aws::{Access, Arn, AwsError, Call, ConditionKeys, Operation, Part, Plane};
use breakwater_resources::{ServiceContext, Tag, Tagged, Tags, request_tags, resource_tags};
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::Arc;

const ADD_TAGS: &str = "elasticbeanstalk:AddTags";
const REMOVE_TAGS: &str = "elasticbeanstalk:RemoveTags";
const RESOURCE_TAG: &str = "aws:ResourceTag/${TagKey}";

pub fn not_found(arn: &str) -> AwsError {
    AwsError::client("ResourceNotFoundException", format!("Resource not found for ARN '{arn}'."))
}

/// A resource by its stored name, or an environment by its id.
enum Resource {
    Application(String),
    Version(String),
    Template(String),
    Environment(String),
}

async fn tags_of<R: Tagged>(ctx: &Context, call: &Call, name: &str) -> Result<Option<Tags>, AwsError> {
    Ok(ctx.find::<R>(call, name).await?.map(|mut stored| std::mem::take(stored.record.tags())))
}

/// Returns None if the resource doesn't exist, which only an authorized caller may learn.
async fn find(ctx: &Context, call: &Call, arn: &str) -> Result<Option<(Resource, Tags)>, AwsError> {
    let prefix = Arn::new(&call.scope, API.name, "");
    let Some((word, name)) = arn.strip_prefix(prefix.as_str()).and_then(|resource| resource.split_once('/')) else {
        return Err(invalid(
            "ResourceArn must name a resource of Elastic Beanstalk in your account and Region.".to_owned(),
        ));
    };
    let (resource, tags) = match word {
        "application" => (Resource::Application(name.to_owned()), tags_of::<Application>(ctx, call, name).await?),
        "applicationversion" => (Resource::Version(name.to_owned()), tags_of::<Version>(ctx, call, name).await?),
        "configurationtemplate" => (Resource::Template(name.to_owned()), tags_of::<Template>(ctx, call, name).await?),
        "environment" => {
            let mut environments = environment_queries::live(ctx, call).await?.into_iter();
            let environment = environments.find(|one| names::nested(&one.application, &one.name) == name);
            return Ok(environment.map(|environment| (Resource::Environment(environment.id), environment.tags)));
        }
        _ => return Err(AwsError::client("ResourceTypeNotSupportedException", "This type of resource has no tags.")),
    };
    Ok(tags.map(|tags| (resource, tags)))
}

fn set_resource_tags(keys: &mut ConditionKeys, target: Option<&(Resource, Tags)>) {
    if let Some((_, tags)) = target {
        resource_tags(keys, tags, None);
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ListRequest {
    resource_arn: String,
    #[serde(skip)]
    target: Option<(Resource, Tags)>,
}

pub struct ListTagsForResource;

impl Operation for ListTagsForResource {
    type Context = Context;
    type Request = ListRequest;
    type Response = Value;
    const NAME: &'static str = "ListTagsForResource";
    const ACTION: &'static str = "elasticbeanstalk:ListTagsForResource";
    const ACCESS: Access = Access::Read;
    const PLANE: Plane = Plane::Control;
    const RESOURCE_TYPE: &'static str = "application";
    const CONDITION_KEYS: &'static [&'static str] = &[RESOURCE_TAG];

    async fn prepare(ctx: &Arc<Context>, call: &Call, request: &mut ListRequest) -> Result<(), AwsError> {
        request.target = find(ctx, call, &request.resource_arn).await?;
        Ok(())
    }

    fn conditions(_ctx: &Context, _call: &Call, request: &ListRequest, keys: &mut ConditionKeys) {
        set_resource_tags(keys, request.target.as_ref());
    }

    fn resources(_ctx: &Context, _call: &Call, request: &ListRequest) -> Vec<Arn> {
        vec![Arn::raw(&request.resource_arn)]
    }

    async fn handle(_ctx: &Arc<Context>, _call: &Call, request: ListRequest) -> Result<Value, AwsError> {
        let (_, tags) = request.target.ok_or_else(|| not_found(&request.resource_arn))?;
        Ok(json!({"ResourceArn": request.resource_arn, "ResourceTags": API.describe_tags(&tags)}))
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct TagChange {
    resource_arn: String,
    #[serde(default)]
    tags_to_add: Vec<Tag>,
    #[serde(default)]
    tags_to_remove: Vec<String>,
    #[serde(skip)]
    target: Option<(Resource, Tags)>,
}

impl TagChange {
    pub fn apply(&self, tags: &mut Tags) -> Result<(), AwsError> {
        API.remove_tags(tags, &self.tags_to_remove)?;
        API.add_tags(tags, &self.tags_to_add)
    }

    async fn commit<R: Tagged>(&self, ctx: &Context, call: &Call, name: &str) -> Result<Value, AwsError> {
        ctx.update(call, name, |record: &mut R| self.apply(record.tags()).map(|()| json!({}))).await
    }

    fn part(&self, action: &'static str) -> Part<'_> {
        let conditions = Box::new(move |keys: &mut ConditionKeys| {
            set_resource_tags(keys, self.target.as_ref());
            match action {
                ADD_TAGS => request_tags(keys, Some(&self.tags_to_add)),
                _ => keys.set_many("aws:TagKeys", self.tags_to_remove.clone()),
            }
        });
        Part { action, resource: Arn::raw(&self.resource_arn), conditions, policy: None, owner: None }
    }
}

pub struct UpdateTagsForResource;

impl Operation for UpdateTagsForResource {
    type Context = Context;
    type Request = TagChange;
    type Response = Value;
    const NAME: &'static str = "UpdateTagsForResource";
    const ACTION: &'static str = ADD_TAGS;
    const ACCESS: Access = Access::Tagging;
    const PLANE: Plane = Plane::Control;
    const RESOURCE_TYPE: &'static str = "application";
    const CONDITION_KEYS: &'static [&'static str] = &["aws:RequestTag/${TagKey}", RESOURCE_TAG, "aws:TagKeys"];
    const FURTHER_ACTIONS: &'static [&'static str] = &[REMOVE_TAGS];

    async fn prepare(ctx: &Arc<Context>, call: &Call, request: &mut TagChange) -> Result<(), AwsError> {
        // Such a request would have no part to authorize.
        if request.tags_to_add.is_empty() && request.tags_to_remove.is_empty() {
            return Err(invalid("Specify TagsToAdd or TagsToRemove.".to_owned()));
        }
        request.target = find(ctx, call, &request.resource_arn).await?;
        Ok(())
    }

    fn resources(_ctx: &Context, _call: &Call, _request: &TagChange) -> Vec<Arn> {
        Vec::new()
    }

    fn parts<'r>(_ctx: &Context, _call: &Call, request: &'r TagChange) -> Vec<Part<'r>> {
        let actions = [(ADD_TAGS, request.tags_to_add.len()), (REMOVE_TAGS, request.tags_to_remove.len())];
        actions.into_iter().filter(|(_, count)| *count > 0).map(|(action, _)| request.part(action)).collect()
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: TagChange) -> Result<Value, AwsError> {
        match &request.target.as_ref().ok_or_else(|| not_found(&request.resource_arn))?.0 {
            Resource::Application(name) => request.commit::<Application>(ctx, call, name).await,
            Resource::Version(name) => request.commit::<Version>(ctx, call, name).await,
            Resource::Template(name) => request.commit::<Template>(ctx, call, name).await,
            Resource::Environment(id) => environment_queries::update_tags(ctx, call, id, &request).await,
        }
    }
}
