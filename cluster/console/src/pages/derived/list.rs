//! The list of the resources of one type.

use super::paging::{self, PAGE_SIZE, Page, Position};
use super::reader::{Reader, marked_time};
use super::search::{Key, locate};
use super::values::View;
use super::{INDEX, ListedType, links};
use crate::PATH;
use crate::layout::{moment, scrolled};
use crate::pages::{noticed, refused};
use crate::reply::Reply;
use crate::visitor::Visitor;
use breakwater_aws::AwsError;
use breakwater_descriptions::Resource;
use breakwater_descriptions::json::{select, unix_ms};
use breakwater_descriptions::tags::described_tags;
use breakwater_types::Scope;
use maud::{Markup, html};
use serde_json::Value;

/// The address may have a `parent`, whose resources alone are listed.
pub async fn show(visitor: &Visitor<'_>, kind: &str) -> Reply {
    let Some(listed) = ListedType::named(kind) else { return refused::missing(visitor) };
    let reader = Reader { visitor };
    let parent = listed.parent().zip(visitor.asked.query.get("parent"));
    let rows = read(&reader, listed, parent).await;
    let rows = rows.and_then(|page| table(&reader.scope(), listed, parent.map_or("", |(_, id)| id), &page));
    let content = html! {
        p.trail {
            a href={(PATH) "/" (INDEX)} { "Resources" } " › " (listed.service_title())
            @if let Some((parent, id)) = parent {
                " › " a href=(links::detail_address(parent.kind.name, id)) { (links::name_of(parent, id, &Value::Null)) }
            }
        }
        @if let Ok(rows) = &rows { div.card { (rows) } }
    };
    noticed(visitor, listed.listing.title, links::section(listed), rows.as_ref().err(), &content)
}

async fn read(reader: &Reader<'_>, listed: ListedType, parent: Option<(ListedType, &str)>) -> Result<Page, AwsError> {
    let from = reader.visitor.asked.query.get("marker").map(Position::from_marker).transpose()?.unwrap_or_default();
    let Some((parent, id)) = parent else { return paging::read(reader, listed.listing, from, PAGE_SIZE).await };
    let Some(parent) = locate(reader, parent, Key { id: Some(id), arn: None }).await? else {
        return Ok(Page::default());
    };
    let parent = Resource { id: &parent.id, description: &parent.description };
    paging::read_below(reader, listed.listing, parent, from, PAGE_SIZE).await
}

/// Returns a resource's title, and its other name if it has a `Name` tag.
pub(super) fn titles(listed: ListedType, id: &str, description: &Value) -> (String, Option<String>) {
    let name = links::name_of(listed, id, description);
    let tag = described_tags(description).and_then(|mut tags| tags.remove("Name"));
    match tag.filter(|tag| !tag.trim().is_empty() && *tag != name) {
        // An id that the service generated says less than the tag.
        Some(tag) if name == id && listed.listing.id.ends_with("Id") => (tag, Some(name)),
        tag => (name, tag),
    }
}

fn created(listed: ListedType, element: &Value) -> Option<i64> {
    let time = *select(element, listed.listing.created).first().filter(|_| !listed.listing.created.is_empty())?;
    marked_time(time).or_else(|| Some(unix_ms(time)? / 1_000))
}

/// Renders a page, with a link to the next. `parent` is empty, or the id of the only parent of its resources.
pub(super) fn table(scope: &Scope, listed: ListedType, parent: &str, page: &Page) -> Result<Markup, AwsError> {
    let listing = listed.listing;
    // The path is one into the description, which a summary may lack.
    let has_times = !listing.created.is_empty()
        && (!listing.is_summary || page.elements.iter().any(|(_, element)| created(listed, element).is_some()));
    let mut rows = Vec::new();
    let mut has_own_pages = false;
    for (_, element) in &page.elements {
        let id = listing.id_of(element)?;
        let view = View { scope, listed, own_names: [id, ""] };
        let (title, other_name) = titles(listed, id, element);
        let details = links::element_address(listed, id, element);
        let own_page = links::own_page(listed, id, element);
        has_own_pages |= own_page.is_some();
        rows.push(html! {
            td.title {
                a href=(own_page.as_ref().unwrap_or(&details)) { (title) }
                @if let Some(name) = other_name { small { (name) } }
            }
            @for (_, path) in listing.columns {
                @let member = path.rsplit('/').find(|step| *step != "*").unwrap_or(path);
                @let values = Value::from_iter(select(element, path).into_iter().cloned());
                td.value { (view.value(member, &values)) }
            }
            @if has_times { td { @match created(listed, element) { Some(time) => (moment(time)), None => "–" } } }
            @if own_page.is_some() { td { a href=(details) aria-label={"Details of " (title)} { "Details" } } }
        });
    }
    let table = html! {
        table id=(listing.title.to_lowercase().replace(' ', "-")) {
            thead {
                tr {
                    th scope="col" { "Name" }
                    @for (title, _) in listing.columns { th scope="col" { (title) } }
                    @if has_times { th scope="col" { "Created" } }
                    @if has_own_pages { td {} }
                }
            }
            tbody { @for row in &rows { tr { (row) } } }
        }
    };
    Ok(html! {
        @if !rows.is_empty() { (scrolled(listing.title, &table)) } @else if page.next.is_none() { p.faint { "There are none." } }
        @if let Some(next) = &page.next {
            @let address = links::list_address(listed, &[("parent", parent), ("marker", &next.to_marker())]);
            p.more { a href=(address) rel="next" { "Next page" } }
        }
    })
}
