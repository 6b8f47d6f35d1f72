//! GetParameter, GetParameters, GetParametersByPath, GetParameterHistory.

use super::describe::{Filter, check_count, metadata};
use super::read::{ReadOperation, SelectedVersion, Selection};
use super::record::{version_key, versions_prefix};
use super::secret_reference::SecretReference;
use super::{invalid_token, names, public, version_not_found};
use crate::prelude::*;
use breakwater_resources::{ListQuery, Tags, list};
use futures::future::try_join_all;

const PATH_PAGE_MAX: usize = 10;
const HISTORY_PAGE_MAX: usize = 50;

async fn find_version(
    ctx: &Context,
    call: &Call,
    record: &ParameterRecord,
    number: u64,
) -> Result<Option<VersionRecord>, AwsError> {
    if number == record.newest.number {
        return Ok(Some(record.newest.clone()));
    }
    Ok(ctx.store().find(call, version_key(&call.scope, &record.id, number)).await?.map(|stored| stored.record))
}

/// Adds the version that a name or an ARN refers to. The inner error says that the parameter or the version doesn't
/// exist.
async fn select(
    ctx: &Context,
    call: &Call,
    id: &str,
    selection: &mut Selection,
) -> Result<Result<(), AwsError>, AwsError> {
    // The secret is read only after authorization.
    if let Some(reference) = SecretReference::parse(id) {
        selection.resources.push((arn(&call.scope, reference.name), Tags::new()));
        return Ok(Ok(()));
    }
    let (name, selector) = names::parse(&call.scope, id);
    let record = if public::is_public(&name) { public::find(&name) } else { ctx.find_parameter(call, id).await? };
    let tags = record.as_ref().map(|record| record.tags.clone()).unwrap_or_default();
    selection.resources.push((arn(&call.scope, &name), tags));
    let Some(record) = record else { return Ok(Err(not_found())) };
    let number = match selector {
        None => Some(record.newest.number),
        Some(selector) => selector.parse().ok().or_else(|| record.labels.get(selector).copied()),
    };
    if let Some(number) = number
        && let Some(version) = find_version(ctx, call, &record, number).await?
    {
        selection.versions.push(SelectedVersion::new(record, version, selector));
        return Ok(Ok(()));
    }
    Ok(Err(version_not_found(&name, selector.unwrap_or_default())))
}

async fn describe_all(ctx: &Context, call: &Call, versions: &[SelectedVersion]) -> Result<Vec<Value>, AwsError> {
    try_join_all(versions.iter().map(|selected| selected.describe(ctx, call))).await
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct OneRequest {
    name: String,
    with_decryption: Option<bool>,
}

pub struct GetParameter;

impl ReadOperation for GetParameter {
    type Request = OneRequest;
    const NAME: &'static str = "GetParameter";
    const ACTION: &'static str = "ssm:GetParameter";

    fn with_decryption(request: &OneRequest) -> Option<bool> {
        request.with_decryption
    }

    async fn select(ctx: &Context, call: &Call, request: &OneRequest) -> Result<Selection, AwsError> {
        let mut selection = Selection::default();
        select(ctx, call, &request.name, &mut selection).await?.map(|()| selection)
    }

    async fn respond(ctx: &Context, call: &Call, request: OneRequest, selection: Selection) -> Result<Value, AwsError> {
        let parameter = match SecretReference::parse(&request.name) {
            Some(reference) => reference.read(ctx, call, request.with_decryption == Some(true)).await?,
            None => describe_all(ctx, call, &selection.versions).await?.pop(),
        };
        Ok(json!({"Parameter": parameter.ok_or_else(not_found)?}))
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ManyRequest {
    names: Vec<String>,
    with_decryption: Option<bool>,
}

pub struct GetParameters;

impl ReadOperation for GetParameters {
    type Request = ManyRequest;
    const NAME: &'static str = "GetParameters";
    const ACTION: &'static str = "ssm:GetParameters";

    fn with_decryption(request: &ManyRequest) -> Option<bool> {
        request.with_decryption
    }

    async fn select(ctx: &Context, call: &Call, request: &ManyRequest) -> Result<Selection, AwsError> {
        let mut selection = Selection::default();
        for name in &request.names {
            if select(ctx, call, name, &mut selection).await?.is_err() {
                selection.invalid.push(name.clone());
            }
        }
        Ok(selection)
    }

    async fn respond(
        ctx: &Context,
        call: &Call,
        request: ManyRequest,
        selection: Selection,
    ) -> Result<Value, AwsError> {
        let (mut parameters, mut invalid) = (describe_all(ctx, call, &selection.versions).await?, selection.invalid);
        for name in &request.names {
            let Some(reference) = SecretReference::parse(name) else { continue };
            match reference.read(ctx, call, request.with_decryption == Some(true)).await? {
                Some(parameter) => parameters.push(parameter),
                None => invalid.push(name.clone()),
            }
        }
        Ok(json!({"Parameters": parameters, "InvalidParameters": invalid}))
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct PathRequest {
    path: String,
    recursive: Option<bool>,
    parameter_filters: Option<Vec<Filter>>,
    with_decryption: Option<bool>,
    max_results: Option<usize>,
    next_token: Option<String>,
}

pub struct GetParametersByPath;

impl ReadOperation for GetParametersByPath {
    type Request = PathRequest;
    const NAME: &'static str = "GetParametersByPath";
    const ACTION: &'static str = "ssm:GetParametersByPath";
    const CONDITION_KEYS: &'static [&'static str] = &["ssm:Recursive"];

    fn with_decryption(request: &PathRequest) -> Option<bool> {
        request.with_decryption
    }

    fn conditions(request: &PathRequest, keys: &mut ConditionKeys) {
        keys.set("ssm:Recursive", (request.recursive == Some(true)).to_string());
    }

    async fn select(ctx: &Context, call: &Call, request: &PathRequest) -> Result<Selection, AwsError> {
        if !request.path.starts_with('/') {
            return Err(AwsError::validation("The parameter path must begin with a slash (/)."));
        }
        let path = request.path.trim_end_matches('/');
        let filters = request.parameter_filters.as_deref().unwrap_or_default();
        check_count(filters)?;
        let now = ctx.clock.unix_s();
        let matches = |record: &ParameterRecord| {
            !record.is_expired(now)
                && record.is_under(path, request.recursive == Some(true))
                && filters.iter().all(|filter| filter.matches(record))
        };
        let query = ListQuery {
            prefix: &PARAMETER.prefix(&call.scope),
            name_prefix: &if path.is_empty() { String::new() } else { format!("{path}/") },
            token: request.next_token.as_deref(),
            limit: request.max_results.unwrap_or(PATH_PAGE_MAX).min(PATH_PAGE_MAX),
        };
        let page = if public::is_public(path) {
            let records = public::all().filter(matches).map(|record| (record.name.clone(), record));
            Page::of(records.collect(), query.token, query.limit)
        } else {
            list(ctx.store(), call, query, matches).await?
        };
        let page = page.ok_or_else(invalid_token)?;
        let resource = arn(&call.scope, path);
        let mut selection = Selection {
            resources: vec![(resource.clone(), Tags::new())],
            next_token: page.next,
            ..Selection::default()
        };
        for record in page.items {
            // Policies name the path, not the parameters under it. A Deny by a parameter's tags must still apply.
            if !record.tags.is_empty() {
                selection.resources.push((resource.clone(), record.tags.clone()));
            }
            let number = filters.iter().find_map(|filter| filter.labelled_version(&record));
            if let Some(version) = find_version(ctx, call, &record, number.unwrap_or(record.newest.number)).await? {
                selection.versions.push(SelectedVersion::new(record, version, None));
            }
        }
        Ok(selection)
    }

    async fn respond(ctx: &Context, call: &Call, _: PathRequest, selection: Selection) -> Result<Value, AwsError> {
        let items = describe_all(ctx, call, &selection.versions).await?;
        Ok(API.page_response("Parameters", Page { items, next: selection.next_token }, |parameter| parameter))
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct HistoryRequest {
    name: String,
    with_decryption: Option<bool>,
    max_results: Option<usize>,
    next_token: Option<String>,
}

pub struct GetParameterHistory;

impl ReadOperation for GetParameterHistory {
    type Request = HistoryRequest;
    const NAME: &'static str = "GetParameterHistory";
    const ACTION: &'static str = "ssm:GetParameterHistory";

    fn with_decryption(request: &HistoryRequest) -> Option<bool> {
        request.with_decryption
    }

    async fn select(ctx: &Context, call: &Call, request: &HistoryRequest) -> Result<Selection, AwsError> {
        let record = ctx.find_parameter(call, &request.name).await?.ok_or_else(not_found)?;
        let earlier = ctx.store().all::<VersionRecord>(call, &versions_prefix(&call.scope, &record.id)).await?;
        let all = earlier.into_iter().chain([record.newest.clone()]).map(|one| (format!("{:020}", one.number), one));
        let limit = request.max_results.unwrap_or(HISTORY_PAGE_MAX).min(HISTORY_PAGE_MAX);
        let page = Page::of(all.collect(), request.next_token.as_deref(), limit).ok_or_else(invalid_token)?;
        let versions = page.items.into_iter().map(|one| SelectedVersion::new(record.clone(), one, None)).collect();
        let resources = vec![(arn(&call.scope, &record.name), record.tags)];
        Ok(Selection { resources, versions, invalid: Vec::new(), next_token: page.next })
    }

    async fn respond(ctx: &Context, call: &Call, _: HistoryRequest, selection: Selection) -> Result<Value, AwsError> {
        let mut items = Vec::new();
        for selected in &selection.versions {
            let mut item = metadata(&selected.record, &selected.version);
            item["Value"] = selected.value(ctx, call).await?.into();
            item["Labels"] = json!(selected.record.labels_of(selected.version.number));
            items.push(item);
        }
        Ok(API.page_response("Parameters", Page { items, next: selection.next_token }, |item| item))
    }
}
