//! Turns the bytes of one S3 object into items: decompression, text encoding, then DynamoDB JSON or CSV.
//!
//! Memory is bounded whatever the input is. Error messages name lines, columns and attributes, but never a value,
//! because DescribeImport shows them to callers who may not read the object.

mod compression;
mod csv_rows;
mod json_lines;
mod lines;
#[cfg(test)]
mod tests;

use crate::operations::attribute_names;
use crate::partition::{Origin, check_index_keys};
use crate::rpc::PartitionError;
use breakwater_items::schema::GlobalIndex;
use breakwater_items::size::check_item_size;
use breakwater_items::{Item, KeyAttribute, PrimaryKey, TableSchema};
use csv_rows::CsvRows;
pub use csv_rows::DELIMITERS;
use json_lines::JsonRows;
use lines::Lines;
use serde::{Deserialize, Serialize};
use std::io::Read;
use std::sync::Arc;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Compression {
    None,
    Gzip,
    Zstd,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Format {
    DynamoDbJson,
    /// Without a header, the first row of each object is one.
    Csv {
        delimiter: u8,
        header: Option<Vec<String>>,
    },
}

/// The keys that imported items must match.
#[derive(Clone, Debug)]
pub struct Keys {
    pub schema: TableSchema,
    pub global_indexes: Vec<GlobalIndex>,
}

impl Keys {
    fn find(&self, name: &str) -> Option<&KeyAttribute> {
        let of_indexes = self.global_indexes.iter().flat_map(GlobalIndex::attributes);
        self.schema.key.attributes().chain(of_indexes).find(|attribute| attribute.name == name)
    }

    /// Makes the checks of PutItem.
    fn check(&self, item: &Item) -> Result<(), String> {
        PrimaryKey::from_item(&self.schema.key, item).map_err(|e| e.to_string())?;
        check_item_size(item).map_err(|e| e.to_string())?;
        attribute_names::check_item(item).map_err(|e| e.message.into_owned())?;
        check_index_keys(&self.schema, &self.global_indexes, item, Origin::Put).map_err(|e| match e {
            PartitionError::Validation(message) => message,
            other => other.to_string(),
        })
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Content {
    Item(Item),
    /// A blank row or a header. It is returned so that the work for one row is bounded.
    Nothing,
    /// The row is skipped for this reason.
    InvalidItem(String),
    /// The rest of the object is skipped for this reason.
    InvalidObject(String),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Row {
    /// The line on which the row starts, from 1.
    pub line: u64,
    /// Its length after decompression, in UTF-8.
    pub bytes: usize,
    pub content: Content,
}

type Input = Box<dyn Read + Send>;

enum State {
    Unopened(Input, Compression, Format),
    Json(JsonRows),
    Csv(Box<CsvRows>),
    Finished,
}

/// The rows of one object. The same bytes always give the same rows, so an import resumes by skipping a number of them.
pub struct Rows {
    state: State,
    keys: Arc<Keys>,
}

impl Rows {
    /// Nothing is read before the first row is requested.
    pub fn new(input: impl Read + Send + 'static, compression: Compression, format: Format, keys: Arc<Keys>) -> Rows {
        Rows { state: State::Unopened(Box::new(input), compression, format), keys }
    }

    fn open(&self, input: Input, compression: Compression, format: Format) -> Result<State, String> {
        let input = compression::decompress(input, compression).map_err(|e| e.to_string())?;
        Ok(match format {
            Format::DynamoDbJson => State::Json(JsonRows::new(Lines::new(input))),
            Format::Csv { delimiter, header } => {
                State::Csv(Box::new(CsvRows::new(Lines::new(input), delimiter, header, self.keys.clone())?))
            }
        })
    }
}

impl Iterator for Rows {
    type Item = Row;

    fn next(&mut self) -> Option<Row> {
        let mut state = match std::mem::replace(&mut self.state, State::Finished) {
            State::Unopened(input, compression, format) => match self.open(input, compression, format) {
                Ok(state) => state,
                Err(reason) => return Some(Row { line: 1, bytes: 0, content: Content::InvalidObject(reason) }),
            },
            state => state,
        };
        let mut row = match &mut state {
            State::Json(rows) => rows.next_row()?,
            State::Csv(rows) => rows.next_row()?,
            State::Unopened(..) | State::Finished => return None,
        };
        if let Content::Item(item) = &row.content
            && let Err(reason) = self.keys.check(item)
        {
            row.content = Content::InvalidItem(reason);
        }
        if !matches!(row.content, Content::InvalidObject(_)) {
            self.state = state;
        }
        Some(row)
    }
}

const NOT_UTF8: &str =
    "The text isn't valid UTF-8. If the file is in Windows-1252 or another encoding, save it as UTF-8";

/// Quotes an attribute's name for a message.
fn quoted(name: &str) -> String {
    format!("{:?}", name.chars().take(64).collect::<String>())
}
