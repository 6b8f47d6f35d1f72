//! Reads an object's contents, or a range of them.

use crate::encryption::{ObjectKey, Segment};
use crate::errors::{from_blobs, invalid_argument, invalid_request};
use crate::memory::{Permit, counted};
use crate::piece::SPLIT_BYTES;
use crate::prelude::*;
use crate::staging::REQUEST_BYTES_MAX;
use breakwater_aws::content::{Body, BodySource, ContentResponse, NextBytes, Piece, RequestBody};
use breakwater_blobs::OpenBlob;
use breakwater_types::AccountId;
use bytes::Bytes;
use http::StatusCode;
use std::collections::VecDeque;
use std::ops::Range;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::Instant;

/// Contents up to this size are buffered, so that a failure is an error response and not a closed connection.
const BUFFERED_BYTES_MAX: u64 = 1 << 20;
/// The size of a blob's chunks, and so of each read.
const CHUNK_BYTES: u64 = 1 << 20;
const READ_TIMEOUT: Duration = Duration::from_secs(10);
/// How many chunks of a download are read at the same time.
const READS_MAX: usize = 3;
/// How many blobs are opened at a time. An open blob stays readable if its object is replaced, so a download of up to
/// 5 GiB completes. A longer one fails then, because the names of blobs are never reused.
const OPEN_BLOBS_MAX: usize = (REQUEST_BYTES_MAX / SPLIT_BYTES) as usize;

/// Parses a `Range` header, as `bytes=5-9`, `bytes=5-` or `bytes=-5`. Returns None if it must be ignored.
pub fn range(header: &str, length: u64) -> Result<Option<Range<u64>>, AwsError> {
    let Some((first, last)) = header.strip_prefix("bytes=").and_then(|range| range.split_once('-')) else {
        return Ok(None);
    };
    let number = |text: &str| text.trim().parse::<u64>();
    let range = match (number(first), number(last)) {
        (Err(_), Ok(last)) if first.is_empty() => length.saturating_sub(last)..length,
        (Ok(first), Err(_)) if last.is_empty() => first..length,
        (Ok(first), Ok(last)) if first <= last => first..length.min(last.saturating_add(1)),
        // This includes several ranges in one header.
        _ => return Ok(None),
    };
    if range.is_empty() {
        let error = AwsError::new("InvalidRange", 416, "The requested range is not satisfiable");
        return Err(error.with_extra("ActualObjectSize", json!(length)).with_extra("RangeRequested", json!(header)));
    }
    Ok(Some(range))
}

/// Reads `x-amz-copy-source-range`. Unlike the range of a read it has both ends, and is never shortened to fit.
pub fn copy_range(header: &str, length: u64) -> Result<Range<u64>, AwsError> {
    let invalid = |message: String| {
        invalid_argument(message)
            .with_extra("ArgumentName", json!("x-amz-copy-source-range"))
            .with_extra("ArgumentValue", json!(header))
    };
    let ends = header.strip_prefix("bytes=").and_then(|range| range.split_once('-'));
    match ends.and_then(|(first, last)| first.parse::<u64>().ok().zip(last.parse::<u64>().ok())) {
        Some((first, last)) if first <= last && last < length => Ok(first..last + 1),
        Some((first, last)) if first <= last => {
            Err(invalid(format!("Range specified is not valid for source object of size: {length}")))
        }
        _ => Err(invalid(
            "The x-amz-copy-source-range value must be of the form bytes=first-last where first and last are the zero-based \
             offsets of the first and last bytes to copy"
                .to_owned(),
        )),
    }
}

type BlobRanges = Box<dyn Iterator<Item = (String, Range<u64>)> + Send>;

/// Returns the blobs that overlap a range of an object, each with the range within it.
fn blob_ranges(account: &AccountId, object: &Object, range: Range<u64>) -> BlobRanges {
    if let Some(name) = &object.external_blob {
        return Box::new((!range.is_empty()).then(|| (name.clone(), range)).into_iter());
    }
    let (mut start, mut pieces) = (0, Vec::new());
    for piece in &object.pieces {
        let end = start + piece.bytes;
        let within = range.start.max(start)..range.end.min(end);
        if !within.is_empty() {
            pieces.push((*piece, within.start - start..within.end - start));
        }
        start = end;
    }
    let account = account.clone();
    Box::new(pieces.into_iter().flat_map(move |(piece, range)| piece.blob_ranges(account.clone(), range)))
}

impl Object {
    /// The names of the blobs with its contents. `account` owns its bucket.
    pub fn blobs(&self, account: &AccountId) -> impl Iterator<Item = String> {
        blob_ranges(account, self, 0..self.bytes).map(|(name, _)| name)
    }
}

/// An object that the caller may read.
#[derive(Clone, Copy)]
pub struct Readable<'a> {
    /// The owner of its bucket.
    pub account: &'a AccountId,
    pub object: &'a Object,
    /// None for SSE-S3.
    pub key: Option<&'a ObjectKey>,
}

struct Blob {
    ctx: Arc<Context>,
    name: String,
    open: OpenBlob,
    key: Option<ObjectKey>,
}

impl Blob {
    /// Reads a range of the stored bytes, or less at the end of the blob.
    async fn read_stored(&self, mut range: Range<u64>) -> Result<Bytes, AwsError> {
        let mut all = Bytes::new();
        while !range.is_empty() {
            let read = self.ctx.blobs.read(&self.open, range.clone(), Instant::now() + READ_TIMEOUT).await;
            let data = read.map_err(|e| from_blobs(&e))?;
            if data.is_empty() {
                break;
            }
            range.start += data.len() as u64;
            all = if all.is_empty() { data } else { [all, data].concat().into() };
        }
        Ok(all)
    }

    /// Reads a range of the plaintext that lies in one chunk.
    async fn read(self: Arc<Self>, range: Range<u64>) -> Result<Bytes, AwsError> {
        let data = match &self.key {
            Some(key) => {
                let sealed = self.read_stored(Segment::at(range.start).sealed_range()).await?;
                key.open_segment(&self.name, sealed, range.clone()).await?
            }
            None => self.read_stored(range.clone()).await?,
        };
        if data.len() as u64 != range.end - range.start {
            return Err(AwsError::internal(format!("{} is shorter than the object's recorded size", self.name)));
        }
        Ok(data)
    }
}

/// Reads a range of an object, chunk by chunk.
struct Reader {
    ctx: Arc<Context>,
    key: Option<ObjectKey>,
    unopened: BlobRanges,
    /// Each with its range that is still to be read.
    opened: VecDeque<(Arc<Blob>, Range<u64>)>,
    _copy_permit: Option<Permit>,
}

impl Reader {
    fn new(ctx: &Arc<Context>, Readable { account, object, key }: Readable<'_>, range: Range<u64>) -> Reader {
        let unopened = blob_ranges(account, object, range);
        Reader { ctx: ctx.clone(), key: key.cloned(), unopened, opened: VecDeque::new(), _copy_permit: None }
    }

    async fn open(&mut self) -> Result<(), AwsError> {
        let ranges: Vec<(String, Range<u64>)> = self.unopened.by_ref().take(OPEN_BLOBS_MAX).collect();
        if ranges.is_empty() {
            return Ok(());
        }
        let names: Vec<&str> = ranges.iter().map(|(name, _)| name.as_str()).collect();
        let opened = self.ctx.blobs.open_all(&names, Instant::now() + READ_TIMEOUT).await;
        let opened = opened.map_err(|e| from_blobs(&e))?;
        let opened = opened.ok_or_else(|| AwsError::unavailable("the object was just replaced"))?;
        for ((name, range), open) in ranges.into_iter().zip(opened) {
            self.opened.push_back((Arc::new(Blob { ctx: self.ctx.clone(), name, open, key: self.key.clone() }), range));
        }
        Ok(())
    }

    /// Returns the next range to read, which lies in one chunk.
    async fn advance(&mut self) -> Result<Option<(Arc<Blob>, Range<u64>)>, AwsError> {
        if self.opened.is_empty() {
            self.open().await?;
        }
        let Some((blob, range)) = self.opened.pop_front() else { return Ok(None) };
        let chunk_end = match self.key {
            Some(_) => Segment::at(range.start).plain_end(),
            None => (range.start / CHUNK_BYTES + 1) * CHUNK_BYTES,
        };
        if chunk_end < range.end {
            self.opened.push_front((blob.clone(), chunk_end..range.end));
        }
        Ok(Some((blob, range.start..range.end.min(chunk_end))))
    }

    async fn read(&mut self) -> Result<Option<Bytes>, AwsError> {
        let Some((blob, range)) = self.advance().await? else { return Ok(None) };
        blob.read(range).await.map(Some)
    }

    /// Sends the chunks, until the receiver is dropped.
    async fn send_all(mut self, chunks: &mpsc::Sender<Piece>) -> Result<(), AwsError> {
        let (ctx, mut reads) = (self.ctx.clone(), VecDeque::new());
        // Nothing is read before there is room for it, so a slow client holds little memory.
        while let Ok(slot) = chunks.reserve().await {
            while reads.len() < READS_MAX {
                // A download waits for memory only while it has no reads, which others might be waiting for.
                let permit = match reads.is_empty() {
                    true => Some(ctx.transfers.download_buffer(CHUNK_BYTES).await?),
                    false => ctx.transfers.spare_download_buffer(CHUNK_BYTES),
                };
                let Some(permit) = permit else { break };
                let Some((blob, range)) = self.advance().await? else { break };
                reads.push_back(tokio::spawn(async move { blob.read(range).await.map(|data| counted(data, permit)) }));
            }
            let Some(read) = reads.pop_front() else { break };
            slot.send(Ok(read.await.map_err(AwsError::internal)??));
        }
        Ok(())
    }
}

impl BodySource for Reader {
    fn next(&mut self) -> NextBytes<'_> {
        Box::pin(self.read())
    }
}

impl Context {
    /// Returns a range as the contents of a copy. If it is long, the client may get the headers of `early_output` first.
    pub(crate) async fn copy_body(
        self: &Arc<Self>,
        call: &Call,
        source: Readable<'_>,
        range: Range<u64>,
        early_output: Value,
    ) -> Result<RequestBody, AwsError> {
        let length = range.end - range.start;
        if length > REQUEST_BYTES_MAX {
            return Err(invalid_request(format!(
                "The specified copy source is larger than the maximum allowable size for a copy source: {REQUEST_BYTES_MAX}"
            )));
        }
        let mut reader = Reader::new(self, source, range);
        if let Some(content) = call.content.as_ref().filter(|_| length > SPLIT_BYTES) {
            reader.open().await?;
            content.start_transfer();
            content.set_early_output(early_output);
            reader._copy_permit = Some(self.transfers.copy().await?);
        }
        Ok(RequestBody { length: Some(length), trailer: None, source: Box::new(reader) })
    }

    pub(crate) async fn response_body(
        self: &Arc<Self>,
        source: Readable<'_>,
        range: Range<u64>,
        status: Option<StatusCode>,
    ) -> Result<ContentResponse, AwsError> {
        let length = range.end - range.start;
        let mut reader = Reader::new(self, source, range);
        if length <= BUFFERED_BYTES_MAX {
            let mut all = Bytes::new();
            while let Some(data) = reader.read().await? {
                all = if all.is_empty() { data } else { [all, data].concat().into() };
            }
            if all.len() as u64 != length {
                return Err(AwsError::internal("an object's contents ended early"));
            }
            return Ok(ContentResponse { status, content_type: None, body: Body::Whole(all) });
        }
        let permit = tokio::time::timeout(READ_TIMEOUT / 2, self.transfers.download_buffer(CHUNK_BYTES)).await;
        let permit = permit.map_err(|_| errors::conflict())??;
        let first = reader.read().await?.ok_or_else(|| AwsError::internal("the object has no contents"))?;
        let (sender, rest) = mpsc::channel(1);
        tokio::spawn(async move {
            if let Err(e) = reader.send_all(&sender).await {
                let cause = e.cause.as_deref().unwrap_or_default();
                tracing::warn!(error = %e, cause, "failed to read object, aborting the response");
                // Sending fails if the client has disconnected.
                let _ = sender.send(Err(Box::new(e))).await;
            }
        });
        Ok(ContentResponse { status, content_type: None, body: Body::Pieces { first: counted(first, permit), rest } })
    }
}

/// A target of `tests/fuzz`. No header selects bytes outside the object.
pub fn fuzz_range(data: &[u8]) {
    let header = String::from_utf8_lossy(data);
    for length in [0, 1, 1_000, u64::MAX] {
        let ranges = [range(&header, length).ok().flatten(), copy_range(&header, length).ok()];
        assert!(ranges.into_iter().flatten().all(|range| range.start < range.end && range.end <= length));
    }
    assert!(crate::requests::decoded(&header).is_none_or(|decoded| decoded.len() <= header.len()));
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::{Attributes, Piece};
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn any_range_is_within_the_object(header in "(bytes=)?[0-9]{0,21}-?[0-9]{0,21}", length: u64) {
            if let Ok(Some(range)) = range(&header, length) {
                prop_assert!(range.start < range.end && range.end <= length);
            }
        }
    }

    #[test]
    fn ranges_follow_the_http_specification() {
        let read = |header: &str| range(header, 10).map_err(|e| e.code.into_owned());
        assert_eq!(read("bytes=2-4"), Ok(Some(2..5)));
        assert_eq!(read("bytes=2-"), Ok(Some(2..10)));
        assert_eq!(read("bytes=-3"), Ok(Some(7..10)));
        assert_eq!(read("bytes=-30"), Ok(Some(0..10)));
        assert_eq!(read("bytes=2-400"), Ok(Some(2..10)));
        for ignored in ["bytes=4-2", "bytes=1-2,4-5", "bytes=", "bytes=-", "items=1-2", "bytes=a-b"] {
            assert_eq!(read(ignored), Ok(None), "{ignored}");
        }
        for unsatisfiable in ["bytes=10-", "bytes=10-20", "bytes=-0"] {
            assert_eq!(read(unsatisfiable), Err("InvalidRange".to_owned()), "{unsatisfiable}");
        }
    }

    #[test]
    fn a_range_maps_to_the_pieces_that_it_overlaps() {
        let account = "111122223333".parse().unwrap();
        let mut object = Object::new(Attributes::default());
        object.pieces =
            [(1, 5), (2, 5), (3, 1)].map(|(id, bytes)| Piece { id: [id; 16], bytes, is_split: false }).into();
        let blob_ranges = |object: &Object, range| {
            let all = blob_ranges(&account, object, range);
            all.map(|(name, range)| (name[name.len() - 2..].to_owned(), range)).collect::<Vec<_>>()
        };
        let is = |id: &str, range| (id.to_owned(), range);
        assert_eq!(blob_ranges(&object, 0..11), [is("01", 0..5), is("02", 0..5), is("03", 0..1)]);
        assert_eq!(blob_ranges(&object, 4..6), [is("01", 4..5), is("02", 0..1)]);
        assert_eq!(blob_ranges(&object, 5..5), []);
        object.external_blob = Some("s3/logs/a".to_owned());
        assert_eq!(blob_ranges(&object, 5..7), [is("/a", 5..7)]);
    }
}
