//! Parameter groups: how long nodes keep items and pages of queries.

use crate::prelude::*;
use crate::record::ParameterGroupRecord;

pub const DEFAULT_GROUP: &str = "default.dax1.0";
const ITEMS: &str = "record-ttl-millis";
const QUERIES: &str = "query-ttl-millis";
const TTL_MS: u64 = 300_000;

fn default_group() -> ParameterGroupRecord {
    ParameterGroupRecord {
        name: DEFAULT_GROUP.to_owned(),
        description: "Default parameter group for dax1.0".to_owned(),
        values: BTreeMap::new(),
    }
}

async fn existing(ctx: &Context, call: &Call, named: &str) -> Result<ParameterGroupRecord, AwsError> {
    if named.eq_ignore_ascii_case(DEFAULT_GROUP) {
        return Ok(default_group());
    }
    let found = ctx.find::<ParameterGroupRecord>(call, PARAMETER_GROUP, named).await?;
    found.map(|found| found.record).ok_or_else(|| missing(named))
}

fn missing(named: &str) -> AwsError {
    fault("ParameterGroupNotFoundFault", format!("Parameter group {named} not found."))
}

fn value(group: &ParameterGroupRecord, name: &str) -> u64 {
    group.values.get(name).copied().unwrap_or(TTL_MS)
}

/// For how many milliseconds a group has items and pages of queries kept.
pub async fn times(ctx: &Context, call: &Call, named: &str) -> Result<(u64, u64), AwsError> {
    let group = existing(ctx, call, named).await?;
    Ok((value(&group, ITEMS), value(&group, QUERIES)))
}

fn shown(group: &ParameterGroupRecord) -> Value {
    json!({"ParameterGroupName": group.name, "Description": group.description})
}

fn parameters(group: &ParameterGroupRecord) -> Vec<(String, Value)> {
    let described = [
        (QUERIES, "Duration in milliseconds for queries to remain cached"),
        (ITEMS, "Duration in milliseconds for records to remain valid in cache (Default: 0 = infinite)"),
    ];
    let one = |(name, description): (&str, &str)| {
        let shown = json!({
            "ParameterName": name,
            "ParameterType": "DEFAULT",
            "ParameterValue": value(group, name).to_string(),
            "Description": description,
            "Source": if group.values.contains_key(name) { "user" } else { "system" },
            "DataType": "integer",
            "AllowedValues": "0-",
            "IsModifiable": "TRUE",
            "ChangeType": "IMMEDIATE",
        });
        (name.to_owned(), shown)
    };
    described.into_iter().map(one).collect()
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct CreateRequest {
    parameter_group_name: String,
    description: Option<String>,
}

pub struct CreateParameterGroup;

impl Operation for CreateParameterGroup {
    on_anything!(CreateParameterGroup, CreateRequest, Access::Write);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: CreateRequest) -> Result<Value, AwsError> {
        let group = ParameterGroupRecord {
            name: name(&request.parameter_group_name)?,
            description: request.description.unwrap_or_default(),
            values: BTreeMap::new(),
        };
        let at = key(&call.scope, PARAMETER_GROUP, &group.name);
        ctx.commit(call, || async {
            if ctx.find::<ParameterGroupRecord>(call, PARAMETER_GROUP, &group.name).await?.is_some() {
                return Err(fault("ParameterGroupAlreadyExistsFault", format!("{} already exists.", group.name)));
            }
            let response = json!({"ParameterGroup": shown(&group)});
            Ok(Change { compares: vec![Compare::Absent(at.clone())], ops: vec![put(at.clone(), &group)?], response })
        })
        .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Wish {
    parameter_name: String,
    parameter_value: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct UpdateRequest {
    parameter_group_name: String,
    parameter_name_values: Vec<Wish>,
}

pub struct UpdateParameterGroup;

impl Operation for UpdateParameterGroup {
    on_anything!(UpdateParameterGroup, UpdateRequest, Access::Write);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: UpdateRequest) -> Result<Value, AwsError> {
        ctx.commit(call, || async {
            let named = &request.parameter_group_name;
            let found = ctx.find::<ParameterGroupRecord>(call, PARAMETER_GROUP, named).await?;
            let mut found = found.ok_or_else(|| missing(named))?;
            for Wish { parameter_name, parameter_value } in &request.parameter_name_values {
                let number =
                    parameter_value.parse().ok().filter(|_| [ITEMS, QUERIES].contains(&parameter_name.as_str()));
                let number =
                    number.ok_or_else(|| invalid(format!("Invalid parameter: {parameter_name}={parameter_value}")))?;
                found.record.values.insert(parameter_name.clone(), number);
            }
            let (mut compares, mut ops) = (vec![found.unchanged()], vec![found.put()?]);
            // Its clusters take them over at once.
            let all: Vec<CacheRecord> = ctx.store().all(call, &prefix(&call.scope, CLUSTER)).await?;
            for cache in all.iter().filter(|cache| cache.parameter_group == found.record.name) {
                let mut cluster = ctx.cluster(call, &cache.name).await?.nodes;
                cluster.record.item_ttl_ms = value(&found.record, ITEMS);
                cluster.record.query_ttl_ms = value(&found.record, QUERIES);
                compares.push(cluster.unchanged());
                ops.push(cluster.put()?);
            }
            Ok(Change { compares, ops, response: json!({"ParameterGroup": shown(&found.record)}) })
        })
        .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DeleteRequest {
    parameter_group_name: String,
}

pub struct DeleteParameterGroup;

impl Operation for DeleteParameterGroup {
    on_anything!(DeleteParameterGroup, DeleteRequest, Access::Write);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DeleteRequest) -> Result<Value, AwsError> {
        ctx.commit(call, || async {
            let named = &request.parameter_group_name;
            let found = ctx.find::<ParameterGroupRecord>(call, PARAMETER_GROUP, named).await?;
            let found = found.ok_or_else(|| missing(named))?;
            let all: Vec<CacheRecord> = ctx.store().all(call, &prefix(&call.scope, CLUSTER)).await?;
            if all.iter().any(|cache| cache.parameter_group == found.record.name) {
                return Err(fault("InvalidParameterGroupStateFault", format!("A cluster uses {named}.")));
            }
            let response = json!({"DeletionMessage": format!("Parameter group {named} has been deleted.")});
            Ok(Change { compares: vec![found.unchanged()], ops: vec![found.delete()], response })
        })
        .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DescribeGroupsRequest {
    #[serde(default)]
    parameter_group_names: Vec<String>,
    max_results: Option<usize>,
    next_token: Option<String>,
}

pub struct DescribeParameterGroups;

impl Operation for DescribeParameterGroups {
    on_anything!(DescribeParameterGroups, DescribeGroupsRequest, Access::List);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DescribeGroupsRequest) -> Result<Value, AwsError> {
        let mut groups = Vec::new();
        for named in &request.parameter_group_names {
            groups.push(existing(ctx, call, named).await?);
        }
        if groups.is_empty() {
            groups = ctx.store().all(call, &prefix(&call.scope, PARAMETER_GROUP)).await?;
            groups.push(default_group());
        }
        let named = groups.iter().map(|group| (group.name.clone(), shown(group))).collect();
        page("ParameterGroups", named, request.max_results, request.next_token.as_deref())
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DescribeRequest {
    parameter_group_name: String,
    max_results: Option<usize>,
    next_token: Option<String>,
}

pub struct DescribeParameters;

impl Operation for DescribeParameters {
    on_anything!(DescribeParameters, DescribeRequest, Access::Read);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DescribeRequest) -> Result<Value, AwsError> {
        let group = existing(ctx, call, &request.parameter_group_name).await?;
        page("Parameters", parameters(&group), request.max_results, request.next_token.as_deref())
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DefaultsRequest {
    max_results: Option<usize>,
    next_token: Option<String>,
}

pub struct DescribeDefaultParameters;

impl Operation for DescribeDefaultParameters {
    on_anything!(DescribeDefaultParameters, DefaultsRequest, Access::List);

    async fn handle(_ctx: &Arc<Context>, _call: &Call, request: DefaultsRequest) -> Result<Value, AwsError> {
        page("Parameters", parameters(&default_group()), request.max_results, request.next_token.as_deref())
    }
}
