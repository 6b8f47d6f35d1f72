//! Converts a configuration to the form in which it is recorded.

use serde_json::Value;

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

/// Whether a member that is a number is a time.
pub fn is_time(name: &str) -> bool {
    name.starts_with("Date")
        || ["Time", "Date", "Timestamp", "CreatedAt", "ValidTo"].iter().any(|end| name.ends_with(end))
}

/// Converts times from seconds to RFC 3339 format.
pub fn format_times(value: &mut Value, is_time: fn(&str) -> bool) {
    each_object(value, &|members| {
        for (_, value) in members.iter_mut().filter(|(name, _)| is_time(name)) {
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
    fn a_synonym_contains_the_synonyms_of_its_members() {
        let mut value = json!({"sSE": {"sSEType": "KMS"}});
        add_synonyms(&mut value, &[("sSE", "sse"), ("sSEType", "ssetype")]);
        assert_eq!((&value["sSE"]["sSEType"], &value["sse"]["ssetype"]), (&json!("KMS"), &json!("KMS")));
    }
}
