//! Parses the text of a template.

use crate::{TemplateError, invalid, yaml};
use serde_json::{Map, Value};

/// The text of a file in UTF-8, or in UTF-16 with a byte order mark, as Windows PowerShell saves it.
pub fn decode(bytes: Vec<u8>) -> Result<String, TemplateError> {
    let utf16 = |bytes: &[u8], unit: fn([u8; 2]) -> u16| {
        let (pairs, rest) = bytes.as_chunks::<2>();
        let units: Vec<u16> = pairs.iter().copied().map(unit).collect();
        String::from_utf16(&units).ok().filter(|_| rest.is_empty())
    };
    let text = match &bytes[..] {
        [0xff, 0xfe, rest @ ..] => utf16(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => utf16(rest, u16::from_be_bytes),
        _ => String::from_utf8(bytes).ok(),
    };
    match text.filter(|text| !text.contains('\0')) {
        Some(text) => Ok(text),
        None => invalid("Template format error: unsupported character encoding. Save the template as UTF-8."),
    }
}

/// Reads JSON if the text starts with a brace, and YAML otherwise.
pub fn read(text: &str) -> Result<Map<String, Value>, TemplateError> {
    let text = text.trim_start_matches('\u{feff}');
    let value = if text.trim_start().starts_with('{') {
        // A YAML flow mapping starts with a brace too.
        match serde_json::from_str(text) {
            Ok(value) => value,
            Err(e) if e.to_string().starts_with("recursion limit") => return yaml::too_deep(),
            Err(e) => yaml::read(text).map_err(|_| {
                let place = format!("(line {}, column {})", e.line(), e.column());
                TemplateError(format!("Template format error: JSON not well-formed. {place}"))
            })?,
        }
    } else {
        yaml::read(text)?
    };
    match value {
        Value::Object(members) => Ok(members),
        _ => invalid("Template format error: unsupported structure."),
    }
}
