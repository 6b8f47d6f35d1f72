//! Errors that are sent to clients, and internal errors in encoding a response.

use crate::model::{Kind, Shape};
use serde_json::{Map, Value};
use std::borrow::Cow;

/// The layer of AWS's stack that produces an error. awsJson writes it before the `#` of `__type`, and the Query
/// protocol uses different codes for errors that do not come from the service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorSource {
    /// The service.
    Service,
    /// The web framework: signatures, decoding, authorization.
    Framework,
    /// The framework's constraint checks.
    Validation,
    /// The framework's load shedding.
    Availability,
}

/// An error that a client receives, in any protocol.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
#[error("{code} ({status}): {message}")]
pub struct WireError {
    /// For a service error, either the shape's name or its Query code. Each protocol translates it to its own form.
    pub code: Cow<'static, str>,
    /// Empty where AWS sends no message.
    pub message: Cow<'static, str>,
    pub status: u16,
    pub sent_by: ErrorSource,
    /// Additional members, named as in the model.
    pub members: Option<Box<Map<String, Value>>>,
}

impl WireError {
    /// Creates a service error. [`crate::Model::error`] does the same with the status from the model.
    pub fn new(code: impl Into<Cow<'static, str>>, status: u16, message: impl Into<Cow<'static, str>>) -> Self {
        let (code, message) = (code.into(), message.into());
        WireError { code, message, status, sent_by: ErrorSource::Service, members: None }
    }

    /// Adds a member, such as `Item` of ConditionalCheckFailedException.
    pub fn with(mut self, member: &str, value: Value) -> Self {
        self.members.get_or_insert_default().insert(member.to_owned(), value);
        self
    }

    pub(crate) fn members(&self) -> impl Iterator<Item = (&String, &Value)> {
        self.members.iter().flat_map(|members| members.iter())
    }

    pub(crate) fn framework(code: &'static str, message: impl Into<Cow<'static, str>>) -> Self {
        WireError { sent_by: ErrorSource::Framework, ..Self::new(code, 400, message) }
    }

    /// The request can't be read as the operation's input.
    pub(crate) fn serialization(message: impl Into<Cow<'static, str>>) -> Self {
        Self::framework("SerializationException", message)
    }

    pub(crate) fn unknown_operation() -> Self {
        Self::framework("UnknownOperationException", "")
    }

    pub(crate) fn too_large(bytes_max: usize) -> Self {
        let message = format!("The request is longer than {bytes_max} bytes.");
        WireError { status: 413, ..Self::framework("RequestEntityTooLarge", message) }
    }

    /// A value that breaks the model's constraints, or isn't of the member's type.
    pub fn validation(message: impl Into<Cow<'static, str>>) -> Self {
        WireError { sent_by: ErrorSource::Validation, ..Self::new("ValidationException", 400, message) }
    }
}

/// An output that does not match the operation's model. This is a bug in the service, and none of it may be sent.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{shape} {problem}")]
pub struct WriteError {
    /// The name of the shape that the value does not match.
    pub shape: String,
    pub problem: String,
}

impl WriteError {
    pub(crate) fn new(shape: &Shape, problem: impl Into<String>) -> Self {
        WriteError { shape: shape.name.to_string(), problem: problem.into() }
    }

    pub(crate) fn no_member(shape: &Shape, name: &str) -> Self {
        Self::new(shape, format!("has no member {name}"))
    }

    pub(crate) fn wrong_kind(shape: &Shape) -> Self {
        let article = if matches!(shape.kind, Kind::Integer) { "an" } else { "a" };
        Self::new(shape, format!("must be {article} {}", shape.kind.name()))
    }

    pub(crate) fn too_deep(shape: &Shape) -> Self {
        Self::new(shape, "is nested too deeply")
    }
}
