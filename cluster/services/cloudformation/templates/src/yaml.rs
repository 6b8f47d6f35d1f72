//! YAML templates: short forms of functions are tags, and aliases are refused.

use crate::budget::too_complex;
use crate::{TemplateError, invalid};
use breakwater_evaluation::{Budget, VALUE_BYTES};
use saphyr_parser::{Event, Parser, ScalarStyle, ScanError, Tag};
use serde_json::{Map, Number, Value};
use std::borrow::Cow;

/// The nesting limit, the same as that of `serde_json`.
const DEPTH_MAX: usize = 128;

/// An incomplete sequence or mapping.
struct Open {
    tag: Option<String>,
    content: Content,
}

enum Content {
    List(Vec<Value>),
    /// With the key of the next value.
    Map(Map<String, Value>, Option<String>),
}

pub(crate) fn read(text: &str) -> Result<Value, TemplateError> {
    let (mut open, mut document) = (Vec::<Open>::new(), None);
    let budget = Budget::default();
    for event in Parser::new_from_str(text) {
        budget.reserve(VALUE_BYTES).map_err(too_complex)?;
        let (event, span) = event.map_err(|e| malformed(&e))?;
        let complete = match event {
            Event::SequenceStart(..) | Event::MappingStart(..) if open.len() == DEPTH_MAX => return too_deep(),
            Event::Scalar(text, style, _, tag) => {
                let is_key = matches!(open.last(), Some(Open { content: Content::Map(_, None), .. }));
                let plain = style == ScalarStyle::Plain && !is_key && tag.is_none();
                let value = if plain { scalar(&text) } else { Value::String(text.into_owned()) };
                function(name(tag), value)
            }
            Event::SequenceStart(_, tag) => {
                open.push(Open { tag: name(tag), content: Content::List(Vec::new()) });
                continue;
            }
            Event::MappingStart(_, tag) => {
                open.push(Open { tag: name(tag), content: Content::Map(Map::new(), None) });
                continue;
            }
            Event::SequenceEnd | Event::MappingEnd => {
                let Some(Open { tag, content }) = open.pop() else { continue };
                function(
                    tag,
                    match content {
                        Content::List(values) => Value::Array(values),
                        Content::Map(members, _) => Value::Object(members),
                    },
                )
            }
            Event::Alias(_) => {
                return invalid("Template error: YAML aliases are not allowed in CloudFormation templates");
            }
            Event::DocumentStart(_) if document.is_some() => {
                return invalid("Template format error: unsupported structure.");
            }
            _ => continue,
        };
        match open.last_mut().map(|open| &mut open.content) {
            None => document = Some(complete),
            Some(Content::List(values)) => values.push(complete),
            Some(Content::Map(members, key @ Some(_))) => {
                let key = key.take().unwrap_or_default();
                if members.contains_key(&key) {
                    let place = format!("(line {}, column {})", span.start.line(), span.start.col() + 1);
                    return invalid(format!(
                        "Template format error: duplicate key {key} found in the template. {place}"
                    ));
                }
                members.insert(key, complete);
            }
            Some(Content::Map(_, key)) => match complete {
                Value::String(text) => *key = Some(text),
                _ => return invalid("Template format error: a key is no text."),
            },
        }
    }
    Ok(document.unwrap_or_default())
}

pub(crate) fn too_deep<T>() -> Result<T, TemplateError> {
    invalid(format!("Template format error: the template is nested too deeply, in more than {DEPTH_MAX} levels."))
}

fn malformed(e: &ScanError) -> TemplateError {
    let place = format!("(line {}, column {})", e.marker().line(), e.marker().col() + 1);
    TemplateError(format!("Template format error: YAML not well-formed. {place}"))
}

/// The name of a function's tag. Tags of YAML itself, such as `!!str`, are ignored.
fn name(tag: Option<Cow<'_, Tag>>) -> Option<String> {
    tag.filter(|tag| tag.handle == "!").map(|tag| tag.suffix.clone())
}

/// Converts the short form: `!Ref x` to `{"Ref": "x"}`.
fn function(tag: Option<String>, value: Value) -> Value {
    let Some(tag) = tag else { return value };
    let name = match tag.as_str() {
        "Ref" | "Condition" => tag,
        _ => format!("Fn::{tag}"),
    };
    let value = match value {
        // The attribute may contain dots.
        Value::String(text) if name == "Fn::GetAtt" => match text.split_once('.') {
            Some((resource, attribute)) => vec![resource, attribute].into(),
            None => text.into(),
        },
        value => value,
    };
    Value::Object(Map::from_iter([(name, value)]))
}

/// Only canonical numbers are numbers: versions, account ids and dates stay strings.
fn scalar(text: &str) -> Value {
    match text {
        "" | "~" | "null" | "Null" | "NULL" => return Value::Null,
        "true" | "True" | "TRUE" => return true.into(),
        "false" | "False" | "FALSE" => return false.into(),
        _ => {}
    }
    let number =
        text.parse::<i64>().ok().map(Number::from).or_else(|| text.parse::<f64>().ok().and_then(Number::from_f64));
    match number.filter(|number| number.to_string() == text) {
        Some(number) => Value::Number(number),
        None => text.into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn functions_are_tags() {
        let text =
            "a: !Ref B\nb: !GetAtt C.D.E\nc: !Sub\n  - ${X}\n  - X: !Join ['', [1, two]]\nd: !If [N, !Base64 '1', ~]\n";
        let expected = json!({
            "a": {"Ref": "B"}, "b": {"Fn::GetAtt": ["C", "D.E"]},
            "c": {"Fn::Sub": ["${X}", {"X": {"Fn::Join": ["", [1, "two"]]}}]},
            "d": {"Fn::If": ["N", {"Fn::Base64": "1"}, null]},
        });
        assert_eq!(read(text), Ok(expected));
    }

    #[test]
    fn numbers_in_other_notations_stay_strings() {
        let text = "[1, -2, 1.5, 1.10, 012345678901, 2010-09-09, 1e3, '3', 99999999999999999999, .5, yes, true]";
        let expected = json!([
            1,
            -2,
            1.5,
            "1.10",
            "012345678901",
            "2010-09-09",
            "1e3",
            "3",
            "99999999999999999999",
            ".5",
            "yes",
            true
        ]);
        assert_eq!(read(text), Ok(expected));
    }

    #[test]
    fn unsupported_yaml_is_refused() {
        let message = |text: &str| read(text).unwrap_err().0;
        assert_eq!(message("a: [1"), "Template format error: YAML not well-formed. (line 2, column 1)");
        assert!(message("a: &x 1\nb: *x").contains("aliases are not allowed"));
        assert!(message("a: 1\na: 2").contains("duplicate key a"));
        assert!(message("? [a]\n: 1").contains("a key is no text"));
        assert!(message("---\n1\n---\n2").contains("unsupported structure"));
        assert!(message(&"[".repeat(5_000)).contains("Template format error"));
    }
}
