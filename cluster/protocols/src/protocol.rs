//! The interface that all protocols implement.

use crate::aws_json::AwsJson;
use crate::cbor::RpcV2Cbor;
use crate::error::{WireError, WriteError};
use crate::model::{Model, Operation};
use crate::query::{Ec2Query, Query, form, xml_code_and_status};
use crate::rest::{RestJson, RestXml};
use http::StatusCode;
use http::header::{self, HeaderMap, HeaderName, HeaderValue};
use http::request::Parts;
use serde_json::Value;

/// An HTTP request.
#[derive(Clone, Copy, Debug)]
pub struct Request<'a> {
    pub parts: &'a Parts,
    /// The decompressed body.
    pub body: &'a [u8],
}

/// A response without the headers that all services share: length, checksum and date.
pub type Response = http::Response<Vec<u8>>;

/// Converts between one protocol's messages and canonical values.
///
/// A canonical value uses the model's member names, JSON's numbers and booleans, base64 strings for blobs, Unix seconds
/// for timestamps, and `"NaN"`, `"Infinity"` and `"-Infinity"` for doubles that JSON lacks.
pub trait Protocol: Send + Sync {
    /// botocore's name for it.
    fn name(&self) -> &'static str;

    /// The operation that a request names. An error means that the service has none of this name, or that the request
    /// names another service.
    fn operation<'m>(&self, model: &'m Model, request: &Request<'_>) -> Result<Operation<'m>, WireError>;

    /// The operation's input. Members that the model lacks are dropped; constraints aren't checked.
    fn read(&self, operation: Operation<'_>, request: &Request<'_>) -> Result<Value, WireError>;

    /// Encodes the output. An error means that it does not match the model, which is a bug in the service.
    fn write(&self, operation: Operation<'_>, output: &Value, request_id: &str) -> Result<Response, WriteError>;

    fn write_error(&self, model: &Model, error: &WireError, request_id: &str) -> Response;
}

impl Model {
    /// The protocol that a request is written in, if the service supports it.
    pub fn protocol(&self, request: &Request<'_>) -> Option<&'static dyn Protocol> {
        let headers = &request.parts.headers;
        let supports = |name: &str| self.metadata().protocols.iter().any(|protocol| protocol == name);
        let is_form = || media_type(headers) == b"application/x-www-form-urlencoded";
        let names_action = || request.parts.uri.query().is_some_and(form::names_action);
        if headers.get(SMITHY_PROTOCOL).is_some_and(|protocol| protocol == RpcV2Cbor::HEADER) {
            return supports("smithy-rpc-v2-cbor").then_some(&RpcV2Cbor);
        }
        if supports("json") && headers.contains_key(AwsJson::TARGET) {
            return AwsJson::of(self.metadata(), headers).map(|json| json as &dyn Protocol);
        }
        if supports("query") && (is_form() || names_action()) {
            return Some(Query::accepted(headers));
        }
        if supports("ec2") && (is_form() || names_action()) {
            return Some(&Ec2Query);
        }
        if supports("rest-json") {
            return Some(&RestJson);
        }
        supports("rest-xml").then_some(&RestXml)
    }
}

pub(crate) const REQUEST_ID: HeaderName = HeaderName::from_static("x-amzn-requestid");
pub(crate) const SMITHY_PROTOCOL: HeaderName = HeaderName::from_static("smithy-protocol");
const QUERY_ERROR: HeaderName = HeaderName::from_static("x-amzn-query-error");

/// The content type without its parameters.
pub(crate) fn media_type(headers: &HeaderMap) -> &[u8] {
    let sent = headers.get(header::CONTENT_TYPE).map_or(&b""[..], HeaderValue::as_bytes);
    sent.split(|byte| *byte == b';').next().unwrap_or_default().trim_ascii()
}

pub(crate) fn response(status: StatusCode, content_type: &'static str, request_id: &str, body: Vec<u8>) -> Response {
    let mut response = Response::new(body);
    *response.status_mut() = status;
    let headers = response.headers_mut();
    if !content_type.is_empty() {
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(content_type));
    }
    if let Ok(id) = HeaderValue::from_str(request_id) {
        headers.insert(REQUEST_ID, id);
    }
    response
}

pub(crate) fn error_status(status: u16) -> StatusCode {
    StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR)
}

/// The fault type that XML errors and headers report.
pub(crate) fn fault(status: u16) -> &'static str {
    if status >= 500 { "Receiver" } else { "Sender" }
}

/// Adds the Query error code for clients of services that migrated from the Query protocol.
pub(crate) fn query_error_header(model: &Model, error: &WireError, headers: &mut HeaderMap) {
    if model.metadata().is_query_compatible()
        && let Ok(value) =
            HeaderValue::from_str(&format!("{};{}", xml_code_and_status(model, error).0, fault(error.status)))
    {
        headers.insert(QUERY_ERROR, value);
    }
}
