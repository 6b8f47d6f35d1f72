//! DescribeParameters.

use super::record::parameters_prefix;
use crate::prelude::*;
use breakwater_resources::{ListQuery, list};

const PAGE_MAX: usize = 50;
/// Enough for one filter of each key and of each of a parameter's 50 tags.
const FILTERS_MAX: usize = 100;

pub fn invalid_token() -> AwsError {
    AwsError::client("InvalidNextToken", "The specified token isn't valid.")
}

/// A version's description, without its value.
pub fn metadata(record: &ParameterRecord, version: &VersionRecord) -> Value {
    let mut shown = json!({
        "Name": record.name,
        "Type": version.kind,
        "LastModifiedDate": seconds(version.modified_unix_ms),
        "LastModifiedUser": version.modified_by,
        "Version": version.number,
        "Tier": version.tier,
        "Policies": policies(version),
        "DataType": version.data_type,
    });
    let optional = [
        ("KeyId", &version.key_name),
        ("Description", &version.description),
        ("AllowedPattern", &version.allowed_pattern),
    ];
    for (name, value) in optional {
        if let Some(value) = value {
            shown[name] = value.as_str().into();
        }
    }
    shown
}

fn policies(version: &VersionRecord) -> Vec<Value> {
    let all: Vec<Value> =
        version.policies.as_deref().and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default();
    let shown = all.into_iter().map(
        |policy| json!({"PolicyText": policy.to_string(), "PolicyType": policy["Type"], "PolicyStatus": "Pending"}),
    );
    shown.collect()
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Filter {
    key: String,
    option: Option<String>,
    values: Option<Vec<String>>,
}

pub fn check_count(filters: &[Filter]) -> Result<(), AwsError> {
    match filters.len() > FILTERS_MAX {
        true => Err(AwsError::validation(format!("A request can have at most {FILTERS_MAX} filters."))),
        false => Ok(()),
    }
}

impl Filter {
    pub fn matches(&self, record: &ParameterRecord) -> bool {
        let values = self.values.as_deref().unwrap_or_default();
        let option = self.option.as_deref().unwrap_or("Equals");
        let fits = |text: &str| {
            values.iter().any(|value| match option {
                "BeginsWith" => text.starts_with(value.as_str()),
                "Contains" => text.contains(value.as_str()),
                _ => text == value,
            })
        };
        match self.key.as_str() {
            "Name" => fits(&record.name) || fits(record.name.trim_start_matches('/')),
            "Type" => fits(&record.newest.kind),
            "KeyId" => record.newest.key_name.as_deref().is_some_and(fits),
            "Tier" => fits(&record.newest.tier),
            "DataType" => fits(&record.newest.data_type),
            "Label" => record.labels.keys().any(|label| fits(label)),
            "Path" => values.iter().any(|path| {
                let below =
                    record.name.strip_prefix(path.trim_end_matches('/')).and_then(|rest| rest.strip_prefix('/'));
                below.is_some_and(|rest| option == "Recursive" || !rest.contains('/'))
            }),
            key => match key.strip_prefix("tag:") {
                Some(tag) => record.tags.get(tag).is_some_and(|value| values.is_empty() || fits(value)),
                None => false,
            },
        }
    }

    fn must_be_known(&self) -> Result<(), AwsError> {
        let known = ["Name", "Type", "KeyId", "Tier", "DataType", "Label", "Path"];
        if known.contains(&self.key.as_str()) || self.key.starts_with("tag:") {
            return Ok(());
        }
        Err(AwsError::client("InvalidFilterKey", format!("The filter key {} is not valid.", self.key)))
    }
}

/// The older way to filter: by what names begin with, and exact types and keys.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct OlderFilter {
    key: String,
    values: Vec<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Request {
    filters: Option<Vec<OlderFilter>>,
    parameter_filters: Option<Vec<Filter>>,
    max_results: Option<usize>,
    next_token: Option<String>,
}

pub struct DescribeParameters;

impl Operation for DescribeParameters {
    type Context = Context;
    type Request = Request;
    type Response = Value;
    const NAME: &'static str = "DescribeParameters";
    const ACTION: &'static str = "ssm:DescribeParameters";
    const ACCESS: Access = Access::List;
    const PLANE: Plane = Plane::Control;
    const RESOURCE_TYPE: &'static str = "*";

    fn resources(_ctx: &Context, _call: &Call, _request: &Request) -> Vec<Arn> {
        vec![Arn::raw("*".to_owned())]
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: Request) -> Result<Value, AwsError> {
        let mut filters = request.parameter_filters.unwrap_or_default();
        filters.extend(request.filters.unwrap_or_default().into_iter().map(|older| {
            let option = (older.key == "Name").then(|| "BeginsWith".to_owned());
            Filter { key: older.key, option, values: Some(older.values) }
        }));
        check_count(&filters)?;
        filters.iter().try_for_each(Filter::must_be_known)?;
        let now = ctx.clock.unix_s();
        let matches = |record: &ParameterRecord| !record.is_over(now) && filters.iter().all(|one| one.matches(record));
        let limit = request.max_results.unwrap_or(PAGE_MAX).min(PAGE_MAX);
        let query = ListQuery {
            prefix: &parameters_prefix(&call.scope),
            name_prefix: "",
            token: request.next_token.as_deref(),
            limit,
        };
        let page = list(ctx.store(), call, query, matches).await?.ok_or_else(invalid_token)?;
        let describe = |record: &ParameterRecord| {
            let mut description = metadata(record, &record.newest);
            description["ARN"] = super::arn(&call.scope, &record.name).into();
            description
        };
        let mut answer = json!({"Parameters": page.items.iter().map(describe).collect::<Value>()});
        if let Some(next) = page.next {
            answer["NextToken"] = next.into();
        }
        Ok(answer)
    }
}
