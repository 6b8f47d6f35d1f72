//! Fuzzes the readers of table imports. The first byte chooses the format and the compression.

use breakwater_dynamodb::import_readers::{Compression, Content, Format, Keys, Rows};
use breakwater_items::json::WireItemRef;
use breakwater_items::{KeyAttribute, KeySchema, KeyType, TableSchema};
use serde_json::json;
use std::io::Cursor;
use std::sync::Arc;

/// A small compressed input can have millions of rows.
const ROWS_MAX: usize = 1_000;

/// Lines never descend, and an accepted item is the same after it is exported and imported again.
pub(crate) fn run(data: &[u8]) {
    let Some((choice, object)) = data.split_first() else { return };
    let format = match choice % 4 {
        0 => Format::DynamoDbJson,
        1 => Format::Csv { delimiter: b',', header: None },
        2 => Format::Csv { delimiter: b'\t', header: None },
        _ => Format::Csv { delimiter: b';', header: Some(vec!["pk".to_owned(), "sk".to_owned(), "x".to_owned()]) },
    };
    let compression = [Compression::None, Compression::Gzip, Compression::Zstd][usize::from(choice / 4 % 3)];
    let attribute = |name: &str, key_type| KeyAttribute { name: name.to_owned(), key_type };
    let key = KeySchema { hash: attribute("pk", KeyType::S), range: Some(attribute("sk", KeyType::N)) };
    let keys = Arc::new(Keys { schema: TableSchema { key, local_indexes: Vec::new() }, global_indexes: Vec::new() });
    let mut previous_line = 0;
    for row in Rows::new(Cursor::new(object.to_vec()), compression, format, keys.clone()).take(ROWS_MAX) {
        assert!(row.line >= previous_line.max(1));
        previous_line = row.line;
        if let Content::Item(item) = &row.content {
            let exported = Cursor::new(json!({"Item": WireItemRef(item)}).to_string());
            let again = Rows::new(exported, Compression::None, Format::DynamoDbJson, keys.clone());
            assert_eq!(again.map(|row| row.content).collect::<Vec<_>>(), [row.content]);
        }
    }
}
