//! Reads the rows of an S3 object in batches. Parsing runs on a blocking thread, which fetches ranges as it needs them.

use super::bucket::{Bucket, Object};
use super::worker::Stop;
use breakwater_dynamodb::import_readers::{Compression, Format, Keys, Row, Rows};
use parking_lot::Mutex;
use std::io::{self, Cursor, Read};
use std::sync::Arc;
use tokio::runtime::Handle;

const RANGE_BYTES: u64 = 4 << 20;
const BATCH_ROWS_MAX: usize = 1_024;
const BATCH_BYTES: usize = 1 << 20;

/// Holds S3's error, which the decoders would report as damaged data.
type ReadError = Arc<Mutex<Option<Stop>>>;

struct Ranges {
    runtime: Handle,
    bucket: Bucket,
    object: Object,
    /// The start of the next range.
    offset: u64,
    range: Cursor<Vec<u8>>,
    error: ReadError,
}

impl Read for Ranges {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = RANGE_BYTES.min(self.object.size - self.offset);
        if self.range.position() == self.range.get_ref().len() as u64 && length > 0 {
            let range = self.runtime.block_on(self.bucket.read(&self.object, self.offset, length));
            self.range = Cursor::new(range.map_err(|stop| {
                *self.error.lock() = Some(stop);
                io::Error::other("failed to read from S3")
            })?);
            self.offset += length;
        }
        self.range.read(buffer)
    }
}

pub struct ObjectReader {
    rows: Arc<Mutex<Rows>>,
    error: ReadError,
}

impl ObjectReader {
    pub fn new(bucket: Bucket, object: Object, compression: Compression, format: Format, keys: Arc<Keys>) -> Self {
        let (runtime, error) = (Handle::current(), ReadError::default());
        let ranges = Ranges { runtime, bucket, object, offset: 0, range: Cursor::default(), error: error.clone() };
        ObjectReader { rows: Arc::new(Mutex::new(Rows::new(ranges, compression, format, keys))), error }
    }

    /// Returns at most `rows_max` rows, and none at the end of the object.
    pub async fn next_batch(&self, rows_max: u64) -> Result<Vec<Row>, Stop> {
        let (rows, rows_max) = (self.rows.clone(), rows_max.min(BATCH_ROWS_MAX as u64) as usize);
        let read = tokio::task::spawn_blocking(move || {
            let (mut batch, mut bytes) = (Vec::new(), 0);
            for row in rows.lock().by_ref().take(rows_max) {
                bytes += row.bytes;
                batch.push(row);
                if bytes >= BATCH_BYTES {
                    break;
                }
            }
            batch
        });
        // A panic is passed on, so that the task's guard sets the transfer aside.
        let batch =
            read.await.map_err(|e| e.try_into_panic().map_or_else(Stop::retry, |p| std::panic::resume_unwind(p)))?;
        self.error.lock().take().map_or(Ok(batch), Err)
    }
}
