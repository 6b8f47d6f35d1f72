//! GetParameter, GetParameters, GetParametersByPath, GetParameterHistory.

use super::record::{parameters_prefix, version_key, versions_prefix};
use super::{arn, invalid_key, right};
use crate::prelude::*;
use breakwater_kms_contract::Key;
use breakwater_resources::{ListQuery, list};

const PAGE_MAX: usize = 10;
const HISTORY_MAX: usize = 50;

/// What is found of what is asked for.
struct Selected {
    record: ParameterRecord,
    version: VersionRecord,
    selector: Option<String>,
    /// What opens the value, if a plain one is asked for and it is sealed.
    key: Option<Arc<Key>>,
}

impl Context {
    async fn select(&self, call: &Call, named: &str) -> Result<Option<Selected>, AwsError> {
        let (name, selector) = name_of(&call.scope, named);
        let mut found = self.find(call, &name).await?;
        // The ARN of a path of one part looks like that of a name.
        if found.is_none() && named.starts_with("arn:") {
            found = self.find(call, &format!("/{name}")).await?;
        }
        let Some(record) = found else { return Ok(None) };
        let number = match selector {
            None => Some(record.newest.number),
            Some(selector) => selector.parse().ok().or_else(|| record.labels.get(selector).copied()),
        };
        let missing = || {
            let message = format!(
                "Systems Manager could not find version {} of {name}. Verify the version and try again.",
                selector.unwrap_or_default()
            );
            AwsError::client("ParameterVersionNotFound", message)
        };
        let version = match number {
            Some(number) if number == record.newest.number => record.newest.clone(),
            Some(number) => {
                let found = self.store().find(call, version_key(&call.scope, &record.id, number)).await?;
                found.ok_or_else(missing)?.record
            }
            None => return Err(missing()),
        };
        Ok(Some(Selected { record, version, selector: selector.map(|selector| format!(":{selector}")), key: None }))
    }

    /// Finds the keys before authorization, which needs them, if plain values are asked for.
    async fn find_keys(&self, call: &Call, found: &mut [Selected], plain: Option<bool>) -> Result<(), AwsError> {
        for selected in found.iter_mut().filter(|_| plain == Some(true)) {
            if let Some(key) = &selected.version.key {
                let key = self.keys.find(&call.scope.account, key, call.deadline).await;
                selected.key = Some(key.map_err(invalid_key)?);
            }
        }
        Ok(())
    }

    async fn show_selected(&self, call: &Call, selected: &Selected) -> Result<Value, AwsError> {
        let mut shown = self.shown(call, &selected.record.name, &selected.version, selected.key.as_deref()).await?;
        if let Some(selector) = &selected.selector {
            shown["Selector"] = selector.as_str().into();
        }
        Ok(shown)
    }
}

fn rights<'r>(call: &Call, found: &[Selected]) -> Vec<Part<'r>> {
    let right = |one: &Selected| right(one.key.as_ref()?, "kms:Decrypt", call, &one.record.name);
    found.iter().filter_map(right).collect()
}

fn conditions(found: &[Selected], keys: &mut ConditionKeys) {
    if let [one] = found {
        for (name, value) in &one.record.tags {
            keys.set(format!("aws:ResourceTag/{name}"), value.as_str());
        }
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct OneRequest {
    name: String,
    with_decryption: Option<bool>,
    #[serde(skip)]
    found: Vec<Selected>,
}

pub struct GetParameter;

impl Operation for GetParameter {
    type Context = Context;
    type Request = OneRequest;
    type Response = Value;
    const NAME: &'static str = "GetParameter";
    const ACTION: &'static str = "ssm:GetParameter";
    const ACCESS: Access = Access::Read;
    const PLANE: Plane = Plane::Control;
    const RESOURCE_TYPE: &'static str = "parameter";
    const CONDITION_KEYS: &'static [&'static str] = CONDITION_KEYS;
    const FURTHER_ACTIONS: &'static [&'static str] = &["kms:Decrypt"];

    async fn prepare(ctx: &Arc<Context>, call: &Call, request: &mut OneRequest) -> Result<(), AwsError> {
        request.found = vec![ctx.select(call, &request.name).await?.ok_or_else(not_found)?];
        ctx.find_keys(call, &mut request.found, request.with_decryption).await
    }

    fn conditions(_ctx: &Context, _call: &Call, request: &OneRequest, keys: &mut ConditionKeys) {
        conditions(&request.found, keys);
    }

    fn parts<'r>(_ctx: &Context, call: &Call, request: &'r OneRequest) -> Vec<Part<'r>> {
        rights(call, &request.found)
    }

    fn resources(_ctx: &Context, call: &Call, request: &OneRequest) -> Vec<Arn> {
        vec![arn_of(call, &request.name)]
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: OneRequest) -> Result<Value, AwsError> {
        let selected = request.found.first().ok_or_else(not_found)?;
        let shown = ctx.show_selected(call, selected).await?;
        Ok(json!({"Parameter": shown}))
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ManyRequest {
    names: Vec<String>,
    with_decryption: Option<bool>,
    #[serde(skip)]
    found: Vec<Selected>,
    #[serde(skip)]
    invalid: Vec<String>,
}

pub struct GetParameters;

impl Operation for GetParameters {
    type Context = Context;
    type Request = ManyRequest;
    type Response = Value;
    const NAME: &'static str = "GetParameters";
    const ACTION: &'static str = "ssm:GetParameters";
    const ACCESS: Access = Access::Read;
    const PLANE: Plane = Plane::Control;
    const RESOURCE_TYPE: &'static str = "parameter";
    const CONDITION_KEYS: &'static [&'static str] = CONDITION_KEYS;
    const FURTHER_ACTIONS: &'static [&'static str] = &["kms:Decrypt"];

    async fn prepare(ctx: &Arc<Context>, call: &Call, request: &mut ManyRequest) -> Result<(), AwsError> {
        for name in &request.names {
            match ctx.select(call, name).await {
                Ok(Some(selected)) => request.found.push(selected),
                Ok(None) => request.invalid.push(name.clone()),
                Err(e) if e.code == "ParameterVersionNotFound" => request.invalid.push(name.clone()),
                Err(e) => return Err(e),
            }
        }
        ctx.find_keys(call, &mut request.found, request.with_decryption).await
    }

    fn conditions(_ctx: &Context, _call: &Call, request: &ManyRequest, keys: &mut ConditionKeys) {
        conditions(&request.found, keys);
    }

    fn parts<'r>(_ctx: &Context, call: &Call, request: &'r ManyRequest) -> Vec<Part<'r>> {
        rights(call, &request.found)
    }

    fn resources(_ctx: &Context, call: &Call, request: &ManyRequest) -> Vec<Arn> {
        request.names.iter().map(|name| arn_of(call, name)).collect()
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ManyRequest) -> Result<Value, AwsError> {
        let mut shown = Vec::with_capacity(request.found.len());
        for selected in &request.found {
            shown.push(ctx.show_selected(call, selected).await?);
        }
        Ok(json!({"Parameters": shown, "InvalidParameters": request.invalid}))
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct PathRequest {
    path: String,
    recursive: Option<bool>,
    parameter_filters: Option<Vec<super::describe::Filter>>,
    with_decryption: Option<bool>,
    max_results: Option<usize>,
    next_token: Option<String>,
    #[serde(skip)]
    found: Vec<Selected>,
    #[serde(skip)]
    next: Option<String>,
}

pub struct GetParametersByPath;

impl Operation for GetParametersByPath {
    type Context = Context;
    type Request = PathRequest;
    type Response = Value;
    const NAME: &'static str = "GetParametersByPath";
    const ACTION: &'static str = "ssm:GetParametersByPath";
    const ACCESS: Access = Access::Read;
    const PLANE: Plane = Plane::Control;
    const RESOURCE_TYPE: &'static str = "parameter";
    const CONDITION_KEYS: &'static [&'static str] = CONDITION_KEYS;
    const FURTHER_ACTIONS: &'static [&'static str] = &["kms:Decrypt"];

    async fn prepare(ctx: &Arc<Context>, call: &Call, request: &mut PathRequest) -> Result<(), AwsError> {
        if !request.path.starts_with('/') {
            return Err(AwsError::validation("The parameter path must begin with a slash (/)."));
        }
        let path = format!("{}/", request.path.trim_end_matches('/'));
        let filters = request.parameter_filters.as_deref().unwrap_or_default();
        super::describe::check_count(filters)?;
        let now = ctx.clock.unix_s();
        let below = |record: &ParameterRecord| {
            let rest = record.name.strip_prefix(&path).unwrap_or_default();
            !record.is_over(now)
                && (request.recursive == Some(true) || !rest.contains('/'))
                && filters.iter().all(|filter| filter.matches(record))
        };
        let limit = request.max_results.unwrap_or(PAGE_MAX).min(PAGE_MAX);
        let query = ListQuery {
            prefix: &parameters_prefix(&call.scope),
            name_prefix: &path,
            token: request.next_token.as_deref(),
            limit,
        };
        let page = list(ctx.store(), call, query, below).await?.ok_or_else(super::describe::invalid_token)?;
        request.next = page.next;
        request.found = (page.items.into_iter())
            .map(|record| Selected { version: record.newest.clone(), record, selector: None, key: None })
            .collect();
        ctx.find_keys(call, &mut request.found, request.with_decryption).await
    }

    fn conditions(_ctx: &Context, _call: &Call, request: &PathRequest, keys: &mut ConditionKeys) {
        keys.set("ssm:Recursive", if request.recursive == Some(true) { "true" } else { "false" });
    }

    fn parts<'r>(_ctx: &Context, call: &Call, request: &'r PathRequest) -> Vec<Part<'r>> {
        rights(call, &request.found)
    }

    fn resources(_ctx: &Context, call: &Call, request: &PathRequest) -> Vec<Arn> {
        vec![Arn::raw(arn(&call.scope, request.path.trim_end_matches('/')))]
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: PathRequest) -> Result<Value, AwsError> {
        let mut shown = Vec::with_capacity(request.found.len());
        for selected in &request.found {
            shown.push(ctx.show_selected(call, selected).await?);
        }
        let mut answer = json!({"Parameters": shown});
        if let Some(next) = request.next {
            answer["NextToken"] = next.into();
        }
        Ok(answer)
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct HistoryRequest {
    name: String,
    with_decryption: Option<bool>,
    max_results: Option<usize>,
    next_token: Option<String>,
    #[serde(skip)]
    found: Vec<Selected>,
}

pub struct GetParameterHistory;

impl Operation for GetParameterHistory {
    type Context = Context;
    type Request = HistoryRequest;
    type Response = Value;
    const NAME: &'static str = "GetParameterHistory";
    const ACTION: &'static str = "ssm:GetParameterHistory";
    const ACCESS: Access = Access::Read;
    const PLANE: Plane = Plane::Control;
    const RESOURCE_TYPE: &'static str = "parameter";
    const CONDITION_KEYS: &'static [&'static str] = CONDITION_KEYS;
    const FURTHER_ACTIONS: &'static [&'static str] = &["kms:Decrypt"];

    async fn prepare(ctx: &Arc<Context>, call: &Call, request: &mut HistoryRequest) -> Result<(), AwsError> {
        let (name, _) = name_of(&call.scope, &request.name);
        let record = ctx.find(call, &name).await?.ok_or_else(not_found)?;
        let earlier = ctx.store().all::<VersionRecord>(call, &versions_prefix(&call.scope, &record.id)).await?;
        let all = earlier.into_iter().chain([record.newest.clone()]);
        request.found =
            all.map(|version| Selected { record: record.clone(), version, selector: None, key: None }).collect();
        ctx.find_keys(call, &mut request.found, request.with_decryption).await
    }

    fn parts<'r>(_ctx: &Context, call: &Call, request: &'r HistoryRequest) -> Vec<Part<'r>> {
        rights(call, &request.found)
    }

    fn resources(_ctx: &Context, call: &Call, request: &HistoryRequest) -> Vec<Arn> {
        vec![arn_of(call, &request.name)]
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: HistoryRequest) -> Result<Value, AwsError> {
        let all = request.found.iter().map(|selected| (format!("{:020}", selected.version.number), selected));
        let limit = request.max_results.unwrap_or(HISTORY_MAX).min(HISTORY_MAX);
        let page = Page::of(all.collect(), request.next_token.as_deref(), limit);
        let page = page.ok_or_else(super::describe::invalid_token)?;
        let mut shown = Vec::with_capacity(page.items.len());
        for Selected { record, version, key, .. } in page.items {
            let mut one = super::describe::metadata(record, version);
            one["Value"] = ctx.value(call, &record.name, version, key.as_deref()).await?.into();
            one["Labels"] = json!(record.labels_of(version.number));
            shown.push(one);
        }
        let mut answer = json!({"Parameters": shown});
        if let Some(next) = page.next {
            answer["NextToken"] = next.into();
        }
        Ok(answer)
    }
}
