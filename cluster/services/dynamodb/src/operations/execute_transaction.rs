//! ExecuteTransaction: statements of PartiQL as one transaction, all of them reads or all of them writes.

use super::errors::invalid;
use super::execute_statement::constrain;
use super::partiql::{ACTION, FURTHER_ACTIONS, Prepared, Ready, return_values};
use super::shapes::{ConsumedCapacity, Meter};
use super::transact_write_items::{ACTIONS_MAX, run};
use super::validate::{Constraints, RETURN_CONSUMED, RETURN_ON_FAILURE};
use super::write::{Options, deadline, new_write};
use crate::node::Context;
use crate::rpc::{TransactAction, WriteAction};
use crate::transactions::coordinator::Action;
use crate::transactions::digest::RequestDigest;
use crate::transactions::reads::{ItemRead, read};
use breakwater_aws::{Access, Arn, AwsError, Call, Decisions, Operation, Part, Plane, json as aws_json};
use breakwater_items::Item;
use breakwater_items::capacity::transactional_read_units;
use breakwater_items::json::{WireValue, serialize_option_item};
use breakwater_partiql::{Plan, Reading, Write, WriteAction as Planned};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;

pub struct ExecuteTransaction;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Request {
    transact_statements: Option<Vec<Member>>,
    client_request_token: Option<String>,
    return_consumed_capacity: Option<String>,
    #[serde(skip)]
    digest: RequestDigest,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Member {
    statement: Option<String>,
    parameters: Option<Vec<WireValue>>,
    return_values_on_condition_check_failure: Option<String>,
    #[serde(skip)]
    prepared: Option<Prepared>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Entry {
    #[serde(serialize_with = "serialize_option_item", skip_serializing_if = "Option::is_none")]
    item: Option<Item>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct Response {
    responses: Vec<Entry>,
    #[serde(skip_serializing_if = "Option::is_none")]
    consumed_capacity: Option<Vec<ConsumedCapacity>>,
}

fn action(table: Arc<crate::tables::TableRecord>, write: Write, on_failure: Option<&str>) -> Action {
    let (key, is_insert) = (write.key.clone(), matches!(write.action, Planned::Insert(_)));
    let planned = match write.action {
        Planned::Insert(item) => WriteAction::Put { item },
        Planned::Update(update) => WriteAction::Update { key: write.key, update },
        Planned::Delete => WriteAction::Delete { key: write.key },
    };
    let options =
        Options { return_values: return_values(write.returning), return_on_failure: on_failure, ..Options::default() };
    Action { table, key, action: TransactAction::Write(new_write(planned, write.condition, &options)), is_insert }
}

/// Reads the items as of one point in time, and applies each statement's filter and projection.
async fn select(
    ctx: &Context,
    call: &Call,
    reads: Vec<(ItemRead, Reading)>,
    consumed: Option<&str>,
) -> Result<Response, AwsError> {
    let (targets, readings): (Vec<ItemRead>, Vec<Reading>) = reads.into_iter().unzip();
    let found = read(ctx, &targets, deadline(call)).await?;
    let mut meters: BTreeMap<&str, Meter> = BTreeMap::new();
    let mut responses = Vec::with_capacity(found.len());
    for ((one, reading), found) in targets.iter().zip(&readings).zip(found) {
        meters.entry(&one.table.name).or_default().table += transactional_read_units(found.size_bytes.into());
        let holds = |item: &Item| match reading.filter() {
            Some(condition) => condition.evaluate(Some(item)).map_err(invalid),
            None => Ok(true),
        };
        let item = match found.item {
            Some(item) if holds(&item)? => {
                let projected = reading.projection.as_ref().map(|projection| projection.project(&item));
                Some(reading.shape(projected.unwrap_or(item)))
            }
            _ => None,
        };
        responses.push(Entry { item });
    }
    let consumed: Vec<_> = meters.into_iter().filter_map(|(table, meter)| meter.answer(table, consumed)).collect();
    Ok(Response { responses, consumed_capacity: (!consumed.is_empty()).then_some(consumed) })
}

impl Operation for ExecuteTransaction {
    type Context = Context;
    type Request = Request;
    type Response = Response;
    const NAME: &'static str = "ExecuteTransaction";
    const ACTION: &'static str = ACTION;
    const FURTHER_ACTIONS: &'static [&'static str] = FURTHER_ACTIONS;
    const ACCESS: Access = Access::Write;
    const PLANE: Plane = Plane::Data;
    const RESOURCE_TYPE: &'static str = "table";
    const CONDITION_KEYS: &'static [&'static str] = &[
        "dynamodb:Attributes",
        "dynamodb:EnclosingOperation",
        "dynamodb:LeadingKeys",
        "dynamodb:ReturnConsumedCapacity",
        "dynamodb:ReturnValues",
        "dynamodb:Select",
    ];

    fn decode(body: &[u8]) -> Result<Request, AwsError> {
        let mut request: Request = aws_json::decode(body)?;
        request.digest = RequestDigest::of(body, request.client_request_token.is_some())?;
        Ok(request)
    }

    fn validate(_call: &Call, request: &Request) -> Result<(), AwsError> {
        let mut constraints = Constraints::default();
        match request.transact_statements.as_ref().map(Vec::len) {
            None => constraints.null("transactStatements"),
            Some(0) => {
                constraints.fail("[]", "transactStatements", "Member must have length greater than or equal to 1");
            }
            Some(1..=ACTIONS_MAX) => {}
            Some(_) => constraints.fail_at("transactStatements", "Member must have length less than or equal to 100"),
        }
        constraints.token(request.client_request_token.as_deref());
        for (n, member) in request.transact_statements.iter().flatten().enumerate() {
            let at = format!("transactStatements.{}.member.", n + 1);
            constrain(&mut constraints, &at, member.statement.as_deref(), member.parameters.as_ref());
            let on_failure = member.return_values_on_condition_check_failure.as_deref();
            constraints.one_of(on_failure, &format!("{at}returnValuesOnConditionCheckFailure"), RETURN_ON_FAILURE);
        }
        constraints.one_of(request.return_consumed_capacity.as_deref(), "returnConsumedCapacity", RETURN_CONSUMED);
        constraints.finish()
    }

    async fn prepare(ctx: &Arc<Context>, call: &Call, request: &mut Request) -> Result<(), AwsError> {
        for member in request.transact_statements.iter_mut().flatten() {
            let text = member.statement.as_deref().unwrap_or_default();
            member.prepared = Some(Prepared::of(ctx, call, text, member.parameters.take()).await?);
        }
        Ok(())
    }

    fn resources(_ctx: &Context, _call: &Call, _request: &Request) -> Vec<Arn> {
        Vec::new()
    }

    fn parts<'r>(_ctx: &Context, call: &Call, request: &'r Request) -> Vec<Part<'r>> {
        let consumed = request.return_consumed_capacity.as_deref();
        let members = request.transact_statements.iter().flatten();
        let prepared = members.filter_map(|member| member.prepared.as_ref());
        prepared.flat_map(|prepared| prepared.parts(call, Some(Self::NAME), consumed)).collect()
    }

    fn decided(request: &mut Request, decisions: Decisions) -> Result<(), AwsError> {
        let mut decisions = decisions.into_iter();
        let members = request.transact_statements.iter_mut().flatten();
        members.filter_map(|member| member.prepared.as_mut()).for_each(|prepared| prepared.decided(&mut decisions));
        Ok(())
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: Request) -> Result<Response, AwsError> {
        let (mut reads, mut writes) = (Vec::new(), Vec::new());
        for member in request.transact_statements.into_iter().flatten() {
            let prepared = member.prepared.ok_or_else(|| AwsError::internal("the statement was not prepared"))?;
            let Ready { table, plan, .. } = prepared.permitted()??;
            match plan {
                Plan::Write(write) => {
                    let on_failure = member.return_values_on_condition_check_failure.as_deref();
                    writes.push(action(table, write, on_failure));
                }
                Plan::Read(reading) => {
                    let key = reading.item_key().cloned().ok_or_else(|| {
                        invalid("Select statements within ExecuteTransaction must specify the primary key in the where clause.")
                    })?;
                    reads.push((ItemRead { table, key }, reading));
                }
            }
        }
        let consumed = request.return_consumed_capacity.as_deref();
        match (reads.is_empty(), writes.is_empty()) {
            (false, false) => Err(invalid("Transaction can't have both read and write statements")),
            (false, true) => select(ctx, call, reads, consumed).await,
            (true, _) => {
                let token = request.client_request_token.as_deref();
                let done = run(ctx, call, writes, token, request.digest).await?;
                Ok(Response { responses: Vec::new(), consumed_capacity: done.consumed(consumed) })
            }
        }
    }
}
