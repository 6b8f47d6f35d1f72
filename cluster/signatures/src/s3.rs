//! S3's extensions to signatures: unsigned bodies, signed chunks, and presigned URLs that are valid for a week.
//!
//! Chunks are as in <https://docs.aws.amazon.com/AmazonS3/latest/API/sigv4-streaming.html>.

use crate::SKEW_S_MAX;
use crate::canonical::sha256_hex;
use crate::claim::Claim;
use crate::key::SigningKey;
use crate::legacy::is_legacy;
use crate::verify::{SignedRequest, Verifier};
use breakwater_aws::call::Principal;
use breakwater_aws::error::AwsError;
use bytes::{Bytes, BytesMut};
use http::HeaderMap;
use std::sync::Arc;
use subtle::ConstantTimeEq;

/// The service's name in credential scopes.
pub const S3: &str = "s3";
const WEEK_S: i64 = 7 * 86_400;
const HASH: &str = "x-amz-content-sha256";
const UNSIGNED: &str = "UNSIGNED-PAYLOAD";
/// The maximum length of a chunk header or trailer line.
const LINE_BYTES_MAX: usize = 8 << 10;
const TRAILERS_MAX: usize = 16;

fn refused(code: &'static str, status: u16, message: &'static str) -> AwsError {
    AwsError::new(code, status, message)
}

fn incomplete() -> AwsError {
    refused("IncompleteBody", 400, "The request body terminated unexpectedly")
}

fn mismatch() -> AwsError {
    refused(
        "SignatureDoesNotMatch",
        403,
        "The request signature we calculated does not match the signature you provided. Check your key and signing method.",
    )
}

/// Whether a request has no credentials at all.
pub fn is_unsigned(headers: &HeaderMap, query: Option<&str>) -> bool {
    let in_query = query.is_some_and(|query| query.contains("X-Amz-")) || is_legacy(query);
    !headers.contains_key(http::header::AUTHORIZATION) && !in_query
}

pub(crate) fn check_time(claim: &Claim<'_>, now: i64) -> Result<(), AwsError> {
    let valid_for_s = claim.expires_s.map_or(SKEW_S_MAX, |expires_s| expires_s.clamp(0, WEEK_S));
    let is_late = claim.unix_s < now.saturating_sub(valid_for_s);
    if claim.presigned && is_late {
        return Err(refused("AccessDenied", 403, "Request has expired"));
    }
    if is_late || claim.unix_s > now.saturating_add(SKEW_S_MAX) {
        let message = "The difference between the request time and the current time is too large.";
        return Err(refused("RequestTimeTooSkewed", 403, message));
    }
    Ok(())
}

/// Verifies the chunks of a body. Each signature covers the previous one.
struct Chain {
    key: Arc<SigningKey>,
    /// The timestamp and scope lines of each string to sign.
    lines: String,
    last: String,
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

/// The decoder of an `aws-chunked` body.
pub struct Chunks {
    /// None where the chunks aren't signed.
    chain: Option<Chain>,
    has_trailers: bool,
}

/// The principal that signed an S3 request, and the decoder of its body if that is chunked.
pub struct SignedObject {
    pub principal: Arc<Principal>,
    pub chunks: Option<Chunks>,
    /// When the request was signed, if it is a presigned URL of version 4.
    pub presigned_unix_s: Option<i64>,
}

impl Verifier {
    /// Like [`Verifier::verify`], for S3. `path` includes the bucket, even for a virtual-hosted request.
    pub fn verify_object(&self, request: &SignedRequest<'_>, path: &str) -> Result<SignedObject, AwsError> {
        if is_legacy(request.query) {
            let principal = self.verify_legacy(&SignedRequest { path, ..*request })?;
            return Ok(SignedObject { principal, chunks: None, presigned_unix_s: None });
        }
        let claim = Claim::read(request.headers, request.query)?;
        let payload_hash = request.headers.get(HASH).and_then(|hash| hash.to_str().ok());
        let payload_hash = match payload_hash {
            Some(payload_hash) => payload_hash,
            None if claim.presigned => UNSIGNED,
            None => {
                let message = "Missing required header for this request: x-amz-content-sha256";
                return Err(refused("MissingSecurityHeader", 400, message));
            }
        };
        let found = self.check(S3, false, request, &claim, payload_hash.as_bytes())?;
        let chunks = match payload_hash.strip_prefix("STREAMING-") {
            Some(form) => {
                let (form, has_trailers) = form.strip_suffix("-TRAILER").map_or((form, false), |form| (form, true));
                let chain = match form {
                    UNSIGNED => None,
                    "AWS4-HMAC-SHA256-PAYLOAD" => {
                        let (_, scope) = claim.credential.split_once('/').unwrap_or_default();
                        let lines = format!("{}\n{scope}", claim.timestamp);
                        Some(Chain { key: found.key, lines, last: claim.signature.to_string() })
                    }
                    _ => return Err(refused("InvalidRequest", 400, "The payload signing method is not supported.")),
                };
                Some(Chunks { chain, has_trailers })
            }
            None => {
                if payload_hash != UNSIGNED && payload_hash.as_bytes() != sha256_hex(request.body) {
                    let message = "The provided 'x-amz-content-sha256' header does not match what was computed.";
                    return Err(refused("XAmzContentSHA256Mismatch", 400, message));
                }
                None
            }
        };
        Ok(SignedObject {
            principal: found.principal,
            chunks,
            presigned_unix_s: claim.presigned.then_some(claim.unix_s),
        })
    }
}

/// Removes the first line from `rest` and returns it without its line ending.
fn line<'b>(rest: &mut &'b [u8]) -> Result<&'b str, AwsError> {
    let end = rest.iter().take(LINE_BYTES_MAX).position(|byte| *byte == b'\n').ok_or_else(incomplete)?;
    let (line, after) = (&rest[..end], &rest[end + 1..]);
    *rest = after;
    std::str::from_utf8(line.strip_suffix(b"\r").unwrap_or(line)).map_err(|_| incomplete())
}

/// Names and values.
type Trailers = Vec<(String, String)>;

impl Chunks {
    /// Decodes the body into its contents and trailing headers.
    pub fn read(mut self, body: &[u8]) -> Result<(Bytes, Trailers), AwsError> {
        let mut rest = body;
        let mut contents = BytesMut::with_capacity(body.len());
        loop {
            let first = line(&mut rest)?;
            let (length, more) = first.split_once(';').unwrap_or((first, ""));
            let length = usize::from_str_radix(length.trim(), 16).map_err(|_| incomplete())?;
            let (data, after) = rest.split_at_checked(length).ok_or_else(incomplete)?;
            if let Some(chain) = &mut self.chain {
                let signature = more.strip_prefix("chunk-signature=").ok_or_else(mismatch)?;
                chain.check("AWS4-HMAC-SHA256-PAYLOAD", &[&sha256_hex(b""), &sha256_hex(data)], signature)?;
            }
            contents.extend_from_slice(data);
            rest = after;
            if length == 0 {
                break;
            }
            if !line(&mut rest)?.is_empty() {
                return Err(incomplete());
            }
        }
        let trailers = if self.has_trailers { self.trailers(rest)? } else { Vec::new() };
        Ok((contents.freeze(), trailers))
    }

    fn trailers(&mut self, mut rest: &[u8]) -> Result<Trailers, AwsError> {
        let (mut all, mut signature) = (Trailers::new(), None);
        while !rest.is_empty() {
            let line = line(&mut rest)?;
            if line.is_empty() {
                break;
            }
            let (name, value) = line.split_once(':').ok_or_else(incomplete)?;
            let (name, value) = (name.trim().to_ascii_lowercase(), value.trim().to_owned());
            match name == "x-amz-trailer-signature" {
                true => signature = Some(value),
                false => all.push((name, value)),
            }
            if all.len() > TRAILERS_MAX {
                return Err(incomplete());
            }
        }
        if let Some(chain) = &mut self.chain {
            let signed: String = all.iter().map(|(name, value)| format!("{name}:{value}\n")).collect();
            let signature = signature.ok_or_else(mismatch)?;
            chain.check("AWS4-HMAC-SHA256-TRAILER", &[&sha256_hex(signed.as_bytes())], &signature)?;
        }
        Ok(all)
    }
}

#[cfg(test)]
#[path = "s3_tests.rs"]
mod tests;
