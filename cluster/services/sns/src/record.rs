//! The stored records. Topics and subscriptions are under `aws/ACCOUNT/REGION/sns/`, and pending messages under `sns/`.
//! New fields go at the end of a record.

use crate::context::{API, no_topic};
use breakwater_resources::resource_policies::PrincipalIds;
use breakwater_resources::{Record, ResourceKind, Tagged, Tags};
use breakwater_types::Scope;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The message's id follows.
pub const MESSAGES: &[u8] = b"sns/messages/";
/// The pending deliveries: `sns/deliveries/MESSAGE/SUBSCRIPTION`.
pub const DELIVERIES: &[u8] = b"sns/deliveries/";
/// The recent messages of FIFO topics: `sns/deduplication/ACCOUNT/REGION/TOPIC/HASH`.
pub const DEDUPLICATION: &[u8] = b"sns/deduplication/";
/// The services' messages that wait for KMS: `sns/deferred/ACCOUNT/ID`, with the sender's account. From format 10 on.
pub const DEFERRED: &[u8] = b"sns/deferred/";
/// The record of the signing key.
pub const SIGNING: &[u8] = b"sns/signing";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Topic {
    pub name: String,
    pub attributes: BTreeMap<String, String>,
    pub tags: Tags,
    pub created_unix_ms: i64,
    /// The ids of the users and roles that the policy named when it was written.
    pub principal_ids: PrincipalIds,
}

impl Topic {
    /// The id, alias or ARN of the KMS key for new messages.
    pub fn key_id(&self) -> Option<&str> {
        self.attributes.get("KmsMasterKeyId").map(String::as_str)
    }
}

/// The `locate` of [`crate::Context`] resolves the ARNs of topics, which may be in another account.
pub const TOPIC: ResourceKind =
    ResourceKind { not_found: |_| no_topic(), ..ResourceKind::tagged::<Topic>(&API, "topic") };

impl Record for Topic {
    const KIND: ResourceKind = TOPIC;

    fn name(&self) -> &str {
        &self.name
    }
}

impl Tagged for Topic {
    fn tags(&mut self) -> &mut Tags {
        &mut self.tags
    }

    fn policy(&self) -> Option<&str> {
        self.attributes.get("Policy").map(String::as_str)
    }

    fn principal_ids(&self) -> PrincipalIds {
        self.principal_ids.clone()
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Subscription {
    /// The last part of its ARN.
    pub id: String,
    pub topic: String,
    pub protocol: String,
    pub endpoint: String,
    /// The ARN of the principal that subscribed.
    pub principal: String,
    pub attributes: BTreeMap<String, String>,
    pub is_confirmed: bool,
    /// Whether it was confirmed with `AuthenticateOnUnsubscribe`.
    pub is_authenticated: bool,
    /// The confirmation token, and when it was issued.
    pub token: String,
    pub token_unix_ms: i64,
}

impl Subscription {
    /// Whether only a signed request can unsubscribe. A queue or a function is subscribed without a confirmation, by a
    /// signed request.
    pub fn requires_signature(&self) -> bool {
        self.is_authenticated || matches!(&*self.protocol, "sqs" | "lambda")
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Message {
    pub id: String,
    pub scope: Scope,
    pub topic: String,
    pub unix_ms: i64,
    pub subject: Option<String>,
    /// The text for each protocol if `MessageStructure` is `json`. There is always one for `default`.
    pub texts: BTreeMap<String, String>,
    /// The type and the value of each attribute.
    pub attributes: BTreeMap<String, (String, String)>,
    pub kind: MessageKind,
    /// Only messages of FIFO topics have one.
    pub order: Option<Order>,
    /// In a topic with a KMS key, this holds the subject, the texts, the attributes and the deduplication id. Their own
    /// fields are then empty.
    pub sealed: Option<Sealed>,
    /// The publisher's `X-Amzn-Trace-Id`, with which Lambda detects a loop.
    pub trace_header: Option<String>,
}

/// A value that is encrypted under a data key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sealed {
    /// The topic's key at the time of publishing.
    pub key_arn: String,
    pub wrapped_key: Vec<u8>,
    pub ciphertext: Vec<u8>,
}

/// The position of a message in its FIFO topic.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Order {
    pub group: String,
    pub deduplication: String,
    /// It starts at 1 and counts the messages of all groups.
    pub sequence: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MessageKind {
    Notification,
    SubscriptionConfirmation,
    UnsubscribeConfirmation,
}

/// A service's message that its topic has accepted, and that isn't encrypted with the topic's key yet.
#[derive(Serialize, Deserialize)]
pub struct DeferredMessage {
    pub service: String,
    pub source_arn: String,
    /// The scope of the source.
    pub scope: Scope,
    pub topic_arn: String,
    /// A later topic of the same name has not accepted the message.
    pub topic_created_unix_ms: i64,
    pub subject: String,
    pub text: String,
    pub unix_ms: i64,
}

/// A pending delivery.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delivery {
    /// A copy from the time of publishing: the confirmation of an Unsubscribe outlives its subscription.
    pub subscription: Subscription,
}

impl Delivery {
    /// Leaves out the filter policy, which has been applied and can be long.
    pub fn of(subscription: &Subscription) -> Delivery {
        let mut subscription = subscription.clone();
        subscription.attributes.remove("FilterPolicy");
        Delivery { subscription }
    }
}

/// Builds the keys and ARNs of one account's resources.
pub struct Namespace<'s>(pub &'s Scope);

impl Namespace<'_> {
    pub fn topic(&self, name: &str) -> Vec<u8> {
        [TOPIC.prefix(self.0), name.as_bytes().to_vec()].concat()
    }

    pub fn all_subscriptions(&self) -> Vec<u8> {
        format!("{}/sns/subscription/", self.0.key_prefix()).into_bytes()
    }

    /// A topic's name has no `/`, so this prefix matches no other topic.
    pub fn subscriptions(&self, topic: &str) -> Vec<u8> {
        [self.all_subscriptions(), format!("{topic}/").into_bytes()].concat()
    }

    pub fn subscription(&self, topic: &str, id: &str) -> Vec<u8> {
        [self.subscriptions(topic), id.as_bytes().to_vec()].concat()
    }

    /// The key of a FIFO topic's last sequence number.
    pub fn sequence(&self, topic: &str) -> Vec<u8> {
        format!("{}/sns/sequence/{topic}", self.0.key_prefix()).into_bytes()
    }

    /// The prefix of a topic's undeliverable messages.
    pub fn undelivered(&self, topic: &str) -> Vec<u8> {
        format!("{}/sns/undelivered/{topic}/", self.0.key_prefix()).into_bytes()
    }

    pub fn topic_arn(&self, name: &str) -> String {
        format!("arn:aws:sns:{}:{}:{name}", self.0.region, self.0.account)
    }

    pub fn subscription_arn(&self, topic: &str, id: &str) -> String {
        format!("{}:{id}", self.topic_arn(topic))
    }
}

/// The prefix of the records of a topic's recent messages. A hash of the deduplication id follows.
pub fn deduplication(scope: &Scope, topic: &str) -> Vec<u8> {
    [DEDUPLICATION, format!("{}/{}/{topic}/", scope.account, scope.region).as_bytes()].concat()
}

pub fn message_key(id: &str) -> Vec<u8> {
    [MESSAGES, id.as_bytes()].concat()
}

pub fn delivery_key(message: &str, subscription: &str) -> Vec<u8> {
    [DELIVERIES, message.as_bytes(), b"/", subscription.as_bytes()].concat()
}
