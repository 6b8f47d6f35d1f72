//! Encodes a canonical value as CBOR.

use crate::error::WriteError;
use crate::limits::DEPTH_MAX;
use crate::model::{Kind, Member, Model};
use crate::scalar;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde_json::{Number, Value};

#[derive(Default)]
pub(super) struct Encoder {
    pub out: Vec<u8>,
}

const UNSIGNED: u8 = 0;
const NEGATIVE: u8 = 1;
const BYTES: u8 = 2;
const TEXT: u8 = 3;
const ARRAY: u8 = 4;
const MAP: u8 = 5;
const NULL: u8 = 0xF6;
/// Tag 1 marks the following double as a timestamp.
const TIME: u8 = 0xC1;
const FLOAT: u8 = 0xFA;
const DOUBLE: u8 = 0xFB;

impl Encoder {
    fn head(&mut self, major: u8, argument: u64) {
        let major = major << 5;
        match argument {
            0..24 => self.out.push(major | argument as u8),
            24..0x100 => self.out.extend([major | 24, argument as u8]),
            0x100..0x1_0000 => {
                self.out.push(major | 25);
                self.out.extend((argument as u16).to_be_bytes());
            }
            0x1_0000..0x1_0000_0000 => {
                self.out.push(major | 26);
                self.out.extend((argument as u32).to_be_bytes());
            }
            _ => {
                self.out.push(major | 27);
                self.out.extend(argument.to_be_bytes());
            }
        }
    }

    fn text(&mut self, text: &str) {
        self.head(TEXT, text.len() as u64);
        self.out.extend(text.as_bytes());
    }

    fn integer(&mut self, number: i64) {
        match u64::try_from(number) {
            Ok(number) => self.head(UNSIGNED, number),
            Err(_) => self.head(NEGATIVE, !number as u64),
        }
    }

    fn double(&mut self, number: f64) {
        self.out.push(DOUBLE);
        self.out.extend(number.to_be_bytes());
    }

    /// Writes a value. Null members of structures are omitted.
    pub(super) fn write(
        &mut self,
        model: &Model,
        member: &Member,
        value: &Value,
        depth: usize,
    ) -> Result<(), WriteError> {
        let shape = model.shape(member.shape);
        if depth > DEPTH_MAX {
            return Err(WriteError::too_deep(shape));
        }
        match (&shape.kind, value) {
            (Kind::Structure(structure), Value::Object(members)) => {
                let there = || members.iter().filter(|(_, value)| !value.is_null());
                self.head(MAP, there().count() as u64);
                for (name, value) in there() {
                    let member = structure.member(name).ok_or_else(|| WriteError::no_member(shape, name))?;
                    self.text(name);
                    self.write(model, member, value, depth + 1)?;
                }
            }
            (Kind::Map { value: element, .. }, Value::Object(entries)) => {
                self.head(MAP, entries.len() as u64);
                for (key, value) in entries {
                    self.text(key);
                    self.write_or_null(model, element, value, depth)?;
                }
            }
            (Kind::List(element), Value::Array(elements)) => {
                self.head(ARRAY, elements.len() as u64);
                elements.iter().try_for_each(|value| self.write_or_null(model, element, value, depth))?;
            }
            (kind, value) if scalar::is_canonical(kind, value) => {
                self.scalar(kind, value).ok_or_else(|| WriteError::wrong_kind(shape))?
            }
            _ => return Err(WriteError::wrong_kind(shape)),
        }
        Ok(())
    }

    fn write_or_null(
        &mut self,
        model: &Model,
        element: &Member,
        value: &Value,
        depth: usize,
    ) -> Result<(), WriteError> {
        match value {
            Value::Null => {
                self.out.push(NULL);
                Ok(())
            }
            value => self.write(model, element, value, depth + 1),
        }
    }

    fn scalar(&mut self, kind: &Kind, value: &Value) -> Option<()> {
        match kind {
            Kind::Integer | Kind::Long => self.integer(value.as_i64()?),
            Kind::Float => {
                self.out.push(FLOAT);
                self.out.extend((scalar::to_f64(value)? as f32).to_be_bytes());
            }
            Kind::Double => self.double(scalar::to_f64(value)?),
            Kind::Timestamp => {
                self.out.push(TIME);
                self.double(value.as_f64()?);
            }
            Kind::Blob => {
                let bytes = BASE64_STANDARD.decode(value.as_str()?).ok()?;
                self.head(BYTES, bytes.len() as u64);
                self.out.extend(bytes);
            }
            _ => self.untyped(value, 0),
        }
        Some(())
    }

    /// Writes JSON without a model. Values nested too deeply become null.
    pub(super) fn untyped(&mut self, value: &Value, depth: usize) {
        match value {
            _ if depth > DEPTH_MAX => self.out.push(NULL),
            Value::Null => self.out.push(NULL),
            Value::Bool(flag) => self.out.push(if *flag { 0xF5 } else { 0xF4 }),
            Value::Number(number) => match number.as_i64() {
                Some(number) => self.integer(number),
                None => self.double(Number::as_f64(number).unwrap_or(f64::INFINITY)),
            },
            Value::String(text) => self.text(text),
            Value::Array(elements) => {
                self.head(ARRAY, elements.len() as u64);
                elements.iter().for_each(|value| self.untyped(value, depth + 1));
            }
            Value::Object(members) => {
                self.head(MAP, members.len() as u64);
                for (name, value) in members {
                    self.text(name);
                    self.untyped(value, depth + 1);
                }
            }
        }
    }
}
