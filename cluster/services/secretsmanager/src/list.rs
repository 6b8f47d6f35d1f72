//! ListSecrets.

use crate::prelude::*;
use crate::record::secrets_prefix;
use crate::secrets::describe;
use breakwater_resources::{ListQuery, Page, list};
use futures::future::try_join_all;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Filter {
    key: Option<String>,
    values: Option<Vec<String>>,
}

impl Filter {
    /// Whether any of the values matches. A leading `!` negates a value.
    pub fn matches(&self, secret: &SecretRecord) -> bool {
        let has_word = |text: &str, value: &str| {
            let value = value.to_lowercase();
            let begins = |text: &str| text.to_lowercase().starts_with(&value);
            text.split(|c: char| !c.is_alphanumeric()).any(begins) || begins(text)
        };
        let matches_value = |value: &str| {
            let description = secret.description.as_deref().unwrap_or_default();
            let tag_key = || secret.tags.keys().any(|key| key.starts_with(value));
            let tag_value = || secret.tags.values().any(|tag| tag.starts_with(value));
            match self.key.as_deref() {
                Some("name") => secret.name.starts_with(value),
                Some("description") => has_word(description, value),
                Some("tag-key") => tag_key(),
                Some("tag-value") => tag_value(),
                Some("owning-service") => secret.owner.as_ref().is_some_and(|owner| owner.starts_with(value)),
                Some("all") => {
                    has_word(&secret.name, value) || has_word(description, value) || tag_key() || tag_value()
                }
                _ => false,
            }
        };
        let values = self.values.as_deref().unwrap_or_default();
        values.iter().any(|value| match value.strip_prefix('!') {
            Some(value) => !matches_value(value),
            None => matches_value(value),
        })
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ListRequest {
    include_planned_deletion: Option<bool>,
    max_results: Option<usize>,
    next_token: Option<String>,
    filters: Option<Vec<Filter>>,
    sort_by: Option<String>,
    sort_order: Option<String>,
}

impl ListRequest {
    fn matches(&self, record: &SecretRecord) -> bool {
        (self.include_planned_deletion == Some(true) || record.deleted_unix_ms.is_none())
            && self.filters.iter().flatten().all(|filter| filter.matches(record))
    }

    fn is_by_name(&self) -> bool {
        self.sort_by.as_deref() == Some("name")
    }

    /// By default, names ascend and dates descend.
    fn is_ascending(&self) -> bool {
        self.sort_order.as_deref().map_or(self.is_by_name(), |order| order == "asc")
    }

    fn sort_key(&self, record: &SecretRecord) -> String {
        let time = match self.sort_by.as_deref() {
            Some("name") => 0,
            Some("last-accessed-date") => record.accessed_unix_s.unwrap_or(0),
            Some("last-changed-date") => record.changed_unix_ms,
            _ => record.created_unix_ms,
        };
        format!("{time:020}/{}", record.name)
    }

    /// Sorts all secrets and returns a page. The token holds a sort key, so deleting listed secrets skips no others.
    fn page_of(&self, mut records: Vec<SecretRecord>, limit: usize) -> Option<Page<SecretRecord>> {
        records.retain(|record| self.matches(record));
        records.sort_by_cached_key(|record| self.sort_key(record));
        if !self.is_ascending() {
            records.reverse();
        }
        if let Some(token) = &self.next_token {
            let last = String::from_utf8(Blob::read(token)?.0).ok()?;
            let listed = match last.parse::<usize>() {
                // Earlier releases put the position into the token.
                Ok(position) => position.saturating_add(1).min(records.len()),
                Err(_) if self.is_ascending() => records.partition_point(|record| self.sort_key(record) <= last),
                Err(_) => records.partition_point(|record| self.sort_key(record) >= last),
            };
            records.drain(..listed);
        }
        let has_more = records.len() > limit;
        records.truncate(limit);
        let next = records.last().filter(|_| has_more).map(|last| Blob::text(self.sort_key(last).as_bytes()));
        Some(Page { items: records, next })
    }
}

pub struct ListSecrets;

impl ResourceOperation for ListSecrets {
    operation!(ListSecrets, ListRequest, Access::List);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ListRequest) -> Result<Value, AwsError> {
        let (prefix, limit) = (&secrets_prefix(&call.scope), API.page_size(request.max_results)?);
        // Only the order of the store's keys lets a page read from its token on.
        let page = if request.is_by_name() && request.is_ascending() {
            let query = ListQuery { prefix, name_prefix: "", token: request.next_token.as_deref(), limit };
            list(ctx.store(), call, query, |record| request.matches(record)).await?
        } else {
            request.page_of(ctx.store().all(call, prefix).await?, limit)
        };
        let Page { items, next } = page.ok_or_else(|| API.invalid_token())?;
        let secrets: Vec<Secret> = items.into_iter().map(|record| Secret::new(&call.scope, record)).collect();
        let items =
            try_join_all(secrets.iter().map(|secret| describe(ctx, call, secret, "SecretVersionsToStages"))).await?;
        Ok(API.page_response("SecretList", Page { items, next }, |description| description))
    }
}
