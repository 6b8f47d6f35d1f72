//! The page of one resource.

use super::paging::{self, PAGE_SIZE, Position};
use super::reader::{Reader, remove_secrets};
use super::search::{Key, Located, locate, types_of_arn};
use super::values::View;
use super::{INDEX, ListedType, links, list};
use crate::PATH;
use crate::layout::{self, or_dash, part, scrolled};
use crate::pages::{failed, page, refused};
use crate::reply::Reply;
use crate::visitor::Visitor;
use breakwater_aws::AwsError;
use breakwater_descriptions::Resource;
use breakwater_descriptions::tags::described_tags;
use futures::future::join_all;
use maud::{Markup, html};
use serde_json::Value;
use std::collections::BTreeMap;

const STACK_TAG: &str = "aws:cloudformation:stack-name";

/// The address has a `type` and an `id`, an `arn`, or all three.
pub async fn show(visitor: &Visitor<'_>) -> Reply {
    let field = |name| visitor.asked.query.get(name).filter(|value| !value.is_empty());
    let key = Key { id: field("id"), arn: field("arn") };
    let Some(name) = key.id.or(key.arn) else { return refused::missing(visitor) };
    let candidates = match field("type") {
        Some(kind) => Vec::from_iter(ListedType::named(kind)),
        None => Vec::from_iter(key.arn.into_iter().flat_map(types_of_arn)),
    };
    let reader = Reader { visitor };
    for listed in candidates {
        match locate(&reader, listed, key).await {
            Ok(Some(resource)) => return render(&reader, &resource).await,
            Ok(None) => {}
            Err(e) => return failed(visitor, name, links::section(listed), &e),
        }
    }
    let missing = AwsError::client("NotFound", "This account has no such resource. It may have been deleted.");
    failed(visitor, name, INDEX, &AwsError { status: 404, ..missing })
}

async fn read_tags(reader: &Reader<'_>, resource: &Located) -> Option<Result<BTreeMap<String, String>, AwsError>> {
    let kind = resource.listed.kind;
    Some(kind.tagging?.read(reader, kind.service, &resource.id, &resource.description).await)
}

/// Reads what the type's `Find` adds to an element of the list, and returns it with the name of the operation.
async fn read_more(reader: &Reader<'_>, resource: &Located) -> Option<(&'static str, Result<Value, AwsError>)> {
    let ListedType { kind, listing } = resource.listed;
    let find = kind.find.filter(|find| resource.is_element && find.operation != listing.query.operation)?;
    let mut more = find.read(reader, kind.service, &resource.id).await.transpose()?;
    if let Ok(description) = &mut more {
        remove_secrets(kind, description);
    }
    Some((find.operation, more))
}

async fn children(reader: &Reader<'_>, resource: &Located, listed: ListedType) -> Markup {
    let parent = Resource { id: &resource.id, description: &resource.description };
    let page = paging::read_below(reader, listed.listing, parent, Position::default(), PAGE_SIZE).await;
    part(listed.listing.title, page.and_then(|page| list::table(&reader.scope(), listed, parent.id, &page)))
}

fn tag_table(tags: &BTreeMap<String, String>) -> Markup {
    let table = html! {
        table #tags {
            thead { tr { th scope="col" { "Key" } th scope="col" { "Value" } } }
            tbody { @for (key, value) in tags { tr { td.name { (key) } td.name { (or_dash(value)) } } } }
        }
    };
    html! { @if tags.is_empty() { p.faint { "There are none." } } @else { (scrolled("Tags", &table)) } }
}

/// Tags have their own part of the page.
fn without_tags(description: &Value) -> Value {
    let Some(members) = description.as_object() else { return description.clone() };
    let is_tags = |name: &str| described_tags(&Value::from_iter([(name, Value::Null)])).is_some();
    members.iter().filter(|(name, _)| !is_tags(name)).map(|(name, value)| (name.clone(), value.clone())).collect()
}

async fn render(reader: &Reader<'_>, resource: &Located) -> Reply {
    let Located { listed, id, arn, description, .. } = resource;
    let child_types =
        ListedType::all().filter(|child| child.listing.parent.is_some_and(|parent| parent.name == listed.kind.name));
    let child_lists = Vec::from_iter(child_types.map(|child| children(reader, resource, child)));
    let (tags, more, child_lists) =
        futures::join!(read_tags(reader, resource), read_more(reader, resource), join_all(child_lists));
    let scope = reader.scope();
    let view = View { scope: &scope, listed: *listed, own_names: [id, arn.as_deref().unwrap_or("")] };
    let stack = tags.as_ref().and_then(|tags| tags.as_ref().ok()?.get(STACK_TAG));
    let related = links::related_pages(resource);
    let content = html! {
        p.trail {
            a href={(PATH) "/" (INDEX)} { "Resources" } " › " (listed.service_title()) " › "
            a href=(links::list_address(*listed, &[])) { (listed.listing.title) }
        }
        section.card {
            dl {
                dt { "Type" } dd #type { (listed.kind.name) }
                @if arn.as_ref() != Some(id) { dt { "Id" } dd { (id) } }
                @if let Some(arn) = arn { dt { "ARN" } dd #arn { (arn) } }
                @if let Some(stack) = stack { dt { "Stack" } dd #stack { (layout::link("stack", "name", stack)) } }
                @if !related.is_empty() {
                    dt { "See also" } dd.links { @for (title, address) in &related { a href=(address) { (title) } " " } }
                }
            }
        }
        @for child_list in child_lists { (child_list) }
        (part("Description", Ok(view.value("", &without_tags(description)))))
        @if let Some((operation, more)) = more { (part(operation, more.map(|more| view.value("", &without_tags(&more))))) }
        @if let Some(tags) = &tags { (part("Tags", tags.as_ref().map(tag_table).map_err(AwsError::clone))) }
    };
    page(reader.visitor, &list::titles(*listed, id, description).0, links::section(*listed), &content)
}
