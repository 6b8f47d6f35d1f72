//! Renders the values of a description.

use super::reader::marked_time;
use super::{ListedType, links};
use crate::layout::{moment, scrolled};
use breakwater_descriptions::json::parsed;
use breakwater_types::Scope;
use maud::{Markup, html};
use serde_json::{Map, Value};

/// A list of structures with more members than this isn't a table.
const COLUMNS_MAX: usize = 5;
/// The ends of the names of members whose text may be a JSON document.
const DOCUMENTS: [&str; 4] = ["Policy", "Document", "Body", "Parameters"];

/// The resource whose values are rendered.
pub struct View<'v> {
    pub scope: &'v Scope,
    pub listed: ListedType,
    /// Its id and its ARN, which aren't links.
    pub own_names: [&'v str; 2],
}

fn is_empty(value: &Value) -> bool {
    match value {
        Value::String(text) => text.is_empty(),
        Value::Array(all) => all.is_empty(),
        Value::Object(members) => members.is_empty(),
        value => value.is_null(),
    }
}

/// Whether a value needs no headings of its own.
fn is_flat(value: &Value) -> bool {
    match value {
        Value::Array(all) => all.iter().all(is_flat),
        Value::Object(members) => members.is_empty() || marked_time(value).is_some(),
        _ => true,
    }
}

/// Returns the members of a list of structures, if it fits into a table.
fn columns(all: &[Value]) -> Option<Vec<&str>> {
    let mut columns = Vec::new();
    for element in all {
        for (name, value) in element.as_object()?.iter().filter(|(_, value)| !is_empty(value)) {
            if !columns.contains(&name.as_str()) {
                columns.push(name.as_str());
            }
            if !is_flat(value) || columns.len() > COLUMNS_MAX {
                return None;
            }
        }
    }
    (!columns.is_empty()).then_some(columns)
}

impl View<'_> {
    /// `member` is the name of the member that has the value, or has the list with it.
    pub fn value(&self, member: &str, value: &Value) -> Markup {
        if let Some(unix_s) = marked_time(value) {
            return moment(unix_s);
        }
        match value {
            _ if is_empty(value) => html! { "–" },
            Value::String(text) => self.text(member, text),
            Value::Bool(flag) => html! { @if *flag { "yes" } @else { "no" } },
            Value::Array(all) if is_flat(value) => html! { @for one in all { div { (self.value(member, one)) } } },
            Value::Array(all) => match columns(all) {
                Some(columns) => scrolled(member, &self.table(&columns, all)),
                None => html! { @for one in all { div.element { (self.value(member, one)) } } },
            },
            Value::Object(members) => self.members(members),
            number => html! { (number) },
        }
    }

    /// Plain values come first, and empty ones share the last line.
    fn members(&self, members: &Map<String, Value>) -> Markup {
        let (empty, mut filled): (Vec<_>, Vec<_>) = members.iter().partition(|(_, value)| is_empty(value));
        filled.sort_by_key(|(_, value)| !is_flat(value));
        html! {
            dl.members {
                @for (name, value) in filled {
                    dt.nested[!is_flat(value)] { (name) } dd.nested[!is_flat(value)] { (self.value(name, value)) }
                }
                @if !empty.is_empty() {
                    dt { "Empty" } dd.faint { (Vec::from_iter(empty.iter().map(|(name, _)| name.as_str())).join(", ")) }
                }
            }
        }
    }

    fn table(&self, columns: &[&str], all: &[Value]) -> Markup {
        html! {
            table {
                thead { tr { @for name in columns { th scope="col" { (name) } } } }
                tbody { @for one in all { tr { @for name in columns { td.name { (self.value(name, &one[*name])) } } } } }
            }
        }
    }

    fn text(&self, member: &str, text: &str) -> Markup {
        if DOCUMENTS.iter().any(|end| member.ends_with(end)) {
            let document = parsed(&text.into());
            if document.is_object() {
                return html! { pre { (format!("{document:#}")) } };
            }
        }
        if text.contains('\n') {
            return html! { pre { (text) } };
        }
        // An Auto Scaling group has its subnets in one string.
        if text.contains(',') && text.split(',').all(|id| links::ec2_type(id).is_some()) {
            return html! { @for id in text.split(',') { div { (self.text(member, id)) } } };
        }
        let address = links::reference(self.scope, self.listed, member, text);
        match address.filter(|_| !self.own_names.contains(&text)) {
            Some(address) => html! { a href=(address) { (text) } },
            None => html! { (text) },
        }
    }
}
