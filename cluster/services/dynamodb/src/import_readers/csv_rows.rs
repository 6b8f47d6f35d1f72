//! CSV. Keys of the table and its indexes get their defined types, other cells are strings, and empty ones are absent.

use super::lines::Lines;
use super::{Content, Keys, NOT_UTF8, Row, quoted};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use breakwater_items::{AttributeValue, Item, KeyType, NumberError};
use csv::{ByteRecord, Reader, ReaderBuilder};
use std::collections::HashMap;
use std::io::{self, Read};
use std::sync::Arc;

/// The delimiters that ImportTable accepts.
pub const DELIMITERS: &[u8] = b",;\t|: ";
/// An item of 400 KB fits even if each of its characters is a doubled quote.
const ROW_BYTES_MAX: usize = 1 << 20;

/// Passes the parser one line at a time, so that the text and the first line of each row are known.
struct RowText {
    lines: Lines,
    text: Vec<u8>,
    /// How much of `text` the parser has read.
    position: usize,
}

impl Read for RowText {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.position == self.text.len() {
            self.lines.append(&mut self.text, ROW_BYTES_MAX)?;
        }
        let length = (&self.text[self.position..]).read(buffer)?;
        self.position += length;
        Ok(length)
    }
}

struct Column {
    /// Spreadsheets save unused columns without a name.
    name: String,
    key_type: KeyType,
}

pub(super) struct CsvRows {
    parser: Reader<RowText>,
    delimiter: u8,
    keys: Arc<Keys>,
    /// It is empty until the header is read. The last column has a name.
    columns: Vec<Column>,
    /// The text of the object's own header.
    header_text: Option<Vec<u8>>,
    /// A line that was read ahead.
    first_line: Option<Vec<u8>>,
}

impl CsvRows {
    pub fn new(mut lines: Lines, delimiter: u8, header: Option<Vec<String>>, keys: Arc<Keys>) -> Result<Self, String> {
        let mut first = Vec::new();
        let has_line = lines.start_row(&mut first, ROW_BYTES_MAX).map_err(|e| e.to_string())?;
        let declared = declared_delimiter(&first);
        let delimiter = declared.unwrap_or(delimiter);
        let columns = header.map(|names| columns(&names, &keys)).transpose()?.unwrap_or_default();
        let text = RowText { lines, text: Vec::new(), position: 0 };
        let parser = ReaderBuilder::new().delimiter(delimiter).has_headers(false).flexible(true).from_reader(text);
        let first_line = (has_line && declared.is_none()).then_some(first);
        Ok(CsvRows { parser, delimiter, keys, columns, header_text: None, first_line })
    }

    pub fn next_row(&mut self) -> Option<Row> {
        let input = self.parser.get_mut();
        let (line, started) = match self.first_line.take() {
            Some(first) => {
                input.text = first;
                (1, Ok(true))
            }
            None => (input.lines.next_number(), input.lines.start_row(&mut input.text, ROW_BYTES_MAX)),
        };
        input.position = 0;
        let content = match started {
            Ok(false) => return None,
            Ok(true) if input.text.trim_ascii().is_empty() => Content::Nothing,
            Ok(true) => self.parse_row().unwrap_or_else(Content::InvalidObject),
            Err(e) => Content::InvalidObject(e.to_string()),
        };
        Some(Row { line, bytes: self.parser.get_ref().text.len(), content })
    }

    /// Fails if the rest of the object can't be read.
    fn parse_row(&mut self) -> Result<Content, String> {
        let mut record = ByteRecord::new();
        self.parser.read_byte_record(&mut record).map_err(|e| e.to_string())?;
        let text = self.parser.get_ref().text.trim_ascii_end();
        let is_header = self.columns.is_empty();
        // Concatenated files repeat their header.
        let repeats_header = self.columns.len() > 1 && self.header_text.as_deref() == Some(text);
        let cells = match self.cells(&record) {
            Ok(cells) if repeats_header || cells.iter().all(|cell| cell.trim().is_empty()) => {
                return Ok(Content::Nothing);
            }
            Ok(cells) => cells,
            Err(reason) if is_header => return Err(reason),
            Err(reason) => return Ok(Content::InvalidItem(reason)),
        };
        if !is_header {
            return Ok(self.item(&cells).map_or_else(Content::InvalidItem, Content::Item));
        }
        let names: Vec<&str> =
            cells.iter().map(|name| if self.keys.find(name).is_some() { *name } else { name.trim() }).collect();
        self.columns = columns(&names, &self.keys).map_err(|reason| {
            let hint = self.delimiter_hint();
            format!("{reason}{}", hint.as_deref().unwrap_or(". The first row must name the columns, or set HeaderList"))
        })?;
        self.header_text = Some(text.to_vec());
        Ok(Content::Nothing)
    }

    fn cells<'r>(&self, record: &'r ByteRecord) -> Result<Vec<&'r str>, String> {
        if let Some(column) = misquoted_column(&self.parser.get_ref().text, record) {
            let hint = self.delimiter_hint().unwrap_or_default();
            return Err(format!("Column {column} has no closing quote, or text after it{hint}"));
        }
        record.iter().map(|cell| std::str::from_utf8(cell).map_err(|_| NOT_UTF8.to_owned())).collect()
    }

    fn item(&self, cells: &[&str]) -> Result<Item, String> {
        let (found, expected) = (cells.len(), self.columns.len());
        if found < expected || cells[expected..].iter().any(|cell| !cell.is_empty()) {
            let hint = self.delimiter_hint().unwrap_or_default();
            return Err(format!("The header has {expected} columns, but the row has {found}{hint}"));
        }
        let filled = self.columns.iter().zip(cells).enumerate().filter(|(_, (_, cell))| !cell.is_empty());
        filled
            .map(|(index, (column, cell))| match column.name.is_empty() {
                true => Err(format!("Column {} has a value, but no name in the header", index + 1)),
                false => Ok((column.name.clone(), column.value(cell)?)),
            })
            .collect()
    }

    /// Suggests a delimiter that the current row has more often than the configured one.
    fn delimiter_hint(&self) -> Option<String> {
        let count = |delimiter: u8| self.parser.get_ref().text.iter().filter(|byte| **byte == delimiter).count();
        // Colons and spaces are too common in values to suggest anything.
        let likely = b",;\t|".iter().copied().max_by_key(|delimiter| count(*delimiter))?;
        let (found, configured) = (char::from(likely), char::from(self.delimiter));
        (count(likely) > count(self.delimiter))
            .then(|| format!(". The file seems to be delimited by {found:?}, but Delimiter is {configured:?}"))
    }
}

impl Column {
    fn value(&self, cell: &str) -> Result<AttributeValue, String> {
        let invalid = |reason: &str| format!("Attribute {}: {reason}", quoted(&self.name));
        match self.key_type {
            KeyType::S => Ok(AttributeValue::S(cell.to_owned())),
            KeyType::N => cell.trim().parse().map(AttributeValue::N).map_err(|e| match e {
                NumberError::NotNumeric(_) => invalid("The value isn't a number of the form -1234.5"),
                NumberError::TooPrecise | NumberError::Overflow | NumberError::Underflow => invalid(&e.to_string()),
            }),
            KeyType::B => {
                let bytes = BASE64_STANDARD.decode(cell.trim()).map_err(|_| invalid("The value isn't in base64"))?;
                Ok(AttributeValue::B(bytes.into()))
            }
        }
    }
}

/// Reads Excel's optional first line, such as `sep=;`.
fn declared_delimiter(line: &[u8]) -> Option<u8> {
    let line = line.strip_prefix(b"\"").unwrap_or(line);
    let (delimiter, rest) = line.strip_prefix(b"sep=")?.split_first()?;
    let is_alone = rest.iter().all(|byte| byte == delimiter || b"\"\r\n".contains(byte));
    (is_alone && DELIMITERS.contains(delimiter)).then_some(*delimiter)
}

/// Messages refer to columns by number: if the file has no header, these names are values.
fn columns(names: &[impl AsRef<str>], keys: &Keys) -> Result<Vec<Column>, String> {
    let mut numbers = HashMap::new();
    for (number, name) in (1..).zip(names).filter(|(_, name)| !name.as_ref().is_empty()) {
        if let Some(earlier) = numbers.insert(name.as_ref(), number) {
            return Err(format!("Columns {earlier} and {number} of the header have the same name"));
        }
    }
    if let Some(missing) = keys.schema.key.attributes().find(|key| !numbers.contains_key(key.name.as_str())) {
        return Err(format!("The header has no column for the key {}", quoted(&missing.name)));
    }
    let column = |name: &str| Column {
        name: name.to_owned(),
        key_type: keys.find(name).map_or(KeyType::S, |attribute| attribute.key_type),
    };
    let named = numbers.values().copied().max().unwrap_or_default();
    Ok(names[..named].iter().map(|name| column(name.as_ref())).collect())
}

/// Returns the first column, from 1, whose quotes aren't balanced. The parser accepts those, and would silently join
/// all rows up to the next quote into one cell.
fn misquoted_column(mut text: &[u8], record: &ByteRecord) -> Option<usize> {
    for (number, cell) in (1..).zip(record) {
        let mut length = cell.len();
        if text.starts_with(b"\"") {
            let escaped = cell.iter().flat_map(|byte| std::iter::repeat_n(byte, 1 + usize::from(*byte == b'"')));
            length = escaped.clone().count() + 2;
            if !text.get(1..length).is_some_and(|rest| rest.iter().eq(escaped.chain(b"\""))) {
                return Some(number);
            }
        }
        text = text.get(length + 1..).unwrap_or_default();
    }
    None
}
