//! Errors for the AWS operations and services that the region lacks. Each names what is missing, in the caller's
//! protocol.

use breakwater_aws::error::AwsError;
use breakwater_aws::query;
use http::header::{CONTENT_TYPE, HeaderMap, HeaderValue};
use serde_json::json;
use std::fmt::Display;

const NAME_CHARACTERS_MAX: usize = 128;

/// Truncates a name from an unauthenticated request before it is echoed in an error.
pub fn truncated(text: &str) -> String {
    text.chars().take(NAME_CHARACTERS_MAX).collect()
}

pub fn not_available(what: impl Display) -> String {
    format!("{what} is not available in this region yet")
}

/// Returns the error for an operation that AWS has and one of our services lacks.
pub fn operation(name: &str) -> AwsError {
    unknown(not_available(truncated(name)))
}

pub fn unknown(message: String) -> AwsError {
    AwsError { message: message.into(), ..AwsError::unknown_operation() }
}

/// The XML envelopes in which clients expect an error.
enum Envelope {
    /// `Error` is the root.
    Error,
    /// `Error` is inside an `ErrorResponse`.
    ErrorResponse,
}

/// Chooses the envelope by the service's signing name and the request's content type. None means JSON.
fn envelope(headers: &HeaderMap, service: &str) -> Option<Envelope> {
    let is_form = |sent: &HeaderValue| sent.as_bytes().starts_with(b"application/x-www-form-urlencoded");
    match service {
        "s3" | "s3-outposts" | "s3express" => Some(Envelope::Error),
        "cloudfront" | "route53" => Some(Envelope::ErrorResponse),
        _ => headers.get(CONTENT_TYPE).is_some_and(is_form).then_some(Envelope::ErrorResponse),
    }
}

/// The error code. It is also sent in a header, for clients that don't read the body.
pub const CODE: &str = "NotImplemented";

/// Returns the content type and body of the error, in the form that the service's clients parse.
pub fn body(headers: &HeaderMap, service: &str, message: &str) -> (&'static str, Vec<u8>) {
    if headers.get("smithy-protocol").is_some_and(|protocol| protocol == "rpc-v2-cbor") {
        return ("application/cbor", cbor(&[("__type", CODE), ("message", message)]));
    }
    if let Some(envelope) = envelope(headers, service) {
        let mut escaped = String::new();
        query::escape(message, &mut escaped);
        let error = format!("<Error><Code>{CODE}</Code><Message>{escaped}</Message></Error>");
        let root = match envelope {
            Envelope::Error => error,
            Envelope::ErrorResponse => format!("<ErrorResponse>{error}</ErrorResponse>"),
        };
        return ("application/xml", format!("<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n{root}\n").into_bytes());
    }
    ("application/json", json!({"code": CODE, "message": message}).to_string().into_bytes())
}

/// Encodes a map of strings, each shorter than 64 KiB (RFC 8949, section 3).
fn cbor(pairs: &[(&str, &str)]) -> Vec<u8> {
    const MAP: u8 = 0xa0;
    const TEXT_WITH_TWO_BYTES_OF_LENGTH: u8 = 0x79;
    let mut out = vec![MAP + pairs.len() as u8];
    for text in pairs.iter().flat_map(|(name, value)| [name, value]) {
        out.push(TEXT_WITH_TWO_BYTES_OF_LENGTH);
        out.extend((text.len() as u16).to_be_bytes());
        out.extend(text.as_bytes());
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_protocol_has_its_own_body() {
        let of = |header: &'static str, value: &'static str, service: &str| {
            let headers = HeaderMap::from_iter([(header.parse().unwrap(), HeaderValue::from_static(value))]);
            let (content_type, body) = body(&headers, service, "no <x>");
            (content_type, String::from_utf8_lossy(&body).into_owned())
        };
        let escaped = "<Error><Code>NotImplemented</Code><Message>no &lt;x&gt;</Message></Error>";
        assert!(of("accept", "*/*", "s3").1.ends_with(&format!("?>\n{escaped}\n")));
        let in_response = format!("<ErrorResponse>{escaped}</ErrorResponse>\n");
        assert!(of("accept", "*/*", "route53").1.ends_with(&in_response));
        let form = "application/x-www-form-urlencoded; charset=utf-8";
        assert!(of("content-type", form, "iam").1.ends_with(&in_response));
        assert_eq!(
            of("accept", "*/*", "lambda"),
            ("application/json", r#"{"code":"NotImplemented","message":"no <x>"}"#.to_owned())
        );
        // {"__type": "NotImplemented", "message": "no <x>"}
        assert_eq!(
            of("smithy-protocol", "rpc-v2-cbor", "monitoring"),
            (
                "application/cbor",
                "\u{fffd}y\0\u{6}__typey\0\u{e}NotImplementedy\0\u{7}messagey\0\u{6}no <x>".to_owned()
            )
        );
    }
}
