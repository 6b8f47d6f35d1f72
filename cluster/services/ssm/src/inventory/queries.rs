//! GetInventory, ListInventoryEntries, GetInventorySchema.

use super::filter::Filter;
use super::store::require_node;
use super::types::{self, Entry, INSTANCE_INFORMATION, Schema};
use super::{invalid_token, page_response};
use crate::nodes;
use crate::prelude::*;
use breakwater_commands_contract::nodes::ManagedNode;
use breakwater_resources::Blob;
use std::collections::BTreeMap;

const PAGE_SIZE: usize = 50;
/// A page of GetInventory ends early once it has this many entries.
const PAGE_ENTRIES_MAX: usize = 10_000;

/// Filters with the attributes that they read. One entry must satisfy all of them.
type Conditions<'f> = Vec<(&'f str, &'f Filter)>;

fn satisfies(entry: &Entry, conditions: &Conditions<'_>) -> bool {
    conditions.iter().all(|(attribute, filter)| filter.accepts(entry.get(*attribute).map(String::as_str)))
}

fn unknown_type(code: &'static str, type_name: &str) -> AwsError {
    AwsError::client(code, format!("The inventory type {type_name} is not collected in this region."))
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct GetRequest {
    #[serde(default)]
    filters: Vec<Filter>,
    #[serde(default)]
    result_attributes: Vec<ResultAttribute>,
    next_token: Option<String>,
    max_results: Option<usize>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ResultAttribute {
    type_name: String,
}

pub struct GetInventory;

impl ResourceOperation for GetInventory {
    operation!(GetInventory, GetRequest, Access::Read);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: GetRequest) -> Result<Value, AwsError> {
        let mut by_type = BTreeMap::<&str, Conditions>::new();
        for filter in &request.filters {
            let key = filter.key.split_once('.').filter(|(name, attribute)| types::has_attribute(name, attribute));
            let (type_name, attribute) = key.ok_or_else(|| filter.invalid_key())?;
            by_type.entry(type_name).or_default().push((attribute, filter));
        }
        let type_name = request.result_attributes.first().map_or(INSTANCE_INFORMATION, |result| &result.type_name);
        if !types::is_known(type_name) {
            return Err(unknown_type("InvalidResultAttributeException", type_name));
        }
        let all = nodes::select(ctx, &call.scope, &[]).into_iter().map(|node| (node.id.clone(), node)).collect();
        let remaining = Page::of(all, request.next_token.as_deref(), usize::MAX).ok_or_else(invalid_token)?.items;
        let (mut page, mut entries, mut last_id) = (Page { items: Vec::new(), next: None }, 0, "");
        for node in &remaining {
            if !has_matches(ctx, call, node, &by_type).await? {
                continue;
            }
            if page.items.len() == request.max_results.unwrap_or(PAGE_SIZE) || entries >= PAGE_ENTRIES_MAX {
                page.next = Some(Blob::text(last_id.as_bytes()));
                break;
            }
            let mut data = json!({});
            if let Some(item) = types::load(ctx, call, node, type_name).await? {
                entries += item.entries.len();
                data[type_name] = json!({
                    "TypeName": type_name,
                    "SchemaVersion": item.schema_version,
                    "CaptureTime": item.capture_time,
                    "ContentHash": item.content_hash,
                    "Content": item.entries,
                });
            }
            page.items.push(json!({"Id": node.id, "Data": data}));
            last_id = &node.id;
        }
        Ok(API.page_response("Entities", page, |entity| entity))
    }
}

async fn has_matches(
    ctx: &Context,
    call: &Call,
    node: &ManagedNode,
    by_type: &BTreeMap<&str, Conditions<'_>>,
) -> Result<bool, AwsError> {
    for (type_name, conditions) in by_type {
        let item = types::load(ctx, call, node, type_name).await?;
        if !item.is_some_and(|item| item.entries.iter().any(|entry| satisfies(entry, conditions))) {
            return Ok(false);
        }
    }
    Ok(true)
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ListRequest {
    instance_id: String,
    type_name: String,
    #[serde(default)]
    filters: Vec<Filter>,
    next_token: Option<String>,
    max_results: Option<usize>,
}

pub struct ListInventoryEntries;

impl ResourceOperation for ListInventoryEntries {
    operation!(ListInventoryEntries, ListRequest, Access::List);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ListRequest) -> Result<Value, AwsError> {
        let type_name = request.type_name.as_str();
        if !types::is_known(type_name) {
            return Err(unknown_type("InvalidTypeNameException", type_name));
        }
        let mut conditions = Conditions::new();
        for filter in &request.filters {
            let attribute = filter.key.strip_prefix(&format!("{type_name}.")).unwrap_or(&filter.key);
            if !types::has_attribute(type_name, attribute) {
                return Err(filter.invalid_key());
            }
            conditions.push((attribute, filter));
        }
        let node = require_node(ctx, call, &request.instance_id, "InvalidInstanceId").await?;
        let item = types::load(ctx, call, &node, type_name).await?;
        let entries = item.iter().flat_map(|item| &item.entries).enumerate();
        let matches = entries.filter(|(_, entry)| satisfies(entry, &conditions));
        let named = matches.map(|(index, entry)| (format!("{index:05}"), entry)).collect();
        let page = Page::of(named, request.next_token.as_deref(), request.max_results.unwrap_or(PAGE_SIZE));
        let mut response = API.page_response("Entries", page.ok_or_else(invalid_token)?, |entry| json!(entry));
        (response["TypeName"], response["InstanceId"]) = (type_name.into(), node.id.into());
        if let Some(item) = item {
            (response["SchemaVersion"], response["CaptureTime"]) =
                (item.schema_version.into(), item.capture_time.into());
        }
        Ok(response)
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct SchemaRequest {
    #[serde(default)]
    type_name: String,
    #[serde(default)]
    aggregator: bool,
    #[serde(default)]
    sub_type: bool,
    next_token: Option<String>,
    max_results: Option<usize>,
}

pub struct GetInventorySchema;

impl ResourceOperation for GetInventorySchema {
    operation!(GetInventorySchema, SchemaRequest, Access::Read);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: SchemaRequest) -> Result<Value, AwsError> {
        let describe = |Schema { type_name, version, attributes }| {
            let attributes: Value = attributes.iter().map(|name| json!({"Name": name, "DataType": "string"})).collect();
            (type_name.clone(), json!({"TypeName": type_name, "Version": version, "Attributes": attributes}))
        };
        let all = types::built_in_schemas().into_iter().chain(types::custom_schemas(ctx, call).await?.into_values());
        // No type has subtypes, and none can be aggregated.
        let has_matches = !request.aggregator && !request.sub_type;
        let schemas = all.filter(|schema| has_matches && schema.type_name.starts_with(&request.type_name));
        let size = request.max_results.unwrap_or(PAGE_SIZE);
        page_response("Schemas", schemas.map(describe).collect(), request.next_token.as_deref(), size)
    }
}
