//! DynamoDB JSON: one `{"Item": {…}}` on each line.

use super::lines::Lines;
use super::{Content, NOT_UTF8, Row, quoted};
use breakwater_items::json::{InvalidAttribute, ValueError, WireItem};
use breakwater_items::{Item, NumberError};
use serde::Deserialize;
use serde_json::error::Category;

/// The longest item of 400 KB is a list of empty strings, which takes 11 bytes of JSON for each byte of its size.
const LINE_BYTES_MAX: usize = 5 << 20;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Line {
    item: Option<WireItem>,
}

pub(super) fn next_row(lines: &mut Lines) -> Option<Row> {
    let (line, mut text) = (lines.next_number(), Vec::new());
    let content = match lines.start_row(&mut text, LINE_BYTES_MAX) {
        Ok(false) => return None,
        Ok(true) if text.trim_ascii().is_empty() => Content::Nothing,
        Ok(true) => parse(text.trim_ascii_end()).map_or_else(Content::InvalidItem, Content::Item),
        Err(e) => Content::InvalidObject(e.to_string()),
    };
    Some(Row { line, bytes: text.len(), content })
}

fn parse(text: &[u8]) -> Result<Item, String> {
    const EXPECTED: &str = r#"Each line must be one object of the form {"Item": {"name": {"S": "value"}}}"#;
    let text = std::str::from_utf8(text).map_err(|_| NOT_UTF8)?;
    if !text.trim_start().starts_with('{') {
        return Err(format!("The line isn't a JSON object. {EXPECTED}"));
    }
    // The parser's own messages quote values.
    let line: Line = serde_json::from_str(text).map_err(|e| match e.classify() {
        Category::Eof => format!("The line ends inside a JSON value. {EXPECTED}"),
        Category::Data => format!("The value before column {} isn't in DynamoDB JSON. {EXPECTED}", e.column()),
        Category::Syntax | Category::Io => format!("The JSON is invalid at column {}. {EXPECTED}", e.column()),
    })?;
    let item = line.item.ok_or_else(|| format!("The object has no member \"Item\". {EXPECTED}"))?;
    item.into_item().map_err(describe)
}

fn describe(InvalidAttribute { name, error }: InvalidAttribute) -> String {
    let reason = match error {
        ValueError::DuplicateStrings(_) | ValueError::DuplicateNumbers | ValueError::DuplicateBinary(_) => {
            "A set contains duplicates".to_owned()
        }
        ValueError::Number(NumberError::NotNumeric(_)) => "A value of type N isn't a number".to_owned(),
        ValueError::Number(NumberError::TooPrecise | NumberError::Overflow | NumberError::Underflow)
        | ValueError::NoType
        | ValueError::ManyTypes
        | ValueError::NullFalse
        | ValueError::EmptyStringSet
        | ValueError::EmptyNumberSet
        | ValueError::EmptyBinarySet
        | ValueError::TooDeep => error.to_string(),
    };
    format!("Attribute {}: {reason}", quoted(&name))
}
