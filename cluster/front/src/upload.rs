//! The body of an S3 upload. The operation reads it as a stream, after the request has been authorized.

use crate::body::{Bodies, BodyError, Sent};
use crate::connection::{BoxError, Connection, Phase, RouteBody};
use crate::objects;
use breakwater_aws::content::{BodySource, NextBytes, RequestBody};
use breakwater_aws::error::AwsError;
use breakwater_protocols::{Model, Request};
use breakwater_signatures::{Payload, Trailers};
use bytes::Bytes;
use http::request::Parts;
use http::{HeaderMap, Method, header};
use http_body_util::{BodyExt, Either};
use hyper::body::{Body, Incoming};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, timeout};

/// A client must send this much within each timeout, because its upload holds memory that others may wait for.
const PROGRESS_BYTES: usize = 256 << 10;
/// Up to this many bytes are hashed on the request's task, and more on a blocking thread.
const INLINE_HASH_BYTES_MAX: usize = 64 << 10;

fn incomplete() -> AwsError {
    let message = "You did not provide the number of bytes specified by the Content-Length HTTP header";
    AwsError::client("IncompleteBody", message)
}

fn timed_out() -> AwsError {
    let message = "Your socket connection to the server was not read from or written to within the timeout period. Idle \
                   connections will be closed.";
    AwsError::client("RequestTimeout", message)
}

fn number(headers: &HeaderMap, name: &str) -> Option<u64> {
    headers.get(name)?.to_str().ok()?.parse().ok()
}

/// Whether the body of a request to S3 is the contents of an object.
fn has_contents(model: &Model, parts: &Parts) -> bool {
    if parts.method != Method::PUT {
        return false;
    }
    let Ok(parts) = objects::normalized(parts) else { return false };
    let request = Request { parts: &parts, body: b"" };
    let operation = model.protocol(&request).and_then(|protocol| protocol.operation(model, &request).ok());
    operation.is_some_and(|operation| operation.takes_bytes())
}

/// A body as it arrives from the client.
pub struct Upload {
    body: Either<Incoming, RouteBody>,
    length: Option<u64>,
    connection: Arc<Connection>,
    timeout: Duration,
    /// The bytes received and the time spent waiting for the client, since the timeout last started.
    progress: (usize, Duration),
    _permit: Option<OwnedSemaphorePermit>,
}

impl Upload {
    /// Takes the body out of `sent` if it is to be streamed. Waits while too many uploads are in progress.
    pub async fn take(
        sent: &mut Sent,
        model: &Model,
        parts: &Parts,
        bodies: &Bodies,
        connection: &Arc<Connection>,
        body_timeout: Duration,
    ) -> Result<Option<Upload>, BodyError> {
        let body = match std::mem::replace(sent, Sent::Whole(Bytes::new())) {
            Sent::Incoming(body) if !body.is_end_stream() && has_contents(model, parts) => Either::Left(body),
            Sent::Stream(body) if has_contents(model, parts) => Either::Right(body),
            other => {
                *sent = other;
                return Ok(None);
            }
        };
        let upload = Upload::new(body, &parts.headers, connection, body_timeout);
        let permit = timeout(body_timeout, bodies.uploads.clone().acquire_owned()).await;
        let permit = permit.ok().and_then(Result::ok).ok_or(BodyError::NoRoom)?;
        Ok(Some(Upload { _permit: Some(permit), ..upload }))
    }

    pub fn new(
        body: Either<Incoming, RouteBody>,
        headers: &HeaderMap,
        connection: &Arc<Connection>,
        timeout: Duration,
    ) -> Upload {
        connection.set_unread_body(true);
        connection.enter(Phase::Busy);
        let length = number(headers, header::CONTENT_LENGTH.as_str());
        Upload { body, length, connection: connection.clone(), timeout, progress: Default::default(), _permit: None }
    }

    pub fn into_body(self) -> RequestBody {
        RequestBody { length: self.length, trailer: None, source: Box::new(self) }
    }

    async fn read(&mut self) -> Result<Option<Bytes>, AwsError> {
        let failed = |e: BoxError| e.downcast::<AwsError>().map_or_else(|_| incomplete(), |e| *e);
        loop {
            let ((bytes, waited), start) = (self.progress, Instant::now());
            let frame = timeout(self.timeout.saturating_sub(waited), self.body.frame()).await;
            let Some(frame) = frame.map_err(|_| timed_out())? else {
                self.connection.set_unread_body(false);
                return Ok(None);
            };
            let data = frame.map_err(failed)?.into_data().unwrap_or_default();
            self.progress = match bytes + data.len() {
                PROGRESS_BYTES.. => Default::default(),
                bytes => (bytes, waited + start.elapsed()),
            };
            if !data.is_empty() {
                return Ok(Some(data));
            }
        }
    }
}

impl BodySource for Upload {
    fn next(&mut self) -> NextBytes<'_> {
        Box::pin(self.read())
    }
}

/// The contents of a body, which end in an error unless they are what the client signed.
struct Verified {
    raw: Box<dyn BodySource>,
    /// None after the end or an error.
    payload: Option<Payload>,
    decoded: VecDeque<Bytes>,
    /// How much of the declared length is still to come.
    remaining: Option<u64>,
    /// Set when every check has passed.
    trailers: Option<Trailers>,
}

impl Verified {
    async fn read(&mut self) -> Result<Option<Bytes>, AwsError> {
        while self.decoded.is_empty() && self.trailers.is_none() {
            let mut payload = self.payload.take().ok_or_else(incomplete)?;
            let Some(data) = self.raw.next().await? else {
                let trailers = payload.finish()?;
                if self.remaining.is_some_and(|remaining| remaining > 0) {
                    return Err(incomplete());
                }
                self.trailers = Some(trailers);
                break;
            };
            let is_inline = !payload.is_hashed() || data.len() <= INLINE_HASH_BYTES_MAX;
            let decode = move || {
                let mut decoded = VecDeque::new();
                payload.push(data, &mut decoded).map(|()| (payload, decoded))
            };
            let (payload, decoded) = match is_inline {
                true => decode()?,
                false => tokio::task::spawn_blocking(decode).await.map_err(AwsError::internal)??,
            };
            if let Some(remaining) = &mut self.remaining {
                let bytes: usize = decoded.iter().map(Bytes::len).sum();
                *remaining = remaining.checked_sub(bytes as u64).ok_or_else(incomplete)?;
            }
            (self.payload, self.decoded) = (Some(payload), decoded);
        }
        Ok(self.decoded.pop_front())
    }
}

impl BodySource for Verified {
    fn next(&mut self) -> NextBytes<'_> {
        Box::pin(self.read())
    }

    fn trailers(&self) -> &[(String, String)] {
        self.trailers.as_deref().unwrap_or_default()
    }
}

/// Wraps a raw body in the decoder that its signature prescribes.
pub fn verified(raw: RequestBody, payload: Payload, headers: &HeaderMap) -> Result<RequestBody, AwsError> {
    let (length, trailer) = match payload.is_chunked() {
        true => (number(headers, "x-amz-decoded-content-length"), headers.get("x-amz-trailer")),
        false => (raw.length, None),
    };
    let invalid =
        |_| AwsError::client("InvalidRequest", "The value specified in the x-amz-trailer header is not supported");
    let trailer = trailer.map(|name| name.to_str().map(|name| name.trim().to_ascii_lowercase())).transpose();
    let source = Verified {
        raw: raw.source,
        payload: Some(payload),
        decoded: VecDeque::new(),
        remaining: length,
        trailers: None,
    };
    Ok(RequestBody { length, trailer: trailer.map_err(invalid)?, source: Box::new(source) })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the contents and the number of trailers, or the error's code.
    async fn read_chunked(body: &'static str, declared: &'static str) -> Result<(Vec<u8>, usize), String> {
        let mut headers = HeaderMap::new();
        headers.insert("x-amz-content-sha256", "STREAMING-UNSIGNED-PAYLOAD-TRAILER".parse().unwrap());
        headers.insert("x-amz-decoded-content-length", declared.parse().unwrap());
        let payload = Payload::without_signature(&headers).unwrap();
        let mut source = verified(Bytes::from(body).into(), payload, &headers).unwrap().source;
        let mut contents = Vec::new();
        loop {
            match source.next().await {
                Ok(Some(data)) => contents.extend(data),
                Ok(None) => return Ok((contents, source.trailers().len())),
                Err(e) => {
                    assert!(source.next().await.is_err(), "a failed stream must not end normally");
                    return Err(e.code.into_owned());
                }
            }
        }
    }

    #[tokio::test]
    async fn contents_must_have_the_declared_length() {
        let body = "3\r\nabc\r\n2\r\nde\r\n0\r\nx-amz-checksum-crc32:hYfWuQ==\r\n\r\n";
        assert_eq!(read_chunked(body, "5").await, Ok((b"abcde".to_vec(), 1)));
        for (body, declared) in [(body, "4"), (body, "6"), ("3\r\nabc\r\n", "3")] {
            assert_eq!(read_chunked(body, declared).await, Err("IncompleteBody".to_owned()));
        }
    }
}
