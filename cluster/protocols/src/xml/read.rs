//! Decodes an XML request into a canonical value.

use super::document::{Element, parse};
use crate::error::WireError;
use crate::model::{Kind, Member, Model};
use crate::query::not_valid;
use crate::scalar;
use serde_json::{Map, Value};

pub(crate) const MALFORMED: &str =
    "The XML you provided was not well-formed or did not validate against our published schema";

fn malformed() -> WireError {
    WireError::serialization(MALFORMED)
}

/// Decodes a body. AWS ignores the name of the root element.
pub(crate) fn read_document(model: &Model, member: &Member, body: &[u8]) -> Result<Value, WireError> {
    let text = std::str::from_utf8(body).map_err(|_| malformed())?;
    read(model, member, &parse(text).ok_or_else(malformed)?)
}

/// Elements that the model lacks are ignored.
fn read(model: &Model, member: &Member, element: &Element<'_>) -> Result<Value, WireError> {
    match &model.shape(member.shape).kind {
        Kind::Structure(structure) => {
            let mut members = Map::new();
            for member in structure.members.iter().filter(|member| member.location().is_none()) {
                if let Some(value) = read_member(model, member, element)? {
                    members.insert(member.name.to_string(), value);
                }
            }
            Ok(Value::Object(members))
        }
        Kind::List(inner) => {
            element.children.iter().map(|child| read(model, inner, child)).collect::<Result<_, _>>().map(Value::Array)
        }
        Kind::Map { key, value } => entries(model, key, value, element.children.iter()),
        // A scalar must contain only text, since child elements would be lost.
        _ if !element.children.is_empty() => Err(malformed()),
        kind => scalar::from_text(kind, &element.text).ok_or_else(|| not_valid(member, &element.text)),
    }
}

/// A structure's member: an attribute, an element, or several where it is flattened.
fn read_member(model: &Model, member: &Member, parent: &Element<'_>) -> Result<Option<Value>, WireError> {
    let name = member.location_name();
    if member.xml_attribute {
        let found = parent.attributes.iter().find(|(attribute, _)| *attribute == name);
        return Ok(found.map(|(_, value)| Value::String(value.to_string())));
    }
    match &model.shape(member.shape).kind {
        Kind::List(inner) if member.flattened => {
            let inner_name = inner.given_location_name().unwrap_or(name);
            let all = parent.children.iter().filter(|child| child.name == name || child.name == inner_name);
            let values = all.map(|child| read(model, inner, child)).collect::<Result<Vec<_>, _>>()?;
            Ok((!values.is_empty()).then_some(Value::Array(values)))
        }
        Kind::Map { key, value } if member.flattened => {
            let mut all = parent.children.iter().filter(|child| child.name == name).peekable();
            if all.peek().is_none() { Ok(None) } else { entries(model, key, value, all).map(Some) }
        }
        _ => {
            let mut all = parent.children.iter().filter(|child| child.name == name);
            match (all.next(), all.next()) {
                (None, _) => Ok(None),
                (Some(only), None) => read(model, member, only).map(Some),
                // Two parsers could interpret a duplicate differently.
                (Some(_), Some(_)) => Err(malformed()),
            }
        }
    }
}

fn entries<'e, 't: 'e>(
    model: &Model,
    key: &Member,
    value: &Member,
    all: impl Iterator<Item = &'e Element<'t>>,
) -> Result<Value, WireError> {
    let mut entries = Map::new();
    for entry in all {
        let named = |member: &Member| entry.children.iter().find(|child| child.name == member.location_name());
        let text = named(key).ok_or_else(malformed)?.text.clone();
        let value = named(value).map_or(Ok(Value::Null), |child| read(model, value, child))?;
        if entries.insert(text, value).is_some() {
            return Err(malformed());
        }
    }
    Ok(Value::Object(entries))
}
