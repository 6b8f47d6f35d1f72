//! ExecuteStatement.

use super::errors::invalid;
use super::partiql::{ACTION, FURTHER_ACTIONS, Position, Prepared, Ready, write};
use super::partiql_reads::read;
use super::shapes::ConsumedCapacity;
use super::validate::{Constraints, RETURN_CONSUMED, RETURN_ON_FAILURE};
use crate::node::Context;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use breakwater_aws::{Access, Arn, AwsError, Call, Decisions, Operation, Part, Plane};
use breakwater_items::Item;
use breakwater_items::json::{WireValue, serialize_items, serialize_option_item};
use breakwater_partiql::{Plan, STATEMENT_LENGTH_MAX};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

pub struct ExecuteStatement;

const TOKEN_LENGTH_MAX: usize = 32_768;
const TOKEN_VERSION: u8 = 1;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Request {
    statement: Option<String>,
    parameters: Option<Vec<WireValue>>,
    consistent_read: Option<bool>,
    next_token: Option<String>,
    return_consumed_capacity: Option<String>,
    limit: Option<i64>,
    return_values_on_condition_check_failure: Option<String>,
    #[serde(skip)]
    prepared: Option<Prepared>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct Response {
    #[serde(serialize_with = "items")]
    items: Vec<Item>,
    #[serde(skip_serializing_if = "Option::is_none")]
    next_token: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    consumed_capacity: Option<ConsumedCapacity>,
    #[serde(serialize_with = "serialize_option_item", skip_serializing_if = "Option::is_none")]
    last_evaluated_key: Option<Item>,
}

fn items<S: serde::Serializer>(items: &[Item], serializer: S) -> Result<S::Ok, S::Error> {
    serialize_items(items, serializer)
}

/// Validates a statement's text and parameters.
pub fn constrain(
    constraints: &mut Constraints,
    at: &str,
    statement: Option<&str>,
    parameters: Option<&Vec<WireValue>>,
) {
    let text = format!("{at}statement");
    match statement.map(|statement| statement.chars().count()) {
        None => constraints.null(&text),
        Some(0) => constraints.fail_at(&text, "Member must have length greater than or equal to 1"),
        Some(1..=STATEMENT_LENGTH_MAX) => {}
        Some(_) => constraints.fail_at(&text, "Member must have length less than or equal to 8192"),
    }
    if parameters.is_some_and(Vec::is_empty) {
        constraints.fail("[]", &format!("{at}parameters"), "Member must have length greater than or equal to 1");
    }
}

/// A token holds only a position. It is valid only for the same statement, parameters and table.
fn token(ready: &Ready, next: &Position) -> Result<String, AwsError> {
    let bytes = postcard::to_extend(&(ready.digest, next), vec![TOKEN_VERSION]).map_err(AwsError::internal)?;
    Ok(BASE64_STANDARD.encode(bytes))
}

fn position(ready: &Ready, token: Option<&str>) -> Result<Position, AwsError> {
    let Some(token) = token else { return Ok(Position::default()) };
    let unreadable = || invalid("Invalid NextToken");
    let bytes = BASE64_STANDARD.decode(token).map_err(|_| unreadable())?;
    let Some((&TOKEN_VERSION, bytes)) = bytes.split_first() else { return Err(unreadable()) };
    let (digest, position): ([u8; 16], Position) = postcard::from_bytes(bytes).map_err(|_| unreadable())?;
    if digest == ready.digest { Ok(position) } else { Err(invalid("NextToken does not match request")) }
}

impl Operation for ExecuteStatement {
    type Context = Context;
    type Request = Request;
    type Response = Response;
    const NAME: &'static str = "ExecuteStatement";
    const ACTION: &'static str = ACTION;
    const FURTHER_ACTIONS: &'static [&'static str] = FURTHER_ACTIONS;
    const ACCESS: Access = Access::Write;
    const PLANE: Plane = Plane::Data;
    const RESOURCE_TYPE: &'static str = "table, index";
    const CONDITION_KEYS: &'static [&'static str] = &[
        "dynamodb:Attributes",
        "dynamodb:FullTableScan",
        "dynamodb:LeadingKeys",
        "dynamodb:ReturnConsumedCapacity",
        "dynamodb:ReturnValues",
        "dynamodb:Select",
    ];

    fn validate(_call: &Call, request: &Request) -> Result<(), AwsError> {
        let mut constraints = Constraints::default();
        constrain(&mut constraints, "", request.statement.as_deref(), request.parameters.as_ref());
        match request.next_token.as_deref().map(str::len) {
            Some(0) => constraints.fail("", "nextToken", "Member must have length greater than or equal to 1"),
            Some(length) if length > TOKEN_LENGTH_MAX => {
                constraints.fail_at("nextToken", "Member must have length less than or equal to 32768");
            }
            _ => {}
        }
        constraints.one_of(request.return_consumed_capacity.as_deref(), "returnConsumedCapacity", RETURN_CONSUMED);
        constraints.at_least(request.limit, "limit", 1);
        let on_failure = request.return_values_on_condition_check_failure.as_deref();
        constraints.one_of(on_failure, "returnValuesOnConditionCheckFailure", RETURN_ON_FAILURE);
        constraints.finish()
    }

    async fn prepare(ctx: &Arc<Context>, call: &Call, request: &mut Request) -> Result<(), AwsError> {
        let text = request.statement.as_deref().unwrap_or_default();
        request.prepared = Some(Prepared::of(ctx, call, text, request.parameters.take()).await?);
        Ok(())
    }

    fn resources(_ctx: &Context, _call: &Call, _request: &Request) -> Vec<Arn> {
        Vec::new()
    }

    fn parts<'r>(_ctx: &Context, call: &Call, request: &'r Request) -> Vec<Part<'r>> {
        let consumed = request.return_consumed_capacity.as_deref();
        request.prepared.iter().flat_map(|prepared| prepared.parts(call, None, consumed)).collect()
    }

    fn decided(request: &mut Request, decisions: Decisions) -> Result<(), AwsError> {
        let mut decisions = decisions.into_iter();
        request.prepared.iter_mut().for_each(|prepared| prepared.decided(&mut decisions));
        Ok(())
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: Request) -> Result<Response, AwsError> {
        let prepared = request.prepared.ok_or_else(|| AwsError::internal("the statement was not prepared"))?;
        let ready = prepared.permitted()??;
        let found = match &ready.plan {
            Plan::Read(reading) => {
                let from = position(&ready, request.next_token.as_deref())?;
                let limit = request.limit.map(|limit| u32::try_from(limit).unwrap_or(u32::MAX));
                let limit =
                    super::rehearsal::page_limit(ctx, call, &ready.table.name, limit, request.next_token.is_none());
                let how = (request.consistent_read.unwrap_or(false), limit);
                read(ctx, call, &ready.table, reading, how, from).await?
            }
            Plan::Write(planned) => {
                let on_failure = request.return_values_on_condition_check_failure.as_deref();
                write(ctx, call, &ready.table, planned.clone(), on_failure).await?
            }
        };
        Ok(Response {
            items: found.items,
            next_token: found.next.as_ref().map(|next| token(&ready, next)).transpose()?,
            consumed_capacity: found.meter.answer(&ready.table.name, request.return_consumed_capacity.as_deref()),
            last_evaluated_key: found.next.and_then(|next| next.last),
        })
    }
}
