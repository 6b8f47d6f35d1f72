//! The `changedProperties` of a notification: the differences between two configuration items.

use crate::prelude::*;
use std::collections::HashSet;

/// Compares two items that are in the format of notifications.
pub fn changed_properties(previous: &Value, updated: &Value) -> Map<String, Value> {
    let mut changes = Map::new();
    for name in ["configuration", "supplementaryConfiguration", "relationships", "resourceName"] {
        compare(&capitalized(name), &previous[name], &updated[name], &mut changes);
    }
    for key in member_names(&previous["tags"], &updated["tags"]) {
        compare(&format!("Tags.{key}"), &previous["tags"][key], &updated["tags"][key], &mut changes);
    }
    changes
}

fn capitalized(name: &str) -> String {
    let mut letters = name.chars();
    letters.next().map(|first| first.to_ascii_uppercase()).into_iter().chain(letters).collect()
}

fn member_names<'v>(previous: &'v Value, updated: &'v Value) -> Vec<&'v String> {
    let names = |value: &'v Value| value.as_object().into_iter().flat_map(Map::keys);
    names(previous).chain(names(updated).filter(|name| previous.get(name).is_none())).collect()
}

/// Returns the elements of a list that the other one lacks.
fn missing_from<'v>(other: &[Value], list: &'v [Value]) -> Vec<&'v Value> {
    let other: HashSet<String> = other.iter().map(Value::to_string).collect();
    list.iter().filter(|element| !other.contains(&element.to_string())).collect()
}

/// The depth is bounded by that of parsed JSON.
fn compare(path: &str, previous: &Value, updated: &Value, changes: &mut Map<String, Value>) {
    match (previous, updated) {
        _ if previous == updated => {}
        (Value::Object(_), Value::Object(_)) => {
            for name in member_names(previous, updated) {
                compare(&format!("{path}.{}", capitalized(name)), &previous[name], &updated[name], changes);
            }
        }
        // As at AWS, lists are compared as sets, and the numbers count the differences.
        (Value::Array(previous), Value::Array(updated)) => {
            let removed = missing_from(updated, previous).into_iter().map(|element| (element, &Value::Null));
            let added = missing_from(previous, updated).into_iter().map(|element| (&Value::Null, element));
            for (number, (previous, updated)) in removed.chain(added).enumerate() {
                compare(&format!("{path}.{number}"), previous, updated, changes);
            }
        }
        _ => {
            let change_type = match (previous, updated) {
                (Value::Null, _) => "CREATE",
                (_, Value::Null) => "DELETE",
                _ => "UPDATE",
            };
            let change = json!({"previousValue": previous, "updatedValue": updated, "changeType": change_type});
            changes.insert(path.to_owned(), change);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn changes(previous: Value, updated: Value) -> Value {
        let changes = changed_properties(&previous, &updated).into_iter();
        changes
            .map(|(path, one)| (path, json!([one["changeType"], one["previousValue"], one["updatedValue"]])))
            .collect()
    }

    #[test]
    fn members_are_compared_by_their_paths() {
        let previous = json!({"configuration": {"state": {"name": "on", "code": 1}, "old": true}, "tags": {"a": "1"},
            "configurationStateId": 1});
        let updated = json!({"configuration": {"state": {"name": "off", "code": 1}}, "tags": {"a": "2"},
            "supplementaryConfiguration": {"Policy": {}}, "configurationStateId": 2});
        let expected = json!({
            "Configuration.State.Name": ["UPDATE", "on", "off"],
            "Configuration.Old": ["DELETE", true, null],
            "SupplementaryConfiguration": ["CREATE", null, {"Policy": {}}],
            "Tags.a": ["UPDATE", "1", "2"],
        });
        assert_eq!(changes(previous.clone(), updated), expected);
        assert_eq!(changes(previous.clone(), previous), json!({}));
    }

    #[test]
    fn lists_are_compared_as_sets() {
        let item = |ids: &[u8]| json!({"relationships": Vec::from_iter(ids.iter().map(|id| json!({"id": id})))});
        assert_eq!(changes(item(&[1, 2]), item(&[2, 1])), json!({}));
        let expected =
            json!({"Relationships.0": ["DELETE", {"id": 1}, null], "Relationships.1": ["CREATE", null, {"id": 3}]});
        assert_eq!(changes(item(&[1, 2]), item(&[2, 3])), expected);
    }
}
