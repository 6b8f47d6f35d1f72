//! UpdateTimeToLive.

use super::update_table::change_named;
use breakwater_aws::{Access, Arn, AwsError, Call, Operation, Plane};
use breakwater_dynamodb::node::Context;
use breakwater_dynamodb::operations::conditions::until_known;
use breakwater_dynamodb::operations::errors::{invalid, no_such_table};
use breakwater_dynamodb::operations::global_indexes::check_format;
use breakwater_dynamodb::operations::validate::{Constraints, own_table, table_arn};
use breakwater_dynamodb::partition::feed::ExpiryConfig;
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::Arc;

pub struct UpdateTimeToLive;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Request {
    table_name: Option<String>,
    time_to_live_specification: Option<Specification>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Specification {
    attribute_name: String,
    enabled: bool,
}

impl Operation for UpdateTimeToLive {
    type Context = Context;
    type Request = Request;
    type Response = Value;
    const NAME: &'static str = "UpdateTimeToLive";
    const ACTION: &'static str = "dynamodb:UpdateTimeToLive";
    const ACCESS: Access = Access::Write;
    const PLANE: Plane = Plane::Control;
    const RESOURCE_TYPE: &'static str = "table";

    fn validate(_call: &Call, request: &Request) -> Result<(), AwsError> {
        let mut constraints = Constraints::default();
        constraints.control_table(request.table_name.as_deref());
        match &request.time_to_live_specification {
            None => constraints.null("timeToLiveSpecification"),
            Some(given) => constraints.attribute_name(&given.attribute_name, "timeToLiveSpecification.attributeName"),
        }
        constraints.finish()
    }

    async fn prepare(ctx: &Arc<Context>, call: &Call, request: &mut Request) -> Result<(), AwsError> {
        until_known(ctx, call, request.table_name.as_deref()).await
    }

    fn resources(_ctx: &Context, call: &Call, request: &Request) -> Vec<Arn> {
        table_arn(&call.scope, request.table_name.as_deref())
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: Request) -> Result<Value, AwsError> {
        check_format(ctx, "TimeToLiveSpecification")?;
        let name = own_table(&call.scope, request.table_name.as_deref())?;
        let Some(Specification { attribute_name, enabled }) = request.time_to_live_specification else {
            return Err(AwsError::internal("a request that wasn't validated"));
        };
        let response = json!({"TimeToLiveSpecification": {"AttributeName": attribute_name, "Enabled": enabled}});
        let respond = |_: &_| response.clone();
        change_named(
            ctx,
            call,
            (name, false),
            || no_such_table(name),
            respond,
            |table, _| {
                let current = table.time_to_live.as_ref().map(|existing| existing.attribute.clone());
                match (current, enabled) {
                    (Some(existing), _) if existing != attribute_name => Err(invalid(format!(
                        "TimeToLive is active on a different AttributeName: current AttributeName is {existing}"
                    ))),
                    (Some(_), true) => Err(invalid("TimeToLive is already enabled")),
                    (None, false) => Err(invalid("TimeToLive is already disabled")),
                    (Some(_), false) => {
                        table.time_to_live = None;
                        table.feeds += 1;
                        Ok(())
                    }
                    (None, true) => {
                        let number = table.next_number();
                        table.time_to_live = Some(ExpiryConfig { number, attribute: attribute_name.clone() });
                        Ok(())
                    }
                }
            },
        )
        .await
    }
}
