//! GetResourcePolicy.

use super::update_table::{name_of_arn, no_resource};
use breakwater_aws::{Access, Arn, AwsError, Call, Operation, Plane};
use breakwater_dynamodb::node::Context;
use breakwater_dynamodb::operations::conditions::until_known_by_arn;
use breakwater_dynamodb::operations::errors::from_meta;
use breakwater_dynamodb::operations::validate::Constraints;
use serde::Deserialize;
use serde_json::Value;
use std::sync::Arc;

pub struct GetResourcePolicy;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Request {
    resource_arn: Option<String>,
}

impl Operation for GetResourcePolicy {
    type Context = Context;
    type Request = Request;
    type Response = Value;
    const NAME: &'static str = "GetResourcePolicy";
    const ACTION: &'static str = "dynamodb:GetResourcePolicy";
    const ACCESS: Access = Access::Read;
    const PLANE: Plane = Plane::Control;
    const RESOURCE_TYPE: &'static str = "table";

    fn validate(_call: &Call, request: &Request) -> Result<(), AwsError> {
        let mut constraints = Constraints::default();
        if request.resource_arn.is_none() {
            constraints.null("resourceArn");
        }
        constraints.finish()
    }

    async fn prepare(ctx: &Arc<Context>, call: &Call, request: &mut Request) -> Result<(), AwsError> {
        until_known_by_arn(ctx, call, request.resource_arn.as_deref()).await
    }

    fn resources(_ctx: &Context, _call: &Call, request: &Request) -> Vec<Arn> {
        vec![Arn::raw(request.resource_arn.clone().unwrap_or_default())]
    }

    /// No table of this region has a policy of its own yet.
    async fn handle(ctx: &Arc<Context>, call: &Call, request: Request) -> Result<Value, AwsError> {
        let arn = request.resource_arn.unwrap_or_default();
        let name = name_of_arn(call, &arn)?;
        ctx.table(&call.scope, name).await.map_err(from_meta)?.ok_or_else(|| no_resource(&arn))?;
        let message = format!("Resource-based policy not found for the provided ResourceArn: {arn}");
        Err(AwsError::client("PolicyNotFoundException", message))
    }
}
