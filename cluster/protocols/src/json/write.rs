//! Encodes a canonical value as JSON.

use crate::error::WriteError;
use crate::limits::DEPTH_MAX;
use crate::model::{Kind, Member, Model, TimestampFormat};
use crate::scalar;
use serde_json::Value;

pub(crate) fn string(text: &str, out: &mut Vec<u8>) {
    // Writing to memory cannot fail.
    let _ = serde_json::to_writer(out, text);
}

/// Writes a value. Null members, and members bound to a location outside the body, are omitted.
pub(crate) fn write(
    model: &Model,
    member: &Member,
    value: &Value,
    depth: usize,
    out: &mut Vec<u8>,
) -> Result<(), WriteError> {
    let shape = model.shape(member.shape);
    if depth > DEPTH_MAX {
        return Err(WriteError::too_deep(shape));
    }
    match (&shape.kind, value) {
        (Kind::Structure(structure), Value::Object(members)) => {
            out.push(b'{');
            let mut first = true;
            for (name, value) in members.iter().filter(|(_, value)| !value.is_null()) {
                let member = structure.member(name).ok_or_else(|| WriteError::no_member(shape, name))?;
                if member.location().is_none() {
                    separate(&mut first, out);
                    string(member.location_name(), out);
                    out.push(b':');
                    write(model, member, value, depth + 1, out)?;
                }
            }
            out.push(b'}');
        }
        (Kind::Map { value: element, .. }, Value::Object(entries)) => {
            out.push(b'{');
            let mut first = true;
            for (key, value) in entries {
                separate(&mut first, out);
                string(key, out);
                out.push(b':');
                write_or_null(model, element, value, depth, out)?;
            }
            out.push(b'}');
        }
        (Kind::List(element), Value::Array(elements)) => {
            out.push(b'[');
            let mut first = true;
            for value in elements {
                separate(&mut first, out);
                write_or_null(model, element, value, depth, out)?;
            }
            out.push(b']');
        }
        (kind, value) if scalar::is_canonical(kind, value) => match (member.timestamp_format, kind) {
            (Some(format @ (TimestampFormat::Iso8601 | TimestampFormat::Rfc822)), Kind::Timestamp) => {
                string(&scalar::to_text(kind, format, value).unwrap_or_default(), out);
            }
            // Canonical scalars are already JSON.
            _ => {
                // Writing to memory cannot fail.
                let _ = serde_json::to_writer(&mut *out, value);
                // AWS writes timestamps as doubles, even for whole seconds.
                if matches!(kind, Kind::Timestamp) && value.as_i64().is_some() {
                    out.extend(b".0");
                }
            }
        },
        _ => return Err(WriteError::wrong_kind(shape)),
    }
    Ok(())
}

fn write_or_null(
    model: &Model,
    element: &Member,
    value: &Value,
    depth: usize,
    out: &mut Vec<u8>,
) -> Result<(), WriteError> {
    match value {
        Value::Null => {
            out.extend(b"null");
            Ok(())
        }
        value => write(model, element, value, depth + 1, out),
    }
}

fn separate(first: &mut bool, out: &mut Vec<u8>) {
    if !std::mem::take(first) {
        out.push(b',');
    }
}
