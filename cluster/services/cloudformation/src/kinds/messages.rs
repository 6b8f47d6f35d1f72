//! SNS.

use super::*;

const TOPIC_ATTRIBUTES: [&str; 7] = [
    "ContentBasedDeduplication",
    "DisplayName",
    "FifoThroughputScope",
    "FifoTopic",
    "KmsMasterKeyId",
    "SignatureVersion",
    "TracingConfig",
];
const SUBSCRIPTION_ATTRIBUTES: [&str; 6] = [
    "DeliveryPolicy",
    "FilterPolicy",
    "FilterPolicyScope",
    "RawMessageDelivery",
    "RedrivePolicy",
    "SubscriptionRoleArn",
];

fn subscriptions(topic: &str, all: &[Value]) -> Vec<Step> {
    let subscribe = |one: &Value| {
        ("Subscribe", json!({"TopicArn": topic, "Protocol": one["Protocol"], "Endpoint": one["Endpoint"]}))
    };
    all.iter().map(subscribe).collect()
}

/// Sets the attributes that differ. An empty value returns one to its default.
fn set_attributes(update: &Update<'_>, operation: &'static str, id: &str, names: &[&str]) -> Vec<Step> {
    let set = |name: &&str| {
        let value = update.new.effective.get(*name).filter(|_| !update.is_removed(name)).cloned().unwrap_or("".into());
        (operation, json!({id: update.id, "AttributeName": name, "AttributeValue": value}))
    };
    names.iter().filter(|name| update.differs(name)).map(set).collect()
}

pub const TOPIC: Kind = Kind {
    name: "AWS::SNS::Topic",
    service: "sns",
    model: "sns",
    naming: Some(Naming { property: "TopicName", chars_max: 256, is_lower: false }),
    create: |properties| {
        let mut attributes = only(properties, &TOPIC_ATTRIBUTES);
        // SNS refuses the attributes of FIFO topics for others, even with their defaults.
        attributes.retain(|_, value| *value != false);
        let request =
            json!({"Name": properties.get("TopicName"), "Tags": properties.get("Tags"), "Attributes": attributes});
        Some(("CreateTopic", request))
    },
    id: Id::Arn("sns"),
    complete: |id, properties| subscriptions(id, list(properties, "Subscription")),
    find: |id| Some(("GetTopicAttributes", json!({"TopicArn": id}))),
    found: "/Attributes",
    attributes: |id, _| json!({"TopicArn": id, "TopicName": id.rsplit(':').next()}),
    defaults: |_| {
        json!({"ContentBasedDeduplication": false, "FifoThroughputScope": "Topic", "FifoTopic": false,
            "MaximumMessageSize": 262_144, "SignatureVersion": "1", "TracingConfig": "PassThrough"})
    },
    refused: &["ArchivePolicy", "DataProtectionPolicy"],
    ignored: &["DeliveryStatusLogging", "MaximumMessageSize"],
    // `AWS::SNS::Subscription` can be updated instead.
    fixed: &["Subscription", "Tags"],
    update: |update| set_attributes(update, "SetTopicAttributes", "TopicArn", &TOPIC_ATTRIBUTES),
    delete: |id, _, _| vec![("DeleteTopic", json!({"TopicArn": id}))],
    ..NOTHING
};

pub const SUBSCRIPTION: Kind = Kind {
    name: "AWS::SNS::Subscription",
    service: "sns",
    model: "sns",
    create: |properties| {
        let mut request = only(properties, &["TopicArn", "Protocol", "Endpoint"]);
        request.insert("Attributes".to_owned(), only(properties, &SUBSCRIPTION_ATTRIBUTES).into());
        request.insert("ReturnSubscriptionArn".to_owned(), true.into());
        Some(("Subscribe", request.into()))
    },
    id: Id::Created("/SubscriptionArn"),
    defaults: |_| json!({"FilterPolicyScope": "MessageAttributes", "RawMessageDelivery": false}),
    ignored: &["Region", "ReplayPolicy"],
    update: |update| set_attributes(update, "SetSubscriptionAttributes", "SubscriptionArn", &SUBSCRIPTION_ATTRIBUTES),
    delete: |id, _, _| vec![("Unsubscribe", json!({"SubscriptionArn": id}))],
    ..NOTHING
};
