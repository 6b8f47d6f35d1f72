//! Messages that were given up: they go to the queue that their subscription names for them, else they are kept and shown.

use crate::record::{Message, Place, Subscription};
use breakwater_meta::records::{from_stored, to_stored};
use breakwater_meta::{MetaClient, MetaError, Op, RangeRequest};
use breakwater_types::Scope;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::time::Instant;

/// Of a topic; the oldest go first.
const KEPT_MAX: usize = 100;
/// Of one message. All that are kept fit into one answer of the control store.
const TEXT_BYTES_MAX: usize = 16 << 10;

/// It may get fields at its end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Undelivered {
    pub unix_ms: i64,
    pub message: String,
    pub subject: Option<String>,
    /// Its beginning, where it is long.
    pub text: String,
    pub protocol: String,
    pub endpoint: String,
    pub reason: String,
}

/// The queue for what a subscription doesn't take: its ARN, or its URL.
pub fn target(policy: &str) -> Option<String> {
    let policy: Value = serde_json::from_str(policy).ok()?;
    let target = policy["deadLetterTargetArn"].as_str()?;
    let is_queue =
        target.starts_with("arn:aws:sqs:") || target.starts_with("http://") || target.starts_with("https://");
    is_queue.then(|| target.to_owned())
}

/// The writes that store a message as undelivered, and delete the topic's oldest ones beyond the limit.
pub async fn keep(
    meta: &MetaClient,
    message: &Message,
    subscription: &Subscription,
    why: String,
    (now_ms, deadline): (i64, Instant),
) -> Result<Vec<Op>, MetaError> {
    let all = Place(&message.scope).undelivered(&message.topic);
    let known = meta.range(RangeRequest::prefix(&all, 2 * KEPT_MAX), deadline).await?.entries;
    let over = (known.len() + 1).saturating_sub(KEPT_MAX);
    let mut ops: Vec<Op> = known.iter().take(over).map(|entry| Op::Delete { key: entry.key.to_vec() }).collect();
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
        reason: why,
    };
    // In the order in which they were given up.
    let key = [all, format!("{now_ms:014}/{}/{}", message.id, subscription.id).into_bytes()].concat();
    ops.push(Op::put(key, to_stored(&record).map_err(MetaError::Invalid)?));
    Ok(ops)
}

/// Those of a topic, the newest first. Whoever asks must have been authorized.
pub async fn undelivered(
    meta: &MetaClient,
    scope: &Scope,
    topic: &str,
    deadline: Instant,
) -> Result<Vec<Undelivered>, MetaError> {
    let all = Place(scope).undelivered(topic);
    let page = meta.range(RangeRequest::prefix(&all, 2 * KEPT_MAX), deadline).await?;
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
