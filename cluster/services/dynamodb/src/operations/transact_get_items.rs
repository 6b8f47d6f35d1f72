//! TransactGetItems.

use super::conditions::{Attributes, LEADING_KEYS, UNKNOWN, returns, text, until_known};
use super::errors::invalid;
use super::expressions::{Placeholders, Texts, compile_all};
use super::shapes::{self, ConsumedCapacity, Meter};
use super::transact_write_items::{ACTIONS_MAX, require_valid_keys};
use super::validate::{Constraints, RETURN_CONSUMED, table_arn, table_name};
use super::write::{data_table, deadline};
use crate::node::Context;
use crate::transactions::reads::{ItemRead, read};
use breakwater_aws::{Access, Arn, AwsError, Call, ConditionKeys, Operation, Part, Plane};
use breakwater_items::Item;
use breakwater_items::capacity::transactional_read_units;
use breakwater_items::expression::{ExpressionKind, Projection};
use breakwater_items::json::{WireItem, serialize_option_item};
use breakwater_items::key::{KeyError, PrimaryKey};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub struct TransactGetItems;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Request {
    transact_items: Option<Vec<TransactItem>>,
    return_consumed_capacity: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct TransactItem {
    get: Option<Get>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Get {
    table_name: Option<String>,
    key: Option<WireItem>,
    projection_expression: Option<String>,
    #[serde(flatten)]
    placeholders: Placeholders,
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

async fn compile(
    ctx: &Context,
    call: &Call,
    get: Get,
) -> Result<Result<(ItemRead, Option<Projection>), KeyError>, AwsError> {
    let texts = Texts { projection: get.projection_expression.as_deref(), ..Texts::default() };
    let compiled = compile_all(&[ExpressionKind::Projection], &texts, &[], get.placeholders)?;
    let table = data_table(ctx, call, get.table_name.as_deref()).await?;
    let key = shapes::item(get.key.unwrap_or_default())?;
    let key = PrimaryKey::from_key(&table.schema.key, &key);
    Ok(key.map(|key| (ItemRead { table, key }, compiled.projection)))
}

impl Operation for TransactGetItems {
    type Context = Context;
    type Request = Request;
    type Response = Response;
    const NAME: &'static str = "TransactGetItems";
    const ACTION: &'static str = "dynamodb:GetItem";
    const ACCESS: Access = Access::Read;
    const PLANE: Plane = Plane::Data;
    const RESOURCE_TYPE: &'static str = "table";
    const CONDITION_KEYS: &'static [&'static str] = &[
        "dynamodb:Attributes",
        "dynamodb:EnclosingOperation",
        "dynamodb:LeadingKeys",
        "dynamodb:ReturnConsumedCapacity",
    ];

    fn validate(_call: &Call, request: &Request) -> Result<(), AwsError> {
        let mut constraints = Constraints::default();
        match request.transact_items.as_ref().map(Vec::len) {
            None => constraints.null("transactItems"),
            Some(0) => constraints.fail("[]", "transactItems", "Member must have length greater than or equal to 1"),
            Some(1..=ACTIONS_MAX) => {}
            Some(_) => constraints.fail_at("transactItems", "Member must have length less than or equal to 100"),
        }
        constraints.one_of(request.return_consumed_capacity.as_deref(), "returnConsumedCapacity", RETURN_CONSUMED);
        for (n, item) in request.transact_items.iter().flatten().enumerate() {
            let at = |field: &str| format!("transactItems.{}.member.get{field}", n + 1);
            match &item.get {
                None => constraints.null(&at("")),
                Some(get) => {
                    constraints.table(get.table_name.as_deref());
                    if get.key.is_none() {
                        constraints.null(&at(".key"));
                    }
                }
            }
        }
        constraints.finish()
    }

    async fn prepare(ctx: &Arc<Context>, call: &Call, request: &mut Request) -> Result<(), AwsError> {
        let gets = request.transact_items.iter().flatten().filter_map(|item| item.get.as_ref());
        let tables: BTreeSet<&str> = gets.filter_map(|get| get.table_name.as_deref()).collect();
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
        let part = |get: &'r Get| {
            let table = get.table_name.as_deref();
            let known = ctx.known_table(&call.scope, table_name(table.unwrap_or_default()));
            let hash = known.and_then(|t| get.key.as_ref()?.get(&t.schema.key.hash.name).map(text));
            let key = hash.unwrap_or_else(|| UNKNOWN.to_owned());
            let conditions = move |keys: &mut ConditionKeys| {
                keys.set_many(LEADING_KEYS, vec![key.clone()]);
                let names = get.placeholders.expression_attribute_names.as_ref();
                let projection = get.projection_expression.as_deref();
                Attributes::wanted_by(keys).item(get.key.as_ref()).expression(projection, names).set(keys);
                keys.set("dynamodb:EnclosingOperation", Self::NAME);
                returns(None, consumed, keys);
            };
            let resource = table_arn(&call.scope, table).pop()?;
            Some(Part { action: Self::ACTION, resource, conditions: Box::new(conditions), policy: None, owner: None })
        };
        request.transact_items.iter().flatten().filter_map(|item| item.get.as_ref()).filter_map(part).collect()
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: Request) -> Result<Response, AwsError> {
        let mut compiled = Vec::new();
        for get in request.transact_items.into_iter().flatten().filter_map(|item| item.get) {
            compiled.push(compile(ctx, call, get).await?);
        }
        let (mut targets, mut projections, mut seen) = (Vec::new(), Vec::new(), BTreeSet::new());
        for (one, projection) in require_valid_keys(compiled)? {
            if !seen.insert((one.table.id, breakwater_items::key::item_key(0, &one.key))) {
                return Err(invalid("Transaction request cannot include multiple operations on one item"));
            }
            targets.push(one);
            projections.push(projection);
        }
        let found = read(ctx, &targets, deadline(call)).await?;
        let mut meters: BTreeMap<&str, Meter> = BTreeMap::new();
        for (one, found) in targets.iter().zip(&found) {
            meters.entry(&one.table.name).or_default().table += transactional_read_units(found.size_bytes.into());
        }
        let projected = found.into_iter().zip(projections).map(|(found, projection)| Entry {
            item: match projection {
                Some(projection) => found.item.map(|item| projection.project(&item)),
                None => found.item,
            },
        });
        let responses = projected.collect();
        let given = request.return_consumed_capacity.as_deref();
        let consumed: Vec<_> = meters.into_iter().filter_map(|(table, meter)| meter.answer(table, given)).collect();
        Ok(Response { responses, consumed_capacity: (!consumed.is_empty()).then_some(consumed) })
    }
}
