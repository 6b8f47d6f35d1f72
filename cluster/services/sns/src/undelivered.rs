//! Undeliverable messages. They go to the subscription's dead-letter queue, or else are retained for the console.

use crate::record::{Message, Namespace, Subscription};
use breakwater_meta::records::{from_stored, to_stored};
use breakwater_meta::{MetaClient, MetaError, Op, RangeRequest};
use breakwater_types::Scope;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::time::Instant;

/// The limit for one topic. The oldest messages are deleted first.
const RETAINED_MAX: usize = 100;
/// Longer texts are truncated, so that all retained messages fit into one response of the control store.
const TEXT_BYTES_MAX: usize = 16 << 10;

/// New fields go at the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Undelivered {
    pub unix_ms: i64,
    pub message: String,
    pub subject: Option<String>,
    /// It may be truncated.
    pub text: String,
    pub protocol: String,
    pub endpoint: String,
    pub reason: String,
}

/// Returns the ARN or URL of the dead-letter queue in a redrive policy.
pub fn target(policy: &str) -> Option<String> {
    let policy: Value = serde_json::from_str(policy).ok()?;
    let target = policy["deadLetterTargetArn"].as_str()?;
    let is_queue =
        target.starts_with("arn:aws:sqs:") || target.starts_with("http://") || target.starts_with("https://");
    is_queue.then(|| target.to_owned())
}

/// The writes that store a message as undelivered, and delete the topic's oldest ones beyond the limit.
pub async fn retain(
    meta: &MetaClient,
    message: &Message,
    subscription: &Subscription,
    reason: String,
    (now_ms, deadline): (i64, Instant),
) -> Result<Vec<Op>, MetaError> {
    let prefix = Namespace(&message.scope).undelivered(&message.topic);
    let existing = meta.range(RangeRequest::prefix(&prefix, 2 * RETAINED_MAX), deadline).await?.entries;
    let excess = (existing.len() + 1).saturating_sub(RETAINED_MAX);
    let mut ops: Vec<Op> = existing.iter().take(excess).map(|entry| Op::Delete { key: entry.key.to_vec() }).collect();
    let texts = &message.texts;
    let text = texts.get(&subscription.protocol).or_else(|| texts.get("default")).map_or("", String::as_str);
    let text = text.get(..text.floor_char_boundary(TEXT_BYTES_MAX)).unwrap_or_default().to_owned();
    let record = Undelivered {
        unix_ms: now_ms,
        message: message.id.clone(),
        subject: message.subject.clone(),
        text,
        protocol: subscription.protocol.clone(),
        endpoint: subscription.endpoint.clone(),
        reason,
    };
    // Keys are in the order of the failures.
    let key = [prefix, format!("{now_ms:014}/{}/{}", message.id, subscription.id).into_bytes()].concat();
    ops.push(Op::put(key, to_stored(&record).map_err(MetaError::Invalid)?));
    Ok(ops)
}

/// Returns a topic's undeliverable messages, the newest first. The caller must have been authorized.
pub async fn undelivered(
    meta: &MetaClient,
    scope: &Scope,
    topic: &str,
    deadline: Instant,
) -> Result<Vec<Undelivered>, MetaError> {
    let prefix = Namespace(scope).undelivered(topic);
    let page = meta.range(RangeRequest::prefix(&prefix, 2 * RETAINED_MAX), deadline).await?;
    Ok(page.entries.iter().rev().filter_map(|entry| from_stored(&entry.value).ok()).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_policy_names_a_queue() {
        let of = |target: &str| super::target(&format!(r#"{{"deadLetterTargetArn":"{target}"}}"#));
        assert!(of("arn:aws:sqs:us-east-1:1:q").is_some() && of("http://127.0.0.1:9324/1/q").is_some());
        assert!(of("arn:aws:sns:us-east-1:1:q").is_none() && target("{").is_none() && target("{}").is_none());
    }
}
