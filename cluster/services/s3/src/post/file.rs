//! The file of a form, as the body of a PutObject.

use super::form::{FileParser, malformed};
use breakwater_aws::AwsError;
use breakwater_front::{BoxError, RouteBody};
use bytes::Bytes;
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use std::ops::RangeInclusive;

/// Fields after the file are ignored. This many bytes of them are read, so that the connection can be reused.
const TRAILING_BYTES_MAX: usize = 1 << 20;

struct File {
    parser: FileParser,
    /// Input that was read with the fields.
    first: Option<Bytes>,
    form: RouteBody,
    sizes: RangeInclusive<u64>,
    bytes: u64,
}

impl File {
    async fn input(&mut self) -> Option<Bytes> {
        match self.first.take() {
            Some(first) => Some(first),
            None => Some(self.form.frame().await?.ok()?.into_data().unwrap_or_default()),
        }
    }

    fn size_error(&self, code: &'static str, message: &'static str, member: &str, limit: u64) -> AwsError {
        AwsError::client(code, message).with_extra("ProposedSize", self.bytes.into()).with_extra(member, limit.into())
    }

    /// Returns None only if the file is complete and has an allowed size.
    async fn next(&mut self) -> Result<Option<Bytes>, AwsError> {
        let (min, max) = (*self.sizes.start(), *self.sizes.end());
        while !self.parser.is_done() {
            let input = self.input().await.ok_or_else(malformed)?;
            let contents = self.parser.push(input);
            self.bytes += contents.len() as u64;
            if self.bytes > max {
                let message = "Your proposed upload exceeds the maximum allowed size";
                return Err(self.size_error("EntityTooLarge", message, "MaxSizeAllowed", max));
            }
            if !contents.is_empty() {
                return Ok(Some(contents));
            }
        }
        if self.bytes < min {
            let message = "Your proposed upload is smaller than the minimum allowed size";
            return Err(self.size_error("EntityTooSmall", message, "MinSizeAllowed", min));
        }
        let mut trailing_bytes = 0;
        while trailing_bytes < TRAILING_BYTES_MAX
            && let Some(input) = self.input().await
        {
            trailing_bytes += input.len();
        }
        Ok(None)
    }
}

/// An error of the body becomes the error of the PutObject, which then stores nothing.
pub fn body(parser: FileParser, first: Bytes, form: RouteBody, sizes: RangeInclusive<u64>) -> RouteBody {
    let file = File { parser, first: Some(first), form, sizes, bytes: 0 };
    let frames = futures::stream::try_unfold(file, |mut file| async move {
        let contents = file.next().await?;
        Ok::<_, BoxError>(contents.map(|contents| (Frame::data(contents), file)))
    });
    RouteBody::new(StreamBody::new(frames))
}
