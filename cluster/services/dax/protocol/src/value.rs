//! Converts attribute values between CBOR and DynamoDB's JSON.

use base64::prelude::{BASE64_STANDARD, Engine};
use breakwater_items::json::ValueError;
use breakwater_items::value::NESTING_MAX;
use serde_json::{Map, Value};

use crate::cbor::{Head, Malformed, Reader, Writer, tag};
use crate::failure::Failure;
use crate::number;
use crate::reply::ReplyError;

/// Builds a typed value such as `{"S": "text"}`.
pub(crate) fn typed(name: &str, content: impl Into<Value>) -> Value {
    Value::Object(Map::from_iter([(name.to_owned(), content.into())]))
}

pub(crate) fn binary(bytes: &[u8]) -> Value {
    typed("B", BASE64_STANDARD.encode(bytes))
}

pub(crate) fn read(reader: &mut Reader<'_>) -> Result<Value, Failure> {
    read_at(reader, 1)
}

fn read_at(reader: &mut Reader<'_>, level: usize) -> Result<Value, Failure> {
    if level > NESTING_MAX {
        return Err(Failure::invalid(ValueError::TooDeep.to_string()));
    }
    reader.budget.take()?;
    Ok(match reader.peek()? {
        Head::Text(_) => typed("S", reader.text()?),
        Head::Bytes(_) => binary(reader.bytes()?),
        Head::Null => {
            reader.head()?;
            typed("NULL", true)
        }
        Head::Bool(flag) => {
            reader.head()?;
            typed("BOOL", flag)
        }
        Head::Array(_) => {
            let (mut left, mut list) = (reader.array()?, Vec::new());
            while reader.more(&mut left)? {
                list.push(read_at(reader, level + 1)?);
            }
            typed("L", list)
        }
        Head::Map(_) => {
            let (mut left, mut map) = (reader.map()?, Map::new());
            while reader.more(&mut left)? {
                let name = reader.text()?.to_owned();
                map.insert(name, read_at(reader, level + 1)?);
            }
            typed("M", map)
        }
        Head::Tag(tag::STRING_SET) => read_set(reader, "SS", |reader| reader.text().map(str::to_owned))?,
        Head::Tag(tag::NUMBER_SET) => read_set(reader, "NS", number::read)?,
        Head::Tag(tag::BINARY_SET) => {
            read_set(reader, "BS", |reader| reader.bytes().map(|bytes| BASE64_STANDARD.encode(bytes)))?
        }
        head if number::begins_with(head) => typed("N", number::read(reader)?),
        _ => return Err(Malformed("expected an attribute value").into()),
    })
}

fn read_set(
    reader: &mut Reader<'_>,
    name: &str,
    read: impl FnMut(&mut Reader<'_>) -> Result<String, Malformed>,
) -> Result<Value, Malformed> {
    reader.head()?;
    reader.list(read).map(|members| typed(name, members))
}

const NO_VALUE: ReplyError = ReplyError::InvalidResponse("an attribute value is malformed");

/// Writes a value of DynamoDB's JSON.
pub(crate) fn write(value: &Value, out: &mut Writer) -> Result<(), ReplyError> {
    write_at(value, out, 1)
}

fn write_at(value: &Value, out: &mut Writer, level: usize) -> Result<(), ReplyError> {
    let members = value.as_object().filter(|members| members.len() == 1 && level <= NESTING_MAX).ok_or(NO_VALUE)?;
    let (name, content) = members.iter().next().ok_or(NO_VALUE)?;
    match (&**name, content) {
        ("S", Value::String(text)) => out.text(text),
        ("N", Value::String(text)) => number::write(text, out).ok_or(NO_VALUE)?,
        ("B", Value::String(text)) => write_binary(text, out)?,
        ("BOOL", Value::Bool(flag)) => out.flag(*flag),
        ("NULL", _) => out.null(),
        ("L", Value::Array(list)) => {
            out.array(list.len());
            list.iter().try_for_each(|value| write_at(value, out, level + 1))?;
        }
        ("M", Value::Object(map)) => {
            out.map(map.len());
            for (name, value) in map {
                out.text(name);
                write_at(value, out, level + 1)?;
            }
        }
        ("SS", members) => write_set(tag::STRING_SET, members, out, |text, out| {
            out.text(text);
            Ok(())
        })?,
        ("NS", members) => {
            write_set(tag::NUMBER_SET, members, out, |text, out| number::write(text, out).ok_or(NO_VALUE))?
        }
        ("BS", members) => write_set(tag::BINARY_SET, members, out, write_binary)?,
        _ => return Err(NO_VALUE),
    }
    Ok(())
}

fn write_binary(text: &str, out: &mut Writer) -> Result<(), ReplyError> {
    out.bytes(&BASE64_STANDARD.decode(text).map_err(|_| NO_VALUE)?);
    Ok(())
}

fn write_set(
    tag: u64,
    members: &Value,
    out: &mut Writer,
    write: impl Fn(&str, &mut Writer) -> Result<(), ReplyError>,
) -> Result<(), ReplyError> {
    let members = members.as_array().ok_or(NO_VALUE)?;
    out.tag(tag);
    out.array(members.len());
    members.iter().try_for_each(|member| write(member.as_str().ok_or(NO_VALUE)?, out))
}

#[cfg(test)]
pub(crate) mod tests;
