//! Reads properties, and builds requests from them.

use super::{Effect, Properties, Reaction, Update, flag};
use crate::json::timestamp;
use serde_json::{Value, json};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

/// The properties as a request, with some of them renamed.
pub fn renamed(properties: &Properties, names: &[(&str, &str)], more: Value) -> Value {
    let name =
        |name: &String| names.iter().find(|(from, _)| from == name).map_or(name.clone(), |(_, to)| (*to).to_owned());
    let mut request: Properties = properties.iter().map(|(property, value)| (name(property), value.clone())).collect();
    if let Value::Object(more) = more {
        request.extend(more);
    }
    request.into()
}

/// The subset of properties with these names.
pub fn only(properties: &Properties, names: &[&str]) -> Properties {
    let given = names.iter().filter_map(|name| Some(((*name).to_owned(), properties.get(*name)?.clone())));
    given.collect()
}

pub fn is_set(properties: &Properties, name: &str) -> bool {
    properties.get(name).and_then(flag) == Some(true)
}

/// Templates switch a property off with an empty string.
pub fn has(properties: &Properties, name: &str) -> bool {
    properties.get(name).is_some_and(|value| value != "")
}

/// The effect of changing a database's or cache's security groups. Their services take an empty list for no change.
pub fn effect_of_groups(name: &str, new: &Properties) -> Effect {
    if has(new, name) { Effect::InPlace } else { Effect::Refused }
}

/// The entries of a map property; none if it is absent.
pub fn entries(properties: &Properties, name: &str) -> Properties {
    properties.get(name).and_then(Value::as_object).cloned().unwrap_or_default()
}

/// The new properties with the resource's name, for APIs that replace the whole definition.
pub fn full_definition(update: &Update<'_>, naming: &str) -> Properties {
    let mut properties = update.new.effective.clone();
    properties.remove("Tags");
    properties.insert(naming.to_owned(), update.id.into());
    properties
}

/// The value of a string property; empty if there is none.
pub fn string<'p>(properties: &'p Properties, name: &str) -> &'p str {
    properties.get(name).and_then(Value::as_str).unwrap_or_default()
}

/// The properties without those that an empty string or list switches off. Services may refuse such a member.
pub fn without_empty(properties: &Properties) -> Properties {
    let mut properties = properties.clone();
    properties.retain(|_, value| *value != "" && *value != json!([]));
    properties
}

/// Converts `StartTime` and `EndTime` to seconds since 1970. The service rejects a string that can't be converted.
pub fn with_times(mut properties: Properties) -> Properties {
    for name in ["StartTime", "EndTime"] {
        if let Ok(time) = OffsetDateTime::parse(string(&properties, name), &Rfc3339) {
            properties.insert(name.to_owned(), time.unix_timestamp().into());
        }
    }
    properties
}

/// The elements of a list property; none if it is absent.
pub fn list<'p>(properties: &'p Properties, name: &str) -> &'p [Value] {
    properties.get(name).and_then(Value::as_array).map_or(&[], |list| list)
}

/// Removes the elements of a list that `other` has too.
pub fn exclude(properties: &mut Properties, other: &Properties, name: &str) {
    if let Some(Value::Array(all)) = properties.get_mut(name) {
        all.retain(|one| !list(other, name).contains(one));
    }
}

/// The effect for properties that no operation can reset.
pub fn ignore_removal(names: &[&str], name: &str, new: &Properties) -> Option<Effect> {
    (names.contains(&name) && !new.contains_key(name)).then_some(Effect::Ignored)
}

pub fn ignore_if(is_harmless: bool) -> Reaction {
    if is_harmless { Reaction::Ignore } else { Reaction::Fail }
}

/// Takes a snapshot's ARN or name. A dynamic reference in the name has colons.
pub fn snapshot_name(id: &str) -> &str {
    id.strip_prefix("arn:").and_then(|rest| rest.splitn(6, ':').last()).unwrap_or(id)
}

/// A snapshot's attributes have the names of the description's members.
pub fn snapshot_attributes(description: &Value) -> Properties {
    let attribute = |(name, value): (&String, &Value)| {
        (name.clone(), if name.ends_with("CreateTime") { timestamp(value) } else { value.clone() })
    };
    description.as_object().into_iter().flatten().filter(|(name, _)| *name != "TagList").map(attribute).collect()
}
