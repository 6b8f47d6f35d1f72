//! Errors as clients read them: a path of codes, a message, and the exception's name and HTTP status.

use serde_json::{Map, Value};

use crate::cbor::{Malformed, Writer};
use crate::reply::ReplyError;

/// Clients walk trees of codes, and one fails on a path that ends early or late: only these are known to work.
const SERVICE: &[i64] = &[4, 37, 38, 39];
const AUTHENTICATION: &[i64] = &[4, 23, 31, 33];
const ACCESS_DENIED: &[i64] = &[4, 37, 38, 42];
const INTERNAL: &[i64] = &[3, 37, 54];
const OUTCOME_UNKNOWN: &[i64] = &[1, 37, 38, 53];

const VALIDATION: i64 = 46;
const INTERNAL_SERVER_ERROR: i64 = 47;
/// The last code after [`SERVICE`], by DynamoDB's name.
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
    // DynamoDB's two other names of a failure on its side.
    ("InternalFailure", INTERNAL_SERVER_ERROR),
    ("ServiceUnavailable", INTERNAL_SERVER_ERROR),
];

/// Why one item of a transaction failed, or that it didn't.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct CancellationReason {
    /// DynamoDB's word; that is the text `None` for an item that had no part in the failure.
    pub code: Option<String>,
    pub message: Option<String>,
    /// The item as it is stored, in DynamoDB's JSON, if the request asked for it.
    pub item: Option<Map<String, Value>>,
}

/// An error that a client gets instead of an answer. The connection stays open after it.
#[derive(Clone, Debug, PartialEq)]
pub struct Failure {
    codes: &'static [i64],
    last_code: Option<i64>,
    pub name: String,
    pub message: String,
    /// HTTP's, as DynamoDB would answer.
    pub status: u16,
    /// One for each item of a cancelled transaction, otherwise empty.
    pub reasons: Vec<CancellationReason>,
}

impl Failure {
    /// An error of DynamoDB, by the name that it has there.
    pub fn new(name: impl Into<String>, message: impl Into<String>, status: u16) -> Self {
        let name = name.into();
        let known = EXCEPTIONS.iter().find(|(exception, _)| *exception == name).map(|(_, code)| *code);
        let (codes, last_code) = match &*name {
            // Access that is denied to the node's own credentials is denied to its client too.
            "AccessDeniedException" | "UnrecognizedClientException" | "ExpiredTokenException" => (ACCESS_DENIED, None),
            _ if status >= 500 => (SERVICE, known.or(Some(INTERNAL_SERVER_ERROR))),
            _ => (SERVICE, known.or(Some(VALIDATION))),
        };
        Failure { codes, last_code, name, message: message.into(), status, reasons: Vec::new() }
    }

    /// The body with which DynamoDB answers a request that fails.
    pub fn from_dynamodb(status: u16, body: &Value) -> Self {
        let text = |value: &Value, names: &[&str]| {
            names.iter().find_map(|name| value.get(name)).and_then(Value::as_str).map(str::to_owned)
        };
        let name = text(body, &["__type"]).unwrap_or_default();
        // The name stands after the service's own: com.amazonaws.dynamodb.v20120810#ValidationException.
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

    /// The answer to requests on a connection that has no valid [`Authorization`]. Name and message say what is wrong
    /// with it.
    ///
    /// [`Authorization`]: crate::Authorization
    pub fn not_authorised(name: impl Into<String>, message: impl Into<String>) -> Self {
        Failure { codes: AUTHENTICATION, last_code: None, ..Failure::new(name, message, 400) }
    }

    pub fn unknown_table() -> Self {
        Failure::new("ResourceNotFoundException", "Requested resource not found", 400)
    }

    /// A request that can't be carried out as it is.
    pub fn invalid(message: impl Into<String>) -> Self {
        Failure::new("ValidationException", message, 400)
    }

    pub fn throttled(message: impl Into<String>) -> Self {
        Failure::new("ThrottlingException", message, 400)
    }

    /// A request that failed without any effect.
    pub fn internal(message: impl Into<String>) -> Self {
        Failure { codes: INTERNAL, last_code: None, ..Failure::new("InternalServerError", message, 500) }
    }

    /// A write that may have been applied. JavaScript's client doesn't repeat it, others do.
    pub fn outcome_unknown(message: impl Into<String>) -> Self {
        Failure { codes: OUTCOME_UNKNOWN, last_code: None, ..Failure::new("InternalServerError", message, 500) }
    }

    /// The reply to what is no [`Operation`]; to one, [`Operation::reply`] adds the items of cancelled transactions.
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

    /// `write_item` gets the place of an item in the transaction, and the item.
    pub(crate) fn write(
        &self,
        out: &mut Writer,
        mut write_item: impl FnMut(usize, &Map<String, Value>, &mut Writer) -> Result<(), ReplyError>,
    ) -> Result<(), ReplyError> {
        out.array(self.codes.len() + usize::from(self.last_code.is_some()));
        self.codes.iter().chain(&self.last_code).for_each(|code| out.integer(*code));
        out.text(&self.message);
        out.array(if self.reasons.is_empty() { 3 } else { 4 });
        // The request's id.
        out.null();
        out.text(&self.name);
        out.unsigned(u64::from(self.status));
        if self.reasons.is_empty() {
            return Ok(());
        }
        out.array(3 * self.reasons.len());
        for (place, reason) in self.reasons.iter().enumerate() {
            out.optional_text(reason.code.as_deref());
            out.optional_text(reason.message.as_deref());
            match &reason.item {
                Some(item) => write_item(place, item, out)?,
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
