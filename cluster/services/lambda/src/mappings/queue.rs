//! Reads a queue: receive, invoke, delete. A message that isn't deleted returns after its visibility timeout.
//!
//! A FIFO queue delivers nothing of a group that has messages in flight, so a group has one batch at a time. Its
//! messages are held in flight for as long as their handler may be running, even if its host or this node fails.
//! A visibility timeout that the handler sets takes precedence.

use super::batch::{self, Item};
use super::poller::{Poller, RETRY_DELAY};
use super::record::Mapping;
use super::request::RECEIVE_MAX;
use super::shard::lease_ms;
use crate::context::request_deadline;
use crate::errors::{conflict, invalid};
use crate::functions::check_invocable;
use crate::invoke::trace::{self, Trace};
use crate::invoke::{RECURSIONS_MAX, Resolved};
use breakwater_aws::AwsError;
use breakwater_resources::Client;
use breakwater_resources::functions::FunctionResponse;
use breakwater_resources::queues::{Hold, is_transient};
use futures::StreamExt;
use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const CONCURRENCY_DEFAULT: usize = 16;
const WAIT_MAX: Duration = Duration::from_secs(20);
/// Longer than the delay between a batch's attempts.
const REFUSAL_PAUSE: Duration = Duration::from_millis(750);
const DELETE_ATTEMPTS_MAX: usize = 5;
const HOLD_RENEWAL_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Received {
    messages: Vec<Message>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Message {
    message_id: String,
    receipt_handle: String,
    body: String,
    attributes: BTreeMap<String, String>,
    message_attributes: Option<BTreeMap<String, Value>>,
    #[serde(rename = "MD5OfBody")]
    md5_of_body: String,
    #[serde(rename = "MD5OfMessageAttributes")]
    md5_of_message_attributes: Option<String>,
}

struct Receipt {
    handle: String,
    trace_header: Option<String>,
    received: Instant,
}

impl Message {
    /// Returns it as an element of an event's `Records`.
    fn record(&self, mapping: &Mapping) -> Value {
        let attributes = self.message_attributes.iter().flatten().map(|(name, attribute)| {
            let (member, value) = match attribute.get("StringValue") {
                Some(text) => ("stringValue", text),
                None => ("binaryValue", &attribute["BinaryValue"]),
            };
            (name, json!({member: value, "stringListValues": [], "binaryListValues": [], "dataType": attribute["DataType"]}))
        });
        let mut record = json!({
            "messageId": self.message_id,
            "receiptHandle": self.receipt_handle,
            "body": self.body,
            "attributes": self.attributes,
            "messageAttributes": Value::from_iter(attributes),
            "md5OfBody": self.md5_of_body,
            "eventSource": "aws:sqs",
            "eventSourceARN": mapping.source_arn,
            "awsRegion": mapping.scope.region,
        });
        if let Some(checksum) = &self.md5_of_message_attributes {
            record["md5OfMessageAttributes"] = checksum.as_str().into();
        }
        record
    }
}

async fn visibility_s(role: &Client, arn: &str) -> Result<u32, AwsError> {
    let request = json!({"QueueUrl": arn, "AttributeNames": ["VisibilityTimeout"]});
    let response: Value = role.call("sqs", "GetQueueAttributes", request).await?;
    let timeout_s = response["Attributes"]["VisibilityTimeout"].as_str().and_then(|text| text.parse().ok());
    timeout_s.ok_or_else(|| AwsError::internal("the queue has no visibility timeout"))
}

/// Checks that a function with this role and timeout can consume the queue.
pub async fn check(role: &Client, arn: &str, timeout_s: u32) -> Result<(), AwsError> {
    let is_denial = |error: &AwsError| error.code.starts_with("AccessDenied");
    let explain = |operation: &str, error: AwsError| match error {
        error if is_transient(&error) => error,
        error if is_denial(&error) => {
            invalid(format!("The function execution role does not have permissions to call {operation} on SQS"))
        }
        AwsError { code, message, .. } => {
            invalid(format!("Error occurred while {operation}. SQS Error Code: {code}. SQS Error Message: {message}"))
        }
    };
    // SQS authorizes these with the queue's policy and tags, and then rejects them as invalid.
    for (operation, request) in [
        ("ReceiveMessage", json!({"QueueUrl": arn, "MaxNumberOfMessages": 0})),
        ("DeleteMessage", json!({"QueueUrl": arn, "ReceiptHandle": "-"})),
    ] {
        if let Some(error) = role.call::<Value>("sqs", operation, request).await.err().filter(is_denial) {
            return Err(explain(operation, error));
        }
    }
    let visibility_s = visibility_s(role, arn).await.map_err(|error| explain("GetQueueAttributes", error))?;
    if visibility_s < timeout_s {
        return Err(invalid(format!(
            "Queue visibility timeout: {visibility_s} seconds is less than Function timeout: {timeout_s} seconds"
        )));
    }
    Ok(())
}

/// Returns when the poller has stopped. It receives only while it may start another call.
pub async fn poll(poller: &Poller<'_>, concurrency_max: Option<usize>) {
    let resumes = Mutex::new(Instant::now());
    let is_paused = || *resumes.lock() > Instant::now() && !poller.is_stopping();
    let batches = futures::stream::unfold((), |()| async {
        // Each receive takes a message closer to its dead-letter queue, so there is none while calls are refused.
        while is_paused() {
            poller.pause(REFUSAL_PAUSE / 4).await;
        }
        Some((gather(poller).await?, ()))
    });
    let process = |items| async {
        if let Err(error) = process(poller, items, &resumes).await {
            poller.back_off(&error).await;
        }
    };
    batches.for_each_concurrent(concurrency_max.unwrap_or(CONCURRENCY_DEFAULT), process).await;
}

/// Receives until the batch is full or its window has ended. Returns None once the poller has stopped.
async fn gather(poller: &Poller<'_>) -> Option<Vec<Item<Receipt>>> {
    let mapping = poller.mapping;
    let mut items: Vec<Item<Receipt>> = Vec::new();
    let mut window_end = None;
    while !poller.is_stopping() && !batch::is_full(&items, mapping.batch_size) {
        let wait = window_end.map_or(WAIT_MAX, |end: Instant| end.saturating_duration_since(Instant::now()));
        if wait.is_zero() {
            break;
        }
        if let Err(error) = receive(poller, wait.min(WAIT_MAX), &mut items).await {
            poller.back_off(&error).await;
        }
        window_end = window_end.or(items.first().map(|first| first.details.received + mapping.window()));
    }
    Some(items).filter(|items| !items.is_empty())
}

/// Adds the messages that pass the filter to `items`, and deletes the others.
async fn receive(poller: &Poller<'_>, wait: Duration, items: &mut Vec<Item<Receipt>>) -> Result<(), AwsError> {
    let mapping = poller.mapping;
    check_invocable(&poller.target().await?.version)?;
    let request = json!({
        "QueueUrl": mapping.source_arn,
        "MaxNumberOfMessages": RECEIVE_MAX.min(mapping.batch_size - items.len()),
        "WaitTimeSeconds": wait.as_secs_f64().ceil() as u64,
        "MessageSystemAttributeNames": ["All"],
        "MessageAttributeNames": ["All"],
    });
    let role = poller.role().await?;
    let Some(response) = poller.unless_stopped(role.call::<Received>("sqs", "ReceiveMessage", request)).await else {
        return Ok(());
    };
    let received = Instant::now();
    let mut rejected = Vec::new();
    for mut message in response?.messages {
        let record = message.record(mapping);
        if !poller.accepts(&record).await? {
            rejected.push(message.receipt_handle);
            continue;
        }
        // A message returns if the window is longer than its visibility timeout.
        if message.attributes.get("ApproximateReceiveCount").is_some_and(|count| count != "1") {
            items.retain(|earlier| earlier.id != message.message_id);
        }
        let trace_header = message.attributes.remove("AWSTraceHeader");
        let details = Receipt { handle: message.receipt_handle, trace_header, received };
        items.push(Item { id: message.message_id, json: record.to_string(), details });
    }
    delete(poller, &rejected).await
}

/// A call passes its deepest trace on to all that it sends. So messages with a high count get calls of their own, or
/// short chains would add up to a loop, and the refusal of a loop would affect other messages.
fn group_by_count<T>(items: Vec<T>, count: impl Fn(&T) -> u32) -> Vec<Vec<T>> {
    let mut groups = BTreeMap::<u32, Vec<T>>::new();
    for item in items {
        groups.entry(count(&item).clamp(RECURSIONS_MAX / 2, RECURSIONS_MAX + 1)).or_default().push(item);
    }
    groups.into_values().collect()
}

async fn process(poller: &Poller<'_>, items: Vec<Item<Receipt>>, resumes: &Mutex<Instant>) -> Result<(), AwsError> {
    let mapping = poller.mapping;
    let function = poller.target().await?.function;
    let groups = group_by_count(items, |item| {
        let header = item.details.trace_header.as_deref().filter(|_| !mapping.is_fifo());
        header.map_or(0, |header| Trace::parse(header).enter(&function))
    });
    let batches = Vec::from_iter(groups.into_iter().flat_map(|group| batch::split(group, mapping.batch_size)));
    for items in batches {
        let failures = match invoke(poller, &items, resumes).await {
            Ok(failures) => failures,
            // The handler may still be running, so the hold stays.
            Err(error) if error.status == 500 => return Err(error),
            Err(error) => {
                release(poller, &items).await;
                return Err(error);
            }
        };
        let handles = succeeded_handles(&items, &failures);
        delete(poller, &handles).await?;
        poller.count("DeletedEventCount", handles.len());
        if failures.contains(&true) {
            release(poller, &items).await;
        }
        if handles.is_empty() {
            // A function that fails every batch gets fewer of them.
            poller.pause(RETRY_DELAY).await;
        }
        if mapping.is_fifo() && failures.contains(&true) {
            break;
        }
    }
    Ok(())
}

fn succeeded_handles(items: &[Item<Receipt>], failures: &[bool]) -> Vec<String> {
    let succeeded = items.iter().zip(failures).filter(|(_, has_failed)| !**has_failed);
    succeeded.map(|(item, _)| item.details.handle.clone()).collect()
}

/// Returns whether all the messages were still in flight.
async fn hold(poller: &Poller<'_>, items: &[Item<Receipt>], duration_min: Duration) -> Result<bool, AwsError> {
    let hold = Hold {
        scope: &poller.mapping.scope,
        queue_arn: &poller.mapping.source_arn,
        receipt_handles: items.iter().map(|item| item.details.handle.as_str()).collect(),
        elapsed: items.first().map_or(Duration::ZERO, |first| first.details.received.elapsed()),
        duration_min,
    };
    poller.ctx.queues.sender()?.hold(hold, request_deadline()).await
}

/// A call may reach its host late, after other hosts have refused it. So its lease counts from each renewal.
async fn renew_hold(poller: &Poller<'_>, items: &[Item<Receipt>], lease: Duration) -> Infallible {
    loop {
        sleep(HOLD_RENEWAL_INTERVAL).await;
        if let Err(error) = hold(poller, items, lease).await {
            tracing::warn!(mapping = poller.mapping.id, ?error, "failed to extend visibility timeout, will retry");
        }
    }
}

/// Lets the remaining messages of a FIFO batch return when the queue's own visibility timeout ends.
async fn release(poller: &Poller<'_>, items: &[Item<Receipt>]) {
    if poller.mapping.is_fifo()
        && let Err(error) = hold(poller, items, Duration::ZERO).await
    {
        tracing::warn!(mapping = poller.mapping.id, ?error, "failed to release messages, they will return later");
    }
}

/// Makes one call. The messages of a FIFO queue are held first.
async fn attempt(
    poller: &Poller<'_>,
    target: &Resolved,
    items: &[Item<Receipt>],
    trace_header: Option<&str>,
) -> Result<(FunctionResponse, Vec<bool>), AwsError> {
    if !poller.mapping.is_fifo() {
        return poller.invoke(target, items, trace_header).await;
    }
    let lease = Duration::from_millis(lease_ms(target.version.timeout_s).unsigned_abs()) + HOLD_RENEWAL_INTERVAL;
    if !hold(poller, items, lease).await? {
        return Err(conflict("The visibility timeout of the batch ended before the function was invoked."));
    }
    tokio::select! {
        result = poller.invoke(target, items, trace_header) => result,
        never = renew_hold(poller, items, lease) => match never {},
    }
}

/// Retries a call that didn't start, until the visibility timeout ends. That of a FIFO queue must also end by then.
async fn invoke(poller: &Poller<'_>, items: &[Item<Receipt>], resumes: &Mutex<Instant>) -> Result<Vec<bool>, AwsError> {
    let trace_header =
        items.iter().filter_map(|item| item.details.trace_header.as_deref()).max_by_key(|it| trace::depth(it));
    let mut visibility = None;
    loop {
        let target = poller.target().await?;
        let error = match attempt(poller, &target, items, trace_header).await {
            Err(error) if matches!(error.status, 429 | 503) => error,
            result => return result.map(|(_, failures)| failures),
        };
        *resumes.lock() = Instant::now() + REFUSAL_PAUSE;
        if visibility.is_none() {
            let timeout_s = visibility_s(&poller.role().await?, &poller.mapping.source_arn).await?;
            visibility = Some(Duration::from_secs(timeout_s.into()));
        }
        poller.pause(RETRY_DELAY.mul_f64(rand::random_range(0.2..=1.0))).await;
        let timeout = Duration::from_secs(if poller.mapping.is_fifo() { target.version.timeout_s.into() } else { 0 });
        if poller.is_stopping() || items.first().map(|first| first.details.received.elapsed() + timeout) > visibility {
            return Err(error);
        }
    }
}

/// An entry fails only if its handle is outdated, and then the message is delivered again.
async fn delete(poller: &Poller<'_>, handles: &[String]) -> Result<(), AwsError> {
    for handles in handles.chunks(RECEIVE_MAX) {
        let entries =
            handles.iter().enumerate().map(|(id, handle)| json!({"Id": id.to_string(), "ReceiptHandle": handle}));
        let request = json!({"QueueUrl": poller.mapping.source_arn, "Entries": Value::from_iter(entries)});
        let role = poller.role().await?.with_attempts(DELETE_ATTEMPTS_MAX);
        role.call::<Value>("sqs", "DeleteMessageBatch", request).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_messages_do_not_inherit_a_high_count() {
        let groups = group_by_count(vec![9, 0, 17, 8, 10, 1, 30], |count| *count);
        assert_eq!(groups, [vec![0, 8, 1], vec![9], vec![10], vec![17, 30]]);
    }
}
