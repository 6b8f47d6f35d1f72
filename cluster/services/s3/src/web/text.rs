//! Builds responses, URLs and markup.

use super::{HttpResponse, model};
use breakwater_aws::{AwsError, RequestId};
use breakwater_front::RouteBody;
use breakwater_protocols::{ErrorSource, Protocol, RestXml, WireError};
use bytes::Bytes;
use http::{HeaderName, HeaderValue, StatusCode};
use http_body_util::{BodyExt, Full};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

pub fn whole_body(bytes: impl Into<Bytes>) -> RouteBody {
    RouteBody::new(Full::new(bytes.into()).map_err(|never| match never {}))
}

pub fn empty_response(status: StatusCode) -> HttpResponse {
    let mut response = HttpResponse::new(whole_body(""));
    *response.status_mut() = status;
    set_header(&mut response, HeaderName::from_static("x-amz-request-id"), RequestId::random().as_str());
    response
}

/// Omits a header whose value has control characters.
pub fn set_header(response: &mut HttpResponse, name: HeaderName, value: &str) {
    if let Ok(value) = HeaderValue::from_str(value) {
        response.headers_mut().insert(name, value);
    }
}

pub fn log_if_internal(e: &AwsError) {
    if let Some(cause) = &e.cause {
        tracing::warn!(code = %e.code, cause, "failed to serve an unsigned request");
    }
}

pub fn xml_error(e: AwsError) -> HttpResponse {
    log_if_internal(&e);
    let (code, message, status) = (e.code, e.message, e.status);
    let error = WireError { code, message, status, sent_by: ErrorSource::Framework, members: e.extra };
    RestXml.write_error(model(), &error, RequestId::random().as_str()).map(whole_body)
}

pub fn bad_argument(name: &str, value: &str, message: impl Into<String>) -> AwsError {
    let error = AwsError::client("InvalidArgument", message.into());
    error.with_extra("ArgumentName", name.into()).with_extra("ArgumentValue", value.into())
}

/// Percent-encodes all but the unreserved characters of RFC 3986.
pub fn encode(text: &str) -> String {
    const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
    utf8_percent_encode(text, ENCODED).to_string()
}

pub fn encode_path(key: &str) -> String {
    encode(key).replace("%2F", "/")
}

/// Escapes the text of an element of HTML or XML.
pub fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}
