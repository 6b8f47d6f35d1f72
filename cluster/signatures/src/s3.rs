//! S3's extensions to signatures: unsigned bodies, signed chunks, and presigned URLs that are valid for a week.

use crate::SKEW_S_MAX;
use crate::claim::Claim;
use crate::legacy::is_legacy;
use crate::payload::{Chain, HASH_HEADER, Payload, UNSIGNED};
use crate::verify::{SignedRequest, Verifier};
use breakwater_aws::call::Principal;
use breakwater_aws::error::AwsError;
use http::HeaderMap;
use std::sync::Arc;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

/// The service's name in credential scopes.
pub const S3: &str = "s3";
const WEEK_S: i64 = 7 * 86_400;

fn refused(code: &'static str, status: u16, message: &'static str) -> AwsError {
    AwsError::new(code, status, message)
}

/// Whether a request has no credentials at all.
pub fn is_unsigned(headers: &HeaderMap, query: Option<&str>) -> bool {
    let in_query = query.is_some_and(|query| query.contains("X-Amz-")) || is_legacy(query);
    !headers.contains_key(http::header::AUTHORIZATION) && !in_query
}

fn rfc3339(unix_s: i64) -> Option<String> {
    OffsetDateTime::from_unix_timestamp(unix_s).ok()?.format(&Rfc3339).ok()
}

pub(crate) fn check_time(claim: &Claim<'_>, now: i64) -> Result<(), AwsError> {
    let valid_for_s = claim.expires_s.map_or(SKEW_S_MAX, |expires_s| expires_s.clamp(0, WEEK_S));
    let is_late = claim.unix_s < now.saturating_sub(valid_for_s);
    if claim.presigned && is_late {
        return Err(refused("AccessDenied", 403, "Request has expired")
            .with_extra("X-Amz-Expires", valid_for_s.into())
            .with_extra("Expires", rfc3339(claim.unix_s.saturating_add(valid_for_s)).into())
            .with_extra("ServerTime", rfc3339(now).into()));
    }
    if is_late || claim.unix_s > now.saturating_add(SKEW_S_MAX) {
        let message = "The difference between the request time and the current time is too large.";
        return Err(refused("RequestTimeTooSkewed", 403, message)
            .with_extra("RequestTime", claim.timestamp.to_string().into())
            .with_extra("ServerTime", rfc3339(now).into())
            .with_extra("MaxAllowedSkewMilliseconds", (SKEW_S_MAX * 1_000).into()));
    }
    Ok(())
}

/// The principal that signed an S3 request, and the decoder of its body.
pub struct SignedObject {
    pub principal: Arc<Principal>,
    pub payload: Payload,
    /// When the request was signed, if it is a presigned URL of version 4.
    pub presigned_unix_s: Option<i64>,
}

impl Verifier {
    /// Like [`Verifier::verify`], for S3. `path` includes the bucket, even for a virtual-hosted request. The body
    /// isn't read: the returned decoder verifies it.
    pub fn verify_object(&self, request: &SignedRequest<'_>, path: &str) -> Result<SignedObject, AwsError> {
        if is_legacy(request.query) {
            let principal = self.verify_legacy(&SignedRequest { path, ..*request })?;
            return Ok(SignedObject { principal, payload: Payload::UNSIGNED, presigned_unix_s: None });
        }
        let claim = Claim::read(request.headers, request.query)?;
        let payload_hash = request.headers.get(HASH_HEADER).and_then(|hash| hash.to_str().ok());
        let payload_hash = match payload_hash {
            Some(payload_hash) => payload_hash,
            None if claim.presigned => UNSIGNED,
            None => {
                let message = "Missing required header for this request: x-amz-content-sha256";
                return Err(refused("MissingSecurityHeader", 400, message));
            }
        };
        let found = self.check(S3, false, request, &claim, payload_hash.as_bytes())?;
        let payload = Payload::new(payload_hash, || {
            let (_, scope) = claim.credential.split_once('/').unwrap_or_default();
            let lines = format!("{}\n{scope}", claim.timestamp);
            Some(Chain { key: found.key, lines, last: claim.signature.to_string() })
        })?;
        let presigned_unix_s = claim.presigned.then_some(claim.unix_s);
        Ok(SignedObject { principal: found.principal, payload, presigned_unix_s })
    }
}

#[cfg(test)]
#[path = "s3_tests.rs"]
mod tests;
