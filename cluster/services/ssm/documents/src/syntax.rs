//! From a document's text to its value.

use crate::{CONTENT_BYTES_MAX, Format, Invalid, invalid, yaml};
use serde_json::Value;

pub fn read(text: &str, format: Format) -> Result<Value, Invalid> {
    if text.len() > CONTENT_BYTES_MAX {
        return invalid(format!("A document can have at most {CONTENT_BYTES_MAX} bytes."));
    }
    // YAML's parser would take a NUL for the end of the text.
    if let Some(line) = text.lines().position(|line| line.contains('\0')) {
        return invalid(format!("Line {} has a NUL character. Save the document as UTF-8, not UTF-16.", line + 1));
    }
    let text = text.trim_start_matches('\u{feff}').replace("\r\n", "\n").replace('\r', "\n");
    let body = match format {
        Format::Json => serde_json::from_str(&text).map_err(|e| Invalid(format!("JSON not well-formed: {e}."))),
        Format::Yaml => yaml::read(&text),
    };
    match body {
        Ok(body @ Value::Object(_)) => Ok(body),
        Ok(_) => invalid("A document is a map with \"schemaVersion\" and its other elements."),
        Err(Invalid(message)) => invalid(message + &hint(&text, format).unwrap_or_default()),
    }
}

/// Names a likely cause of a syntax error, as a character that an editor doesn't show.
fn hint(text: &str, format: Format) -> Option<String> {
    if format == Format::Json && !text.trim_start().starts_with(['{', '`']) {
        return Some(" For YAML, set DocumentFormat to YAML.".to_owned());
    }
    text.lines().zip(1..).find_map(|(line, number)| match line.trim_start_matches(' ').chars().next()? {
        '\t' if format == Format::Yaml => Some(format!(" Line {number} is indented with a tab. Use spaces.")),
        _ if line.starts_with("```") => Some(format!(" Line {number} is a Markdown fence. Remove it.")),
        _ => line.contains('\u{a0}').then(|| format!(" Line {number} has a no-break space. Use plain spaces.")),
    })
}

/// Authors often omit the quotes around text that looks like a number or a boolean.
pub fn scalar_text(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Number(_) | Value::Bool(_) => Some(value.to_string()),
        Value::Null | Value::Array(_) | Value::Object(_) => None,
    }
}

/// Fails if `value` isn't a map, or has another key than those. `owner` begins the message.
pub fn check_keys(value: &Value, keys: &[&str], owner: &str) -> Result<(), Invalid> {
    let Some(map) = value.as_object() else { return invalid(format!("{owner} must be a map.")) };
    match map.keys().find(|key| !keys.contains(&key.as_str())) {
        Some(key) => invalid(format!("{owner} has the unknown property {key:?}. It can have: {}.", keys.join(", "))),
        None => Ok(()),
    }
}
