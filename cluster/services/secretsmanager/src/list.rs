//! ListSecrets.

use crate::prelude::*;
use crate::record::secrets_prefix;
use crate::secrets::describe;
use breakwater_resources::{ListQuery, Page, SortedQuery, list};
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

    /// Returns the token as one that holds a sort key. Earlier releases put the position of the last secret into it.
    async fn sorted_token(&self, ctx: &Context, call: &Call) -> Result<Option<String>, AwsError> {
        let position = |token: &str| str::from_utf8(&Blob::read(token)?.0).ok()?.parse::<usize>().ok();
        let Some(position) = self.next_token.as_deref().and_then(position) else { return Ok(self.next_token.clone()) };
        let records: Vec<SecretRecord> = ctx.store().all(call, &secrets_prefix(&call.scope)).await?;
        let mut keys = Vec::from_iter(records.iter().filter(|one| self.matches(one)).map(|one| self.sort_key(one)));
        keys.sort_by(|a, b| if self.is_ascending() { a.cmp(b) } else { b.cmp(a) });
        Ok(keys.get(position).or(keys.last()).map(|key| Blob::text(key.as_bytes())))
    }
}

pub struct ListSecrets;

impl ResourceOperation for ListSecrets {
    operation!(ListSecrets, ListRequest, Access::List);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ListRequest) -> Result<Value, AwsError> {
        let (prefix, limit) = (&secrets_prefix(&call.scope), API.page_size(request.max_results)?);
        let page = if request.is_by_name() && request.is_ascending() {
            let query = ListQuery { prefix, name_prefix: "", token: request.next_token.as_deref(), limit };
            list(ctx.store(), call, query, |record| request.matches(record)).await?
        } else {
            let token = request.sorted_token(ctx, call).await?;
            let is_descending = !request.is_ascending();
            let query = SortedQuery { prefixes: &[prefix], token: token.as_deref(), limit, is_descending };
            let sort_key = |record: &SecretRecord, _: &[u8]| request.matches(record).then(|| request.sort_key(record));
            ctx.listings.page(ctx.store(), call, query, sort_key).await?
        };
        let Page { items, next } = page.ok_or_else(|| API.invalid_token())?;
        let secrets: Vec<Secret> = items.into_iter().map(|record| Secret::new(&call.scope, record)).collect();
        let items =
            try_join_all(secrets.iter().map(|secret| describe(ctx, call, secret, "SecretVersionsToStages"))).await?;
        Ok(API.page_response("SecretList", Page { items, next }, |description| description))
    }
}

#[cfg(test)]
mod tests {
    use breakwater_kms_contract::{Keys, KmsNodes, record};
    use breakwater_resources::Blob;
    use breakwater_service_testkit::TestNode;
    use serde_json::{Value, json};
    use std::sync::Arc;

    /// Lists the rest in pages of one, and joins the names.
    async fn names(node: &TestNode, mut request: Value) -> String {
        let mut names = String::new();
        request["MaxResults"] = 1.into();
        loop {
            let mut page = node.invoke("secretsmanager", "ListSecrets", request.clone()).await.unwrap();
            names.extend(page["SecretList"][0]["Name"].as_str());
            request["NextToken"] = page["NextToken"].take();
            if request["NextToken"].is_null() {
                return names;
            }
        }
    }

    #[tokio::test]
    async fn pages_keep_their_order_and_accept_the_positions_of_earlier_releases() {
        let node = TestNode::start().await.unwrap();
        let platform = &node.platform;
        let nodes = KmsNodes::new(platform.transport.clone(), platform.nodes.clone(), None);
        let mirror = platform.mirror(record::PREFIX);
        let keys = Keys::new(mirror, nodes, platform.meta.clone(), platform.region.clone(), platform.clock.clone());
        crate::start(platform, Arc::new(keys), Default::default(), ([127, 0, 0, 1], 0).into());
        for name in ["c", "a", "e", "b", "d"] {
            node.clock.advance_ms(1_000);
            node.invoke("secretsmanager", "CreateSecret", json!({"Name": name})).await.unwrap();
        }
        assert_eq!(names(&node, json!({})).await, "dbeac");
        assert_eq!(names(&node, json!({"SortOrder": "asc"})).await, "caebd");
        assert_eq!(names(&node, json!({"SortBy": "name", "SortOrder": "desc"})).await, "edcba");
        assert_eq!(names(&node, json!({"NextToken": Blob::text(b"1")})).await, "eac");
        assert_eq!(names(&node, json!({"NextToken": Blob::text(b"9")})).await, "");
    }
}
