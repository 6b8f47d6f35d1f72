//! Reading an object's contents, or a part of them.

use crate::errors::{argument, of_blobs, request};
use crate::prelude::*;
use breakwater_aws::content::{Body, ContentResponse, Piece};
use breakwater_build::boxed;
use breakwater_types::AccountId;
use bytes::{Bytes, BytesMut};
use http::StatusCode;
use std::ops::Range;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio::time::Instant;

/// Up to this size, contents are answered at once, so that a failure is an error and no broken connection.
const AT_ONCE: u64 = 1 << 20;
/// What one request copies.
const COPY_BYTES_MAX: u64 = 64 << 20;
/// For one chunk.
const PATIENCE: Duration = Duration::from_secs(10);
/// Chunks that wait for the client.
const AHEAD: usize = 2;

/// Reads a header as `bytes=5-9`, `bytes=5-` or `bytes=-5`. None where it is to be ignored.
pub fn range(header: &str, length: u64) -> Result<Option<Range<u64>>, AwsError> {
    let Some((first, last)) = header.strip_prefix("bytes=").and_then(|range| range.split_once('-')) else {
        return Ok(None);
    };
    let number = |text: &str| text.trim().parse::<u64>();
    let range = match (number(first), number(last)) {
        (Err(_), Ok(last)) if first.is_empty() => length.saturating_sub(last)..length,
        (Ok(first), Err(_)) if last.is_empty() => first..length,
        (Ok(first), Ok(last)) if first <= last => first..length.min(last.saturating_add(1)),
        // Also several ranges.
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
        argument(message)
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

/// The blobs that a range of an object touches, each with the range within it.
fn touched(account: &AccountId, object: &Object, range: Range<u64>) -> Vec<(String, Range<u64>)> {
    if let Some(name) = &object.borrowed {
        return vec![(name.clone(), range)];
    }
    let mut begins = 0;
    let mut all = Vec::new();
    for piece in &object.pieces {
        let ends = begins + piece.bytes;
        let within = range.start.max(begins)..range.end.min(ends);
        if !within.is_empty() {
            all.push((piece.blob(account), within.start - begins..within.end - begins));
        }
        begins = ends;
    }
    all
}

/// What ends a body early; an operation that reads contents itself gets its own error back.
fn error_of(e: Box<dyn std::error::Error + Send + Sync>) -> AwsError {
    e.downcast::<AwsError>().map_or_else(AwsError::internal, |e| *e)
}

impl Context {
    /// Sends chunk by chunk, until the receiver is gone.
    #[boxed]
    async fn read(&self, wanted: Vec<(String, Range<u64>)>, chunks: &mpsc::Sender<Piece>) -> Result<(), AwsError> {
        // All are opened first: an open blob stays readable if the object is replaced during a long download.
        let names: Vec<&str> = wanted.iter().map(|(name, _)| name.as_str()).collect();
        let opened = self.blobs.open_all(&names, Instant::now() + PATIENCE).await.map_err(|e| of_blobs(&e))?;
        let blobs = opened.ok_or_else(|| AwsError::unavailable("the object was just replaced"))?;
        for ((name, mut range), blob) in wanted.into_iter().zip(blobs) {
            while !range.is_empty() {
                let read = self.blobs.read(&blob, range.clone(), Instant::now() + PATIENCE).await;
                let data = read.map_err(|e| of_blobs(&e))?;
                if data.is_empty() {
                    return Err(AwsError::internal(format!("{name} is shorter than its object says")));
                }
                range.start += data.len() as u64;
                if chunks.send(Ok(data)).await.is_err() {
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    fn chunks(self: &Arc<Self>, account: &AccountId, object: &Object, range: Range<u64>) -> mpsc::Receiver<Piece> {
        let (sender, receiver) = mpsc::channel(AHEAD);
        let (ctx, wanted) = (self.clone(), touched(account, object, range));
        tokio::spawn(async move {
            if let Err(e) = ctx.read(wanted, &sender).await {
                tracing::warn!(error = %e, cause = e.cause.as_deref().unwrap_or_default(), "an object can't be read");
                // Fails where the client has gone.
                let _ = sender.send(Err(Box::new(e))).await;
            }
        });
        receiver
    }

    /// The whole range in memory.
    async fn whole(
        self: &Arc<Self>,
        account: &AccountId,
        object: &Object,
        range: Range<u64>,
    ) -> Result<Bytes, AwsError> {
        let length = range.end - range.start;
        let mut chunks = self.chunks(account, object, range);
        let mut whole = BytesMut::new();
        while let Some(chunk) = chunks.recv().await {
            whole.extend_from_slice(&chunk.map_err(error_of)?);
        }
        match whole.len() as u64 == length {
            true => Ok(whole.freeze()),
            false => Err(AwsError::internal("an object's contents ended early")),
        }
    }

    /// The same for a copy, at most [`COPY_BYTES_MAX`]; with its place among all copies.
    pub async fn copied(
        self: &Arc<Self>,
        call: &Call,
        account: &AccountId,
        object: &Object,
        range: Range<u64>,
    ) -> Result<(Bytes, OwnedSemaphorePermit), AwsError> {
        let length = range.end - range.start;
        if length > COPY_BYTES_MAX {
            let most = COPY_BYTES_MAX >> 20;
            return Err(request(format!("One request can copy {most} MiB at most. Copy larger objects in parts.")));
        }
        let room = self.copies.clone().acquire_many_owned((length >> 10) as u32 + 1);
        let room = tokio::time::timeout_at(call.deadline, room).await.map_err(|_| errors::conflict())?;
        let room = room.map_err(AwsError::internal)?;
        Ok((self.whole(account, object, range).await?, room))
    }

    pub async fn answer(
        self: &Arc<Self>,
        account: &AccountId,
        object: &Object,
        range: Range<u64>,
        status: Option<StatusCode>,
    ) -> Result<ContentResponse, AwsError> {
        let body = if range.end - range.start <= AT_ONCE {
            Body::Whole(self.whole(account, object, range).await?)
        } else {
            let mut rest = self.chunks(account, object, range);
            let first = rest.recv().await.ok_or_else(|| AwsError::internal("an object without contents"))?;
            Body::Pieces { first: first.map_err(error_of)?, rest }
        };
        Ok(ContentResponse { status, content_type: None, body })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::{About, Piece};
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
    fn ranges_are_read_as_http_says() {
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
    fn a_range_touches_some_pieces() {
        let account = "111122223333".parse().unwrap();
        let mut object = Object::new(About::default());
        object.pieces = [(1, 5), (2, 5), (3, 1)].map(|(id, bytes)| Piece { id: [id; 16], bytes }).into();
        let touched = |object: &Object, range| {
            let all = touched(&account, object, range).into_iter();
            all.map(|(name, range)| (name[name.len() - 2..].to_owned(), range)).collect::<Vec<_>>()
        };
        let is = |id: &str, range| (id.to_owned(), range);
        assert_eq!(touched(&object, 0..11), [is("01", 0..5), is("02", 0..5), is("03", 0..1)]);
        assert_eq!(touched(&object, 4..6), [is("01", 4..5), is("02", 0..1)]);
        assert_eq!(touched(&object, 5..5), []);
        object.borrowed = Some("s3/logs/a".to_owned());
        assert_eq!(touched(&object, 5..7), [is("/a", 5..7)]);
    }
}
