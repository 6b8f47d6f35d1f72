//! Reads an object's contents, or a range of them.

use crate::encryption::{BlobCipher, ObjectKey, Segment};
use crate::errors::{from_blobs, invalid_argument, invalid_request};
use crate::prelude::*;
use breakwater_aws::content::{Body, ContentResponse, Piece};
use breakwater_blobs::OpenBlob;
use breakwater_build::boxed;
use breakwater_types::AccountId;
use bytes::{Bytes, BytesMut};
use http::StatusCode;
use std::ops::Range;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio::time::Instant;

/// Contents up to this size are buffered, so that a failure is an error response and not a closed connection.
const BUFFERED_BYTES_MAX: u64 = 1 << 20;
/// The most that one request can copy.
const COPY_BYTES_MAX: u64 = 64 << 20;
/// The timeout for reading one chunk.
const READ_TIMEOUT: Duration = Duration::from_secs(10);
/// How many chunks are read ahead of the client.
const READ_AHEAD_CHUNKS: usize = 2;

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

/// Returns the blobs that overlap a range of an object, each with the range within it.
fn blob_ranges(account: &AccountId, object: &Object, range: Range<u64>) -> Vec<(String, Range<u64>)> {
    if let Some(name) = &object.external_blob {
        return vec![(name.clone(), range)];
    }
    let mut start = 0;
    let mut all = Vec::new();
    for piece in &object.pieces {
        let end = start + piece.bytes;
        let within = range.start.max(start)..range.end.min(end);
        if !within.is_empty() {
            all.push((piece.blob(account), within.start - start..within.end - start));
        }
        start = end;
    }
    all
}

/// Recovers the error that ended a stream of chunks.
fn error_of(e: Box<dyn std::error::Error + Send + Sync>) -> AwsError {
    e.downcast::<AwsError>().map_or_else(AwsError::internal, |e| *e)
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

impl Context {
    /// Returns the start of a range, up to the end of its first chunk. It is empty at the end of the blob.
    async fn read_chunk(&self, blob: &OpenBlob, range: Range<u64>) -> Result<Bytes, AwsError> {
        self.blobs.read(blob, range, Instant::now() + READ_TIMEOUT).await.map_err(|e| from_blobs(&e))
    }

    /// Like [`Context::read_chunk`], for a range of an encrypted blob's plaintext.
    async fn read_segment(&self, blob: &OpenBlob, cipher: &BlobCipher, range: &Range<u64>) -> Result<Bytes, AwsError> {
        let (mut unread, mut sealed) = (Segment::at(range.start).sealed_range(), Vec::new());
        loop {
            let data = self.read_chunk(blob, unread.clone()).await?;
            if data.is_empty() {
                return cipher.open(sealed, range);
            }
            unread.start += data.len() as u64;
            sealed.extend_from_slice(&data);
        }
    }

    /// Sends the chunks of the ranges, until the receiver is dropped.
    #[boxed]
    async fn read(
        &self,
        ranges: Vec<(String, Range<u64>)>,
        key: Option<ObjectKey>,
        chunks: &mpsc::Sender<Piece>,
    ) -> Result<(), AwsError> {
        // All are opened first: an open blob stays readable if the object is replaced during a long download.
        let names: Vec<&str> = ranges.iter().map(|(name, _)| name.as_str()).collect();
        let opened = self.blobs.open_all(&names, Instant::now() + READ_TIMEOUT).await.map_err(|e| from_blobs(&e))?;
        let blobs = opened.ok_or_else(|| AwsError::unavailable("the object was just replaced"))?;
        for ((name, mut range), blob) in ranges.into_iter().zip(blobs) {
            let cipher = key.as_ref().map(|key| key.blob_cipher(&name)).transpose()?;
            while !range.is_empty() {
                let data = match &cipher {
                    Some(cipher) => self.read_segment(&blob, cipher, &range).await?,
                    None => self.read_chunk(&blob, range.clone()).await?,
                };
                if data.is_empty() {
                    return Err(AwsError::internal(format!("{name} is shorter than the object's recorded size")));
                }
                range.start += data.len() as u64;
                if chunks.send(Ok(data)).await.is_err() {
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    fn chunks(
        self: &Arc<Self>,
        Readable { account, object, key }: Readable<'_>,
        range: Range<u64>,
    ) -> mpsc::Receiver<Piece> {
        let (sender, receiver) = mpsc::channel(READ_AHEAD_CHUNKS);
        let (ctx, ranges, key) = (self.clone(), blob_ranges(account, object, range), key.cloned());
        tokio::spawn(async move {
            if let Err(e) = ctx.read(ranges, key, &sender).await {
                let cause = e.cause.as_deref().unwrap_or_default();
                tracing::warn!(error = %e, cause, "failed to read object, aborting the response");
                // Sending fails if the client has disconnected.
                let _ = sender.send(Err(Box::new(e))).await;
            }
        });
        receiver
    }

    /// Reads a range into memory.
    async fn buffered(self: &Arc<Self>, source: Readable<'_>, range: Range<u64>) -> Result<Bytes, AwsError> {
        let length = range.end - range.start;
        let mut chunks = self.chunks(source, range);
        let mut buffered = BytesMut::new();
        while let Some(chunk) = chunks.recv().await {
            buffered.extend_from_slice(&chunk.map_err(error_of)?);
        }
        match buffered.len() as u64 == length {
            true => Ok(buffered.freeze()),
            false => Err(AwsError::internal("an object's contents ended early")),
        }
    }

    /// Reads a range of at most [`COPY_BYTES_MAX`] for a copy. The permit accounts for its memory.
    pub(crate) async fn read_for_copy(
        self: &Arc<Self>,
        call: &Call,
        source: Readable<'_>,
        range: Range<u64>,
    ) -> Result<(Bytes, OwnedSemaphorePermit), AwsError> {
        let length = range.end - range.start;
        if length > COPY_BYTES_MAX {
            let mib_max = COPY_BYTES_MAX >> 20;
            return Err(invalid_request(format!(
                "One request can copy at most {mib_max} MiB. Copy larger objects in parts."
            )));
        }
        let permit = self.copies.clone().acquire_many_owned((length >> 10) as u32 + 1);
        let permit = tokio::time::timeout_at(call.deadline, permit).await.map_err(|_| errors::conflict())?;
        let permit = permit.map_err(AwsError::internal)?;
        Ok((self.buffered(source, range).await?, permit))
    }

    pub(crate) async fn response_body(
        self: &Arc<Self>,
        source: Readable<'_>,
        range: Range<u64>,
        status: Option<StatusCode>,
    ) -> Result<ContentResponse, AwsError> {
        let body = if range.end - range.start <= BUFFERED_BYTES_MAX {
            Body::Whole(self.buffered(source, range).await?)
        } else {
            let mut rest = self.chunks(source, range);
            let first = rest.recv().await.ok_or_else(|| AwsError::internal("the object has no contents"))?;
            Body::Pieces { first: first.map_err(error_of)?, rest }
        };
        Ok(ContentResponse { status, content_type: None, body })
    }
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
        object.pieces = [(1, 5), (2, 5), (3, 1)].map(|(id, bytes)| Piece { id: [id; 16], bytes }).into();
        let blob_ranges = |object: &Object, range| {
            let all = blob_ranges(&account, object, range).into_iter();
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
