//! The differences between two JSON values, by path.

use serde_json::Value;
use std::collections::{BTreeSet, HashMap};

/// A value that was added, removed or replaced.
#[derive(Debug, PartialEq)]
pub struct Difference<'a> {
    /// For example, `configuration.attachments[0].state`.
    pub path: String,
    pub before: Option<&'a Value>,
    pub after: Option<&'a Value>,
}

/// The order of an array's elements is ignored, because most arrays in configurations are sets. The recursion is as deep
/// as the values, which serde_json limits when it parses them.
pub fn diff<'a>(before: &'a Value, after: &'a Value) -> Vec<Difference<'a>> {
    let mut differences = Vec::new();
    compare(String::new(), Some(before), Some(after), &mut differences);
    differences
}

fn compare<'a>(path: String, before: Option<&'a Value>, after: Option<&'a Value>, out: &mut Vec<Difference<'a>>) {
    match (before, after) {
        _ if before == after => {}
        (Some(Value::Object(before)), Some(Value::Object(after))) => {
            for name in before.keys().chain(after.keys()).collect::<BTreeSet<_>>() {
                compare(member_path(&path, name), before.get(name), after.get(name), out);
            }
        }
        (Some(Value::Array(before)), Some(Value::Array(after))) => {
            // The elements that only one side has are paired in order, as versions of each other.
            let mut removed = unmatched(before, after).into_iter();
            for (index, added) in unmatched(after, before) {
                compare(format!("{path}[{index}]"), removed.next().map(|(_, value)| value), Some(added), out);
            }
            for (index, value) in removed {
                compare(format!("{path}[{index}]"), Some(value), None, out);
            }
        }
        _ => out.push(Difference { path, before, after }),
    }
}

/// Returns the elements that have no equal counterpart in `others`, with their indexes.
fn unmatched<'a>(elements: &'a [Value], others: &[Value]) -> Vec<(usize, &'a Value)> {
    let mut counts: HashMap<&Value, usize> = HashMap::new();
    for other in others {
        *counts.entry(other).or_default() += 1;
    }
    let mut unmatched = Vec::new();
    for (index, element) in elements.iter().enumerate() {
        match counts.get_mut(&element).filter(|count| **count > 0) {
            Some(count) => *count -= 1,
            None => unmatched.push((index, element)),
        }
    }
    unmatched
}

fn member_path(parent: &str, name: &str) -> String {
    let is_plain = !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
    match (is_plain, parent) {
        (true, "") => name.to_owned(),
        (true, _) => format!("{parent}.{name}"),
        (false, _) => format!("{parent}[{}]", Value::from(name)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use serde_json::json;

    fn lines(before: &Value, after: &Value) -> Vec<String> {
        let side = |value: Option<&Value>| value.map_or("-".to_owned(), Value::to_string);
        diff(before, after).iter().map(|one| format!("{} {} {}", one.path, side(one.before), side(one.after))).collect()
    }

    #[test]
    fn members_are_added_removed_and_replaced() {
        let before = json!({"a": {"b": 1, "c": null}, "tags": {"x.y": "1"}, "same": [1]});
        let after = json!({"a": {"b": {"d": 2}}, "tags": {"x.y": "2", "z": ""}, "same": [1]});
        assert_eq!(
            lines(&before, &after),
            [r#"a.b 1 {"d":2}"#, "a.c null -", r#"tags["x.y"] "1" "2""#, r#"tags.z - """#]
        );
    }

    #[test]
    fn an_inserted_element_does_not_change_those_after_it() {
        assert_eq!(lines(&json!([1, 2, 3]), &json!([0, 1, 2, 3])), ["[0] - 0"]);
        assert_eq!(lines(&json!([1, 1, 2]), &json!([2, 1])), ["[1] 1 -"]);
        assert_eq!(lines(&json!([7, {"port": 22}]), &json!([{"port": 23}, 7])), ["[0].port 22 23"]);
    }

    proptest! {
        #[test]
        fn arrays_differ_exactly_if_their_elements_do(
            before in prop::collection::vec(0..3_u8, 0..5),
            after in prop::collection::vec(0..3_u8, 0..5),
        ) {
            let is_reported = !diff(&json!(before), &json!(after)).is_empty();
            let (mut before, mut after) = (before, after);
            before.sort_unstable();
            after.sort_unstable();
            prop_assert_eq!(is_reported, before != after);
        }
    }
}
