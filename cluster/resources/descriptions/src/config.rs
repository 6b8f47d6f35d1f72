//! How AWS Config records a type of resource. Paths have the spelling of the services' APIs.

use crate::json::{pick, unix_ms};
use crate::{Find, Query, query};
use serde::{Deserialize, Serialize};
use serde_json::Value;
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
    /// The members that change without a call. They aren't recorded.
    pub volatile: &'static [&'static str],
    /// Whether the type was recorded before format 8. Such types keep their times as numbers.
    pub is_original: bool,
    /// AWS spells the configurations of newer types like CloudFormation's properties, not in camel case.
    pub keeps_spelling: bool,
    /// Further parts of the item. They and the fields below apply from format 8 on. If the role may not read one, the
    /// item lacks it.
    pub extras: &'static [(Target, Source)],
    pub links: &'static [Link],
    pub adjust: fn(&mut Draft),
    /// Members that are recorded a second time, under the name that AWS's schema has for them.
    pub synonyms: &'static [(&'static str, &'static str)],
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
        volatile: &[],
        is_original: false,
        keeps_spelling: false,
        extras: &[],
        links: &[],
        adjust: |_| {},
        synonyms: &[],
    };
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

/// The alarms on the metrics of resources, to be joined by their dimensions.
pub const ALARMS: Query = query("monitoring", "DescribeAlarms", "/MetricAlarms/*")
    .map(|alarm| pick(&alarm, &["AlarmName", "Namespace", "MetricName", "Dimensions"]));

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_last_use_is_recorded_only_once_it_is_two_days_old() {
        let (created, used, never) = (json!(0), json!("1970-01-11T00:00:00Z"), Value::Null);
        let day_ms = |day: i64| day * 86_400_000;
        assert_eq!(unused_since(&[&used, &created], day_ms(11)), None);
        assert_eq!(unused_since(&[&used, &created], day_ms(12)), Some(used.clone()));
        assert_eq!(unused_since(&[&never, &created], day_ms(11)), Some(created));
    }
}
