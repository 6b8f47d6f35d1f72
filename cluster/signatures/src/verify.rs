//! Is this request signed by who it says, now, for us?

use super::{ALGORITHM, SKEW_S_MAX, timestamp};
use crate::canonical::{self, sha256_hex};
use crate::claim::Claim;
use crate::credentials::{Credentials, Found, Lookup};
use crate::legacy::hmac_sha1;
use crate::s3::{self, S3};
use crate::sessions::Opened;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use breakwater_aws::call::Principal;
use breakwater_aws::error::AwsError;
use breakwater_types::SharedClock;
use http::HeaderMap;
use std::sync::Arc;
use subtle::ConstantTimeEq;

/// For which requests to services without regions are signed.
pub const GLOBAL_REGION: &str = "us-east-1";

/// What a signature covers.
#[derive(Clone, Copy, Debug)]
pub struct SignedRequest<'a> {
    pub method: &'a str,
    /// As sent, escapes and all.
    pub path: &'a str,
    pub query: Option<&'a str>,
    pub headers: &'a HeaderMap,
    pub body: &'a [u8],
}

/// Checks signatures for one region.
pub struct Verifier {
    region: String,
    credentials: Arc<dyn Credentials>,
    clock: SharedClock,
}

impl std::fmt::Debug for Verifier {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Verifier").field("region", &self.region).finish_non_exhaustive()
    }
}

fn invalid(message: String) -> AwsError {
    AwsError::framework("InvalidSignatureException", message)
}

impl Verifier {
    pub fn new(region: impl Into<String>, credentials: Arc<dyn Credentials>, clock: SharedClock) -> Self {
        Verifier { region: region.into(), credentials, clock }
    }

    /// Who signed the request, or AWS's error. The order of the checks is DynamoDB's. What is `global` is signed for
    /// [`GLOBAL_REGION`], or for this region.
    pub fn verify(&self, service: &str, global: bool, request: &SignedRequest<'_>) -> Result<Arc<Principal>, AwsError> {
        let claim = Claim::read(request.headers, request.query)?;
        self.check(service, global, request, &claim, &sha256_hex(request.body)).map(|found| found.principal)
    }

    /// `body_hash` is the last line of what was signed.
    pub(crate) fn check(
        &self,
        service: &str,
        global: bool,
        request: &SignedRequest<'_>,
        claim: &Claim<'_>,
        body_hash: &[u8],
    ) -> Result<Found, AwsError> {
        self.check_time(service, claim)?;
        check_signed_headers(claim, request.headers)?;
        claim.check_algorithm()?;
        let [access_key_id, date, region, scope_service, terminator] = claim.credential_parts()?;
        let expected = if global && region == GLOBAL_REGION { GLOBAL_REGION } else { &self.region };
        check_scope(expected, service, claim, date, region, scope_service, terminator)?;

        let found = match &claim.security_token {
            Some(token) => self.session(token, access_key_id, date, region, service)?,
            None => {
                let found = self.credentials.signing_key(access_key_id, date, region, service);
                found.map_err(|lookup| match lookup {
                    Lookup::Unknown => AwsError::invalid_token(),
                    Lookup::NotKnownHere => AwsError::unavailable("no signing key here for this access key and day"),
                })?
            }
        };

        let canonical = canonical::request(
            request.method,
            request.path,
            request.query,
            request.headers,
            claim,
            service == S3,
            body_hash,
        );
        let mut string_to_sign = Vec::with_capacity(160);
        for part in [ALGORITHM, "\n", &claim.timestamp, "\n", date, "/", region, "/", service, "/aws4_request\n"] {
            string_to_sign.extend_from_slice(part.as_bytes());
        }
        string_to_sign.extend_from_slice(&sha256_hex(&canonical));

        let mut ours = [0u8; 64];
        // 32 bytes always fill 64 digits.
        let _ = hex::encode_to_slice(found.key.sign(&string_to_sign), &mut ours);
        if !bool::from(ours[..].ct_eq(claim.signature.as_bytes())) {
            return Err(mismatch(&canonical, &string_to_sign));
        }
        self.check_session(&found.principal)?;
        Ok(found)
    }

    /// Who signed a text of another protocol than HTTP: the string to sign as SigV4 has it, of which the caller has checked
    /// the last line.
    pub fn verify_text(
        &self,
        service: &str,
        (access_key_id, token): (&str, Option<&str>),
        text: &str,
        signature: &str,
    ) -> Result<Arc<Principal>, AwsError> {
        let refused =
            || invalid("The request signature we calculated does not match the signature you provided.".to_owned());
        let mut lines = text.split('\n');
        let (algorithm, stamp, scope) =
            (lines.next(), lines.next().unwrap_or_default(), lines.next().unwrap_or_default());
        let at = timestamp::parse_basic(stamp).ok_or_else(refused)?;
        let day = &stamp[..8];
        let is_ours = scope == format!("{day}/{}/{service}/aws4_request", self.region);
        if algorithm != Some(ALGORITHM) || !is_ours || (self.clock.unix_s() - at).abs() > SKEW_S_MAX {
            return Err(refused());
        }
        let found = match token {
            Some(token) => self.session(token, access_key_id, day, &self.region, service)?,
            None => self
                .credentials
                .signing_key(access_key_id, day, &self.region, service)
                .map_err(|_| AwsError::invalid_token())?,
        };
        let ours = hex::encode(found.key.sign(text.as_bytes()));
        if !bool::from(ours.as_bytes().ct_eq(signature.as_bytes())) {
            return Err(refused());
        }
        self.check_session(&found.principal)?;
        Ok(found.principal)
    }

    /// Returns who signed the policy of an S3 upload form. `credential` is the key id with its scope. The policy has
    /// its own expiration, which the caller checks.
    pub fn verify_policy(
        &self,
        (credential, token): (&str, Option<&str>),
        policy: &str,
        signature: &str,
    ) -> Result<Arc<Principal>, AwsError> {
        let malformed = |problem: &str| AwsError::client("InvalidArgument", format!("X-Amz-Credential {problem}"));
        let parts: Vec<&str> = credential.splitn(6, '/').collect();
        let (id, day, region) = match parts[..] {
            [id, day, region, S3, "aws4_request"] if day.len() == 8 => (id, day, region),
            _ => return Err(malformed("must have the form KEY/YYYYMMDD/REGION/s3/aws4_request.")),
        };
        if region != self.region {
            return Err(malformed(&format!("has the wrong region; expecting '{}'.", self.region)));
        }
        let found = match token {
            Some(token) => self.session(token, id, day, region, S3)?,
            None => self.credentials.signing_key(id, day, region, S3).map_err(|_| AwsError::invalid_token())?,
        };
        self.check_policy_signature(&hex::encode(found.key.sign(policy.as_bytes())), signature, found.principal)
    }

    /// Like [`Verifier::verify_policy`], for signature version 2.
    pub fn verify_legacy_policy(
        &self,
        (access_key_id, token): (&str, Option<&str>),
        policy: &str,
        signature: &str,
    ) -> Result<Arc<Principal>, AwsError> {
        let (expected, principal) =
            self.legacy(access_key_id, token, policy.as_bytes()).map_err(|_| AwsError::invalid_token())?;
        self.check_policy_signature(&BASE64_STANDARD.encode(expected), signature, principal)
    }

    fn check_policy_signature(
        &self,
        expected: &str,
        signature: &str,
        principal: Arc<Principal>,
    ) -> Result<Arc<Principal>, AwsError> {
        if !bool::from(expected.as_bytes().ct_eq(signature.as_bytes())) {
            let message = "The request signature we calculated does not match the signature you provided. Check your \
                           key and signing method.";
            return Err(AwsError::new("SignatureDoesNotMatch", 403, message));
        }
        self.check_session(&principal)?;
        Ok(principal)
    }

    pub(crate) fn now_s(&self) -> i64 {
        self.clock.unix_s()
    }

    /// What this access key's version 2 signature of the text is, and whose it is.
    pub(crate) fn legacy(
        &self,
        access_key_id: &str,
        token: Option<&str>,
        text: &[u8],
    ) -> Result<([u8; 20], Arc<Principal>), Lookup> {
        let Some(token) = token else { return self.credentials.legacy_signature(access_key_id, text) };
        let opened = self.credentials.sessions().open(token);
        let signs = |o: &Arc<Opened>| o.session.access_key_id == access_key_id && !o.session.is_signed_in();
        let opened = opened.filter(signs).ok_or(Lookup::Unknown)?;
        Ok((hmac_sha1(&opened.session.secret, text), opened.principal.clone()))
    }

    pub(crate) fn check_session(&self, principal: &Principal) -> Result<(), AwsError> {
        match &principal.session {
            Some(session) if session.expires_unix_s <= self.clock.unix_s() => Err(AwsError::framework(
                "ExpiredTokenException",
                "The security token included in the request is expired",
            )),
            _ => Ok(()),
        }
    }

    /// The key of temporary credentials: their token says it all, if it is one of ours and theirs. Of a session without a
    /// secret everybody could derive the key.
    fn session(
        &self,
        token: &str,
        access_key_id: &str,
        date: &str,
        region: &str,
        service: &str,
    ) -> Result<Found, AwsError> {
        let opened = self.credentials.sessions().open(token);
        let signs = |o: &Arc<Opened>| o.session.access_key_id == access_key_id && !o.session.is_signed_in();
        let opened = opened.filter(signs).ok_or_else(AwsError::invalid_token)?;
        Ok(Found { key: opened.signing_key(date, region, service), principal: opened.principal.clone() })
    }

    fn check_time(&self, service: &str, claim: &Claim<'_>) -> Result<(), AwsError> {
        let now = self.clock.unix_s();
        if service == S3 {
            return s3::check_time(claim, now);
        }
        // STS doesn't look at it: EKS's tokens say 60 seconds, and are presented for a quarter of an hour.
        let expires_s = claim.expires_s.filter(|_| service != "sts");
        let (stamp, basic) = (&claim.timestamp, timestamp::format_basic);
        let good_for_s = expires_s.map_or(SKEW_S_MAX, |e| e.min(SKEW_S_MAX));
        if claim.unix_s < now.saturating_sub(good_for_s) {
            let bound = if good_for_s == SKEW_S_MAX { "15 min.".to_owned() } else { format!("{good_for_s} sec.") };
            return Err(invalid(format!(
                "Signature expired: {stamp} is now earlier than {} ({} - {bound})",
                basic(now - good_for_s),
                basic(now)
            )));
        }
        if claim.unix_s > now.saturating_add(SKEW_S_MAX) {
            return Err(invalid(format!(
                "Signature not yet current: {stamp} is still later than {} ({} + 15 min.)",
                basic(now + SKEW_S_MAX),
                basic(now)
            )));
        }
        Ok(())
    }
}

fn check_scope(
    expected: &str,
    service: &str,
    claim: &Claim<'_>,
    date: &str,
    region: &str,
    scope_service: &str,
    terminator: &str,
) -> Result<(), AwsError> {
    // The timestamp has passed as ISO 8601's basic format: sixteen signs of ASCII.
    let day = claim.timestamp.get(..8).unwrap_or_default();
    if region == expected && scope_service == service && terminator == "aws4_request" && date == day {
        return Ok(());
    }
    let mut wrong = Vec::new();
    if region != expected {
        wrong.push(format!("Credential should be scoped to a valid region, not '{region}'."));
    }
    if scope_service != service {
        wrong.push(format!("Credential should be scoped to correct service: '{service}'."));
    }
    if terminator != "aws4_request" {
        wrong.push(format!("Credential should be scoped with a valid terminator: 'aws4_request', not '{terminator}'."));
    }
    if date != day {
        wrong.push(format!(
            "Date in Credential scope does not match YYYYMMDD from ISO-8601 version of date from HTTP: '{date}' != \
                 '{day}', from '{}'.",
            claim.timestamp
        ));
    }
    Err(invalid(wrong.join(" ")))
}

/// `Host`, and every `x-amz-` header that says what is to be done, must be covered.
fn check_signed_headers(claim: &Claim<'_>, headers: &HeaderMap) -> Result<(), AwsError> {
    let signed = |name: &str| claim.signed_headers.iter().any(|h| h == name);
    if !signed("host") {
        return Err(invalid("'Host' or ':authority' must be a 'SignedHeader' in the AWS Authorization.".to_owned()));
    }
    for name in headers.keys().map(http::HeaderName::as_str).filter(|n| n.starts_with("x-amz-")) {
        // Browsers put their agent's name there, after signing in some SDKs; it has no meaning to us.
        if name != "x-amz-user-agent" && !signed(name) {
            return Err(invalid(format!("'{}' must be a 'SignedHeader' in the AWS Authorization.", title_case(name))));
        }
    }
    Ok(())
}

/// `x-amz-target` → `X-Amz-Target`.
fn title_case(name: &str) -> String {
    let mut start = true;
    name.chars()
        .map(|c| {
            let c = if start { c.to_ascii_uppercase() } else { c };
            start = c == '-';
            c
        })
        .collect()
}

#[cold]
fn mismatch(canonical: &[u8], string_to_sign: &[u8]) -> AwsError {
    invalid(format!(
        "The request signature we calculated does not match the signature you provided. Check your AWS Secret Access \
         Key and signing method. Consult the service documentation for details.\n\nThe Canonical String for this \
         request should have been\n'{}'\n\nThe String-to-Sign should have been\n'{}'\n",
        String::from_utf8_lossy(canonical),
        String::from_utf8_lossy(string_to_sign)
    ))
}

#[cfg(test)]
#[path = "verify_tests.rs"]
mod tests;
