//! Reads and writes the part of YAML that JSON can express. Aliases and tags are refused.

use crate::{Invalid, invalid};
use saphyr_parser::{Event, Marker, Parser, ScalarStyle, Tag};
use serde_json::{Map, Number, Value};

/// Below the limit of `serde_json`, so that a document can be stored inside other JSON.
const DEPTH_MAX: usize = 100;

/// A sequence or mapping whose end hasn't been read yet.
enum Collection {
    List(Vec<Value>),
    /// With the key of the next value.
    Map(Map<String, Value>, Option<String>),
}

fn malformed<T>(reason: &str, at: Marker) -> Result<T, Invalid> {
    invalid(format!("YAML not well-formed at line {}, column {}: {reason}.", at.line(), at.col() + 1))
}

pub fn read(text: &str) -> Result<Value, Invalid> {
    let (mut open, mut document) = (Vec::new(), None);
    for event in Parser::new_from_str(text) {
        let (event, span) = event.or_else(|e| malformed(e.info(), *e.marker()))?;
        let is_key = matches!(open.last(), Some(Collection::Map(_, None)));
        let refuse = |reason: &str| malformed(reason, span.start);
        let complete = match event {
            Event::Alias(_) => return refuse("aliases are not supported"),
            Event::Scalar(.., Some(tag)) | Event::SequenceStart(_, Some(tag)) | Event::MappingStart(_, Some(tag))
                if !is_string_tag(&tag) =>
            {
                return refuse("tags are not supported; put quotes around text that begins with !");
            }
            Event::SequenceStart(..) | Event::MappingStart(..) if is_key => {
                return refuse("a key must be text; put quotes around a value that begins with {{");
            }
            Event::SequenceStart(..) | Event::MappingStart(..) if open.len() == DEPTH_MAX => {
                return refuse("the document is nested too deeply");
            }
            Event::SequenceStart(..) => {
                open.push(Collection::List(Vec::new()));
                continue;
            }
            Event::MappingStart(..) => {
                open.push(Collection::Map(Map::new(), None));
                continue;
            }
            Event::Scalar(text, ScalarStyle::Plain, _, None) if !is_key => plain_scalar(&text),
            Event::Scalar(text, ..) => Value::String(text.into_owned()),
            Event::SequenceEnd | Event::MappingEnd => match open.pop() {
                Some(Collection::List(values)) => Value::Array(values),
                Some(Collection::Map(members, _)) => Value::Object(members),
                None => continue,
            },
            _ => continue,
        };
        match open.last_mut() {
            None if complete.is_null() => {}
            None if document.is_some() => return refuse("there is more than one document"),
            None => document = Some(complete),
            Some(Collection::List(values)) => values.push(complete),
            Some(Collection::Map(members, pending)) => match (pending.take(), complete) {
                (Some(key), value) => drop(members.insert(key, value)),
                (None, Value::String(key)) if !members.contains_key(&key) => *pending = Some(key),
                (None, key) => return refuse(&format!("the key {key} appears twice")),
            },
        }
    }
    Ok(document.unwrap_or_default())
}

fn is_string_tag(tag: &Tag) -> bool {
    tag.handle == "tag:yaml.org,2002:" && tag.suffix == "str"
}

/// A number that would be written differently, as an account id with a leading zero, stays text.
fn plain_scalar(text: &str) -> Value {
    match text {
        "" | "~" | "null" | "Null" | "NULL" => Value::Null,
        "true" | "True" | "TRUE" => true.into(),
        "false" | "False" | "FALSE" => false.into(),
        _ => {
            let number = text.parse::<i64>().map(Number::from).ok().or_else(|| Number::from_f64(text.parse().ok()?));
            number.filter(|number| number.to_string() == text).map_or_else(|| text.into(), Value::Number)
        }
    }
}

pub fn write(value: &Value) -> String {
    let mut text = "---".to_owned();
    write_value(value, 0, false, &mut text);
    text + "\n"
}

/// Continues the current line, which ends in `---`, a key or a dash.
fn write_value(value: &Value, depth: usize, follows_dash: bool, text: &mut String) {
    let entries: Vec<(String, &Value)> = match value {
        Value::Array(items) => items.iter().map(|item| ("-".to_owned(), item)).collect(),
        Value::Object(members) => members.iter().map(|(key, member)| (quote(key) + ":", member)).collect(),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => Vec::new(),
    };
    if entries.is_empty() {
        text.push(' ');
        text.push_str(&value.as_str().map_or_else(|| value.to_string(), quote));
    }
    for (index, (lead, entry)) in entries.into_iter().enumerate() {
        if index == 0 && follows_dash {
            text.push(' ');
        } else {
            text.push('\n');
            text.push_str(&"  ".repeat(depth));
        }
        text.push_str(&lead);
        write_value(entry, depth + 1, value.is_array(), text);
    }
}

/// Only words stay without quotes, and none that a version of YAML reads as a boolean or null.
fn quote(text: &str) -> String {
    let is_word =
        text.starts_with(|c: char| c.is_ascii_alphabetic()) && text.chars().all(|c| c.is_ascii_alphanumeric());
    let keywords = ["true", "false", "null", "yes", "no", "on", "off", "y", "n"];
    if is_word && !keywords.iter().any(|keyword| text.eq_ignore_ascii_case(keyword)) {
        return text.to_owned();
    }
    let escape = |c: char| match c {
        '\u{7f}'..='\u{9f}' | '\u{2028}' | '\u{2029}' | '\u{feff}' | '\u{fffe}' | '\u{ffff}' => {
            format!("\\u{:04x}", u32::from(c))
        }
        _ => c.to_string(),
    };
    Value::from(text).to_string().chars().map(escape).collect()
}
