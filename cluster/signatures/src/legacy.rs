//! Signature version 2 in presigned URLs, which boto3 uses by default for S3 in older regions such as `us-east-1`.

use crate::canonical::percent_decode;
use crate::claim::pairs;
use crate::credentials::Lookup;
use crate::verify::{SignedRequest, Verifier};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use breakwater_aws::call::Principal;
use breakwater_aws::error::AwsError;
use hmac::{Hmac, KeyInit, Mac};
use sha1::Sha1;
use std::collections::BTreeMap;
use std::sync::Arc;
use subtle::ConstantTimeEq;

/// The query parameters that the signature covers.
const SIGNED: &[&str] = &[
    "acl",
    "cors",
    "delete",
    "lifecycle",
    "location",
    "logging",
    "notification",
    "partNumber",
    "policy",
    "requestPayment",
    "response-cache-control",
    "response-content-disposition",
    "response-content-encoding",
    "response-content-language",
    "response-content-type",
    "response-expires",
    "tagging",
    "uploadId",
    "uploads",
    "versionId",
    "versioning",
    "versions",
    "website",
];

pub fn hmac_sha1(secret: &str, text: &[u8]) -> [u8; 20] {
    let mut mac = <Hmac<Sha1> as KeyInit>::new_from_slice(secret.as_bytes()).expect("HMAC takes any key");
    mac.update(text);
    mac.finalize().into_bytes().into()
}

/// Whether the query string has a version 2 signature.
pub fn is_legacy(query: Option<&str>) -> bool {
    query.is_some_and(|query| pairs(query).any(|(name, _)| name == "AWSAccessKeyId"))
}

fn text(value: &str) -> String {
    String::from_utf8_lossy(&percent_decode(value)).into_owned()
}

/// Builds the string to sign. The request's path must start with the bucket.
fn to_sign(request: &SignedRequest<'_>, sent: &BTreeMap<String, String>, expires: &str) -> String {
    // A signed header may have been moved into the query string.
    let named = |name: &str| {
        // Handlers see all lines of a header, so all of them are signed.
        let lines = request.headers.get_all(name).iter();
        let lines: Vec<String> = lines.map(|line| String::from_utf8_lossy(line.as_bytes()).trim().to_owned()).collect();
        let header = (!lines.is_empty()).then(|| lines.join(","));
        header.or_else(|| sent.get(name).cloned()).unwrap_or_default()
    };
    let in_headers = request.headers.keys().map(http::HeaderName::as_str);
    let mut amz: Vec<&str> =
        in_headers.chain(sent.keys().map(String::as_str)).filter(|name| name.starts_with("x-amz-")).collect();
    amz.sort_unstable();
    amz.dedup();
    let amz: String = amz.into_iter().map(|name| format!("{name}:{}\n", named(name))).collect();
    let parameter = |name: &&str| {
        let value = sent.get(*name)?;
        Some(if value.is_empty() { (*name).to_owned() } else { format!("{name}={value}") })
    };
    let parameters: Vec<String> = SIGNED.iter().filter_map(parameter).collect();
    let parameters = if parameters.is_empty() { String::new() } else { format!("?{}", parameters.join("&")) };
    let (md5, kind) = (named("content-md5"), named("content-type"));
    format!("{}\n{md5}\n{kind}\n{expires}\n{amz}{}{parameters}", request.method, request.path)
}

impl Verifier {
    pub(crate) fn verify_legacy(&self, request: &SignedRequest<'_>) -> Result<Arc<Principal>, AwsError> {
        let refused = |code: &'static str, message: &'static str| AwsError::new(code, 403, message);
        let sent: BTreeMap<String, String> =
            pairs(request.query.unwrap_or_default()).map(|(name, value)| (text(name), text(value))).collect();
        let get = |name: &str| sent.get(name).map(String::as_str).unwrap_or_default();
        let (id, signature, expires) = (get("AWSAccessKeyId"), get("Signature"), get("Expires"));
        let Ok(until) = expires.parse::<i64>() else {
            let message = "Query-string authentication requires the Signature, Expires and AWSAccessKeyId parameters";
            return Err(refused("AccessDenied", message));
        };
        if until < self.now_s() {
            return Err(refused("AccessDenied", "Request has expired"));
        }
        let text = to_sign(request, &sent, expires);
        let token = sent.get("x-amz-security-token").map(String::as_str);
        let found = self.legacy(id, token, text.as_bytes()).map_err(|lookup| match lookup {
            Lookup::Unknown => AwsError::invalid_token(),
            Lookup::NotKnownHere => AwsError::unavailable("this node cannot verify version 2 signatures"),
        })?;
        let (ours, principal) = found;
        if !bool::from(BASE64_STANDARD.encode(ours).as_bytes().ct_eq(signature.as_bytes())) {
            let message = "The request signature we calculated does not match the signature you provided. Check your key and signing method.";
            return Err(refused("SignatureDoesNotMatch", message));
        }
        self.check_session(&principal)?;
        Ok(principal)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use http::HeaderMap;

    #[test]
    fn a_signature_is_that_of_other_implementations() {
        let request = SignedRequest {
            method: "GET",
            path: "/awsexamplebucket1/photos/puppy.jpg",
            query: None,
            headers: &HeaderMap::new(),
            body: b"",
        };
        let text = to_sign(&request, &BTreeMap::new(), "1175139620");
        assert_eq!(text, "GET\n\n\n1175139620\n/awsexamplebucket1/photos/puppy.jpg");
        let signature = hmac_sha1("wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY", text.as_bytes());
        assert_eq!(BASE64_STANDARD.encode(signature), "1No4mq5ETf02z8aet9voy6gui6E=");
    }

    #[test]
    fn parameters_and_headers_are_signed() {
        let mut headers = HeaderMap::new();
        headers.insert("content-type", "text/plain".parse().unwrap());
        headers.insert("x-amz-acl", "private".parse().unwrap());
        let sent = [("versionId", "3"), ("tagging", ""), ("x-amz-security-token", "t"), ("other", "1")];
        let sent = sent.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        let request = SignedRequest { method: "PUT", path: "/b/k", query: None, headers: &headers, body: b"" };
        assert_eq!(
            to_sign(&request, &sent, "5"),
            "PUT\n\ntext/plain\n5\nx-amz-acl:private\nx-amz-security-token:t\n/b/k?tagging&versionId=3"
        );
    }
}
