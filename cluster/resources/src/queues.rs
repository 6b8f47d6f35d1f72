//! Sends messages to the region's queues as a service principal. With this, no sender depends on SQS's crate.

use breakwater_aws::AwsError;
use breakwater_types::{AccountId, Scope};
use futures::future::BoxFuture;
use serde_json::{Value, json};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::time::Instant;

/// SQS's limit for a message's body and attributes together.
pub const MESSAGE_BYTES_MAX: usize = 1 << 20;

/// What a queue's policy and its KMS key's policy know about a sender.
#[derive(Clone, Copy)]
pub struct Source<'s> {
    /// As `sns.amazonaws.com`.
    pub service: &'static str,
    /// The resource that the service acts for, and its owner.
    pub arn: &'s str,
    pub account: &'s AccountId,
}

/// Messages of one receive, and how long they must stay invisible.
pub struct Hold<'h> {
    pub scope: &'h Scope,
    pub queue_arn: &'h str,
    pub receipt_handles: Vec<&'h str>,
    /// The time since the receive.
    pub elapsed: Duration,
    /// From now on. With zero, the messages return when the queue's visibility timeout ends.
    pub duration_min: Duration,
}

pub trait QueueSender: Send + Sync + 'static {
    /// Each message has the members of SendMessage, without the queue. Without messages, it only checks that the queue accepts the
    /// source. Errors have the codes of SQS. After an error, some messages may have been sent.
    fn send<'s>(
        &'s self,
        source: Source<'s>,
        queue_arn: &'s str,
        messages: Vec<Value>,
        deadline: Instant,
    ) -> BoxFuture<'s, Result<(), AwsError>>;

    /// Replaces the visibility timeouts of received messages, except those set with ChangeMessageVisibility, and returns
    /// whether all were still in flight. The receipt handles are the only authorization, because the role of a function
    /// needs no `sqs:ChangeMessageVisibility`.
    fn hold<'s>(&'s self, hold: Hold<'s>, deadline: Instant) -> BoxFuture<'s, Result<bool, AwsError>>;
}

#[derive(Default)]
pub struct Queues(OnceLock<Arc<dyn QueueSender>>);

impl Queues {
    /// SQS calls it when it starts.
    pub fn provide(&self, sender: Arc<dyn QueueSender>) {
        self.0.get_or_init(|| sender);
    }

    pub fn sender(&self) -> Result<&dyn QueueSender, AwsError> {
        self.0.get().map(|sender| &**sender).ok_or_else(|| AwsError::unavailable("SQS has not started"))
    }
}

/// The `MessageSystemAttributes` that pass on an `X-Amzn-Trace-Id`.
pub fn trace_attributes(header: Option<&str>) -> Value {
    // SQS's limit includes the attribute's name and type. A longer header must not cost the message.
    const BYTES_MAX: usize = 1_000;
    let header = header.filter(|header| header.len() <= BYTES_MAX);
    Value::from_iter(header.map(|header| ("AWSTraceHeader", json!({"DataType": "String", "StringValue": header}))))
}

/// Returns the `MessageAttributes` of a dead letter, from their names, types and values. The largest ones are left out
/// if the message would exceed SQS's limit, so that they can't cost it its body.
pub fn dead_letter_attributes(body: &str, mut attributes: Vec<(&str, &str, String)>) -> Value {
    attributes.sort_by_key(|(name, _, value)| name.len() + value.len());
    let mut bytes = body.len();
    // SQS refuses an empty value.
    attributes.retain(|(_, _, value)| !value.is_empty());
    attributes.retain(|(name, kind, value)| {
        bytes += name.len() + kind.len() + value.len();
        bytes <= MESSAGE_BYTES_MAX
    });
    attributes.into_iter().map(|(name, kind, value)| (name, json!({"DataType": kind, "StringValue": value}))).collect()
}

/// Escapes the two characters that JSON allows in its strings, but SQS refuses in a message.
pub fn escape_noncharacters(json: String) -> String {
    if !json.contains('\u{fffe}') && !json.contains('\u{ffff}') {
        return json;
    }
    json.replace('\u{fffe}', "\\ufffe").replace('\u{ffff}', "\\uffff")
}

/// Whether sending again may succeed without a change to the queue, its policy or its key.
pub fn is_transient(error: &AwsError) -> bool {
    error.status >= 500 || error.status == 429 || error.code.contains("Throttl")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dead_letter_has_the_attributes_that_fit_beside_its_body() {
        let names = |room: usize| {
            let attributes = vec![
                ("Message", "String", "m".repeat(100)),
                ("Code", "Number", "200".to_owned()),
                ("Empty", "String", String::new()),
            ];
            let attributes = dead_letter_attributes(&"b".repeat(MESSAGE_BYTES_MAX - room), attributes);
            Vec::from_iter(attributes.as_object().unwrap().keys().cloned()).join(",")
        };
        assert_eq!([12, 13, 125, 126].map(names), ["", "Code", "Code", "Code,Message"]);
    }
}
