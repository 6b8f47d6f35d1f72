//! Parameter groups, which set how long nodes cache items and query results.

use crate::prelude::*;
use crate::record::ParameterGroupRecord;

pub const DEFAULT_GROUP: &str = "default.dax1.0";
const ITEM_TTL: &str = "record-ttl-millis";
const QUERY_TTL: &str = "query-ttl-millis";
const DEFAULT_TTL_MS: u64 = 300_000;

fn default_group() -> ParameterGroupRecord {
    ParameterGroupRecord {
        name: DEFAULT_GROUP.to_owned(),
        description: "Default parameter group for dax1.0".to_owned(),
        values: BTreeMap::new(),
    }
}

async fn get_group(ctx: &Context, call: &Call, name: &str) -> Result<ParameterGroupRecord, AwsError> {
    if name.eq_ignore_ascii_case(DEFAULT_GROUP) {
        return Ok(default_group());
    }
    Ok(ctx.get(call, name).await?.record)
}

fn value(group: &ParameterGroupRecord, name: &str) -> u64 {
    group.values.get(name).copied().unwrap_or(DEFAULT_TTL_MS)
}

/// Returns a group's TTLs for items and for query results.
pub async fn ttls_ms(ctx: &Context, call: &Call, name: &str) -> Result<(u64, u64), AwsError> {
    let group = get_group(ctx, call, name).await?;
    Ok((value(&group, ITEM_TTL), value(&group, QUERY_TTL)))
}

fn describe(group: &ParameterGroupRecord) -> Value {
    json!({"ParameterGroupName": group.name, "Description": group.description})
}

fn parameters(group: &ParameterGroupRecord) -> Vec<(String, Value)> {
    let described = [
        (QUERY_TTL, "Duration in milliseconds for queries to remain cached"),
        (ITEM_TTL, "Duration in milliseconds for records to remain valid in cache (Default: 0 = infinite)"),
    ];
    let describe = |(name, description): (&str, &str)| {
        let parameter = json!({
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
        (name.to_owned(), parameter)
    };
    described.into_iter().map(describe).collect()
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct CreateRequest {
    parameter_group_name: String,
    description: Option<String>,
}

pub struct CreateParameterGroup;

impl ResourceOperation for CreateParameterGroup {
    operation!(CreateParameterGroup, CreateRequest, Access::Write);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: CreateRequest) -> Result<Value, AwsError> {
        let group = ParameterGroupRecord {
            name: validate_name(&request.parameter_group_name)?,
            description: request.description.unwrap_or_default(),
            values: BTreeMap::new(),
        };
        ctx.create(call, &group, json!({"ParameterGroup": describe(&group)})).await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ParameterValue {
    parameter_name: String,
    parameter_value: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct UpdateRequest {
    parameter_group_name: String,
    parameter_name_values: Vec<ParameterValue>,
}

pub struct UpdateParameterGroup;

impl ResourceOperation for UpdateParameterGroup {
    operation!(UpdateParameterGroup, UpdateRequest, Access::Write);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: UpdateRequest) -> Result<Value, AwsError> {
        ctx.commit(call, || async {
            let name = &request.parameter_group_name;
            let mut group = ctx.get::<ParameterGroupRecord>(call, name).await?;
            for ParameterValue { parameter_name, parameter_value } in &request.parameter_name_values {
                let number =
                    parameter_value.parse().ok().filter(|_| [ITEM_TTL, QUERY_TTL].contains(&parameter_name.as_str()));
                let number =
                    number.ok_or_else(|| invalid(format!("Invalid parameter: {parameter_name}={parameter_value}")))?;
                group.record.values.insert(parameter_name.clone(), number);
            }
            let (mut compares, mut ops) = (vec![group.unchanged()], vec![group.put()?]);
            // The group's clusters get the new values in the same transaction.
            let all: Vec<ClusterConfig> = ctx.all(call).await?;
            for config in all.iter().filter(|config| config.parameter_group == group.record.name) {
                let mut cluster = ctx.cluster(call, &config.name).await?.nodes;
                cluster.record.item_ttl_ms = value(&group.record, ITEM_TTL);
                cluster.record.query_ttl_ms = value(&group.record, QUERY_TTL);
                compares.push(cluster.unchanged());
                ops.push(cluster.put()?);
            }
            Ok(Change { compares, ops, response: json!({"ParameterGroup": describe(&group.record)}) })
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

impl ResourceOperation for DeleteParameterGroup {
    operation!(DeleteParameterGroup, DeleteRequest, Access::Write);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DeleteRequest) -> Result<Value, AwsError> {
        ctx.commit(call, || async {
            let name = &request.parameter_group_name;
            let group = ctx.get::<ParameterGroupRecord>(call, name).await?;
            let all: Vec<ClusterConfig> = ctx.all(call).await?;
            if all.iter().any(|config| config.parameter_group == group.record.name) {
                return Err(AwsError::client("InvalidParameterGroupStateFault", format!("A cluster uses {name}.")));
            }
            let response = json!({"DeletionMessage": format!("Parameter group {name} has been deleted.")});
            Ok(Change { compares: vec![group.unchanged()], ops: vec![group.delete()], response })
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

impl ResourceOperation for DescribeParameterGroups {
    operation!(DescribeParameterGroups, DescribeGroupsRequest, Access::List);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DescribeGroupsRequest) -> Result<Value, AwsError> {
        let mut groups = Vec::new();
        for name in &request.parameter_group_names {
            groups.push(get_group(ctx, call, name).await?);
        }
        if groups.is_empty() {
            groups = ctx.all(call).await?;
            groups.push(default_group());
        }
        let groups = groups.into_iter().map(|group| (group.name.clone(), group)).collect();
        let page = API.page(groups, request.next_token.as_deref(), request.max_results)?;
        Ok(API.page_response("ParameterGroups", page, |group| describe(&group)))
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DescribeRequest {
    parameter_group_name: String,
    source: Option<String>,
    max_results: Option<usize>,
    next_token: Option<String>,
}

pub struct DescribeParameters;

impl ResourceOperation for DescribeParameters {
    operation!(DescribeParameters, DescribeRequest, Access::Read);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DescribeRequest) -> Result<Value, AwsError> {
        let group = get_group(ctx, call, &request.parameter_group_name).await?;
        let mut all = parameters(&group);
        all.retain(|(_, parameter)| request.source.as_deref().is_none_or(|source| parameter["Source"] == source));
        let page = API.page(all, request.next_token.as_deref(), request.max_results)?;
        Ok(API.page_response("Parameters", page, identity))
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DefaultsRequest {
    max_results: Option<usize>,
    next_token: Option<String>,
}

pub struct DescribeDefaultParameters;

impl ResourceOperation for DescribeDefaultParameters {
    operation!(DescribeDefaultParameters, DefaultsRequest, Access::List);

    async fn handle(_ctx: &Arc<Context>, _call: &Call, request: DefaultsRequest) -> Result<Value, AwsError> {
        let page = API.page(parameters(&default_group()), request.next_token.as_deref(), request.max_results)?;
        Ok(API.page_response("Parameters", page, identity))
    }
}
