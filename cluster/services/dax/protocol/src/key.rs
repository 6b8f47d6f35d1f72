//! Encodes keys, which are sent separately from their items and packed according to the table's key schema.
//!
//! A partition key without a sort key is sent as raw bytes: text, binary, or a number in CBOR. With a sort key it is
//! CBOR, and the sort key follows without a header. The keys of index pages have more attributes, and are sent as maps.

use std::borrow::Cow;
use std::str;

use base64::prelude::{BASE64_STANDARD, Engine};
use breakwater_items::key::KeyError;
use breakwater_items::{KeyAttribute, KeySchema, KeyType};
use serde_json::{Map, Value};

use crate::cbor::{Budget, Reader, Writer};
use crate::failure::Failure;
use crate::reply::ReplyError;
use crate::value::{self, typed};
use crate::{number, sort_number};

fn mismatch<E>(_: E) -> Failure {
    Failure::invalid(KeyError::Mismatch.to_string())
}

/// Returns the partition key and sort key of a packed key, in the format of [`content`].
pub(crate) fn contents<'b>(
    schema: &KeySchema,
    bytes: &'b [u8],
    budget: &'b Budget,
) -> Result<(Cow<'b, str>, Option<Cow<'b, str>>), Failure> {
    let text = |bytes: &'b [u8]| str::from_utf8(bytes).map(Cow::Borrowed).map_err(mismatch);
    let binary = |bytes: &[u8]| Cow::Owned(BASE64_STANDARD.encode(bytes));
    let mut reader = Reader::new(bytes, budget);
    let hash = match (&schema.range, schema.hash.key_type) {
        (None, KeyType::S) => text(bytes)?,
        (None, KeyType::B) => binary(bytes),
        (Some(_), KeyType::S) => Cow::Borrowed(reader.text().map_err(mismatch)?),
        (Some(_), KeyType::B) => binary(reader.bytes().map_err(mismatch)?),
        (_, KeyType::N) => Cow::Owned(number::read(&mut reader).map_err(mismatch)?),
    };
    let Some(range) = &schema.range else {
        if schema.hash.key_type == KeyType::N {
            reader.finish().map_err(mismatch)?;
        }
        return Ok((hash, None));
    };
    let rest = reader.rest();
    let range = match range.key_type {
        KeyType::S => text(rest)?,
        KeyType::B => binary(rest),
        KeyType::N => Cow::Owned(sort_number::read(rest).map_err(mismatch)?),
    };
    Ok((hash, Some(range)))
}

/// Decodes a packed key to `{"pk": {"S": "a"}}`.
pub(crate) fn read(schema: &KeySchema, bytes: &[u8]) -> Result<Map<String, Value>, Failure> {
    let budget = Budget::default();
    let (hash, range) = contents(schema, bytes, &budget)?;
    let member = |(attribute, text): (&KeyAttribute, Cow<'_, str>)| {
        (attribute.name.clone(), typed(attribute.key_type.name(), text.into_owned()))
    };
    Ok([(&schema.hash, hash)].into_iter().chain(schema.range.as_ref().zip(range)).map(member).collect())
}

/// Writes the packed key of any map that contains the key attributes.
pub(crate) fn write(schema: &KeySchema, item: &Map<String, Value>, out: &mut Writer) -> Result<(), ReplyError> {
    let hash = content(&schema.hash, item)?;
    match (&schema.range, schema.hash.key_type) {
        (None, KeyType::S) => out.out.extend(hash.as_bytes()),
        (None, KeyType::B) => out.out.extend(binary(hash)?),
        (Some(_), KeyType::S) => out.text(hash),
        (Some(_), KeyType::B) => out.bytes(&binary(hash)?),
        (_, KeyType::N) => number::write(hash, out).ok_or(NO_KEY)?,
    }
    if let Some(range) = &schema.range {
        let value = content(range, item)?;
        match range.key_type {
            KeyType::S => out.out.extend(value.as_bytes()),
            KeyType::B => out.out.extend(binary(value)?),
            KeyType::N => sort_number::write(value, &mut out.out).ok_or(NO_KEY)?,
        }
    }
    Ok(())
}

const NO_KEY: ReplyError = ReplyError::InvalidResponse("an item lacks its key");

fn binary(text: &str) -> Result<Vec<u8>, ReplyError> {
    BASE64_STANDARD.decode(text).map_err(|_| NO_KEY)
}

/// Returns a key attribute as text, which is base64 for a binary key.
pub(crate) fn content<'i>(attribute: &KeyAttribute, item: &'i Map<String, Value>) -> Result<&'i str, ReplyError> {
    let value = item.get(&attribute.name).and_then(|value| value.get(attribute.key_type.name()));
    value.and_then(Value::as_str).ok_or(NO_KEY)
}

/// Decodes the key at which a page of an index ended.
pub(crate) fn read_compound(bytes: &[u8], budget: &Budget) -> Result<Map<String, Value>, Failure> {
    let mut reader = Reader::new(bytes, budget);
    let (mut left, mut key) = (reader.map()?, Map::new());
    while reader.more(&mut left)? {
        let name = reader.text()?.to_owned();
        key.insert(name, value::read(&mut reader)?);
    }
    reader.finish()?;
    Ok(key)
}

/// Go's client reads only a map of indefinite length here.
pub(crate) fn write_compound(key: &Map<String, Value>, out: &mut Writer) -> Result<(), ReplyError> {
    out.open_map();
    for (name, value) in key {
        out.text(name);
        value::write(value, out)?;
    }
    out.end_map();
    Ok(())
}

#[cfg(test)]
mod tests;
