//! TagResource.

use breakwater_aws::{Access, Arn, AwsError, Call, ConditionKeys, Operation, Plane};
use breakwater_dynamodb::node::Context;
use breakwater_dynamodb::operations::conditions::{request_tags, until_known_by_arn};
use breakwater_dynamodb::operations::errors::invalid;
use breakwater_dynamodb::operations::shapes::Tag;
use breakwater_dynamodb::operations::validate::Constraints;
use serde::Deserialize;
use serde_json::Value;
use std::sync::Arc;

pub struct TagResource;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Request {
    resource_arn: Option<String>,
    tags: Option<Vec<Tag>>,
}

pub const TAGS_MAX: usize = 50;

pub fn too_many_tags() -> AwsError {
    AwsError::client("LimitExceededException", format!("Too many tags: at most {TAGS_MAX} are allowed"))
}

impl Operation for TagResource {
    type Context = Context;
    type Request = Request;
    type Response = Value;
    const NAME: &'static str = "TagResource";
    const ACTION: &'static str = "dynamodb:TagResource";
    const ACCESS: Access = Access::Tagging;
    const PLANE: Plane = Plane::Control;
    const RESOURCE_TYPE: &'static str = "table";
    const CONDITION_KEYS: &'static [&'static str] = &["aws:RequestTag/${TagKey}", "aws:TagKeys"];

    fn validate(_call: &Call, request: &Request) -> Result<(), AwsError> {
        let mut constraints = Constraints::default();
        if request.resource_arn.is_none() {
            constraints.null("resourceArn");
        }
        match &request.tags {
            None => constraints.null("tags"),
            Some(tags) => constraints.tags(tags),
        }
        constraints.finish()
    }

    fn conditions(_ctx: &Context, _call: &Call, request: &Request, keys: &mut ConditionKeys) {
        request_tags(request.tags.as_deref(), keys);
    }

    async fn prepare(ctx: &Arc<Context>, call: &Call, request: &mut Request) -> Result<(), AwsError> {
        until_known_by_arn(ctx, call, request.resource_arn.as_deref()).await
    }

    fn resources(_ctx: &Context, _call: &Call, request: &Request) -> Vec<Arn> {
        vec![Arn::raw(request.resource_arn.clone().unwrap_or_default())]
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: Request) -> Result<Value, AwsError> {
        let tags = request.tags.unwrap_or_default();
        if tags.is_empty() {
            return Err(invalid("Atleast one Tag needs to be provided as Input."));
        }
        super::update_table::change(ctx, call, request.resource_arn.as_deref(), |table| {
            for tag in &tags {
                table.tags.insert(tag.key.clone(), tag.value.clone());
            }
            if table.tags.len() > TAGS_MAX {
                return Err(too_many_tags());
            }
            Ok(())
        })
        .await
    }
}
