//! Errors in the format that clients read: a path of codes, a message, and the exception's name and HTTP status.

use serde_json::{Map, Value};

use crate::cbor::{Malformed, Writer};
use crate::reply::ReplyError;

/// Clients look codes up in a tree, and one client fails on a path that is too short or too long. Only these paths are
/// known to work.
const SERVICE: &[i64] = &[4, 37, 38, 39];
const AUTHENTICATION: &[i64] = &[4, 23, 31, 33];
const ACCESS_DENIED: &[i64] = &[4, 37, 38, 42];
const INTERNAL: &[i64] = &[3, 37, 54];
const OUTCOME_UNKNOWN: &[i64] = &[1, 37, 38, 53];

const VALIDATION: i64 = 46;
const INTERNAL_SERVER_ERROR: i64 = 47;
/// Maps DynamoDB's exception names to the code that follows [`SERVICE`].
const EXCEPTIONS: [(&str, i64); 16] = [
    ("ProvisionedThroughputExceededException", 40),
    ("ResourceNotFoundException", 41),
    ("ConditionalCheckFailedException", 43),
    ("ResourceInUseException", 45),
    ("ValidationException", VALIDATION),
    ("InternalServerError", INTERNAL_SERVER_ERROR),
    ("ItemCollectionSizeLimitExceededException", 48),
    ("LimitExceededException", 49),
    ("ThrottlingException", 50),
    ("TransactionConflictException", 57),
    ("TransactionCanceledException", 58),
    ("TransactionInProgressException", 59),
    ("IdempotentParameterMismatchException", 60),
    ("RequestLimitExceeded", 61),
    // DynamoDB has two more names for a server-side failure.
    ("InternalFailure", INTERNAL_SERVER_ERROR),
    ("ServiceUnavailable", INTERNAL_SERVER_ERROR),
];

/// The result of one item in a cancelled transaction.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct CancellationReason {
    /// DynamoDB's code, which is the string `None` for an item that didn't cause the failure.
    pub code: Option<String>,
    pub message: Option<String>,
    /// The stored item in DynamoDB's JSON, if the request specified that it be returned.
    pub item: Option<Map<String, Value>>,
}

/// An error reply. The connection stays open after it.
#[derive(Clone, Debug, PartialEq)]
pub struct Failure {
    codes: &'static [i64],
    last_code: Option<i64>,
    pub name: String,
    pub message: String,
    /// The HTTP status that DynamoDB would return.
    pub status: u16,
    /// One for each item of a cancelled transaction, otherwise empty.
    pub reasons: Vec<CancellationReason>,
}

impl Failure {
    /// Creates an error from the name of a DynamoDB exception.
    pub fn new(name: impl Into<String>, message: impl Into<String>, status: u16) -> Self {
        let name = name.into();
        let mapped = EXCEPTIONS.iter().find(|(exception, _)| *exception == name).map(|(_, code)| *code);
        let (codes, last_code) = match &*name {
            // If DynamoDB denies the node's own credentials, the client is denied too.
            "AccessDeniedException" | "UnrecognizedClientException" | "ExpiredTokenException" => (ACCESS_DENIED, None),
            _ if status >= 500 => (SERVICE, mapped.or(Some(INTERNAL_SERVER_ERROR))),
            _ => (SERVICE, mapped.or(Some(VALIDATION))),
        };
        Failure { codes, last_code, name, message: message.into(), status, reasons: Vec::new() }
    }

    /// Converts the body of a DynamoDB error response.
    pub fn from_dynamodb(status: u16, body: &Value) -> Self {
        let text = |value: &Value, names: &[&str]| {
            names.iter().find_map(|name| value.get(name)).and_then(Value::as_str).map(str::to_owned)
        };
        let name = text(body, &["__type"]).unwrap_or_default();
        // The name follows a namespace: com.amazonaws.dynamodb.v20120810#ValidationException.
        let name = name.rsplit('#').next().unwrap_or_default();
        let message = text(body, &["message", "Message"]).unwrap_or_default();
        let reasons = body.get("CancellationReasons").and_then(Value::as_array).into_iter().flatten();
        let reason = |reason: &Value| CancellationReason {
            code: text(reason, &["Code"]),
            message: text(reason, &["Message"]),
            item: reason.get("Item").and_then(Value::as_object).cloned(),
        };
        Failure { reasons: reasons.map(reason).collect(), ..Failure::new(name, message, status) }
    }

    /// The error for requests on a connection without a valid [`Authorization`]. The name and message give the reason.
    ///
    /// [`Authorization`]: crate::Authorization
    pub fn unauthorized(name: impl Into<String>, message: impl Into<String>) -> Self {
        Failure { codes: AUTHENTICATION, last_code: None, ..Failure::new(name, message, 400) }
    }

    pub fn unknown_table() -> Self {
        Failure::new("ResourceNotFoundException", "Requested resource not found", 400)
    }

    /// The error for an invalid request.
    pub fn invalid(message: impl Into<String>) -> Self {
        Failure::new("ValidationException", message, 400)
    }

    pub fn throttled(message: impl Into<String>) -> Self {
        Failure::new("ThrottlingException", message, 400)
    }

    /// The error for a request that failed without any effect.
    pub fn internal(message: impl Into<String>) -> Self {
        Failure { codes: INTERNAL, last_code: None, ..Failure::new("InternalServerError", message, 500) }
    }

    /// The error for a write that may have been applied. The JavaScript client doesn't retry it, but the others do.
    pub fn outcome_unknown(message: impl Into<String>) -> Self {
        Failure { codes: OUTCOME_UNKNOWN, last_code: None, ..Failure::new("InternalServerError", message, 500) }
    }

    /// Encodes the error for a message other than an [`Operation`]. For those, use [`Operation::reply`], which adds the
    /// items of cancelled transactions.
    ///
    /// [`Operation`]: crate::Operation
    /// [`Operation::reply`]: crate::Operation::reply
    pub fn reply(&self) -> Vec<u8> {
        let mut out = Writer::default();
        let _ = self.write(&mut out, |_, _, out| {
            out.null();
            Ok(())
        });
        out.out
    }

    /// `write_item` receives an item's index in the transaction, and the item.
    pub(crate) fn write(
        &self,
        out: &mut Writer,
        mut write_item: impl FnMut(usize, &Map<String, Value>, &mut Writer) -> Result<(), ReplyError>,
    ) -> Result<(), ReplyError> {
        out.array(self.codes.len() + usize::from(self.last_code.is_some()));
        self.codes.iter().chain(&self.last_code).for_each(|code| out.integer(*code));
        out.text(&self.message);
        out.array(if self.reasons.is_empty() { 3 } else { 4 });
        // The request id is left empty.
        out.null();
        out.text(&self.name);
        out.unsigned(u64::from(self.status));
        if self.reasons.is_empty() {
            return Ok(());
        }
        out.array(3 * self.reasons.len());
        for (position, reason) in self.reasons.iter().enumerate() {
            out.optional_text(reason.code.as_deref());
            out.optional_text(reason.message.as_deref());
            match &reason.item {
                Some(item) => write_item(position, item, out)?,
                None => out.null(),
            }
        }
        Ok(())
    }
}

impl From<Malformed> for Failure {
    fn from(error: Malformed) -> Self {
        Failure::invalid(error.to_string())
    }
}
