//! ListDocuments and ListDocumentVersions.

use super::provided::PROVIDED;
use super::read::{describe_version, identify};
use super::record::{DOCUMENT, DocumentRecord};
use super::sharing::shared_with;
use super::{PAGING, find_document, find_version};
use crate::prelude::*;

const FILTERS_MAX: usize = 20;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Filter {
    #[serde(default)]
    key: String,
    #[serde(default)]
    values: Vec<String>,
}

impl Filter {
    fn validate(&self) -> Result<(), AwsError> {
        let keys = ["Name", "Owner", "DocumentType", "PlatformTypes", "TargetType", "SearchKeyword"];
        if keys.contains(&self.key.as_str()) || self.key.starts_with("tag:") {
            return Ok(());
        }
        Err(AwsError::client("InvalidFilterKey", format!("The filter key {} is not valid.", self.key)))
    }

    fn matches(&self, scope: &Scope, record: &DocumentRecord) -> bool {
        let is_own = record.owner.as_ref() == Some(&scope.account);
        let is_public = record.shares.contains_key("all");
        let tag = self.key.strip_prefix("tag:").and_then(|key| record.tags.get(key)).filter(|_| is_own);
        let matches = |value: &String| match (self.key.as_str(), value.as_str()) {
            ("Name", prefix) => record.name.starts_with(prefix) || record.name_for(scope).starts_with(prefix),
            ("SearchKeyword", word) => record.name.to_lowercase().contains(&word.to_lowercase()),
            ("DocumentType", name) => record.document_type == name,
            ("PlatformTypes", _) => record.default.platforms.contains(value),
            ("TargetType", _) => record.default.target_type.as_ref() == Some(value),
            ("Owner", owner) => match owner.to_lowercase().as_str() {
                "all" => true,
                "self" => is_own,
                "amazon" => record.owner.is_none(),
                "public" => is_public,
                "private" => !is_own && record.shares.contains_key(scope.account.as_str()),
                id => record.owner.as_ref().is_some_and(|owner| owner.as_str() == id),
            },
            _ => tag == Some(value),
        };
        match self.values.is_empty() {
            true => tag.is_some() || !self.key.starts_with("tag:"),
            false => self.values.iter().any(matches),
        }
    }
}

#[derive(Deserialize)]
pub struct LegacyFilter {
    key: String,
    value: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ListRequest {
    #[serde(default)]
    document_filter_list: Vec<LegacyFilter>,
    #[serde(default)]
    filters: Vec<Filter>,
    max_results: Option<usize>,
    next_token: Option<String>,
}

pub struct ListDocuments;

impl ResourceOperation for ListDocuments {
    operation!(ListDocuments, ListRequest, Access::List);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ListRequest) -> Result<Value, AwsError> {
        let (scope, mut filters) = (&call.scope, request.filters);
        let legacy = request.document_filter_list.into_iter();
        filters.extend(legacy.map(|LegacyFilter { key, value }| Filter { key, values: vec![value] }));
        if filters.len() > FILTERS_MAX {
            return Err(AwsError::validation(format!("A request can have at most {FILTERS_MAX} filters.")));
        }
        filters.iter().try_for_each(Filter::validate)?;
        let mut records = ctx.all::<DocumentRecord>(call).await?;
        records.extend(PROVIDED.iter().map(|(record, _)| record.clone()));
        for mut record in shared_with(ctx, call).await? {
            if let Some(number) = record.only_shared_version(&scope.account)
                && number != record.default.number
            {
                record.default = find_version(ctx, scope, &record, number).await?.summary;
            }
            records.push(record);
        }
        records.retain(|record| filters.iter().all(|filter| filter.matches(scope, record)));
        let named = records.into_iter().map(|record| (record.name_for(scope), record)).collect();
        let page = PAGING.page(named, request.next_token.as_deref(), request.max_results)?;
        Ok(PAGING.page_response("DocumentIdentifiers", page, |record| identify(scope, &record, &record.default)))
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct VersionsRequest {
    name: String,
    max_results: Option<usize>,
    next_token: Option<String>,
}

pub struct ListDocumentVersions;

impl ResourceOperation for ListDocumentVersions {
    operation!(ListDocumentVersions, VersionsRequest, Access::List, DOCUMENT);

    fn name(request: &VersionsRequest) -> &str {
        &request.name
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: VersionsRequest) -> Result<Value, AwsError> {
        let scope = &call.scope;
        let record = find_document(ctx, scope, &request.name).await?;
        let only = record.only_shared_version(&scope.account);
        let numbers = record.versions.keys().copied().filter(|number| only.is_none_or(|only| only == *number));
        let newest_first = numbers.map(|number| (format!("{:010}", u32::MAX - number), number)).collect();
        let page = PAGING.page(newest_first, request.next_token.as_deref(), request.max_results)?;
        let versions = page.items.iter().map(|number| find_version(ctx, scope, &record, *number));
        let page = Page { items: futures::future::try_join_all(versions).await?, next: page.next };
        Ok(PAGING.page_response("DocumentVersions", page, |version| {
            let members =
                json!({"IsDefaultVersion": version.summary.number == record.default.number, "Status": "Active"});
            describe_version(scope, &record, &version.summary, members)
        }))
    }
}
