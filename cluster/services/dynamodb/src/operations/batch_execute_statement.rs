//! BatchExecuteStatement.

use super::errors::invalid;
use super::execute_statement::constrain;
use super::partiql::{ACTION, FURTHER_ACTIONS, Position, Prepared, Ready, StatementResult, write};
use super::partiql_reads::read;
use super::shapes::{ConsumedCapacity, Meter};
use super::validate::{Constraints, RETURN_CONSUMED, RETURN_ON_FAILURE};
use crate::node::Context;
use crate::throughput::counted::{count_throttled, throttled_table};
use breakwater_aws::{Access, Arn, AwsError, Call, Decisions, Operation, Part, Plane};
use breakwater_items::Item;
use breakwater_items::json::{WireValue, serialize_option_item};
use breakwater_partiql::Plan;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::Arc;

pub struct BatchExecuteStatement;

const STATEMENTS_MAX: usize = 25;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Request {
    statements: Option<Vec<Member>>,
    return_consumed_capacity: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Member {
    statement: Option<String>,
    parameters: Option<Vec<WireValue>>,
    consistent_read: Option<bool>,
    return_values_on_condition_check_failure: Option<String>,
    #[serde(skip)]
    prepared: Option<Result<Prepared, AwsError>>,
}

impl Member {
    fn prepared(&self) -> Option<&Prepared> {
        self.prepared.as_ref()?.as_ref().ok()
    }
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct Response {
    responses: Vec<Entry>,
    #[serde(skip_serializing_if = "Option::is_none")]
    consumed_capacity: Option<Vec<ConsumedCapacity>>,
}

#[derive(Default, Serialize)]
#[serde(rename_all = "PascalCase")]
struct Entry {
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<Failure>,
    /// The name is absent if the statement failed before it reached its table.
    #[serde(skip_serializing_if = "Option::is_none")]
    table_name: Option<String>,
    #[serde(serialize_with = "serialize_option_item", skip_serializing_if = "Option::is_none")]
    item: Option<Item>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Failure {
    code: &'static str,
    message: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    item: Option<Value>,
    /// Whether a throughput limit refused the statement.
    #[serde(skip)]
    is_throttled: bool,
}

impl Entry {
    fn failed(e: AwsError, table_name: Option<String>) -> Entry {
        // AWS's BatchStatementErrorCodeEnum.
        let code = match &*e.code {
            "ConditionalCheckFailedException" => "ConditionalCheckFailed",
            "ItemCollectionSizeLimitExceededException" => "ItemCollectionSizeLimitExceeded",
            "ValidationException" => "ValidationError",
            "ProvisionedThroughputExceededException" => "ProvisionedThroughputExceeded",
            "ThrottlingException" => "ThrottlingError",
            "RequestLimitExceeded" => "RequestLimitExceeded",
            "ResourceNotFoundException" => "ResourceNotFound",
            "AccessDeniedException" => "AccessDenied",
            "DuplicateItemException" => "DuplicateItem",
            _ => {
                tracing::warn!(error = %e, cause = e.cause.as_deref(), "failed to execute a statement of a batch");
                "InternalServerError"
            }
        };
        let is_throttled = throttled_table(&e).is_some();
        let item = e.extra.and_then(|mut extra| extra.remove("Item"));
        Entry {
            error: Some(Failure { code, message: e.message.into_owned(), item, is_throttled }),
            table_name,
            item: None,
        }
    }
}

/// Rejects the whole batch if it mixes reads and writes, or has two statements on the same item.
fn check(members: &[Member]) -> Result<(), AwsError> {
    let planned = || members.iter().filter_map(Member::prepared).filter_map(|prepared| prepared.ready());
    let reads = planned().filter(|ready| matches!(ready.plan, Plan::Read(_))).count();
    if reads > 0 && reads < planned().count() {
        return Err(invalid("Read and write requests together in the same batch is not supported."));
    }
    let mut seen = std::collections::HashSet::new();
    for Ready { table, plan, .. } in planned() {
        let key = match plan {
            Plan::Read(reading) => reading.item_key(),
            Plan::Write(write) => Some(&write.key),
        };
        if key.is_some_and(|key| !seen.insert((table.id, key))) {
            return Err(invalid("Provided list of item keys contains duplicates"));
        }
    }
    Ok(())
}

async fn run(ctx: &Context, call: &Call, member: Member) -> (Entry, Option<(String, Meter)>) {
    let prepared = match member.prepared {
        Some(Ok(prepared)) => prepared,
        Some(Err(e)) => return (Entry::failed(e, None), None),
        None => return (Entry::failed(AwsError::internal("the statement was not prepared"), None), None),
    };
    let table_name = prepared.statement.table.clone();
    let ready = match prepared.permitted() {
        Ok(Ok(ready)) => ready,
        Ok(Err(e)) => return (Entry::failed(e, None), None),
        Err(denied) => return (Entry::failed(denied, Some(table_name)), None),
    };
    let found = match ready.plan {
        Plan::Read(reading) => {
            let how = (member.consistent_read.unwrap_or(false), None);
            read(ctx, call, &ready.table, &reading, how, Position::default()).await
        }
        Plan::Write(planned) => {
            let on_failure = member.return_values_on_condition_check_failure.as_deref();
            write(ctx, call, &ready.table, planned, on_failure).await
        }
    };
    match found {
        Ok(StatementResult { mut items, meter, .. }) => {
            let entry = Entry { error: None, table_name: Some(table_name.clone()), item: items.pop() };
            (entry, Some((table_name, meter)))
        }
        Err(e) => (Entry::failed(e, Some(table_name)), None),
    }
}

impl Operation for BatchExecuteStatement {
    type Context = Context;
    type Request = Request;
    type Response = Response;
    const NAME: &'static str = "BatchExecuteStatement";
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

    fn validate(_call: &Call, request: &Request) -> Result<(), AwsError> {
        let mut constraints = Constraints::default();
        match request.statements.as_ref().map(Vec::len) {
            None => constraints.null("statements"),
            Some(0) => constraints.fail("[]", "statements", "Member must have length greater than or equal to 1"),
            Some(1..=STATEMENTS_MAX) => {}
            Some(_) => constraints.fail_at("statements", "Member must have length less than or equal to 25"),
        }
        for (n, member) in request.statements.iter().flatten().enumerate() {
            let at = format!("statements.{}.member.", n + 1);
            constrain(&mut constraints, &at, member.statement.as_deref(), member.parameters.as_ref());
            let on_failure = member.return_values_on_condition_check_failure.as_deref();
            constraints.one_of(on_failure, &format!("{at}returnValuesOnConditionCheckFailure"), RETURN_ON_FAILURE);
        }
        constraints.one_of(request.return_consumed_capacity.as_deref(), "returnConsumedCapacity", RETURN_CONSUMED);
        constraints.finish()
    }

    async fn prepare(ctx: &Arc<Context>, call: &Call, request: &mut Request) -> Result<(), AwsError> {
        let members = request.statements.as_deref_mut().unwrap_or_default();
        for member in members.iter_mut() {
            let text = member.statement.as_deref().unwrap_or_default();
            member.prepared = Some(Prepared::of(ctx, call, text, member.parameters.take()).await);
        }
        check(members)?;
        for member in members {
            let ready = member.prepared().and_then(Prepared::ready);
            if matches!(ready, Some(Ready { plan: Plan::Read(reading), .. }) if reading.item_key().is_none()) {
                member.prepared = Some(Err(invalid(
                    "Select statements within BatchExecuteStatement must specify the primary key in the where clause.",
                )));
            }
        }
        Ok(())
    }

    fn resources(_ctx: &Context, _call: &Call, _request: &Request) -> Vec<Arn> {
        Vec::new()
    }

    fn parts<'r>(_ctx: &Context, call: &Call, request: &'r Request) -> Vec<Part<'r>> {
        let consumed = request.return_consumed_capacity.as_deref();
        let prepared = request.statements.iter().flatten().filter_map(Member::prepared);
        prepared.flat_map(|prepared| prepared.parts(call, Some(Self::NAME), consumed)).collect()
    }

    fn decided(request: &mut Request, decisions: Decisions) -> Result<(), AwsError> {
        let mut decisions = decisions.into_iter();
        let members = request.statements.iter_mut().flatten();
        for prepared in members.filter_map(|member| member.prepared.as_mut()?.as_mut().ok()) {
            prepared.decided(&mut decisions);
        }
        Ok(())
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: Request) -> Result<Response, AwsError> {
        let members = request.statements.unwrap_or_default().into_iter();
        let done = futures::future::join_all(members.map(|member| run(ctx, call, member))).await;
        // As at AWS, a batch counts as throttled only if all of its statements were.
        if done.iter().all(|(entry, _)| entry.error.as_ref().is_some_and(|error| error.is_throttled))
            && let Some(table) = done.first().and_then(|(entry, _)| entry.table_name.as_deref())
        {
            count_throttled(ctx, call, table, Self::NAME);
        }
        let mut consumed: BTreeMap<String, Meter> = BTreeMap::new();
        let mut responses = Vec::with_capacity(done.len());
        for (entry, used) in done {
            responses.push(entry);
            let Some((table, used)) = used else { continue };
            let meter = consumed.entry(table).or_default();
            meter.table += used.table;
            for (index, units) in used.indexes {
                *meter.indexes.entry(index).or_default() += units;
            }
        }
        let requested = request.return_consumed_capacity.as_deref();
        let consumed: Vec<_> = consumed.iter().filter_map(|(table, meter)| meter.answer(table, requested)).collect();
        Ok(Response { responses, consumed_capacity: (!consumed.is_empty()).then_some(consumed) })
    }
}
