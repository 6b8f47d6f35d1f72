//! Reads the rows of an S3 object in batches. Decompression and parsing run on the pool of evaluations.

use super::bucket::{Bucket, Object};
use super::record::Failure;
use super::worker::Stop;
use breakwater_dynamodb::import_readers::{Compression, Content, Format, Keys, Row, Rows};
use breakwater_items::size::item_size;
use breakwater_items::{AttributeValue, Item};
use breakwater_resources::{Budget, Evaluator, Exceeded, evaluate};
use breakwater_types::Scope;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::io::{self, Read};
use std::sync::Arc;
use tokio::runtime::Handle;

const IMPORT: Evaluator = Evaluator::new("dynamodb.import");
const RANGE_BYTES: u64 = 4 << 20;
const BATCH_ROWS_MAX: usize = 1_024;
const BATCH_BYTES: usize = 1 << 20;
/// Items can be far larger than their text: each item of a CSV file has its own copy of the columns' names.
const BATCH_MEMORY_BYTES: usize = 8 << 20;
/// What a value and a map or set take in memory, besides their contents.
const VALUE_BYTES: usize = 96;
const TREE_BYTES: usize = 640;

#[derive(Default)]
struct Fetched {
    bytes: VecDeque<u8>,
    /// The start of the next range.
    offset: u64,
    /// S3's error, which the decoders would report as damaged data.
    error: Option<Stop>,
}

struct Source {
    bucket: Bucket,
    object: Object,
    fetched: Mutex<Fetched>,
}

impl Source {
    /// Fetches the next range, unless this many bytes are unread or the object has ended.
    async fn fill(&self, bytes_min: usize) -> Result<(), Stop> {
        let (unread, offset) = {
            let fetched = self.fetched.lock();
            (fetched.bytes.len(), fetched.offset)
        };
        let length = RANGE_BYTES.min(self.object.size - offset);
        if unread < bytes_min && length > 0 {
            let range = self.bucket.read(&self.object, offset, length).await?;
            let mut fetched = self.fetched.lock();
            fetched.bytes.extend(&range);
            fetched.offset += length;
        }
        Ok(())
    }
}

struct BlockingSource {
    runtime: Handle,
    source: Arc<Source>,
}

impl Read for BlockingSource {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        // Empty frames yield no row however many there are. The charge lets the evaluation's deadline stop them.
        Budget::default().charge(buffer.len()).map_err(io::Error::other)?;
        if self.source.fetched.lock().bytes.is_empty() {
            self.runtime.block_on(self.source.fill(1)).map_err(|stop| {
                self.source.fetched.lock().error = Some(stop);
                io::Error::other("failed to read from S3")
            })?;
        }
        self.source.fetched.lock().bytes.read(buffer)
    }
}

pub struct ObjectReader {
    rows: Arc<Mutex<Rows>>,
    source: Arc<Source>,
}

impl ObjectReader {
    pub fn new(bucket: Bucket, object: Object, compression: Compression, format: Format, keys: Arc<Keys>) -> Self {
        let source = Arc::new(Source { bucket, object, fetched: Mutex::default() });
        let input = BlockingSource { runtime: Handle::current(), source: source.clone() };
        ObjectReader { rows: Arc::new(Mutex::new(Rows::new(input, compression, format, keys))), source }
    }

    /// Returns at most `rows_max` rows, and none at the end of the object.
    pub async fn next_batch(&self, scope: &Scope, rows_max: u64) -> Result<Vec<Row>, Stop> {
        // Only a very long row then makes a thread of the pool wait for S3.
        self.source.fill(2 * BATCH_BYTES).await?;
        let rows = self.rows.clone();
        let rows_max = rows_max.min(BATCH_ROWS_MAX as u64) as usize;
        let batch = evaluate(&IMPORT, scope, move |budget| read_batch(&mut rows.lock(), rows_max, budget)).await;
        if let Some(stop) = self.source.fetched.lock().error.take() {
            return Err(stop);
        }
        let reason = match batch {
            Ok(Ok(batch)) => return Ok(batch),
            Ok(Err(exceeded)) => format!("{exceeded}."),
            Err(error) if error.code == "ThrottlingException" => return Err(error.into()),
            Err(error) => error.message.into_owned(),
        };
        let message = format!("{} could not be parsed: {reason}", self.source.object.key);
        Err(Stop::Failed(Failure::new("ItemValidationError", message)))
    }
}

/// Estimates the memory that a value takes in addition to its size as DynamoDB counts it.
fn overhead(value: &AttributeValue) -> usize {
    let of_contents = match value {
        AttributeValue::M(map) => TREE_BYTES + map.values().map(overhead).sum::<usize>(),
        AttributeValue::L(list) => list.iter().map(overhead).sum(),
        AttributeValue::SS(set) => TREE_BYTES + set.len() * VALUE_BYTES,
        AttributeValue::NS(set) => TREE_BYTES + set.len() * VALUE_BYTES,
        AttributeValue::BS(set) => TREE_BYTES + set.len() * VALUE_BYTES,
        _ => 0,
    };
    VALUE_BYTES + of_contents
}

fn memory_of(item: &Item) -> usize {
    item_size(item) + TREE_BYTES + item.values().map(overhead).sum::<usize>()
}

fn read_batch(rows: &mut Rows, rows_max: usize, budget: &Budget) -> Result<Vec<Row>, Exceeded> {
    let mut batch = Vec::new();
    let (mut bytes, mut memory_bytes) = (0, 0);
    for row in rows.take(rows_max) {
        // The readers limit the length of each row.
        budget.reserve(row.bytes)?;
        bytes += row.bytes;
        if let Content::Item(item) = &row.content {
            memory_bytes += memory_of(item);
        }
        batch.push(row);
        if bytes >= BATCH_BYTES || memory_bytes >= BATCH_MEMORY_BYTES {
            break;
        }
    }
    Ok(batch)
}

#[cfg(test)]
mod tests {
    use super::*;
    use breakwater_items::{KeyAttribute, KeySchema, KeyType, TableSchema};

    #[test]
    fn a_batch_ends_at_the_size_of_its_items_however_short_its_rows_are() {
        let names = ["a", "b", "c", "d", "e"].map(|letter| letter.repeat(60_000)).join(",");
        let text = format!("pk,{names}\n{}", "k,1,1,1,1,1\n".repeat(100));
        let key = KeySchema { hash: KeyAttribute { name: "pk".to_owned(), key_type: KeyType::S }, range: None };
        let keys = Keys { schema: TableSchema { key, local_indexes: Vec::new() }, global_indexes: Vec::new() };
        let format = Format::Csv { delimiter: b',', header: None };
        let mut rows = Rows::new(io::Cursor::new(text), Compression::None, format, Arc::new(keys));
        let mut count = 0;
        while count < 100 {
            let batch = read_batch(&mut rows, BATCH_ROWS_MAX, &Budget::default()).unwrap();
            let items = batch.iter().filter(|row| matches!(row.content, Content::Item(_))).count();
            assert!((1..=30).contains(&items), "a batch has {items} items of 300 KB");
            count += items;
        }
    }
}
