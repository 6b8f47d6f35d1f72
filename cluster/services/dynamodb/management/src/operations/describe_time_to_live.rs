//! DescribeTimeToLive.

use breakwater_aws::{Access, Arn, AwsError, Call, Operation, Plane};
use breakwater_dynamodb::node::Context;
use breakwater_dynamodb::operations::conditions::until_known;
use breakwater_dynamodb::operations::errors::{from_meta, no_such_table};
use breakwater_dynamodb::operations::validate::{Constraints, own_table, table_arn};
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::Arc;

pub struct DescribeTimeToLive;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Request {
    table_name: Option<String>,
}

impl Operation for DescribeTimeToLive {
    type Context = Context;
    type Request = Request;
    type Response = Value;
    const NAME: &'static str = "DescribeTimeToLive";
    const ACTION: &'static str = "dynamodb:DescribeTimeToLive";
    const ACCESS: Access = Access::Read;
    const PLANE: Plane = Plane::Control;
    const RESOURCE_TYPE: &'static str = "table";

    fn validate(_call: &Call, request: &Request) -> Result<(), AwsError> {
        let mut constraints = Constraints::default();
        constraints.control_table(request.table_name.as_deref());
        constraints.finish()
    }

    async fn prepare(ctx: &Arc<Context>, call: &Call, request: &mut Request) -> Result<(), AwsError> {
        until_known(ctx, call, request.table_name.as_deref()).await
    }

    fn resources(_ctx: &Context, call: &Call, request: &Request) -> Vec<Arn> {
        table_arn(&call.scope, request.table_name.as_deref())
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: Request) -> Result<Value, AwsError> {
        let name = own_table(&call.scope, request.table_name.as_deref())?;
        let table = ctx.table_to_describe(&call.scope, name).await.map_err(from_meta)?;
        let table = table.ok_or_else(|| no_such_table(name))?;
        let description = match (&table.time_to_live, table.pending.time_to_live) {
            (None, true) => json!({"TimeToLiveStatus": "DISABLING"}),
            (None, false) => json!({"TimeToLiveStatus": "DISABLED"}),
            (Some(config), true) => json!({"TimeToLiveStatus": "ENABLING", "AttributeName": config.attribute}),
            (Some(config), false) => json!({"TimeToLiveStatus": "ENABLED", "AttributeName": config.attribute}),
        };
        Ok(json!({"TimeToLiveDescription": description}))
    }
}
