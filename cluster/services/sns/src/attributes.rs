//! What topics and subscriptions can be told, and how they show it.

use crate::context::invalid;
use crate::fifo::is_fifo;
use crate::filter::Filter;
use crate::prelude::*;
use crate::retries::Retries;
use crate::undelivered;
use breakwater_policy::{Policy, Use};
use breakwater_types::Scope;

/// AWS's limit for a filter policy, the largest of the attributes.
const VALUE_BYTES_MAX: usize = 256 << 10;
const DISPLAY_CHARS_MAX: usize = 100;
const CONTENT_TYPE: &str = "text/plain; charset=UTF-8";
const ACTIONS: [&str; 8] = [
    "SNS:GetTopicAttributes",
    "SNS:SetTopicAttributes",
    "SNS:AddPermission",
    "SNS:RemovePermission",
    "SNS:DeleteTopic",
    "SNS:Subscribe",
    "SNS:ListSubscriptionsByTopic",
    "SNS:Publish",
];

const REASON: &str = "Attributes Reason: ";

/// As CreateTopic and Subscribe say it.
fn reason(why: impl std::fmt::Display) -> AwsError {
    invalid(format!("{REASON}{why}"))
}

/// As the operations say it that set one attribute.
pub fn of_one(refused: AwsError) -> AwsError {
    AwsError { message: refused.message.replace(REASON, "").into(), ..refused }
}

/// How many of the deliveries of a kind are logged. Only none are, but clients set that for each kind.
fn is_sample_rate(name: &str) -> bool {
    name.strip_suffix("SuccessFeedbackSampleRate")
        .is_some_and(|kind| ["Application", "Firehose", "HTTP", "Lambda", "SQS"].contains(&kind))
}

/// What a topic has that was given none.
pub fn default_policy(scope: &Scope, topic: &str) -> Value {
    json!({
        "Version": "2008-10-17",
        "Id": "__default_policy_ID",
        "Statement": [{
            "Sid": "__default_statement_ID",
            "Effect": "Allow",
            "Principal": {"AWS": "*"},
            "Action": ACTIONS,
            "Resource": Place(scope).topic_arn(topic),
            "Condition": {"StringEquals": {"AWS:SourceOwner": scope.account.as_str()}},
        }],
    })
}

/// Of a delivery policy: how often http is tried, and what type a message says that it has.
fn delivery_policy(document: &str, retries: &str) -> Result<(Retries, String), AwsError> {
    let policy: Value = serde_json::from_str(document).map_err(|_| reason("DeliveryPolicy: failed to parse JSON."))?;
    let policy = policy.get("http").unwrap_or(&policy);
    let tries = policy.get(retries).filter(|tries| !tries.is_null()).map(Retries::read).transpose();
    let tries = tries.map_err(|e| reason(format!("DeliveryPolicy: {e}")))?.unwrap_or_default();
    let request = if retries == "defaultHealthyRetryPolicy" { "defaultRequestPolicy" } else { "requestPolicy" };
    let kind = policy[request]["headerContentType"].as_str().unwrap_or(CONTENT_TYPE);
    match kind.bytes().all(|byte| (0x20..0x7f).contains(&byte)) && kind.len() <= 256 {
        true => Ok((tries, kind.to_owned())),
        false => Err(reason("DeliveryPolicy: headerContentType is no content type")),
    }
}

/// How a subscription's messages are sent: its own policy, else its topic's.
pub fn delivery(topic: Option<&Topic>, subscription: &Subscription) -> (Retries, String) {
    let own =
        subscription.attributes.get("DeliveryPolicy").and_then(|text| delivery_policy(text, "healthyRetryPolicy").ok());
    let of_topic = || {
        let text = topic?.attributes.get("DeliveryPolicy")?;
        delivery_policy(text, "defaultHealthyRetryPolicy").ok()
    };
    own.or_else(of_topic).unwrap_or_else(|| (Retries::default(), CONTENT_TYPE.to_owned()))
}

/// Checked before a value is parsed. Larger values that earlier releases stored are still used.
fn check_size(name: &str, value: &str) -> Result<(), AwsError> {
    match value.len() > VALUE_BYTES_MAX {
        true => Err(reason(format!("{name}: the value has more than {VALUE_BYTES_MAX} bytes"))),
        false => Ok(()),
    }
}

/// Empty values take an attribute away.
pub fn set_topic(topic: &mut Topic, name: &str, value: &str) -> Result<(), AwsError> {
    check_size(name, value)?;
    match name {
        _ if value.is_empty() && name != "DisplayName" => {
            topic.attributes.remove(name);
            return Ok(());
        }
        "DisplayName" if value.chars().count() > DISPLAY_CHARS_MAX || value.chars().any(char::is_control) => {
            return Err(reason(format!(
                "DisplayName must have at most {DISPLAY_CHARS_MAX} characters and no line breaks"
            )));
        }
        "DisplayName" => {}
        "Policy" => {
            Policy::parse(value, Use::Resource).map_err(|_| invalid("Policy Error: null"))?;
        }
        "DeliveryPolicy" => drop(delivery_policy(value, "defaultHealthyRetryPolicy")?),
        "SignatureVersion" if ["1", "2"].contains(&value) => {}
        "TracingConfig" if ["PassThrough", "Active"].contains(&value) => {}
        "FifoTopic" if value == "false" => return Ok(()),
        // Its name is checked.
        "FifoTopic" if value == "true" => {}
        "ContentBasedDeduplication" | "FifoThroughputScope" if !is_fifo(&topic.name) => {
            return Err(reason("Content-based deduplication can only be set for FIFO topics"));
        }
        "ContentBasedDeduplication" if ["true", "false"].contains(&value) => {}
        "FifoThroughputScope" if ["Topic", "MessageGroup"].contains(&value) => {}
        "FifoTopic" | "ContentBasedDeduplication" | "FifoThroughputScope" => {
            return Err(reason(format!("{name}: Invalid value [{value}].")));
        }
        "ArchivePolicy" => return Err(reason("ArchivePolicy isn't available in this region yet")),
        _ if is_sample_rate(name) && value == "0" => return Ok(()),
        "KmsMasterKeyId" => return Err(reason("KmsMasterKeyId isn't available in this region yet")),
        _ if is_sample_rate(name) || name.ends_with("FeedbackRoleArn") => {
            return Err(reason(format!("{name}: deliveries aren't logged in this region yet")));
        }
        _ => return Err(invalid("AttributeName")),
    }
    topic.attributes.insert(name.to_owned(), value.to_owned());
    Ok(())
}

pub fn of_topic(scope: &Scope, topic: &Topic, subscriptions: &[Subscription]) -> Value {
    let confirmed = subscriptions.iter().filter(|subscription| subscription.is_confirmed).count();
    let (retries, kind) = topic
        .attributes
        .get("DeliveryPolicy")
        .and_then(|text| delivery_policy(text, "defaultHealthyRetryPolicy").ok())
        .unwrap_or_else(|| (Retries::default(), CONTENT_TYPE.to_owned()));
    let effective = json!({"http": {
        "defaultHealthyRetryPolicy": retries.shown(), "disableSubscriptionOverrides": false,
        "defaultRequestPolicy": {"headerContentType": kind}}});
    let mut all: BTreeMap<String, String> = BTreeMap::from([
        ("DisplayName".to_owned(), String::new()),
        ("Policy".to_owned(), default_policy(scope, &topic.name).to_string()),
        ("EffectiveDeliveryPolicy".to_owned(), effective.to_string()),
        ("Owner".to_owned(), scope.account.to_string()),
        ("SubscriptionsConfirmed".to_owned(), confirmed.to_string()),
        ("SubscriptionsPending".to_owned(), (subscriptions.len() - confirmed).to_string()),
        ("SubscriptionsDeleted".to_owned(), "0".to_owned()),
        ("TopicArn".to_owned(), Place(scope).topic_arn(&topic.name)),
    ]);
    if is_fifo(&topic.name) {
        all.insert("ContentBasedDeduplication".to_owned(), "false".to_owned());
        all.insert("FifoThroughputScope".to_owned(), "Topic".to_owned());
    }
    all.extend(topic.attributes.clone());
    json!(all)
}

/// Which messages a subscription gets. None: all.
pub fn filter(subscription: &Subscription) -> Result<Option<(Filter, bool)>, String> {
    let of_body = subscription.attributes.get("FilterPolicyScope").is_some_and(|scope| scope == "MessageBody");
    let policy = subscription.attributes.get("FilterPolicy");
    policy.map(|policy| Filter::parse(policy, of_body).map(|filter| (filter, of_body))).transpose()
}

pub fn set_subscription(subscription: &mut Subscription, name: &str, value: &str) -> Result<(), AwsError> {
    check_size(name, value)?;
    if value.is_empty() || (name, value) == ("FilterPolicy", "{}") {
        subscription.attributes.remove(name);
        if name == "FilterPolicy" {
            subscription.attributes.remove("FilterPolicyScope");
        }
        return Ok(());
    }
    match name {
        "RawMessageDelivery" if ["true", "false"].contains(&value) => {
            if subscription.protocol.starts_with("email") && value == "true" {
                return Err(reason(format!(
                    "Delivery protocol [{}] does not support raw message delivery.",
                    subscription.protocol
                )));
            }
        }
        "RawMessageDelivery" => {
            return Err(reason(format!("RawMessageDelivery: Invalid value [{value}]. Must be true or false.")));
        }
        "FilterPolicyScope" if ["MessageAttributes", "MessageBody"].contains(&value) => {}
        "FilterPolicyScope" => return Err(reason(format!("FilterPolicyScope: Invalid value [{value}]."))),
        "FilterPolicy" => {}
        "DeliveryPolicy" => drop(delivery_policy(value, "healthyRetryPolicy")?),
        "RedrivePolicy" if undelivered::target(value).is_some() => {}
        "RedrivePolicy" => {
            return Err(reason("RedrivePolicy: deadLetterTargetArn must be the ARN or the URL of a queue"));
        }
        "ReplayPolicy" | "SubscriptionRoleArn" => {
            return Err(reason(format!("{name} isn't available in this region yet")));
        }
        _ => return Err(invalid("AttributeName")),
    }
    subscription.attributes.insert(name.to_owned(), value.to_owned());
    filter(subscription).map_err(|e| reason(format!("FilterPolicy: {e}")))?;
    Ok(())
}

pub fn of_subscription(scope: &Scope, topic: Option<&Topic>, subscription: &Subscription) -> Value {
    let (retries, _) = delivery(topic, subscription);
    let place = Place(scope);
    let mut all: BTreeMap<String, String> = BTreeMap::from([
        ("ConfirmationWasAuthenticated".to_owned(), subscription.ends_signed.to_string()),
        ("Endpoint".to_owned(), subscription.endpoint.clone()),
        ("Owner".to_owned(), scope.account.to_string()),
        ("PendingConfirmation".to_owned(), (!subscription.is_confirmed).to_string()),
        ("Protocol".to_owned(), subscription.protocol.clone()),
        ("RawMessageDelivery".to_owned(), "false".to_owned()),
        ("SubscriptionArn".to_owned(), place.subscription_arn(&subscription.topic, &subscription.id)),
        ("SubscriptionPrincipal".to_owned(), subscription.principal.clone()),
        ("TopicArn".to_owned(), place.topic_arn(&subscription.topic)),
    ]);
    if subscription.protocol.starts_with("http") {
        let effective = json!({"healthyRetryPolicy": retries.shown()});
        all.insert("EffectiveDeliveryPolicy".to_owned(), effective.to_string());
    }
    all.extend(subscription.attributes.clone());
    if all.contains_key("FilterPolicy") {
        all.entry("FilterPolicyScope".to_owned()).or_insert_with(|| "MessageAttributes".to_owned());
    }
    json!(all)
}
