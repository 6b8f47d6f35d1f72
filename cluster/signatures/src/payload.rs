//! Decodes and verifies the body of an S3 request as it arrives: its SHA-256, or its `aws-chunked` framing with the
//! chunks' signatures and the trailers.
//!
//! Chunks are as in <https://docs.aws.amazon.com/AmazonS3/latest/API/sigv4-streaming.html>.

use crate::canonical::sha256_hex;
use crate::key::SigningKey;
use breakwater_aws::error::AwsError;
use bytes::{Buf, Bytes};
use http::HeaderMap;
use sha2::{Digest, Sha256};
use std::collections::VecDeque;
use std::sync::Arc;
use subtle::ConstantTimeEq;

pub(crate) const HASH_HEADER: &str = "x-amz-content-sha256";
pub(crate) const UNSIGNED: &str = "UNSIGNED-PAYLOAD";
const SIGNED_CHUNK: &str = "AWS4-HMAC-SHA256-PAYLOAD";
/// The maximum length of a chunk header or trailer line.
const LINE_BYTES_MAX: usize = 8 << 10;
/// Empty lines count, because clients differ in where they send them.
const TRAILER_LINES_MAX: usize = 20;

/// Names in lower case, and values.
pub type Trailers = Vec<(String, String)>;

fn incomplete() -> AwsError {
    AwsError::client("IncompleteBody", "The request body terminated unexpectedly")
}

fn mismatch() -> AwsError {
    AwsError::new(
        "SignatureDoesNotMatch",
        403,
        "The request signature we calculated does not match the signature you provided. Check your key and signing method.",
    )
}

/// Verifies the chunks of a body. Each signature covers the previous one.
pub(crate) struct Chain {
    pub key: Arc<SigningKey>,
    /// The timestamp and scope lines of each string to sign.
    pub lines: String,
    pub last: String,
}

impl Chain {
    fn check(&mut self, algorithm: &str, hashes: &[&[u8]], signature: &str) -> Result<(), AwsError> {
        let mut text = format!("{algorithm}\n{}\n{}", self.lines, self.last).into_bytes();
        for hash in hashes {
            text.push(b'\n');
            text.extend_from_slice(hash);
        }
        let ours = hex::encode(self.key.sign(&text));
        if !bool::from(ours.as_bytes().ct_eq(signature.as_bytes())) {
            return Err(mismatch());
        }
        self.last = ours;
        Ok(())
    }
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Position {
    #[default]
    Header,
    Data {
        remaining: u64,
    },
    /// The line break after a chunk's data.
    DataEnd,
    Trailers {
        lines: usize,
    },
}

#[derive(Default)]
struct Chunks {
    /// None if the chunks aren't signed.
    chain: Option<Chain>,
    has_trailers: bool,
    position: Position,
    /// The start of a line whose end hasn't arrived.
    line: Vec<u8>,
    hash: Sha256,
    /// Of the current chunk, or of the trailers.
    signature: String,
    trailers: Trailers,
}

impl Chunks {
    fn push(&mut self, mut data: Bytes, contents: &mut VecDeque<Bytes>) -> Result<(), AwsError> {
        while !data.is_empty() {
            if let Position::Data { remaining } = self.position {
                let taken = data.split_to(remaining.min(data.len() as u64) as usize);
                if self.chain.is_some() {
                    self.hash.update(&taken);
                }
                self.position = match remaining - taken.len() as u64 {
                    0 => self.check_chunk().map(|()| Position::DataEnd)?,
                    remaining => Position::Data { remaining },
                };
                contents.push_back(taken);
                continue;
            }
            let end = data.iter().position(|byte| *byte == b'\n');
            let length = end.map_or(data.len(), |end| end + 1);
            if self.line.len() + length > LINE_BYTES_MAX {
                return Err(incomplete());
            }
            self.line.extend_from_slice(&data[..length]);
            data.advance(length);
            if end.is_some() {
                let line = String::from_utf8(std::mem::take(&mut self.line)).map_err(|_| incomplete())?;
                self.position = self.read_line(line.trim_end_matches(['\r', '\n']))?;
            }
        }
        Ok(())
    }

    fn check_chunk(&mut self) -> Result<(), AwsError> {
        let Some(chain) = &mut self.chain else { return Ok(()) };
        let hash = hex::encode(self.hash.finalize_reset());
        chain.check(SIGNED_CHUNK, &[&sha256_hex(b""), hash.as_bytes()], &std::mem::take(&mut self.signature))
    }

    /// Returns the position after the line.
    fn read_line(&mut self, line: &str) -> Result<Position, AwsError> {
        match self.position {
            Position::Header => {
                let (length, extension) = line.split_once(';').unwrap_or((line, ""));
                let remaining = u64::from_str_radix(length.trim(), 16).map_err(|_| incomplete())?;
                if self.chain.is_some() {
                    extension.strip_prefix("chunk-signature=").ok_or_else(mismatch)?.clone_into(&mut self.signature);
                }
                match remaining {
                    0 => self.check_chunk().map(|()| Position::Trailers { lines: 0 }),
                    remaining => Ok(Position::Data { remaining }),
                }
            }
            Position::DataEnd if line.is_empty() => Ok(Position::Header),
            Position::Trailers { lines } if lines < TRAILER_LINES_MAX => {
                if self.has_trailers && !line.is_empty() {
                    let (name, value) = line.split_once(':').ok_or_else(incomplete)?;
                    let (name, value) = (name.trim().to_ascii_lowercase(), value.trim().to_owned());
                    match name == "x-amz-trailer-signature" {
                        true => self.signature = value,
                        false => self.trailers.push((name, value)),
                    }
                }
                Ok(Position::Trailers { lines: lines + 1 })
            }
            Position::Data { .. } | Position::DataEnd | Position::Trailers { .. } => Err(incomplete()),
        }
    }

    fn finish(mut self) -> Result<Trailers, AwsError> {
        if !matches!(self.position, Position::Trailers { .. }) || !self.line.is_empty() {
            return Err(incomplete());
        }
        if let Some(chain) = self.chain.as_mut().filter(|_| self.has_trailers) {
            let signed: String = self.trailers.iter().map(|(name, value)| format!("{name}:{value}\n")).collect();
            chain.check("AWS4-HMAC-SHA256-TRAILER", &[&sha256_hex(signed.as_bytes())], &self.signature)?;
        }
        Ok(self.trailers)
    }
}

enum Form {
    Unsigned,
    Hashed { expected: String, hash: Sha256 },
    Chunked(Box<Chunks>),
}

/// The decoder of a body. Its output is authentic only after [`Payload::finish`] has succeeded.
pub struct Payload(Form);

impl Payload {
    pub(crate) const UNSIGNED: Payload = Payload(Form::Unsigned);

    /// `payload_hash` is the value of `x-amz-content-sha256`. `chain` is called only for signed chunks.
    pub(crate) fn new(payload_hash: &str, chain: impl FnOnce() -> Option<Chain>) -> Result<Payload, AwsError> {
        let Some(method) = payload_hash.strip_prefix("STREAMING-") else {
            return Ok(match payload_hash {
                UNSIGNED => Payload::UNSIGNED,
                expected => Payload(Form::Hashed { expected: expected.to_owned(), hash: Sha256::new() }),
            });
        };
        let (method, has_trailers) = method.strip_suffix("-TRAILER").map_or((method, false), |method| (method, true));
        let unsupported = || AwsError::client("InvalidRequest", "The payload signing method is not supported.");
        let chain = match method {
            UNSIGNED => None,
            SIGNED_CHUNK => Some(chain().ok_or_else(unsupported)?),
            _ => return Err(unsupported()),
        };
        Ok(Payload(Form::Chunked(Box::new(Chunks { chain, has_trailers, ..Chunks::default() }))))
    }

    /// For a request without a signature, which can still have a hash or unsigned chunks.
    pub fn without_signature(headers: &HeaderMap) -> Result<Payload, AwsError> {
        Payload::new(headers.get(HASH_HEADER).and_then(|hash| hash.to_str().ok()).unwrap_or(UNSIGNED), || None)
    }

    /// Whether the contents are shorter than the body.
    pub fn is_chunked(&self) -> bool {
        matches!(self.0, Form::Chunked(_))
    }

    /// Whether [`Payload::push`] hashes its input.
    pub fn is_hashed(&self) -> bool {
        match &self.0 {
            Form::Unsigned => false,
            Form::Hashed { .. } => true,
            Form::Chunked(chunks) => chunks.chain.is_some(),
        }
    }

    /// Decodes the next bytes of the body, and appends the contents in them to `contents`.
    pub fn push(&mut self, data: Bytes, contents: &mut VecDeque<Bytes>) -> Result<(), AwsError> {
        match &mut self.0 {
            Form::Chunked(chunks) => return chunks.push(data, contents),
            Form::Hashed { hash, .. } => hash.update(&data),
            Form::Unsigned => {}
        }
        contents.push_back(data);
        Ok(())
    }

    /// Checks that the body was complete and authentic.
    pub fn finish(self) -> Result<Trailers, AwsError> {
        match self.0 {
            Form::Unsigned => Ok(Trailers::new()),
            Form::Chunked(chunks) => chunks.finish(),
            Form::Hashed { expected, hash } => {
                let message = "The provided 'x-amz-content-sha256' header does not match what was computed.";
                let matches = hex::encode(hash.finalize()) == expected;
                matches.then(Trailers::new).ok_or_else(|| AwsError::client("XAmzContentSHA256Mismatch", message))
            }
        }
    }

    /// Decodes a complete body into its contents and trailers.
    pub fn read(mut self, body: Bytes) -> Result<(Bytes, Trailers), AwsError> {
        let mut decoded = VecDeque::new();
        if !self.is_chunked() {
            self.push(body.clone(), &mut decoded)?;
            return Ok((body, self.finish()?));
        }
        let mut contents = Vec::with_capacity(body.len());
        // Small steps keep the list short if the chunks are tiny.
        for step in body.chunks(64 << 10) {
            self.push(body.slice_ref(step), &mut decoded)?;
            decoded.drain(..).for_each(|data| contents.extend_from_slice(&data));
        }
        Ok((contents.into(), self.finish()?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::derive_signing_key;
    use proptest::prelude::*;

    /// The example of S3's reference, "Transferring payload in multiple chunks".
    const SEED: &str = "4f232c4386841ef735655705268965c44a0e4690baa4adea153f7db9fa80a0a9";
    const CHUNKS: [(usize, &str); 3] = [
        (65_536, "ad80c730a21e5b8d04586a2213dd63b9a0e99e0e2307b0ade35a65485a288648"),
        (1_024, "0055627c9e194cb4542bae2aa5492e3c1575bbb81b612b7d234b86a503ef5497"),
        (0, "b6c6ea8a5354eaf15b3cb7646744f4275b71ea724fed81ceb9323e279d449df9"),
    ];
    const WITH_TRAILER: &str = "STREAMING-UNSIGNED-PAYLOAD-TRAILER";

    /// Decodes a body that arrives `step` bytes at a time. An error is its code.
    fn decode(payload_hash: &str, body: &[u8], step: usize) -> Result<(Vec<u8>, Trailers), String> {
        let key = derive_signing_key("wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY", "20130524", "us-east-1", "s3");
        let lines = "20130524T000000Z\n20130524/us-east-1/s3/aws4_request".to_owned();
        let chain = || Some(Chain { key: Arc::new(key), lines, last: SEED.to_owned() });
        let decoded = Payload::new(payload_hash, chain).and_then(|mut payload| {
            let mut contents = VecDeque::new();
            body.chunks(step).try_for_each(|data| payload.push(Bytes::copy_from_slice(data), &mut contents))?;
            Ok((contents.into_iter().flatten().collect(), payload.finish()?))
        });
        decoded.map_err(|e| e.code.into_owned())
    }

    #[test]
    fn signed_chunks_are_verified_however_they_arrive() {
        let mut body = Vec::new();
        for (length, signature) in CHUNKS {
            body.extend(format!("{length:x};chunk-signature={signature}\r\n").into_bytes());
            body.resize(body.len() + length, b'a');
            body.extend(b"\r\n");
        }
        let mut changed = body.clone();
        changed[40_000] = b'b';
        for step in [1, 7, 65_600, body.len()] {
            let decode = |body| decode("STREAMING-AWS4-HMAC-SHA256-PAYLOAD", body, step);
            assert!(decode(&body) == Ok((vec![b'a'; 66_560], Vec::new())));
            assert_eq!(decode(&changed).unwrap_err(), "SignatureDoesNotMatch");
            assert_eq!(decode(&body[..body.len() - 86]).unwrap_err(), "IncompleteBody");
        }
        let unsigned_trailers = decode("STREAMING-AWS4-HMAC-SHA256-PAYLOAD-TRAILER", &body, 1_000);
        assert_eq!(unsigned_trailers.unwrap_err(), "SignatureDoesNotMatch");
    }

    #[test]
    fn unsigned_chunks_bring_trailers() {
        let read = |body: &str| decode(WITH_TRAILER, body.as_bytes(), 2);
        let (contents, trailers) = read("3\r\nabc\r\n2\r\nde\r\n0\r\nx-amz-checksum-crc32:hYfWuQ==\r\n\r\n").unwrap();
        assert_eq!(contents, b"abcde");
        assert_eq!(trailers, [("x-amz-checksum-crc32".to_owned(), "hYfWuQ==".to_owned())]);
        assert_eq!(read("0\r\n\r\n").unwrap().0, b"");
        let (long_line, many_lines) = ("0".repeat(9_000) + "\r\n", "0".to_owned() + &"\r\n".repeat(30));
        let broken = ["", "3", "3\r\nab", "3\r\nabcd\r\n0\r\n", "x\r\n", "ffffffffffffffffff\r\n", "3\r\nabc\r\n"];
        for body in broken.into_iter().chain([&*long_line, &*many_lines]) {
            assert_eq!(read(body).unwrap_err(), "IncompleteBody", "{body:?}");
        }
    }

    #[test]
    fn a_hash_covers_the_complete_body() {
        let hash = hex::encode(Sha256::digest(b"abcde"));
        assert_eq!(decode(&hash, b"abcde", 2).unwrap().0, b"abcde");
        assert_eq!(decode(&hash, b"abcd", 2).unwrap_err(), "XAmzContentSHA256Mismatch");
    }

    proptest! {
        #[test]
        fn the_result_is_independent_of_how_a_body_arrives(body in "([0-3]|ab|a:b|;|\r\n|\r\n0\r\n){0,12}", step in 1_usize..9) {
            let complete = Payload::new(WITH_TRAILER, || None).unwrap().read(Bytes::from(body.clone()));
            let complete = complete.map(|(contents, trailers)| (contents.to_vec(), trailers));
            prop_assert_eq!(decode(WITH_TRAILER, body.as_bytes(), step), complete.map_err(|e| e.code.into_owned()));
        }
    }
}
