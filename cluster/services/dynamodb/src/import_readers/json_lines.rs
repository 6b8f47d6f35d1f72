//! DynamoDB JSON: objects of the form `{"Item": {…}}`, one or more on each line.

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
struct Object {
    item: Option<WireItem>,
}

const EXPECTED: &str = r#"Each item must be an object of the form {"Item": {"name": {"S": "value"}}} on one line"#;

pub(super) struct JsonRows {
    lines: Lines,
    line: u64,
    text: String,
    /// The start of the line's next object.
    offset: usize,
}

impl JsonRows {
    pub fn new(lines: Lines) -> JsonRows {
        JsonRows { lines, line: 0, text: String::new(), offset: 0 }
    }

    pub fn next_row(&mut self) -> Option<Row> {
        if self.offset == self.text.len() {
            let mut text = std::mem::take(&mut self.text).into_bytes();
            self.offset = 0;
            self.line = self.lines.next_number();
            let has_line = self.lines.start_row(&mut text, LINE_BYTES_MAX);
            let bytes = text.len();
            let failure = match (has_line, String::from_utf8(text)) {
                (Ok(false), _) => return None,
                (Err(e), _) => Some(Content::InvalidObject(e.to_string())),
                (Ok(true), Err(_)) => Some(Content::InvalidItem(NOT_UTF8.to_owned())),
                (Ok(true), Ok(text)) => {
                    self.text = text;
                    None
                }
            };
            if let Some(content) = failure {
                return Some(Row { line: self.line, bytes, content });
            }
        }
        let rest = &self.text[self.offset..];
        let (content, bytes) = match first_object(rest, self.offset) {
            Ok(Some((object, length))) => {
                let spaces = rest[length..].bytes().take_while(u8::is_ascii_whitespace).count();
                (object.into_item().map_or_else(Content::InvalidItem, Content::Item), length + spaces)
            }
            Ok(None) => (Content::Nothing, rest.len()),
            // The start of the next object is unknown, so the rest of the line is skipped.
            Err(reason) => (Content::InvalidItem(reason), rest.len()),
        };
        self.offset += bytes;
        Some(Row { line: self.line, bytes, content })
    }
}

impl Object {
    fn into_item(self) -> Result<Item, String> {
        let item = self.item.ok_or_else(|| format!("The object has no member \"Item\". {EXPECTED}"))?;
        item.into_item().map_err(describe)
    }
}

/// Returns the object at the start of a line's rest, and its length. `offset` is the rest's position in the line.
fn first_object(rest: &str, offset: usize) -> Result<Option<(Object, usize)>, String> {
    match rest.trim_ascii_start().bytes().next() {
        None => return Ok(None),
        Some(b'{') => {}
        Some(_) if offset == 0 => return Err(format!("The line isn't a JSON object. {EXPECTED}")),
        Some(_) => return Err(format!("The text at column {} isn't a JSON object. {EXPECTED}", offset + 1)),
    }
    let mut objects = serde_json::Deserializer::from_str(rest.trim_ascii_end()).into_iter::<Object>();
    // The parser's own messages quote values.
    let object = objects.next().transpose().map_err(|e| {
        let column = offset + e.column();
        match e.classify() {
            Category::Eof => format!("The line ends inside a JSON value. {EXPECTED}"),
            Category::Data => format!("The value before column {column} isn't in DynamoDB JSON. {EXPECTED}"),
            Category::Syntax | Category::Io => format!("The JSON is invalid at column {column}. {EXPECTED}"),
        }
    })?;
    Ok(object.map(|object| (object, objects.byte_offset())))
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
