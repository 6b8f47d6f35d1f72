//! Reads the current configurations of resources from their services.

use crate::prelude::*;
use crate::record::{Item, Status};
use crate::resource_types::{Query, ResourceType};
use breakwater_resources::Client;
use breakwater_types::{Formats, Scope};
use std::collections::HashSet;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

/// Whether an error means that a setting isn't configured, or that the resource was deleted.
fn is_absent(e: &AwsError) -> bool {
    e.status == 404
        || ["NotFound", "NoSuch", "NonExistent", "DoesNotExist", "Unsupported"].iter().any(|part| e.code.contains(part))
}

/// Converts member names to AWS Config's spelling: `TableName` becomes `tableName`.
fn camel_case(value: Value) -> Value {
    match value {
        Value::Object(members) => {
            let lower = |name: String| {
                let mut letters = name.chars();
                letters.next().map(|first| first.to_ascii_lowercase()).into_iter().chain(letters).collect::<String>()
            };
            members.into_iter().map(|(name, value)| (lower(name), camel_case(value))).collect()
        }
        Value::Array(all) => all.into_iter().map(camel_case).collect(),
        value => value,
    }
}

fn remove_members(value: &mut Value, names: &[&str]) {
    match value {
        Value::Object(members) => {
            members.retain(|name, _| !names.contains(&name.as_str()));
            members.values_mut().for_each(|value| remove_members(value, names));
        }
        Value::Array(all) => all.iter_mut().for_each(|value| remove_members(value, names)),
        _ => {}
    }
}

/// Reads a list of tags in the spelling of any service.
fn tags(tag_list: &Value) -> BTreeMap<String, String> {
    let text = |tag: &Value, names: [&str; 2]| names.iter().find_map(|name| tag[*name].as_str()).map(str::to_owned);
    let tag = |tag: &Value| Some((text(tag, ["Key", "TagKey"])?, text(tag, ["Value", "TagValue"]).unwrap_or_default()));
    tag_list.as_array().into_iter().flatten().filter_map(tag).collect()
}

/// Reads a time in seconds, or in RFC 3339 format, which IAM's responses have.
fn unix_ms(value: Option<&Value>) -> Option<i64> {
    match value? {
        Value::String(text) => Some(OffsetDateTime::parse(text, &Rfc3339).ok()?.unix_timestamp() * 1_000),
        value => value.as_f64().map(|seconds| (seconds * 1_000.0) as i64),
    }
}

/// The resources of a type that the recorder may read.
#[derive(Default)]
pub struct Discovered {
    pub items: Vec<Item>,
    /// The ids of the resources that it may not read.
    pub denied: HashSet<String>,
    /// The error for one of those.
    pub error: Option<AwsError>,
}

pub struct Scanner<'a> {
    pub client: &'a Client,
    pub scope: &'a Scope,
    /// The active format. Relationships, and the types that came with them, are read from format 8 on.
    pub formats: &'a Formats,
    pub now_unix_ms: i64,
}

impl Scanner<'_> {
    async fn call(&self, kind: &ResourceType, operation: &'static str, request: Value) -> Result<Value, AwsError> {
        self.client.call(kind.service, operation, request).await
    }

    /// Returns None if the setting or the resource doesn't exist.
    async fn detail(
        &self,
        kind: &ResourceType,
        (operation, request, pointer): Query,
        id: &str,
    ) -> Result<Option<Value>, AwsError> {
        match self.call(kind, operation, request(id)).await {
            Ok(response) => Ok(response.pointer(pointer).cloned()),
            Err(e) if is_absent(&e) => Ok(None),
            Err(e) => Err(e),
        }
    }

    /// Reads all pages of a resource's tags.
    async fn tags(
        &self,
        kind: &ResourceType,
        (operation, request, pointer): Query,
        lookup_key: &str,
    ) -> Result<Value, AwsError> {
        let (mut request, mut all) = (request(lookup_key), Vec::new());
        loop {
            let mut response = match self.call(kind, operation, request.clone()).await {
                Err(e) if is_absent(&e) => return Ok(all.into()),
                response => response?,
            };
            if let Some(Value::Array(page)) = response.pointer_mut(pointer).map(Value::take) {
                all.extend(page);
            }
            match response["NextToken"].as_str() {
                Some(next) if !next.is_empty() => request["NextToken"] = next.into(),
                _ => return Ok(all.into()),
            }
        }
    }

    /// Reads all resources of a type.
    pub async fn scan(&self, kind: &ResourceType) -> Result<Discovered, AwsError> {
        tracing::trace!(
            account = self.scope.account.as_str(),
            active = self.formats.active(),
            kind = kind.name,
            "scanning"
        );
        let ((operation, list), (response_token, request_token)) = (kind.list, kind.next);
        let (mut request, mut discovered) = (json!({}), Discovered::default());
        loop {
            let mut response = self.call(kind, operation, request.clone()).await?;
            let page = response.pointer_mut(list).map(Value::take).unwrap_or_default();
            for listed in page.as_array().into_iter().flatten() {
                let listed_text = |pointer: &str| {
                    if pointer.is_empty() { listed.as_str() } else { listed.pointer(pointer)?.as_str() }
                };
                let id =
                    listed_text(kind.id).ok_or_else(|| AwsError::internal(format!("{} without an id", kind.name)))?;
                let lookup_key =
                    if kind.lookup_key.is_empty() { id } else { listed_text(kind.lookup_key).unwrap_or(id) };
                match self.read_item(kind, listed, id, lookup_key).await {
                    Ok(item) => discovered.items.extend(item),
                    // The resource's own policy may deny the recorder access.
                    Err(e) if e.status < 500 => {
                        discovered.denied.insert(id.to_owned());
                        discovered.error = Some(e);
                    }
                    Err(e) => return Err(e),
                }
            }
            match response[response_token].as_str() {
                Some(next) if !next.is_empty() => request[request_token] = next.into(),
                _ => return Ok(discovered),
            }
        }
    }

    /// Returns None if the resource was deleted after it was listed.
    async fn read_item(
        &self,
        kind: &ResourceType,
        listed: &Value,
        id: &str,
        lookup_key: &str,
    ) -> Result<Option<Item>, AwsError> {
        let mut configuration = match kind.describe {
            Some(describe) => match self.detail(kind, describe, lookup_key).await? {
                Some(described) => described,
                None => return Ok(None),
            },
            None => listed.clone(),
        };
        let arn = configuration.pointer(kind.arn).and_then(Value::as_str);
        let arn = arn.map_or_else(|| (kind.arn_from_id)(id), str::to_owned);
        let mut supplementary = BTreeMap::new();
        for (name, query) in kind.supplementary {
            if let Some(mut detail) = self.detail(kind, *query, lookup_key).await? {
                remove_members(&mut detail, kind.volatile);
                supplementary.insert((*name).to_owned(), camel_case(detail).to_string());
            }
        }
        let tag_list = match kind.tags {
            Some(query) => self.tags(kind, query, if kind.are_tags_by_arn { &arn } else { lookup_key }).await?,
            None => configuration.get("TagList").or(configuration.get("Tags")).cloned().unwrap_or_default(),
        };
        let text =
            |pointer: &str| configuration.pointer(pointer).and_then(Value::as_str).unwrap_or_default().to_owned();
        let zone = if kind.zone.is_empty() { "Regional".to_owned() } else { text(kind.zone) };
        let created = Some(kind.created).filter(|pointer| !pointer.is_empty());
        let created = created.and_then(|pointer| unix_ms(configuration.pointer(pointer).or(listed.pointer(pointer))));
        let name = if kind.name_pointer.is_empty() { id.to_owned() } else { text(kind.name_pointer) };
        remove_members(&mut configuration, kind.volatile);
        Ok(Some(Item {
            kind: kind.name.to_owned(),
            id: id.to_owned(),
            name,
            arn,
            zone,
            status: Status::Changed,
            captured_unix_ms: self.now_unix_ms,
            created_unix_ms: created,
            tags: tags(&tag_list),
            configuration: camel_case(configuration).to_string(),
            supplementary,
            relationships: Vec::new(),
            causes: Vec::new(),
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn member_names_are_converted_to_camel_case() {
        let mut value = json!({"TableName": "T", "DBName": "d", "Keys": [{"AttributeName": "A", "ItemCount": 3}]});
        remove_members(&mut value, &["ItemCount"]);
        assert_eq!(camel_case(value), json!({"tableName": "T", "dBName": "d", "keys": [{"attributeName": "A"}]}));
    }

    #[test]
    fn times_are_read_as_numbers_and_as_strings() {
        assert_eq!(unix_ms(Some(&json!(1_500.5))), Some(1_500_500));
        assert_eq!(unix_ms(Some(&json!("1970-01-01T00:25:00Z"))), Some(1_500_000));
        assert_eq!((unix_ms(None), unix_ms(Some(&json!("then")))), (None, None));
    }

    #[test]
    fn tags_are_read_in_each_spelling() {
        let read = tags(&json!([{"Key": "a", "Value": "1"}, {"TagKey": "b", "TagValue": "2"}, {"Key": "c"}]));
        assert_eq!(
            read,
            [("a", "1"), ("b", "2"), ("c", "")].map(|(key, value)| (key.to_owned(), value.to_owned())).into()
        );
    }
}
