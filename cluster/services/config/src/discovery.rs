//! Reads the current configurations of resources from their services.

mod json;
mod reader;

use crate::prelude::*;
use crate::record::{Item, Status};
use crate::recorded_types::RecordedType;
use breakwater_descriptions::Resource;
use breakwater_descriptions::config::{ConfigType, Draft, Link, Relationship, Target};
use breakwater_descriptions::json::{camel_case, select, text_at, texts, unix_ms};
use breakwater_descriptions::tags::{described_tags, tag_list};
use breakwater_resources::{Client, Tags};
use breakwater_types::{Formats, Scope, formats};
use reader::{OptionalReader, Role};
use std::collections::HashSet;

/// The supplementary entry with the operations that the role wasn't allowed, and whose results the item lacks.
pub const DENIED_OPERATIONS: &str = "DeniedOperations";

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
    /// The active format. Items have only what every node of the region would record.
    pub formats: &'a Formats,
    pub now_unix_ms: i64,
}

impl Scanner<'_> {
    /// Reads all resources of a type.
    pub async fn scan(&self, kind: &RecordedType) -> Result<Discovered, AwsError> {
        let mut discovered = Discovered::default();
        if self.formats.active() < kind.since_format() {
            return Ok(discovered);
        }
        let role = Role(self.client);
        let mut optional = OptionalReader::new(&role);
        let Some(listing) = &kind.listing else {
            let account = self.scope.account.as_str();
            discovered
                .items
                .extend(self.read_item(kind, json!({}), Ids { own: account, item: account }, &mut optional).await?);
            return Ok(discovered);
        };
        for listed in listing.all(&role).await? {
            let own = listing.id_of(&listed)?.to_owned();
            let item = kind.item.id.and_then(|path| text_at(&listed, path)).unwrap_or_else(|| own.clone());
            match self.read_item(kind, listed, Ids { own: &own, item: &item }, &mut optional).await {
                Ok(item) => discovered.items.extend(item),
                // The resource's own policy may deny the recorder access.
                Err(e) if e.status < 500 => {
                    discovered.denied.insert(item);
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
        kind: &RecordedType,
        listed: Value,
        ids: Ids<'_>,
        optional: &mut OptionalReader<'_>,
    ) -> Result<Option<Item>, AwsError> {
        let role = Role(self.client);
        let service = kind.described.service;
        let described = match kind.describe() {
            Some(find) => find.read(&role, service, ids.own).await?,
            None => Some(listed),
        };
        let Some(configuration) = described else { return Ok(None) };
        let arn = match kind.item.arn_prefix {
            Some(prefix) => self.scope.arn(service, &format!("{prefix}{}", ids.item)),
            None => kind.described.arn_of(self.scope, ids.own, &configuration).unwrap_or_else(|| ids.item.to_owned()),
        };
        let mut draft = Draft { configuration, now_unix_ms: self.now_unix_ms, ..Draft::default() };
        let resource = Resource { id: ids.item, description: &draft.configuration };
        for (name, query) in kind.item.supplementary {
            draft.supplementary.extend(query.read(&role, (query.request)(resource)).await?.map(|entry| (*name, entry)));
        }
        optional.denied.clear();
        let mut tags = None;
        if let Some(tagging) = &kind.described.tagging {
            match tagging.read(&role, service, ids.own, &draft.configuration).await {
                Ok(read) => tags = Some(read),
                Err(e) if e.status >= 500 || !kind.item.are_tags_optional => return Err(e),
                Err(_) => optional.denied.extend(tagging.query(service).map(|query| query.operation)),
            }
        }
        let format = self.formats.active();
        if format >= formats::RECOVERY {
            read_optional(kind.item, ids.item, &mut draft, optional).await?;
        }
        Ok(Some(into_item(kind, (ids.item, arn), draft, tags, format)))
    }
}

/// A resource's id in its service, and that of its item. They differ if the former can be changed or used again.
#[derive(Clone, Copy)]
struct Ids<'i> {
    own: &'i str,
    item: &'i str,
}

/// If the tags weren't read, the item has those of its configuration.
fn into_item(
    kind: &RecordedType,
    (id, arn): (&str, String),
    mut draft: Draft,
    tags: Option<Tags>,
    format: u32,
) -> Item {
    let described = &draft.configuration;
    let [name, created, zone] = kind.listing.map_or([""; 3], |listing| [listing.name, listing.created, listing.zone]);
    let zone = if zone.is_empty() { Some("Regional".to_owned()) } else { text_at(described, zone) };
    let name = text_at(described, name).unwrap_or_else(|| id.to_owned());
    let created_unix_ms = described.pointer(created).and_then(unix_ms);
    let tags = tags.or_else(|| described_tags(described)).unwrap_or_default();
    for value in draft.supplementary.values_mut().chain([&mut draft.configuration]) {
        convert(kind.item, value, format);
    }
    if format >= formats::INTEGRITY {
        add_tags(kind.item, &mut draft, &tags);
        (kind.item.complete)(&mut draft);
    }
    Item {
        kind: kind.name.to_owned(),
        id: id.to_owned(),
        name,
        arn,
        zone: zone.unwrap_or_default(),
        status: Status::Changed,
        captured_unix_ms: draft.now_unix_ms,
        created_unix_ms,
        tags,
        supplementary: draft
            .supplementary
            .iter()
            .map(|(name, entry)| ((*name).to_owned(), entry.to_string()))
            .collect(),
        configuration: draft.configuration.to_string(),
        relationships: draft.relationships,
        causes: Vec::new(),
    }
}

/// Repeats the tags where AWS does. Programs that select only the two configurations of an item find them there.
fn add_tags(kind: &ConfigType, draft: &mut Draft, tags: &Tags) {
    let list = || if kind.keeps_spelling { tag_list(tags) } else { camel_case(tag_list(tags)) };
    let Value::Object(members) = &mut draft.configuration else { return };
    match members.iter_mut().find(|(name, _)| name.eq_ignore_ascii_case("tags")) {
        Some((_, own)) if own.is_null() => *own = list(),
        None if !tags.is_empty() && kind.keeps_spelling => drop(members.insert("Tags".to_owned(), list())),
        None if !tags.is_empty() => drop(draft.supplementary.insert("Tags", list())),
        _ => {}
    }
}

/// Adds the extras and the relationships of a type to a draft.
async fn read_optional(
    kind: &ConfigType,
    id: &str,
    draft: &mut Draft,
    reader: &mut OptionalReader<'_>,
) -> Result<(), AwsError> {
    for (position, (target, source)) in kind.extras.iter().enumerate() {
        let resource = Resource { id, description: &draft.configuration };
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
        let resource = Resource { id, description: &draft.configuration };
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
fn convert(kind: &ConfigType, value: &mut Value, format: u32) {
    json::remove_members(value, kind.volatile);
    if format >= formats::INTEGRITY {
        json::format_times(value, json::is_time);
    } else if !kind.is_original {
        json::format_times(value, |name| name.ends_with("Time") || name.ends_with("Date"));
    }
    if !kind.keeps_spelling {
        *value = camel_case(value.take());
    }
    if format >= formats::RECOVERY {
        json::add_synonyms(value, kind.synonyms);
    }
}
