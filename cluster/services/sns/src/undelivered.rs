//! Undeliverable messages. They go to the subscription's dead-letter queue, or else are retained for the console.

use crate::encryption::{MessageKey, encryption_context};
use crate::record::{Message, Namespace, Sealed, Subscription};
use breakwater_aws::AwsError;
use breakwater_meta::records::{from_stored, to_stored};
use breakwater_meta::{MetaClient, MetaError, Op, RangeRequest};
use breakwater_resources::Blob;
use breakwater_service_keys::DataKey;
use breakwater_types::Scope;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::HashMap;
use tokio::time::Instant;

/// The limit for one topic. The oldest messages are deleted first.
const RETAINED_MAX: usize = 100;
/// Longer texts are truncated, so that all retained messages fit into one response of the control store.
const TEXT_BYTES_MAX: usize = 16 << 10;
/// The text of a message that hasn't been decrypted.
const ENCRYPTED_TEXT: &str = "(encrypted)";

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
    /// The subject and the text of an encrypted message. They are lost if its key was unusable until the end.
    sealed: Option<Sealed>,
}

impl Undelivered {
    /// `key` is that of an encrypted message, if it is usable.
    pub(crate) fn new(
        message: &Message,
        key: Option<&MessageKey>,
        subscription: &Subscription,
        reason: String,
        now_ms: i64,
    ) -> Undelivered {
        let contents = message.open(key).ok().map(|opened| {
            let texts = &opened.texts;
            let text = texts.get(&subscription.protocol).or_else(|| texts.get("default")).map_or("", String::as_str);
            let text = text.get(..text.floor_char_boundary(TEXT_BYTES_MAX)).unwrap_or_default();
            (opened.subject.clone(), text.to_owned())
        });
        let sealed = key.zip(contents.as_ref()).and_then(|(key, contents)| key.seal(&message.id, contents).ok());
        let (subject, text) =
            contents.filter(|_| message.sealed.is_none()).unwrap_or_else(|| (None, ENCRYPTED_TEXT.to_owned()));
        Undelivered {
            unix_ms: now_ms,
            message: message.id.clone(),
            subject,
            text,
            protocol: subscription.protocol.clone(),
            endpoint: subscription.endpoint.clone(),
            reason,
            sealed,
        }
    }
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
    record: &Undelivered,
    deadline: Instant,
) -> Result<Vec<Op>, MetaError> {
    let prefix = Namespace(&message.scope).undelivered(&message.topic);
    let existing = meta.range(RangeRequest::prefix(&prefix, 2 * RETAINED_MAX), deadline).await?.entries;
    let excess = (existing.len() + 1).saturating_sub(RETAINED_MAX);
    let mut ops: Vec<Op> = existing.iter().take(excess).map(|entry| Op::Delete { key: entry.key.to_vec() }).collect();
    // Keys are in the order of the failures.
    let key = [prefix, format!("{:014}/{}/{}", record.unix_ms, message.id, subscription.id).into_bytes()].concat();
    ops.push(Op::put(key, to_stored(record).map_err(MetaError::Invalid)?));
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

/// Fills in the subjects and texts of those messages whose keys the reader may use. `decrypt` calls KMS's Decrypt as the
/// reader.
pub async fn decrypt_undelivered<F: Future<Output = Result<Value, AwsError>>>(
    messages: &mut [Undelivered],
    topic_arn: &str,
    decrypt: impl Fn(Value) -> F,
) {
    let context = encryption_context(topic_arn).0;
    let mut keys: HashMap<Vec<u8>, Option<DataKey>> = HashMap::new();
    for message in messages {
        let Some(sealed) = &message.sealed else { continue };
        if !keys.contains_key(&sealed.wrapped_key) {
            let wrapped = Blob::text(&sealed.wrapped_key);
            let request = json!({"KeyId": sealed.key_arn, "CiphertextBlob": wrapped, "EncryptionContext": context});
            let response = decrypt(request).await.ok();
            let plain = response.and_then(|response| Blob::deserialize(&response["Plaintext"]).ok());
            keys.insert(sealed.wrapped_key.clone(), plain.and_then(|plain| DataKey::new(plain.0).ok()));
        }
        let key = keys.get(&sealed.wrapped_key).and_then(Option::as_ref);
        if let Some(contents) = key.and_then(|key| sealed.open(key, &message.message).ok()) {
            (message.subject, message.text) = contents;
        }
    }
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
