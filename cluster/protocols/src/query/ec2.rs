//! EC2's dialect of the Query protocol.

use super::read::Dialect;
use super::{XML, error_elements, xml_code_and_status};
use crate::error::{WireError, WriteError};
use crate::model::{Model, Operation};
use crate::protocol::{Protocol, Request, Response, error_status, response};
use crate::xml;
use http::StatusCode;
use serde_json::Value;
use std::fmt::Write as _;

/// The ec2Query protocol. Lists have no wrapper name, and responses have no result wrapper.
#[derive(Debug)]
pub struct Ec2Query;

impl Protocol for Ec2Query {
    fn name(&self) -> &'static str {
        "ec2"
    }

    fn operation<'m>(&self, model: &'m Model, request: &Request<'_>) -> Result<Operation<'m>, WireError> {
        super::operation(model, request)
    }

    fn read(&self, operation: Operation<'_>, request: &Request<'_>) -> Result<Value, WireError> {
        super::input(operation, request, Dialect::Ec2)
    }

    fn write(&self, operation: Operation<'_>, output: &Value, request_id: &str) -> Result<Response, WriteError> {
        let name = operation.name();
        let namespace = operation.model().metadata().xml_namespace().unwrap_or_default();
        let mut writer = xml::Writer::fragment(operation.model(), String::with_capacity(512));
        let _ = writeln!(writer.out, "<{name}Response xmlns=\"{namespace}\">");
        xml::element("requestId", request_id, &mut writer.out);
        match operation.output_member() {
            Some(result) => writer.contents(result, output)?,
            None => writer.out.push_str("<return>true</return>"),
        }
        let _ = write!(writer.out, "\n</{name}Response>\n");
        Ok(response(StatusCode::OK, XML, request_id, writer.out.into_bytes()))
    }

    fn write_error(&self, model: &Model, error: &WireError, request_id: &str) -> Response {
        let (code, status) = xml_code_and_status(model, error);
        let mut body = "<Response><Errors><Error>".to_owned();
        error_elements(code, error, &mut body);
        body.push_str("</Error></Errors>");
        xml::element("RequestID", request_id, &mut body);
        body.push_str("</Response>\n");
        response(error_status(status), XML, request_id, body.into_bytes())
    }
}
