//! rpc-v2-cbor: the path names the operation, the bodies are CBOR (RFC 8949).

mod decode;
mod encode;

use crate::aws_json::error_body;
use crate::error::{WireError, WriteError};
use crate::limits::BODY_BYTES_MAX;
use crate::model::{Model, Operation};
use crate::protocol::{Protocol, Request, Response, SMITHY_PROTOCOL, error_status, query_error_header, response};
use decode::Decoder;
use encode::Encoder;
use http::{HeaderValue, StatusCode};
use serde_json::{Map, Value};

/// The protocol that newer SDKs use for CloudWatch.
#[derive(Debug)]
pub struct RpcV2Cbor;

impl RpcV2Cbor {
    /// The value of the `smithy-protocol` header in requests and responses.
    pub(crate) const HEADER: &str = "rpc-v2-cbor";
}

fn cbor_response(status: StatusCode, request_id: &str, body: Vec<u8>) -> Response {
    let content_type = if body.is_empty() { "" } else { "application/cbor" };
    let mut response = response(status, content_type, request_id, body);
    response.headers_mut().insert(SMITHY_PROTOCOL, HeaderValue::from_static(RpcV2Cbor::HEADER));
    response
}

impl Protocol for RpcV2Cbor {
    fn name(&self) -> &'static str {
        "smithy-rpc-v2-cbor"
    }

    fn operation<'m>(&self, model: &'m Model, request: &Request<'_>) -> Result<Operation<'m>, WireError> {
        let named = || {
            // `/service/SERVICE/operation/OPERATION`, which may have a prefix.
            let (rest, name) = request.parts.uri.path().rsplit_once("/operation/")?;
            let (_, service) = rest.rsplit_once("/service/")?;
            model.operation(name).filter(|_| model.metadata().target_prefix.as_deref() == Some(service))
        };
        named().ok_or_else(WireError::unknown_operation)
    }

    fn read(&self, operation: Operation<'_>, request: &Request<'_>) -> Result<Value, WireError> {
        if request.body.len() > BODY_BYTES_MAX {
            return Err(WireError::too_large(BODY_BYTES_MAX));
        }
        match operation.input_member() {
            // An operation without parameters may have no body.
            Some(input) if !request.body.is_empty() => Decoder::read(operation.model(), input, request.body),
            _ => Ok(Value::Object(Map::new())),
        }
    }

    fn write(&self, operation: Operation<'_>, output: &Value, request_id: &str) -> Result<Response, WriteError> {
        let mut encoder = Encoder::default();
        if let Some(shape) = operation.output_member() {
            encoder.write(operation.model(), shape, output, 0)?;
        }
        Ok(cbor_response(StatusCode::OK, request_id, encoder.out))
    }

    fn write_error(&self, model: &Model, error: &WireError, request_id: &str) -> Response {
        let mut body = error_body(model, error);
        // The Go SDK reads only the lowercase `message`.
        if let Value::Object(members) = &mut body
            && !members.contains_key("message")
        {
            members.insert("message".to_owned(), Value::String(error.message.clone().into_owned()));
        }
        let mut encoder = Encoder::default();
        encoder.untyped(&body, 0);
        let mut response = cbor_response(error_status(error.status), request_id, encoder.out);
        query_error_header(model, error, response.headers_mut());
        response
    }
}
