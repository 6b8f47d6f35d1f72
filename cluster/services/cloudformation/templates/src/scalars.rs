//! Conversion of scalars to strings and booleans.

use serde_json::Value;

/// A string, number or boolean as a string; `None` for other values.
pub fn text(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Number(number) => Some(number.to_string()),
        Value::Bool(flag) => Some(flag.to_string()),
        Value::Null | Value::Array(_) | Value::Object(_) => None,
    }
}

/// A boolean in any spelling of YAML 1.1, which AWS uses; `None` for other values.
pub fn flag(value: &Value) -> Option<bool> {
    let is_one_of = |text: &str, words: [&str; 3]| words.iter().any(|word| text.eq_ignore_ascii_case(word));
    match value {
        Value::Bool(flag) => Some(*flag),
        Value::String(text) if is_one_of(text, ["true", "yes", "on"]) => Some(true),
        Value::String(text) if is_one_of(text, ["false", "no", "off"]) => Some(false),
        _ => None,
    }
}
