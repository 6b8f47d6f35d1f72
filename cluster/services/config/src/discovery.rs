//! Reads the current configurations of resources from their services.

pub mod json;
mod reader;

use crate::prelude::*;
use crate::record::{Item, Relationship, Status};
use crate::resource_types::{Draft, Link, Resource, ResourceType, Target};
use breakwater_resources::Client;
use breakwater_types::{Formats, Scope, formats};
use json::{select, texts};
use reader::OptionalReader;
use std::collections::HashSet;

/// The supplementary entry with the operations that the role wasn't allowed, and whose results the item lacks.
pub const DENIED_OPERATIONS: &str = "DeniedOperations";

/// Reads a list of tags in the spelling of any service.
fn tags(tag_list: &Value) -> BTreeMap<String, String> {
    let text = |tag: &Value, names: [&str; 2]| names.iter().find_map(|name| tag[*name].as_str()).map(str::to_owned);
    let tag = |tag: &Value| Some((text(tag, ["Key", "TagKey"])?, text(tag, ["Value", "TagValue"]).unwrap_or_default()));
    tag_list.as_array().into_iter().flatten().filter_map(tag).collect()
}

/// Returns the string at a path that isn't empty.
fn text_at(value: &Value, path: &str) -> Option<String> {
    texts(value, path).first().filter(|_| !path.is_empty()).map(|text| (*text).to_owned())
}

fn relationship(link: &Link, element: &Value) -> Option<Relationship> {
    Some(Relationship {
        name: link.name.to_owned(),
        kind: link.kind.to_owned(),
        resource_id: (*texts(element, link.id).first().filter(|id| !id.is_empty())?).to_owned(),
        resource_name: text_at(element, link.resource_name).unwrap_or_default(),
    })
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
    fn is_upgraded(&self) -> bool {
        self.formats.active() >= formats::RECOVERY
    }

    /// Reads all resources of a type.
    pub async fn scan(&self, kind: &ResourceType) -> Result<Discovered, AwsError> {
        let mut discovered = Discovered::default();
        if !kind.is_original && !self.is_upgraded() {
            return Ok(discovered);
        }
        let mut optional = OptionalReader::new(self.client);
        let Some(list) = kind.list else {
            discovered.items.extend(self.read_item(kind, json!({}), self.scope.account.as_str(), &mut optional).await?);
            return Ok(discovered);
        };
        for listed in reader::matches(self.client, list, Resource::NONE).await? {
            let id = texts(&listed, kind.id).first().map(|id| (*id).to_owned());
            let id = id.ok_or_else(|| AwsError::internal(format!("{} without an id", kind.name)))?;
            match self.read_item(kind, listed, &id, &mut optional).await {
                Ok(item) => discovered.items.extend(item),
                // The resource's own policy may deny the recorder access.
                Err(e) if e.status < 500 => {
                    discovered.denied.insert(id);
                    discovered.error = Some(e);
                }
                Err(e) => return Err(e),
            }
        }
        Ok(discovered)
    }

    /// Returns None if the resource was deleted after it was listed.
    async fn read_item(
        &self,
        kind: &ResourceType,
        listed: Value,
        id: &str,
        optional: &mut OptionalReader<'_>,
    ) -> Result<Option<Item>, AwsError> {
        let described = match kind.describe {
            Some(query) => reader::read(self.client, query, Resource { id, arn: "", description: &listed }).await?,
            None => Some(listed),
        };
        let Some(configuration) = described else { return Ok(None) };
        let arn = arn(self.scope, kind, id, &configuration);
        let mut draft = Draft { configuration, now_unix_ms: self.now_unix_ms, ..Draft::default() };
        let resource = Resource { id, arn: &arn, description: &draft.configuration };
        for (name, query) in kind.supplementary {
            draft.supplementary.extend(reader::read(self.client, *query, resource).await?.map(|entry| (*name, entry)));
        }
        let tag_list = match kind.tags {
            Some(query) => Some(reader::read(self.client, query, resource).await?.unwrap_or_default()),
            None => None,
        };
        let is_upgraded = self.is_upgraded();
        if is_upgraded {
            read_optional(kind, (id, &arn), &mut draft, optional).await?;
        }
        Ok(Some(into_item(kind, (id, arn), draft, tag_list, is_upgraded)))
    }
}

fn arn(scope: &Scope, kind: &ResourceType, id: &str, description: &Value) -> String {
    text_at(description, kind.arn).unwrap_or_else(|| match kind.list {
        Some(list) if !kind.arn_prefix.is_empty() => scope.arn(list.service, &format!("{}{id}", kind.arn_prefix)),
        _ => id.to_owned(),
    })
}

/// Without a list of tags, the item has those of its configuration.
fn into_item(
    kind: &ResourceType,
    (id, arn): (&str, String),
    draft: Draft,
    tag_list: Option<Value>,
    is_upgraded: bool,
) -> Item {
    let Draft { configuration, supplementary, relationships, now_unix_ms } = draft;
    let own_tags = ["TagList", "Tags", "TagSet"].iter().find_map(|member| configuration.get(member));
    let zone = if kind.zone.is_empty() { Some("Regional".to_owned()) } else { text_at(&configuration, kind.zone) };
    let stored = |value| stored_form(kind, value, is_upgraded);
    Item {
        kind: kind.name.to_owned(),
        id: id.to_owned(),
        name: text_at(&configuration, kind.name_path).unwrap_or_else(|| id.to_owned()),
        arn,
        zone: zone.unwrap_or_default(),
        status: Status::Changed,
        captured_unix_ms: now_unix_ms,
        created_unix_ms: configuration.pointer(kind.created).and_then(json::unix_ms),
        tags: tag_list.as_ref().or(own_tags).map(tags).unwrap_or_default(),
        supplementary: supplementary.into_iter().map(|(name, entry)| (name.to_owned(), stored(entry))).collect(),
        configuration: stored(configuration),
        relationships,
        causes: Vec::new(),
    }
}

/// Adds the extras and the relationships of a type to a draft.
async fn read_optional(
    kind: &ResourceType,
    (id, arn): (&str, &str),
    draft: &mut Draft,
    reader: &mut OptionalReader<'_>,
) -> Result<(), AwsError> {
    reader.denied.clear();
    for (position, (target, source)) in kind.extras.iter().enumerate() {
        let resource = Resource { id, arn, description: &draft.configuration };
        let Some(value) = reader.source(position, *source, resource).await? else { continue };
        let Value::Object(members) = &mut draft.configuration else { continue };
        match target {
            Target::Entry(_) if value.as_array().is_some_and(Vec::is_empty) => {}
            Target::Entry(name) => drop(draft.supplementary.insert(name, value)),
            Target::Member(name) => drop(members.insert((*name).to_owned(), value)),
            Target::Merged => {
                for (name, member) in value.get(0).unwrap_or(&value).as_object().into_iter().flatten() {
                    members.entry(name).or_insert_with(|| member.clone());
                }
            }
        }
    }
    for (position, link) in (kind.extras.len()..).zip(kind.links) {
        let resource = Resource { id, arn, description: &draft.configuration };
        let elements = reader.source(position, link.source, resource).await?.unwrap_or_default();
        draft.relationships.extend(select(&elements, "/*").into_iter().filter_map(|one| relationship(link, one)));
    }
    (kind.adjust)(draft);
    draft.relationships.sort();
    draft.relationships.dedup();
    if !reader.denied.is_empty() {
        draft.supplementary.insert(DENIED_OPERATIONS, json!(reader.denied));
    }
    Ok(())
}

/// Converts a configuration or a supplementary entry from the form of an API to that of an item.
fn stored_form(kind: &ResourceType, mut value: Value, is_upgraded: bool) -> String {
    json::remove_members(&mut value, kind.volatile);
    if !kind.is_original {
        json::format_times(&mut value);
    }
    if !kind.keeps_spelling {
        value = json::camel_case(value);
    }
    if is_upgraded {
        json::add_synonyms(&mut value, kind.synonyms);
    }
    value.to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tags_are_read_in_each_spelling() {
        let read = tags(&json!([{"Key": "a", "Value": "1"}, {"TagKey": "b", "TagValue": "2"}, {"Key": "c"}]));
        assert_eq!(
            read,
            [("a", "1"), ("b", "2"), ("c", "")].map(|(key, value)| (key.to_owned(), value.to_owned())).into()
        );
    }
}
