//! Where the parts of an item come from.

use crate::discovery::json::unix_ms;
use crate::record::Relationship;
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;

/// How long something must be unused before its item has the time of its last use.
const UNUSED_MS_MIN: i64 = 2 * 86_400_000;

/// What a request is built from.
#[derive(Clone, Copy)]
pub struct Resource<'r> {
    pub id: &'r str,
    pub arn: &'r str,
    pub description: &'r Value,
}

impl Resource<'_> {
    /// For requests that concern no resource in particular.
    pub const NONE: Resource<'static> = Resource { id: "", arn: "", description: &Value::Null };
}

/// A call, and the part of its response that is needed.
#[derive(Clone, Copy)]
pub struct Query {
    /// The signing name.
    pub service: &'static str,
    pub operation: &'static str,
    /// Returns null if there is nothing to read for this resource.
    pub request: fn(Resource<'_>) -> Value,
    /// With a `*`, the result is a list of the matches on all pages.
    pub path: &'static str,
    /// Converts each match. It returns null for one that is to be left out.
    pub convert: fn(Value) -> Value,
}

pub const fn query(service: &'static str, operation: &'static str, path: &'static str) -> Query {
    Query { service, operation, request: |_| json!({}), path, convert: |value| value }
}

impl Query {
    pub const fn with(self, request: fn(Resource<'_>) -> Value) -> Query {
        Query { request, ..self }
    }

    pub const fn map(self, convert: fn(Value) -> Value) -> Query {
        Query { convert, ..self }
    }
}

#[derive(Clone, Copy)]
pub enum Source {
    /// The values at a path into the resource's configuration.
    Own(&'static str),
    /// A call for each resource.
    Call(Query),
    /// The same, followed by calls for each element of its list. An element gets their results as members.
    Nested(Query, &'static [(&'static str, Query)]),
    /// A list that is read once for all resources. A resource gets the elements that have a value at the first path
    /// which its configuration has at the second.
    Join(Query, &'static str, &'static str),
}

#[derive(Clone, Copy)]
pub enum Target {
    /// An entry of `supplementaryConfiguration`, which is omitted if it is empty.
    Entry(&'static str),
    /// A member of the configuration.
    Member(&'static str),
    /// The configuration gets those members of the first element that it lacks.
    Merged,
}

/// Relationships of one name.
#[derive(Clone, Copy)]
pub struct Link {
    pub name: &'static str,
    pub kind: &'static str,
    pub source: Source,
    /// Paths into an element of the source. `id` is empty if the element is the id, `resource_name` if it has no name.
    pub id: &'static str,
    pub resource_name: &'static str,
}

/// Relationships to the resources whose ids are in the configuration.
pub const fn link(name: &'static str, kind: &'static str, path: &'static str) -> Link {
    Link { name, kind, source: Source::Own(path), id: "", resource_name: "" }
}

/// Relationships to the resources that a join finds.
pub const fn joined(name: &'static str, kind: &'static str, source: Source, id: &'static str) -> Link {
    Link { name, kind, source, id, resource_name: "" }
}

impl Link {
    pub const fn named(self, resource_name: &'static str) -> Link {
        Link { resource_name, ..self }
    }
}

/// An item that is being read. Its members still have the spelling of the APIs.
#[derive(Default)]
pub struct Draft {
    pub configuration: Value,
    pub supplementary: BTreeMap<&'static str, Value>,
    pub relationships: Vec<Relationship>,
    pub now_unix_ms: i64,
}

/// Returns the first of these times that is set, unless it is recent. Recording every use would fill the history of a
/// credential or a secret, and rules count whole days.
pub fn unused_since(times: &[&Value], now_unix_ms: i64) -> Option<Value> {
    let (time, last_ms) = times.iter().find_map(|time| Some((*time, unix_ms(time)?)))?;
    (now_unix_ms - last_ms >= UNUSED_MS_MIN).then(|| time.clone())
}

/// Returns an object with only these members.
pub fn only(value: &Value, names: &[&str]) -> Value {
    let members = names.iter().filter(|name| !value[**name].is_null());
    members.map(|name| ((*name).to_owned(), value[*name].clone())).collect::<Map<_, _>>().into()
}

/// Returns the value if it is to be kept, and otherwise null.
pub fn keep_if(is_kept: bool, value: Value) -> Value {
    if is_kept { value } else { Value::Null }
}

/// The alarms on the metrics of resources, to be joined by their dimensions.
pub const ALARMS: Query = query("monitoring", "DescribeAlarms", "/MetricAlarms/*")
    .map(|alarm| only(&alarm, &["AlarmName", "Namespace", "MetricName", "Dimensions"]));

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_use_is_recorded_only_once_it_is_two_days_old() {
        let (created, used, never) = (json!(0), json!("1970-01-11T00:00:00Z"), Value::Null);
        let day_ms = |day: i64| day * 86_400_000;
        assert_eq!(unused_since(&[&used, &created], day_ms(11)), None);
        assert_eq!(unused_since(&[&used, &created], day_ms(12)), Some(used.clone()));
        assert_eq!(unused_since(&[&never, &created], day_ms(11)), Some(created));
    }
}
