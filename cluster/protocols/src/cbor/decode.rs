//! Decodes a CBOR request into a canonical value, using the model.

use crate::error::WireError;
use crate::limits::{DEPTH_MAX, VALUES_MAX};
use crate::model::{Kind, Member, Model};
use crate::scalar;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde_json::{Map, Value};

pub(super) struct Decoder<'b> {
    rest: &'b [u8],
    /// The number of items that may still be read.
    items_left: usize,
}

/// The header of a CBOR item. A length of None means indefinite.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Head {
    Unsigned(u64),
    /// The value is -1 minus this number.
    Negative(u64),
    Bytes(Option<usize>),
    Text(Option<usize>),
    Array(Option<usize>),
    Map(Option<usize>),
    Tag(u64),
    Bool(bool),
    Null,
    Float(f64),
    /// Ends an item of indefinite length.
    Break,
}

fn malformed() -> WireError {
    WireError::serialization("")
}

fn wrong_type(kind: &Kind) -> WireError {
    WireError::serialization(format!("The value cannot be converted to a {}", kind.name()))
}

fn half(bits: u16) -> f64 {
    let (sign, exponent, fraction) = (bits >> 15, i32::from(bits >> 10 & 0x1F), f64::from(bits & 0x3FF));
    let value = match exponent {
        0 => fraction * 2_f64.powi(-24),
        31 if fraction == 0.0 => f64::INFINITY,
        31 => f64::NAN,
        _ => (1.0 + fraction / 1_024.0) * 2_f64.powi(exponent - 15),
    };
    if sign == 1 { -value } else { value }
}

impl<'b> Decoder<'b> {
    /// Decodes a body, which must be exactly one map.
    pub(super) fn read(model: &Model, member: &Member, body: &'b [u8]) -> Result<Value, WireError> {
        // Map keys count as items too.
        let mut decoder = Decoder { rest: body, items_left: 2 * VALUES_MAX };
        let head = decoder.head()?;
        if !matches!(head, Head::Map(_)) {
            return Err(malformed());
        }
        let value = decoder.value(model, member, head, 0)?;
        if decoder.rest.is_empty() { Ok(value) } else { Err(malformed()) }
    }

    fn take(&mut self, count: usize) -> Result<&'b [u8], WireError> {
        let (taken, rest) = self.rest.split_at_checked(count).ok_or_else(malformed)?;
        self.rest = rest;
        Ok(taken)
    }

    fn head(&mut self) -> Result<Head, WireError> {
        self.items_left = self.items_left.checked_sub(1).ok_or_else(malformed)?;
        let first = self.take(1)?[0];
        let (major, info) = (first >> 5, first & 0x1F);
        let argument = match info {
            0..24 => Some(u64::from(info)),
            24..28 => Some(self.take(1 << (info - 24))?.iter().fold(0, |all, byte| all << 8 | u64::from(*byte))),
            31 => None,
            _ => return Err(malformed()),
        };
        let length = || argument.map(usize::try_from).transpose().map_err(|_| malformed());
        let argument_of = || argument.ok_or_else(malformed);
        Ok(match major {
            0 => Head::Unsigned(argument_of()?),
            1 => Head::Negative(argument_of()?),
            2 => Head::Bytes(length()?),
            3 => Head::Text(length()?),
            4 => Head::Array(length()?),
            5 => Head::Map(length()?),
            6 => Head::Tag(argument_of()?),
            _ => match (info, argument) {
                (20 | 21, _) => Head::Bool(info == 21),
                (22 | 23, _) => Head::Null,
                (25, Some(bits)) => Head::Float(half(bits as u16)),
                (26, Some(bits)) => Head::Float(f64::from(f32::from_bits(bits as u32))),
                (27, Some(bits)) => Head::Float(f64::from_bits(bits)),
                (31, None) => Head::Break,
                _ => return Err(malformed()),
            },
        })
    }

    /// Reads the header of the next element of an array or map, or None at its end.
    fn element(&mut self, left: &mut Option<usize>) -> Result<Option<Head>, WireError> {
        match left {
            Some(0) => Ok(None),
            Some(left) => {
                *left -= 1;
                self.head().map(Some)
            }
            None => self.head().map(|head| Some(head).filter(|head| *head != Head::Break)),
        }
    }

    /// Reads a text or byte string. One of indefinite length consists of chunks of definite length.
    fn string(&mut self, length: Option<usize>, is_text: bool) -> Result<Vec<u8>, WireError> {
        let Some(length) = length else {
            let mut all = Vec::new();
            loop {
                match self.head()? {
                    Head::Break => return Ok(all),
                    Head::Bytes(Some(length)) if !is_text => all.extend(self.take(length)?),
                    Head::Text(Some(length)) if is_text => all.extend(self.take(length)?),
                    _ => return Err(malformed()),
                }
            }
        };
        self.take(length).map(<[u8]>::to_vec)
    }

    fn text(&mut self, length: Option<usize>) -> Result<String, WireError> {
        String::from_utf8(self.string(length, true)?).map_err(|_| malformed())
    }

    fn key(&mut self, head: Head) -> Result<String, WireError> {
        match head {
            Head::Text(length) => self.text(length),
            _ => Err(malformed()),
        }
    }

    fn value(&mut self, model: &Model, member: &Member, mut head: Head, depth: usize) -> Result<Value, WireError> {
        if depth > DEPTH_MAX {
            return Err(malformed());
        }
        // Clients tag only timestamps, and the model already identifies those.
        while matches!(head, Head::Tag(_)) {
            head = self.head()?;
        }
        let kind = &model.shape(member.shape).kind;
        let value: Value = match (kind, head) {
            (_, Head::Null) => return Ok(Value::Null),
            (Kind::Structure(structure), Head::Map(mut left)) => {
                let mut members = Map::new();
                while let Some(head) = self.element(&mut left)? {
                    let key = self.key(head)?;
                    let head = self.head()?;
                    // botocore sends the location name; other clients send the member name.
                    match structure.member(&key).or_else(|| structure.member_at(&key)) {
                        None => self.skip(head, depth + 1)?,
                        Some(member) => match self.value(model, member, head, depth + 1)? {
                            Value::Null => {}
                            value => drop(members.insert(member.name.to_string(), value)),
                        },
                    }
                }
                return Ok(Value::Object(members));
            }
            (Kind::Map { value: element, .. }, Head::Map(mut left)) => {
                let mut entries = Map::new();
                while let Some(head) = self.element(&mut left)? {
                    let key = self.key(head)?;
                    let head = self.head()?;
                    entries.insert(key, self.value(model, element, head, depth + 1)?);
                }
                return Ok(Value::Object(entries));
            }
            (Kind::List(element), Head::Array(mut left)) => {
                let mut elements = Vec::new();
                while let Some(head) = self.element(&mut left)? {
                    elements.push(self.value(model, element, head, depth + 1)?);
                }
                return Ok(Value::Array(elements));
            }
            (Kind::Blob, Head::Bytes(length)) => BASE64_STANDARD.encode(self.string(length, false)?).into(),
            (Kind::String, Head::Text(length)) => self.text(length)?.into(),
            (Kind::Boolean, Head::Bool(flag)) => flag.into(),
            (_, Head::Unsigned(number)) => number.into(),
            (_, Head::Negative(number)) => (!i64::try_from(number).map_err(|_| wrong_type(kind))?).into(),
            (_, Head::Float(number)) => scalar::float(number),
            _ => return Err(wrong_type(kind)),
        };
        if scalar::is_canonical(kind, &value) { Ok(value) } else { Err(wrong_type(kind)) }
    }

    /// Skips the value of a member that is not in the model.
    fn skip(&mut self, head: Head, depth: usize) -> Result<(), WireError> {
        if depth > DEPTH_MAX {
            return Err(malformed());
        }
        match head {
            Head::Bytes(length) => drop(self.string(length, false)?),
            Head::Text(length) => drop(self.string(length, true)?),
            Head::Array(mut left) => {
                while let Some(head) = self.element(&mut left)? {
                    self.skip(head, depth + 1)?;
                }
            }
            Head::Map(mut left) => {
                while let Some(head) = self.element(&mut left)? {
                    self.skip(head, depth + 1)?;
                    let head = self.head()?;
                    self.skip(head, depth + 1)?;
                }
            }
            Head::Tag(_) => {
                let head = self.head()?;
                self.skip(head, depth + 1)?;
            }
            Head::Break => return Err(malformed()),
            Head::Unsigned(_) | Head::Negative(_) | Head::Bool(_) | Head::Null | Head::Float(_) => {}
        }
        Ok(())
    }
}
