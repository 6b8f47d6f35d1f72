//! TransactWriteItems.

use super::attribute_names;
use super::conditions::{Attributes, LEADING_KEYS, UNKNOWN, returns, text, until_known};
use super::errors::invalid;
use super::expressions::{Placeholders, Texts, compile_all};
use super::shapes::{self, ConsumedCapacity, Meter, collection_metrics};
use super::validate::{Constraints, RETURN_CONSUMED, RETURN_METRICS, RETURN_ON_FAILURE, table_arn, table_name};
use super::write::{Options, data_table, deadline, new_write};
use crate::node::Context;
use crate::rpc::{PartitionError, TransactAction, WriteAction};
use crate::transactions::coordinator::{self, Action, Identity, Outcome};
use crate::transactions::digest::{RequestDigest, sha256_hex};
use breakwater_aws::{Access, Arn, AwsError, Call, ConditionKeys, Operation, Part, Plane, json as aws_json};
use breakwater_items::expression::ExpressionKind;
use breakwater_items::json::WireItem;
use breakwater_items::key::{KeyError, PrimaryKey};
use breakwater_items::size::{check_item_size, item_size};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub struct TransactWriteItems;

pub const ACTIONS_MAX: usize = 100;
const BYTES_MAX: usize = 4 << 20;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Request {
    transact_items: Option<Vec<TransactItem>>,
    return_consumed_capacity: Option<String>,
    return_item_collection_metrics: Option<String>,
    client_request_token: Option<String>,
    #[serde(skip)]
    digest: RequestDigest,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct TransactItem {
    condition_check: Option<Member>,
    put: Option<Member>,
    delete: Option<Member>,
    update: Option<Member>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Member {
    table_name: Option<String>,
    key: Option<WireItem>,
    item: Option<WireItem>,
    condition_expression: Option<String>,
    update_expression: Option<String>,
    return_values_on_condition_check_failure: Option<String>,
    #[serde(flatten)]
    placeholders: Placeholders,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Check,
    Put,
    Delete,
    Update,
}

impl Kind {
    fn action(self) -> &'static str {
        match self {
            Kind::Check => "dynamodb:ConditionCheckItem",
            Kind::Put => "dynamodb:PutItem",
            Kind::Delete => "dynamodb:DeleteItem",
            Kind::Update => "dynamodb:UpdateItem",
        }
    }
}

impl TransactItem {
    /// Returns `None` unless exactly one action is specified.
    fn member(&self) -> Option<(Kind, &Member)> {
        let given = [
            (Kind::Check, &self.condition_check),
            (Kind::Put, &self.put),
            (Kind::Delete, &self.delete),
            (Kind::Update, &self.update),
        ];
        let mut given = given.into_iter().filter_map(|(kind, member)| Some((kind, member.as_ref()?)));
        let first = given.next()?;
        given.next().is_none().then_some(first)
    }

    fn into_member(self) -> Option<(Kind, Member)> {
        let (kind, _) = self.member()?;
        let member = self.condition_check.or(self.put).or(self.delete).or(self.update)?;
        Some((kind, member))
    }
}

impl Member {
    /// Returns the item or its key, as sent.
    fn named(&self) -> Option<&WireItem> {
        self.item.as_ref().or(self.key.as_ref())
    }
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct Response {
    #[serde(skip_serializing_if = "Option::is_none")]
    consumed_capacity: Option<Vec<ConsumedCapacity>>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    item_collection_metrics: BTreeMap<String, Vec<Value>>,
}

/// Returns the compiled actions of a transaction if all their keys are valid. As at AWS, a key that doesn't match its
/// table's schema cancels the transaction, while an empty or oversized key makes the request invalid.
pub fn require_valid_keys<T>(compiled: Vec<Result<T, KeyError>>) -> Result<Vec<T>, AwsError> {
    if compiled.iter().all(Result::is_ok) {
        return Ok(compiled.into_iter().flatten().collect());
    }
    let reason = |action: Result<T, KeyError>| match action {
        Ok(_) => Ok(None),
        Err(e @ (KeyError::Mismatch | KeyError::Missing(_) | KeyError::WrongType { .. })) => {
            Ok(Some(PartitionError::Validation(e.to_string())))
        }
        Err(e @ (KeyError::Empty { .. } | KeyError::HashTooLong | KeyError::RangeTooLong)) => Err(invalid(e)),
    };
    Err(coordinator::cancelled(compiled.into_iter().map(reason).collect::<Result<_, _>>()?, &[]))
}

async fn compile(
    ctx: &Context,
    call: &Call,
    (kind, member): (Kind, Member),
    metrics: Option<&str>,
) -> Result<Result<Action, KeyError>, AwsError> {
    let texts = Texts {
        condition: member.condition_expression.as_deref(),
        update: member.update_expression.as_deref(),
        ..Texts::default()
    };
    let takes: &[ExpressionKind] = match kind {
        Kind::Update => &[ExpressionKind::Update, ExpressionKind::Condition],
        Kind::Check | Kind::Put | Kind::Delete => &[ExpressionKind::Condition],
    };
    let compiled = compile_all(takes, &texts, &[], member.placeholders)?;
    let table = data_table(ctx, call, member.table_name.as_deref()).await?;
    let schema = &table.schema.key;
    let on_failure = member.return_values_on_condition_check_failure.as_deref();
    let options = Options { return_on_failure: on_failure, return_metrics: metrics, ..Options::default() };
    let attributes = shapes::item(if kind == Kind::Put { member.item } else { member.key }.unwrap_or_default())?;
    let key = if kind == Kind::Put {
        check_item_size(&attributes).map_err(invalid)?;
        PrimaryKey::from_item(schema, &attributes)
    } else {
        PrimaryKey::from_key(schema, &attributes)
    };
    let key = match key {
        Ok(key) => key,
        Err(e) => return Ok(Err(e)),
    };
    let write = |action, condition| TransactAction::Write(new_write(action, condition, &options));
    let action = match kind {
        Kind::Put => write(WriteAction::Put { item: attributes }, compiled.condition),
        Kind::Delete => write(WriteAction::Delete { key: key.clone() }, compiled.condition),
        Kind::Update => {
            let update = compiled.update.ok_or_else(|| invalid("An update without an UpdateExpression"))?;
            update.check_keys(schema).map_err(invalid)?;
            write(WriteAction::Update { key: key.clone(), update }, compiled.condition)
        }
        Kind::Check => {
            let condition = compiled.condition.ok_or_else(|| invalid("A check without a ConditionExpression"))?;
            TransactAction::Check { key: key.clone(), condition, return_on_failure: on_failure == Some("ALL_OLD") }
        }
    };
    Ok(Ok(Action { table, key, action, is_insert: false }))
}

impl Operation for TransactWriteItems {
    type Context = Context;
    type Request = Request;
    type Response = Response;
    const NAME: &'static str = "TransactWriteItems";
    const ACTION: &'static str = "dynamodb:PutItem";
    const FURTHER_ACTIONS: &'static [&'static str] =
        &["dynamodb:ConditionCheckItem", "dynamodb:DeleteItem", "dynamodb:UpdateItem"];
    const ACCESS: Access = Access::Write;
    const PLANE: Plane = Plane::Data;
    const RESOURCE_TYPE: &'static str = "table";
    const CONDITION_KEYS: &'static [&'static str] = &[
        "dynamodb:Attributes",
        "dynamodb:EnclosingOperation",
        "dynamodb:LeadingKeys",
        "dynamodb:ReturnConsumedCapacity",
        "dynamodb:ReturnValues",
    ];

    fn decode(body: &[u8]) -> Result<Request, AwsError> {
        let mut request: Request = aws_json::decode(body)?;
        request.digest = RequestDigest::of(body, request.client_request_token.is_some())?;
        Ok(request)
    }

    fn validate(_call: &Call, request: &Request) -> Result<(), AwsError> {
        let mut constraints = Constraints::default();
        match request.transact_items.as_ref().map(Vec::len) {
            None => constraints.null("transactItems"),
            Some(0) => constraints.fail("[]", "transactItems", "Member must have length greater than or equal to 1"),
            Some(1..=ACTIONS_MAX) => {}
            Some(_) => constraints.fail_at("transactItems", "Member must have length less than or equal to 100"),
        }
        constraints.token(request.client_request_token.as_deref());
        constraints.one_of(request.return_consumed_capacity.as_deref(), "returnConsumedCapacity", RETURN_CONSUMED);
        let metrics = request.return_item_collection_metrics.as_deref();
        constraints.one_of(metrics, "returnItemCollectionMetrics", RETURN_METRICS);
        for (n, item) in request.transact_items.iter().flatten().enumerate() {
            let Some((kind, member)) = item.member() else { continue };
            let at = |field: &str| format!("transactItems.{}.member.{field}", n + 1);
            constraints.table(member.table_name.as_deref());
            for (is_missing, name) in [
                (kind == Kind::Put && member.item.is_none(), "put.item"),
                (kind != Kind::Put && member.key.is_none(), "key"),
                (kind == Kind::Check && member.condition_expression.is_none(), "conditionCheck.conditionExpression"),
                (kind == Kind::Update && member.update_expression.is_none(), "update.updateExpression"),
            ] {
                if is_missing {
                    constraints.null(&at(name));
                }
            }
            let on_failure = member.return_values_on_condition_check_failure.as_deref();
            constraints.one_of(on_failure, &at("returnValuesOnConditionCheckFailure"), RETURN_ON_FAILURE);
        }
        constraints.finish()?;
        match request.transact_items.iter().flatten().all(|item| item.member().is_some()) {
            true => Ok(()),
            false => Err(invalid("TransactItems can only contain one of Check, Put, Update or Delete")),
        }
    }

    async fn prepare(ctx: &Arc<Context>, call: &Call, request: &mut Request) -> Result<(), AwsError> {
        let members = request.transact_items.iter().flatten().filter_map(TransactItem::member);
        let tables: BTreeSet<&str> = members.filter_map(|(_, member)| member.table_name.as_deref()).collect();
        for table in tables {
            until_known(ctx, call, Some(table)).await?;
        }
        Ok(())
    }

    fn resources(_ctx: &Context, _call: &Call, _request: &Request) -> Vec<Arn> {
        Vec::new()
    }

    fn parts<'r>(ctx: &Context, call: &Call, request: &'r Request) -> Vec<Part<'r>> {
        let consumed = request.return_consumed_capacity.as_deref();
        let members = request.transact_items.iter().flatten().filter_map(TransactItem::member);
        let part = |(kind, member): (Kind, &'r Member)| {
            let table = member.table_name.as_deref();
            let known = ctx.known_table(&call.scope, table_name(table.unwrap_or_default()));
            let hash = known.and_then(|t| member.named()?.get(&t.schema.key.hash.name).map(text));
            let key = hash.unwrap_or_else(|| UNKNOWN.to_owned());
            let conditions = move |keys: &mut ConditionKeys| {
                keys.set_many(LEADING_KEYS, vec![key.clone()]);
                let names = member.placeholders.expression_attribute_names.as_ref();
                Attributes::wanted_by(keys)
                    .item(member.named())
                    .expression(member.condition_expression.as_deref(), names)
                    .expression(member.update_expression.as_deref(), names)
                    .set(keys);
                keys.set("dynamodb:EnclosingOperation", Self::NAME);
                returns(member.return_values_on_condition_check_failure.as_deref(), consumed, keys);
            };
            let resource = table_arn(&call.scope, table).pop()?;
            Some(Part { action: kind.action(), resource, conditions: Box::new(conditions), policy: None, owner: None })
        };
        members.filter_map(part).collect()
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: Request) -> Result<Response, AwsError> {
        let (mut actions, metrics) = (Vec::new(), request.return_item_collection_metrics.as_deref());
        for member in request.transact_items.into_iter().flatten().filter_map(TransactItem::into_member) {
            actions.push(compile(ctx, call, member, metrics).await?);
        }
        let token = request.client_request_token.as_deref();
        let done = run(ctx, call, require_valid_keys(actions)?, token, request.digest).await?;
        Ok(Response {
            consumed_capacity: done.consumed(request.return_consumed_capacity.as_deref()),
            item_collection_metrics: done.metrics(),
        })
    }
}

/// A committed transaction and its actions.
pub struct Committed {
    actions: Vec<Action>,
    outcome: Outcome,
}

/// Validates the actions together and runs them. The transaction completes even if the caller disconnects.
pub async fn run(
    ctx: &Arc<Context>,
    call: &Call,
    actions: Vec<Action>,
    token: Option<&str>,
    digest: RequestDigest,
) -> Result<Committed, AwsError> {
    for action in &actions {
        if let TransactAction::Write(write) = &action.action {
            attribute_names::check_write(&write.action)?;
        }
    }
    let mut seen = BTreeSet::new();
    let named = |action: &Action| (action.table.id, breakwater_items::key::item_key(0, &action.key));
    if !actions.iter().all(|action| seen.insert(named(action))) {
        return Err(invalid("Transaction request cannot include multiple operations on one item"));
    }
    let put = |action: &Action| match &action.action {
        TransactAction::Write(write) => match &write.action {
            WriteAction::Put { item } => item_size(item),
            WriteAction::Update { .. } | WriteAction::Delete { .. } => 0,
        },
        TransactAction::Check { .. } => 0,
    };
    if actions.iter().map(put).sum::<usize>() > BYTES_MAX {
        return Err(invalid("Transaction request size cannot exceed 4 MB"));
    }
    let token = match token {
        Some(token) => sha256_hex(&format!("{}/{token}", call.scope.account)),
        None => format!("{:032x}", rand::random::<u128>()),
    };
    let (ctx, deadline) = (ctx.clone(), deadline(call));
    let work = async move {
        let outcome = coordinator::write(&ctx, &actions, &Identity { token, digest }, deadline).await?;
        Ok(Committed { actions, outcome })
    };
    tokio::spawn(work).await.map_err(AwsError::internal)?
}

impl Committed {
    /// Transactional writes cost twice as much as single writes. A repeated transaction writes nothing.
    pub fn consumed(&self, requested: Option<&str>) -> Option<Vec<ConsumedCapacity>> {
        let mut meters: BTreeMap<&str, Meter> = BTreeMap::new();
        for (position, Action { table, .. }) in self.actions.iter().enumerate() {
            let meter = meters.entry(&table.name).or_default();
            match &self.outcome {
                Outcome::Repeated => meter.table += 2.0,
                Outcome::Done(done) => {
                    let mut one = Meter::default();
                    one.write(table, &done[position]);
                    meter.add_twice(one);
                }
            }
        }
        let consumed: Vec<_> = meters.into_iter().filter_map(|(table, meter)| meter.answer(table, requested)).collect();
        (!consumed.is_empty()).then_some(consumed)
    }

    /// `ItemCollectionMetrics`, by table.
    fn metrics(&self) -> BTreeMap<String, Vec<Value>> {
        let mut collections: BTreeMap<String, Vec<Value>> = BTreeMap::new();
        let Outcome::Done(done) = &self.outcome else { return collections };
        for (Action { table, key, .. }, done) in self.actions.iter().zip(done) {
            if let Some(bytes) = done.collection_size_bytes {
                let metrics = collection_metrics(table, &key.to_item(&table.schema.key), bytes);
                collections.entry(table.name.clone()).or_default().push(metrics);
            }
        }
        collections
    }
}
