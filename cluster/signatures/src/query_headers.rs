//! Headers in the query of an S3 request. Presigners move them there, so that the holder of a URL needn't send any.

use crate::canonical::percent_decode;
use crate::claim::pairs;
use crate::legacy::is_legacy;
use breakwater_aws::error::AwsError;
use http::{HeaderMap, HeaderName, HeaderValue};

/// Parameters of the signature itself.
const SIGNATURE: &[&str] = &[
    "x-amz-algorithm",
    "x-amz-content-sha256",
    "x-amz-credential",
    "x-amz-date",
    "x-amz-expires",
    "x-amz-security-token",
    "x-amz-signature",
    "x-amz-signedheaders",
];
const CONDITIONS: &[&str] = &["if-match", "if-modified-since", "if-none-match", "if-unmodified-since"];
/// Signature version 2 covers these too.
const LEGACY_CONTENT: &[&str] = &["content-md5", "content-type"];
/// The SDK for JavaScript presigns every upload with the checksum of an empty body, since it doesn't have the real one.
const PLACEHOLDER_CHECKSUMS: &[(&str, &[u8])] = &[
    ("x-amz-checksum-crc32", b"AAAAAA=="),
    ("x-amz-checksum-crc32c", b"AAAAAA=="),
    ("x-amz-checksum-crc64nvme", b"AAAAAAAAAAA="),
    ("x-amz-checksum-sha1", b"2jmj7l5rSw0yVb/vlWAYkK/YBwk="),
    ("x-amz-checksum-sha256", b"47DEQpj8HBSa+/TImW+5JCeuQeRkm5NMpJWZG3hSuFU="),
];
/// Far more than 2 KiB of metadata can have, and far less than a `HeaderMap` can hold.
const HEADERS_MAX: usize = 2_048;

fn invalid(message: &'static str) -> AwsError {
    AwsError::client("InvalidArgument", message)
}

/// The headers that the query adds to `headers`. Each `x-amz-` header among them is covered by the request's signature,
/// which is verified separately, on the request as it was sent.
pub fn query_headers(headers: &HeaderMap, query: Option<&str>) -> Result<HeaderMap, AwsError> {
    let legacy = is_legacy(query);
    let mut added = HeaderMap::new();
    for (name, value) in pairs(query.unwrap_or_default()) {
        let sent = percent_decode(name);
        let name = String::from_utf8_lossy(&sent).to_ascii_lowercase();
        let is_amz = name.starts_with("x-amz-") && !SIGNATURE.contains(&&*name);
        let is_content = legacy && LEGACY_CONTENT.contains(&&*name) && *sent == *name.as_bytes();
        let value = percent_decode(value);
        let is_placeholder = PLACEHOLDER_CHECKSUMS.iter().any(|(header, empty)| name == *header && *value == **empty);
        if !(is_amz || is_content || CONDITIONS.contains(&&*name)) || is_placeholder {
            continue;
        }
        // Version 2 covers only names in lower case.
        if legacy && is_amz && *sent != *name.as_bytes() {
            return Err(AwsError::new(
                "AccessDenied",
                403,
                "There were headers present in the request which were not signed",
            ));
        }
        let (Ok(name), Ok(value)) = (name.parse::<HeaderName>(), HeaderValue::from_bytes(value.trim_ascii())) else {
            return Err(invalid("A query parameter that stands for a header has characters that no header may have."));
        };
        // An unsigned header must not override what the signer has fixed.
        match headers.get(&name).or(added.get(&name)) {
            Some(other) if *other == value => {}
            Some(_) => return Err(invalid("A header has conflicting values in the query and in the request.")),
            None if added.len() >= HEADERS_MAX => return Err(invalid("The query has too many headers.")),
            None => drop(added.insert(name, value)),
        }
    }
    Ok(added)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn added(header: Option<(&'static str, &'static str)>, query: &str) -> Result<Vec<String>, String> {
        let headers = header.map(|(name, value)| (HeaderName::from_static(name), HeaderValue::from_static(value)));
        let added = query_headers(&headers.into_iter().collect(), Some(query)).map_err(|e| e.code.into_owned())?;
        Ok(added.iter().map(|(name, value)| format!("{name}: {}", value.to_str().unwrap())).collect())
    }

    #[test]
    fn only_headers_are_taken_from_the_query() {
        let query =
            "X-Amz-Signature=1&X-Amz-Meta-A=b%20c&If-None-Match=%2A&versionId=1&x-amz-checksum-crc32=AAAAAA%3D%3D";
        assert_eq!(added(None, query).unwrap(), ["x-amz-meta-a: b c", "if-none-match: *"]);
        assert_eq!(added(None, "AWSAccessKeyId=k&content-type=a%2Fb").unwrap(), ["content-type: a/b"]);
        assert_eq!(added(Some(("if-match", "a")), "If-Match=a"), Ok(Vec::new()));
    }

    #[test]
    fn conflicting_unsigned_and_malformed_headers_are_refused() {
        let many: String = (0..=HEADERS_MAX).map(|n| format!("x-amz-meta-{n}=&")).collect();
        for (header, query, code) in [
            (Some(("if-match", "*")), "If-Match=a", "InvalidArgument"),
            (None, "x-amz-acl=a&x-amz-acl=b", "InvalidArgument"),
            (None, "x-amz-meta-a=b%0D%0Ac", "InvalidArgument"),
            (None, "x-amz-meta-a%20b=c", "InvalidArgument"),
            (None, &*many, "InvalidArgument"),
            (None, "AWSAccessKeyId=k&X-Amz-Copy-Source=b/k", "AccessDenied"),
        ] {
            assert_eq!(added(header, query), Err(code.to_owned()), "{query}");
        }
    }
}
