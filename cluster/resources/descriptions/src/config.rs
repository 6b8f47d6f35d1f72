//! How AWS Config records a type of resource. Paths have the spelling of the services' APIs.

use crate::json::{pick, unix_ms};
use crate::{Find, Query, query};
use breakwater_aws::{AwsError, Proposed};
use breakwater_types::{Scope, formats};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use std::collections::BTreeMap;

/// How long something must be unused before its item has the time of its last use.
const UNUSED_MS_MIN: i64 = 2 * 86_400_000;

/// An item's configuration begins as the description that the type's [`Listing`](crate::Listing) leads to.
#[derive(Clone, Copy)]
pub struct ConfigType {
    /// AWS Config's name for the type, if it has its own.
    pub name: Option<&'static str>,
    /// Replaces the listing's query, if another one has more of the configuration.
    pub list: Option<Query>,
    /// Reads the configuration of a listed resource, if the type's own description isn't that.
    pub describe: Option<Find>,
    /// The path of the item's id in an element of the list, if that isn't the resource's id.
    pub id: Option<&'static str>,
    /// What precedes the item's id in the last part of its ARN, if that isn't the resource's ARN.
    pub arn_prefix: Option<&'static str>,
    /// The services, besides that of the list, whose calls may change an item.
    pub affected_by: &'static [&'static str],
    /// The entries of `supplementaryConfiguration` without which a resource isn't recorded. A setting that isn't
    /// configured is omitted.
    pub supplementary: &'static [(&'static str, Query)],
    /// Whether a resource is recorded even if the role may not read its tags. Earlier releases didn't read them.
    pub are_tags_optional: bool,
    /// The members that aren't recorded, because they change without a call or may be secret.
    pub volatile: &'static [&'static str],
    /// Whether the type was recorded before format 8. Such types have their times as numbers before format 9.
    pub is_original: bool,
    /// The format from which any other type is recorded.
    pub since_format: u32,
    /// AWS spells the configurations of newer types like CloudFormation's properties, not in camel case.
    pub keeps_spelling: bool,
    /// Further parts of the item. They and the fields below apply from format 8 on. If the role may not read one, the
    /// item lacks it.
    pub extras: &'static [(Target, Source)],
    pub links: &'static [Link],
    pub adjust: fn(&mut Draft),
    /// Members that are recorded a second time, under the name that AWS's schema has for them.
    pub synonyms: &'static [(&'static str, &'static str)],
    /// Adds what AWS's item has beyond the description, such as the values of features that are off. It is the last
    /// step, so members have the item's spelling. It applies from format 9 on.
    pub complete: fn(&mut Draft),
    /// Returns the resource that a stack would create from CloudFormation's properties, without its tags. With it,
    /// StartResourceEvaluation takes the type.
    pub propose: Option<fn(&Scope, &Value) -> Proposed>,
    /// The error for a call that an enforced rule refuses, if the service checks its changes to the type: see
    /// [`breakwater_aws::admission`]. It should be a denial, which neither the SDKs nor Terraform retry.
    pub denial: Option<fn(String) -> AwsError>,
}

impl ConfigType {
    pub const DEFAULT: ConfigType = ConfigType {
        name: None,
        list: None,
        describe: None,
        id: None,
        arn_prefix: None,
        affected_by: &[],
        supplementary: &[],
        are_tags_optional: false,
        volatile: &[],
        is_original: false,
        since_format: formats::RECOVERY,
        keeps_spelling: false,
        extras: &[],
        links: &[],
        adjust: |_| {},
        synonyms: &[],
        propose: None,
        denial: None,
        complete: |_| {},
    };

    /// The defaults of a type that earlier builds don't record.
    pub const NEW: ConfigType = ConfigType { since_format: formats::INTEGRITY, ..ConfigType::DEFAULT };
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

/// It is stored as a part of an item.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Relationship {
    /// For example, `Is attached to Instance`.
    pub name: String,
    pub kind: String,
    /// Empty if only the related resource's name is known.
    pub resource_id: String,
    /// Empty if only its id is known.
    pub resource_name: String,
}

/// An item that is being read. Until [`ConfigType::complete`], its members have the spelling of the APIs.
#[derive(Default)]
pub struct Draft {
    pub configuration: Value,
    pub supplementary: BTreeMap<&'static str, Value>,
    pub relationships: Vec<Relationship>,
    pub now_unix_ms: i64,
}

impl Draft {
    /// Applies a change to each object at a path. A path that starts with `/`, or is empty, leads into the
    /// configuration. Any other starts with the name of a supplementary entry.
    pub fn edit(&mut self, path: &str, change: &dyn Fn(&mut Map<String, Value>)) {
        let mut steps = path.split('/');
        let mut values = Vec::from_iter(match steps.next() {
            Some("") | None => Some(&mut self.configuration),
            Some(entry) => self.supplementary.get_mut(entry),
        });
        for step in steps {
            values = match step {
                "*" => values.into_iter().filter_map(Value::as_array_mut).flatten().collect(),
                _ => values.into_iter().filter_map(|value| value.get_mut(step)).collect(),
            };
        }
        values.into_iter().filter_map(Value::as_object_mut).for_each(change);
    }

    /// Gives each object at a path the members that it lacks.
    pub fn fill(&mut self, path: &str, defaults: &Value) {
        self.edit(path, &|members| {
            for (name, default) in defaults.as_object().into_iter().flatten() {
                members.entry(name).or_insert_with(|| default.clone());
            }
        });
    }

    /// Copies members of each object at a path to their second names.
    pub fn copy(&mut self, path: &str, names: &[(&str, &str)]) {
        self.edit(path, &|members| {
            for (name, second) in names {
                members.extend(members.get(*name).cloned().map(|value| ((*second).to_owned(), value)));
            }
        });
    }
}

/// Returns the first of these times that is set, unless it is recent. Recording every use would fill the history of a
/// credential or a secret, and rules count whole days.
pub fn unused_since(times: &[&Value], now_unix_ms: i64) -> Option<Value> {
    let (time, last_ms) = times.iter().find_map(|time| Some((*time, unix_ms(time)?)))?;
    (now_unix_ms - last_ms >= UNUSED_MS_MIN).then(|| time.clone())
}

/// The alarms on the metrics of resources, to be joined by their dimensions.
pub const ALARMS: Query = query("monitoring", "DescribeAlarms", "/MetricAlarms/*")
    .map(|alarm| pick(&alarm, &["AlarmName", "Namespace", "MetricName", "Dimensions"]));

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn defaults_and_copies_reach_every_object_at_their_path() {
        let mut draft = Draft { configuration: json!({"a": [{"b": 1}, {}, 7]}), ..Draft::default() };
        draft.supplementary.insert("Entry", json!({"c": 2}));
        draft.fill("/a/*", &json!({"b": 0}));
        draft.fill("/missing", &json!({"b": 0}));
        draft.copy("Entry", &[("c", "C"), ("missing", "Missing")]);
        assert_eq!(draft.configuration, json!({"a": [{"b": 1}, {"b": 0}, 7]}));
        assert_eq!(draft.supplementary["Entry"], json!({"c": 2, "C": 2}));
    }

    #[test]
    fn the_last_use_is_recorded_only_once_it_is_two_days_old() {
        let (created, used, never) = (json!(0), json!("1970-01-11T00:00:00Z"), Value::Null);
        let day_ms = |day: i64| day * 86_400_000;
        assert_eq!(unused_since(&[&used, &created], day_ms(11)), None);
        assert_eq!(unused_since(&[&used, &created], day_ms(12)), Some(used.clone()));
        assert_eq!(unused_since(&[&never, &created], day_ms(11)), Some(created));
    }
}
