//! Reads and converts the JSON of responses and configurations.

use serde_json::Value;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

/// Returns the values at a path, except nulls. A path is a JSON pointer without escapes or indexes, in which `*` stands
/// for every element of a list.
pub fn select<'v>(value: &'v Value, path: &str) -> Vec<&'v Value> {
    let mut values = vec![value];
    for step in path.split('/').skip(1) {
        values = match step {
            "*" => values.into_iter().filter_map(Value::as_array).flatten().collect(),
            name => values.into_iter().filter_map(|value| value.get(name)).collect(),
        };
    }
    values.retain(|value| !value.is_null());
    values
}

/// Returns the strings at a path.
pub fn texts<'v>(value: &'v Value, path: &str) -> Vec<&'v str> {
    select(value, path).into_iter().filter_map(Value::as_str).collect()
}

/// Reads a time in seconds, or in RFC 3339 format, which IAM's responses have.
pub fn unix_ms(value: &Value) -> Option<i64> {
    match value {
        Value::String(text) => Some(OffsetDateTime::parse(text, &Rfc3339).ok()?.unix_timestamp() * 1_000),
        value => value.as_f64().map(|seconds| (seconds * 1_000.0) as i64),
    }
}

fn convert_initials(value: Value, convert: fn(&char) -> char) -> Value {
    match value {
        Value::Object(members) => {
            let rename = |name: String| {
                let mut letters = name.chars();
                letters.next().as_ref().map(convert).into_iter().chain(letters).collect::<String>()
            };
            members.into_iter().map(|(name, value)| (rename(name), convert_initials(value, convert))).collect()
        }
        Value::Array(all) => all.into_iter().map(|value| convert_initials(value, convert)).collect(),
        value => value,
    }
}

/// Converts member names to AWS Config's spelling: `TableName` becomes `tableName`.
pub fn camel_case(value: Value) -> Value {
    convert_initials(value, char::to_ascii_lowercase)
}

/// Converts member names to CloudFormation's spelling.
pub fn pascal_case(value: Value) -> Value {
    convert_initials(value, char::to_ascii_uppercase)
}

/// Applies a change to every object in a value, innermost first.
fn each_object(value: &mut Value, change: &impl Fn(&mut serde_json::Map<String, Value>)) {
    match value {
        Value::Object(members) => {
            members.values_mut().for_each(|value| each_object(value, change));
            change(members);
        }
        Value::Array(all) => all.iter_mut().for_each(|value| each_object(value, change)),
        _ => {}
    }
}

pub fn remove_members(value: &mut Value, names: &[&str]) {
    each_object(value, &|members| members.retain(|name, _| !names.contains(&name.as_str())));
}

pub fn add_synonyms(value: &mut Value, synonyms: &[(&str, &str)]) {
    each_object(value, &|members| {
        for (name, synonym) in synonyms {
            if let Some(value) = members.get(*name).cloned() {
                members.insert((*synonym).to_owned(), value);
            }
        }
    });
}

/// Converts times from seconds to RFC 3339 format.
pub fn format_times(value: &mut Value) {
    each_object(value, &|members| {
        for (_, value) in members.iter_mut().filter(|(name, _)| name.ends_with("Time") || name.ends_with("Date")) {
            if let Some(seconds) = value.as_f64() {
                *value = breakwater_types::rfc3339(seconds as i64).into();
            }
        }
    });
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_star_selects_every_element() {
        let value = json!({"A": [{"B": ["x", "y"]}, {"B": null}, {"B": ["z"]}, 7]});
        assert_eq!(texts(&value, "/A/*/B/*"), ["x", "y", "z"]);
        assert_eq!(select(&value, "/A/*/B").len(), 2);
        assert_eq!(select(&value, ""), [&value]);
        assert!(select(&value, "/*").is_empty() && select(&value, "/A/B").is_empty());
    }

    #[test]
    fn member_names_are_converted_to_camel_case() {
        let mut value = json!({"TableName": "T", "DBName": "d", "Keys": [{"AttributeName": "A", "ItemCount": 3}]});
        remove_members(&mut value, &["ItemCount"]);
        assert_eq!(camel_case(value), json!({"tableName": "T", "dBName": "d", "keys": [{"attributeName": "A"}]}));
    }

    #[test]
    fn a_synonym_contains_the_synonyms_of_its_members() {
        let mut value = json!({"sSE": {"sSEType": "KMS"}});
        add_synonyms(&mut value, &[("sSE", "sse"), ("sSEType", "ssetype")]);
        assert_eq!((&value["sSE"]["sSEType"], &value["sse"]["ssetype"]), (&json!("KMS"), &json!("KMS")));
    }

    #[test]
    fn times_are_read_as_numbers_and_as_strings() {
        assert_eq!(unix_ms(&json!(1_500.5)), Some(1_500_500));
        assert_eq!(unix_ms(&json!("1970-01-01T00:25:00Z")), Some(1_500_000));
        assert_eq!((unix_ms(&Value::Null), unix_ms(&json!("then"))), (None, None));
    }
}
